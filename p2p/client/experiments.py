"""ExperimentClient: starts and follows the experiments of a cluster through any of its nodes."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from managers.experiments.schemas import ExperimentList, ExperimentReport, ExperimentRequest
from managers.state.records.experiments import ExperimentStatus
from p2p.api.schemas.cluster_settings import ConfigChangeResult
from p2p.transport.client.errors import NodeUnreachable
from p2p.transport.client.node_client import parse_response
from ringrift_core.errors import RingriftError

POLL_S = 2.0
OUTAGE_S = 300.0  # time that a node gets to restart while `wait` is following it
LAG_S = 10.0  # time that other nodes get to learn of a new experiment

Send = Callable[[str, str, Mapping[str, object] | None], bytes]  # method, path and JSON body, as in `NodeHttp.request`


@dataclass(frozen=True, slots=True)
class ExperimentClient:
    """A client for experiments. If the node refuses a request, RingriftError is raised with its message."""

    send: Send

    def start(self, request: ExperimentRequest) -> ExperimentReport:
        """Start an experiment, or with `dry_run` only plan it."""
        return self._request_report("POST", "/admin/experiments", request.model_dump(mode="json", exclude_unset=True))

    def get(self, experiment: int) -> ExperimentReport:
        """Return the progress or the verdict of an experiment."""
        return self._request_report("GET", f"/experiments/{experiment}")

    def list(self) -> tuple[ExperimentReport, ...]:
        """Return all experiments that the cluster remembers, newest first."""
        return parse_response(ExperimentList, self.send("GET", "/experiments", None)).experiments

    def wait(self, experiment: int, on_progress: Callable[[ExperimentReport], None] | None = None) -> ExperimentReport:
        """Wait until an experiment has ended, even across a restart of the node."""
        responded_at = time.monotonic()
        while True:
            try:
                report = self.get(experiment)
            except RingriftError as error:
                retry_limit_s = OUTAGE_S if isinstance(error, NodeUnreachable) else LAG_S
                if time.monotonic() - responded_at > retry_limit_s:
                    raise
            else:
                if report.status is not ExperimentStatus.RUNNING:
                    return report
                responded_at = time.monotonic()
                if on_progress is not None:
                    on_progress(report)
            time.sleep(POLL_S)

    def cancel(self, experiment: int) -> ExperimentReport:
        """End an experiment without a verdict."""
        return self._request_report("POST", f"/admin/experiments/{experiment}/cancel", {})

    def adopt(self, experiment: int, variant: int | None = None, *, force: bool = False) -> ConfigChangeResult:
        """Apply the settings of the winner, or of another variant.

        A variant that was not shown to be better needs `force`.
        """
        content = self.send("POST", f"/admin/experiments/{experiment}/adopt", {"variant": variant, "force": force})
        return parse_response(ConfigChangeResult, content)

    def undo(self, experiment: int) -> ConfigChangeResult:
        """Restore the settings from before `adopt`."""
        content = self.send("POST", f"/admin/experiments/{experiment}/undo", {})
        return parse_response(ConfigChangeResult, content)

    def _request_report(self, method: str, path: str, body: Mapping[str, object] | None = None) -> ExperimentReport:
        return parse_response(ExperimentReport, self.send(method, path, body))
