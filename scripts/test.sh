#!/bin/sh
# Builds and tests Tidemark. Works on a fresh Debian 12 or 13, because it installs the packages that its steps need.
#
#   scripts/test.sh [--changed[=COMMIT]] [STEP...]
#
# The steps that run by default:
#   format   formatters and linters for C, Python, shell, TypeScript and documents
#   unit     the release build: unit tests, model tests, fuzz corpora and the simulator
#   system   the release build: API, real Prometheus, crashes, full disk, PromQL conformance, clusters with faults, scripts/*.sh --once
# The steps that CI adds:
#   asan     the tests of `unit`, of the API and of the model of the whole program, with the address and undefined-behaviour sanitizers
#   tsan     unit tests and a cluster with the thread sanitizer
#   fuzz     each fuzzer for a few seconds
#   sim      a minute of seeds of the cluster simulation
#   upgrade  the previous release, built from the git history, in one cluster with this program
#   clients  the real Collector, SDKs, Elastic's client, the newest Prometheus and Schemathesis, from Go modules and PyPI
#   tidy     clang-tidy on all sources of the program
# The steps that run only when they are named. They say so if this machine cannot run them, and are skipped:
#   coverage    the line coverage of each library by the tests of `unit` and `system`
#   fleet       the web pages with incidents from a real Collector, 1,000 services, oauth2-proxy and the monitoring mixins
#   sources     the two commands of README.md on a bare Debian 12 and 13, and the Dockerfile
#   systemd     the Debian package under a real systemd, and its upgrade from the previous release
#   containers  the image in Docker and Podman, and the files of Docker Compose
#   kubernetes  the Helm chart on a real Kubernetes
#   seaweedfs   the tests of S3 with SeaweedFS
#   clouds      the tests of buckets with Azurite, fake-gcs-server and moto
#   migration   imports from a real Prometheus and a real VictoriaMetrics, with kill -9
#   arm64       a cross build under qemu-user: unit tests, PromQL conformance, packages, and the same files and answers as on amd64
#
# --changed runs only the tests that the differences from COMMIT can affect. The default is HEAD: what is not committed yet.
# TEST_SEED sets the seed of the random system tests. With TEST_NO_SKIP=1, a skipped step fails. docs/testing.md lists the long modes.
set -eu
cd "$(dirname "$0")/.."

since=""
case ${1:-} in
-h | --help)
    sed -n '2,/^set /s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
--changed)
    since=HEAD
    shift
    ;;
--changed=*)
    since=$(git rev-parse --verify "${1#*=}^{commit}")
    shift
    ;;
esac
steps=${*:-format unit system}
cores=$(nproc)
started=$(date +%s)
mkdir -p build
results=$(mktemp -d "$PWD/build/results.XXXXXX")
tidy_pid=""
programs_pid=""
skipped=""
run_count=0
idle="chrt --idle 0"
$idle true 2>/dev/null || idle="nice -n 19" # Some containers do not allow the first one.

finish() {
    status=$?
    [ -z "$tidy_pid" ] || kill "$tidy_pid" 2>/dev/null || true
    [ -z "$programs_pid" ] || kill "$programs_pid" 2>/dev/null || true
    scripts/test_report.py "$results"
    [ ! -f "$results/steps" ] || {
        printf '\n== Minutes of the steps\n'
        cat "$results/steps"
    }
    rm -rf "$results"
    [ "$status" -ne 0 ] || say "${skipped:+SKIPPED:$skipped. }All${skipped:+ other} tests passed"
}
trap finish EXIT
trap 'exit 130' INT TERM

say() { printf '\n== %s (%s s)\n' "$1" "$(($(date +%s) - started))"; }

changed_files() {
    git diff --name-only --no-renames "$since"
    git ls-files --others --exclude-standard
}

sources() { git ls-files --cached --others --exclude-standard '*.c' '*.h' '*.cc'; }

# build PRESET [TARGET]
build() {
    cmake --preset "$1" >/dev/null
    cmake --build --preset "$1" --target "${2:-all}" -j "$((cores + 1))" -- --quiet
}

