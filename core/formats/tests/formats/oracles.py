"""Prints seeded random cases with the results of independent implementations, for oracles.rs."""

import base64
import importlib
import io
import itertools
import json
import pkgutil
import random
import re
import sys
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

Cases = Iterator[tuple[str, str, str]]
rng = random.Random(1)
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
DECIMAL = {"type": "bytes", "logicalType": "decimal", "precision": 12, "scale": 3}


def some(items: Any, least: int = 0) -> list[Any]:
    return rng.sample(items, rng.randint(least, min(3, len(items))))


def avro_label(schema: Any) -> str:
    return str(schema if isinstance(schema, str) else schema.get("name", schema["type"]))


def avro_schema(name: str, kind: str = "") -> Any:
    """Types are named by their place, so that two random schemas have names in common."""
    kinds = [*PRIMITIVES, "enum", "fixed", *(["array", "map", "record"] if len(name) < 4 else [])]
    match kind or rng.choice([*kinds, "decimal", "union", "union"]):
        case "decimal":
            return DECIMAL
        case "union":
            return [avro_schema(name + branch[0], branch) for branch in some(kinds, 1)]
        case "enum":
            return {"type": "enum", "name": name, "symbols": some("XYZ", 1)}
        case "fixed":
            return {"type": "fixed", "name": name, "size": rng.randint(1, 2)}
        case "array":
            return {"type": "array", "items": avro_schema(name + "i")}
        case "map":
            return {"type": "map", "values": avro_schema(name + "v")}
        case "record":
            fields = [{"name": field, "type": avro_schema(name + field)} for field in some("xyz")]
            optional = some([{"name": "o", "type": ["null", "int"], "default": None}])
            return {"type": "record", "name": name, "fields": fields + optional}
        case primitive:
            return primitive


def avro_value(schema: Any) -> tuple[Any, Any]:
    """A value for fastavro, and its JSON form."""
    if isinstance(schema, list):
        branch = rng.choice(schema)
        value, shown = avro_value(branch)
        is_plain = branch == "null" or sum(other != "null" for other in schema) == 1
        return (avro_label(branch), value), shown if is_plain else {avro_label(branch): shown}
    if schema == DECIMAL:
        number = Decimal(rng.randrange(-(10**11), 10**11) >> rng.randrange(36) | 1).scaleb(-3)
        return number, float(number)
    match schema if isinstance(schema, str) else schema["type"]:
        case "array":
            items = [avro_value(schema["items"]) for _ in range(rng.randrange(3))]
            return [value for value, _ in items], [shown for _, shown in items]
        case "map" | "record" as kind:
            keys = [{"name": key, "type": schema["values"]} for key in some("abé")] if kind == "map" else []
            pairs = {field["name"]: avro_value(field["type"]) for field in schema.get("fields", keys)}
            return {name: pair[0] for name, pair in pairs.items()}, {name: pair[1] for name, pair in pairs.items()}
        case "bytes" | "fixed" as kind:
            data = rng.randbytes(schema["size"] if kind == "fixed" else rng.randrange(80))
            return data, data.decode("latin-1")
        case "int" | "long" as kind:
            bits = 31 if kind == "int" else 63
            value = rng.choice([-(2**bits), 2**bits - 1, rng.getrandbits(bits) >> rng.randrange(bits)])
        case "float" | "double":
            value = rng.randint(-999, 999) / 8
        case "enum":
            value = rng.choice(schema["symbols"])
        case kind:
            value = {"null": None, "boolean": rng.random() < 0.5, "string": "".join(some('a"\\\n\0é😀'))}[kind]
    return value, value


def avro_records() -> Cases:
    fastavro = importlib.import_module("fastavro")
    for _ in range(1000):
        schema, out = avro_schema("T", "record"), io.BytesIO()
        value, shown = avro_value(schema)
        fastavro.schemaless_writer(out, schema, value)
        yield json.dumps(schema), json.dumps(shown), base64.b64encode(out.getvalue()).decode()


def avro_pairs() -> Cases:
    parse = importlib.import_module("avro.schema").parse
    checker = importlib.import_module("avro.compatibility").ReaderWriterCompatibilityChecker
    texts = [json.dumps(avro_schema("T", kind)) for kind in ["", "", "record", "union"] * 15]
    for (reader, read), (writer, written) in itertools.product({text: parse(text) for text in texts}.items(), repeat=2):
        yield reader, writer, checker().get_compatibility(read, written).compatibility.name


def json_value(depth: int) -> Any:
    match rng.randrange(3) if depth else 0:
        case 0:
            return rng.choice([None, -2, 0, 1, 1.0, 1.5, 2, 30, "", "a", "é1", "abc"])
        case 1:
            return [json_value(depth - 1) for _ in range(rng.randrange(4))]
        case _:
            return {name: json_value(depth - 1) for name in some("abc")}


