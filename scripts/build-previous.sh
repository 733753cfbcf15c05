#!/bin/sh
# Builds the previous release from the history of this repository, once, and prints the path of its program.
# With --packages, it prints a folder with its packages and its folder `helm`.
# Exits with 77 if the history lacks its commit, as in a shallow clone or a source archive.
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh

version=0.4.0
commit=1afe330909317f353d9dbc9c85d4705c10ec6696
folder=$PWD/build/tidemark-$version

build_tidemark() {
    cmake --build --preset release --target tidemark -- --quiet
    mv build/release/bin/tidemark "$folder"
}

build_packages() {
    scripts/package.sh
    mv helm build/packages
    mv build/packages "$folder"
}

# scripts/test.sh builds the program in the background, while another of its steps may need the packages.
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9

wanted=tidemark
[ "${1:-}" != --packages ] || wanted=packages
if [ ! -e "$folder/$wanted" ]; then
    if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
        echo "SKIPPED: the git history lacks commit $commit of Tidemark $version. Fetch it, or name the program in TIDEMARK_PREVIOUS." >&2
        exit 77
    fi
    rm -rf "$folder/source"
    mkdir -p "$folder/source"
    git archive "$commit" | tar -x -C "$folder/source"
    (
        cd "$folder/source"
        # With -O1, it builds sooner. The tests that run it have a light load, and open no web page.
        cmake --preset release -DTIDE_WEB=OFF -DCMAKE_C_FLAGS_RELEASE="-O1 -fPIE" -DCMAKE_CXX_FLAGS_RELEASE="-O1 -fPIE" >/dev/null
        "build_$wanted" >&2
    )
    rm -rf "$folder/source"
fi
echo "$folder/$wanted"
