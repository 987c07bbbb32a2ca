"""The OpenAPI documents of the node and of `ringrift serve` are valid, so clients can be generated from them."""

import json
from dataclasses import replace
from urllib.parse import urljoin

import pytest
from openapi_spec_validator import validate
from pydantic import BaseModel

from p2p.api import routes
from p2p.api.openapi import build_openapi, openapi_json
from p2p.api.route_spec import QueryParam, get
from p2p.api.schemas.responses import OpenApiResponse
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


class Message(BaseModel):
    text: str


class Receipt(BaseModel):
    number: int = 0


def test_an_operation_lists_its_parameters_body_responses_and_security():
    queries = (QueryParam("limit", "how many", number=True),)
    route = replace(get("/a/{id}", "", Message), body=Message, others=((200, Receipt),), queries=queries)
    document = build_openapi([route])
    operation = document["paths"]["/a/{id}"]["get"]
    assert [(parameter["in"], parameter["schema"]["type"]) for parameter in operation["parameters"]] == [
        ("path", "string"),
        ("query", "integer"),
    ]
    assert (operation["requestBody"]["required"], operation["security"]) == (True, [{"token": []}])
    assert operation["responses"]["200"]["content"]["application/json"]["schema"]["anyOf"] == [
        {"$ref": f"#/components/schemas/{name}"} for name in ("Message", "Receipt")
    ]
    assert set(document["components"]["schemas"]) == {"Message", "Receipt", "Error"}


def test_routes_without_records_add_no_schemas_and_have_distinct_ids():
    document = build_openapi(
        [get("/", "", None), get("/a", "", OpenApiResponse), replace(get("/a/", "", None), binary=True)]
    )
    operations = [path["get"] for path in document["paths"].values()]
    assert [(operation["operationId"], "requestBody" in operation) for operation in operations] == [
        ("get", False),
        ("get_a", False),
        ("get_a_slash", True),
    ]
    assert list(document["components"]["schemas"]) == ["Error"]


def test_the_routes_are_relative_to_the_document_so_that_they_keep_the_prefix_of_a_proxy():
    (server,) = build_openapi([])["servers"]
    assert urljoin("https://example.org/ringrift/openapi.json", server["url"]) == "https://example.org/ringrift/"
    assert build_openapi([], url="https://example.org/ringrift/")["servers"] == [
        {"url": "https://example.org/ringrift"}
    ]
