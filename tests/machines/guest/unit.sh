#!/bin/bash
# Installs the systemd unit as its header says, and tests a member under it.
set -euo pipefail
# shellcheck source=tests/machines/guest/checks.sh
. "$(dirname "${BASH_SOURCE[0]}")/checks.sh"
trap '[ $? = 0 ] || journalctl --no-pager --unit raftery-node --lines 30; systemctl stop raftery-node' EXIT

request() { curl --silent --max-time 10 "http://127.0.0.1:2379/$1" "${@:2}"; }
property() { systemctl show --value --property "$1" raftery-node; }
is() { [ "$(property "$1")" = "$2" ]; }
log() { journalctl --output cat "_SYSTEMD_INVOCATION_ID=$(property InvocationID)"; }

install /mnt/bin/raftery-node /usr/local/bin/
useradd --system --home-dir /var/lib/raftery --shell /usr/sbin/nologin raftery
install -m 644 /mnt/packaging/raftery-node.service /etc/systemd/system/
mkdir /etc/raftery
echo 'segment-bytes: 1048576' > /etc/raftery/node.yaml
check "the unit becomes ready" timeout 180 systemctl enable --now raftery-node
check "a ready member takes a put at once" put
check "it finds no memory limit" soon prints 'there is no memory limit' log

pid=$(property MainPID)
systemctl kill --signal HUP raftery-node
check "it logs SIGHUP" soon prints SIGHUP log
check "it serves after SIGHUP" has_value
check "it is the same process" is MainPID "$pid"

kill -KILL "$pid"
check "systemd restarts it after SIGKILL" soon is NRestarts 1
check "it has its data" soon has_value

for limit in raftery-node.service:MemoryMax raftery-node.service:MemoryHigh system.slice:MemoryHigh; do
  systemctl set-property --runtime "${limit%:*}" "${limit#*:}=512M"
  timeout 180 systemctl restart raftery-node
  check "its budget follows $limit" soon has_budget_for_512_mib
  check "it serves with that limit" has_value
  systemctl set-property --runtime "${limit%:*}" "${limit#*:}=infinity"
done

# systemd forgets how a unit has ended unless another one refers to it.
systemd-run --quiet --property After=raftery-node.service --remain-after-exit true
systemctl stop raftery-node
check "it exits by itself at a stop" is ExecMainCode 1
check "its exit code is 0" is ExecMainStatus 0

echo 'segment-bytes: many' > /etc/raftery/node.yaml
check "wrong settings fail the start" not timeout 180 systemctl start raftery-node
check "they cause no restart" is SubState failed
