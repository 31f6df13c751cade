//! `kitc import swarm`: writes the file that describes a running Swarm, and applies it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::PathBuf;

use clap::Args;
use itertools::Itertools as _;
use kit_model::{Availability, DOCKER_POOL, IpNet, Kitc, SwarmSettings};
use kit_ssh::{FoundNode, FoundSwarm};
use kit_system::codes;
use kit_system::ssh::SshLogin;

use crate::cluster::ClusterArgs;
use crate::commands::apply::Apply;
use crate::commands::init::{check_text, quoted};
use crate::input::Input;
use crate::input::arguments::InputArgs;
use crate::output::printable::printable_line;
use crate::{Console, Exit, Failure, files};

/// Maximum length of a member's name, without the number that makes it unique.
const MAX_ID_CHARS: usize = 34;

/// Take over a running Swarm without downtime
#[derive(Args)]
#[command(after_help = "Examples:
  kitc import swarm shop.kit --via ssh://admin@10.0.0.11 --name shop

Reads the nodes from the manager in --via, writes the file, shows the plan and prompts. Docker and
its containers are never restarted. You need a login to each node, as root or with sudo.

Answer `no` to edit the file first; `kitc apply FILE` then takes the Swarm over. It also continues
after Ctrl-C. `kitc destroy FILE --keep-swarm` takes everything back.")]
pub(crate) struct Swarm {
    /// File to create
    #[arg(default_value = "cluster.kit")]
    file: PathBuf,

    /// A manager of the Swarm. Its user and port are used for all nodes
    #[arg(long, value_name = "ssh://USER@MANAGER")]
    via: String,

    /// Name of the cluster
    #[arg(long, default_value = "swarm")]
    name: String,

    /// Skip the confirmation prompt
    #[arg(long, short)]
    yes: bool,
}

impl Swarm {
    /// Writes the file, and continues as `kitc apply FILE`.
    pub(super) async fn run(self, console: &mut Console) -> Result<Exit, Failure> {
        let file_name = files::display_path(&self.file);
        let apply = Kitc::ApplyFile(file_name.as_str().into());
        if self.file.exists() {
            let help = format!("choose another name, or continue with `{apply}`");
            return Err(files::exists(&self.file).with_help(help));
        }
        let login = SshLogin::parse(&self.via)?;
        let swarm = kit_ssh::inspect_swarm(&login).await?;
        check_managers(&swarm)?;
        let text = describe(&swarm, &login, &self.name);
        let text = kit_lang::format(&text).unwrap_or(text);
        check_text(&file_name, &text, console)?;
        files::write_new(&self.file, text.as_bytes())?;
        writeln!(console.out(), "created {file_name}")?;
        for node in swarm.nodes.iter().filter(|node| !is_listed(node)) {
            writeln!(
                console.out(),
                "left out: {}, which is not ready",
                printable_line(&node.hostname)
            )?;
        }
        let help = format!("edit the file if you like; `{apply}` continues");
        Apply::of_input(
            Input::new(self.file, InputArgs::default()),
            ClusterArgs::default(),
            self.yes,
        )
        .run(console)
        .await
        .map_err(|failure| failure.with_help_for(codes::NOT_CONFIRMED, help))
    }
}

fn is_listed(node: &FoundNode) -> bool {
    node.is_ready && node.ip.is_some()
}

/// Checks that the managers are ready, and that their number is odd.
fn check_managers(swarm: &FoundSwarm) -> Result<(), Failure> {
    let cannot = |why: String| Failure::new(codes::CANNOT_ADOPT, why);
    let managers: Vec<&FoundNode> = swarm.nodes.iter().filter(|node| node.is_manager).collect();
    if let Some(node) = managers.iter().find(|node| !is_listed(node)) {
        return Err(cannot(format!(
            "the manager {} is not ready",
            printable_line(&node.hostname)
        ))
        .with_help(format!(
            "repair it, or run `docker node demote {}` on another manager",
            node.id
        )));
    }
    let Some(follower) = managers
        .iter()
        .find(|node| !node.is_leader)
        .filter(|_| managers.len().is_multiple_of(2))
    else {
        return Ok(());
    };
    let command = match swarm
        .nodes
        .iter()
        .find(|node| !node.is_manager && node.is_ready)
    {
        Some(worker) => format!("docker node promote {}", worker.id),
        None => format!("docker node demote {}", follower.id),
    };
    Err(cannot(format!(
        "the Swarm has {} managers, and Kit needs an odd number",
        managers.len()
    ))
    .with_help(format!("run `{command}` on a manager")))
}

