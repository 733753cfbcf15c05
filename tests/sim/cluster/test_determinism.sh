#!/bin/sh
# Usage: test_determinism.sh SIM_CLUSTER
# A few seeds pass, and each has the same hash when it is replayed alone. Different seeds have different hashes.
set -eu
seeds=6
status=0
batch=$("$1" --seeds $seeds) || status=$?
echo "$batch"
[ $status = 0 ]
hashes=$(echo "$batch" | grep -o 'passed, hash .*')
[ "$(echo "$hashes" | sort -u | wc -l)" = $seeds ]
replayed=$(for seed in $(seq $seeds); do "$1" --first "$seed" --verbose; done | grep -o 'passed, hash .*')
echo "$replayed"
[ "$replayed" = "$hashes" ]
