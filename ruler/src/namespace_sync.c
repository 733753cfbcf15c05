/* Makes whole namespaces of managed groups equal to what a caller wants. It writes only the groups
 * that differ, and in the same way as a client of the API does. So unchanged groups are not
 * interrupted, and alerts follow their rules from one group to another. */
#include "ruler_private.h"

#include "tide/base/map.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/proto/proto.h"

/* A third of what a tenant may use, so that one namespace leaves room for others. It also limits
 * the time for parsing its groups, during which the other namespaces wait. */
#define NAMESPACE_MEMORY_BYTES_MAX ((uint64_t)32 << 20)

/* Gets the next group of a tide_ruler_namespace. Returns false at the end. */
static bool next_group(struct tide_reader *groups, struct tide_slice *name, struct tide_slice *text)
{
    if (groups->rest.len == 0)
        return false;
    *name = tide_get_bytes(groups);
    *text = tide_get_bytes(groups);
    return !groups->failed;
}

/* Returns the stored groups of one namespace. `all` is sorted by namespace. */
static struct tide__managed_groups groups_in(const struct tide__managed_groups *all,
                                             struct tide_slice file)
{
    size_t first = 0, high = all->count, end;

    TIDE_SEARCH(first, high, middle,
                tide_slice_cmp(tide_proto_slice(all->list[middle]->file), file) < 0);
    for (end = first; end < all->count; end++)
        if (!tide_slice_eq(tide_proto_slice(all->list[end]->file), file))
            break;
    return (struct tide__managed_groups){all->list + first, end - first};
}

/* Returns the group with this text, or NULL. */
static const Ruler__Managed *find_stored(const struct tide__managed_groups *stored,
                                         struct tide_slice text)
{
    for (size_t i = 0; i < stored->count; i++)
        if (tide_slice_eq(tide_proto_slice(stored->list[i]->text), text))
            return stored->list[i];
    return NULL;
}

static bool is_wanted(struct tide_slice groups, struct tide_slice wanted)
{
    struct tide_reader r = tide_reader(groups);
    struct tide_slice name, text;

    while (next_group(&r, &name, &text))
        if (tide_slice_eq(name, wanted))
            return true;
    return false;
}

/* Returns whether an error is due to the groups, so that another attempt would not help. */
static bool is_refusal(enum tide_err err)
{
    return err == TIDE_ERR_INVALID || err == TIDE_ERR_FORBIDDEN || err == TIDE_ERR_TOO_LARGE ||
           err == TIDE_ERR_LIMIT;
}

/* Checks the groups that are not stored yet, and the memory that all of them need. */
static enum tide_err check_groups(const struct tide_ruler *ruler,
                                  const struct tide__managed_names *names,
                                  const struct tide__managed_groups *stored,
                                  struct tide_ruler_namespace *wanted, struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(wanted->groups);
    struct tide_slice name, text;
    uint64_t total_bytes = 0;

    for (wanted->error_group = 0; next_group(&r, &name, &text); wanted->error_group++) {
        const Ruler__Managed *same = find_stored(stored, text);
        uint64_t bytes = same != NULL ? same->memory_bytes : 0;
        const enum tide_err err =
            same != NULL ? TIDE_OK : tide__managed_check(ruler, names, text, &bytes, diag);

        if (err != TIDE_OK)
            return err;
        total_bytes += bytes;
        if (total_bytes > NAMESPACE_MEMORY_BYTES_MAX)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "its groups together need more than %u MiB of memory",
                                 (unsigned)(NAMESPACE_MEMORY_BYTES_MAX >> 20));
    }
    return TIDE_OK;
}

/* Stores the groups that are not stored yet. */
static enum tide_err put_new(struct tide_ruler *ruler, const struct tide__managed_names *names,
                             const struct tide__managed_groups *stored, struct tide_slice groups,
                             struct tide_diag *diag)
{
    struct tide_reader r = tide_reader(groups);
    struct tide_slice name, text;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && next_group(&r, &name, &text))
        if (find_stored(stored, text) == NULL)
            err = tide__managed_put(ruler, names, text, diag);
    return err;
}

static enum tide_err remove_group(struct tide_ruler *ruler, const Ruler__Managed *group,
                                  struct tide_diag *diag)
{
    const struct tide__managed_names names = {.tenant = tide_proto_slice(group->tenant),
                                              .file = tide_proto_slice(group->file),
                                              .name = tide_proto_slice(group->name)};
    const enum tide_err err = tide__managed_remove(ruler, &names, diag);

    return err == TIDE_ERR_NOT_FOUND ? TIDE_OK : err; /* Another ruler was quicker. */
}

static enum tide_err set_namespace(struct tide_ruler *ruler, struct tide_slice tenant,
                                   const struct tide__managed_groups *all,
                                   struct tide_ruler_namespace *wanted, struct tide_diag *diag)
{
    const struct tide__managed_names names = {.tenant = tenant, .file = wanted->name};
    const struct tide__managed_groups stored = groups_in(all, wanted->name);
    struct tide_slice kept = wanted->groups;
    struct tide_diag why = {""};
    enum tide_err err = check_groups(ruler, &names, &stored, wanted, &why);

    if (err == TIDE_OK)
        err = put_new(ruler, &names, &stored, wanted->groups, &why);
    else
        kept.len = 0;
    if (is_refusal(err))
        tide_diag_set(&wanted->error, "%s", why.text[0] != '\0' ? why.text : tide_err_text(err));
    else if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", why.text);
    err = TIDE_OK;
    for (size_t i = 0; i < stored.count && err == TIDE_OK; i++)
        if (!is_wanted(kept, tide_proto_slice(stored.list[i]->name)))
            err = remove_group(ruler, stored.list[i], diag);
    return err;
}

static enum tide_err remove_others(struct tide_ruler *ruler, const struct tide__managed_groups *all,
                                   const struct tide_ruler_namespace *list, size_t count,
                                   struct tide_slice prefix, struct tide_diag *diag)
{
    struct tide_map listed = {0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        if (tide_map_get(&listed, list[i].name) == NULL &&
            tide_map_add(&listed, list[i].name, sizeof(struct tide_map_node)) == NULL)
            err = TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < all->count && err == TIDE_OK; i++) {
        const struct tide_slice file = tide_proto_slice(all->list[i]->file);

        if (tide_slice_starts(file, prefix) && tide_map_get(&listed, file) == NULL)
            err = remove_group(ruler, all->list[i], diag);
    }
    tide_map_clear(&listed, tide_mem_free);
    return err;
}

enum tide_err tide_ruler_namespaces_set(struct tide_ruler *ruler, struct tide_slice tenant,
                                        struct tide_ruler_namespace *list, size_t count,
                                        struct tide_slice prefix, struct tide_diag *diag)
{
    const struct tide__managed_names names = {.tenant = tenant};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide__managed_groups all = {.count = 0};
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide__managed_list(ruler, &names, arena, &all, diag);

    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = set_namespace(ruler, tenant, &all, &list[i], diag);
    if (err == TIDE_OK && prefix.len > 0)
        err = remove_others(ruler, &all, list, count, prefix, diag);
    tide_arena_free(arena);
    return err;
}
