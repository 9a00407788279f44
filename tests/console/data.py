"""Tests of the Data page: the list of keys, and the views of values."""

import base64
import json
import tarfile
from pathlib import Path

from browser import post
from machine import wait_for
from programs import MARKUP, Cluster, ask

SAMPLES = Path(__file__).parents[2] / "console/testdata"


def open_key(browser, key, action):
    browser.type("input[name=text]", key)
    browser.click("form button", "Open key")
    browser.shows(key, "#key .key")
    browser.click("#key button", action)


def field(number, content):
    """Returns a short field of protobuf."""
    return bytes([number << 3 | 2, len(content)]) + content


def test_values_are_formatted_and_secrets_stay_hidden(machine, browser):
    cluster = Cluster(machine, 1)
    for key, names in [("deployment", ["deployment-3.pb", "deployment-10.pb"]), ("protobuf", ["secret-1.pb", "secret-2.pb"]),
                       ("json", ["secret.json"]), ("reused", ["secret-1.pb", "deployment-3.pb"])]:  # fmt: skip
        for name in names:
            cluster.put(key.encode(), (SAMPLES / name).read_bytes())
    cluster.put(b"document", b'{"z":18446744073709551617,"a":["%s"]}' % MARKUP.encode())
    cluster.put(b"hostile", b"k8s\0" + field(1, field(1, b"v1") + field(2, b"<b>\x1b")) + field(2, field(1, field(1, MARKUP.encode()))))
    cluster.put(b"truncated", (SAMPLES / "deployment-3.pb").read_bytes()[:100])
    console = cluster.console()
    browser.open(f"{console}#data")

    open_key(browser, "deployment", "Value")
    browser.shows("apiVersion: apps/v1\nkind: Deployment\nmetadata:\n  name: web\n", "pre")
    browser.click("#key button", "Diff")
    browser.find("ins")
    changes = "return [...document.querySelectorAll('del')].map(it => [it.previousSibling, it, it.nextSibling].map(it => it.textContent))"
    assert ["  replicas: ", "3", "10"] in [[before.split("\n")[-1], old, new] for before, old, new in browser.script(changes)]

    for key, text in [("document", f'{{\n  "z": 18446744073709551617,\n  "a": [\n    "{MARKUP}"\n  ]\n}}'),
                      ("truncated", r"k8s\x00"), ("hostile", f"kind: <b>\\x1b\nmetadata:\n  name: {MARKUP}")]:  # fmt: skip
        open_key(browser, key, "Value")
        browser.shows(text, "pre")
        assert browser.script("return document.querySelectorAll('main :is(img, script, b)').length") == 0
    for view, text in [("Raw", r"k8s\x00"), ("Hex", "000000  6b38 7300 ")]:
        browser.click("#key button", view)
        assert browser.shows(text, "pre").startswith(text)

    encoded = base64.b64encode(b"first-password").decode()
    for key, action, text in [("protobuf", "Value", "password: second-password"), ("protobuf", "Diff", "password: firstsecond-password"),
                              ("json", "Value", f'"password": "{encoded}"'), ("reused", "Diff", "first")]:  # fmt: skip
        open_key(browser, key, action)
        for view in ["Hex", "Raw", "Formatted"]:
            browser.click("#key button", view)
            browser.shows("may contain a Kubernetes Secret", "#key")
            assert browser.text("pre") == ""
        browser.click("#key button", "Reveal")
        browser.shows(text, "pre")
    browser.click("#key a", "Close")
    wait_for("the key to close", lambda: browser.text("#key") == "")
    browser.call("back")
    browser.find("#key table")
    assert browser.text("pre") == "", "a revealed value is hidden again"
    assert ask(console, "value", hex=b"json".hex(), revision="0")["text"] == "", "the browser doesn't even receive it"
    assert browser.errors() == []


