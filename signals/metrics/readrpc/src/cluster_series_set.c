/* The series of all shards as one set, in the order of the shards. So the order is that of a single
 * process, whichever nodes lead the shards.
 *
 * Readers go through a set in runs of series; several readers may take runs in turn. From the
 * second run on, the next runs are prefetched while the query works on this one. */
#include "client_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <stdlib.h>

/* Number of runs that are prefetched. They are as long as the last one. */
#define PREFETCH_RUNS ((size_t)4)

/* The series of one shard. */
struct part {
    size_t range;                  /* The index of its keys in the ranges of the fanout. */
    struct tide_read_call *call;   /* The node that has them; NULL: this process, */
    struct tide_read_local *local; /* else NULL. */
    size_t first;                  /* Index of the first one in the node's set. */
    size_t count;
    size_t start; /* Its index in this set. */
};

/* A run whose samples were requested. It is kept until readers have taken all of it. */
struct fetch {
    struct fetch *next;
    size_t first, count;
    size_t left;    /* Series that no reader has taken yet. */
    unsigned users; /* Readers that are taking some. */
    int64_t mint_ms, maxt_ms;
    size_t piece_count;
    enum tide_err err;
    struct fetched {
        const struct part *part;
        size_t first, count;                /* In the node's set. */
        struct tide__sample_request *piece; /* NULL: this process has them. */
        size_t skip;                        /* Series before them in the piece. */
        bool borrows;                       /* The piece belongs to an earlier item. */
    } pieces[];
};

struct set {
    struct tide_series_set base;
    struct tide_query_limits *limits;
    struct tide_read_fanout fan; /* The calls that selected the series. */
    struct part *parts;
    size_t part_count;

    /* Guarded by the session's lock. */
    struct fetch *fetches;
    /* The progress of the readers, which predicts which runs they need next. */
    int64_t scan_mint_ms, scan_maxt_ms;
    size_t scan_next; /* All series before it were requested. */
    size_t scan_run;  /* Length of the longest run. */
};

static struct part *part_of(const struct set *set, size_t i)
{
    size_t low = 0, high = set->part_count;

    while (high - low > 1) { /* Find the last one that starts at i or before. */
        const size_t middle = low + (high - low) / 2;

        if (set->parts[middle].start <= i)
            low = middle;
        else
            high = middle;
    }
    return &set->parts[low];
}

static struct tide_series_set *local_set(const struct tide_read_local *local)
{
    TIDE_ASSERT(local != NULL); /* Each part has either a call or a local read. */
    return local->cursor;
}

/* ---- Labels ---- */

/* Returns the number that series i has in the set of its node. */
static size_t node_number(const struct part *part, size_t i)
{
    const size_t at = part->first + (i - part->start);

    return part->call != NULL && tide__selection_of(part->call)->order != NULL
               ? tide__selection_of(part->call)->order[at]
               : at;
}

static enum tide_err set_labels(struct tide_series_set *base, size_t i, struct tide_arena *arena,
                                struct tide_labels *out)
{
    const struct part *part = part_of((struct set *)base, i);
    const size_t at = node_number(part, i);

    if (part->call != NULL)
        return tide_label_table_get(&tide__selection_of(part->call)->table, at, arena, out);
    return local_set(part->local)->ops->labels(local_set(part->local), at, arena, out);
}

static enum tide_err set_label_values(struct tide_series_set *base, size_t first, size_t count,
                                      struct tide_slice name, struct tide_slice *out)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const struct part *part = part_of((struct set *)base, first + i);
        const size_t at = node_number(part, first + i);

        if (part->call != NULL)
            out[i] = tide_label_table_value(&tide__selection_of(part->call)->table, at, name);
        else
            err = tide_series_label_values(local_set(part->local), at, 1, name, &out[i]);
    }
    return err;
}

/* ---- Requesting samples ---- */

static void fetch_drop_locked(struct fetch *fetch)
{
    for (size_t i = 0; i < fetch->piece_count; i++)
        if (fetch->pieces[i].piece != NULL && !fetch->pieces[i].borrows)
            tide__sample_request_drop_locked(fetch->pieces[i].piece);
    tide_mem_free(fetch);
}

/* Requests the series of item i from a node, and those of later items that the node has if the run
 * is short. They follow each other in the node's set. */
