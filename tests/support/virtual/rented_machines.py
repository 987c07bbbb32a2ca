"""RentedMachines: does what a provider's containers do. Each running machine gets a guest node and a watchdog."""

import asyncio
from dataclasses import dataclass
from math import inf

from managers.machine.gpu_probe import Gpu, GpuSnapshot
from managers.rental.provider import SSH_PORT, ProviderError
from managers.rental.traffic_costs import INSTALL_GB, TrafficCounters
from p2p.rental import own_machine
from p2p.rental.launch_spec import TUNNEL, TUNNEL_HOST, TUNNEL_PORT
from ringrift_core.errors import RingriftError
from ringrift_core.units import GB, HOUR_S
from tests.clouds.account import Account
from tests.clouds.market import MarketError, RentedMachine
from tests.clouds.provider_server import KEY
from tests.support.nodes.process_cluster import COMPUTES, WAIT_S
from tests.support.virtual.clock import rebind
from tests.support.virtual.cluster import OUTSIDE
from tests.support.virtual.rental import connect_provider
from tests.support.virtual.ssh_server import serve_ssh

CORES = 4  # enough to train while it plays; each further one costs a selfplay job
GPU_BYTES = 24 << 30
GB_PER_HOUR = 3.0  # each way
WATCH_S = 2.0
RESTART_S = 15.0  # as in deploy/bootstrap/node.sh


@dataclass
class Container:
    """Times are true ones."""

    machine: RentedMachine
    environment: dict
    started_at: float
    ended_at: float | None = None
    deadline: float = 0.0  # of its watchdog
    unreported_gb_per_hour: float = 0.0  # each way; billed, but missing from its counters
    restart_at: float = inf  # of its node
    ssh_server: object = None  # a virtual process, if the machine has a tunnel


class NodeAccount(Account):
    """The provider as one node reaches it: calls take time, and fail while the node is cut off from OUTSIDE."""

    def __init__(self, machines):
        super().__init__(machines.market, self._travel, ends=machines.has_stop_times)
        self._machines = machines

    async def _travel(self, seconds):
        cluster = self._machines.cluster
        if cluster.current is None:  # a command, on the real clock
            return
        await asyncio.sleep(seconds)
        self.is_key_revoked = self._machines.is_key_revoked
        is_cut_off = frozenset((cluster.current, OUTSIDE)) in cluster.scheduler.network.cuts
        if is_cut_off or cluster.scheduler.current.is_killed:
            raise ProviderError("no route to the provider")


