"""The file of alert rules, checked and tried by promtool; alerts about rollbacks have tests in tests/unit/registry."""

import shutil
import subprocess
from pathlib import Path

import pytest
import yaml

from ringrift_core.registry.rollback_alerts import create_rollback_alert_rules
from tests.support.system.prometheus_programs import require_program
from tests.support.system.waiting import DEADLINE_S
from tests.tidy import ROOT

ALERTS = ROOT / "deploy" / "grafana" / "ringrift-alerts.yaml"


def promtool(folder: Path, *words: str) -> "subprocess.CompletedProcess[str]":
    command = [require_program("promtool"), *words]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=DEADLINE_S)


def trial(folder: Path, rules: str) -> "subprocess.CompletedProcess[str]":
    (folder / ALERTS.name).write_text(rules)
    shutil.copy(Path(__file__).with_name("alerts_test.yml"), folder)
    return promtool(folder, "test", "rules", "alerts_test.yml")


def test_the_file_has_the_rules_that_the_package_writes():
    theirs = create_rollback_alert_rules().removeprefix("groups:\n")
    assert ALERTS.read_text().endswith(theirs), "put what create_rollback_alert_rules() writes at the end of the file"


def test_each_alert_says_what_happened_what_it_means_and_what_to_do():
    rules = [rule for group in yaml.safe_load(ALERTS.read_text())["groups"] for rule in group["rules"]]
    for rule in rules:
        assert set(rule["annotations"]) == {"summary", "description", "action"}, rule["alert"]
        assert rule["labels"]["severity"] in {"warning", "critical"}
    assert len({rule["alert"] for rule in rules}) == len(rules) == 13


def test_prometheus_accepts_the_rules():
    done = promtool(ALERTS.parent, "check", "rules", ALERTS.name)
    assert (done.returncode, "13 rules found" in done.stdout) == (0, True), done.stdout + done.stderr


def test_each_alert_fires_when_it_should_and_only_then(tmp_path: Path):
    done = trial(tmp_path, ALERTS.read_text())
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize(
    ("good", "bad"),
    [
        ("max by (job) (ringrift_uptime_seconds) > 21600", "max by (job) (ringrift_uptime_seconds) > 0"),
        ("max by (job) (ringrift_majority)", "min by (job) (ringrift_majority)"),
        ("avg by (job, host) (ringrift_node_silent)", "max by (job, host) (ringrift_node_silent)"),
        ("up and on (job, instance) last_over_time(ringrift_uptime_seconds[1d])", "up"),
        ("< 0.1", "<= 0.1"),
    ],
)
def test_the_trial_notices_rules_that_are_wrong(tmp_path: Path, good: str, bad: str):
    rules = ALERTS.read_text()
    assert good in rules
    assert trial(tmp_path, rules.replace(good, bad)).returncode != 0


@pytest.mark.parametrize(("ci", "outcome"), [("true", pytest.fail.Exception), ("", pytest.skip.Exception)])
def test_a_missing_program_fails_in_ci_and_is_named_elsewhere(
    monkeypatch: pytest.MonkeyPatch, ci: str, outcome: type[BaseException]
):
    monkeypatch.setenv("CI", ci)
    with pytest.raises(outcome, match="no-such-program is not here"):
        require_program("no-such-program")
