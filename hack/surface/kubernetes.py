"""Lists the RaftCluster's fields, columns, annotations and conditions, and the chart's values."""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from common import Release, find

Schema = dict[str, Any]
# The operator keeps its private notes in this field.
PRIVATE_FIELD = "status.operator"


def cluster(release: Release) -> Iterator[str]:
    crd = read_yaml(release.source / "crds/raftclusters.raftery.dev.yaml", release.work)["spec"]
    for name in crd["names"]["plural"], *crd["names"].get("shortNames", []):
        yield f"RaftCluster name {name}"
    for version in crd["versions"]:
        if not version["served"]:
            continue
        subject = f"RaftCluster {version['name']}"
        schema = version["schema"]["openAPIV3Schema"]
        yield from (f"{subject} field {item}" for item in fields(schema, "", schema))
        yield from (f"{subject} subresource {name}" for name in version.get("subresources", {}))
        for column in version.get("additionalPrinterColumns", []):
            yield f"{subject} column {column['name']}"
            yield f"{subject} column {column['name']} shows {column['jsonPath']}"
            if not column.get("priority"):
                yield f"{subject} column {column['name']} without -o wide"
    names = release.code("operator/status/src/names.rs")
    for key in find(r'"(raftery\.dev/(?!v\d)[-a-z]+)"', names + release.code("operator/src/**/*.rs")):
        yield f"RaftCluster annotation or label {key}"
    types = find(r'"(\w+)"', find(r"(?s)^pub mod conditions \{(.*?)^\}", names))
    # Releases before 0.12.0 pair each type with its value in these files.
    status = release.code("operator/src/status.rs", "operator/src/status/mod.rs")
    types |= find(r'(?<![\w!])\(\s*"([A-Z][A-Za-z]+)",', status)
    yield from (f"RaftCluster condition {name}" for name in types)


def chart(release: Release) -> Iterator[str]:
    schema = json.loads((release.source / "charts/raftery/values.schema.json").read_text())
    yield from (f"chart value {item}" for item in fields(schema, "", schema))


def fields(schema: Schema, path: str, root: Schema) -> Iterator[str]:
    """Lists `PATH: TYPE` for each type of each field, and `PATH = VALUE` for the values of enumerations."""
    if path == PRIVATE_FIELD:
        return
    if "$ref" in schema:
        schema = root["definitions"][schema["$ref"].removeprefix("#/definitions/")]
    types = schema.get("type", [])
    types = {types} if isinstance(types, str) else set(types)
    if schema.get("x-kubernetes-int-or-string"):
        types |= {"integer", "string"}
    # Kubernetes allows only one type, so a field that takes any number or text has none.
    if not types and schema.get("x-kubernetes-preserve-unknown-fields"):
        types = {"number", "string"}
    if "number" in types:
        types.add("integer")
    if path:
        yield from (f"{path}: {name}" for name in types - {"null"})
    yield from (f"{path} = {value}" for value in schema.get("enum", []) if value not in (None, ""))
    for name, inner in schema.get("properties", {}).items():
        yield from fields(inner, f"{path}.{name}" if path else name, root)
    for key, suffix in ("items", "[]"), ("additionalProperties", ".*"):
        if isinstance(schema.get(key), dict):
            yield from fields(schema[key], path + suffix, root)


def read_yaml(file: Path, work: Path) -> Schema:
    """Python has no YAML parser, so the Helm that HELM names prints the file as JSON."""
    parser = work / "parser"
    (parser / "templates").mkdir(parents=True)
    (parser / "Chart.yaml").write_text("{apiVersion: v2, name: parser, version: 1.0.0}")
    (parser / "templates/all.yaml").write_text("{{ toJson .Values }}")
    command = [os.environ["HELM"], "template", str(parser), f"--values={file}"]
    text = subprocess.check_output(command, env={"KUBECONFIG": str(work / "no-cluster")}, text=True)
    parsed: Schema = json.loads(text[text.index("{") :])
    return parsed
