//! Warnings about valid files. A comment can allow them.

mod allowances;
mod cluster_tests;
mod conditions;
mod scripts;
mod swarm;
mod texts;
mod unused;

pub(crate) use allowances::{allow, allowances_in};
pub(crate) use cluster_tests::idle_test;

use kit_lang::Code;

use crate::codes;
use crate::hir::Program;
use crate::report::Report;
use crate::sources::Sources;

/// The warnings that a comment can allow.
const WARNINGS: [Code; 7] = [
    codes::UNUSED,
    codes::UNUSED_MODULE,
    codes::UNUSED_VARIABLE,
    codes::FIXED_CONDITION,
    codes::IDLE_TEST,
    codes::ADVICE,
    codes::ONLY_TEXT,
];

/// The start of the name of a remote module. Its warnings are not reported.
const REMOTE: &str = "https://";

/// Reports the warnings of a program. With errors, names could seem unused, so only the warnings
/// about strings are reported.
pub(crate) fn find(program: &Program, sources: &Sources, report: &mut Report) {
    let has_errors = report.has_errors();
    let variables = scripts::Variables::new(program);
    for (number, module) in (0..).zip(&program.modules) {
        let Some(source) = sources.get(module.source) else {
            continue;
        };
        if module.is_std || source.name.starts_with(REMOTE) {
            continue;
        }
        texts::find(program, module, &source.text, report);
        if has_errors {
            continue;
        }
        let is_module =
            module.source != program.module(0).source || program.module(0).is_for_others();
        unused::find(program, module, &source.text, !is_module, report);

        conditions::find(program, number, report);
        swarm::find(program, number, report);
        scripts::find(program, number, &variables, report);
        report.extend(
            module
                .tests
                .iter()
                .filter_map(|test| idle_test(program, number, test)),
        );
    }
    if has_errors {
        allow(program, report);
    } else {
        allowances::check(program, report);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compile::load;
    use crate::inputs::Inputs;

    #[test]
    fn too_many_warnings_are_not_errors() {
        let unused: String = (0..200)
            .map(|number| format!("let unused_{number} = 1\n"))
            .collect();
        let mut sources = Sources::new();
        let cluster = "use std/sim\ncluster { name = \"demo\", provider = sim.Provider {} }\n";
        let root = sources.add("many.kit", format!("{cluster}{unused}"));
        let found = crate::check(&mut sources, root);
        assert!(!found.has_errors() && found.diagnostics.len() >= 100);
    }

    #[test]
    fn many_warnings_of_one_code_cause_and_hide_no_other() {
        let allowed: String = (0..101)
            .map(|number| format!("let unused_{number} = 1 # allow KIT6001: for later\n"))
            .collect();
        let mut sources = Sources::new();
        let cluster = "use std/sim\ncluster { name = \"demo\", provider = sim.Provider {} }\n";
        let last = "let last = 1 # allow KIT9999: there is no such warning\n";
        let root = sources.add("many.kit", format!("{cluster}{allowed}{last}"));
        let found = crate::check(&mut sources, root).diagnostics;
        let codes = Vec::from_iter(found.iter().map(|diagnostic| diagnostic.code));
        assert_eq!(codes, [crate::codes::NO_SUCH_WARNING]);
    }

    #[test]
    fn standard_library_has_no_warnings() {
        let uses: String = crate::stdlib::MODULES
            .iter()
            .map(|module| format!("use {}\n", module.path))
            .collect();
        let mut sources = Sources::new();
        let root = sources.add("all.kit", uses);
        let mut report = Report::default();
        let (program, _) = load(&mut sources, root, &Inputs::new(), &mut report);
        let mut report = Report::default();
        for (index, module) in program
            .modules
            .iter()
            .enumerate()
            .filter(|(_, module)| module.is_std)
        {
            let text = sources.text(module.source);
            unused::find(&program, module, text, false, &mut report);
            conditions::find(&program, u16::try_from(index).unwrap(), &mut report);
        }
        assert_eq!(report.into_sorted(), []);
        assert!(program.modules.len() > 4);
    }
}
