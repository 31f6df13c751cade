use super::*;

fn variables() -> Variables {
    let values = [("N", "2"), ("EMPTY", "")].map(|(name, value)| (name.into(), value.into()));
    Variables {
        values: values.into(),
        ..Variables::default()
    }
}

/// Reads files, each with its argument of `--stack` and its text.
fn parse(files: &[(&str, &str)]) -> Result<Stacks, String> {
    let arguments = Vec::from_iter(files.iter().map(|file| file.0.to_owned()));
    let read = |path: &str| {
        Ok(files
            .iter()
            .find(|file| file.0.ends_with(path))
            .unwrap()
            .1
            .to_owned())
    };
    parse_stacks(&arguments, read, variables().values).map_err(|error| error.message)
}

fn data_of(service: &StackService) -> String {
    service.listed.data.iter().join(", ")
}

#[test]
fn reads_placement_start_times_and_labels() {
    let file = "
x-base: &base
  healthcheck: { test: [CMD, 'true'], start_period: 1m30s, disable: '${OFF:-false}' }
services:
  backup:
    deploy: { mode: replicated-job }
  db:
    image: postgres:${VERSION}
    deploy:
      placement: { constraints: [node.labels.disk == ssd] }
      restart_policy: { condition: '${UNSET:-none}' }
      labels: [kit.max-unavailable=100%, kit.drain-order=start-first, kit.data=shared]
      update_config: { parallelism: 2 }
  web:
    <<: *base
    deploy: { replicas: $N, labels: { kit.max-unavailable: 2 }, restart_policy: { max_attempts: 3 } }
";
    let stacks = parse(&[("app.yml", file)]).unwrap();
    let [db, web] = &stacks.services[..] else {
        panic!("expected two services")
    };
    assert_eq!(db.listed.hazard, Some(DrainHazard::NoRestart));
    assert_eq!(db.listed.constraints, ["node.labels.disk == ssd"]);
    assert_eq!(db.listed.budget_label.as_deref(), Some("100%"));
    assert_eq!(db.listed.order_label.as_deref(), Some("start-first"));
    assert_eq!(db.parallelism, 2);
    assert_eq!(db.listed.data_label.as_deref(), Some("shared"));
    assert_eq!(web.listed.mode, ServiceMode::Replicated(2));
    assert_eq!(web.listed.hazard, Some(DrainHazard::RestartLimit));
    assert_eq!(web.start_time, Duration::from_secs(90));
    assert_eq!(web.listed.budget_label.as_deref(), Some("2"));
    assert!(stacks.notes[0].ends_with("count as empty: VERSION"));
}

#[test]
fn variables_have_all_forms_of_compose() {
    for (text, expected) in [
        ("$N ${N}x $$N $UNSET.", "2 2x $N ."),
        ("${UNSET-a},${EMPTY-b},${EMPTY:-c},${N:-d}", "a,,c,2"),
        ("${UNSET+a},${EMPTY+b},${EMPTY:+c},${N:+d}", ",b,,d"),
        ("${N?set N},${N:?},${EMPTY?}", "2,2,"),
        ("${UNSET:-${EMPTY:-$N}},${N:-${UNSET?}}", "2,2"),
    ] {
        assert_eq!(variables().interpolate(text).unwrap(), expected);
    }
    for wrong in ["${N", "${}", "${N:}", "${Né}", "${EMPTY:?}"] {
        assert!(variables().interpolate(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn mounts_get_the_definition_of_their_volume() {
    let file = "
services:
  db:
    volumes: [plain:/a, named:/b, outer:/c, nfs:/d, cloud:/e, /anonymous, ./here:/f, '/srv/a:/g:z,ro',
      { type: bind, source: /srv/b, target: /h }, { type: tmpfs, target: /i },
      { type: bind, source: /srv/c, target: /j, read_only: true }]
volumes:
  plain:
  named: { name: other }
  outer: { external: true }
  nfs: { driver_opts: { type: nfs } }
  cloud: { driver: ebs }
";
    let stacks = parse(&[("shop=app.yml", file)]).unwrap();
    assert_eq!(
        data_of(&stacks.services[0]),
        "volume other, volume outer, volume shop_plain, ./here, /srv/b"
    );
}

#[test]
fn later_file_overrides_only_its_own_stack() {
    let base = "services:
  db:
    volumes: [old:/data, kept:/kept]
    ports: [{ published: 80, mode: host }, { published: 81, mode: host }]
    deploy: { labels: [kit.max-unavailable=2], placement: { constraints: [node.role == worker] } }";
    let other = "services:
  db:
    volumes: [new:/data]
    ports: ['80:8080']
    deploy: { replicas: 3, labels: { a: b }, placement: { constraints: [node.labels.a == b] } }";
    let stacks = parse(&[("a.yml", base), ("shop=a.yml", base), ("b.yml", other)]).unwrap();
    let [db, shop] = &stacks.services[..] else {
        panic!("expected two services")
    };
    assert_eq!(
        (db.listed.mode, db.listed.constraints.len()),
        (ServiceMode::Replicated(3), 2)
    );
    assert_eq!(db.host_ports, ["81/tcp"]);
    assert_eq!(data_of(db), "volume kept, volume new");
    assert_eq!(db.listed.budget_label.as_deref(), Some("2"));
    assert_eq!(
        (&*shop.listed.name, shop.listed.mode),
        ("shop_db", ServiceMode::Replicated(1))
    );
    assert!(stacks.notes[0].starts_with("b.yml overrides db;"));
}

#[test]
fn errors_name_their_service_and_key() {
    for (service, expected) in [
        (
            "image: '${V?set V}'",
            "image: the variable V needs a value: set V",
        ),
        (
            "deploy: { replicas: -1 }",
            r#"replicas is "-1": expected a number up to 1000"#,
        ),
        (
            "deploy: { labels: [kit.drain-order=first] }",
            "expected start-first or stop-first",
        ),
        (
            "deploy: { labels: [kit.data=keep] }",
            "expected disposable or shared",
        ),
        (
            "deploy: { placement: { constraint: [] } }",
            "did you mean `constraints`?",
        ),
        ("volumes: [{ readonly: true }]", "did you mean `read_only`?"),
        (
            "labels: [kit.data=shared]",
            "move it from `labels` to `deploy.labels`",
        ),
    ] {
        let file = format!("services: {{ web: {{ {service} }} }}");
        let error = parse(&[("app.yml", &file)]).unwrap_err();
        assert!(
            error.contains("web") && error.ends_with(expected),
            "{error}"
        );
    }
}

#[test]
fn reads_reservations_in_the_units_of_docker() {
    let reserved = |fields: &str| {
        let file = format!(
            "services: {{ web: {{ deploy: {{ resources: {{ reservations: {{ {fields} }} }} }} }} }}"
        );
        parse(&[("app.yml", &file)]).map(|stacks| stacks.services[0].listed.reserved.to_string())
    };
    assert_eq!(
        reserved("cpus: 0.5, memory: 1.5G").unwrap(),
        "1536MiB and 0.5 CPUs"
    );
    for memory in ["512m", "512MB", "512MiB", "536870912"] {
        assert_eq!(reserved(&format!("memory: {memory}")).unwrap(), "512MiB");
    }
    assert_eq!(
        reserved("memory: much").unwrap_err(),
        "service web: memory is \"much\": expected a size such as 512M"
    );
}
