"""How strong a run is after so much computing: the yardstick for everything that should make nets learn faster.

    python -m benchmarks.learn FOLDER --game hex8_2p --seed 1 --core-minutes 120 --set selfplay.sims=32
    python -m benchmarks.learn FOLDER --against OTHER_FOLDER

The first form runs `ringrift loop` in FOLDER until it has used so much CPU time, and then lets the nets that were
current on the way play against fixed opponents: heuristic:64, the run's first champion, expert-v1, and nets given
with `--anchor`. Every player has 64 simulations. The second form lets the nets of two runs
play against each other, each against the one that is as old in core-minutes; two settings are compared over several
pairs of runs with equal seeds.

In long runs each champion also plays against the one that reigned REIGNS before it.

`@benchmarks/alphazero.txt` among the arguments stands for the usual settings of AlphaZero, to compare ours with: no
games by the heuristic, 300 simulations for each decision as in OpenSpiel, 30 sampled decisions, no random openings,
the winner as the only value target, and no other targets than policy and value. The learning rate suits its short
trainings. The search stays a Gumbel search, which is as strong with so many simulations.

A run that is interrupted goes on with the same command. Matches are not counted, and are played once. `curve.json` in
FOLDER holds the result.
"""

import argparse
import json
import math
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from threading import Lock
from time import sleep

import psutil

from managers.machine.node_folder import NodeFolder
from p2p.transport.client.errors import NodeNotRunningError
from p2p.transport.client.unix_socket import fetch_blocking
from p2p.transport.server.error_responses import RequestError
from ringrift_core.commands.bench.engine import cpu_name
from ringrift_core.errors import RingriftError
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.nn.formats.checkpoint_metadata import parse_zip_comment
from ringrift_core.players.names import EXPERT_V1, expert_net_path
from ringrift_core.registry.model_files import ModelFiles, file_sha256

RINGRIFT = str(Path(sys.executable).with_name("ringrift"))
SIMS = 64
LOOK_S = 5.0
HEURISTIC = f"heuristic:{SIMS}:search=1"
FIRST = "first champion"
WRITING = Lock()  # guards the file of matches, since several are played at once
REIGNS = 3  # each champion is compared with the one this many promotions earlier
SEED = 7  # of openings and players, the same in all matches


@dataclass(frozen=True, slots=True)
class NetTimelineEntry:
    """Which nets a run had from a moment on."""

    core_minutes: float
    current: str | None  # SHA-256
    champion: str | None
    games: int


@dataclass(frozen=True, slots=True)
class LearningRun:
    """A run in its folder."""

    folder: Path

    @property
    def data(self) -> Path:
        """The data folder of its node."""
        return self.folder / "data"

    @property
    def start(self) -> dict[str, object]:
        """The game, seed and settings with which the run was started."""
        start: dict[str, object] = json.loads((self.folder / "run.json").read_text())
        return start

    @property
    def settings(self) -> dict[str, str]:
        """The settings of its loop by path."""
        texts = self.start["settings"]
        assert isinstance(texts, list)
        return dict(text.split("=", 1) for text in texts)

    @property
    def moments(self) -> list[NetTimelineEntry]:
        """All moments at which its nets changed, in order."""
        path = self.folder / "moments.jsonl"
        return [NetTimelineEntry(**json.loads(line)) for line in path.read_text().splitlines()] if path.exists() else []

    @property
    def spent(self) -> float:
        """The core-minutes that it has used so far."""
        path = self.folder / "spent"
        return float(path.read_text()) if path.exists() else 0.0

    def net(self, sha256: str) -> str:
        """The file of a net."""
        return str(ModelFiles(NodeFolder(self.data.absolute()).models).blob_path(sha256))

    def judged(self, sha256: str | None = None) -> int:
        """How many positions nets had judged in the selfplay that a net, by default the latest, has learned from."""
        net = sha256 or net_at(self.moments, math.inf)
        head = parse_zip_comment(Path(self.net(net)).read_bytes()) if net else None
        return head["data"].get("evaluations", 0) if head else 0


def moments_of_curve(run: LearningRun, core_minutes: float, every: float) -> list[float]:
    """The core-minutes at which matches show the strength of a run: equally far apart, and its end if it came early."""
    early = [run.spent] if run.spent < core_minutes else []
    return [every * number for number in range(1, int(min(core_minutes, run.spent) / every) + 1)] + early


def net_at(moments: Sequence[NetTimelineEntry], core_minutes: float) -> str | None:
    """The net that was current after so many core-minutes."""
    earlier = [moment for moment in moments if moment.core_minutes <= core_minutes]
    return earlier[-1].current if earlier else None


def champions(moments: Sequence[NetTimelineEntry]) -> Iterator[NetTimelineEntry]:
    """The moments at which another net became champion."""
    champion = None
    for moment in moments:
        if moment.champion != champion:
            champion = moment.champion
            yield moment


# ---- learning ----


