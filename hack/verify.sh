#!/bin/bash
# Checks everything that a change must satisfy besides the tests. Doesn't modify the checkout; `make
# fix` does. `verify.sh quick` leaves out the checks that few changes affect.
#
# This script can run during builds and tests, as it does in CI. A check that computes for more than a few
# seconds must run through hack/idle.sh. Otherwise it starves the pods of the Kubernetes tests.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
start_log verify
own_target
trap stop_step EXIT

syntax() {
  local f
  # Scripts without a suffix are recognised by their first line.
  git ls-files hack .ci | while read -r f; do
    case "$f $(head -c 15 "$f" | tr -d '\0')" in
      *.sh\ * | *'#!/bin/bash'*) bash -n "$f" ;;
    esac
  done
}

site() {
  hack/docs.sh && "$(hack/tools/conda.sh web-linters)/node" tests/manual/search.js "$CHECKOUT_CACHE/site"
}

go_vet() {
  local module
  # With the settings of the builds, so that nothing is compiled again.
  for module in hack/devcluster/{mongodb,provisioner} hack/cycles hack/tools{,/crowd}; do CGO_ENABLED=0 hack/idle.sh go -C $module vet -trimpath . || return; done
  local unformatted
  CGO_ENABLED=0 hack/idle.sh go -C bench/load vet -trimpath ./... || return
  CGO_ENABLED=0 go -C bench/load test -trimpath ./... || return
  unformatted=$(gofmt -l hack/tools hack/devcluster hack/neighbours hack/cycles bench/load tests/health)
  [ -z "$unformatted" ] || { say "not formatted: $unformatted"; return 1; }
}

cycles() { (cd hack/cycles && export CGO_ENABLED=0 && go test -trimpath . && go run -trimpath . "$ROOT"); }

defects() {
  local patch status=0
  for patch in tests/defects/*.patch; do
    git apply --check "$patch" || {
      say "error: $patch doesn't apply to this checkout. Renew it as described in hack/mutants.sh."
      status=1
    }
  done
  return $status
}

nextest_config() { table nextest | diff .config/nextest.toml - || die ".config/nextest.toml is out of date; run: make fix"; }

# Cargo locks its target directory, so clippy has its own, in which it doesn't block builds. It runs no C code, so
# none is optimised.
clippy() { CFLAGS=-O0 CARGO_TARGET_DIR=$CARGO_TARGET_DIR/clippy hack/idle.sh cargo clippy --locked --workspace "$@" -- -D warnings; }

hack/preflight.sh build
step "finding or installing Go, protoc and Python" provide go protoc python
hash -r

# A feature that only a dev-dependency enables would make the tests compile the node a second time.
same_features() {
  features() { cargo tree --locked --workspace --prefix none --format '{p} {f}' "$@" | sed 's/ (\*)$//' | sort -u; }
  diff <(features --edges no-dev) <(features) || die "only tests get these (>). Make them normal dependencies of a crate in tests/"
}

failed=0
check() { step "$@" || failed=1; }
check "shell scripts" syntax
check "shellcheck, ruff, mypy, actionlint, biome and tsc" hack/idle.sh hack/lint.sh
check "patches with deliberate defects apply" defects
check "the patch for operator-next applies" git apply --check tests/e2e/operator-next.patch
check "nextest.toml agrees with the test table" nextest_config
check "each soak case that a page cites has passed" table claims
check "programs and tests share their libraries" same_features
check "rustfmt" cargo fmt --all --check
check "no import cycles within a crate" cycles
check "clippy" clippy --all-targets
# --all-targets excludes tests that only run when they are named.
check "clippy for other tests" clippy --test processes --test kubernetes --test mutants
check "links of the manual" tests/manual/links.py
if [ "${1:-}" != quick ]; then
  check "Go" go_vet
  check "CRDs are up to date" hack/crds.sh --check
  check "the reference of flags is up to date" hack/flags.py --check
  check "the site of the manual and its search" site
  check "the chart and its README" hack/idle.sh hack/chart.sh
  check "each alert fires for its fault" hack/idle.sh tests/monitoring/alerts.py
  check "licences, bans and sources" hack/deny.sh licenses bans sources
fi
if ((failed)); then die "verify failed"; fi
say "verified"
