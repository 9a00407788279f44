"""The application of the client matrix that uses kube-apiserver. record.rs describes its output.

Its keys are ConfigMaps, whose resource versions are revisions. Its arguments are the server's URL, CA file and token.
"""

import itertools
import json
import os
import sys
import threading
import time
from pathlib import Path

import requests

PAUSE_SECONDS = 0.5
SERVER, CA_FILE, TOKEN = sys.argv[1:]
MAPS = f"{SERVER}/api/v1/namespaces/default/configmaps"


def say(*words: object) -> None:
    os.write(1, (" ".join(str(word).replace("\n", " ") for word in words) + "\n").encode())


def connect() -> requests.Session:
    session = requests.Session()
    session.trust_env, session.verify = False, CA_FILE
    session.headers["Authorization"] = f"Bearer {TOKEN}"
    return session


def revision(response: requests.Response) -> str:
    if not response.ok:
        raise requests.HTTPError(response.text)
    return response.json()["metadata"]["resourceVersion"]


def watch(name: str, start: str) -> None:
    """kube-apiserver closes its clients' watches if its own watch of the store fails."""
    query = {"watch": "true", "fieldSelector": f"metadata.name={name}", "resourceVersion": start}
    try:
        for line in connect().get(MAPS, params=query, stream=True).iter_lines(chunk_size=None):
            event = json.loads(line)
            if event["type"] == "ERROR":
                say(f"error watch {name}:", event["object"])
            else:
                say("event", name, event["object"]["metadata"]["resourceVersion"])
    finally:
        say(f"the watch of {name} is closed")
        os._exit(1)


def main() -> None:
    session = connect()
    start = revision(session.get(MAPS))
    for name in ("busy", "quiet"):
        revision(session.post(MAPS, json={"metadata": {"name": name}}))
        threading.Thread(target=watch, args=(name, start), daemon=True).start()
    for number in itertools.count():
        try:
            if Path(os.environ["MATRIX_WRITES"]).exists():
                changed = {"metadata": {"name": "busy"}, "data": {"number": str(number)}}
                say("put", revision(session.put(f"{MAPS}/busy", json=changed)))
                say("got", revision(session.get(f"{MAPS}/busy")))
        except requests.RequestException as error:
            say("error put or get:", error)
        time.sleep(PAUSE_SECONDS)


main()