static enum tide_err request_page_locked(struct fetch *fetch, size_t i)
{
    struct fetched *item = &fetch->pieces[i];
    size_t count = item->count;
    enum tide_err err;

    for (size_t k = i + 1;
         fetch->count <= tide_knobs.read_joined_series_max && k < fetch->piece_count; k++) {
        struct fetched *later = &fetch->pieces[k];

        if (later->part->call != item->part->call)
            continue;
        TIDE_ASSERT(later->first == item->first + count);
        later->skip = count;
        later->borrows = true;
        count += later->count;
    }
    err = tide__sample_request_start_locked(item->part->call, item->first, count, fetch->mint_ms,
                                            fetch->maxt_ms, &item->piece);
    for (size_t k = i + 1; k < fetch->piece_count; k++)
        if (fetch->pieces[k].borrows && fetch->pieces[k].part->call == item->part->call)
            fetch->pieces[k].piece = item->piece;
    return err;
}

/* Requests a run. Returns NULL if there is no memory; any other failure is kept in the fetch for
 * the reader that wants it. */
static struct fetch *fetch_start_locked(struct set *set, size_t first, size_t count,
                                        int64_t mint_ms, int64_t maxt_ms)
{
    const struct part *from = part_of(set, first);
    const struct part *to = part_of(set, first + count - 1);
    const size_t parts = (size_t)(to - from) + 1;
    struct fetch *fetch = tide_mem_new(sizeof(*fetch) + parts * sizeof(fetch->pieces[0]));

    if (fetch == NULL)
        return NULL;
    fetch->first = first;
    fetch->count = fetch->left = count;
    fetch->mint_ms = mint_ms;
    fetch->maxt_ms = maxt_ms;
    for (const struct part *part = from; part <= to; part++) {
        const size_t skip = first > part->start ? first - part->start : 0;
        const size_t end = first + count - part->start;
        const size_t here = (end < part->count ? end : part->count) - skip;

        if (here > 0)
            fetch->pieces[fetch->piece_count++] =
                (struct fetched){.part = part, .first = part->first + skip, .count = here};
    }
    for (size_t i = 0; fetch->err == TIDE_OK && i < fetch->piece_count; i++)
        if (fetch->pieces[i].part->call != NULL && !fetch->pieces[i].borrows)
            fetch->err = request_page_locked(fetch, i);
    return fetch;
}

/* Returns the fetch with series i, or NULL if it was not requested. */
static struct fetch *fetch_of_locked(const struct set *set, size_t i, int64_t mint_ms,
                                     int64_t maxt_ms)
{
    for (struct fetch *fetch = set->fetches; fetch != NULL; fetch = fetch->next)
        if (i >= fetch->first && i - fetch->first < fetch->count && fetch->mint_ms == mint_ms &&
            fetch->maxt_ms == maxt_ms)
            return fetch;
    return NULL;
}

/* Requests those series of a run that were not requested yet. Returns false if there is no
 * memory. */
static bool fetch_run_locked(struct set *set, size_t first, size_t count, int64_t mint_ms,
                             int64_t maxt_ms)
{
    const size_t end = first + count;

    while (first < end) {
        struct fetch *fetch = fetch_of_locked(set, first, mint_ms, maxt_ms);
        size_t to = first + 1;

        if (fetch != NULL) {
            first = fetch->first + fetch->count;
            continue;
        }
        while (to < end && fetch_of_locked(set, to, mint_ms, maxt_ms) == NULL)
            to++;
        fetch = fetch_start_locked(set, first, to - first, mint_ms, maxt_ms);
        if (fetch == NULL)
            return false;
        fetch->next = set->fetches;
        set->fetches = fetch;
        first = to;
    }
    return true;
}

/* Drops fetches that were taken; all: also those that were not. */
static void fetches_drop_locked(struct set *set, bool all)
{
    for (struct fetch **at = &set->fetches; *at != NULL;) {
        struct fetch *fetch = *at;

        if (all)
            fetch->left = 0; /* One in use is dropped when its last user is done. */
        if (fetch->left > 0 || fetch->users > 0) {
            at = &fetch->next;
            continue;
        }
        *at = fetch->next;
        fetch_drop_locked(fetch);
    }
}

