# shellcheck shell=bash
# Sourced by the scripts that run the code blocks of guides. Each defines `execute LANGUAGE FILE`.
#
# Blocks run in the order of the page. Comments in a page direct the test:
#
#   <!-- test: prints REGEX -->          a line of the next block's output matches
#   <!-- test: skip, because REASON -->  the next block doesn't run
#   <!-- test: save as FILE -->          the next block is written to a file
#   <!-- test: run PAGE -->              continues with another guide, and returns
#   <!-- test: on SETTING -->            the following blocks run only in a script that provides this setting

# prepare_following SETTING EXAMPLE REPLACEMENT: creates the directory `work`. The text EXAMPLE is replaced in all blocks.
prepare_following() {
  setting=$1 example=$2 replacement=$3
  work=$(mktemp -d) place="the preparation" blocks=0
  touch "$work/output"
}

# block LANGUAGE CODE DIRECTIVE
block() {
  if [ "$1" = text ] || [[ $3 == "skip, because "* ]]; then return; fi
  if [[ $3 == "save as "* ]]; then
    printf %s "$2" > "${3#save as }"
    return
  fi
  [[ -z $3 || $3 == "prints "* ]] || die "unknown directive '$3'"
  printf '[%3ds] %s: %s\n' "$SECONDS" "$place" "$1"
  printf %s "${2//"$example"/"$replacement"}" > "$work/block.$1"
  # A new file, because a background command of an earlier block may still write to the old one.
  rm "$work/output"
  execute "$1" "$work/block.$1" > "$work/output" 2>&1 < /dev/null
  [ -z "$3" ] || grep -qE -- "${3#prints }" "$work/output" || die "no line of the output matches '${3#prints }'"
  blocks=$((blocks + 1))
}

# follow PAGE
follow() {
  local lines line number=0 directive='' language='' code='' needs=$setting
  mapfile -t lines < "$ROOT/docs/guides/$1"
  for line in "${lines[@]}"; do
    number=$((number + 1))
    if [ -n "$language" ] && [ "$line" = '```' ]; then
      block "$language" "$code" "$directive"
      directive='' language='' code=''
    elif [ -n "$language" ]; then
      code+=$line$'\n'
    elif [[ $line == *'```'* && $needs == "$setting" ]]; then
      place=docs/guides/$1:$number
      [[ $line =~ ^\`\`\`([a-z]+)$ ]] || die "a code block must not be indented, and must name its language"
      language=${BASH_REMATCH[1]}
    elif [[ $line =~ ^'<!-- test: run '(.+)' -->'$ ]]; then
      follow "${BASH_REMATCH[1]}"
    elif [[ $line =~ ^'<!-- test: on '(.+)' -->'$ ]]; then
      needs=${BASH_REMATCH[1]} directive=''
    elif [[ $line =~ ^'<!-- test: '(.+)' -->'$ ]]; then
      directive=${BASH_REMATCH[1]}
    fi
  done
}
