"""A whole node follows the cluster's settings: none of its parts keeps an old value."""

import asyncio
import gc
import inspect
import weakref

import pytest

from managers.promotion.installer import ModelInstaller
from managers.state.commands import ChangeSettings
from managers.state.records.settings import SettingsChangeSource
from p2p.node.running import run_embedded_node
from ringrift_core.config.loading import load_settings
from ringrift_core.config.schema import Settings
from ringrift_core.config.section_base import SettingsSection
from ringrift_core.config.setting_scopes import cluster_keys
from ringrift_core.config.settings_catalog import get_setting
from tests.support.system.waiting import until


async def change(node, values):
    revision = node.state.settings.revision if node.state.settings else 0
    result = await node.write(ChangeSettings(expected=revision, values=values, by="a", source=SettingsChangeSource.SET))
    assert result.accepted, result.reason


class ReadTracer:
    """Finds the two ways of going stale: a constructor that copies a value, and code that reads outdated settings."""

    def __init__(self, monkeypatch):
        self.constructed = weakref.WeakSet()
        self.outdated = []  # sections
        self.stale_readers = set()
        watched = {(type(section), name) for section, name in self.list_fields(Settings())}

        def read(section, name):
            if (type(section), name) in watched:
                self._record(section, inspect.currentframe().f_back)
            return object.__getattribute__(section, name)

        monkeypatch.setattr(SettingsSection, "__getattribute__", read, raising=False)

    @staticmethod
    def list_fields(settings):
        parts = (key.rpartition(".") for key in cluster_keys())
        return [(get_setting(settings, section) if section else settings, name) for section, _, name in parts]

    def _record(self, section, frame):
        reader = frame.f_code.co_qualname
        while frame is not None and frame.f_code.co_name != "__init__":
            if (
                frame.f_globals["__name__"] == "ringrift_core.config.setting_scopes"
            ):  # it computes the effective settings
                return
            frame = frame.f_back
        if any(section is outdated for outdated in self.outdated):
            self.stale_readers.add(reader)
        if frame is not None and frame.f_globals["__name__"].startswith(("managers.", "p2p.", "tests.")):
            self.constructed.add(frame.f_locals["self"])


@pytest.mark.parametrize("planted", ["", "value", "settings"])
def test_no_part_of_a_node_keeps_old_settings(tmp_path, monkeypatch, planted):
    class StaleInstaller(ModelInstaller):
        def __init__(self, settings, folder):
            super().__init__(settings, folder)
            self.kept = {"value": lambda: 2 * settings.current.seed, "settings": lambda: settings.current}[planted]()

    if planted:
        monkeypatch.setattr("managers.local_node.ModelInstaller", StaleInstaller)
    # Explicit values give the local settings sections of their own
    defaults = {key: get_setting(Settings(), key) for key in cluster_keys()}
    settings = load_settings(
        overrides={**defaults, "node.data_dir": str(tmp_path), "node.disable_local_tasks": True}
    ).settings

    async def find_stale_parts():
        async with run_embedded_node(settings) as pipeline:
            await change(pipeline.node, {"seed": 2})
        tracer = ReadTracer(monkeypatch)
        async with run_embedded_node(settings) as pipeline:  # the second start has cluster settings from the beginning
            node = pipeline.node
            await until(lambda: "ROLLBACK" in node.status.waits)
            constructed, previous = weakref.WeakSet(tracer.constructed), weakref.ref(node.settings)
            await change(node, {"games": ("square8_3p",)})
            tracer.outdated = [section for section, _ in tracer.list_fields(settings)]
            await until(
                lambda: {wait.game for wait in node.wait_conditions if wait.subject == "training"} == {"square8_3p"}
            )
            gc.collect()
            # The status board reads the settings for its first status, which it replaces every second
            parts = {type(part).__name__ for part in constructed} - {"StatusCache"}
            return parts | tracer.stale_readers | ({"Settings"} if previous() else set())

    assert (
        asyncio.run(find_stale_parts()) == {"": set(), "value": {"StaleInstaller"}, "settings": {"Settings"}}[planted]
    )
