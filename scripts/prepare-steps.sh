#!/bin/sh
# Does the work of steps of scripts/test.sh that only needs the processor, so that it can fill the time in which tests wait.
#
#   scripts/prepare-steps.sh FOLDER STEP...
#
# The steps are prepared one after the other, because the first is needed first. The output for each goes to FOLDER/STEP.log. When it
# is done, FOLDER/STEP.status has its exit status.
set -eu
cd "$(dirname "$0")/.."

folder=$1
shift
cores=$(nproc)

prepare_upgrade() {
    # With the status 77, the history lacks the release, and the step says so itself.
    [ -n "${TIDEMARK_PREVIOUS:-}" ] || scripts/build-previous.sh || [ $? -eq 77 ]
}

prepare_asan_unit() {
    cmake --preset asan >/dev/null && cmake --build --preset asan --target unit_tests -j "$((cores + 1))" -- --quiet
}

prepare_asan() {
    cmake --preset asan >/dev/null && cmake --build --preset asan -j "$((cores + 1))" -- --quiet
}

prepare_asan_api() {
    cmake --preset asan >/dev/null && cmake --build --preset asan --target system_tests -j "$((cores + 1))" -- --quiet
}

prepare_clients() {
    python3 tests/support/programs.py otelcol prometheus
}

prepare_tsan() {
    if [ "${TEST_LONG:-}" = 1 ]; then long_tests=tsan_long_tests; else long_tests=""; fi
    cmake --preset tsan >/dev/null &&
        cmake --build --preset tsan --target unit_tests system_tests ${long_tests:+"$long_tests"} -j "$((cores + 1))" -- --quiet
}

# FOLDER has the list of files and their compile commands.
prepare_tidy() {
    # The static analyzer follows the paths of a function until it has seen so many states. Its default of 225000 takes over ten times
    # as long as the short mode.
    if [ "${TEST_LONG:-}" = 1 ]; then nodes=225000; else nodes=5000; fi
    xargs -r -P "$cores" -n 1 clang-tidy-22 --quiet -p "$folder" --extra-arg=-Xclang --extra-arg=-analyzer-config --extra-arg=-Xclang \
        --extra-arg="max-nodes=$nodes" <"$folder/tidy.files" 2>/dev/null
}

for step in "$@"; do
    status=0
    "prepare_$step" >"$folder/$step.log" 2>&1 || status=$?
    echo "$status" >"$folder/$step.status"
done
