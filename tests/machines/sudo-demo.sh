#!/bin/bash
# A temporary user with sudo and umask 027 runs `make demo`, its next steps and `make demo-down` at a terminal. The user
# types the password once, although sudo forgets it after a minute. User and rules exist only in a private /etc.
#
# The cache starts empty. With PROGRAMS=DIRECTORY, a copy of this cache's tools and the static raftery-node,
# raftery-operator, raftery and demo of that directory take the place of the long builds.
set -euo pipefail
# shellcheck source=tests/machines/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

if [ "${1:-}" != inside ]; then
  # Packages must not be installed with the private /etc.
  "$ROOT/hack/preflight.sh" cluster
  command -v sudo || { apt-get update -qq && apt-get install -y -q --no-install-recommends sudo; }
  work=$(mktemp -d /var/tmp/raftery-sudo-demo.XXXXXX)
  trap 'rm -rf --one-file-system "$work"' EXIT
  unshare --mount "$0" inside "$work"
  exit
fi
work=$2 home=$2/home user=raftery-demo
checkout=$home/raftery
unset RAFTERY_DEVCLUSTER_NAME RAFTERY_DEVCLUSTER_STATE

umask 022
chmod 755 "$work"
mkdir "$work/etc"
cp -a /etc/. "$work/etc"
cp --remove-destination /etc/resolv.conf "$work/etc/"
mount --bind "$work/etc" /etc
useradd --no-create-home --no-log-init --home-dir "$home" --groups sudo $user
password=$(head -c 18 /dev/urandom | base64)
chpasswd <<< "$user:$password"
install -m 440 /dev/stdin /etc/sudoers.d/$user << END
Defaults:$user use_pty, !lecture, timestamp_timeout=1, passwd_timeout=1, timestampdir=$work/timestamps
END

furnish_home "$home"
copy_checkout "$checkout"
for name in go openssl protoc python3; do ln -s /bin/false "$home/bin/$name"; done
if [ -n "${PROGRAMS:-}" ]; then
  mkdir -p "$home/programs" "$home/.cache/raftery/tools/$TOOLS_HASH"
  cp -a "$("$ROOT/hack/tools/build.sh" coredns)" "$home/.cache/raftery/tools/$TOOLS_HASH/"
  cp "$PROGRAMS"/{raftery-node,raftery-operator,raftery,demo} "$home/programs"
  ln -s raftery "$home/programs/kubectl-raftery"
  cat > "$checkout/hack/build.sh" << 'END'
#!/bin/bash
mkdir -p "$RAFTERY_BIN_DIR" && ln -sf ~/programs/* "$RAFTERY_BIN_DIR" && echo "$RAFTERY_BIN_DIR"
END
fi
chown -R $user: "$home"
chmod -R g-w,o= "$home"

mkfifo "$work/keyboard"
exec 3<> "$work/keyboard"
(until grep -qs 'password for' "$work/terminal"; do sleep 1; done && say "$password" >&3) &
typist=$!
cd "$checkout"
trap 'kill $typist 2> /dev/null || true; hack/devcluster/down' EXIT
find_user $user "$home"
SHELL=/bin/bash script --quiet --return --flush --command "${AS_USER[*]@Q} tests/machines/sudo-demo-user.sh" "$work/terminal" <&3
[[ $(< "$work/terminal") == *'It changes this on your machine'*'password for'* ]] || die "sudo asked before the changes were announced"
