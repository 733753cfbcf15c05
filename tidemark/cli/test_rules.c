#define _XOPEN_SOURCE 700 /* nftw() */

#include "cli.h"
#include "tide/command/options.h"

#include "tide/base/file.h"
#include "tide/base/log.h"
#include "tide/ingest/ingest.h"
#include "tide/ingester/ingester.h"
#include "tide/logengine/engine.h"
#include "tide/logingest/logingest.h"
#include "tide/ruler/ruler.h"

#include <errno.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define MEMORY_FOLDER "/dev/shm"
/* Containers often have only 64 MiB there. */
#define MEMORY_BYTES_MIN (UINT64_C(512) << 20)

static const char usage[] =
    "Usage: tidemark test-rules FILE...\n"
    "\n"
    "Runs unit tests of recording and alerting rules, in files like those of \"promtool test\n"
    "rules\". Exits with 0 if all tests pass.\n";

/* Static, because a signal handler has no context. */
static struct tide_query_limits all; /* Canceled by a signal. */

static void on_signal(int number)
{
    (void)number;
    all.canceled = true;
}

/* ---- A store for the time of the tests ---- */

/* Makes an empty directory. Each evaluation writes to it and waits for the disk, so it is in memory
 * if there is room. */
static enum tide_err make_folder(char *path, size_t size, struct tide_diag *diag)
{
    const char *place = getenv("TMPDIR");
    uint64_t free_bytes = 0;

    if (tide_file_free_bytes(MEMORY_FOLDER, &free_bytes, diag) == TIDE_OK &&
        free_bytes >= MEMORY_BYTES_MIN)
        place = MEMORY_FOLDER;
    (void)snprintf(path, size, "%s/tidemark-test-XXXXXX", place == NULL ? "/tmp" : place);
    return mkdtemp(path) != NULL ? TIDE_OK : tide_file_failure(diag, "make", path, errno);
}

static int remove_entry(const char *path, const struct stat *status, int type, struct FTW *ftw)
{
    (void)status;
    (void)type;
    (void)ftw;
    return remove(path);
}

static void remove_folder(const char *path)
{
    if (nftw(path, remove_entry, 16, FTW_DEPTH | FTW_PHYS) != 0)
        fprintf(stderr, "tidemark: cannot remove %s: %s\n", path, strerror(errno));
}

/* ---- Tests ---- */

/* Runs the tests of each file and prints what fails. Returns whether all have passed. */
static bool run_files(struct tide_rule_tests *tests, char **paths, size_t count)
{
    bool passed = true;

    for (size_t i = 0; i < count && !all.canceled; i++) {
        struct tide_diag diag = {{0}};
        struct tide_buf report = {0};
        const enum tide_err err = tide_rule_tests_run(tests, paths[i], &report, &diag);

        if (report.len > 0)
            fwrite(report.ptr, 1, report.len, stdout);
        if (err != TIDE_OK)
            fprintf(stderr, "tidemark: %s\n",
                    diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
        passed = passed && err == TIDE_OK && report.len == 0;
        tide_buf_deinit(&report);
    }
    printf("%zu tests, %zu failed\n", tests->count, tests->failures);
    return passed && !all.canceled;
}

static enum tide_err run_in(const char *folder, char **paths, size_t count, bool *passed,
                            struct tide_diag *diag)
{
    const struct tide_ingester_options options = {.signals.of[TIDE_SIGNAL_METRICS] =
                                                      &tide_metrics_signal,
                                                  .signals.of[TIDE_SIGNAL_LOGS] = &tide_logs_signal,
                                                  .data_dir = folder,
                                                  .shard_count = 1,
                                                  .loop_threads = 1,
                                                  .checkpoint_log_bytes = UINT64_C(1) << 32,
                                                  .disk_free_bytes_min = 1,
                                                  .tenants_max = UINT32_MAX};
    const struct tide_engine_options engine_options = {.threads = 1};
    struct tide_rule_tests tests = {.whole = &all};
    struct tide_ingester *ingester = NULL;
    enum tide_err err = tide_ingester_open(&options, &ingester, diag);

    if (err != TIDE_OK)
        return err;
    err = tide_engine_new(&engine_options, &tests.engine);
    if (err == TIDE_OK) {
        const struct tide_logs_engine_options logs_options = {
            .promql = tests.engine, .local = {tide_logs_ingester_source(ingester), tests.engine}};

        err = tide_logs_engine_new(&logs_options, &tests.logs);
    }
    if (err == TIDE_OK) {
        tests.source = tide_ingest_source(ingester);
        tests.sink = tide_ingester_sink(ingester);
        tests.identity_seed = tide_ingester_identity_seed(ingester);
        *passed = run_files(&tests, paths, count);
    }
    tide_logs_engine_free(tests.logs);
    tide_engine_free(tests.engine);
    tide_ingester_close(ingester);
    return err;
}

int test_rules_cli(int argc, char **argv)
{
    struct tide_diag diag = {{0}};
    char folder[512];
    bool passed = false;
    int count = 0;
    enum tide_err err;

    if (tide_options_read(&(struct tide_options){.usage = usage}, argc, argv, &count, &diag) !=
        TIDE_OK)
        return tide_options_failure(argv[0], diag.text);
    if (count == 0)
        return tide_options_failure(argv[0], "expected at least one file");
    tide_log_setup(TIDE_LOG_ERROR, TIDE_LOG_LOGFMT);
    (void)signal(SIGINT, on_signal);
    (void)signal(SIGTERM, on_signal);
    err = make_folder(folder, sizeof(folder), &diag);
    if (err == TIDE_OK) {
        err = run_in(folder, argv + 1, (size_t)count, &passed, &diag);
        remove_folder(folder);
    }
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark: %s\n", diag.text[0] == '\0' ? tide_err_text(err) : diag.text);
    return passed ? 0 : 1;
}
