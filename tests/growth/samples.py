"""A valid request for each route, as a document of documents.py."""

import re
from typing import Any

from growth.client import ADMIN, PASSWORD
from growth.documents import Json, Text
from growth.routes import registry_parameters
from growth.vocabulary import FRESH

Document = dict[str, Any]

NEW = f"new-{FRESH}"
# Each request replaces it, like FRESH.
FRESH_NUMBER = 1_234_567_890

AVRO = Json({
    "type": "record", "name": "R#", "namespace": "space#", "doc": "text", "aliases": ["A#"], "property#": 1,
    "fields": [
        {"name": "e", "type": {"type": "enum", "name": "E#", "symbols": ["S#"]}, "aliases": ["a#"]},
        {"name": "u", "type": ["null", {"type": "fixed", "name": "F#", "size": 1}]},
        {"name": "l", "type": {"type": "array", "items": "E0"}, "default": ["S0"]},
        {"name": "f#", "type": "E0", "default": "S0"},
    ],
})
JSON_SCHEMA = Json({
    "$id": "urn:schema#", "type": ["object"], "required": ["p#"],
    "definitions": {"d#": {"type": "string"}},
    "properties": {
        "e": {"enum": ["v#"]}, "u": {"oneOf": [{"const": "c#"}]}, "a": {"allOf": [{"title": "t#"}]},
        "s": {"pattern": "x"}, "p#": {"$ref": "urn:schema0"},
    },
    "patternProperties": {"q#": True},
    "dependencies": {"p#": ["r#"]},
})
PROTOBUF = Text(
    'syntax = "proto3"; package %s; option java_package = "%s"; %s %s %s service S { %s }', "space#", "text",
    Text(
        "message %s { %s oneof o { %s } %s %s }", "M#", [Text("N0 %s = 5#1;", "f#")], [Text("int32 %s = 2#2;", "o#")],
        [Text("map<string, N0> %s = 3#3;", "m#")], [Text('reserved "%s"; reserved 4#4;', "r#")],
    ),
    Text("enum %s { %s }", "E#", [Text("%s = #;", "V#")]),
    [Text("message %s {}", "N#")],
    [Text("rpc %s (N0) returns (N0);", "C#")],
)
REFERRING = {"schema": Json("T0"), "references": [{"name": "T#", "subject": "subject-#", "version": 1}]}
# The registry takes these fields only while it imports.
CONTRACT = {
    "schema": Json("string"), "id": FRESH_NUMBER, "version": 1,
    "ruleSet": {"domainRules": [{"name": "rule#", "tags": ["tag#"], "params": {"key#": "value"}}]},
    "metadata": {"tags": {"path#": ["tag#"]}, "properties": {"key#": "value"}},
}
FORMATS = {"AVRO": AVRO, "JSON": JSON_SCHEMA, "PROTOBUF": PROTOBUF}
SCHEMA_BODIES = [REFERRING, *({"schemaType": Text(name), "schema": schema} for name, schema in FORMATS.items())]

# The console's fields. Site replaces the words in capitals with values that only the servers know.
TOPIC = {"topic": "topic-#", "topic_id": ""}
LIST = {"filter": "-", "page": "1"}
DECODERS = {"key_decoder": "auto", "value_decoder": "auto"}
RECORD = TOPIC | DECODERS | {"partition": "1", "offset": "0"}
QUERY = RECORD | {
    "from": "offset", "time": "", "end_time": "", "end_offset": "10", "search": "value", "committed": "",
    "where": Text("%s", [Text('key != "%s"', "k#")], separator=" and "),
}
REPLAY = QUERY | dict.fromkeys(["origin", "partitions", "times", "transactions", "letters", "rate"], "")
REPLAY |= {"target": "topic-1", "target_id": ""}
RANGES = Json({"#": {"start": 0, "end": 1}})
SETTING = {"value": "999999999", "reset": ""}
RESET = TOPIC | {"group": "idle-#", "to": "shift", "shift": "1", "time": "", "partition-#": "0"}
PRODUCER = {"producer": "1", "epoch": "0"}
SCHEMA = {
    "subject": NEW, "format": "AVRO", "schema": Json({"type": "enum", "name": "E#", "symbols": ["S#"]}), "check": "",
    "references": Text("%s", [Text("%s=%s:1", "T#", "subject-#")]),
}
CONNECTOR = {"cluster": "main", "connector": "connector-#"}
QUOTA = {"entity": "user,client-id", "user": NEW, "client-id": "client", "producer_byte_rate": "1000000"}
ACL = {
    "principal": "User:user-#", "name": NEW, "host": "*", "resource": "TOPIC", "pattern": "LITERAL",
    "operation": "READ", "permission": "ALLOW",
}
PRODUCED = {
    "topic": "topic-2", "partition": "0", "key_format": "text", "key": "key", "value_format": "subject",
    "value_subject": "lists", "value_id": "", "value_message": "", "value": Json({"name#": ["text#"]}),
    "headers": Text("%s", [Text("%s=%s", "name#", "value")]), "original_key": "", "original_partition": "",
}