/// Returns a unique name for a member, from the first label of its host name.
fn member_id(hostname: &str, used: &mut BTreeSet<String>) -> String {
    let label = hostname
        .split('.')
        .next()
        .unwrap_or_default()
        .to_ascii_lowercase();
    let label: String = label
        .chars()
        .filter(|it| it.is_ascii_alphanumeric() || *it == '-')
        .collect();
    let mut base = if label.starts_with(char::is_alphabetic) {
        label
    } else {
        format!("node-{label}")
    };
    base.truncate(MAX_ID_CHARS);
    let base = base.trim_end_matches('-');
    let mut names =
        std::iter::once(base.to_owned()).chain((2..).map(|number| format!("{base}-{number}")));
    names
        .find(|name| used.insert(name.clone()))
        .unwrap_or_default()
}

/// Returns the cluster file. `login` is that of the manager that reported `swarm`.
fn describe(swarm: &FoundSwarm, login: &SshLogin, name: &str) -> String {
    let mut fields: Vec<String> = login
        .user()
        .iter()
        .map(|user| format!("user = {}", quoted(user)))
        .collect();
    fields.extend(login.port().map(|port| format!("port = {port}")));
    let mut text = format!(
        "## A Swarm that Kit took over.\n\nuse std/ssh\nuse std/swarm\n\n\
         cluster {{\nname = {}\nprovider = ssh.Provider {{}}\n}}\n\n\
         ## Add a `power` script, so that Kit can restart a host that hangs.\nlet host = ssh.Machine {{ {} }}\n",
        quoted(name),
        fields.join(", ")
    );
    for (group, role, is_manager) in [("managers", "Manager", true), ("workers", "Worker", false)] {
        // These are fields of a group.
        let mut used = ["count", "machine", "members", "name"]
            .map(str::to_owned)
            .into();
        let mut members = String::new();
        for node in swarm
            .nodes
            .iter()
            .filter(|node| node.is_manager == is_manager && is_listed(node))
        {
            let ip = node.ip.map(|ip| ip.to_string()).unwrap_or_default();
            let host = (node.id == swarm.manager && login.host() != ip)
                .then(|| format!(", host = {}", quoted(login.host())));
            let id = quoted(&member_id(&node.hostname, &mut used));
            let settings = node_settings(node).map(|settings| format!(", node = {{ {settings} }}"));
            let fields = host.into_iter().chain(settings).join("");
            let _ = writeln!(members, "member {id} {{ ip = {ip}{fields} }}");
        }
        if !members.is_empty() {
            let pool = if is_manager {
                overlay_pool(swarm) + &swarm_settings(swarm.settings)
            } else {
                String::new()
            };
            let _ = write!(
                text,
                "\ngroup {group}: swarm.{role} {{\nmachine = host\n{pool}\n{members}}}\n"
            );
        }
    }
    text
}

/// Returns the fields of `swarm.Node` for a node with labels, or one that takes no tasks.
fn node_settings(node: &FoundNode) -> Option<String> {
    // Kit's own labels are left from an earlier cluster. It separates the names of the others with
    // commas.
    let labels = node
        .labels
        .iter()
        .filter(|(name, _)| !name.starts_with("kit.") && !name.contains(','))
        .map(|(name, value)| format!("{} = {}", quoted(name), quoted(value)))
        .join(", ");
    let labels = (!labels.is_empty()).then(|| format!("labels = {{ {labels} }}"));
    let availability = match node.availability {
        Availability::Active => None,
        Availability::Pause => Some("pause"),
        Availability::Drain => Some("drain"),
    };
    let availability = availability.map(|word| format!("availability = \"{word}\""));
    Some(labels.into_iter().chain(availability).join(", ")).filter(|fields| !fields.is_empty())
}

