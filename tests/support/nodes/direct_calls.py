"""Calls HTTP handlers without sockets."""

import asyncio
import json
import re
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

from yarl import URL

from managers.runtime.live_settings import resolve_settings
from p2p.api.auth_middleware import PRINCIPAL, SENDER
from p2p.auth.principals import Principal
from p2p.transport.server.error_responses import error_middleware
from ringrift_core.registry.checkpoint_import import AdmittedNet
from tests.support.nodes.fake_facade import SETTINGS, FakeFacade


@asynccontextmanager
async def in_background(work):
    """Run `work` until the block ends, and raise its error if it has failed."""
    task = asyncio.ensure_future(work)
    await asyncio.sleep(0)
    try:
        yield task
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


class FakeRequest(dict):
    """An admin's request, or one that the node `sender` has signed. `fields` replace its attributes."""

    def __init__(self, method, url, body=b"", sender=None, principal=Principal.ADMIN, **fields):
        super().__init__({PRINCIPAL: principal})
        if sender is not None:
            self[SENDER] = sender
        self.method = method
        self.raw_path = url
        self.rel_url = URL(url)
        self.path = self.rel_url.path
        self.query = self.rel_url.query
        self.body = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.content_length = len(self.body)
        self.headers = {}
        self.remote = "127.0.0.1"
        self.transport = SimpleNamespace(is_closing=bool, get_extra_info={}.get, get_protocol=lambda: None)
        self.upload_s = 0
        vars(self).update(fields)

    async def read(self):
        await asyncio.sleep(self.upload_s)
        return self.body

    def clone(self, rel_url=None, **_limits):
        return self if rel_url is None else FakeRequest(self.method, str(rel_url), self.body, self.get(SENDER))


class DirectClient:
    """Routes requests such as "GET /jobs?limit=1" to handlers."""

    def __init__(self, handlers):
        self._handlers = handlers

    async def send(self, line, body=b"", **fields):
        request = FakeRequest(*line.split(), body, **fields)
        for route, handler in self._handlers.items():
            pattern = re.sub(r"{(\w+)}", r"(?P<\1>[^/]+)", route)
            if match := re.fullmatch(pattern, f"{request.method} {request.path}"):
                request.match_info = match.groupdict()
                return await error_middleware(request, handler)
        raise AssertionError(f"no route for {line}")

    async def json(self, line, body=b"", status=200, **fields):
        """The body of the response, which must have this status."""
        response = await self.send(line, body, **fields)
        assert response.status == status, response.text
        return json.loads(response.text)

    async def error(self, line, body=b"", status=400, **fields):
        """The message of the response, which must have this status."""
        return (await self.json(line, body, status, **fields))["error"]["message"]


class FakeImporter:
    """Finds the nets in `digests`, which is keyed by model path. Registering takes `read_s`, and may raise `error`."""

    def __init__(self, folder):
        self._folder = folder
        self.digests = {}
        self.sources = {}
        self.registered = []
        self.read_s = 0
        self.error = None

    def remember_source_node(self, model_path, node):
        self.sources[model_path] = node

    async def locate(self, model_path, _key):
        return self._folder.models / model_path, self.digests[model_path]

    locate_and_convert = locate

    async def register(self, model_path, _key):
        await asyncio.sleep(self.read_s)
        if self.error is not None:
            raise self.error
        self.registered.append(model_path)
        return AdmittedNet(
            sha256=self.digests[model_path],
            size_bytes=3,
            arch="nano",
            version=1,
            parent=None,
            evaluations=0,
            samples_total=0,
            rules_digest="",
        )


class FakeLeader(FakeFacade):
    """A facade that imports nets and follows the cluster's settings. With a `refusal`, it accepts no command."""

    def __init__(self, folder, cluster=None):
        super().__init__(cluster, folder / "models", folder)
        self.name = self.loop.node
        self.session = 1
        self.intake = FakeImporter(self.folder)
        self.refusal = ""

    async def write(self, body):
        if self.refusal:
            return SimpleNamespace(accepted=False, reason=self.refusal, job=None)
        result = self.loop.submit(body)
        if self.state.settings is not None:
            self.settings = resolve_settings(SETTINGS, self.state)
        return result

    def store_net(self, sha256, content=b"net"):
        path = self.folder.net(sha256)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)
        return path
