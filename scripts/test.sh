#!/bin/sh
# Builds and tests Tidemark. Works on a fresh Debian 12 or 13, because it installs the packages that its steps need.
# The machine needs micromamba.
#
#   scripts/test.sh quick          three minutes after a build: all unit tests, and the fastest system tests
#   scripts/test.sh lint           seconds: the linters of the new files
#   scripts/test.sh                the steps format, unit and system
#   scripts/test.sh ci             those, and the steps that CI adds, with TEST_NO_SKIP and TEST_WERROR. This is .ci/run
#   scripts/test.sh full           those, and the steps that pull requests add
#   scripts/test.sh nightly        all steps, with the long mode of each test. It takes hours
#   scripts/test.sh STEP...        only these steps
#   scripts/test.sh --list TIER    prints the steps of `ci`, `full`, `nightly` or `release`
#
# The steps that run by default:
#   format   formatters and linters for C, Python, shell, TypeScript and documents
#   unit     the release build: unit tests, model tests, fuzz corpora and the simulator
#   system   the release build: API, real Prometheus, crashes, full disk, PromQL conformance, clusters with faults
# The steps that CI adds:
#   lint     ruff, oxlint, mypy and clang-tidy on the files that scripts/new_files.py calls new
#   extended the system tests that take longest: models, splits, gray failures, users, the web pages, and queries compared with Prometheus
#   sim      more seeds of the simulations
#   asan_unit  the unit tests with the address and undefined-behaviour sanitizers
# The steps that the full tier adds:
#   upgrade  the previous release, built from the git history, in one cluster with this program
#   tooling  the packages, the Helm chart, the examples of the documents, the quick start and the benchmarks
#   asan     the fuzz corpora, the simulator and the fastest tests of the API, with the same sanitizers
#   asan_api the other tests of the API, with the same sanitizers
#   clients  the real Collector, SDKs, other senders, the newest Prometheus and Schemathesis, from Go modules, npm and PyPI
#   tsan     unit tests and a cluster with the thread sanitizer
#   tidy     clang-tidy on all sources of the program
# The steps that the nightly tier adds. They say so if this machine cannot run them, and are skipped:
#   fuzz        each fuzzer for a few seconds, or for a minute in the long mode
#   coverage    the line coverage of each library by the tests of `unit`, `system` and `extended`
#   day         an operator's day with the program of the packages
#   systemd     the Debian package under a real systemd, and its upgrade from the previous release
#   containers  the image in Docker and Podman, and the files of Docker Compose
#   supply_chain  the SBOMs of the packages against their schema, and the workflows with actionlint
#   kubernetes  the Helm chart on a real Kubernetes
#   operator    the resources of the Prometheus Operator: against its own tests, and on that Kubernetes
#   soak        an hour of load and faults on that Kubernetes
#   power_cuts  power cuts of Debian's kernel in QEMU, on ext4 and XFS, and of a cluster of three guests
#   cgroup2     the tests of memory limits under that kernel, with control groups of version 2
#   arm64       a cross build under qemu-user: unit tests, PromQL conformance, packages, and the same files and answers as on amd64
#   seaweedfs   the tests of S3 with SeaweedFS, and the loss of all disks under real senders
#   clouds      the tests of buckets with Azurite, fake-gcs-server and moto
#   migration   imports from a real Prometheus and a real VictoriaMetrics, with kill -9
#   pairs       real pairs of Prometheus and of vmagent with faults, compared with one Prometheus and with VictoriaMetrics
#   pager       a real Prometheus and Alertmanager, while the bucket or the link of a sender is away for minutes
#   floods      one target of a real Prometheus, vmagent or Collector floods a process or a cluster with new series
#   acceptance  two hours of a real pair of Prometheus and a cluster, with rollouts, a flood and the loss of all disks
#   discovery   a real Consul, compared with Prometheus, and OAuth2 with a real authorization server
#   fleet       the web pages with incidents from a real Collector, 1,000 services and oauth2-proxy
#   sources     the two commands of README.md on a bare Debian 12 and 13, and the Dockerfile
# Two more nightly steps need the internet. All others need only package registries:
#   mixins           the dashboards of the monitoring mixins, from their git repository or the copy that MIXINS names
#   kube_prometheus  the copies of kube-prometheus and of its chart that KUBE_PROMETHEUS and KUBE_PROMETHEUS_STACK name
# Steps of no tier. `scripts/release.py check` runs the last:
#   documents   the tests of other steps that read documents
#   packages    builds the packages for amd64 and arm64
#
# TEST_LONG=1 selects the long mode, and TEST_SEED the seed of the random system tests. With TEST_NO_SKIP=1, a skipped step fails,
# and so do system tests that lack a program or root permissions. With TEST_WERROR=1, a compiler warning fails the release build.
# TEST_PART=2/3 runs the second of three parts of a step. A step that cannot be divided runs as a whole.
# tests/tiers.cmake says which tests a step runs.
set -eu
cd "$(dirname "$0")/.."
. scripts/toolchain.sh

