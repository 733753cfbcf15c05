/* Records which metrics queries read. A process remembers each pattern with the day of the last
 * query, and writes it into the tenant's KV entry once a day at most. So a dashboard that queries
 * the same metrics all the time costs a search in a sorted list. */
#include "metric_usage_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/worker.h"
#include "tide/labels/policy.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include <pthread.h>
#include <stdio.h>

#define DAY_MS INT64_C(86400000)
#define WRITE_MS 60000
/* Other processes change the same KV entry. */
#define TRIES 8

/* Bounds for the list of a process, and for the KV entry of a tenant. A pattern has some 30 bytes.
 */
#define USES_MAX 50000u
#define USES_BYTES_MAX (4u << 20)
#define PATTERN_BYTES_MAX 4096u

struct use {
    uint32_t asked;    /* The day of the last query. */
    uint32_t written;  /* The day that the KV entry has. */
    bool has_data;     /* The tenant has samples, so that it may get a KV entry. */
    size_t tenant_len; /* The text is the tenant, a zero byte, and the pattern. */
    size_t len;
    uint8_t text[];
};

struct tide_metric_usage {
    struct tide_kv kv;
    struct tide_worker *worker;
    bool has_begun; /* The worker has had a turn. */

    pthread_mutex_t lock; /* A leaf. Guards the fields below, and the days of all uses. */
    struct use **uses;    /* Sorted by text. Only the worker removes some. */
    size_t count, capacity;
    size_t bytes;
    bool changed; /* A use has not been written. */
};

static uint32_t today(void)
{
    return (uint32_t)(tide_clock_wall_ms() / DAY_MS);
}

/* ---- Noting ---- */

static struct tide_slice text_of(const struct use *use)
{
    return (struct tide_slice){use->text, use->len};
}

/* Returns the index of the first use that is not before the text. */
static size_t find_use(const struct tide_metric_usage *usage, struct tide_slice text)
{
    size_t low = 0, high = usage->count;

    TIDE_SEARCH(low, high, middle, tide_slice_cmp(text_of(usage->uses[middle]), text) < 0);
    return low;
}

/* Returns a new use at the index, or NULL if there is no memory. */
static struct use *insert_use(struct tide_metric_usage *usage, size_t at, struct tide_slice text,
                              size_t tenant_len)
{
    struct use *use = tide_mem_alloc(sizeof(*use) + text.len);

    if (use == NULL)
        return NULL;
    if (usage->count == usage->capacity &&
        tide_mem_grow((void **)&usage->uses, &usage->capacity, usage->count + 1,
                      sizeof(struct use *)) != TIDE_OK) {
        tide_mem_free(use);
        return NULL;
    }
    *use = (struct use){.tenant_len = tenant_len, .len = text.len};
    memcpy(use->text, text.ptr, text.len);
    memmove(&usage->uses[at + 1], &usage->uses[at], (usage->count - at) * sizeof(struct use *));
    usage->uses[at] = use;
    usage->count++;
    usage->bytes += text.len;
    return use;
}

/* The tenant of a query. */
struct asking {
    struct tide_slice tenant;
    bool has_data;
};

/* Records a pattern. Returns false if there is no room for it. */
static bool note(struct tide_metric_usage *usage, const struct asking *asking, char kind,
                 struct tide_slice pattern, size_t uses_max)
{
    const uint32_t day = today();
    struct tide_buf text = {0};
    struct use *use = NULL;
    size_t at;

    tide_buf_slice(&text, asking->tenant);
    tide_buf_byte(&text, 0);
    if (kind != 0)
        tide_buf_byte(&text, (uint8_t)kind);
    tide_buf_slice(&text, pattern);
    if (tide_buf_ok(&text) == TIDE_OK) {
        pthread_mutex_lock(&usage->lock);
        at = find_use(usage, tide_buf_view(&text));
        if (at < usage->count && tide_slice_eq(text_of(usage->uses[at]), tide_buf_view(&text)))
            use = usage->uses[at];
        else if (usage->count < uses_max && usage->bytes < USES_BYTES_MAX)
            use = insert_use(usage, at, tide_buf_view(&text), asking->tenant.len);
        if (use != NULL && use->asked != day) {
            use->asked = day;
            usage->changed = true;
        }
        if (use != NULL && asking->has_data && !use->has_data) {
            use->has_data = usage->changed = true;
            use->written = 0;
        }
        pthread_mutex_unlock(&usage->lock);
    }
    tide_buf_deinit(&text);
    return use != NULL;
}

