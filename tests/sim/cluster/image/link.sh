#!/bin/sh
# Usage: link.sh OUTPUT OS_ARCHIVE INPUT...
# Links the program's objects and archives into an image without global symbols, and writes one copy of it for each simulated machine.
# The image calls __wrap_NAME in place of NAME wherever OS_ARCHIVE or one of the first two inputs defines that.
set -eu
output=$1
os=$2
shift 2
copies=11 # SIM_MACHINES_MAX

nm --defined-only "$os" "$1" "$2" | sed -n 's/.* T __wrap_/--wrap=/p' >"$output.options"
ld.bfd -r --strip-debug --force-group-allocation -T "$(dirname "$0")/image.ld" "@$output.options" -o "$output.image" --start-group "$@" --end-group
if nm --undefined-only "$output.image" | grep -q ' grpc_'; then
    echo "link.sh: the program calls a function of libcommon/network/rpc that tests/sim/cluster/os does not replace" >&2
    exit 1
fi
if nm --undefined-only "$output.image" | grep ' rocksdb_'; then
    echo "link.sh: tests/sim/cluster/os/rocksdb.c does not replace these functions" >&2
    exit 1
fi
# _FORTIFY_SOURCE may turn a call into one of __NAME_chk, which would reach the real system.
if nm --undefined-only "$output.image" | sed -n 's/.* __\(.*\)_chk$/--wrap=\1/p' | grep -Fxf "$output.options"; then
    echo "link.sh: tests/sim/cluster/os does not replace the fortified forms of these functions" >&2
    exit 1
fi
# Unique symbols of C++ can only become local after they have become weak.
nm "$output.image" | sed -n 's/.* u /--weaken-symbol=/p' >"$output.options"
objcopy "@$output.options" "$output.image"
objcopy --wildcard --localize-symbol='*' "$output.image"
# A linker reads a text file as a script.
yes "INPUT(\"$PWD/$output.image\")" | head -n $copies >"$output"
