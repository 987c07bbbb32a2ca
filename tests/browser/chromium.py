"""Chromium without a window, driven by its DevTools protocol (chromedevtools.github.io/devtools-protocol).

async with chromium(folder) as page:
    await page.open("http://127.0.0.1:8770/dashboard")
    await page.press("Tab", "Enter")
"""

import asyncio
import base64
import json
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import aiohttp

from tests.support.system.waiting import DEADLINE_S

NAMES = ("chromium", "chromium-browser", "google-chrome", "chrome")
POLL_S = 0.02
OPTIONS = (
    "--headless=new", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--no-first-run", "--lang=en",
    "--remote-debugging-port=0", "--disable-background-networking", "--disable-component-update", "--hide-scrollbars",
)  # fmt: skip
UNTIL = "new Promise(done => { const look = () => { const it = IT; it ? done(it) : setTimeout(look, 20) }; look() })"
MIDDLE = """(() => {
  const found = ELEMENT;
  if (!found) return null;
  found.scrollIntoView({ block: 'center', inline: 'center' });
  const { x, y, width, height } = found.getBoundingClientRect();
  return [x + width / 2, y + height / 2];
})()"""
CODES = {
    "Enter": 13,
    "Tab": 9,
    "Escape": 27,
    " ": 32,
    "ArrowLeft": 37,
    "ArrowUp": 38,
    "ArrowRight": 39,
    "ArrowDown": 40,
}


def program() -> str | None:
    """The path of a browser; None if there is none."""
    return next((path for name in NAMES if (path := shutil.which(name))), None)


class Page:
    """A tab, and what the page has written on its console."""

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.errors: list[str] = []
        self._ignored: list[str] = []
        self._socket = socket
        self._responses: dict[int, asyncio.Future[dict]] = {}
        self._number = 0

    async def read(self) -> None:
        """Take answers and notices until the browser ends."""
        async for message in self._socket:
            found = json.loads(message.data)
            if "id" in found:
                answer = self._responses.pop(found["id"])
                if not answer.done():
                    answer.set_result(found)
            elif found["method"] == "Runtime.exceptionThrown":
                self.errors.append(
                    str(found["params"]["exceptionDetails"].get("exception", {}).get("description", found))
                )
            elif found["method"] == "Log.entryAdded" and found["params"]["entry"]["level"] == "error":
                entry = found["params"]["entry"]
                error = f"{entry['text']} {entry.get('url', '')}"
                if not any(text in error for text in self._ignored):
                    self.errors.append(error)

    def ignore_errors(self, text: str) -> None:
        """Drop the failed requests whose message contains a text, also later ones: the page polls at its own pace."""
        self._ignored.append(text)
        self.errors = [error for error in self.errors if text not in error]

    async def call(self, method: str, **arguments: object) -> dict:
        """Call a method of the protocol."""
        self._number += 1
        answer = self._responses[self._number] = asyncio.get_running_loop().create_future()
        await self._socket.send_json({"id": self._number, "method": method, "params": arguments})
        async with asyncio.timeout(DEADLINE_S):
            found = await answer
        assert "error" not in found, f"{method}: {found['error']}"
        return found["result"]

    async def js(self, expression: str) -> object:
        """The value of a JavaScript expression."""
        found = await self.call("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in found, f"{expression}: {found['exceptionDetails']}"
        return found["result"].get("value")

    async def until(self, expression: str) -> object:
        """Wait until an expression is true, and return its value."""
        look = UNTIL.replace("IT", expression)
        try:
            return await self.js(look)
        except TimeoutError:
            text = await self.js("document.body.innerText")
            raise AssertionError(f"never true: {expression}\n{str(text)[:3000]}\n{self.errors}") from None

    async def open(self, url: str) -> None:
        """Load a page anew, and wait until it shows something."""
        await self.call("Page.navigate", url="about:blank")
        await self.call("Page.navigate", url=url)
        while not await self.js("document.querySelector('main')?.innerText"):  # noqa: ASYNC110 - the page has no events
            await asyncio.sleep(POLL_S)

    async def look(self, width: int, height: int = 900, *, dark: bool = False) -> None:
        """Set the size of the window, and light or dark; colours change at once."""
        await self.call(
            "Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=width < 600
        )
        features = {"prefers-color-scheme": "dark" if dark else "light", "prefers-reduced-motion": "reduce"}
        await self.call(
            "Emulation.setEmulatedMedia", features=[{"name": name, "value": it} for name, it in features.items()]
        )

    async def press(self, *keys: str) -> None:
        """Press keys, by the names that JavaScript has for them."""
        for key in keys:
            text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
            event = {"key": key, "code": key, "windowsVirtualKeyCode": CODES.get(key, 0)}
            await self.call("Input.dispatchKeyEvent", type="keyDown", text=text, **event)
            await self.call("Input.dispatchKeyEvent", type="keyUp", **event)

    async def click(self, element: str) -> None:
        """Wait until there is an element, given as a JavaScript expression, and click its middle with the mouse."""
        x, y = await self.until(MIDDLE.replace("ELEMENT", element))
        for event in ("mouseMoved", "mousePressed", "mouseReleased"):
            await self.call("Input.dispatchMouseEvent", type=event, x=x, y=y, button="left", clickCount=1)

    async def tap(self, element: str) -> None:
        """Touch the middle of an element, which must be in view already."""
        x, y = await self.until(MIDDLE.replace("ELEMENT", element).replace("found.scrollIntoView", "void "))
        await self.call("Input.dispatchTouchEvent", type="touchStart", touchPoints=[{"x": x, "y": y}])
        await self.call("Input.dispatchTouchEvent", type="touchEnd", touchPoints=[])

    async def picture(self) -> bytes:
        """What the window shows, as PNG."""
        return base64.b64decode((await self.call("Page.captureScreenshot"))["data"])


@asynccontextmanager
async def chromium(folder: Path, *options: str) -> AsyncIterator[Page]:
    """A browser with one tab, until the block ends; the folder gets its profile."""
    path = program()
    assert path is not None, "there is no Chromium"
    process = await asyncio.create_subprocess_exec(
        path, *OPTIONS, *options, f"--user-data-dir={folder}", "about:blank",
        stdout=asyncio.subprocess.DEVNULL, stderr=asyncio.subprocess.DEVNULL,
    )  # fmt: skip
    try:
        port = await asyncio.to_thread(_port, folder / "DevToolsActivePort")
        async with aiohttp.ClientSession() as session:
            async with session.get(f"http://127.0.0.1:{port}/json") as answer:
                tab = next(it for it in await answer.json() if it["type"] == "page")
            async with session.ws_connect(tab["webSocketDebuggerUrl"], max_msg_size=0) as socket:
                page = Page(socket)
                reading = asyncio.create_task(page.read())
                for domain in ("Page", "Runtime", "Log"):
                    await page.call(f"{domain}.enable")
                await page.call("Emulation.setFocusEmulationEnabled", enabled=True)
                yield page
                reading.cancel()
    finally:
        process.terminate()
        await process.wait()


def _port(file: Path) -> int:
    """The port that the browser has written into its profile."""
    end = time.monotonic() + DEADLINE_S
    while time.monotonic() < end:
        if file.exists() and (lines := file.read_text().splitlines()):
            return int(lines[0])
        time.sleep(POLL_S)
    raise TimeoutError("Chromium does not start")
