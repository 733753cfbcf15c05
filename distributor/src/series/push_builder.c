#include "delta_times_private.h"
#include "push_builder_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/compare.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <pthread.h>
#include <stdlib.h>

/* Limit for the encoded pushes of one request together. A remote_write 2.0 body names strings by
 * number, so that a few of its bytes may stand for many thousands. */
#define STAGED_BYTES_MAX ((size_t)4 * TIDE_PUSH_BYTES_MAX)
/* Limit for the labels of one request before relabeling, where those of a series may be very long.
 * Each time that a body names a symbol, it is compared and hashed again. */
#define SENT_LABEL_BYTES_MAX ((size_t)1 << 30)

struct tide__stagers {
    struct tide__recent_slots delta_times;

    pthread_mutex_t lock; /* Guards what follows. */
    struct tide__stage_options options;
    uint32_t limits_version; /* Goes up with each change of the limits or the rules. */
    struct tide__stager *idle;
};

static void stager_free(struct tide__stager *s)
{
    if (s == NULL)
        return;
    for (uint32_t i = 0; s->stages != NULL && i < s->shard_count; i++) {
        tide_push_builder_deinit(&s->stages[i].builder);
        tide_buf_deinit(&s->stages[i].items);
        tide_buf_deinit(&s->stages[i].histogram_items);
        tide_buf_deinit(&s->stages[i].keys);
        tide_buf_deinit(&s->stages[i].stored);
    }
    tide_mem_free(s->stages);
    tide_mem_free(s->used);
    tide_buf_deinit(&s->decoded);
    tide__ref_cache_free(s->added);
    tide_arena_free(s->relabelled);
    tide_tenant_relabel_unref(s->options.tenant_relabel);
    tide_write_scanner_free(s->scanner);
    tide_otlp_reader_free(s->otlp_reader);
    tide_buf_deinit(&s->otlp_message);
    tide_mem_free(s->otlp);
    tide_mem_free(s);
}

/* Returns a stager that follows the limits in effect and has room for shard_count shards, or NULL
 * if there is no memory. */
static struct tide__stager *stager_take(struct tide__stagers *all, uint32_t shard_count)
{
    struct tide__stage_options options;
    struct tide__stager *s;
    uint32_t version;
    bool fits;

    pthread_mutex_lock(&all->lock);
    options = all->options;
    version = all->limits_version;
    s = all->idle;
    if (s != NULL)
        all->idle = s->next;
    fits = s != NULL && s->limits_version == version && s->shard_count == shard_count;
    if (!fits)
        tide_tenant_relabel_ref(options.tenant_relabel);
    pthread_mutex_unlock(&all->lock);
    if (fits)
        return s;
    stager_free(s);

    s = tide_mem_new(sizeof(*s));
    if (s == NULL) {
        tide_tenant_relabel_unref(options.tenant_relabel);
        return NULL;
    }
    s->options = options;
    s->limits_version = version;
    /* Another seed than that of identities: the two kinds of keys share one table. */
    s->label_seed = tide_hash64(TIDE_SLICE("remote_write wire labels"), options.identity_seed);
    s->shard_count = shard_count;
    s->stages = tide_mem_array(shard_count, sizeof(*s->stages));
    s->used = tide_mem_array(shard_count, sizeof(*s->used));
    if (s->stages == NULL || s->used == NULL ||
        tide_write_scanner_new(&s->limits, &s->scanner) != TIDE_OK) {
        stager_free(s);
        return NULL;
    }
    return s;
}

static void stager_give(struct tide__stagers *all, struct tide__stager *s)
{
    bool large = s->decoded.capacity > tide_knobs.series_stager_kept_bytes;

    for (uint32_t i = 0; i < s->used_count; i++) {
        struct tide__shard_stage *stage = &s->stages[s->used[i]];
        const struct tide_push_builder *b = &stage->builder;

        large = large ||
                b->series.capacity + b->refs.capacity + b->times.capacity + b->values.capacity >
                    tide_knobs.series_stager_kept_bytes;
        tide_push_builder_reset(&stage->builder);
        tide_buf_reset(&stage->items);
        tide_buf_reset(&stage->histogram_items);
        tide_buf_reset(&stage->keys);
        tide_buf_reset(&stage->stored);
        stage->is_used = false;
    }
    s->used_count = 0;
    tide__ref_cache_free(s->added);
    s->added = NULL;
    if (large) {
        stager_free(s);
        return;
    }
    pthread_mutex_lock(&all->lock);
    s->next = all->idle;
    all->idle = s;
    pthread_mutex_unlock(&all->lock);
}