/* Requests a run, and prefetches the runs after it if the readers go through the set in order. */
static bool fetch_ahead_locked(struct set *set, size_t first, size_t count, int64_t mint_ms,
                               int64_t maxt_ms)
{
    const size_t after = first + count;
    const size_t run = count > set->scan_run ? count : set->scan_run;
    /* Several readers arrive in roughly this order. */
    const bool goes_on = set->scan_next > 0 && set->scan_mint_ms == mint_ms &&
                         set->scan_maxt_ms == maxt_ms &&
                         first <= set->scan_next + PREFETCH_RUNS * run &&
                         set->scan_next <= after + 2 * PREFETCH_RUNS * run;

    if (goes_on) {
        set->scan_run = run;
    } else {
        fetches_drop_locked(set, true);
        set->scan_mint_ms = mint_ms;
        set->scan_maxt_ms = maxt_ms;
        set->scan_next = after;
        set->scan_run = count;
    }
    if (set->scan_next < after)
        set->scan_next = after;
    if (!fetch_run_locked(set, first, count, mint_ms, maxt_ms))
        return false;
    while (goes_on && set->scan_next < set->base.count &&
           set->scan_next < after + PREFETCH_RUNS * count) {
        const size_t left = set->base.count - set->scan_next;
        const size_t here = left < count ? left : count;

        if (!fetch_run_locked(set, set->scan_next, here, mint_ms, maxt_ms))
            break; /* A reader will request it. */
        set->scan_next += here;
    }
    return true;
}

static enum tide_err fetch_wait_locked(struct set *set, const struct fetch *fetch)
{
    enum tide_err err = fetch->err;

    for (size_t i = 0; err == TIDE_OK && i < fetch->piece_count;) {
        const struct tide__sample_request *piece = fetch->pieces[i].piece;

        if (piece == NULL || piece->complete) {
            err = piece == NULL ? TIDE_OK : piece->err;
            i++;
            continue;
        }
        tide_read_session_wait_locked(set->fan.session);
        if (set->limits != NULL)
            err = tide_query_check(set->limits);
    }
    return err;
}

/* ---- Samples ---- */

/* Takes count series into a batch, after skipping some. */
struct copy_state {
    size_t skip, count;
    struct tide_series_samples *out;
    struct tide_arena *arena;
};

/* Decodes one message and takes the wanted series. */
static enum tide_err take_message(struct copy_state *t, struct tide_slice bytes)
{
    struct tide__read_samples response;
    struct tide_series_samples *all;
    size_t count;
    enum tide_err err = tide__read_samples_open(bytes, &response);

    if (err != TIDE_OK)
        return err;
    if (t->skip >= response.series_count) {
        t->skip -= response.series_count;
        return TIDE_OK;
    }
    if (t->skip == 0 && response.series_count <= t->count) {
        all = t->out;
    } else {
        all = tide_arena_new_array(t->arena, response.series_count, sizeof(*all));
        if (all == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    err = tide__read_samples_decode(&response, t->arena, all);
    count = response.series_count - t->skip < t->count ? response.series_count - t->skip : t->count;
    if (err == TIDE_OK && all != t->out)
        memcpy(t->out, all + t->skip, count * sizeof(*all));
    t->skip = 0;
    t->count -= count;
    t->out += count;
    return err;
}

/* Takes series of this process into a batch with series of other nodes. They are encoded and
 * decoded, so that all of the batch is in one arena. */
static enum tide_err take_local(struct copy_state *t, const struct tide_read_local *local,
                                size_t first, size_t count, int64_t mint_ms, int64_t maxt_ms)
{
    struct tide_batch own = {.arena = tide_arena_new(0)};
    enum tide_err err = own.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    first += t->skip;
    count -= t->skip;
    count = count < t->count ? count : t->count;
    t->skip = 0;
    while (err == TIDE_OK && count > 0) {
        struct tide_buf message = {0};
        size_t done = 0;

        err = local_set(local)->ops->read(local_set(local), first, count, mint_ms, maxt_ms, &own);
        if (err == TIDE_OK)
            err = tide__read_batch_encode(0, &own, &message, &done);
        if (err == TIDE_OK)
            err = take_message(t, tide_buf_view(&message));
        tide_buf_deinit(&message);
        first += done;
        count -= done;
    }
    tide_arena_free(own.arena);
    return err;
}

/* Takes the series of one item from its complete piece. */
static enum tide_err take_piece(struct copy_state *t, const struct fetched *item)
{
    const size_t left = item->count - t->skip;
    const size_t count = left < t->count ? left : t->count;
    struct copy_state own = {
        .skip = item->skip + t->skip, .count = count, .out = t->out, .arena = t->arena};
    enum tide_err err = TIDE_OK;

    for (const struct tide__page *m = item->piece->first;
         err == TIDE_OK && m != NULL && own.count > 0; m = m->next)
        err = take_message(&own, m->bytes);
    if (err == TIDE_OK && own.count > 0)
        err = TIDE_ERR_CORRUPT;
    t->skip = 0;
    t->count -= count;
    t->out += count;
    return err;
}

/* Takes series from a complete fetch. */
static enum tide_err take_fetch(const struct fetch *fetch, struct copy_state *t)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && t->count > 0 && i < fetch->piece_count; i++) {
        const struct fetched *item = &fetch->pieces[i];

