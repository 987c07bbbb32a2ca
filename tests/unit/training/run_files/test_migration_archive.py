"""A run as one file: what goes in comes out, and what another node may send instead is refused."""

from pathlib import Path
from zipfile import ZIP_DEFLATED, ZipFile

import pytest

from ringrift_core.errors import StorageError
from ringrift_core.training.run_files.migration_archive import (
    ARCHIVED_FILES,
    HEADER_FILE,
    RunArchiveHeader,
    pack_run,
    read_archive_header,
    unpack_run,
)
from ringrift_core.training.run_files.run_folder import read_saved_step, write_saved_step

COPY = RunArchiveHeader(job="training-1", game="hex8_2p", step=40)


@pytest.fixture
def run(tmp_path: Path) -> Path:
    """A folder with something in each file, and others that depend on the machine."""
    folder = tmp_path / "run"
    folder.mkdir()
    for name in (*ARCHIVED_FILES, "tuned.json", "lock"):
        (folder / name).write_text(f"what {name} says")
    return folder


def packed(run: Path) -> Path:
    pack_run(run, run.parent / "copy", COPY)
    return run.parent / "copy"


def test_a_copy_has_what_a_run_needs_on_another_machine(run: Path, tmp_path: Path):
    path = packed(run)
    assert read_archive_header(path) == COPY
    unpack_run(path, tmp_path / "there")
    found = {it.name: it.read_bytes() for it in (tmp_path / "there").iterdir()}
    assert found == {name: (run / name).read_bytes() for name in ARCHIVED_FILES}


def test_a_run_without_a_saved_state_is_not_copied(run: Path):
    (run / "state.pt").unlink()
    with pytest.raises(StorageError, match=r"state.pt cannot be copied"):
        packed(run)


@pytest.mark.parametrize("planted", ["more", "less", "twice", "outside", "packed", "head", "cut", "empty"])
def test_what_is_no_copy_is_refused_before_anything_is_written(run: Path, tmp_path: Path, planted: str):
    files = {HEADER_FILE: COPY.model_dump_json(), **dict.fromkeys(ARCHIVED_FILES, "something")}
    changed = {"more": {"candidate.pth": ""}, "outside": {"../lock": ""}, "head": {HEADER_FILE: "{}"}}.get(planted, {})
    path = tmp_path / "copy"
    with ZipFile(path, "w", ZIP_DEFLATED if planted == "packed" else 0) as archive:
        for name, content in {**files, **changed}.items():
            if (planted, name) != ("less", ARCHIVED_FILES[0]):
                archive.writestr(name, content)
        if planted == "twice":
            with pytest.warns(UserWarning, match="Duplicate"):
                archive.writestr(ARCHIVED_FILES[0], "")
    if planted in {"cut", "empty"}:
        path.write_bytes(path.read_bytes()[: 100 if planted == "cut" else 0])
    with pytest.raises(StorageError, match="not a training run archive"):
        read_archive_header(path)
    if planted != "head":
        with pytest.raises(StorageError, match="not a training run archive"):
            unpack_run(path, tmp_path / "there")
        assert [*(tmp_path / "there").iterdir()] == []


def test_the_step_of_a_saved_state_is_known_without_reading_that(tmp_path: Path):
    assert read_saved_step(tmp_path) == 0
    write_saved_step(tmp_path, 40)
    assert read_saved_step(tmp_path) == 40
    for content in ("", "[]", '{"step": "a"}', '{"step": -1}', "[" * 1000):
        (tmp_path / "saved.json").write_text(content)
        assert read_saved_step(tmp_path) == 0
