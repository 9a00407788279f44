#!/bin/bash
# Installs the pinned Python clients of etcd into the cache and prints the path of a Python that finds them: aetcd uses
# gRPC, and etcd3gw the JSON gateway. Only tests use them.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

packages=("aetcd==$AETCD_VERSION" grpcio==1.86.1 protobuf==7.37.1 typing_extensions==4.16.0
  etcd3gw==2.8.0 certifi==2026.10.19.post1 charset-normalizer==3.5.3 debtcollector==3.2.0 futurist==3.5.0 idna==3.22
  pbr==7.1.3 requests==2.34.2 urllib3==2.8.1 wrapt==2.5.2)
if [ "$(cat "$AETCD_HOME/.installed" 2> /dev/null)" != "${packages[*]}" ] || [ ! -x "$RAFTERY_PYTHON" ]; then
  provide python
  say "installing aetcd and etcd3gw" >&2
  python3 -m venv --clear "$AETCD_HOME"
  "$RAFTERY_PYTHON" -m pip install --quiet --no-deps --only-binary :all: "${packages[@]}" >&2
  say "${packages[*]}" > "$AETCD_HOME/.installed"
fi
say "$RAFTERY_PYTHON"
