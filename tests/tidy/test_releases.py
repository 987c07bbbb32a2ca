"""The source and the manual describe today's product. Only a few files may name an earlier release."""

import re

import pytest

from ringrift_core.config.version import VERSION
from tests.tidy import ROOT, tracked

MINOR = int(VERSION.split(".")[1])
EARLIER = f"0[.](?:{'|'.join(str(minor) for minor in range(1, MINOR))})"
EARLIER_RELEASE = re.compile(
    rf"(?<![\w.=/-]){EARLIER}[.]0(?![\w-]|[.]\d)"  # its full number, but not a part of an address
    rf"|\b(?:releases?|nodes of|programs of) (?:before |up to )?{EARLIER}\b"
    r"|\b(?:earlier|older|old) releases?\b"
    r"|\b(?:release|version) (?=\d*[a-f])(?=[a-f]*\d)[0-9a-f]{7,8}\b",  # by its commit
    re.IGNORECASE,
)
HISTORY = ("CHANGELOG.md", "docs/formats/versions.md", "docs/model-card.md")
NOT_OUR_TEXT = ("constraints.txt", "tests/", "p2p/dashboard/vendor/")  # tests open the data of releases by their names
DATA_SUFFIXES = {".pth", ".png", ".jsonl", ".csv"}


def may_name_releases(name: str) -> bool:
    return name in HISTORY or name.startswith(NOT_OUR_TEXT) or re.search(r"migrations?(/|[.]py$)", name) is not None


def test_nothing_names_an_earlier_release():
    texts = {
        str(path.relative_to(ROOT)): path.read_text("utf-8", "replace")
        for path in tracked()
        if path.suffix not in DATA_SUFFIXES and path.is_file()
    }
    mentions = [
        f"{name}:{number}: {match[0]}"
        for name, text in texts.items()
        if not may_name_releases(name)
        for number, line in enumerate(text.splitlines(), 1)
        if ("0." in line or "elease" in line or "ersion" in line) and (match := EARLIER_RELEASE.search(line))
    ]
    assert not mentions, "\n".join(mentions)


@pytest.mark.parametrize(
    ("bad", "good"),
    [
        ("as 0.4.0 does", f"as {VERSION} does"),
        ("since 0.6.0.", "on 10.0.6.0/24 and 0.1.0.7"),
        ("programs of 0.3 read it", "a weight of 0.3"),
        ("Earlier releases reject it", "earlier nets played it"),
        ("nodes of release 4229e15", "version 12345678"),
    ],
)
def test_each_way_to_name_one_is_noticed(bad, good):
    assert EARLIER_RELEASE.search(bad)
    assert not EARLIER_RELEASE.search(good)
