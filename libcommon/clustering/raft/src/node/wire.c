#include "wire_private.h"

#include "tide/base/binary.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* "TRF" and the version. */
#define MAGIC 0x01465254u
/* "TRP" and the version. */
#define PROBE_MAGIC 0x01505254u
#define CRC_AT 4
#define COUNT_AT 8
#define MESSAGE_BYTES_MIN 30
#define ENTRY_BYTES_MIN 13

/* Old versions refuse other flags, so some have a second meaning in messages that are not about
 * votes: in reads, the first one says that the response has an index. In results of appends, the
 * second one reports a full disk. There and in appends, the last one is about quiescence. */
enum flag {
    FLAG_PRE_VOTE = 1,
    FLAG_WITH_INDEX = 1,
    FLAG_DISRUPT = 2,
    FLAG_DISK_FULL = 2,
    FLAG_GRANTED = 4,
    FLAG_QUIESCENT = 4
};
#define FLAGS_ALL 7u

/* ---- Writing ---- */

static void put_entries(struct tide_buf *out, const struct tide__message *message, uint32_t *entry)
{
    const size_t count_at = out->len;
    const uint32_t first = *entry;

    tide_buf_u32(out, 0);
    for (; *entry < message->entry_count; ++*entry) {
        const struct tide__payload *payload = message->entries[*entry].payload;

        if (*entry > first &&
            out->len + ENTRY_BYTES_MIN + payload->bytes > tide_knobs.raft_frame_bytes)
            break;
        (void)tide_buf_reserve(out, ENTRY_BYTES_MIN + payload->bytes);
        tide_buf_u64(out, message->entries[*entry].term);
        tide_buf_byte(out, (uint8_t)message->entries[*entry].type);
        tide_buf_u32(out, (uint32_t)payload->bytes);
        for (uint32_t i = 0; i < payload->part_count; i++)
            tide_buf_slice(out, payload->parts[i]);
    }
    if (tide_buf_ok(out) == TIDE_OK)
        tide_store_le32(out->ptr + count_at, *entry - first);
}

static void put_body(struct tide_buf *out, const struct tide__message *message, uint32_t *entry)
{
    switch (message->type) {
    case TIDE__APPEND:
        tide_buf_u64(out, message->log_index + *entry);
        tide_buf_u64(out, *entry > 0 ? message->entries[*entry - 1].term : message->log_term);
        tide_buf_u64(out, message->commit);
        put_entries(out, message, entry);
        break;
    case TIDE__APPEND_RESULT:
        tide_buf_u64(out, message->log_index);
        tide_buf_u64(out, message->rejected);
        break;
    case TIDE__VOTE:
    case TIDE__TIMEOUT_NOW:
        tide_buf_u64(out, message->log_index);
        tide_buf_u64(out, message->log_term);
        break;
    case TIDE__VOTE_RESULT:
        break;
    case TIDE__INSTALL_SNAPSHOT:
        tide_buf_u64(out, message->snapshot->index);
        tide_buf_u64(out, message->snapshot->term);
        tide_buf_u64(out, message->snapshot->conf_index);
        tide_buf_bytes(out, tide_buf_view(&message->snapshot->conf));
        tide_buf_bytes(out, tide_buf_view(&message->snapshot->descriptor));
        break;
    case TIDE__READ_REQUEST:
    case TIDE__READ_RESPONSE:
        tide_buf_u64(out, message->round);
        if (message->type == TIDE__READ_RESPONSE && message->with_index)
            tide_buf_u64(out, message->log_index);
        break;
    case TIDE__COALESCED_HEARTBEAT:
        tide_buf_u64(out, message->round);
        break;
    }
}

void tide__frame_add(struct tide__frame *frame, uint32_t group, const struct tide__message *message,
                     uint32_t *entry)
{
    struct tide_buf *out = &frame->bytes;

    if (out->len == 0) {
        tide_buf_u32(out, MAGIC);
        tide_buf_u32(out, 0);
        tide_buf_u32(out, 0);
    } else if (*entry < message->entry_count &&
               out->len + MESSAGE_BYTES_MIN + message->entries[*entry].payload->bytes >
                   tide_knobs.raft_frame_bytes) {
        return;
    }
    frame->count++;
    tide_buf_u32(out, group);
    tide_buf_byte(out, (uint8_t)message->type);
    tide_buf_byte(out, (uint8_t)((message->pre_vote ? FLAG_PRE_VOTE : 0) |
                                 (message->with_index ? FLAG_WITH_INDEX : 0) |
                                 (message->disrupt ? FLAG_DISRUPT : 0) |
                                 (message->disk_full ? FLAG_DISK_FULL : 0) |
                                 (message->granted ? FLAG_GRANTED : 0) |
                                 (message->quiescent ? FLAG_QUIESCENT : 0)));
    tide_buf_u64(out, message->from);
    tide_buf_u64(out, message->to);
    tide_buf_u64(out, message->term);
    put_body(out, message, entry);
}

enum tide_err tide__frame_end(struct tide__frame *frame, struct tide_buf *out)
{
    enum tide_err err = tide_buf_ok(&frame->bytes);

