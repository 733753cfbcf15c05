#!/bin/sh
# Plays a day of an operator with the program of the packages: imports data of a Prometheus, moves it into a new cluster, adds and drains an
# ingester, restarts everything, loses a disk, and restores a deleted tenant. Senders write the whole time, and every acknowledged sample is
# checked at the end. Takes some minutes. Needs Python 3, and promtool of Debian's package prometheus.
#
#   scripts/operators-day.sh                        builds the packages first
#   scripts/operators-day.sh tidemark-….tar.gz      takes the program from this archive
#   scripts/operators-day.sh tidemark_….deb         or from this package (Debian 12; it is not installed)
set -eu

package=${1:-}
case $package in
-h | --help)
    sed -n '2,8s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
"" | /*) ;;
*) package=$(pwd)/$package ;;
esac
cd "$(dirname "$0")/.."
if [ -z "$package" ]; then
    scripts/package.sh
    package=$(ls build/packages/tidemark-*.tar.gz)
fi
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
trap 'exit 1' INT TERM
case $package in
*.deb) dpkg-deb -x "$package" "$dir" ;;
*) tar -xzf "$package" -C "$dir" ;;
esac
program=$(find "$dir" -path '*/bin/tidemark' | head -n 1)
"$program" --version
TIDEMARK=$program DAY_SAMPLES_PER_SECOND=${DAY_SAMPLES_PER_SECOND:-10000} DAY_PAUSE=${DAY_PAUSE:-10} PYTHONPATH=tests/support \
    python3 tests/cluster/test_operators_day.py