# The fastest steps come first. The sanitizers come last, so that their build can fill the idle time of all other steps.
default_steps="format unit system"
ci_steps="lint $default_steps sim extended asan_unit"
full_steps="$ci_steps upgrade tooling asan asan_api clients tsan tidy"
internet_steps="mixins kube_prometheus"
minutes_max=""
nightly_steps="$full_steps fuzz coverage day systemd containers supply_chain kubernetes operator soak power_cuts cgroup2 arm64 seaweedfs clouds migration pairs pager floods acceptance discovery fleet sources $internet_steps"

case $* in
-h | --help)
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
"--list ci")
    echo "$ci_steps" | tr ' ' '\n'
    exit 0
    ;;
"--list full")
    echo "$full_steps" | tr ' ' '\n'
    exit 0
    ;;
"--list nightly")
    echo "$nightly_steps" | tr ' ' '\n'
    exit 0
    ;;
"--list release")
    echo "$full_steps pairs floods power_cuts kubernetes sources packages" | tr ' ' '\n'
    exit 0
    ;;
"") steps=$default_steps ;;
ci | full)
    if [ "$1" = ci ]; then steps=$ci_steps; else steps=$full_steps; fi
    TEST_NO_SKIP=1 TEST_WERROR=1
    [ "$1" != ci ] || minutes_max=43 # The report and a wrong estimate have two more.
    ;;
nightly)
    steps=$nightly_steps
    export TEST_LONG=1
    ;;
*) steps=$* ;;
esac
cores=$(nproc)
part=${TEST_PART:-1/1}
part_number=${part%/*} part_count=${part#*/}
started=$(date +%s)
mkdir -p build
results=$(mktemp -d "$PWD/build/results.XXXXXX")
preparation_pid=""
skipped=""
configured=""
run_count=0
system_labels="system|extended|tooling|clients" # Each system test has one of them.
idle="chrt --idle 0"
$idle true 2>/dev/null || idle="nice -n 19" # Some containers do not allow the first one.

finish() {
    status=$?
    # If the last step is prepared, the id may belong to another process by now.
    [ -z "$preparation_pid" ] || [ -s "$results/${to_prepare##* }.status" ] || kill "$preparation_pid" 2>/dev/null || true
    scripts/test_report.py "$results"
    [ ! -f "$results/steps" ] || {
        printf '\n== Minutes of the steps, on the clock and of processor time\n'
        cat "$results/steps"
    }
    rm -rf "$results"
    [ "$status" -ne 0 ] || say "${skipped:+SKIPPED:$skipped. }All${skipped:+ other} tests passed"
}
trap finish EXIT
trap 'exit 130' INT TERM

say() { printf '\n== %s (%s s)\n' "$1" "$(($(date +%s) - started))"; }

# Sets cpu to the processor seconds of all children that have ended. A subshell would have none, so the times go through a file.
read_cpu() {
    times >"$results/times"
    cpu=$(awk -F '[ms ]' 'NR == 2 { printf "%d", 60 * ($1 + $4) + $2 + $5 }' "$results/times")
}

is_long() { [ "${TEST_LONG:-}" = 1 ]; }

sources() { git ls-files --cached --others --exclude-standard '*.c' '*.h' '*.cc'; }

