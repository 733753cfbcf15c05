/* Compressing a body whose times and values are not known yet.
 *
 * The body is written as symbols of 32 bits instead of bytes. A byte that is known is its own
 * symbol. A byte of a time has a symbol that says which clock it belongs to and which byte of it it
 * is, so equal symbols will always be equal bytes: a copy of them stays right whatever time is set.
 * Each value has symbols of its own, which nothing equals, so it always stands in a literal and can
 * be replaced.
 * Source: google/snappy, format_description.txt. */
#include "tide/loadgen/body.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/formats/write_encode.h"

/* A time is always written as 6 bytes, with a varint that is longer than necessary if it has to be.
 */
#define TIME_BYTES 6
#define SAMPLE_BYTES (1 + 8 + 1 + TIME_BYTES)

#define SYMBOL_TIME ((uint32_t)1 << 30)
#define SYMBOL_VALUE ((uint32_t)1 << 31)
static_assert(TIDE_BODY_CLOCKS_MAX <= SYMBOL_TIME >> 3, "the number of a clock does not fit");

#define MATCH_MIN 4
#define COPY_MAX 64
#define OFFSET_MAX 65535
#define LITERAL_MAX 65536
#define TABLE_BITS 14

/* A part of a time in a literal. */
struct tide_body_time {
    uint32_t at; /* In the compressed body. */
    uint32_t clock;
    uint8_t byte;
};

/* ---- Symbols ---- */

void tide_body_scratch_deinit(struct tide_body_scratch *scratch)
{
    tide_mem_free(scratch->symbols);
    tide_buf_deinit(&scratch->labels);
}

void tide_body_begin(struct tide_body_scratch *s)
{
    s->symbol_count = 0;
    s->clock_count = 0;
    s->value_count = 0;
    tide_buf_reset(&s->labels);
}

static void add_bytes(struct tide_body_scratch *s, const uint8_t *bytes, size_t len)
{
    for (size_t i = 0; i < len; i++)
        s->symbols[s->symbol_count++] = bytes[i];
}

static void add_sample(struct tide_body_scratch *s, uint32_t clock)
{
    static const uint8_t head[] = {0x12, SAMPLE_BYTES, 0x09};

    add_bytes(s, head, sizeof(head));
    for (uint32_t i = 0; i < 8; i++)
        s->symbols[s->symbol_count++] = SYMBOL_VALUE | (s->value_count << 3) | i;
    s->value_count++;
    s->symbols[s->symbol_count++] = 0x10;
    for (uint32_t i = 0; i < TIME_BYTES; i++)
        s->symbols[s->symbol_count++] = SYMBOL_TIME | (clock << 3) | i;
}

void tide_body_series(struct tide_body_scratch *s, struct tide_labels labels, uint32_t first_clock,
                      uint32_t sample_count)
{
    const size_t samples_bytes = (size_t)sample_count * (2 + SAMPLE_BYTES);
    struct tide_buf head = {0};
    size_t records_len;

    TIDE_ASSERT(first_clock + sample_count <= TIDE_BODY_CLOCKS_MAX);
    if (s->labels.failed)
        return;
    s->labels.len = 0;
    tide_write_encode_labels(&s->labels, labels);
    records_len = s->labels.len;
    tide_buf_byte(&head, 0x0a);
    tide_buf_uvarint(&head, records_len + samples_bytes);
    if (head.failed || s->labels.failed ||
        tide_mem_grow((void **)&s->symbols, &s->symbol_capacity,
                      s->symbol_count + head.len + records_len + samples_bytes,
                      sizeof(*s->symbols)) != TIDE_OK) {
        s->labels.failed = true;
    } else {
        add_bytes(s, head.ptr, head.len);
        add_bytes(s, s->labels.ptr, records_len);
        for (uint32_t i = 0; i < sample_count; i++)
            add_sample(s, first_clock + i);
        if (s->clock_count < first_clock + sample_count)
            s->clock_count = first_clock + sample_count;
    }
    tide_buf_deinit(&head);
}

/* ---- Compression ---- */

struct compressor {
    const uint32_t *symbols;
    size_t count;
    struct tide_buf out;
    struct tide_body *body;
    size_t time_count;
    size_t time_capacity;
    uint32_t table[1 << TABLE_BITS]; /* Positions + 1 by the hash of four symbols. */
};

static enum tide_err note_variable(struct compressor *c, uint32_t symbol)
{
    struct tide_body *body = c->body;
    enum tide_err err;

    if (symbol & SYMBOL_VALUE) {
        if ((symbol & 7) == 0)
            body->values[(symbol & ~SYMBOL_VALUE) >> 3] = (uint32_t)c->out.len;
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&body->times, &c->time_capacity, c->time_count + 1,
                        sizeof(*body->times));
    if (err == TIDE_OK)
        body->times[c->time_count++] = (struct tide_body_time){
            (uint32_t)c->out.len, (symbol & ~SYMBOL_TIME) >> 3, (uint8_t)(symbol & 7)};
    return err;
}

static enum tide_err put_literal(struct compressor *c, size_t from, size_t to)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && from < to) {
        size_t len = to - from < LITERAL_MAX ? to - from : LITERAL_MAX;

