#include "tide/blockfile/external_sort.h"

#include "tide/base/heap.h"
#include "tide/base/mem.h"
#include "tide/blockfile/spill_file.h"

#include <stdlib.h>

struct tide_sorter {
    struct tide_sorter_options options;
    struct tide_spill *spill;
    struct tide_buf records; /* It holds the run that is being collected. */
    /* While reading: a binary heap of the runs that have records left, by their next one. A frame
     * begins on the heap and has whole records, so these are aligned. */
    struct tide_spill_stream *runs;
    size_t run_count, run_capacity;
    bool is_reading;
};

enum tide_err tide_sorter_new(const struct tide_sorter_options *options, struct tide_sorter **out)
{
    struct tide_sorter *s = tide_mem_new(sizeof(*s));

    if (s == NULL || tide_spill_new(options->path, options->run_bytes, &s->spill) != TIDE_OK) {
        tide_mem_free(s);
        return TIDE_ERR_NO_MEMORY;
    }
    s->options = *options;
    *out = s;
    return TIDE_OK;
}

void tide_sorter_free(struct tide_sorter *s)
{
    if (s == NULL)
        return;
    for (size_t i = 0; i < s->run_count; i++)
        tide_spill_stream_deinit(&s->runs[i]);
    tide_mem_free(s->runs);
    tide_buf_deinit(&s->records);
    tide_spill_free(s->spill);
    tide_mem_free(s);
}

static enum tide_err run_write(struct tide_sorter *s, struct tide_diag *diag)
{
    const size_t each = s->options.record_bytes;
    struct tide_spill_stream *run;
    enum tide_err err =
        tide_mem_grow((void **)&s->runs, &s->run_capacity, s->run_count + 1, sizeof(*run));

    if (err != TIDE_OK)
        return err;
    run = &s->runs[s->run_count++];
    *run = (struct tide_spill_stream){.frames = NULL};
    qsort(s->records.ptr, s->records.len / each, each, s->options.compare);
    for (size_t at = 0; err == TIDE_OK && at < s->records.len; at += each) {
        tide_buf_add(&run->buf, s->records.ptr + at, each);
        err = tide_spill_put(s->spill, run, diag);
    }
    s->records.len = 0;
    return err == TIDE_OK ? tide_spill_close(s->spill, run, diag) : err;
}

enum tide_err tide_sorter_add(struct tide_sorter *s, const void *record, struct tide_diag *diag)
{
    tide_buf_add(&s->records, record, s->options.record_bytes);
    if (s->records.failed)
        return TIDE_ERR_NO_MEMORY;
    /* qsort() may take as much memory again. */
    return 2 * (s->records.len + s->options.record_bytes) > s->options.run_bytes
               ? run_write(s, diag)
               : TIDE_OK;
}

static bool precedes(const void *context, const void *a, const void *b)
{
    const struct tide_sorter *s = context;
    const struct tide_spill_stream *x = a, *y = b;

    return s->options.compare(x->rest.rest.ptr, y->rest.rest.ptr) < 0;
}

static void sift_down(struct tide_sorter *s, size_t parent)
{
    const struct tide_spill_stream run = s->runs[parent];

    tide_heap_replace(s->runs, s->run_count, parent, &run, sizeof(run), precedes, s);
}

static enum tide_err reading_begin(struct tide_sorter *s, struct tide_diag *diag)
{
    enum tide_err err = s->records.len > 0 ? run_write(s, diag) : TIDE_OK;

    s->is_reading = true;
    tide_buf_deinit(&s->records);
    for (size_t i = s->run_count; err == TIDE_OK && i-- > 0;) {
        err = tide_spill_load(s->spill, &s->runs[i], diag);
        if (err == TIDE_OK)
            sift_down(s, i);
    }
    return err;
}

enum tide_err tide_sorter_next(struct tide_sorter *s, void *out, struct tide_diag *diag)
{
    enum tide_err err = s->is_reading ? TIDE_OK : reading_begin(s, diag);
    struct tide_spill_stream *first = s->runs;

    if (err != TIDE_OK || s->run_count == 0)
        return err != TIDE_OK ? err : TIDE_END;
    tide_get_copy(&first->rest, out, s->options.record_bytes);
    if (first->rest.rest.len > 0 || first->next_frame < first->frame_count) {
        err = tide_spill_get(s->spill, first, diag);
    } else {
        tide_spill_stream_deinit(first);
        *first = s->runs[--s->run_count];
    }
    if (err == TIDE_OK)
        sift_down(s, 0);
    return err;
}
