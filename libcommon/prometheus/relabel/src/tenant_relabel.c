#include "tide/relabel/tenant_relabel.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/text.h"

#include <stdatomic.h>
#include <stdlib.h>

/* The texts are NULL or empty like those of struct tide_tenant_relabel_config. */
struct settings {
    char *tenant;
    struct tide_relabel *rules; /* NULL: there are none. */
    char *replica_label, *cluster_label;
};

struct tide_tenant_relabel {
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

static void tenant_relabel_free(struct tide_tenant_relabel *tenant_relabel)
{
    settings_free(&tenant_relabel->all);
    for (size_t i = 0; i < tenant_relabel->count; i++)
        settings_free(&tenant_relabel->own[i]);
    tide_mem_free(tenant_relabel);
}

static int by_tenant(const void *a, const void *b)
{
    const struct settings *x = a, *y = b;

    return strcmp(x->tenant, y->tenant);
}

static enum tide_err copy_text(const char *text, char **out)
{
    if (text == NULL)
        return TIDE_OK;
    *out = tide_strdup(text);
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err settings_read(const struct tide_tenant_relabel_config *from,
                                   struct settings *out, struct tide_diag *diag)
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

static bool does_something(const struct tide_tenant_relabel_config *s)
{
    return s->count > 0 || s->replica_label != NULL;
}

enum tide_err tide_tenant_relabel_new(const struct tide_tenant_relabel_config *all,
                                      const struct tide_tenant_relabel_config *tenants,
                                      size_t tenant_count, struct tide_tenant_relabel **out,
                                      struct tide_diag *diag)
{
    struct tide_tenant_relabel *tenant_relabel =
        tide_mem_new(sizeof(*tenant_relabel) + tenant_count * sizeof(tenant_relabel->own[0]));
    enum tide_err err;

    if (tenant_relabel == NULL)
        return TIDE_ERR_NO_MEMORY;
    atomic_init(&tenant_relabel->refs, 1);
    err = settings_read(all, &tenant_relabel->all, diag);
    for (size_t i = 0; err == TIDE_OK && i < tenant_count; i++)
        if (does_something(&tenants[i]))
            err = settings_read(&tenants[i], &tenant_relabel->own[tenant_relabel->count++], diag);
    if (err != TIDE_OK || (!does_something(all) && tenant_relabel->count == 0)) {
        tenant_relabel_free(tenant_relabel);
        tenant_relabel = NULL;
    } else {
        qsort(tenant_relabel->own, tenant_relabel->count, sizeof(tenant_relabel->own[0]),
              by_tenant);
    }
    if (err == TIDE_OK)
        *out = tenant_relabel;
    return err;
}

struct tide_tenant_relabel *tide_tenant_relabel_ref(struct tide_tenant_relabel *tenant_relabel)
{
    if (tenant_relabel !=
        NULL) /* Relaxed: the caller has a reference, so it is not freed meanwhile. */
        atomic_fetch_add_explicit(&tenant_relabel->refs, 1, memory_order_relaxed);
    return tenant_relabel;
}

void tide_tenant_relabel_unref(struct tide_tenant_relabel *tenant_relabel)
{
    unsigned before;

    if (tenant_relabel == NULL)
        return;
    /* acq_rel: the thread that drops the last reference sees what all others did before. */
    before = atomic_fetch_sub_explicit(&tenant_relabel->refs, 1, memory_order_acq_rel);
    TIDE_ASSERT(before > 0);
    if (before == 1)
        tenant_relabel_free(tenant_relabel);
}

static const struct settings *find_own(const struct tide_tenant_relabel *tenant_relabel,
                                       struct tide_slice tenant)
{
    size_t at;

    TIDE_FIND(at, tenant_relabel->count,
              tide_slice_cmp(tide_slice_str(tenant_relabel->own[at].tenant), tenant));
    return at == SIZE_MAX ? NULL : &tenant_relabel->own[at];
}

static struct tide_slice text_of(const char *text)
{
    return text == NULL ? (struct tide_slice){NULL, 0} : tide_slice_str(text);
}

struct tide_tenant_relabel_rules
tide_tenant_relabel_find(const struct tide_tenant_relabel *tenant_relabel, struct tide_slice tenant)
{
    struct tide_tenant_relabel_rules out = {.count = 0};
    const struct settings *own, *names;

    if (tenant_relabel == NULL)
        return out;
    own = find_own(tenant_relabel, tenant);
    names = own != NULL && own->replica_label != NULL ? own : &tenant_relabel->all;
    out.replica_label = text_of(names->replica_label);
    out.cluster_label = text_of(names->cluster_label);
    if (tenant_relabel->all.rules != NULL)
        out.lists[out.count++] = tenant_relabel->all.rules;
    if (own != NULL && own->rules != NULL)
        out.lists[out.count++] = own->rules;
    return out;
}

/* Removes the replica label from *labels if the series comes from an HA pair. */
static enum tide_err remove_replica(const struct tide_tenant_relabel_rules *lists,
                                    struct tide_arena *arena, struct tide_labels *labels)
{
    const struct tide_slice replica = tide_labels_get(*labels, lists->replica_label);
    struct tide_label *pairs;
    size_t count = 0;

    if (!tide_tenant_relabel_is_ha(lists, replica, tide_labels_get(*labels, lists->cluster_label)))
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

enum tide_err tide_tenant_relabel_apply(const struct tide_tenant_relabel_rules *lists,
                                        struct tide_labels labels, struct tide_arena *arena,
                                        struct tide_labels *out)
{
    enum tide_err err =
        lists->replica_label.len == 0 ? TIDE_OK : remove_replica(lists, arena, &labels);

    for (size_t i = 0; err == TIDE_OK && i < lists->count; i++)
        err = tide_relabel_apply(lists->lists[i], labels, arena, &labels);
    if (err == TIDE_OK)
        *out = labels;
    return err;
}