def json_schema(depth: int) -> Any:
    if depth == 0:
        return rng.choice([True, True, False, {"$ref": "#/$defs/number"}])
    groups: dict[str, Callable[[], Any]] = {
        "type": lambda: some(["null", "integer", "number", "string", "array", "object"], 1),
        "enum": lambda: [json_value(1) for _ in range(4)],
        "const": lambda: json_value(0),
        "minimum maximum exclusiveMinimum exclusiveMaximum multipleOf": lambda: rng.choice([0.5, 1, 2]),
        "minLength maxLength minItems maxItems minProperties maxProperties": lambda: rng.randrange(3),
        "minContains maxContains": lambda: rng.randrange(3),
        "pattern": lambda: rng.choice(["^a", r"\d$"]),
        "uniqueItems": lambda: True,
        "required": lambda: some("abc"),
        "dependentRequired": lambda: {"a": some("bc")},
        "not if then else items contains propertyNames additionalProperties": lambda: json_schema(depth - 1),
        "unevaluatedItems unevaluatedProperties": lambda: json_schema(depth - 1),
        "allOf anyOf oneOf prefixItems": lambda: [json_schema(depth - 1) for _ in range(rng.randint(1, 3))],
        "properties patternProperties dependentSchemas": lambda: {name: json_schema(depth - 1) for name in some("abc")},
    }
    makers = [(keyword, make) for keywords, make in groups.items() for keyword in keywords.split()]
    return {keyword: make() for keyword, make in rng.sample(makers, rng.randint(1, 3 * depth))}


def json_values() -> Cases:
    validator = importlib.import_module("jsonschema").Draft202012Validator
    for _ in range(1000):
        schema = {"$schema": validator.META_SCHEMA["$id"], "$defs": {"number": {"type": "number"}}, **json_schema(2)}
        for value in [json_value(2) for _ in range(4)]:
            yield json.dumps(schema), json.dumps(value), str(validator(schema).is_valid(value))


def pattern(depth: int) -> str:
    if depth == 0:
        return rng.choice(["a", "é", "ab", ".", "[^a]", r"\d", "^", "$", r"\b", "(?<=a.)", "(?<!é|b)"])
    forms = ["{}{}", "(?:{}|{})", "(?={}){}", "{}(?!{})", "({})*{}", "{}(?:{})+?", "(?:{}){{2,3}}{}"]
    return rng.choice(forms).format(pattern(depth - 1), pattern(rng.randrange(depth)))


def json_patterns() -> Cases:
    for _ in range(500):
        text = f"(?={pattern(1)}){pattern(3)}"
        for value in ["".join(rng.choices("aabé1", k=rng.randrange(8))) for _ in range(4)]:
            yield json.dumps({"pattern": text}), json.dumps(value), str(bool(re.search(text, value, re.ASCII)))


def fill(message: Any) -> Any:
    for field in message.DESCRIPTOR.fields:
        value = {field.TYPE_STRING: "é", field.TYPE_BYTES: b"\xff"}.get(field.type, field.number)
        if field.message_type:
            fill(getattr(message, field.name))
        elif field.is_repeated:
            getattr(message, field.name).append(value)
        else:
            setattr(message, field.name, value)
    return message


def protobuf_records() -> Cases:
    """Every message and enum constant of the built-in files, as field 1 of a record."""
    to_dict = importlib.import_module("google.protobuf.json_format").MessageToDict
    package = importlib.import_module("google.type")
    names = [f"google.type.{module.name}" for module in pkgutil.iter_modules(package.__path__)]
    for module in map(importlib.import_module, [*names, "confluent_kafka.schema_registry.confluent.types.decimal_pb2"]):
        file = module.DESCRIPTOR
        values = [
            (name, value.name, bytes([8, value.number]))
            for name, enum in file.enum_types_by_name.items()
            for value in enum.values
        ]
        for name in file.message_types_by_name:
            message = fill(getattr(module, name)())
            data = message.SerializeToString()
            values.append((name, to_dict(message, preserving_proto_field_name=True), bytes([10, len(data)]) + data))
        for name, shown, data in values:
            text = f'import "{file.name}"; message M {{ optional {file.package}.{name} a = 1; }}'
            yield text, json.dumps({"a": shown}), base64.b64encode(b"\0" + data).decode()


if __name__ == "__main__":
    kinds = {kind.__name__: kind for kind in (avro_records, avro_pairs, json_values, json_patterns, protobuf_records)}
    print(json.dumps(list(kinds[sys.argv[1]]())))
