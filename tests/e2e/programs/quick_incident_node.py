"""A real node that reports incidents after seconds instead of minutes."""

import runpy

from managers.report.diagnostics import incident_debouncing, notification_planning, outages

if __name__ == "__main__":
    outages.DOWN_AFTER_S = outages.STARTUP_S = notification_planning.NOTIFY_AFTER_S = 1.0
    incident_debouncing.DEBOUNCE_S = incident_debouncing.QUIET_START_S = incident_debouncing.STALE_S = 0.5
    incident_debouncing.OUTAGES_KNOWN_S = 3.0

    from p2p.notify import notifier

    notifier.GROUP_WAIT_S = 1.0
    runpy.run_module("p2p", run_name="__main__")
