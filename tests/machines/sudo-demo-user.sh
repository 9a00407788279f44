#!/bin/bash
# What the user of sudo-demo.sh types and checks, in the checkout.
set -euo pipefail
umask 027
fail() { echo "error: $*" >&2 && exit 1; }

owns_all_files() {
  local foreign
  foreign=$(find ~ ! -user $EUID)
  [ -z "$foreign" ] || fail "these files belong to another user: $foreign"
}

soon() {
  for _ in $(seq 60); do if "$@"; then return; else sleep 0.5; fi; done
  fail "this still fails after 30 s: $*"
}

has_ended() { ! kill -0 "$1" 2> /dev/null; }

make demo | tee ~/demo.out
owns_all_files

sed -n '/^Next steps:/,$ s/^  //p' ~/demo.out > ~/next-steps
bash -ex ~/next-steps | tee ~/next-steps.out
grep -q '^greeting' ~/next-steps.out || fail "the next steps don't read the key"

read -ra console < <(sed -n 's/^See it in a browser: //p' ~/demo.out)
"${console[@]}" > ~/console.out 2>&1 &
(soon grep -q http://127.0.0.1 ~/console.out) || fail "the console printed: $(< ~/console.out)"
curl --fail --silent --show-error --output /dev/null "$(grep -om 1 'http://127.0.0.1[[:graph:]]*' ~/console.out)"
kill $!
soon has_ended $!

# What the tests with Kubernetes do, as a step.
cat > ~/inside << 'END'
[[ $MARK = 'a "b' && $(umask) = 0027 ]]
touch ~/made-inside
getent hosts kubernetes.default
hack/devcluster/node freeze n1
hack/devcluster/node thaw n1
hack/devcluster/run kubectl get nodes
read -r node claim <<< "$(kubectl get pod demo-0 -o 'jsonpath={.spec.nodeName} {..claimName}')"
volume=$(hack/devcluster/node volume "$node" "$(kubectl get pvc "$claim" -o 'jsonpath={.spec.volumeName}')")
file=$(find "$volume" -type f -print -quit)
cp --archive "$file" ~/copy
[ "$(stat -c %u ~/copy)" = 65532 ]
rm ~/copy
END
MARK='a "b' bash -c '. hack/lib.sh && step "faults from inside" hack/devcluster/run bash -ex ~/inside'
hack/devcluster/outside kubectl get nodes

# An interrupted script ends its step, although sudo is between them.
echo 'echo $$ > ~/sleeper; exec sleep 100' > ~/inside
bash -c '. hack/lib.sh && trap stop_step EXIT && step "an interrupted step" hack/devcluster/run bash ~/inside' &
soon test -s ~/sleeper
kill $!
soon has_ended "$(< ~/sleeper)"

kubeconfig=$(hack/devcluster/run printenv KUBECONFIG)
[ -r "$kubeconfig" ] || fail "the user can't read $kubeconfig"
make demo-down
[ ! -e "${kubeconfig%/*}" ] || fail "make demo-down has left ${kubeconfig%/*}"
owns_all_files
echo "the demo runs for an ordinary user"
