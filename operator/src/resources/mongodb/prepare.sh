# shellcheck shell=sh
# prepare.sh DATA PORT NEXT: prepares the files of a managed MongoDB for another image. It runs in the image that last
# served them. The file NEXT contains the output of `mongod --version` in the other image.
#
# A new release series only opens files with the feature compatibility version of its predecessor. The version is
# raised here and no earlier, so that the previous upgrade can be rolled back until now. The script may be repeated.
set -eu
trap 'exit 143' TERM
data=$1 port=$2
# The operator knows this exit code.
refused=65

series() { grep -oE '^db version v[0-9]+\.[0-9]+' | grep -oE '[0-9]+\.[0-9]+'; }

[ -e "$data/WiredTiger" ] || exit 0
own=$(mongod --version | series)
next=$(series < "$3")
major=${own%.*} minor=${own#*.}
majors_ahead=$((${next%.*} - major))

if [ "$majors_ahead" -lt -1 ]; then
  echo "error: MongoDB $own cannot skip a major version back to $next"
  exit $refused
elif [ "$majors_ahead" -lt 0 ] || { [ "$majors_ahead" = 0 ] && [ "${next#*.}" -le "$minor" ]; }; then
  exit 0
fi
# The last minor release of these major versions is x.3. Earlier ones can only be upgraded to the next.
case $own in
  [5-8].[12]) furthest=$major.$((minor + 1)) ;;
  *) furthest=$((major + 1)).0 ;;
esac
if [ "$next" != "$furthest" ] && [ "${next%.*}" -ge "${furthest%.*}" ]; then
  echo "error: MongoDB $own cannot skip a release series to $next; upgrade to $furthest first"
  exit $refused
fi

log=$HOME/mongod.log
if ! mongod --dbpath "$data" --bind_ip 127.0.0.1 --port "$port" --nounixsocket --fork --logpath "$log"; then
  grep '"s":"[EF]"' "$log"
  exit 1
fi
trap 'mongod --dbpath "$data" --shutdown' EXIT
# MongoDB requires this field from 7.0 on, and rejects it before.
confirm=
if [ "$major" -ge 7 ]; then confirm=',"confirm":true'; fi
printf 'db.getSiblingDB("admin").runCommand({"setFeatureCompatibilityVersion":"%s"%s});' "$own" "$confirm" > "$HOME/prepare.js"
mongosh --quiet --host 127.0.0.1 --port "$port" admin "$HOME/prepare.js"
