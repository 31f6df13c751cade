//! Tests of the provider with a real Docker Engine that go beyond the conformance tests.

use std::assert_matches;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kit_docker::{MACHINE_SOCKET, USER_DATA};
use kit_graph::Value;
use kit_model::{
    Action, Authority, BootDocument, BootInstant, Call, CallId, ErrorClass, Generation, MachineId,
    MachineRequest, MachineState, Outcome, Token, VolumeId, VolumeState,
};
use kit_provider::{Cloud as _, CloudError, CloudProvider, Object, Scope};
use kit_system::machine::BOOT_DOCUMENT;
use kit_system::own_program::KITC;

use crate::world::{World, cloud_at, create_network, engine, image, instance, provider_of};

fn create(request: MachineRequest) -> Action {
    Action::CreateMachine(Arc::new(request))
}

fn create_volume(world: &World, address: &str, generation: u64) -> Action {
    let generation = Generation(generation);
    Action::CreateVolume {
        address: address.into(),
        generation,
        properties: Arc::new([("size".to_owned(), "1GiB".into())].into_iter().collect()),
        machine: world.machine(),
        ip: None,
        snapshot: None,
        token: Token::of_volume(&world.uid, &address.into(), generation),
    }
}

fn refused(outcome: Outcome) -> (ErrorClass, String, String) {
    match outcome {
        Outcome::Refused(error) => (error.class, error.code, error.message),
        other => panic!("expected a refusal: {other:?}"),
    }
}

