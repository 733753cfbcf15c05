/* Writes and reads the section of a head in a checkpoint: docs/format/checkpoint.md. Also
 * copies heads ahead of a split. */
#include "ingest_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* Bits that say which parts follow the samples. */
#define PART_DEFERRED 1u
#define PART_UNUSED 2u
#define PART_EVICTED 32u
#define PART_TABLE(table)                                                                          \
    (((table) <= TABLE_IDLE ? 4u : 8u) << (table)) /* Around PART_EVICTED.                         \
                                                    */

/* ---- Writing ---- */

struct frozen {
    struct tide_head_frozen *head;
    struct deferred *deferred; /* Kept while it is frozen; NULL: none. */
    struct tide_head_frozen *deferred_head;
    struct tide_buf exemplars;
    struct tide_buf metadata;
    struct tide_buf tables[TENANT_TABLES];
    struct tide_buf evicted;
};

void tide__frozen_free(void *context)
{
    struct frozen *frozen = context;

    tide_head_frozen_free(frozen->head);
    tide_head_frozen_free(frozen->deferred_head);
    tide__deferred_unref(frozen->deferred);
    tide_buf_deinit(&frozen->exemplars);
    tide_buf_deinit(&frozen->metadata);
    for (size_t i = 0; i < TENANT_TABLES; i++)
        tide_buf_deinit(&frozen->tables[i]);
    tide_buf_deinit(&frozen->evicted);
    tide_mem_free(frozen);
}

enum tide_err tide__freeze(void *head, void **out)
{
    struct frozen *frozen = tide_mem_new(sizeof(*frozen));
    struct tenant *tenant = head;
    enum tide_err err;

    if (frozen == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_exemplars_write(atomic_load(&tenant->exemplars), &frozen->exemplars);
    tide_metadata_table_write(atomic_load(&tenant->metadata), &frozen->metadata);
    tide__evicted_write(tenant, &frozen->evicted);
    err = tide_buf_ok(&frozen->exemplars);
    if (err == TIDE_OK)
        err = tide_buf_ok(&frozen->evicted);
    if (err == TIDE_OK)
        err = tide_buf_ok(&frozen->metadata);
    for (size_t i = 0; err == TIDE_OK && i < TENANT_TABLES; i++) {
        tide__series_table_write(&tenant->tables[i], &frozen->tables[i]);
        err = tide_buf_ok(&frozen->tables[i]);
    }
    if (err == TIDE_OK)
        err = tide_head_freeze(tenant->head, &frozen->head);
    if (err == TIDE_OK && tenant->deferred != NULL) {
        TIDE_CODE_PROBE("checkpoint: a head has deferred samples");
        frozen->deferred = tide__deferred_ref(tenant->deferred);
        err = tide_head_freeze(frozen->deferred->head, &frozen->deferred_head);
    }
    if (err == TIDE_OK)
        *out = frozen;
    else
        tide__frozen_free(frozen);
    return err;
}

enum tide_err tide__frozen_restrict(void *context, struct tide_key_range keys)
{
    const struct frozen *frozen = context;

    return tide_head_frozen_restrict(frozen->head, keys.first, keys.last);
}

static enum tide_err write_section(struct tide_file_writer *writer, const struct tide_buf *section,
                                   struct tide_diag *diag)
{
    struct tide_buf length = {0};
    enum tide_err err;

    tide_buf_uvarint(&length, section->len);
    err = tide_buf_ok(&length);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&length), diag);
    tide_buf_deinit(&length);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(section), diag);
    return err;
}

enum tide_err tide__frozen_write(const void *context, struct tide_file_writer *writer,
                                 struct tide_diag *diag)
{
    const struct frozen *frozen = context;
    uint8_t parts = frozen->deferred != NULL ? PART_DEFERRED : 0u;
    enum tide_err err = write_section(writer, &frozen->exemplars, diag);

