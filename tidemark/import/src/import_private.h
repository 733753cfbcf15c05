/* The parts of an import. A plan divides the source into tasks. Threads read them, and pass the
 * selected and relabeled series to a sink, which sends, measures or compares them. See README.md.
 */
#ifndef TIDE_IMPORT_IMPORT_PRIVATE_H
#define TIDE_IMPORT_IMPORT_PRIVATE_H

#include "tide/base/assert.h"
#include "tide/base/map.h"
#include "tide/formats/tsdb_block.h"
#include "tide/import/import.h"

#include <stdio.h>

/* ---- plan.c ---- */

struct import_block {
    const struct tide_tsdb_folder *folder;
    struct tide_objects *bucket; /* NULL: a local directory. */
    const char *tenant;          /* "": requests name none. */
    struct tide_labels labels;   /* External labels, without those of replica and tenant. */
    uint64_t replica;            /* A hash of its replica labels. */
    atomic_uint failures;
    bool is_used;
};

/* A time range of a server, or of blocks that have the same tenant and labels. */
struct import_task {
    uint64_t id; /* The same in each run. */
    const char *tenant;
    struct tide_import_range range;
    /* Above 0 if it reads downsampled blocks. Its raw blocks then only say what to leave out. */
    int64_t resolution_ms;
    struct import_block **blocks;
    size_t block_count;
    uint32_t part, part_count; /* A single large block is divided by series. */
    double share;              /* Its estimated fraction of all work. */
};

struct import_plan {
    struct tide_arena *arena;
    struct import_location *locations;
    size_t location_count;
    struct import_block *blocks;
    size_t block_count, block_capacity;
    struct import_task *tasks; /* Sorted by tenant, resolution and start. */
    size_t task_count, task_capacity;
    unsigned unreadable_blocks; /* Those that could not even be planned. */
};

/* Fills a zeroed plan, and prints which blocks it skips. The caller frees it also after an error.
 */
TIDE_CHECK_RESULT enum tide_err tide__import_plan_make(const struct tide_import_options *options,
                                                       struct import_plan *plan,
                                                       struct tide_diag *diag);
void tide__import_plan_deinit(struct import_plan *plan);

/* ---- run.c ---- */

/* What the threads share. */
struct import {
    const struct tide_import_options *options;
    struct import_plan plan;
    int64_t started_ms;
    _Atomic int64_t printed_ms;
    _Atomic int64_t done, resumed; /* Work in this run and in earlier ones: see run.c. */
    _Atomic uint64_t samples;      /* Sent, measured or compared. */
    atomic_uint unreadable_ranges; /* A server has failed to return so many ranges. */
    atomic_bool has_failed;        /* Stops all threads. */
};

/* Sets has_failed, and prints the error if it is the first. */
void tide__import_fail(struct import *import, enum tide_err err, const struct tide_diag *diag);
/* Calls work() for each index below count, in order, on all threads. It is called again if it
 * returns IMPORT_INTERRUPTED. Any other error fails the import. */
void tide__import_run(struct import *import, size_t count,
                      enum tide_err (*work)(void *context, size_t index, struct tide_diag *diag),
                      void *context);
/* Adds a fraction of all work to the progress, and prints that every ten seconds. */
void tide__import_progress(struct import *import, double share, bool is_resumed);
/* Returns the fraction of all work that this run has done. */
double tide__import_done(const struct import *import);
/* Ends the line of a summary with what could not be read, and returns the exit code. */
int tide__import_finish(const struct import *import, bool is_complete);

struct import_text {
    char text[72];
};
struct import_text tide__import_time_text(int64_t ms);
struct import_text tide__import_duration_text(double ms);

/* ---- Reading ---- */

/* A response broke off after the sink had got a part of it. */
#define IMPORT_INTERRUPTED TIDE_ERR_CONFLICT

/* The downsampled data of one series, in order of time. */
struct import_windows {
    const struct tide_tsdb_window *items;
    size_t count;
    int64_t resolution_ms;
};

/* The first member of whatever receives series. Arguments are borrowed during the call. An error
 * ends the reading. */
struct import_sink {
    /* Begins a series, which may have come before. Returns TIDE_END to skip it. */
    enum tide_err (*series)(struct import_sink *sink, struct tide_labels labels,
                            struct tide_diag *diag);
    /* Takes at least one sample: all floats or all histograms, in order of time. */
    enum tide_err (*samples)(struct import_sink *sink, const struct tide_series_samples *run,
                             struct tide_diag *diag);
    /* Takes all windows of the series instead, at least one, if the task has a resolution. */
    enum tide_err (*windows)(struct import_sink *sink, const struct import_windows *windows,
                             struct tide_diag *diag);
};

