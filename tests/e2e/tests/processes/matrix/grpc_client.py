"""The Python application of the client matrix, with aetcd. record.rs describes its output."""

import asyncio
import functools
import os
from pathlib import Path

import aetcd
import grpc

LEASE_SECONDS = 30
PAUSE_SECONDS = 0.5


def say(*words: object) -> None:
    os.write(1, (" ".join(str(word).replace("\n", " ") for word in words) + "\n").encode())


async def watch(client: aetcd.Client, key: str) -> None:
    """The library resumes no watch, so the application does."""
    start = 1
    while True:
        try:
            async for event in await client.watch(key.encode(), start_revision=start):
                say("event", key, event.kv.mod_revision)
                start = event.kv.mod_revision + 1
            say(f"error watch {key}: closed")
        except aetcd.RevisionCompactedError as error:
            say(f"error watch {key}: required revision has been compacted")
            start = error.compacted_revision
        except (aetcd.ClientError, grpc.RpcError) as error:
            say(f"error watch {key}:", repr(error))
        await asyncio.sleep(PAUSE_SECONDS)


async def hold_lease(client: aetcd.Client) -> None:
    lease = None
    while True:
        try:
            lease = lease or await client.lease(LEASE_SECONDS)
            if (await lease.refresh()).TTL <= 0:
                return say("lost")
            say("renewed")
        except aetcd.ClientError as error:
            say("error keep-alive:", repr(error))
        await asyncio.sleep(2 * PAUSE_SECONDS)


async def put_and_get(client: aetcd.Client) -> None:
    while True:
        try:
            if Path(os.environ["MATRIX_WRITES"]).exists():
                say("put", (await client.put(b"busy", b"python")).header.revision)
                say("got", (await client.get(b"busy")).mod_revision)
        except aetcd.ClientError as error:
            say("error put or get:", repr(error))
        await asyncio.sleep(PAUSE_SECONDS)


async def main() -> None:
    scheme, address = os.environ["ETCDCTL_ENDPOINTS"].split("://")
    if scheme == "https":
        # aetcd has no option for TLS.
        files = (Path(os.environ[f"ETCDCTL_{name}"]).read_bytes() for name in ("CACERT", "KEY", "CERT"))
        credentials = grpc.ssl_channel_credentials(*files)
        aetcd.rpc.insecure_channel = functools.partial(grpc.aio.secure_channel, credentials=credentials)
    host, port = address.split(":")
    async with aetcd.Client(host, int(port)) as client:
        await asyncio.gather(watch(client, "quiet"), watch(client, "busy"), hold_lease(client), put_and_get(client))


asyncio.run(main())