    if (err == TIDE_OK) {
        struct tide_slice rest = tide_buf_view(&frame->bytes);

        tide_store_le32(frame->bytes.ptr + COUNT_AT, frame->count);
        rest = (struct tide_slice){rest.ptr + COUNT_AT, rest.len - COUNT_AT};
        tide_store_le32(frame->bytes.ptr + CRC_AT, tide_crc32c(0, rest));
        *out = frame->bytes;
    } else {
        tide_buf_deinit(&frame->bytes);
    }
    memset(frame, 0, sizeof(*frame));
    return err;
}

/* ---- Reading ---- */

void tide__received_free(struct tide__received *received)
{
    if (received == NULL)
        return;
    for (uint32_t i = 0; i < received->message.entry_count; i++)
        tide__payload_unref(received->message.entries[i].payload);
    tide__snapshot_unref(received->message.snapshot);
    tide_mem_free(received);
}

static void get_u64s(struct tide_reader *reader, uint64_t **outs, int count)
{
    for (int i = 0; i < count; i++)
        *outs[i] = tide_get_u64(reader);
}

static enum tide_err read_entry(struct tide_reader *reader, struct tide__payload *in,
                                struct tide__entry *out)
{
    const uint64_t term = tide_get_u64(reader);
    const uint8_t type = tide_get_byte(reader);
    const struct tide_slice bytes = tide_get_slice(reader, tide_get_u32(reader));

    if (reader->failed || term == 0 || type < TIDE__ENTRY_COMMAND || type > TIDE__ENTRY_CHANGE)
        return TIDE_ERR_CORRUPT;
    if (type == TIDE__ENTRY_CHANGE && !tide__conf_is_valid(bytes))
        return TIDE_ERR_CORRUPT;
    out->term = term;
    out->type = (enum tide__entry_type)type;
    out->payload =
        type == TIDE__ENTRY_CHANGE || bytes.len <= tide_knobs.raft_copied_payload_bytes_max
            ? tide__payload_copy(bytes)
            : tide__payload_within(in, bytes);
    return out->payload == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Reads the entries of a message. Reallocates *received to make room for them. */
static enum tide_err read_entries(struct tide_reader *reader, struct tide__payload *in,
                                  struct tide__received **received)
{
    const uint32_t count = tide_get_u32(reader);
    struct tide__received *grown;
    enum tide_err err = tide_get_ok(reader);

    if (count > reader->rest.len / ENTRY_BYTES_MIN)
        return TIDE_ERR_CORRUPT;
    if (count == 0)
        return err;
    grown = tide_mem_realloc(*received, sizeof(*grown) + count * sizeof(struct tide__entry));
    if (grown == NULL)
        return TIDE_ERR_NO_MEMORY;
    *received = grown;
    grown->message.entries = (struct tide__entry *)(void *)(grown + 1);
    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        err = read_entry(reader, in, &grown->message.entries[i]);
        grown->message.entry_count += err == TIDE_OK;
    }
    return err;
}

static enum tide_err read_snapshot(struct tide_reader *reader, struct tide__message *message)
{
    struct tide_slice conf, descriptor;
    uint64_t conf_index;

    get_u64s(reader, (uint64_t *[]){&message->log_index, &message->log_term, &conf_index}, 3);
    conf = tide_get_bytes(reader);
    descriptor = tide_get_bytes(reader);
    if (reader->failed || message->log_index == 0 || message->log_term == 0 || conf_index == 0 ||
        conf_index > message->log_index || !tide__conf_is_valid(conf))
        return TIDE_ERR_CORRUPT;
    message->snapshot =
        tide__snapshot_new(message->log_index, message->log_term, conf_index, conf, descriptor);
    return message->snapshot == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err read_body(struct tide_reader *reader, struct tide__payload *in,
                               struct tide__received **received)
{
    struct tide__message *message = &(*received)->message;

    switch (message->type) {
    case TIDE__APPEND:
        get_u64s(reader, (uint64_t *[]){&message->log_index, &message->log_term, &message->commit},
                 3);
        return read_entries(reader, in, received);
    case TIDE__APPEND_RESULT:
        get_u64s(reader, (uint64_t *[]){&message->log_index, &message->rejected}, 2);
        break;
    case TIDE__VOTE:
    case TIDE__TIMEOUT_NOW:
        get_u64s(reader, (uint64_t *[]){&message->log_index, &message->log_term}, 2);
        break;
    case TIDE__VOTE_RESULT:
        break;
    case TIDE__INSTALL_SNAPSHOT:
        return read_snapshot(reader, message);
    case TIDE__READ_REQUEST:
    case TIDE__READ_RESPONSE:
        message->round = tide_get_u64(reader);
        message->with_index = message->pre_vote;
        message->pre_vote = false;
        if (message->type == TIDE__READ_RESPONSE && message->with_index)
            message->log_index = tide_get_u64(reader);
        break;
    case TIDE__COALESCED_HEARTBEAT:
        message->round = tide_get_u64(reader);
        break;
    }
    return tide_get_ok(reader);
}

/* Reads one message into *received, which the caller has allocated and frees. */
static enum tide_err read_message(struct tide_reader *reader, struct tide__payload *in,
                                  struct tide__received **received)
{
    struct tide__message *message = &(*received)->message;
    const size_t before = reader->rest.len;
    uint8_t type, flags;
    enum tide_err err;

