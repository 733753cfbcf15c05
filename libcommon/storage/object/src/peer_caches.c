#include "peer_caches_private.h"

#include "tide/base/mem.h"
#include "tide/base/waiter.h"

#include <stdatomic.h>
#include <string.h>

struct fallback {
    struct tide_objects *_Atomic const *cluster;
    struct tide_blob bucket;
    char name[];
};

/* Implements tide_waiter.check for a wait that ends when the store stalls. The context is the
 * waiter of the query. */
static enum tide_err end_at_stall(const void *context, bool stalled)
{
    const struct tide_waiter *query = context;
    const enum tide_err err = query->check == NULL ? TIDE_OK : query->check(query->context, false);

    return err == TIDE_OK && stalled ? TIDE_ERR_BUSY : err;
}

static void yield_query(const void *context)
{
    const struct tide_waiter *query = context;

    if (query->yield != NULL)
        query->yield(query->context);
}

/* The bucket comes first, because it has every block, and costs the ingesters nothing. */
static enum tide_err fallback_read(void *context, uint64_t offset, size_t len, struct tide_buf *out,
                                   struct tide_diag *diag)
{
    const struct fallback *self = context;
    const struct tide_blob *bucket = &self->bucket;
    struct tide_objects *cluster = atomic_load(self->cluster);
    const struct tide_waiter query = tide_waiter_get();
    const size_t before = out->len;
    struct tide_diag why = {{0}};
    enum tide_err err;

    (void)tide_waiter_set(
        (struct tide_waiter){query.deadline_mono_ms, end_at_stall, yield_query, &query});
    err = bucket->read(bucket->context, offset, len, out, &why);
    (void)tide_waiter_set(query);
    if (cluster != NULL &&
        (err == TIDE_ERR_BUSY || err == TIDE_ERR_UNAVAILABLE || err == TIDE_ERR_IO)) {
        out->len = before;
        if (cluster->kind->read_cached(cluster, self->name, bucket->size, offset, len, out) ==
            TIDE_OK)
            return TIDE_OK;
    }
    if (err == TIDE_OK)
        return err;
    out->len = before;
    return err == TIDE_ERR_BUSY ? bucket->read(bucket->context, offset, len, out, diag)
                                : tide_diag_err(diag, err, "%s", why.text);
}

static void fallback_close(void *context)
{
    struct fallback *self = context;

    tide_blob_close(&self->bucket);
    tide_mem_free(self);
}

void tide__peer_caches_wrap(struct tide_objects *_Atomic const *cluster, const char *name,
                            struct tide_blob *blob)
{
    struct fallback *self = !blob->remote || atomic_load(cluster) == NULL
                                ? NULL
                                : tide_mem_new(sizeof(*self) + strlen(name) + 1);

    if (self == NULL)
        return;
    self->cluster = cluster;
    self->bucket = *blob;
    memcpy(self->name, name, strlen(name) + 1);
    *blob = (struct tide_blob){.context = self,
                               .size = blob->size,
                               .read = fallback_read,
                               .close = fallback_close,
                               .name = blob->name,
                               .remote = true};
}
