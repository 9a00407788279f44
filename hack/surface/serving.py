"""Lists routes, gRPC methods and metrics. It starts a node, an operator and a backup on loopback ports, and asks them."""

import json
import re
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path

from common import TIMEOUT_SECONDS, Failure, Release, confirmed, find

HOST = "127.0.0.1"
ROUTE = r'\.route\(\s*"/([^"]+)"'
# The node takes this service from a library, so no .proto file declares it.
HEALTH_METHODS = {"grpc.health.v1.Health/Check", "grpc.health.v1.Health/Watch"}
GRPC_UNIMPLEMENTED = "12"


def node(release: Release) -> Iterator[str]:
    name = "raftery-node"
    flags = ["--listen-client-urls", "--listen-metrics-urls", "--listen-probe-urls", "--listen-peer-urls"]
    known = release.output(name, "--help")
    ports = free_ports([flag for flag in flags if flag in known])
    client, peer = (f"http://{HOST}:{ports[f'--listen-{kind}-urls']}" for kind in ("client", "peer"))
    arguments = [f"{flag}=http://{HOST}:{port}" for flag, port in ports.items()]
    arguments += [f"--advertise-client-urls={client}", f"--initial-advertise-peer-urls={peer}"]
    arguments += [f"--initial-cluster=default={peer}", "--data-dir=data"]
    code = release.code("node/**/*.rs")
    client_port = ports["--listen-client-urls"]
    variables = {"ETCD_PROBE_METRICS": "true"}
    with running(release, name, arguments, variables, (client_port, "health")):
        del ports["--listen-peer-urls"]
        yield from routes(name, ports, code)
        yield from metrics(name, client_port, code)
        for method in confirmed("method", declared_methods(release.source), partial(has_method, client_port)):
            yield f"{name} gRPC {method}"


def operator(release: Release) -> Iterator[str]:
    name = "raftery-operator"
    known = release.output(name, "--help")
    ports = free_ports([flag for flag in ("--http-address", "--metrics-address") if flag in known])
    arguments = [f"{flag}={HOST}:{port}" for flag, port in ports.items()] + ["--node-image=none"]
    code = release.code("operator/src/**/*.rs")
    # The operator waits for this API server, which never answers.
    with socket.create_server((HOST, 0)) as silent:
        kubeconfig = release.work / "kubeconfig"
        kubeconfig.write_text(json.dumps({
            "clusters": [{"name": "none", "cluster": {"server": f"http://{HOST}:{silent.getsockname()[1]}"}}],
            "contexts": [{"name": "none", "context": {"cluster": "none", "user": "none"}}],
            "users": [{"name": "none", "user": {}}],
            "current-context": "none",
        }))
        variables = {"KUBECONFIG": str(kubeconfig), "RAFTERY_METRICS_ON_PROBE_PORT": "true"}
        metrics_port = ports.get("--metrics-address", ports["--http-address"])
        with running(release, name, arguments, variables, (metrics_port, "metrics")):
            yield from routes(name, ports, code)
            yield from metrics(name, metrics_port, code)


def backup(release: Release) -> Iterator[str]:
    code = release.code("backup/src/**/*.rs")
    # Releases before 0.7.0 have no backups.
    if not code:
        return
    ports = free_ports(["--listen"])
    # The backup waits for this cluster, which never answers.
    with socket.create_server((HOST, 0)) as silent:
        arguments = ["backup", "run", "./backup", "--keep-trying", f"--listen={HOST}:{ports['--listen']}"]
        arguments.append(f"--endpoint={HOST}:{silent.getsockname()[1]}")
        with running(release, "raftery", arguments, {}, (ports["--listen"], "livez")):
            yield from routes("raftery backup", ports, code)
            yield from metrics("raftery backup", ports["--listen"], code)


def routes(name: str, ports: dict[str, int], code: list[str]) -> Iterator[str]:
    for flag, port in ports.items():
        # A path with a dot belongs to gRPC.
        paths = [path for path in find(ROUTE, code) if "." not in path]
        yield from (f"{name} route /{path} on {flag}" for path in confirmed("route", paths, partial(has_route, port)))


def metrics(name: str, port: int, code: list[str]) -> Iterator[str]:
    """Lists the series that a new process serves, and all registered metrics, since some get their series later."""
    with request(port, "GET", "metrics") as answer:
        yield from (f"{name} series {series}" for series in find(r"^(\w+)", [answer.read().decode()]))
    for text in code:
        # The help text follows the name.
        yield from (f"{name} metric {metric}" for metric in find(r'\(\s*"((?:raftery|etcd|grpc|process)_\w+)",\s*"[A-Z0-9]', [text]))
        if "Registry" in text:
            prefix = "".join(f"{prefix}_" for prefix in find(r'with_prefix\("(\w+)"', [text]))
            yield from (f"{name} metric {prefix}{metric}" for metric in find(r'\(\s*"([a-z]\w+)",\s*"[A-Z0-9]', [text]))


def declared_methods(source: Path) -> set[str]:
    methods = set(HEALTH_METHODS)
    for path in source.glob("node/proto/proto/*.proto"):
        text = path.read_text()
        (package,) = find(r"^package ([\w.]+);", [text])
        for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", text, re.MULTILINE | re.DOTALL):
            methods |= {f"{package}.{service}/{method}" for method in find(r"^ *rpc (\w+)", [body])}
    return methods


def has_route(port: int, path: str) -> bool:
    with request(port, "GET", path) as answer:
        return answer.status not in (404, 405)


def has_method(port: int, method: str) -> bool:
    """The call has no message, so it changes nothing. Python has no HTTP/2, but the node also routes HTTP/1.1."""
    with request(port, "POST", method, {"content-type": "application/grpc"}) as answer:
        return answer.status == 200 and answer.getheader("grpc-status") != GRPC_UNIMPLEMENTED


@contextmanager
def request(port: int, verb: str, path: str, headers: dict[str, str] | None = None) -> Iterator[HTTPResponse]:
    connection = HTTPConnection(HOST, port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request(verb, f"/{path}", headers=headers or {})
        yield connection.getresponse()
    finally:
        connection.close()


def free_ports(flags: list[str]) -> dict[str, int]:
    with ExitStack() as sockets:
        return {flag: sockets.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for flag in flags}


@contextmanager
def running(
    release: Release, name: str, arguments: list[str], variables: dict[str, str], check: tuple[int, str]
) -> Iterator[None]:
    """Runs a program. The block begins when the port and path of `check` answer with 200."""
    log = release.work / f"{name}.log"
    command = [str(release.programs / name), *arguments]
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=release.work, env=variables, stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not is_up(*check):
            if process.poll() is not None or time.monotonic() > deadline:
                raise Failure(f"{name} doesn't serve /{check[1]}. Its output:\n{log.read_text()}")
            time.sleep(0.05)
        yield
    finally:
        process.kill()
        process.wait()


def is_up(port: int, path: str) -> bool:
    with suppress(OSError), request(port, "GET", path) as answer:
        return answer.status == 200
    return False
