#include "push_wire_private.h"

#include "error_codes_private.h"
#include "lz4_compression_private.h"

#include "tide/base/assert.h"

#define WIRE_VERSION 1
/* This byte in place of the version marks a frame that is compressed as an LZ4 block. */
#define WIRE_COMPRESSED 2

/* This byte says what follows in a response. */
enum {
    RESPONSE_STORED = 0,
    RESPONSE_DETAILS = 1,
    RESPONSE_FAILED = 2,
    RESPONSE_PLACE = 3,
    RESPONSE_DUPLICATES = 4,
    RESPONSE_REFUSAL = 5 /* Only tenants with owners get it, which need format level 8. */
};

/* ---- Frames ---- */

void tide__push_frame_begin(struct tide_buf *frame, uint64_t first_id)
{
    tide_buf_byte(frame, WIRE_VERSION);
    tide_buf_uvarint(frame, first_id);
}

void tide__push_frame_add(struct tide_buf *frame, uint32_t shard, struct tide_slice push)
{
    tide_buf_uvarint(frame, shard);
    tide_buf_bytes(frame, push);
}

void tide__push_frame_compress(struct tide_buf *frame)
{
    tide__compress(frame, WIRE_COMPRESSED);
}

enum tide_err tide__push_frame_decompress(struct tide_buf *frame)
{
    return tide__decompress(frame, WIRE_COMPRESSED);
}

static enum tide_err read_version(struct tide_reader *r)
{
    return tide_get_byte(r) == WIRE_VERSION ? TIDE_OK : TIDE_ERR_CORRUPT;
}

enum tide_err tide__push_frame_open(struct tide_slice bytes, struct tide__push_frame *out)
{
    struct tide__push_frame frame = {.rest = tide_reader(bytes)};
    enum tide_err err = read_version(&frame.rest);

    if (err != TIDE_OK)
        return err;
    frame.next_id = tide_get_uvarint(&frame.rest);
    *out = frame;
    return tide_get_ok(&frame.rest);
}

enum tide_err tide__push_frame_next(struct tide__push_frame *frame,
                                    struct tide__push_frame_item *out)
{
    struct tide__push_frame_item item = {.id = frame->next_id};

    if (frame->rest.rest.len == 0)
        return TIDE_END;
    item.shard = (uint32_t)tide_get_uvarint_max(&frame->rest, UINT32_MAX);
    item.bytes = tide_get_bytes(&frame->rest);
    if (frame->rest.failed || item.bytes.len > TIDE_PUSH_BYTES_MAX)
        return TIDE_ERR_CORRUPT;
    frame->next_id++;
    *out = item;
    return TIDE_OK;
}

/* ---- Responses ---- */

static void add_details(struct tide_buf *out, const struct tide_push_result *result)
{
    uint32_t before = 0;

    tide_buf_uvarint(out, result->new_ref_count);
    for (uint32_t i = 0; i < result->new_ref_count; i++) {
        tide_buf_varint(out, (int64_t)result->new_refs[i] - (int64_t)before);
        before = result->new_refs[i];
    }
    tide_buf_uvarint(out, result->reject_count);
    before = 0;
    for (uint32_t i = 0; i < result->reject_count; i++) {
        TIDE_ASSERT(result->rejects[i].index >= before);
        tide_buf_uvarint(out, result->rejects[i].index - before);
        tide__error_code_append(out, result->rejects[i].why);
        before = result->rejects[i].index;
    }
    tide_buf_uvarint(out, result->exemplar_reject_count);
}

void tide__push_response_add(struct tide_buf *message, uint64_t *last_id, uint64_t id,
                             const struct tide_push_result *result)
{
    if (message->len == 0)
        tide_buf_byte(message, WIRE_VERSION);
    tide_buf_varint(message, (int64_t)(id - *last_id));
    *last_id = id;
    if (result->refusal.len > 0) {
        tide_buf_byte(message, RESPONSE_REFUSAL);
        tide_buf_byte(message, result->is_owner_limit);
        tide_buf_bytes(message, result->refusal);
    }
    if (result->duplicate_count != 0) {
        tide_buf_byte(message, RESPONSE_DUPLICATES);
        tide_buf_uvarint(message, result->duplicate_count);
    }
    if (result->index != 0) {
        tide_buf_byte(message, RESPONSE_PLACE);
        tide_buf_uvarint(message, result->index);
    }
    if (result->err != TIDE_OK) {
        tide_buf_byte(message, RESPONSE_FAILED);
        tide__error_code_append(message, result->err);
    } else if (result->new_ref_count == 0 && result->reject_count == 0 &&
               result->exemplar_reject_count == 0) {
        tide_buf_byte(message, RESPONSE_STORED);
    } else {
        tide_buf_byte(message, RESPONSE_DETAILS);
        add_details(message, result);
    }
}

