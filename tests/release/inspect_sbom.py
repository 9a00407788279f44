"""inspect_sbom.py SBOM: compares it with Cargo, and with the images and syft's reports that inspect.sh has put here."""

import hashlib
import json
import subprocess
import sys
import tomllib
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

ROOT = Path(__file__).resolve().parents[2]
SYSTEM = {"aws-lc", "glibc", "libgcc", "rust-std"}
# For each program: its package, its paths in the images, and its libraries that aren't crates.
PROGRAMS = {
    "raftery-node": ("raftery-node", ["node/raftery-node", "kubeadm/usr/local/bin/etcd"], SYSTEM | {"mimalloc", "zstd"}),
    "raftery-operator": ("raftery-operator", ["operator/raftery-operator"], SYSTEM),
    "raftery": ("raftery-cli", ["node/raftery", "kubeadm/usr/local/bin/raftery"], SYSTEM | {"zstd"}),
}
Crates = set[tuple[str, str]]


def scanned(path: str) -> Crates:
    stage, inside = path.split("/", 1)
    found = json.loads(Path(f"{stage}.json").read_text())["artifacts"]
    return {(each["name"], each["version"]) for each in found if each["locations"][0]["path"] == f"/{inside}"}


def needed(package: str) -> Crates:
    command = ["cargo", "tree", "--locked", f"--package={package}", "--edges=normal,no-proc-macro", "--prefix=none"]
    lines = subprocess.check_output(command, cwd=ROOT, text=True).splitlines()
    return {(words[0], words[1][1:]) for words in map(str.split, lines)}


def main(text: str) -> None:
    error = JsonStrictValidator(SchemaVersion.V1_6).validate_str(text)
    assert error is None, f"the SBOM is not valid CycloneDX 1.6: {error}"
    sbom = json.loads(text)
    components = {each["bom-ref"]: each for each in sbom["components"]}
    edges = {each["ref"]: each["dependsOn"] for each in sbom["dependencies"]}
    locked = {(each["name"], each["version"]) for each in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]}

    for name, (package, paths, libraries) in PROGRAMS.items():
        program = components[f"program:{name}"]
        references = set(edges[program["bom-ref"]])
        while more := {child for each in references for child in edges[each]} - references:
            references |= more
        # The crate mimalloc and the C library can have the same name and version.
        listed = {each: (components[each]["name"], components[each]["version"]) for each in references}
        crates = {value for url, value in listed.items() if url.startswith("pkg:cargo/")}
        others = dict(value for url, value in listed.items() if not url.startswith("pkg:cargo/"))
        wanted = needed(package)
        assert crates <= locked, f"the SBOM of {name} has crates that Cargo.lock lacks: {crates - locked}"
        assert wanted <= crates, f"the SBOM of {name} lacks {wanted - crates}"
        assert others.keys() == libraries, f"besides crates, the SBOM of {name} must have {libraries}, but has {others}"
        for path in paths:
            found = scanned(path)
            assert found <= locked, f"syft finds crates in {path} that Cargo.lock lacks: {found - locked}"
            assert crates <= found, f"syft misses {len(crates - found)} crates in {path}, such as {min(crates - found)}"
            checksum = hashlib.sha256(Path(path).read_bytes()).hexdigest()
            assert program["hashes"][0]["content"] == checksum, f"the SBOM describes another file than {path}"
        if "mimalloc" in others:
            said = subprocess.check_output([paths[0], "--version"], env={"MIMALLOC_VERBOSE": "1"}, stderr=subprocess.STDOUT, text=True)
            assert f"v{others['mimalloc']}" in said.split(), f"the SBOM has mimalloc {others['mimalloc']}, but {name} says: {said}"
        versions = ", ".join(map(" ".join, sorted(others.items())))
        print(f"figure: {name} needs {len(wanted)} crates; syft finds {len(found)}, and the SBOM has {len(crates)} and {versions}")


main(Path(sys.argv[1]).read_text())
