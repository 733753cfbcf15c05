#!/bin/sh
# Usage: test_determinism.sh SIM_CLUSTER
# A few seeds pass, and each has the same hash when it is replayed alone. Different seeds have different hashes.
# Recording the code probes changes no hash, and so few seeds reach some of them, but not all.
set -eu
seeds=6
status=0
probes=$(mktemp)
trap 'rm -f "$probes"' EXIT
batch=$("$1" --seeds $seeds --probes "$probes") || status=$?
echo "$batch"
[ $status = 0 ]
hashes=$(echo "$batch" | grep -o 'passed, hash .*')
[ "$(echo "$hashes" | sort -u | wc -l)" = $seeds ]
replayed=$(for seed in $(seq $seeds); do "$1" --first "$seed" --verbose; done | grep -o 'passed, hash .*')
echo "$replayed"
[ "$replayed" = "$hashes" ]
report=$("$1" --report-probes "$probes") || status=$?
[ $status = 1 ]
echo "$report" | grep -q '^ *[1-9]  raft: a follower quiesces$'
echo "$report" | grep -q '^ *0  memory: the first allocation spills$'
