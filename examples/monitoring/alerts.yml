# Alert rules of Prometheus for Kit; see docs/monitoring.md. Each cluster has one job whose name starts with "kit", with all managers as
# its targets. Each manager reports the whole cluster, so the rules combine them.
groups:
  - name: kit
    rules:
      - alert: KitManagerDown
        expr: up{job=~"kit.*"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The controller at {{ $labels.instance }} does not answer.

      - alert: KitAllManagersDown
        expr: max by (job) (up{job=~"kit.*"}) == 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: No controller of {{ $labels.job }} answers.

      # Without a leader, an observation may take too long, and the gauge is then missing.
      - alert: KitQuorumLost
        expr: max by (job) (kit_cluster_info) unless max by (job) (kit_cluster_has_leader) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: No manager of {{ $labels.job }} sees a Swarm leader. Run `kitc status`.

      # Kit repairs shorter failures by itself. A planned update is no problem.
      - alert: KitClusterProblem
        expr: max by (job) (kit_cluster_problem) == 1 unless max by (job) (kit_cluster_paused) == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is not healthy. Run `kitc status`."

      - alert: KitClusterPaused
        expr: max by (job) (kit_cluster_paused) == 1
        for: 4h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} is paused, so Kit repairs nothing. Run `kitc resume`."

      - alert: KitUpdateStopped
        expr: max by (job) (kit_conditions{code=~"KIT7038|KIT7092"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: An update of {{ $labels.job }} has stopped. Run `kitc status`.

      - alert: KitServiceLacksTasks
        expr: max by (job, service) (kit_service_missing_tasks) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: The service {{ $labels.service }} lacks tasks.

      - alert: KitDiskFillingUp
        expr: |
          min by (job, member, path) (kit_node_disk_free_bytes / kit_node_disk_size_bytes) <= 0.2
          or min by (job, member, path) (kit_node_disk_inodes_free / (kit_node_disk_inodes > 0)) <= 0.2
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.path }} on {{ $labels.member }} has {{ $value | humanizePercentage }} of its space or inodes left."

      - alert: KitDiskFull
        expr: max by (job) (kit_conditions{code="KIT7100"}) > 0
        labels: { severity: critical }
        annotations:
          summary: A disk of {{ $labels.job }} is full. Run `kitc status`.

      - alert: KitPortClosed
        expr: max by (job) (kit_conditions{code="KIT7101"}) > 0
        labels: { severity: critical }
        annotations:
          summary: A port between the nodes of {{ $labels.job }} is closed. Run `kitc status`.

      - alert: KitMeshBroken
        expr: max by (job) (kit_conditions{code=~"KIT7102|KIT7103|KIT7104|KIT7132|KIT7133"}) > 0
        labels: { severity: critical }
        annotations:
          summary: A node or a task of {{ $labels.job }} gets no requests. Run `kitc status`.

      - alert: KitRebootRequired
        expr: max by (job, member) (kit_node_reboot_required) == 1
        for: 7d
        labels: { severity: info }
        annotations:
          summary: "{{ $labels.member }} has required a reboot for a week."

      - alert: KitFactsUnknown
        expr: min by (job) (kit_nodes_without_facts) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: Nodes of {{ $labels.job }} report no facts, so their disks are not watched. Run `kitc status --all`.

      - alert: KitNotifyFailing
        expr: max by (job) (kit_notify_failing) == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The script `notify` of {{ $labels.job }} fails. Run `kitc status`.
