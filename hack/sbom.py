#!/usr/bin/env python3
"""sbom.py DIRECTORY: prints a software bill of materials (SBOM) in CycloneDX JSON for the released programs in DIRECTORY.

The list that cargo-auditable writes into a program also names optional crates that no feature enables. So the SBOM has
the crates that Cargo compiles, and the program's list must confirm each of them. If a program has no list, a warning
and the SBOM say so. The versions of glibc and libgcc are those of this machine, which must have linked the programs.
"""

import hashlib
import json
import platform
import re
import subprocess
import sys
import tomllib
import zlib
from collections import defaultdict
from pathlib import Path
from typing import Any, NoReturn
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[1]
# The package of each program.
PROGRAMS = {"raftery-node": "raftery-node", "raftery-operator": "raftery-operator", "raftery": "raftery-cli"}
# A crate whose build script uses one of these links code that isn't Rust.
NATIVE_BUILDERS = {"cc", "cmake", "pkg_config"}
# These bundle no library: psm has a few functions in assembly, and stacker has C code only for Windows.
WITHOUT_LIBRARY = {"psm", "stacker"}

Json = dict[str, Any]
# A name and a version.
Crate = tuple[str, str]


def main() -> None:
    if len(sys.argv) != 2:
        fail("usage: sbom.py DIRECTORY")
    metadata = json.loads(run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform=host-tuple"))
    resolved = {node["id"]: node for node in metadata["resolve"]["nodes"]}
    packages = {(each["name"], each["version"]): each | {"resolved": resolved[each["id"]]} for each in metadata["packages"]}
    locked = tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    checksums = {(each["name"], each["version"]): each.get("checksum") for each in locked}
    version = next(version for name, version in packages if name == "raftery-node")
    graph = compiled_crates()
    components: dict[str, Json] = {}
    edges: dict[str, set[str]] = defaultdict(set)

    def add(parent: str, child: Json) -> str:
        reference: str = child["bom-ref"]
        components[reference] = child
        edges[parent].add(reference)
        return reference

    def add_crate(parent: str, crate: Crate) -> None:
        is_new = crate_url(crate) not in components
        package = packages[crate]
        reference = add(parent, library(*crate, crate_url(crate), package["license"].replace("/", " OR ")))
        if checksums[crate]:
            components[reference]["hashes"] = [{"alg": "SHA-256", "content": checksums[crate]}]
        if is_new:
            if crate[0] not in WITHOUT_LIBRARY and any(each["name"] in NATIVE_BUILDERS for each in package["resolved"]["deps"]):
                add(reference, bundled_library(package))
            for dependency in graph[crate]:
                add_crate(reference, dependency)

    system = [
        system_library("glibc", "libc.a", run("getconf", "GNU_LIBC_VERSION").split()[-1], "LGPL-2.1-or-later"),
        system_library("libgcc", "libgcc_eh.a", run("cc", "-dumpversion"), "GPL-3.0-or-later WITH GCC-exception-3.1"),
    ]
    for name, package_name in PROGRAMS.items():
        path, root = Path(sys.argv[1], name).resolve(), (package_name, version)
        reference = add("release", program(path, name, version, reachable(graph, root)))
        add_crate(reference, root)
        for each in [*system, standard_library(path)]:
            add(reference, each)

    bom = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": {"type": "application", "bom-ref": "release", "name": "Raftery", "version": version}},
        "components": [components[each] for each in sorted(components)],
        "dependencies": [{"ref": each, "dependsOn": sorted(edges[each])} for each in ["release", *sorted(components)]],
    }
    print(json.dumps(bom, indent=2))


def compiled_crates() -> dict[Crate, set[Crate]]:
    """Returns the dependencies that are linked with each crate.

    hack/build.sh enables the features of the whole workspace. The optimized node has fewer, and so lacks a few crates.
    """
    graph: dict[Crate, set[Crate]] = defaultdict(set)
    path: list[Crate] = []
    tree = run("cargo", "tree", "--locked", "--workspace", "--color=never", "--edges=normal,no-proc-macro", "--prefix=depth")
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        path[int(depth) :] = [(name, version)]
        if len(path) > 1:
            graph[path[-2]].add(path[-1])
    return graph


def reachable(graph: dict[Crate, set[Crate]], root: Crate) -> set[Crate]:
    found = {root}
    while more := {dependency for crate in found for dependency in graph[crate]} - found:
        found |= more
    return found


