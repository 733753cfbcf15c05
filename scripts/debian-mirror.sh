#!/bin/sh
# Prints the URI of the archive of this machine's release in its apt sources. Reads both formats of apt's source lists. Exits with an error
# and prints nothing if there is none.
set -eu
release=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)

cat /etc/apt/sources.list.d/*.sources 2>/dev/null | awk -v release="$release" '
    $1 == "URIs:" { uri = $2 } $1 == "Suites:" && $2 == release { suite = 1 }
    /^[[:space:]]*$/ { if (suite && uri != "") { print uri; exit } uri = ""; suite = 0 }
    END { if (suite && uri != "") print uri }' | head -n 1 | grep . && exit
cat /etc/apt/sources.list /etc/apt/sources.list.d/*.list 2>/dev/null | awk -v release="$release" '
    $1 == "deb" { for (i = 2; i < NF; i++) if ($i ~ /:\/\// && $(i + 1) == release) { print $i; exit } }' | grep .
