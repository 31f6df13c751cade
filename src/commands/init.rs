//! `kitc init`: creates a cluster file from a template.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use kit_lang::ast::{AstNode as _, Decl};
use kit_model::Kitc;

use crate::files::exists;
use crate::output::findings::Findings;
use crate::{Console, Exit, Failure, files};

/// Create a cluster file from a template
#[derive(Args)]
#[command(after_help = "Examples:
  kitc init                                     three managers and a worker on the simulated cloud
  kitc init shop.kit --template aws --name shop

Existing files are not overwritten.")]
pub(crate) struct Init {
    /// File to create; - writes to standard output
    #[arg(default_value = "cluster.kit")]
    file: PathBuf,

    /// Template for the file
    #[arg(long, value_enum, default_value = "sim")]
    template: Template,

    /// Name of the cluster
    #[arg(long)]
    name: Option<String>,
}

/// A file for a new cluster. Each is one of the tested examples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Template {
    name: &'static str,
    text: &'static str,
}

/// The templates that show a kind of cluster. Each provider adds its own.
const EXAMPLES: [(&str, &str); 4] = [
    ("one-node", include_str!("../../examples/one-node.kit")),
    ("zones", include_str!("../../examples/swarm-zones.kit")),
    ("zookeeper", include_str!("../../examples/zookeeper.kit")),
    ("etcd", include_str!("../../examples/etcd.kit")),
];

impl ValueEnum for Template {
    fn value_variants<'a>() -> &'a [Self] {
        static ALL: LazyLock<Vec<Template>> = LazyLock::new(|| {
            let all = kit_stdlib::TEMPLATES.iter().chain(&EXAMPLES);
            all.map(|&(name, text)| Template { name, text }).collect()
        });
        &ALL
    }

    /// The help is the first sentence of the file.
    fn to_possible_value(&self) -> Option<PossibleValue> {
        let mut sentences = self.text.trim_start_matches("## ").split([':', '.', '\n']);
        Some(PossibleValue::new(self.name).help(sentences.next()?))
    }
}

impl Init {
    /// Writes the file, and prints the next steps.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let is_output = files::is_stdio(&self.file);
        if self.file.exists() && !is_output {
            return Err(exists(&self.file));
        }
        let text = named(self.template.text, self.name.as_deref());
        let file_name = files::display_path(&self.file);
        // The templates have no errors, so an error is in the name.
        check_text(&file_name, &text, console)?;
        if is_output {
            console.out().write_all(text.as_bytes())?;
            return Ok(Exit::Success);
        }
        files::write_new(&self.file, text.as_bytes())?;
        let options = required_options(&text).concat();
        let [check, simulate, apply] = [Kitc::CheckFile, Kitc::SimulateFile, Kitc::ApplyFile]
            .map(|command| command(file_name.as_str().into()));
        // A simulated cluster has its controllers in that command.
        let watch = if text.contains("sim.Provider") {
            " --watch"
        } else {
            ""
        };
        writeln!(
            console.out(),
            "created {file_name}. Next steps:\n  {check}\n  {simulate}{options}\n  {apply}{options}{watch}"
        )?;
        Ok(Exit::Success)
    }
}

/// Fails if the text for a new file has errors, and prints them.
pub(super) fn check_text(name: &str, text: &str, console: &mut Console) -> Result<(), Failure> {
    let mut findings = Findings::default();
    let root = findings.sources.add(name, text);
    let found = kit_compiler::check(&mut findings.sources, root);
    findings.add(found);
    findings.fail_on_errors(console)
}

/// Sets the cluster name in a template: the default of its parameter `name`.
fn named(template: &str, name: Option<&str>) -> String {
    let Some(name) = name else {
        return template.to_owned();
    };
    let lines = template.split_inclusive('\n').map(|line| {
        let default = line.strip_prefix("param name: string = \"");
        match default.and_then(|rest| rest.split_once('"')) {
            Some((_, after)) => format!("param name: string = {}{after}", quoted(name)),
            None => line.to_owned(),
        }
    });
    lines.collect()
}

/// Returns a string literal.
pub(super) fn quoted(text: &str) -> String {
    format!("\"{}\"", kit_lang::string_escape::escape(text))
}

/// Returns an option for each parameter without a default, with a space before it.
fn required_options(text: &str) -> Vec<String> {
    let parsed = kit_lang::parse(text);
    let params = parsed.file().declarations().filter_map(|one| match one {
        Decl::Param(param) if param.default().is_none() => {
            let name = param.name()?.text().to_owned();
            let is_secret = param
                .ty()?
                .syntax()
                .to_string()
                .trim_start()
                .starts_with("secret");
            Some(match is_secret {
                true => format!(" --secret {name}=@…"),
                false => format!(" --set {name}=…"),
            })
        }
        _ => None,
    });
    params.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_template_checks_is_laid_out_and_takes_a_name() {
        for template in Template::value_variants() {
            let text = named(template.text, Some("shop-7"));
            assert!(
                text.contains("param name: string = \"shop-7\"\n"),
                "{template:?}"
            );
            assert_eq!(
                kit_lang::format(&text).as_deref(),
                Ok(text.as_str()),
                "{template:?}"
            );
            let mut sources = kit_compiler::Sources::new();
            let root = sources.add("cluster.kit", text);
            assert_eq!(
                kit_compiler::check(&mut sources, root).diagnostics,
                [],
                "{template:?}"
            );
        }
        assert!(
            named("param name: string = \"a\"\n", Some("\"${x}\\")).contains("\"\\\"\\${x}\\\\\"")
        );
    }

    #[test]
    fn required_parameters_are_listed() {
        let of = |template: Template| required_options(template.text).concat();
        assert_eq!(
            of(Template::from_str("aws", false).unwrap()),
            " --set ssh_key=… --set admins=…"
        );
        assert_eq!(of(Template::from_str("sim", false).unwrap()), "");
        let secret = Template {
            text: "param token: secret<string>",
            ..Template::from_str("sim", false).unwrap()
        };
        assert_eq!(of(secret), " --secret token=@…");
    }
}
