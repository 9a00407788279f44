#!/bin/bash
# matrix-clients.sh [soak]: provides the clients of the client matrix (the tests `matrix::`) in one directory of the
# cache, once, and prints that directory. `soak` adds the client for Node.js.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"
cd "$ROOT/hack/tools"

home=$RAFTERY_CACHE/matrix-clients-$(cat go.sum matrix/* matrix-clients.sh | sha256sum | cut -c1-16)
mkdir -p "$home"
exec 9< "$home"
flock 9

./python-client.sh > /dev/null
ln -sfn "$(./conda.sh etcd3.4)/etcdctl" "$home/etcdctl-3.4"
if [ ! -e "$home/.built" ]; then
  provide go
  say "building the Go clients" >&2
  export CGO_ENABLED=0 GOGC=300
  # With the module and the flags of build.sh, the libraries of the current client are compiled already.
  go build -trimpath -ldflags "-s -w" -o "$home/go-3.7" matrix/main.go
  go -C matrix build -trimpath -ldflags "-s -w" -o "$home/go-3.5" .
  touch "$home/.built"
fi
if [ "${1:-}" = soak ] && [ ! -d "$home/node" ]; then
  command -v npm > /dev/null || die "npm is missing, which installs the client etcd3. Install Node.js"
  say "installing etcd3 for Node.js" >&2
  rm -rf "$home/node.new"
  npm install --prefix "$home/node.new" --ignore-scripts --no-audit --no-fund --loglevel=error etcd3@1.1.2 >&2
  mv "$home/node.new" "$home/node"
fi
say "$home"