# build PRESET [TARGET...]
build() {
    preset=$1
    shift
    # Configuring takes seconds, so it happens once in a run. It finds the faster linker if this run has just installed it.
    case "$configured " in
    *" $preset "*) ;;
    *)
        # The option changes every command, so that no object file with a warning is left. CMake keeps it for the folder, so later
        # builds without TEST_WERROR compile nothing again.
        werror=""
        [ -z "${TEST_WERROR:-}" ] || [ "$preset" != release ] || werror=-DCMAKE_COMPILE_WARNING_AS_ERROR=ON
        cmake --preset "$preset" ${werror:+"$werror"} >/dev/null
        configured="$configured $preset"
        ;;
    esac
    [ $# -gt 0 ] || set -- all
    cmake --build --preset "$preset" --target "$@" -j "$((cores + 1))" -- --quiet
}

# run_tests PRESET TESTS_AT_ONCE CTEST_OPTION...: without sanitizers, most tests wait more than they compute, so several share a core.
run_tests() {
    preset=$1 parallel=$2 run_count=$((run_count + 1))
    shift 2
    # The report reads the end of each test's output.
    ctest --preset "$preset" -j "$parallel" --no-tests=error --test-output-truncation head -I "$part_number,,$part_count" \
        --output-junit "$results/$run_count.$preset.xml" "$@"
}

# Notes that this machine lacks what the present step needs. With TEST_NO_SKIP, the script exits with 77.
skip() {
    [ -z "${TEST_NO_SKIP:-}" ] || {
        echo "test: FAILED, because this machine lacks what the tests need, and this run may skip nothing" >&2
        exit 77
    }
    skipped="$skipped $step"
}

# run_or_skip PROGRAM ARGUMENT...: runs a Python program that exits with 77 if this machine lacks what it needs.
run_or_skip() {
    code=0
    PYTHONPATH=$PWD/tests/support python3 "$@" || code=$?
    [ "$code" -eq 77 ] || return "$code"
    skip
}

# Starts scripts/prepare-steps.sh for the steps of this run. It gets only the processor time that the tests leave.
preparation_start() {
    to_prepare=""
    for name in $steps; do
        case $name in
        clients)
            # With so little time, the handshakes of the downloads would time out.
            python3 tests/support/programs.py --download otelcol prometheus >"$results/download.log" 2>&1 || {
                cat "$results/download.log"
                exit 1
            }
            ;;
        tidy)
            build release proto_generated
            sources | grep -E '/(src|cli|config)/.*\.c$' | awk "NR % $part_count == $part_number - 1" >"$results/tidy.files"
            cp build/release/compile_commands.json "$results" # Other steps write the file again.
            ;;
        upgrade | asan_unit | asan | asan_api | tsan) ;;
        *) continue ;;
        esac
        to_prepare="$to_prepare $name"
    done
    [ -n "$to_prepare" ] || return 0
    case $steps in *" "*) ;; *) idle="" ;; esac # A single step need not leave time to others.
    # timeout passes a signal on to the compilers.
    # shellcheck disable=SC2086 # A list of words.
    $idle timeout 24h scripts/prepare-steps.sh "$results" $to_prepare &
    preparation_pid=$!
}

# Waits until the present step is prepared, and ends the run if that has failed.
preparation_wait() {
    while [ ! -s "$results/$step.status" ] && kill -0 "$preparation_pid" 2>/dev/null; do sleep 1; done
    [ "$(cat "$results/$step.status")" = 0 ] || {
        cat "$results/$step.log"
        exit 1
    }
}

# Prints what the system tests need and this machine lacks. Without it, they would skip cases and pass.
missing_for_system_tests() {
    [ "$(id -u)" -eq 0 ] || echo "root permissions, for faults of disks and networks"
    for name in chromium ip openssl prlimit prometheus prometheus-alertmanager promtool; do
        command -v "$name" >/dev/null || echo "$name"
    done
    /usr/bin/python3 -c 'import swift' 2>/dev/null || echo "python3-swift"
    [ -n "${PROMETHEUS3:-}" ] || scripts/get-prometheus3.sh >/dev/null || echo "Prometheus 3"
}

step_install() {
    # shellcheck disable=SC2086 # A list of words.
    scripts/install-deps.sh $packages
    [ -n "${TEST_NO_SKIP:-}" ] || return 0
    case " $steps " in *" system "* | *" extended "*) ;; *) return 0 ;; esac
    missing=$(missing_for_system_tests)
    [ -z "$missing" ] || {
        printf 'test: the system tests need:\n%s\n' "$missing" >&2
        skip
    }
}

