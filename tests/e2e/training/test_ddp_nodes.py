"""Two real nodes in separate network namespaces train one net through torch.distributed."""

from ringrift_core.jobs.diloco_coordinator import TIMED_STEPS
from ringrift_core.jobs.spec import read_spec
from ringrift_core.training.run_files.run_folder import read_saved_step
from tests.e2e.programs.held_training import HELD, Hold
from tests.soak.ddp_nodes import SMALL, await_success, join_helper, trusted_cluster
from tests.soak.servers import require_hosts
from tests.support.builders.training_shards import give_games
from tests.support.system.ddp_checks import compare_with_one_process, record_steps
from tests.support.system.waiting import wait_until

NODE = (*HELD, "p2p")
GAMES = 64
SETTINGS = (*SMALL, "training.bootstrap_steps=40", "selfplay.bootstrap_sims=0", f"selfplay.bootstrap_games={GAMES}")


def test_two_nodes_make_the_steps_of_one_process_and_the_run_outlives_its_helper(tmp_path, monkeypatch):
    require_hosts()
    hold = Hold(tmp_path, monkeypatch, TIMED_STEPS)
    give_games(tmp_path / "a", GAMES)
    with trusted_cluster(tmp_path, SETTINGS, "ab", NODE) as cluster:
        run = join_helper(cluster)
        hold.move_to(2 * TIMED_STEPS)
        wait_until(lambda: read_saved_step(run) == hold.step - 1)
        later = record_steps(run, tmp_path / "copy", hold.advance)
        cluster.kill("b")
        hold.release()
        await_success(cluster, run, "a")
    assert "machines 1" in (tmp_path / f"a/logs/jobs/{run.parent.name}.log").read_text(), "it has continued alone"
    assert not [*tmp_path.glob("b/data/jobs/helper-*/run/train.jsonl")], "only rank 0 writes results"
    compare_with_one_process(read_spec(run.parent / "spec.json"), tmp_path / "copy", later)
