"""Checks the differences between a recording and a replay against the accepted ones."""

from dataclasses import dataclass

from tests.contract.observation import compare


@dataclass(frozen=True)
class Accepted:
    releases: tuple[str, ...]
    reason: str
    steps: dict[str, dict[str, object]]  # the current value of each fact that differs; any other value fails


def find_problems(recorded, current, accepted):
    """A line for each difference that is not accepted, and for each accepted one that does not occur."""
    pending = {
        (step, fact): value
        for entry in accepted
        for step, facts in entry.steps.items()
        for fact, value in facts.items()
    }
    problems = []
    for step, facts in recorded.items():
        if step not in current:
            return [*problems, f"{step}: this recorded step did not run"]
        for fact, before, now in compare(facts, current[step]):
            if (step, fact) not in pending or pending.pop((step, fact)) != now:
                problems.append(f"{step}: {fact} was {before!r}, is {now!r}")
    return problems + [
        f"{step}: {fact} should differ from the release and be {value!r}; fix that, or remove the accepted difference"
        for (step, fact), value in pending.items()
    ]
