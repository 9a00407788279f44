#!/bin/bash
# licenses.sh DIRECTORY [TRIPLE]: writes the licences of everything that is linked into the released programs: the Rust crates,
# Rust's standard library and the C library. DIRECTORY/README.txt lists them. Compiles nothing.
# TRIPLE is their target, by default this machine.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = [12] ]] || die "usage: licenses.sh DIRECTORY [TRIPLE]"
triple=${2:-$(host_triple)}
mkdir -p "$1"
out=$(realpath "$1")
cd "$ROOT"

# Prints NAME|VERSION|LICENCE|REPOSITORY for each linked crate of others. hack/build.sh builds with the features of the
# whole workspace, so this reads the whole graph, and follows it from the released packages.
linked_crates() {
  cargo tree --locked --workspace --target "$triple" --color never --edges normal,no-proc-macro --prefix depth --format '|{p}|{l}|{r}' | awk -F '|' '
    function visit(crate, children, count, i) {
      if (seen[crate]++) return
      if (crate in line) print line[crate]
      count = split(edges[crate], children, " ")
      for (i = 1; i <= count; i++) visit(children[i])
    }
    NF {
      sub(/ ?\(\*\)$/, "")
      split($2, word, " ")
      ours = word[3] ~ /^\(\//
      path[$1] = ours ? word[1] : word[1] "@" word[2]
      if ($1 > 0) edges[path[$1 - 1]] = edges[path[$1 - 1]] " " path[$1]
      if (!ours) line[path[$1]] = word[1] "|" substr(word[2], 2) "|" $3 "|" $4
    }
    END { visit("raftery-node"); visit("raftery-operator"); visit("raftery-cli") }' | LC_ALL=C sort
}

# copy_texts SOURCES TARGET LICENCE: also copies from subdirectories, where crates keep the C code of others.
copy_texts() {
  mkdir -p "$2"
  (cd "$1" && find . -type f -regextype posix-extended -iregex '.*/((un)?licen[cs]e|copying|copyright|notice)[^/]*' \
    ! -name '*.rs' -exec cp --parents --target-directory="$2" {} +)
  [ -z "$(ls "$2")" ] || return 0
  # Some crates only name their licence.
  case $3 in
    Apache-2.0 | 'Apache-2.0 OR '* | *' OR Apache-2.0' | Apache-2.0/* | */Apache-2.0) cp LICENSE "$2/LICENSE" ;;
    MIT) sed "s/<year> <copyright holders>/the authors of ${1##*/}/" packaging/licenses/MIT.txt > "$2/LICENSE" ;;
    *) die "$1 has no text of its licence \"$3\"; add one to packaging/licenses and to hack/licenses.sh" ;;
  esac
}

crates=$(linked_crates)
sources=$(cargo metadata --locked --format-version 1 --filter-platform "$triple" |
  grep -o '"manifest_path":"[^"]*"' | sed 's/^[^:]*:"//; s|/Cargo.toml"$||')
while IFS='|' read -r name version licence _; do
  source=$(grep -F -m 1 "/$name-$version" <<< "$sources") || die "cargo metadata names no sources of $name $version"
  copy_texts "$source" "$out/crates/$name-$version" "$licence"
done <<< "$crates"

mkdir -p "$out/glibc" "$out/rust"
cp packaging/licenses/LGPL-2.1.txt "$out/glibc/"
cp LICENSE "$out/rust/LICENSE-APACHE"
# Where a distribution keeps its notices, and where rustup does.
for file in /usr/share/doc/libc6/copyright /usr/share/licenses/glibc/LICENSES; do
  if [ -f $file ]; then cp $file "$out/glibc/"; fi
done
file=$(rustc --print sysroot)/share/doc/rust/COPYRIGHT-library.html
if [ -f "$file" ]; then cp "$file" "$out/rust/"; fi

cat > "$out/README.txt" << END
Raftery is licensed under the Apache License 2.0. Its programs contain this software of others.

glibc/   The GNU C Library, linked statically: $(ldd --version | sed -n 1p).
         It is licensed under the GNU Lesser General Public License 2.1 or later. Its sources are those of that
         distribution's package. To link the programs with another version, build Raftery's sources on a system that
         has it: \`make dist\` links statically, \`cargo install --git\` dynamically.
rust/    The standard library of $(rustc --version): MIT OR Apache-2.0.
crates/  These Rust crates:

$(awk -F '|' '{ printf "%-36s %-40s %s\n", $1 " " $2, $3, $4 }' <<< "$crates")
END
if [[ $triple != *-linux-gnu ]]; then
  rm -r "$out/glibc"
  sed -i '/^glibc/,/^rust/{/^rust/!d}' "$out/README.txt"
fi
chmod -R u=rwX,go=rX "$out"
