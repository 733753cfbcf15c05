#include "output_series_private.h"

#include "alerts_private.h"
#include "group_private.h"
#include "labels_private.h"

#include "tide/base/mem.h"

/* A push is sent at most this often if shards have forgotten its references. */
#define TRIES 3
/* Maximum number of samples for a shard at once, and most bytes of their labels and histograms.
 * They have to fit into a push, also when it is decoded. */
#define PART_MAX 20000u
#define PART_BYTES_MAX ((size_t)12 << 20)

struct tide__output {
    struct tide_map_node node;
    struct tide_hash128 identity;
    struct tide_labels labels; /* Owned: one block. */
    uint32_t shard;            /* The shard that `ref` belongs to. */
    uint32_t ref;              /* TIDE_PUSH_NEW: the shard's reference is not known. */
    uint32_t turn;             /* The last evaluation that had it. */
    bool written;              /* The current value is stored, or rejected. */
    bool known;                /* The store has samples of the series. */
    uint64_t bits;             /* The bits of the value. */
    const struct tide_histogram *histogram;
};

static void output_free(void *entry)
{
    struct tide__output *output = entry;

    tide_mem_free((void *)(uintptr_t)output->labels.pairs);
    tide_mem_free(output);
}

void tide__outputs_deinit(struct tide__outputs *outputs)
{
    tide_map_clear(&outputs->series, output_free);
    tide_buf_deinit(&outputs->names);
    *outputs = (struct tide__outputs){0};
}

void tide__outputs_begin(struct tide__outputs *outputs)
{
    outputs->turn++;
}

/* ---- Finding series ---- */

/* Returns the series with these labels, which is added if it is new. */
static enum tide_err find(struct tide__outputs *outputs, const struct tide__appender *store,
                          struct tide_slice tenant, struct tide_labels labels,
                          struct tide__output **out)
{
    const struct tide_hash128 identity = tide_labels_identity(tenant, labels, store->identity_seed);
    struct tide__output *output = tide_map_get(&outputs->series, TIDE_MAP_KEY(identity));

    *out = output;
    if (output != NULL)
        return TIDE_OK;
    output = tide_mem_alloc(sizeof(*output));
    if (output == NULL)
        return TIDE_ERR_NO_MEMORY;
    *output = (struct tide__output){
        .identity = identity, .ref = TIDE_PUSH_NEW, .turn = outputs->turn - 1};
    if (!tide__pairs_copy(labels, &output->labels) ||
        tide_map_insert(&outputs->series, &output->node, TIDE_MAP_KEY(output->identity)) !=
            TIDE_OK) {
        output_free(output);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = output;
    return TIDE_OK;
}

enum tide_err tide__outputs_add(struct tide__outputs *outputs, const struct tide__appender *store,
                                struct tide_slice tenant, struct tide_labels labels, double value,
                                const struct tide_histogram *histogram)
{
    struct tide__output *output;
    enum tide_err err = find(outputs, store, tenant, labels, &output);

    if (err != TIDE_OK)
        return err;
    if (output->turn == outputs->turn)
        return TIDE_ERR_EXISTS;
    if (!output->known)
        tide__names_add(&outputs->names, labels);
    output->turn = outputs->turn;
    output->written = false;
    output->bits = tide_value_bits(value);
    output->histogram = histogram;
    return TIDE_OK;
}

enum tide_err tide__outputs_remember(struct tide__outputs *outputs,
                                     const struct tide__appender *store, struct tide_slice tenant,
                                     struct tide_labels labels)
{
    struct tide__output *output;
    enum tide_err err = find(outputs, store, tenant, labels, &output);

