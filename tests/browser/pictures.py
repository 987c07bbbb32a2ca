"""`python -m tests.browser.pictures [URL]`: makes the pictures of the dashboard in docs/images.

The experiment is made up. The overview and the game come from the node at URL.
"""

import asyncio
import base64
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from p2p.cli.report.command import report
from tests.browser.chromium import Page, chromium
from tests.browser.fake_experiments import add_experiments
from tests.browser.server import fake_server

IMAGES = Path(__file__).parents[2] / "docs" / "images"
SIZE = (1280, 900)
OVERVIEW_SIZE = (1280, 728)  # ends above the command that names the data folder
QUALITY = 80
BYTES_MAX = 150_000
CHOICES = 4  # that the search looked at, at least
# A ply in the middle third of a recorded game at which the search changed the net's mind most.
PLY = """(() => {
  const { answers } = JSON.parse(document.getElementById('record').textContent);
  const games = Object.entries(answers).filter(([route, game]) => /^games\\/[^/]+$/.test(route) && game.plies);
  const plies = games.flatMap(([route, { plies }]) => plies
    .map((ply, index) => ({ place: `${route}/${index}`, searched: ply.searched ?? [] }))
    .slice(plies.length / 3, 2 * plies.length / 3));
  const doubt = ({ searched }) => Math.max(...searched.map(it => it.prior)) - searched[0].prior;
  return plies.filter(it => it.searched.length >= CHOICES).sort((a, b) => doubt(b) - doubt(a))[0]?.place;
})()""".replace("CHOICES", str(CHOICES))


async def save(page: Page, name: str) -> None:
    """Write the picture of a view, once it is complete."""
    await page.until("document.querySelector('.board, .experiment .line') && !document.querySelector('[aria-busy]')")
    found = await page.call("Page.captureScreenshot", format="webp", quality=QUALITY)
    content = base64.b64decode(found["data"])
    assert len(content) < BYTES_MAX, f"{name} has {len(content)} bytes"
    (IMAGES / f"{name}.webp").write_bytes(content)


async def main(url: str | None = None) -> None:
    """Write the picture with made-up data and, given a node, the others."""
    with TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        async with fake_server(Path(folder)) as prepared, chromium(Path(folder) / "profile") as page:
            add_experiments(prepared.cluster)
            await page.look(*SIZE)
            await page.open(f"{prepared.url}#experiments/4")
            await save(page, "experiments")
            if url is None:
                return

            await page.look(*OVERVIEW_SIZE)
            await page.open(f"{url}/dashboard")
            await save(page, "dashboard")

            page_file = Path(folder) / "run.html"
            await asyncio.to_thread(report, page_file, url)
            await page.look(*SIZE)
            await page.open(page_file.as_uri())
            place = await page.js(PLY)
            assert place, "no recorded game has search data yet; wait for some games"
            await page.js(f"location.hash = '{place}'")
            await page.until("document.querySelector('.cand')")
            await save(page, "game")


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
