/* Groups of rules that clients manage over HTTP. Each is a KV entry. Another one is renewed after
 * each change: by its version, all processes notice that they must read the groups again. */
#include "ruler_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/fair_share.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/text.h"
#include "tide/http/api.h"
#include "tide/http/identity.h"
#include "tide/proto/proto.h"

#include <stdio.h>
#include <stdlib.h>

#define GROUPS_PREFIX TIDE_RULER_MANAGED_KEYS
#define CHANGES_KEY "{ruler}/managed"
/* Limits for one tenant, so that it leaves room for others. */
#define GROUPS_MAX 2000u
#define GROUP_BYTES_MAX (1u << 20)
#define TENANT_BYTES_MAX ((uint64_t)16 << 20)
#define TENANT_MEMORY_BYTES_MAX ((uint64_t)96 << 20)
#define NAME_BYTES_MAX 1024u
/* Limit for all tenants. A process keeps all groups in memory. */
#define ALL_GROUPS_MAX 50000u
#define INTERVAL_MS_MIN 1000
/* A change by another process is noticed after this time. */
#define PERIOD_MS 2000
/* After a change, the next one waits for this long, since all groups pause for an evaluation time.
 */
#define REST_MS 1000
/* The process that made a change may have died before it notified the others. */
#define RESYNC_MS 300000

struct tide__managed {
    struct tide_ruler *ruler;
    struct tide_worker *worker;
    struct tide__rule_cache *cache; /* May be NULL. */
    _Atomic bool read_again;

    /* For the worker alone. */
    uint64_t version; /* Version of the KV entry CHANGES_KEY when the groups were read; 0: none. */
    int64_t applied_ms; /* Monotonic clock. */
    bool has_groups;    /* Some version of them is in effect. */
};

/* ---- KV entries ---- */

/* Appends the key of a group. Names may be long, and have any bytes. */
static void write_key(const Ruler__Managed *group, struct tide_buf *out)
{
    struct tide_buf names = {0};
    struct tide_hash128 hash;

    tide_buf_printf(out, GROUPS_PREFIX "%.*s/", TIDE_SLICE_ARGS(tide_proto_slice(group->tenant)));
    tide_buf_bytes(&names, tide_proto_slice(group->file));
    tide_buf_bytes(&names, tide_proto_slice(group->name));
    if (group->is_logql)
        tide_buf_byte(&names, 1);
    hash = tide_hash128(tide_buf_view(&names), 0);
    out->failed = out->failed || names.failed;
    tide_buf_deinit(&names);
    tide_buf_printf(out, "%016llx%016llx", (unsigned long long)hash.hi,
                    (unsigned long long)hash.lo);
}

static void take_version(void *context, const struct tide_kv_entry *kv_entry)
{
    *(uint64_t *)context = kv_entry->version;
}

/* Notifies all processes that groups have changed. */
static enum tide_err note_change(struct tide_ruler *ruler, struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.rules_kv;
    const struct tide_slice key = TIDE_SLICE(CHANGES_KEY);
    uint64_t version = 0;
    enum tide_err err = kv->get(kv->context, key, take_version, &version, diag);

    if (err == TIDE_OK)
        err = kv->put(kv->context, key, (struct tide_slice){0}, version, &version, diag);
    tide_worker_wake(ruler->managed->worker);
    return err == TIDE_ERR_CONFLICT ? TIDE_OK : err; /* Another change was recorded since. */
}

/* ---- Lists ---- */

struct listing {
    struct tide_arena *arena;
    const struct tide__managed_names *names; /* NULL: all groups. */
    struct tide_buf list;                    /* Ruler__Managed * */
    enum tide_err err;
};

static bool is_selected(const Ruler__Managed *group, const struct tide__managed_names *names)
{
    return (group->is_logql != 0) == names->is_logql &&
           (names->file.len == 0 || tide_slice_eq(tide_proto_slice(group->file), names->file)) &&
           (names->name.len == 0 || tide_slice_eq(tide_proto_slice(group->name), names->name));
}

