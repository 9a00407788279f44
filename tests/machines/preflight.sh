#!/bin/bash
# Tests what the scripts demand and advise on machines that have few programs. Needs no root and changes nothing.
set -euo pipefail
# shellcheck source=tests/machines/bare.sh
. "$(dirname "${BASH_SOURCE[0]}")/bare.sh"

for name in sysctl iptables runc conntrack mkfs.ext4 ldconfig; do
  if [ -x /usr/sbin/$name ] || [ -x /sbin/$name ]; then
    bare bash -c ". hack/devcluster/env.sh && command -v $name" > /dev/null || die "$name is not found if PATH has no sbin"
  fi
done
# Scripts add sbin to PATH. Where it is the same directory as bin, they would find all programs again.
# shellcheck disable=SC2016
echo 'trap '\''PATH=${PATH%%:/usr/local/sbin*}'\'' RETURN' > "$work/no-sbin"
check() { bare BASH_ENV="$work/no-sbin" "$@"; }

# shellcheck disable=SC2016
program stat 'if [ "$2" = %b ]; then echo 1; else echo $((${FREE:-99} << 30)); fi'
program dnf 'exit 1'
fails_with 'Rust 1.100 or newer.*sudo dnf install gcc glibc-devel' check hack/preflight.sh build
program cargo :
program rustc 'echo rustc 1.99.1'
program cc '[[ $* != *-static* ]]'
fails_with 'found 1.99.1' check hack/preflight.sh build
program rustc 'echo rustc 1.100.0'
fails_with 'free disk .*found 2 GB' check FREE=2 hack/preflight.sh build
check hack/preflight.sh build || die "a build needs more than Rust and a C compiler"
fails_with "^the development cluster can't run: [[:print:]]+$" check hack/preflight.sh possible

program sudo "echo > $work/sudo-was-called"
program tail cat
own_cluster() { check RAFTERY_USE_KUBECONFIG=1 KUBECONFIG="$work/kubeconfig" hack/preflight.sh cluster; }
fails_with 'a readable kubeconfig.*sudo dnf install glibc-static$' own_cluster
touch "$work/kubeconfig"
program cc :
own_cluster || die "the demo on an existing cluster demands more than it uses"
[[ ! -e $cache && ! -e $work/sudo-was-called ]] || die "a check has created the cache, or called sudo"

fails_with '^error: promtool is missing[[:print:]]+$' check hack/tools/promtool.sh
program chromedriver :
program chromium-browser 'exec /snap/bin/chromium'
fails_with '^error: [[:print:]]+not as a snap[[:print:]]+$' check hack/tools/browser.sh
if ((EUID == 0)) && grep -qsx ID=debian /etc/os-release; then
  rm "$work/bin/dnf"
  program apt-get 'echo "E: Failed to fetch chromium.deb  404" >&2; exit 100'
  fails_with 'error: [[:print:]]+Failed to fetch chromium.deb  404\)$' check hack/tools/browser.sh
  # One source is unreachable, and the mirror lacks the files of the newest version.
  program apt-get "[[ \$* == install*chromium/* ]] && ln -s true $work/bin/chromium"
  [ "$(check hack/tools/browser.sh)" = "$work/bin/chromium" ] || die "Chromium of the release is not installed"
  rm "$work/bin/chromium"
fi
program google-chrome :
[ "$(check hack/tools/browser.sh)" = "$work/bin/google-chrome" ] || die "Chrome is not accepted"
say "the checks demand only what is used"