/// Returns the lines of the settings that differ from Docker's defaults.
fn swarm_settings(settings: SwarmSettings) -> String {
    let defaults = SwarmSettings::default();
    let fields = [
        ("data_path_port", settings.port(), defaults.port()),
        ("overlay_prefix", settings.prefix(), defaults.prefix()),
    ];
    let changed = fields.iter().filter(|(_, value, default)| value != default);
    // Kit's timers must know a longer heartbeat. The other options stay without a field.
    let heartbeat = settings
        .options
        .dispatcher_heartbeat
        .filter(|time| *time > kit_model::DOCKER_HEARTBEAT)
        .map(|time| {
            let text = kit_graph::format_duration(time);
            match time > std::time::Duration::from_mins(1) {
                true => {
                    format!("dispatcher_heartbeat = 1min # Kit's maximum; the Swarm has {text}\n")
                }
                false => format!("dispatcher_heartbeat = {text}\n"),
            }
        });
    changed
        .map(|(name, value, _)| format!("{name} = {value}\n"))
        .chain(heartbeat)
        .join("")
}

/// Returns the line about the addresses of overlay networks, unless they are as Kit would choose
/// them.
fn overlay_pool(swarm: &FoundSwarm) -> String {
    let has_host = |pool: &&IpNet| {
        swarm
            .nodes
            .iter()
            .filter_map(|node| node.ip)
            .any(|ip| pool.contains(&ip))
    };
    match (
        swarm.overlay_pools.iter().find(has_host),
        &swarm.overlay_pools[..],
    ) {
        (Some(pool), _) => {
            format!(
                "# Overlay networks use {pool}, as the hosts do. Create each with a `--subnet` that has no host.\n"
            )
        }
        (None, [pool])
            if *pool != DOCKER_POOL && u16::from(pool.prefix_len()) < swarm.settings.prefix() =>
        {
            format!("overlay_pool = {pool}\n")
        }
        (None, _) => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A Swarm with these host names at 10.0.0.1, 10.0.0.2, …, the first `managers` of them as
    /// managers.
    fn swarm(managers: u8, hostnames: &[&str]) -> FoundSwarm {
        let node = |(n, hostname): (u8, &&str)| FoundNode {
            id: format!("n{n}").as_str().into(),
            hostname: (*hostname).to_owned(),
            ip: Some([10, 0, 0, n].into()),
            is_manager: n <= managers,
            is_leader: n == 1,
            is_ready: *hostname != "down",
            labels: [("host name", *hostname), ("kit.labels", "old")]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            availability: if n == 2 {
                Availability::Drain
            } else {
                Availability::Active
            },
        };
        let nodes = (1..).zip(hostnames).map(node).collect();
        FoundSwarm {
            manager: "n1".into(),
            nodes,
            overlay_pools: vec![DOCKER_POOL],
            settings: SwarmSettings::default(),
            is_autolocked: false,
        }
    }

    #[test]
    fn any_host_names_give_a_valid_file() {
        let long = "a".repeat(63);
        let names = [
            "Web.example.org",
            "web",
            "count",
            "if",
            "7\"${x}\n",
            "",
            "down",
            &long,
            &long,
        ];
        let login = SshLogin::parse("ssh://admin@swarm.example.org:2222").unwrap();
        let text = kit_lang::format(&describe(&swarm(3, &names), &login, "shop")).unwrap();
        let mut sources = kit_compiler::Sources::new();
        let root = sources.add("cluster.kit", text.as_str());
        assert_eq!(
            kit_compiler::check(&mut sources, root).diagnostics,
            [],
            "{text}"
        );
        assert!(
            text.contains(r#"{ "host name" = "web" }, availability = "drain" }"#),
            "{text}"
        );
        assert!(!text.contains("kit.labels"), "{text}");
        assert_eq!(text.matches("  member ").count(), names.len() - 1, "{text}");
        assert!(
            text.contains(r#"{ ip = 10.0.0.1, host = "swarm.example.org", "#),
            "{text}"
        );
    }

    #[test]
    fn even_or_failed_managers_are_refused() {
        let help = |managers, names: &[&str]| match check_managers(&swarm(managers, names)) {
            Err(Failure::Coded(failure, _)) => failure.help,
            _ => None,
        };
        assert_eq!(help(3, &["a", "b", "c", "down"]), None);
        assert_eq!(
            help(2, &["a", "b", "c"]).unwrap(),
            "run `docker node promote n3` on a manager"
        );
        assert_eq!(
            help(2, &["a", "b"]).unwrap(),
            "run `docker node demote n2` on a manager"
        );
        assert!(
            help(3, &["a", "down", "c"])
                .unwrap()
                .contains("docker node demote n2")
        );
    }
}
