#!/bin/bash
# playground.sh COMMAND...: runs a command that starts the playground, such as `make run`, in the working directory.
# Checks that the console answers, that each member returns a put, and that `quit` leaves no member and no data.
set -euo pipefail
die() { echo "error: $*" >&2 && exit 1; }
[ $# -gt 0 ] || die "usage: playground.sh COMMAND..."

work=$(mktemp -d)
mkfifo "$work/input"
exec 3<> "$work/input"
touch "$work/output"
# Job control gives the command a process group of its own.
set -m
"$@" <&3 >> "$work/output" 2>&1 &
playground=$!
set +m
trap 'kill -TERM -- "-$playground" 2> /dev/null || true; rm -rf "$work"' EXIT
tail --lines=+1 --follow --sleep-interval=0.1 --pid=$playground "$work/output" &

runs() { kill -0 $playground 2> /dev/null; }
printed() { sed -n "s/^$1 *//p" "$work/output"; }
request() { curl --disable --fail --silent --show-error --noproxy '*' --max-time 30 "$@"; }

# A build may take any time, and the playground limits its own start.
until grep -q ETCDCTL_ENDPOINTS= "$work/output"; do
  runs || { wait && die "'$*' ended before it served"; }
  sleep 0.5
done
IFS=, read -ra members <<< "$(printed '.*ETCDCTL_ENDPOINTS=')"
console=$(printed Console:) data=$(printed 'Starting three members in')
[[ ${#members[@]} = 3 && -d $data ]] || die "the playground must name three members and their directory"

[[ $(request "$console") == *'<html'* ]] || die "the console at $console serves no page"
key=$(printf greeting | base64) value=$(printf hello | base64)
request "${members[0]}/v3/kv/put" --data "{\"key\": \"$key\", \"value\": \"$value\"}" > /dev/null
for member in "${members[@]}"; do
  [[ $(request "$member/v3/kv/range" --data "{\"key\": \"$key\"}") == *"\"$value\""* ]] || die "$member doesn't return the value"
done

echo quit >&3
timeout 60 tail --follow --sleep-interval=0.1 --pid=$playground /dev/null || die "the playground still runs a minute after 'quit'"
wait $playground || die "'$*' ended with status $?"
wait
[ ! -e "$data" ] || die "the playground has left $data"
# Listed before grep starts, which would find itself.
command_lines=(/proc/[0-9]*/cmdline)
if grep -sqF "$data" "${command_lines[@]}"; then die "a member in $data still runs"; fi
echo "the playground serves a put, and ends cleanly"
