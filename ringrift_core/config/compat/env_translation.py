"""Translates the variables in a `node.conf` of the original AI service, by the rules of yaml_translation.py."""

import re
from collections.abc import Iterable, Mapping

from ringrift_core.config.address_parsing import split_list
from ringrift_core.config.compat.migration_report import OLD_NAMES_MIN, MigrationReport, is_typo
from ringrift_core.config.environment import VARIABLES

PEERS = "RINGRIFT_P2P_PEERS"
ADVERTISE = "RINGRIFT_P2P_ADVERTISE"
ADVERTISE_PORT = "RINGRIFT_ADVERTISE_PORT"
RENAMED = {  # if several names map to one variable, the first applies
    "NODE_ID": "RINGRIFT_NODE_ID",
    "P2P_PORT": "RINGRIFT_P2P_PORT",
    "PEER_LIST": PEERS,
    "COORDINATOR_URL": PEERS,
    "ADVERTISE_HOST": ADVERTISE,
    "RINGRIFT_ADVERTISE_HOST": ADVERTISE,
}
TRANSLATED = frozenset({*RENAMED, ADVERTISE_PORT})
# Names that mark a file as coming from the original service.
MARKERS = TRANSLATED | {"RINGRIFT_DIR", "RINGRIFT_PATH", "RINGRIFT_P2P_VOTERS", "SSH_PORT"}
LISTEN_ADVICE = "a node listens only on 127.0.0.1 by default, so set RINGRIFT_P2P_HOST=0.0.0.0 if peers must reach it"
VARIABLE_NAME = re.compile("[A-Z_][A-Z0-9_]*|[a-z_]+")


def find_old_variable_names(names: Iterable[str]) -> list[str]:
    """Return the variable names that belong to the original service. A file in our format has none."""
    unknown_names = [name for name in dict.fromkeys(names) if name not in VARIABLES]
    markers = [name for name in unknown_names if name in MARKERS]
    if len(markers) < OLD_NAMES_MIN:
        return markers

    # The file is from the original service, so its other unknown names count as old too, unless they are typos.
    known_names = (*VARIABLES, *TRANSLATED)
    return [
        name
        for name in unknown_names
        if name in MARKERS or (VARIABLE_NAME.fullmatch(name) and not is_typo(name, known_names))
    ]


def translate_variables(
    values: Mapping[str, str], original: list[str], file: str
) -> tuple[dict[str, str], MigrationReport]:
    """Convert the values of renamed variables. Return them under their old names, together with a report.

    An old name is ignored if the file also sets our name. `original` lists all old names in the file.
    """
    translated = {}
    mapped = dict[str, str]()
    ignored = []
    for name, target in RENAMED.items():
        if name not in values or target in values or target in mapped.values():
            continue
        text = values[name]
        mapped[name] = target
        if target == ADVERTISE:
            text = f"[{text}]" if text.count(":") > 1 and not text.startswith("[") else text
            if ADVERTISE_PORT in values:
                text = f"{text}:{values[ADVERTISE_PORT]}"
                mapped[ADVERTISE_PORT] = target
        elif target == PEERS:
            # A cluster uses TLS everywhere or nowhere, so an https:// URL among plain peers is a web proxy.
            plain_peers = [peer for peer in split_list(text) if not peer.lower().startswith("https:")]
            if "@" not in text and 0 < len(plain_peers) < len(split_list(text)):
                text = ",".join(plain_peers)
                ignored.append(f"the https:// URLs in {name}")
        translated[name] = text

    ignored += [name for name in original if name not in mapped]
    advice = (LISTEN_ADVICE,) if mapped and "RINGRIFT_P2P_HOST" not in values else ()
    return translated, MigrationReport(file, mapped, tuple(ignored), advice)
