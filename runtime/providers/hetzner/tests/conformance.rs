//! Runs the provider conformance tests, and those of Hetzner's own rules, with the lab's API:
//! `tests/lab/hetzner start --no-machines`.

use std::assert_matches;
use std::io::Write as _;
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use kit_conformance::{CloudWorld, provider as promises};
use kit_graph::{Instance, Properties, SecretText};
use kit_model::{
    Action, Address, Authority, BootInstant, Call, CallId, ClusterUid, ContentHash, Inventory,
    Outcome, Provider,
};
use kit_provider::Bootstrap;
use serde_json::{Value, json};

/// Number of the next test. All have the same addresses, each in a network of its own.
static TESTS: AtomicU8 = AtomicU8::new(1);

struct World {
    provider: Arc<dyn Provider>,
    bootstrap: Arc<dyn Bootstrap>,
    number: u8,
    /// The address and the port of the lab.
    lab: String,
    /// Fields of its machines.
    machine: Value,
}

fn fields(fields: Value) -> Properties {
    serde_json::from_value(fields).expect("fields")
}

fn instance(kind: &str, properties: Value) -> Arc<Instance> {
    let (kind, properties) = (format!("hetzner.{kind}"), fields(properties));
    Arc::new(Instance { kind, properties })
}

impl World {
    async fn new() -> Self {
        // The tests must never run in a real project.
        let endpoint = std::env::var("HCLOUD_ENDPOINT").unwrap_or_default();
        let Some(port) = endpoint
            .strip_prefix("http://127.0.0.1:")
            .and_then(|it| it.strip_suffix("/v1"))
        else {
            panic!("no API of the lab; run eval \"$(tests/lab/hetzner start --no-machines)\"");
        };
        let settings =
            json!(instance("Provider", json!({ "location": "fsn1", "token": null })).as_ref());
        let operator = (kit_hetzner::DEFINITION.for_operator)("test", &settings).expect("settings");
        let world = Self {
            provider: operator.provider,
            bootstrap: operator.bootstrap,
            number: TESTS.fetch_add(1, Ordering::Relaxed),
            lab: format!("127.0.0.1:{port}"),
            machine: json!({ "image": "debian-13", "type": "cx23", "or_types": [], "labels": {}, "network": { "$ref": "net" } }),
        };
        world.control(&["remaining", "3600"]);
        world
            .create_resource("net".into(), world.resource().1)
            .await;
        world
    }

