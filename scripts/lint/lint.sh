# Checks of Python (flake8, mypy), JavaScript and TypeScript (eslint, tsc) for scripts/check-static.
# shellcheck shell=bash

LINT="$ROOT/scripts/lint"

# lint_files SHEBANG PATTERN...: sources by name or by first line, one a line, without the exempt ones and
# what is made from others.
lint_files() {
    local shebang=$1
    shift
    {
        git ls-files --cached --others --exclude-standard "$@"
        # shellcheck disable=SC2016 # awk expands this
        git ls-files --cached --others --exclude-standard -z |
            xargs -0 awk -v first="^#!.*$shebang" 'FNR == 1 && $0 ~ first { print FILENAME } { nextfile }' \
                2>/dev/null || true
    } | sort -u | { grep -vxF -f "$LINT/exempt" || true; } | { grep -v '^console/dist/' || true; } |
        while read -r file; do [ ! -f "$file" ] || echo "$file"; done | selected
}

# Tests need no annotations.
is_test() {
    [[ "/$1" == */tests/* || "/$1" == */test/* ]]
}

# The folder that imports of a Python file start from: the first one that is no package.
import_root() {
    local folder
    folder=$(dirname "$1")
    # The tests of every subject import the harness from here.
    [[ $folder != tests/integration/* ]] || folder=tests/integration
    while [ -e "$folder/__init__.py" ]; do
        folder=$(dirname "$folder")
    done
    printf '%s\n' "$folder"
}

# What is imported from elsewhere, such as exempt files, is read but not judged.
run_mypy() {
    mypy --no-error-summary --follow-imports=silent --ignore-missing-imports --scripts-are-modules \
        --cache-dir "$ROOT/build/mypy" "$@"
}

# Prints something when both find what is planted for them.
self_test_python() {
    printf 'def f() -> str:\n    return len(missing)\n' >"$1/planted.py"
    (flake8 --config "$LINT/flake8.ini" "$1/planted.py" || true) | grep F821 >/dev/null &&
        run_mypy --disallow-untyped-defs "$1/planted.py" | grep return-value
}

check_types_of_python() {
    local file status=0 folder sources tests
    local -A roots
    for file in "$@"; do
        roots[$file]=$(import_root "$file")
    done
    for folder in $(printf '%s\n' "${roots[@]}" | sort -u); do
        sources=() tests=()
        for file in "$@"; do
            [ "${roots[$file]}" = "$folder" ] || continue
            if is_test "$file"; then tests+=("$file"); else sources+=("$file"); fi
        done
        [ ${#sources[@]} -eq 0 ] || run_mypy --disallow-untyped-defs "${sources[@]}" || status=1
        [ ${#tests[@]} -eq 0 ] || run_mypy "${tests[@]}" || status=1
    done
    return $status
}

check_python() {
    local files status=0
    files=$(lint_files python '*.py')
    if [ -n "$files" ]; then
        # Word splitting is meant: one argument for each file.
        # shellcheck disable=SC2086
        flake8 --config "$LINT/flake8.ini" $files || status=1
        # shellcheck disable=SC2086
        check_types_of_python $files || status=1
    fi
    say "flake8, mypy: $(grep -c . <<<"$files" || true) files that are not exempt"
    return $status
}

# npm installs what the lock file names, once.
install_lint() {
    cmp -s "$LINT/package-lock.json" "$LINT/node_modules/.installed" && return 0
    (cd "$LINT" && npm ci --silent --no-audit --no-fund) || fail "npm could not install eslint and typescript"
    cp "$LINT/package-lock.json" "$LINT/node_modules/.installed"
}

# node_tool NAME ARGUMENT...: these tools allocate heavily, so a large young generation saves garbage collections.
node_tool() {
    node --min-semi-space-size=64 --max-semi-space-size=64 "$LINT/node_modules/.bin/$1" "${@:2}"
}

# tsc also judges what a file imports; only what it says of the files themselves counts, and not that a
# package is missing: a test installs what it needs when it runs.
run_tsc() {
    local file findings
    findings=$(node_tool tsc --noEmit --allowJs --checkJs --strict --skipLibCheck \
        --target es2022 --module nodenext --pretty false --types node --typeRoots "$LINT/node_modules/@types" "$@") &&
        return 0
    # Without a file: it could not do its work.
    { grep '^error' <<<"$findings" || true
      for file in "${FILES[@]}"; do
          grep -F "$file(" <<<"$findings" | grep -v 'error TS2307: Cannot find module .[@a-z]' || true
      done; } | { ! grep .; }
}

# install_types FOLDER: installs the folder's packages, whose types tsc reads, unless they are newer than the lock file.
install_types() {
    [ "$ROOT/$1/node_modules/.package-lock.json" -nt "$ROOT/$1/package-lock.json" ] ||
        (cd "$ROOT/$1" && npm ci --ignore-scripts --silent --no-audit --no-fund) || fail "npm could not install the packages of $1"
}

# The console has its own tsconfig.json.
check_console() {
    local files status=0
    mapfile -t files < <(lint_files deno 'console/*.ts' 'console/*.tsx')
    if [ ${#files[@]} -gt 0 ]; then
        install_lint
        install_types console
        node_tool eslint --config "$LINT/eslint.config.mjs" "${files[@]}" || status=1
        node_tool tsc --project "$ROOT/console" --pretty false || status=1
    fi
    say "eslint, tsc: ${#files[@]} files of the console"
    return $status
}

check_javascript() {
    local file status=0 sources=() tests=()
    mapfile -t FILES < <(lint_files node '*.js' '*.mjs' '*.cjs')
    for file in "${FILES[@]}"; do
        if is_test "$file"; then tests+=("$file"); else sources+=("$file"); fi
    done
    if [ ${#FILES[@]} -gt 0 ]; then
        install_lint
        install_types client/nodejs
        node_tool eslint --config "$LINT/eslint.config.mjs" "${FILES[@]}" || status=1
        [ ${#sources[@]} -eq 0 ] || run_tsc "${sources[@]}" || status=1
        [ ${#tests[@]} -eq 0 ] || run_tsc --noImplicitAny false "${tests[@]}" || status=1
    fi
    say "eslint, tsc: ${#FILES[@]} files that are not exempt"
    check_console || status=1
    return $status
}

self_test_javascript() {
    install_lint
    printf 'var count = "1";\nmodule.exports = count * missing;\n' >"$1/planted.js"
    (
        cd "$1" && FILES=(planted.js)
        (node_tool eslint --config "$LINT/eslint.config.mjs" planted.js || true) |
            grep no-var >/dev/null &&
            run_tsc planted.js | grep TS2304
    )
}

# The list of exempt files names what is there, and gets no longer than it was where the branch began.
check_exempt() {
    local base
    base=$(scripts/lib/changed-files --base)
    (git show "$base:scripts/lint/exempt" 2>/dev/null || true) | judge_exempt "$LINT/exempt"
}

# judge_exempt LIST <FORMER_LIST
judge_exempt() {
    local file before now status=0
    before=$(grep -vc '^#' || true)
    now=$(grep -vc '^#' "$1" || true)
    while read -r file; do
        [ -f "$file" ] || {
            say "scripts/lint/exempt: $file is not there: take it off, or write its new name"
            status=1
        }
    done < <(grep -v '^#' "$1")
    if [ "$before" -gt 0 ] && [ "$now" -gt "$before" ]; then
        say "scripts/lint/exempt: $now files, and $before before: new files are not exempt"
        status=1
    fi
    return $status
}

self_test_exempt() {
    printf 'scripts/test\nscripts/gone\n' >"$1/exempt"
    printf 'scripts/test\n' | judge_exempt "$1/exempt" | grep -c scripts/lint | grep -x 2
}
