"""A MongoDB server, and as much of its protocol as an aggregation needs."""

import os
import socket
import struct

from hosts import SUBNET
from machine import wait_for

HOST, PORT = f"{SUBNET}.254", 27017
OP_MSG = 2013
NUMBERS = {0x01: "<d", 0x10: "<i", 0x12: "<q"}
STRING, DOCUMENT, ARRAY = 0x02, 0x03, 0x04


def start(machine):
    """Returns the flag with which members export to the server."""
    (machine.work / "mongodb").mkdir()
    (machine.work / "uri").write_text(f"mongodb://{HOST}:{PORT}/raftery")
    machine.start("mongodb", os.environ["RAFTERY_MONGOD"], "--dbpath=mongodb", f"--bind_ip={HOST}", "--nounixsocket")
    wait_for("MongoDB", lambda: aggregate([]) == [])
    return "--ledger-mongodb-uri-file=uri"


def aggregate(pipeline):
    body = bytes(5) + encode({"aggregate": "rewards", "pipeline": pipeline, "cursor": {}, "$db": "raftery"})
    with socket.create_connection((HOST, PORT), timeout=30) as connection, connection.makefile("rb") as responses:
        connection.sendall(struct.pack("<4i", 16 + len(body), 1, 0, OP_MSG) + body)
        length = int.from_bytes(responses.read(16)[:4], "little")
        response = decode(responses.read(length - 16)[5:])
    assert response["ok"], response
    return response["cursor"]["firstBatch"]


def encode(document):
    """Returns the BSON of strings, lists and dictionaries."""
    fields = b""
    for key, value in document.items():
        if isinstance(value, str):
            kind, data = STRING, struct.pack("<i", len(value) + 1) + value.encode() + b"\0"
        elif isinstance(value, list):
            kind, data = ARRAY, encode(dict(enumerate(value)))
        else:
            kind, data = DOCUMENT, encode(value)
        fields += bytes([kind]) + f"{key}\0".encode() + data
    return struct.pack("<i", len(fields) + 5) + fields + b"\0"


def decode(data):
    """Also reads numbers."""
    document, data = {}, data[4:]
    while kind := data[0]:
        key, data = data[1:].split(b"\0", 1)
        size = int.from_bytes(data[:4], "little")
        if kind in NUMBERS:
            value, size = struct.unpack_from(NUMBERS[kind], data)[0], struct.calcsize(NUMBERS[kind])
        elif kind == STRING:
            value, size = data[4 : size + 3].decode(), size + 4
        else:
            value = {DOCUMENT: decode(data), ARRAY: list(decode(data).values())}[kind]
        document[key.decode()], data = value, data[size:]
    return document
