"""Tests of the way from a symptom to its cause: slow requests, failed requests, runbooks, and the manual's search."""

import contextlib
import os
import subprocess
from pathlib import Path

import browser as chromium
from machine import wait_for
from programs import MARKUP, Cluster, Playground, ask


def test_slow_requests_and_actions_of_all_members_are_traced(machine, browser):
    cluster = Cluster(machine, 2, "--warning-unary-request-duration=1us")
    for number in range(3):
        cluster.put(f"{MARKUP}{number}".encode(), bytes(100_000))
    cluster.put(b"k" * 414, b"")
    for line in [["user", "add", "root:pass"], ["user", "grant-role", "root", "root"], ["user", "add", "<b>:pass"],
                 ["user", "grant-role", "<b>", "root"], ["user", "add", "shop:pass"], ["auth", "enable"]]:  # fmt: skip
        wait_for(line, lambda line=line: machine.attempt("etcdctl", f"--endpoints={cluster.url}", *line).returncode == 0)
    second = ["etcdctl", f"--endpoints={cluster.urls['node-2']}", "--user=<b>:pass"]
    wait_for("the list", lambda: machine.attempt(*second, "get", "--prefix", MARKUP).returncode == 0)
    machine.run(*second, "compaction", "2")
    assert machine.attempt(*second, "get", "--rev=1", "compacted").returncode != 0
    browser.open(f"{cluster.console('--user=root:pass')}#requests")

    def row(table, *parts):
        def find():
            rows = (it for it in browser.rows(table) if all(part in "\t".join(it.values()) for part in parts))
            return next(rows, None)

        return wait_for(f"{parts} among the {table}", find, 60)

    listed = row("Slowest requests", "KV/Range", f"prefix {MARKUP}", "OK")
    assert [listed[it] for it in ["Client", "Member", "Keys", "Bytes out"]] == ["<b> at 127.0.0.1", "node-2", "3", "293 KiB"]
    assert row("Slowest requests", "KV/Put", f"{MARKUP}0")["Member"] == "node-1"
    row("Slowest requests", "KV/Put", "k… (414 bytes)")
    assert row("Slowest requests", "compacted")["Result"] == "OutOfRange"
    assert row("Administrative actions", "KV/Compact", "node-2")["Subject"] == "revision 2"
    row("Administrative actions", "Auth/AuthEnable", "node-1")
    assert browser.script("return document.querySelectorAll('main :is(img, script, b)').length") == 0
    assert browser.overflow() == 0
    browser.open(f"{cluster.console('--user=shop:pass', name='second')}#requests")
    assert "onerror" not in browser.shows("Only a user with the role root")
    assert browser.errors() == []


def test_a_full_database_is_charted_and_links_to_its_runbook(machine, browser):
    cluster = Cluster(machine, 1, f"--quota-backend-bytes={4 << 20}")
    console = cluster.console()
    browser.open(f"{console}#behaviour")

    def fails():
        with contextlib.suppress(OSError):
            cluster.put(b"key", bytes(1 << 20))
        return any(browser.drawn("failures"))

    wait_for("failed requests in the chart", fails)
    [size], [memory], [cpu] = (browser.drawn(kind) for kind in ["size", "memory", "cpu"])
    assert (2.9 < size < 4.1, memory > 5, cpu is not None) == (True, True, True), (size, memory, cpu)
    browser.click("nav a", "Overview")
    wait_for("an error rate", lambda: any(it["Error rate"] not in ["–", "0 %"] for it in browser.rows("Members")))
    browser.click("a.runbook", "RafteryNoSpace")
    browser.shows("kubectl raftery status demo", ".manual pre")
    assert browser.text(".manual h2") == "RafteryNoSpace"
    browser.click(".manual a", "Find the largest prefixes")
    browser.shows("RafteryQuotaNearlyFull", ".manual h2")

    links = set()
    for name, text in [("All runbooks", "RafteryLedgerLost"), ("Troubleshooting", "TLS errors")]:
        browser.click(".manual .note a", name)
        browser.shows(text, ".manual h2")
        links.update(browser.script("return [...document.querySelectorAll('.manual a[href^=\"#manual/\"]')].map(it => it.getAttribute('href'))"))
    assert len(links) > 30
    for link in links:
        page, _, anchor = link.removeprefix("#manual/").rpartition("/")
        assert isinstance(ask(console, "manual", page=page, anchor=anchor), list), link

    browser.click("nav a", "Manual")
    browser.shows("The Raftery manual", ".manual h2")
    assert browser.text(".manual li span[title]") == "", "each entry is a link"
    browser.click(".manual a", "Changelog")
    browser.shows("Changelog", ".manual h2")
    for page in ["architecture", "guides/console"]:
        browser.open(f"{console}#manual/{page}/")
        wait_for("the images", lambda page=page: browser.script(f"return document.querySelector('.manual img[src^=\"docs/{page}\"]')?.naturalWidth"), 60)
    browser.click(".manual .note a", "Contents")
    browser.click(".manual a", "Quick start")
    browser.shows("Run the playground", ".manual h2")
    assert "examples/demo.yaml" in browser.script("return [...document.querySelectorAll('.manual span[title]')].map(it => it.title)")
    # This anchor is an `<a id>` near the end of a list.
    browser.emulate(375, height=300)
    browser.open(f"{console}#troubleshoot/mongodb-gets-no-verdicts")
    is_visible = "const top = document.querySelector('[data-anchor=mongodb-gets-no-verdicts]')?.getBoundingClientRect().top; return top > -1 && top < innerHeight"
    try:
        wait_for("the anchor", lambda: browser.script(is_visible), 60)
        assert browser.script("return scrollY") > 0
        browser.click("nav a", "Overview")
        browser.shows(cluster.url.removeprefix("http://"), "[aria-label=Processes]")
        assert browser.script("return document.querySelector('[aria-label=Processes] .client').getClientRects().length") == 1, "one line"
    finally:
        browser.emulate(1280)
    assert browser.errors() == []


def test_a_finding_links_to_a_page_instead_of_the_console_command(machine, browser):
    playground = Playground(machine)
    browser.open(playground.url)
    playground.type("slow network 1\nslow network 2\nslow network 3")
    assert "raftery console" not in browser.shows("This console shows the latency of each link", ".findings")
    browser.click(".findings a", "This console")
    browser.shows("Round-trip times", "main h2")
    assert browser.errors() == []


def test_the_search_of_the_manual_finds_and_opens_a_page(machine, browser):
    # The script needs the caller's cache of tools, and so its environment.
    subprocess.run([Path(__file__).parents[2] / "hack/docs.sh", machine.work / "site"], env=os.environ, check=True)
    browser.open((machine.work / "site/index.html").as_uri())
    browser.click("#mdbook-search-toggle")
    wait_for("the search field", lambda: browser.type("#mdbook-searchbar", "OOMKilled") or True, 30)
    browser.press(chromium.END)
    browser.click("#mdbook-searchresults a", "OOMKilled")
    browser.shows("Runbooks", "main h1")
    assert "OOMKilled" in browser.text(":target")
    browser.shows("OOMKilled", "main mark")
    assert browser.errors() == []
