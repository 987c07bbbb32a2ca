# promtool test rules: when each alert fires and when it is silent; test_rollback_alerts.py puts rollback.yml beside it
rule_files: [rollback.yml]
evaluation_interval: 5m
tests:
  - name: one rollback fires a warning for an hour, once though two nodes export it
    interval: 1m
    input_series:
      - series: ringrift_model_rollbacks_total{model_id="hex8_2p",trigger="auto_elo",instance="a"}
        values: 0x9 1x200
      - series: ringrift_model_rollbacks_total{model_id="hex8_2p",trigger="auto_elo",instance="b"}
        values: 0x10 1x199
      - series: ringrift_model_rollbacks_total{model_id="hex8_2p",trigger="manual",instance="a"}
        values: 0x210
    alert_rule_test:
      - {eval_time: 5m, alertname: ModelRollbackTriggered, exp_alerts: []}
      - eval_time: 15m
        alertname: ModelRollbackTriggered
        exp_alerts:
          - exp_labels: {severity: warning, model_id: hex8_2p, trigger: auto_elo}
            exp_annotations:
              summary: hex8_2p was rolled back (auto_elo)
              description: 1 rollbacks in the last hour; data/rollback_history.json has the reasons.
              action: The earlier champion is back. Read the reason before you promote a net by hand.
      - {eval_time: 90m, alertname: ModelRollbackTriggered, exp_alerts: []}
      - {eval_time: 90m, alertname: MultipleRollbacksDetected, exp_alerts: []}

  - name: a node that joins with old counts and one that restarts are no rollbacks
    interval: 1m
    input_series:
      - series: ringrift_model_rollbacks_total{model_id="hex8_2p",trigger="auto_elo",instance="a"}
        values: 5x20 _x20 5x100
      - series: ringrift_model_rollbacks_total{model_id="hex8_2p",trigger="auto_elo",instance="new"}
        values: _x50 5x90
    alert_rule_test:
      - {eval_time: 55m, alertname: ModelRollbackTriggered, exp_alerts: []}
      - {eval_time: 120m, alertname: MultipleRollbacksDetected, exp_alerts: []}

  # scrapes that do not meet the ends of the window: increase() extrapolates two rollbacks to more than two
  - name: two rollbacks in a day are not critical, a third one is, whatever triggered them
    interval: 70s
    input_series:
      - series: ringrift_model_rollbacks_total{model_id="two",trigger="auto_elo",instance="a"}
        values: 0x100 1x300 2x3000
      - series: ringrift_model_rollbacks_total{model_id="three",trigger="auto_elo",instance="a"}
        values: 0x100 1x300 2x3000
      - series: ringrift_model_rollbacks_total{model_id="three",trigger="manual",instance="a"}
        values: 0x600 1x2900
      - series: ringrift_model_rollbacks_total{model_id="slow",trigger="auto_error",instance="a"}
        values: 0x100 1x1000 2x1000 3x1000
    alert_rule_test:
      - {eval_time: 700m, alertname: MultipleRollbacksDetected, exp_alerts: []}
      - eval_time: 720m
        alertname: MultipleRollbacksDetected
        exp_alerts: &critical
          - exp_labels: {severity: critical, model_id: three}
            exp_annotations:
              summary: three was rolled back 3 times in 24 hours
              description: "Automatic rollbacks have stopped: look at the training data and the gauntlets of the last nets."
              action: Run `ringrift models` to compare them. The next promotion allows automatic rollbacks again.
      - {eval_time: 1440m, alertname: MultipleRollbacksDetected, exp_alerts: *critical}
      - {eval_time: 1600m, alertname: MultipleRollbacksDetected, exp_alerts: []}
      - {eval_time: 2500m, alertname: MultipleRollbacksDetected, exp_alerts: []}

  - name: a drop of more than 50 Elo that lasts a quarter of an hour is a warning, 50 and a short one are not
    interval: 1m
    input_series:
      - series: ringrift_production_model_baseline_elo{model_id="low",instance="a"}
        values: 1850x60
      - series: ringrift_production_model_elo{model_id="low",instance="a"}
        values: 1850x10 1799x50
      - series: ringrift_production_model_baseline_elo{model_id="edge",instance="a"}
        values: 1850x60
      - series: ringrift_production_model_elo{model_id="edge",instance="a"}
        values: 1800x60
      - series: ringrift_production_model_baseline_elo{model_id="short",instance="a"}
        values: 1850x60
      - series: ringrift_production_model_elo{model_id="short",instance="a"}
        values: 1850x10 1700x10 1850x40
    alert_rule_test:
      - {eval_time: 20m, alertname: EloDegradation, exp_alerts: []}
      - eval_time: 40m
        alertname: EloDegradation
        exp_alerts:
          - exp_labels: {severity: warning, model_id: low}
            exp_annotations:
              summary: low is 51 Elo below its baseline
              description: The estimate alone; a rollback follows when the drop is beyond doubt.
              action: Wait for the canary games, or run `ringrift promote --rollback --game low`.
