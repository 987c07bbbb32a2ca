"""Two real nodes in separate network namespaces train one net through torch.distributed."""

import pytest

from ringrift_core.jobs.spec import read_spec
from tests.soak.ddp_nodes import SMALL, await_success, join_helper, trusted_cluster
from tests.soak.servers import require_hosts
from tests.support.system.ddp_checks import compare_with_one_process, record_steps


@pytest.mark.timeout(900)  # on a busy machine
def test_two_nodes_make_the_steps_of_one_process_and_the_run_outlives_its_helper(tmp_path):
    require_hosts()
    with trusted_cluster(tmp_path, SMALL, "ab") as cluster:
        run = join_helper(cluster)
        later = record_steps(run, tmp_path / "copy")
        cluster.kill("b")
        await_success(cluster, run, "a")
    assert not [*tmp_path.glob("b/data/jobs/helper-*/run/train.jsonl")], "only rank 0 writes results"
    compare_with_one_process(read_spec(run.parent / "spec.json"), tmp_path / "copy", later)
