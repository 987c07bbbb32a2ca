"""Decodes a request of the web game, and refuses oversized fields before their items are built.

msgspec checks the length of a list or a map only after it has built it. That would take seconds for a large body, so
such a body is first cut down to the text of the fields that we use, and this text is measured.
"""

from functools import cache

import msgspec
from msgspec import UNSET, Raw, Struct

from ringrift_core.serving.web_game.request_schemas import MOVES_MAX, GameState

FIELDS_BYTES_MAX = 2 << 20  # all fields that we use except `moveHistory`; a full board needs less than a tenth
OBJECTS_MAX = 5 * MOVES_MAX  # JSON objects in all fields that we use; a past move and its cells are about three


def decode_request[Body: Struct](content: bytes, schema: type[Body]) -> Body:
    """Decode a request's body. Raises the errors of `msgspec.json.decode`."""
    if len(content) > FIELDS_BYTES_MAX:
        content = _extract_used_fields(content, schema)
    return msgspec.json.decode(content, type=schema)


def _extract_used_fields(content: bytes, schema: type[Struct]) -> bytes:
    """Return the body without its unknown fields. Raises ValidationError if the rest is too large."""
    outline = msgspec.json.decode(content, type=_define_outline(schema))
    state = getattr(outline, "game_state", None)
    history = getattr(state, "move_history", None) or b""
    used_fields = msgspec.json.encode(outline)
    if len(used_fields) - len(history) > FIELDS_BYTES_MAX:
        raise msgspec.ValidationError(f"the position and the move exceed {FIELDS_BYTES_MAX >> 20} MiB")
    if used_fields.count(b"{") > OBJECTS_MAX:
        raise msgspec.ValidationError(f"`moveHistory` has more than {OBJECTS_MAX} objects")
    return used_fields


@cache
def _define_outline(schema: type[Struct]) -> type[Struct]:
    """Define a struct with the fields of `schema`, which keeps their values as text."""
    fields = msgspec.structs.fields(schema)
    return msgspec.defstruct(
        schema.__name__,
        [(field.name, _define_outline(GameState) if field.type is GameState else Raw, UNSET) for field in fields],
        rename={field.name: field.encode_name for field in fields},
    )
