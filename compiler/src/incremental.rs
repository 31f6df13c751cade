//! Incremental checks for editors: declarations that an edit cannot affect are skipped.
//!
//! The last complete check without errors is the *baseline*. A declaration *mentions* a name if its
//! text has that word, so mentions include all references. A declaration is *affected* if it
//! differs from the baseline, had a warning there, or mentions an affected name. Affected
//! declarations are checked with all that they mention. Skipped ones still declare their names, for
//! suggestions.

use std::collections::BTreeSet;

use kit_lang::ast::{AstNode as _, Decl};
use kit_lang::{MAX_DIAGNOSTICS, SourceId, Span};

use crate::codes;
use crate::compile::{Findings, checked, evaluated, load_into};
use crate::hir::{Binding, Program, UnusedKind};
use crate::inputs::Inputs;
use crate::names::{FxIndexMap, words_of};
use crate::report::Report;
use crate::sources::Sources;

/// Words of declarations that are never skipped. Members are compared with those of other groups,
/// variables of scripts can be set anywhere, and data sources use modules without their names.
const ALWAYS_CHECKED: [&str; 4] = ["member", "with", "sh", "meta"];

/// Words of declarations on which others depend without mentioning them.
const AFFECTS_ALL: [&str; 5] = ["use", "cluster", "metadata", "meta", "moved"];

/// Checks the versions of one file. The diagnostics equal those of [`crate::check`], except that
/// skipped declarations do not count for the limits of evaluation: its steps and its depth.
#[derive(Debug, Default)]
pub struct IncrementalCheck {
    baseline: Option<Baseline>,
    skipped: usize,
}

impl IncrementalCheck {
    /// Checks the next version of the file. `sources` has only the file and its modules.
    pub fn check(&mut self, sources: &mut Sources, root: SourceId) -> Findings {
        let others = sources.iter().filter(|source| source.id != root);
        let modules: Vec<String> = others.map(|source| source.text.clone()).collect();
        let parsed = sources.parse(root);
        let declarations: Vec<Decl> = parsed.file().declarations().collect();
        let baseline = self.baseline.as_ref().filter(|baseline| {
            baseline.modules == modules && !has_conditional_groups(&declarations)
        });
        if let Some(edit) =
            baseline.and_then(|baseline| baseline.compare(sources.text(root), &declarations))
        {
            if let Some(found) = edit.check(sources, root, &declarations) {
                self.skipped = edit
                    .skipped
                    .iter()
                    .filter(|is_skipped| **is_skipped)
                    .count();
                return found;
            }
            sources.set_parsed(root, parsed);
        }
        let (found, program, ..) = checked(Program::new(), sources, root);
        if !found.has_errors() {
            self.baseline =
                Baseline::new(sources.text(root), &declarations, modules, &found, &program);
        }
        self.skipped = 0;
        found
    }

    /// The number of declarations that the last check skipped.
    #[must_use]
    pub const fn skipped(&self) -> usize {
        self.skipped
    }
}

/// True if a file has a group inside of an `if`, whose name is not that of a declaration.
fn has_conditional_groups(declarations: &[Decl]) -> bool {
    declarations
        .iter()
        .any(|declaration| !declaration.conditional_groups().is_empty())
}

/// A version of the file without errors. Declarations and words are referred to by their indexes.
#[derive(Debug)]
struct Baseline {
    /// Texts of the modules, without the standard library.
    modules: Vec<String>,
    /// By their text, in the order of the file.
    declarations: FxIndexMap<Box<str>, Declaration>,
    words: FxIndexMap<Box<str>, Word>,
}

#[derive(Debug)]
struct Declaration {
    name: Option<usize>,
    mentions: Vec<usize>,
    may_be_skipped: bool,
    has_warning: bool,
}

#[derive(Debug, Default)]
struct Word {
    declared_by: Vec<usize>,
    mentioned_by: Vec<usize>,
}

/// The differences between a text and the baseline.
struct Edit<'a> {
    baseline: &'a Baseline,
    /// For each declaration of the text.
    skipped: Vec<bool>,
    /// Words whose mentions are all checked.
    affected: Vec<bool>,
    /// Words of the former texts of changed declarations.
    released: BTreeSet<usize>,
}