class RentedMachines:
    """Call `update` about once a second. With `has_stop_times` the provider stops machines by itself, like Runpod."""

    def __init__(self, cluster, market, *, has_stop_times):
        self.cluster = cluster
        self.market = market
        self.has_stop_times = has_stop_times
        self.is_key_revoked = False
        self.containers = {}  # all that have ever run, by the name of their node
        self._started_ids = set()
        self._updated_at = cluster.scheduler.now
        connect_provider(cluster, lambda: NodeAccount(self))
        rebind(cluster.patch, {own_machine.self_destruct: self._self_destruct})

    @property
    def running(self):
        """The names of the nodes whose machines are running."""
        return [name for name, container in self.containers.items() if container.ended_at is None]

    def update(self):
        """Start and end containers as the market says, and bill their traffic."""
        computing = self.market.computing()
        hours = (self.cluster.scheduler.now - self._updated_at) / HOUR_S
        transferred_bytes = GB_PER_HOUR * GB * hours
        self._updated_at = self.cluster.scheduler.now
        for name in self.running:
            self._restart_after_exit(name)
            if (server := self.containers[name].ssh_server) is not None and server.is_closed():
                self.restart_ssh_server(name)
            container = self.containers[name]
            if container.machine in computing:
                self.market.transfer_unreported(
                    container.machine.machine_id, container.unreported_gb_per_hour * GB * hours
                )
                self._transfer(name, transferred_bytes, transferred_bytes)
            else:
                self._end_container(name)
        for machine in computing:
            if machine.machine_id not in self._started_ids:
                self._start_container(machine)

    def restart_node(self, name):
        self.containers[name].restart_at = inf
        self.cluster.start(name, (), COMPUTES, "node.spot=true", environment=self.containers[name].environment)

    def restart_ssh_server(self, name):
        """Start the SSH server of a machine with a tunnel, behind a new mapped port."""
        container = self.containers[name]
        if container.ssh_server is not None and not container.ssh_server.is_closed():
            container.ssh_server.kill()
        port = self._reserve_port(name)
        tunnel_port = int(container.environment[TUNNEL].rpartition(":")[2])
        container.machine.addresses = {SSH_PORT: f"127.0.0.1:{port}"}
        container.ssh_server = self.cluster.scheduler.spawn(name, serve_ssh(container.environment, port, tunnel_port))

    def _reserve_port(self, name):
        port = self.cluster.choose_port()
        self.cluster.scheduler.network.listeners[port] = name
        return port

    def committed_dollars(self):
        """What the running machines would cost from now on if nobody renewed their deadlines."""
        dollars = 0.0
        for container in map(self.containers.get, self.running):
            machine = container.machine
            price = machine.host.traffic_price
            hours = max(0.0, min(container.deadline, machine.stop_at) - self.cluster.scheduler.true_time()) / HOUR_S
            gb_per_hour = GB_PER_HOUR + container.unreported_gb_per_hour
            dollars += hours * (machine.dollars_per_hour + gb_per_hour * (price.download + price.upload))
        return dollars

    def _start_container(self, machine):
        cluster = self.cluster
        self._started_ids.add(machine.machine_id)
        deadline_file = cluster.folder / f"deadline-{machine.machine_id}"
        environment = {
            **machine.order.environment,
            "CONTAINER_ID": machine.machine_id,
            "CONTAINER_API_KEY": KEY,
            own_machine.DEADLINE_FILE: str(deadline_file),
        }
        name = cluster.redeem_token(environment["RENTAL_TOKEN"])
        self.containers[name] = Container(machine, environment, cluster.scheduler.true_time())
        gpu = Gpu(0, machine.host.gpu, f"GPU-{machine.machine_id}", GPU_BYTES, GPU_BYTES, busy_percent=90.0)
        cluster.machines[name].gpus = GpuSnapshot((gpu,))
        cluster.machines[name].cores = CORES
        self._transfer(name, INSTALL_GB * GB, 0)

        watchdog = _watchdog_name(name)
        cluster.scheduler.clocks[watchdog] = cluster.scheduler.clocks[name]
        cluster.scheduler.spawn(watchdog, self._watch(self.containers[name], deadline_file))
        if TUNNEL in environment:
            entrance = f"{TUNNEL_HOST}:{self._reserve_port(name)}"
            environment[TUNNEL] = environment[TUNNEL].replace(f"{TUNNEL_HOST}:{TUNNEL_PORT}", entrance)
            self.restart_ssh_server(name)
        self.restart_node(name)

    def _end_container(self, name):
        self.containers[name].ended_at = self.cluster.scheduler.true_time()
        self.cluster.scheduler.kill(_watchdog_name(name), WAIT_S)
        self.cluster.destroy(name)

    def _restart_after_exit(self, name):
        """A node may exit because it was removed, or reaches no voter."""
        container = self.containers[name]
        process = self.cluster.processes.get(name)
        if process is not None and process.is_closed():
            error = self.cluster.wait_for_exit(name)
            if not isinstance(error, RingriftError | None):
                raise error
            container.restart_at = self.cluster.scheduler.true_time() + RESTART_S
        elif self.cluster.scheduler.true_time() >= container.restart_at:
            self.restart_node(name)

    def _transfer(self, name, received_bytes, sent_bytes):
        machine = self.containers[name].machine
        self.market.transfer(machine.machine_id, received_bytes, sent_bytes)
        counters = TrafficCounters(received_bytes=machine.received_bytes, sent_bytes=machine.sent_bytes)
        self.cluster.machines[name].traffic = counters

    async def _watch(self, container, path):
        deadline = own_machine.Deadline(path, float(container.environment[own_machine.FIRST_SECONDS]))
        while True:
            remaining_s = deadline.remaining_s()
            container.deadline = self.cluster.scheduler.true_time() + remaining_s
            if remaining_s <= 0:
                self._self_destruct(container.environment)
            await asyncio.sleep(WATCH_S)

    def _self_destruct(self, environment):
        try:
            self.market.destroy(environment["CONTAINER_ID"])
        except MarketError as error:
            return str(error)
        return ""


def _watchdog_name(node):
    """A machine of its own in the scheduler, because the watchdog outlives the node and its hangs."""
    return f"{node}-watchdog"