step_quick() {
    say "All unit tests, and the fastest system tests"
    build release
    run_tests release $((5 * cores)) -LE slow
}

step_lint() {
    say "The linters of the new files"
    build release proto_generated
    scripts/lint.py
}

step_format() {
    say "Formatters and linters"
    code=0
    scripts/format.sh --check || code=$?
    [ "$code" -eq 77 ] || return "$code"
    skip
}

step_unit() {
    say "Unit tests, model tests, fuzz corpora and the simulator"
    build release
    run_tests release $((4 * cores)) -LE "$system_labels"
}

# run_system_tests LABEL
run_system_tests() {
    build release
    # In the long mode, many tests keep up their load for minutes.
    if is_long; then at_once=$((2 * cores)); else at_once=$((4 * cores)); fi
    run_tests release "$at_once" -L "$1"
}

step_system() {
    say "System tests: API, real Prometheus, crashes, full disk, conformance, clusters"
    run_system_tests system
}

step_extended() {
    say "The system tests that take longest, and the web pages"
    run_system_tests extended
}

step_tooling() {
    say "The packages, the Helm chart, the examples of the documents, the quick start and the benchmarks"
    build release
    run_tests release $((3 * cores)) -L tooling
}

step_asan_unit() {
    say "Unit tests and model tests with the address and undefined-behaviour sanitizers"
    preparation_wait
    run_tests asan $((2 * cores)) -L unit
}

step_asan() {
    say "The longest unit tests, fuzz corpora and the simulator with the address and undefined-behaviour sanitizers"
    preparation_wait
    run_tests asan $((2 * cores)) -LE "unit|$system_labels"
    say "The fastest tests of the API with the same sanitizers"
    run_tests asan $((2 * cores)) -L '^asan$'
}

step_asan_api() {
    say "The other tests of the API with the address and undefined-behaviour sanitizers"
    preparation_wait
    run_tests asan $((2 * cores)) -L asan_api
}

step_tsan() {
    say "Unit tests with the thread sanitizer"
    preparation_wait
    if is_long; then labels='unit|tsan_long'; else labels=unit; fi
    run_tests tsan $((2 * cores)) -L "$labels"
    say "Clusters with the thread sanitizer"
    run_tests tsan "$cores" -L '^tsan$'
}

step_fuzz() {
    say "Each fuzzer"
    build fuzz fuzzers
    run_tests fuzz "$cores" -L fuzz
}

simulate() {
    build/release/bin/sim_cluster --first "$first" --jobs "$cores" --probes "$results/probes" "$@"
}

# By chance, one long run in ten would miss a rare probe. The added seeds are far from those of the next runs.
reach_probes() {
    for round in 1 2 3 4 5 6 7 8; do
        if build/release/bin/sim_cluster --report-probes "$results/probes" >/dev/null; then break; fi
        simulate --first "$((first + round * 100000000))" --seeds 500
    done
    say "The code probes, with the number of seeds that have reached each"
    build/release/bin/sim_cluster --report-probes "$results/probes"
}

step_sim() {
    say "Simulated clusters"
    build release sim_cluster sim_raft
    first=${TEST_SEED:-1}
    if is_long; then seeds=2000; else seeds=120; fi
    seeds=${SIM_SEEDS:-$seeds}
    simulate --seeds "$seeds"
    simulate --seeds 8 --scenario checkpoints
    simulate --seeds 4 --scenario slow-disks
    simulate --seeds 4 --scenario rolling-restart
    simulate --seeds 4 --scenario bucket-reads
    simulate --scenario repair-without-memory
    simulate --seeds 2 --scenario hostile-query
    simulate --seeds 2 --scenario lowered-memory
    simulate --scenario flood --fix "the sender stalls=1"
    simulate --scenario flood --fix "the sender stalls=0" --fix "the sender has many queues=1"
    simulate --scenario flood --fix "the sender stalls=0" --fix "the sender has many queues=0"
    simulate --seeds 4 --scenario rollout
    simulate --scenario late-sender
    simulate --seeds 2 --scenario memory-pressure
    if is_long; then
        simulate --scenario ninety-days
        simulate --seeds 200 --scenario busy-heads
        simulate --seeds 200 --scenario corruption
        reach_probes
        say "Simulated Raft groups"
        build/release/bin/sim_raft --first "$first" --seeds "$seeds"
        build/release/bin/sim_raft --first "$first" --seeds 500 --stalls 1
        build/release/bin/sim_raft --first "$first" --seeds 500 --quiesce 1
    fi
}