static void take_group(void *context, const struct tide_kv_entry *kv_entry)
{
    struct listing *listing = context;
    const struct tide_slice value = tide_arena_copy(listing->arena, kv_entry->value);
    Ruler__Managed *group;
    enum tide_err err;

    if (listing->err != TIDE_OK)
        return;
    if (value.len != kv_entry->value.len) {
        listing->err = TIDE_ERR_NO_MEMORY;
        return;
    }
    group = tide_proto_read(&ruler__managed__descriptor, value, listing->arena, &err);
    if (group == NULL && err == TIDE_ERR_NO_MEMORY)
        listing->err = err;
    else if (group == NULL) /* It must not keep all others from being read. */
        tide_log(TIDE_LOG_ERROR, "ruler", "a stored rule group is unreadable; skipping it",
                 "key=%.*s error=%s", TIDE_SLICE_ARGS(kv_entry->key), tide_err_text(err));
    if (group != NULL && (listing->names == NULL || is_selected(group, listing->names)))
        tide_buf_add(&listing->list, &group, sizeof(Ruler__Managed *));
}

static int compare_groups(const void *a, const void *b)
{
    const Ruler__Managed *x = *(Ruler__Managed *const *)a, *y = *(Ruler__Managed *const *)b;
    int order = tide_slice_cmp(tide_proto_slice(x->file), tide_proto_slice(y->file));

    if (order == 0)
        order = tide_slice_cmp(tide_proto_slice(x->name), tide_proto_slice(y->name));
    return order != 0 ? order : x->is_logql - y->is_logql;
}

/* Gets the groups of a tenant in arena, or those of all for NULL. With NULL for names, those of
 * both APIs. */
static enum tide_err list_groups(const struct tide_kv *kv, const struct tide_slice *tenant,
                                 const struct tide__managed_names *names, struct tide_arena *arena,
                                 struct tide__managed_groups *out, struct tide_diag *diag)
{
    const char *prefix =
        tenant == NULL ? GROUPS_PREFIX
                       : tide_arena_printf(arena, GROUPS_PREFIX "%.*s/", TIDE_SLICE_ARGS(*tenant));
    struct listing listing = {.arena = arena, .names = names};
    enum tide_err err =
        prefix == NULL ? TIDE_ERR_NO_MEMORY
                       : kv->list(kv->context, tide_slice_str(prefix), take_group, &listing, diag);
    const size_t count = listing.list.len / sizeof(Ruler__Managed *);
    Ruler__Managed **list = tide_arena_new_array(arena, count + 1, sizeof(Ruler__Managed *));

    if (err == TIDE_OK)
        err = list == NULL || listing.list.failed ? TIDE_ERR_NO_MEMORY : listing.err;
    if (err == TIDE_OK && count > 0) {
        memcpy(list, listing.list.ptr, listing.list.len);
        qsort(list, count, sizeof(Ruler__Managed *), compare_groups);
    }
    *out = (struct tide__managed_groups){list, count};
    tide_buf_deinit(&listing.list);
    return err;
}

enum tide_err tide__managed_list(struct tide_ruler *ruler, const struct tide__managed_names *names,
                                 struct tide_arena *arena, struct tide__managed_groups *out,
                                 struct tide_diag *diag)
{
    return list_groups(ruler->options.rules_kv, &names->tenant, names, arena, out, diag);
}

/* ---- Changes ---- */

struct tide_slice tide__managed_owner(struct tide_slice file)
{
    const struct tide_slice prefix = TIDE_SLICE(TIDE_RULER_OPERATOR_PREFIX);

    if (!tide_slice_starts(file, prefix))
        return TIDE_SLICE("");
    file = tide_slice_from(file, prefix.len);
    return tide_slice_split(&file, '/');
}

