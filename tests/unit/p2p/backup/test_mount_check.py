"""A backup notices that the drive of earlier ones is not mounted."""

import os

import pytest

from managers.machine.node_folder import NodeFolder
from p2p.backup.mount_check import describe_unmounted_drive, record_mount_point
from ringrift_core.errors import StorageError


@pytest.fixture
def folder(tmp_path):
    folder = NodeFolder(tmp_path / "node")
    folder.backup_drives.parent.mkdir(parents=True)
    return folder


def test_only_a_target_on_a_known_drive_needs_that_drive(tmp_path, folder, monkeypatch):
    mounted = {tmp_path, tmp_path / "usb"}
    monkeypatch.setattr(os.path, "ismount", mounted.__contains__)
    external = tmp_path / "usb/backup"
    internal = tmp_path / "backup"
    for target in (external, external, internal):
        record_mount_point(folder, target)
    assert folder.backup_drives.read_text().count('/usb"') == 1
    assert describe_unmounted_drive(folder, external) == ""
    mounted.clear()
    assert f"not mounted at {tmp_path / 'usb'}" in describe_unmounted_drive(folder, external)
    assert describe_unmounted_drive(folder, internal) == ""


def test_a_damaged_list_of_drives_is_reported(tmp_path, folder):
    folder.backup_drives.write_text("{")
    with pytest.raises(StorageError, match="damaged"):
        describe_unmounted_drive(folder, tmp_path)
