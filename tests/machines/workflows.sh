#!/bin/bash
# Runs the `run:` lines of .github/workflows on the system of debian.sh, as if the version's tag had been pushed. Names
# each step that it skips. The release is compiled without optimisation, which would take more than an hour.
#
#   JOBS="test/make/verify release/build/amd64"  runs only these
set -euo pipefail
# shellcheck source=tests/machines/debian.sh
. "$(dirname "${BASH_SOURCE[0]}")/debian.sh"

install_on_host python3-yaml
read -ra chosen <<< "${JOBS:-}"
script=$(/usr/bin/python3 -B "$ROOT/tests/machines/workflows.py" "$system$home/raftery" "${chosen[@]}")
# Takes the place of the step that installs etcdctl as root.
if [[ $script == *etcd-client* ]]; then as_user hack/tools/build.sh; fi
# shellcheck disable=SC2016 # The user's shell expands them.
as_user "export ${UNOPTIMIZED[*]}"' CI=true RUNNER_TEMP=$(mktemp -d) GITHUB_REF_NAME=v$(. hack/release.sh && say "$VERSION")
  trap "rm -rf $RUNNER_TEMP" EXIT
  '"$script"
