//! Promises of the protocol. The tests of a provider cannot check them, because Kit's own checks
//! hide a violation until two requests race.

use std::sync::Arc;

use kit_conformance::{CloudWorld as _, Promise};
use kit_provider::labels::{self, Labels};
use kit_provider::{CloudError, CloudResult};
use serde_json::json;

use super::{Suite, TIMEOUT, target};
use crate::UNSUPPORTED;
use crate::protocol::{Launch, Listing, Machine, State, Target, Verb, Volume};

/// Number of listings while a machine starts or stops.
const ATTEMPTS: u32 = 40;

/// Number of times that two creations of one name race. A plugin without a lock passes most races.
const RACES: u32 = 10;

macro_rules! list {
    ($($promise:ident,)*) => {
        &[$((stringify!($promise), |suite| Box::pin($promise(suite))),)*]
    };
}

pub(super) const ALL: &[Promise<Suite>] = list![
    unknown_verb_is_unsupported,
    resource_name_is_unique,
    volume_name_is_unique,
    machine_name_is_unique,
    listing_has_all_machines,
    get_machine_finds_only_existing_machines,
    new_label_of_a_volume_keeps_the_others,
    new_machine_has_not_run,
    prepared_machine_has_its_ip_address_and_volume,
    running_machine_has_exec,
    stopped_machine_has_run_and_starts_again,
    running_machine_is_not_deleted,
    deleted_machine_leaves_its_volume,
    old_id_spares_a_machine_with_the_same_name,
];

impl Suite {
    fn object_name(&self, suffix: &str) -> String {
        format!("kit-{}-{suffix}", self.name)
    }

    /// Returns labels with `value`, and with the longest value that Kit uses.
    fn labels(&self, value: &str) -> Labels {
        let labels = [
            (labels::UID, self.name.clone()),
            ("kit.test", value.to_owned()),
            ("kit.test.0", format!("A-_.{}", "9".repeat(59))),
        ];
        Labels::from(labels.map(|(name, value)| (name.to_owned(), value)))
    }

    async fn listing(&self) -> Arc<Listing> {
        let listing = self.plugin.list().await;
        listing.unwrap_or_else(|error| panic!("{error}"))
    }

    async fn done(&self, verb: Verb) {
        let name = verb.name();
        if let Err(error) = self.plugin.change(verb).await {
            panic!("`{name}` failed: {error}");
        }
    }

    /// Sends a request that must be refused, and returns the refusal.
    async fn refused(&self, verb: Verb, what: &str) -> CloudError {
        let name = verb.name();
        match self.plugin.change(verb).await {
            Ok(()) => panic!("`{name}` accepted {what}"),
            Err(error @ (CloudError::Refused(_) | CloudError::NotFound(_))) => error,
            Err(error) => panic!("expected a refusal of {what}, found: {error}"),
        }
    }

