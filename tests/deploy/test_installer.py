"""deploy/install-grafana-dashboard.sh, as users call it, against a Grafana that answers like the real one."""

import json
import os
import pty
import shutil
import socket
import subprocess
import termios
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from tests.deploy.fake_grafana import PASSWORD, TOKEN, VIEWER, FakeGrafana
from tests.support.nodes.recorded_node import RecordedNode
from tests.support.system.waiting import DEADLINE_S
from tests.tidy import ROOT

SCRIPT = ROOT / "deploy" / "install-grafana-dashboard.sh"
DASHBOARD = json.loads((ROOT / "deploy" / "grafana" / "unified-ai-loop-dashboard.json").read_text())
UID = "unified-ai-loop"


@pytest.fixture
def grafana() -> Iterator[FakeGrafana]:
    with FakeGrafana() as found:
        yield found


def install(*words: str, **variables: str) -> "subprocess.CompletedProcess[str]":
    environment = {"PATH": os.environ["PATH"], "GRAFANA_URL": "none", **variables}
    command = ["sh", str(SCRIPT), *words]
    return subprocess.run(
        command,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=DEADLINE_S,
        stdin=subprocess.DEVNULL,
    )


def test_the_dashboard_is_where_the_documents_say_and_repeating_changes_nothing(grafana: FakeGrafana):
    for _ in range(2):
        done = install(GRAFANA_URL=grafana.url, GRAFANA_TOKEN=TOKEN)
        assert (done.returncode, done.stderr) == (0, "")
        assert done.stdout == f"The dashboard is at {grafana.url}/d/{UID}\n"
    assert grafana.folders == {"ringrift": "RingRift"}
    assert grafana.dashboards[UID]["dashboard"] == DASHBOARD
    assert grafana.dashboards[UID]["folderUid"] == "ringrift"


def test_help_names_the_address_of_the_documents():
    assert "http://localhost:3000" in install("--help").stdout


def test_a_password_can_be_typed_and_is_not_shown(grafana: FakeGrafana):
    terminal, end = pty.openpty()
    command = ["sh", str(SCRIPT), "--url", grafana.url]
    with subprocess.Popen(command, stdin=end, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        prompt = f"Password of admin at {grafana.url}: "
        assert process.stdout.read(len(prompt)) == prompt
        os.write(terminal, f"{PASSWORD}\n".encode())
        assert "The dashboard is at" in process.communicate(timeout=DEADLINE_S)[0]
    assert termios.tcgetattr(end)[3] & termios.ECHO
    os.write(end, b"end")
    assert os.read(terminal, 1000) == b"end"
    os.close(end)
    os.close(terminal)


def test_an_update_leaves_the_dashboard_in_the_folder_to_which_people_moved_it(grafana: FakeGrafana):
    grafana.folders["ours"] = "Ours"
    grafana.dashboards[UID] = {"folderUid": "ours", "dashboard": {"title": "old"}}
    assert install("--url", f"{grafana.url}/", GRAFANA_TOKEN=TOKEN).returncode == 0
    assert grafana.dashboards[UID]["folderUid"] == "ours"
    assert grafana.dashboards[UID]["dashboard"] == DASHBOARD


def test_a_password_or_a_file_with_the_token_will_do(grafana: FakeGrafana, tmp_path: Path):
    assert install("--url", grafana.url, "--user", "admin", GRAFANA_PASSWORD=PASSWORD).returncode == 0
    (tmp_path / "token").write_text(f"{TOKEN}\n")
    assert install("--url", grafana.url, "--token-file", str(tmp_path / "token")).returncode == 0


def test_no_command_line_has_the_credentials(grafana: FakeGrafana, tmp_path: Path):
    for name in ("curl", "sed", "tr", "cat"):
        program = shutil.which(name)
        (tmp_path / name).write_text(f'#!/bin/sh\necho "$0 $*" >>"{tmp_path}/log"\nexec {program} "$@"\n')
        (tmp_path / name).chmod(0o755)
    path = f"{tmp_path}{os.pathsep}{os.environ['PATH']}"
    assert install("--url", grafana.url, PATH=path, GRAFANA_TOKEN=TOKEN).returncode == 0
    assert install("--url", grafana.url, PATH=path, GRAFANA_PASSWORD=PASSWORD).returncode == 0
    log = (tmp_path / "log").read_text()
    assert log.count("/curl ") == 7  # health, dashboard, folder, saving; no folder at the second time
    assert "glsa" not in log
    assert "word" not in log


def test_only_a_grafana_gets_the_credentials(grafana: FakeGrafana):
    with RecordedNode() as proxy:  # it could read them
        assert install("--url", grafana.url, GRAFANA_TOKEN=TOKEN, http_proxy=proxy.url).returncode == 0
        assert proxy.requests == []
    with RecordedNode({"GET /api/health": {"status": "ok"}}) as other:
        done = install("--url", other.url, GRAFANA_TOKEN=TOKEN)
        assert (done.returncode, "is not Grafana" in done.stderr) == (1, True)
        assert [it.headers.get("Authorization") for it in other.requests] == [None]
    with RecordedNode({"GET /api/health": (302, {})}) as other:
        done = install("--url", other.url, GRAFANA_TOKEN=TOKEN)
        assert (done.returncode, "redirects to another address" in done.stderr) == (1, True)
        assert len(other.requests) == 1


def test_errors_say_what_to_do(grafana: FakeGrafana, tmp_path: Path):
    for code, text, words, variables in (
        (1, "Create one under Administration", ("--url", grafana.url), {"GRAFANA_TOKEN": "wrong"}),
        (1, "does not accept the password of eve", ("--url", grafana.url, "--user", "eve"), {"GRAFANA_PASSWORD": "x"}),
        (1, "Give it the role Editor", ("--url", grafana.url), {"GRAFANA_TOKEN": VIEWER}),
        (2, "set GRAFANA_TOKEN", ("--url", grafana.url), {}),
        (2, "http:// or https://", ("--url", "localhost:3000"), {"GRAFANA_TOKEN": TOKEN}),
        (2, "--url needs a value", ("--url",), {}),
        (2, "unknown option --token", ("--token", "x"), {}),
        (1, "is Grafana installed", ("--provisioning", str(tmp_path / "none")), {}),
    ):
        done = install(*words, **variables)
        assert (done.returncode, text in done.stderr) == (code, True), (words, done)
    assert grafana.dashboards == {}


def test_an_address_where_nobody_answers_is_named():
    with closing(socket.socket()) as taken:  # bound, so that nobody else gets the port, and it does not listen
        taken.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{taken.getsockname()[1]}"
        done = install("--url", url, GRAFANA_TOKEN=TOKEN)
    assert (done.returncode, f"Grafana is not responding at {url}" in done.stderr) == (1, True), done


def test_a_missing_curl_is_named(tmp_path: Path):
    for name in ("dirname", "sh"):
        (tmp_path / name).symlink_to(shutil.which(name) or "")
    done = install(PATH=str(tmp_path), GRAFANA_TOKEN=TOKEN)
    assert (done.returncode, "curl is missing" in done.stderr) == (1, True), done


def test_a_provisioning_folder_gets_the_dashboard_and_where_it_is(tmp_path: Path):
    for _ in range(2):
        done = install("--provisioning", str(tmp_path))
        assert done.returncode == 0, done.stderr
    (provider,) = yaml.safe_load((tmp_path / "ringrift.yaml").read_text())["providers"]
    assert (provider["folder"], provider["type"]) == ("RingRift", "file")
    (found,) = Path(provider["options"]["path"]).iterdir()
    assert json.loads(found.read_text()) == DASHBOARD
