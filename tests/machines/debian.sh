# shellcheck shell=bash
# Sourced by tests that run on a minimal Debian with only the requirements of the README, as a user without sudo and
# with umask 027. The user has a shallow clone of HEAD. The system is of the host's release, and uses its network.
#
#   KEEP=DIRECTORY  keeps the system there. A later run goes on in it with the present HEAD, and so with a warm cache
# shellcheck source=tests/machines/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

user=tester home=/home/tester

install_on_host() { # package...
  command -v apt-get > /dev/null || die "this test takes Debian from the sources of apt, and this machine has no apt"
  if dpkg --verify "$@" > /dev/null 2>&1; then return; fi
  apt-get update -qq || true
  DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends --no-remove "$@"
}

install_system() {
  local sources name file files=(/etc/{hosts,pip.conf,ssl/certs/ca-certificates.crt})
  install_on_host mmdebstrap
  mapfile -t sources < <(find /etc/apt/sources.list* \( -name '*.list' -o -name '*.sources' \) -size +0)
  apt-config dump Acquire::http Acquire::https Acquire::Retries > "$work/apt.conf"
  unshare --mount mmdebstrap --variant=minbase --include=gcc,libc6-dev,make,git,curl,ca-certificates \
    --aptopt="$work/apt.conf" "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$system" "${sources[@]}"
  for name in "${CA_VARIABLES[@]}"; do files+=("${!name:-}"); done
  for file in "${files[@]}"; do
    if [ -f "$file" ]; then install -D -m 644 "$file" "$system$file"; fi
  done
  # An ID that the host is unlikely to use.
  in_system useradd --uid 59876 --user-group --no-log-init --create-home $user
  furnish_home "$system$home"
  in_system chown -R $user: $home
  touch "$work/installed"
}

# in_system COMMAND...: its mounts and processes end with it. After a chroot, Linux would refuse user namespaces.
in_system() {
  # shellcheck disable=SC2016 # The inner shell expands the variables. It stays, to collect orphans.
  setpriv --pdeathsig KILL unshare --mount --pid --fork --kill-child bash -ec '
    trap "exit 1" INT TERM
    mount --rbind "$0" "$0"
    cd "$0"
    mount -t proc proc proc
    for directory in dev sys; do mount --rbind /$directory $directory; done
    pivot_root . mnt
    cd /
    umount --lazy /mnt
    "$@"
    exit' "$system" "$@"
}

# as_user SCRIPT: runs it in the clone.
as_user() { in_system "${AS_USER[@]}" bash -eo pipefail -c "umask 027; mkdir -p ~/raftery; cd ~/raftery; $1"; }

# Files that stay the same keep their times, so that Cargo doesn't build them again.
update_clone() {
  rm -rf "$system/srv/raftery"
  git clone --quiet --bare --depth=1 "file://$ROOT" "$system/srv/raftery"
  in_system chown -R $user: /srv/raftery
  as_user '[ -d .git ] || git clone --quiet --depth=1 file:///srv/raftery .
    git fetch --quiet --depth=1 origin HEAD
    git checkout --quiet --force --detach FETCH_HEAD
    git clean --quiet --force -dx
    git --no-pager log --format="testing %h: %s"'
}

umask 022
if [ -n "${KEEP:-}" ]; then
  work=$(realpath --canonicalize-missing "$KEEP")
  mkdir -p "$work"
else
  work=$(mktemp -d /var/tmp/raftery-debian.XXXXXX)
  trap 'rm -rf --one-file-system "$work"' EXIT
fi
system=$work/system
find_user $user $home
if [ ! -e "$work/installed" ]; then
  [ ! -e "$system" ] || die "$system is no complete system; delete it, or name another directory with KEEP"
  install_system
fi
update_clone
