//! Descriptions of the invariants, from their page in the documentation.

const PAGE: &str = include_str!("../../../docs/contributing/invariants.md");

/// Returns the assumptions that all invariants share, as a Markdown list.
pub(crate) fn common_assumptions() -> &'static str {
    PAGE.split("\n\n")
        .find(|paragraph| paragraph.starts_with("- "))
        .unwrap_or_default()
}

/// Returns the section of an invariant, such as `I21` or `i21`. It starts with the name and the
/// title: `I21: the cluster recovers`.
pub(crate) fn section(invariant: &str) -> Option<&'static str> {
    PAGE.split("\n## ").skip(1).find(|section| {
        section
            .split_once(':')
            .is_some_and(|(name, _)| name.eq_ignore_ascii_case(invariant))
    })
}

#[cfg(test)]
mod tests {
    use super::section;

    #[test]
    fn each_invariant_of_the_simulator_is_described() {
        for name in kit_simulator::INVARIANTS
            .iter()
            .map(|invariant| invariant.name)
        {
            let text = section(name).expect(name);
            assert!(
                text.contains("\n- Assumes: ") && text.contains("\n- Checked by: "),
                "{text}"
            );
        }
    }
}
