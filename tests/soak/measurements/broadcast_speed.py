"""How long a file takes to reach many hosts, beside other ways to bring it there.

python -m tests.soak.measurements.broadcast_speed FOLDER --receivers 8 --rate 100mbit --mib 48

As root. Each node is a host of tests/hosts with the given speed in each direction. All begin at the same moment, and a
node is ready when it has verified and installed the file. The bound is the time that the link needs for one copy. Ways:

spread       the exchange, as it brings nets
star         the exchange, everything from the node that has the file
rsync        `rsync` from a daemon on that node
libtorrent   all connected with all; Python must find the module `libtorrent`

Take a FOLDER in memory, such as /dev/shm/spread: one disk cannot flush the files of all nodes in time. With
`--lost 0.2` a fifth of the receivers is killed at half of the bound; the others count. Medians of `--runs` rounds.
"""

import argparse
import asyncio
import hashlib
import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median

from aiohttp import web

from p2p.api.peer.exchange import chain_parent_handlers
from p2p.api.request_metrics import RequestMetrics
from p2p.api.server import build_node_app
from p2p.exchange.transfer.bandwidth import UploadSpeedMeter
from p2p.exchange.transfer.chain_planner import RelayChainPlanner
from p2p.exchange.transfer.fetcher import FileFetcher
from p2p.exchange.transfer.parallel_download import DownloadTimeouts
from tests.soak.servers import HOSTS, PORT, hosts
from tests.support.nodes.file_holder import GAME, FileHolder, fake_net_admitter
from tests.support.nodes.in_process_mesh import InProcessMesh

FIRST_ADDRESS = 11  # of tests/hosts: 198.51.100.11 and so on
SOURCE = "source"
READY_S = 300.0  # until the processes of all nodes have started
START = "start"  # file with the moment at which all begin
WAYS = ("spread", "star", "rsync", "libtorrent")


def address_of(number: int) -> str:
    """The address of a host; the source has number 0."""
    return f"198.51.100.{FIRST_ADDRESS + number}"


# ---- on a host ----


def begun(folder: Path, name: str) -> float:
    """Say that a node is ready, wait for the moment at which all begin, and return it."""
    (folder / f"{name}.ready").touch()
    while not (folder / START).exists():
        time.sleep(0.05)
    start = float((folder / START).read_text())
    time.sleep(max(0.0, start - time.time()))
    return start


def told(name: str, start: float) -> None:
    """Tell how long a node needed."""
    print(json.dumps({"name": name, "s": time.time() - start}), flush=True)


async def exchange(names: Sequence[str], name: str, folder: Path, file: Path, sha256: str, *, spreads: bool) -> None:
    """Serve the file, or fetch it through the exchange."""
    mesh, holder = InProcessMesh(), FileHolder(folder / name)
    mesh.join(*names)
    mesh.addresses = {it: (f"{address_of(number)}:{PORT}",) for number, it in enumerate(names)}
    async with AsyncExitStack() as stack:
        calls = await stack.enter_async_context(mesh.calls(name))
        plans = RelayChainPlanner(name, calls, lambda: mesh.state, UploadSpeedMeter())
        fetcher = FileFetcher(
            calls, holder.catalogue, fake_net_admitter(holder.folder), DownloadTimeouts(), plans if spreads else None
        )
        holder.incoming = fetcher.incoming
        app = build_node_app({**holder.handlers(), **chain_parent_handlers(plans)}, mesh.gate(name), RequestMetrics({}))
        runner = web.AppRunner(app)
        await runner.setup()
        stack.push_async_callback(runner.cleanup)
        await web.TCPSite(runner, "0.0.0.0", PORT).start()
        if name == SOURCE:
            holder.catalogue.add_unlisted_file(sha256, file)
            await asyncio.to_thread(holder.catalogue.read_chunk_digests, sha256)
            await asyncio.to_thread(begun, folder, name)
        else:
            start = await asyncio.to_thread(begun, folder, name)
            await fetcher.fetch(sha256, "net", GAME, [SOURCE])
            told(name, start)
        await asyncio.Event().wait()


def rsync(name: str, folder: Path, file: Path) -> None:
    """Serve the file by a daemon, or fetch it from there."""
    if name == SOURCE:
        form = folder / "rsyncd.conf"
        form.write_text(f"use chroot = no\nmax connections = 0\n[files]\npath = {file.parent}\nread only = yes\n")
        (folder / f"{name}.ready").touch()
        os.execvp("rsync", ["rsync", "--daemon", "--no-detach", f"--config={form}", f"--port={PORT}"])
    start = begun(folder, name)
    source = f"rsync://{address_of(0)}:{PORT}/files/{file.name}"
    subprocess.run(["rsync", "--whole-file", source, str(folder / f"{name}.rsync")], check=True)
    told(name, start)


