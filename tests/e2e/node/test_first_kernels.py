"""`ringrift warmup --first` compiles what games before the first net need, and the games need no more."""

import subprocess
import sys
from pathlib import Path

from ringrift_core.game.rules import jit
from ringrift_core.kernel_cache import FIRST_GAMES, REPLAY

GAMES = """
import sys
from pathlib import Path
from ringrift_core import kernel_cache
from ringrift_core.game.rules import jit
from ringrift_core.jobs.selfplay import run_selfplay
from ringrift_core.jobs.spec import SelfplaySpec

spec = SelfplaySpec(game="hex8_2p", model="heuristic", sims=2, games=2, out=Path(sys.argv[1]), seed=1)
run_selfplay(spec, lambda report: None, lambda: False)
print(*(name for name, entry in jit.ENTRIES.items() if entry.compiled.signatures))

from ringrift_core.play.game_filter import GamesQuery
from ringrift_core.play.game_archive import GameFolders, GameArchive

folder = Path(sys.argv[1]).parent
folders = GameFolders("here", folder / "games", folder / "results", folder, folder / "fetched")
archive = GameArchive(folders, lambda: 0.0)
assert archive.get_recording(archive.list_games(GamesQuery()).games[0].id).plies
print(*(name for name, entry in jit.ENTRIES.items() if entry.compiled.signatures))
"""


def test_games_of_the_heuristic_use_the_kernels_that_are_compiled_first(tmp_path: Path):
    folder = str(tmp_path / "hex8_2p")
    done = subprocess.run(
        [sys.executable, "-P", "-c", GAMES, folder], capture_output=True, text=True, check=True, timeout=280
    )
    first = [name for group in FIRST_GAMES for name in group]
    for_games, with_replay = done.stdout.splitlines()
    assert sorted(for_games.split()) == sorted(first if jit.COMPILED else [])
    assert set(with_replay.split()) <= {*first, *REPLAY[0], *REPLAY[1]}, "a replay needs only what is compiled next"
