#!/bin/sh
# Formats all C, Python, shell, TypeScript and documents. `scripts/install-deps.sh format` installs the tools.
#
#   scripts/format.sh [--check]    with --check it changes nothing, and also runs the linters
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh

files() { git ls-files --cached --others --exclude-standard "$@"; }
c_files() { files '*.c' '*.h' '*.cc'; }
python_files() { files '*.py'; }
shell_files() { files '*.sh' .ci/run 'packaging/post*' packaging/prerm; }
web_files() { files '*.ts' '*.tsx' '*.mjs' '*.js'; }

# each LIST COMMAND...: runs a command on the files that a function lists.
each() {
    list=$1
    shift
    "$list" | xargs -P "$(nproc)" -n 500 "$@"
    echo "${1##*/}: $("$list" | wc -l) files"
}

# has_version PROGRAM PATTERN: other versions than those of Debian 12 format differently.
has_version() {
    version=$("$1" --version) || exit
    echo "$version" | grep -Eq "$2" && return
    echo "$1: SKIPPED, because its version is not that of Debian 12"
    return 1
}

web/build.sh "$PWD/build/web" # It installs Prettier and TypeScript.
case ${1:-} in
"")
    if has_version clang-format 'version 14\.'; then each c_files clang-format -i; fi
    if has_version black 'black, 23\.'; then each python_files black --quiet; fi
    each shell_files shfmt -i 4 -w
    each web_files web/node_modules/.bin/prettier --log-level warn --write
    scripts/wrap_markdown.py
    ;;
--check)
    if has_version clang-format 'version 14\.'; then each c_files clang-format --dry-run -Werror; fi
    if has_version black 'black, 23\.'; then each python_files black --quiet --check --diff; fi
    each python_files pyflakes3
    each shell_files shfmt -i 4 -d
    each shell_files shellcheck -x
    each web_files web/node_modules/.bin/prettier --log-level warn --check
    web/node_modules/.bin/tsc -p web
    scripts/wrap_markdown.py --check
    ;;
*)
    echo "usage: scripts/format.sh [--check]" >&2
    exit 2
    ;;
esac
