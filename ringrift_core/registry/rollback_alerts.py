"""Prometheus alert rules for rollbacks.

Every node exports the same counters (docs/reference/metrics.md), so the expressions combine nodes with `max`. Counters
for every net and trigger start at 0, because `increase` would otherwise miss the first rollback. `increase` also
extrapolates to the ends of its window, so two rollbacks look like 2.0003: values are rounded before the comparison.
deploy/grafana/ringrift-alerts.yaml has the same rules beside those for the cluster; a test compares them.
"""

from ringrift_core.registry.rollback_policy import ROLLBACKS_MAX, RollbackThresholds

ROLLBACKS = "ringrift_model_rollbacks_total"
PRODUCTION_ELO = "ringrift_production_model_elo"
BASELINE_ELO = "ringrift_production_model_baseline_elo"
ELO_DROP_MAX = RollbackThresholds().elo_drop_threshold

RULES = f"""\
groups:
  - name: ringrift_rollbacks
    rules:
      - alert: ModelRollbackTriggered
        expr: round(max by (model_id, trigger) (increase({ROLLBACKS}[1h]))) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{{{ $labels.model_id }}}} was rolled back ({{{{ $labels.trigger }}}})"
          description: "{{{{ $value }}}} rollbacks in the last hour; data/rollback_history.json has the reasons."
          action: "The earlier champion is back. Read the reason before you promote a net by hand."
      - alert: MultipleRollbacksDetected
        expr: sum by (model_id) (round(max by (model_id, trigger) (increase({ROLLBACKS}[24h])))) > {ROLLBACKS_MAX}
        labels:
          severity: critical
        annotations:
          summary: "{{{{ $labels.model_id }}}} was rolled back {{{{ $value }}}} times in 24 hours"
          description: "Automatic rollbacks have stopped: look at the training data and the gauntlets of the last nets."
          action: "Run `ringrift models` to compare them. The next promotion allows automatic rollbacks again."
      - alert: EloDegradation
        expr: max by (model_id) ({BASELINE_ELO}) - max by (model_id) ({PRODUCTION_ELO}) > {ELO_DROP_MAX:g}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{{{ $labels.model_id }}}} is {{{{ $value | humanize }}}} Elo below its baseline"
          description: "The estimate alone; a rollback follows when the drop is beyond doubt."
          action: "Wait for the canary games, or run `ringrift promote --rollback --game {{{{ $labels.model_id }}}}`."
"""


def create_rollback_alert_rules() -> str:
    """The rules file with the alerts ModelRollbackTriggered, MultipleRollbacksDetected and EloDegradation."""
    return RULES