# By a pattern for the route. The first match counts.
CONSOLE_FIELDS: dict[str, Document] = {
    "GET /(|health/cluster|health/groups|load|connect|quotas/new|assets/.*)|POST /logout": {},
    "GET /(reassignments|reassignments/rows|transactions/hanging|schemas|quotas|acls|users)": LIST,
    "GET /(topics|groups|groups/rows)": LIST | {"sort": "name"},
    "GET /partitions": LIST | {"state": "offline"},
    "GET /broker": {"id": "1"},
    "POST /broker": SETTING | {"id": "1", "name": "log.retention.ms"},
    "GET /(history|topic/rates|topic/history)": TOPIC | {"minutes": "5"},
    "GET /(topic/partitions|topic/groups|topic/settings|replay/targets)": TOPIC | LIST,
    "POST /topics": {
        "name": NEW, "partitions": "1", "replicas": "1", "settings": Text("%s", [Text("%s=%s", "retention.ms", "9#")]),
    },
    "POST /topic/partitions": {"topic": NEW, "partitions": "2"},
    "POST /topic/settings": TOPIC | SETTING | {"name": "retention.ms"},
    "POST /topic/(empty|delete)": {"topic": NEW, "confirmation": NEW},
    "GET /messages": QUERY,
    "POST /messages/step": QUERY | {
        "partition": "", "limit": "50", "cursor": Text("%s", [Text("#.0.%s.0.64_", "10")], separator=""),
    },
    "POST /messages/export": TOPIC | DECODERS | {
        "format": "csv", "records": Text("%s", [Text("0:%s", "#")]), "continues": "",
    },
    "GET /(record|record/download|produce)": RECORD | {"part": "value", "inline": ""},
    "POST /produce": PRODUCED,
    "GET /produce/sample": {"topic": "topic-2", "part": "value", "value_format": "subject", "value_subject": "lists"},
    "GET /replays": {"fragment": ""},
    "GET /replay": REPLAY,
    "POST /replay": REPLAY | {
        "extent": Text('{"id":1%s,"source_id":"%s","ranges":%s}', FRESH, "TOPIC-ID", RANGES),
    },
    "GET /replay/job|POST /replay/(cancel|continue|remove)": {"id": f"1{FRESH}", "run": "0", "skip": "", "page": "1"},
    "GET /group(|/progress|/history)": {"group": "consumer-#", "sort": "lag", "page": "1", "minutes": "5"},
    "GET /group/reset": RESET | {"shown": ""},
    "POST /group/reset": RESET,
    "POST /group/delete": {"group": "idle-999"},
    "GET /transactions": LIST | {"state": "Ongoing"},
    "GET /transaction": {"id": "transaction-#"},
    "POST /transactions/hanging": TOPIC | PRODUCER | {"partition": "0", "offset": "0", "filter": ""},
    "POST /transaction/abort": PRODUCER | {"id": "transaction-#", "started": "1", "fence": "on"},
    "GET /schema": {"subject": "subject-#", "version": "2"},
    "POST /schemas?": SCHEMA,
    "POST /schema/compatibility": {"subject": NEW, "level": "FULL", "shown": ""},
    "POST /schema/delete": {"subject": NEW, "version": "1"},
    "GET /connect/(totals|cluster|connectors)|POST /connect/restart-failed": LIST | {"cluster": "main"},
    "GET /connect/(connector|tasks|group)": CONNECTOR,
    "POST /connect/connector": CONNECTOR | {"do": "restart-task", "task": "0", "from": ""},
    "GET /quota|POST /(quotas|quota|quota/delete)": QUOTA,
    "POST /acls(|/delete)": ACL,
    "POST /users(|/password|/delete)": {"user": NEW, "password": PASSWORD},
    "(GET|POST) /login": {"user": ADMIN, "password": PASSWORD, "next": "/topics"},
}

# The plain request of the second route creates the thing that the first one needs.
PRELUDES = {
    "POST /topic/(partitions|empty|delete)": "POST /topics",
    "GET /replay/job|POST /replay/(cancel|continue|remove)": "POST /replay",
    "POST /schema(|/compatibility|/delete)|DELETE /subjects/.*": "POST /schemas",
    "GET /quota|POST /quota(|/delete)": "POST /quotas",
    "POST /acls/delete": "POST /acls",
    "POST /users/(password|delete)": "POST /users",
    "(GET|DELETE) /config/.*": "PUT /config/{s}",
    "(GET|DELETE) /mode/.*": "PUT /mode/{s}",
}

REGISTRY_BODIES: dict[str, list[Any]] = {
    "(GET|DELETE) .*|POST /": [None],
    "POST /subjects/{s}/versions": [*SCHEMA_BODIES, CONTRACT],
    "POST (/compatibility)?/subjects/{s}(/versions(/{v})?)?": SCHEMA_BODIES,
    "PUT /config(/{s})?": [{"compatibility": "BACKWARD", "other#": None}],
    "PUT /mode(/{s})?": [{"mode": "READWRITE", "other#": None}],
}


def look_up(table: dict[str, Any], route: str) -> Any:
    return next((value for pattern, value in table.items() if re.fullmatch(pattern, route)), None)


def console_samples(route: str) -> list[Document]:
    fields = look_up(CONSOLE_FIELDS, route)
    assert fields is not None, f"add {route} to CONSOLE_FIELDS"
    method, path = route.split()
    return [{"path": Text(path), "query" if method == "GET" else "form": fields, "unread": {"other#": Text("1")}}]


def registry_samples(route: str) -> list[Document]:
    bodies = look_up(REGISTRY_BODIES, route)
    assert bodies is not None, f"add {route} to REGISTRY_BODIES"
    variables = {"s": "subject-#" if route.startswith("GET /subjects") else NEW, "v": "1", "id": "1", "guid": "GUID"}
    parts = [variables[name] for name in re.findall(r"{(\w+)}", route)]
    path = Text(re.sub(r"{\w+}", "%s", route.split()[1]), *parts)
    query = dict.fromkeys(registry_parameters(), "") | {"offset": "0", "limit": "5000", "verbose": "true"}
    first = {"path": path, "query": query, "unread": {"other#": Text("1")}, "body": bodies[0]}
    return [first, *({"path": path, "body": body} for body in bodies[1:])]
