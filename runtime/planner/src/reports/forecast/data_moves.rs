//! Forecast of the data that follows its label.

use std::fmt;
use std::time::Duration;

use kit_model::{
    Address, ClusterState, DataLoss, LossKind, MoveObstacle, serde_millis, short_duration,
    short_size,
};
use serde::Serialize;

use super::Forecast;
use crate::observation::members::ObservedState;
use crate::scheduling::data::{DataEffect, DataFate, DataView, shortened};
use crate::scheduling::data_moves::data_moves;

/// Outage of a move without data: Docker's default restart delay, which covers Kit's own steps.
const SHORTEST_OUTAGE: Duration = Duration::from_secs(5);

/// Assumed speed at which the nodes read the data for its comparison: that of a cloud's volume.
const BYTES_PER_SECOND: u64 = 200 << 20;

/// Move of the data of some services.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PlannedMove {
    pub services: Vec<String>,
    pub from: Address,
    /// `None` only with an obstacle.
    pub to: Option<Address>,
    /// Why Kit cannot move it now. The forecast then names the data as left behind.
    pub obstacle: Option<MoveObstacle>,
    /// True if the target is known to have data of these services.
    pub replaces_copy: bool,
    /// True if a bind mount arrives on a disk that ends with the target's machine.
    pub is_on_root_disk: bool,
    /// `None` until [`Self::set_size`].
    pub bytes: Option<u64>,
    /// Estimate without the time in which the services stop and start. `None` without `bytes`.
    #[serde(rename = "outage_ms", with = "serde_millis::option")]
    pub outage: Option<Duration>,
}

impl PlannedMove {
    /// Adds the size that the source has measured.
    pub fn set_size(&mut self, bytes: u64) {
        self.bytes = Some(bytes);
        self.outage = Some(SHORTEST_OUTAGE + Duration::from_secs(bytes / BYTES_PER_SECOND));
    }
}

impl Forecast {
    /// Returns the losses with which an operator can decline the moves. A service with another loss
    /// has none, because a consent to that one must not end its move.
    pub fn declinable_moves(&self) -> impl Iterator<Item = DataLoss> {
        let moves = self
            .data_moves
            .iter()
            .filter(|it| !self.losses().any(|loss| it.services.contains(&loss.owner)));
        moves.flat_map(|planned| {
            planned.services.iter().map(|owner| DataLoss {
                owner: owner.clone(),
                address: planned.from.clone(),
                kind: LossKind::LeftBehind,
            })
        })
    }

    /// Adds the moves, and corrects the effects on their data.
    pub(super) fn add_moves(&mut self, view: DataView<'_>, state: &ClusterState) {
        let ObservedState { spec, swarm, .. } = *view.observed;
        let all = data_moves(spec, swarm, state);
        for data in all.iter().filter(|it| !it.services.is_empty()) {
            let services = data.owners();
            let obstacle = data.obstacle(&all, spec, swarm, state);
            let is_own =
                |effect: &DataEffect| !effect.is_container && services.contains(&effect.owner);
            self.data.retain(|effect| {
                !is_own(effect)
                    || effect.fate == DataFate::Deleted
                    || (effect.fate == DataFate::Kept && !data.is_leaving())
            });
            if !data.is_leaving() {
                continue;
            }
            self.pinned.retain(|name| !services.contains(name));
            for effect in self.data.iter_mut().filter(|effect| is_own(effect)) {
                effect.is_old_copy |= obstacle.is_none();
            }
            let left_behind = data.services.iter().filter(|_| obstacle.is_some());
            self.data.extend(left_behind.map(|service| DataEffect {
                fate: DataFate::LeftBehind,
                owner: service.name.clone(),
                is_container: false,
                is_old_copy: false,
                data: service.data.clone(),
                address: data.home.clone(),
                machine: None,
            }));
            self.data_moves.push(PlannedMove {
                services,
                from: data.home.clone(),
                to: data.target.cloned(),
                obstacle,
                replaces_copy: data
                    .target
                    .iter()
                    .flat_map(|to| swarm.nodes_of(to))
                    .any(|node| {
                        // A transfer creates the volumes.
                        state.data_moves.transfer.is_none()
                            && data
                                .services
                                .iter()
                                .any(|it| it.used_nodes.contains(&node.id))
                    }),
                is_on_root_disk: data.services.iter().flat_map(|it| &it.data).any(|place| {
                    !view.volumes().any(|volume| {
                        Some(&volume.member.address) == data.target && view.is_on(&volume, place)
                    })
                }),
                bytes: None,
                outage: None,
            });
        }
    }
}

impl fmt::Display for PlannedMove {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Move: the data of {} from {}",
            shortened(&self.services, ", "),
            self.from
        )?;
        if let Some(to) = &self.to {
            write!(f, " to {to}")?;
        }
        match (&self.obstacle, self.bytes.zip(self.outage)) {
            (Some(why), _) => return write!(f, " is not possible: {why} [KIT7121]"),
            (None, Some((bytes, outage))) => write!(
                f,
                ", {}; outage: one restart and about {}",
                short_size(bytes),
                short_duration(outage)
            ),
            (None, None) => write!(
                f,
                ", size unknown; outage: one restart and the time to read the data"
            ),
        }?;
        if self.replaces_copy {
            f.write_str("; the copy that is there now is renamed")?;
        }
        if self.is_on_root_disk {
            f.write_str("; a bind mount there is on the root disk, which ends with its machine")?;
        }
        Ok(())
    }
}
