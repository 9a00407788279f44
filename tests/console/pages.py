"""Uses the playground and the console as people do, in a real browser. run.sh starts this."""

import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import subprocess
import sys
import time
import traceback
from pathlib import Path
from urllib.parse import urlsplit

import browser as chromium
import data
import incidents
import views
from machine import Machine, wait_for
from programs import MARKUP, Cluster, Playground, ask, printed


def is_closed(url):
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", urlsplit(url).port)) != 0


def test_a_slow_leader_is_penalised_and_replaced_on_the_open_page(machine, browser):
    playground = Playground(machine)
    browser.open(f"{playground.url}#behaviour")
    browser.shows("Clients can write")
    browser.script("window.isSamePage = true")
    leader, began = playground.prints(r"(node-\d) leads"), time.monotonic()
    playground.type("slow")
    wait_for("a penalty", lambda: any(f"{leader} slow disk" in it and "−" in it for it in browser.text(".events").replace("\n−", " −").split("\n")))
    browser.tab_to(f"{leader} slow disk")
    browser.press(chromium.ENTER)
    assert "Median of the others" in browser.shows("An fsync takes", ".evidence")
    assert browser.text(".cause").startswith("fsync latency")
    wait_for("its fsync latency in the chart", lambda: browser.drawn("fsync", True)[int(leader[-1]) - 1] > 150)
    browser.shows(f" {leader}, in term", ".events")
    print(f"figure: penalty, evidence and new leader on the page {time.monotonic() - began:.1f} s after the fault")
    assert playground.prints(r"(node-\d) leads") != leader
    playground.prints(rf"{leader} is penalised: -\d+ slow_\w+\n\S+ +An \w+ takes ")
    assert browser.script("return window.isSamePage && document.activeElement.matches('button.event')"), "the focus stays"

    browser.click("nav a", "Clients")
    wait_for("a lock with its holder", lambda: "/shop/locks/billing\t127.0.0.1" in browser.text("[aria-label='Locks and elections']"))
    browser.click("nav a", "Overview")
    wait_for("its fsync latency in the table", lambda: any(it["Member"] == leader and it["fsync p99"] in ["< 256 ms", "< 512 ms"] for it in browser.rows("Members")))
    playground.type("heal")
    members = chromium.post(f"{playground.endpoints.split(',')[1]}/v3/cluster/member/list", {})["members"]
    peers = {it["name"]: it["peerURLs"][0] for it in members}
    playground.type("kill 1")
    browser.shows("node-1: unreachable")
    assert [name for name, url in peers.items() if is_closed(url)] == ["node-1"]
    playground.type("freeze 2")
    browser.shows("Clients cannot write")
    playground.type("heal")
    browser.shows("Clients can write")
    assert browser.errors() == []

    playground.type("freeze 3")
    playground.prints("node-3 is frozen")
    playground.process.send_signal(signal.SIGINT)
    assert playground.process.wait(60) == 0
    assert list(playground.directory.iterdir()) == []
    assert all(is_closed(url) for url in playground.endpoints.split(","))
    browser.shows("The console has stopped")


def test_a_slow_network_shows_as_rise_verdict_and_recovery(machine, browser):
    playground = Playground(machine)
    browser.open(f"{playground.url}#behaviour")

    def draws_as_slow(names):
        # A put over the slow network takes more than 100 ms, and the next step is 250 ms.
        expected = {name: name in names for name in everyone}
        wait_for(f"a high p99 at {names}", lambda: {name: ms and ms > 150 for name, ms in zip(everyone, browser.drawn("p99", True), strict=False)} == expected)

    everyone = ["node-1", "node-2", "node-3"]
    draws_as_slow([])
    browser.click(".play button", "Slow network")
    leader = playground.prints(r"Messages between (node-\d)")
    browser.shows(f"{leader}: slow network", ".play")
    draws_as_slow(everyone)
    assert f"takes over from {leader}" in browser.shows('after the verdict "slow links"', ".events")
    browser.click("li:has(.badge) ~ li button.event", f"{leader} slow links")
    assert "Round-trip time to followers" in browser.shows("The leader reached", ".evidence")
    draws_as_slow([leader])
    assert browser.text(".legend.members span").split() == everyone
    browser.click(".play button", "Heal all")
    draws_as_slow([])
    browser.click("nav a", "Changes")
    browser.click(".play button", "Delete")
    browser.shows("--prefix=/shop/products/ --revision", "#command")
    endpoints = f"--endpoints={playground.endpoints}"
    machine.run("raftery", "put", endpoints, "/shop/products/007", "newer")
    browser.click(".play button", "Undo")
    browser.shows("Brought back", ".play")
    values = machine.run("raftery", "get", endpoints, "--prefix", "/shop/products/", "--print-value-only").splitlines()
    assert (len(values), values[7]) == (120, "newer")
    assert browser.errors() == []