    for (size_t i = 0; i < TENANT_TABLES; i++)
        if (frozen->tables[i].len > 0)
            parts |= (uint8_t)PART_TABLE(i);
    if (frozen->evicted.len > 0)
        parts |= PART_EVICTED;
    if (err == TIDE_OK)
        err = write_section(writer, &frozen->metadata, diag);
    if (err == TIDE_OK)
        err = tide_head_frozen_write(frozen->head, writer, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, (struct tide_slice){&parts, 1}, diag);
    if (err == TIDE_OK && frozen->deferred != NULL)
        err = tide_head_frozen_write(frozen->deferred_head, writer, diag);
    for (size_t i = 0; err == TIDE_OK && i < TENANT_TABLES; i++)
        if (frozen->tables[i].len > 0)
            err = write_section(writer, &frozen->tables[i], diag);
    if (err == TIDE_OK && frozen->evicted.len > 0)
        err = write_section(writer, &frozen->evicted, diag);
    return err;
}

/* ---- Reading ---- */

static enum tide_err restore_deferred(struct tenant *tenant, struct tide_reader *r,
                                      struct tide_diag *diag)
{
    const struct tide_head_options options = tide__ingest_head_options(tenant->ingest);
    struct tide_head *head;
    enum tide_err err = tide_head_restore(&options, r, &head, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__deferred_new(tenant->ingest, head, &tenant->deferred);
    if (err != TIDE_OK)
        tide_head_free(head);
    return err;
}

static enum tide_err restore_parts(struct tenant *tenant, struct tide_reader *r,
                                   struct tide_diag *diag)
{
    const uint8_t parts = tide_get_kind(r, PART_TABLE(TENANT_TABLES) - 1);
    const uint32_t refs = tide_head_ref_count(tenant->head);
    enum tide_err err = (parts & PART_UNUSED) != 0 ? TIDE_ERR_CORRUPT : tide_get_ok(r);

    if (err == TIDE_OK && (parts & PART_DEFERRED) != 0) {
        err = restore_deferred(tenant, r, diag);
    }
    for (size_t i = 0; err == TIDE_OK && i < TENANT_TABLES; i++)
        if ((parts & PART_TABLE(i)) != 0) {
            TIDE_CODE_PROBE("checkpoint: a table of series is restored");
            err = tide__series_table_restore(&tenant->tables[i], tide_get_bytes(r), refs);
        }
    if (err == TIDE_OK)
        err = tide__exempt_count_restored(tenant);
    if (err == TIDE_OK && (parts & PART_EVICTED) != 0)
        err = tide__evicted_restore(tenant, tide_get_bytes(r));
    if (err == TIDE_OK)
        tide__idle_note_all(tenant);
    return err;
}

/* Most tenants have no exemplars or metadata in most shards. Then the sections have only counts of
 * 0, and the tenant needs no stores. */
static enum tide_err restore_stores(struct tenant *tenant, struct tide_slice exemplars,
                                    struct tide_slice metadata)
{
    enum tide_err err = TIDE_OK;

    if (!tide_slice_eq(exemplars, TIDE_SLICE("\0\0"))) {
        struct tide_exemplars *store;

        err = tide__tenant_exemplars(tenant, &store);
        if (err == TIDE_OK)
            err = tide_exemplars_restore(store, exemplars);
    }
    if (err == TIDE_OK && !tide_slice_eq(metadata, TIDE_SLICE("\0"))) {
        struct tide_metadata_table *store;

        err = tide__tenant_metadata(tenant, &store);
        if (err == TIDE_OK)
            err = tide_metadata_table_restore(store, metadata);
    }
    return err;
}

enum tide_err tide__tenant_restore(const struct tide_head_spec *spec, struct tide_reader *r,
                                   void **out, struct tide_diag *diag)
{
    const struct tide_head_options options = tide__ingest_head_options(spec->context);
    const struct tide_slice exemplars = tide_get_bytes(r), metadata = tide_get_bytes(r);
    struct tenant *tenant = tide__tenant_alloc(spec);
    enum tide_err err = tide_get_ok(r);

    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK)
        err = tide_head_restore(&options, r, &tenant->head, diag);
    if (err == TIDE_OK)
        err = restore_parts(tenant, r, diag);
    if (err == TIDE_OK)
        err = restore_stores(tenant, exemplars, metadata);
    if (err == TIDE_OK)
        *out = tenant;
    else
        tide__tenant_free(tenant);
    return err;
}

