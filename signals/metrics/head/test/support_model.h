/* A head next to a naive model of it: arrays of samples and of encoded histograms. Random
 * operations are done to both, and every result is compared. */
#ifndef TIDE_HEAD_SUPPORT_MODEL_H
#define TIDE_HEAD_SUPPORT_MODEL_H

#include "tide/head/chunk_file.h"
#include "tide/head/head.h"

#define MODEL_SERIES_MAX 64u

/* splitmix64: seeded, the same everywhere. */
uint64_t model_random(uint64_t *state);

/* The pattern of a series' timestamps. */
enum model_kind {
    MODEL_STEADY,  /* With its target, sometimes a scrape is missing. */
    MODEL_FLAPPY,  /* Missing every other scrape or so. */
    MODEL_OWN,     /* Its own timestamps, though it has job and instance. */
    MODEL_LONE,    /* No instance. */
    MODEL_REPLICA, /* The same job and instance as the steady ones, written by a second sender. */
    MODEL_KINDS
};

struct model_histogram {
    int64_t ts_ms;
    int64_t start_ms;
    struct tide_buf bytes;
};

struct model_series {
    enum model_kind kind;
    unsigned target;
    bool exists; /* Has a reference now. */
    uint32_t ref;
    struct tide_sample *samples; /* In time order. */
    int64_t *starts_ms;          /* One for each. */
    size_t start_capacity;
    unsigned start_kind; /* The pattern of its start timestamps. */
    int64_t start_ms;    /* The one its samples have now. */
    size_t count;
    size_t capacity;
    unsigned histogram_percent; /* The share of histograms among its samples. */
    unsigned layout;            /* The layout of its next histogram, which sometimes changes. */
    uint64_t observations;
    struct model_histogram *histograms; /* In time order. */
    size_t histogram_count;
    size_t histogram_capacity;
};

struct model {
    struct tide_head_options options;
    struct tide_head *head;
    struct model_series series[MODEL_SERIES_MAX];
    size_t count;
    uint64_t random;
    int64_t now_ms;
    int64_t oldest_ms; /* Samples before it are rejected. */
};

void model_init(struct model *m, uint64_t seed);
/* The same with a chunk file, which may be NULL. */
void model_init_with(struct model *m, uint64_t seed, struct tide_chunk_file *file);
void model_deinit(struct model *m);
/* Labels of series i; storage is static, until the next call. */
struct tide_labels model_labels(size_t i, const struct model_series *s);
/* One scrape of all targets, with out-of-order samples, duplicates and conflicts among it, in one
 * call. */
void model_scrape(struct model *m);
/* An ascending backfill of one series. */
void model_backfill(struct model *m);
void model_truncate(struct model *m, int64_t before_ms);
/* Truncates one series after another, with appends and reads in between. Most keep some samples. */
void model_truncate_in_steps(struct model *m, int64_t before_ms);
/* Makes the index hibernate, if it is awake and packed. */
void model_hibernate(struct tide_head *head);
/* Returns the folder for temporary files. */
const char *model_folder(void);
/* Opens a chunk file in that folder. */
struct tide_chunk_file *model_chunk_file(uint64_t free_bytes_min);
/* Maps all queued chunks, however few. */
void model_map(struct tide_head *head);
/* Reads all series in a random time range, all at once and some in part. */
void model_compare(struct model *m);
/* The bytes of a checkpoint. The caller frees the buffer. */
struct tide_buf model_checkpoint(struct tide_head *head);
/* Replaces the head by one restored from its checkpoint; that one's checkpoint has the same bytes.
 */
void model_restart(struct model *m);
/* Copies the head while it gets samples, and goes on with the copy unless that became useless. */
void model_copy(struct model *m);
/* Writes a frozen view to a file and reads the file. */
struct tide_buf model_write(struct tide_head_frozen *frozen);

#endif