enum tide_err tide__push_responses_open(struct tide_slice bytes, struct tide__push_responses *out)
{
    struct tide__push_responses responses = {.rest = tide_reader(bytes)};
    enum tide_err err = read_version(&responses.rest);

    if (err == TIDE_OK)
        *out = responses;
    return err;
}

static enum tide_err read_new_refs(struct tide_reader *r, struct tide_arena *arena,
                                   struct tide_push_result *out)
{
    const size_t count = tide_get_count(r, 1);
    uint32_t *refs;
    int64_t ref = 0;

    if (count == 0)
        return tide_get_ok(r);
    if (count > UINT32_MAX)
        return TIDE_ERR_CORRUPT;
    refs = tide_arena_alloc(arena, count * sizeof(*refs));
    if (refs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const int64_t step = tide_get_varint(r);

        if (step > UINT32_MAX || step < -(int64_t)UINT32_MAX)
            return TIDE_ERR_CORRUPT;
        ref += step;
        if (ref < 0 || ref > TIDE_PUSH_NEW) /* TIDE_PUSH_NEW: refused. */
            return TIDE_ERR_CORRUPT;
        refs[i] = (uint32_t)ref;
    }
    out->new_refs = refs;
    out->new_ref_count = (uint32_t)count;
    return tide_get_ok(r);
}

static enum tide_err read_rejects(struct tide_reader *r, struct tide_arena *arena,
                                  struct tide_push_result *out)
{
    const size_t count = tide_get_count(r, 2);
    struct tide_push_reject *rejects;
    uint64_t index = 0;

    if (count == 0)
        return tide_get_ok(r);
    if (count > UINT32_MAX)
        return TIDE_ERR_CORRUPT;
    rejects = tide_arena_alloc(arena, count * sizeof(*rejects));
    if (rejects == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < count; i++) {
        const uint64_t gap = tide_get_uvarint(r);

        if (gap > UINT32_MAX - index || (gap == 0 && i > 0))
            return TIDE_ERR_CORRUPT;
        index += gap;
        rejects[i].index = (uint32_t)index;
        rejects[i].why = tide__error_code_read(r);
    }
    out->rejects = rejects;
    out->reject_count = (uint32_t)count;
    return tide_get_ok(r);
}

enum tide_err tide__push_responses_next(struct tide__push_responses *responses,
                                        struct tide_arena *arena, uint64_t *id,
                                        struct tide_push_result *out)
{
    struct tide_push_result result = {.err = TIDE_OK};
    struct tide_reader *r = &responses->rest;
    int64_t step;
    uint8_t kind;
    enum tide_err err = TIDE_OK;

    if (r->rest.len == 0)
        return TIDE_END;
    step = tide_get_varint(r);
    kind = tide_get_kind(r, RESPONSE_REFUSAL);
    if (kind == RESPONSE_REFUSAL) {
        result.is_owner_limit = tide_get_kind(r, 1) != 0;
        result.refusal = tide_get_bytes(r);
        kind = tide_get_kind(r, RESPONSE_DUPLICATES);
    }
    if (kind == RESPONSE_DUPLICATES) {
        result.duplicate_count = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
        kind = tide_get_kind(r, RESPONSE_PLACE);
    }
    if (kind == RESPONSE_PLACE) {
        result.index = tide_get_uvarint(r);
        kind = tide_get_kind(r, RESPONSE_FAILED);
    }
    switch (kind) {
    case RESPONSE_STORED:
        break;
    case RESPONSE_DETAILS:
        err = read_new_refs(r, arena, &result);
        if (err == TIDE_OK)
            err = read_rejects(r, arena, &result);
        result.exemplar_reject_count = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
        break;
    default:
        result.err = tide__error_code_read(r);
    }
    if (err == TIDE_OK)
        err = tide_get_ok(r);
    if (err != TIDE_OK)
        return err;
    responses->last_id += (uint64_t)step;
    *id = responses->last_id;
    *out = result;
    return TIDE_OK;
}

/* ---- Verdicts ---- */

bool tide__push_is_retryable(enum tide_err err, int64_t full_ms)
{
    switch (err) {
    case TIDE_ERR_NOT_LEADER:
    case TIDE_ERR_UNAVAILABLE:
    case TIDE_ERR_OVERLOADED:
    case TIDE_ERR_TIMEOUT:
    case TIDE_ERR_CANCELED:
        return true;
    case TIDE_ERR_DISK_FULL:
    case TIDE_ERR_NO_MEMORY:
        return full_ms < TIDE__PUSH_DISK_FULL_MS;
    default: /* The same push would get the same response. */
        return false;
    }
}

int64_t tide__retry_delay_ms(uint32_t failures)
{
    /* From 20 ms up to 100 ms, since an election takes some hundred milliseconds. */
    return failures > 4 ? 100 : 20 * (int64_t)(failures == 0 ? 1 : failures);
}
