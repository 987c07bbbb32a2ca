"""A command line and a node without sockets or waiting, so that a command takes a few milliseconds."""

import io
from functools import cache, partial
from urllib.parse import urlsplit

import typer
from pydantic_core import to_json
from rich.console import Console

from managers.report.learning.records import ModelRow
from managers.report.status_records import JobStatusRow
from p2p.cli.exit_codes import run_and_exit
from p2p.cli.main import app
from p2p.transport.client.errors import NodeNotRunningError, NodeRefusal
from tests.support.builders.cluster_state import GAME
from tests.support.system.cli_runner import run_cli

URL = "http://127.0.0.1:1"  # only named: FakeNode takes every request
DOWN = NodeNotRunningError("no node is running")
REQUESTS_MAX = 500  # ends a command that would poll forever


class FakeNode:
    """Responds by "METHOD /path" with JSON data, a record, bytes or an exception; a list has one for each request.

    A node without any responses is not running.
    """

    def __init__(self):
        self.responses = {}
        self.requests = []  # "METHOD /path?query"
        self.bodies = {}  # the latest by path

    def request(self, method, path, body=None, **_):
        self.requests.append(f"{method} {path}")
        assert len(self.requests) < REQUESTS_MAX
        if not self.responses:
            raise NodeNotRunningError("no node is running")
        route = urlsplit(path).path
        if body is not None:
            self.bodies[route] = body

        response = self.responses.get(f"{method} {route}", NodeRefusal(f"unknown route {route}", 404))
        if isinstance(response, list):
            response = response.pop(0) if len(response) > 1 else response[0]
        if isinstance(response, BaseException):
            raise response.with_traceback(None)
        return response if isinstance(response, bytes) else to_json(response)

    def download(self, path, _bytes_max):
        return self.request("GET", path)

    def train(self, *games, nets=(), **status):
        """Report these games and nets."""
        self.responses["GET /status"] = {
            "games": [{"game": game} for game in games],
            "data_dir": "/srv/my data",
            **status,
        }
        self.responses["GET /models"] = {"models": nets, "total": len(nets)}

    def accept_upload(self, net):
        """Take any uploaded file to be this net."""
        upload = {"id": "1", "received_bytes": 1000, "done": True, "game": net.game, "model_path": "incoming/1.pth"}
        self.responses["POST /admin/uploads"] = upload
        self.responses["POST /admin/models"] = {"done": True, "model": net}


class FakeClock:
    """Stands in for the `time` module."""

    def __init__(self):
        self.slept_s = 0.0

    def monotonic(self):
        return 1000.0 + self.slept_s

    def sleep(self, seconds):
        self.slept_s += seconds


def run_line(line, code=0):
    """Run `ringrift LINE`, and check its exit code."""
    result = run_cli(*line.split(), command=partial(run_and_exit, _build_parser()))
    assert result.returncode == code, result
    return result


@cache
def _build_parser():
    """Build the parser once, since that takes ten times as long as most commands."""
    parser = typer.main.get_command(app)
    parser.add_node_commands()
    parser.rich_markup_mode = None  # so that the terminal's width does not break error messages
    return parser


def squeeze(text):
    """Return the lines of a text without their padding."""
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def render_lines(renderable):
    out = io.StringIO()
    Console(file=out, width=300, color_system=None).print(renderable)
    return squeeze(out.getvalue())


def model_row(sha256, **fields):
    unknown = dict.fromkeys(("version", "role", "elo", "elo_margin", "arch", "parent", "path"))
    defaults = {"game": GAME, "status": "trained", "at": 1e9, "size_bytes": 1, "reason": ""}
    return ModelRow(sha256=sha256, **unknown | defaults | fields)


def write_file(path, text=""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    return path


def job_row(**fields):
    unknown = dict.fromkeys(("node", "started_at", "cpu_s", "rss_bytes"))
    defaults = {"id": "job-1", "kind": "selfplay", "game": GAME, "status": "running", "progress": "", "reason": ""}
    return JobStatusRow(queued_at=1, attempts=0, **unknown | defaults | fields)
