#!/bin/sh
# Formats all C, Python, shell, TypeScript and documents. scripts/linters.py installs the tools.
#
#   scripts/format.sh [--check]    with --check it changes nothing, and also runs the linters that all files get
#
# scripts/lint.py has the linters of the new files. Exits with 77 without the git history.
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh

files() { git ls-files --cached --others --exclude-standard "$@"; }
c_files() { files '*.c' '*.h' '*.cc'; }
older_python_files() { scripts/new_files.py --older '*.py'; }
new_python_files() { scripts/new_files.py '*.py'; }
shell_files() { files '*.sh' .ci/run 'packaging/post*' packaging/prerm; }
web_files() { files '*.ts' '*.tsx' '*.mjs' '*.js'; }

# each LIST COMMAND...: runs a command on the files that a function lists.
each() {
    list=$1
    shift
    names=$("$list") # In a pipe, a failure of the list would go unnoticed.
    echo "$names" | xargs -r -P "$(nproc)" -n 500 "$@"
    echo "$1: $(echo "$names" | wc -w) files"
}

# Only the history tells which formatter a Python file has. A shallow clone and a source archive lack it.
scripts/new_files.py '*.py' >/dev/null || exit 77
scripts/linters.py clang-format-14 black pyflakes ruff shellcheck shfmt prettier tsc
PATH=$PWD/build/linters:$PATH
# The check of black that a file has kept its meaning does not run on Python 3.15, so it gets --fast.
case ${1:-} in
"")
    each c_files clang-format-14 -i
    each older_python_files black --quiet --fast
    each new_python_files ruff format --quiet
    each shell_files shfmt -i 4 -w
    each web_files prettier --log-level warn --write
    scripts/wrap_markdown.py
    ;;
--check)
    # The fastest come first.
    scripts/wrap_markdown.py --check
    each shell_files shfmt -i 4 -d
    each new_python_files ruff format --quiet --diff
    each shell_files shellcheck -x
    tsc -p web
    echo "tsc: $(files 'web/src/*.ts' 'web/src/*.tsx' | wc -l) files"
    each older_python_files pyflakes
    each web_files prettier --log-level warn --check
    each c_files clang-format-14 --dry-run -Werror
    each older_python_files black --quiet --fast --check --diff
    ;;
*)
    echo "usage: scripts/format.sh [--check]" >&2
    exit 2
    ;;
esac
