"""workflows.py CHECKOUT [JOB...]: prints a script with the commands of the checkout's workflows, for workflows.sh."""

import itertools
import platform
import re
import shlex
import sys
from pathlib import Path

import yaml

# Patterns in the command or the variables of a step, and why it is skipped. Each must match a step.
SKIPS = {
    r"^rustup toolchain install": "the user has a copy of the host's Rust",
    r"\bmake soak": "it would start this test again",
    r"\bsudo ": "it needs root",
    r"^make advisories": "it needs GitHub",
    r"github\.token": "it needs GitHub",
    r"secrets\.REGISTRY": "it needs a real registry",
    r"\bbuilt/": "it needs the artifacts of GitHub's other runners",
}
RUNNER = r"ubuntu-[\d.]+" + ("-arm" if platform.machine() == "aarch64" else "")


def jobs(checkout):
    """Yields each job once for each row of its matrix: its name, the job, and the values of expressions."""
    for file in sorted(checkout.glob(".github/workflows/*.y*ml")):
        workflow = yaml.safe_load(file.read_text())
        for name, job in workflow["jobs"].items():
            job["env"] = workflow.get("env", {}) | job.get("env", {})
            matrix = job.get("strategy", {}).get("matrix", {})
            rows = matrix.pop("include", None)
            assert not (rows and matrix), f"{file}: a matrix with both lists and `include` is not supported"
            for row in rows or [dict(zip(matrix, each, strict=True)) for each in itertools.product(*matrix.values())]:
                values = {f"matrix.{key}": value for key, value in row.items()} | {"vars.REGISTRY": "localhost/team"}
                yield "/".join([file.stem, name, *list(row.values())[:1]]), job, values


def expand(text, values):
    return re.sub(r"\$\{\{ *(.*?) *\}\}", lambda match: values[match[1]], str(text))


def skip_patterns(step):
    return [pattern for pattern in SKIPS if re.search(pattern, f"{step.get('run')} {step.get('env')}")]


def commands(name, job, values):
    runner = expand(job["runs-on"], values)
    if not re.fullmatch(RUNNER, runner):
        yield ["echo", f"skipped: {name}, because it needs {runner}"]
        return
    for step in job["steps"]:
        title = f"{name}: {expand(step.get('name') or step.get('uses') or step['run'], values)}"
        if step.get("uses", "").startswith("actions/checkout@"):
            yield ["git", "clean", "--quiet", "--force", "-dx"]
        elif "uses" in step:
            yield ["echo", f"skipped: {title}, because it is an action of GitHub"]
        elif patterns := skip_patterns(step):
            yield ["echo", f"skipped: {title}, because {SKIPS[patterns[0]]}"]
        else:
            assert step.keys() <= {"name", "env", "run"}, f"{title}: only name, env and run are supported"
            variables = [f"{key}={expand(value, values)}" for key, value in (job["env"] | step.get("env", {})).items()]
            yield ["env", *variables, "bash", "-eo", "pipefail", "-c", expand(step["run"], values)]
            yield ["echo", f"ok: {title}"]


def main(checkout, *chosen):
    found = list(jobs(Path(checkout)))
    unused = SKIPS.keys() - {pattern for _, job, _ in found for step in job["steps"] for pattern in skip_patterns(step)}
    assert not unused, f"no step matches {unused}"
    names = [name for name, _, _ in found]
    if unknown := set(chosen) - set(names):
        sys.exit(f"error: there is no job {' '.join(unknown)}; expected some of: {' '.join(names)}")
    print("status=0")
    for name, job, values in found:
        if name in (chosen or names):
            print(" &&\n".join(map(shlex.join, commands(name, job, values))), f"|| {{ echo FAILED: {name}; status=1; }}")
        else:
            print(f"echo skipped: {name}, because JOBS leaves it out")
    print("exit $status")


main(*sys.argv[1:])
