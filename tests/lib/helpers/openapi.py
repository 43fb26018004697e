"""Compares responses with openapi.json."""

import functools
import json
import re

import pytest

import cluster as clusters

jsonschema = pytest.importorskip("jsonschema")
DOCUMENT = json.loads((clusters.TOP / "http" / "openapi.json").read_text(encoding="utf-8"))
METHODS = ("get", "put", "post", "delete")
# These would change the members. test_members.py compares them with the document.
CHANGES_MEMBERS = {"addMember", "removeMember", "transferLeader"}
OPERATIONS = {
    o["operationId"]: (path, method, item.get("parameters", []) + o.get("parameters", []), o)
    for path, item in DOCUMENT["paths"].items() for method, o in item.items()
    if method in METHODS and o["operationId"] not in CHANGES_MEMBERS}
# Answers that every route may give to a request that does not belong to it.
ANYWHERE = {"405", "413", "414", "431"}


def resolve(thing):
    while "$ref" in thing:
        target = DOCUMENT
        for part in thing["$ref"].removeprefix("#/").split("/"):
            target = target[part]
        thing = target
    return thing


@functools.cache
def resolver():
    return jsonschema.RefResolver("", DOCUMENT)


def validate(instance, schema):
    jsonschema.Draft202012Validator(schema, resolver=resolver()).validate(instance)


def with_numbers(value):
    """Converts an answer to ids=string: the document describes answers with numbers."""
    if isinstance(value, list):
        return [with_numbers(v) for v in value]
    if not isinstance(value, dict):
        return value
    return {k: int(v) if re.fullmatch("id|leader|.+_id", k) and re.fullmatch("[0-9]+", str(v))
            else with_numbers(v) for k, v in value.items()}


def check_answer(operation_id, target, answer):
    read = with_numbers if "ids=string" in target else lambda value: value
    responses = OPERATIONS[operation_id][3]["responses"]
    status = str(answer.status)
    if status in ANYWHERE - responses.keys():
        validate(read(answer.json()), resolve({"$ref": "#/components/schemas/Problem"}))
        return
    assert status in responses, f"{status} is not in the document: {answer!r}"
    response = resolve(responses[status])
    for name, header in response.get("headers", {}).items():
        header = resolve(header)
        value = answer.headers[name]
        assert value is not None or not header.get("required"), f"no {name}: {answer!r}"
        if value is not None:
            validate(value, header["schema"])
    if "content" not in response:
        assert answer.body == b""
        return
    content_type = answer.headers["Content-Type"].split(";")[0]
    assert content_type in response["content"], f"{content_type}: {answer!r}"
    if content_type.endswith("json"):
        validate(read(answer.json()), response["content"][content_type]["schema"])
