#include "rule_set_private.h"

#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include <stdlib.h>

/* What the API shows as the file of the built-in groups. Their states are stored under it, too. */
#define BUILTIN_FILE "built-in"
/* This group of docs/alerts.yaml is needed most while shards are unavailable. The file cannot ask
 * for partial responses itself, because Prometheus would reject it. */
#define BUILTIN_PARTIAL_GROUP "tidemark"

extern const char tide__ruler_alerts_yaml[]; /* The text of docs/alerts.yaml. */

struct tide__set_file {
    struct tide__rule_file file;
    struct tide_hash128 digest; /* Digest of everything that the set was made from. */
    bool is_managed;
    uint32_t uses; /* Sets that have it. */
};

/* ---- Files ---- */

static struct tide_hash128 digest_of(struct tide_slice text,
                                     const struct tide__rule_defaults *defaults)
{
    struct tide_buf all = {0};
    struct tide_hash128 digest;

    tide_buf_byte(&all, defaults->is_managed);
    tide_buf_byte(&all, defaults->is_slo);
    tide_buf_byte(&all, defaults->is_logql);
    tide_buf_byte(&all, defaults->is_builtin);
    tide_buf_bytes(&all, defaults->omitted_names);
    tide_buf_bytes(&all, defaults->partial_group);
    tide_buf_bytes(&all, defaults->tenant);
    tide_buf_bytes(&all, defaults->file);
    tide_buf_bytes(&all, defaults->author);
    tide_buf_u64(&all, (uint64_t)defaults->interval_ms);
    tide_buf_u64(&all, (uint64_t)defaults->offset_ms);
    tide_buf_slice(&all, text);
    digest = tide_hash128(tide_buf_view(&all), 0);
    tide_buf_deinit(&all);
    return digest;
}

static int compare_files(const void *a, const void *b)
{
    const struct tide_hash128 *x = &(*(struct tide__set_file *const *)a)->digest;
    const struct tide_hash128 *y = &(*(struct tide__set_file *const *)b)->digest;

    if (x->hi != y->hi)
        return x->hi < y->hi ? -1 : 1;
    return x->lo < y->lo ? -1 : x->lo > y->lo;
}

static void release(struct tide__set_file *file)
{
    if (--file->uses > 0)
        return;
    tide__rule_file_deinit(&file->file);
    tide_mem_free(file);
}

static void add_used(struct tide__rule_set *set, struct tide__set_file *file)
{
    file->uses++;
    set->files[set->file_count++] = file;
}

/* Adds what a text says, or the file of the old set that was made from the same one. */
static enum tide_err add_text(struct tide__rule_set *set, const struct tide__rule_set *old,
                              struct tide_slice text, const struct tide__rule_defaults *defaults,
                              struct tide_diag *diag)
{
    struct tide__set_file key = {.digest = digest_of(text, defaults)};
    struct tide__set_file *file = &key;
    struct tide__set_file **same = old->file_count == 0
                                       ? NULL
                                       : bsearch(&file, old->files, old->file_count,
                                                 sizeof(struct tide__set_file *), compare_files);
    struct tide_diag why = {{0}};
    enum tide_err err;

    if (same != NULL) {
        add_used(set, *same);
        return TIDE_OK;
    }
    file = tide_mem_new(sizeof(*file));
    if (file == NULL)
        return TIDE_ERR_NO_MEMORY;
    file->digest = key.digest;
    file->is_managed = defaults->is_managed;
    err = tide__rule_file_read(text, defaults, &file->file, &why);
    if (err == TIDE_OK) {
        /* The client of a managed group has got this warning in its response. */
        if (file->file.ignored_keys.len > 0 && !defaults->is_managed)
            tide_log(TIDE_LOG_WARN, "ruler", "keys of a rule file have no effect",
                     "file=%.*s keys=%.*s", TIDE_SLICE_ARGS(defaults->file),
                     TIDE_SLICE_ARGS(file->file.ignored_keys));
        add_used(set, file);
        return TIDE_OK;
    }
    tide__rule_file_deinit(&file->file);
    tide_mem_free(file);
    return why.text[0] == '\0'
               ? err
               : tide_diag_err(diag, err, "%.*s: %s", TIDE_SLICE_ARGS(defaults->file), why.text);
}

