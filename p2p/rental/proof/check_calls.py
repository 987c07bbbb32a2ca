"""POST /cluster/rental-check: the renter asks a rented machine to carry out a step of the proof.

A step can take minutes, so the machine's service RENTAL_CHECKS does the work, and the renter repeats its request until
the response has a result.
"""

import asyncio
import logging
import sys
from collections.abc import Mapping

from aiohttp import web
from pydantic import ValidationError

from managers.rental.proof.records import (
    JOB_STEPS,
    MachineCheckRequest,
    MachineCheckResponse,
    ProofStep,
    StepResult,
    failed,
    passed,
)
from managers.runtime.child_processes import run_child_async
from managers.runtime.every import every
from managers.runtime.redaction import redact_text
from managers.runtime.service import Beat, Service
from p2p.consensus.nonvoter.polling_replica import SignedRequestSender
from p2p.rental.launch_spec import LOST_MINUTES
from p2p.rental.own_machine import self_destruct
from p2p.transport.client.signed_calls import CallError
from p2p.transport.server.error_responses import RequestError, parse_request_body
from p2p.transport.server.json_io import json_response

PATH = "/cluster/rental-check"
CALL_S = 10.0
BYTES_MAX = 16 << 10
GPU_COMMAND = (sys.executable, "-P", "-m", "p2p.cli.rental.rental_check")
JOBS_COMMAND = (sys.executable, "-P", "-m", "p2p.cli.rental.rental_jobs")
CHECK_S = 900.0  # a new machine compiles the rules first
ALL_CHECKS_S = len(ProofStep) * CHECK_S
IDLE_S = 300.0  # interval of the service's progress reports while nothing is requested

logger = logging.getLogger(__name__)


async def request_machine_check(calls: SignedRequestSender, node: str, step: ProofStep) -> StepResult | None:
    """Ask a node to carry out a step. Return None while it is running, and raise CallError if the call fails."""
    body = MachineCheckRequest.model_validate({"step": step.value}).model_dump_json().encode()
    try:
        content = await calls.request(node, "POST", PATH, body, timeout_s=CALL_S, bytes_max=BYTES_MAX)
        result = MachineCheckResponse.model_validate_json(content, extra="ignore").result
    except ValidationError as error:
        raise CallError(node, "its response is not the result of a check") from error
    if result is None:
        return None
    return StepResult(step=step, outcome=result.outcome, detail=redact_text(result.detail))  # a guest wrote this text


class MachineCheckRunner:
    """Carries out each requested step once, on a machine that a renter has ordered."""

    def __init__(self, environment: Mapping[str, str], *, runs_jobs: bool = True) -> None:
        self._runs_jobs = runs_jobs
        self._environment = environment
        self._requested = set[ProofStep]()
        self._results = dict[ProofStep, StepResult]()
        self._wake = asyncio.Event()

    @property
    def is_rented_machine(self) -> bool:
        """Whether a renter's order has started this node. A cloud machine that a user set up does not count."""
        return bool(self._environment.get(LOST_MINUTES))

    @property
    def services(self) -> tuple[Service, ...]:
        """The service that does the work. Other machines do not run it."""
        service = Service(name="RENTAL_CHECKS", run=self._run, progress_s=ALL_CHECKS_S + IDLE_S)
        return (service,) if self.is_rented_machine else ()

    async def handle_request(self, request: web.Request) -> web.Response:
        """Start a step unless it has been started, and respond with its result if it has finished."""
        body = await parse_request_body(request, MachineCheckRequest)
        if not self.is_rented_machine:
            raise RequestError("this node does not run on a machine that the cluster has rented", 409)
        step = ProofStep(body.step)
        if step in JOB_STEPS and not self._runs_jobs:
            raise RequestError("this node is set to run no jobs", 409)
        self._requested.add(step)
        self._wake.set()
        return json_response(MachineCheckResponse(result=self._results.get(step)))

    async def _run(self, beat: Beat) -> None:
        await every(IDLE_S, self._run_requested_steps, timeout_s=ALL_CHECKS_S, wake=self._wake, beat=beat)

    async def _run_requested_steps(self) -> None:
        for step in sorted(self._requested - self._results.keys()):
            is_shutdown = step is ProofStep.SHUTDOWN
            self._results[step] = await self._shut_down() if is_shutdown else await run_check_process(step)

    async def _shut_down(self) -> StepResult:
        logger.warning("shutting down this rented machine, to prove that it can do so without its cluster")
        if error := await asyncio.to_thread(self_destruct, self._environment):
            return failed(ProofStep.SHUTDOWN, f"it could not shut itself down ({error})")
        return passed(ProofStep.SHUTDOWN, "the provider has accepted the request")


async def run_check_process(step: ProofStep) -> StepResult:
    """Run the comparison of GPU and CPU, or a tiny job, in a child process."""
    command = GPU_COMMAND if step is ProofStep.GPU else (*JOBS_COMMAND, step.value)
    try:
        child = await run_child_async(command, CHECK_S, is_worker=True)
    except TimeoutError:
        return failed(step, f"the check did not finish within {CHECK_S:g} s")
    except OSError as error:
        return failed(step, f"the check did not start: {error}")
    try:
        return StepResult.model_validate_json(_last_line(child.stdout))
    except ValidationError:
        return failed(step, f"the check exited with code {child.returncode}: {_last_line(child.stderr)}")


def _last_line(output: str) -> str:
    return output.strip().rpartition("\n")[2]
