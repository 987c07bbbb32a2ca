"""Which node is asked, and what is said when none answers or it refuses."""

import socket
from pathlib import Path

import pytest

from p2p.cli.target_node import NodeTarget, call_node, resolve_node_target
from p2p.client.node_http import NodeHttp
from p2p.transport.client.errors import MISSING_ROUTE, NodeUnreachable
from p2p.transport.client.unix_socket import SocketClient
from p2p.transport.socket_path import make_socket_path, socket_file_name, write_socket_record
from ringrift_core.config.environment import DEFAULT_URL, ConfigError
from ringrift_core.errors import RingriftError
from tests.support.nodes.fake_facade import Client, FakeFacade, build_server_parts, run_with_client
from tests.support.nodes.recorded_node import RecordedNode
from tests.unit.cli import harness

REFUSED = {"error": {"code": "forbidden", "message": "not yours", "details": ["ask the admin"]}}


def test_options_go_before_variables_and_those_before_this_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.chdir(tmp_path)
    variables = {"P2P_ORCHESTRATOR_URL": "http://b:1", "RINGRIFT_COORDINATOR_URL": "http://c:1"}
    assert resolve_node_target("https://a:1/", None, variables) == NodeTarget(
        NodeHttp("https://a:1", url_advice="use another --url")
    )
    assert resolve_node_target(None, tmp_path, variables) == NodeTarget(data_dir=tmp_path)
    for said, url in (
        ({**variables, "RINGRIFT_P2P_URL": "http://a:1"}, "http://a:1"),
        (variables, "http://b:1"),
        ({}, DEFAULT_URL),
    ):
        http = resolve_node_target(None, None, said).http
        assert http is not None
        assert http.url == url
    write_socket_record(tmp_path, Path("/nowhere") / socket_file_name(tmp_path))
    assert resolve_node_target(None, None, {}) == NodeTarget(data_dir=Path())


@pytest.mark.parametrize(
    "url",
    ["gpu-1:8770", "ftp://a", "http://", "http://me:secret@a", "http://a/?x=1", "http://a:0", "http://a:x", "a b"],
)
def test_what_is_no_url_is_refused(url: str):
    with pytest.raises(ConfigError, match="use a URL such as") as option:
        resolve_node_target(url, None, {})
    with pytest.raises(ConfigError, match="RINGRIFT_P2P_URL") as variable:
        resolve_node_target(None, None, {"RINGRIFT_P2P_URL": url})
    assert "secret" not in f"{option.value} {variable.value}"


def test_one_node_is_asked():
    with pytest.raises(ConfigError, match="either --url or --data-dir"):
        resolve_node_target("http://a:1", Path(), {})


def test_where_no_node_answers_it_is_said_what_to_do(tmp_path: Path):
    with pytest.raises(
        NodeUnreachable, match=r"Connection refused.*start one with `ringrift run-node`, or use another --url"
    ):
        call_node(resolve_node_target("http://127.0.0.1:1", None, {}), "/status")
    with pytest.raises(
        NodeUnreachable,
        match=(f"no node is running in {tmp_path}; check --data-dir, or start one: ringrift run-node --data-dir"),
    ):
        call_node(NodeTarget(data_dir=tmp_path), "/status")


def test_the_token_is_the_one_of_the_environment():
    with RecordedNode({"GET /jobs": {"jobs": []}}) as node:
        assert (
            call_node(resolve_node_target(node.url, None, {"RINGRIFT_ADMIN_TOKEN": "a-token"}), "/jobs")
            == b'{"jobs": []}'
        )
        assert node.requests[-1].headers["Authorization"] == "Bearer a-token"
    with pytest.raises(ConfigError, match="RINGRIFT_ADMIN_TOKEN is not a valid token"):
        resolve_node_target("http://a:1", None, {"RINGRIFT_ADMIN_TOKEN": "two words"})


def test_a_token_that_others_can_read_on_its_way_is_warned_about_once(capsys: pytest.CaptureFixture[str]):
    for url, lines in (("http://a:1", 1), ("https://a:1", 0), ("http://localhost:1", 0)):
        resolve_node_target(url, None, {"RINGRIFT_ADMIN_TOKEN": "a-token"})
        assert capsys.readouterr().err.count("unencrypted") == lines


def test_a_refusal_is_said_in_the_words_of_the_node():
    with (
        RecordedNode({"GET /a": (409, REFUSED)}) as node,
        pytest.raises(RingriftError, match="not yours; ask the admin"),
    ):
        call_node(resolve_node_target(node.url, None, {}), "/a")


def test_a_path_that_a_node_does_not_know_is_one_of_another_version():
    async def use(client: Client) -> None:
        said = await (await client.get("/nowhere")).json()
        assert said["error"]["details"] == MISSING_ROUTE

    run_with_client(build_server_parts(FakeFacade()), use)
    with RecordedNode() as node:
        with pytest.raises(RingriftError, match="has no route /d: it runs another version of RingRift"):
            call_node(resolve_node_target(node.url, None, {}), "/d?x=1")
        with pytest.raises(RingriftError, match="has no route /status/d: remove /status from its URL"):
            call_node(resolve_node_target(f"{node.url}/status", None, {}), "/d?x=1")


def test_a_hung_node_is_unreachable_for_scripts_but_not_stopped_for_commands(tmp_path, monkeypatch, request):
    client = SocketClient(tmp_path, timeout_s=0.01)
    monkeypatch.setattr(NodeTarget, "client", client)
    path = make_socket_path(tmp_path)
    path.unlink(missing_ok=True)  # the socket is outside tmp_path, whose name an earlier run may have had
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        request.addfinalizer(path.unlink)
        listener.listen()
        write_socket_record(tmp_path, path)
        with pytest.raises(NodeUnreachable, match="has not responded"):
            client.request("GET", "/status")
        with pytest.raises(RingriftError, match="has not responded") as raised:
            call_node(NodeTarget(data_dir=tmp_path), "/status")
    assert not isinstance(raised.value, NodeUnreachable)


def test_a_silent_node_counts_as_absent_only_if_it_is_remote(cli, node):
    node.responses["GET /status"] = NodeUnreachable("no response")
    assert cli(f"status --url {harness.URL}", 3).stderr == "error: no response\n"
    cli("status --data-dir .", 2)


def test_a_user_learns_which_of_two_url_variables_is_ignored(cli, monkeypatch):
    monkeypatch.setenv("RINGRIFT_P2P_URL", harness.URL)
    monkeypatch.setenv("P2P_ORCHESTRATOR_URL", f"{harness.URL}0")
    assert "P2P_ORCHESTRATOR_URL" in cli("status", 3).stderr
