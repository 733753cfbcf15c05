/* Turns the keys that all processes of a cluster share from a configuration file into settings (see
 * tide/cluster/settings.h) and back. Each value is checked by itself here; config.c checks them
 * together. */
#include "config_private.h"

#include "tide/base/mem.h"
#include "tide/base/number.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

#define TENANTS "limits.tenants."
/* KEY of the longest tenant's name, and some more. */
#define KEY_BYTES 256u

enum kind { TEXT, DURATION, RETENTION, BYTES, COUNT, SWITCH, SELECTORS, BLOCKED };

struct common_key {
    const char *name;
    enum kind kind;
    size_t offset; /* In struct config_file, or in config_file_tenant: bool for a SWITCH, a list, or
                      char *. */
    const char *fallback; /* NULL: none, the key is left out. */
};

#define AT(field) offsetof(struct config_file, field)
static const struct common_key keys[] = {
    {"blocks.after", DURATION, AT(blocks.after), "1h"},
    {"blocks.downsample", SWITCH, AT(blocks.downsample), "false"},
    {"blocks.retention_1h", RETENTION, AT(blocks.retention_1h), NULL},
    {"blocks.retention_5m", RETENTION, AT(blocks.retention_5m), NULL},
    {"blocks.s3.endpoint", TEXT, AT(blocks.s3.endpoint), NULL},
    {"blocks.s3.path_style", SWITCH, AT(blocks.s3.path_style), "false"},
    {"blocks.s3.region", TEXT, AT(blocks.s3.region), NULL},
    {"blocks.store", TEXT, AT(blocks.store), TIDE_OBJECTS_CLUSTER},
    {"format_after", DURATION, AT(format_after), "1d"},
    {"limits.ahead_max", DURATION, AT(limits.ahead_max), "10m"},
    {"limits.blocked_queries", BLOCKED, AT(limits.blocked_queries), NULL},
    {"limits.exemplars_per_tenant_max", COUNT, AT(limits.exemplars_per_tenant_max), "100000"},
    {"limits.query_range_max", DURATION, AT(limits.query_range_max), "0s"},
    {"limits.samples_burst_max", COUNT, AT(limits.samples_burst_max), "0"},
    {"limits.samples_per_s_max", COUNT, AT(limits.samples_per_s_max), "0"},
    {"limits.series_per_metric_max", COUNT, AT(limits.series_per_metric_max), "0"},
    {"limits.series_per_tenant_max", COUNT, AT(limits.series_per_tenant_max), "0"},
    {"limits.tenants_max", COUNT, AT(limits.tenants_max), "10000"},
    {"retention", RETENTION, AT(retention), "0s"},
    {"retention_bytes", BYTES, AT(retention_bytes), "0"},
    {"retention_selectors", SELECTORS, AT(retention_selectors), NULL},
};
#undef AT
#define AT(field) offsetof(struct config_file_tenant, field)
static const struct common_key tenant_keys[] = {
    {"blocked_queries", BLOCKED, AT(blocked_queries), NULL},
    {"label_name_bytes_max", COUNT, AT(label_name_bytes_max), NULL},
    {"label_value_bytes_max", COUNT, AT(label_value_bytes_max), NULL},
    {"labels_per_series_max", COUNT, AT(labels_per_series_max), NULL},
    {"query_concurrent_max", COUNT, AT(query_concurrent_max), NULL},
    {"query_memory_bytes_max", BYTES, AT(query_memory_bytes_max), NULL},
    {"query_range_max", DURATION, AT(query_range_max), NULL},
    {"query_samples_max", COUNT, AT(query_samples_max), NULL},
    {"query_series_max", COUNT, AT(query_series_max), NULL},
    {"query_threads", COUNT, AT(query_threads), NULL},
    {"retention", RETENTION, AT(retention), NULL},
    {"retention_1h", RETENTION, AT(retention_1h), NULL},
    {"retention_5m", RETENTION, AT(retention_5m), NULL},
    {"retention_bytes", BYTES, AT(retention_bytes), NULL},
    {"retention_selectors", SELECTORS, AT(retention_selectors), NULL},
    {"samples_burst_max", COUNT, AT(samples_burst_max), NULL},
    {"samples_per_s_max", COUNT, AT(samples_per_s_max), NULL},
    {"series_max", COUNT, AT(series_max), NULL},
    {"series_per_metric_max", COUNT, AT(series_per_metric_max), NULL},
};
#undef AT
#define KEY_COUNT (sizeof(keys) / sizeof(keys[0]))
#define TENANT_KEY_COUNT (sizeof(tenant_keys) / sizeof(tenant_keys[0]))