    if (err == TIDE_OK)
        output->known = true;
    return err;
}

/* ---- Writing ---- */

/* The outputs in the push for one shard. */
struct part {
    struct tide__output **series;     /* The new series, */
    struct tide__output **floats;     /* the series of each float sample, */
    struct tide__output **histograms; /* and of each histogram. */
    size_t series_count, float_count, histogram_count;
    size_t bytes; /* About what they take. */
};

struct writing {
    struct tide__outputs *const *list;
    size_t count;
    struct tide__pushes pushes;
    struct part *parts; /* One for each push. */
    uint64_t *refused;
};

static void take_result(void *context, uint32_t shard, const struct tide_push_result *result)
{
    const struct writing *writing = context;
    const struct part *part =
        &writing->parts[tide_tenant_routing_index(&writing->pushes.routing, shard)];
    const size_t count = part->float_count + part->histogram_count;

    for (size_t i = 0; i < part->series_count && i < result->new_ref_count; i++)
        part->series[i]->ref = result->new_refs[i];
    for (size_t i = 0; i < count; i++) {
        struct tide__output *output =
            i < part->float_count ? part->floats[i] : part->histograms[i - part->float_count];

        output->written = output->known = true;
    }
    for (size_t i = 0; i < result->reject_count && result->rejects[i].index < count; i++) {
        const size_t at = result->rejects[i].index;
        struct tide__output *output =
            at < part->float_count ? part->floats[at] : part->histograms[at - part->float_count];

        if (result->rejects[i].why == TIDE_ERR_NOT_FOUND) { /* The reference is lost. */
            output->ref = TIDE_PUSH_NEW;
            output->written = false;
        } else if (tide__rule_error_is_transient(result->rejects[i].why)) {
            output->written = false;
        } else {
            (*writing->refused)++;
        }
    }
}

/* Returns about how many bytes an output takes in a push. */
static size_t size_of(const struct tide__output *output)
{
    const struct tide_histogram *h = output->histogram;
    const size_t count = (output->ref & TIDE_PUSH_NEW) != 0 ? output->labels.count : 0;
    size_t bytes = count * sizeof(struct tide_label);

    for (size_t i = 0; i < count; i++)
        bytes += output->labels.pairs[i].name.len + output->labels.pairs[i].value.len;
    if (h != NULL)
        bytes += sizeof(*h) + 2 * sizeof(double) *
                                  ((size_t)h->positive_count + h->negative_count + h->custom_count);
    return bytes;
}

static void add_sample(const struct writing *writing, uint32_t index, struct tide__output *output,
                       int64_t ts_ms)
{
    struct tide_push_builder *builder = &writing->pushes.builders[index];
    struct part *part = &writing->parts[index];
    uint32_t ref = output->ref;

    if ((ref & TIDE_PUSH_NEW) != 0) {
        ref = tide_push_add_series(builder, output->identity, output->labels) | TIDE_PUSH_NEW;
        part->series[part->series_count++] = output;
    }
    if (output->histogram != NULL) {
        tide_push_add_histogram(builder, ref, ts_ms, output->histogram);
        part->histograms[part->histogram_count++] = output;
        return;
    }
    tide_push_add_sample(builder, ref, ts_ms, output->bits);
    part->floats[part->float_count++] = output;
}

/* Makes pushes of the outputs that are not written yet, as far as they have room. */
static enum tide_err make_parts(struct writing *writing, int64_t ts_ms, struct tide_arena *arena)
{
    const uint32_t shard_count = writing->pushes.routing.count;
    size_t *counts = tide_arena_new_array(arena, shard_count, sizeof(*counts));

    writing->parts = tide_arena_new_array(arena, shard_count, sizeof(*writing->parts));
    if (counts == NULL || writing->parts == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < writing->count; i++)
        TIDE_MAP_EACH (struct tide__output, output, &writing->list[i]->series) {
            const uint32_t index = tide__pushes_find(&writing->pushes, output->identity);

            if (output->shard !=
                writing->pushes.routing.shards[index].shard) /* A split has moved it. */
                output->ref = TIDE_PUSH_NEW;
            output->shard = writing->pushes.routing.shards[index].shard;
            counts[index] += !output->written;
        }
    for (uint32_t s = 0; s < shard_count; s++) {
        struct part *part = &writing->parts[s];

        if (counts[s] > PART_MAX)
            counts[s] = PART_MAX;
        if (counts[s] == 0)
            continue;
        part->series = tide_arena_alloc(arena, 3 * counts[s] * sizeof(struct tide__output *));
        if (part->series == NULL)
            return TIDE_ERR_NO_MEMORY;
        part->floats = part->series + counts[s];
        part->histograms = part->floats + counts[s];
    }
    for (size_t i = 0; i < writing->count; i++)
        TIDE_MAP_EACH (struct tide__output, output, &writing->list[i]->series) {
            const uint32_t index = tide__pushes_find(&writing->pushes, output->identity);
            struct part *part = &writing->parts[index];
            const size_t bytes = output->written ? 0 : size_of(output);

            if (bytes > PART_BYTES_MAX) { /* No push has room for it. */
                output->written = true;
                (*writing->refused)++;
            }
            if (output->written || counts[index] == 0 || part->bytes > PART_BYTES_MAX)
                continue;
            counts[index]--;
            part->bytes += bytes;
            add_sample(writing, index, output, ts_ms);
        }
    return TIDE_OK;
}

/* Sends what is not written yet, once. */
static enum tide_err write_once(struct tide__outputs *const *list, size_t count,
                                const struct tide__appender *store, struct tide_slice tenant,
                                int64_t ts_ms, uint64_t *refused)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct writing writing = {.list = list, .count = count, .refused = refused};
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY
                                      : tide__pushes_init(&writing.pushes, store->sink, tenant);

