"""Vast.ai's HTTP API before a market, as far as RingRift uses it: status codes, shapes, pages and odd values."""

import json
import math
import operator
import shlex
from collections.abc import Mapping
from dataclasses import replace

from aiohttp import web

from tests.clouds.market import DAY, CallFault, Host, MarketError, RentedMachine, State
from tests.clouds.provider_server import Handler, ProviderServer, doors, order_of

PAGE_MAX = 25
CHARGES_PAGE_MAX = 500
START_BYTES_MAX = 4048
FILTERS = {
    "eq": operator.eq,
    "neq": operator.ne,
    "gt": operator.gt,
    "gte": operator.ge,
    "lt": operator.lt,
    "lte": operator.le,
    "in": lambda value, among: value in among,
    "notin": lambda value, among: value not in among,
}
OPTIONS = {"order", "limit", "allocated_storage", "type"}  # of a search; everything else is a filter
REFUSALS = {  # status, and code or text
    CallFault.BUSY: (429, ""),
    CallFault.BROKEN: (502, ""),
    CallFault.RETIRED: (410, "deprecated_endpoint"),
    CallFault.TAKEN: (404, "no_such_ask"),
    CallFault.HALF_MADE: (400, "invalid_price"),
    CallFault.CLOSED: (401, "auth_error"),
    CallFault.UNKNOWN: (404, "no_such_instance"),
}
STATES = {  # actual_status, intended_status, cur_state, next_state, status_msg
    State.MAKING: (None, "running", "unloaded", "running", None),
    State.LOADING: ("loading", "running", "running", "running", "pulling the image"),
    State.RUNNING: ("running", "running", "running", "running", "success, running image"),
    State.STOPPED: ("exited", "stopped", "stopped", "stopped", None),
    State.OUTBID: ("exited", "stopped", "stopped", "stopped", "outbid"),
    State.FAILED: ("created", "running", "running", "running", "Error: OCI runtime create failed: no such device"),
    State.LOST: ("offline", "running", "running", "running", None),
}