    /// Sends a request to the lab, and returns its answer.
    fn ask(&self, method: &str, path: &str, body: &Value) -> Value {
        let (mut lab, body) = (
            TcpStream::connect(&self.lab).expect("the lab"),
            body.to_string(),
        );
        let head = format!("{method} /_lab/{path} HTTP/1.0\r\nContent-Type: application/json");
        write!(
            lab,
            "{head}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        )
        .expect("a request");
        let answer = std::io::read_to_string(lab).expect("an answer");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a body");
        assert!(head.contains(" 20"), "{answer}");
        serde_json::from_str(body).unwrap_or_else(|_| body.trim().into())
    }

    /// Starts actions as a person in the console, and waits for them.
    fn act(&self, path: &str, body: &Value) {
        let answer = self.ask("POST", path, body);
        let id = answer.get("action").unwrap_or(&answer["actions"][0])["id"].clone();
        let read = || self.ask("GET", &format!("api/actions/{id}"), &json!({}));
        while read()["action"]["status"] == "running" {
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// Runs a command of `tests/lab/hetzner ctl`.
    fn control(&self, words: &[&str]) -> Value {
        self.ask("POST", "ctl", &json!(words))
    }

    /// Returns the cluster's first object in a collection of the API.
    fn own(&self, collection: &str) -> Value {
        let path = format!("api/{collection}?label_selector=kit.uid%3D{}", self.uid());
        self.ask("GET", &path, &json!({}))[collection][0].clone()
    }

    async fn send(&self, action: Action) -> Outcome {
        let call = Call {
            id: CallId(0),
            address: "test".into(),
            authority: Authority::Operator,
            not_after: BootInstant::MAX,
            action,
        };
        self.provider.send(&self.uid(), &call, &|| Ok(())).await
    }

    async fn change(&self, address: &str, kind: &str, fields: Value) -> Outcome {
        let change = Action::CreateResource {
            address: address.into(),
            content: ContentHash::of(&[fields.to_string().as_bytes()]),
            instance: instance(kind, fields),
            changes: true,
            token: address.repeat(2).as_str().into(),
        };
        self.send(change).await
    }

    async fn list(&self) -> Inventory {
        self.provider
            .list(&self.uid(), &[])
            .await
            .expect("a listing")
    }
}

#[async_trait]
impl CloudWorld for World {
    fn provider(&self) -> &dyn Provider {
        &*self.provider
    }

    fn cluster(&self) -> String {
        format!("t{}-{}", std::process::id(), self.number)
    }

    fn uid(&self) -> ClusterUid {
        ClusterUid::new(self.cluster())
    }

    fn resource(&self) -> (Address, Arc<Instance>) {
        let network = json!({ "cidr": "10.20.0.0/16", "subnet": "10.20.10.0/24", "allow": [] });
        ("other".into(), instance("Network", network))
    }

    fn machine(&self) -> Arc<Instance> {
        instance("Machine", self.machine.clone())
    }

    fn volume(&self) -> Arc<Properties> {
        Arc::new(fields(json!({ "size": "10GiB" })))
    }

    fn ip(&self, number: u8) -> IpAddr {
        IpAddr::from([10, 20, 10, 10 + number])
    }

    fn share_network_with(&self, other: &ClusterUid) {
        let mut labels = self.own("firewalls")["labels"].take();
        labels["kit.uid"] = other.as_str().into();
        let firewall = json!({ "name": format!("other-{}", self.cluster()), "labels": labels });
        self.ask("POST", "api/firewalls", &firewall);
    }

    async fn pass(&self, duration: Duration) {
        tokio::time::sleep(duration).await;
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(2)
    }
}

kit_conformance::provider_promises!(lab_promises, World::new().await);

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn type_that_is_sold_out_falls_back_to_the_next() {
    let mut world = World::new().await;
    // No other test uses these types. Hetzner refuses the retired cpx11 as invalid input.
    world.control(&["sell-out", "cx33"]);
    world.control(&["sell-out", "cx43"]);
    world.machine["type"] = "cx33".into();
    world.machine["or_types"] = json!(["cx43", "cpx11", "cpx32", "cpx22"]);
    promises::new_machine_runs_with_its_tags(&world).await;
    assert_eq!(world.own("servers")["server_type"]["name"], "cpx32");
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn address_in_another_network_is_no_conflict() {
    let (first, second) = (World::new().await, World::new().await);
    promises::new_machine_runs_with_its_tags(&first).await;
    let seen = second.provider.list(&second.uid(), &[second.ip(1)]).await;
    assert_eq!(seen.expect("a listing").unmanaged, []);
    promises::new_machine_runs_with_its_tags(&second).await;
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn volume_is_in_the_location_of_its_machine_and_grows() {
    let mut world = World::new().await;
    world.machine["location"] = "hel1".into();
    promises::token_creates_one_volume(&world).await;
    let grow = Action::ChangeVolume {
        volume: world.list().await.volumes[0].id.clone(),
        properties: Arc::new(fields(json!({ "size": "15GiB" }))),
    };
    for _ in 0..2 {
        assert_eq!(world.send(grow.clone()).await, Outcome::Done);
    }
    let volume = world.own("volumes");
    assert_eq!(
        (&volume["size"], &volume["location"]["name"]),
        (&json!(15), &json!("hel1"))
    );
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn late_labels_do_not_bring_a_retired_volume_back() {
    let world = World::new().await;
    promises::token_creates_one_volume(&world).await;
    let volume = world.list().await.volumes[0].id.clone();
    let path = format!("api/volumes/{volume}");
    let mut labels = world.own("volumes")["labels"].take();
    let retire = Action::RetireVolume {
        volume: volume.clone(),
    };
    assert_eq!(world.send(retire).await, Outcome::Done);

    labels["kit.unfinished"] = "true".into();
    world.ask("PUT", &path, &json!({ "labels": labels }));
    assert_eq!(world.list().await.retired.len(), 1);

    let outcome = world.send(Action::ReturnVolume { volume }).await;
    assert_eq!(outcome, Outcome::Done);
    assert_eq!(world.list().await.volumes.len(), 1);
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn server_whose_deletion_may_be_on_its_way_is_never_started() {
    let world = World::new().await;
    let create = world.create_unfinished_machine().await;
    let machine = world.list().await.unfinished[0].id.clone();
    // For the discarding process, the deletion is still on its way.
    let fault =
        json!({ "call": format!("DELETE /servers/{machine}"), "code": "timeout", "status": 504 });
    world.control(&["fault", &fault.to_string()]);
    let discard = Action::DiscardMachine {
        machine: machine.clone(),
    };
    assert_ne!(world.send(discard).await, Outcome::Done);

    assert_ne!(world.send(create.clone()).await, Outcome::Done);
    assert_eq!(world.send(create).await, Outcome::Done);
    let machines = world.list().await.machines;
    assert!(matches!(&machines[..], [new] if new.id != machine));
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn firewall_changes_in_place_but_the_subnet_does_not() {
    let world = World::new().await;
    let allow = json!([
        { "port": 443, "from": "192.0.2.0/24", "protocol": "udp" },
        { "port": 8000, "to_port": 8100, "from": "::/0", "protocol": "tcp" },
    ]);
    let mut network = json!({ "cidr": "10.20.0.0/16", "subnet": "10.20.10.0/24", "allow": allow });
    assert_eq!(
        world.change("net", "Network", network.clone()).await,
        Outcome::Done
    );
    assert_eq!(world.own("firewalls")["rules"][0]["port"], "443");
    assert_eq!(world.own("firewalls")["rules"][1]["port"], "8000-8100");

    network["subnet"] = "10.20.11.0/24".into();
    let outcome = world.change("net", "Network", network).await;
    assert_matches!(outcome, Outcome::Refused(_));
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn deleted_firewall_returns_for_the_same_network_and_servers() {
    let world = World::new().await;
    promises::new_machine_runs_with_its_tags(&world).await;
    let (firewall, network) = (world.own("firewalls"), world.own("networks"));
    let path = format!("api/firewalls/{}", firewall["id"]);
    let removal = json!({ "remove_from": firewall["applied_to"] });
    world.act(&format!("{path}/actions/remove_from_resources"), &removal);
    world.ask("DELETE", &path, &json!({}));

    let fields = json!(world.resource().1.properties);
    assert_eq!(world.change("net", "Network", fields).await, Outcome::Done);
    assert_eq!(world.own("firewalls")["applied_to"], firewall["applied_to"]);
    assert_eq!(
        world.own("firewalls")["labels"]["kit.network"],
        network["id"].to_string()
    );
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn renamed_placement_group_is_still_the_claim() {
    let world = World::new().await;
    let (provider, cluster) = (&world.provider, world.cluster());
    let claim = provider.claim_cluster(&cluster, world.uid()).await.ok();
    let path = format!(
        "api/placement_groups/{}",
        world.own("placement_groups")["id"]
    );
    world.ask(
        "PUT",
        &path,
        &json!({ "name": format!("renamed-{cluster}") }),
    );
    assert!(claim.is_some());
    assert_eq!(provider.cluster_claim(&cluster).await, Ok(claim));
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn protected_server_is_not_turned_off() {
    let world = World::new().await;
    promises::new_machine_runs_with_its_tags(&world).await;
    let machine = world.list().await.machines[0].id.clone();
    let path = format!("api/servers/{machine}/actions/change_protection");
    world.act(&path, &json!({ "delete": true, "rebuild": true }));

    let outcome = world.send(Action::TerminateMachine { machine }).await;
    assert!(
        format!("{outcome:?}").contains("disable-protection"),
        "{outcome:?}"
    );
    assert_eq!(world.own("servers")["status"], "running");
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn existing_network_outlives_the_cluster() {
    let world = World::new().await;
    let (uid, name) = (world.uid(), world.cluster());
    let subnet =
        json!({ "type": "cloud", "ip_range": "10.30.0.0/20", "network_zone": "eu-central" });
    let network = json!({ "name": name, "ip_range": "10.30.0.0/16", "subnets": [subnet] });
    let before = world.ask("POST", "api/networks", &network);

    let mut network =
        json!({ "existing": name, "cidr": "10.30.0.0/16", "subnet": "10.30.16.0/24", "allow": [] });
    let outcome = world.change("old", "Network", network.clone()).await;
    assert!(
        format!("{outcome:?}").contains("no subnet in eu-central that contains"),
        "{outcome:?}"
    );
    network["subnet"] = "10.30.1.0/24".into();
    assert_eq!(world.change("old", "Network", network).await, Outcome::Done);

    for address in ["old", "net"] {
        world
            .provider
            .remove_resource(&uid, &address.into())
            .await
            .expect("removed");
    }
    assert_eq!(
        [world.own("firewalls"), world.own("networks")],
        [Value::Null, Value::Null]
    );
    let path = format!("api/networks/{}", before["network"]["id"]);
    assert_eq!(world.ask("GET", &path, &json!({})), before);
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn load_balancer_keeps_its_targets_when_its_listeners_change() {
    let world = World::new().await;
    let with_ports = |ports: [u16; 2]| {
        let listeners =
            ports.map(|port| json!({ "port": port, "target_port": 8080, "proxy_protocol": false }));
        json!({ "network": { "$ref": "net" }, "type": "lb11", "listeners": listeners })
    };
    assert_eq!(
        world
            .change("web", "LoadBalancer", with_ports([80, 81]))
            .await,
        Outcome::Done
    );
    promises::new_machine_runs_with_its_tags(&world).await;
    let (seen, web) = (world.list().await, Address::from("web"));
    let load_balancer = seen.load_balancers[&web].id.clone();
    let machines = vec![seen.machines[0].id.clone()];
    let register = Action::RegisterTargets {
        load_balancer: load_balancer.clone(),
        machines: machines.clone(),
    };
    for _ in 0..2 {
        assert_eq!(world.send(register.clone()).await, Outcome::Done);
    }

    assert_eq!(
        world
            .change("web", "LoadBalancer", with_ports([80, 443]))
            .await,
        Outcome::Done
    );
    let services = world.own("load_balancers")["services"].take();
    assert_eq!(
        [&services[0]["listen_port"], &services[1]["listen_port"]],
        [80, 443]
    );
    assert!(world.list().await.load_balancers[&web].is_registered(&machines[0]));

    let deregister = Action::DeregisterTargets {
        load_balancer,
        machines,
    };
    assert_eq!(world.send(deregister).await, Outcome::Done);
    assert!(world.list().await.load_balancers[&web].targets.is_empty());
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn managers_need_a_token_that_can_write() {
    let world = World::new().await;
    // The check needs an object of the project.
    world
        .provider
        .claim_cluster(&world.cluster(), world.uid())
        .await
        .expect("a claim");
    let check = async |token: Value| {
        let token = SecretText::new(token.as_str().expect("a token").to_owned());
        world
            .bootstrap
            .check_credentials(&token)
            .await
            .map_err(|error| error.code)
    };
    assert_eq!(check(world.control(&["token"])).await, Ok(()));
    assert_eq!(
        check(world.control(&["token", "read-only"])).await,
        Err("token_readonly".to_owned())
    );
    assert_eq!(
        check("unknown".into()).await,
        Err("unauthorized".to_owned())
    );
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn server_with_five_firewalls_exchanges_one_in_place() {
    let mut world = World::new().await;
    for name in ["a", "b", "c", "d", "e"] {
        let outcome = world.change(name, "Firewall", json!({ "allow": [] })).await;
        assert_eq!(outcome, Outcome::Done);
    }
    let references = |names: [&str; 4]| json!(names.map(|name| json!({ "$ref": name })));
    let unused = |world: &World| {
        let path = format!("api/firewalls?label_selector=kit.uid%3D{}", world.uid());
        let listed = world.ask("GET", &path, &json!({}));
        let all = listed["firewalls"].as_array().expect("a list").iter();
        let unused = all.filter(|it| it["applied_to"] == json!([]));
        Vec::from_iter(unused.map(|it| it["labels"]["kit.address"].clone()))
    };
    world.machine["firewalls"] = references(["a", "b", "c", "d"]);
    promises::new_machine_runs_with_its_tags(&world).await;
    assert_eq!(unused(&world), ["e"]);

    world.machine["firewalls"] = references(["b", "c", "d", "e"]);
    let change = Action::ChangeMachines {
        machines: vec![world.list().await.machines[0].id.clone()],
        change: Arc::new(kit_model::MachineChange {
            machine: world.machine(),
            removed_labels: Default::default(),
            content: None,
        }),
    };
    for _ in 0..2 {
        assert_eq!(world.send(change.clone()).await, Outcome::Done);
    }
    assert_eq!(unused(&world), ["a"]);
}

#[tokio::test]
#[ignore = "needs the lab's API of Hetzner"]
async fn first_server_creates_its_placement_group() {
    let mut world = World::new().await;
    world.machine["placement_group"] = "web".into();
    promises::new_machine_runs_with_its_tags(&world).await;
    let servers = json!([world.own("servers")["id"]]);
    assert_eq!(world.own("placement_groups")["servers"], servers);
}
