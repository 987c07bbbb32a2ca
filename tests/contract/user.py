"""The vocabulary of the scenario: requests, commands and Python calls, each of which stores an observation.

Every step stores its outcome and the types of all fields. Its options:

    values    paths, separated by spaces, whose values are stored too, unless the step is refused
    volatile  paths whose content depends on the machine or the moment
    types     False: store no types, because another step has the same ones
    note      tells two steps with the same text apart

`$name` in a step stands for `user.names["name"]`, and stored values use these names in place of digests and paths.
"""

import asyncio
import inspect
import json
import shlex
import socket
import time
from contextlib import contextmanager, suppress
from functools import partial
from http.client import HTTPResponse
from importlib import import_module
from pathlib import Path
from string import Template

from prometheus_client.parser import text_string_to_metric_families
from pydantic_core import to_jsonable_python

from tests.contract.observation import field_types, select
from tests.contract.processes import TIMEOUT_S, Child, run_command
from tests.contract.releases import parse_version
from tests.support.system.waiting import poll_interval

ADMIN_TOKEN, CLUSTER_TOKEN = "admin-token-0123456789", "cluster-token-0123456789"
TOKENS = {"RINGRIFT_ADMIN_TOKEN": ADMIN_TOKEN, "RINGRIFT_CLUSTER_AUTH_TOKEN": CLUSTER_TOKEN}
NODE_OPTIONS = "--set node.metrics_port=0 --set node.health_port=0 --set node.disk_floor_gb=0 --set jobs.stop_seconds=1"
IDLE = "--set node.disable_local_tasks=true"


class User:
    """Works in the current folder, on data that `release` wrote."""

    def __init__(self, release, ports):
        self.release = release
        self.port, self.second_port = ports
        self.names = {"cwd": str(Path.cwd()), "url": f"http://127.0.0.1:{self.port}"}
        self.section = ""
        self.observations = {}
        self.last_headers = {}

    def has(self, release):
        return self.release is None or parse_version(self.release) >= parse_version(release)

    def follow(self, *sections):
        for section in sections:
            self.section = section.__name__
            section(self)

    def expand(self, text):
        return Template(text).substitute(self.names)

    def observe(self, step, result, outcome=None, *, values="", volatile="", types=True, note=""):
        name = f"{self.section}: {step}" + (f" ({note})" if note else "")
        assert name not in self.observations, f"add a note to the second step called {name}"
        text = json.dumps(result)
        for alias, value in sorted(self.names.items(), key=lambda pair: -len(str(pair[1]))):
            if isinstance(value, str) and len(value) >= 8:  # shorter ones would match by chance
                text = text.replace(value, f"${alias}")
        portable = json.loads(text)
        facts = dict(outcome or {})
        if facts.get("status", 0) < 400 and facts.get("exit", 0) < 2 and not facts.get("raises"):
            facts |= {f"value {path}": select(portable, path) for path in values.split()}
        print(time.strftime("%X"), name, text[:2000])
        self.observations[name] = facts | (field_types(portable, volatile.split()) if types else {})
        return result

    # ---- HTTP ----

    def send(self, method, path, body=None, *, token=None, headers=None, protocol="HTTP/1.1"):
        """Status and decoded body of a request that is not a step."""
        content = "" if body is None else self.expand(body if isinstance(body, str) else json.dumps(body))
        fields = {"Host": f"127.0.0.1:{self.port}", "Content-Length": len(content)} | (headers or {})
        if token:
            fields["Authorization"] = f"Bearer {self.expand(token)}"
        lines = [f"{method} {self.expand(path)} {protocol}", *(f"{key}: {value}" for key, value in fields.items())]
        status, self.last_headers, result = exchange(("127.0.0.1", self.port), [*lines, "", content])
        return status, result

    def fetch(self, path, until=bool):
        """Poll until the body meets a condition; not a step."""
        result = poll(lambda: self.send("GET", path)[1], until)
        assert until(result), f"timed out on {path}: {result}"
        return result

    def request(self, method, path, body=None, *, until=None, **options):
        """`until` repeats the request until the body meets that condition, or the request is refused."""
        transport = {key: options.pop(key) for key in ("token", "headers", "protocol") if key in options}
        status, result = poll(
            partial(self.send, method, path, body, **transport),
            lambda response: until is None or (until(response[1]) if response[0] < 400 else response[0] != 503),
        )
        outcome = {"status": status, "content type": self.last_headers.get_content_type()}
        if status >= 400:
            outcome["error code"] = select(result, "error.code")
        step = f"{method} {path}" + ("" if body is None else f" {body}")
        return self.observe(step, result, outcome, **options)

    def get(self, path, **options):
        return self.request("GET", path, **options)

    def post(self, path, body=None, *, token=ADMIN_TOKEN, **options):
        return self.request("POST", path, body or {}, token=token, **options)

    def metrics(self, *, values="", **transport):
        """Stores the type and the label names of each metric, and the sum of the samples of those in `values`."""
        status, text = self.send("GET", "/metrics", **transport)
        outcome, sums = {"status": status}, {}
        for family in text_string_to_metric_families(text):
            outcome[f"metric {family.name}"] = family.type
            if family.name in values.split():
                sums[family.name] = sum(sample.value for sample in family.samples)
            if labels := sorted({label for sample in family.samples for label in sample.labels}):
                outcome[f"fields {family.name}"] = dict.fromkeys(labels, "string")
        self.observe("GET /metrics", sums, outcome, values=values, types=False)

    # ---- commands and Python ----

    def start(self, command, environment=None, stdin=""):
        return Child(partial(run_command, shlex.split(self.expand(command))), TOKENS | (environment or {}), stdin)

    def prepare(self, command):
        """The output of a command that must succeed and is not a step."""
        child = self.start(command)
        assert child.wait() == 0, f"{command}: {child.read('stderr')}"
        return child.read("stdout")

    def run(self, command, *, environment=None, stdin="", **options):
        child = self.start(command, environment, stdin)
        outcome = {"exit": child.wait()}
        output, errors = child.read("stdout"), child.read("stderr")
        outcome["crashed"] = "Traceback" in errors
        print(errors, end="")
        return self.observe(command, parse_output(output) if "--json" in command else output, outcome, **options)

    def call(self, code, **options):
        """Call a function, or evaluate an expression with `ringrift` and the names of `p2p.client`."""
        function = code if callable(code) else partial(evaluate, self.expand(code))
        child = Child(partial(print_result, function), TOKENS | {"RINGRIFT_P2P_URL": self.names["url"]})
        assert child.wait() == 0, child.read("stderr")
        raised, result = parse_output(child.read("stdout"))
        step = code.__name__ if callable(code) else code
        outcome = {"raises": raised[0], "caught by": raised} if raised else {"raises": None}
        return self.observe(step, result, outcome, **options)

    @contextmanager
    def server(self, command):
        """Run a command that serves HTTP, from the moment it is healthy."""

        def is_healthy():
            assert child.is_running(), child.read("stderr")
            with suppress(ConnectionError):
                return self.send("GET", "/health")[0] == 200

        with self.start(f"{command} --port {self.port}") as child:
            assert poll(is_healthy), child.read("stderr")
            yield child

    def node(self, options=IDLE):
        return self.server(f"ringrift-p2p --node-id one --data-dir node {NODE_OPTIONS} {options}")


