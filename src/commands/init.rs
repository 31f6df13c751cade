//! `kitc init`: creates a cluster file from a template.

use std::io::{BufRead, IsTerminal as _, Write};
use std::path::PathBuf;
use std::sync::LazyLock;

use clap::builder::PossibleValue;
use clap::{Args, ValueEnum};
use kit_compiler::Sources;
use kit_lang::SourceId;
use kit_lang::ast::{AstNode as _, Decl};

use crate::files::exists;
use crate::output::findings::Findings;
use crate::output::printable::printable;
use crate::{Console, Exit, Failure, codes, files};

/// Create a cluster file from a template
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  kitc init                                     prompt for the template and the name
  kitc init --template sim                      three managers and a worker on the simulated cloud
  kitc init shop.kit --template aws --name shop

Existing files are not overwritten.")]
pub(crate) struct Init {
    /// File to create; - writes to standard output
    #[arg(default_value = "cluster.kit")]
    file: PathBuf,

    /// Template for the file
    #[arg(long, value_enum)]
    template: Option<Template>,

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
        Some(PossibleValue::new(self.name).help(self.summary()))
    }
}

impl Template {
    /// Returns the first sentence of the file.
    fn summary(self) -> &'static str {
        let mut sentences = self.text.trim_start_matches("## ").split([':', '.', '\n']);
        sentences.next().unwrap_or_default()
    }
}

impl Init {
    /// Prompts for missing options if standard input is a terminal, and writes the file.
    pub(crate) fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let is_output = files::is_stdio(&self.file);
        if self.file.exists() && !is_output {
            return Err(exists(&self.file));
        }
        let NewFile {
            text,
            findings,
            root,
        } = match self.template {
            Some(template) => self.new_file(template, self.name.as_deref()),
            None if std::io::stdin().is_terminal() => {
                console.flush()?;
                let input = &mut std::io::stdin().lock();
                let template = prompt_for_template(input, console.err())?;
                self.asked(template, input, console)?
            }
            None => {
                return Err(Failure::wrong_usage(
                    codes::NO_TEMPLATE,
                    "a template is needed, and standard input is not a terminal",
                )
                .with_help(template_help()));
            }
        };
        // The templates have no errors, so an error is in the name.
        findings.fail_on_errors(console)?;
        if is_output {
            console.out().write_all(text.as_bytes())?;
            return Ok(Exit::Success);
        }
        files::write_new(&self.file, text.as_bytes())?;
        let file_name = files::display_path(&self.file);
        let options = required_options(&findings.sources, root).concat();
        let file = files::quoted_path(&self.file);
        writeln!(
            console.out(),
            "created {file_name}. Next steps:\n  kitc check {file}\n  kitc simulate {file}{options}"
        )?;
        Ok(Exit::Success)
    }

    /// Returns the template with this cluster name, and its diagnostics.
    fn new_file(&self, template: Template, name: Option<&str>) -> NewFile {
        let text = named(template.text, name);
        let mut findings = Findings::default();
        let root = findings
            .sources
            .add(files::display_path(&self.file), text.as_str());
        let found = kit_compiler::check(&mut findings.sources, root);
        findings.diagnostics.extend(found.diagnostics);
        NewFile {
            text,
            findings,
            root,
        }
    }

    /// Returns the template with a cluster name from a prompt. Prompts again if the name is
    /// invalid.
    fn asked(
        &self,
        template: Template,
        input: &mut impl BufRead,
        console: &mut Console,
    ) -> Result<NewFile, Failure> {
        let question = "Cluster name (empty for the template's default): ";
        if self.name.is_some() {
            return Ok(self.new_file(template, self.name.as_deref()));
        }
        for _ in 0..MAX_PROMPTS {
            let name = ask(input, console.err(), question)?;
            let new_file = self.new_file(template, (!name.is_empty()).then_some(name.as_str()));
            if !new_file.findings.has_errors() {
                return Ok(new_file);
            }
            new_file.findings.show(console);
            let _ = writeln!(console.err());
        }
        // The errors were printed after each answer.
        Err(Failure::Reported)
    }
}

