#include "tide/relabel/tenant_relabel.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#include <stdatomic.h>
#include <stdlib.h>

/* The texts are NULL or empty like those of struct tide_sieve_tenant. */
struct settings {
    char *tenant;
    struct tide_relabel *rules; /* NULL: there are none. */
    char *replica_label, *cluster_label;
};

struct tide_sieve {
    atomic_uint refs;
    struct settings all;
    size_t count;
    struct settings own[]; /* By rising name. */
};

static void settings_free(struct settings *s)
{
    tide_relabel_free(s->rules);
    tide_mem_free(s->tenant);
    tide_mem_free(s->replica_label);
    tide_mem_free(s->cluster_label);
}

static void sieve_free(struct tide_sieve *sieve)
{
    settings_free(&sieve->all);
    for (size_t i = 0; i < sieve->count; i++)
        settings_free(&sieve->own[i]);
    tide_mem_free(sieve);
}

static int by_tenant(const void *a, const void *b)
{
    const struct settings *x = a, *y = b;

    return strcmp(x->tenant, y->tenant);
}

static enum tide_err copy_text(const char *text, char **out)
{
    const size_t bytes = text == NULL ? 0 : strlen(text) + 1;

    if (text == NULL)
        return TIDE_OK;
    *out = tide_mem_alloc(bytes);
    if (*out == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(*out, text, bytes);
    return TIDE_OK;
}

static enum tide_err settings_read(const struct tide_sieve_tenant *from, struct settings *out,
                                   struct tide_diag *diag)
{
    struct tide_diag cause = {{0}};
    enum tide_err err = copy_text(from->name, &out->tenant);

    if (err == TIDE_OK)
        err = copy_text(from->replica_label, &out->replica_label);
    if (err == TIDE_OK)
        err = copy_text(from->cluster_label, &out->cluster_label);
    if (err == TIDE_OK && from->count > 0)
        err = tide_relabel_new(from->rules, from->count, &out->rules, &cause);
    if (err == TIDE_OK || from->name == NULL)
        return err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, err, "%s", cause.text);
    return tide_diag_err(diag, err, "tenant %s, %s", from->name, cause.text);
}

static bool does_something(const struct tide_sieve_tenant *s)
{
    return s->count > 0 || s->replica_label != NULL;
}

enum tide_err tide_sieve_new(const struct tide_sieve_tenant *all,
                             const struct tide_sieve_tenant *tenants, size_t tenant_count,
                             struct tide_sieve **out, struct tide_diag *diag)
{
    struct tide_sieve *sieve = tide_mem_new(sizeof(*sieve) + tenant_count * sizeof(sieve->own[0]));
    enum tide_err err;

    if (sieve == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&sieve->refs, 1);
    err = settings_read(all, &sieve->all, diag);
    for (size_t i = 0; err == TIDE_OK && i < tenant_count; i++)
        if (does_something(&tenants[i]))
            err = settings_read(&tenants[i], &sieve->own[sieve->count++], diag);
    if (err != TIDE_OK || (!does_something(all) && sieve->count == 0)) {
        sieve_free(sieve);
        sieve = NULL;
    } else {
        qsort(sieve->own, sieve->count, sizeof(sieve->own[0]), by_tenant);
    }
    if (err == TIDE_OK)
        *out = sieve;
    return err;
}

struct tide_sieve *tide_sieve_ref(struct tide_sieve *sieve)
{
    if (sieve != NULL) /* Relaxed: the caller has a reference, so nobody frees it meanwhile. */
        atomic_fetch_add_explicit(&sieve->refs, 1, memory_order_relaxed);
    return sieve;
}

void tide_sieve_unref(struct tide_sieve *sieve)
{
    unsigned before;

    if (sieve == NULL)
        return;
    /* acq_rel: the thread that drops the last reference sees what all others did before. */
    before = atomic_fetch_sub_explicit(&sieve->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before == 1)
        sieve_free(sieve);
}

static const struct settings *find_own(const struct tide_sieve *sieve, struct tide_slice tenant)
{
    size_t low = 0, high = sieve->count;

    while (low < high) {
        const size_t middle = (low + high) / 2;
        const int order = tide_slice_cmp(tide_slice_str(sieve->own[middle].tenant), tenant);

        if (order == 0)
            return &sieve->own[middle];
        if (order < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return NULL;
}

static struct tide_slice text_of(const char *text)
{
    return text == NULL ? (struct tide_slice){NULL, 0} : tide_slice_str(text);
}

struct tide_sieve_lists tide_sieve_find(const struct tide_sieve *sieve, struct tide_slice tenant)
{
    struct tide_sieve_lists out = {.count = 0};
    const struct settings *own, *names;

    if (sieve == NULL)
        return out;
    own = find_own(sieve, tenant);
    names = own != NULL && own->replica_label != NULL ? own : &sieve->all;
    out.replica_label = text_of(names->replica_label);
    out.cluster_label = text_of(names->cluster_label);
    if (sieve->all.rules != NULL)
        out.lists[out.count++] = sieve->all.rules;
    if (own != NULL && own->rules != NULL)
        out.lists[out.count++] = own->rules;
    return out;
}

/* Removes the replica label from *labels if the series has several senders. */
static enum tide_err remove_replica(const struct tide_sieve_lists *lists, struct tide_arena *arena,
                                    struct tide_labels *labels)
{
    const struct tide_slice replica = tide_labels_get(*labels, lists->replica_label);
    struct tide_label *pairs;
    size_t count = 0;

    if (!tide_sieve_is_shared(lists, replica, tide_labels_get(*labels, lists->cluster_label)))
        return TIDE_OK;
    pairs = tide_arena_alloc(arena, labels->count * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < labels->count; i++)
        if (!tide_slice_eq(labels->pairs[i].name, lists->replica_label))
            pairs[count++] = labels->pairs[i];
    *labels = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

enum tide_err tide_sieve_apply(const struct tide_sieve_lists *lists, struct tide_labels labels,
                               struct tide_arena *arena, struct tide_labels *out)
{
    enum tide_err err =
        lists->replica_label.len == 0 ? TIDE_OK : remove_replica(lists, arena, &labels);

    for (size_t i = 0; err == TIDE_OK && i < lists->count; i++)
        err = tide_relabel_apply(lists->lists[i], labels, arena, &labels);
    if (err == TIDE_OK)
        *out = labels;
    return err;
}
