"""The canonical files follow the champions; what a person put there is reported and left alone for a while."""

import asyncio
import json
from pathlib import Path

import pytest

from managers.machine.node_folder import NodeFolder
from managers.promotion.installer import REINSTALL_AFTER_S, ModelInstaller
from managers.runtime.live_settings import LiveSettings
from managers.state.commands import RollBack
from ringrift_core.config.schema import Settings
from ringrift_core.config.settings_sections import PromotionSettings
from ringrift_core.game.config_key import ConfigKey
from ringrift_core.registry.model_files import file_sha256
from tests.support.builders.cluster_state import GAME, START
from tests.support.system.full_disk import full_disk_at
from tests.support.system.io_errors import unreadable
from tests.support.system.threadless_loop import loop_time, threadless
from tests.unit.managers.stored_gauntlets import GauntletState
from tests.unit.registry.nets import NOW, SavedNet, family

KEY = ConfigKey.parse(GAME)


@pytest.fixture(scope="module")
def nets(tmp_path_factory: pytest.TempPathFactory) -> list[SavedNet]:
    return family(tmp_path_factory.mktemp("nets"), 2)


@pytest.fixture
def world(nets: list[SavedNet]) -> GauntletState:
    world = GauntletState()
    world.force_promote(nets[0].sha256)
    return world


@pytest.fixture
def installer(tmp_path: Path, nets: list[SavedNet]) -> ModelInstaller:
    return installer_of(tmp_path, nets)


def installer_of(root: Path, nets: list[SavedNet], **promotion: object) -> ModelInstaller:
    settings = Settings(promotion=PromotionSettings.model_validate(promotion))
    installer = ModelInstaller(LiveSettings(settings), NodeFolder(root))
    for net in nets:
        installer.registry.register(net.path, NOW)
    return installer


def canonical(installer: ModelInstaller) -> Path:
    return installer.registry.files.canonical_path(KEY)


def test_a_champion_is_installed_once(installer, world, nets):
    (finding,) = installer.install_champions(world.state, START)
    assert (finding.game, finding.reason, finding.subject) == (GAME, "Installed", nets[0].sha256)
    assert file_sha256(canonical(installer)) == nets[0].sha256
    assert installer.install_champions(world.state, START) == ()
    assert installer.verify_installed(world.state, START) == ()


def test_without_the_installer_there_is_no_canonical_file(installer, world):
    """The removal test: the state alone puts nothing into `models/`."""
    assert world.learner().champion is not None
    assert not canonical(installer).exists()


def test_a_flipped_byte_is_reported_at_once_left_for_a_while_and_then_made_good(installer, world, nets):
    installer.install_champions(world.state, START)
    content = bytearray(canonical(installer).read_bytes())
    content[1000] ^= 1
    canonical(installer).write_bytes(content)
    strange = file_sha256(canonical(installer))
    (finding,) = installer.verify_installed(world.state, START)
    assert (finding.reason, finding.subject) == ("Damaged", strange)
    assert strange is not None
    assert strange[:16] in finding.message
    assert "reinstalled in 900 s" in finding.message
    assert installer.install_champions(world.state, START) == ()
    (finding,) = installer.verify_installed(world.state, START + REINSTALL_AFTER_S - 1)
    assert file_sha256(canonical(installer)) == strange
    (finding,) = installer.verify_installed(world.state, START + REINSTALL_AFTER_S)
    assert (finding.reason, finding.subject) == ("Installed", nets[0].sha256)
    assert file_sha256(canonical(installer)) == nets[0].sha256
    assert file_sha256(installer.registry.files.backup_path(KEY)) == strange
    assert installer.verify_installed(world.state, START + REINSTALL_AFTER_S) == ()


def test_a_strange_file_that_is_gone_again_is_forgotten(installer, world):
    installer.install_champions(world.state, START)
    content = canonical(installer).read_bytes()
    canonical(installer).write_bytes(b"strange")
    installer.verify_installed(world.state, START)
    canonical(installer).write_bytes(content)
    assert installer.verify_installed(world.state, START + REINSTALL_AFTER_S) == ()
    canonical(installer).write_bytes(b"strange")
    assert installer.verify_installed(world.state, START + REINSTALL_AFTER_S)[0].reason == "Damaged"


