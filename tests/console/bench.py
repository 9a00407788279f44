"""Measures the pages in a browser, with a million keys, twelve hours of ledger and nine members. run.sh starts this."""

import re
import signal
import statistics
import time

import browser as chromium
from machine import Machine
from programs import Cluster, ask

ROUNDS = 5
# Runs `action`, and returns the milliseconds from the start of the page, or of the action, until `selector` is drawn.
UNTIL_DRAWN = """
const [action, selector, done] = arguments;
const began = action ? performance.now() : 0;
if (action) [...document.querySelectorAll('button')].find(it => it.textContent.includes(action)).click();
const check = () => document.querySelector(selector) ? requestAnimationFrame(() => done(performance.now() - began)) : setTimeout(check, 5);
setTimeout(check);
"""
STEPS = [
    ("Overview", "overview", "", ".records tbody tr:nth-child(9)"),
    ("Behaviour", "behaviour", "", ".chart"),
    ("Behaviour, twelve hours", None, "12 h", ".events li:nth-child(100)"),
    ("the evidence of a verdict", None, "slow disk", ".cause"),
    ("Data, the first level", "data", "", ".tree"),
    ("Data, with a prefix of a million keys open", "data", "", ".tree a"),
    ("a key", f"data/{b'bench/00500000'.hex()}", "", "#key table"),
    ("Clients", "clients", "", "[aria-label='Busiest clients']"),
]


def terms(cluster):
    pages = [chromium.HTTP.open(f"{url}/metrics").read().decode() for url in cluster.urls.values()]
    return {re.search(r"^raftery_term (\d+)", page, re.MULTILINE)[1] for page in pages}


with Machine() as machine:
    print("starting nine members, and adding twelve hours of ledger", flush=True)
    cluster = Cluster(machine, 9)
    for name in cluster.urls:
        machine.processes[name].send_signal(signal.SIGSTOP)
    for name in cluster.urls:
        machine.stop(name)
    machine.run("raftery-bench", "fill-ledger", *cluster.urls)
    cluster.start()
    print("writing a million keys", flush=True)
    flags = ["--workload=get", "--fill", "--keys=1000000", "--value-bytes=64", "--seconds=0.1", "--warm-up=0.1"]
    machine.start("fill", "raftery-bench", "load", f"--endpoints={cluster.url}", *flags)
    assert machine.processes["fill"].wait() == 0
    with chromium.started(machine) as browser:
        time.sleep(5)
        before, began = terms(cluster), time.monotonic()
        console = cluster.console()
        print(f"the console prints its address after {time.monotonic() - began:.1f} s")
        chart = ask(console, "behaviour", spanMs=43_200_000)
        assert (len(chart["lines"]), chart["toMs"] - chart["fromMs"] > 42_000_000) == (9, True)
        assert ask(console, "usage", hex="")["total"]["keys"] == 1_000_000
        times = {title: [] for title, *_ in STEPS}
        for _ in range(ROUNDS):
            for title, page, action, selector in STEPS:
                if page:
                    browser.open("about:blank")
                    browser.open(f"{console}#{page}")
                times[title].append(browser.call("execute/async", script=UNTIL_DRAWN, args=[action, selector]))
        for title, all_ms in times.items():
            print(f"{title}: {statistics.median(all_ms):.0f} ms ({min(all_ms):.0f} to {max(all_ms):.0f})")
        assert browser.errors() == []
        assert len(before) == 1 and terms(cluster) == before, "there was an election"
        print("no election")
