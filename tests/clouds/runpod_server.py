"""Runpod's REST API, version 2, before a market, as far as RingRift uses it: status codes, shapes, pages, odd values.

Each host of the market is a data center with one kind of GPU. The key of a machine may stop it, and not delete it.
"""

import asyncio
import json
from collections.abc import Mapping
from datetime import UTC, datetime

from aiohttp import web

from tests.clouds.market import DAY, CallFault, MarketError, RentedMachine, State
from tests.clouds.provider_server import KEY, Handler, ProviderServer, doors, order_of

FIELDS = {
    "name", "image", "gpu", "cloud", "dataCenterIds", "disk", "ports", "env", "args", "startSsh", "stopAt",
}  # fmt: skip
GPU_FIELDS = {"id", "count", "minCudaVersion", "minRamPerGpu", "minVcpuCountPerGpu"}
REFUSALS = {  # status, title
    CallFault.BUSY: (429, "Too many requests"),
    CallFault.BROKEN: (500, "Internal error"),
    CallFault.RETIRED: (410, "Gone"),
    CallFault.TAKEN: (400, "There are no longer any instances available with the requested specifications"),
    CallFault.HALF_MADE: (500, "Internal error"),
    CallFault.CLOSED: (402, "Insufficient balance"),
    CallFault.UNKNOWN: (404, "Not found"),
}
STATES = {
    State.MAKING: "PROVISIONING",
    State.LOADING: "STARTING",
    State.RUNNING: "RUNNING",
    State.STOPPED: "EXITED",
    State.OUTBID: "EXITED",
    State.FAILED: "ERROR",
    State.LOST: "ERROR",
}