def test_a_missing_file_is_reported_and_made_again(installer, world, nets):
    installer.install_champions(world.state, START)
    canonical(installer).unlink()
    (finding,) = installer.verify_installed(world.state, START)
    assert (finding.reason, finding.subject) == ("Damaged", "")
    assert "is missing" in finding.message
    assert installer.verify_installed(world.state, START + REINSTALL_AFTER_S)[0].reason == "Installed"
    assert file_sha256(canonical(installer)) == nets[0].sha256


def test_a_new_champion_replaces_a_strange_file_without_waiting(installer, world, nets):
    installer.install_champions(world.state, START)
    canonical(installer).write_bytes(b"strange")
    installer.verify_installed(world.state, START)
    world.force_promote(nets[1].sha256)
    installer.install_champions(world.state, START)
    assert file_sha256(canonical(installer)) == nets[1].sha256
    assert installer.verify_installed(world.state, START + REINSTALL_AFTER_S) == ()


def test_what_is_blocked_in_the_state_is_blocked_in_the_registry_and_the_champion_before_is_back(
    installer, world, nets
):
    world.force_promote(nets[1].sha256)
    installer.install_champions(world.state, START)
    world.do(RollBack(game=GAME, expected=nets[1].sha256, to=nets[0].sha256, trigger="manual", reason="weak"))
    installer.install_champions(world.state, START)
    assert installer.registry.blocked() == {nets[1].sha256: "weak"}
    assert file_sha256(canonical(installer)) == nets[0].sha256


def test_the_history_is_a_file_newest_first_that_is_written_only_when_it_changes(tmp_path, installer, world, nets):
    path = tmp_path / "data" / "rollback_history.json"
    installer.install_champions(world.state, START)
    assert not path.exists()
    for reason in ("first", "second"):
        world.now += 60
        world.force_promote(nets[1].sha256)
        world.do(RollBack(game=GAME, expected=nets[1].sha256, to=nets[0].sha256, trigger="manual", reason=reason))
    installer.install_champions(world.state, world.now)
    rows = json.loads(path.read_text())
    assert [(row["reason"], row["from_version"], row["to_version"]) for row in rows] == [
        ("second", 2, 1),
        ("first", 2, 1),
    ]
    written = path.stat()
    installer.install_champions(world.state, world.now)
    with unreadable(path):
        assert installer.install_champions(world.state, world.now), "a read error is reported"
    assert path.stat().st_ino == written.st_ino
    path.write_text("Damaged")
    installer.install_champions(world.state, world.now)
    assert len(json.loads(path.read_text())) == 2


def test_a_champion_that_nobody_has_here_is_a_finding(installer, world):
    world.force_promote("f" * 64)
    (finding,) = installer.install_champions(world.state, START)
    assert (finding.reason, finding.subject) == ("Missing", "f" * 64)
    assert "does not have the champion's net" in finding.message


def test_in_a_cluster_the_net_of_a_new_champion_is_awaited_and_missing_when_it_does_not_come(installer, world):
    world.join("a")
    world.join("b")
    world.force_promote("f" * 64)
    patience_s = Settings().promotion.distribution_timeout_seconds
    found = [
        finding
        for after_s in (0, patience_s - 1, patience_s)
        for finding in installer.install_champions(world.state, START + after_s)
    ]
    assert [it.reason for it in found] == ["Awaited", "Awaited", "Missing"]
    assert "see MODEL_SYNC" in found[-1].message


def test_a_joining_node_awaits_the_net_of_the_only_member(installer, world):
    world.join("a")
    world.force_promote("f" * 64)
    assert [finding.reason for finding in installer.install_champions(world.state, START)] == ["Awaited"]


def test_a_full_disk_is_a_finding_and_the_next_look_succeeds(installer, world, nets, monkeypatch):
    installer._write_ratings(world.state.learners.values())  # so that the net is the first file to be written
    with monkeypatch.context() as disk:
        full_disk_at(disk, 0)
        (finding,) = installer.install_champions(world.state, START)
    assert finding.reason == "Failed"
    assert "free some space" in finding.message
    assert not canonical(installer).exists()
    assert installer.install_champions(world.state, START)[0].reason == "Installed"
    assert file_sha256(canonical(installer)) == nets[0].sha256


