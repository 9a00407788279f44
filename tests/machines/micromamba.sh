#!/bin/bash
# Tests the download of a missing micromamba, and what it installs into the cache. A server on loopback stands in for the
# releases, and a script for micromamba.
set -euo pipefail
# shellcheck source=tests/machines/bare.sh
. "$(dirname "${BASH_SOURCE[0]}")/bare.sh"
provide python

release=$work/releases/$(sed -n 's/^release=//p' hack/tools/micromamba.sh)
mkdir -p "$release"
for platform in linux-64 linux-aarch64; do
  # Like those of conda-forge, the installed program contains its directory.
  cat > "$release/micromamba-$platform" << END
#!/bin/bash
while [ "\$1" != --prefix ]; do shift; done
mkdir -p "\$2/bin"
[ ! -e "$work/offline" ] || exit 1
printf '#!/bin/bash\necho $platform %s\n' "\$2" > "\$2/bin/protoc"
chmod +x "\$2/bin/protoc"
END
done
mkfifo "$work/started"
python3 -u -m http.server --bind 127.0.0.1 --directory "$work/releases" 0 > "$work/started" 2> "$work/requests" &
exec 3< "$work/started"
read -r -t 60 -u 3 _ _ _ _ _ port _
mirror=RAFTERY_MICROMAMBA_URL=http://127.0.0.1:$port

with_mirror() { bare "$mirror" RAFTERY_MICROMAMBA_SHA256="$(sha256sum < "$release/micromamba-$platform" | cut -c1-64)" "$@"; }
protoc() { with_mirror bash -c '. hack/lib.sh && provide protoc && protoc'; }

program uname 'echo riscv64'
fails_with 'not for riscv64' bare "$mirror" hack/tools/micromamba.sh

for machine in x86_64 aarch64; do
  platform=linux-${machine#x86_} cache=$work/$machine
  program uname "echo $machine"
  fails_with 'cannot download .*/absent/' bare "$mirror/absent" hack/tools/micromamba.sh
  fails_with 'has the SHA-256 .* instead of [0-9a-f]{64}' bare "$mirror" hack/tools/micromamba.sh
  [ -z "$(find "$cache" -type f)" ] || die "a refused download stays in the cache"

  touch "$work/offline"
  fails_with 'cannot install libprotobuf' protoc
  rm "$work/offline"
  requests=$(wc -l < "$work/requests")
  [[ $(protoc) == "$platform $cache/"* ]] || die "an interrupted installation was not repeated"
  mv "$cache" "$cache-moved" && cache+=-moved
  [[ $(protoc) == "$platform $cache/"* ]] || die "a moved cache keeps programs with the old directory"
  [ "$(wc -l < "$work/requests")" = "$requests" ] || die "micromamba was downloaded again"
done

program protoc 'exit 1'
cache=$work/unsuitable
[[ $(protoc) == "$platform "* ]] || die "an unsuitable program of the host is used"
program protoc 'echo host'
program micromamba 'exit 1'
cache=$work/unused
[[ $(protoc) == host && $(with_mirror hack/tools/micromamba.sh) == "$work/bin/micromamba" && ! -e $cache ]] ||
  die "suitable programs of the host are not used"
say "micromamba is downloaded, verified and used"
