/* Blocks to import, and two servers. The servers replace the functions of tide/command/client.h, so
 * that a test has one thread and decides what each request does. */
#ifndef TIDE_IMPORT_SUPPORT_IMPORT_H
#define TIDE_IMPORT_SUPPORT_IMPORT_H

#include "import_private.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

/* ---- Servers ---- */

#define SERVER_SERIES_MAX 256
#define SERIES_LABELS_MAX 8

struct server_series {
    char tenant[32];
    char name[128]; /* Its printed labels, such as up{job="a"}. */
    struct tide_label pairs[SERIES_LABELS_MAX];
    struct tide_labels labels;

    /* In the order of their arrival, with repeated ones. */
    int64_t *times_ms;
    double *values;
    size_t count;
    const struct tide_histogram *histogram; /* If it is set, it is read in place of each value. */
};

struct server {
    struct server_series series[SERVER_SERIES_MAX];
    size_t series_count;
    size_t sample_count;

    int request_count;
    int failing_request;   /* The server is gone from this request on, counted from 1. 0: never. */
    int breaks_left;       /* So many streamed responses break off before their last byte. */
    const char *refused;   /* The name of a series whose samples get the status 400, or NULL. */
    bool is_not_streaming; /* Reads get responses of the type SAMPLES. */
};
extern struct server source, target;

/* Adds samples to the series with a metric name. Samples are written as "0=1 15=2.5 30=stale", with
 * times in seconds. */
struct server_series *server_add(struct server *server, const char *metric, const char *samples);
/* Returns NULL if the server has no such series. */
const struct server_series *server_find(const struct server *server, const char *tenant,
                                        const char *name);
/* Returns the samples of a series of the target in that notation, until the next call. */
const char *stored(const char *name);
/* Does the same for the maxima in the downsampled blocks that the target has got. */
const char *stored_maxima(const char *name);
/* While this is set, the target keeps the first samples of windows in place of their maxima. */
extern bool keeps_firsts;
void server_clear(struct server *server);

/* ---- Blocks ---- */

struct block {
    int64_t start_s, end_s;
    int64_t resolution_s;
    const char *labels; /* The members of a JSON object with the external labels, or NULL. */
    uint64_t series_count, sample_count; /* Only for meta.json. */
    /* Metric names in rising order, each followed by its samples, and NULL. Without them, the block
     * has only a meta.json. */
    const char *const *series;
};
#define SERIES(...) ((const char *const[]){__VA_ARGS__, NULL})

/* Writes a block into the test's folder. Returns its path, until the next call. */
const char *block_write(struct block block);
void blocks_remove(void);

/* ---- Imports ---- */

/* A new import of all blocks into the target, with one thread and a journal in the test's folder.
 */
extern struct tide_import_options options;
/* Changes the options, so that they read a time range from the source. */
void use_remote_source(int64_t start_s, int64_t end_s, int64_t step_s);

/* Calls tide_import(), and keeps its standard output. */
int run_import(void);
extern char output[16384];
void expect_output(const char *part);

int import_setup(void **state);
int import_teardown(void **state);
#define IMPORT_TEST(name) cmocka_unit_test_setup_teardown(name, import_setup, import_teardown)

#endif
