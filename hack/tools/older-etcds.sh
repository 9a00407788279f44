#!/bin/bash
# Provides etcd, etcdctl and etcdutl of the earlier minor versions for `make soak`, once, and prints the directory that
# has them in 3.4, 3.5 and 3.6. Version 3.4 is Debian's, unpacked without installing it. Go builds the others from
# their modules, in a few minutes each.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
homes=$RAFTERY_CACHE/older-etcds

# Debian 12 has etcd 3.4, later releases don't. Then the version of conda-forge is used.
unpack_3_4() {
  if [[ $(LC_ALL=C apt-cache policy etcd-server 2> /dev/null) == *'Candidate: 3.4.'* ]]; then
    apt-get download -qq -o APT::Sandbox::User="$(id -un)" etcd-server etcd-client
    for package in *.deb; do dpkg-deb --extract "$package" unpacked; done
    mv unpacked/usr/bin/{etcd,etcdctl} .
  else
    installed=$("$ROOT/hack/tools/conda.sh" etcd3.4)
    cp "$installed"/{etcd,etcdctl} .
  fi
  rm -rf unpacked ./*.deb
  # In 3.4, etcdctl has the commands of etcdutl.
  ln -s etcdctl etcdutl
}

# build VERSION: `go install` refuses these modules, because they have replace directives.
build() {
  local module=go.etcd.io/etcd
  provide go
  go mod init older-etcd
  go get "$module"/{server,etcdctl,etcdutl}/v3@"v$1"
  CGO_ENABLED=0 GOGC=300 go build -trimpath -ldflags "-s -w" -o . "$module"/{server,etcdctl,etcdutl}/v3
  mv server etcd
}

for version in 3.4 3.5.37 3.6.18; do
  home=$homes/${version:0:3}
  [ "$(cat "$home/.provided" 2> /dev/null)" != "$version" ] || continue
  say "providing etcd $version" >&2
  rm -rf "$home"
  mkdir -p "$home"
  cd "$home"
  if [ "$version" = 3.4 ]; then unpack_3_4; else build "$version"; fi >&2
  say "$version" > .provided
done
say "$homes"
