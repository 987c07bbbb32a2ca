"""The recording of the interface, and the releases whose data is in tests/released."""

import json
from pathlib import Path

ROOT = Path(__file__).parents[2]
RELEASED = ROOT / "tests" / "released"
RECORDING = Path(__file__).with_name("recording.json")


def parse_version(version):
    return tuple(map(int, version.split(".")))


def list_releases():
    return sorted((path.parent.name for path in RELEASED.glob("*/data.tar.xz")), key=parse_version)


def format_json(value, depth, indent=""):
    """JSON with a line for each key down to `depth`, so that a diff shows one line for each change."""
    if depth == 0 or not isinstance(value, dict) or not value:
        return json.dumps(value)
    lines = (f"{indent} {json.dumps(key)}: {format_json(item, depth - 1, indent + ' ')}" for key, item in value.items())
    return "{\n" + ",\n".join(lines) + f"\n{indent}}}"