def program(path: Path, name: str, version: str, crates: set[Crate]) -> Json:
    if embedded := section(path, ".dep-v0"):
        source = "Cargo, confirmed by the list in the program"
        entries = json.loads(zlib.decompress(embedded))["packages"]
        listed = {(each["name"], each["version"]) for each in entries if each.get("kind") != "build"}
        if missing := crates - listed:
            fail(f"the list of crates in {name} lacks {' '.join(min(missing))}. Build the program from this checkout")
    else:
        source = "Cargo alone, because the program contains no list"
        print(f"warning: {name} contains no list of its crates, so scanners find none. The SBOM has Cargo's", file=sys.stderr)
    return {
        "type": "application",
        "bom-ref": f"program:{name}",
        "name": name,
        "version": version,
        "hashes": [{"alg": "SHA-256", "content": hashlib.sha256(path.read_bytes()).hexdigest()}],
        "properties": [{"name": "raftery:source-of-crates", "value": source}],
    }


def bundled_library(package: Json) -> Json:
    """Returns the C library that a crate compiles from its own copy of the sources."""
    sources = Path(package["manifest_path"]).parent
    match package["name"]:
        case "libmimalloc-sys":
            number = constant(sources / "mimalloc/include/mimalloc.h", "MI_MALLOC_VERSION")
            version = f"{number // 10000}.{number // 100 % 100}.{number % 100}"
            return library("mimalloc", version, f"pkg:github/microsoft/mimalloc@v{version}", "MIT")
        case "zstd-sys":
            parts = [constant(sources / "zstd/lib/zstd.h", f"ZSTD_VERSION_{part}") for part in ("MAJOR", "MINOR", "RELEASE")]
            version = ".".join(map(str, parts))
            found = library("zstd", version, f"pkg:github/facebook/zstd@v{version}", "BSD-3-Clause")
            return found | {"cpe": f"cpe:2.3:a:facebook:zstandard:{version}:*:*:*:*:*:*:*"}
        case "aws-lc-sys":
            header = (sources / "aws-lc/include/openssl/base.h").read_text()
            version = header.split('#define AWSLC_VERSION_NUMBER_STRING "')[1].split('"')[0]
            return library("aws-lc", version, f"pkg:github/aws/aws-lc@v{version}", package["license"])
    fail(f"the crate {package['name']} links code that isn't Rust. Add its library to bundled_library in hack/sbom.py")


def system_library(name: str, archive: str, upstream_version: str, licence: str) -> Json:
    """Names the Debian or Ubuntu package if there is one, because its version also identifies the security patches."""
    path = Path(run("cc", f"-print-file-name={archive}")).resolve()
    try:
        owner = run("dpkg-query", "--search", str(path), is_optional=True).split(": ")[0]
    except (FileNotFoundError, subprocess.CalledProcessError):
        return library(name, upstream_version, f"pkg:generic/{name}@{upstream_version}", licence)
    package, version, source = run("dpkg-query", "--show", "--showformat=${Package} ${Version} ${source:Package}", owner).split()
    system = platform.freedesktop_os_release()
    distro = f"{system['ID']}-{system.get('VERSION_ID', 'unstable')}"
    return library(name, version, f"pkg:deb/{system['ID']}/{package}@{quote(version)}?distro={distro}&upstream={source}", licence)


def standard_library(path: Path) -> Json:
    found = re.search(rb"rustc version ([\w.-]+)", section(path, ".comment"))
    if not found:
        fail(f"{path} doesn't name its compiler in the section .comment. Build it again, and don't remove that section")
    version = found[1].decode()
    return library("rust-std", version, f"pkg:github/rust-lang/rust@{version}#library", "MIT OR Apache-2.0") | {
        "cpe": f"cpe:2.3:a:rust-lang:rust:{version}:*:*:*:*:*:*:*",
        "description": "Rust's standard library, including its own copies of crates such as hashbrown and compiler_builtins.",
    }


def library(name: str, version: str, url: str, licence: str) -> Json:
    return {"type": "library", "bom-ref": url, "name": name, "version": version, "purl": url, "licenses": [{"expression": licence}]}


def crate_url(crate: Crate) -> str:
    return f"pkg:cargo/{crate[0]}@{quote(crate[1])}"


def constant(header: Path, name: str) -> int:
    found = header.is_file() and re.search(rf"^#define {name} +(\d+)", header.read_text(), re.MULTILINE)
    if not found:
        fail(f"{header} doesn't define {name}. Correct bundled_library in hack/sbom.py")
    return int(found[1])


def section(path: Path, name: str) -> bytes:
    """Returns the content of a section of an ELF file, or nothing if the file lacks it."""
    headers = run("readelf", "--section-headers", "--wide", str(path))
    found = re.search(rf" {re.escape(name)} +\S+ +\S+ (\S+) (\S+)", headers)
    if not found:
        return b""
    with path.open("rb") as file:
        file.seek(int(found[1], 16))
        return file.read(int(found[2], 16))


def run(*command: str, is_optional: bool = False) -> str:
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=is_optional)
    if result.returncode:
        fail(f"cannot write the SBOM, because `{' '.join(command)}` failed:\n{result.stderr}")
    return result.stdout.strip()


def fail(message: str) -> NoReturn:
    sys.exit(f"error: {message}")


if __name__ == "__main__":
    main()
