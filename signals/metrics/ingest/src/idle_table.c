/* Remembers the newest sample and the expiry of each idle series. */
#include "idle_table_private.h"

/* A series expires this long after the end of the partition of its newest sample, which is an hour
 * after the usual flush. Old samples may have just arrived, so it also stays for some time after
 * any flush. */
#define AFTER_PARTITION_MS (INT64_C(2) * 3600 * 1000)
#define AFTER_FLUSH_MS (INT64_C(3600) * 1000)

static void write_idle(const void *item, struct tide_buf *out)
{
    const struct idle *idle = item;

    tide_buf_uvarint(out, idle->spared);
    tide_buf_varint(out, idle->newest_ms);
    tide_buf_varint(out, idle->expires_ms);
}

static enum tide_err read_idle(struct tide_reader *r, void *item)
{
    struct idle *idle = item;

    idle->used = 1;
    idle->spared = (uint32_t)tide_get_uvarint_max(r, SPARED_MAX);
    idle->newest_ms = tide_get_varint(r);
    idle->expires_ms = tide_get_varint(r);
    return tide_get_ok(r);
}

const struct series_table_type tide__idle_type = {sizeof(struct idle), NULL, write_idle, read_idle};

int64_t tide__series_newest_ms(const struct tenant *tenant, uint32_t ref)
{
    const struct idle *idle = idle_of(tenant, ref);
    int64_t newest_ms;

    if (!tide_head_newest_ms(tenant->head, ref, &newest_ms))
        newest_ms = INT64_MIN;
    return idle != NULL && idle->newest_ms > newest_ms ? idle->newest_ms : newest_ms;
}

enum tide_err tide__idle_add(struct tenant *tenant, uint32_t ref, int64_t newest_ms,
                             int64_t expires_ms)
{
    void *item;
    const enum tide_err err = tide__series_table_add(&tenant->tables[TABLE_IDLE], ref, &item);

    if (err != TIDE_OK)
        return err;
    *(struct idle *)item =
        (struct idle){.used = 1, .newest_ms = newest_ms, .expires_ms = expires_ms};
    tide_head_allow_empty(tenant->head); /* The push may have only duplicates for it. */
    tide__idle_note(tenant, ref);
    return TIDE_OK;
}

void tide__idle_note(struct tenant *tenant, uint32_t ref)
{
    const struct idle *idle = idle_of(tenant, ref);

    if (idle != NULL)
        tide_head_note_idle(tenant->head, ref, idle->newest_ms);
}

void tide__idle_note_all(struct tenant *tenant)
{
    for (uint32_t ref = 0; tide__series_table_next(&tenant->tables[TABLE_IDLE], &ref) != NULL;
         ref++)
        tide__idle_note(tenant, ref);
    tide__tenant_count_tables(tenant);
}

bool tide__is_idle(const struct tenant *tenant, uint32_t ref)
{
    return idle_of(tenant, ref) != NULL;
}

int64_t tide__idle_expiry(int64_t newest_ms, int64_t now_ms)
{
    const int64_t partition_ms = tide_head_options_default.partition_ms;
    const int64_t by_sample_ms = (newest_ms / partition_ms + 1) * partition_ms + AFTER_PARTITION_MS;

    return now_ms > by_sample_ms - AFTER_FLUSH_MS && now_ms < INT64_MAX - AFTER_FLUSH_MS
               ? now_ms + AFTER_FLUSH_MS
               : by_sample_ms;
}

enum tide_err tide__idle_restore(struct tenant *tenant, uint32_t ref, int64_t newest_ms,
                                 int64_t now_ms)
{
    const struct idle *before = idle_of(tenant, ref);

    if (before != NULL && before->newest_ms > newest_ms)
        newest_ms = before->newest_ms;
    return tide__idle_add(tenant, ref, newest_ms, tide__idle_expiry(newest_ms, now_ms));
}