        if (t->skip >= item->count)
            t->skip -= item->count;
        else if (item->piece == NULL)
            err = take_local(t, item->part->local, item->first, item->count, fetch->mint_ms,
                             fetch->maxt_ms);
        else
            err = take_piece(t, item);
    }
    return err;
}

static enum tide_err count_samples(struct set *set, const struct tide_batch *batch)
{
    uint64_t samples = 0;

    for (size_t i = 0; i < batch->count; i++)
        samples += tide_samples_all(&batch->series[i]);
    return tide_query_count_samples(set->limits, samples);
}

/* Takes a run from the fetches that hold it. */
static enum tide_err take_run_locked(struct set *set, size_t first, size_t count, int64_t mint_ms,
                                     int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide_read_session *session = set->fan.session;
    const size_t end = first + count;
    enum tide_err err = TIDE_OK;

    for (size_t at = first; err == TIDE_OK && at < end;) {
        struct fetch *fetch = fetch_of_locked(set, at, mint_ms, maxt_ms);
        struct copy_state t = {.out = &batch->series[at - first], .arena = batch->arena};
        size_t here;

        if (fetch == NULL) { /* Another reader has dropped it. */
            if (!fetch_run_locked(set, at, end - at, mint_ms, maxt_ms))
                return TIDE_ERR_NO_MEMORY;
            continue;
        }
        here = fetch->first + fetch->count - at;
        here = here < end - at ? here : end - at;
        t.skip = at - fetch->first;
        t.count = here;
        fetch->users++;
        err = fetch_wait_locked(set, fetch);
        if (err == TIDE_OK) {
            tide_read_session_unlock(session); /* A complete fetch is immutable. */
            err = take_fetch(fetch, &t);
            tide_read_session_lock(session);
            if (err == TIDE_OK && t.count > 0)
                err = TIDE_ERR_CORRUPT;
        }
        fetch->users--;
        fetch->left -= here < fetch->left ? here : fetch->left;
        at += here;
    }
    return err;
}

static enum tide_err read_remote(struct set *set, size_t first, size_t count, int64_t mint_ms,
                                 int64_t maxt_ms, struct tide_batch *batch)
{
    struct tide_read_session *session = set->fan.session;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide_arena_reset(batch->arena);
    batch->series = tide_arena_new_array(batch->arena, count, sizeof(*batch->series));
    batch->count = count;
    if (batch->series == NULL)
        return err;
    tide_read_session_lock(session);
    if (fetch_ahead_locked(set, first, count, mint_ms, maxt_ms))
        err = take_run_locked(set, first, count, mint_ms, maxt_ms, batch);
    fetches_drop_locked(set, false);
    tide_read_session_unlock(session);
    /* The other node has counted the samples, and both limits have the same error. */
    if (err == TIDE_ERR_LIMIT && set->limits != NULL && set->limits->samples_max != 0)
        tide_diag_set(batch->diag,
                      "query exceeded the limit on samples or on memory in an ingester");
    return err;
}

