"""Runs `kubectl raftery console` in the cluster's network, and relays the same port of the host's loopback address to it.

This program runs once in each network. A Unix socket joins the two, because sudo passes no open files."""

import asyncio
import contextlib
import os
import signal
import sys
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path

HOST = "127.0.0.1"
# Tells the inner half the port and the path of the socket.
LINK = "RAFTERY_CONSOLE_LINK"
Reader = asyncio.StreamReader
Writer = asyncio.StreamWriter


async def copy(reader: Reader, writer: Writer) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(1 << 16):
            writer.write(data)
            await writer.drain()


def relay_to(connect: Callable[[], Awaitable[tuple[Reader, Writer]]]) -> Callable[[Reader, Writer], Awaitable[None]]:
    async def serve(reader: Reader, writer: Writer) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.CancelledError):
            answers, requests = await connect()
            await asyncio.gather(copy(reader, requests), copy(answers, writer))

    return serve


async def serve_during(server: asyncio.Server, *command: str | Path) -> int:
    child = await asyncio.create_subprocess_exec(*command, *sys.argv[1:])
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, child.terminate)
    with contextlib.closing(server):
        return await child.wait()


async def on_host() -> int:
    with tempfile.TemporaryDirectory() as directory:
        path = f"{directory}/socket"
        server = await asyncio.start_server(relay_to(lambda: asyncio.open_unix_connection(path)), HOST, 0)
        os.environ[LINK] = f"{server.sockets[0].getsockname()[1]}:{path}"
        return await serve_during(server, Path(__file__).with_name("run"), sys.executable, __file__)


async def in_cluster() -> int:
    port, path = os.environ[LINK].split(":", 1)
    server = await asyncio.start_unix_server(relay_to(lambda: asyncio.open_connection(HOST, port)), path)
    return await serve_during(server, "kubectl", "raftery", "console", f"--port={port}")


sys.exit(asyncio.run(in_cluster() if LINK in os.environ else on_host()))
