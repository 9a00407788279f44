#!/bin/bash
# Installs the pinned Patroni and PostgreSQL into the cache for `make soak`, once, and prints the directory of their
# programs.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

from_pypi=(patroni==4.1.5 click==8.5.1 dnspython==2.9.2 prettytable==3.19.0 psutil==7.2.2 psycopg==3.3.11
  psycopg-binary==3.3.11 python-dateutil==4.0.0 python-etcd==0.4.5 PyYAML==6.0.5 typing_extensions==4.16.0
  tzdata==2026.6 urllib3==2.8.1 wcwidth==0.9.6 ydiff==1.4.2)
programs=$("$ROOT/hack/tools/conda.sh" postgresql)

if [ "$(cat "$programs/.installed" 2> /dev/null)" != "${from_pypi[*]}" ]; then
  say "installing Patroni" >&2
  "$programs/python" -m pip install --quiet --no-deps "${from_pypi[@]}" >&2
  say "${from_pypi[*]}" > "$programs/.installed"
fi
say "$programs"