def torrent(names: Sequence[str], name: str, folder: Path, file: Path) -> None:
    """Take part in a swarm in which every node knows every other."""
    import libtorrent

    files = libtorrent.file_storage()
    libtorrent.add_files(files, str(file))
    made = libtorrent.create_torrent(files, 256 << 10)
    libtorrent.set_piece_hashes(made, str(file.parent))
    own = file.parent if name == SOURCE else folder / f"{name}.torrent"
    own.mkdir(exist_ok=True)
    session = libtorrent.session(
        {
            "listen_interfaces": f"0.0.0.0:{PORT}", "enable_dht": False, "enable_lsd": False, "enable_upnp": False,
            "enable_natpmp": False, "unchoke_slots_limit": -1, "allow_multiple_connections_per_ip": True,
        }
    )  # fmt: skip
    info = libtorrent.torrent_info(libtorrent.bdecode(libtorrent.bencode(made.generate())))
    start = begun(folder, name)
    handle = session.add_torrent({"ti": info, "save_path": str(own)})
    for number, other in enumerate(names):
        if other != name:
            handle.connect_peer((address_of(number), PORT))
    while not handle.status().is_seeding:
        time.sleep(0.02)
    if name != SOURCE:
        told(name, start)
    signal.pause()


# ---- on the machine ----


def round_of(wish: argparse.Namespace, way: str, names: Sequence[str], file: Path, bound_s: float) -> float:
    """Bring the file to all receivers once; return the seconds until the last one has it."""
    folder = wish.folder / f"{way}-{time.time():.0f}"
    folder.mkdir()
    processes = {}
    for name in names:
        words = [str(HOSTS), "exec", name, sys.executable, "-m", __spec__.name if __spec__ else "", str(folder)]
        words += ["--as", name, "--way", way, "--receivers", str(wish.receivers), "--file", str(file)]
        with (folder / f"{name}.log").open("wb") as log:
            processes[name] = subprocess.Popen(
                words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=log, text=True,
                env={**os.environ, "HOSTS_NET": wish.net},
                start_new_session=True,
            )  # fmt: skip
    lost = names[1 : 1 + int(wish.lost * wish.receivers)]
    try:
        deadline = time.time() + READY_S
        while not all((folder / f"{name}.ready").exists() for name in names):
            assert time.time() < deadline, f"not all are ready: see the logs in {folder}"
            time.sleep(0.1)
        start = time.time() + 1.0
        (folder / "start.part").write_text(str(start))
        (folder / "start.part").rename(folder / START)
        if lost:
            time.sleep(max(0.0, start + bound_s / 2 - time.time()))
            for name in lost:
                os.killpg(processes[name].pid, signal.SIGKILL)
        ready = []
        for name in names[1 + len(lost) :]:
            output = processes[name].stdout
            assert output is not None
            ready.append(json.loads(output.readline())["s"])
        return max(ready)
    finally:
        for process in processes.values():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()


def main() -> None:
    """The command line."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--receivers", type=int, default=8)
    parser.add_argument("--rate", default="100mbit")
    parser.add_argument("--mib", type=int, default=48)
    parser.add_argument("--lost", type=float, default=0.0)
    parser.add_argument("--runs", type=int, default=1)
    parser.add_argument("--ways", nargs="+", choices=WAYS, default=WAYS)
    parser.add_argument("--as", dest="name", help=argparse.SUPPRESS)
    parser.add_argument("--way", choices=WAYS, help=argparse.SUPPRESS)
    parser.add_argument("--file", type=Path, help=argparse.SUPPRESS)
    wish = parser.parse_args()
    names = [SOURCE, *(f"host-{number}" for number in range(wish.receivers))]
    if wish.name is not None:
        if wish.way == "rsync":
            rsync(wish.name, wish.folder, wish.file)
        elif wish.way == "libtorrent":
            torrent(names, wish.name, wish.folder, wish.file)
        else:
            spreads, sha256 = wish.way == "spread", hashlib.sha256(wish.file.read_bytes()).hexdigest()
            asyncio.run(exchange(names, wish.name, wish.folder, wish.file, sha256, spreads=spreads))
        return
    wish.folder.mkdir(parents=True, exist_ok=True)
    file = wish.folder / "content" / "net.pth"
    file.parent.mkdir(exist_ok=True)
    file.write_bytes(os.urandom(wish.mib << 20))
    bound_s = wish.mib * (1 << 20) * 8 / (int(wish.rate.removesuffix("mbit")) * 1e6)
    wish.net = f"spread-{os.getpid()}"
    hosts(wish.net, "up", *(f"{name}/public/{wish.rate}" for name in names))
    for name in names:  # large packets, as real network cards take them: two cores have the work of all hosts
        for space, link in ((f"{wish.net}.{name}", "wan"), (wish.net, name)):
            subprocess.run(["ip", "-n", space, "link", "set", link, "gso_max_segs", "44"], check=True)
            shaped = ["root", "tbf", "rate", wish.rate, "burst", "128kb", "latency", "200ms"]
            subprocess.run(["tc", "-n", space, "qdisc", "replace", "dev", link, *shaped], check=True)
    try:
        for way in wish.ways:
            took = [round_of(wish, way, names, file, bound_s) for _ in range(wish.runs)]
            row = {"way": way, "s": round(median(took), 2), "times_the_bound": round(median(took) / bound_s, 2)}
            print(json.dumps({**row, "runs": [round(it, 2) for it in took]}), flush=True)
    finally:
        hosts(wish.net, "down")


if __name__ == "__main__":
    main()
