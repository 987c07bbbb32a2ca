"""Names and messages that come from strangers, and answers without what is not known: shown as text, whatever it is."""

from collections.abc import Callable
from dataclasses import fields, is_dataclass
from itertools import cycle
from types import NoneType
from typing import get_args

import pytest
from pydantic import BaseModel

from tests.browser.chromium import Page
from tests.browser.server import FakeDashboardApi
from tests.browser.test_dashboard import ONE_BOARD, browse, go

TEXTS = (
    "<script>document.title = 'taken'</script>",
    "<img src=x onerror=\"document.title = 'taken'\">",
    "\u202eشبكة تتعلم اللعب 42\u202c",
    "x" * 10_000,
    "many words " * 1000,
    "${location = 'about:blank'} {{7*7}} ' \" ` &lt;",
)
TOLD = {  # fields with words of others; all others are names of ours, by which the page finds things
    "node", "node_id", "name", "why", "reason", "second", "says", "cost", "unfit", "hardware", "progress", "label",
    "text", "arch", "last_error", "detail", "source",
}  # fmt: skip
NOTATION = ("/games", "/play", "/lessons", "/models")  # where a `text` is a ply


def hostile(found: BaseModel, path: str) -> object:
    """An answer in which strangers have chosen all names and messages."""
    texts = cycle(TEXTS)
    told = TOLD - ({"text"} if path.startswith(NOTATION) else set())

    def changed(value: object, name: str = "") -> object:
        if isinstance(value, dict):
            return {key: changed(it, key) for key, it in value.items()}
        if isinstance(value, list):
            return [changed(it, name) for it in value]
        return next(texts) if isinstance(value, str) and name in told | {"lines"} else value

    return changed(found.model_dump(mode="json", by_alias=True))


def bare(found: object, _path: str = "") -> object:
    """An answer without any field that may be unknown."""
    if isinstance(found, BaseModel):
        model = type(found).model_fields
        known = [name for name, field in model.items() if NoneType not in get_args(field.annotation)]
        return {model[name].alias or name: bare(getattr(found, name)) for name in known}
    if is_dataclass(found):
        return {it.name: bare(getattr(found, it.name)) for it in fields(found)}
    if isinstance(found, dict):
        return {key: bare(it) for key, it in found.items()}
    return [bare(it) for it in found] if isinstance(found, (list, tuple)) else found


@pytest.mark.parametrize("changed", [hostile, bare])
def test_whatever_is_told_is_shown_as_text_and_breaks_nothing(changed: Callable[[BaseModel, str], object]):
    async def use(page: Page, prepared: FakeDashboardApi) -> None:
        prepared.changed = changed
        await page.open(prepared.url)
        shown = ""
        for place in ONE_BOARD:
            await go(page, place)
            for width in (390, 1280):
                await page.look(width)
                await page.until(f"document.documentElement.scrollWidth === {width}")
            shown += str(await page.js("document.querySelector('main').textContent"))
        assert await page.js("document.images.length + document.scripts.length") == 1, "only our script is there"
        assert "taken" not in str(await page.js("document.title"))
        if changed is hostile:
            assert [text for text in TEXTS if text[:50] not in shown] == []
        else:
            assert "undefined" not in shown
            assert "NaN" not in shown

    browse(use)
