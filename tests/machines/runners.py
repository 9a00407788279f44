"""Tests the test table and its runners: hack/test.sh, hack/soak.sh and .ci/run.

Each test copies them into a small checkout with its own table. Shell scripts stand in for builds, for the development
cluster and for test binaries. nextest is the real one, so it evaluates the generated configuration and filters.
"""

import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
NEXTEST = subprocess.check_output([ROOT / "hack/tools/conda.sh", "nextest"], text=True).strip() + "/cargo-nextest"

TABLE = """
unit = [{ tests = "search", when = "ci", weight = "background" }, { tests = "gitops", when = "ci" }]
processes = [
  { other_than = "puts disks::", when = "ci" },
  { tests = "disks::", needs = "fuse", early = true },
  { tests = "load::", weight = "busy" },
]
kubernetes = [{ tests = "alone::", when = "soak", reason = "slow", weight = "alone", timeout = 30 }]
commands = [
  { name = "verify", run = "until [ -e demo-ran ]; do sleep 0.1; done; note verify", when = "ci", weight = "background" },
  { name = "demo", run = "note demo; touch demo-ran", when = "ci", weight = "alone" },
]
scripts = [
  { name = "defects", run = "hack/idle.sh note defects", weight = "background" },
  { name = "first", run = "until [ -e second-ran ]; do sleep 0.1; done; note first" },
  { name = "second", run = "touch second-ran; note second" },
  { name = "guide", run = "note guide", when = "test" },
  { name = "console", run = "note console", weight = "quiet" },
]
cluster_scripts = [{ name = "install", run = "note install", when = "ci", needs = "devcluster", weight = "alone" }]

[soak]
broken = { about = "fails halfway", run = "step failing false; note unreachable" }
long = { about = "a long form", processes = "benchmark", expect = "^figure: .* benchmark$", aliases = "slow older" }
cluster = { about = "a cluster", kubernetes = "alone::", run = "some_kubernetes_tests", minutes = 50 }
"""

# The tests of each binary. Those that end with ! are ignored.
TESTS = {
    "unit": "adds search gitops needs_mongodb!",
    "processes": "puts migrates disks::fill load::floods load::benchmark!",
    "kubernetes": "heals alone::drains",
}

STAND_INS = {
    # Records that something has run. It fails if FAIL names it, and hangs if HANG does.
    "hack/bin/note": """echo "$1" >> "$WORK/notes"
        if [ "$1" = "${HANG:-}" ]; then echo $$ > "$WORK/hanging"; exec sleep 300; fi
        if [ "$1" = "${CRASH:-}" ]; then kill -KILL $$; fi
        [ "$1" != "${FAIL:-}" ]""",
    "hack/bin/cargo": 'if [ "$1" = test ]; then echo "figure: $RAFTERY_SOAK ${*: -1}"; fi',
    "hack/tools/conda.sh": 'echo "$WORK"',
    "hack/devcluster/run": 'if [ "$1" = hack/nextest.sh ]; then exec "$@"; fi',
    "hack/devcluster/up": "exec note up",
    "hack/devcluster/down": "exec note down",
    "hack/build.sh": "exec note build",
    "hack/bin/sudo": 'echo sudo >> "$WORK/privileged"',
    "hack/bin/apt-get": 'echo apt-get >> "$WORK/privileged"',
    "hack/tools/browser.sh": 'echo browser >> "$WORK/privileged"',
    # In every other mode, the real script calls sudo.
    "hack/preflight.sh": '[ "$1" = build ] || echo preflight >> "$WORK/privileged"\n'
    'if [[ $1 = possible && ${LACK:-} = devcluster ]]; then echo "it needs root"; exit 1; fi',
    "cargo-nextest": f"""suite=unit arguments=()
        while (($#)); do
          case $1 in
            --no-run) exit ;;
            --test) suite=$2 && shift ;;
            --locked | --workspace) ;;
            *) arguments+=("$1") ;;
          esac
          shift
        done
        exec {NEXTEST} "${{arguments[@]}}" --cargo-metadata=metadata.json --binaries-metadata=$suite.json""",
}
SUCCEEDING = """tests/manual/readme-build.sh hack/image.sh hack/mutants.sh hack/devcluster/env.sh hack/devcluster/hoststate
    hack/tools/build.sh hack/tools/mongodb.sh hack/tools/provide.sh hack/tools/python-client.sh
    hack/tools/matrix-clients.sh hack/tools/crowd.sh"""


