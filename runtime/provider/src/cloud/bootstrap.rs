//! The part of a cluster's creation and recovery that no manager can do.

use std::sync::Arc;

use async_trait::async_trait;
use kit_graph::{SecretText, Secrets, Value};
use kit_model::{BootDocument, MachineRequest, ProviderError, StepLog};
use kit_system::machine_program::MachineProgram;
use kit_system::{OperatorError, ResultExt as _, codes};

use super::machines::program_url;
use super::provider::read;
use super::{CloudError, CloudProvider};
use crate::user_data::{Program, UserData, UserDataError, own_programs};
use crate::{Bootstrap, Revision};

/// Room in user data for the parts that Kit knows only when it creates a machine.
const LATER_BYTES: usize = 1024;

/// Room for the script that installs a host key.
const HOST_KEY_BYTES: usize = 2048;

impl CloudProvider {
    /// Returns the canonical bytes of the revision, if `boot` is that of the first manager.
    pub(super) fn revision_for(&self, boot: &BootDocument) -> Option<Arc<[u8]>> {
        let first = self.first_revision.lock().clone()?;
        (boot.seed && first.spec.revision == boot.revision).then_some(first.bytes)
    }

    /// Returns the URLs at which the first manager may serve its `kitc` to a machine that boots
    /// next to it. The architecture of that manager is not known yet, so each program has one.
    pub(super) fn first_manager_urls(&self, boot: &BootDocument) -> Vec<String> {
        let first = self.first_revision.lock().clone();
        let seed = first.as_ref().and_then(|first| first.spec.seed());
        let (Some(seed), Some(&ip), Some(_)) = (seed, boot.manager_ips.first(), boot.voucher())
        else {
            return Vec::new();
        };
        if let Ok(Some(program)) = Program::of(&seed.machine) {
            return vec![program_url(ip, program.sha256())];
        }

        own_programs()
            .iter()
            .map(|program| program_url(ip, program.sha256()))
            .collect()
    }

    pub(super) fn secrets(&self) -> Option<Secrets> {
        self.secrets.lock().clone()
    }

    /// Checks that the user data of a machine fits, with the `revision` for a first manager.
    pub(super) fn check_user_data(
        &self,
        request: &MachineRequest,
        revision: Option<&[u8]>,
    ) -> Result<(), UserDataError> {
        let Some(max_bytes) = self.cloud.max_user_data_bytes() else {
            return Ok(());
        };
        let setup = match request.machine.properties.get("setup") {
            // No runtime field is longer.
            Some(Value::Script(script)) => Some(script.resolve(&|_| Some("0".repeat(63)))?),
            _ => None,
        };
        let program = Program::of(&request.machine)?;
        let user_data = UserData {
            boot: &request.boot,
            program: program.as_ref(),
            managers: &[],
            setup: setup.as_ref(),
            ssh_port: crate::own_ssh_port(&request.machine.properties),
            revision,
        };
        user_data
            .render(
                max_bytes.saturating_sub(
                    LATER_BYTES + self.cloud.ssh_user().map_or(0, |_| HOST_KEY_BYTES),
                ),
            )
            .map(drop)
    }
}

#[async_trait]
impl Bootstrap for CloudProvider {
    fn set_secrets(&self, secrets: Secrets) {
        *self.secrets.lock() = Some(secrets).filter(|it| !it.is_empty());
    }

    async fn check_credentials(&self, secret: &SecretText) -> Result<(), ProviderError> {
        read("check credentials", self.cloud.check_credentials(secret))
            .await
            .map_err(CloudError::into)
    }

    fn first_secrets(&self) -> Option<Secrets> {
        self.secrets()
            .filter(|_| self.cloud.secret_store().is_none())
    }

    async fn finish_claim(&self, revision: &Revision) -> Result<(), OperatorError> {
        let finished = self
            .cloud
            .finish_claim(&revision.spec, self.secrets())
            .await;
        finished.context(codes::PROVIDER_FAILED, "cannot set up the managers' role")
    }

    fn check_size(&self, seed: &MachineRequest, revision: &[u8]) -> Result<(), UserDataError> {
        self.check_user_data(seed, Some(revision))
    }

    async fn prepare(&self, revision: &Revision, step: StepLog<'_>) -> Result<(), OperatorError> {
        *self.first_revision.lock() = Some(revision.clone());
        // A computer without any program for Linux must not create a machine.
        let has_url = |seed: &kit_model::MemberSpec| seed.machine.properties.contains_key("kitc");
        if !revision.spec.seed().is_some_and(has_url) {
            MachineProgram::find_default().with_code(codes::CANNOT_APPLY)?;
        }
        self.cloud.prepare(&revision.spec, step).await
    }

    fn is_supplied_through_api(&self) -> bool {
        self.cloud.exec().is_some() && !self.cloud.writes_boot_files()
    }
}