def test_a_history_that_cannot_be_written_is_a_finding_and_the_next_look_succeeds(
    tmp_path, installer, world, nets, monkeypatch
):
    installer.install_champions(world.state, START)
    world.force_promote(nets[1].sha256)
    world.do(RollBack(game=GAME, expected=nets[1].sha256, to=nets[0].sha256, trigger="manual", reason="weak"))
    installer.registry.block(nets[1].sha256, "weak", NOW)
    installer._write_ratings(world.state.learners.values())
    with monkeypatch.context() as disk:
        full_disk_at(disk, 0)
        (finding,) = installer.install_champions(world.state, START)
    assert finding.reason == "Failed"
    assert "rollback_history.json" in finding.message
    installer.install_champions(world.state, START)
    assert (tmp_path / "data" / "rollback_history.json").exists()


def test_a_failed_installation_is_known_and_not_waited_for_until_one_succeeds(installer, world, nets):
    canonical(installer).mkdir(parents=True)
    installer.install_champions(world.state, START)
    assert canonical(installer).name in installer.describe_failure(GAME, nets[0].sha256)
    assert asyncio.run(installer.wait_installed(GAME, nets[0].sha256, timeout_s=float("inf"))) is None
    canonical(installer).rmdir()
    installer.install_champions(world.state, START)
    assert installer.describe_failure(GAME, nets[0].sha256) is None


def test_ringrift_sync_staging_copies_each_new_champion(tmp_path, world, nets):
    installer = installer_of(tmp_path, nets, sync_staging=True)
    installer.install_champions(world.state, START)
    staged = tmp_path / "staging" / canonical(installer).name
    assert file_sha256(staged) == nets[0].sha256
    elsewhere = installer_of(tmp_path / "b", nets, sync_staging=True, staging_dir=str(tmp_path / "there"))
    elsewhere.install_champions(world.state, START)
    assert file_sha256(tmp_path / "there" / staged.name) == nets[0].sha256


def test_without_sync_staging_nothing_is_copied(tmp_path, installer, world):
    installer.install_champions(world.state, START)
    assert not (tmp_path / "staging").exists()


def test_a_staging_folder_that_cannot_be_written_is_said_and_tried_again(tmp_path, world, nets):
    installer = installer_of(tmp_path, nets, sync_staging=True)
    (tmp_path / "staging").write_text("in the way")
    reasons = [finding.reason for finding in installer.install_champions(world.state, START)]
    assert reasons == ["Failed", "Installed", "Failed"]  # neither the ratings nor the net can be staged
    assert file_sha256(canonical(installer)) == nets[0].sha256
    (tmp_path / "staging").unlink()
    installer.install_champions(world.state, START)
    assert file_sha256(tmp_path / "staging" / canonical(installer).name) == nets[0].sha256


@threadless
async def test_the_wait_for_an_installation_ends_with_it_or_at_the_deadline(tmp_path):
    installer = installer_of(tmp_path, [])
    asyncio.get_running_loop().call_later(3, installer.installed.update, {GAME: "a" * 64})
    assert await installer.wait_installed(GAME, "a" * 64, timeout_s=2) is None
    assert await installer.wait_installed(GAME, "a" * 64, timeout_s=9) == str(canonical(installer))
    assert loop_time() == pytest.approx(3, abs=0.2)


def test_a_missing_file_is_not_reported_as_installed_and_each_loss_has_its_own_delay(installer, world, nets):
    installer.install_champions(world.state, START)
    for lost_at in (START, START + REINSTALL_AFTER_S):
        canonical(installer).unlink()
        installer.verify_installed(world.state, lost_at)
        assert installer.installed == {}
        installer.verify_installed(world.state, lost_at + REINSTALL_AFTER_S)
        assert installer.installed == {GAME: nets[0].sha256}

    canonical(installer).unlink()
    world.force_promote("f" * 64)
    assert installer.verify_installed(world.state, START) == (), "a former champion is not reinstalled"
