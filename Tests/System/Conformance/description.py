# SPDX-License-Identifier: Apache-2.0
"""Reads options and result members from an OpenAPI description, and makes up values for them."""

from .contract import EXAMPLES, HEADER_MEMBERS, HEADER_OPTIONS

SCALARS = {"integer": 7, "number": 7.5, "boolean": True}


def inlined(node, schemas):
    """Replace each reference with its schema."""
    if isinstance(node, list):
        return [inlined(one, schemas) for one in node]
    if not isinstance(node, dict):
        return node
    if "$ref" in node:
        return inlined(schemas[node["$ref"].rpartition("/")[2]], schemas)
    return {name: inlined(one, schemas) for name, one in node.items()}


def first_variant(schema):
    return (schema.get("oneOf") or schema.get("anyOf") or [schema])[0]


def example(name, schema):
    schema = first_variant(schema)
    kinds = schema.get("type", "string")
    kind = kinds if isinstance(kinds, str) else kinds[0]
    if name in EXAMPLES:
        return EXAMPLES[name]
    if kind == "object":
        return {member: example(member, one) for member, one in schema.get("properties", {}).items()}
    if kind == "array":
        return [example(name, schema["items"])]
    return schema["enum"][0] if "enum" in schema else SCALARS.get(kind, f"some{name}")


def json_schema(message):
    return first_variant(message.get("content", {}).get("application/json", {}).get("schema", {}))


def name_in_clients(name):
    return name.lower().removeprefix("mesh-").replace("-", "_")


def options_of(operation):
    """Yield the API's name of each option, the clients' name, a value that is not the default, and its wire form."""
    schemas = {one["name"]: one["schema"] for one in operation["parameters"] if one["in"] != "path"}
    for name, schema in (schemas | json_schema(operation.get("requestBody", {})).get("properties", {})).items():
        value = False if name == "values" else example(name_in_clients(name), schema)
        yield name, *HEADER_OPTIONS.get(name, (name_in_clients(name), value, value))


def headers_of(response):
    """Yield each header, a text for it, and the members that stand for that text in a result."""
    for header, described in response.get("headers", {}).items():
        text = example(name_in_clients(header), described["schema"])
        yield header, *HEADER_MEMBERS.get(header, (text, {name_in_clients(header): text}))


def complete(value, schema, is_omitted, path=""):
    """Give a real value every described member that it lacks."""
    schema = first_variant(schema)
    if isinstance(value, list):
        for item in value:
            complete(item, schema.get("items", {}), is_omitted, path)
    elif isinstance(value, dict):
        for name, member in schema.get("properties", {}).items():
            if not is_omitted(path + name):
                value.setdefault(name, {} if "properties" in member else example(name, member))
                complete(value[name], member, is_omitted, f"{path}{name}.")