static enum tide_err set_read(struct tide_series_set *base, size_t first, size_t count,
                              int64_t mint_ms, int64_t maxt_ms, struct tide_batch *batch)
{
    struct set *set = (struct set *)base;
    enum tide_err err = set->limits == NULL ? TIDE_OK : tide_query_check(set->limits);
    const struct part *part;

    if (err != TIDE_OK)
        return err;
    if (count == 0) {
        batch->count = 0;
        return TIDE_OK;
    }
    TIDE_ASSERT(first < set->base.count && count <= set->base.count - first);
    part = part_of(set, first);
    if (part->local != NULL && first + count <= part->start + part->count)
        err = local_set(part->local)
                  ->ops->read(local_set(part->local), part->first + (first - part->start), count,
                              mint_ms, maxt_ms, batch);
    else
        err = read_remote(set, first, count, mint_ms, maxt_ms, batch);
    return err == TIDE_OK ? count_samples(set, batch) : err;
}

/* ---- The set ---- */

static void set_free(struct tide_series_set *base)
{
    struct set *set = (struct set *)base;

    if (set->fan.session != NULL) {
        tide_read_session_lock(set->fan.session);
        fetches_drop_locked(set, true);
        tide_read_session_unlock(set->fan.session);
    }
    tide_read_fanout_deinit(&set->fan);
    tide_mem_free(set->parts);
    tide_mem_free(set);
}

/* Puts the series of this process in order. Other nodes have sorted theirs. Shards do not mix, so
 * all parts stay where they are. */
static enum tide_err set_sort(struct tide_series_set *base)
{
    const struct set *set = (const struct set *)base;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < set->fan.call_count; i++) {
        tide_mem_free(tide__selection_of(set->fan.calls[i])->order);
        tide__selection_of(set->fan.calls[i])->order = NULL;
    }
    for (const struct tide_read_local *l = set->fan.locals; err == TIDE_OK && l != NULL;
         l = l->next)
        if (local_set(l) != NULL && local_set(l)->ops->sort != NULL)
            err = local_set(l)->ops->sort(local_set(l));
    return err;
}

/* Translates an order of the whole set into one of the `count` series of a call or of a local set.
 * The caller frees *out, also after a failure. */
static enum tide_err node_order(const struct set *set, const uint32_t *order, struct part node,
                                size_t count, uint32_t **out)
{
    *out = tide_mem_array(count, sizeof(**out));
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (const struct part *part = set->parts; part < set->parts + set->part_count; part++) {
        if (part->call != node.call || part->local != node.local)
            continue;
        for (size_t i = 0; i < part->count; i++) {
            const size_t from = order[part->start + i];

            if (from < part->start || from - part->start >= part->count)
                return TIDE_ERR_UNSUPPORTED;
            (*out)[part->first + i] = (uint32_t)(part->first + (from - part->start));
        }
    }
    return TIDE_OK;
}

/* Other nodes keep their order, and get requests for lists of series. */
static enum tide_err set_reorder(struct tide_series_set *base, const uint32_t *order)
{
    const struct set *set = (const struct set *)base;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < set->fan.call_count; i++) {
        struct tide_read_call *call = set->fan.calls[i];

        TIDE_ASSERT(tide__selection_of(call)->order == NULL); /* The set is sorted. */
        err = node_order(set, order, (struct part){.call = call},
                         tide__selection_of(call)->table.series_count,
                         &tide__selection_of(call)->order);
    }
    for (struct tide_read_local *l = set->fan.locals; err == TIDE_OK && l != NULL; l = l->next) {
        uint32_t *own;

        if (local_set(l) == NULL || local_set(l)->count == 0)
            continue;
        err = node_order(set, order, (struct part){.local = l}, local_set(l)->count, &own);
        if (err == TIDE_OK)
            err = local_set(l)->ops->reorder == NULL
                      ? TIDE_ERR_UNSUPPORTED
                      : local_set(l)->ops->reorder(local_set(l), own);
        tide_mem_free(own);
    }
    return err;
}

static const struct tide_series_set_ops set_ops = {.labels = set_labels,
                                                   .label_values = set_label_values,
                                                   .read = set_read,
                                                   .free = set_free,
                                                   .sort = set_sort,
                                                   .reorder = set_reorder};

/* Finds which series of a node belong to which shard. Those of one shard stand together, in any
 * order, and the keys of their identities say which shard that is. */
struct splitter {
    struct set *set;
    struct tide_slice tenant;
    uint64_t seed;
    struct tide_arena *arena;
};