enum tide_err tide__stagers_new(const struct tide__stage_options *options,
                                struct tide__stagers **out)
{
    struct tide__stagers *all = tide_mem_new(sizeof(*all));
    if (all == NULL)
        return TIDE_ERR_NO_MEMORY;
    all->options = *options;
    all->options.delta_times = &all->delta_times;
    tide__recent_slots_init(&all->delta_times);
    tide_tenant_relabel_ref(options->tenant_relabel);
    pthread_mutex_init(&all->lock, NULL);
    *out = all;
    return TIDE_OK;
}

void tide__stagers_free(struct tide__stagers *all)
{
    if (all == NULL)
        return;
    while (all->idle != NULL) {
        struct tide__stager *s = all->idle;

        all->idle = s->next;
        stager_free(s);
    }
    tide_tenant_relabel_unref(all->options.tenant_relabel);
    tide__recent_slots_deinit(&all->delta_times);
    pthread_mutex_destroy(&all->lock);
    tide_mem_free(all);
}

void tide__stagers_limits_set(struct tide__stagers *all, const struct tide_write_limits *limits)
{
    pthread_mutex_lock(&all->lock);
    all->options.limits = *limits;
    all->limits_version++;
    pthread_mutex_unlock(&all->lock);
}

struct tide_write_limits tide__stagers_limits(struct tide__stagers *all)
{
    struct tide_write_limits limits;

    pthread_mutex_lock(&all->lock);
    limits = all->options.limits;
    pthread_mutex_unlock(&all->lock);
    return limits;
}

struct tide_write_limits tide__tenant_write_limits(struct tide_write_limits limits,
                                                   const struct tide_tenant_limits *own)
{
    if (own->labels_per_series_max != 0)
        limits.labels_per_series_max = own->labels_per_series_max;
    if (own->label_name_bytes_max != 0)
        limits.label_name_bytes_max = own->label_name_bytes_max;
    if (own->label_value_bytes_max != 0)
        limits.label_value_bytes_max = own->label_value_bytes_max;
    return limits;
}

void tide__stagers_relabel_set(struct tide__stagers *all,
                               struct tide_tenant_relabel *tenant_relabel)
{
    struct tide_tenant_relabel *before;

    pthread_mutex_lock(&all->lock);
    before = all->options.tenant_relabel;
    all->options.tenant_relabel = tide_tenant_relabel_ref(tenant_relabel);
    all->limits_version++;
    pthread_mutex_unlock(&all->lock);
    tide_tenant_relabel_unref(before);
}

/* ---- Relabeling ---- */

/* Returns whether series may be stored with other labels than those that were sent. */
static bool changes_labels(const struct tide__stager *s)
{
    return s->rules.count > 0 || s->rules.replica_label.len > 0;
}

/* Seeds the keys of the series, so that what the cache knows holds for the present rules. */
static void seed_keys(struct tide__stager *s)
{
    const uint32_t version[2] = {s->limits_version, s->rules.replica_label.len > 0};
    const uint64_t seed = tide_hash64(s->awaited_replica_label, s->label_seed);

    if (changes_labels(s))
        s->key_salt =
            tide_hash64((struct tide_slice){(const uint8_t *)version, sizeof(version)}, seed);
    else
        s->key_salt = s->awaited_replica_label.len > 0 ? seed : 0;
    s->wire_seed = tide_hash64(s->body->tenant, s->label_seed ^ s->key_salt);
}

/* Finds the rules of the tenant whose request begins. Most senders are no pair, so a request begins
 * as if there were none: see tide__stager_begin_pairs(). */
static void rules_begin(struct tide__stager *s)
{
    s->rules = tide_tenant_relabel_find(s->options.tenant_relabel, s->body->tenant);
    s->awaited_replica_label = s->rules.replica_label;
    if (!s->body->protocol->has_ha_replicas)
        s->awaited_replica_label.len = 0;
    s->rules.replica_label.len = 0;
    seed_keys(s);
}

