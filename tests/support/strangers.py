"""What a stranger gets from a machine of machines.py: the test, which is in another network namespace, and has no
credentials."""

import json
import pathlib
import re
import socket

from rpc import Connection
from tidemark import Client

ROOT = pathlib.Path(__file__).resolve().parents[2]
HEALTH = {"/-/healthy", "/-/ready", "/health", "/ping", "/ready"}
HTTP_PORT, RPC_PORT, TRANSPORT_PORT = 9009, 9095, 9085
UNAUTHENTICATED = 16


def open_ports(machine):
    """Returns the ports of TCP and UDP that are not bound to the loopback, as the kernel lists them."""
    ports = set()
    with machine.network():
        for table, listening in ("tcp", "0A"), ("tcp6", "0A"), ("udp", "07"), ("udp6", "07"):
            path = pathlib.Path("/proc/thread-self/net", table)
            for line in path.read_text(encoding="ascii").splitlines()[1:] if path.exists() else []:
                _, local, _, state, *_ = line.split()
                host, port = local.split(":")
                if state == listening and not host.endswith("7F") and host != "0" * 24 + "01000000":
                    ports.add(int(port, 16))
    return ports


def served_requests(address):
    """Returns the documented requests that are not refused, apart from health checks. A role lacks some paths."""
    client, served = Client(address, HTTP_PORT), []
    paths = json.loads((ROOT / "docs/openapi.json").read_text(encoding="utf-8"))["paths"]
    requests = [(method.upper(), path) for path, item in paths.items() for method in item if method != "parameters"]
    assert len(requests) > 100
    for method, path in [*requests, ("GET", "/"), ("GET", "/app.js")]:
        reply = client.request(method, re.sub(r"\{\w+\}", "x", path), headers={"Host": "localhost"})
        if path not in HEALTH and reply.status not in {401, 404, 405}:
            served.append(f"{method} {path}: {reply}")
    return served


def served_calls(address):
    """Returns the methods between processes that are not refused."""
    services = re.findall(r"(?ms)^service (\w+) \{(.*?)^\}", (ROOT / "proto/services.proto").read_text("utf-8"))
    methods = [f"/tide.{name}/{method}" for name, body in services for method in re.findall(r"rpc (\w+)\(", body)]
    assert len(methods) > 20
    with Connection(f"{address}:{RPC_PORT}") as connection:
        results = {method: connection.result(connection.call(method, b"")) for method in methods}
    return [f"{method}: {result}" for method, result in results.items() if not result or result[0] != UNAUTHENTICATED]


def served_streams(address):
    with socket.create_connection((address, TRANSPORT_PORT), timeout=60) as stream:
        stream.sendall(b"TDS\x01" + bytes(16))
        return ["a stream without a ticket"] if stream.recv(1) else []


def served(machine):
    """Returns all that the machine gives or does for a stranger."""
    checks = {HTTP_PORT: served_requests, RPC_PORT: served_calls, TRANSPORT_PORT: served_streams}
    found = []
    for port in sorted(open_ports(machine)):
        found += checks[port](machine.address) if port in checks else [f"the port {port}"]
    return found