/* Gets the index in the ranges of the fanout of the shard that has series i of a node. */
static enum tide_err range_at(const struct splitter *splitter, const struct part *node, size_t i,
                              size_t *out)
{
    const struct tide_read_fanout *fan = &splitter->set->fan;
    size_t low = 0, high = fan->range_count;
    struct tide_labels labels;
    enum tide_err err;
    uint32_t key;

    tide_arena_reset(splitter->arena);
    if (node->call != NULL)
        err = tide_label_table_get(&tide__selection_of(node->call)->table, i, splitter->arena,
                                   &labels);
    else
        err = local_set(node->local)
                  ->ops->labels(local_set(node->local), i, splitter->arena, &labels);
    if (err != TIDE_OK)
        return err;
    key = tide_identity_key(tide_labels_identity(splitter->tenant, labels, splitter->seed));
    TIDE_SEARCH(low, high, middle, fan->ranges[middle].last < key);
    *out = low;
    return low < fan->range_count && tide_keys_have(fan->ranges[low], key) ? TIDE_OK
                                                                           : TIDE_ERR_CORRUPT;
}

static enum tide_err split(const struct splitter *splitter, struct part node, size_t total)
{
    struct set *set = splitter->set;

    for (node.first = 0; node.first < total; node.first += node.count) {
        size_t low = node.first + 1, high = total;
        enum tide_err err = range_at(splitter, &node, node.first, &node.range);

        while (err == TIDE_OK && low < high) { /* Find the first one of another shard. */
            const size_t middle = low + (high - low) / 2;
            size_t range = 0;

            err = range_at(splitter, &node, middle, &range);
            if (range == node.range)
                low = middle + 1;
            else
                high = middle;
        }
        if (err != TIDE_OK)
            return err;
        if (set->part_count == set->fan.range_count)
            return TIDE_ERR_CORRUPT;
        node.count = low - node.first;
        set->parts[set->part_count++] = node;
    }
    return TIDE_OK;
}

static int part_order(const void *a, const void *b)
{
    const size_t x = ((const struct part *)a)->range;
    const size_t y = ((const struct part *)b)->range;

    return (x > y) - (x < y);
}

static enum tide_err split_all(struct set *set)
{
    struct tide_cluster_view *view = set->fan.view;
    const struct tide_cluster_map *map = tide_cluster_view_map(view);
    struct splitter splitter = {.set = set, .tenant = set->fan.tenant};
    enum tide_err err = TIDE_OK;
    size_t total = 0;

    if (map == NULL)
        return TIDE_ERR_UNAVAILABLE;
    splitter.seed = map->identity_seed;
    tide_cluster_view_release(view, map);
    splitter.arena = tide_arena_new(0);
    if (splitter.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < set->fan.call_count; i++)
        err = split(&splitter, (struct part){.call = set->fan.calls[i]},
                    tide__selection_of(set->fan.calls[i])->table.series_count);
    for (struct tide_read_local *l = set->fan.locals; err == TIDE_OK && l != NULL; l = l->next)
        if (local_set(l) != NULL)
            err = split(&splitter, (struct part){.local = l}, local_set(l)->count);
    tide_arena_free(splitter.arena);
    if (err != TIDE_OK)
        return err;
    qsort(set->parts, set->part_count, sizeof(*set->parts), part_order);
    for (size_t i = 0; i < set->part_count; i++) {
        set->parts[i].start = total;
        total += set->parts[i].count;
    }
    set->base.count = total;
    return tide_query_count_series(set->limits, total);
}

enum tide_err tide__cluster_set_new(struct tide_read_fanout *fanout, struct tide_series_set **out)
{
    struct set *set = tide_mem_new(sizeof(*set));
    enum tide_err err;

    if (set == NULL) {
        tide_read_fanout_deinit(fanout);
        return TIDE_ERR_NO_MEMORY;
    }
    set->base.ops = &set_ops;
    set->limits = fanout->limits;
    set->fan = *fanout;
    set->parts = tide_mem_array(set->fan.range_count, sizeof(*set->parts));
    err = set->parts == NULL ? TIDE_ERR_NO_MEMORY : split_all(set);
    if (err != TIDE_OK) {
        set_free(&set->base);
        return err;
    }
    *out = &set->base;
    return TIDE_OK;
}