/* Sets the limits for the tenant whose request begins, after its rules. */
static void limits_begin(struct tide__stager *s)
{
    const struct tide_tenant_limits own =
        tide_limits_get(s->options.tenant_limits, s->body->tenant);

    s->limits = tide__tenant_write_limits(s->options.limits, &own);
    /* The `up` of a target is stored with as many labels as tide_push_labels_are_valid() allows. */
    if (s->body->scraped != NULL && s->body->is_exempt) {
        s->limits.labels_per_series_max = TIDE_PUSH_RULE_LABELS_MAX;
        s->limits.label_name_bytes_max = s->limits.label_value_bytes_max = UINT16_MAX;
    }
    s->stored_limits = s->limits;
    if (!changes_labels(s))
        return;
    s->limits.truncated_bytes_max = s->limits.label_value_bytes_max;
    s->limits.label_bytes_max = SENT_LABEL_BYTES_MAX;
    s->limits.labels_per_series_max = TIDE_RELABEL_LABELS_MAX;
    s->limits.label_name_bytes_max = TIDE_RELABEL_VALUE_BYTES_MAX;
    s->limits.label_value_bytes_max = TIDE_RELABEL_VALUE_BYTES_MAX;
}

/* Returns what rules may have done to labels so that they cannot be stored, or NULL. */
static const char *fault_of(const struct tide_write_limits *limits, struct tide_labels labels)
{
    if (labels.count > limits->labels_per_series_max)
        return "leaves too many labels (write.max_label_names_per_series)";
    for (size_t i = 0; i < labels.count; i++) {
        if (labels.pairs[i].name.len == 0)
            return "makes a label without a name";
        if (labels.pairs[i].name.len > limits->label_name_bytes_max)
            return "leaves a label name that is too long (write.max_label_name_length)";
        if (labels.pairs[i].value.len > limits->label_value_bytes_max)
            return "leaves a label value that is too long (write.max_label_value_length)";
    }
    return tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)).len == 0 ? "leaves no metric name"
                                                                           : NULL;
}

static enum tide_err refuse_relabelled(struct tide_labels before, const char *fault,
                                       struct tide_diag *diag)
{
    struct tide_buf text = {0};

    if (diag == NULL || diag->text[0] != '\0')
        return TIDE_ERR_INVALID;
    tide_labels_print(before, &text);
    tide_diag_set(diag, "relabelling %s: %.*s", fault, TIDE_SLICE_ARGS(tide_buf_view(&text)));
    tide_buf_deinit(&text);
    return TIDE_ERR_INVALID;
}

/* Applies the rules of the tenant to *labels: see tide__stager_add_series(). */
static enum tide_err relabel(struct tide__stager *s, struct tide_labels *labels,
                             struct tide_diag *diag)
{
    const struct tide_labels before = *labels;
    const char *fault;
    enum tide_err err;

