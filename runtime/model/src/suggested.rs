//! Commands that messages suggest.
//!
//! No message spells a command itself: hand-written ones ended with usage errors when they were
//! pasted. A test gives each variant of [`Kitc`] to the parser of the command line.

use std::fmt;

use derive_more::Display;
use itertools::Itertools as _;
use strum::EnumIter;

/// A command line of `kitc`. The terminal replaces `FILE` with the cluster's file, and adds the
/// options that select the cluster. A person fills in other words in capitals.
///
/// ```
/// use kit_model::Kitc;
///
/// assert_eq!(Kitc::Rejoin("db.a".into()).to_string(), "kitc replace db.a --rejoin");
/// assert_eq!(Kitc::Logs(r#"db["a"]"#.into()).to_string(), r#"kitc ssh 'db["a"]' --logs"#);
/// ```
#[derive(Debug, Clone, PartialEq, Eq, Display, EnumIter)]
#[display("kitc {_variant}")]
pub enum Kitc {
    #[display("apply FILE")]
    Apply,
    #[display("apply {_0}")]
    ApplyFile(Word),
    #[display("apply FILE --watch")]
    ApplyAndWatch,
    #[display("apply FILE --allow-outage")]
    ApplyWithOutage,
    #[display("apply --allow-outage")]
    AllowOutage,
    #[display("aws iam FILE")]
    AwsPolicy,
    #[display("aws iam FILE --of administrator")]
    AwsPolicyOfAdministrator,
    #[display("aws iam FILE --of managers")]
    AwsPolicyOfManagers,
    #[display("aws iam FILE --apply")]
    AwsUpdateRole,
    #[display("backup")]
    Backup,
    #[display("backup --data")]
    BackUpData,
    #[display("backup --check")]
    CheckBackups,
    #[display("boot")]
    Boot,
    #[display("check FILE")]
    Check,
    #[display("check {_0}")]
    CheckFile(Word),
    #[display("compile FILE")]
    Compile,
    #[display("destroy FILE")]
    Destroy,
    #[display("destroy --help")]
    DestroyHelp,
    #[display("destroy FILE --keep-swarm")]
    Release,
    #[display("destroy OTHER_FILE --keep-swarm")]
    ReleaseOther,
    #[display("diff OLD NEW")]
    Diff,
    #[display("docker {_0}")]
    Docker(Words),
    #[display("docker service update --force {_0}")]
    ForceUpdate(Word),
    #[display("docker service ps --no-trunc {_0}")]
    ServiceTasks(Word),
    #[display("drain {_0}")]
    Drain(Word),
    #[display("drain {_0} --undo")]
    UndoDrain(Word),
    #[display("events")]
    Events,
    #[display("explain")]
    Codes,
    #[display("explain {_0}")]
    Explain(Word),
    #[display("history")]
    History,
    #[display("history --commands")]
    HistoryOfCommands,
    #[display("history --source")]
    CommittedSource,
    #[display("init {_0}")]
    Init(Word),
    #[display("lsp")]
    Lsp,
    #[display("metadata tree")]
    DataSources,
    #[display("pause")]
    Pause,
    #[display("plan FILE")]
    Plan,
    #[display("plan {_0}")]
    PlanFile(Word),
    #[display("reboot {_0}")]
    Reboot(Word),
    #[display("recover")]
    Recover,
    #[display("recover FILE")]
    RecoverWithFile,
    #[display("recover --force-new-cluster {_0}")]
    ForceNewCluster(Word),
    #[display("replace {_0}")]
    Replace(Word),
    #[display("replace {_0} --rejoin")]
    Rejoin(Word),
    #[display("replace {_0} --new-volume")]
    NewVolume(Word),
    #[display("replace {_0} --snapshot")]
    FromSnapshot(Word),
    #[display("restore")]
    RestoreCluster,
    #[display("restore {_0}")]
    Restore(Word),
    #[display("restore {_0} --on {_1}")]
    RestoreOn(Word, Word),
    #[display("restore BACKUP --identity KEY")]
    RestoreArchive,
    #[display("resume")]
    Resume,
    #[display("resume {_0}")]
    ResumeMember(Word),
    #[display("resume {_0} --restored {_1}")]
    ResumeRestored(Word, Word),
    #[display("rollback")]
    Rollback,
    #[display("simulate {_0}")]
    SimulateFile(Word),
    #[display("simulate FILE --stack stack.yml")]
    SimulateStack,
    #[display("simulate status")]
    SimulatedStatus,
    #[display("simulate status --all")]
    SimulatedStatusOfAll,
    #[display("simulate start-docker {_0}")]
    StartSimulatedDocker(Words),
    #[display("ssh {_0} -- {_1}")]
    Ssh(Word, Words),
    #[display("ssh {_0} --logs")]
    Logs(Word),
    #[display("status")]
    Status,
    #[display("status --all")]
    StatusOfAll,
    #[display("status --format json")]
    StatusAsJson,
    #[display("status FILE")]
    StatusWithFile,
    #[display("status --via {_0}")]
    StatusVia(Word),
    #[display("test FILE")]
    Test,
    #[display("upgrade")]
    Upgrade,
}

impl Kitc {
    /// Returns the command that runs Docker's client with `arguments` against a manager.
    pub fn docker(arguments: impl IntoIterator<Item: fmt::Display>) -> Self {
        Self::Docker(arguments.into_iter().collect())
    }

    /// Returns the command that runs `command` on the machine of `member`.
    pub fn ssh(member: impl fmt::Display, command: impl IntoIterator<Item: fmt::Display>) -> Self {
        // As with `ssh`, the machine's shell reads the words a second time.
        let words = command.into_iter().map(|word| Word::from(&word));
        Self::Ssh(Word::from(&member), words.collect())
    }

    /// Returns its first two words, for a message that speaks of a command and does not suggest it.
    #[must_use]
    pub fn name(&self) -> String {
        self.to_string().split(' ').take(2).join(" ")
    }

    /// Returns one command of each kind, with placeholders as arguments.
    pub fn examples() -> impl Iterator<Item = Self> {
        <Self as strum::IntoEnumIterator>::iter()
    }
}

/// One argument, which is shown with the quotes that a shell needs. The default is a placeholder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Word(String);

impl Default for Word {
    fn default() -> Self {
        "ADDRESS".into()
    }
}

impl<T: fmt::Display + ?Sized> From<&T> for Word {
    fn from(value: &T) -> Self {
        Self(value.to_string())
    }
}

impl fmt::Display for Word {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "+,-./:=@_".contains(it);
        if !self.0.is_empty() && self.0.chars().all(is_plain) {
            return out.write_str(&self.0);
        }
        // Always single quotes, so that an address with a key reads as in the file.
        write!(out, "'{}'", self.0.replace('\'', r"'\''"))
    }
}

/// Several arguments. The default is one placeholder.
#[derive(Debug, Clone, PartialEq, Eq, Display)]
#[display("{}", _0.iter().join(" "))]
pub struct Words(Vec<Word>);

impl Default for Words {
    fn default() -> Self {
        Self(vec![Word::default()])
    }
}

impl<T: fmt::Display> FromIterator<T> for Words {
    fn from_iter<I: IntoIterator<Item = T>>(words: I) -> Self {
        Self(words.into_iter().map(|word| Word::from(&word)).collect())
    }
}
