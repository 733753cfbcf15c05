#!/bin/sh
# Runs a command of apt with its own configuration, lists and downloads, as if no package were installed. Changes nothing outside FOLDER.
#
#   scripts/private-apt.sh FOLDER SUITE COMMAND [ARGUMENT...]
#
# FOLDER is an absolute path; downloads go to FOLDER/archives. SUITE is read from the Debian mirror in this machine's apt sources. If it
# is empty, these sources are used as they are, with their security updates.
set -eu

apt=$1 suite=$2 command=$3
shift 3
mkdir -p "$apt/lists/partial" "$apt/archives/partial" "$apt/preferences.d" "$apt/sources.d"
: >"$apt/status"
: >"$apt/preferences"
if [ -n "$suite" ]; then
    keyring=/usr/share/keyrings/debian-archive-keyring.gpg
    [ -r "$keyring" ] || {
        echo "the keyring of the Debian archive is not installed" >&2
        exit 1
    }
    mirror=$("$(dirname "$0")/debian-mirror.sh") || {
        echo "the apt sources have no mirror of Debian" >&2
        exit 1
    }
    echo "deb [signed-by=$keyring] $mirror $suite main" >"$apt/sources.list"
    set -- -o "Dir::Etc::sourcelist=$apt/sources.list" -o "Dir::Etc::sourceparts=$apt/sources.d" "$@"
fi
exec "$command" -qq -o "Dir::Etc::preferences=$apt/preferences" -o "Dir::Etc::preferencesparts=$apt/preferences.d" \
    -o "Dir::State=$apt" -o "Dir::State::lists=$apt/lists" -o "Dir::State::status=$apt/status" \
    -o "Dir::Cache=$apt" -o "Dir::Cache::archives=$apt/archives" -o Acquire::Languages=none \
    -o Acquire::IndexTargets::deb::Contents-deb::DefaultEnabled=false -o APT::Sandbox::User= "$@"
