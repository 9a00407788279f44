#!/bin/bash
# Makes sure that Chromium and its WebDriver exist, for the tests of the console. As root, installs Debian's packages.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

if command -v chromium > /dev/null && command -v chromedriver > /dev/null; then exit; fi
install=(apt-get install --no-install-recommends --no-remove chromium chromium-driver fonts-dejavu-core)
if [ "$(id -u)" != 0 ] || ! command -v apt-get > /dev/null; then
  die "the tests of the console need chromium and chromedriver on the PATH. On Debian: sudo ${install[*]}"
fi
apt-get update -q
DEBIAN_FRONTEND=noninteractive "${install[@]}" -y -q