static enum tide_err add_files(struct tide__rule_set *set, const struct tide__rule_set *old,
                               const Ruler__Files *files, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (files->interval_ms <= 0)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the rules have no interval");
    for (size_t i = 0; i < files->n_files && err == TIDE_OK; i++) {
        const Ruler__Files__File *file = files->files[i];
        const struct tide__rule_defaults defaults = {.tenant = tide_proto_slice(files->tenant),
                                                     .ignores_file_tenant =
                                                         set->options.ignores_file_tenants,
                                                     .file = tide_proto_slice(file->path),
                                                     .interval_ms = files->interval_ms,
                                                     .offset_ms = files->offset_ms,
                                                     .is_slo = file->is_slo,
                                                     .is_logql = file->logql_text.len > 0};

        err =
            add_text(set, old, tide_proto_slice(defaults.is_logql ? file->logql_text : file->text),
                     &defaults, diag);
    }
    return err;
}

/* Adds the built-in groups to a set that has its files, without the rules that these replace. */
static enum tide_err add_builtin(struct tide__rule_set *set, const struct tide__rule_set *old,
                                 struct tide_diag *diag)
{
    struct tide__rule_defaults defaults = {.tenant = TIDE_SLICE(TIDE_TENANT_INTERNAL),
                                           .file = TIDE_SLICE(BUILTIN_FILE),
                                           .interval_ms = set->options.builtin_interval_ms,
                                           .is_builtin = true,
                                           .partial_group = TIDE_SLICE(BUILTIN_PARTIAL_GROUP)};
    struct tide_buf replaced = {0};
    enum tide_err err;

    for (size_t f = 0; f < set->file_count; f++) {
        const struct tide__rule_file *file = &set->files[f]->file;

        for (size_t g = 0; g < file->group_count; g++) {
            const struct tide__group *group = &file->groups[g];

            if (!tide_slice_eq(group->tenant, defaults.tenant))
                continue;
            for (size_t i = 0; i < group->rule_count; i++)
                tide_buf_bytes(&replaced, group->rules[i].name);
        }
    }
    defaults.omitted_names = tide_buf_view(&replaced);
    err = tide_buf_ok(&replaced);
    if (err == TIDE_OK)
        err = add_text(set, old, tide_slice_str(tide__ruler_alerts_yaml), &defaults, diag);
    tide_buf_deinit(&replaced);
    return err;
}

static enum tide_err add_managed(struct tide__rule_set *set, const struct tide__rule_set *old,
                                 const struct tide__managed_groups *managed)
{
    for (size_t i = 0; i < managed->count; i++) {
        const Ruler__Managed *group = managed->list[i];
        const struct tide__rule_defaults defaults = {.tenant = tide_proto_slice(group->tenant),
                                                     .file = tide_proto_slice(group->file),
                                                     .author = tide_proto_slice(group->author),
                                                     .interval_ms = set->interval_ms,
                                                     .offset_ms = set->offset_ms,
                                                     .is_managed = true,
                                                     .is_logql = group->is_logql};
        struct tide_diag why = {{0}};
        enum tide_err err = add_text(set, old, tide_proto_slice(group->text), &defaults, &why);

        if (err == TIDE_ERR_NO_MEMORY)
            return err;
        if (err != TIDE_OK)
            tide_log(TIDE_LOG_ERROR, "ruler",
                     "failed to parse a managed rule group; it is not evaluated",
                     "tenant=%.*s error=%s", TIDE_SLICE_ARGS(defaults.tenant), why.text);
    }
    return TIDE_OK;
}

/* Adds the files of the old set of one kind. The built-in groups go with the rule files. */
static void keep_files(struct tide__rule_set *set, const struct tide__rule_set *old,
                       bool is_managed)
{
    for (size_t i = 0; i < old->file_count; i++)
        if (old->files[i]->is_managed == is_managed)
            add_used(set, old->files[i]);
}

/* ---- Groups ---- */

int tide__group_cmp(const struct tide__group *a, const struct tide__group *b)
{
    int order = tide_slice_cmp(a->file, b->file);

    if (order == 0)
        order = tide_slice_cmp(a->name, b->name);
    if (order == 0)
        order = tide_slice_cmp(a->tenant, b->tenant);
    return order == 0 ? a->is_logql - b->is_logql : order;
}

static int compare_groups(const void *a, const void *b)
{
    const struct tide__group *x = *(struct tide__group *const *)a;
    const struct tide__group *y = *(struct tide__group *const *)b;
    const int order = tide__group_cmp(x, y);

    return order == 0 ? x->is_managed - y->is_managed : order;
}

static enum tide_err list_groups(struct tide__rule_set *set)
{
    size_t count = 0;

