//! Secrecy follows a value from its source. The author of a file may be a stranger, so no
//! declaration and no expression can end it.
//!
//! A value from a private source can only set a secret: see [`Inputs::keep_secret`]. Masking the
//! output instead would miss `token.upper()`, and each condition on the value.
//!
//! A secret becomes a name before the file's expressions see it. A derived secret keeps the name of
//! its source, by which [`check_graph`] decides who may have it.

use std::collections::BTreeSet;

use itertools::Itertools as _;
use kit_graph::{Graph, Group, secrets_in};
use kit_lang::{Diagnostic, SourceId, Span};

use crate::codes;
use crate::eval::Evaluator;
use crate::hir::{Program, Ty};
use crate::inputs::{InputSource, Inputs, ParamInput};
use crate::secret_names::source_of_secret;
use crate::sources::Sources;

/// The environment variable that lists the parameters for [`Inputs::declare_public`].
pub const PUBLIC_PARAMETERS: &str = "KIT_PUBLIC_PARAMS";

impl Inputs {
    /// Exempts parameters, or fields such as `login.user`, from later calls of
    /// [`Self::keep_secret`].
    pub fn declare_public(&mut self, paths: impl IntoIterator<Item = String>) {
        self.secrecy.public.extend(paths);
    }

    /// Lets the parameters that `source` has just added set only secrets, and hides their text.
    /// Booleans, `none` and numbers of up to three digits are exempt, because anyone can guess them.
    pub fn keep_secret(&mut self, sources: &mut Sources, source: SourceId) {
        let mut hidden = Vec::new();
        for (name, input) in self
            .params
            .iter()
            .filter(|(_, it)| it.name.source == source)
        {
            let text = sources.text(source).get(input.places.span.bytes());
            if self.secrecy.public.contains(name) || text.is_some_and(is_guessable) {
                continue;
            }
            self.secrecy.private.insert((source, name.clone()));
            // The text of `--secret` only says where the value is.
            if input.by != InputSource::Secret {
                hidden.push(input.places.span);
            }
        }
        sources.hide_each(hidden);
        // A comment next to a secret often has its former value.
        sources.hide_each(comments(source, sources.text(source)));
    }

    /// Applies no `where` to secrets, for a command that runs on files from others. Each error
    /// would reveal one bit, so enough of them would reveal the secret.
    pub fn skip_conditions_of_secrets(&mut self) {
        self.secrecy.skips_conditions = true;
    }
}

/// Returns the rest of each line after its first `#`.
fn comments(source: SourceId, text: &str) -> Vec<Span> {
    let mut end = 0;
    let comments = text.split_inclusive('\n').filter_map(|line| {
        end += line.len();
        let (_, comment) = line.split_once('#')?;
        Some(Span::from_bytes(source, end - comment.len()..end))
    });
    comments.collect()
}

fn is_guessable(text: &str) -> bool {
    matches!(text, "true" | "false" | "none" | "null")
        || text.len() <= 3 && text.bytes().all(|byte| byte.is_ascii_digit())
}

impl Program {
    /// True if the value that `source` has for a parameter must stay secret, with any type.
    pub(crate) fn is_private(&self, source: SourceId, name: &str) -> bool {
        self.secrecy.private.contains(&(source, name.to_owned()))
    }

    /// Returns the error for a private value of a parameter whose type would reveal a part of it.
    pub(crate) fn revealed_input(
        &self,
        name: &str,
        ty: &Ty,
        input: &ParamInput,
    ) -> Option<Diagnostic> {
        if !self.is_private(input.name.source, name) {
            return None;
        }
        let part = self.plain_part(ty, name)?;
        let (source, other_way) = match input.by {
            InputSource::Variable => ("an environment variable", "use --set"),
            InputSource::Secret => ("--secret", "make it a parameter of its own"),
            _ => ("a private file", "put it into a file that others can read"),
        };
        let message =
            format!("`{part}` is not declared as a secret, but its value comes from {source}");
        let listed = self.secrecy.public.iter().chain([&part]).join(",");
        let help = format!(
            "if it is a secret, declare it as `secret<…>`. If it may be printed, {other_way}, or run `export {PUBLIC_PARAMETERS}={listed}`"
        );
        Some(Diagnostic::error(codes::NO_SECRET, input.places.span, message).with_help(help))
    }

    /// Returns the path of the first part of a type that is neither secret nor declared public.
    fn plain_part(&self, ty: &Ty, path: &str) -> Option<String> {
        match self.strip(ty) {
            _ if self.secrecy.public.contains(path) => None,
            Ty::Secret(_) => None,
            Ty::Opt(inner) | Ty::List(inner) | Ty::Map(inner) => self.plain_part(inner, path),
            Ty::Record(record) if self.holds_secret(ty) => record.fields.iter().find_map(|field| {
                self.plain_part(
                    &field.ty,
                    &format!("{path}.{}", self.names.text(field.name)),
                )
            }),
            _ => Some(path.to_owned()),
        }
    }
}

/// Reports each credential of the operator that the finished graph has outside of the settings of
/// its own provider, which only managers get.
pub(crate) fn check_graph(graph: &Graph, evaluator: &mut Evaluator<'_>) {
    let (provider, mut names) = (&graph.cluster.provider, BTreeSet::new());
    secrets_in(&provider.properties, &mut names);
    names.retain(|name| name.split('.').nth(1) != provider.kind.split('.').next());
    let resources = graph.resources.iter().map(|resource| &resource.properties);
    let groups = graph.groups.iter().flat_map(Group::all_properties);
    for properties in resources.chain(groups).chain([&graph.outputs]) {
        secrets_in(properties, &mut names);
    }
    let program = evaluator.program;
    let sources = BTreeSet::from_iter(names.into_iter().map(source_of_secret));
    for name in sources.into_iter().filter(|it| program.is_credential(it)) {
        let lookup = evaluator.lookups.get(name.trim_start_matches("meta."));
        let start = Span::from_bytes(program.module(0).source, 0..0);
        let span = lookup.map_or(start, |lookup| lookup.span);
        let message =
            format!("`{name}` is the operator's credential: only its own provider can have it");
        let help =
            "declare a parameter of type `secret<string>`, and give it a credential of its own";
        let error = Diagnostic::error(codes::SECRET_SHOWN, span, message);
        evaluator.report.push(error.with_help(help));
    }
}
