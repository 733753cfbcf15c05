/* Splits a head at a key. Only pushes with keys on both sides of it are encoded again. */
#include "pushhead_private.h"

#include "tide/base/assert.h"

struct split {
    const struct tide_record_format *format;
    uint32_t key;
    bool upper;
    tide_push_cut_fn cut;
    void *context;
};

static bool keeps(const struct split *split, uint32_t key)
{
    return (key >= split->key) == split->upper;
}

/* Gets the part of a record that stays, with a reference for the caller; NULL if none does. */
static enum tide_err record_part(const struct split *split, struct tide_push_record *record,
                                 struct tide_push_record **out)
{
    struct tide_push_header push = {.items = 0};
    struct tide_buf bytes = {0};
    enum tide_err err;

    *out = NULL;
    if (record->kind == TIDE_RECORD_PUSH &&
        !split->format->read(tide_push_record_bytes(record), &push))
        return TIDE_ERR_CORRUPT;
    if (record->kind != TIDE_RECORD_PUSH ||
        (keeps(split, push.keys.first) && keeps(split, push.keys.last))) {
        *out = tide_push_record_ref(record);
        return TIDE_OK;
    }
    if (!keeps(split, push.keys.first) && !keeps(split, push.keys.last))
        return TIDE_OK;
    err = split->cut(split->context, tide_push_record_bytes(record), &bytes);
    if (err == TIDE_OK && bytes.len > 0)
        err = tide__record_read(split->format, TIDE_RECORD_PUSH, tide_buf_view(&bytes), out);
    if (*out != NULL)
        (*out)->sequence = record->sequence;
    tide_buf_deinit(&bytes);
    return err;
}

static bool always(const struct tide_push_record *record, const void *context)
{
    (void)record;
    (void)context;
    return true;
}

enum tide_err tide_push_head_split(struct tide_push_head *head, uint32_t key, bool upper,
                                   tide_push_cut_fn cut, void *context)
{
    const struct split split = {head->heads->format, key, upper, cut, context};
    struct tide_push_snapshot before;
    enum tide_err err = tide_push_snapshot_take(head, NULL, &before);

    if (err != TIDE_OK)
        return err;
    tide__push_head_drop(head, always, NULL);
    head->last_sequence = 0;
    for (size_t i = 0; err == TIDE_OK && i < before.count; i++) {
        struct tide_push_record *part = NULL;

        if (before.records[i]->kind == TIDE_RECORD_PUSH || head->count > 0)
            err = record_part(&split, before.records[i], &part);
        if (part != NULL)
            err = tide__push_head_append(head, part, false);
    }
    TIDE_ASSERT(head->last_sequence <= before.last_sequence); /* Parts keep their sequences. */
    head->last_sequence = before.last_sequence;
    tide_push_snapshot_deinit(&before);
    return err;
}
