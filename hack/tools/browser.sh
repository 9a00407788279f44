#!/bin/bash
# Prints the path of Chromium or Chrome, for the tests of the console, if chromedriver exists too. As root on Debian,
# installs both.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../lib.sh"

# Prints the first of these programs that is no snap, because a snap can't see the tests' files.
unconfined() {
  local path
  while read -r path; do
    if [[ $(realpath "$path") != */bin/snap ]] && ! grep -qI /snap/bin/ "$path"; then say "$path" && return; fi
  done < <(type -P "$@")
  return 1
}

find_browser() { unconfined chromedriver > /dev/null && unconfined chromium chromium-browser google-chrome{,-stable}; }

if find_browser; then exit; fi
needs="the tests of the console need Chromium or Chrome, and chromedriver, on the PATH and not as a snap"
if command -v dnf > /dev/null; then die "$needs: sudo dnf install chromium chromedriver"; fi
grep -qsx ID=debian /etc/os-release || die "$needs"
install=(apt-get install --no-install-recommends --no-remove chromium chromium-driver fonts-dejavu-core)
if ((EUID != 0)) || ! command -v apt-get > /dev/null; then die "$needs: sudo ${install[*]}"; fi
{ apt-get update -q && DEBIAN_FRONTEND=noninteractive "${install[@]}" -y -q; } >&2 || die "$needs, and this failed: ${install[*]}"
find_browser || die "$needs"
