//! The `.kit` files that are embedded in `kitc`: the roles in `std/`, and the `schema.kit` and the
//! `template.kit` in the folder of each provider.
//!
//! ```
//! assert!(kit_stdlib::MODULES.iter().any(|module| module.path == "std/swarm"));
//! assert!(kit_stdlib::changes_in_place("aws.Machine", "tags"));
//! assert!(!kit_stdlib::changes_in_place("aws.Machine", "image"));
//! ```

/// Module of the standard library.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Module {
    /// Path in a `use` declaration, such as `std/aws`.
    pub path: &'static str,
    /// Name of the module in the file that uses it, such as `aws`.
    pub name: &'static str,
    pub text: &'static str,
}

/// All modules, sorted by path.
pub const MODULES: &[Module] = &include!(concat!(env!("OUT_DIR"), "/modules.rs"));

/// The name of each provider with its file for `kitc init`, sorted by name.
pub const TEMPLATES: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/templates.rs"));

const IN_PLACE: &[(&str, &str)] = &include!(concat!(env!("OUT_DIR"), "/in_place.rs"));

/// True if a provider's schema declares a field as `mutable`.
/// `kind` is a type such as `aws.Volume`.
///
/// Such a field of a machine is not part of its hash. So adding or removing the keyword replaces the
/// machines of running clusters.
#[must_use]
pub fn changes_in_place(kind: &str, field: &str) -> bool {
    IN_PLACE.contains(&(kind, field))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_of_running_machines_leave_out_the_same_fields() {
        let fields = IN_PLACE
            .iter()
            .filter(|(kind, _)| kind.ends_with(".Machine"));
        let fields = Vec::from_iter(fields.map(|(kind, field)| format!("{kind}.{field}")));
        let expected = "aws.Machine.security_groups aws.Machine.load_balancers \
                        aws.Machine.target_groups aws.Machine.tags aws.Machine.labels \
                        hetzner.Machine.or_types hetzner.Machine.firewalls \
                        hetzner.Machine.load_balancers hetzner.Machine.labels \
            incus.Machine.cpus incus.Machine.memory incus.Machine.labels ssh.Machine.host \
                        ssh.Machine.user ssh.Machine.port ssh.Machine.power \
                        ssh.Machine.patch ssh.Machine.reboot";
        assert_eq!(fields.join(" "), expected);
    }
}
