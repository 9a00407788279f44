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
install=(apt-get install --no-install-recommends --no-remove fonts-dejavu-core)
if ((EUID != 0)) || ! command -v apt-get > /dev/null; then die "$needs: sudo ${install[*]} chromium chromium-driver"; fi
# One unreachable source fails the update, although the others may have the packages.
apt-get update -q >&2 || true
# Chromium changes every week, and a mirror may list a version before it has its files. That of the release stays.
for release in "" "/$(grep -oP '^VERSION_CODENAME=\K.*' /etc/os-release)"; do
  if output=$(DEBIAN_FRONTEND=noninteractive "${install[@]}" -y -q -o DPkg::Lock::Timeout=120 chromium{,-common,-driver}"$release" 2>&1); then
    find_browser || die "$needs"
    exit
  fi
  say "$output" >&2
done
die "$needs, and apt-get can't install them ($(grep -m 1 '^E:' <<< "$output"))"
