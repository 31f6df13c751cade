//! Source of `kitc` for each machine, by the architecture of its image.
//!
//! An operator has a program for each architecture. A manager has only its own, so a machine of
//! another architecture needs the field `kitc`. A check passes if EC2 does not answer it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use kit_graph::Instance;
use kit_model::{Address, GroupSpec, Kitc, MemberSpec, Spec};
use kit_provider::user_data::Program;
use kit_system::machine_program::{self, Architecture, MachineProgram, ProgramError};

use crate::cloud::Account;
use crate::connection::Connection;
use crate::listing::{filter, of_tag};
use crate::references::text;
use crate::tags;

/// Returns the URL and the hash of a program, if it is from a release.
fn downloadable(program: &MachineProgram) -> Option<Program> {
    Program::new(program.url()?, program.sha256()).ok()
}

fn has_own_program(machine: &Instance) -> bool {
    Program::of(machine) != Ok(None)
}

/// Returns the field `kitc` for a machine, with its values if the release has them.
fn field_for(architecture: &Architecture) -> String {
    let program = MachineProgram::find(architecture).ok();
    match program.as_ref().and_then(downloadable) {
        Some(program) => format!(
            "`kitc = {{ url = \"{}\", sha256 = \"{}\" }}`",
            program.url(),
            program.sha256()
        ),
        None => format!("`kitc = {{ url, sha256 }}` with a kitc for {architecture}"),
    }
}

impl Account {
    /// Returns the program of the release for a machine that this process creates. Without one, the
    /// operator sends `kitc` over SSH.
    pub(crate) async fn release_for(&self, machine: &Instance) -> Option<Program> {
        if !machine_program::is_release() {
            return None;
        }
        let program = match self.is_on_manager {
            // A repair must not depend on the checksums on the release page.
            true => MachineProgram::find_default(),
            false => self.connection().await.program_for(machine).await,
        };
        downloadable(&program.ok()?)
    }
}

impl Connection {
    /// Returns the `kitc` for a machine's image, or the default one if EC2 does not show the image.
    pub(crate) async fn program_for(
        &self,
        machine: &Instance,
    ) -> Result<MachineProgram, ProgramError> {
        match self.architecture(machine).await {
            Some(architecture) => MachineProgram::find(&architecture),
            None => MachineProgram::find_default(),
        }
    }

    /// Returns the architecture of a machine's image.
    async fn architecture(&self, machine: &Instance) -> Option<Architecture> {
        let image = self
            .image(text(&machine.properties, "image")?)
            .await
            .ok()??;
        Some(Architecture::from_name(image.architecture()?.as_str()))
    }

    /// Returns the managers that exist now. One of them may lead while an update replaces them.
    async fn existing_managers(&self, spec: &Spec) -> Vec<(Address, Architecture)> {
        let of_cluster = of_tag(tags::CLUSTER, &spec.cluster);
        let states = ["pending", "running", "stopping", "stopped"];
        let mut filters = vec![of_cluster, filter("instance-state-name", states)];
        let managers = spec.leader.iter().map(|group| format!("{group}.*"));
        filters.push(filter(&format!("tag:{}", tags::ADDRESS), managers));
        let instances = self.instances_by(filters).await.unwrap_or_default();
        let managers = instances.iter().filter_map(|instance| {
            let address = Address::from(tags::value(instance.tags(), tags::ADDRESS)?);
            let architecture = Architecture::from_name(instance.architecture()?.as_str());
            Some((address, architecture))
        });
        managers.collect()
    }

    /// Checks that each machine gets a `kitc` that runs on it, from any manager that may lead.
    /// Returns the first that does not, and the reason.
    pub(crate) async fn check_programs(&self, spec: &Spec) -> Result<(), (Address, String)> {
        if spec.managers().is_empty() {
            return Ok(());
        }
        let (mut images, mut machines) = (BTreeMap::new(), Vec::new());
        for address in spec.groups.values().flat_map(GroupSpec::addresses) {
            let Some(machine) = spec.machine_of(&address) else {
                continue;
            };
            let image = text(&machine.properties, "image");
            if let Entry::Vacant(entry) = images.entry(image) {
                entry.insert(self.architecture(machine).await);
            }
            if let Some(architecture) = images[&image].clone() {
                machines.push((address, architecture, has_own_program(machine)));
            }
        }
        let mut managers: Vec<_> = machines
            .iter()
            .filter(|(address, ..)| spec.managers().contains(address))
            .map(|(address, architecture, _)| (address.clone(), architecture.clone()))
            .collect();
        managers.extend(self.existing_managers(spec).await);
        for (address, architecture, _) in machines.iter().filter(|(.., has_own)| !has_own) {
            // No manager creates its own machine.
            let mut others = managers.iter().filter(|(manager, _)| manager != address);
            if let Some((manager, other)) = others.find(|(_, other)| other != architecture) {
                let why = format!(
                    "its image is for {architecture}, and the kitc that {manager} gives to new machines is for {other}. Add {} \
                     to the machine",
                    field_for(architecture)
                );
                return Err((address.clone(), why));
            }
        }
        Ok(())
    }

    /// Returns a warning if the first manager has no URL of `kitc`.
    pub(crate) async fn program_warning(&self, seed: &MemberSpec) -> Option<String> {
        if has_own_program(&seed.machine) {
            return None;
        }
        let address = &seed.address;
        Some(match self.program_for(&seed.machine).await {
            Ok(program) if program.url().is_some() => return None,
            Err(error) => format!(
                "{address} boots only if its image has kitc, because {error}. Or add `kitc = {{ url, sha256 }}` to the machine"
            ),
            Ok(_) if text(&seed.machine.properties, "key").is_none() => format!(
                "{address} boots only if its image has kitc, because the machine has no `key` for SSH. Add \
                 `kitc = {{ url, sha256 }}` to the machine"
            ),
            Ok(_) => format!(
                "this kitc is no release, so {address} cannot download it. Unless its image has kitc, `{}` sends it over SSH: \
                 its SSH port must be open for this computer",
                Kitc::Apply.name()
            ),
        })
    }
}
