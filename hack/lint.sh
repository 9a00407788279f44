#!/bin/bash
# Lints shell scripts, Python and workflows, apart from the files that hack/unlinted.txt lists. Checks the types of
# all Python that isn't a test. Lints the files of the console and of the manual's site, and checks the types of their
# JavaScript.
set -euo pipefail
# shellcheck source=hack/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"
linters=$(hack/tools/conda.sh linters)

scripts=() python=()
while read -r file; do
  [ -f "$file" ] || continue
  # Scripts without a suffix are recognised by their first line.
  case "$file|$(head -c 30 "$file" | head -n 1 | tr -d '\0')" in
    *'.sh|'* | *'|#!'*sh) scripts+=("$file") ;;
    *'.py|'* | *'|#!'*python*) python+=("$file") ;;
  esac
done < <(git ls-files --cached --others --exclude-standard | grep -vxFf hack/unlinted.txt)

status=0
"$linters/shellcheck" --external-sources "${scripts[@]}" || status=1
"$linters/ruff" check --no-cache --target-version py315 "${python[@]}" || status=1
mapfile -t typed < <(printf '%s\n' "${python[@]}" | grep -vE '^(tests|hack/chart)/')
"$linters/python3" -m mypy --strict --python-version 3.15 --cache-dir="$CHECKOUT_CACHE/mypy" "${typed[@]}" || status=1
"$linters/actionlint" -shellcheck "$linters/shellcheck" || status=1
web=$(hack/tools/conda.sh web-linters)
for project in console hack/docs; do
  (cd "$project" && "$web/biome" ci) || status=1
  "$web/node" "$web/../lib/node_modules/typescript/bin/tsc" --project "$project" || status=1
done
exit $status
