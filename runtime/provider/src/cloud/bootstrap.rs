//! The part of a cluster's creation and recovery that no manager can do.

use async_trait::async_trait;
use kit_graph::{SecretText, Secrets, Value};
use kit_model::{Inventory, Machine, MachineRequest, MachineState, ProviderError, Spec, StepLog};
use kit_system::machine_program::{Architecture, MachineProgram};
use kit_system::process::RootCommand;
use kit_system::{OperatorError, ResultExt as _, codes};

use super::provider::read;
use super::{CloudError, CloudProvider};
use crate::user_data::{Program, UserData, UserDataError, WAITS_FOR_PROGRAM, WRITE_SECRETS};
use crate::{AccessError, Bootstrap, Revision};

/// Room in user data for the parts that Kit knows only when it creates a machine.
const LATER_BYTES: usize = 1024;

/// Room for the script that installs a host key.
const HOST_KEY_BYTES: usize = 2048;

impl CloudProvider {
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
        let program = Program::of(&request.machine, None)?;
        let user_data = UserData {
            boot: &request.boot,
            program: program.as_ref(),
            managers: &[],
            setup: setup.as_ref(),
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

    /// Sends a manager what its user data cannot contain. Returns false if it must be tried again.
    async fn supply(
        &self,
        machine: &Machine,
        secrets: Option<Secrets>,
        step: StepLog<'_>,
    ) -> Result<bool, AccessError> {
        let Some(listed) = self.machine(&machine.ownership.uid, &machine.id).await? else {
            return Ok(false);
        };
        let script = format!(
            "[ -e /var/lib/kit/boot.json ] && echo begun && {WAITS_FOR_PROGRAM} && echo waits; true"
        );
        let state = self
            .run(&listed, RootCommand::new(&["sh", "-c", &script]))
            .await?;
        if state.is_empty() {
            return Ok(false);
        }
        if let Some(secrets) = secrets {
            let write = RootCommand::script(WRITE_SECRETS, &[]);
            self.run(&listed, write.with_input(&secrets.to_json()))
                .await?;
        }
        if state.ends_with(b"waits\n") {
            let output = self.run(&listed, RootCommand::architecture());
            let program = MachineProgram::find(&Architecture::from_output(&output.await?))?;
            let path = program.path()?;
            let install = RootCommand::install_kitc(&path, program.sha256(), false);
            self.run(&listed, install).await?;
            step(&format!("{}: sent kitc", machine.ownership.address));
        }
        Ok(true)
    }
}

#[async_trait]
impl Bootstrap for CloudProvider {
    fn set_secrets(&self, secrets: Secrets) {
        self.first_manager.set_secrets(secrets);
    }

    async fn check_credentials(&self, secret: &SecretText) -> Result<(), ProviderError> {
        read("check credentials", self.cloud.check_credentials(secret))
            .await
            .map_err(CloudError::into)
    }

    fn first_secrets(&self) -> Option<Secrets> {
        self.first_manager
            .secrets()
            .filter(|_| self.cloud.secret_store().is_none())
    }

    async fn finish_claim(&self, revision: &Revision) -> Result<(), OperatorError> {
        let finished = self
            .cloud
            .finish_claim(&revision.spec, self.first_manager.secrets())
            .await;
        finished.context(codes::PROVIDER_SILENT, "cannot set up the managers' role")
    }

    fn check_size(&self, seed: &MachineRequest, revision: &[u8]) -> Result<(), UserDataError> {
        self.check_user_data(seed, Some(revision))
    }

    async fn prepare(&self, revision: &Revision, step: StepLog<'_>) -> Result<(), OperatorError> {
        self.first_manager
            .set_revision(revision.spec.revision.clone(), revision.bytes.clone());
        // A computer without any program for Linux must not create a machine.
        let has_url = |seed: &kit_model::MemberSpec| seed.machine.properties.contains_key("kitc");
        if !revision.spec.seed().is_some_and(has_url) {
            MachineProgram::find_default().with_code(codes::CANNOT_APPLY)?;
        }
        self.cloud.prepare(&revision.spec, step).await
    }

    async fn supply_managers(
        &self,
        spec: &Spec,
        inventory: &Inventory,
        step: StepLog<'_>,
    ) -> Option<String> {
        // Without commands through the API, the operator logs in, and sends all itself.
        if self.cloud.writes_boot_files() || self.cloud.exec().is_none() {
            return None;
        }
        let mut problem = None;
        let managers = spec.manager_group().into_iter().flat_map(|it| &it.members);
        for machine in managers.flat_map(|address| inventory.machines_of(address)) {
            if machine.state != MachineState::Running || self.supplied.lock().contains(&machine.id)
            {
                continue;
            }
            let address = &machine.ownership.address;
            let is_first = spec.seed().is_some_and(|seed| seed.address == *address);
            match self
                .supply(
                    machine,
                    self.first_manager.secrets().filter(|_| is_first),
                    step,
                )
                .await
            {
                Ok(true) => drop(self.supplied.lock().insert(machine.id.clone())),
                Ok(false) => {
                    problem = Some(format!(
                        "{address}: cloud-init has not run its user data yet"
                    ))
                }
                Err(error) => problem = Some(format!("{address}: cannot send kitc: {error}")),
            }
        }
        problem
    }
}