class Checkout(unittest.TestCase):
    def setUp(self):
        self.work = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for directory in ("hack", ".ci", ".config"):
            shutil.copytree(ROOT / directory, self.work / directory)
        shutil.copy(ROOT / "Makefile", self.work)
        for path, script in (STAND_INS | dict.fromkeys(SUCCEEDING.split(), ":")).items():
            self.write(path, f"#!/bin/bash\n{script}\n")
        self.write("hack/needs.sh", 'probe() { [ "$1" != "${LACK:-}" ] || { echo "$1 is missing"; false; }; }')
        self.environment = {name: os.environ[name] for name in ("PATH", "HOME", "RUSTUP_HOME") if name in os.environ}
        self.environment |= {"WORK": str(self.work), "RAFTERY_CACHE": str(self.work / "cache")}
        self.write_test_binaries()
        self.write_table(TABLE)

    def write(self, path, text):
        file = self.work / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)

    def write_table(self, text):
        self.write("tests/table.toml", text)
        self.write(".config/nextest.toml", self.run_command("python3 -B hack/table.py nextest"))

    def write_test_binaries(self):
        self.write("Cargo.toml", '[package]\nname = "raftery-e2e"\nedition = "2024"\n[workspace]\n')
        for suite in TESTS:
            self.write(f"tests/{suite}.rs", "")
        metadata = self.run_command("cargo metadata --offline --format-version=1 2> /dev/null")
        self.write("metadata.json", metadata)
        for suite, tests in TESTS.items():
            ignored = " ".join(name for name in tests.split() if name.endswith("!"))
            script = f"""#!/bin/bash
                case $* in
                  *--list*--ignored*) names="{ignored}" ;;
                  *--list*) names="{tests}" ;;
                  *) exec note "$NEXTEST_TEST_NAME" ;;
                esac
                for name in $names; do echo "${{name%!}}: test"; done"""
            self.write(f"target/{suite}", script)
            binary = {
                "binary-id": f"raftery-e2e::{suite}",
                "binary-name": suite,
                "package-id": json.loads(metadata)["packages"][0]["id"],
                "kind": "test",
                "binary-path": f"{self.work}/target/{suite}",
                "build-platform": "target",
            }
            build = {"target-directory": f"{self.work}/target", "non-test-binaries": {}}
            build |= {"base-output-directories": [], "linked-paths": []}
            listing = {"rust-build-meta": build, "rust-binaries": {binary["binary-id"]: binary}}
            self.write(f"{suite}.json", json.dumps(listing))

    def start(self, command):
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "start_new_session": True}
        return subprocess.Popen(["bash", "-c", command], cwd=self.work, env=self.environment, **options)

    def run_command(self, command, fails=False):
        self.write("notes", "")
        process = self.start(command)
        try:
            output = process.communicate(timeout=300)[0]
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGTERM)
            raise
        self.assertEqual(process.returncode != 0, fails, output)
        return output

    def notes(self, *left_out):
        return [note for note in (self.work / "notes").read_text().split() if note not in left_out]

    def interrupt(self, command):
        """Sends SIGTERM as soon as the stand-in that HANG names is running, and checks that the stand-in ends."""
        process, file = self.start(command), self.work / "hanging"
        self.eventually(lambda: file.exists() and file.read_text())
        os.killpg(process.pid, signal.SIGTERM)
        output = process.communicate(timeout=60)[0]
        self.assertNotEqual(process.returncode, 0, output)
        self.eventually(lambda: not Path(f"/proc/{int(file.read_text())}/cwd").exists())
        return output

    def eventually(self, condition):
        deadline = time.monotonic() + 120
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.1)


