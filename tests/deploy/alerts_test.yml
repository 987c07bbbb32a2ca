# promtool test rules: when each alert about the cluster fires and when it is silent
rule_files: [ringrift-alerts.yaml]
evaluation_interval: 5m
tests:
  - name: six hours without a new champion are a standstill, unless the cluster is younger or one board got stronger
    interval: 1m
    input_series:
      - series: ringrift_production_model_since_seconds{job="old",instance="a",model_id="hex8_2p",version="v1",how="gate"}
        values: 0x800
      - series: ringrift_uptime_seconds{job="old",instance="a"}
        values: 0+60x800
      - series: ringrift_production_model_since_seconds{job="restarted",instance="a",model_id="hex8_2p",version="v1",how="gate"}
        values: 0x800
      - series: ringrift_uptime_seconds{job="restarted",instance="a"}
        values: 0+60x100 0+60x700
      - series: ringrift_production_model_since_seconds{job="learns",instance="a",model_id="hex8_2p",version="v1",how="gate"}
        values: 0x800
      - series: ringrift_production_model_since_seconds{job="learns",instance="a",model_id="square8_2p",version="v2",how="gate"}
        values: 1200x800
      - {series: 'ringrift_production_model_since_seconds{job="paused",instance="a"}', values: 0x800}
      - {series: 'ringrift_uptime_seconds{job="paused",instance="a"}', values: 0+60x800}
      - {series: 'ringrift_game_paused{job="paused",instance="a",config="hex8_2p"}', values: 1x800}
      - series: ringrift_uptime_seconds{job="learns",instance="a"}
        values: 0+60x800
    alert_rule_test:
      - {eval_time: 360m, alertname: RingRiftStandsStill, exp_alerts: []}
      - eval_time: 365m
        alertname: RingRiftStandsStill
        exp_alerts:
          - exp_labels: {severity: warning, job: old}
            exp_annotations:
              summary: No net has improved in old for 6h 5m 0s
              description: No board has had a new champion for more than 6 hours.
              action: "Run `ringrift status`: its first lines name the most likely cause."

  - name: no majority is critical, one voter without a connection is not
    interval: 1m
    input_series:
      - {series: 'ringrift_majority{job="ringrift",instance="a"}', values: 1x10 0x40}
      - {series: 'ringrift_majority{job="ringrift",instance="b"}', values: 1x20 _x30}
    alert_rule_test:
      - {eval_time: 20m, alertname: RingRiftNoMajority, exp_alerts: []}
      - eval_time: 40m
        alertname: RingRiftNoMajority
        exp_alerts:
          - exp_labels: {severity: critical, job: ringrift}
            exp_annotations:
              summary: Too few voters of ringrift are responding
              description: Selfplay continues, but no net is trained or promoted without a majority of the voters.
              action: Run `ringrift voters` on a node that is responding, and restart the missing voters.

  - name: a cluster is down when none of its nodes answers; other programs do not matter
    interval: 1m
    input_series:
      - {series: 'up{job="ringrift",instance="a"}', values: 1x10 0x30}
      - {series: 'up{job="ringrift",instance="b"}', values: 1x20 0x20}
      - {series: 'ringrift_uptime_seconds{job="ringrift",instance="a"}', values: 0+60x10 _x30}
      - {series: 'ringrift_uptime_seconds{job="ringrift",instance="b"}', values: 0+60x20 _x20}
      - {series: 'up{job="other",instance="c"}', values: 0x40}
    alert_rule_test:
      - {eval_time: 15m, alertname: RingRiftDown, exp_alerts: []}
      - eval_time: 30m
        alertname: RingRiftDown
        exp_alerts:
          - exp_labels: {severity: critical, job: ringrift}
            exp_annotations:
              summary: No node of ringrift is responding to Prometheus
              description: All nodes that responded in the last day are down, or Prometheus cannot reach them.
              action: Run `ringrift status` on one of the machines, and restart its node if it is not running.

  - name: a node is silent when half of the others say so, not when one node that is cut off says it of all
    interval: 1m
    input_series:
      - {series: 'ringrift_node_silent{job="ringrift",instance="a",host="c"}', values: 1x10}
      - {series: 'ringrift_node_silent{job="ringrift",instance="b",host="c"}', values: 1x10}
      - {series: 'ringrift_node_silent{job="ringrift",instance="c",host="c"}', values: 0x10}
      - {series: 'ringrift_node_silent{job="ringrift",instance="a",host="a"}', values: 0x10}
      - {series: 'ringrift_node_silent{job="ringrift",instance="b",host="a"}', values: 0x10}
      - {series: 'ringrift_node_silent{job="ringrift",instance="c",host="a"}', values: 1x10}
    alert_rule_test:
      - {eval_time: 4m, alertname: RingRiftNodeSilent, exp_alerts: []}
      - eval_time: 6m
        alertname: RingRiftNodeSilent
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift, host: c}
            exp_annotations:
              summary: c is silent
              description: The cluster has lost contact with the node, and has given its jobs to others.
              action: "Restart it, or check its network. If it is gone for good: `ringrift nodes remove c`."

  - name: what a node says of itself
    interval: 1m
    input_series:
      - {series: 'ringrift_service_up{job="ringrift",instance="a",host="a",service="GOSSIP"}', values: 0x30}
      - {series: 'ringrift_service_up{job="ringrift",instance="a",host="a",service="PEERS"}', values: 1x10 0x5 1x15}
      - {series: 'ringrift_canonical_wrong{job="ringrift",instance="a",host="a",config="hex8_2p"}', values: 1x30}
      - {series: 'ringrift_canonical_wrong{job="ringrift",instance="a",host="a",config="hex8_3p"}', values: 0x30}
      - {series: 'ringrift_disk_free_bytes{job="ringrift",instance="a",host="a"}', values: 9x30}
      - {series: 'ringrift_disk_bytes{job="ringrift",instance="a",host="a"}', values: 100x30}
      - {series: 'ringrift_disk_free_bytes{job="ringrift",instance="b",host="b"}', values: 10x30}
      - {series: 'ringrift_disk_bytes{job="ringrift",instance="b",host="b"}', values: 100x30}
    alert_rule_test:
      - {eval_time: 9m, alertname: RingRiftServiceDown, exp_alerts: []}
      - eval_time: 16m
        alertname: RingRiftServiceDown
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift, host: a, service: GOSSIP}
            exp_annotations:
              summary: GOSSIP of a is down
              description: The node could not restart this part of itself for 10 minutes.
              action: Run `ringrift daemons` there for the error, then `ringrift daemons GOSSIP restart`.
      - eval_time: 16m
        alertname: RingRiftCanonicalFileDiffers
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift, host: a, config: hex8_2p}
            exp_annotations:
              summary: a does not have the champion of hex8_2p
              description: Programs that load the canonical net of hex8_2p there play with another one, or with none.
              action: Run `ringrift status` there for the reason, and `ringrift sync models` to fetch a missing net.
      - eval_time: 16m
        alertname: RingRiftDiskNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift, host: a}
            exp_annotations:
              summary: The disk of a has 9% left
              description: The node gets no jobs when less than `node.disk_floor_gb` is free.
              action: Free some space on the disk of its data folder, or give it a larger one.
  - name: wasted GPU time, but not during a normal start
    interval: 1m
    input_series:
      - {series: 'ringrift_gpu_efficiency_ratio{job="ringrift",instance="a"}', values: 0.05x30}
      - {series: 'ringrift_troubles{job="ringrift",instance="a",kind="waste"}', values: 0x15 1x15}
    alert_rule_test:
      - {eval_time: 15m, alertname: RingRiftGpuTimeWasted, exp_alerts: []}
      - eval_time: 26m
        alertname: RingRiftGpuTimeWasted
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift}
            exp_annotations:
              summary: Only 5% of the paid GPU time is reaching training
              description: Rented machines are costing money for work that does not improve a net.
              action: Run `ringrift status` on the leader for the bottleneck and its remedy.
  - name: one alert for each type of condition that lasts, needs attention and has no other rule
    interval: 1m
    input_series:
      - {series: 'ringrift_conditions{job="ringrift",instance="a",type="NoCompute",severity="critical"}', values: 1x20}
      - {series: 'ringrift_conditions{job="ringrift",instance="b",type="NoCompute",severity="critical"}', values: 1x20}
      - {series: 'ringrift_conditions{job="ringrift",instance="a",type="QuorumLost",severity="critical"}', values: 1x20}
      - {series: 'ringrift_conditions{job="ringrift",instance="a",type="GpuFallback",severity="warning"}', values: 1x20}
      - {series: 'ringrift_conditions{job="ringrift",instance="a",type="UpgradePending",severity="info"}', values: 1x20}
    alert_rule_test:
      - {eval_time: 1m, alertname: RingRiftCriticalCondition, exp_alerts: []}
      - eval_time: 15m
        alertname: RingRiftCriticalCondition
        exp_alerts:
          - exp_labels: {severity: critical, job: ringrift, type: NoCompute}
            exp_annotations:
              summary: ringrift reports NoCompute
              description: A critical condition has lasted for 2 minutes.
              action: Run `ringrift status` on the leader, or read `conditions` in /health, for the cause and its remedy.
      - {eval_time: 9m, alertname: RingRiftWarningCondition, exp_alerts: []}
      - eval_time: 15m
        alertname: RingRiftWarningCondition
        exp_alerts:
          - exp_labels: {severity: warning, job: ringrift, type: GpuFallback}
            exp_annotations:
              summary: ringrift reports GpuFallback
              description: A warning condition has lasted for 10 minutes.
              action: Run `ringrift status` on the leader, or read `conditions` in /health, for the cause and its remedy.
