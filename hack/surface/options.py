"""Lists commands, flags, variables and file keys.

--help omits hidden flags, aliases and the keys of files. So the source suggests names, and the program confirms them.
"""

import re
from collections.abc import Iterator
from functools import partial

from common import Release, confirmed, find

NODE = "raftery-node"
NAME = r"[a-z][-a-z0-9.]*"
# The node refuses this value once it has read all settings, so it never starts.
INVALID_FLAG = "--election-timeout=1"


def node(release: Release) -> Iterator[str]:
    code = release.code("node/config/src/**/*.rs")

    def is_flag(name: str) -> bool:
        return "unknown flag" not in release.output(NODE, f"--{name}=x", "--help")

    def is_key(section: str, name: str) -> bool:
        file = release.work / f"{section}-{name}.yaml"
        file.write_text(f"{section}: {{{name}: x}}" if section else f"{name}: x")
        return not re.search("unknown (key|field)", release.output(NODE, f"--config-file={file}", INVALID_FLAG))

    # One rule derives the variables from the flags, so one variable shows whether it holds.
    wrong = {"ETCD_HEARTBEAT_INTERVAL": "x"}
    has_variables = "ETCD_HEARTBEAT_INTERVAL" in release.output(NODE, INVALID_FLAG, variables=wrong)
    candidates = names(code) | find(rf" --({NAME})\b", [release.output(NODE, "--help")])
    for flag in confirmed("flag", candidates, is_flag):
        yield f"{NODE} option --{flag}"
        if has_variables and flag not in ("help", "version"):
            yield f"{NODE} variable ETCD_{flag.upper().replace('-', '_')}"

    for key in confirmed("key", candidates, partial(is_key, "")):
        # A name with a dot may be the source's spelling of a key in a section.
        if "-security." not in key:
            yield f"{NODE} file key {key}"
        if key.endswith("-transport-security"):
            inner = {name.rpartition(".")[2] for name in names([text for text in code if "-transport-security" in text])}
            yield from (f"{NODE} file key {key}.{name}" for name in confirmed("key", inner, partial(is_key, key)))


def names(code: list[str]) -> set[str]:
    """Returns the strings and fields that could name a setting. Flags for tests are not public."""
    words = find(rf'"({NAME})"', code) | find(r"^ +(?:pub\S* )?([a-z][a-z0-9_]*): [A-Za-z]", code)
    return {word.replace("_", "-") for word in words if not word.startswith(("test_", "test-"))}


def program(release: Release, name: str, *directories: str) -> Iterator[str]:
    """Lists the operator or the command-line tool, whose source is in `directories`."""
    code = release.code(*(f"{directory}/src/**/*.rs" for directory in directories))
    for variable in find(r'(?:\benv = |\barg\.env\(|env::var(?:_os)?\()"(\w+)"', code):
        yield f"{name} variable {variable}"
    # These are attributes that hide or rename something, with the first line of what they describe.
    marked = find(r"(#\[(?:arg|command|value|clap)\([^#]*?(?:\bhide\b|alias)[^#]*?\)\]\n.*)", code)
    # Each candidate costs one run for each command, so only quoted names and the names of hidden items are tried.
    words = find(rf'"({NAME})"', marked) | find(r"\bhide\b[^#]*?\)\]\n *(?:pub\S* )?(\w+)", marked)
    hidden = {re.sub(r"(?<=[a-z])_?(?=[A-Z])|_", "-", word).lower() for word in words}
    yield from command(release, [name], hidden)


def command(release: Release, words: list[str], hidden: set[str]) -> Iterator[str]:
    path = " ".join(words)
    # The help is wrapped at $COLUMNS, which could split a list of values.
    text = release.output(*words, "--help", variables={"COLUMNS": "10000"})

    def is_accepted(prefix: str, name: str) -> bool:
        return not release.output(*words, prefix + name, "--help").startswith("error:")

    def is_option(name: str) -> bool:
        return not release.output(*words, f"--{name}", "--help").startswith("error: unexpected argument")

    for option in confirmed("option", hidden, is_option):
        yield f"{path} option --{option}"
    # An entry reaches from its name to the next entry or heading.
    entries = r"^ {2,6}(?:(-\w), )?(--[-\w]+|[<\[][A-Z_]+[>\]])(.*(?:\n(?: {8}.*)?$)*)"
    for short, option, description in re.findall(entries, text, re.MULTILINE):
        is_positional = not option.startswith("--")
        subject = f"{path} argument {option[1:-1]}" if is_positional else f"{path} option {option}"
        yield subject
        if short:
            yield f"{path} option {short}"
        values = find(r"^ +- ([-\w]+)(?::|$)", [description.partition("Possible values:")[2]])
        values |= find(r"([-\w]+)", find(r"\[possible values: ([^\]]*)\]", [description]))
        if values:
            values.update(confirmed("value", hidden, partial(is_accepted, "" if is_positional else f"{option}=")))
        yield from (f"{subject} = {value}" for value in values)

    listed = find(rf"^  ({NAME})", find(r"^Commands.*:\n((?:  .*\n)+)", [text]))
    if listed:
        for name in listed.union(confirmed("command", hidden, partial(is_accepted, ""))) - {"help"}:
            yield f"{path} command {name}"
            yield from command(release, [*words, name], hidden)
