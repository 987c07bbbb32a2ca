"""deploy/release.sh, which a rollout runs on each machine."""

import json
import re
import subprocess
import sys

from tests.support.nodes.process_cluster import SETTINGS, ProcessCluster, is_converged
from tests.tidy import ROOT


def test_the_script_reads_nothing_but_the_response_of_the_node(tmp_path):
    """It merges standard error into the response."""
    function = re.search(r"(?ms)^ask\(\) \{.*?^\}", (ROOT / "deploy" / "release.sh").read_text())[0]
    nodes = ProcessCluster(tmp_path, "a", SETTINGS)
    try:
        nodes.start("a")
        nodes.until(is_converged)
        script = f"programs=$1 data=$2\n{function}\nask /cluster/voters"
        output = subprocess.check_output(["sh", "-c", script, "sh", sys.prefix, tmp_path / "a"], text=True)
    finally:
        nodes.end()
    assert json.loads(output)["leader_id"] == "a"