static const struct common_key *find_key(const struct common_key *among, size_t count,
                                         struct tide_slice name)
{
    for (size_t i = 0; i < count; i++)
        if (tide_slice_eq(tide_slice_str(among[i].name), name))
            return &among[i];
    return NULL;
}

bool config_is_common(const char *key)
{
    return find_key(keys, KEY_COUNT, tide_slice_str(key)) != NULL || strcmp(key, "shards") == 0 ||
           strcmp(key, "cluster.replication") == 0 || strcmp(key, "limits.tenants") == 0;
}

/* ---- One value ---- */

static void format_bytes(uint64_t bytes, struct tide_buf *out)
{
    static const char *const units[] = {"", "KiB", "MiB", "GiB", "TiB"};
    size_t unit = 0;

    while (bytes > 0 && bytes % 1024 == 0 && unit + 1 < sizeof(units) / sizeof(units[0])) {
        bytes /= 1024;
        unit++;
    }
    tide_buf_printf(out, "%llu%s", (unsigned long long)bytes, units[unit]);
}

/* Checks text and appends it in its usual form: equal values give equal text. */
static enum tide_err settle_value(const char *name, enum kind kind, const char *text,
                                  struct tide_buf *out, struct tide_diag *diag)
{
    char duration[64];
    uint64_t bytes;
    int64_t n;
    enum tide_err err = TIDE_OK;

    switch (kind) {
    case TEXT:
    case SELECTORS:
    case BLOCKED:
        tide_buf_str(out, text);
        break;
    case DURATION:
        err = config_settle_duration(name, text, NULL, 0, &n, diag);
        if (err == TIDE_OK)
            tide_buf_add(out, duration, tide_duration_format(n, duration));
        break;
    case RETENTION:
        err = config_settle_retention_time(name, text, &n, diag);
        if (err == TIDE_OK) {
            const struct tide_slice usual = {(const uint8_t *)duration,
                                             tide_duration_format(n, duration)};

            /* The usual form is read again, and must not be refused then. */
            tide_buf_printf(out, "%.*s%s", TIDE_SLICE_ARGS(usual),
                            tide_duration_is_minutes(usual) ? "0s" : "");
        }
        break;
    case BYTES:
        err = config_settle_bytes(name, text, NULL, 0, &bytes, diag);
        if (err == TIDE_OK)
            format_bytes(bytes, out);
        break;
    case COUNT:
        if (!tide_number_parse_i64(tide_slice_str(text), &n) || n < 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: \"%s\" is not a number", name, text);
        tide_buf_printf(out, "%lld", (long long)n);
        break;
    case SWITCH:
        if (strcmp(text, "true") != 0 && strcmp(text, "false") != 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: \"%s\" is neither true nor false",
                                 name, text);
        tide_buf_str(out, text);
        break;
    }
    return err;
}

static bool is_list(const struct common_key *key)
{
    return key->kind == SELECTORS || key->kind == BLOCKED;
}

static enum config_list list_kind(const struct common_key *key)
{
    return key->kind == SELECTORS ? CONFIG_SELECTORS : CONFIG_BLOCKED;
}

static size_t field_bytes(const struct common_key *key)
{
    _Static_assert(sizeof(struct config_file_selectors) ==
                       sizeof(struct config_file_blocked_queries),
                   "lists have the same form");
    if (is_list(key))
        return sizeof(struct config_file_selectors);
    return key->kind == SWITCH ? sizeof(bool) : sizeof(char *);
}

/* Returns a list as text in arena; NULL: there is no memory. */
static const char *list_text(const struct common_key *key, const void *field,
                             struct tide_arena *arena)
{
    struct tide_buf out = {0};
    const char *text = NULL;

    config_list_write(list_kind(key), field, &out);
    if (tide_buf_ok(&out) == TIDE_OK)
        text = tide_arena_printf(arena, "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&out)));
    tide_buf_deinit(&out);
    return text;
}

/* Returns the text of a field; NULL: it was not given. */
static const char *field_text(const struct common_key *key, const void *structure,
                              struct tide_arena *arena)
{
    const char *field = (const char *)structure + key->offset;
    const char *text;
    bool on;

