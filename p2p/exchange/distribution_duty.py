"""ChampionInstallMonitor: monitors that this node gets every champion installed, whichever step fails or hangs."""

from collections.abc import Callable, Mapping

from managers.cluster.net_reports import PendingNetDownload
from managers.local_node import LocalNode
from managers.runtime.condition import ConditionType
from managers.runtime.duty import DutySpec

DEADLINE_MIN_S = 600.0  # without a new chunk; a download may have to wait for its turn
DISTRIBUTION = DutySpec(
    "distribution",
    ConditionType.DISTRIBUTION_STALLED,
    "Installing the champion",
    "Check this node's disk, and that a node with the net is reachable. See MODEL_SYNC in logs/coordination.log.",
)


class ChampionInstallMonitor:
    """Compares the installed champions with those in the state at every poll."""

    def __init__(self, node: LocalNode, get_awaited: Callable[[], Mapping[str, PendingNetDownload]]) -> None:
        """`get_awaited` returns the champions that are not installed yet, by digest."""
        self._node, self._get_awaited = node, get_awaited
        self._shares: dict[str, float] = {}  # the most that has arrived of each awaited net
        self._installed = set[str]()
        self._duty = node.duties.register(
            DISTRIBUTION,
            lambda: max(DEADLINE_MIN_S, node.settings.promotion.distribution_timeout_seconds),
            is_pending=lambda: bool(self._shares),
            is_blocked=node.is_cut_off,
        )

    def record_progress(self) -> None:
        """Record installations, downloaded chunks and failed downloads."""
        awaited, installed = self._get_awaited(), set(self._node.installer.installed.values())
        errors = [net.problem for net in awaited.values() if net.problem]
        if errors:
            self._duty.record_failure(errors[0])
        elif installed - self._installed:
            self._duty.record_success()
        # A complete file is no progress: with frequent promotions that would hide a broken installer.
        if any(self._shares.get(sha256, 0.0) < net.share < 1 for sha256, net in awaited.items()):
            self._duty.record_progress()
        self._shares = {sha256: max(net.share, self._shares.get(sha256, 0.0)) for sha256, net in awaited.items()}
        self._installed = installed