        if (len <= 60) {
            tide_buf_byte(&c->out, (uint8_t)((len - 1) << 2));
        } else {
            tide_buf_byte(&c->out, 61 << 2);
            tide_buf_byte(&c->out, (uint8_t)(len - 1));
            tide_buf_byte(&c->out, (uint8_t)((len - 1) >> 8));
        }
        for (size_t i = 0; err == TIDE_OK && i < len; i++) {
            uint32_t symbol = c->symbols[from + i];

            if (symbol > UINT8_MAX)
                err = note_variable(c, symbol);
            tide_buf_byte(&c->out, symbol > UINT8_MAX ? 0 : (uint8_t)symbol);
        }
        from += len;
    }
    return err;
}

static void put_copy(struct compressor *c, size_t offset, size_t len)
{
    while (len > 0) {
        size_t now = len < COPY_MAX ? len : COPY_MAX;

        if (now >= 4 && now < 12 && offset < 2048) {
            tide_buf_byte(&c->out, (uint8_t)(1 | (now - 4) << 2 | (offset >> 8) << 5));
            tide_buf_byte(&c->out, (uint8_t)offset);
        } else {
            tide_buf_byte(&c->out, (uint8_t)(2 | (now - 1) << 2));
            tide_buf_byte(&c->out, (uint8_t)offset);
            tide_buf_byte(&c->out, (uint8_t)(offset >> 8));
        }
        len -= now;
    }
}

static uint32_t hash_of(const uint32_t *at)
{
    uint64_t h = at[0] * 0x9e3779b97f4a7c15ULL + at[1] * 0xbf58476d1ce4e5b9ULL +
                 at[2] * 0x94d049bb133111ebULL + at[3] * 0xc2b2ae3d27d4eb4fULL;

    return (uint32_t)(h >> (64 - TABLE_BITS));
}

/* Returns how many symbols at both positions are equal. */
static size_t match_len(const struct compressor *c, size_t earlier, size_t at)
{
    size_t len = 0;

    while (at + len < c->count && c->symbols[earlier + len] == c->symbols[at + len])
        len++;
    return len;
}

static enum tide_err compress(struct compressor *c)
{
    size_t literal = 0;
    size_t at = 0;
    enum tide_err err = TIDE_OK;

    tide_buf_uvarint(&c->out, c->count);
    while (err == TIDE_OK && at + MATCH_MIN <= c->count) {
        uint32_t *slot = &c->table[hash_of(c->symbols + at)];
        size_t earlier = *slot;
        size_t len = 0;

        *slot = (uint32_t)at + 1;
        if (earlier > 0 && at - (earlier - 1) <= OFFSET_MAX)
            len = match_len(c, earlier - 1, at);
        if (len < MATCH_MIN) {
            at++;
            continue;
        }
        err = put_literal(c, literal, at);
        put_copy(c, at - (earlier - 1), len);
        at += len;
        literal = at;
    }
    if (err == TIDE_OK)
        err = put_literal(c, literal, c->count);
    return err == TIDE_OK ? tide_buf_ok(&c->out) : err;
}

/* ---- Bodies ---- */

static int time_order(const void *a, const void *b)
{
    const struct tide_body_time *x = a;
    const struct tide_body_time *y = b;

    return (x->clock > y->clock) - (x->clock < y->clock);
}

enum tide_err tide_body_end(struct tide_body_scratch *s, struct tide_body *out)
{
    struct compressor *c = tide_mem_new(sizeof(*c));
    struct tide_body body = {.value_count = s->value_count, .clock_count = s->clock_count};
    enum tide_err err = tide_buf_ok(&s->labels);

    body.values = tide_mem_array(s->value_count, sizeof(*body.values));
    body.first_time = tide_mem_array((size_t)s->clock_count + 1, sizeof(*body.first_time));
    if (c == NULL || body.values == NULL || body.first_time == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) {
        c->symbols = s->symbols;
        c->count = s->symbol_count;
        c->body = &body;
        err = compress(c);
        body.len = c->out.len;
        /* Gives back what the buffer has in reserve, because there are thousands of bodies. */
        body.bytes = err == TIDE_OK ? tide_mem_realloc(c->out.ptr, body.len) : NULL;
        if (body.bytes == NULL) {
            tide_buf_deinit(&c->out);
            err = TIDE_ERR_NO_MEMORY;
        }
    }
    if (err == TIDE_OK) {
        tide_sort(body.times, c->time_count, sizeof(*body.times), time_order);
        for (size_t i = 0; i < c->time_count; i++)
            body.first_time[body.times[i].clock + 1] = (uint32_t)i + 1;
        for (uint32_t clock = 0; clock < s->clock_count; clock++)
            if (body.first_time[clock + 1] == 0) /* Nothing has this clock. */
                body.first_time[clock + 1] = body.first_time[clock];
        *out = body;
    } else {
        tide_body_deinit(&body);
    }
    tide_mem_free(c);
    return err;
}

void tide_body_deinit(struct tide_body *body)
{
    tide_mem_free(body->bytes);
    tide_mem_free(body->values);
    tide_mem_free(body->times);
    tide_mem_free(body->first_time);
    *body = (struct tide_body){0};
}

void tide_body_set_time(struct tide_body *body, uint32_t clock, int64_t ms)
{
    TIDE_ASSERT(ms >= 0);
    TIDE_ASSERT(ms < (int64_t)1 << (7 * TIME_BYTES));
    for (uint32_t i = body->first_time[clock]; i < body->first_time[clock + 1]; i++) {
        const struct tide_body_time *time = &body->times[i];
        uint8_t bits = (uint8_t)(ms >> (7 * time->byte) & 0x7f);

        body->bytes[time->at] = time->byte < TIME_BYTES - 1 ? bits | 0x80 : bits;
    }
}