    (*received)->group = tide_get_u32(reader);
    type = tide_get_byte(reader);
    flags = tide_get_byte(reader);
    get_u64s(reader, (uint64_t *[]){&message->from, &message->to, &message->term}, 3);
    if (type < TIDE__APPEND || type > TIDE__COALESCED_HEARTBEAT || (flags & ~FLAGS_ALL) != 0)
        return TIDE_ERR_CORRUPT;
    message->type = (enum tide__message_type)type;
    message->pre_vote = (flags & FLAG_PRE_VOTE) != 0;
    message->disrupt = message->type == TIDE__VOTE && (flags & FLAG_DISRUPT) != 0;
    message->disk_full = message->type == TIDE__APPEND_RESULT && (flags & FLAG_DISK_FULL) != 0;
    message->granted = message->type == TIDE__VOTE_RESULT && (flags & FLAG_GRANTED) != 0;
    message->quiescent = (message->type == TIDE__APPEND || message->type == TIDE__APPEND_RESULT) &&
                         (flags & FLAG_QUIESCENT) != 0;
    err = read_body(reader, in, received);
    (*received)->bytes = before - reader->rest.len;
    return err;
}

static enum tide_err read_messages(struct tide_reader *reader, struct tide__payload *in,
                                   uint32_t count, struct tide__received **out)
{
    struct tide__received **last = out;
    enum tide_err err = TIDE_OK;

    for (uint32_t i = 0; err == TIDE_OK && i < count; i++) {
        *last = tide_mem_new(sizeof(**last));
        if (*last == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = read_message(reader, in, last);
        last = &(*last)->next;
    }
    return err == TIDE_OK && reader->rest.len > 0 ? TIDE_ERR_CORRUPT : err;
}

enum tide_err tide__frame_read(struct tide_buf *bytes, struct tide__received **out)
{
    struct tide_reader reader = tide_reader(tide_buf_view(bytes));
    struct tide__received *list = NULL;
    struct tide__payload *in;
    const uint32_t magic = tide_get_u32(&reader), crc = tide_get_u32(&reader);
    const uint32_t crc_of_quiesce = tide_crc32c(0, reader.rest);
    const uint32_t count = tide_get_u32(&reader);
    enum tide_err err;

    if (reader.failed || magic != MAGIC || bytes->len > TIDE__FRAME_BYTES_MAX ||
        crc != crc_of_quiesce) {
        tide_buf_deinit(bytes);
        return TIDE_ERR_CORRUPT;
    }
    in = tide__payload_of_buf(bytes);
    if (in == NULL) {
        tide_buf_deinit(bytes);
        return TIDE_ERR_NO_MEMORY;
    }
    err = read_messages(&reader, in, count, &list);
    tide__payload_unref(in);
    if (err == TIDE_OK) {
        *out = list;
        return TIDE_OK;
    }
    while (list != NULL) {
        struct tide__received *next = list->next;

        tide__received_free(list);
        list = next;
    }
    return err;
}

/* ---- Probes ---- */

enum tide_err tide__probe_write(const struct tide__probe *probe, struct tide_buf *out)
{
    const size_t body_at = CRC_AT + sizeof(uint32_t);

    tide_buf_u32(out, PROBE_MAGIC);
    tide_buf_u32(out, 0);
    tide_buf_u64(out, probe->sent_ms);
    tide_buf_u64(out, probe->echo_ms);
    tide_buf_u32(out, probe->held_ms);
    tide_buf_u32(out, probe->local_ms);
    tide_buf_u32(out, probe->observed_ms);
    tide_buf_u32(out, probe->quorum_ms);
    tide_buf_byte(out, probe->is_unhealthy);
    if (tide_buf_ok(out) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    tide_store_le32(out->ptr + CRC_AT,
                    tide_crc32c(0, (struct tide_slice){out->ptr + body_at, out->len - body_at}));
    return TIDE_OK;
}

bool tide__probe_read(struct tide_slice frame, struct tide__probe *out)
{
    struct tide_reader reader = tide_reader(frame);
    const uint32_t magic = tide_get_u32(&reader), crc = tide_get_u32(&reader);

    if (reader.failed || magic != PROBE_MAGIC || crc != tide_crc32c(0, reader.rest))
        return false;
    out->sent_ms = tide_get_u64(&reader);
    out->echo_ms = tide_get_u64(&reader);
    out->held_ms = tide_get_u32(&reader);
    out->local_ms = tide_get_u32(&reader);
    out->observed_ms = tide_get_u32(&reader);
    out->quorum_ms = tide_get_u32(&reader);
    out->is_unhealthy = tide_get_byte(&reader) != 0;
    return !reader.failed; /* Later versions may append fields. */
}
