"""Tests that a page shows the age of old data, keeps its view in the URL, and hides no difference."""

import base64
import re
import signal

import browser as chromium
from machine import wait_for
from programs import Cluster, Playground


def put_all(cluster, keys):
    chromium.post(f"{cluster.url}/v3/kv/txn", {"success": [{"requestPut": {"key": base64.b64encode(it.encode()).decode()}} for it in keys]})


def test_a_suspended_console_does_not_look_current(machine, browser):
    browser.open(f"{Cluster(machine, 1).console()}#clients")
    browser.shows("Clients can write")
    with machine.frozen("console"):
        wait_for("the warning", lambda: re.search(r"out of date.* state of \d+\ss ago", browser.text(".banner")), 20)
        assert "Clients can write" not in browser.text()
    browser.shows("Clients can write")
    assert browser.text(".banner") == ""


def test_an_outage_is_the_main_event(machine, browser):
    playground = Playground(machine, "--no-load")
    browser.open(playground.url)
    wait_for("scores", lambda: [it["Score"] != "–" for it in browser.rows("Members")] == [True] * 3)
    survivor = next(name for name in ["node-1", "node-2"] if name != playground.leader)
    playground.type("\n".join(f"kill {number}" for number in "123" if number != survivor[-1]))
    browser.shows("Heal all", ".findings li:first-child")
    unknown = [["–"] * 4] * 2
    wait_for("rows without old figures", lambda: [[it[name] for name in ["Score", "Slowness", "Last verdict", "Lag"]] for it in browser.rows("Members") if it["Member"] != survivor] == unknown, 60)
    browser.click("nav a", "Data")
    browser.shows("No member confirms a leader")
    browser.click("nav a", "Behaviour")
    browser.shows("The cluster has had no leader for about", "#canvas .problem")
    browser.find(".chart .outage")
    playground.type("heal")
    browser.shows("The cluster had no leader for about", ".events")
    assert browser.errors() == []


def test_a_verdict_without_points_is_linked_and_explained(machine, browser):
    browser.open(f"{Cluster(machine, 3).console()}#behaviour?until=1000000")
    browser.shows("No verdicts for")
    browser.click("nav a", "Overview")
    wait_for("verdicts", lambda: [it["Last verdict"].startswith("+") for it in browser.rows("Members")] == [True] * 3)
    follower = next(it["Member"] for it in browser.rows("Members") if it["Role"] == "Follower")
    machine.stop(follower, signal.SIGTERM)
    browser.click("td a", "planned stop")
    assert "costs no points" in browser.shows("It announced its stop", ".evidence")
    browser.click("button", "1 h")
    browser.reload()
    browser.shows("It announced its stop", ".evidence")
    assert browser.text("button[aria-pressed=true]").split("\n") == ["1 h", "Now"]
    assert browser.errors() == []


def test_a_link_to_changes_offers_the_same_command(machine, browser):
    cluster = Cluster(machine, 1)

    def delete(prefix, keys):
        put_all(cluster, [f"{prefix}{number}" for number in range(keys)])
        cluster.ctl("del", "--prefix", prefix)

    for number in range(7):
        delete(f"shop/{number}/", 20 - number)
    delete("other/", 10)
    browser.open(f"{cluster.console()}#changes")
    browser.shows("--prefix=other/", "#command")
    browser.type("input[name=prefix]", "shop/")
    browser.click("button", "1,000 revisions")
    command = browser.shows("--prefix=shop/6/", "#command")
    assert sum("Mass delete" in it["Prefix"] for it in browser.rows("Periods")) == 7
    delete("shop/later/", 30)
    browser.shows("lacks the cluster's 2 newest revisions")
    browser.reload()
    assert browser.shows("rewind", "#command") == command
    browser.click("tr:has(.penalty) button[aria-pressed=false]")
    browser.reload()
    browser.shows("--prefix=shop/5/", "#command")
    assert browser.script("return document.querySelector('input').value") == "shop/"
    browser.click("button", "Show latest")
    browser.shows("--prefix=shop/later/", "#command")
    browser.open(browser.script("return location.href") + "&period=999")
    browser.shows("no period that begins at revision 999")
    assert browser.text("#command") == ""
    assert browser.errors() == []


def test_a_long_diff_is_complete_visible_and_linked(machine, browser):
    cluster = Cluster(machine, 1)
    put_all(cluster, ["a", "a\u200b", "\ufeffa", *(f"a{'-' * at}x{'-' * (400 - at)}" for at in [200, 201])])
    lines = [f"line {number}\n" for number in range(20_000)]
    for value in [lines[::-1], lines, ["first\n", *lines[1:9_000], "middle\n", *lines[9_000:], "last\n"]]:
        cluster.put(b"text", "".join(value).encode())
    browser.open(f"{cluster.console()}#data")
    browser.type("input[name=filter]", "a" + chromium.ENTER)
    names = browser.shows(r"a\xe2\x80\x8b", ".names a").split("\n")
    assert (len(set(names)), all(it.replace("…", "").isascii() for it in names)) == (5, True), names
    browser.type("input[name=text]", "text")
    browser.click("form button", "Open key")
    browser.emulate(1280, height=620)
    try:
        browser.click("#key button", "Diff")
        assert browser.shows("middle", "ins").split() == ["first", "middle", "last"]
        assert browser.script("return document.activeElement.matches('.opened') && document.activeElement.getBoundingClientRect().bottom <= innerHeight")
    finally:
        browser.emulate(1280)
    browser.reload()
    browser.shows("middle", "ins")
    assert browser.shows("hash", ".names a").split("\n") == names
    browser.click("#key button[aria-pressed=false]", "Diff")
    assert "changed characters" in browser.shows("differ in too many places", ".opened")
    browser.click(".opened button", "Show all changes")
    browser.shows("line 10000\n", "ins")
    assert browser.script("return document.activeElement.matches('.opened')"), "the focus outlasts the button"
    assert browser.errors() == []


def test_the_holder_and_the_waiters_of_a_lock_are_named(machine, browser):
    cluster = Cluster(machine, 1)
    for lease in range(40, 0, -1):
        cluster.claim(b"busy" if lease > 27 else b"quiet-%d" % lease, lease)
    browser.open(f"{cluster.console()}#clients")
    rows = wait_for("the locks", lambda: browser.rows("Locks and elections"))
    assert [(it["Position"], int(it["Lease"], 16)) for it in rows[:3]] == [("Holder", 40), ("Waiter 1", 39), ("Waiter 2", 38)]
    assert rows.pop(11)["Position"] == "2 more waiting"
    assert [(it["Client"], it["Last renewal"].endswith("ago at node-1")) for it in rows] == [("127.0.0.1", True)] * 38
    machine.stop("node-1")
    browser.shows("Cannot list the locks")
    cluster.start()
    wait_for("an unknown holder", lambda: [it["Client"] for it in browser.rows("Locks and elections")][:1] == ["unknown"])
    assert browser.errors() == []
