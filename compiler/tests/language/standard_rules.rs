//! Each `require` and `prefer` of the standard library fails in a case of `tests/lang/rules`, and
//! that case is compiled to its end. The README there describes the files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use kit_compiler::{Sources, failed_rules, stdlib};
use kit_lang::ast::{AstNode as _, Require};
use kit_lang::{SourceId, Span};

use crate::frame::{How, run, show};

/// The codes of a failed `require` and of a failed `prefer`.
const RULE_CODES: [&str; 2] = ["KIT5004", "KIT6006"];

/// A rule of the standard library.
struct Rule {
    module: &'static stdlib::Module,
    syntax: Require,
}

impl Rule {
    fn all() -> Vec<Self> {
        let of_module = |module: &'static stdlib::Module| {
            let nodes = kit_lang::parse(module.text).syntax().descendants();
            nodes
                .filter_map(Require::cast)
                .map(move |syntax| Self { module, syntax })
        };
        stdlib::MODULES.iter().flat_map(of_module).collect()
    }

    fn has_condition(&self, sources: &Sources, condition: Span) -> bool {
        let span = self.syntax.span(SourceId(0));
        sources.name(condition.source) == self.module.path
            && (span.start..span.end).contains(&condition.start)
    }
}

/// Returns text that is too long for user data, also when it is compressed.
fn noise() -> String {
    let next = |state: &u64| Some(state * 48_271 % 0x7fff_ffff);
    let numbers = std::iter::successors(Some(1), next).take(5_000);
    numbers.map(|number| number.to_string()).collect()
}

/// Fills the slots of a template with the texts of a case.
fn filled(template: &str, case: &str) -> String {
    let slot = |text| str::split_once(text, ':').unwrap_or((text, ""));
    let mut given = BTreeMap::from_iter(case.split_terminator("; ").map(slot));
    let mut text = String::new();
    for (index, part) in template.split('@').enumerate() {
        let (name, default) = slot(part);
        text += match index % 2 {
            0 => part,
            _ => given.remove(name).unwrap_or(default),
        };
    }
    assert!(given.is_empty(), "the template has no slot for {given:?}");
    text.replace("NOISE", &noise()) + "\nparam token: secret<string>\n"
}

/// Compiles a file, and returns the indexes of the rules that it covers. The error has the
/// diagnostics, if they are not just the messages of rules.
fn covered_by(text: &str, rules: &[Rule]) -> Result<Vec<usize>, String> {
    let compiled = run("case.kit", text, &How::read("compile --secret token=a"));
    let has_only_rules = compiled.findings.diagnostics.iter().all(|found| {
        RULE_CODES.contains(&found.code.as_str())
            && !found.message.starts_with("the requirement is not met")
    });
    let mut sources = Sources::new();
    let root = sources.add("case.kit", text);
    let failed = failed_rules(&mut sources, root);
    let has_failed = |rule: &Rule| {
        failed
            .iter()
            .any(|span| rule.has_condition(&sources, *span))
    };
    let is_accepted = rules
        .iter()
        .all(|rule| rule.syntax.is_advice() || !has_failed(rule));
    if !has_only_rules || is_accepted != compiled.graph.is_some() {
        return Err(show(&compiled.sources, &compiled.findings));
    }
    // An error would hide what a `prefer` does to the rest of the compilation.
    let is_covered = |rule: &Rule| has_failed(rule) && rule.syntax.is_advice() == is_accepted;
    Ok((0..rules.len())
        .filter(|index| is_covered(&rules[*index]))
        .collect())
}

#[test]
fn each_rule_fails_in_a_case_that_compiles_to_its_end() {
    let rules = Rule::all();
    let (mut covered, mut problems) = (BTreeSet::new(), Vec::new());
    for module in stdlib::MODULES {
        let name = cases_of(module);
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(&name);
        if !path.exists() {
            continue;
        }
        let text = fs::read_to_string(path).unwrap();
        let (template, cases) = text.split_once("\n---\n").expect("a line with ---");
        let of_template = covered_by(&filled(template, ""), &rules);
        assert_eq!(
            of_template,
            Ok(Vec::new()),
            "the template of {name} must meet all rules"
        );
        for case in cases
            .lines()
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
        {
            match covered_by(&filled(template, case), &rules) {
                Ok(found) if found.is_empty() => {
                    problems.push(format!("{name}: this case breaks no rule:\n  {case}"))
                }
                Ok(found) => covered.extend(found),
                Err(found) => problems.push(format!(
                    "{name}: this case must give only the messages of rules:\n  {case}\n{found}"
                )),
            }
        }
    }
    for (index, rule) in rules.iter().enumerate() {
        if !covered.contains(&index) {
            problems.push(format!(
                "this rule of {} has no case; add a line that breaks it to {}:\n  {}",
                rule.module.path,
                cases_of(rule.module),
                rule.syntax.syntax()
            ));
        }
    }
    assert!(problems.is_empty(), "\n{}\n", problems.join("\n\n"));
    assert!(rules.len() > 100, "only {} rules", rules.len());
}

fn cases_of(module: &stdlib::Module) -> String {
    format!("tests/lang/rules/{}.txt", module.name)
}
