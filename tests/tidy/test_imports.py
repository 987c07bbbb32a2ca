"""What starts quickly loads little: a node answers before it computes, a command line before it asks."""

import subprocess
import sys

import pytest

from ringrift_core.game.rules.jit import is_kernel_linking_enabled

HEAVY = ("torch", "numba", "scipy")
SERVER = (*HEAVY, "numpy", "aiohttp", "cryptography", "managers.state.cluster_state", "p2p.node", "p2p.exchange")


def loaded(module: str, names: tuple[str, ...]) -> set[str]:
    """Those of the names that a fresh process has loaded after importing the module."""
    code = f"import {module}, sys; print(*({set(names)!r} & set(sys.modules)))"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    return set(done.stdout.split())


def test_the_control_process_loads_no_library_that_computes():
    assert loaded("p2p.node.running", HEAVY) == set()


def test_the_command_lines_load_no_library_before_they_know_what_is_asked():
    names = (*HEAVY, "numpy", "aiohttp", "asyncio", "pydantic", "rich.table")
    assert loaded("p2p.cli.main", names) == set()
    assert loaded("p2p.cli.node", names) == set()


def test_the_client_its_records_and_their_views_load_none_of_the_server():
    modules = (
        "ringrift.cluster", "p2p.client.node_http", "p2p.api.schemas.responses",
        "p2p.cli.views.status", "p2p.cli.views.settings", "p2p.cli.views.cluster_tables", "p2p.cli.views.job_detail",
        "p2p.cli.views.events",
    )  # fmt: skip
    assert loaded(", ".join(modules), SERVER) == set()


def test_a_gauntlet_does_not_load_all_of_scipys_statistics():
    modules = (
        "ringrift_core.jobs.gauntlet, ringrift_core.evaluation.ratings.goodness_of_fit, "
        "ringrift_core.evaluation.matches.significance"
    )
    assert loaded(modules, ("scipy.stats",)) == set()


@pytest.mark.skipif(not is_kernel_linking_enabled(), reason="other versions of numba load kernels the usual way")
def test_cached_kernels_run_without_the_registries_of_the_compiler():
    code = (
        "import sys; from ringrift_core.game import GameBatch; from ringrift_core.game.config_key import CONFIG_KEYS\n"
        "GameBatch.start(CONFIG_KEYS[0], 2).legal(); sys.exit('numba.np.arraymath' in sys.modules)"
    )
    exit_codes = (subprocess.run([sys.executable, "-c", code], check=False).returncode for _ in range(2))
    assert 0 in exit_codes  # the first process may have to compile


def test_the_check_can_fail():
    assert loaded("ringrift_core.game.rules.jit", HEAVY) >= {"numba"}


def test_the_python_api_loads_libraries_on_first_use():
    assert loaded("ringrift", (*HEAVY, "numpy", "pydantic")) == set()
    assert loaded("ringrift.dataset, ringrift.players, ringrift.pettingzoo", ("torch", "aiohttp")) == set()
