#!/bin/bash
# provide.sh go|openssl|procps|protoc|python...: makes sure that these programs are in the PATH of all scripts. If the
# host has no suitable one, links that of conda-forge into a directory that hack/lib.sh puts first.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

has_go() { command -v gofmt && at_least go1.27 "$(GOTOOLCHAIN=local go env GOVERSION)"; }
has_openssl() { [[ $(openssl version) == 'OpenSSL '[3-9]* ]]; }
has_procps() { type -P kill && type -P pgrep && type -P ps; }
# Distributions package the standard imports of protoc, and Python's venv, separately.
has_protoc() { protoc --descriptor_set_out=/dev/null google/protobuf/descriptor.proto; }
has_python() { python3 -c 'import ensurepip, ssl, sys, venv; sys.exit(sys.version_info < (3, 15))'; }

for name in "$@"; do
  case $name in
    go) programs=(go gofmt) ;;
    openssl | protoc) programs=("$name") ;;
    procps) programs=(kill pgrep ps) ;;
    python) programs=(python3) ;;
    *) die "cannot provide $name; expected go, openssl, procps, protoc or python" ;;
  esac
  if "has_$name" > /dev/null 2>&1; then continue; fi
  installed=$("$ROOT/hack/tools/conda.sh" "$name")
  # Any Go fetches a newer one from the module proxy.
  if [ "$name" = go ]; then installed=$(GOTOOLCHAIN=go1.27.5 "$installed/go" env GOROOT)/bin; fi
  mkdir -p "$PROVIDED"
  for program in "${programs[@]}"; do ln -sfn "$installed/$program" "$PROVIDED/$program"; done
  hash -r
  "has_$name" > /dev/null || die "$name in $installed does not work on this machine. Install it from your distribution, and delete $PROVIDED"
done
