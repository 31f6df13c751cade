//! An older controller ignores a field that it does not know, without an error. Only a higher
//! `STATE_FORMAT` makes a commit wait until all managers know the field.

/// Fields of the roles and of their records, as of `STATE_FORMAT` 21.
const KNOWN_FIELDS: &str = "
    plain.Node: labels grace start_timeout
    stateful.Member: data run health join promote remove grace start_timeout
    swarm.Update: max_unavailable max_surge drain service_timeout
    swarm.ManagerUpdate: drain service_timeout
    swarm.Node: labels availability data_path_ip
    swarm.Maintenance: days start length time_zone updates
    swarm.Readiness: port ip delay
    swarm.Backup: repository key env secret_env ssh_key host_key keep recipients upload every
    swarm.Docker: source version repository key_fingerprint
    swarm.PublicKey:
    swarm._Member: labels grace start_timeout health readiness floating_ip floating_ips vrrp_id
        nodes maintenance
        prune_images_above docker docker_version
    swarm.Manager: grace tasks update notify authorized_keys metrics_port metrics_ip overlay_pool
        overlay_prefix data_path_port ingress_mtu dispatcher_heartbeat task_history_limit
        cert_expiry snapshot_interval max_snapshots backup
    swarm.Worker: update autoscale
    swarm.Autoscale: command prometheus query interval cooldown
";

#[test]
fn new_field_of_a_role_needs_a_decision_about_the_state_format() {
    let mut found = Vec::new();
    let modules = kit_stdlib::MODULES.iter();
    for module in modules.filter(|module| module.text.contains("\nextern role ")) {
        for line in module.text.lines() {
            match Vec::from_iter(line.split(' '))[..] {
                ["type", name, ..] | ["extern", "role", name, ..] => {
                    found.push(format!("{}.{}:", module.name, name.trim_end_matches(':')))
                }
                ["", "", word, ..] => found.extend(word.strip_suffix(':').map(str::to_owned)),
                _ => {}
            }
        }
    }
    assert_eq!(
        found,
        Vec::from_iter(KNOWN_FIELDS.split_whitespace()),
        "the fields of a role have changed. If controllers or agents read a new one, raise \
         STATE_FORMAT. Then update KNOWN_FIELDS"
    );
}