def test_keys_are_paged_by_name_and_filtered(machine, browser):
    cluster = Cluster(machine, 1, "--max-txn-ops=5000")
    names = [f"item/{number:04}" for number in range(3_000)]
    post(f"{cluster.url}/v3/kv/txn", {"success": [{"requestPut": {"key": base64.b64encode(it.encode()).decode()}} for it in names]})
    # These names exceed what a member searches for one request, so it responds with an empty page.
    for number in range(30):
        cluster.put(b"long/%d" % number + b"-" * 1_000_000, b"")
    cluster.put(b"z\xff" + MARKUP.encode(), b"")
    cluster.ctl("del", names.pop(7))
    browser.open(f"{cluster.console()}#data")

    def lists(expected):
        wait_for(f"the keys from {expected[0]}", lambda: browser.text(".names a").split("\n") == expected, 60)

    def search(prefix, part):
        browser.type("input[name=text]", prefix)
        browser.type("input[name=filter]", part)
        browser.click("form button", "List keys")

    browser.click("button", "By name")
    lists(names[:50])
    browser.click("button", "Next")
    lists(names[50:100])
    browser.click("button", "Previous")
    lists(names[:50])
    search("item/2", "21")
    matches = [name for name in names if name.startswith("item/2") and "21" in name]
    lists(matches[:50])
    browser.click("button", "Next")
    lists(matches[50:100])
    browser.click("button", "Next")
    lists(matches[100:])
    assert browser.text("button[aria-disabled]") == "Next"
    search("", r"\xff<img")
    lists([rf"z\xff{MARKUP}"])
    browser.click(".names a")
    browser.shows(MARKUP, "#key .key")
    search("", "absent")
    browser.shows("No key that you may read matches")
    assert browser.script("return document.querySelectorAll('main :is(img, script)').length") == 0
    assert browser.errors() == []


def test_the_shown_command_undoes_a_mass_delete(machine, browser):
    cluster = Cluster(machine, 1)
    start = f"-{MARKUP} $(exit 1) `exit 1` '*"
    for number in range(12):
        cluster.put(start.encode() + b"\\\xff\n/%d" % number, b"value")
    cluster.put(b"other", b"")
    cluster.ctl("del", "--prefix", "--", start)
    cluster.ctl("del", "other")
    console = cluster.console()
    browser.open(f"{console}#changes")
    command = browser.shows("--revision 14 ", "#command")
    marked = [(it["Prefix"], it["Deleted"]) for it in browser.rows("Periods") if "Mass delete" in it["Prefix"]]
    assert (marked, browser.script("return document.querySelectorAll('.chart .mass').length")) == ([(start + r"\\\xff\x0a/ ▼ Mass delete", "12")], 1)
    assert browser.script("return document.querySelectorAll('main :is(img, script)').length") == 0
    browser.click(".command button")
    browser.shows("Copied", ".command button")
    page = ask(console, "changes", hex="", span=2, until="5")
    assert (page["hasEarlier"], sum(it["created"] for it in page["periods"])) == (True, 2)
    machine.run("bash", "-c", f"{command} --yes")
    assert ask(console, "usage", hex="")["total"]["keys"] == 12
    cluster.ctl("compact", "28")
    browser.click("form button", "Show latest")
    assert "No key with this prefix has changed" in browser.shows("Earlier revisions are compacted")
    assert browser.errors() == []


def test_a_full_prefix_is_shown_and_the_cluster_is_not_blamed(machine, browser):
    cluster = Cluster(machine, 1)
    endpoint, tenant = f"--endpoint={cluster.url}", "/<b>acme/"
    wait_for("the rule", lambda: machine.attempt("raftery", "quota", "set", "tenants", "--prefix=/", "--each", "--keys=5", endpoint).returncode == 0)
    for number in range(4):
        cluster.put(f"{tenant}{number}".encode(), b"")
    browser.open(cluster.console())
    browser.shows("The quota tenants is 80 % full")
    assert [(it["Prefix"], it["Keys"]) for it in browser.rows("Quotas by prefix")] == [(tenant, "4 of 5")]
    cluster.put(f"{tenant}4".encode(), b"")
    browser.shows("The quota tenants is 100 % full")
    assert browser.errors() == []

    def status_with_refusals():
        assert "space exceeded" in machine.attempt("raftery", "put", endpoint, "--command-timeout=1m", f"{tenant}5", "v").stderr
        status = json.loads(machine.run("raftery", "status", endpoint, "-o", "json"))
        return (status["members"][0]["vitals"] or {}).get("requests", 0) >= 8 and status

    status = wait_for("a sample with the refused puts", status_with_refusals)
    assert (status["writable"], status["members"][0]["vitals"]["failedRequests"]) == (True, 0)
    for command in ["usage", "status"]:
        assert any(tenant in line and "5 of 5" in line for line in machine.run("raftery", command, endpoint).splitlines())
    assert "5 of 5" in machine.run("raftery", "report", endpoint, "--file=report.tar.gz")
    with tarfile.open(machine.work / "report.tar.gz") as report:
        assert [it.name for it in report if it.isfile() and b"acme" in report.extractfile(it).read()] == []