    if (s->relabelled == NULL)
        s->relabelled = tide_arena_new(0);
    if (s->relabelled == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_arena_reset(s->relabelled);
    err = tide_tenant_relabel_apply(&s->rules, before, s->relabelled, labels);
    if (err == TIDE_ERR_TOO_LARGE)
        return refuse_relabelled(before, "makes labels that are too long or too many", diag);
    if (err != TIDE_OK)
        return err;
    fault = fault_of(&s->stored_limits, *labels);
    if (fault != NULL)
        return refuse_relabelled(before, fault, diag);
    s->new_metric = tide_labels_get(*labels, TIDE_SLICE(TIDE_LABEL_METRIC));
    return TIDE_OK;
}

/* ---- What readers of bodies add ---- */

static uint32_t shard_of(const struct tide__stager *s, struct tide_hash128 identity)
{
    return tide_routing_shard(&s->body->routing, s->tenant_hash, tide_identity_key(identity));
}

bool tide__stager_is_lost(const struct tide__stager *s, uint32_t shard, uint32_t ref)
{
    const uint64_t wanted = tide__shard_ref(shard, ref);

    return bsearch(&wanted, s->body->lost_refs, s->body->lost_ref_count, sizeof(wanted),
                   tide_compare_u64) != NULL;
}

static bool find_known(const struct tide__stager *s, struct tide_hash128 key, bool ask_cache,
                       uint32_t *shard, uint32_t *ref)
{
    return (ask_cache && tide__stager_cached(s, key, shard, ref)) ||
           (s->added != NULL && tide__ref_cache_get(s->added, key, shard, ref));
}

static bool needs_owner(const struct tide__stager *s)
{
    return s->body->meter != NULL && s->body->meter->needed != TIDE_OWNERS_OF_NONE;
}

static void choose_lookups(struct tide__stager *s)
{
    s->reads_labels = s->body->with_labels || needs_owner(s);
    s->trusts_cache =
        !s->reads_labels && s->rules.replica_label.len == 0 && s->body->lost_ref_count == 0;
}

void tide__stager_begin_pairs(struct tide__stager *s)
{
    TIDE_ASSERT(s->awaited_replica_label.len > 0);
    s->rules.replica_label = s->awaited_replica_label;
    s->awaited_replica_label.len = 0;
    seed_keys(s);
    choose_lookups(s);
    limits_begin(s);
}

bool tide__stager_find(const struct tide__stager *s, struct tide_hash128 key, bool ask_cache,
                       uint32_t *shard, uint32_t *ref)
{
    return !s->reads_labels ? find_known(s, key, ask_cache, shard, ref)
                            : !needs_owner(s) && find_known(s, key, false, shard, ref);
}

/* Passes a series to the meter. Returns false, and counts its samples, if they are refused. */
static bool is_admitted(struct tide__stager *s, struct tide_labels labels,
                        const struct tide__metered_item *item)
{
    struct tide__owner_meter *meter = s->body->meter;
    const struct tide_slice label = meter != NULL ? tide__owner_meter_label(meter) : TIDE_SLICE("");

    if (label.len == 0 ||
        tide__owner_meter_admit(meter, tide_labels_get(labels, label), item, &s->outcome->diag)) {
        choose_lookups(s);
        return true;
    }
    s->outcome->series_refused++;
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_LIMIT] += item->count;
    tide__outcome_reject(s->outcome, TIDE__CLIENT_ERROR_LIMIT, item->count);
    return false;
}

static enum tide_err begin_added(struct tide__stager *s)
{
    /* A sample may add a series, and count itself. */
    const uint32_t count_max =
        (uint32_t)tide_min_u64(2 * (uint64_t)s->options.limits.samples_max, UINT32_MAX);

    return s->added != NULL ? TIDE_OK : tide__ref_cache_new(count_max, &s->added);
}

enum tide_err tide__stager_count(struct tide__stager *s, struct tide_hash128 key, uint32_t *earlier)
{
    uint32_t unused;
    const enum tide_err err = begin_added(s);

    if (err != TIDE_OK)
        return err;
    if (!tide__ref_cache_get(s->added, key, &unused, earlier))
        *earlier = 0;
    tide__ref_cache_put(s->added, key, 0, *earlier + 1);
    return TIDE_OK;
}

enum tide_err tide__stager_add_series(struct tide__stager *s, struct tide_hash128 key,
                                      struct tide_hash128 identity, struct tide_labels labels,
                                      const struct tide__metered_item *item, uint32_t *shard,
                                      uint32_t *ref, struct tide_diag *diag)
{
    const bool may_be_known = needs_owner(s);
    struct tide__shard_stage *stage;
    size_t before;

    if (begin_added(s) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    if (changes_labels(s)) {
        enum tide_err err = relabel(s, &labels, diag);

        if (err == TIDE_END) {
            tide__ref_cache_put(s->options.cache, key, 0, TIDE__REF_DROPPED);
            tide__ref_cache_put(s->added, key, 0, TIDE__REF_DROPPED);
        }
        if (err != TIDE_OK)
            return err;
        identity = tide_labels_identity(s->body->tenant, labels, s->options.identity_seed);
    }
    s->new_identity = identity;
    if (!is_admitted(s, labels, item))
        return TIDE_ERR_LIMIT;
    /* Only a rejected sample would show that a cached reference is lost. */
    if (may_be_known && find_known(s, key, !s->body->with_labels && item->count > 0, shard, ref))
        return tide__stager_known(*ref);
    *shard = shard_of(s, identity);
    stage = tide__stager_stage(s, *shard);
    before = stage->builder.series.len;
    *ref = TIDE_PUSH_NEW | tide_push_add_series(&stage->builder, identity, labels);
    s->staged_bytes += stage->builder.series.len - before;
    tide_buf_add(&stage->keys, &key, sizeof(key));
    tide__ref_cache_put(s->added, key, *shard, *ref);
    return TIDE_OK;
}

void tide__stager_stored(struct tide__shard_stage *stage, struct tide_hash128 key, uint32_t ref)
{
    tide_buf_add(&stage->stored, &(struct tide__stored){key, ref}, sizeof(struct tide__stored));
}

enum tide_err tide__stager_fits(struct tide__stager *s, const struct tide__shard_stage *stage)
{
    if (tide_push_builder_fits(&stage->builder) && s->staged_bytes <= STAGED_BYTES_MAX)
        return TIDE_OK;
    s->outcome->diag.text[0] = '\0';
    return tide_diag_err(&s->outcome->diag, TIDE_ERR_TOO_LARGE,
                         "the labels, samples, exemplars and metadata of this request take more "
                         "than a shard accepts at once: send fewer in one request");
}

bool tide__stager_has_start(struct tide__stager *s, uint32_t index, int64_t start_ms)
{
    if (start_ms == 0)
        return false;
    if (!tide_start_is_reserved(start_ms))
        return true;
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_START_INVALID]++;
    tide_diag_set(&s->outcome->client_errors.first,
                  "series %u: the start timestamp of a sample is out of range", index);
    return false;
}

