#!/bin/sh
# Runs Tidemark on this machine. Installs packages, builds, and starts `tidemark demo`: a single process with a simulated shop.
# Also starts a real Prometheus that scrapes itself, a node exporter and Tidemark, and writes all samples to Tidemark. Then compares the
# results of both for some queries, and stops the exporter for a moment. A real Alertmanager gets its alert, and those of the shop.
#
#   scripts/quickstart.sh          keeps everything running until Ctrl-C
#   scripts/quickstart.sh --once   stops everything at the end; exits with 0 only if all results are equal and the alerts have arrived
#   scripts/quickstart.sh --help
#
# All files are in a temporary directory, which is removed at the end. The script stops only the processes that it started.
set -eu

once=false
case "${1:-}" in
"") ;;
--once) once=true ;;
-h | --help)
    sed -n '2,10s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
*)
    echo "quickstart: unknown option \"$1\"; see --help" >&2
    exit 2
    ;;
esac

cd "$(dirname "$0")/.."
. scripts/local.sh
build

# shellcheck disable=SC2046 # Four words.
set -- $(free_ports 4 15000)
tide=127.0.0.1:$1 prom=127.0.0.1:$2 node=127.0.0.1:$3 manager=127.0.0.1:$4
prometheus_config "$prom" "$node" "$tide" "$tide" >"$dir/prometheus.yml"
cat >"$dir/rules.yml" <<'YAML'
groups:
  - name: quickstart
    interval: 1s
    rules:
      - alert: ExporterDown
        expr: up{job="node"} == 0
        annotations: {summary: "{{ $labels.instance }} does not answer"}
YAML
echo '{route: {receiver: nobody}, receivers: [{name: nobody}]}' >"$dir/alertmanager.yml"

# await WHAT COMMAND...: repeats a command until it succeeds.
await() {
    what=$1 tries=0
    shift
    until "$@"; do
        tries=$((tries + 1))
        if [ "$tries" -gt 300 ] || ! kill -0 "$tide_pid" 2>/dev/null; then
            echo "quickstart: $what has not arrived" >&2
            show_logs tidemark alertmanager
            exit 1
        fi
        sleep 1
    done
}

# alert_shown NAME: whether the Alertmanager has this alert; prints it.
alert_shown() {
    amtool --alertmanager.url="http://$manager" alert query "alertname=$1" >"$dir/alerts" 2>&1 && grep "$1" "$dir/alerts"
}

echo "== Starting Tidemark ($tide) with an hour of a simulated shop, and an Alertmanager ($manager)"
start tidemark env TMPDIR="$dir" build/release/bin/tidemark demo --web.listen-address "$tide" --alertmanager "http://$manager" \
    --rule-file "$dir/rules.yml"
tide_pid=$started
start alertmanager prometheus-alertmanager --config.file="$dir/alertmanager.yml" --storage.path="$dir/alertmanager" \
    --web.listen-address="$manager" --cluster.listen-address=
await "the history of the shop" grep -qs "The shop is running" "$dir/tidemark.log"

echo "== Starting Prometheus ($prom) and a node exporter ($node)"
start node prometheus-node-exporter --web.listen-address="$node"
node_pid=$started
start prometheus prometheus --config.file="$dir/prometheus.yml" --storage.tsdb.path="$dir/prometheus" \
    --web.listen-address="$prom" --storage.remote.flush-deadline=1s

if ! python3 scripts/compare_answers.py --tidemark "http://$tide" --prometheus "http://$prom"; then
    show_logs tidemark node prometheus
    exit 1
fi

echo
echo "== Stopping the node exporter. The Alertmanager gets this alert:"
kill "$node_pid"
await "the alert of the exporter" alert_shown ExporterDown
echo
echo "== A service of the shop is failing. The Alertmanager gets these alerts, and more:"
await "the alert of the shop" alert_shown AvailabilityBudgetBurn
$once && exit 0
start node prometheus-node-exporter --web.listen-address="$node"

echo
echo "Tidemark:    http://$tide/            click on a service to find out why the shop fails"
echo "Prometheus:  http://$prom/"
echo "Alerts:      amtool --alertmanager.url=http://$manager alert    (the exporter runs again, so its alert ends)"
echo "Grafana:     add a Prometheus data source with the URL http://$tide"
echo "Ctrl-C stops everything and removes $dir."
while sleep 3600; do :; done