/* ---- Copies ---- */

/* Only the series and samples are copied ahead. The rest of a tenant takes little time. */
struct copy {
    struct tenant *original;
    struct tide_head_copy *head;
};

enum tide_err tide__copy_new(void *head, const struct tide_copy_request *request, void **out,
                             struct tide_diag *diag)
{
    struct tenant *tenant = head;
    struct copy *copy;
    enum tide_err err;

    if (tide_head_series_count(tenant->head) < tide_knobs.split_ahead_series_min &&
        tide_head_sample_count(tenant->head) < tide_knobs.split_ahead_samples_min)
        return TIDE_END;
    copy = tide_mem_new(sizeof(*copy));
    if (copy == NULL)
        return TIDE_ERR_NO_MEMORY;
    copy->original = tenant;
    err = tide_head_copy_new(tenant->head, request, &copy->head, diag);
    if (err == TIDE_OK)
        *out = copy;
    else
        tide_mem_free(copy);
    return err;
}

enum tide_err tide__copy_update(void *context)
{
    const struct copy *copy = context;

    return tide_head_copy_update(copy->head);
}

void tide__copy_free(void *context)
{
    struct copy *copy = context;

    tide_head_copy_free(copy->head);
    tide_mem_free(copy);
}

/* Copies the items of the series that a head has. */
static enum tide_err copy_table(const struct series_table *from, struct tide_head *head,
                                struct series_table *to)
{
    struct tide_buf bytes = {0};
    const void *item;
    enum tide_err err = TIDE_OK;

    for (uint32_t ref = 0; err == TIDE_OK && (item = tide__series_table_next(from, &ref)) != NULL;
         ref++) {
        struct tide_reader r;

        if (!tide_head_contains(head, ref))
            continue;
        tide_buf_reset(&bytes);
        from->type->write(item, &bytes);
        r = tide_reader(tide_buf_view(&bytes));
        err = tide_buf_ok(&bytes);
        if (err == TIDE_OK)
            err = tide__series_table_read_item(to, ref, &r);
    }
    tide_buf_deinit(&bytes);
    return err;
}

static enum tide_err copy_stores(struct tenant *from, struct tenant *to)
{
    struct tide_buf exemplars = {0}, metadata = {0}, evicted = {0};
    enum tide_err err;

    tide_exemplars_write(atomic_load(&from->exemplars), &exemplars);
    tide_metadata_table_write(atomic_load(&from->metadata), &metadata);
    tide__evicted_write(from, &evicted);
    err = exemplars.failed || metadata.failed || evicted.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    if (err == TIDE_OK)
        err = restore_stores(to, tide_buf_view(&exemplars), tide_buf_view(&metadata));
    if (err == TIDE_OK)
        err = tide__evicted_restore(to, tide_buf_view(&evicted));
    tide_buf_deinit(&exemplars);
    tide_buf_deinit(&metadata);
    tide_buf_deinit(&evicted);
    return err;
}

enum tide_err tide__copy_take(void *context, const struct tide_head_spec *spec, void **out)
{
    const struct copy *copy = context;
    struct tenant *tenant = tide__tenant_alloc(spec);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(copy->original->deferred == NULL); /* A split ends a flush. */
    if (tenant == NULL)
        return TIDE_ERR_NO_MEMORY;
    tenant->head = tide_head_copy_take(copy->head);
    TIDE_ASSERT(tide_head_ref_count(tenant->head) == tide_head_ref_count(copy->original->head));
    for (size_t i = 0; err == TIDE_OK && i < TENANT_TABLES; i++)
        err = copy_table(&copy->original->tables[i], tenant->head, &tenant->tables[i]);
    if (err == TIDE_OK)
        err = tide__exempt_count_restored(tenant);
    if (err == TIDE_OK)
        err = copy_stores(copy->original, tenant);
    tide__idle_note_all(tenant);
    if (err == TIDE_OK)
        *out = tenant;
    else
        tide__tenant_free(tenant);
    return err;
}
