"""Saves each page of the console, and fails if one is wider than its window. run.sh starts this."""

import itertools
import sys
import time
from pathlib import Path

import browser as chromium
from machine import Machine
from programs import Playground

OUTPUT = Path(sys.argv[1])


def save_pages(browser, playground, state):
    for page in ["overview", "behaviour", "requests", "data", "changes", "clients", "runbooks/rafterynospace"]:
        browser.emulate(1280)
        browser.open("about:blank")
        browser.open(f"{playground.url}#{page}")
        if (page, state) == ("behaviour", "fault"):
            browser.click("button.event", f"{playground.leader} slow links")
        if page == "data" and state != "empty":
            browser.click(".prefix", "orders/")
            browser.click(".tree a", "settings")
            browser.click("#key button", "Diff")
        time.sleep(1)
        for (size, width), theme in itertools.product([("wide", 1280), ("narrow", 390)], ["light", "dark"]):
            browser.emulate(width, theme)
            browser.script("scrollTo(0, 0); document.activeElement.blur()")
            time.sleep(0.7)
            browser.save(OUTPUT / f"{state}-{page.split('/')[0]}-{size}-{theme}.png")
            assert browser.overflow() == 0, (state, page, size)
        assert browser.errors() == []


OUTPUT.mkdir(parents=True, exist_ok=True)
with Machine() as outer, chromium.started(outer) as chrome:
    with Machine() as machine:
        save_pages(chrome, Playground(machine, "--no-load"), "empty")
        chrome.open("about:blank")
    with Machine() as machine:
        played = Playground(machine)
        time.sleep(15)
        save_pages(chrome, played, "healthy")
        played.type("slow network")
        played.prints(rf"(?s)now take.* (?!{played.leader})node-\d leads")
        time.sleep(25)
        save_pages(chrome, played, "fault")
