"""`python -m tests.browser [MACHINES]`: serves the dashboard with prepared answers, for those who work on it."""

import asyncio
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.browser.fake_cluster import FakeCluster
from tests.browser.server import fake_server


async def main() -> None:
    """Serve until Ctrl-C."""
    with TemporaryDirectory() as folder:
        async with fake_server(Path(folder), 8771, keep=False) as prepared:
            prepared.cluster = FakeCluster(machines=int((sys.argv[1:] or ["50"])[0]))
            print(prepared.url)
            await asyncio.Event().wait()


if __name__ == "__main__":
    asyncio.run(main())
