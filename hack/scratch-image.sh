#!/bin/bash
# scratch-image.sh STAGE FILES IMAGE ARCHITECTURE ARCHIVE [ARG=VALUE...]: writes a stage of the Dockerfile as a docker
# archive with the name IMAGE. The directory FILES stands in for the stage "build" and for the context. DOCKERFILE
# names another file than the product's.
#
# Without root, image builders need user namespaces, and subordinate IDs to give a directory to another user. The
# stages start from scratch and run nothing, so tar is enough. An instruction that is not known here is an error.
# Without --chmod, everybody can read what is copied, whatever the caller's umask.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# -ge 5 ] || die "usage: scratch-image.sh STAGE FILES IMAGE ARCHITECTURE ARCHIVE [ARG=VALUE...]"
stage=$1 files=$2 image=$3 architecture=$4 archive=$5 dockerfile=${DOCKERFILE:-$ROOT/Dockerfile}
declare -A given=() args=()
for pair in "${@:6}"; do given[${pair%%=*}]=${pair#*=}; done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/root" "$work/image"
umask 022

# Equal files give an equal image.
pack() { tar --format=gnu --sort=name --mtime=@0 --numeric-owner "$@"; }
join() { local IFS=,; printf %s "$*"; }
unknown() { die "$dockerfile, stage $stage: hack/scratch-image.sh doesn't support: $*"; }

copy() { # [--from=build] [--chmod=MODE] [--chown=UID:GID] SOURCE /TARGET
  local owner=0:0 mode=u=rwX,go=rX,a-s line="COPY $*"
  while [ $# -gt 2 ]; do
    case $1 in
      --from=build) ;;
      --chmod=[0-7]*) mode=${1#*=} ;;
      --chown=[0-9]*:[0-9]*) owner=${1#*=} ;;
      *) unknown "$line" ;;
    esac
    shift
  done
  local source=$files/$1 directory=${2%/*} path='' part
  [[ $2 == /*[^/] || ($2 == /* && -d $source) ]] || unknown "$line"
  if [ -d "$source" ]; then directory=$2; fi
  {
    # As in BuildKit, missing directories get the mode and the owner of the COPY, and existing ones keep theirs.
    for part in ${directory//\// }; do
      path+=$part/
      [ -d "$work/root/$path" ] || printf '%s\0' "$path"
    done
    if [ -d "$source" ]; then find "$source" -mindepth 1 -printf "$path%P\0"; else printf '%s\0' "${2#/}"; fi
  } | LC_ALL=C sort --zero-terminated > "$work/names"
  mkdir -p "$work/root$directory"
  cp -rT "$source" "$work/root$2"
  pack --append --file="$work/layer" --directory="$work/root" --owner="${owner%:*}" --group="${owner#*:}" --mode="$mode" \
    --no-recursion --null --files-from="$work/names"
}

# The instructions of the stage, one on each line.
instructions=$(sed -e '/^ *#/d' "$dockerfile" | sed -e ':a' -e '/\\$/{N;s/\\\n//;ba}' |
  awk -v start="FROM scratch AS $stage" '$1 == "FROM" { inside = $0 == start; next } inside && NF')
[ -n "$instructions" ] || die "$dockerfile has no stage \"FROM scratch AS $stage\""

config=() variables=() labels=() ports=() volumes=()
while read -r instruction rest; do
  for name in "${!args[@]}"; do rest=${rest//\$$name/${args[$name]}}; done
  [[ $rest != *[\$\\]* ]] || unknown "$instruction $rest"
  # xargs splits at spaces outside of quotes.
  mapfile -t words < <(xargs printf '%s\n' <<< "$rest")
  case "$instruction $rest" in
    ARG\ *=*) args[${rest%%=*}]=${given[${rest%%=*}]:-${rest#*=}} ;;
    CMD\ \[*) config+=("\"Cmd\":$rest") ;;
    COPY\ *) copy "${words[@]}" ;;
    ENTRYPOINT\ \[*) config+=("\"Entrypoint\":$rest") ;;
    ENV\ *=*) for word in "${words[@]}"; do variables+=("\"$word\""); done ;;
    EXPOSE\ *[0-9]) for word in "${words[@]}"; do ports+=("\"$word/tcp\":{}"); done ;;
    LABEL\ *=*) for word in "${words[@]}"; do labels+=("\"${word%%=*}\":\"${word#*=}\""); done ;;
    USER\ *) config+=("\"User\":\"$rest\"") ;;
    VOLUME\ /*) for word in "${words[@]}"; do volumes+=("\"$word\":{}"); done ;;
    WORKDIR\ /*) config+=("\"WorkingDir\":\"$rest\"") ;;
    *) unknown "$instruction $rest" ;;
  esac
done <<< "$instructions"
config+=("\"Env\":[$(join "${variables[@]}")]")
config+=("\"Labels\":{$(join "${labels[@]}")}" "\"ExposedPorts\":{$(join "${ports[@]}")}" "\"Volumes\":{$(join "${volumes[@]}")}")

layer=$(sha256sum < "$work/layer" | cut -c1-64)
mv "$work/layer" "$work/image/$layer.tar"
printf '{"created":"1970-01-01T00:00:00Z","architecture":"%s","os":"linux","config":{%s},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
  "$architecture" "$(join "${config[@]}")" "$layer" > "$work/config"
id=$(sha256sum < "$work/config" | cut -c1-64)
mv "$work/config" "$work/image/$id.json"
printf '[{"Config":"%s.json","RepoTags":["%s"],"Layers":["%s.tar"]}]\n' "$id" "$image" "$layer" > "$work/image/manifest.json"
pack --create --file="$archive" --force-local --directory="$work/image" --owner=0 --group=0 --mode=0644 manifest.json "$id.json" "$layer.tar"
