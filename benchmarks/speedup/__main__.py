"""The command line of the benchmark."""

import argparse
import os
import re
import signal
import sys
from functools import partial
from pathlib import Path

import msgspec

from benchmarks import speedup
from benchmarks.speedup.chart import render_chart
from benchmarks.speedup.records import RunFolder, RunSpec, find_runs
from benchmarks.speedup.report import build_report, describe_report
from benchmarks.speedup.runner import HostShare, run_cluster
from benchmarks.speedup.timeline import describe_run
from p2p.local_cluster.launch_plan import parse_setting_overrides
from ringrift_core.errors import InvalidArgumentError, RingriftError
from ringrift_core.system.resources import usable_cores

CORE_MINUTES_MAX = 160
MINUTES_DEFAULT_MAX = 90  # long enough for a weak seed on one core to reach the target
HOST_SHARE = 0.9  # the rest is left to the limiter and the system
CLUSTERS = {1: "1", 4: "1x4", 16: "4,1x12"}  # the nodes of each standard size


def parse_nodes(text: str) -> tuple[int, ...]:
    """Parse the cores of each node: `4,1x12` is one node with four cores and twelve with one."""
    nodes = []
    for part in text.split(","):
        match = re.fullmatch(r"([1-9]\d*)(?:x([1-9]\d*))?", part)
        if match is None:
            raise InvalidArgumentError(f"{text} is not a list of nodes; use CORES or CORESxCOUNT, such as 4,1x12")
        nodes += [int(match[1])] * int(match[2] or 1)
    return tuple(nodes)


def _positive(text: str) -> float:
    if not float(text) > 0:
        raise argparse.ArgumentTypeError("must be greater than 0")
    return float(text)


def _existing_group(text: str) -> Path:
    if not find_runs(Path(text)):
        raise argparse.ArgumentTypeError(f"{text} holds no runs; use a folder that was given to `run`")
    return Path(text).resolve()


def _checkout(text: str) -> str:
    if not Path(text, "p2p", "__main__.py").exists():
        raise argparse.ArgumentTypeError(f"{text} is not a checkout of RingRift")
    return str(Path(text).resolve())


def _run(options: argparse.Namespace) -> None:
    nodes = parse_nodes(options.nodes or CLUSTERS[options.cores])
    minutes_max = CORE_MINUTES_MAX / sum(nodes)
    minutes = options.minutes or min(minutes_max, MINUTES_DEFAULT_MAX)
    if minutes > minutes_max:
        raise InvalidArgumentError(f"a run has at most {CORE_MINUTES_MAX} core-minutes; use --minutes {minutes_max:g}")
    for seed in options.seeds:
        folder = RunFolder(options.group.resolve() / f"seed-{seed}")
        spec = RunSpec(nodes, seed, parse_setting_overrides(options.set), options.checkout)
        run_cluster(folder, spec, 60 * minutes, HostShare(options.host_cores, options.cpu))
        print(describe_run(folder.read(), folder.read_ratings()), end="\n\n", flush=True)


def _show(options: argparse.Namespace) -> None:
    for folder in find_runs(options.group):
        print(describe_run(folder.read(), folder.read_ratings(), list_jobs=options.jobs), end="\n\n")


def _rate(options: argparse.Namespace) -> None:
    from benchmarks.speedup.rating import rate_groups, rate_on_ladder  # noqa: PLC0415 - imports torch

    groups = [find_runs(group) for group in options.groups]
    rate_groups(groups, options.target_minutes, options.nets, partial(rate_on_ladder, games=options.games))


def _report(options: argparse.Namespace) -> None:
    groups = {group.name: find_runs(group) for group in options.groups}
    if len(groups) < len(options.groups):
        raise InvalidArgumentError("two groups have the same name; rename one of the folders")
    report = build_report(groups, options.target_minutes)
    print(describe_report(report))
    if options.out is not None:
        options.out.parent.mkdir(parents=True, exist_ok=True)
        Path(f"{options.out}.json").write_bytes(msgspec.json.encode(report) + b"\n")
        Path(f"{options.out}.svg").write_text(render_chart(report), encoding="utf-8")


def _build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=speedup.__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True)
    cpus = sorted(os.sched_getaffinity(0))

    run = commands.add_parser("run", help="start, resume or extend the runs of a group")
    run.set_defaults(command=_run)
    run.add_argument("group", type=Path)
    size = run.add_mutually_exclusive_group(required=True)
    size.add_argument("--cores", type=int, choices=CLUSTERS, help=f"a standard cluster: {CLUSTERS}")
    size.add_argument("--nodes", help="the cores of each node, such as 4,1x12")
    run.add_argument("--seeds", type=int, nargs="+", default=[1])
    run.add_argument("--minutes", type=_positive, help="the cluster time at which a run ends")
    run.add_argument("--set", action="append", default=[], help="a setting for all nodes (repeatable)")
    run.add_argument("--checkout", type=_checkout, help="run the code in this folder")
    run.add_argument("--host-cores", type=_positive, default=HOST_SHARE * usable_cores(), help="real cores to use")
    run.add_argument("--cpu", type=int, choices=cpus, default=cpus[-1], help="the CPU of a real one-core node")

    show = commands.add_parser("show", help="print the timeline of each run, even while it is running")
    show.set_defaults(command=_show)
    show.add_argument("group", type=_existing_group)
    show.add_argument("--jobs", action="store_true", help="list every job")

    comparison = argparse.ArgumentParser(add_help=False)
    comparison.add_argument("groups", type=_existing_group, nargs="+", help="the first one is the baseline")
    comparison.add_argument("--target-minutes", type=_positive, default=60.0, help="the baseline's time to the target")

    rate = commands.add_parser("rate", parents=[comparison], help="rate nets on the ladder, using one core")
    rate.set_defaults(command=_rate)
    rate.add_argument("--nets", type=int, default=6, help="rated nets per run")
    rate.add_argument("--games", type=_positive, default=128, help="games per net")

    report = commands.add_parser("report", parents=[comparison], help="compare rated groups")
    report.set_defaults(command=_report)
    report.add_argument("--out", type=Path, help="also write OUT.json and OUT.svg")
    return parser


def main() -> None:
    """Run the command."""
    if sys.platform != "linux":
        sys.exit("error: this benchmark needs Linux")
    options = _build_parser().parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: sys.exit("interrupted; run the same command to continue"))
    try:
        options.command(options)
    except RingriftError as error:
        sys.exit(f"error: {error}")


if __name__ == "__main__":
    main()
