#!/bin/sh
# Runs a system test of a program with sanitizers, and fails if any process has made a report. A test may not notice by itself, because it
# kills and restarts processes, and expects some commands to fail.
#
#   tests/support/sanitized.sh COMMAND...
set -eu
reports=$(mktemp -d)
trap 'rm -rf "$reports"' EXIT
chmod 1777 "$reports" # Some processes run as another user.

# With handle_abort, a failed assertion is a report, too.
options="log_path=$reports/report:handle_abort=1"
export ASAN_OPTIONS="${ASAN_OPTIONS:-}:$options:allocator_may_return_null=1:quarantine_size_mb=16"
export UBSAN_OPTIONS="${UBSAN_OPTIONS:-}:$options:print_stacktrace=1"
export TSAN_OPTIONS="${TSAN_OPTIONS:-}:$options"
export SANITIZER_REPORTS="$reports"

status=0
"$@" || status=$?
for report in "$reports"/*; do
    [ -f "$report" ] || continue
    echo "---- A sanitizer has reported an error in process ${report##*.}:"
    cat "$report"
    status=1
done
exit "$status"
