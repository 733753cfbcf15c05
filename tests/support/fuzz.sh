#!/bin/sh
# Runs a program with libFuzzer for a few seconds, or for a minute in the long mode. FUZZ_SECONDS sets another time.
#
#   tests/support/fuzz.sh PROGRAM NEW_CORPUS CORPUS
set -eu
if [ "${TEST_LONG:-}" = 1 ]; then seconds=60; else seconds=3; fi
exec "$@" -seed="${TEST_SEED:-1}" -max_total_time="${FUZZ_SECONDS:-$seconds}"
