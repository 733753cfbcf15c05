#!/bin/sh
# Downloads a program from the Debian archive for comparison tests, and prints its path. Does not install anything: apt runs with a
# separate configuration and uses the mirror in this machine's apt sources.
#
#   scripts/get-debian.sh PACKAGE PROGRAM VERSION SUITES CACHE
#
# PROGRAM is the path within the package, VERSION the oldest accepted version, SUITES the suites to try, and CACHE the directory for the
# program. Exits with 3 and prints the reason to stderr if the program is not available.
set -eu
cd "$(dirname "$0")/.."

package=$1 program=$2 version_min=$3 suites=$4 cache=$5

unavailable() {
    echo "get-debian: $package: $1" >&2
    exit 3
}

mkdir -p "$cache"
cache=$(cd "$cache" && pwd)
exec 9>"$cache/lock"
flock 9 # Tests that run at the same time need the same program.
binary=$cache/root/$program
if [ -x "$binary" ] && "$binary" --version >/dev/null 2>&1; then
    echo "$binary"
    exit 0
fi

command -v apt-get >/dev/null || unavailable "this machine has no apt"

apt=$cache/apt
mkdir -p "$apt"
scripts=$PWD/scripts
private_apt() { "$scripts/private-apt.sh" "$apt" "$suite" "$@"; }

for suite in $suites; do
    private_apt apt-get update >"$apt/log" 2>&1 || continue
    version=$(private_apt apt-cache policy "$package" 2>/dev/null | awk '$1 == "Candidate:" { print $2 }')
    dpkg --compare-versions "${version:-0}" ge "$version_min" || continue
    (cd "$apt" && rm -f ./*.deb && private_apt apt-get download "$package=$version") >>"$apt/log" 2>&1 || continue
    rm -rf "$cache/root"
    mkdir "$cache/root"
    dpkg-deb -x "$apt/$package"_*.deb "$cache/root"
    rm -rf "$apt"
    "$binary" --version >/dev/null 2>&1 || unavailable "version $version does not run on this machine"
    echo "get-debian: $package $version of $suite" >&2
    echo "$binary"
    exit 0
done
unavailable "no suite of $suites has version $version_min or newer that can be fetched: $(tail -n 1 "$apt/log" 2>/dev/null)"