bool tide__stager_rejects_time(struct tide__stager *s, int64_t ts_ms, int64_t unit_ns,
                               struct tide_diag *why)
{
    if (!tide__sample_has_wrong_unit(ts_ms, unit_ns, why))
        return false;
    s->outcome->client_errors.counts[TIDE__CLIENT_ERROR_TIME_UNIT]++;
    s->outcome->series_refused++;
    tide__outcome_reject(s->outcome, TIDE__CLIENT_ERROR_TIME_UNIT, 1);
    return true;
}

/* Metadata belongs to a metric, not to a series, so the shard is found by the metric's name
 * alone. */
enum tide_err tide__stager_metadata(struct tide__stager *s, const struct tide_metadata *metadata,
                                    const struct tide_hash128 *key)
{
    const struct tide_label pair = {TIDE_SLICE(TIDE_LABEL_METRIC), metadata->metric};
    struct tide_hash128 identity = tide_labels_identity(
        s->body->tenant, (struct tide_labels){&pair, 1}, s->options.identity_seed);
    struct tide__shard_stage *stage;
    size_t before;

    stage = tide__stager_stage(s, shard_of(s, identity));
    before = stage->builder.metadata.len;
    tide_push_add_metadata(&stage->builder, metadata);
    if (key != NULL)
        tide__stager_stored(stage, *key, 0);
    s->staged_bytes += stage->builder.metadata.len - before;
    return tide__stager_fits(s, stage);
}

/* ---- Pushes ---- */

/* Returns a copy of the bytes of one buffer, then those of another, or NULL if there is no memory.
 */
static void *joined(const struct tide_buf *a, const struct tide_buf *b)
{
    uint8_t *copy = tide_mem_alloc(a->len + b->len);

    if (copy != NULL && a->len > 0)
        memcpy(copy, a->ptr, a->len);
    if (copy != NULL && b->len > 0)
        memcpy(copy + a->len, b->ptr, b->len);
    return copy;
}

/* Encodes one of the stages. After an error *push still has to be freed. */
static enum tide_err make_push(const struct tide__stager *s, uint32_t shard,
                               struct tide__staged_push *push)
{
    struct tide__shard_stage *stage = &s->stages[shard];

