/* A head in a checkpoint (docs/format/checkpoint.md), and its digest. */
#include "pushhead_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define VERSION 1u
/* Leaves room for all sequences that can follow. */
#define SEQUENCE_MAX (UINT64_C(1) << 62)

enum tide_err tide_push_head_freeze(void *head, void **frozen)
{
    struct tide_push_snapshot *snapshot = tide_mem_new(sizeof(*snapshot));

    if (snapshot == NULL || tide_push_snapshot_take(head, NULL, snapshot) != TIDE_OK) {
        tide_mem_free(snapshot);
        return TIDE_ERR_NO_MEMORY;
    }
    *frozen = snapshot;
    return TIDE_OK;
}

void tide_push_head_frozen_free(void *frozen)
{
    tide_push_snapshot_deinit(frozen);
    tide_mem_free(frozen);
}

static enum tide_err write_and_reset(struct tide_file_writer *writer, struct tide_buf *bytes,
                                     struct tide_diag *diag)
{
    enum tide_err err = tide_buf_ok(bytes);

    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(bytes), diag);
    tide_buf_reset(bytes);
    return err;
}

enum tide_err tide_push_head_checkpoint_write(const void *frozen, struct tide_file_writer *writer,
                                              struct tide_diag *diag)
{
    const struct tide_push_snapshot *snapshot = frozen;
    struct tide_buf header = {0};
    enum tide_err err;

    /* The checkpoint replaces the Raft log, so it must pass the checks of its reader. */
    TIDE_ASSERT(snapshot->deferred_sequence <= snapshot->last_sequence);
    tide_buf_byte(&header, VERSION);
    tide_buf_uvarint(&header, snapshot->last_sequence);
    tide_buf_uvarint(&header, snapshot->deferred_sequence);
    tide_buf_uvarint(&header, snapshot->count);
    err = write_and_reset(writer, &header, diag);
    for (size_t i = 0; err == TIDE_OK && i < snapshot->count; i++) {
        const struct tide_push_record *record = snapshot->records[i];

        TIDE_ASSERT(i > 0 || record->kind == TIDE_RECORD_PUSH);
        TIDE_ASSERT(i == 0 || snapshot->records[i - 1]->sequence < record->sequence);
        TIDE_ASSERT(record->sequence <= snapshot->last_sequence);
        tide_buf_byte(&header, (uint8_t)record->kind);
        tide_buf_uvarint(&header, record->sequence);
        tide_buf_uvarint(&header, record->len);
        err = write_and_reset(writer, &header, diag);
        if (err == TIDE_OK)
            err = tide_file_writer_add(writer, tide_push_record_bytes(record), diag);
    }
    tide_buf_deinit(&header);
    return err;
}

static enum tide_err read_record(struct tide_reader *r, uint64_t last_sequence,
                                 struct tide_push_head *head)
{
    const enum tide_push_record_kind kind =
        (enum tide_push_record_kind)tide_get_kind(r, TIDE_RECORD_TOMBSTONE);
    const uint64_t sequence = tide_get_uvarint_max(r, last_sequence);
    const struct tide_slice bytes = tide_get_bytes(r);
    struct tide_push_record *record;
    enum tide_err err;

    if (r->failed || sequence <= head->last_sequence ||
        (kind != TIDE_RECORD_PUSH && head->count == 0))
        return TIDE_ERR_CORRUPT;
    err = tide__record_read(head->heads->format, kind, bytes, &record);
    if (err != TIDE_OK)
        return err;
    record->sequence = sequence;
    return tide__push_head_append(head, record, false);
}

enum tide_err tide_push_head_restore(struct tide_push_head *head, struct tide_reader *r,
                                     struct tide_diag *diag)
{
    const uint8_t version = tide_get_byte(r);
    const uint64_t last_sequence = tide_get_uvarint_max(r, SEQUENCE_MAX);
    const uint64_t deferred_sequence = tide_get_uvarint_max(r, last_sequence);
    const size_t count = tide_get_count(r, 3);
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(head->last_sequence == 0); /* A checkpoint is never merged into a used head. */
    if (r->failed || version != VERSION)
        return tide_diag_err(diag, TIDE_ERR_CORRUPT, "tenant %.*s has an invalid head of %s",
                             TIDE_SLICE_ARGS(head->tenant),
                             tide_signal_name(head->heads->format->signal));
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = read_record(r, last_sequence, head);
    head->last_sequence = last_sequence;
    head->deferred_sequence = deferred_sequence;
    return err;
}

enum tide_err tide_push_head_digest(void *context, struct tide_hash128 *out)
{
    const struct tide_push_head *head = context;
    struct tide_buf all = {0};
    enum tide_err err;

    tide_buf_u64(&all, head->last_sequence);
    tide_buf_u64(&all, head->deferred_sequence);
    for (size_t i = 0; i < head->count; i++) {
        const struct tide_push_record *record = head->records[i];

        tide_buf_u64(&all, tide_hash64(tide_push_record_bytes(record), record->sequence));
    }
    err = tide_buf_ok(&all);
    if (err == TIDE_OK)
        *out = tide_hash128(tide_buf_view(&all), 0);
    tide_buf_deinit(&all);
    return err;
}
