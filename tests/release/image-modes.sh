#!/bin/bash
# Checks the modes and owners in every image of hack/image.sh under strict umasks. A small program stands in for the
# product's and for mongod.
set -euo pipefail
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
provide go
cd "$WORK"

# The rule of Copy and MkdirAll in BuildKit's library, github.com/tonistiigi/fsutil/copy.
touch file
printf '%s\n' 'FROM scratch AS rule' 'COPY file /old/a' 'COPY --chmod=0640 --chown=1:2 file /old/new/b' 'COPY file /old/new/c' > rule
DOCKERFILE=rule "$ROOT/hack/scratch-image.sh" rule . localhost/rule:dev amd64 rule.tar
diff - <(files_of rule.tar) << END || die "hack/scratch-image.sh doesn't create parent directories as BuildKit does"
drwxr-xr-x 0/0 old/
-rw-r--r-- 0/0 old/a
drw-r----- 1/2 old/new/
-rw-r----- 1/2 old/new/b
-rw-r--r-- 0/0 old/new/c
END

has() { files_of "$images/$1.tar" | grep -xF -- "$2" > /dev/null || die "with umask $mask, $1.tar lacks: $2"; }
stand_in() { printf '#!/bin/bash\n%s\n' "$2" > "hack/$1"; }

for mask in 027 077; do
  umask $mask
  mkdir "$WORK/$mask"
  cd "$WORK/$mask"
  cp -r "$ROOT"/{hack,Cargo.toml,Dockerfile,LICENSE} .
  for name in raftery{,-node,-operator} mongod; do cp "$(type -P true)" "$name"; done
  stand_in build.sh pwd
  stand_in operator-next.sh "cp raftery-operator \"\$1\""
  stand_in public-cas.sh "touch \"\$1\""
  images=$(RAFTERY_CACHE=$PWD/cache RAFTERY_MONGOD=$PWD/mongod hack/image.sh pause product variants mongodb{,-any-kernel} 2> "$WORK/image.log")
  for archive in "$images"/*.tar; do open_to_all "$archive"; done
  has pause '-rwxr-xr-x 0/0 pause'
  has raftery-operator '-rwxr-xr-x 0/0 raftery-operator'
  has raftery-node 'drwxr-xr-x 0/0 var/lib/'
  has raftery-node 'drwxr-xr-x 65532/65532 var/lib/raftery/'
  has mongodb 'drwxr-xr-x 999/999 data/db/'
  has mongodb 'drwxrwxrwt 0/0 tmp/'
done
say "with umask 027 and 077, every user can use every image"
