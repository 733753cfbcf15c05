#include "tide/object/migration.h"

#include "tide/base/mem.h"
#include "tide/object/backend.h"

#include <stdatomic.h>

struct pair {
    struct tide_objects objects;
    struct tide_objects *newest, *former; /* Stores that are opened late. */
    /* The mark of the former store. 0: there is none, or the stores are being set. */
    _Atomic uint64_t mark;
    _Atomic uint64_t sets; /* Raised before and after the stores are set, so it is odd meanwhile. */
};

static struct pair *pair_of(struct tide_objects *objects)
{
    return (struct pair *)objects;
}

static enum tide_err pair_put(struct tide_objects *objects, const char *name, const char *path,
                              struct tide_diag *diag)
{
    struct tide_objects *newest = pair_of(objects)->newest;

    return newest->kind->put(newest, name, path, diag);
}

static enum tide_err get_once(const struct pair *pair, const char *name, struct tide_blob *out,
                              struct tide_diag *diag)
{
    struct tide_objects *newest = pair->newest, *former = pair->former;
    struct tide_diag newest_why = {{0}}, former_why = {{0}};
    enum tide_err err = newest->kind->get(newest, name, out, &newest_why), former_err;

    if (err == TIDE_OK)
        return TIDE_OK;
    if (err != TIDE_ERR_CANCELED && tide_objects_exist(former)) {
        former_err = former->kind->get(former, name, out, &former_why);
        if (former_err == TIDE_OK)
            return TIDE_OK;
        if (err == TIDE_ERR_NOT_FOUND && former_err != TIDE_ERR_NOT_FOUND)
            return tide_diag_err(diag, former_err, "the former store of blocks: %s",
                                 former_why.text);
    }
    return tide_diag_err(diag, err, "%s", newest_why.text);
}

static enum tide_err pair_get(struct tide_objects *objects, const char *name, struct tide_blob *out,
                              struct tide_diag *diag)
{
    const struct pair *pair = pair_of(objects);

    while (true) {
        const uint64_t sets = atomic_load(&pair->sets);
        struct tide_diag why = {{0}};
        const enum tide_err err = get_once(pair, name, out, &why);

        if (err == TIDE_OK)
            return TIDE_OK;
        /* While the stores are being set, one of them may be missing from the pair. */
        if (err != TIDE_ERR_NOT_FOUND || (sets % 2 == 0 && sets == atomic_load(&pair->sets)))
            return tide_diag_err(diag, err, "%s", why.text);
    }
}

static enum tide_err pair_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                    struct tide_blob *out, struct tide_diag *diag)
{
    const struct pair *pair = pair_of(objects);
    const uint64_t sets = atomic_load(&pair->sets);

    if (sets % 2 == 0 && !tide_objects_exist(pair->former)) {
        const enum tide_err err = tide_objects_kind_get(pair->newest, name, size, out, diag);

        if (sets == atomic_load(&pair->sets))
            return err;
        if (err == TIDE_OK)
            tide_blob_close(out);
    }
    return pair_get(objects, name, out, diag); /* It finds out which store has the object. */
}

static enum tide_err pair_remove(struct tide_objects *objects, const char *name,
                                 struct tide_diag *diag)
{
    struct tide_objects *newest = pair_of(objects)->newest;

    return newest->kind->remove(newest, name, diag);
}

static enum tide_err pair_list(struct tide_objects *objects, const char *prefix,
                               tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    struct tide_objects *newest = pair_of(objects)->newest;

    return newest->kind->list(newest, prefix, sink, context, diag);
}

static void pair_cancel(struct tide_objects *objects)
{
    tide_objects_cancel(pair_of(objects)->newest);
    tide_objects_cancel(pair_of(objects)->former);
}

static void pair_close(struct tide_objects *objects)
{
    tide_objects_close(pair_of(objects)->newest);
    tide_objects_close(pair_of(objects)->former);
    tide_mem_free(objects);
}

static bool pair_exist(struct tide_objects *objects)
{
    return tide_objects_exist(pair_of(objects)->newest);
}

static bool pair_own(struct tide_objects *objects)
{
    return tide_objects_own(pair_of(objects)->newest);
}

static bool pair_remote(struct tide_objects *objects)
{
    return tide_objects_remote(pair_of(objects)->newest) ||
           tide_objects_remote(pair_of(objects)->former);
}

static const struct tide_objects_kind pair_kind = {.put = pair_put,
                                                   .get = pair_get,
                                                   .remove = pair_remove,
                                                   .list = pair_list,
                                                   .cancel = pair_cancel,
                                                   .close = pair_close,
                                                   .exist = pair_exist,
                                                   .own = pair_own,
                                                   .remote = pair_remote,
                                                   .get_sized = pair_get_sized};

enum tide_err tide_objects_pair(struct tide_objects **out)
{
    struct pair *pair = tide_mem_new(sizeof(*pair));
    enum tide_err err = pair == NULL ? TIDE_ERR_NO_MEMORY : tide_objects_late(&pair->newest);

    if (err == TIDE_OK)
        err = tide_objects_late(&pair->former);
    if (err != TIDE_OK) {
        tide_objects_close(pair == NULL ? NULL : pair->newest);
        tide_mem_free(pair);
        return err;
    }
    pair->objects.kind = &pair_kind;
    *out = &pair->objects;
    return TIDE_OK;
}

enum tide_err tide_objects_pair_set(struct tide_objects *objects,
                                    const struct tide_objects_options *newest,
                                    const struct tide_objects_options *former, uint64_t mark)
{
    struct pair *pair = pair_of(objects);
    enum tide_err err;

    atomic_store(&pair->mark, 0);
    atomic_fetch_add(&pair->sets, 1);
    err = tide_objects_late_set(pair->former, former);
    if (err == TIDE_OK && newest != NULL)
        err = tide_objects_late_set(pair->newest, newest);
    atomic_fetch_add(&pair->sets, 1);
    if (err == TIDE_OK)
        atomic_store(&pair->mark, mark);
    return err;
}

void tide_objects_pair_cluster(struct tide_objects *objects, struct tide_objects *cluster)
{
    tide_objects_late_cluster(pair_of(objects)->newest, cluster);
    tide_objects_late_cluster(pair_of(objects)->former, cluster);
}

struct tide_objects *tide_objects_newest(struct tide_objects *objects)
{
    return objects->kind == &pair_kind ? pair_of(objects)->newest : objects;
}

struct tide_objects *tide_objects_former(struct tide_objects *objects, uint64_t *mark)
{
    if (objects->kind != &pair_kind)
        return NULL;
    *mark = atomic_load(&pair_of(objects)->mark);
    return *mark != 0 ? pair_of(objects)->former : NULL;
}
