#!/bin/sh
# Installs missing packages and builds the program, build/release/bin/tidemark.
#
#   scripts/build.sh [TARGET...]    also builds these targets of the release preset
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh
scripts/install-deps.sh
mkdir -p build/release
exec 9>build/release/lock
flock 9 # Tests run several scripts at the same time, and each of them calls this one.
[ -f build/release/build.ninja ] || cmake --preset release >/dev/null
cmake --build --preset release --target tidemark "$@"