class VastServer(ProviderServer):
    """One account; offers and machines have the numbers of hosts, from 1 on, in the order of the market."""

    PUBLIC_ROUTES = ("GET /uploads/{machine}.log",)

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._uploads = {}  # the output of each machine for which it was requested

    def routes(self) -> Mapping[str, Handler]:
        return {
            "POST /api/v0/bundles/": self._search,
            "PUT /api/v0/asks/{offer}/": self._rent,
            "GET /api/v0/charges/": self._list_charges,
            "GET /api/v0/instances/": self._old_list,
            "GET /api/v1/instances/": self._list,
            "GET /api/v0/instances/{machine}/": self._show,
            "PUT /api/v0/instances/{machine}/": self._change,
            "DELETE /api/v0/instances/{machine}/": self._destroy,
            "DELETE /api/v0/instances/": self._destroy_many,
            "PUT /api/v0/instances/request_logs/{machine}/": self._request_output,
            "GET /uploads/{machine}.log": self._download_output,
        }

    def refusal(self, fault: CallFault, machine_id: str) -> web.Response:
        if fault is CallFault.QUOTA:
            wait_s = int(DAY - self.market.clock() % DAY)
            body = {"error": "search_quota_exceeded", "msg": "daily quota exceeded", "retry_after": wait_s}
            return web.json_response(body, status=429, headers={"Retry-After": str(wait_s)})
        status, code = REFUSALS.get(fault, (500, ""))
        if not code:
            text = (
                "API requests too frequent: endpoint threshold=4.5" if fault is CallFault.BUSY else "<html>Bad Gateway"
            )
            return web.Response(status=status, text=text)
        left = {"new_contract": int(machine_id)} if fault is CallFault.HALF_MADE else {}
        return web.json_response({"success": False, "error": code, "msg": f"refused: {code}", **left}, status=status)

    async def _search(self, request: web.Request) -> web.Response:
        form = await request.json()
        spot = form["type"] == "bid"
        free = {it.host for it in self.market.offers()}
        found = [
            self._offer(number, host, spot=spot)
            for number, host in enumerate(self.market.hosts.values(), 1)
            if host.host in free and (host.spot_dollars_per_hour or not spot)
        ]
        for name, filters in form.items():
            if name not in OPTIONS:
                found = [it for it in found if all(FILTERS[kind](it[name], to) for kind, to in filters.items())]
        for name, direction in reversed(form.get("order", [["score", "desc"]])):
            found.sort(key=lambda it: it[name], reverse=direction == "desc")
        found = found[: form.get("limit", 64)]
        self.market.count_search_rows(len(found))
        return web.json_response({"offers": found})

    async def _list_charges(self, request: web.Request) -> web.Response:
        days = json.loads(request.query.get("select_filters", "{}")).get("day", {})
        if not {"gte", "lte"} <= days.keys():
            return web.json_response({"success": False, "msg": "Must provide both 'day' gte and lte"}, status=400)
        machines = self.market.bill(days["gte"], days["lte"])
        begin = int(request.query.get("after_token", 0))
        end = begin + min(CHARGES_PAGE_MAX, int(request.query.get("limit", 100)))
        rows = [self._charge(machine) for machine in machines[begin:end]]
        page = {"count": len(rows), "total": len(machines), "next_token": str(end) if end < len(machines) else None}
        return web.json_response({"success": True, "results": rows, **page})

    def _charge(self, machine: RentedMachine) -> dict[str, object]:
        amounts = {"gpu": machine.dollars - machine.traffic_dollars, "bwd": machine.traffic_dollars}
        return {
            "start": int(machine.made_at),
            "end": int(min(machine.ended_at, self.market.clock())),
            "type": "instance",
            "source": f"instance-{machine.machine_id}",
            "amount": math.ceil(1000 * machine.dollars) / 1000,
            "metadata": {"label": machine.order.name} if machine.order.name else {},
            "items": [{"type": kind, "source": None, "amount": round(amount, 3)} for kind, amount in amounts.items()],
        }

    async def _rent(self, request: web.Request) -> web.Response:
        form, number = await request.json(), int(request.match_info["offer"])
        hosts, price = list(self.market.hosts.values()), form.get("price")
        has_ssh = form["runtype"] != "args"
        # In the mode `args`, `onstart` is the entry point instead of a script.
        start = form["onstart"] if has_ssh else shlex.join([form["onstart"], *form["args"]])
        script = form["onstart"] if has_ssh else form["args"][-1]
        if not isinstance(form.get("env", {}), dict) or len(script.encode()) > START_BYTES_MAX:
            return web.json_response({"success": False, "error": "invalid_args", "msg": "invalid"}, status=400)
        if number > len(hosts):
            raise MarketError(CallFault.TAKEN)
        host = hosts[number - 1]
        if host.host in self.forbidden_hosts:
            return web.json_response({"success": False, "msg": "no access to this host"}, status=403)
        if price is not None and price < (host.spot_dollars_per_hour or 0.0):
            if form.get("cancel_unavail"):
                return web.json_response({"success": False, "error": "invalid_price", "msg": "too low"}, status=400)
            self.market.script("rent", CallFault.HALF_MADE)
        environment = {name: value for name, value in form["env"].items() if not name.startswith("-")}
        ports = [int(name.rpartition(":")[2]) for name in form["env"] if name.startswith("-p ")]
        order = order_of(form["label"], form["image"], start, environment, ports, form["disk"])
        rented = self.market.rent(host.host, replace(order, has_ssh=has_ssh), spot=price is not None)
        if price is not None:
            rented.dollars_per_hour = (price + self._disk(host)) * host.dearer
        return web.json_response({"success": True, "new_contract": int(rented.machine_id)})

    async def _old_list(self, _: web.Request) -> web.Response:
        return self.refusal(CallFault.RETIRED, "")

    async def _list(self, request: web.Request) -> web.Response:
        machines, after = self.market.machines(), request.query.get("after_token", "after-0")
        limit = int(request.query.get("limit", PAGE_MAX))
        if not after.startswith("after-") or limit > PAGE_MAX:
            return web.json_response({"success": False, "error": "invalid_token", "msg": "invalid"}, status=400)
        begin = int(after.removeprefix("after-"))
        end = begin + limit
        answer = {
            "success": True,
            "instances": [self._row(it) for it in machines[begin:end]],
            "total_instances": len(machines),
            "next_token": f"after-{end}" if end < len(machines) else None,
        }
        return web.json_response(answer)

    async def _show(self, request: web.Request) -> web.Response:
        machine = self.existing(request)
        return web.json_response({"instances": None if machine is None else self._row(machine)})

    async def _change(self, request: web.Request) -> web.Response:
        state = json.loads(await request.read())["state"]
        {"running": self.market.start, "stopped": self.market.stop}[state](request.match_info["machine"])
        return web.json_response({"success": True})

    async def _destroy(self, request: web.Request) -> web.Response:
        self.market.destroy(request.match_info["machine"])
        return web.json_response({"success": True})

    async def _destroy_many(self, request: web.Request) -> web.Response:
        self.market.destroy_many([str(number) for number in (await request.json())["instance_ids"]])
        return web.json_response({"success": True})

    async def _request_output(self, request: web.Request) -> web.Response:
        machine_id = request.match_info["machine"]
        lines = self.market.read_output(machine_id, int((await request.json())["tail"]))
        self._uploads[machine_id] = "\n".join(lines)
        return web.json_response({"success": True, "result_url": f"{self.url}/uploads/{machine_id}.log"})

    async def _download_output(self, request: web.Request) -> web.Response:
        output = self._uploads.get(request.match_info["machine"])
        if output is None or "Authorization" in request.headers:
            return web.Response(status=403)
        return web.Response(text=output)

    def _disk(self, host: Host) -> float:
        """Dollars per hour for the disk, which a bid does not include."""
        return host.dollars_per_hour * self.market.habits.disk

    def _offer(self, number: int, host: Host, *, spot: bool) -> dict[str, object]:
        disk = self._disk(host)
        price = (host.spot_dollars_per_hour or 0.0) + disk if spot else host.dollars_per_hour
        return {
            "id": number,
            "machine_id": number,
            "num_gpus": host.gpus,
            "gpu_name": host.gpu,
            "dph_total": price,
            "dph_base": price - disk,
            "storage_total_cost": disk,
            "min_bid": host.spot_dollars_per_hour,
            "cpu_cores_effective": float(host.cores),
            "cuda_max_good": 13.0,
            "duration": host.offered_s,
            "direct_port_count": 100 if host.hardware.mapped_ports is None else host.hardware.mapped_ports,
            "disk_space": host.hardware.disk_gb,
            "compute_cap": round(100 * host.hardware.compute_capability),
            "gpu_ram": 1000 * host.hardware.gpu_memory_gb,
            "cpu_ram": 1000 * host.hardware.memory_gb,
            "inet_down": host.hardware.download_mbit,
            "inet_up": host.hardware.upload_mbit,
            "reliability2": host.hardware.reliability,
            "inet_down_cost": host.traffic_price.download,
            "inet_up_cost": host.traffic_price.upload,
            "score": 1.0 / price,
            "rentable": True,
            "rented": False,
            "verified": True,
            "external": False,
        }

    def _row(self, machine: RentedMachine) -> dict[str, object]:
        actual, intended, current, following, message = STATES[machine.state]
        address, found = None, {}
        for port, (host, outer) in doors(machine).items():
            address, found[f"{port}/tcp"] = f"{host}\n", [{"HostIp": "0.0.0.0", "HostPort": str(outer)}]
        return {
            "id": int(machine.machine_id),
            "label": machine.order.name or None,
            "machine_id": list(self.market.hosts).index(machine.host.host) + 1,
            "actual_status": actual,
            "intended_status": intended,
            "cur_state": current,
            "next_state": following,
            "status_msg": message,
            "dph_total": machine.dollars_per_hour,
            "storage_total_cost": machine.dollars_per_hour * self.market.habits.disk,
            "is_bid": machine.spot,
            "start_date": machine.made_at,
            "inet_down_cost": machine.host.traffic_price.download,
            "inet_up_cost": machine.host.traffic_price.upload,
            "gpu_util": None,
            "public_ipaddr": address,
            "ports": found,
        }