impl Baseline {
    /// Returns None if too little could be skipped, or if a warning does not belong to a
    /// declaration of the file.
    fn new(
        text: &str,
        all: &[Decl],
        modules: Vec<String>,
        found: &Findings,
        program: &Program,
    ) -> Option<Self> {
        let may_be_skipped = |declaration: &Decl| {
            matches!(declaration, Decl::Let(_) | Decl::Group(_))
                && !words_of(part_of(text, declaration)).any(|word| ALWAYS_CHECKED.contains(&word))
        };
        let may_be_skipped: Vec<bool> = all.iter().map(may_be_skipped).collect();
        let file = program.module(0);
        let is_local = found
            .diagnostics
            .iter()
            .all(|warning| warning.span.source == file.source);
        let allows_elsewhere = program
            .modules
            .iter()
            .skip(1)
            .any(|module| !module.allowances.is_empty());
        let is_complete = found.diagnostics.len() + file.allowances.len() < MAX_DIAGNOSTICS;
        // A `moved` is checked against all groups.
        let has_moves = program.modules.iter().any(|it| !it.moves.is_empty());
        if !may_be_skipped.contains(&true)
            || has_moves
            || has_conditional_groups(all)
            || !is_local
            || allows_elsewhere
            || !is_complete
        {
            return None;
        }
        let allowed = file
            .allowances
            .iter()
            .map(|allowance| allowance.line.start..allowance.line.end);
        let warnings = found
            .diagnostics
            .iter()
            .map(|warning| warning.span.start..warning.span.end);
        // Allowed warnings may have filled the report before the unused names were added.
        let unused = file
            .unused
            .iter()
            .take(MAX_DIAGNOSTICS)
            .map(|unused| unused.span.start..unused.span.end);
        let warnings: Vec<_> = warnings.chain(allowed).chain(unused).collect();
        let mut baseline = Self {
            modules,
            declarations: FxIndexMap::default(),
            words: FxIndexMap::default(),
        };
        for (declaration, may_be_skipped) in all.iter().zip(may_be_skipped) {
            let (index, own) = (baseline.declarations.len(), part_of(text, declaration));
            let mut mentions: Vec<usize> =
                words_of(own).map(|word| baseline.intern(word)).collect();
            mentions.sort_unstable();
            mentions.dedup();
            mentions
                .iter()
                .for_each(|word| baseline.words[*word].mentioned_by.push(index));
            let span = declaration.span(file.source);
            let name = match declaration {
                Decl::Use(_) => module_name(program, span).map(|name| baseline.intern(name)),
                _ => declaration.name().map(|name| baseline.intern(name.text())),
            };
            name.into_iter()
                .for_each(|name| baseline.words[name].declared_by.push(index));
            let has_warning = warnings
                .iter()
                .any(|warning| warning.start < span.end && span.start < warning.end);
            let facts = Declaration {
                name,
                mentions,
                may_be_skipped,
                has_warning,
            };
            // Two equal conditions could not be told apart.
            baseline
                .declarations
                .insert(own.into(), facts)
                .is_none()
                .then_some(())?;
        }
        Some(baseline)
    }

    fn intern(&mut self, word: &str) -> usize {
        self.words
            .get_index_of(word)
            .unwrap_or_else(|| self.words.insert_full(word.into(), Word::default()).0)
    }

    /// Decides which declarations of `text` are skipped. Returns None if a complete check is
    /// needed, or takes little more time.
    fn compare(&self, text: &str, all: &[Decl]) -> Option<Edit<'_>> {
        let unchanged = self.find_unchanged(text, all);
        let added: Vec<&Decl> = all
            .iter()
            .zip(&unchanged)
            .filter(|(_, old)| old.is_none())
            .map(|(new, _)| new)
            .collect();
        let mut is_removed = vec![true; self.declarations.len()];
        unchanged
            .iter()
            .flatten()
            .for_each(|index| is_removed[*index] = false);
        let removed = || (0..is_removed.len()).filter(|index| is_removed[*index]);
        let added_words = || {
            added
                .iter()
                .flat_map(|declaration| words_of(part_of(text, declaration)))
        };
        let released: BTreeSet<usize> = removed()
            .flat_map(|index| self.declarations[index].mentions.clone())
            .collect();
        let word = |index: &usize| self.words.get_index(*index).map_or("", |(word, _)| word);
        let added_bytes: usize = added
            .iter()
            .map(|declaration| part_of(text, declaration).len())
            .sum();
        if added_bytes > text.len() / 2
            || added_words()
                .chain(released.iter().map(word))
                .any(|it| AFFECTS_ALL.contains(&it))
        {
            return None;
        }

        let added_names = added
            .iter()
            .filter_map(|declaration| self.words.get_index_of(declaration.name()?.text()));
        let warned = (0..is_removed.len()).filter(|index| self.declarations[*index].has_warning);
        let mut affected = vec![false; self.words.len()];
        added_names.clone().for_each(|name| affected[name] = true);
        let first = added_names
            .flat_map(|name| self.words[name].mentioned_by.clone())
            .chain(removed())
            .chain(warned);
        let is_affected = self.reachable(first, |declaration, found| {
            if let Some(name) = declaration.name {
                affected[name] = true;
                found.extend(&self.words[name].mentioned_by);
            }
        });
        if self.affects_cluster(&is_affected) {
            return None;
        }

