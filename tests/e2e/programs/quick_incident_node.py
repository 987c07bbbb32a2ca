"""A real node that reports incidents after seconds instead of minutes."""

import runpy

from managers.report.diagnostics import incidents, notifications, outages

if __name__ == "__main__":
    outages.DOWN_AFTER_S = outages.STARTUP_S = notifications.NOTIFY_AFTER_S = 1.0
    incidents.DEBOUNCE_S = incidents.QUIET_START_S = incidents.STALE_S = 0.5
    incidents.OUTAGES_KNOWN_S = 3.0

    from p2p.notify import notifier

    notifier.GROUP_WAIT_S = 1.0
    runpy.run_module("p2p", run_name="__main__")
