//! The limit on autoscaled groups and ensembles: the cluster state has a record for each,
//! and a fixed size. Other groups need none.

use kit_lang::Diagnostic;

use super::super::Evaluator;
use crate::codes;
use crate::hir::DefRef;

/// Space for the records of groups, of the cluster state's 16 KiB. The rest is for revisions,
/// operations and failures.
const MAX_BYTES: usize = 5 << 10;
/// Size of the record of a group with a range, without the group's name.
const RANGE_BYTES: usize = 85;
/// Size of a member of an ensemble, without its ID.
const ENSEMBLE_MEMBER_BYTES: usize = 62;

impl Evaluator<'_> {
    /// Reports groups whose records do not fit into the cluster state, at the first one that
    /// exceeds the space.
    pub(super) fn check_state_size(&mut self) {
        let groups: Vec<DefRef> = self.groups.keys().copied().collect();
        let (mut bytes, mut first_too_many) = (0, None);
        for (index, def) in groups.iter().enumerate() {
            bytes += self.record_bytes(*def);
            if bytes > MAX_BYTES {
                first_too_many.get_or_insert((index, *def));
            }
        }
        let Some((fitting, def)) = first_too_many else {
            return;
        };
        let span = self.program.def_span(def);
        let message = format!(
            "groups with a range and ensembles need {bytes} bytes of the cluster state, and the limit is {MAX_BYTES}: only the first {fitting} groups fit"
        );
        self.report
            .push(Diagnostic::error(codes::TOO_MUCH, span, message).with_help(
                "use fewer such groups or shorter names, or fewer members of ensembles",
            ));
    }

    fn record_bytes(&mut self, def: DefRef) -> usize {
        let name_bytes = self.program.path_of(def).len() + r#""","#.len();
        if self.state(def).min_count.is_some() {
            return name_bytes + RANGE_BYTES;
        }
        let Some(role) = self.program.group_role(def) else {
            return 0;
        };
        if self.program.path_of(role) != "stateful.Member" {
            return 0;
        }
        let Ok(population) = self.population(def) else {
            return name_bytes;
        };
        name_bytes
            + population
                .entries
                .iter()
                .map(|member| member.id.len() + ENSEMBLE_MEMBER_BYTES)
                .sum::<usize>()
    }
}