/// Repeats a `docker` command until its output contains `text`, for at most two minutes. Returns
/// the last output.
///
/// A container counts as running before its first process has written anything.
async fn wait_for_output(world: &World, command: &[&str], text: &str) -> String {
    let deadline = Instant::now() + Duration::from_secs(120);
    loop {
        let output = world.docker(command).unwrap_or_default();
        if output.contains(text) || Instant::now() > deadline {
            return output;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

/// A machine request for a manager.
fn manager(world: &World, address: &str, generation: u64, ip: u8) -> MachineRequest {
    let mut request = world.request(address, generation, world.machine());
    request.ip = Some(world.ip(ip));
    request.boot.manager = true;
    request.boot.manager_ips = vec![world.ip(ip)];
    request.boot.seed = generation == 0;
    world.sealed(request)
}

#[tokio::test]
async fn missing_engine_socket_is_in_the_error() {
    let directory = std::env::temp_dir();
    let provider = provider_of(cloud_at(&format!(
        "{}/kit-no-engine.sock",
        directory.display()
    )));
    let error = provider
        .cluster_claim("demo")
        .await
        .expect_err("no such socket");
    assert!(
        error.message.contains("kit-no-engine.sock: no such socket"),
        "{}",
        error.message
    );
    let action = Action::StartMachine {
        machine: "0123456789ab".into(),
    };
    let call = Call {
        id: CallId(1),
        address: "a".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action,
    };
    let outcome = provider.send(&"u".into(), &call, &|| Ok(())).await;
    // Nothing was sent, so the outcome is known.
    assert_eq!(refused(outcome).0, ErrorClass::NotYet);
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn new_machine_has_its_boot_files() {
    let world = engine().await;
    let request = manager(&world, "managers.m1", 0, 1);
    let directory = tempfile::tempdir().expect("a directory");
    let kitc = directory.path().join("kitc");
    std::fs::write(&kitc, "#!/bin/sh\necho \"kitc $*\" > /var/lib/kit/ran\n").expect("written");
    let mut cloud = cloud_at(&world.host);
    cloud.kitc = Some(kitc.clone());
    let provider = provider_of(cloud);
    let call = Call {
        id: CallId(1),
        address: "managers.m1".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action: create(request.clone()),
    };
    assert_eq!(
        provider.send(&world.uid, &call, &|| Ok(())).await,
        Outcome::Done
    );
    let machine = world.list().await.machines.remove(0);
    let id = machine.id.as_str();
    let on = |command: &[&str]| world.docker(&[&["exec", id], command].concat());
    let document = on(&["cat", BOOT_DOCUMENT]).expect("a boot document");
    assert_eq!(
        serde_json::from_str::<BootDocument>(&document).expect("JSON"),
        request.boot
    );
    assert_eq!(
        on(&["stat", "-c", "%a %U", USER_DATA]).as_deref(),
        Some("700 root")
    );
    assert_eq!(on(&["hostname"]).as_deref(), Some("managers-m1"));
    // A manager can use the Docker Engine, and the container starts although the host lacks
    // capabilities.
    assert!(on(&["test", "-S", MACHINE_SOCKET]).is_some());
    let listed = on(&[
        "docker",
        "-H",
        &format!("unix://{MACHINE_SOCKET}"),
        "ps",
        "-q",
        "--filter",
        &format!("id={id}"),
    ]);
    assert_eq!(listed.as_deref(), Some(id));
    assert!(
        on(&["mount", "-t", "tmpfs", "none", "/mnt"]).is_some(),
        "a machine may mount"
    );
    // The machine runs its user data.
    let log = wait_for_output(
        &world,
        &["exec", id, "cat", "/var/log/cloud-init-output.log"],
        "user-data ended",
    )
    .await;
    assert!(log.contains("user-data begins"), "{log}");
    let ran = format!("kitc boot {BOOT_DOCUMENT}");
    assert_eq!(
        on(&["cat", "/var/lib/kit/ran"]).as_deref(),
        Some(ran.as_str()),
        "{log}"
    );
    assert_eq!(
        on(&["stat", "-c", "%a %U", KITC]).as_deref(),
        Some("755 root")
    );
}

/// An interrupted call can leave an incomplete `kitc` in a container that never ran.
#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn incomplete_kitc_is_copied_again() {
    let world = engine().await;
    let request = manager(&world, "managers.m1", 0, 1);
    let directory = tempfile::tempdir().expect("a directory");
    let kitc = directory.path().join("kitc");
    std::fs::write(&kitc, "#!/bin/sh\necho whole > /var/lib/kit/ran\n").expect("written");
    let mut cloud = cloud_at(&world.host);
    cloud.kitc = Some(kitc.clone());
    let provider = provider_of(cloud);
    let call = Call {
        id: CallId(1),
        address: "managers.m1".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action: create(request),
    };
    // Refuse the request that starts the container: it exists and has all files.
    let asked = std::sync::atomic::AtomicU32::new(0);
    let not_to_start = || match asked.fetch_add(1, std::sync::atomic::Ordering::SeqCst) {
        0 | 1 => Ok(()),
        _ => Err(kit_model::Refusal::Expired),
    };
    let cut = provider.send(&world.uid, &call, &not_to_start).await;
    assert_matches!(cut, Outcome::NotSent(_));
    let machine = world.list().await.unfinished.remove(0);
    let id = machine.id.as_str();
    std::fs::write(directory.path().join("part"), "#!/bin/sh\nexit 1\n").expect("written");
    let part = directory.path().join("part").display().to_string();
    world
        .docker(&["cp", &part, &format!("{id}:{KITC}")])
        .expect("copied");
    assert_eq!(
        provider.send(&world.uid, &call, &|| Ok(())).await,
        Outcome::Done
    );
    let on = |command: &[&str]| world.docker(&[&["exec", id], command].concat());
    assert!(on(&["cat", KITC]).expect("a program").contains("whole"));
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn worker_has_free_ip_and_no_engine_socket() {
    let world = engine().await;
    let workers = (1..=3).map(|slot| {
        let mut request = world.request(&format!("workers.{slot}"), 1, world.machine());
        // IPs of members without a machine: the last two of the subnet.
        request.reserved_ips = Arc::new([world.ip(26), world.ip(25)].into());
        world.call(create(world.sealed(request)))
    });
    let mut workers: Vec<_> = workers.collect();
    let (third, second, first) = (workers.pop(), workers.pop(), workers.pop());
    let (Some(first), Some(second), Some(third)) = (first, second, third) else {
        unreachable!("three slots")
    };
    let result = tokio::join!(first, second, third);
    assert_eq!(result, (Outcome::Done, Outcome::Done, Outcome::Done));
    let machines = world.list().await.machines;
    let mut ips: Vec<_> = machines.iter().filter_map(|machine| machine.ip).collect();
    ips.sort_unstable();
    assert_eq!(ips, [world.ip(22), world.ip(23), world.ip(24)]);
    for machine in &machines {
        let socket = world.docker(&["exec", machine.id.as_str(), "test", "-e", MACHINE_SOCKET]);
        assert_eq!((machine.state, socket), (MachineState::Running, None));
    }
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn image_without_user_data_runs_kitc_first() {
    let world = engine().await;
    let plain = format!("kit-lab/plain:{}", world.uid);
    let test = format!("kit.test={}", world.uid);
    let base = world
        .docker(&["create", "--label", &test, &image()])
        .expect("a container");
    let changes = [
        "-c",
        "LABEL kit.user-data=no",
        "-c",
        "ENTRYPOINT [\"an-entrypoint\"]",
    ];
    world
        .docker(&[&["commit"], &changes[..], &[&base, &plain]].concat())
        .expect("an image");

    let directory = tempfile::tempdir().expect("a directory");
    let kitc = directory.path().join("kitc");
    std::fs::write(&kitc, "#!/bin/sh\necho \"$0 $*\"\nexec sleep 1000\n").expect("written");
    let mut cloud = cloud_at(&world.host);
    cloud.kitc = Some(kitc.clone());
    let provider = provider_of(cloud);
    let machine = [
        ("image", plain.as_str().into()),
        ("network", Value::Ref("net".to_owned())),
    ];
    let request = world.request("plain.1", 1, instance("docker.Machine", &machine));
    let call = Call {
        id: CallId(1),
        address: "plain.1".into(),
        authority: Authority::Operator,
        not_after: BootInstant::MAX,
        action: create(request),
    };
    let result = provider.send(&world.uid, &call, &|| Ok(())).await;
    let machine = world.list().await.machines.pop();
    let id = machine
        .as_ref()
        .map(|machine| machine.id.as_str().to_owned())
        .unwrap_or_default();
    let format = "{{.HostConfig.Init}} {{.HostConfig.RestartPolicy.Name}} {{.HostConfig.LogConfig.Type}} {{.Config.StopSignal}}";
    let settings = world.docker(&["inspect", "-f", format, &id]);
    let log = wait_for_output(&world, &["logs", &id], "boot").await;
    // Remove the containers before the image.
    let _ = world.docker(&["rm", "-fv", &id, &base]);
    let _ = world.docker(&["rmi", &plain]);
    assert_eq!(result, Outcome::Done);
    assert_eq!(
        machine.map(|machine| machine.state),
        Some(MachineState::Running)
    );
    assert_eq!(
        settings.as_deref(),
        Some("true unless-stopped local SIGTERM")
    );
    assert_eq!(
        log,
        format!("{KITC} boot --supervise an-entrypoint dockerd")
    );
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn missing_image_creates_nothing() {
    let world = engine().await;
    let image = "kit-lab/there-is-none:1";
    let machine = instance(
        "docker.Machine",
        &[
            ("image", image.into()),
            ("network", Value::Ref("net".to_owned())),
        ],
    );
    let (class, code, message) = refused(
        world
            .call(create(world.request("plain.1", 1, machine)))
            .await,
    );
    assert_eq!((class, code.as_str()), (ErrorClass::Fatal, "NoSuchImage"));
    assert!(
        message.contains(image) && message.contains("docker pull"),
        "{message}"
    );
    assert!(world.list().await.machines.is_empty());
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn unmanaged_container_at_member_ip_is_reported() {
    let world = engine().await;
    let network = world.list().await.resources.remove(0).id;
    let (name, label) = (
        format!("kit-test-{}", world.uid),
        format!("kit.test={}", world.uid),
    );
    let ip = world.ip(1).to_string();
    let other = [
        "run",
        "-d",
        "--name",
        &name,
        "--label",
        &label,
        "--network",
        network.as_str(),
        "--ip",
        &ip,
    ];
    world
        .docker(&[&other[..], &["--entrypoint", "sleep", &image(), "600"]].concat())
        .expect("an unmanaged container");
    let seen = world.list().await.unmanaged;
    assert_eq!(
        seen.iter()
            .map(|one| (one.ip, one.what.as_str()))
            .collect::<Vec<_>>(),
        [(world.ip(1), format!("container {name}").as_str())]
    );
    let (class, _, message) = refused(
        world
            .call(create(manager(&world, "managers.m1", 1, 1)))
            .await,
    );
    assert_eq!(class, ErrorClass::Conflict);
    assert!(
        message.contains(&ip) && message.contains(&name),
        "{message}"
    );
    assert!(world.list().await.machines.is_empty());
    assert_eq!(
        world
            .docker(&["inspect", "-f", "{{.State.Running}}", &name])
            .as_deref(),
        Some("true")
    );
    // A container without ownership labels is not a machine of the cluster, regardless of its name.
    let id = world
        .docker(&["inspect", "-f", "{{.Id}}", &name])
        .expect("its ID");
    let action = Action::TerminateMachine {
        machine: id.get(..12).expect("an ID").into(),
    };
    assert_eq!(refused(world.call(action).await).1, "NoSuchMachine");
    assert_eq!(
        world
            .docker(&["inspect", "-f", "{{.State.Running}}", &name])
            .as_deref(),
        Some("true")
    );
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn overlapping_networks_are_refused() {
    let world = engine().await;
    let (_, same) = world.declared("net", 0);
    let (class, code, message) = refused(
        world
            .call(create_network(&world.uid, &"second".into(), same))
            .await,
    );
    assert_eq!(
        (class, code.as_str()),
        (ErrorClass::Conflict, "AddressesInUse")
    );
    assert!(message.contains("docker network ls"), "{message}");
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn concurrent_requests_create_one_machine() {
    let world = engine().await;
    let (first, rival) = (
        manager(&world, "managers.m1", 1, 1),
        manager(&world, "managers.m1", 2, 1),
    );
    let (a, b, c) = tokio::join!(
        world.call(create(first.clone())),
        world.call(create(first.clone())),
        world.call(create(rival.clone()))
    );
    let machines = world.list().await.machines;
    assert_eq!(machines.len(), 1, "{machines:#?}");
    assert_eq!(machines[0].state, MachineState::Running);
    // A concurrent request with the same token can be refused for now and repeated. One with
    // another token stays refused.
    let won = machines[0].ownership.token == first.token;
    for (outcome, is_first) in [(a, true), (b, true), (c, false)] {
        match outcome {
            Outcome::Done => assert_eq!(is_first, won),
            Outcome::Refused(error) => {
                assert_matches!(
                    error.class,
                    ErrorClass::Conflict | ErrorClass::NotYet,
                    "{error}"
                );
            }
            other => panic!("{other:?}"),
        }
    }
    let (winner, loser) = if won { (first, rival) } else { (rival, first) };
    assert_eq!(world.call(create(winner)).await, Outcome::Done);
    assert_eq!(
        refused(world.call(create(loser)).await).0,
        ErrorClass::Conflict
    );
    assert_eq!(world.list().await.machines.len(), 1);
}

/// Pauses a machine. Repeats this, because the kernel can refuse while processes are being started.
async fn freeze(world: &World, id: &MachineId) {
    for _ in 0..20 {
        if world.docker(&["pause", id.as_str()]).is_some() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("{id} cannot be paused");
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn killed_machine_restarts_with_its_volume() {
    let world = engine().await;
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 0)).await,
        Outcome::Done
    );
    let mut request = manager(&world, "managers.m1", 1, 1);
    request.boot.has_volume = true;
    assert_eq!(
        world.call(create(world.sealed(request))).await,
        Outcome::Done
    );
    let before = world.list().await;
    let id = before.machines[0].id.clone();
    assert!(
        matches!(&before.volumes[0].state, VolumeState::Held(held) if held.attached && held.machine == id)
    );
    world
        .docker(&[
            "exec",
            id.as_str(),
            "sh",
            "-c",
            "echo kept > /var/lib/docker/mark",
        ])
        .expect("written");
    world.docker(&["kill", id.as_str()]).expect("killed");
    let killed = world.list().await;
    assert_eq!(killed.machines[0].state, MachineState::Stopped);
    assert!(
        killed.volumes[0].holder().is_some(),
        "a stopped machine keeps its volume"
    );
    assert_eq!(
        world
            .call(Action::StartMachine {
                machine: id.clone()
            })
            .await,
        Outcome::Done
    );
    assert_eq!(
        world
            .call(Action::RebootMachine {
                machine: id.clone()
            })
            .await,
        Outcome::Done
    );
    // A paused machine counts as running, and a reboot resumes it.
    freeze(&world, &id).await;
    assert_eq!(world.list().await.machines[0].state, MachineState::Running);
    assert_eq!(
        world
            .call(Action::RebootMachine {
                machine: id.clone()
            })
            .await,
        Outcome::Done
    );
    assert_eq!(
        world
            .docker(&["exec", id.as_str(), "cat", "/var/lib/docker/mark"])
            .as_deref(),
        Some("kept")
    );
    freeze(&world, &id).await;
    assert_eq!(
        world
            .call(Action::TerminateMachine {
                machine: id.clone()
            })
            .await,
        Outcome::Done
    );
    let ended = world.list().await;
    assert_eq!(ended.machines, []);
    assert_eq!(ended.volumes[0].state, VolumeState::Available);
}

/// Another process may start a machine between its shutdown and its deletion.
#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn deletion_of_running_machine_can_be_repeated() {
    let world = engine().await;
    let request = manager(&world, "managers.m1", 1, 1);
    assert_eq!(world.call(create(request)).await, Outcome::Done);
    let (cloud, id) = (
        cloud_at(&world.host),
        world.list().await.machines.remove(0).id,
    );
    // The listing has all containers of the engine, also those of concurrent tests.
    let machines = cloud.machines(Scope::All).await.unwrap();
    let machine = machines.iter().find(|machine| machine.id == id).unwrap();
    let result = cloud.delete(Object::Machine(machine)).await;
    assert!(
        matches!(&result, Err(CloudError::Refused(error)) if error.class == ErrorClass::NotYet),
        "{result:?}"
    );
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn volume_in_use_is_refused() {
    let world = engine().await;
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 0)).await,
        Outcome::Done
    );
    let volume = world.list().await.volumes.remove(0).id;
    let label = format!("kit.test={}", world.uid);
    let mount = format!("{volume}:/backup");
    let backup = [
        "run",
        "-d",
        "--label",
        &label,
        "-v",
        &mount,
        "--network",
        "none",
        "--entrypoint",
        "sleep",
    ];
    let backup = world
        .docker(&[&backup[..], &[&image(), "600"]].concat())
        .expect("a container");
    let mut request = manager(&world, "managers.m1", 1, 1);
    request.boot.has_volume = true;
    let request = world.sealed(request);
    let (class, code, _) = refused(world.call(create(request.clone())).await);
    assert_eq!(
        (class, code.as_str()),
        (ErrorClass::Conflict, "VolumeInUse")
    );
    world.docker(&["kill", &backup]).expect("killed");
    assert_eq!(world.call(create(request)).await, Outcome::Done);
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn lost_volume_is_not_recreated() {
    let world = engine().await;
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 0)).await,
        Outcome::Done
    );
    let volume = world.list().await.volumes.remove(0).id;
    assert_eq!(
        world
            .call(Action::MarkFormed {
                volume: volume.clone()
            })
            .await,
        Outcome::Done
    );
    world
        .docker(&["volume", "rm", volume.as_str()])
        .expect("removed by a person");
    assert!(world.list().await.volumes.is_empty());
    let (class, code, _) = refused(world.call(create_volume(&world, "managers.m1", 0)).await);
    assert_eq!((class, code.as_str()), (ErrorClass::Fatal, "StateLost"));
    // A new generation is a different volume.
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 7)).await,
        Outcome::Done
    );
    let result = world.list().await.volumes.remove(0);
    assert_eq!(
        (result.ownership.generation, result.formed),
        (Generation(7), false)
    );
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn manual_removal_leaves_nothing() {
    let world = engine().await;
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("an anchor");
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 0)).await,
        Outcome::Done
    );
    let volume = world.list().await.volumes.remove(0).id;
    assert_eq!(
        world
            .call(Action::MarkFormed {
                volume: volume.clone()
            })
            .await,
        Outcome::Done
    );
    assert_eq!(
        world
            .call(create(manager(&world, "managers.m1", 1, 1)))
            .await,
        Outcome::Done
    );
    let machine = world.list().await.machines.remove(0).id;
    let error = world
        .provider
        .remove_resource(&world.uid, &"net".into())
        .await
        .expect_err("the network has a machine");
    assert_eq!(error.code, "InUse");
    assert_eq!(
        world.call(Action::TerminateMachine { machine }).await,
        Outcome::Done
    );
    world
        .provider
        .remove_resource(&world.uid, &"net".into())
        .await
        .expect("removed");
    world
        .provider
        .remove_resource(&world.uid, &"net".into())
        .await
        .expect("no error if it is already removed");
    let error = world
        .provider
        .remove_volume(&"other".into(), &volume)
        .await
        .expect_err("a volume of another cluster");
    assert_eq!(error.code, "NoSuchVolume");
    world
        .provider
        .remove_volume(&world.uid, &volume)
        .await
        .expect("removed");
    let error = world
        .provider
        .remove_volume(&world.uid, &VolumeId::from("kit-none"))
        .await
        .expect_err("none");
    assert_eq!(error.code, "NoSuchVolume");
    world
        .provider
        .release_cluster(&world.cluster, &world.uid)
        .await
        .expect("released");
    let mine = format!("label=kit.uid={}", world.uid);
    for kind in [["volume", "ls"], ["network", "ls"], ["container", "ls"]] {
        let left = world.docker(&[&kind[..], &["-q", "--filter", &mine]].concat());
        assert_eq!(left.as_deref(), Some(""), "{kind:?}");
    }
}

