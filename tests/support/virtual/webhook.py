"""A webhook receiver in the virtual network."""

from aiohttp import web

from tests.support.system.webhook_receiver import SECRET


class Webhook:
    def __init__(self, cluster, status=204):
        self.status = status
        self.payloads = []
        self.url = f"{cluster.serve(self._receive)}/{SECRET}"

    def texts_with(self, part):
        return [payload["text"] for payload in self.payloads if part in payload["text"]]

    async def _receive(self, request):
        self.payloads.append(await request.json())
        return web.Response(status=self.status)