# run_tests PRESET TESTS_AT_ONCE CTEST_OPTION...: without sanitizers, most tests wait more than they compute, so several share a core.
run_tests() {
    preset=$1 parallel=$2 run_count=$((run_count + 1))
    shift 2
    if [ -n "$since" ]; then
        set -- "$@" -R "$(changed_files | scripts/affected_tests.py "build/$preset")" --no-tests=ignore
    else
        set -- "$@" --no-tests=error
    fi
    ctest --preset "$preset" -j "$parallel" --output-junit "$results/$run_count.$preset.xml" "$@"
}

# run_or_skip PROGRAM ARGUMENT...: runs a Python program that exits with 77 if this machine lacks what it needs.
run_or_skip() {
    code=0
    PYTHONPATH=$PWD/tests/support python3 "$@" || code=$?
    if [ "$code" -ne 77 ] || [ -n "${TEST_NO_SKIP:-}" ]; then return "$code"; fi
    skipped="$skipped $step"
}

step_install() {
    # shellcheck disable=SC2086 # A list of words.
    scripts/install-deps.sh $packages
}

step_format() {
    say "Formatters and linters"
    scripts/format.sh --check
}

step_unit() {
    say "Unit tests, model tests, fuzz corpora and the simulator"
    build release
    run_tests release $((3 * cores)) -LE 'system|clients'
}

step_system() {
    say "System tests: API, real Prometheus, crashes, full disk, conformance, clusters"
    build release
    run_tests release $((3 * cores)) -L system
}

step_asan() {
    say "Unit tests, model tests, fuzz corpora and the simulator with the address and undefined-behaviour sanitizers"
    build asan
    run_tests asan $((cores + 1)) -LE 'system|clients'
    say "The API and the model of the whole program with the same sanitizers"
    run_tests asan $((2 * cores)) -L asan
}

step_tsan() {
    say "Unit tests with the thread sanitizer"
    build tsan unit_tests
    # These take long here, and start no thread.
    slow='head|head_checkpoint|index_model|placement|placement_disk|block_merge|exact_sum|accumulator|parse_hostile|eval_memory|jwt|policy'
    slow="$slow|number|template|rule_file|outputs|decompress|placement_capacity|shortcuts"
    slow="$slow|head_model" # Its only other thread is that of the head chunk file, which test_chunk_file covers.
    run_tests tsan $((cores + 1)) -L unit -E "/test_($slow)\$|^(block/test_(block|write_errors)|model/test_push|formats/test_tsdb_read|source/test_downsample|ingester/test_catalog|cluster/test_map)\$"
    say "Clusters with the thread sanitizer"
    build tsan system_tests
    run_tests tsan "$cores" -L tsan
}

step_fuzz() {
    say "Each fuzzer for a few seconds"
    build fuzz fuzzers
    run_tests fuzz "$cores" -L fuzz
}

step_sim() {
    say "Simulated clusters"
    build release sim_cluster
    build/release/bin/sim_cluster --first "${TEST_SEED:-1}" --seeds 200
    build/release/bin/sim_cluster --first "${TEST_SEED:-1}" --scenario repair-without-memory
}

step_upgrade() {
    say "The previous release in one cluster with this program"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/upgrade.py
}

# Starts to build the Go programs of the step `clients`, in the time that the other steps leave.
programs_start() {
    # With so little time, the handshakes of the downloads would time out.
    python3 tests/support/programs.py --download otelcol prometheus >"$results/programs.log" 2>&1 || {
        cat "$results/programs.log"
        exit 1
    }
    # timeout passes a signal on to the compilers.
    $idle timeout 2h python3 tests/support/programs.py otelcol prometheus >"$results/programs.log" 2>&1 &
    programs_pid=$!
}

step_clients() {
    say "Real clients"
    build release system_tests
    wait "$programs_pid" || {
        cat "$results/programs.log"
        exit 1
    }
    programs_pid=""
    run_tests release $((2 * cores)) -L clients
}