/* What some groups take of the limits of their tenant. */
struct group_totals {
    uint64_t count, bytes, memory_bytes;
};

static void add_group(struct group_totals *totals, const Ruler__Managed *group)
{
    totals->count++;
    totals->bytes += group->text.len;
    totals->memory_bytes += group->memory_bytes;
}

static bool is_within_share(const struct group_totals *own, const struct group_totals *all)
{
    return tide_fair_share_allows(own->count, all->count, GROUPS_MAX) &&
           tide_fair_share_allows(own->bytes, all->bytes, TENANT_BYTES_MAX) &&
           tide_fair_share_allows(own->memory_bytes, all->memory_bytes, TENANT_MEMORY_BYTES_MAX);
}

/* Checks that there is room for a group in place of one with the same name. */
static enum tide_err check_room(struct tide_ruler *ruler, const Ruler__Managed *group,
                                struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const struct tide_slice tenant = tide_proto_slice(group->tenant);
    const struct tide_slice owner = tide__managed_owner(tide_proto_slice(group->file));
    struct tide__managed_groups others;
    struct group_totals all = {0}, own = {0};
    bool grows = true; /* An owner that others have left too little may still shrink a group. */
    size_t evaluated;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY
                      : list_groups(ruler->options.rules_kv, &tenant, NULL, arena, &others, diag);

    add_group(&all, group);
    add_group(&own, group);
    for (size_t i = 0; err == TIDE_OK && i < others.count; i++) {
        const Ruler__Managed *other = others.list[i];

        if (compare_groups(&other, &group) == 0) {
            grows = group->text.len > other->text.len || group->memory_bytes > other->memory_bytes;
            continue;
        }
        add_group(&all, other);
        if (tide_slice_eq(tide__managed_owner(tide_proto_slice(other->file)), owner))
            add_group(&own, other);
    }
    tide_arena_free(arena);
    if (err != TIDE_OK)
        return err;
    tide__ruler_read_begin(ruler);
    evaluated = ruler->set.group_count;
    tide__ruler_read_end(ruler);
    if (all.count > GROUPS_MAX || all.bytes > TENANT_BYTES_MAX || evaluated > ALL_GROUPS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "too many rule groups: a tenant may have %u, with %llu MiB in total",
                             GROUPS_MAX, (unsigned long long)(TENANT_BYTES_MAX >> 20));
    if (all.memory_bytes > TENANT_MEMORY_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "too many rules: a tenant's rules may use %llu MiB of memory",
                             (unsigned long long)(TENANT_MEMORY_BYTES_MAX >> 20));
    if (owner.len > 0 && grows && !is_within_share(&own, &all))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "too many rules: the namespace %.*s has its share of the tenant's "
                             "room for rules",
                             TIDE_SLICE_ARGS(owner));
    return TIDE_OK;
}

/* Checks the text of a group, and gets its name, which lives as long as the file. */
static enum tide_err read_group(const struct tide_ruler *ruler,
                                const struct tide__managed_names *names, struct tide_slice text,
                                struct tide__rule_file *out, struct tide_diag *diag)
{
    const struct tide__rule_defaults defaults = {.tenant = names->tenant,
                                                 .file = names->file,
                                                 .interval_ms = INTERVAL_MS_MIN,
                                                 .is_managed = true,
                                                 .is_logql = names->is_logql,
                                                 .refuses_logql = ruler->options.refuses_logql};
    const struct tide_slice file = names->file;
    enum tide_err err;