    if (key->kind == SWITCH) {
        memcpy(&on, field, sizeof(on));
        return on ? "true" : NULL;
    }
    memcpy(&text, field, sizeof(text)); /* A list begins with the pointer to its items. */
    return text != NULL && is_list(key) ? list_text(key, field, arena) : text;
}

/* text and arena live as long as structure. name is the key in the settings. */
static enum tide_err field_set(const struct common_key *key, const char *name, void *structure,
                               char *text, struct tide_arena *arena, struct tide_diag *diag)
{
    char *field = (char *)structure + key->offset;
    const bool on = strcmp(text, "true") == 0;

    if (is_list(key))
        return config_list_read(list_kind(key), name, text, arena, field, diag);
    memcpy(field, key->kind == SWITCH ? (const void *)&on : &text, field_bytes(key));
    return TIDE_OK;
}

/* ---- From a file to settings ---- */

struct lines {
    struct tide_arena *arena;
    struct tide_setting *list;
    size_t count, capacity;
};

static enum tide_err add_line(struct lines *lines, const char *prefix, const struct common_key *key,
                              const char *text, struct tide_diag *diag)
{
    char name[KEY_BYTES];
    struct tide_buf value = {0};
    struct tide_setting *line;
    enum tide_err err;

    snprintf(name, sizeof(name), "%s%s", prefix, key->name);
    err = settle_value(name, key->kind, text, &value, diag);
    if (err == TIDE_OK)
        err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&lines->list, &lines->capacity, lines->count + 1,
                            sizeof(*lines->list));
    if (err == TIDE_OK) {
        line = &lines->list[lines->count++];
        line->key = tide_arena_copy(lines->arena, tide_slice_str(name));
        line->value = tide_arena_copy(lines->arena, tide_buf_view(&value));
        if (line->key.ptr == NULL || (line->value.ptr == NULL && line->value.len > 0))
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_buf_deinit(&value);
    return err;
}

static enum tide_err add_tenant(struct lines *lines, const struct config_file_tenant *tenant,
                                struct tide_diag *diag)
{
    char prefix[KEY_BYTES - 32];
    enum tide_err err = TIDE_OK;

    snprintf(prefix, sizeof(prefix), TENANTS "%s.", tenant->name);
    for (size_t i = 0; err == TIDE_OK && i < TENANT_KEY_COUNT; i++) {
        const char *text = field_text(&tenant_keys[i], tenant, lines->arena);

        if (text != NULL)
            err = add_line(lines, prefix, &tenant_keys[i], text, diag);
    }
    return err;
}

static int by_key(const void *a, const void *b)
{
    const struct tide_setting *x = a, *y = b;

    return tide_slice_cmp(x->key, y->key);
}

enum tide_err config_common_write(const struct config_file *file, bool all, struct tide_buf *out,
                                  struct tide_diag *diag)
{
    struct lines lines = {.arena = tide_arena_new(0)};
    enum tide_err err = lines.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < KEY_COUNT; i++) {
        const char *text = field_text(&keys[i], file, lines.arena);

        if (text == NULL && all)
            text = keys[i].fallback;
        if (text != NULL)
            err = add_line(&lines, "", &keys[i], text, diag);
    }
    for (unsigned i = 0; err == TIDE_OK && i < file->limits.tenants_count; i++)
        err = add_tenant(&lines, &file->limits.tenants[i], diag);
    if (err == TIDE_OK && lines.count > 0)
        qsort(lines.list, lines.count, sizeof(*lines.list), by_key);
    for (size_t i = 0; err == TIDE_OK && i < lines.count; i++)
        tide_buf_printf(out, "%.*s=%.*s\n", TIDE_SLICE_ARGS(lines.list[i].key),
                        TIDE_SLICE_ARGS(lines.list[i].value));
    tide_mem_free(lines.list);
    tide_arena_free(lines.arena);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}

/* ---- From settings to a file ---- */

struct reading {
    bool strict; /* Unknown keys are refused. */
    struct tide_arena *arena;
    struct config_file *file;
    struct config_file_tenant *tenants; /* With room for each setting. */
    unsigned count;
    struct tide_diag *diag;
};

/* Returns the tenant's entry. A tenant's settings mostly follow each other; merge_tenants() joins
 * those that do not. */
static struct config_file_tenant *tenant_of(struct reading *r, struct tide_slice name)
{
    if (r->count > 0 && tide_slice_eq(tide_slice_str(r->tenants[r->count - 1].name), name))
        return &r->tenants[r->count - 1];
    r->tenants[r->count].name = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(name));
    return r->tenants[r->count].name == NULL ? NULL : &r->tenants[r->count++];
}

