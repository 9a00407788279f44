"""Checks that the pages explain what a member of 0.10.0 can't report. run.sh starts this with the path of its binary."""

import sys

import browser as chromium
from machine import Machine, wait_for
from programs import Cluster

with Machine() as machine, chromium.started(machine) as browser:
    cluster = Cluster(machine, 2, binaries={"node-1": sys.argv[1]})
    cluster.put(b"key", b"value")
    browser.open(f"{cluster.console()}#behaviour")
    browser.shows("older than 0.11.0. This affects node-1.")
    for kind in ["failures", "cpu", "memory", "size"]:
        wait_for(f"a line of {kind} only for node-2", lambda kind=kind: [it is None for it in browser.drawn(kind)] == [True, False])
    assert None not in browser.drawn("rate")
    browser.click("nav a", "Requests")
    assert "Each member records" in browser.shows("Cannot list the requests of node-1")
    browser.click("nav a", "Data")
    browser.click("button", "By name")
    browser.shows("key", ".names a")
    browser.click("nav a", "Overview")
    browser.shows("are missing for node-1.")

    browser.open(f"{Cluster(machine, 1, prefix='old', binaries={'old-1': sys.argv[1]}).console(name='second')}#data")
    browser.click("button", "By name")
    browser.shows("runs Raftery 0.10.0; this view needs 0.11.0 or later")
    assert browser.errors() == []
    print("passed")