static bool note_matcher(struct tide_metric_usage *usage, const struct asking *asking,
                         const struct tide_matcher *m)
{
    bool noted = true;

    if (m->kind != TIDE_MATCH_LITERALS)
        return m->value.len <= PATTERN_BYTES_MAX &&
               note(usage, asking, TIDE__USE_REGEX, m->value, USES_MAX);
    for (size_t i = 0; i < m->literal_count; i++)
        if (m->literals[i].len > 0 && m->literals[i].len <= PATTERN_BYTES_MAX)
            noted = note(usage, asking, TIDE__USE_NAME, m->literals[i], USES_MAX) && noted;
    return noted;
}

/* Grafana's Metrics Drilldown draws every metric, and adds __ignore_usage__="" to say so. */
static bool is_browsing(const struct tide_matcher *matchers, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(matchers[i].name, TIDE_SLICE("__ignore_usage__")))
            return true;
    return false;
}

void tide__metric_usage_record(struct tide_metric_usage *usage, struct tide_slice tenants,
                               const struct tide_matcher *matchers, size_t count)
{
    /* If there are several, it is not known which of them have the series that were read. */
    struct asking asking = {.has_data = memchr(tenants.ptr, '|', tenants.len) == NULL};

    if (usage == NULL || is_browsing(matchers, count))
        return;
    while (tide_tenant_next(&tenants, &asking.tenant)) {
        asking.tenant = tide_policy_tenant_name(asking.tenant);
        for (size_t i = 0; i < count; i++) {
            const struct tide_matcher *m = &matchers[i];

            /* A selector that matches all metrics does not count as a use of any. */
            if (!tide_slice_eq(m->name, TIDE_SLICE(TIDE_LABEL_METRIC)) ||
                (m->op != TIDE_MATCH_EQ && m->op != TIDE_MATCH_RE) || m->kind == TIDE_MATCH_ALL ||
                m->kind == TIDE_MATCH_NONEMPTY)
                continue;
            /* An empty pattern means that the list is incomplete. */
            if (!note_matcher(usage, &asking, m))
                (void)note(usage, &asking, 0, (struct tide_slice){NULL, 0}, 2 * (size_t)USES_MAX);
        }
    }
}

void tide_metric_usage_record(void *usage, struct tide_slice tenant,
                              const struct tide_selector *selector)
{
    tide__metric_usage_record(usage, tenant, selector->matchers, selector->matcher_count);
}

void tide__metric_usage_begin(struct tide_metric_usage *usage, struct tide_slice tenant)
{
    const struct asking asking = {tenant, true};

    /* No metric has an empty name. */
    (void)note(usage, &asking, TIDE__USE_NAME, (struct tide_slice){NULL, 0}, USES_MAX);
}

/* ---- KV entries ---- */

struct found {
    struct tide_arena *arena;
    struct tide_slice value;
    uint64_t version;
    bool failed;
};

static void take_kv_entry(void *context, const struct tide_kv_entry *kv_entry)
{
    struct found *found = context;

    found->value = tide_arena_copy(found->arena, kv_entry->value);
    found->failed = found->value.ptr == NULL;
    found->version = kv_entry->version;
}

static struct tide_slice key_of(struct tide_slice tenant, char key[TIDE_TENANT_BYTES_MAX + 16])
{
    const int len =
        snprintf(key, TIDE_TENANT_BYTES_MAX + 16, "usage/%.*s", TIDE_SLICE_ARGS(tenant));

    return (struct tide_slice){(const uint8_t *)key, (size_t)len};
}

/* Reads the KV entry of a tenant, and sets *version. */
static Usage__Metrics *read_kv_entry(struct tide_metric_usage *usage, struct tide_slice tenant,
                                     struct tide_arena *arena, uint64_t *version,
                                     enum tide_err *err, struct tide_diag *diag)
{
    struct found found = {.arena = arena};
    char key[TIDE_TENANT_BYTES_MAX + 16];

    *err = usage->kv.get(usage->kv.context, key_of(tenant, key), take_kv_entry, &found, diag);
    if (*err == TIDE_OK && found.failed)
        *err = TIDE_ERR_NO_MEMORY;
    *version = found.version;
    return *err != TIDE_OK || found.version == 0
               ? NULL
               : tide_proto_read(&usage__metrics__descriptor, found.value, arena, err);
}

Usage__Metrics *tide__metric_usage_read(struct tide_metric_usage *usage, struct tide_slice tenant,
                                        struct tide_arena *arena, enum tide_err *err,
                                        struct tide_diag *diag)
{
    uint64_t version;