    for (size_t f = 0; f < set->file_count; f++)
        count += set->files[f]->file.group_count;
    set->groups = tide_mem_array(count + 1, sizeof(struct tide__group *));
    if (set->groups == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = 0;
    for (size_t f = 0; f < set->file_count; f++)
        for (size_t g = 0; g < set->files[f]->file.group_count; g++)
            set->groups[count++] = &set->files[f]->file.groups[g];
    qsort(set->groups, count, sizeof(struct tide__group *), compare_groups);
    /* A managed group gives way to one of a file that has the same names. */
    for (size_t i = 0; i < count; i++)
        if (set->group_count == 0 ||
            tide__group_cmp(set->groups[set->group_count - 1], set->groups[i]) != 0)
            set->groups[set->group_count++] = set->groups[i];
    for (size_t i = 0; i < set->group_count; i++)
        set->builtin_count += set->groups[i]->is_builtin;
    return TIDE_OK;
}

size_t tide__rule_set_find(const struct tide__rule_set *set, const struct tide__group *wanted)
{
    size_t at;

    TIDE_FIND(at, set->group_count, tide__group_cmp(set->groups[at], wanted));
    return at;
}

size_t tide__rule_set_find_stored(const struct tide__rule_set *set, const Ruler__Group *stored)
{
    const struct tide__group wanted = {.tenant = tide_proto_slice(stored->tenant),
                                       .file = tide_proto_slice(stored->file),
                                       .name = tide_proto_slice(stored->name),
                                       .is_logql = stored->is_logql};

    return tide__rule_set_find(set, &wanted);
}

/* ---- Rules by name ---- */

static int compare_named(const void *a, const void *b)
{
    const struct tide__named_rule *x = a, *y = b;

    return (x->key > y->key) - (x->key < y->key);
}

static enum tide_err index_rules(struct tide__rule_set *set)
{
    size_t count = 0;

    for (size_t g = 0; g < set->group_count; g++)
        count += set->groups[g]->rule_count;
    set->named = tide_mem_array(count + 1, sizeof(*set->named));
    if (set->named == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t g = 0; g < set->group_count; g++) {
        const struct tide__group *group = set->groups[g];

        for (size_t i = 0; i < group->rule_count; i++)
            set->named[set->named_count++] = (struct tide__named_rule){
                tide_hash64(group->tenant, tide__name_hash(group->rules[i].name)), g,
                &group->rules[i]};
    }
    qsort(set->named, count, sizeof(*set->named), compare_named);
    return TIDE_OK;
}

size_t tide__rule_set_named(const struct tide__rule_set *set, struct tide_slice tenant,
                            uint64_t name, size_t *end)
{
    const uint64_t key = tide_hash64(tenant, name);
    size_t low = 0, high = set->named_count;

    TIDE_SEARCH(low, high, middle, set->named[middle].key < key);
    for (*end = low; *end < set->named_count && set->named[*end].key == key;)
        ++*end;
    return low;
}

/* ---- Sets ---- */

enum tide_err tide__rule_set_make(const struct tide__rule_set *old, const Ruler__Files *files,
                                  const struct tide__managed_groups *managed,
                                  struct tide__rule_set *out, struct tide_diag *diag)
{
    const size_t count = old->file_count + (files == NULL ? 0 : files->n_files) +
                         (managed == NULL ? 0 : managed->count) + 1; /* The last one is built in. */
    enum tide_err err = TIDE_OK;

    *out = (struct tide__rule_set){.options = old->options,
                                   .files = tide_mem_array(count, sizeof(struct tide__set_file *)),
                                   .interval_ms =
                                       files == NULL ? old->interval_ms : files->interval_ms,
                                   .offset_ms = files == NULL ? old->offset_ms : files->offset_ms};
    if (out->files == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (files == NULL)
        keep_files(out, old, false);
    else
        err = add_files(out, old, files, diag);
    if (err == TIDE_OK && files != NULL && out->options.builtin_interval_ms > 0)
        err = add_builtin(out, old, diag);
    if (err == TIDE_OK && managed == NULL)
        keep_files(out, old, true);
    else if (err == TIDE_OK)
        err = add_managed(out, old, managed);
    qsort(out->files, out->file_count, sizeof(struct tide__set_file *), compare_files);
    if (err == TIDE_OK)
        err = list_groups(out);
    return err == TIDE_OK ? index_rules(out) : err;
}

void tide__rule_set_deinit(struct tide__rule_set *set)
{
    for (size_t i = 0; i < set->file_count; i++)
        release(set->files[i]);
    tide_mem_free(set->files);
    tide_mem_free(set->groups);
    tide_mem_free(set->named);
    *set = (struct tide__rule_set){0};
}

bool tide__rule_set_same(const struct tide__rule_set *a, const struct tide__rule_set *b)
{
    for (size_t i = 0; i < a->file_count && a->file_count == b->file_count; i++)
        if (a->files[i] != b->files[i])
            return false;
    return a->file_count == b->file_count;
}