def test_a_member_that_left_before_the_console_began_is_named(machine, _browser):
    cluster = Cluster(machine, 3)
    first = cluster.console()
    wait_for("samples and verdicts", lambda: all(len(ask(first, "behaviour", spanMs=0)[it]) == 3 for it in ["served", "lines"]))
    member = wait_for("its name", lambda: [it["id"] for it in ask(first, "overview")["members"] if it["name"] == "node-3"])[0]
    wait_for("the removal", lambda: machine.attempt("etcdctl", f"--endpoints={cluster.url}", "member", "remove", member).returncode == 0)
    second = cluster.console(name="second")
    wait_for("its line", lambda: "node-3" in [it["name"] for it in ask(second, "behaviour", spanMs=300_000)["lines"]])
    assert "read-only" in ask(second, "play", command="kill 1")["problem"]


def test_members_end_with_a_killed_playground(machine, _browser):
    playground = Playground(machine, "--no-load")
    pid = playground.process.pid
    members = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    playground.type("freeze 1\nslow cpu 1\nslow cpu 2")
    for count in [2, 1, 2]:
        wait_for(f"{count} stopped members", lambda count=count: sum(") T " in Path(f"/proc/{it}/stat").read_text() for it in members) == count)
    machine.stop("playground")
    wait_for("the end of the members", lambda: all(is_closed(url) for url in playground.endpoints.split(",")))


def test_keys_and_values_are_text(machine, browser):
    cluster = Cluster(machine, 1)
    large = b"0123456789abcde\n" * (98_000)
    pairs = [
        (MARKUP.replace("/", "|").encode(), MARKUP.encode(), MARKUP.replace("/", "|"), MARKUP),
        (b"quotes \"'`&amp;", b'"\\" \'', "quotes \"'`&amp;", '"\\" \''),
        (b"controls \x00\x1b[31m\n\xe2\x80\xae", b"\x00\r\\", r"controls \x00\x1b[31m\x0a\xe2\x80\xae", r"\x00\x0d\\"),
        (b"invalid \xff\xc3", b"\xc3\xa4\xff", r"invalid \xff\xc3", r"ä\xff"),
        (b"k" * len(large), b"of a long key", f"kk ({len(large)} bytes, hash ", "of a long key"),
        (b"large", large, "large", "0123456789abcde\n0123"),
    ]
    for key, value, *_ in pairs:
        cluster.put(key, value)
    browser.open(f"{cluster.console()}#data")
    for _, _, key, value in pairs:
        browser.click(".tree a", key)
        browser.shows(key, "#key .key")
        assert browser.text("pre") == "", "a value appears only on request"
        browser.click("#key button", "Value")
        assert browser.shows(value, "pre").startswith(value)
    browser.click("#key button", "Show all")
    wait_for("the whole value", lambda: browser.script("return document.querySelector('pre').textContent.length") == len(large))
    cluster.put(b"large", large[:800_000] + b"<b>new</b>" + large[800_000:])
    browser.click("#key button", "Diff")
    assert browser.shows("new", "ins") == "<b>new</b>"
    assert browser.text("del") == ""
    browser.type("input[name=text]", r"invalid \xff\xc3")
    browser.click("form button", "Open key")
    browser.shows("Created at revision 5", "#key")
    assert browser.script("return document.querySelectorAll('main :is(img, script, b)').length") == 0
    assert browser.overflow() == 0
    assert browser.errors() == []


def test_requests_need_the_token_and_a_host_on_loopback(machine, _browser):
    cluster = Cluster(machine, 1)
    url = urlsplit(cluster.console())

    def status(method, path, host=url.netloc):
        with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=60)) as connection:
            connection.request(method, path, '{"ask": "overview"}' if method == "POST" else None, {"Host": host})
            return connection.getresponse().status

    for method, file in [("GET", ""), ("GET", "main.js"), ("POST", "api")]:
        assert status(method, url.path + file) == status(method, url.path + file, "localhost:1") == 200
        for path in ["/", url.path[:-2] + "/", f"/{'0' * 32}/"]:
            assert status(method, path + file) == 403, path
        for host in ["console.example", f"127.0.0.1.example:{url.port}", "a@127.0.0.1", ""]:
            assert status(method, url.path + file, host) == 403, host
    assert status("GET", url.path[:-1]) == 307
    assert urlsplit(cluster.console(name="second")).path != url.path