class MakeTest(Checkout):
    QUICK = ("adds", "needs_mongodb", "puts", "guide")
    REST = ("migrates", "disks::fill", "defects", "search", "gitops", "first", "second", "install", "heals")

    def test_ci_runs_everything_but_soak_once_and_quiet_tests_last(self):
        output = self.run_command(".ci/run")
        self.assertEqual(output.splitlines()[-1], "28 passed, 0 failed")
        notes = self.notes("build", "up", "down")
        self.assertCountEqual(notes[:-2], ["demo", "verify", *self.QUICK, *self.REST])
        self.assertEqual(notes[-2:], ["load::floods", "console"])
        [times] = self.work.glob("cache/checkouts/*/log/test-all/times.tsv")
        self.assertRegex(times.read_text(), r"\n\d+\.\d\d\t\d+\.\d\d\t0\traftery-e2e::processes disks::fill\n")
        self.assertRegex(times.read_text(), r"\n\d+\.\d\d\t\d+\.\d\d\t0\tbuilding images\n")

    def test_make_test_needs_no_privileges_and_names_what_it_left_out(self):
        output = self.run_command("make test")
        self.assertCountEqual(self.notes("build"), self.QUICK)
        self.assertFalse((self.work / "privileged").exists())
        self.assertRegex(output, r"Left out:\n  - 2 long .*\n  - 3 tests with processes.*\n  - .* Kubernetes\n  - defects\n")
        self.assertIn("'make test-all' also runs these", output)
        self.assertRegex(output, r"\n0 skipped\n6 passed, 0 failed\n$")

    def test_both_spellings_of_the_full_depth_run_all_tests(self):
        for command in ("make test-all", "DEPTH=full make test"):
            self.run_command(command)
            self.assertCountEqual(self.notes("build", "up", "down"), [*self.QUICK, *self.REST, "load::floods", "console"])

    def test_ci_counts_failures_crashes_and_skips_and_continues(self):
        self.write_table(TABLE.replace("note verify", "false").replace("note defects", "false"))
        output = self.run_command("FAIL=second CRASH=puts LACK=fuse .ci/run", fails=True)
        self.assertEqual(output.splitlines()[-1], "23 passed, 5 failed")
        self.assertRegex(output, "SIGKILL.* puts")

    def test_tests_that_did_not_run_count_as_failed(self):
        output = self.run_command("DEPTH=full FAIL=up hack/test.sh", fails=True)
        self.assertIn("did not run to their end:\n    raftery-e2e::kubernetes heals\n", output)
        self.assertRegex(output, r"passed, 2 failed\n$")

    def test_a_user_without_root_gets_a_list_of_skipped_tests(self):
        output = self.run_command("LACK=devcluster make test-all")
        self.assertIn("Skipped, because it needs root:\n    raftery-e2e::kubernetes heals\n    install\n", output)
        self.assertFalse({"heals", "install", "up"} & set(self.notes()))

    def test_an_interruption_ends_background_work(self):
        for name in ("defects", "search"):
            self.interrupt(f"DEPTH=full HANG={name} exec hack/test.sh")
            (self.work / "hanging").unlink()

    def test_a_table_that_does_not_fit_the_tests_fails(self):
        self.write_table(TABLE.replace("disks::", "disks:: gone::").replace("puts ", "pots ").replace('"benchmark"', '"puts"'))
        output = self.run_command("hack/test.sh table", fails=True)
        self.assertIn("no test of the suite processes matches gone::", output)
        self.assertIn("no test of the suite processes matches pots", output)
        self.assertIn("load::benchmark never runs", output)
        self.write_table(TABLE.replace('kubernetes = "alone::"', 'kubernetes = "heals"'))
        self.assertIn("alone::drains never runs", self.run_command("hack/test.sh table", fails=True))

    def test_mistakes_in_the_table_are_named(self):
        for old, new, message in [
            ("early", "erly", "erly"),
            ('"busy"', '"heavy"', "unknown `when` or `weight`"),
            (', reason = "slow"', "", "needs a reason"),
            ('when = "test"', 'when = "test", needs = "fuse"', "only light scripts without needs"),
            ("slow older", "slow broken", "broken names several soak cases"),
            ("minutes = 50", "minutes = 61", "cluster takes more than 60 minutes"),
            ("[soak]", "[sok]", "the section 'soak' is missing"),
        ]:
            self.write("tests/table.toml", TABLE.replace(old, new))
            self.assertIn(message, self.run_command("python3 -B hack/table.py nextest", fails=True))
        self.write("tests/table.toml", TABLE.replace('"busy"', '"quiet"'))
        self.assertIn("run: make fix", self.run_command("make test-unit", fails=True))


