#!/bin/bash
# scratch-image.sh STAGE FILES IMAGE ARCHITECTURE ARCHIVE [ARG=VALUE...]: writes a stage of the Dockerfile as a docker
# archive with the name IMAGE. The directory FILES stands in for the stage "build".
#
# Without root, image builders need user namespaces, and subordinate IDs to give a directory to another user. The
# stages start from scratch and run nothing, so tar is enough. An instruction that is not known here is an error.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
[ $# -ge 5 ] || die "usage: scratch-image.sh STAGE FILES IMAGE ARCHITECTURE ARCHIVE [ARG=VALUE...]"
stage=$1 files=$2 image=$3 architecture=$4 archive=$5
declare -A given=() args=()
for pair in "${@:6}"; do given[${pair%%=*}]=${pair#*=}; done
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir "$work/root" "$work/image"
umask 022

# Equal files give an equal image.
pack() { tar --format=gnu --sort=name --mtime=@0 --numeric-owner "$@"; }
join() { local IFS=,; printf %s "$*"; }
unknown() { die "Dockerfile, stage $stage: hack/scratch-image.sh doesn't support: $*"; }

copy() { # --from=build [--chmod=MODE] [--chown=UID:GID] /SOURCE /TARGET
  local owner=0:0 mode=u=rwX,go=rX line="COPY $*" parent
  [ "$1" = --from=build ] || unknown "$line"
  shift
  while [ $# -gt 2 ]; do
    case $1 in
      --chmod=*) mode=${1#*=} ;;
      --chown=[0-9]*:[0-9]*) owner=${1#*=} ;;
      *) unknown "$line" ;;
    esac
    shift
  done
  [[ $2 == /*[^/] ]] || unknown "$line"
  parent=$(dirname "$2")
  mkdir -p "$work/root$parent"
  cp -rT "$files$1" "$work/root$2"
  # Parent directories belong to root, the outermost first.
  local path='' part
  for part in ${parent//\// }; do
    path+=$part/
    pack --append --file="$work/layer" --directory="$work/root" --owner=0 --group=0 --mode=0755 --no-recursion "$path"
  done
  pack --append --file="$work/layer" --directory="$work/root" --owner="${owner%:*}" --group="${owner#*:}" --mode="$mode" "${2#/}"
}

# The instructions of the stage, one on each line.
instructions=$(sed -e '/^ *#/d' "$ROOT/Dockerfile" | sed -e ':a' -e '/\\$/{N;s/\\\n//;ba}' |
  awk -v start="FROM scratch AS $stage" '$1 == "FROM" { inside = $0 == start; next } inside && NF')
[ -n "$instructions" ] || die "the Dockerfile has no stage \"FROM scratch AS $stage\""

config=() labels=() ports=() volumes=()
while read -r instruction rest; do
  for name in "${!args[@]}"; do rest=${rest//\$$name/${args[$name]}}; done
  [[ $rest != *[\$\\]* ]] || unknown "$instruction $rest"
  # xargs splits at spaces outside of quotes.
  mapfile -t words < <(xargs printf '%s\n' <<< "$rest")
  case "$instruction $rest" in
    ARG\ *=*) args[${rest%%=*}]=${given[${rest%%=*}]:-${rest#*=}} ;;
    COPY\ *) copy "${words[@]}" ;;
    ENTRYPOINT\ \[*) config+=("\"Entrypoint\":$rest") ;;
    EXPOSE\ *[0-9]) for word in "${words[@]}"; do ports+=("\"$word/tcp\":{}"); done ;;
    LABEL\ *=*) for word in "${words[@]}"; do labels+=("\"${word%%=*}\":\"${word#*=}\""); done ;;
    USER\ *) config+=("\"User\":\"$rest\"") ;;
    VOLUME\ /*) for word in "${words[@]}"; do volumes+=("\"$word\":{}"); done ;;
    WORKDIR\ /*) config+=("\"WorkingDir\":\"$rest\"") ;;
    *) unknown "$instruction $rest" ;;
  esac
done <<< "$instructions"
config+=("\"Labels\":{$(join "${labels[@]}")}" "\"ExposedPorts\":{$(join "${ports[@]}")}" "\"Volumes\":{$(join "${volumes[@]}")}")

layer=$(sha256sum < "$work/layer" | cut -c1-64)
mv "$work/layer" "$work/image/$layer.tar"
printf '{"created":"1970-01-01T00:00:00Z","architecture":"%s","os":"linux","config":{%s},"rootfs":{"type":"layers","diff_ids":["sha256:%s"]}}' \
  "$architecture" "$(join "${config[@]}")" "$layer" > "$work/config"
id=$(sha256sum < "$work/config" | cut -c1-64)
mv "$work/config" "$work/image/$id.json"
printf '[{"Config":"%s.json","RepoTags":["%s"],"Layers":["%s.tar"]}]\n' "$id" "$image" "$layer" > "$work/image/manifest.json"
pack --create --file="$archive" --force-local --directory="$work/image" --owner=0 --group=0 --mode=0644 manifest.json "$id.json" "$layer.tar"
