"""Small stored files are read without a version, as releases wrote them, and never with a newer one."""

import asyncio
import json

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.node.data_folder import lock_data_folder
from ringrift_core.errors import RulesError, StorageError
from ringrift_core.evaluation.matches.match_file import (
    UNRATED_FILE,
    read_rating_exclusions,
    write_rating_exclusions,
)
from ringrift_core.game.record_reader import parse_header
from ringrift_core.training.run_files.run_folder import SAVED_FILE, read_saved_step, write_saved_step


async def open_folder(folder):
    async with lock_data_folder(folder):
        return json.loads(folder.formats_file.read_text())["versions"]


def test_a_folder_gets_versions_and_keeps_those_of_unknown_files(tmp_path):
    folder = NodeFolder(tmp_path)
    versions = asyncio.run(open_folder(folder))
    assert versions["data/withdrawn.json"] == 1
    folder.formats_file.write_text('{"versions": {"data/later.json": 3}}')
    assert asyncio.run(open_folder(folder)) == {**versions, "data/later.json": 3}


@pytest.mark.parametrize(
    ("content", "message"),
    [('{"versions": {"data/gpus.json": 2}}', "gpus.json has format version 2.*upgrade"), ("{", "is damaged")],
)
def test_a_folder_of_unknown_formats_is_refused_unchanged(tmp_path, content, message):
    folder = NodeFolder(tmp_path)
    asyncio.run(open_folder(folder))
    folder.formats_file.write_text(content)
    with pytest.raises(StorageError, match=message):
        asyncio.run(open_folder(folder))
    assert folder.formats_file.read_text() == content


def test_the_list_of_unrated_matches(tmp_path):
    path = tmp_path / UNRATED_FILE
    path.write_text("0123 refuted\n")
    write_rating_exclusions(tmp_path, read_rating_exclusions(tmp_path))
    assert read_rating_exclusions(tmp_path) == {"0123": "refuted"}
    path.write_text(path.read_text().replace("/1", "/2"))
    with pytest.raises(StorageError, match="unrated/2: upgrade"):
        read_rating_exclusions(tmp_path)


def test_the_saved_step(tmp_path):
    path = tmp_path / SAVED_FILE
    path.write_text('{"step": 12}')
    write_saved_step(tmp_path, read_saved_step(tmp_path))
    assert read_saved_step(tmp_path) == 12
    path.write_text(path.read_text().replace("/1", "/2"))
    assert read_saved_step(tmp_path) == 0


def test_a_game_record():
    record = {"bd": "hex8", "n": 2}
    assert parse_header(record) == parse_header({**record, "record_version": "1"})
    with pytest.raises(RulesError, match="unknown version 2"):
        parse_header({**record, "record_version": 2})
