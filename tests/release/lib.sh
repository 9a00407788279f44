# shellcheck shell=bash
# Sourced by the tests of a release. Each test exits with 0 or 1, and leaves no file or process behind.

# shellcheck source=hack/release.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/release.sh"

WORK=$(mktemp -d)
# Processes of the test. Their logs are $WORK/*.log.
PROCESSES=()
# The process ID gives each running test a loopback address of its own.
ADDRESS=127.$((100 + ($$ >> 16))).$(($$ >> 8 & 255)).$(($$ & 255))

# A test may define it again. It gets the test's status.
clean_up() { :; }

finish() {
  local status=$?
  set +e
  clean_up $status || status=1
  if [ ${#PROCESSES[@]} != 0 ]; then
    kill -KILL "${PROCESSES[@]}"
    wait "${PROCESSES[@]}"
  fi 2> /dev/null
  [ $status = 0 ] || tail --verbose --lines=15 "$WORK"/*.log >&2 2> /dev/null
  rm -rf "$WORK"
  exit $((status != 0))
}
trap finish EXIT
trap 'exit 1' INT TERM

# eventually WHAT COMMAND...: repeats COMMAND until it succeeds, for two minutes at most.
eventually() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" > "$WORK/attempt" 2>&1; do
    ((SECONDS < deadline)) || die "waited in vain until $1. The last attempt said: $(cat "$WORK/attempt")"
    sleep 0.2
  done
}

# Starts an empty registry at REGISTRY_HOST. CRANE is its client.
serve_registry() {
  CRANE=$(command -v crane) || CRANE=$("$ROOT/hack/tools/conda.sh" crane)/crane
  # crane uses HTTP only for this address.
  "$CRANE" registry serve --address=127.0.0.1:0 > "$WORK/registry.log" 2>&1 &
  PROCESSES+=($!)
  eventually "the registry listens" grep 'serving on port' "$WORK/registry.log"
  REGISTRY_HOST=127.0.0.1:$(sed -n 's/.*serving on port \([0-9]*\).*/\1/p' "$WORK/registry.log")
  export REGISTRY_HOST
}

# files_of ARCHIVE: prints MODE UID/GID PATH for each file of the image in a docker archive.
files_of() {
  local layer
  for layer in $(tar -xOf "$1" manifest.json | grep -oE '[0-9a-f]{64}\.tar'); do
    tar -xOf "$1" "$layer" | tar --ignore-zeros --list --verbose --numeric-owner
  done | awk '{ print $1, $2, $6 }' | LC_ALL=C sort --key=3
}

# open_to_all ARCHIVE: fails unless every user can read the files of the image, enter its directories and run its
# programs. Only the owner may write, except to /tmp.
open_to_all() {
  local files wrong
  files=$(files_of "$1")
  if wrong=$(grep -vE '^(l|[d-]rwxr-xr-x |-rw-r--r-- |drwxrwxrwt 0/0 tmp/$)' <<< "$files"); then
    die "${1##*/} has wrong modes:"$'\n'"$wrong"
  fi
}

has_value() { [ "$(etcdctl --endpoints="$1" get greeting --print-value-only)" = hello ]; }
has_score() { "$1" ledger scores --endpoint="http://$ADDRESS:19371" | grep -w "$2"; }

# playground_serves DIRECTORY: runs the playground of the programs in DIRECTORY, outside the checkout.
playground_serves() { (cd "$WORK" && "$ROOT/tests/machines/playground.sh" "$1/raftery" playground); }

# three_members_serve DIRECTORY: starts a cluster with the raftery-node in DIRECTORY, writes and reads a key, and asks
# for the scores with the raftery there. The members read their settings from a file, as under systemd.
three_members_serve() {
  local bin=$1 i name cluster=''
  command -v etcdctl > /dev/null || die "etcdctl is missing; hack/tools/build.sh builds it"
  unset "${!ETCD_@}" "${!ETCDCTL_@}"
  for i in 1 2 3; do cluster+=${cluster:+,}member-$i=http://$ADDRESS:1938$i; done
  for i in 1 2 3; do
    cat > "$WORK/member-$i.yaml" << END
name: member-$i
data-dir: $WORK/member-$i
listen-client-urls: http://$ADDRESS:1937$i
advertise-client-urls: http://$ADDRESS:1937$i
listen-peer-urls: http://$ADDRESS:1938$i
initial-advertise-peer-urls: http://$ADDRESS:1938$i
initial-cluster: $cluster
END
    "$bin/raftery-node" --config-file="$WORK/member-$i.yaml" > "$WORK/member-$i.log" 2>&1 &
    PROCESSES+=($!)
  done

  eventually "the cluster accepts a put" etcdctl --endpoints="$ADDRESS:19371" put greeting hello
  for i in 1 2 3; do eventually "member-$i returns the value" has_value "$ADDRESS:1937$i"; done
  for name in member-{1,2,3}; do eventually "raftery ledger scores lists $name" has_score "$bin/raftery" "$name"; done
  say "three members serve, and raftery ledger scores lists them"
}
