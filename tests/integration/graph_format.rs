//! Every field of the standard library has a format, so that a commit can check the managers'
//! version.

use kit_model::{NEWER_FIELDS, STATE_FORMAT};

/// Fields that all versions with format 5 know. This list never changes.
const FIELDS_OF_FORMAT_5: &str = include_str!("fields-of-format-5.txt");

/// New fields that never occur without `service_timeout`, which has a default next to them. Workers
/// have old fields of the same names.
const WITH_SERVICE_TIMEOUT: [&str; 2] = ["Manager.update", "ManagerUpdate.drain"];

/// Types that occur only in a newer field.
const NESTED_TYPES: &[&str] = &["Backup.", "Maintenance.", "Node."];

/// Returns the fields of the resources, roles and record types in a module, such as `Worker.grace`.
fn fields_of(module: &str) -> Vec<String> {
    let (mut fields, mut owner) = (Vec::new(), None);
    for line in module.lines().filter(|line| !line.is_empty()) {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["extern", _, name, "{"] | ["type", name, "=", "{"] => owner = Some(name),
            ["", "", field, ..] => fields.extend(
                owner
                    .zip(field.strip_suffix(':'))
                    .map(|(a, b)| format!("{a}.{b}")),
            ),
            _ => owner = None,
        }
    }
    fields
}

#[test]
fn new_fields_of_the_standard_library_have_a_format() {
    let mut old_fields = 0;
    for kit_stdlib::Module {
        name: module, text, ..
    } in kit_stdlib::MODULES.iter().copied()
    {
        // An older `kitc` cannot run in a cluster whose provider it does not know.
        let is_provider = kit_stdlib::TEMPLATES
            .iter()
            .any(|(name, _)| *name == module);
        if is_provider && !FIELDS_OF_FORMAT_5.contains(&format!("{module}.Machine.")) {
            continue;
        }
        // A graph has only the types of providers.
        if module == "any" {
            continue;
        }
        for field in fields_of(text) {
            let is_old = FIELDS_OF_FORMAT_5
                .lines()
                .any(|old| old == format!("{module}.{field}"));
            let is_newer = NEWER_FIELDS
                .iter()
                .any(|(name, _)| field.ends_with(&format!(".{name}")));
            let is_nested =
                module == "swarm" && NESTED_TYPES.iter().any(|name| field.starts_with(name));
            let is_newer = is_newer || is_nested || WITH_SERVICE_TIMEOUT.contains(&field.as_str());
            assert!(
                is_old || is_newer,
                "add {module}.{field} to NEWER_FIELDS, with a format that no release has"
            );
            // `newest_field` knows this one.
            let is_distinguished = module == "stateful" && field == "Member.health";
            assert!(
                !(is_old && is_newer) || is_distinguished,
                "a new field has the name of {module}.{field}"
            );
            old_fields += usize::from(is_old);
        }
    }
    assert_eq!(old_fields, FIELDS_OF_FORMAT_5.lines().count());
    assert!(
        NEWER_FIELDS
            .iter()
            .all(|(_, format)| *format <= STATE_FORMAT)
    );
}