step_upgrade() {
    say "The previous release in one cluster with this program"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    preparation_wait
    run_or_skip tests/deploy/upgrade.py
}

step_clients() {
    say "Real clients"
    build release system_tests
    preparation_wait
    run_tests release $((2 * cores)) -L clients
}

step_coverage() {
    say "Line coverage"
    build coverage
    # The first part removes the old counters, and the last one reports those of all parts.
    [ "$part_number" -ne 1 ] || rm -rf build/coverage/profiles
    code=0
    # It measures what CI runs, so it has no long mode. The counters do not fit into the address space of test_memory.
    (
        unset TEST_LONG
        run_tests coverage $((3 * cores)) -LE 'tooling|clients' -E '^scripts/|^api/test_memory$'
    ) || code=$?
    [ "$part_number" -ne "$part_count" ] || scripts/coverage_report.py build/coverage
    return "$code"
}

step_fleet() {
    say "The web pages with a fleet"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/fleet.py
}

step_mixins() {
    say "The dashboards of the monitoring mixins"
    build release tidemark # This installs the tools of the web application.
    run_or_skip tests/deploy/mixins.py
}

step_kube_prometheus() {
    say "The monitors, rules and chart of kube-prometheus"
    if [ -z "${KUBE_PROMETHEUS:-}" ] || [ -z "${KUBE_PROMETHEUS_STACK:-}" ]; then
        echo "$step: SKIPPED, KUBE_PROMETHEUS or KUBE_PROMETHEUS_STACK is not set"
        skip
        return
    fi
    build release tidemark
    run_or_skip tests/kubernetes/operator_cluster.py -k kube_prometheus
    run_or_skip tests/kubernetes/pilot.py -k real_chart
}

step_sources() {
    say "Builds on bare systems"
    run_or_skip tests/deploy/sources.py
}

step_systemd() {
    say "The Debian package under a real systemd"
    run_or_skip tests/deploy/packages.py Systemd Upgrade
}

step_containers() {
    say "The image in Docker and Podman, and the files of Docker Compose"
    run_or_skip tests/deploy/packages.py Docker Podman Compose
}

step_supply_chain() {
    say "The SBOMs and the workflows"
    run_or_skip tests/deploy/supply_chain.py
}

step_kubernetes() {
    say "The Helm chart on a real Kubernetes"
    run_or_skip tests/kubernetes/chart.py
    run_or_skip tests/kubernetes/pilot.py
}

step_operator() {
    say "The resources of the Prometheus Operator"
    build release tidemark translate_tool
    export TRANSLATE_TOOL="$PWD/build/release/bin/translate_tool"
    run_or_skip tests/kubernetes/operator_configs.py
    run_or_skip tests/kubernetes/operator_cluster.py
}

step_soak() {
    say "An hour of load and faults on a real Kubernetes"
    export SOAK_SECONDS="${SOAK_SECONDS:-3600}"
    run_or_skip tests/kubernetes/chart.py
    unset SOAK_SECONDS
}

step_power_cuts() {
    say "Power cuts of a real kernel"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/kernel/power_cuts.py
}

step_cgroup2() {
    say "Memory limits with control groups of version 2"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/kernel/cgroup2.py
}

step_day() {
    say "An operator's day with the program of the packages"
    scripts/operators-day.sh
}

step_seaweedfs() {
    say "S3 with SeaweedFS"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    [ -n "${OBJECT_TOOL:-}" ] || build release object_tool
    [ -n "${MOVED_CLOCK_LIBRARY:-}" ] || build release passed_time
    run_or_skip tests/deploy/seaweedfs.py
    run_or_skip tests/deploy/disk_loss.py
}

