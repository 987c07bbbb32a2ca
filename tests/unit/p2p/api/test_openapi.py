"""The OpenAPI documents of the node and of `ringrift serve` are valid, so clients can be generated from them."""

import json

import pytest
from openapi_spec_validator import validate

from p2p.api import routes
from p2p.api.openapi import build_openapi, openapi_json
from p2p.serve import move_server


@pytest.mark.parametrize("table", [routes.ROUTES, move_server.ROUTES], ids=["node", "serve"])
def test_the_document_passes_a_validator(table):
    validate(json.loads(openapi_json(table)))


def test_a_path_keeps_its_operation_id_beside_its_variant_with_a_slash():
    assert build_openapi()["paths"]["/health"]["get"]["operationId"] == "get_health"


def test_a_request_body_is_required_unless_an_empty_one_is_valid():
    paths = build_openapi()["paths"]
    assert paths["/move"]["post"]["requestBody"]["required"]
    assert not paths["/admin/halt"]["post"]["requestBody"]["required"]