    if (err == TIDE_OK)
        err = make_parts(&writing, ts_ms, arena);
    if (err == TIDE_OK)
        err = tide__pushes_send(&writing.pushes, take_result, &writing);
    tide__pushes_deinit(&writing.pushes);
    tide_arena_free(arena);
    return err;
}

static size_t count_unwritten(struct tide__outputs *const *list, size_t count)
{
    size_t unwritten = 0;

    for (size_t i = 0; i < count; i++)
        TIDE_MAP_EACH (const struct tide__output, output, &list[i]->series)
            unwritten += !output->written;
    return unwritten;
}

static bool was_never_stored(const struct tide__outputs *outputs, const struct tide__output *output)
{
    (void)outputs;
    return !output->known;
}

/* Returns whether the evaluation lacks a series. */
static bool has_ended(const struct tide__outputs *outputs, const struct tide__output *output)
{
    return output->turn != outputs->turn;
}

static bool has_stored_marker(const struct tide__outputs *outputs,
                              const struct tide__output *output)
{
    return has_ended(outputs, output) && output->written;
}

static void forget(struct tide__outputs *outputs,
                   bool (*is_chosen)(const struct tide__outputs *outputs,
                                     const struct tide__output *output))
{
    TIDE_MAP_EACH (struct tide__output, output, &outputs->series)
        if (is_chosen(outputs, output)) {
            tide_map_remove(&outputs->series, &output->node);
            output_free(output);
        }
}

void tide__outputs_abort(struct tide__outputs *outputs)
{
    forget(outputs, was_never_stored);
}

/* Makes a staleness marker the value of each series that the evaluation lacks. */
static void add_markers(struct tide__outputs *outputs, bool stale)
{
    TIDE_MAP_EACH (struct tide__output, output, &outputs->series) {
        if (output->turn == outputs->turn)
            continue;
        output->written = !stale || !output->known;
        output->bits = TIDE_STALE_BITS;
        output->histogram = NULL;
    }
}

enum tide_err tide__outputs_write(struct tide__outputs *const *list, size_t count,
                                  const struct tide__appender *store, struct tide_slice tenant,
                                  int64_t ts_ms, bool stale, uint64_t *refused,
                                  struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    size_t left;
    int tries = 0;

    for (size_t i = 0; i < count; i++)
        add_markers(list[i], stale);
    left = count_unwritten(list, count);
    while (left > 0 && tries < TRIES && err == TIDE_OK) {
        const size_t before = left;

        err = write_once(list, count, store, tenant, ts_ms, refused);
        left = count_unwritten(list, count);
        if (err == TIDE_ERR_STALE_ROUTING)
            err = TIDE_OK;
        else
            tries += left == before;
    }
    if (err == TIDE_OK && left > 0)
        err = TIDE_ERR_UNAVAILABLE;
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "the results were not stored: %s", tide_err_text(err));
    for (size_t i = 0; i < count; i++)
        forget(list[i], has_ended);
    return TIDE_OK;
}

void tide__outputs_write_available(struct tide__outputs *const *list, size_t count,
                                   const struct tide__appender *store, struct tide_slice tenant,
                                   int64_t ts_ms, uint64_t *refused)
{
    size_t before = 0, left = count_unwritten(list, count);

    for (size_t i = 0; i < count; i++)
        before += list[i]->series.count;
    /* Each round waits for the unavailable shards, so there is none if one push had room for all.
     */
    while (left > 0 && left < before && before > PART_MAX) {
        before = left;
        (void)write_once(list, count, store, tenant, ts_ms, refused);
        left = count_unwritten(list, count);
    }
    *refused += left;
    for (size_t i = 0; i < count; i++) {
        forget(list[i], has_stored_marker);
        tide__outputs_abort(list[i]);
    }
}
