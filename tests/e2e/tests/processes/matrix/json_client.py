"""The application of the client matrix that uses the JSON gateway. record.rs describes its output."""

import base64
import json
import os
import time
from concurrent.futures import FIRST_EXCEPTION, ThreadPoolExecutor, wait
from pathlib import Path

import requests

LEASE_SECONDS = 30
PAUSE_SECONDS = 0.5


def say(*words: object) -> None:
    os.write(1, (" ".join(str(word).replace("\n", " ") for word in words) + "\n").encode())


def encoded(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Gateway(requests.Session):
    def __init__(self) -> None:
        super().__init__()
        self.trust_env = False
        if "ETCDCTL_CACERT" in os.environ:
            self.verify = os.environ["ETCDCTL_CACERT"]
            self.cert = (os.environ["ETCDCTL_CERT"], os.environ["ETCDCTL_KEY"])

    def messages(self, route: str, **fields: object):
        with self.post(f"{os.environ['ETCDCTL_ENDPOINTS']}/v3/{route}", json=fields, stream=True) as response:
            for line in response.iter_lines(chunk_size=None):
                if not line:
                    continue
                message = json.loads(line)
                if not response.ok or "error" in message:
                    raise requests.HTTPError(message)
                yield message.get("result", message)

    def call(self, route: str, **fields: object) -> dict:
        [message] = self.messages(route, **fields)
        return message


def watch(key: str) -> None:
    gateway, start = Gateway(), 1
    while True:
        try:
            for message in gateway.messages("watch", create_request={"key": encoded(key), "start_revision": start}):
                if "compact_revision" in message:
                    start = int(message["compact_revision"])
                    raise requests.HTTPError("required revision has been compacted")
                if "events" not in message and "created" not in message:
                    say("empty", key)
                for event in message.get("events", []):
                    say("event", key, event["kv"]["mod_revision"])
                    start = int(event["kv"]["mod_revision"]) + 1
            say(f"error watch {key}: closed")
        except requests.RequestException as error:
            say(f"error watch {key}:", error)
        time.sleep(PAUSE_SECONDS)


def hold_lease() -> None:
    gateway, lease = Gateway(), None
    while True:
        try:
            lease = lease or gateway.call("lease/grant", TTL=LEASE_SECONDS)["ID"]
            if "TTL" not in gateway.call("lease/keepalive", ID=lease):
                return say("lost")
            say("renewed")
        except requests.RequestException as error:
            say("error keep-alive:", error)
        time.sleep(2 * PAUSE_SECONDS)


def put_and_get() -> None:
    gateway, key = Gateway(), encoded("busy")
    while True:
        try:
            if Path(os.environ["MATRIX_WRITES"]).exists():
                say("put", gateway.call("kv/put", key=key, value=encoded("json"))["header"]["revision"])
                say("got", gateway.call("kv/range", key=key)["kvs"][0]["mod_revision"])
        except requests.RequestException as error:
            say("error put or get:", error)
        time.sleep(PAUSE_SECONDS)


pool = ThreadPoolExecutor(4)
jobs = [pool.submit(watch, "quiet"), pool.submit(watch, "busy"), pool.submit(hold_lease), pool.submit(put_and_get)]
say("crashed:", *(repr(job.exception()) for job in wait(jobs, return_when=FIRST_EXCEPTION).done))
os._exit(1)
