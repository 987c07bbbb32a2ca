"""`ringrift report`: which files it replaces, how large it gets, and what it says of a folder at rest."""

import asyncio
import json
from collections.abc import Callable
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

import pytest

from managers.machine.node_folder import NodeFolder
from managers.rental.ledger import Ledger
from managers.rental.ledger_storage import write_ledger
from p2p.cli.node_commands import status as status_command
from p2p.cli.report import command
from p2p.cli.report.capture import ResponseRecorder, capture_dashboard_responses
from p2p.cli.report.command import report, validate_output_file
from p2p.cli.report.packer import build_report_page
from p2p.node.data_folder import open_stopped_node_state
from p2p.transport.client.errors import NodeUnreachable
from ringrift_core.config.node_section import NodeSettings
from ringrift_core.config.schema import Settings
from ringrift_core.errors import RingriftError
from tests.browser.fake_cluster import FakeCluster
from tests.support.builders.statuses import PLAIN


def prepared(cluster: FakeCluster) -> Callable[[str], bytes]:
    def ask(path: str) -> bytes:
        parts = urlsplit(path)
        found = cluster.answer(parts.path, dict(parse_qsl(parts.query)))
        if found is None:
            raise RingriftError("there is none")
        return found.model_dump_json(by_alias=True).encode()

    return ask


def test_only_a_report_is_replaced_unless_it_is_forced(tmp_path: Path):
    file = tmp_path / "run.html"
    validate_output_file(file, force=False)
    file.write_bytes(build_report_page(1.0, {}))
    validate_output_file(file, force=False)
    file.write_text("<!doctype html> my thesis")
    with pytest.raises(RingriftError, match="is not a report; use --force to overwrite it"):
        validate_output_file(file, force=False)
    validate_output_file(file, force=True)


@pytest.mark.parametrize(
    ("name", "message"),
    [("run", "name it run.html"), ("no/run.html", "folder does not exist"), (".html/a.html", "folder")],
)
def test_a_file_that_cannot_be_is_refused_before_a_node_is_asked(tmp_path: Path, name: str, message: str):
    with pytest.raises(RingriftError, match=message):
        report(tmp_path / name, "http://127.0.0.1:1")


def test_a_large_cluster_keeps_its_views_and_leaves_out_the_rest():
    cluster = FakeCluster(machines=200, now=1e9)
    views = {"advice", "models", "jobs", "nodes", "events"}
    large = ResponseRecorder(prepared(cluster), 10**9)
    capture_dashboard_responses(large, cluster.on_status("", {}))
    room_bytes = sum(len(route) + len(large.responses[route]) for route in views) + 2000
    small = ResponseRecorder(prepared(cluster), room_bytes)
    capture_dashboard_responses(small, cluster.on_status("", {}))
    assert views <= small.responses.keys() < large.responses.keys()
    assert (large.left_out, small.left_out > 0) == (0, True)
    assert sum(len(route) + len(content) for route, content in small.responses.items()) <= room_bytes


def test_the_room_is_that_in_the_page():
    recorder = ResponseRecorder(lambda _: b"", 100)
    assert recorder.store_if_fits("a", b'"%s"' % (b"<" * 10))
    assert not recorder.store_if_fits("b", b'"%s"' % (b"<" * 10))
    assert len(build_report_page(1.0, recorder.responses)) - len(build_report_page(1.0, {})) <= 100


def test_slow_nodes_are_not_asked_for_ever():
    recorder = ResponseRecorder(lambda _: b"{}", 1000, iter((0.0, 100.0, 200.0)).__next__)
    assert recorder.fetch_and_store(NodeSettings, "a") is None
    assert (recorder.responses, recorder.left_out) == ({}, 1)


def test_no_text_can_end_the_element_in_which_it_stands():
    text = "</script><script>alert(1)</script><!--"
    page = build_report_page(1.0, {"jobs": json.dumps({"a": text}).encode()}).decode()
    assert text not in page
    record = page.split('id="record">')[1].split("</script>")[0]
    assert json.loads(record) == {"at": 1.0, "answers": {"jobs": {"a": text}}}


def test_nothing_is_written_if_the_node_ends_meanwhile(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    ask = prepared(FakeCluster(machines=1, now=1e9))

    def answer(_node: object, path: str) -> bytes:
        if path.startswith("/models?"):
            raise NodeUnreachable("it has ended")
        return ask(path)

    monkeypatch.setattr(command, "call_node", answer)
    with pytest.raises(NodeUnreachable):
        report(tmp_path / "run.html", "http://127.0.0.1:1")
    assert list(tmp_path.iterdir()) == []


def test_a_folder_at_rest_is_shown_and_what_is_missing_is_said(tmp_path: Path, capsys: pytest.CaptureFixture[str]):
    data = tmp_path / "data"

    async def begin() -> None:
        async with open_stopped_node_state(Settings(node=NodeSettings(data_dir=data))):
            pass

    asyncio.run(begin())
    write_ledger(NodeFolder(data).rental, Ledger(cluster="0123abcd", node="a", past_dollars=12.5))
    file = tmp_path / "run.html"
    report(file, data_dir=data)
    assert "has no machines, events or logs" in capsys.readouterr().err
    record = json.loads(file.read_text().split('id="record">')[1].split("</script>")[0])
    assert record["answers"]["status"]["running"] is False
    assert record["answers"].keys() >= {"advice", "models", "jobs"}
    assert "error" in record["answers"]["nodes"]
    assert record["answers"]["summary"]["cost"]["dollars"] == record["answers"]["costs"]["dollars"] == 12.5

    status_command.status(data_dir=data, only_summary=True)
    assert "$12.50 spent." in capsys.readouterr().out


def test_a_report_says_its_size_its_summary_and_what_did_not_fit(cli, node, stub, monkeypatch):
    stub("p2p.cli.report.packer.build_report_page", bytes(200_000))
    monkeypatch.setattr(command, "BYTES_MAX", 250_000)
    node.responses["GET /status"] = PLAIN
    node.responses["GET /summary"] = FakeCluster(machines=1, now=1e9).on_summary("", {})
    node.responses["GET /models"] = {"models": [], "padding": "x" * 60_000}
    output = cli("report run.html").stdout
    assert output.startswith("run.html: 0.2 MB, data from gpu-1 at 2025-12-20 04:38 UTC\nleft out: 1 ")
    assert "Next step" in output


def test_a_bad_period_or_a_folder_is_refused_even_with_force(cli):
    cli("report run.html --period soon", 2)
    Path("run.html").mkdir()
    assert "is a folder" in cli("report run.html --force", 2).stderr


def test_the_page_refers_to_no_other_file():
    page = build_report_page(1.0, {}).decode()
    assert '"dashboard/' not in page
    assert "modulepreload" not in page
    imports = json.loads(page.split('type="importmap">')[1].split("</script>")[0])["imports"]
    assert {url.partition(";")[0] for url in imports.values()} == {"data:text/javascript"}