class MakeSoak(Checkout):
    def setUp(self):
        super().setUp()
        # At the lowest priority, the background cases would exceed the timeouts of these tests on a busy machine.
        self.write("hack/idle.sh", (ROOT / "hack/idle.sh").read_text().replace(" 19 ", " 0 "))

    def results(self):
        return [line.split("\t")[:2] for line in (self.work / "tests/soak-results.tsv").read_text().splitlines()[1:]]

    def test_soak_continues_after_a_failure_and_remembers_results(self):
        output = self.run_command("make soak", fails=True)
        self.assertIn("2 passed, 1 failed", output)
        self.assertIn("figure: 1 benchmark", output)
        self.assertEqual(self.notes("build", "up", "down"), ["alone::drains"])
        self.assertEqual(self.results(), [["broken", "FAILED"], ["cluster", "passed"], ["long", "passed"]])
        self.assertRegex(self.run_command("hack/soak.sh list"), r"broken +FAILED \d{4}-")

    def test_a_budget_chooses_the_stalest_cases_that_fit(self):
        self.write("tests/soak-results.tsv", "broken\tpassed\ta\t2026-03-01\t5\r\nlong passed a 2026-02-01 5\n")
        output = self.run_command("make soak BUDGET=40", fails=True)
        self.assertIn("postponed    cluster, which is expected to take 50 min", output)
        self.assertLess(output.index("== long"), output.index("== broken"))
        self.assertEqual(self.results(), [["broken", "FAILED"], ["long", "passed"]])
        self.assertIn("no case fits", self.run_command("make soak BUDGET=40 CASE=cluster", fails=True))

    def test_aliases_run_their_case_once_and_record_it_under_its_name(self):
        self.assertIn("1 passed, 0 failed", self.run_command('make soak CASE="slow older"'))
        self.assertEqual(self.results(), [["long", "passed"]])
        self.assertIn("a long form (also named slow, older)", self.run_command("hack/soak.sh list"))

    def test_background_cases_run_during_the_others_and_count(self):
        waits = "step waiting bash -c 'until [ -e long-ran ]; do sleep 0.1; done'; touch search-ran; false"
        cases = f"""search = {{ about = "a search", run = "{waits}", weight = "background" }}
            later = {{ about = "a later case", run = "touch long-ran; until [ -e search-ran ]; do sleep 0.1; done" }}
            last = {{ about = "a quiet case", run = "grep search tests/soak-results.tsv", weight = "quiet" }}"""
        self.write_table(TABLE + cases)
        output = self.run_command('make soak CASE="last search later"', fails=True)
        self.assertRegex(output, r"Cases:\npassed +later, .*\nFAILED +search, .*\npassed +last, .*\n.*\n2 passed, 1 failed")
        self.assertEqual(self.results(), [["last", "passed"], ["later", "passed"], ["search", "FAILED"]])

    def test_an_interruption_ends_background_cases(self):
        self.write_table(TABLE + 'search = { about = "a search", run = "step searching note search", weight = "background" }')
        self.interrupt('HANG=search CASE="search long" exec hack/soak.sh')

    def test_a_case_that_cannot_run_is_recorded_with_the_reason(self):
        self.write_table(TABLE.replace('note unreachable"', 'note unreachable", needs = "ext4 fuse"'))
        self.assertIn("skipped      broken, fuse is missing", self.run_command("LACK=fuse make soak CASE=broken"))
        self.run_command("make soak CASE=long")
        self.assertRegex(self.run_command("hack/soak.sh list"), r"broken +skipped .* \[fuse is missing\]")

    def test_the_manual_may_cite_only_cases_that_have_passed(self):
        self.write("tests/soak-results.tsv", "long passed a 2026-02-01 5\nbroken FAILED a 2026-02-01 5\n")
        table = "| Area | Case | Tested |\n|---|---|---|\n| A | {} | `x` |\n\n| B | `y` |\n"
        self.write("docs/README.md", table.format("`long`, `slow`") + "Run `CASE=NAME make soak`. <!-- soak: older -->")
        self.run_command("python3 -B hack/table.py claims")
        for text, message in [
            (table.format("`long`, `broken`"), "README.md:3: the case broken has no passing result"),
            (table.format(""), "README.md:3: no soak case has the name ''"),
            ("It is tested. <!-- soak: long cluster -->", "README.md:1: the case cluster has no passing result"),
            ("The soak case `cluster` checks it.", "the case cluster has no passing result"),
            ("`make soak CASE=gone` checks it.", "no soak case has the name 'gone'"),
        ]:
            self.write("docs/README.md", text)
            self.assertIn(message, self.run_command("python3 -B hack/table.py claims", fails=True))

    def test_a_damaged_record_is_reported_and_kept(self):
        self.write("tests/soak-results.tsv", "long\tpassed\ta\t2026-02-01\t5\n<<<<<<< HEAD\n")
        self.assertIn("soak-results.tsv:2: expected the columns", self.run_command("make soak", fails=True))
        self.assertEqual(self.results(), [["<<<<<<< HEAD"]])

    def test_a_case_fails_without_its_expected_output(self):
        self.write_table(TABLE.replace("^figure", "^absent"))
        self.assertIn("no line of", self.run_command("make soak CASE=long", fails=True))
        self.assertIn("unknown case lung", self.run_command("make soak CASE=lung", fails=True))
        self.assertEqual(self.notes(), [])

    def test_an_interruption_ends_the_case_and_records_nothing(self):
        self.assertIn("interrupted  cluster", self.interrupt("HANG=alone::drains CASE=cluster exec hack/soak.sh"))
        self.assertEqual(self.notes()[-1], "down")
        self.assertFalse((self.work / "tests/soak-results.tsv").exists())


if __name__ == "__main__":
    unittest.main()
