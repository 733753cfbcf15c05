/* Start timestamps: since when the counters of a series have been counting, according to the
 * client. They change only when a counter is reset, so a series stores the times at which the start
 * timestamp of its samples changed. The table contains only series with start timestamps. */
#ifndef TIDE_HEAD_START_TIMESTAMPS_PRIVATE_H
#define TIDE_HEAD_START_TIMESTAMPS_PRIVATE_H

#include "tide/base/err.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define TIDE__STARTS_PAGE 64u

/* Samples from from_ms up to the next change have been counted since start_ms. 0 means unknown. */
struct tide__start {
    int64_t from_ms;
    int64_t start_ms;
};

/* Changes rise in from_ms, and neighbours differ in start_ms. The first start_ms is not 0, since
 * samples before it have none anyway. Empty: the series has no start timestamps. */
struct tide__starts {
    struct tide__start *changes;
    size_t count;
    size_t capacity;
};

struct tide__starts_page {
    uint32_t used;
    struct tide__starts items[TIDE__STARTS_PAGE];
};

/* Indexed by reference, in pages. A zeroed table is empty. */
struct tide__starts_table {
    struct tide__starts_page **pages;
    size_t page_count;
    uint64_t series;
    uint64_t changes; /* Number of changes of all series. */
    uint64_t bytes;
};

/* Returns the entry of a series, or NULL if it has no start timestamps. */
static inline const struct tide__starts *tide__starts_find(const struct tide__starts_table *table,
                                                           uint32_t ref)
{
    size_t page = ref / TIDE__STARTS_PAGE;
    const struct tide__starts *starts;

    if (page >= table->page_count || table->pages[page] == NULL)
        return NULL;
    starts = &table->pages[page]->items[ref % TIDE__STARTS_PAGE];
    return starts->count == 0 ? NULL : starts;
}

/* Sets the start timestamp of the sample at ts_ms, without changing that of others. newest: the
 * series has no later sample. *any is set to whether the series has any start timestamps now.
 * Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__starts_set(struct tide__starts_table *table, uint32_t ref,
                                                 int64_t ts_ms, int64_t start_ms, bool newest,
                                                 bool *any);
/* Appends a change while a checkpoint is restored. Errors: TIDE_ERR_CORRUPT, it violates the rules
 * of struct tide__starts; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__starts_add(struct tide__starts_table *table, uint32_t ref,
                                                 struct tide__start change);
void tide__starts_remove(struct tide__starts_table *table, uint32_t ref);
/* Drops changes that only concern samples before cut_ms. Returns whether any are left. */
bool tide__starts_cut(struct tide__starts_table *table, uint32_t ref, int64_t cut_ms);
/* Gets the start timestamps of count samples at increasing times. Returns false if none has one. */
bool tide__starts_fill(const struct tide__starts *starts, const int64_t *times_ms, size_t count,
                       int64_t *out);
void tide__starts_deinit(struct tide__starts_table *table);

/* Makes room for a page in a table of pointers to pages, which are NULL at first. Adds what the
 * table grows by to *bytes. */
TIDE_CHECK_RESULT enum tide_err tide__pages_grow(void **pages, size_t *count, uint64_t *bytes,
                                                 size_t page);

#endif