    /// Runs several races, and returns the winner of the last one. Only its object stays.
    async fn race(&self, create: impl Fn(&str) -> Verb) -> &'static str {
        for _ in 1..RACES {
            self.race_once(&create).await;
            self.clean().await.unwrap_or_else(|error| panic!("{error}"));
            self.set_up().await;
        }
        self.race_once(&create).await
    }

    /// Sends two creations of one name at once, and returns the label of the one that succeeds.
    async fn race_once(&self, create: impl Fn(&str) -> Verb) -> &'static str {
        let (first, second) = (create("first"), create("second"));
        let name = first.name();
        let (label, error) =
            match tokio::join!(self.plugin.change(first), self.plugin.change(second)) {
                (Ok(()), Ok(())) => panic!("`{name}` accepted one name from two calls at once"),
                (Err(error), Err(_)) => panic!("`{name}` failed: {error}"),
                (Ok(()), Err(error)) => ("first", error),
                (Err(error), Ok(())) => ("second", error),
            };
        let is_refusal = matches!(error, CloudError::Refused(_));
        assert!(
            is_refusal,
            "expected a refusal of a name that is in use, found: {error}"
        );
        label
    }

    fn new_volume(&self, label: &str) -> Verb {
        let (name, labels) = (self.object_name("volume"), self.labels(label));
        let plugin = &self.plugin;
        let verb = plugin.volume_request((&name, &labels), &self.volume, &self.machine, &self.name);
        verb.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the only volume of the test.
    async fn listed_volume(&self) -> Volume {
        let mut volumes = self.listing().await.volumes.clone();
        volumes.retain(|it| it.labels.get(labels::UID) == Some(&self.name));
        let count = volumes.len();
        assert!(
            count == 1,
            "expected one volume with the label `kit.uid`, found {count}"
        );
        volumes.remove(0)
    }

    fn launch(&self, number: u8, volume: Option<Volume>) -> Launch {
        let fields = self
            .plugin
            .machine_fields(&self.machine.properties, &self.name);
        Launch {
            fields: fields.unwrap_or_else(|error| panic!("{error}")),
            host_name: format!("conformance-{number}"),
            network: self.listed_network(),
            ip: self.ip(number),
            volume,
            user_data: "#!/bin/sh\n".to_owned(),
        }
    }

    fn new_machine(&self, number: u8, label: &str, volume: Option<Volume>) -> Verb {
        Verb::CreateMachine {
            name: self.object_name(&number.to_string()),
            labels: self.labels(label),
            launch: self.launch(number, volume),
        }
    }

    async fn find_machine(&self, number: u8) -> Option<Machine> {
        let (listing, name) = (self.listing().await, self.object_name(&number.to_string()));
        listing.machines.iter().find(|it| it.name == name).cloned()
    }

    /// Returns the first machine, once it neither starts nor stops.
    async fn listed_machine(&self) -> Machine {
        for _ in 0..ATTEMPTS {
            let machine = self.find_machine(1).await;
            let machine = machine.expect("the listing lacks a machine that exists");
            if !matches!(machine.state, State::Starting | State::Stopping) {
                return machine;
            }
            self.pass(TIMEOUT / ATTEMPTS).await;
        }
        panic!(
            "the machine still starts or stops after {} s",
            TIMEOUT.as_secs()
        );
    }

    async fn prepared_machine(&self, volume: Option<Volume>) -> Target {
        self.done(self.new_machine(1, "first", volume.clone()))
            .await;
        let machine = target(&self.listed_machine().await);
        let prepare = Verb::PrepareMachine {
            machine: machine.clone(),
            launch: self.launch(1, volume),
        };
        self.done(prepare.clone()).await;
        self.done(prepare).await;
        machine
    }

    async fn running_machine(&self) -> Machine {
        let machine = self.prepared_machine(None).await;
        self.change_state(Verb::StartMachine(machine), State::Running)
            .await
    }

    async fn change_state(&self, verb: Verb, expected: State) -> Machine {
        let name = verb.name();
        self.done(verb).await;
        let machine = self.listed_machine().await;
        let state = machine.state;
        assert!(
            state == expected,
            "after `{name}`, the machine is {state:?}"
        );
        machine
    }

    fn assert_labels(&self, found: &Labels, value: &str) {
        for (label, expected) in self.labels(value) {
            let found = found.get(&label).map_or("missing", String::as_str);
            assert!(
                found == expected,
                "the label `{label}` is {found}, expected {expected}"
            );
        }
    }
}

async fn unknown_verb_is_unsupported(suite: &Suite) {
    let error = suite.refused(Verb::NoSuchVerb, "an unknown verb").await;
    let is_unsupported = matches!(&error, CloudError::Refused(it) if it.code == UNSUPPORTED);
    assert!(
        is_unsupported,
        "the error does not have the kind `unsupported`: {error}"
    );
}

async fn resource_name_is_unique(suite: &Suite) {
    let name = suite.object_name("claim");
    let create = |label: &str| Verb::CreateResource {
        name: name.clone(),
        labels: suite.labels(label),
        kind: "Claim".to_owned(),
        fields: json!({}),
    };
    let winner = suite.race(create).await;
    let listing = suite.listing().await;
    let claim = listing.resources.iter().find(|it| it.name == name);
    suite.assert_labels(
        &claim.expect("the listing lacks the new claim").labels,
        winner,
    );
}

async fn volume_name_is_unique(suite: &Suite) {
    let winner = suite.race(|label| suite.new_volume(label)).await;
    suite.assert_labels(&suite.listed_volume().await.labels, winner);
}

async fn machine_name_is_unique(suite: &Suite) {
    let winner = suite.race(|label| suite.new_machine(1, label, None)).await;
    suite.assert_labels(&suite.listed_machine().await.labels, winner);
}

async fn listing_has_all_machines(suite: &Suite) {
    for number in 1..=3 {
        suite.done(suite.new_machine(number, "first", None)).await;
    }
    for number in 1..=3 {
        let machine = suite.find_machine(number).await;
        assert!(
            machine.is_some(),
            "the listing lacks machine {number} of 3, which are stopped"
        );
    }
}