/* One pass over a task. The sink may look at it. */
struct import_reading {
    struct import *import;
    const struct import_task *task;
    struct tide_import_range range; /* Within that of the task. */
    uint64_t skip;                  /* Series of blocks that an earlier run has stored. */
    double share;                   /* What this pass adds to the progress. */

    uint64_t position; /* Series of blocks that are complete. */
    uint64_t deleted;  /* Samples under tombstones. */
    bool is_damaged;   /* Something could not be read. That is printed, and is no error. */
};

/* pipeline.c: reads a task, and applies the external labels, --match, --label and relabeling. */
TIDE_CHECK_RESULT enum tide_err tide__import_read(struct import_reading *reading,
                                                  struct import_sink *sink, struct tide_diag *diag);
/* Returns whether one of the first `count` selectors matches. */
bool tide__import_selects(const struct tide_import_selectors *selectors, size_t count,
                          struct tide_labels labels);
/* Returns the samples of a run that are in a range. */
struct tide_series_samples tide__import_clip(const struct tide_series_samples *run,
                                             struct tide_import_range range);

/* source_blocks.c: merges the blocks of a task. */
TIDE_CHECK_RESULT enum tide_err tide__import_read_blocks(struct import_reading *reading,
                                                         struct import_sink *sink,
                                                         struct tide_diag *diag);
/* source_remote.c. Errors: TIDE_ERR_CORRUPT, the server's response for this range is unusable;
 * IMPORT_INTERRUPTED; TIDE_ERR_INVALID, it refuses the request; those of the client and the sink.
 */
TIDE_CHECK_RESULT enum tide_err tide__import_read_remote(const struct tide_import_remote *remote,
                                                         struct tide_import_range range,
                                                         struct import_sink *sink,
                                                         struct tide_diag *diag);

/* ---- aggregates.c ---- */

/* Gets one aggregate of at least one window, with its real timestamps. It is in the arena, and
 * borrows the histograms. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__import_aggregate(const struct import_windows *windows,
                                                       enum tide_downsample_aggregate aggregate,
                                                       struct tide_arena *arena,
                                                       struct tide_series_samples *out);
/* Returns the times that the aggregates of the windows in a range can have. */
struct tide_import_range tide__import_intervals_of(struct tide_import_range range,
                                                   int64_t resolution_ms);

/* ---- journal.c: how far each task is stored ---- */

#define IMPORT_TASK_DONE UINT64_MAX

/* Threads: any may get and put. */
struct import_journal {
    struct tide_buf path;
    struct tide_map positions; /* From earlier runs. */
    uint64_t fingerprint;
    atomic_bool is_unwritable;
};
/* Reads the file, if there is one. The caller closes the journal also after an error. */
TIDE_CHECK_RESULT enum tide_err tide__import_journal_open(const struct tide_import_options *options,
                                                          struct import_journal *journal,
                                                          struct tide_diag *diag);
uint64_t tide__import_journal_get(const struct import_journal *journal, uint64_t task);
/* A failure is only printed, because it costs no sample. */
void tide__import_journal_put(struct import_journal *journal, uint64_t task, uint64_t position);
void tide__import_journal_close(struct import_journal *journal, bool removes);

/* ---- Storing ---- */

#define IMPORT_REFUSALS_PRINTED_MAX 10

/* What the threads share while they store tasks. A window counts as one sample. */
struct import_transfer {
    struct import *import;
    struct import_journal journal;
    _Atomic uint64_t refused, deleted;
    atomic_uint refusals;
};

/* upload.c: reads and stores a task with a resolution, and records it in the journal. */
TIDE_CHECK_RESULT enum tide_err tide__import_upload(struct import_transfer *transfer,
                                                    const struct import_reading *reading,
                                                    struct tide_diag *diag);

/* ---- The three modes. Each prints a summary and returns the exit code. ---- */

int tide__import_send(struct import *import);
int tide__import_estimate(struct import *import);
int tide__import_verify(struct import *import);

static inline bool tide__import_refuses_starts(const struct tide_import_options *options)
{
    return !options->drops_starts && !options->verify;
}

#endif
