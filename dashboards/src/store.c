/* Uploaded dashboards in the KV store. */
#include "dashboards_private.h"

#include "tide/codec/compression.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include "dashboard.pb-c.h"

#include <stdio.h>

/* Limits of the compressed size. That of all tenants leaves three quarters of a shard's KV store to
 * the state of alerts. */
#define TENANT_MIB_MAX 4u
#define ALL_MIB_MAX 64u
#define ALL_DASHBOARDS_MAX 20000u
/* An entry is written at most this often if other clients write it at the same time. */
#define TRIES 5

struct key {
    char text[sizeof(TIDE_DASHBOARDS_KEYS) + TIDE_TENANT_BYTES_MAX + 64];
};

/* Returns the key of a dashboard, or the prefix of a tenant's keys if uid is empty. A uid that is
 * too long to be valid is cut, and stays too long. */
static struct tide_slice key_of(struct tide_slice tenant, struct tide_slice uid, struct key *out)
{
    (void)snprintf(out->text, sizeof(out->text), TIDE_DASHBOARDS_KEYS "%.*s/%.*s",
                   TIDE_SLICE_ARGS(tenant), (int)uid.len, uid.len > 0 ? (const char *)uid.ptr : "");
    return tide_slice_str(out->text);
}

/* ---- Reading ---- */

struct reading {
    struct tide_arena *arena;
    enum tide_err err;
    tide__dashboard_sink sink; /* These two for lists. */
    void *context;
    struct tide_buf *json; /* These two for one dashboard. */
    uint64_t version;
};

/* Returns the dashboard of an entry, which is valid until the next call. NULL: see reading->err. */
static const Dashboard__Dashboard *decode(struct reading *reading,
                                          const struct tide_kv_entry *entry)
{
    tide_arena_reset(reading->arena);
    return tide_proto_read(&dashboard__dashboard__descriptor, entry->value, reading->arena,
                           &reading->err);
}

static void take_summary(void *context, const struct tide_kv_entry *entry)
{
    struct reading *reading = context;
    const Dashboard__Dashboard *stored = reading->err == TIDE_OK ? decode(reading, entry) : NULL;
    struct tide__dashboard_summary summary = {.version = entry->version};

    if (stored == NULL)
        return;
    summary.uid = tide_proto_slice(stored->uid);
    summary.title = tide_proto_slice(stored->title);
    for (size_t i = 0; i < stored->n_tags && i < TIDE__DASHBOARD_TAGS_MAX; i++)
        summary.tags[summary.tag_count++] = tide_proto_slice(stored->tags[i]);
    reading->sink(reading->context, &summary);
}

enum tide_err tide__dashboard_store_list(const struct tide_kv *kv, struct tide_slice tenant,
                                         tide__dashboard_sink sink, void *context,
                                         struct tide_diag *diag)
{
    struct reading reading = {.arena = tide_arena_new(0), .sink = sink, .context = context};
    struct key prefix;
    enum tide_err err;

    if (reading.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = kv->list(kv->context, key_of(tenant, TIDE_SLICE(""), &prefix), take_summary, &reading,
                   diag);
    tide_arena_free(reading.arena);
    return err == TIDE_OK ? reading.err : err;
}

static void take_json(void *context, const struct tide_kv_entry *entry)
{
    struct reading *reading = context;
    const Dashboard__Dashboard *stored = decode(reading, entry);

    reading->version = entry->version;
    if (stored != NULL)
        reading->err = tide_write_decompress(TIDE_ENCODING_SNAPPY, tide_proto_slice(stored->json),
                                             TIDE_DASHBOARD_BYTES_MAX, reading->json, NULL);
    if (reading->err != TIDE_OK && reading->err != TIDE_ERR_NO_MEMORY)
        reading->err = TIDE_ERR_CORRUPT;
}

enum tide_err tide__dashboard_store_get(const struct tide_kv *kv, struct tide_slice tenant,
                                        struct tide_slice uid, struct tide_buf *out,
                                        uint64_t *version, struct tide_diag *diag)
{
    struct reading reading = {.arena = tide_arena_new(0), .json = out};
    struct key key;
    enum tide_err err;

    if (reading.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = kv->get(kv->context, key_of(tenant, uid, &key), take_json, &reading, diag);
    tide_arena_free(reading.arena);
    if (err != TIDE_OK)
        return err;
    *version = reading.version;
    return reading.version == 0 ? TIDE_ERR_NOT_FOUND : reading.err;
}

/* ---- Changes ---- */

/* What all dashboards would take after one of them is written. */
struct usage {
    struct tide_slice key, tenant_prefix;
    uint64_t version; /* The entry `key` has this version; 0: there is none. */
    size_t tenant_count, tenant_bytes, all_count, all_bytes;
};

static void add_usage(void *context, const struct tide_kv_entry *entry)
{
    struct usage *usage = context;

    if (tide_slice_eq(entry->key, usage->key)) {
        usage->version = entry->version;
        return;
    }
    usage->all_count++;
    usage->all_bytes += entry->value.len;
    if (tide_slice_starts(entry->key, usage->tenant_prefix)) {
        usage->tenant_count++;
        usage->tenant_bytes += entry->value.len;
    }
}

static enum tide_err check_limits(const struct usage *usage, struct tide_diag *diag)
{
    if (usage->tenant_count > TIDE__DASHBOARDS_MAX || usage->tenant_bytes > (size_t)TENANT_MIB_MAX
                                                                                << 20)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "too many dashboards: a tenant may upload %u, with %u MiB in total "
                             "after compression",
                             TIDE__DASHBOARDS_MAX, TENANT_MIB_MAX);
    if (usage->all_count > ALL_DASHBOARDS_MAX || usage->all_bytes > (size_t)ALL_MIB_MAX << 20)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "too many dashboards: all tenants together may upload %u, with %u MiB "
                             "in total after compression",
                             ALL_DASHBOARDS_MAX, ALL_MIB_MAX);
    return TIDE_OK;
}

