"""Schemas keep the names under which they were published."""

from p2p.api.openapi import build_openapi
from p2p.api.schemas.published_names import PUBLISHED_NAMES
from p2p.serve.move_server import ROUTES as SERVE_ROUTES


def test_renamed_classes_appear_under_their_published_names():
    schemas = build_openapi()["components"]["schemas"] | build_openapi(SERVE_ROUTES)["components"]["schemas"]
    assert {name for name in PUBLISHED_NAMES.values() if schemas.get(name, {}).get("title") != name} == set()
    assert PUBLISHED_NAMES.keys() & schemas.keys() == set()
