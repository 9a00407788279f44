#!/bin/bash
# name-lookup.sh PROGRAMS: checks that the static programs in this directory load no module to look up a name. Needs
# root or user namespaces.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[[ $# = 1 && -x $1/raftery ]] || die "usage: name-lookup.sh PROGRAMS, a directory with static raftery-node and raftery"
cd "$1"
three_members_serve "$PWD"

# Modules that /etc/nsswitch.conf names can crash static programs. This one ends any program that loads it.
cc -shared -fPIC -x c -o "$WORK/libnss_fatal.so.2" - <<< '__attribute__((constructor)) void end(void) { __builtin_trap(); }'
say 'hosts: fatal files' > "$WORK/nsswitch.conf"
say "$ADDRESS member" > "$WORK/hosts"
# shellcheck disable=SC2016 # The inner shell expands the variables.
LD_LIBRARY_PATH=$WORK unshare --map-root-user --mount bash -ec '
  for file in nsswitch.conf hosts; do mount --bind "$0/$file" /etc/$file; done
  ./raftery ledger scores --endpoint=http://member:19371' "$WORK" > "$WORK/names.log" 2>&1 ||
  die "with a module in /etc/nsswitch.conf, raftery can't look up a name"
say "raftery looks up names without the modules of the host"
