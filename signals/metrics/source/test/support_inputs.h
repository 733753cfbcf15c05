/* Inputs to merge, in memory: series with samples, some of them in several inputs. */
#ifndef TIDE_SOURCE_SUPPORT_INPUTS_H
#define TIDE_SOURCE_SUPPORT_INPUTS_H

#include "tide/source/merge.h"

#define SERIES_MAX 48u
#define SAMPLES_MAX 64u
#define INPUTS_MAX 64u
#define TARGETS 4u
#define TENANT TIDE_SLICE("t")
#define IDENTITY_SEED 7u

struct plain_sample {
    int64_t ts_ms;
    uint64_t bits;
    const struct tide_histogram *histogram;
    int64_t start_ms;
};
struct plain_series {
    size_t count;
    struct plain_sample samples[SAMPLES_MAX];
};
struct plain_input {
    uint32_t shard;
    uint64_t index;
    bool keeps;       /* Its sets keep timestamps from read to read. */
    bool without_key; /* They have no order_key. */
    bool has[SERIES_MAX];
    struct plain_series series[SERIES_MAX];
};

/* Series are numbered in their order; series i is of target i % TARGETS, whose timestamps its
 * samples have. */
struct world {
    uint64_t seed; /* Seed of the random inputs. */
    size_t series_count;
    struct tide_label labels[SERIES_MAX][3];
    size_t label_counts[SERIES_MAX];
    char texts[SERIES_MAX][24];
    uint32_t keys[SERIES_MAX];
    struct plain_input inputs[INPUTS_MAX];
    size_t input_count;
};

uint64_t draw(struct world *world);
/* Series without samples. collide: several have one key, which only sets with order_key can
 * know. */
void world_init(struct world *world, uint64_t seed, size_t series_count, bool collide);
struct tide_labels world_labels(const struct world *world, size_t i);
/* Returns the number in the world of series i of a set. */
size_t world_number(const struct world *world, struct tide_series_set *set, size_t i);
/* One of a few; NULL is none of them. */
const struct tide_histogram *histogram_at(size_t i);
/* Adds it after the others of the series; their order is the caller's matter. */
void input_add(struct plain_input *input, size_t series, const struct plain_sample *sample);
void series_sort(struct plain_series *series);

enum split {
    BY_TIME,     /* An input has a time range of all series. */
    BY_SERIES,   /* An input has some series whole. */
    ANYHOW,      /* Each sample is in some input. */
    WITH_DOUBLES /* In several inputs, and with other values too. */
};
/* Random samples in random inputs. */
void world_fill(struct world *world, enum split split, size_t input_count);

/* A set over the input, which must outlive it; select: its matchers count, NULL: all. With
 * any_order the set is sorted by labels, and has `sort` and `reorder`. live: counts sets that are
 * not freed. NULL: no memory. */
struct tide_series_set *input_set(const struct world *world, const struct plain_input *input,
                                  const struct tide_select *select,
                                  struct tide_query_limits *limits, _Atomic long *live);

/* The model: all samples of a series that count, in time order. out: room for all of it. */
size_t expected(const struct world *world, size_t series, int64_t mint_ms, int64_t maxt_ms,
                const struct tide_tombstone *tombstones, size_t tombstone_count,
                struct plain_sample *out);
void compare_samples(const struct tide_series_samples *got, const struct plain_sample *want,
                     size_t count);

#endif