    if (file.len == 0 || file.len > NAME_BYTES_MAX || !tide_slice_is_utf8(file))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the namespace must be valid UTF-8 of 1 to %u bytes", NAME_BYTES_MAX);
    if (text.len > GROUP_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the group has more than %u bytes",
                             GROUP_BYTES_MAX);
    err = tide__rule_file_read(text, &defaults, out, diag);
    if (err == TIDE_OK && out->groups->name.len > NAME_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the name of the group is longer than %u bytes", NAME_BYTES_MAX);
    if (err == TIDE_OK && names->upload == NULL && tide__reads_other_tenants(out->groups))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "group \"%.*s\": source_tenants needs a rule file or the ruler's API",
                             TIDE_SLICE_ARGS(out->groups->name));
    if (err == TIDE_OK && out->groups->interval_ms < INTERVAL_MS_MIN)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "group \"%.*s\": the shortest interval is 1s",
                             TIDE_SLICE_ARGS(out->groups->name));
    return err;
}

enum tide_err tide__managed_check(const struct tide_ruler *ruler,
                                  const struct tide__managed_names *names, struct tide_slice text,
                                  uint64_t *memory_bytes, struct tide_diag *diag)
{
    struct tide__rule_file parsed = {.arena = NULL};
    const enum tide_err err = read_group(ruler, names, text, &parsed, diag);

    *memory_bytes = parsed.memory_bytes;
    tide__rule_file_deinit(&parsed);
    return err;
}

/* A restore names the author that a group had. Otherwise the group would get the rights of the
 * administrator. The last parameter counts, because a body may look like a form with such a one. */
static enum tide_err read_former_author(const struct tide_http_exchange *upload,
                                        struct tide_slice *author, struct tide_diag *diag)
{
    const struct tide_identity *client = tide_http_identity(upload);
    struct tide_slice named;
    size_t at = 0;

    while (tide_http_param_next(upload, "author", &at, &named))
        *author = named;
    if (!tide_http_param(upload, "author", &named) || client == NULL ||
        (tide_identity_has_right(client, TIDE_RIGHT_ADMIN) &&
         tide_identity_has_all_tenants(client)))
        return tide_http_params_check(upload, diag);
    return tide_diag_err(diag, TIDE_ERR_FORBIDDEN,
                         "only an administrator of all tenants may name the author");
}

/* Records who uploads a group that reads other tenants, if that client may do so. */
static enum tide_err set_author(struct tide_ruler *ruler, const struct tide_http_exchange *upload,
                                const struct tide__group *group, Ruler__Managed *out,
                                struct tide_diag *diag)
{
    struct tide_slice author = {0};
    enum tide_err err;

    tide__ruler_read_begin(ruler);
    err = tide__sources_check_upload(group, &ruler->environment, tide_http_identity(upload),
                                     &author, diag);
    tide__ruler_read_end(ruler);
    if (err == TIDE_OK)
        err = read_former_author(upload, &author, diag);
    out->author = tide_proto_bytes(author);
    return err;
}

/* Returns TIDE_ERR_EXISTS if the group exists and may not be replaced. */
static enum tide_err store(struct tide_ruler *ruler, const Ruler__Managed *group, bool replaces,
                           struct tide_diag *diag)
{
    const struct tide_kv *kv = ruler->options.rules_kv;
    struct tide_buf key = {0}, value = {0};
    enum tide_err err;

    write_key(group, &key);
    tide_proto_write(group, &value);
    err = tide_buf_ok(&key);
    if (err == TIDE_OK)
        err = tide_buf_ok(&value);
    if (err == TIDE_OK) {
        const struct tide_slice bytes = tide_buf_view(&value);
        uint64_t version;

        err = replaces ? tide_kv_replace(kv, tide_buf_view(&key), &bytes, diag)
                       : kv->put(kv->context, tide_buf_view(&key), bytes, 0, &version, diag);
    }
    tide_buf_deinit(&key);
    tide_buf_deinit(&value);
    if (err != TIDE_ERR_CONFLICT || replaces)
        return err == TIDE_OK ? note_change(ruler, diag) : err;
    /* A request that was sent twice conflicts with itself, and the rulers must still hear of it. */
    err = note_change(ruler, diag);
    return err == TIDE_OK ? TIDE_ERR_EXISTS : err;
}