        let mentioned = added_words()
            .filter_map(|word| self.words.get(word))
            .flat_map(|word| word.declared_by.clone());
        let is_needed =
            |index: &usize| is_affected[*index] || !self.declarations[*index].may_be_skipped;
        let is_checked = self.reachable(
            (0..is_removed.len()).filter(is_needed).chain(mentioned),
            |declaration, found| {
                found.extend(
                    declaration
                        .mentions
                        .iter()
                        .flat_map(|word| &self.words[*word].declared_by),
                );
            },
        );
        let skipped: Vec<bool> = unchanged
            .iter()
            .map(|index| index.is_some_and(|index| !is_checked[index]))
            .collect();
        skipped.contains(&true).then_some(Edit {
            baseline: self,
            skipped,
            affected,
            released,
        })
    }

    /// Returns the former index of each declaration that has the same text and order.
    fn find_unchanged(&self, text: &str, all: &[Decl]) -> Vec<Option<usize>> {
        let mut next = 0;
        let unchanged = |declaration: &Decl| {
            let own = part_of(text, declaration);
            let is_next = self
                .declarations
                .get_index(next)
                .is_some_and(|(known, _)| **known == *own);
            let index = if is_next {
                next
            } else {
                self.declarations
                    .get_index_of(own)
                    .filter(|index| *index > next)?
            };
            next = index + 1;
            Some(index)
        };
        all.iter().map(unchanged).collect()
    }

    /// Returns true if the `cluster` declaration is affected. Its provider and leader are part of
    /// the rules of each group.
    fn affects_cluster(&self, is_affected: &[bool]) -> bool {
        let mut clusters = self
            .words
            .get("cluster")
            .into_iter()
            .flat_map(|word| &word.mentioned_by);
        clusters.any(|index| is_affected[*index] && self.declarations[*index].name.is_none())
    }

    /// Marks the declarations `first`, and all that `follow` adds for a marked one.
    fn reachable(
        &self,
        first: impl Iterator<Item = usize>,
        mut follow: impl FnMut(&Declaration, &mut Vec<usize>),
    ) -> Vec<bool> {
        let mut is_marked = vec![false; self.declarations.len()];
        let mut found: Vec<usize> = first.collect();
        while let Some(index) = found.pop() {
            if !std::mem::replace(&mut is_marked[index], true) {
                follow(&self.declarations[index], &mut found);
            }
        }
        is_marked
    }
}

impl Edit<'_> {
    /// Returns the diagnostics of the whole file, or None if they may depend on skipped
    /// declarations.
    fn check(&self, sources: &mut Sources, root: SourceId, all: &[Decl]) -> Option<Findings> {
        let mut report = Report::default();
        let program = Program::skipping(self.skipped.clone());
        let (mut program, types) = load_into(program, sources, root, &Inputs::new(), &mut report);
        // A syntax error next to an unchanged `use` hides its module.
        if all.iter().any(|declaration| {
            matches!(declaration, Decl::Use(_)) && program.module(0).errors.touches(declaration)
        }) {
            return None;
        }
        // Skipped declarations may use a name that seems unused. That is certain unless the edit
        // removed a use of it.
        let mut is_uncertain = false;
        program.modules[0].unused.retain(|unused| {
            let word = self
                .baseline
                .words
                .get_index_of(program.names.text(unused.name));
            let word =
                word.filter(|word| unused.kind != UnusedKind::Variable && !self.affected[*word]);
            is_uncertain |= word.is_some_and(|word| self.released.contains(&word));
            word.is_none()
        });
        let (found, _) = evaluated(&program, &types, sources, report);
        let exceeds_limit = found
            .diagnostics
            .iter()
            .any(|error| error.code == codes::TOO_MUCH);
        (!exceeds_limit && (found.has_errors() || !is_uncertain)).then_some(found)
    }
}

/// The name that the `use` at `span` gives to its module.
fn module_name(program: &Program, span: Span) -> Option<&str> {
    let is_own = |binding: &Binding| matches!(binding, Binding::Module(_, path) if (span.start..span.end).contains(&path.start));
    program
        .module(0)
        .by_name
        .iter()
        .find(|(_, binding)| is_own(binding))
        .map(|(name, _)| program.names.text(*name))
}

fn part_of<'t>(text: &'t str, declaration: &Decl) -> &'t str {
    &text[declaration.syntax().text_range()]
}