    return read_kv_entry(usage, tenant, arena, &version, err, diag);
}

/* Removes the uses of the oldest days until the others fit into a KV entry. */
static void shorten(Usage__Metrics *metrics)
{
    size_t bytes = 0;

    for (size_t i = 0; i < metrics->n_uses; i++)
        bytes += metrics->uses[i]->pattern.len + 16;
    while (metrics->n_uses > USES_MAX || bytes > USES_BYTES_MAX) {
        uint32_t oldest = UINT32_MAX;
        size_t kept = 0;

        for (size_t i = 0; i < metrics->n_uses; i++)
            if (metrics->uses[i]->day < oldest)
                oldest = metrics->uses[i]->day;
        for (size_t i = 0; i < metrics->n_uses; i++)
            if (metrics->uses[i]->day > oldest)
                metrics->uses[kept++] = metrics->uses[i];
            else
                bytes -= metrics->uses[i]->pattern.len + 16;
        metrics->n_uses = kept;
        metrics->since_ms = ((int64_t)oldest + 1) * DAY_MS;
    }
}

/* A use that has to be written, and its day. */
struct change {
    struct use *use;
    uint32_t day;
    bool has_data;
};

static struct tide_slice tenant_of(const struct change *change)
{
    return (struct tide_slice){change->use->text, change->use->tenant_len};
}

/* Adds changes to the uses of the KV entry. Both are sorted by pattern. Returns NULL if there is no
 * memory. */
static Usage__Metrics *merge(const Usage__Metrics *old, const struct change *changes, size_t count,
                             struct tide_arena *arena)
{
    const size_t old_count = old == NULL ? 0 : old->n_uses;
    Usage__Metrics *merged = tide_arena_alloc(arena, sizeof(*merged));
    Usage__Use *added = tide_arena_new_array(arena, count, sizeof(*added));
    size_t i = 0, n = 0;

    if (merged == NULL || added == NULL)
        return NULL;
    usage__metrics__init(merged);
    merged->since_ms = old == NULL ? tide_clock_wall_ms() : old->since_ms;
    merged->uses = tide_arena_new_array(arena, old_count + count, sizeof(Usage__Use *));
    if (merged->uses == NULL)
        return NULL;
    for (size_t k = 0; k < count; k++) {
        const struct use *use = changes[k].use;
        const size_t head = use->tenant_len + 1;
        const struct tide_slice pattern = {use->text + head, use->len - head};
        int order = 1;

        if (pattern.len == 0) {
            merged->since_ms = tide_clock_wall_ms();
            continue;
        }
        for (; i < old_count; i++) {
            order = tide_slice_cmp(tide_proto_slice(old->uses[i]->pattern), pattern);
            if (order >= 0)
                break;
            merged->uses[n++] = old->uses[i];
        }
        usage__use__init(&added[k]);
        added[k].pattern = tide_proto_bytes(pattern);
        added[k].day = changes[k].day;
        if (i < old_count && order == 0 && old->uses[i++]->day > added[k].day)
            added[k].day = old->uses[i - 1]->day;
        merged->uses[n++] = &added[k];
    }
    for (; i < old_count; i++)
        merged->uses[n++] = old->uses[i];
    merged->n_uses = n;
    shorten(merged);
    return merged;
}

static bool any_data(const struct change *changes, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (changes[i].has_data)
            return true;
    return false;
}

/* Adds changes of one tenant to its KV entry. Queries can name any tenant, and those without data
 * get no KV entry. */
static enum tide_err write_tenant(struct tide_metric_usage *usage, const struct change *changes,
                                  size_t count, struct tide_diag *diag)
{
    const struct tide_slice tenant = tenant_of(changes);
    char key[TIDE_TENANT_BYTES_MAX + 16];
    enum tide_err err = TIDE_ERR_CONFLICT;

    for (int i = 0; i < TRIES && err == TIDE_ERR_CONFLICT; i++) {
        struct tide_arena *arena = tide_arena_new(0);
        const Usage__Metrics *metrics;
        struct tide_buf bytes = {0};
        uint64_t version;

        if (arena == NULL)
            return TIDE_ERR_NO_MEMORY;
        metrics = read_kv_entry(usage, tenant, arena, &version, &err, diag);
        if (err == TIDE_OK && metrics == NULL && !any_data(changes, count)) {
            tide_arena_free(arena);
            return TIDE_OK;
        }
        if (err == TIDE_OK) {
            metrics = merge(metrics, changes, count, arena);
            if (metrics != NULL)
                tide_proto_write(metrics, &bytes);
            err = metrics == NULL ? TIDE_ERR_NO_MEMORY : tide_buf_ok(&bytes);
        }
        if (err == TIDE_OK)
            err = usage->kv.put(usage->kv.context, key_of(tenant, key), tide_buf_view(&bytes),
                                version, &version, diag);
        tide_buf_deinit(&bytes);
        tide_arena_free(arena);
    }
    return err;
}

