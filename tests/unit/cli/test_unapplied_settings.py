"""A user learns which settings of a file a running node ignores."""

import json

from p2p.cli.unapplied_settings import warn_unapplied
from ringrift_core.config.loading import load_settings
from tests.unit.cli.harness import URL, write_file


def test_each_ignored_setting_is_named_once_with_its_remedy(tmp_path, capsys):
    values = {"seed": 3, "training.steps": 9, "node.cores": 1, "node.port": 7, "node.data_dir": "x", "notify.url": URL}
    loaded = load_settings(write_file(tmp_path / "node.yaml", json.dumps(values)), environment={})
    masked_url = loaded.settings.model_dump(mode="json")["notify"]["url"]

    warn_unapplied(loaded, {"node.port": 7, "notify.url": masked_url}, applied={"training.steps"})
    cluster, node, secrets = capsys.readouterr().err.splitlines()
    assert "running cluster: seed;" in cluster
    assert "running node: node.cores;" in node
    assert secrets.endswith("if you have edited notify.url")

    warn_unapplied(loaded, values | {"notify.url": None})
    (warning,) = capsys.readouterr().err.splitlines()
    assert "running node: notify.url;" in warning
