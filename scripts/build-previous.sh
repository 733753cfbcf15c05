#!/bin/sh
# Builds the previous release from the history of this repository, once, and prints the path of its program.
# Exits with 77 if the history lacks its commit, as in a shallow clone or a source archive.
set -eu
cd "$(dirname "$0")/.."

version=0.1.0
commit=8d756863ec6fcd76f6585be83dd779f7c8266d78
folder=$PWD/build/tidemark-$version

if [ ! -x "$folder/tidemark" ]; then
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "SKIPPED: the git history lacks commit $commit of Tidemark $version. Fetch it, or name the program in TIDEMARK_PREVIOUS." >&2
        exit 77
    fi
    mkdir -p "$folder/source"
    git archive "$commit" | tar -x -C "$folder/source"
    (
        cd "$folder/source"
        cmake --preset release -DTIDE_WEB=OFF >/dev/null
        cmake --build --preset release --target tidemark -- --quiet >&2
    )
    mv "$folder/source/build/release/bin/tidemark" "$folder/tidemark"
    rm -rf "$folder/source"
fi
echo "$folder/tidemark"
