"""A headless Chromium that reaches only loopback, driven through WebDriver."""

import base64
import contextlib
import json
import os
import urllib.error
import urllib.request

from machine import wait_for

HTTP = urllib.request.build_opener(urllib.request.ProxyHandler({}))
ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
TAB, ENTER, END = "\ue004", "\ue007", "\ue010"
FLAGS = [
    "--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]  # fmt: skip


def post(url, message, method="POST"):
    body = None if message is None else json.dumps(message).encode()
    try:
        with HTTP.open(urllib.request.Request(url, body, method=method), timeout=120) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        raise OSError(f"{url}: {error.read().decode()[:500]}") from None


@contextlib.contextmanager
def started(machine):
    address = machine.address()
    # Chromium puts a socket there, whose path must be short.
    machine.start("chromedriver", "chromedriver", f"--port={address.split(':')[1]}", variables={"TMPDIR": "."})
    wait_for("chromedriver", lambda: post(f"http://{address}/status", None, "GET")["value"]["ready"])
    flags = [*FLAGS, f"--user-data-dir={machine.work}/chromium", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    wishes = {"goog:chromeOptions": {"binary": os.environ["RAFTERY_BROWSER"], "args": flags}, "goog:loggingPrefs": {"browser": "ALL"}}
    session = post(f"http://{address}/session", {"capabilities": {"alwaysMatch": wishes}})["value"]["sessionId"]
    browser = Browser(f"http://{address}/session/{session}")
    try:
        browser.emulate(1280)
        yield browser
    finally:
        post(browser.url, None, "DELETE")


class Browser:
    def __init__(self, url):
        self.url = url

    def call(self, path, **message):
        return post(f"{self.url}/{path}", message)["value"]

    def devtools(self, command, **parameters):
        return self.call("goog/cdp/execute", cmd=command, params=parameters)

    def emulate(self, width, theme="light", height=800):
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])

    def open(self, url):
        self.call("url", url=url)

    def reload(self):
        """Opens the URL anew, as a colleague does who has received it."""
        url = self.script("return location.href")
        self.open("about:blank")
        self.open(url)

    def script(self, code, *arguments):
        return self.call("execute/sync", script=code, args=arguments)

    def text(self, selector="body"):
        return self.script("return [...document.querySelectorAll(arguments[0])].map(it => it.innerText).join('\\n')", selector)

    def shows(self, text, selector="body"):
        """Waits for a text, and returns all text of the elements."""
        try:
            return wait_for(repr(text), lambda: text in (found := self.text(selector).replace("\xa0", " ")) and found, 60)
        except AssertionError as error:
            raise AssertionError(f"{error}. The page shows:\n{self.text()[:3000]}") from None

    def rows(self, label):
        """Returns the rows of a table of records, each with its texts by heading."""
        code = """return [...document.querySelectorAll(`[aria-label='${arguments[0]}'] tbody tr`)].map(row =>
            Object.fromEntries([...row.cells].map(it => [it.dataset.label, it.textContent.replaceAll('\\xa0', ' ')])))"""
        return self.script(code, label)

    def drawn(self, kind, is_logarithmic=False):
        """Returns the last point of each member's line in a plot, or None, in the unit of the axis' second label."""
        code = """
            const all = (selector) => [...document.querySelectorAll(`.chart .${arguments[0]} ${selector}`)];
            const [first, second] = all('.grid').map(it => it.y1.baseVal.value);
            const ends = all('.stripes').map(it => parseFloat(it.getAttribute('d').split(' ').at(-1)));
            return [all('.end').map(it => parseFloat(it.textContent.replace(',', ''))), ends.map(y => (first - y) / (first - second))];"""
        ticks, steps = self.script(code, kind)

        def value(step):
            return ticks[0] * (ticks[1] / ticks[0]) ** step if is_logarithmic else ticks[0] + (ticks[1] - ticks[0]) * step

        return [None if step is None else value(step) for step in steps]

    def find(self, selector, text=""):
        code = "return [...document.querySelectorAll(arguments[0])].find(it => it.textContent.includes(arguments[1]))"
        return wait_for(f"{selector} with {text!r}", lambda: self.script(code, selector, text), 60)[ELEMENT]

    def click(self, selector, text=""):
        wait_for("a click", lambda: self.call(f"element/{self.find(selector, text)}/click") or True, 10)

    def type(self, selector, text):
        self.call(f"element/{self.find(selector)}/clear")
        self.call(f"element/{self.find(selector)}/value", text=text)

    def press(self, key):
        strokes = [{"type": kind, "value": key} for kind in ("keyDown", "keyUp")]
        self.call("actions", actions=[{"type": "key", "id": "keyboard", "actions": strokes}])

    def tab_to(self, text):
        for _ in range(80):
            self.press(TAB)
            if self.script("const it = document.activeElement; return it !== document.body && it.textContent.includes(arguments[0])", text):
                return
        raise AssertionError(f"the keyboard doesn't reach {text!r}")

    def errors(self):
        return [entry["message"] for entry in self.call("se/log", type="browser") if entry["level"] in ("SEVERE", "WARNING")]

    def overflow(self):
        """Returns the pixels by which the page, or a table in it, is wider than its place."""
        code = "return Math.max(0, ...[...document.querySelectorAll('html, .scrolls')].map(it => it.scrollWidth - it.clientWidth))"
        return self.script(code)

    def save(self, file):
        width, height = self.script("return [innerWidth, Math.max(document.body.scrollHeight, 200)]")
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 1}
        file.write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot", captureBeyondViewport=True, clip=clip)["data"]))