/* Returns TIDE_ERR_EXISTS if a group exists. It may miss one that has just been stored. */
static enum tide_err check_absent(struct tide_ruler *ruler, struct tide__managed_names names,
                                  struct tide_slice group, struct tide_diag *diag)
{
    struct tide__managed_groups groups = {.count = 0};
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err;

    names.name = group;
    err = arena == NULL ? TIDE_ERR_NO_MEMORY
                        : tide__managed_list(ruler, &names, arena, &groups, diag);
    tide_arena_free(arena);
    return err == TIDE_OK && groups.count > 0 ? TIDE_ERR_EXISTS : err;
}

enum tide_err tide__managed_put(struct tide_ruler *ruler, const struct tide__managed_names *names,
                                struct tide_slice text, struct tide_diag *diag)
{
    struct tide__rule_file parsed = {.arena = NULL};
    Ruler__Managed group = RULER__MANAGED__INIT;
    bool replaces = true;
    enum tide_err err = read_group(ruler, names, text, &parsed, diag);

    TIDE_ASSERT(err != TIDE_OK || parsed.groups != NULL);
    if (err == TIDE_OK && tide__reads_other_tenants(parsed.groups))
        err = set_author(ruler, names->upload, parsed.groups, &group, diag);
    if (err == TIDE_OK) {
        group.tenant = tide_proto_bytes(names->tenant);
        group.is_logql = names->is_logql;
        group.file = tide_proto_bytes(names->file);
        group.name = tide_proto_bytes(parsed.groups->name);
        group.text = tide_proto_bytes(text);
        group.memory_bytes = parsed.memory_bytes;
    }
    if (err == TIDE_OK && names->upload != NULL)
        err = tide_http_api_param_bool(names->upload, "replace", &replaces, diag);
    if (err == TIDE_OK && !replaces)
        err = check_absent(ruler, *names, parsed.groups->name, diag);
    if (err == TIDE_OK)
        err = check_room(ruler, &group, diag);
    if (err == TIDE_OK) {
        tide__moved_alerts_keep(ruler, &group, parsed.groups);
        err = store(ruler, &group, replaces, diag);
    }
    if (err == TIDE_OK && diag != NULL) /* A write that was retried may have left a message. */
        diag->text[0] = '\0';
    if (err == TIDE_OK && parsed.ignored_keys.len > 0)
        tide_diag_set(diag, "these keys have no effect: %.*s",
                      TIDE_SLICE_ARGS(parsed.ignored_keys));
    tide__rule_file_deinit(&parsed);
    return err;
}

enum tide_err tide__managed_remove(struct tide_ruler *ruler,
                                   const struct tide__managed_names *names, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__managed_groups groups = {.count = 0};
    bool removed = false;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide__managed_list(ruler, names, arena, &groups, diag);

    for (size_t i = 0; err == TIDE_OK && i < groups.count; i++) {
        struct tide_buf key = {0};

        tide__moved_alerts_keep(ruler, groups.list[i], NULL);
        write_key(groups.list[i], &key);
        err = tide_buf_ok(&key);
        if (err == TIDE_OK)
            err = tide_kv_replace(ruler->options.rules_kv, tide_buf_view(&key), NULL, diag);
        removed = removed || err == TIDE_OK;
        if (err == TIDE_ERR_NOT_FOUND) /* Another client was quicker. */
            err = TIDE_OK;
        tide_buf_deinit(&key);
    }
    tide_arena_free(arena);
    if (removed && err == TIDE_OK)
        err = note_change(ruler, diag);
    return err == TIDE_OK && !removed ? TIDE_ERR_NOT_FOUND : err;
}

/* ---- The groups that are in effect ---- */

