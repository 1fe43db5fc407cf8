# `promtool test rules node/deploy/alerts.test.yml`
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: an app whose executors are replaced each second, before its tasks have ever run
    interval: 15s
    input_series:
      - series: gear_app_restarts_total{app="1", name="orders"}
        values: 0+15x8
      - series: gear_app_recoveries_total{app="1"}
        values: 0x8
      - series: gear_app_condition{app="1", name="orders", condition="recovering"}
        values: 1 stale 1 stale 1 stale 1 stale 1
      - series: gear_app_condition{app="1", name="orders", condition="stalled"}
        values: _ 1 stale 1 stale 1 stale 1 stale
    alert_rule_test:
      - eval_time: 30s
        alertname: GearAppRestarts
        exp_alerts:
          - exp_labels: {app: "1", name: orders, severity: warning}
            exp_annotations: {summary: Processes of app orders are replaced again and again}
      - eval_time: 75s
        alertname: GearAppStalled
        exp_alerts:
          - exp_labels: {app: "1", name: orders, severity: critical}
            exp_annotations: {summary: App orders makes no progress}
  - name: a scale-down moves eight executors
    interval: 15s
    input_series:
      - series: gear_app_restarts_total{app="1", name="orders"}
        values: 0+1x8
      - series: gear_app_moves_total{app="1", name="orders"}
        values: 0+1x8
      - series: gear_app_recoveries_total{app="1"}
        values: 0+1x8
      - series: gear_nodes{state="left"}
        values: 2x8
    alert_rule_test:
      - {eval_time: 120s, alertname: GearAppRestarts}
      - {eval_time: 120s, alertname: GearAppRollsBack}
      - {eval_time: 120s, alertname: GearNodeLost}
  - name: one lost executor with 50 regions
    interval: 15s
    input_series:
      - series: gear_app_restarts_total{app="1", name="orders"}
        values: 0 1x8
      - series: gear_app_recoveries_total{app="1"}
        values: 0 50x8
      - series: gear_app_condition{app="1", name="orders", condition="recovering"}
        values: _ 1 stale
    alert_rule_test:
      - {eval_time: 90s, alertname: GearAppRestarts}
      - {eval_time: 90s, alertname: GearAppRollsBack}
      - {eval_time: 90s, alertname: GearAppStalled}
