"""`ringrift-p2p rent`: real nodes on machines of a provider on loopback, from one command to the proven end."""

import asyncio
import hashlib
import subprocess
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

from tests.clouds.market import CallFault, Host
from tests.soak.harness.rented_machines import PROGRAM, Owner, RentedMachines, joined
from tests.support.system.certificates import write_certificate
from tests.support.system.waiting import DEADLINE_S


def test_one_command_rents_a_cluster_with_tls_and_another_one_ends_it(tmp_path: Path):
    asyncio.run(rent_and_end(tmp_path))


async def rent_and_end(folder: Path) -> None:
    async with RentedMachines(folder, [Host(f"h{at}") for at in range(4)], "runpod") as cloud:
        cloud.market.script("rent", CallFault.LOST)
        owner = Owner(folder / "owner", cloud, budget_dollars=5.0, max_nodes=2)
        certificate, key = write_certificate(folder)
        owner.settings["node"] |= {"tls_cert": str(certificate), "tls_key": str(key)}
        process = owner.start()
        try:
            await owner.until(lambda costs: joined(costs) == 2)
            assert len(cloud.market.existing()) == 2
            log = owner.folder.with_suffix(".log").read_text()
            assert log.startswith("machines:  2 with RTX 4090 at runpod")
            assert "machine awake" in log
            guest = [*PROGRAM, "rent", "--data-dir", str(folder / cloud.market.existing()[0].order.name)]
            refused = await asyncio.to_thread(subprocess.run, guest, capture_output=True, text=True, timeout=DEADLINE_S)
            assert "guests may not GET /costs" in refused.stderr
            ordered = cloud.market.existing()[0].order.environment
            assert await asyncio.to_thread(download, ordered["RENTAL_SOURCE"]) == (200, ordered["RENTAL_SHA256"])
            assert (await asyncio.to_thread(download, f"{ordered['RENTAL_SOURCE']}0"))[0] == 404
            assert "the providers confirm that no machines are left" in await owner.end_all()
            assert cloud.market.existing() == []
            costs = await owner.cost_report()
            assert costs is not None
            assert 0 < cloud.market.dollars() <= costs.dollars < 0.1
        finally:
            process.terminate()
            process.wait()


def download(url: str) -> tuple[int, str]:
    """The status of a visitor's request, and the SHA-256 of the answer."""
    with closing(HTTPConnection(urlsplit(url).netloc, timeout=DEADLINE_S)) as connection:
        connection.request("GET", urlsplit(url).path, headers={"Via": "a visitor"})
        answer = connection.getresponse()
        return answer.status, hashlib.sha256(answer.read()).hexdigest()


def test_machines_end_without_a_node(tmp_path: Path):
    asyncio.run(end_alone(tmp_path))


async def end_alone(folder: Path) -> None:
    async with RentedMachines(folder, [Host("h1")], "runpod") as cloud:
        owner = Owner(folder / "owner", cloud, budget_dollars=5.0, max_nodes=1)
        process = owner.start()
        await owner.until(lambda costs: len(costs.machines) == 1)
        process.kill()
        process.wait()
        assert "no rented machines are left" in await owner.end_all()
        assert cloud.market.existing() == []
