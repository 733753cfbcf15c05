/* The processor time, memory and disk space of a store's processes. */
#ifndef TIDE_LOADTEST_PROCESSES_PRIVATE_H
#define TIDE_LOADTEST_PROCESSES_PRIVATE_H

#include "tide/command/client.h"
#include "tide/command/options.h"

#include <jansson.h>

struct processes;

/* sources    "ROLE=PID", "ROLE=FILE" with a PID, or "ROLE=URL" of a page of metrics; without
 *            "ROLE=" the role is "all". If there are none, the store's own metrics are read.
 * data_dirs  "ROLE=DIR" or "DIR".
 * client     How to reach the store. Borrowed, as all texts are.
 *
 * Starts a thread that reads everything but the disk space at least once a second.
 * Errors, with diag: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__processes_new(const struct tide_option_texts *sources,
                                                    const struct tide_option_texts *data_dirs,
                                                    const struct tide_client_options *client,
                                                    struct processes **out, struct tide_diag *diag);
void tide__processes_free(struct processes *processes); /* NULL is allowed. */

/* All processes together. Unknown figures are NAN. */
struct processes_reading {
    double cpu_s; /* Since they started. */
    /* The peak since the last reading. With a PID it leaves out mapped files, whose pages the
     * kernel can drop. */
    double memory_bytes;
    bool has_ended; /* One that has a PID. */
};
struct processes_reading tide__processes_read(struct processes *processes);

/* Begins a measurement. */
void tide__processes_mark(struct processes *processes);
/* The resources that all processes together have used. Unknown figures are NAN. */
struct processes_sum {
    double cpu_s; /* Since tide__processes_mark(). */
    double rss_bytes;
    double rss_bytes_max; /* Since tide__processes_mark(). */
};
struct processes_sum tide__processes_sum(struct processes *processes);
/* Returns a list with the figures of each process since tide__processes_mark(), and the disk space
 * of its data. NULL: no memory. */
json_t *tide__processes_json(struct processes *processes);

#endif