def test_a_user_sees_only_its_prefix(machine, browser):
    cluster = Cluster(machine, 1)
    for key in [b"shop/mine/a", b"shop/theirs/secret", b"other/secret"]:
        cluster.put(key, b"value")
    for name, lease in [(b"shop/mine/lock", 10), (b"other/lock", 11)]:
        cluster.claim(name, lease)
    wait_for("users", lambda: machine.attempt("etcdctl", f"--endpoints={cluster.url}", "role", "add", "shop").returncode == 0)
    for line in ["role grant-permission shop read shop/mine/ --prefix", "user add shop:pass", "user grant-role shop shop",
                 "user add root:pass", "user grant-role root root", "auth enable"]:  # fmt: skip
        cluster.ctl(*line.split())
    for flags, message in [([], "needs a login"), (["--user=shop:wrong"], "cannot log in")]:
        refused = machine.attempt("raftery", "console", f"--endpoint={cluster.url}", *flags)
        assert (refused.returncode, message in refused.stderr) == (1, True), refused
    console = cluster.console("--user=shop:pass")
    browser.open(f"{console}#data")
    browser.find(".tree a", "a")
    assert next(row.split("\t")[:2] for row in browser.text(".tree tbody tr").split("\n") if "\t" in row) == ["All keys", "2"]
    assert not any(word in browser.text() for word in ["theirs", "other", "secret"])
    for question in ["usage", "history", "value"]:
        assert "permission denied" in ask(console, question, hex=b"other/secret".hex(), revision="0")["problem"]
    assert "permission denied" in ask(console, "keys", prefix=b"other/".hex(), after="", contains="")["problem"]
    assert ask(console, "keys", prefix="", after="", contains=b"secret".hex()) == {"keys": [], "next": None}
    browser.click("button", "By name")
    assert browser.shows("shop/mine/a", ".names a").split() == ["shop/mine/a", "shop/mine/lock/a"]
    browser.click("nav a", "Changes")
    browser.shows("permission denied. Enter a prefix")
    assert "permission denied" in ask(console, "changes", hex=b"shop/".hex(), span=100)["problem"]
    browser.type("input[name=prefix]", "shop/mine/" + chromium.ENTER)
    periods = wait_for("its changes", lambda: browser.rows("Periods"))
    assert (sum(int(it["Created"]) for it in periods), all(it["Prefix"].startswith("shop/mine/") for it in periods)) == (2, True)
    browser.click("nav a", "Clients")
    browser.shows("Only a user with the role root")
    assert [(it["Name"], it["Client"]) for it in browser.rows("Locks and elections")] == [("shop/mine/lock", "only root may see it")]
    assert not any(word in json.dumps(ask(console, "clients")) for word in ["127.0.0.1", "other"])
    cluster.ctl("--user=root:pass", "user", "delete", "shop")
    browser.click("nav a", "Overview")
    browser.shows("cannot log in", ".headline")
    assert "No problems" not in browser.text()
    assert browser.errors() == []
    usage = json.loads(machine.run("raftery", "usage", f"--endpoint={cluster.url}", "--user=root:pass", "--prefix=shop/", "-o", "json"))
    assert [(it["name"], it["keys"]) for it in usage["children"]] == [("mine/", 2), ("theirs/", 1)]


def test_a_named_user_has_its_own_rights_and_not_those_of_the_certificate(machine, _browser):
    for name, hosts in [("ca", None), ("member", "IP:127.0.0.1"), ("root", None)]:
        machine.certify(name, f"/CN={name}", hosts)
    url, peer = f"https://{machine.address()}", f"http://{machine.address()}"
    flags = [f"--listen-client-urls={url}", f"--advertise-client-urls={url}", f"--listen-peer-urls={peer}"]
    flags += [f"--initial-advertise-peer-urls={peer}", "--cert-file=member.crt", "--key-file=member.key"]
    machine.start("node", "raftery-node", *flags, "--data-dir=node", "--trusted-ca-file=ca.crt", "--client-cert-auth", "--bcrypt-cost=4")
    files = ["--cacert=ca.crt", "--cert=root.crt", "--key=root.key"]

    def usage(*flags):
        done = machine.attempt("raftery", "usage", f"--endpoint={url}", *files, "--prefix=", "-o", "json", *flags)
        return done.stderr if done.returncode else sorted(it["name"] for it in json.loads(done.stdout)["children"])

    for line in ["put mine/a 1", "put secret/b 1", "role add shop", "role grant-permission shop read mine/ --prefix", "user add shop:pass",
                 "user grant-role shop shop", "user add root:pass", "user grant-role root root", "auth enable"]:  # fmt: skip
        if line == "auth enable":
            assert usage("--user=shop:pass") == ["mine/", "secret/"]
        wait_for(line, lambda line=line: machine.attempt("etcdctl", f"--endpoints={url}", *files, *line.split()).returncode == 0)
    assert usage() == ["mine/", "secret/"]
    assert usage("--user=shop:pass") == ["mine/"]
    assert "cannot log in" in usage("--user=shop:wrong")
    machine.start("console", "raftery", "console", f"--endpoint={url}", *files)
    [member] = ask(printed(machine, "console", r"http://127\S+"), "overview")["members"]
    expiry = machine.run("openssl", "x509", "-in", "member.crt", "-noout", "-enddate").strip().removeprefix("notAfter=")
    assert member["certificateExpiryMs"] == 1000 * ssl.cert_time_to_seconds(expiry)


