#!/bin/bash
# inspect.sh [DIST]: checks that a scanner finds the crates in the images of a release, that its SBOM is valid and
# complete, and that perf and gdb find the node's debug symbols. Without DIST, it builds the release first. Needs perf,
# gdb, and root or user namespaces.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = 0 || ($# = 1 && -f $1/SHA256SUMS) ]] || die "usage: inspect.sh [DIST], a directory that make dist wrote"
for tool in curl gdb perf; do
  command -v $tool > /dev/null || die "$tool is missing; on Debian, install curl, gdb and linux-perf"
done
dist=$(realpath "${1:-$WORK/dist}") suffix=$VERSION-linux-$(architecture)
[ $# = 1 ] || DIST=$dist "$ROOT/hack/dist.sh"
syft=$("$ROOT/hack/tools/conda.sh" syft)/syft
provide python
cd "$WORK"

for stage in $RELEASE_STAGES; do
  image=$dist/raftery-$stage-$suffix.image.tar
  SYFT_CHECK_FOR_APP_UPDATE=false SYFT_CACHE_DIR=$WORK/syft "$syft" scan --quiet "docker-archive:$image" --output "json=$stage.json"
  mkdir "$stage"
  tar -xOf "$image" --wildcards '*.tar' | tar --ignore-zeros --extract --directory="$stage"
done
python3 -m venv venv
venv/bin/pip install --quiet --disable-pip-version-check 'cyclonedx-python-lib[json-validation]==11.14.0'
venv/bin/python -B "$ROOT/tests/release/inspect_sbom.py" "$dist/raftery-$suffix.cdx.json"

# with_symbols COMMAND...: runs it as if the symbols had been unpacked into /usr/lib/debug, as the manual says.
mkdir -p lib/debug
tar -xzf "$dist/raftery-node-$suffix.debug.tar.gz" -C lib/debug
with_symbols() { unshare --map-root-user --mount sh -ec 'mount -t overlay -o lowerdir=lib:/usr/lib none /usr/lib; exec "$@"' - "$@"; }

tar -xzf "$dist/raftery-$suffix.tar.gz"
node=$WORK/raftery-$suffix/bin/raftery-node
cmp "$node" node/raftery-node || die "the archive and the image have different nodes"
three_members_serve "${node%/*}"
# perf keeps a cache in the home directory.
export HOME=$WORK DEBUGINFOD_URLS=''
perf record --event=cpu-clock:u --pid="$(IFS=, && say "${PROCESSES[*]}")" -- curl --fail --silent --show-error --noproxy '*' \
  --data '{"key":"a2V5","value":"dmFsdWU="}' "http://$ADDRESS:19371/v3/kv/put?[1-500]" > /dev/null 2> perf.log

# Reads the output of perf script, and prints how many samples are in the node, in a named function, and in our crates.
count() { awk '/raftery-node\)$/ { all++; named += $2 != "[unknown]"; ours += /raftery_/ } END { print all + 0, named + 0, ours + 0 }'; }
read -r _ before _ < <(perf script --fields=ip,sym,dso | count)
read -r samples named ours < <(with_symbols perf script --fields=ip,sym,dso | count)
say "figure: of $samples samples in the node, perf names $before without the symbols and $named with them; $ours name our crates"
((samples >= 100)) || die "perf recorded too few samples"
((before == 0)) || die "perf names functions without the symbols, so the node is not stripped"
((named * 100 >= samples * 95 && ours > 0)) || die "perf doesn't find the node's functions in the debug symbols"

# A wrong offset would give each sample a name too. So compare one of them with the symbol table.
read -r pid address function < <(with_symbols perf script --fields=pid,ip,sym,symoff --no-demangle | awk '/raftery_/ && !n++')
loaded=$(awk -F - '/raftery-node$/ && !n++ { print $1 }' "/proc/$pid/maps")
linked=$(readelf --program-headers --wide "$node" | awk '$1 == "LOAD" && !n++ { print $3 }')
nm --defined-only lib/debug/.build-id/*/*.debug > names
grep "^$(printf %016x $((0x$address - ${function##*+} - 0x$loaded + linked))) " names | grep -F " ${function%+*}" > /dev/null ||
  die "perf names $function for a sample that belongs to another function"

# The line tables name functions without their modules, so gdb gets the address of a function of ours.
start=$(awk '$2 ~ /[tT]/ && $3 ~ /^_RNv.*[0-9]raftery_/ && !n++ { print $1 }' names)
found=$(with_symbols gdb --batch --nx -ex "info line *0x$start" -ex 'set language c' -ex 'x/s &__libc_version' "$node" 2>&1) ||
  die "gdb failed: $found"
line=$(grep -oE '^Line [0-9]+ of "[^"]*\.rs"' <<< "$found") || die "gdb doesn't find the node's source lines: $found"
glibc=$(grep -oP '<__libc_version>:\s+"\K[0-9.]+' <<< "$found") || die "gdb doesn't find the version of glibc: $found"
grep -A 1 '"name": "glibc"' "$dist/raftery-$suffix.cdx.json" | grep -F "\"version\": \"$glibc" > /dev/null ||
  die "the node contains glibc $glibc, but the SBOM names another version"
say "figure: gdb finds a function at ${line,}, and the SBOM's glibc $glibc"

# The symbols show which C libraries are linked, without asking Cargo.
prefixes=$(grep -oP ' \K(mi_|ZSTD_|aws_lc_|_Unwind_)' names | sort -u)
[ "$(wc -l <<< "$prefixes")" = 4 ] || die "the SBOM has mimalloc, zstd, AWS-LC and libgcc, but the node has only: $prefixes"

profile=$dist/raftery-node-$suffix.profdata
[ -f "$profile" ] || die "the release has no optimisation profile; build it with llvm-profdata, and without PGO=0"
functions=$(grep -aoFf <(grep -o '_R.*[0-9]raftery_.*' names) "$profile" | sort -u | wc -l) ||
  die "the optimisation profile describes no function of the node"
say "figure: the optimisation profile describes $functions of our functions in the node"