def used_s(process: psutil.Process) -> float:
    """CPU seconds of a process and all its descendants, also of those that have ended."""
    total = 0.0
    for each in (process, *process.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            total += sum(each.cpu_times()[:4])  # user, system, and both of the children that it has waited for
    return total


def learn(run: LearningRun, core_minutes: float, positions: float) -> None:
    """Run the loop until the run has used `core_minutes` in total, or its nets have evaluated `positions`."""
    start = run.start
    before = run.spent
    if before >= core_minutes or run.judged() >= positions:
        return
    place = ["--game", str(start["game"]), "--data-dir", str(run.data)]
    if start.get("begin") and not run.data.exists():
        words = [RINGRIFT, "promote", "--force", "--model", str(start["begin"]), *place]
        subprocess.run(words, check=True)  # noqa: S603 - our own
    words = ["loop", "--plain", "--seed", str(start["seed"]), *place]
    words += [word for path, value in run.settings.items() for word in ("--set", f"{path}={value}")]
    with (run.folder / "loop.log").open("a") as log:
        loop = subprocess.Popen([RINGRIFT, *words], stdout=log, stderr=log)  # noqa: S603 - our own
    try:
        process = psutil.Process(loop.pid)
        spent = before
        while spent < core_minutes and run.judged() < positions:
            sleep(LOOK_S)
            if loop.poll() is not None:
                sys.exit(f"the loop has ended with exit code {loop.returncode}: see {run.folder / 'loop.log'}")
            spent = max(spent, before + used_s(process) / 60)
            note(run, spent)
    finally:
        with suppress(ProcessLookupError):
            loop.send_signal(signal.SIGTERM)
        loop.wait()


def fork_run(source: LearningRun, folder: Path, settings: Sequence[str]) -> None:
    """Copy a stopped run, which then continues with further settings."""
    partial = folder.with_name(f"{folder.name}.partial")
    shutil.rmtree(partial, ignore_errors=True)
    shutil.copytree(source.folder, partial, symlinks=True)
    inherited = [f"{path}={value}" for path, value in source.settings.items()]
    start = {**source.start, "settings": [*inherited, *settings], "forked_at": source.spent}
    (partial / "run.json").write_text(json.dumps(start))
    partial.rename(folder)


def note(run: LearningRun, spent: float) -> None:
    """Write down how much a run has used, and its nets if they have changed."""
    (run.folder / "spent").write_text(f"{spent:.3f}")
    with suppress(NodeNotRunningError, RequestError, RingriftError):  # the node is still starting
        game = json.loads(fetch_blocking(run.data, "GET", "/status"))["games"][0]
        champion = game["champion"] and game["champion"]["sha256"]
        now = NetTimelineEntry(round(spent, 2), game["current"], champion, game["games"])
        latest = next(reversed(run.moments), None)
        if latest is None or (latest.current, latest.champion) != (now.current, now.champion):
            with (run.folder / "moments.jsonl").open("a") as file:
                file.write(json.dumps(asdict(now)) + "\n")


# ---- matches ----


def played(run: LearningRun, one: str, other: str, games: int) -> dict[str, float]:
    """The share of games that one player wins against another, with 95 % bounds; played once per run."""
    path = run.folder / "matches.json"
    name = f"{one} {other} {games}"
    matches = json.loads(path.read_text()) if path.exists() else {}
    if name not in matches:
        game = str(run.start["game"])
        words = ["match", f"{one},{other}", "--game", game, "--games", str(games), "--seed", str(SEED)]
        words += ["--processes", "1"]  # several matches run side by side
        environment = {**os.environ, "OMP_NUM_THREADS": "1"}
        process = subprocess.run(  # noqa: S603 - our own
            [RINGRIFT, *words, "--json"], stdout=subprocess.PIPE, text=True, check=True, env=environment
        )
        player = json.loads(process.stdout)["players"][0]
        with WRITING:
            matches = json.loads(path.read_text()) if path.exists() else {}
            matches[name] = {key: player[key] for key in ("share", "low", "high")}
            path.write_text(json.dumps(matches, indent=1))
    result: dict[str, float] = matches[name]
    return result


def opponents(run: LearningRun, anchors: Sequence[Path], core_minutes: float) -> Iterator[tuple[str, str]]:
    """Name and player of each opponent after so many core-minutes."""
    yield HEURISTIC, HEURISTIC
    first = next(champions(run.moments), None)
    net = net_at(run.moments, core_minutes)
    if first is not None and first.core_minutes <= core_minutes and first.champion != net:
        yield FIRST, f"{run.net(first.champion or '')}:{SIMS}"
    game = str(run.start["game"])
    if file_sha256(expert_net_path(ConfigKey.parse(game), EXPERT_V1)) != net:
        yield EXPERT_V1, f"{EXPERT_V1}:{SIMS}"
    for path in anchors:
        yield path.name, f"{path.absolute()}:{SIMS}"


def curve(run: LearningRun, marks: Sequence[float], anchors: Sequence[Path], games: int) -> list[dict[str, object]]:
    """The strength of the nets that were current after so many core-minutes."""
    rows: list[dict[str, object]] = []
    for mark in marks:
        if (net := net_at(run.moments, mark)) is None:
            continue
        shares = {
            name: played(run, f"{run.net(net)}:{SIMS}", player, games) for name, player in opponents(run, anchors, mark)
        }
        rows.append({"core_minutes": mark, "net": net, "judged": run.judged(net), "shares": shares})
    return rows


def reigns(run: LearningRun, games: int) -> list[dict[str, object]]:
    """How each champion does against the one that reigned REIGNS before it."""
    nets = list(champions(run.moments))

    def row(older: NetTimelineEntry, younger: NetTimelineEntry) -> dict[str, object]:
        one, other = (f"{run.net(moment.champion or '')}:{SIMS}" for moment in (younger, older))
        shares = {f"the champion of minute {older.core_minutes:g}": played(run, one, other, games)}
        judged = run.judged(younger.champion)
        return {"core_minutes": younger.core_minutes, "net": younger.champion, "judged": judged, "shares": shares}

    with ThreadPoolExecutor(os.cpu_count()) as pool:
        return list(pool.map(row, nets, nets[REIGNS:]))


def compared(one: LearningRun, other: LearningRun, marks: Sequence[float], games: int) -> list[dict[str, object]]:
    """How the nets of a run do against those of another run that are as old in core-minutes."""
    rows: list[dict[str, object]] = []
    for mark in marks:
        net = net_at(one.moments, mark)
        other_net = net_at(other.moments, mark)
        if net is not None and other_net is not None:
            share = played(one, f"{one.net(net)}:{SIMS}", f"{other.net(other_net)}:{SIMS}", games)
            shares = {other.folder.name: share}
            rows.append({"core_minutes": mark, "net": net, "judged": one.judged(net), "shares": shares})
    return rows


def table(rows: Sequence[dict[str, object]]) -> Iterator[str]:
    """A line for each moment."""
    for row in rows:
        shares = row["shares"]
        assert isinstance(shares, dict)
        text = ", ".join(
            f"{result['share']:.0%} ({result['low']:.0%} .. {result['high']:.0%}) against {name}"
            for name, result in shares.items()
        )
        yield f"{row['core_minutes']:6g} core-minutes, {row['judged']:,} positions: {text}"


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter, fromfile_prefix_chars="@"
    )
    parser.add_argument("folder", type=Path)
    parser.add_argument("--game", default="hex8_2p")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument(
        "--set", action="append", default=[], dest="settings", help="a setting of the loop (repeatable)"
    )
    parser.add_argument("--begin", type=Path, help="a net for this game that the run begins with; default: none")
    parser.add_argument("--fork", type=Path, help="a stopped run that this one continues, with further settings")
    parser.add_argument("--core-minutes", type=float, default=120.0)
    parser.add_argument("--positions", type=float, default=math.inf, help="end once nets have judged so many")
    parser.add_argument("--every", type=float, default=30.0, help="core-minutes between two points of the curve")
    parser.add_argument("--games", type=int, default=200, help="per match")
    parser.add_argument("--anchor", type=Path, action="append", default=[], help="a net that all play against")
    parser.add_argument("--against", type=Path, help="the folder of another run")
    options = parser.parse_args()
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: sys.exit("interrupted; the same command goes on"))

    run = LearningRun(options.folder)
    if options.against is not None:
        marks = moments_of_curve(run, options.core_minutes, options.every)
        print("\n".join(table(compared(run, LearningRun(options.against), marks, options.games))))
        return
    if options.fork is not None and not run.folder.exists():
        fork_run(LearningRun(options.fork), run.folder, options.settings)
    options.folder.mkdir(parents=True, exist_ok=True)
    if not (run.folder / "run.json").exists():
        start = {"game": options.game, "seed": options.seed, "settings": options.settings}
        if options.begin is not None:
            start["begin"] = str(options.begin.absolute())
        (run.folder / "run.json").write_text(json.dumps(start))

    learn(run, options.core_minutes, options.positions)
    marks = moments_of_curve(run, options.core_minutes, options.every)
    anchors = options.anchor
    with ThreadPoolExecutor(os.cpu_count()) as pool:  # each mark is a list of matches of one thread
        rows = [
            row for points in pool.map(lambda mark: curve(run, [mark], anchors, options.games), marks) for row in points
        ]
    elders = reigns(run, options.games)

    report = {
        **run.start,
        "cpu": cpu_name(),
        "core_minutes": run.spent,
        "champions": [asdict(moment) for moment in champions(run.moments)],
        "games_per_match": options.games,
    }
    (run.folder / "curve.json").write_text(json.dumps({**report, "curve": rows, "reigns": elders}, indent=1) + "\n")
    promotion_times = ", ".join(f"{moment.core_minutes:g}" for moment in champions(run.moments))
    print(f"champions after {promotion_times or 'no'} core-minutes")
    print("\n".join(table([*rows, *elders])))


if __name__ == "__main__":
    main()
