# shellcheck shell=bash
# Sourced by the scripts that run the code blocks of guides. Each defines `execute LANGUAGE FILE`.
#
# Blocks run in the order of the page. Comments in a page direct the test:
#
#   <!-- test: prints REGEX -->            a line of the next block's output matches
#   <!-- test: output -->                  the next block, of `text`, shows the output of the block before it
#   <!-- test: output, ignoring REGEX -->  the same, but the matches of REGEX may differ, too; see compare_output
#   <!-- test: skip, because REASON -->    the next block doesn't run
#   <!-- copied from FILE -->              the next block doesn't run, because links.py finds all its lines in FILE
#   <!-- test: save as FILE -->            the next block is written to a file
#   <!-- test: run PAGE -->                continues with another guide, and returns
#   <!-- test: on SETTING -->              the following blocks run only in a script that provides this setting

# prepare_following SETTING EXAMPLE REPLACEMENT: creates the directory `work`. The text EXAMPLE is replaced in all blocks.
prepare_following() {
  setting=$1 example=$2 replacement=$3
  work=$(mktemp -d) place="the preparation" blocks=0
  touch "$work/output"
}

# generalise REGEX: copies its input without what differs between two runs, which includes the matches of REGEX.
generalise() {
  sed -E -e "${1:+s#$1#IGNORED#g}" -e '
    s/[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9:.]+Z/TIME/g
    s/\b[0-9]+(\.[0-9]+)? ?(B|kB|[KMG]iB?)\b/SIZE/g
    s/\b[0-9]+(\.[0-9]+)? ?m?s\b/DURATION/g
    s/\b[0-9a-f]{11,}\b/ID/g
    s/[[:space:]]+/ /g; s/^ //; s/ $//; /^$/d'
}

# compare_output SHOWN REGEX: fails unless the last block has printed all lines of SHOWN, in this order. IDs, times,
# durations, sizes and the widths of columns may differ. The block may have printed other lines too, because a busy
# machine causes warnings, retries and reports of progress.
compare_output() {
  local shown printed found=0
  # Process substitution would change `$!`, with which the guides stop their servers.
  mapfile -t shown <<< "$(generalise "$2" <<< "$1")"
  [ -n "${shown[0]}" ] || die "the page shows no output"
  while IFS= read -r printed; do
    if ((found < ${#shown[@]})) && [ "$printed" = "${shown[found]}" ]; then found=$((found + 1)); fi
  done <<< "$(generalise "$2" < "$work/output")"
  ((found == ${#shown[@]})) || die "the output lacks this line of the page, or has it earlier: ${shown[found]}"
}

# block LANGUAGE CODE DIRECTIVE
block() {
  if [[ $1 == text && $3 =~ ^output(, ignoring (.+))?$ ]]; then
    compare_output "$2" "${BASH_REMATCH[2]}"
    return
  fi
  [[ $1 != text || -z $3 ]] || die "unknown directive '$3' for a block of text"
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
    elif [[ $line == '<!-- copied from '* ]]; then
      directive='skip, because it is a copy'
    elif [[ $line =~ ^'<!-- test: '(.+)' -->'$ ]]; then
      directive=${BASH_REMATCH[1]}
    fi
  done
}
