"""Uses etcd's JSON gateway through etcd3gw and prints what it gets, without IDs. Arguments: host and port."""

import itertools
import sys

import etcd3gw
from etcd3gw.client import Etcd3Client
from etcd3gw.exceptions import Etcd3Exception


def keys(client: Etcd3Client) -> None:
    print("created", client.create("key/a", "1"), client.create("key/a", "2"))
    client.put("key/b", bytes(range(256)))
    client.put("key/empty", "")
    print("found", client.get("key/b"), client.get("key/empty"), client.get("missing"))
    pairs = client.get_prefix("key/", sort_order="descend", sort_target="key")
    print("range", [sorted(pair.items()) for _, pair in pairs])
    print("replaced", client.replace("key/a", "1", "3"), client.replace("key/a", "1", "4"))
    print("deleted", client.delete("missing"), client.delete_prefix("key/"))
    try:
        client.put("", "1")
    except Etcd3Exception as error:
        print("refused", type(error).__name__, "key is not provided" in str(error.detail_text))


def leases(client: Etcd3Client) -> None:
    lease = client.lease(100)
    client.put("leased", "1", lease=lease)
    print("lease", 50 < lease.ttl() <= 100, 50 < lease.refresh() <= 100, lease.keys())
    print("revoked", lease.revoke(), client.get("leased"), lease.refresh())


def watches(client: Etcd3Client) -> None:
    events, cancel = client.watch_prefix("watched/")
    for size in (1, 200_000, 1_500_000, 1):
        client.put("watched/a", b"x" * size)
    client.delete("watched/a")
    for event in itertools.islice(events, 5):
        print("event", event.get("type"), event["kv"]["key"], len(event["kv"].get("value", "")))
    cancel()


def locks(client: Etcd3Client) -> None:
    held, other = client.lock("lock", ttl=100), client.lock("lock", ttl=100)
    print("locked", held.acquire(), other.acquire(), held.is_acquired())
    print("released", held.release(), other.acquire(), held.is_acquired())


def cluster(client: Etcd3Client) -> None:
    print("version", client.status()["version"], client.api_path)
    print("members", [member["name"] for member in client.members()])


def main() -> None:
    client = etcd3gw.client(host=sys.argv[1], port=int(sys.argv[2]), timeout=10, api_path=None)
    client.session.trust_env = False
    for use in (keys, leases, watches, locks, cluster):
        use(client)


main()
