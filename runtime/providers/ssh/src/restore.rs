//! The list of hosts of a cluster whose managers were all installed again.

use kit_model::{ClusterUid, Spec};

use crate::enroll::update_entry;
use crate::error::HostError;
use crate::host_list::HostList;
use crate::provider::{SshProvider, targets_of};

/// Highest version of a list that counts in a host's report. A worker may report anything, and the
/// version must still be able to grow.
const MAX_VERSION: u64 = 1 << 48;

impl SshProvider {
    /// Builds the list from the hosts of `spec` that still belong to the cluster `uid`, unless a
    /// manager has a list. It stays in this process until the hosts are prepared.
    pub(super) async fn rebuild_list(
        &self,
        spec: &Spec,
        uid: &ClusterUid,
    ) -> Result<(), HostError> {
        let targets = targets_of(spec)?;
        self.targets.lock().extend(targets.clone());
        if self.newest_list().await?.0.is_some() {
            return Ok(());
        }
        let mut list = HostList {
            cluster: self.cluster.clone(),
            uid: uid.clone(),
            version: 0,
            hosts: [].into(),
        };
        let reports = self.reports(targets.keys().copied()).await;
        for (ip, target) in targets {
            let Some(Ok(Some(report))) = reports.get(&ip) else {
                continue;
            };
            let own = &report.record.enrollment;
            if own.uid == *uid && own.address == target.address {
                // A host ignores a list that is older than its own.
                list.version = list.version.max(report.list_version.min(MAX_VERSION));
                update_entry(&mut list, spec, ip, target, &reports)?;
            }
        }
        self.save_list(Some(list));
        Ok(())
    }
}
