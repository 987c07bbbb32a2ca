"""How the fields of a schema are described to users."""

from pathlib import Path
from typing import Literal

from pydantic import Field

from ringrift_core.config import settings_catalog
from ringrift_core.config.section_base import SettingsSection


class Limits(SettingsSection):
    """Some limits."""

    count: int = Field(default=3, ge=1, le=9, description="how many")
    share: float = Field(default=0.5, gt=0, le=1)
    decay: float | None = Field(default=None, ge=0, lt=1)


class Example(SettingsSection):
    limits: Limits = Limits()
    mode: Literal["a", "b", "c"] = "a"
    enabled: Literal["auto"] | bool = True
    folder: Path = Field(default_factory=Path)
    names: tuple[str, ...] = Field(default=("x", "y"), json_schema_extra={"allowed": "a list of names"})


def test_every_field_is_listed_with_its_allowed_values_and_default(monkeypatch):
    monkeypatch.setattr(settings_catalog, "Settings", Example)
    settings = settings_catalog.all_settings.__wrapped__()  # bypasses the cache of the real schema
    assert {path: (setting.allowed, setting.default) for path, setting in settings.items()} == {
        "limits.count": ("a whole number from 1 to 9", "3"),
        "limits.share": ("a number above 0 and at most 1", "0.5"),
        "limits.decay": ("a number of at least 0 and below 1 or null", "null"),
        "mode": ("a, b or c", "a"),
        "enabled": ("auto or true or false", "true"),
        "folder": ("a folder", ""),
        "names": ("a list of names", "[x, y]"),
    }
    assert (settings["limits.count"].meaning, settings["mode"].meaning) == ("how many", "")
    assert (settings["mode"].choices, settings["enabled"].choices) == (("a", "b", "c"), ("auto",))
    assert settings["enabled"].types == {"boolean"}
    assert settings_catalog.all_sections.__wrapped__() == {"limits": "Some limits."}
