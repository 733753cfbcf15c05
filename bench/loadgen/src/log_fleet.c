/* Lines are put together without printf(), so that the generator is faster than the store. */
#include "tide/loadgen/log_fleet.h"

#include "tide/base/hash.h"
#include "tide/base/number.h"
#include "tide/codec/protobuf.h"

#include <stdio.h>

#define NS_PER_S INT64_C(1000000000)
/* More than the longest line or label set. */
#define TEXT_BYTES_MAX 512
#define BYTES_FIELD(number) ((uint8_t)TIDE_WIRE_TAG(number, TIDE_WIRE_BYTES))
#define PICK(list, bits) ((list)[(bits) % (sizeof(list) / sizeof((list)[0]))])

static struct tide_hash128 random_bits(const struct tide_log_fleet *fleet, uint64_t a, uint64_t b)
{
    const uint64_t key[2] = {a, b};

    return tide_hash128((struct tide_slice){(const uint8_t *)key, sizeof(key)}, fleet->seed);
}

static char *put_hex(char *to, uint64_t bits)
{
    for (int i = 0; i < 16; i++, bits >>= 4)
        *to++ = "0123456789abcdef"[bits & 15];
    return to;
}

void tide_log_fleet_trace_id(const struct tide_log_fleet *fleet, uint64_t push, uint32_t entry,
                             char out[33])
{
    const struct tide_hash128 id = random_bits(fleet, push, entry);

    *put_hex(put_hex(out, id.hi), id.lo) = '\0';
}

/* ---- Lines ---- */

struct line {
    char text[TEXT_BYTES_MAX];
    char *end;
    bool is_json;
};

static void add_key(struct line *line, const char *key)
{
    if (line->is_json)
        line->end =
            stpcpy(stpcpy(stpcpy(line->end, line->end == line->text ? "{\"" : ",\""), key), "\":");
    else
        line->end = stpcpy(stpcpy(stpcpy(line->end, line->end == line->text ? "" : " "), key), "=");
}

static void add_number(struct line *line, const char *key, uint64_t number)
{
    add_key(line, key);
    line->end = tide_number_put_u64(line->end, number);
}

/* Adds a text, followed by a number unless that is 0. */
static void add_text(struct line *line, const char *key, const char *text, uint64_t number)
{
    const char *quote = line->is_json || strchr(text, ' ') != NULL ? "\"" : "";

    add_key(line, key);
    line->end = stpcpy(stpcpy(line->end, quote), text);
    if (number != 0)
        line->end = tide_number_put_u64(line->end, number);
    line->end = stpcpy(line->end, quote);
}

static struct tide_slice make_line(struct line *line, int64_t time_ns, uint64_t bits,
                                   const char *trace_id)
{
    static const char *const messages[] = {
        "request completed", "served the response from the cache",
        "the order was validated and stored", "published an event to the queue"};
    static const char *const failures[] = {"the connection to the database was refused",
                                           "context deadline exceeded while calling the upstream"};
    static const char *const methods[] = {"GET", "GET", "POST", "PUT"};
    static const char *const paths[] = {"/api/v2/orders/", "/api/v2/customers/", "/api/v1/carts/",
                                        "/internal/inventory/items/"};
    const bool fails = bits % 50 == 0;

    line->end = line->text;
    add_number(line, "timestamp", (uint64_t)time_ns / 1000000);
    add_text(line, "level", fails ? "error" : "info", 0);
    add_text(line, "caller", "server/handler.go:", 100 + (bits >> 8) % 4 * 37);
    add_text(line, "msg", fails ? PICK(failures, bits >> 8) : PICK(messages, bits >> 8), 0);
    add_text(line, "method", PICK(methods, bits >> 12), 0);
    add_text(line, "path", PICK(paths, bits >> 16), 1 + (bits >> 20) % 10000);
    add_number(line, "status", fails ? 503 : 200);
    add_number(line, "duration_ms", 1 + (bits >> 36) % 32 * ((bits >> 42) % 32));
    add_text(line, "user", "user-", 1 + (bits >> 48) % 5000);
    add_text(line, "trace_id", trace_id, 0);
    line->end = stpcpy(line->end, line->is_json ? "}" : "");
    return (struct tide_slice){(const uint8_t *)line->text, (size_t)(line->end - line->text)};
}

/* ---- Messages ---- */

/* Begins a nested message, and returns the position of its content. Its length will be a varint
 * that is padded to three bytes. */
static size_t message_begin(struct tide_buf *out, uint8_t tag)
{
    tide_buf_add(out, (const uint8_t[]){tag, 0, 0, 0}, 4);
    return out->len;
}

