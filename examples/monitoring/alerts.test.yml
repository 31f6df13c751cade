# Run: promtool test rules alerts.test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: one manager fails, and later the other one
    interval: 1m
    input_series:
      - { series: 'up{job="kit", instance="m1"}', values: 0x30 }
      - { series: 'up{job="kit", instance="m2"}', values: 1x19 0x10 }
    alert_rule_test:
      - { eval_time: 5m, alertname: KitManagerDown, exp_alerts: [] }
      - eval_time: 15m
        alertname: KitManagerDown
        exp_alerts:
          - exp_labels: { job: kit, instance: m1, severity: warning }
            exp_annotations: { summary: "The controller at m1 does not answer." }
      - { eval_time: 15m, alertname: KitAllManagersDown, exp_alerts: [] }
      - eval_time: 23m
        alertname: KitAllManagersDown
        exp_alerts:
          - exp_labels: { job: kit, severity: critical }
            exp_annotations: { summary: "No controller of kit answers." }

  - name: one isolated manager is no lost quorum, but a missing gauge of the other one is
    interval: 1m
    input_series:
      - { series: 'kit_cluster_info{job="kit", instance="m1"}', values: 1x20 }
      - { series: 'kit_cluster_has_leader{job="kit", instance="m1"}', values: 0x20 }
      - { series: 'kit_cluster_has_leader{job="kit", instance="m2"}', values: 1x9 stale }
    alert_rule_test:
      - { eval_time: 9m, alertname: KitQuorumLost, exp_alerts: [] }
      - eval_time: 12m
        alertname: KitQuorumLost
        exp_alerts:
          - exp_labels: { job: kit, severity: critical }
            exp_annotations: { summary: "No manager of kit sees a Swarm leader. Run `kitc status`." }

  - name: a problem alerts once for all managers, and a pause has its own alert
    interval: 1m
    input_series:
      - { series: 'kit_cluster_problem{job="kit", instance="m1"}', values: 1x300 }
      - { series: 'kit_cluster_problem{job="kit", instance="m2"}', values: 1x300 }
      - { series: 'kit_cluster_paused{job="kit", instance="m1"}', values: 0x19 1x280 }
    alert_rule_test:
      - { eval_time: 9m, alertname: KitClusterProblem, exp_alerts: [] }
      - eval_time: 11m
        alertname: KitClusterProblem
        exp_alerts:
          - exp_labels: { job: kit, severity: warning }
            exp_annotations: { summary: "kit is not healthy. Run `kitc status`." }
      - { eval_time: 30m, alertname: KitClusterProblem, exp_alerts: [] }
      - { eval_time: 3h, alertname: KitClusterPaused, exp_alerts: [] }
      - eval_time: 5h
        alertname: KitClusterPaused
        exp_alerts:
          - exp_labels: { job: kit, severity: warning }
            exp_annotations: { summary: "kit is paused, so Kit repairs nothing. Run `kitc resume`." }

  - name: only some conditions alert
    interval: 1m
    input_series:
      - { series: 'kit_conditions{job="kit", instance="m1", code="KIT7035"}', values: 1x10 }
      - { series: 'kit_conditions{job="kit", instance="m1", code="KIT7092"}', values: _x5 1x5 }
      - { series: 'kit_conditions{job="kit", instance="m1", code="KIT7100"}', values: _x5 1x5 }
      - { series: 'kit_conditions{job="kit", instance="m1", code="KIT7101"}', values: _x5 1x5 }
      - { series: 'kit_conditions{job="kit", instance="m1", code="KIT7102"}', values: _x5 1x5 }
    alert_rule_test:
      - { eval_time: 4m, alertname: KitUpdateStopped, exp_alerts: [] }
      - { eval_time: 4m, alertname: KitDiskFull, exp_alerts: [] }
      - eval_time: 7m
        alertname: KitUpdateStopped
        exp_alerts:
          - exp_labels: { job: kit, severity: warning }
            exp_annotations: { summary: "An update of kit has stopped. Run `kitc status`." }
      - eval_time: 5m
        alertname: KitDiskFull
        exp_alerts:
          - exp_labels: { job: kit, severity: critical }
            exp_annotations: { summary: "A disk of kit is full. Run `kitc status`." }
      - eval_time: 5m
        alertname: KitPortClosed
        exp_alerts:
          - exp_labels: { job: kit, severity: critical }
            exp_annotations: { summary: "A port between the nodes of kit is closed. Run `kitc status`." }
      - eval_time: 5m
        alertname: KitMeshBroken
        exp_alerts:
          - exp_labels: { job: kit, severity: critical }
            exp_annotations: { summary: "A node or a task of kit gets no requests. Run `kitc status`." }

  - name: a disk lacks space or inodes; Btrfs has no number of inodes
    interval: 1m
    input_series:
      - { series: 'kit_node_disk_size_bytes{job="kit", instance="m1", member="space", path="/var/lib/docker"}', values: 100x15 }
      - { series: 'kit_node_disk_free_bytes{job="kit", instance="m1", member="space", path="/var/lib/docker"}', values: 15x15 }
      - { series: 'kit_node_disk_inodes{job="kit", instance="m1", member="space", path="/var/lib/docker"}', values: 100x15 }
      - { series: 'kit_node_disk_inodes_free{job="kit", instance="m1", member="space", path="/var/lib/docker"}', values: 90x15 }
      - { series: 'kit_node_disk_size_bytes{job="kit", instance="m1", member="inodes", path="/var/lib/docker"}', values: 100x15 }
      - { series: 'kit_node_disk_free_bytes{job="kit", instance="m1", member="inodes", path="/var/lib/docker"}', values: 90x15 }
      - { series: 'kit_node_disk_inodes{job="kit", instance="m1", member="inodes", path="/var/lib/docker"}', values: 100x15 }
      - { series: 'kit_node_disk_inodes_free{job="kit", instance="m1", member="inodes", path="/var/lib/docker"}', values: 5x15 }
      - { series: 'kit_node_disk_size_bytes{job="kit", instance="m1", member="btrfs", path="/var/lib/docker"}', values: 100x15 }
      - { series: 'kit_node_disk_free_bytes{job="kit", instance="m1", member="btrfs", path="/var/lib/docker"}', values: 90x15 }
      - { series: 'kit_node_disk_inodes{job="kit", instance="m1", member="btrfs", path="/var/lib/docker"}', values: 0x15 }
      - { series: 'kit_node_disk_inodes_free{job="kit", instance="m1", member="btrfs", path="/var/lib/docker"}', values: 0x15 }
    alert_rule_test:
      - eval_time: 11m
        alertname: KitDiskFillingUp
        exp_alerts:
          - exp_labels: { job: kit, member: space, path: /var/lib/docker, severity: warning }
            exp_annotations: { summary: "/var/lib/docker on space has 15% of its space or inodes left." }
          - exp_labels: { job: kit, member: inodes, path: /var/lib/docker, severity: warning }
            exp_annotations: { summary: "/var/lib/docker on inodes has 5% of its space or inodes left." }

  - name: facts are unknown only if no manager has them
    interval: 1m
    input_series:
      - { series: 'kit_nodes_without_facts{job="kit", instance="m1"}', values: 2x80 }
      - { series: 'kit_nodes_without_facts{job="kit", instance="m2"}', values: 0x39 1x40 }
    alert_rule_test:
      - { eval_time: 35m, alertname: KitFactsUnknown, exp_alerts: [] }
      - eval_time: 75m
        alertname: KitFactsUnknown
        exp_alerts:
          - exp_labels: { job: kit, severity: warning }
            exp_annotations: { summary: "Nodes of kit report no facts, so their disks are not watched. Run `kitc status --all`." }

  - name: services, notifications and reboots alert after their time
    interval: 1m
    input_series:
      - { series: 'kit_service_missing_tasks{job="kit", instance="m1", service="web"}', values: 2x15 }
      - { series: 'kit_notify_failing{job="kit", instance="m1"}', values: 1x15 }
      - { series: 'kit_node_reboot_required{job="kit", instance="m1", member="w1"}', values: 1x10100 }
    alert_rule_test:
      - { eval_time: 4m, alertname: KitServiceLacksTasks, exp_alerts: [] }
      - { eval_time: 4m, alertname: KitNotifyFailing, exp_alerts: [] }
      - eval_time: 11m
        alertname: KitServiceLacksTasks
        exp_alerts:
          - exp_labels: { job: kit, service: web, severity: warning }
            exp_annotations: { summary: "The service web lacks tasks." }
      - eval_time: 11m
        alertname: KitNotifyFailing
        exp_alerts:
          - exp_labels: { job: kit, severity: warning }
            exp_annotations: { summary: "The script `notify` of kit fails. Run `kitc status`." }
      - { eval_time: 6d, alertname: KitRebootRequired, exp_alerts: [] }
      - eval_time: 7d5m
        alertname: KitRebootRequired
        exp_alerts:
          - exp_labels: { job: kit, member: w1, severity: info }
            exp_annotations: { summary: "w1 has required a reboot for a week." }
