#!/bin/bash
# Follows the parts of the guides that need no Kubernetes, with the programs of hack/build.sh and the real etcd.
# The guides use etcd's usual ports, so this script gives itself a network and processes of its own.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
# shellcheck source=tests/manual/follow.sh
. "$ROOT/tests/manual/follow.sh"

# The guides wait in loops without an end. All their processes end with process 1.
if [ $$ != 1 ]; then
  ((EUID == 0)) || mapped=1
  exec timeout --signal=KILL 5m unshare ${mapped:+--map-root-user} --net --pid --fork --kill-child --mount-proc "${BASH_SOURCE[0]}"
fi
ip link set lo up

finish() {
  local status=$?
  # A block may have failed while its output was redirected.
  exec >&3 2>&3
  if ((status != 0)); then
    say "FAILED: $place"
    cat "$work/output"
  fi
  end_servers
  rm -rf "$work"
  exit "$status"
}

# execute LANGUAGE FILE
execute() {
  [ "$1" = sh ] || die "cannot run a block of '$1'; mark it with <!-- test: skip, because REASON -->"
  # shellcheck source=/dev/null
  . "$2"
}

end_servers() {
  local job
  for job in $(jobs -p); do kill "$job" 2> /dev/null || true; done
  wait
}

# The member of recover.md reads its settings from the working directory.
prepare_following "one machine" /etc/raftery/ ''
exec 3>&2
trap finish EXIT
unset "${!ETCDCTL_@}" "${!ETCD_@}"
export PATH=$RAFTERY_BIN_DIR:$PATH
for page in backup.md snapshots.md move-from-etcd.md json.md users.md; do
  mkdir "$work/$page"
  cd "$work/$page"
  follow "$page"
  end_servers
done

place="the preparation of a survivor"
echo "data-dir: survivor" > node.yaml
raftery-node --config-file=node.yaml > "$work/output" 2>&1 &
until etcdctl put greeting hello > /dev/null 2>&1; do sleep 0.1; done
# The test's member is no service of systemd, and has no user of its own.
sudo() {
  case $* in
    "systemctl stop raftery-node") end_servers ;;
    "-u raftery raftery-node "*) exec "${@:3}" ;;
    *) die "the test doesn't know the command: sudo $*" ;;
  esac
}
follow recover.md
say "$blocks code blocks of the guides work ($SECONDS s)"