/* Reads all groups and puts them into effect. */
static enum tide_err apply(struct tide__managed *managed, const struct tide_kv *kv,
                           uint64_t version)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__managed_groups groups;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : list_groups(kv, NULL, NULL, arena, &groups, NULL);

    if (err == TIDE_OK)
        err = tide__ruler_apply(managed->ruler, NULL, &groups, NULL, NULL);
    if (err == TIDE_OK) {
        managed->has_groups = true;
        tide__rule_cache_save(managed->cache, version, &groups);
    }
    tide_arena_free(arena);
    return err;
}

/* Begins with the groups of a surviving replica or of the local copy, whichever are newer. */
static void apply_stale(struct tide__managed *managed)
{
    const struct tide_kv *kv = managed->ruler->options.stale_rules_kv;
    struct tide_arena *arena = tide_arena_new(0);
    const Ruler__ManagedCache *cached =
        arena == NULL ? NULL : tide__rule_cache_load(managed->cache, arena);
    uint64_t version = 0;

    if (kv != NULL &&
        kv->get(kv->context, TIDE_SLICE(CHANGES_KEY), take_version, &version, NULL) == TIDE_OK &&
        (cached == NULL || version > cached->version))
        (void)apply(managed, kv, version);
    if (!managed->has_groups && cached != NULL)
        managed->has_groups =
            tide__ruler_apply(managed->ruler, NULL,
                              &(struct tide__managed_groups){cached->groups, cached->n_groups},
                              NULL, NULL) == TIDE_OK;
    if (managed->has_groups)
        tide_log(TIDE_LOG_WARN, "ruler",
                 "the shard with the rule groups is unavailable; using the last known ones", NULL);
    tide_arena_free(arena);
}

static int64_t turn(void *context)
{
    struct tide__managed *managed = context;
    const struct tide_kv *kv = managed->ruler->options.rules_kv;
    const int64_t wait_ms = managed->ruler->options.is_shared ? PERIOD_MS : TIDE_WORKER_IDLE;
    const int64_t passed_ms = tide_clock_mono_ms() - managed->applied_ms;
    bool read_again = passed_ms >= RESYNC_MS;
    uint64_t version = 0;
    enum tide_err err;

    if (tide_worker_stopping(managed->worker))
        return TIDE_WORKER_IDLE;
    if (passed_ms < REST_MS)
        return REST_MS - passed_ms;
    read_again = atomic_exchange(&managed->read_again, false) || read_again;
    err = kv->get(kv->context, TIDE_SLICE(CHANGES_KEY), take_version, &version, NULL);
    if (err == TIDE_OK && version == managed->version && !read_again)
        return wait_ms;
    if (err == TIDE_OK)
        err = apply(managed, kv, version);
    if (err != TIDE_OK) {
        if (!managed->has_groups)
            apply_stale(managed);
        atomic_store(&managed->read_again, true);
        return REST_MS;
    }
    managed->version = version;
    managed->applied_ms = tide_clock_mono_ms();
    return wait_ms;
}

enum tide_err tide__managed_new(struct tide_ruler *ruler, struct tide__managed **out)
{
    struct tide__managed *managed = tide_mem_new(sizeof(*managed));

    if (managed == NULL)
        return TIDE_ERR_NO_MEMORY;
    managed->ruler = ruler;
    managed->read_again = true;
    managed->applied_ms = -REST_MS;
    *out = managed;
    if (ruler->options.cache_path != NULL &&
        tide__rule_cache_new(ruler->options.cache_path, ruler->options.identity_seed,
                             &managed->cache) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    return tide_worker_new(turn, managed, 1, &managed->worker);
}

void tide__managed_stop(struct tide__managed *managed)
{
    if (managed != NULL)
        tide_worker_stop(managed->worker);
}

void tide__managed_free(struct tide__managed *managed)
{
    if (managed == NULL)
        return;
    tide_worker_free(managed->worker);
    tide__rule_cache_free(managed->cache);
    tide_mem_free(managed);
}

void tide__managed_resync(struct tide__managed *managed)
{
    if (managed == NULL)
        return;
    atomic_store(&managed->read_again, true);
    tide_worker_wake(managed->worker);
}