def test_endpoints_of_two_clusters_are_refused(machine, _browser):
    urls = [Cluster(machine, 1, prefix=prefix).url for prefix in ["one", "two"]]
    refused = machine.attempt("raftery", "usage", f"--endpoint={','.join(urls)}")
    assert (refused.returncode, "different clusters" in refused.stderr) == (1, True), refused


def test_a_watcher_that_does_not_read_is_named(machine, browser):
    cluster = Cluster(machine, 1)
    machine.start("watcher", "etcdctl", f"--endpoints={cluster.url}", "watch", "--prefix", "busy/")
    wait_for("the watch", lambda: cluster.put(b"busy/first", b"") or "busy/first" in (machine.work / "watcher.log").read_text())
    console = cluster.console()
    with machine.frozen("watcher"):
        wait_for("the lag", lambda: [cluster.put(b"busy/key", bytes(500_000)) for _ in range(8)] and ask(console, "clients")["lagging"])
        browser.open(f"{console}#clients")
        browser.shows("127.0.0.1\tprefix busy/", "[aria-label='Lagging watchers']")
    assert browser.errors() == []


def test_earlier_times_come_from_mongodb(machine, browser):
    address = machine.address()
    (machine.work / "mongodb").mkdir()
    flags = ["--dbpath=mongodb", "--bind_ip=127.0.0.1", f"--port={address.split(':')[1]}", "--nounixsocket"]
    machine.start("mongod", os.environ["RAFTERY_MONGOD"], *flags)
    printed(machine, "mongod", "Waiting for connections")
    (machine.work / "uri").write_text(f"mongodb://{address}/raftery\r\n")
    cluster = Cluster(machine, 3, "--ledger-mongodb-uri-file=uri")
    consoles = [cluster.console(), cluster.console("--mongodb-uri-file=uri", name="second")]
    follower = next(it["name"] for it in ask(consoles[0], "overview")["members"] if it["role"] == "Follower")
    machine.stop(follower)

    def are_equal():
        end = int(time.time() * 1000) - 2_000
        own, stored = (ask(it, "behaviour", spanMs=60_000, endMs=end) for it in consoles)
        assert (own["isFromMongodb"], stored["isFromMongodb"]) == (False, True)
        return any(it.get("reason") == "unreachable" for it in own["events"]) and (own["events"], own["lines"]) == (stored["events"], stored["lines"])

    wait_for("the same chart from MongoDB", are_equal)
    for name in cluster.urls.keys() - {follower}:
        machine.stop(name)
    browser.open(f"{consoles[1]}#behaviour")
    browser.shows("The cluster is unreachable")
    browser.click("button.event", f"{follower} unreachable")
    browser.shows("Time since last contact", ".evidence")
    browser.click("button", "Earlier")
    browser.shows("from MongoDB")
    assert browser.errors() == []


def main():
    names = globals() | vars(data) | vars(incidents) | vars(views)
    tests = [it for name, it in names.items() if name.startswith("test_") and any(part in name for part in sys.argv[1:] or [""])]
    failed = 0
    with Machine() as outer, chromium.started(outer) as browser:
        for test in tests:
            began = time.monotonic()
            try:
                with Machine() as machine:
                    try:
                        test(machine, browser)
                    finally:
                        browser.open("about:blank")
                        browser.errors()
                print(f"passed in {time.monotonic() - began:.0f} s: {test.__name__}", flush=True)
            except (AssertionError, OSError, subprocess.CalledProcessError):
                failed += 1
                print(f"FAILED: {test.__name__}\n{traceback.format_exc()}", flush=True)
    sys.exit(1 if failed or not tests else 0)


main()
