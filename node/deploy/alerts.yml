# Alarms for Prometheus: name this file under `rule_files`. docs/reference/metrics.md says what to do about each.
groups:
  - name: gear
    rules:
      - alert: GearNoLeader
        expr: (max(gear_master_has_leader) or vector(0)) == 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "The masters have no leader"}
      - alert: GearNodeLost
        expr: max(gear_nodes{state="suspected"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "A node does not answer"}
      - alert: GearAppFailed
        expr: max by (app, name) (gear_app_state{state="failed"}) > 0
        labels: {severity: critical}
        annotations: {summary: "App {{ $labels.name }} has failed"}
      # An app that restarts changes between both conditions.
      - alert: GearAppStalled
        expr: max by (app, name) (gear_app_condition{condition=~"stalled|recovering"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations: {summary: "App {{ $labels.name }} makes no progress"}
      - alert: GearAppWaits
        expr: max by (app, name) (gear_app_condition{condition!~"running|failed"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations: {summary: "App {{ $labels.name }} does not run as it should"}
      # The masters count these, so they also count if no task has ever run, or the app master is the one that fails.
      # Planned moves do not count, here and below.
      - alert: GearAppRestarts
        expr: >-
          sum by (app, name) (increase(gear_app_restarts_total[10m])) > 5 unless on (app)
          sum by (app) (increase(gear_app_restarts_total[10m]) - increase(gear_app_moves_total[10m])) <= 5
        labels: {severity: warning}
        annotations: {summary: "Processes of app {{ $labels.name }} are replaced again and again"}
      # One lost executor can roll back many regions at once, so this counts occasions.
      - alert: GearAppRollsBack
        expr: >-
          sum by (app) (changes(gear_app_recoveries_total[10m])) > 5 unless on (app)
          sum by (app) (changes(gear_app_recoveries_total[10m])) - sum by (app) (increase(gear_app_moves_total[10m])) <= 5
        labels: {severity: warning}
        annotations: {summary: "Tasks of app {{ $labels.app }} are rolled back again and again"}
      - alert: GearEpochsLate
        expr: gear_app_epoch_age_seconds > 60
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "An epoch of app {{ $labels.app }} is older than a minute"}
      - alert: GearBadRecords
        expr: increase(gear_app_quarantined_records_total[10m]) > 0
        labels: {severity: warning}
        annotations: {summary: "App {{ $labels.app }} has quarantined records"}
      - alert: GearRecordsLost
        expr: gear_app_audit_gaps_total > 0
        labels: {severity: critical}
        annotations: {summary: "Records of app {{ $labels.app }} were lost between tasks"}
      - alert: GearKafkaLagGrows
        expr: sum by (app) (delta(gear_connector{figure="lag_records"}[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "App {{ $labels.app }} falls behind its topics"}
      - alert: GearOutputWaits
        expr: max by (app, processor) (gear_task_output_age_seconds) > 60
        for: 1m
        labels: {severity: warning}
        annotations: {summary: "Output of app {{ $labels.app }} does not become visible"}
      - alert: GearWatermarkStands
        expr: delta(gear_app_watermark_seconds[10m]) == 0
        labels: {severity: warning}
        annotations: {summary: "The watermark of app {{ $labels.app }} does not advance"}
      - alert: GearCertificateExpires
        expr: gear_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations: {summary: "A certificate on {{ $labels.instance }} expires soon"}
      - alert: GearSlotsUsedUp
        expr: sum(gear_workers_slots_used) >= sum(gear_workers_slots)
        for: 10m
        labels: {severity: warning}
        annotations: {summary: "All slots are in use"}
