"""Simulated runs of the profile `improve`: does the next result come when the summary says?

python -m tests.sim.forecasts [--runs 20]

A result is judged by the first forecast that is given for it with a range of at most RATIO_MAX, which is the one that
looks furthest ahead. A result without such a forecast is a miss. Exits with 1 if fewer than four in five are hits.
"""

import argparse
import logging
import sys
from dataclasses import replace
from itertools import cycle, product

import yaml

from managers.rental.spending_history import SpendingHistory
from managers.report.node_status import StatusInputs, build_node_status
from managers.report.summary.builder import build_summary
from managers.report.summary.inputs import SummaryInputs
from managers.report.summary.progress import SOON_S
from managers.state.records.jobs import JobStatus
from ringrift_core.config.schema import Settings
from tests.sim.cluster.machine_speeds import CpuMachines, GpuMachines
from tests.sim.cluster.simulator import ClusterSim, SimPlan
from tests.sim.night import IMPROVE_PROFILE, POLLED_S

RATIO_MAX = 4.0
HITS_MIN = 0.8
POLL_S = 120.0
RESULTS = 4  # of each run
HOURS_MAX = 100
GAMES = ("all", ("hex8_2p",), ("square8_2p", "square8_4p", "hex8_3p"), ("square19_2p", "hex8_4p"))
MACHINES = ((2, 0), (16, 0), (8, 1), (1, 0), (4, 0))  # cores and GPUs


def build_sim(seed, games, cores, gpus):
    settings = Settings.model_validate(yaml.safe_load(IMPROVE_PROFILE.read_text()) | {"games": games})
    machines = GpuMachines(gpus / cores, slots=1024, cores_per_gpu=cores) if gpus else CpuMachines()
    plan = SimPlan(seed, settings, {"a": cores}, gpus={"a": gpus}, machines=machines, is_checked=False)
    return ClusterSim(replace(plan, polled_s=POLLED_S, wake_s=20.0, without=frozenset({"ROLLBACK", "RUN_HELPER"})))


def predict(sim):
    status = build_node_status(StatusInputs(sim.state, sim.settings, sim.now(), sim.settings.games, running=True))
    inputs = SummaryInputs(sim.state, sim.settings, status, None, SpendingHistory())
    return build_summary(inputs).progress.next_result


def find_next_result(sim, after):
    gauntlets = (job for job in sim.state.jobs.recent_jobs(after) if job.kind == "gauntlet")
    ends = [job.ended_at for job in gauntlets if job.status is JobStatus.SUCCEEDED and job.ended_at > after]
    return min(ends, default=None)


def judge_forecasts(sim, results=RESULTS):
    """Yield, for each result, the seconds from its forecast to its arrival, and the range; None without a forecast."""
    for _ in range(results):
        began_at = sim.now()
        forecast = None
        while (arrived_at := find_next_result(sim, began_at)) is None and sim.t < 3600 * HOURS_MAX:
            if forecast is None and (result := predict(sim)) is not None:
                # "Within 4 min" has no lower end, and counts as narrow.
                is_narrow = result.in_s_high <= RATIO_MAX * max(result.in_s_low, SOON_S / 2) + 1e-6
                forecast = (sim.now(), result.in_s_low, result.in_s_high) if is_narrow else None
            sim.run(POLL_S)
        yield None if forecast is None or arrived_at is None else (arrived_at - forecast[0], *forecast[1:])


def is_hit(outcome):
    return outcome is not None and outcome[1] <= outcome[0] <= outcome[2]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=20)
    logging.disable()
    hits = []
    for seed, (machine, games) in zip(range(parser.parse_args().runs), cycle(product(MACHINES, GAMES)), strict=False):
        outcomes = list(judge_forecasts(build_sim(seed, games, *machine)))
        hits += map(is_hit, outcomes)
        minutes = [
            "none" if row is None else "{:.0f} ({:.0f}-{:.0f})".format(*(s / 60 for s in row)) for row in outcomes
        ]
        print(f"{machine[0]} cores, {machine[1]} GPUs, {games}: {', '.join(minutes)} minutes", flush=True)
    print(f"{sum(hits)} of {len(hits)} results arrived within their range")
    return int(sum(hits) < HITS_MIN * len(hits))


if __name__ == "__main__":
    sys.exit(main())