    stage->builder.replaces = s->body->replaces;
    /* No kind of push has both. */
    stage->builder.generated = s->body->is_exempt && stage->builder.ha_replica_count == 0;
    stage->builder.scraped = s->body->scraped != NULL;
    *push = (struct tide__staged_push){.shard = shard,
                                       .sample_count = stage->builder.sample_count,
                                       .histogram_count = stage->builder.histogram_count,
                                       .exemplar_count = stage->builder.exemplar_count,
                                       .metadata_count = stage->builder.metadata_count,

                                       .series_count = stage->builder.series_count};
    if (tide_buf_ok(&stage->items) != TIDE_OK || tide_buf_ok(&stage->histogram_items) != TIDE_OK ||
        tide_buf_ok(&stage->keys) != TIDE_OK || tide_buf_ok(&stage->stored) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    push->items = joined(&stage->items, &stage->histogram_items);
    push->refs = joined(&stage->builder.refs, &stage->builder.histogram_refs);
    push->keys = joined(&stage->keys, &(struct tide_buf){0});
    push->stored = joined(&stage->stored, &(struct tide_buf){0});
    push->stored_count = (uint32_t)(stage->stored.len / sizeof(*push->stored));
    if (push->items == NULL || push->refs == NULL || push->keys == NULL || push->stored == NULL)
        return TIDE_ERR_NO_MEMORY;
    return tide_push_encode(&stage->builder, s->body->tenant, tide_clock_wall_ms(), &push->bytes);
}

static enum tide_err make_pushes(struct tide__stager *s, struct tide__staged *out)
{
    struct tide__staged staged = {0};
    enum tide_err err = TIDE_OK;

    staged.pushes = tide_mem_array(s->used_count, sizeof(*staged.pushes));
    if (staged.pushes == NULL)
        return TIDE_ERR_NO_MEMORY;
    qsort(s->used, s->used_count, sizeof(*s->used), tide_compare_u32);
    for (uint32_t i = 0; err == TIDE_OK && i < s->used_count; i++) {
        if (tide_push_builder_empty(&s->stages[s->used[i]].builder))
            continue;
        err = tide__stager_fits(s, &s->stages[s->used[i]]);
        if (err == TIDE_OK)
            err = make_push(s, s->used[i], &staged.pushes[staged.count++]);
    }
    if (err == TIDE_OK)
        *out = staged;
    else
        tide__staged_free(&staged);
    return err;
}

void tide__staged_free(struct tide__staged *staged)
{
    for (uint32_t i = 0; i < staged->count; i++) {
        tide_buf_deinit(&staged->pushes[i].bytes);
        tide_mem_free(staged->pushes[i].items);
        tide_mem_free(staged->pushes[i].refs);
        tide_mem_free(staged->pushes[i].keys);
        tide_mem_free(staged->pushes[i].stored);
    }
    tide_mem_free(staged->pushes);
    *staged = (struct tide__staged){0};
}

/* ---- The body ---- */

/* Decompresses the body. */
static enum tide_err body_open(struct tide__stager *s, const struct tide__write_body *body,
                               struct tide_diag *diag)
{
    const size_t bytes_max = s->options.limits.decoded_bytes_max;
    enum tide_err err = TIDE_OK;

    tide_buf_reset(&s->decoded);
    if (!body->is_text)
        err = tide_write_check_start(body->encoding, body->bytes, bytes_max, diag);
    if (err == TIDE_OK)
        err = tide_write_decompress(body->encoding, body->bytes, bytes_max, &s->decoded, diag);
    return err;
}

enum tide_err tide__stage(struct tide__stagers *stagers, const struct tide__write_body *body,
                          struct tide__write_outcome *outcome, struct tide__staged *out)
{
    struct tide__stager *s = stager_take(stagers, body->routing.shard_count);
    enum tide_err err;

    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->body = body;
    s->outcome = outcome;
    s->staged_bytes = 0;
    s->tenant_hash = tide_tenant_hash(body->tenant);

    s->lookup_count = 0;
    rules_begin(s);
    choose_lookups(s);
    limits_begin(s);
    err = body_open(s, body, &outcome->diag);
    if (err == TIDE_OK)
        err = body->protocol->stage(s, tide_buf_view(&s->decoded));
    if (err == TIDE_OK)
        err = make_pushes(s, out);
    stager_give(stagers, s);
    return err;
}

void tide__stage_print(struct tide__stagers *stagers, const struct tide__write_body *body,
                       uint32_t index, struct tide_buf *out)
{
    struct tide__stager *s = stager_take(stagers, body->routing.shard_count);

    if (s != NULL) {
        s->body = body;
        rules_begin(s);
        limits_begin(s);
    }
    if (s == NULL || body_open(s, body, NULL) != TIDE_OK ||
        !body->protocol->print(s, tide_buf_view(&s->decoded), index, out))
        tide_buf_printf(out, "series %u", index);
    if (s != NULL)
        stager_give(stagers, s);
}