class RunpodServer(ProviderServer):
    """One account."""

    PREFIX = "/v2"
    page_size = 0  # machines in a part of the list; 0: all
    may_pods_stop = True  # some users report that a pod's own key is refused for this too

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self.market.gpus_max = 8  # the first usage tier

    def routes(self) -> Mapping[str, Handler]:
        return {
            "GET /v2/catalog/gpus": self._catalogue,
            "GET /v2/billing/pods": self._list_charges,
            "POST /v2/pods": self._rent,
            "GET /v2/pods": self._list,
            "GET /v2/pods/{machine}": self._show,
            "PATCH /v2/pods/{machine}": self._change,
            "DELETE /v2/pods/{machine}": self._destroy,
            "POST /v2/pods/{machine}/action": self._act,
            "GET /v2/pods/{machine}/logs": self._stream_output,
        }

    def refusal(self, fault: CallFault, machine_id: str) -> web.Response:
        if fault is CallFault.GPU_LIMIT:
            content = {
                "title": "Conflict",
                "status": 409,
                "code": "GPU_CONCURRENCY_EXCEEDED",
                "detail": "limit reached",
            }
            return web.json_response(content, status=409, content_type="application/problem+json")
        status, title = REFUSALS.get(fault, (500, "Internal error"))
        return problem(status, title, **({"Retry-After": "7"} if fault is CallFault.BUSY else {}))

    async def _catalogue(self, request: web.Request) -> web.Response:
        free = {it.host for it in self.market.offers()}
        gpus = []
        for name in dict.fromkeys(it.gpu for it in self.market.hosts.values()):
            hosts = [it for it in self.market.hosts.values() if it.gpu == name]
            price = max(it.dollars_per_hour / it.gpus for it in hosts)
            count = int(request.query.get("count", 1))
            cores_min = count * int(request.query.get("minVcpuCountPerGpu", 0))
            memory_min = count * int(request.query.get("minRamPerGpu", 0))
            fitting = [it for it in hosts if it.cores >= cores_min and it.hardware.memory_gb >= memory_min]
            open_ones = {it.host for it in fitting if it.host in free and it.gpus >= count}
            places = [{"id": it.host, "availability": "LOW" if it.host in open_ones else "NONE"} for it in hosts]
            gpu = {
                "id": f"NVIDIA GeForce {name}",
                "name": name,
                "memory": hosts[0].hardware.gpu_memory_gb,
                "dataCenters": places,
                "minVcpuCount": min((it.cores for it in fitting), default=None),
                "minRam": min((it.hardware.memory_gb for it in fitting), default=None),
            }
            gpu |= {"price": {"secure": price, "community": None}, "maxCount": {"secure": 8, "community": 0}}
            gpus.append({**gpu, "availability": "HIGH" if open_ones else "NONE"})
        return web.json_response({"gpus": gpus if request.query["cloud"] == "SECURE" else []})

    async def _list_charges(self, request: web.Request) -> web.Response:
        """One record for each machine and day. Here, a machine's first and last day have half of its cost each."""
        since, until = (datetime.fromisoformat(request.query[name]).timestamp() for name in ("startTime", "endTime"))
        records = []
        for machine in self.market.bill(since, until):
            days = {at - at % DAY for at in (machine.made_at, min(machine.ended_at, self.market.clock()))}
            for day in days:
                start, end = (datetime.fromtimestamp(at, UTC).isoformat() for at in (day, day + DAY))
                amounts = dict.fromkeys(("gpuAmount", "totalAmount"), machine.dollars / len(days))
                records.append({"startTime": start, "endTime": end, "podId": machine.machine_id, **amounts})
        return web.json_response({"records": records, "metadata": {"recordCount": len(records)}})

    async def _rent(self, request: web.Request) -> web.Response:
        form = await request.json()
        if unknown := (form.keys() - FIELDS) | (form["gpu"].keys() - GPU_FIELDS):
            errors = [f"additional properties '{field}' not allowed" for field in unknown]
            return web.json_response({"title": "Unprocessable Entity", "errors": errors}, status=422)
        if self.forbidden_hosts.intersection(form.get("dataCenterIds", [])):
            return problem(403, "no access to this pool")
        until = datetime.fromisoformat(form["stopAt"])
        if until.tzinfo is None:
            return problem(422, "stopAt has no offset")
        if until.timestamp() <= self.clock():
            return problem(400, "stopAt is in the past")
        ports = [int(it.removesuffix("/tcp")) for it in form.get("ports", [])]
        order = order_of(form["name"], form["image"], form.get("args", ""), form.get("env", {}), ports, form["disk"])
        for place in form.get("dataCenterIds", []):
            host, gpu = self.market.hosts.get(place), form["gpu"]
            if host is not None and host.hardware.memory_gb < gpu.get("minRamPerGpu", 0) * gpu["count"]:
                continue
            if host is not None and host.cores < gpu.get("minVcpuCountPerGpu", 0) * gpu["count"]:
                continue
            rented = self.market.rent(place, order)
            rented.stop_at = until.timestamp()
            return web.json_response(self._row(rented), status=201)
        raise MarketError(CallFault.TAKEN)

    async def _list(self, request: web.Request) -> web.Response:
        rows = [self._row(it) for it in self.market.machines()]
        if not self.page_size:
            return web.json_response({"pods": rows})
        begin = int(request.query.get("cursor", 0))
        end = begin + self.page_size
        more = {"nextCursor": str(end) if end < len(rows) else None, "hasNextPage": end < len(rows)}
        return web.json_response({"pods": rows[begin:end], "pagination": more})

    async def _show(self, request: web.Request) -> web.Response:
        machine = self.existing(request)
        if machine is None:
            return self.refusal(CallFault.UNKNOWN, "")
        ports = [
            {"private": port, "public": outer, "type": "tcp", "ip": host}
            for port, (host, outer) in doors(machine).items()
        ]
        runtime = {"uptime": 1, "ports": [*ports, {"private": 22, "public": None, "type": "tcp", "ip": None}]}
        return web.json_response(self._row(machine) | {"runtime": runtime if ports else None})

    async def _change(self, request: web.Request) -> web.Response:
        until = datetime.fromisoformat((await request.json())["stopAt"])
        if until.timestamp() <= self.clock():
            return problem(400, "stopAt is in the past")
        self.market.schedule_shutdown(request.match_info["machine"], until.timestamp())
        return await self._show(request)

    async def _destroy(self, request: web.Request) -> web.Response:
        if request.headers["Authorization"] != f"Bearer {KEY}":
            return problem(403, "Forbidden")
        self.market.destroy(request.match_info["machine"])
        return web.Response(status=204)

    async def _act(self, request: web.Request) -> web.Response:
        if request.headers["Authorization"] != f"Bearer {KEY}" and not self.may_pods_stop:
            return problem(403, "Forbidden")
        action = (await request.json())["action"]
        {"start": self.market.start, "stop": self.market.stop}[action](request.match_info["machine"])
        return await self._show(request)

    async def _stream_output(self, request: web.Request) -> web.StreamResponse:
        """Server-sent events. The stream stays open until the client leaves."""
        lines = self.market.read_output(request.match_info["machine"], int(request.query["tail"]))
        response = web.StreamResponse(headers={"Content-Type": "text/event-stream"})
        await response.prepare(request)
        for line in lines:
            event = {"source": "container", "line": line, "ts": "2026-01-01T00:00:00Z"}
            await response.write(f"id: {event['ts']}\ndata: {json.dumps(event)}\n\n".encode())
        while request.transport is not None:  # noqa: ASYNC110
            await asyncio.sleep(0.02)
        return response

    def _row(self, machine: RentedMachine) -> dict[str, object]:
        """A machine in the list, which says nothing of its ports."""
        return {
            "id": machine.machine_id,
            "name": machine.order.name,
            "status": STATES[machine.state],
            "cost": machine.dollars_per_hour if machine.state is State.RUNNING else 0,
            "cloud": "SECURE",
            "dataCenterId": machine.host.host,
            "gpu": {"id": f"NVIDIA GeForce {machine.host.gpu}", "count": machine.host.gpus},
            "createdAt": datetime.fromtimestamp(machine.made_at, UTC).isoformat(),
            "runtime": None,
        }


def problem(status: int, title: str, **headers: str) -> web.Response:
    """An error in the form of RFC 7807."""
    content = {"title": title, "status": status, "detail": title}
    return web.json_response(content, status=status, headers=headers, content_type="application/problem+json")
