"""The steps of the proof that a machine carries out, and the renter's request for them."""

import asyncio
import json
import sys
from unittest.mock import AsyncMock, Mock

import pytest
import torch

from managers.rental.proof.records import MachineCheckRequest, ProofStep
from p2p.cli.rental import rental_check
from p2p.rental.proof import check_calls
from p2p.transport.client.signed_calls import CallError, CallRefusedError
from p2p.transport.server.error_responses import RequestError
from tests.support.system.threadless_loop import threadless
from tests.unit.p2p.rental.scripted_renting import build_request


def request_check(response):
    calls = Mock(request=AsyncMock(side_effect=[response]))
    return asyncio.run(check_calls.request_machine_check(calls, "guest.1", ProofStep.GPU))


def test_a_refusal_is_not_the_result_of_a_check():
    assert request_check(b"{}") is None
    for response in (CallRefusedError("guest.1", 404, "not_found", "", {}), b"nonsense"):
        with pytest.raises(CallError):
            request_check(response)


def test_a_cloud_machine_that_a_user_has_set_up_refuses_to_shut_down(monkeypatch):
    monkeypatch.setattr(check_calls, "parse_request_body", AsyncMock(return_value=MachineCheckRequest(step="shutdown")))
    runner = check_calls.MachineCheckRunner(
        {"CONTAINER_ID": "1", "RENTAL_KEY": "k", "RENTAL_URL": "http://127.0.0.1:0"}
    )
    assert runner.services == ()
    with pytest.raises(RequestError):
        asyncio.run(runner.handle_request(None))


@pytest.mark.parametrize(
    ("program", "outcome"),
    [
        ("""print('noise\\n{"step": "gpu", "outcome": "passed", "detail": "why"}')""", "passed"),
        ("raise OSError('why')", "failed"),
    ],
)
def test_the_result_or_the_crash_of_the_gpu_check_is_reported(monkeypatch, program, outcome):
    monkeypatch.setattr(check_calls, "GPU_COMMAND", (sys.executable, "-S", "-c", program))
    result = asyncio.run(check_calls.run_check_process(ProofStep.GPU))
    assert result.outcome == outcome
    assert result.detail.endswith("why")


@pytest.mark.parametrize(
    ("second_gpu", "outcome"),
    [
        ({"fp32": 0.001}, "passed"),
        ({"fp32": 0.2}, "failed"),
        ({"fp32": float("nan")}, "failed"),
        (RuntimeError("no kernel image is available"), "failed"),
        (RuntimeError("CUDA out of memory"), "skipped"),
    ],
)
def test_every_gpu_must_match_the_cpu(monkeypatch, second_gpu, outcome):
    comparison = Mock(side_effect=[{"fp32": 0.0}, second_gpu])
    monkeypatch.setattr(rental_check.cuda_devices, "gpu_count", lambda: 2)
    monkeypatch.setattr(rental_check, "output_error_against_cpu", comparison)
    assert rental_check.compare_all_gpus().outcome == outcome
    assert comparison.call_args.args[2] == torch.device("cuda:1")


@pytest.mark.parametrize(("error", "outcome"), [("", "passed"), ("status 403", "failed")])
@threadless
async def test_a_requested_shutdown_runs_at_once_and_only_once(monkeypatch, error, outcome):
    errors = [error]
    monkeypatch.setattr(check_calls, "self_destruct", lambda _: errors.pop())
    runner = check_calls.MachineCheckRunner({"RENTAL_LOST_MINUTES": "30"})
    results = []
    async with asyncio.TaskGroup() as tasks:
        service = tasks.create_task(runner.services[0].run(lambda: None))
        for _ in range(3):
            await asyncio.sleep(5)
            response = await runner.handle_request(build_request(step="shutdown"))
            results.append(json.loads(response.text)["result"])
        service.cancel()
    assert results[0] is None
    assert results[1]["outcome"] == results[2]["outcome"] == outcome
    assert runner.services[0].progress_s > 2 * check_calls.CHECK_S