static int by_name(const void *a, const void *b)
{
    const struct config_file_tenant *x = a, *y = b;

    return strcmp(x->name, y->name);
}

static void merge_tenants(struct reading *r)
{
    unsigned kept = 0;

    if (r->count > 1)
        qsort(r->tenants, r->count, sizeof(*r->tenants), by_name);
    for (unsigned i = 0; i < r->count; i++) {
        if (kept == 0 || strcmp(r->tenants[kept - 1].name, r->tenants[i].name) != 0) {
            r->tenants[kept++] = r->tenants[i];
            continue;
        }
        for (size_t k = 0; k < TENANT_KEY_COUNT; k++) {
            const char *field = (const char *)&r->tenants[i] + tenant_keys[k].offset;
            void *given; /* Each of these fields begins with a pointer. */

            memcpy(&given, field, sizeof(given));
            if (given != NULL)
                memcpy((char *)&r->tenants[kept - 1] + tenant_keys[k].offset, field,
                       field_bytes(&tenant_keys[k]));
        }
    }
    r->count = kept;
}

static enum tide_err unknown_key(const struct tide_setting *setting, struct tide_diag *diag)
{
    return tide_diag_err(
        diag, TIDE_ERR_INVALID,
        "%.*s: a cluster has no such setting (docs/clusters.md, \"Cluster settings\")",
        TIDE_SLICE_ARGS(setting->key));
}

static enum tide_err read_setting(struct reading *r, const struct tide_setting *setting)
{
    const struct common_key *key = find_key(keys, KEY_COUNT, setting->key);
    struct tide_slice rest = setting->key;
    char name[KEY_BYTES];
    struct tide_buf value = {0};
    void *structure = r->file;
    char *text;
    enum tide_err err;

    if (key == NULL && tide_slice_starts(rest, TIDE_SLICE(TENANTS))) {
        size_t dot = rest.len - 1;

        while (rest.ptr[dot] != '.')
            dot--;
        key = find_key(tenant_keys, TENANT_KEY_COUNT,
                       (struct tide_slice){rest.ptr + dot + 1, rest.len - dot - 1});
        rest.ptr += sizeof(TENANTS) - 1;
        rest.len = dot > sizeof(TENANTS) - 1 ? dot - (sizeof(TENANTS) - 1) : 0;
        if (key != NULL && rest.len > 0) {
            structure = tenant_of(r, rest);
            if (structure == NULL)
                return TIDE_ERR_NO_MEMORY;
        }
    }
    if (key == NULL || rest.len == 0)
        return r->strict ? unknown_key(setting, r->diag) : TIDE_OK;
    text = tide_arena_printf(r->arena, "%.*s", TIDE_SLICE_ARGS(setting->value));
    if (text == NULL)
        return TIDE_ERR_NO_MEMORY;
    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(setting->key));
    err = settle_value(name, key->kind, text, &value, r->diag);
    tide_buf_deinit(&value);
    if (err == TIDE_OK)
        err = field_set(key, name, structure, text, r->arena, r->diag);
    if (err == TIDE_OK && r->strict && structure != r->file && is_list(key) &&
        field_text(key, structure, r->arena) == NULL)
        err = tide_diag_err(r->diag, TIDE_ERR_INVALID,
                            "%s: a tenant's own list cannot be empty; without one, the list for "
                            "all tenants applies",
                            name);
    return err;
}

enum tide_err config_common_read(struct tide_slice settings, bool strict, struct tide_arena *arena,
                                 struct config_file *file, struct tide_diag *diag)
{
    struct reading r = {.strict = strict, .arena = arena, .file = file, .diag = diag};
    struct tide_setting setting;
    enum tide_err err = TIDE_OK;
    size_t lines = 0;

    for (size_t i = 0; i < settings.len; i++)
        lines += settings.ptr[i] == '\n';
    r.tenants = tide_arena_new_array(arena, lines + 1, sizeof(*r.tenants));
    if (r.tenants == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < KEY_COUNT; i++)
        memset((char *)file + keys[i].offset, 0, field_bytes(&keys[i]));
    while (err == TIDE_OK && tide_settings_next(&settings, &setting))
        err = read_setting(&r, &setting);
    merge_tenants(&r);
    file->limits.tenants = r.tenants;
    file->limits.tenants_count = r.count;
    return err;
}