/// Text of a new file, with its diagnostics.
struct NewFile {
    text: String,
    findings: Findings,
    root: SourceId,
}

/// Returns the suggested fix for a missing template.
fn template_help() -> String {
    let names = Vec::from_iter(Template::value_variants().iter().map(|it| it.name));
    format!("add --template NAME: {}", names.join(", "))
}

/// Maximum number of attempts to answer a prompt.
const MAX_PROMPTS: u32 = 3;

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

fn prompt_for_template(
    input: &mut impl BufRead,
    err: &mut impl Write,
) -> Result<Template, Failure> {
    let mut question = "Templates:\n".to_owned();
    let all = Template::value_variants();
    for (number, template) in (1..).zip(all) {
        let (name, summary) = (template.name, template.summary());
        question.push_str(&format!("  {number}  {name:<10} {summary}\n"));
    }
    question.push_str("Number or name: ");
    let mut none = String::new();
    for _ in 0..MAX_PROMPTS {
        let answer = ask(input, err, &question)?;
        if let Some(template) = template_of(&answer) {
            return Ok(template);
        }
        none = format!("unknown template `{}`", printable(&answer));
        question = format!("{none}. Number from 1 to {}, or name: ", all.len());
    }
    Err(Failure::new(codes::NO_TEMPLATE, none).with_help(template_help()))
}

/// Returns the template that an answer selects by number or name.
fn template_of(answer: &str) -> Option<Template> {
    let by_number = answer
        .parse::<usize>()
        .ok()
        .and_then(|number| number.checked_sub(1));
    let numbered = by_number.and_then(|index| Template::value_variants().get(index).copied());
    numbered.or_else(|| Template::from_str(answer, true).ok())
}

/// Returns an option for each parameter without a default, with a space before it.
fn required_options(sources: &Sources, root: SourceId) -> Vec<String> {
    let parsed = kit_lang::parse(sources.text(root));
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

fn ask(input: &mut impl BufRead, err: &mut impl Write, question: &str) -> Result<String, Failure> {
    // An error on standard error has nowhere to be reported.
    let _ = write!(err, "{question}").and_then(|()| err.flush());
    let mut answer = String::new();
    let read = input.read_line(&mut answer).map_err(|error| {
        Failure::new(
            codes::NO_TEMPLATE,
            format!("cannot read the answer: {error}"),
        )
    })?;
    if read == 0 {
        return Err(
            Failure::new(codes::NO_TEMPLATE, "cannot read the answer: end of input")
                .with_help(template_help()),
        );
    }
    Ok(answer.trim().to_owned())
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
    fn invalid_answer_repeats_the_prompt_a_few_times() {
        let answers = |text: &str| {
            let mut shown = Vec::new();
            let found = prompt_for_template(&mut text.as_bytes(), &mut shown);
            (
                found.ok(),
                String::from_utf8(shown)
                    .unwrap()
                    .matches("or name: ")
                    .count(),
            )
        };
        assert_eq!(answers("2\n"), (Some(Template::value_variants()[1]), 1));
        assert_eq!(answers("99\n0\nAWS\n"), (template_of("aws"), 3));
        assert_eq!(answers("a\nb\nc\n2\n"), (None, 3));
        assert_eq!(answers("a\n"), (None, 2));
    }

    #[test]
    fn required_parameters_are_listed() {
        let of = |template: Template| {
            let mut sources = Sources::new();
            let root = sources.add("cluster.kit", template.text);
            required_options(&sources, root).concat()
        };
        assert_eq!(
            of(template_of("aws").unwrap()),
            " --set ssh_key=… --set admins=…"
        );
        assert_eq!(of(template_of("sim").unwrap()), "");
        let secret = Template {
            text: "param token: secret<string>",
            ..template_of("sim").unwrap()
        };
        assert_eq!(of(secret), " --secret token=@…");
    }
}