/* ---- The worker ---- */

/* Returns what has to be written, and its length. The caller frees it. */
static struct change *take_changes(struct tide_metric_usage *usage, size_t *count)
{
    struct change *changes = NULL;

    *count = 0;
    pthread_mutex_lock(&usage->lock);
    if (usage->changed)
        changes = tide_mem_array(usage->count, sizeof(*changes));
    for (size_t i = 0; changes != NULL && i < usage->count; i++)
        if (usage->uses[i]->asked != usage->uses[i]->written)
            changes[(*count)++] =
                (struct change){usage->uses[i], usage->uses[i]->asked, usage->uses[i]->has_data};
    if (changes != NULL)
        usage->changed = false;
    pthread_mutex_unlock(&usage->lock);
    return changes;
}

/* Makes room in a full list: what is in the KV store need not be remembered. */
static void forget_written(struct tide_metric_usage *usage)
{
    size_t kept = 0;

    if (usage->count < USES_MAX && usage->bytes < USES_BYTES_MAX)
        return;
    usage->bytes = 0;
    for (size_t i = 0; i < usage->count; i++) {
        struct use *use = usage->uses[i];

        if (use->asked == use->written) {
            tide_mem_free(use);
            continue;
        }
        usage->bytes += use->len;
        usage->uses[kept++] = use;
    }
    usage->count = kept;
}

/* Records whether changes were written. */
static void mark_written(struct tide_metric_usage *usage, const struct change *changes,
                         size_t count, bool written)
{
    pthread_mutex_lock(&usage->lock);
    for (size_t i = 0; i < count && written; i++)
        changes[i].use->written = changes[i].day;
    if (!written)
        usage->changed = true;
    pthread_mutex_unlock(&usage->lock);
}

void tide__metric_usage_write(struct tide_metric_usage *usage)
{
    size_t count;
    struct change *changes = take_changes(usage, &count);

    /* Without a majority of the ingesters, each tenant takes a while. */
    for (size_t from = 0, to; from < count && !tide_worker_stopping(usage->worker); from = to) {
        const struct tide_slice tenant = tenant_of(&changes[from]);
        struct tide_diag diag = {{0}};
        enum tide_err err;

        for (to = from + 1; to < count && tide_slice_eq(tenant_of(&changes[to]), tenant);)
            to++;
        err = write_tenant(usage, changes + from, to - from, &diag);
        if (err != TIDE_OK)
            tide_log(TIDE_LOG_DEBUG, "querier", "failed to record metric usage; retrying",
                     "tenant=%.*s error=%s", TIDE_SLICE_ARGS(tenant),
                     diag.text[0] != '\0' ? diag.text : tide_err_text(err));
        mark_written(usage, changes + from, to - from, err == TIDE_OK);
    }
    tide_mem_free(changes);
    pthread_mutex_lock(&usage->lock);
    forget_written(usage);
    pthread_mutex_unlock(&usage->lock);
}

static int64_t write_turn(void *context)
{
    struct tide_metric_usage *usage = context;

    /* The first turn comes at once, before there is much to write. */
    if (usage->has_begun && !tide_worker_stopping(usage->worker)) /* The shards may be closing. */
        tide__metric_usage_write(usage);
    usage->has_begun = true;
    return WRITE_MS;
}

enum tide_err tide_metric_usage_new(const struct tide_kv *kv, struct tide_metric_usage **out)
{
    struct tide_metric_usage *usage = tide_mem_new(sizeof(*usage));

    if (usage == NULL)
        return TIDE_ERR_NO_MEMORY;
    usage->kv = *kv;
    pthread_mutex_init(&usage->lock, NULL);
    if (tide_worker_new(write_turn, usage, 1, &usage->worker) != TIDE_OK) {
        tide_metric_usage_free(usage);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = usage;
    return TIDE_OK;
}

void tide_metric_usage_free(struct tide_metric_usage *usage)
{
    if (usage == NULL)
        return;
    tide_worker_free(usage->worker);
    for (size_t i = 0; i < usage->count; i++)
        tide_mem_free(usage->uses[i]);
    tide_mem_free(usage->uses);
    pthread_mutex_destroy(&usage->lock);
    tide_mem_free(usage);
}