def poll(action, is_done=bool):
    """The first result that is done, or the last one before the time limit."""
    began = time.monotonic()
    while not is_done(result := action()) and (waited_s := time.monotonic() - began) < TIMEOUT_S:
        time.sleep(poll_interval(waited_s))  # frequent requests would starve the node's children, which are niced
    return result


def exchange(address, lines):
    """Send a request to a port or a Unix socket: status, headers and body, or the first event of a stream."""
    with socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET) as connection:
        connection.settimeout(TIMEOUT_S)
        connection.connect(address)
        connection.sendall("\r\n".join(lines).encode())
        with HTTPResponse(connection) as response:
            response.begin()
            match response.headers.get_content_type():
                case "application/json":
                    body = json.load(response)
                case "text/event-stream":
                    body = next(json.loads(line[5:]) for line in response if line.startswith(b"data:"))
                case _:
                    body = response.read().decode("latin-1")
            return response.status, response.headers, body


def parse_output(output):
    """The JSON document that a command printed, or the last of its JSON lines."""
    for text in (output, output.strip().rpartition("\n")[2]):
        with suppress(ValueError):
            return json.loads(text)
    return output


def evaluate(expression):
    from p2p import client

    names = {name: getattr(client, name) for name in client.__all__ if name in expression}
    if "ringrift." in expression:  # since 0.4.0
        names["ringrift"] = import_module("ringrift")
    return eval(expression, names)


def print_result(function):
    try:
        result = function()
        if inspect.iscoroutine(result):
            result = asyncio.run(result)
    except Exception as error:  # noqa: BLE001 - the class of the exception is the observation
        print(json.dumps([[kind.__name__ for kind in type(error).__mro__], str(error)]))
    else:
        print(json.dumps([None, to_jsonable_python(result, fallback=lambda value: type(value).__name__)]))
