# shellcheck shell=bash
# Sourced by tests in which root sets up an ordinary user.
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../hack/lib.sh"
((EUID == 0)) || die "only root can create the user of this test"

# furnish_home DIRECTORY: copies Rust to rust/ and micromamba to bin/, and the caller's choice of package mirrors.
furnish_home() {
  local file
  mkdir -p "$1"/{bin,rust}
  # Most of the toolchain is documentation, of which a release needs only the licences.
  tar --create --directory="$(rustc --print sysroot)" --exclude=./share/doc/rust/html . | tar --extract --directory="$1/rust"
  cp "$("$ROOT/hack/tools/micromamba.sh")" "$1/bin/"
  for file in .cargo/config.toml .condarc .config/go/env .config/pip/pip.conf; do
    if [ -f ~/$file ]; then install -D -m 600 ~/$file "$1/$file"; fi
  done
}

# find_user NAME HOME: sets the array AS_USER to the words that run a command as this user. Of the caller's
# environment, the command gets only the settings for proxies, mirrors and CAs.
find_user() {
  local name
  AS_USER=(setpriv --reuid="$1" --regid="$1" --init-groups env -i HOME="$2" USER="$1" PATH="$2/bin:$2/rust/bin:/usr/bin:/bin")
  for name in {http,https,no}_proxy {HTTP,HTTPS,NO}_PROXY GOPROXY GOSUMDB PIP_INDEX_URL "${CA_VARIABLES[@]}"; do
    if [ -n "${!name:-}" ]; then AS_USER+=("$name=${!name}"); fi
  done
}

# Each names a file.
CA_VARIABLES=(SSL_CERT_FILE {CURL,REQUESTS}_CA_BUNDLE GIT_SSL_CAINFO CARGO_HTTP_CAINFO PIP_CERT)