step_coverage() {
    say "Line coverage"
    build coverage
    rm -rf build/coverage/profiles
    code=0
    # These build or install the release, or limit the address space.
    run_tests coverage $((3 * cores)) -E '^(scripts|packages|helm|clients)/|^api/test_memory$' || code=$?
    scripts/coverage_report.py build/coverage
    return "$code"
}

step_fleet() {
    say "The web pages with a fleet"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    run_or_skip tests/deploy/fleet.py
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

step_kubernetes() {
    say "The Helm chart on a real Kubernetes"
    run_or_skip tests/kubernetes/chart.py
}

step_seaweedfs() {
    say "S3 with SeaweedFS"
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    [ -n "${OBJECT_TOOL:-}" ] || build release object_tool
    run_or_skip tests/deploy/seaweedfs.py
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

step_arm64() {
    say "arm64 under qemu-user"
    scripts/get-arm64-sysroot.sh
    [ -n "${TIDEMARK:-}" ] || build release tidemark
    build arm64 tidemark
    build arm64 unit_tests
    run_tests arm64 "$cores" -L unit
    ctest --preset arm64 -R '^conformance/test_promqltest$' --no-tests=error
    PYTHONPATH=tests/support:tests/conformance python3 tests/deploy/arm64.py
}

# Starts clang-tidy, which uses only the time that the other steps leave.
tidy_start() {
    build release proto_generated
    sources | grep -E '/(src|cli|config)/.*\.c$' >"$results/tidy.files"
    # The static analyzer follows the paths of a function until it has seen so many states. Its default of 225000 takes seven times as
    # long, so that is used only for changed files.
    nodes=${TIDY_NODES:-25000}
    if [ -n "$since" ]; then
        changed_files | grep -Fx -f "$results/tidy.files" >"$results/tidy.changed" || true
        mv "$results/tidy.changed" "$results/tidy.files"
        nodes=${TIDY_NODES:-225000}
    fi
    cp build/release/compile_commands.json "$results" # Other steps write the file again.
    # Each process checks one file. With several files, clang-tidy 14 reports false errors about va_list.
    $idle xargs -r -P "$cores" -n 1 clang-tidy --quiet -p "$results" --extra-arg=-Xclang --extra-arg=-analyzer-config --extra-arg=-Xclang \
        --extra-arg="max-nodes=$nodes" <"$results/tidy.files" >"$results/tidy.log" 2>/dev/null &
    tidy_pid=$!
}

step_tidy() {
    say "clang-tidy on all sources of the program"
    wait "$tidy_pid" || {
        cat "$results/tidy.log"
        exit 1
    }
    tidy_pid=""
    echo "clang-tidy has no warnings for $(wc -l <"$results/tidy.files") files"
}

packages=""
for step in $steps; do
    case $step in
    format) packages="$packages format" ;;
    unit | tsan | sim) packages="$packages unit" ;;
    asan) packages="$packages unit system quickstart" ;;
    coverage) packages="$packages unit system quickstart clang coverage" ;;
    system) packages="$packages unit system quickstart package" ;;
    sources | systemd | containers) packages="$packages package bootstrap" ;;
    kubernetes) packages="$packages kubernetes quickstart clients" ;;
    fleet) packages="$packages unit system quickstart clients" ;;
    seaweedfs | upgrade) packages="$packages unit" ;;
    arm64) packages="$packages unit package arm64" ;;
    clients | clouds | migration) packages="$packages unit quickstart clients" ;;
    fuzz | tidy) packages="$packages clang" ;;
    *)
        echo "test: unknown step \"$step\"; see --help" >&2
        exit 2
        ;;
    esac
done
for step in install $steps; do
    step_started=$(date +%s)
    "step_$step"
    case "$step $steps " in install*" tidy "*) tidy_start ;; esac
    case "$step $steps " in install*" clients "*) programs_start ;; esac
    awk "BEGIN { printf \"%6.1f  $step\n\", ($(date +%s) - $step_started) / 60 }" >>"$results/steps"
done
