# shellcheck shell=sh
# Functions for quickstart.sh and cluster.sh, which source this file from the top directory. It creates a temporary directory and removes
# it when the script ends, together with the processes that the script started.

. scripts/toolchain.sh
dir=$(mktemp -d)
pids=""

stop() {
    trap - EXIT INT TERM
    for pid in $pids; do kill "$pid" 2>/dev/null || true; done
    for pid in $pids; do wait "$pid" 2>/dev/null || true; done
    rm -rf "$dir"
    echo "== Stopped all processes that this script started"
}
trap stop EXIT
trap 'exit 130' INT TERM

build() {
    echo "== Installing packages and building (takes a few minutes the first time)"
    scripts/install-deps.sh quickstart
    scripts/build.sh
}

# free_ports N FIRST: prints N different free ports of the 500 from FIRST on. Nothing reserves them, and tests run at the same time. So each
# script has its own range, below those of tests/support/tidemark.py and of outgoing connections.
free_ports() {
    python3 -c '
import random, socket, sys
sockets = []
while len(sockets) < int(sys.argv[1]):
    s = socket.socket()
    try: s.bind(("127.0.0.1", int(sys.argv[2]) + random.randrange(500)))
    except OSError: continue
    sockets.append(s)
print(*[s.getsockname()[1] for s in sockets])' "$1" "$2"
}

# start NAME COMMAND...: runs a command in the background and sets `started` to its process id.
start() {
    name=$1
    shift
    "$@" >>"$dir/$name.log" 2>&1 &
    started=$!
    pids="$started $pids"
}

# show_logs NAME...: prints the last lines of each log.
show_logs() {
    for name in "$@"; do
        echo "-- $name.log"
        tail -n 5 "$dir/$name.log"
    done >&2
}

# prometheus_config PROMETHEUS NODE_EXPORTER TIDEMARK WRITE...: prints a configuration that scrapes the first three addresses and writes
# to all others.
prometheus_config() {
    cat <<YAML
global: {scrape_interval: 1s, scrape_timeout: 1s}
scrape_configs:
  - {job_name: prometheus, static_configs: [{targets: ["$1"]}]}
  - {job_name: node, static_configs: [{targets: ["$2"]}]}
  - {job_name: tidemark, static_configs: [{targets: ["$3"]}]}
remote_write:
YAML
    shift 3
    for target in "$@"; do
        printf '  - url: http://%s/api/v1/write\n    queue_config: {batch_send_deadline: 1s}\n' "$target"
    done
}