static enum tide_err encode(struct tide_slice tenant, const struct tide__dashboard *dashboard,
                            struct tide_buf *out, struct tide_diag *diag)
{
    const struct tide__dashboard_summary *summary = &dashboard->summary;
    Dashboard__Dashboard stored = DASHBOARD__DASHBOARD__INIT;
    ProtobufCBinaryData tags[TIDE__DASHBOARD_TAGS_MAX];
    struct tide_buf json = {0}, compressed = {0};
    enum tide_err err;

    tide__dashboard_write(dashboard, &json);
    err = tide_buf_ok(&json);
    if (err == TIDE_OK && json.len > TIDE_DASHBOARD_BYTES_MAX) /* Escapes can make it longer. */
        err = tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the dashboard has more than %zu bytes",
                            TIDE_DASHBOARD_BYTES_MAX);
    if (err == TIDE_OK)
        err = tide_write_compress(tide_buf_view(&json), &compressed);
    if (err == TIDE_OK) {
        for (size_t i = 0; i < summary->tag_count; i++)
            tags[i] = tide_proto_bytes(summary->tags[i]);
        stored.tenant = tide_proto_bytes(tenant);
        stored.uid = tide_proto_bytes(summary->uid);
        stored.title = tide_proto_bytes(summary->title);
        stored.n_tags = summary->tag_count;
        stored.tags = tags;
        stored.json = tide_proto_bytes(tide_buf_view(&compressed));
        tide_proto_write(&stored, out);
        err = tide_buf_ok(out);
    }
    tide_buf_deinit(&json);
    tide_buf_deinit(&compressed);
    return err;
}

/* Makes one attempt to write an entry. Errors: TIDE_ERR_CONFLICT, another client was quicker. */
static enum tide_err try_put(const struct tide_kv *kv, struct usage usage, struct tide_slice value,
                             uint64_t expected, uint64_t *version, struct tide_diag *diag)
{
    enum tide_err err =
        kv->list(kv->context, TIDE_SLICE(TIDE_DASHBOARDS_KEYS), add_usage, &usage, diag);

    if (err != TIDE_OK)
        return err;
    if (expected != TIDE__DASHBOARD_ANY_VERSION && expected != usage.version)
        return tide_diag_err(diag, TIDE_ERR_EXISTS, "%s",
                             expected == 0 ? "a dashboard with this uid exists"
                                           : "the dashboard has been changed since it was read");
    err = check_limits(&usage, diag);
    return err == TIDE_OK ? kv->put(kv->context, usage.key, value, usage.version, version, diag)
                          : err;
}

enum tide_err tide__dashboard_store_put(const struct tide_kv *kv, struct tide_slice tenant,
                                        const struct tide__dashboard *dashboard, uint64_t expected,
                                        uint64_t *version, struct tide_diag *diag)
{
    struct tide_buf value = {0};
    struct key key, prefix;
    enum tide_err err = encode(tenant, dashboard, &value, diag);
    const struct usage own = {.key = key_of(tenant, dashboard->summary.uid, &key),
                              .tenant_prefix = key_of(tenant, TIDE_SLICE(""), &prefix),
                              .tenant_count = 1,
                              .tenant_bytes = value.len,
                              .all_count = 1,
                              .all_bytes = value.len};

    for (int i = 0; i < TRIES && err == (i == 0 ? TIDE_OK : TIDE_ERR_CONFLICT); i++) {
        if (diag != NULL)
            diag->text[0] = '\0';
        err = try_put(kv, own, tide_buf_view(&value), expected, version, diag);
    }
    tide_buf_deinit(&value);
    return err;
}

enum tide_err tide__dashboard_store_remove(const struct tide_kv *kv, struct tide_slice tenant,
                                           struct tide_slice uid, struct tide_diag *diag)
{
    struct key key;

    return tide_kv_replace(kv, key_of(tenant, uid, &key), NULL, diag);
}