step_clouds() {
    say "Azure, Google Cloud and S3 with their emulators"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    [ -n "${OBJECT_TOOL:-}" ] || build release object_tool
    PYTHONPATH=tests/support:tests/object python3 tests/deploy/clouds.py
}

step_migration() {
    say "Imports from Prometheus and VictoriaMetrics"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/migration.py
}

step_pairs() {
    say "Real pairs of Prometheus and of vmagent"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/pairs.py
}

step_pager() {
    say "Alerts and recorded results while the bucket or a sender is away"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/pager.py
}

step_floods() {
    say "Floods and rollouts of real senders"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/floods.py
    run_or_skip tests/deploy/rollouts.py
}

step_acceptance() {
    say "Two hours of the most common set-up"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/acceptance.py
}

step_discovery() {
    say "Consul and OAuth2"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/discovery.py
}

step_arm64() {
    say "arm64 under qemu-user"
    scripts/get-arm64-sysroot.sh
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    build arm64 tidemark unit_tests
    run_tests arm64 "$cores" -L unit
    [ "$part_number" -eq "$part_count" ] || return 0
    ctest --preset arm64 -R '^conformance/test_promqltest$' --no-tests=error
    PYTHONPATH=tests/support:tests/conformance python3 tests/deploy/arm64.py
}

step_documents() {
    say "The tests that read documents"
    build release
    run_tests release $((2 * cores)) -L documents
}

step_packages() {
    say "The packages"
    scripts/package.sh
    scripts/package.sh --arm64
}

step_tidy() {
    say "clang-tidy on all sources of the program"
    preparation_wait
    echo "clang-tidy has no warnings for $(wc -l <"$results/tidy.files") files"
}

packages=""
for step in $steps; do
    case $step in
    format) ;; # scripts/format.sh installs what it needs.
    lint) packages="$packages lint unit" ;;
    quick) packages="$packages unit quickstart" ;;
    unit | asan_unit | tsan | sim) packages="$packages unit" ;;
    coverage) packages="$packages unit system quickstart clang coverage" ;;
    system | extended | asan | asan_api) packages="$packages unit system quickstart" ;;
    tooling) packages="$packages unit system quickstart package tooling" ;;
    documents) packages="$packages unit system quickstart package tooling clients" ;;
    packages) ;; # scripts/package.sh installs what it needs.
    day | supply_chain) packages="$packages quickstart package" ;;
    sources | systemd | containers) packages="$packages package bootstrap" ;;
    kubernetes | soak) packages="$packages kubernetes quickstart clients" ;;
    operator | kube_prometheus) packages="$packages unit system kubernetes quickstart clients" ;;
    fleet | mixins) packages="$packages unit system quickstart clients" ;;
    upgrade) packages="$packages unit" ;;
    power_cuts | cgroup2) packages="$packages unit kernel" ;;
    arm64) packages="$packages unit package arm64" ;;
    clients | seaweedfs | clouds | migration | pairs | pager | floods | acceptance | discovery) packages="$packages unit quickstart clients" ;;
    fuzz | tidy) packages="$packages clang" ;;
    *)
        echo "test: unknown step \"$step\"; see --help" >&2
        exit 2
        ;;
    esac
done

# Returns whether the present step can end in time. The default steps have shown how fast this machine is, and
# tests/README.md has the costs.
fits() {
    [ -n "$minutes_max" ] || return 0
    case $step in
    sim) cost=4 ;;
    extended) cost=10 ;;
    asan_unit) cost=18 ;;
    *) return 0 ;;
    esac
    elapsed=$(($(date +%s) - started))
    [ $((elapsed + ${default_seconds:=$elapsed} * cost / 36)) -le $((minutes_max * 60)) ]
}

for step in install $steps; do
    if ! fits; then
        say "This machine is too slow to end the step $step within 45 minutes. Run scripts/test.sh $step"
        skipped="$skipped $step"
        continue
    fi
    step_started=$(date +%s)
    read_cpu
    cpu_before=$cpu
    "step_$step"
    [ "$step" != install ] || preparation_start
    read_cpu
    awk "BEGIN { printf \"%6.1f %6.1f  $step\n\", ($(date +%s) - $step_started) / 60, ($cpu - $cpu_before) / 60 }" >>"$results/steps"
done
