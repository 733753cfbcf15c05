#!/bin/sh
# Runs a Tidemark cluster on this machine. Installs packages, builds, and starts three ingesters, two distributors and two queriers.
# Also starts a real Prometheus that scrapes itself, a node exporter and Tidemark, and writes all samples to the cluster. Then kills an
# ingester with kill -9 and shows that writes and queries continue and that no acknowledged sample is missing.
#
#   scripts/cluster.sh          keeps everything running until Ctrl-C
#   scripts/cluster.sh --once   stops everything at the end; exits with 0 only if no sample is missing
#   scripts/cluster.sh --help
#
# All files are in a temporary directory, which is removed at the end. The script stops only the processes that it started.
set -eu

once=false
case "${1:-}" in
"") ;;
--once) once=true ;;
-h | --help)
    sed -n '2,11s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
*)
    echo "cluster: unknown option \"$1\"; see --help" >&2
    exit 2
    ;;
esac

cd "$(dirname "$0")/.."
. scripts/local.sh
build

# shellcheck disable=SC2046 # Twelve words.
set -- $(free_ports 12 15500)
prom=127.0.0.1:$1 node=127.0.0.1:$2
d1=127.0.0.1:$3 d2=127.0.0.1:$4 q1=127.0.0.1:$5 q2=127.0.0.1:$6
seeds=127.0.0.1:$7,127.0.0.1:$8,127.0.0.1:$9
shift 6
rpc="$1 $2 $3" http="$4 $5 $6"

tidemark() { build/release/bin/tidemark "$@"; }
member() { # member NAME ROLE HTTP [FLAGS...]
    name=$1 role=$2 http_listen=$3
    shift 3
    start "$name" build/release/bin/tidemark run --target "$role" --seeds "$seeds" --data-dir "$dir/$name" \
        --web.listen-address "$http_listen" "$@"
}
ingester() { # ingester NUMBER: starts an ingester and sets `started` to its process id.
    rpc_port=$(echo "$rpc" | cut -d' ' -f"$1")
    http_port=$(echo "$http" | cut -d' ' -f"$1")
    member "ingester-$1" ingester "127.0.0.1:$http_port" --rpc-listen "127.0.0.1:$rpc_port"
}

echo "== Starting three ingesters, two distributors ($d1, $d2), two queriers ($q1, $q2)"
for n in 1 2 3; do
    ingester "$n"
    [ "$n" -ne 2 ] || victim=$started
done
member distributor-1 distributor "$d1"
member distributor-2 distributor "$d2"
member querier-1 querier "$q1"
member querier-2 querier "$q2"

echo "== Starting Prometheus ($prom), which writes to both distributors, and a node exporter ($node)"
start node prometheus-node-exporter --web.listen-address="$node"
prometheus_config "$prom" "$node" "$q1" "$d1" "$d2" >"$dir/prometheus.yml"
start prometheus prometheus --config.file="$dir/prometheus.yml" --storage.tsdb.path="$dir/prometheus" \
    --web.listen-address="$prom" --storage.remote.flush-deadline=1s
logs="ingester-1 ingester-2 ingester-3 distributor-1 distributor-2 querier-1 querier-2 prometheus"

fail() {
    # shellcheck disable=SC2086 # A list of words.
    show_logs $logs
    exit 1
}

check() { # check SCRIPT ARGUMENTS...
    python3 "$@" || fail
}
check scripts/compare_answers.py --tidemark "http://$q1" --prometheus "http://$prom"
from=$(date +%s)

echo
echo "== The cluster"
tidemark cluster status --address "$seeds" | sed -n 1,6p || true

echo
echo "== Killing the ingester at 127.0.0.1:$(echo "$rpc" | cut -d" " -f2) (process $victim) with kill -9"
kill -9 "$victim"
check scripts/check_samples.py --prometheus "http://$prom" --from "$from" --seconds 10 "http://$q1" "http://$q2"
echo
echo "== The cluster without this ingester: every shard has a leader, queries work, and no sample is missing"
tidemark cluster status --address "$seeds" | sed -n 1,6p || true

echo "== Starting the ingester again"
ingester 2
tidemark cluster status --address "$seeds" --wait --timeout 180s >"$dir/status" || fail
sed -n 1,6p "$dir/status"
check scripts/check_samples.py --prometheus "http://$prom" --from "$from" --seconds 5 "http://$q1" "http://$q2"
echo "== All replicas of each shard are equal, bit for bit"
tidemark cluster digest --address "$seeds" --timeout 120s >"$dir/digest" || {
    cat "$dir/digest" >&2
    exit 1
}
head -n 2 "$dir/digest" && echo "… $(wc -l <"$dir/digest") shards"
$once && exit 0

echo
echo "Cluster:     http://$q1/#cluster   nodes, shards, moves; or: tidemark cluster status --address $seeds"
echo "Queries:     http://$q1/ and http://$q2/"
echo "Writes:      http://$d1/api/v1/write and http://$d2/api/v1/write"
echo "Prometheus:  http://$prom/"
echo "Grafana:     add a Prometheus data source with the URL http://$q1"
echo "Ctrl-C stops everything and removes $dir."
while sleep 3600; do :; done
