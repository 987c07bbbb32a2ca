# Alert rules for Prometheus: rule_files in prometheus.yml names this file. `job` is the job that scrapes the cluster's nodes.
# The group ringrift_rollbacks is the text that create_rollback_alert_rules() of ringrift_core/registry writes.
groups:
  - name: ringrift_cluster
    rules:
      - alert: RingRiftStandsStill
        expr: |
          time() - max by (job) (ringrift_production_model_since_seconds) > 21600
            and on (job) max by (job) (ringrift_uptime_seconds) > 21600
            unless on (job) min by (job) (ringrift_game_paused) == 1
        labels:
          severity: warning
        annotations:
          summary: "No net has improved in {{ $labels.job }} for {{ $value | humanizeDuration }}"
          description: "No board has had a new champion for more than 6 hours."
          action: "Run `ringrift status`: its first lines name the most likely cause."
      - alert: RingRiftNoMajority
        expr: max by (job) (ringrift_majority) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Too few voters of {{ $labels.job }} are responding"
          description: "Selfplay continues, but no net is trained or promoted without a majority of the voters."
          action: "Run `ringrift voters` on a node that is responding, and restart the missing voters."
      - alert: RingRiftDown
        expr: max by (job) (up and on (job, instance) last_over_time(ringrift_uptime_seconds[1d])) == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "No node of {{ $labels.job }} is responding to Prometheus"
          description: "All nodes that responded in the last day are down, or Prometheus cannot reach them."
          action: "Run `ringrift status` on one of the machines, and restart its node if it is not running."
      - alert: RingRiftNodeSilent
        # two nodes that have lost each other call each other silent: at least half of those that answer must agree
        expr: avg by (job, host) (ringrift_node_silent) >= 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} is silent"
          description: "The cluster has lost contact with the node, and has given its jobs to others."
          action: "Restart it, or check its network. If it is gone for good: `ringrift nodes remove {{ $labels.host }}`."
      - alert: RingRiftServiceDown
        expr: min by (job, host, service) (ringrift_service_up) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.service }} of {{ $labels.host }} is down"
          description: "The node could not restart this part of itself for 10 minutes."
          action: "Run `ringrift daemons` there for the error, then `ringrift daemons {{ $labels.service }} restart`."
      - alert: RingRiftCanonicalFileDiffers
        expr: max by (job, host, config) (ringrift_canonical_wrong) == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.host }} does not have the champion of {{ $labels.config }}"
          description: "Programs that load the canonical net of {{ $labels.config }} there play with another one, or with none."
          action: "Run `ringrift status` there for the reason, and `ringrift sync models` to fetch a missing net."
      - alert: RingRiftDiskNearlyFull
        expr: min by (job, host) (ringrift_disk_free_bytes / ringrift_disk_bytes) < 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.host }} has {{ $value | humanizePercentage }} left"
          description: "The node gets no jobs when less than `node.disk_floor_gb` is free."
          action: "Free some space on the disk of its data folder, or give it a larger one."
      - alert: RingRiftGpuTimeWasted
        expr: min by (job) (ringrift_gpu_efficiency_ratio) and max by (job) (ringrift_troubles{kind="waste"}) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Only {{ $value | humanizePercentage }} of the paid GPU time is reaching training"
          description: "Rented machines are costing money for work that does not improve a net."
          action: "Run `ringrift status` on the leader for the bottleneck and its remedy."
      # the excluded types have rules of their own
      - alert: RingRiftCriticalCondition
        expr: max by (job, type) (ringrift_conditions{severity="critical",type!~"QuorumLost|NodeDown|ServiceDown|ChampionNotInstalled|ChampionRolledBack|NoImprovement|GpuTimeWasted"}) > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} reports {{ $labels.type }}"
          description: "A critical condition has lasted for 2 minutes."
          action: "Run `ringrift status` on the leader, or read `conditions` in /health, for the cause and its remedy."
      - alert: RingRiftWarningCondition
        expr: max by (job, type) (ringrift_conditions{severity="warning",type!~"QuorumLost|NodeDown|ServiceDown|ChampionNotInstalled|ChampionRolledBack|NoImprovement|GpuTimeWasted"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} reports {{ $labels.type }}"
          description: "A warning condition has lasted for 10 minutes."
          action: "Run `ringrift status` on the leader, or read `conditions` in /health, for the cause and its remedy."
  - name: ringrift_rollbacks
    rules:
      - alert: ModelRollbackTriggered
        expr: round(max by (model_id, trigger) (increase(ringrift_model_rollbacks_total[1h]))) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.model_id }} was rolled back ({{ $labels.trigger }})"
          description: "{{ $value }} rollbacks in the last hour; data/rollback_history.json has the reasons."
          action: "The earlier champion is back. Read the reason before you promote a net by hand."
      - alert: MultipleRollbacksDetected
        expr: sum by (model_id) (round(max by (model_id, trigger) (increase(ringrift_model_rollbacks_total[24h])))) > 2
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.model_id }} was rolled back {{ $value }} times in 24 hours"
          description: "Automatic rollbacks have stopped: look at the training data and the gauntlets of the last nets."
          action: "Run `ringrift models` to compare them. The next promotion allows automatic rollbacks again."
      - alert: EloDegradation
        expr: max by (model_id) (ringrift_production_model_baseline_elo) - max by (model_id) (ringrift_production_model_elo) > 50
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.model_id }} is {{ $value | humanize }} Elo below its baseline"
          description: "The estimate alone; a rollback follows when the drop is beyond doubt."
          action: "Wait for the canary games, or run `ringrift promote --rollback --game {{ $labels.model_id }}`."