#[tokio::test]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn container_has_its_memory_and_labels() {
    let world = engine().await;
    let with = |labels: Value| {
        let network = Value::Ref("net".to_owned());
        let fields = [
            ("image", image().as_str().into()),
            ("network", network),
            ("memory", "64MiB".into()),
        ];
        let mut fields = fields.to_vec();
        fields.push(("labels", labels));
        instance("docker.Machine", &fields)
    };
    let labels =
        |name: &str| Value::Map([(name.to_owned(), Value::from("a"))].into_iter().collect());
    assert_eq!(
        world
            .call(create(world.request("plain.1", 1, with(labels("rack")))))
            .await,
        Outcome::Done
    );
    let id = world.list().await.machines.remove(0).id;
    let inspected = world.docker(&[
        "inspect",
        "-f",
        "{{.HostConfig.Memory}} {{.Config.Labels.rack}}",
        id.as_str(),
    ]);
    assert_eq!(inspected.as_deref(), Some("67108864 a"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs a Docker Engine with the image of the lab"]
async fn engine_proxy_connects_to_machine() {
    let world = engine().await;
    world
        .provider
        .claim_cluster(&world.cluster, world.uid.clone())
        .await
        .expect("an anchor");
    let operator = CloudProvider::for_operator(&world.cluster, cloud_at(&world.host));
    let proxy = operator.machines.expect("access to machines");
    let socket = proxy.engine_socket(&"managers.m1".into()).await;
    let through = format!("unix://{}", socket.expect("a socket").display());
    assert_eq!(
        crate::world::docker(&through, &["version"]),
        None,
        "there is no machine yet"
    );
    assert_eq!(
        world.call(create_volume(&world, "managers.m1", 0)).await,
        Outcome::Done
    );
    let mut request = manager(&world, "managers.m1", 1, 1);
    request.boot.has_volume = true;
    assert_eq!(
        world.call(create(world.sealed(request))).await,
        Outcome::Done
    );
    let id = world.list().await.machines.remove(0).id;
    // If Docker does not run in the machine, the client gets an error message.
    let printed = std::process::Command::new("docker")
        .args(["-H", &through, "version"])
        .output()
        .expect("docker runs");
    let printed = String::from_utf8_lossy(&printed.stderr).into_owned();
    assert!(
        printed.contains("cannot connect to Docker inside the machine"),
        "{printed}"
    );
    world
        .docker(&["exec", id.as_str(), "systemctl", "start", "docker"])
        .expect("the machine's engine");
    // `docker info` succeeds even if the engine does not answer.
    let name = crate::world::docker(
        &through,
        &["info", "-f", "{{.Name}}{{range .ServerErrors}}{{.}}{{end}}"],
    );
    assert_eq!(name.as_deref(), Some("managers-m1"));
    // Large answers are complete, and concurrent connections are independent.
    let asked: Vec<_> = (0..8)
        .map(|_| {
            let through = through.clone();
            tokio::task::spawn_blocking(move || {
                crate::world::docker(&through, &["info", "-f", "{{json .}}"])
            })
        })
        .collect();
    for answer in asked {
        let answer = answer.await.expect("it ran").expect("an answer");
        assert!(answer.starts_with('{') && answer.ends_with('}'), "{answer}");
    }
    drop(proxy);
    assert_eq!(
        crate::world::docker(&through, &["version"]),
        None,
        "the proxy is closed"
    );
}
