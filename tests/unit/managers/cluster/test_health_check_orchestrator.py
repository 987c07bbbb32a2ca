"""What a direct probe tells about a node that sends no heartbeats."""

import asyncio

import pytest

from managers.cluster.health_check_orchestrator import PROBES_MAX, SILENT_MAX, HealthCheckOrchestrator, ProbeError
from managers.runtime.circuit_breaker import CircuitBreaker
from managers.runtime.health import Health

OK = Health(status="ok")


class FakeProbe:
    """Other nodes; an error in place of an answer is raised."""

    def __init__(self, **answers: Health | Exception) -> None:
        self.responses = answers
        self.asked: list[str] = []
        self.in_parallel = self.most = 0

    async def health(self, node: str, timeout_s: float) -> Health:
        assert timeout_s > 0
        self.asked.append(node)
        self.in_parallel += 1
        self.most = max(self.most, self.in_parallel)
        await asyncio.sleep(0)
        self.in_parallel -= 1
        answer = self.responses[node]
        if isinstance(answer, Exception):
            raise answer
        return answer


class Clock:
    """Moved by hand."""

    now = 100.0

    def __call__(self) -> float:
        return self.now


def checks_of(probe: FakeProbe, clock: Clock | None = None) -> HealthCheckOrchestrator:
    return HealthCheckOrchestrator(lambda: probe.responses, probe, CircuitBreaker(clock=clock or Clock()))


@pytest.mark.parametrize(
    ("response", "text"),
    [
        (OK, "it is responding"),
        (Health(status="ok", degraded=("x is down",)), "x is down"),
        (Health(status="halted"), "halted"),
        (Health(status="failing", reasons=("a", "b")), "a; b"),
        (ProbeError("no\nway"), "no way"),
        (TimeoutError(), "no answer in 5 s"),
    ],
)
def test_a_silent_member_is_probed_and_a_former_one_is_not(response, text):
    assert asyncio.run(checks_of(FakeProbe(b=response)).probe_silent({"b", "gone"})) == {"b": text}


def test_a_node_that_has_not_answered_three_times_is_left_alone_for_five_minutes():
    clock, probe = Clock(), FakeProbe(b=ProbeError("no way"))
    checks = checks_of(probe, clock)

    def probe_once() -> str:
        return asyncio.run(checks.probe_silent(["b"]))["b"]

    assert [probe_once() for _ in range(3)] == ["no way"] * 3
    clock.now += 100
    assert probe_once() == "next check in 200 s: failed 3 times, last error: no way"
    assert len(probe.asked) == 3
    clock.now += 200
    probe.responses["b"] = OK
    assert [probe_once() for _ in range(2)] == ["it is responding"] * 2


def test_probes_are_limited_in_number_and_do_not_all_run_at_once():
    probe = FakeProbe(**{f"n{number:03}": OK for number in range(SILENT_MAX + 9)})
    results = asyncio.run(checks_of(probe).probe_silent(probe.responses))
    assert list(results) == sorted(probe.responses)[:SILENT_MAX]
    assert probe.most == PROBES_MAX