static void message_end(struct tide_buf *out, size_t begin)
{
    const size_t len = out->len - begin;

    if (out->failed)
        return;
    out->ptr[begin - 3] = (uint8_t)(len | 0x80);
    out->ptr[begin - 2] = (uint8_t)(len >> 7 | 0x80);
    out->ptr[begin - 1] = (uint8_t)(len >> 14);
}

static void add_bytes(struct tide_buf *out, uint8_t tag, struct tide_slice bytes)
{
    tide_buf_byte(out, tag);
    tide_buf_bytes(out, bytes);
}

static void add_entry(struct tide_buf *out, int64_t time_ns, struct tide_slice line,
                      const char *trace_id)
{
    const size_t entry = message_begin(out, BYTES_FIELD(2));
    size_t part = message_begin(out, BYTES_FIELD(1));

    tide_buf_byte(out, TIDE_WIRE_TAG(1, TIDE_WIRE_VARINT));
    tide_buf_uvarint(out, (uint64_t)(time_ns / NS_PER_S));
    tide_buf_byte(out, TIDE_WIRE_TAG(2, TIDE_WIRE_VARINT));
    tide_buf_uvarint(out, (uint64_t)(time_ns % NS_PER_S));
    message_end(out, part);
    add_bytes(out, BYTES_FIELD(2), line);
    part = message_begin(out, BYTES_FIELD(3));
    add_bytes(out, BYTES_FIELD(1), TIDE_SLICE("trace_id"));
    add_bytes(out, BYTES_FIELD(2), tide_slice_str(trace_id));
    message_end(out, part);
    message_end(out, entry);
}

/* Adds the stream of a pod with the entries of a push. Returns the bytes of the lines. */
static uint64_t add_stream(const struct tide_log_fleet *fleet, uint64_t push, uint32_t place,
                           struct tide_buf *out)
{
    const uint64_t round = push / fleet->node_count, node = push % fleet->node_count;
    const uint64_t pod = node * TIDE_LOG_FLEET_PODS_PER_NODE + place;
    const unsigned long long service = pod % fleet->service_count;
    /* The pods are replaced in different rounds. */
    const uint64_t shift = random_bits(fleet, UINT64_MAX, pod).lo % fleet->generation_count;
    const uint64_t generation = (round * fleet->generation_count + shift) / fleet->round_count;
    const int64_t gap_ns = (fleet->end_ns - fleet->start_ns) /
                           ((int64_t)fleet->round_count * TIDE_LOG_FLEET_ENTRIES_PER_POD);
    const size_t stream = message_begin(out, BYTES_FIELD(1));
    struct line line = {.is_json = service % 2 == 0};
    uint64_t bytes = 0;

    (void)snprintf(line.text, sizeof(line.text),
                   "{cluster=\"bench-%llu\", namespace=\"team-%llu\", node=\"node-%llu\", "
                   "pod=\"service-%llu-%012llx\", service_name=\"service-%llu\"}",
                   (unsigned long long)fleet->seed, service / 10, (unsigned long long)node, service,
                   (unsigned long long)(random_bits(fleet, ~generation, ~pod).lo >> 16), service);
    add_bytes(out, BYTES_FIELD(1), tide_slice_str(line.text));
    for (uint32_t i = 0; i < TIDE_LOG_FLEET_ENTRIES_PER_POD; i++) {
        const uint32_t entry = place * TIDE_LOG_FLEET_ENTRIES_PER_POD + i;
        const struct tide_hash128 bits = random_bits(fleet, push, ~(uint64_t)entry);
        const int64_t time_ns = fleet->start_ns +
                                (int64_t)(round * TIDE_LOG_FLEET_ENTRIES_PER_POD + i) * gap_ns +
                                (int64_t)(bits.hi % (uint64_t)gap_ns);
        char trace_id[33];
        struct tide_slice text;

        tide_log_fleet_trace_id(fleet, push, entry, trace_id);
        text = make_line(&line, time_ns, bits.lo, trace_id);
        add_entry(out, time_ns, text, trace_id);
        bytes += text.len;
    }
    message_end(out, stream);
    return bytes;
}

uint64_t tide_log_fleet_push(const struct tide_log_fleet *fleet, uint64_t push,
                             struct tide_buf *out)
{
    uint64_t bytes = 0;

    for (uint32_t place = 0; place < TIDE_LOG_FLEET_PODS_PER_NODE; place++)
        bytes += add_stream(fleet, push, place, out);
    return bytes;
}