async fn get_machine_finds_only_existing_machines(suite: &Suite) {
    let get = Verb::GetMachine {
        name: suite.object_name("1"),
    };
    let error = suite.refused(get.clone(), "a name without a machine").await;
    assert_not_found(&error);
    suite.done(suite.new_machine(1, "first", None)).await;
    let found: CloudResult<Machine> = suite.plugin.call(get).await;
    let found = found.unwrap_or_else(|error| panic!("`get_machine` failed: {error}"));
    let listed = suite.listed_machine().await;
    assert!(
        found.id == listed.id,
        "`get_machine` and `list` have different IDs"
    );
}

fn assert_not_found(error: &CloudError) {
    let is_not_found = matches!(error, CloudError::NotFound(_));
    assert!(
        is_not_found,
        "the error does not have the kind `not_found`: {error}"
    );
}

async fn new_label_of_a_volume_keeps_the_others(suite: &Suite) {
    suite.done(suite.new_volume("first")).await;
    let volume = Target::volume(&suite.listed_volume().await.id);
    for (label, value) in [("kit.other", "true"), ("kit.test", "second")] {
        let (volume, label, value) = (volume.clone(), label.to_owned(), value.to_owned());
        suite
            .done(Verb::LabelVolume {
                volume,
                label,
                value,
            })
            .await;
    }
    let labels = suite.listed_volume().await.labels;
    suite.assert_labels(&labels, "second");
    assert!(labels.contains_key("kit.other"), "the new label is missing");
}

async fn new_machine_has_not_run(suite: &Suite) {
    suite.prepared_machine(None).await;
    let Machine { state, has_run, .. } = suite.listed_machine().await;
    assert!(
        state == State::Stopped && !has_run,
        "before `start_machine`, the machine is {state:?}, and `has_run` is {has_run}"
    );
}

async fn prepared_machine_has_its_ip_address_and_volume(suite: &Suite) {
    suite.done(suite.new_volume("first")).await;
    let volume = suite.listed_volume().await;
    suite.prepared_machine(Some(volume.clone())).await;
    let (Machine { ips, volumes, .. }, ip) = (suite.listed_machine().await, suite.ip(1));
    assert!(ips.contains(&ip), "`ips` is {ips:?}, expected {ip}");
    let count = volumes.iter().filter(|id| **id == volume.id).count();
    assert!(
        count == 1,
        "`volumes` is {volumes:?}, expected {} once",
        volume.id
    );
}

async fn running_machine_has_exec(suite: &Suite) {
    let exec = suite.running_machine().await.exec.unwrap_or_default();
    assert!(
        !exec.is_empty(),
        "without `exec`, the first manager gets neither kitc nor secrets"
    );
}

async fn stopped_machine_has_run_and_starts_again(suite: &Suite) {
    let target = target(&suite.running_machine().await);
    let stop = Verb::StopMachine(target.clone());
    let machine = suite.change_state(stop, State::Stopped).await;
    assert!(
        machine.has_run,
        "`has_run` is false after a stop, so Kit would delete the machine"
    );
    for verb in [Verb::StartMachine, Verb::RebootMachine] {
        let machine = suite
            .change_state(verb(target.clone()), State::Running)
            .await;
        assert!(machine.id == target.id, "the machine has got another ID");
    }
}

async fn running_machine_is_not_deleted(suite: &Suite) {
    let delete = Verb::DeleteMachine(target(&suite.running_machine().await));
    suite.refused(delete, "a machine that runs").await;
    let state = suite.listed_machine().await.state;
    assert!(state == State::Running, "the machine is now {state:?}");
}

async fn deleted_machine_leaves_its_volume(suite: &Suite) {
    suite.done(suite.new_volume("first")).await;
    let volume = suite.listed_volume().await;
    let machine = suite.prepared_machine(Some(volume)).await;
    suite.done(Verb::DeleteMachine(machine)).await;
    assert!(
        suite.find_machine(1).await.is_none(),
        "the listing still has the machine"
    );
    suite.assert_labels(&suite.listed_volume().await.labels, "first");
}

async fn old_id_spares_a_machine_with_the_same_name(suite: &Suite) {
    let old = suite.prepared_machine(None).await;
    suite.done(Verb::DeleteMachine(old.clone())).await;
    let new = suite.prepared_machine(None).await;
    assert!(
        new.id != old.id,
        "the new machine has the ID of the deleted one, {}",
        old.id
    );
    for verb in [
        Verb::StartMachine,
        Verb::StopMachine,
        Verb::RebootMachine,
        Verb::DeleteMachine,
    ] {
        let error = suite
            .refused(verb(old.clone()), "the ID of a deleted machine")
            .await;
        assert_not_found(&error);
    }
    assert!(
        !suite.listed_machine().await.has_run,
        "the new machine was started"
    );
}
