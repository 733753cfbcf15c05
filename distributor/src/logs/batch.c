#include "batch_private.h"

#include "discovery_private.h"
#include "otlp/name_translation_private.h"
#include "repeats_private.h"

#include "tide/base/ascii.h"
#include "tide/base/clock.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/base/search.h"
#include "tide/base/text.h"
#include "tide/base/utf8.h"
#include "tide/signal/owners.h"

#include <stdlib.h>

/* No request is decoded for this long. If a later time was given out, the clock was set back. */
#define CLOCK_STEP_NS (60000 * TIDE_NS_PER_MS)

struct tide__logs_stream {
    struct tide_map_node node; /* The key is the packed labels. */
    struct tide_labels labels;
    struct tide_slice level; /* From a label; empty if it has none. */
    struct tide_slice owner; /* Only if the meter needs it. */
    struct tide_hash128 identity;
    uint32_t key;
    struct tide__logs_event *first, *last;
};

/* ---- Lifecycle ---- */

static void clear_pairs(struct tide__logs_batch *batch)
{
    batch->pairs = (struct tide__logs_pairs){.items = batch->pair_room};
}

struct tide__logs_batch *tide__logs_batch_new(void)
{
    struct tide__logs_batch *batch = tide_mem_new(sizeof(*batch));

    if (batch == NULL)
        return NULL;
    clear_pairs(batch);
    batch->builder = tide_logs_builder_new();
    if (tide__bulk_batch_init(&batch->base) && batch->builder != NULL)
        return batch;
    tide__logs_batch_free(batch);
    return NULL;
}

void tide__logs_batch_free(struct tide__logs_batch *batch)
{
    if (batch == NULL)
        return;
    tide__bulk_batch_deinit(&batch->base);
    tide_logs_builder_free(batch->builder);
    tide_buf_deinit(&batch->scratch);
    tide_mem_free(batch);
}

void tide__logs_batch_clear(struct tide__logs_batch *batch)
{
    tide_map_clear(&batch->streams, NULL);
    tide_logs_builder_reset(batch->builder);
    batch->stream = NULL;
    batch->drops_repeats = false;
    batch->service_name.len = 0;
    batch->id_hash = 0;
    clear_pairs(batch);
}

/* ---- Texts ---- */

static struct tide_slice take_scratch(struct tide__logs_batch *batch)
{
    return tide__bulk_take(&batch->base, &batch->scratch);
}

struct tide_slice tide__logs_json_text(struct tide__logs_batch *batch,
                                       const struct tide_json_value *value, const char *problem)
{
    if (value->type == TIDE_JSON_STRING)
        return value->as.text;
    if (value->type == TIDE_JSON_BOOL)
        return value->as.boolean ? TIDE_SLICE("true") : TIDE_SLICE("false");
    if (value->type == TIDE_JSON_INTEGER)
        tide_buf_printf(&batch->scratch, "%lld", (long long)value->as.integer);
    else if (value->type == TIDE_JSON_REAL)
        tide_buf_number(&batch->scratch, value->as.real, tide_number_format_api);
    else if (value->type != TIDE_JSON_NULL)
        tide__logs_problem(batch, problem);
    return tide__bulk_copy(&batch->base, take_scratch(batch));
}

/* ---- Pairs ---- */

void tide__logs_problem(struct tide__logs_batch *batch, const char *problem)
{
    if (batch->pairs.problem == NULL)
        batch->pairs.problem = problem;
}

/* Sets a pair whose name is valid. There must be room for one more. Returns the value that the name
 * had before, or an empty one. */
static struct tide_slice set_pair(struct tide__logs_pairs *pairs, struct tide_slice name,
                                  struct tide_slice value)
{
    struct tide_slice before = {0};
    size_t at = 0, end = pairs->count;

    TIDE_SEARCH(at, end, mid, tide_slice_cmp(pairs->items[mid].name, name) < 0);
    if (at == pairs->count || !tide_slice_eq(pairs->items[at].name, name)) {
        memmove(&pairs->items[at + 1], &pairs->items[at],
                (pairs->count - at) * sizeof(*pairs->items));
        pairs->count++;
    } else {
        before = pairs->items[at].value;
    }
    pairs->items[at] = (struct tide_label){name, value};
    return before;
}

static struct tide_labels labels_of(const struct tide__logs_pairs *pairs)
{
    return (struct tide_labels){pairs->items, pairs->count};
}

/* Appends a name in the escaping scheme "values" of Prometheus, which loses nothing. */
static void escape_name(struct tide_slice name, struct tide_buf *out)
{
    tide_buf_str(out, "U__");
    for (size_t at = 0; at < name.len;) {
        const uint8_t first = name.ptr[at];
        const uint32_t rune = tide_utf8_decode(name, &at);

        if (tide_is_alnum(first))
            tide_buf_byte(out, first);
        else if (first == '_')
            tide_buf_str(out, "__");
        else
            tide_buf_printf(out, "_%x_", rune);
    }
}

/* Returns a valid name for one that is not. With underscores, all words of one length in another
 * script would be the same. */
static struct tide_slice valid_name(struct tide__logs_batch *batch, struct tide_slice name)
{
    const bool is_translated =
        tide__otlp_label_name(name, TIDE_OTLP_UNDERSCORES, &batch->scratch) == NULL;
    struct tide_slice valid = take_scratch(batch);

    if (!is_translated || !tide_is_identifier(valid, false) ||
        (tide_utf8_count(name) < name.len &&
         tide_labels_get(labels_of(&batch->pairs), valid).len > 0)) {
        if (tide__bulk_charge(&batch->base, 16 * name.len))
            escape_name(name, &batch->scratch);
        valid = take_scratch(batch);
    }
    return tide__bulk_copy(&batch->base, valid);
}

void tide__logs_pair(struct tide__logs_batch *batch, struct tide_slice name,
                     struct tide_slice value)
{
    struct tide_slice before;

    if (batch->pairs.count == TIDE__LOGS_PAIRS_MAX)
        tide__logs_problem(batch, "there are more than 1024 labels or metadata pairs");
    /* Keeping the order moves the other pairs. */
    if (!tide__bulk_charge(&batch->base, batch->pairs.count / 8) || batch->pairs.problem != NULL)
        return;
    if (name.len == 0) {
        tide__logs_problem(batch, "the name of a label or of metadata is empty");
        return;
    }
    before = set_pair(&batch->pairs,
                      tide_is_identifier(name, false) ? name : valid_name(batch, name), value);
    if (before.len > 0 && !tide_slice_eq(before, value))
        tide__client_errors_note_ignored(&batch->base.outcome->client_errors, 1,
                                         "two labels or metadata pairs of a line have the same "
                                         "name, as a.b and a_b do, so only the last one is stored");
}

struct tide__logs_pairs tide__logs_pairs_save(struct tide__logs_batch *batch)
{
    struct tide__logs_pairs saved = batch->pairs;

    saved.items = tide__bulk_alloc(&batch->base, saved.count * sizeof(*saved.items));
    if (saved.items == NULL)
        saved.count = 0;
    else
        memcpy(saved.items, batch->pairs.items, saved.count * sizeof(*saved.items));
    clear_pairs(batch);
    return saved;
}

void tide__logs_pairs_load(struct tide__logs_batch *batch, const struct tide__logs_pairs *saved)
{
    if (!tide__bulk_charge(&batch->base, saved->count))
        return;
    memcpy(batch->pairs.items, saved->items, saved->count * sizeof(*saved->items));
    batch->pairs.count = saved->count;
    batch->pairs.problem = saved->problem;
}

/* Returns the size of the pairs when they are packed, or a little more. */
static size_t pairs_bytes(const struct tide__logs_pairs *pairs)
{
    size_t bytes = 0;

    for (size_t i = 0; i < pairs->count; i++) {
        const size_t text_bytes = pairs->items[i].name.len + pairs->items[i].value.len;

        bytes += text_bytes + (text_bytes < 128 ? 2 : 8);
    }
    return bytes;
}

/* ---- Streams ---- */

/* Says in diag what is wrong with the labels of a stream, if anything. */
static void check_labels(const struct tide_write_limits *limits, struct tide_labels labels,
                         struct tide_diag *diag)
{
    if (labels.count > limits->labels_per_series_max)
        tide_diag_set(diag,
                      "the stream has %zu labels, more than %u (write.max_label_names_per_series)",
                      labels.count, limits->labels_per_series_max);
    for (size_t i = 0; i < labels.count && diag->text[0] == '\0'; i++) {
        const struct tide_label *pair = &labels.pairs[i];
        const struct tide_slice name = tide_slice_cut_utf8(pair->name, TIDE__SHOWN_BYTES_MAX);

        if (pair->name.len > limits->label_name_bytes_max)
            tide_diag_set(diag,
                          "the name of the label %.*s is too long (write.max_label_name_length)",
                          TIDE_SLICE_ARGS(name));
        else if (pair->value.len > limits->label_value_bytes_max)
            tide_diag_set(diag,
                          "the value of the label %.*s is too long (write.max_label_value_length)",
                          TIDE_SLICE_ARGS(name));
        else if (!tide_slice_is_utf8(pair->value))
            tide_diag_set(diag, "the value of the label %.*s is not UTF-8", TIDE_SLICE_ARGS(name));
    }
}

static struct tide_slice owner_of(struct tide_labels labels, struct tide_slice label)
{
    struct tide_owner_search search = {.is_final = false};

    for (size_t i = 0; i < labels.count; i++)
        tide_owner_search_add(&search, label, labels.pairs[i].name, labels.pairs[i].value);
    return search.value;
}

/* Adds a stream. Returns NULL if the request has failed. */
static struct tide__logs_stream *add_stream(struct tide__logs_batch *batch,
                                            struct tide_slice packed)
{
    const struct tide__bulk_rules *rules = &batch->base.rules;
    const struct tide_slice key = tide__bulk_copy(&batch->base, packed);
    struct tide__logs_stream *stream = tide__bulk_alloc(&batch->base, sizeof(*stream));
    struct tide_reader reader = tide_reader(key);

    if (stream == NULL ||
        !tide__bulk_charge(&batch->base, batch->pairs.count * sizeof(struct tide_label)))
        return NULL;
    *stream = (struct tide__logs_stream){.first = NULL};
    tide__bulk_fail(&batch->base, tide_labels_unpack(&reader, batch->base.arena, &stream->labels));
    if (batch->base.err == TIDE_OK)
        tide__bulk_fail(&batch->base, tide_map_insert(&batch->streams, &stream->node, key));
    if (batch->base.err != TIDE_OK)
        return NULL;
    stream->identity = tide_labels_identity(rules->tenant, stream->labels, rules->identity_seed);
    stream->key = (uint32_t)(stream->identity.hi >> 32);
    stream->level = tide__logs_level_of_pairs(stream->labels);
    if (tide__bulk_needs_owner(&batch->base))
        stream->owner = owner_of(stream->labels, tide__owner_meter_label(rules->meter));
    return stream;
}

void tide__logs_stream(struct tide__logs_batch *batch)
{
    struct tide__logs_pairs *pairs = &batch->pairs;
    struct tide_diag *problem = &batch->stream_problem;
    size_t kept = 0;

    batch->stream = NULL;
    problem->text[0] = '\0';
    /* The labels of a request's parameters are read again for each of its lines. */
    if (!tide__bulk_charge(&batch->base, pairs_bytes(pairs) / 8))
        return;
    for (size_t i = 0; i < pairs->count; i++)
        if (pairs->items[i].value.len > 0) /* A label without a value is none. */
            pairs->items[kept++] = pairs->items[i];
    pairs->count = kept;
    if (pairs->problem != NULL)
        tide_diag_set(problem, "%s", pairs->problem);
    check_labels(&batch->base.rules.limits, labels_of(pairs), problem);
    if (batch->discovery.service_name)
        (void)set_pair(pairs, TIDE_SLICE("service_name"),
                       tide__logs_service_name(labels_of(pairs), batch->service_name));
    batch->service_name.len = 0;
    if (pairs->count == 0)
        tide_diag_set(problem, "the stream has no labels");
    if (problem->text[0] == '\0') {
        struct tide_slice packed;

        tide_labels_pack(labels_of(pairs), &batch->scratch);
        packed = take_scratch(batch);
        batch->stream = tide_map_get(&batch->streams, packed);
        if (batch->stream == NULL)
            batch->stream = add_stream(batch, packed);
    }
    clear_pairs(batch);
}

/* ---- Entries ---- */

int64_t tide__logs_arrival_ns(struct tide__logs_batch *batch, struct tide_slice line)
{
    const int64_t now_ns = batch->base.rules.now_ns;
    /* Relaxed: the value orders nothing else. */
    int64_t last_ns = atomic_load_explicit(batch->arrival_ns, memory_order_relaxed), next_ns;

    do
        next_ns = last_ns >= now_ns && last_ns - now_ns < CLOCK_STEP_NS ? last_ns + 1 : now_ns;
    while (!atomic_compare_exchange_weak_explicit(batch->arrival_ns, &last_ns, next_ns,
                                                  memory_order_relaxed, memory_order_relaxed));
    if (batch->id_hash == 0)
        batch->base.outcome->undated++;
    else if (batch->stream != NULL)
        tide__bulk_fail(
            &batch->base,
            tide__recent_keys_use(batch->undated_documents, batch->base.rules.tenant, SIZE_MAX,
                                  tide_hash64(line, batch->id_hash ^ batch->stream->identity.lo),
                                  tide_clock_mono_ms(), &next_ns));
    return next_ns;
}

/* Counts an entry that is rejected for the reason in batch->base.rejection. */
static void count_rejection(struct tide__logs_batch *batch, enum tide__client_error kind)
{
    struct tide__bulk_outcome *outcome = batch->base.outcome;
    struct tide_slice stream;

    outcome->client_errors.counts[kind]++;
    outcome->client_errors.rejected[kind]++;
    if (outcome->rejected++ > 0)
        return;
    if (batch->stream != NULL) {
        tide_buf_str(&batch->scratch, " in ");
        tide_labels_print(batch->stream->labels, &batch->scratch);
    }
    tide_buf_byte(&batch->scratch, ':');
    stream = tide_slice_cut_utf8(take_scratch(batch), TIDE__SHOWN_BYTES_MAX);
    tide_diag_set(&outcome->first, "entry %llu%.*s %s", (unsigned long long)outcome->accepted + 1,
                  TIDE_SLICE_ARGS(stream), batch->base.rejection.text);
}

/* Counts the current stream as active. Returns false if the tenant has too many others. */
static bool admit_stream(struct tide__logs_batch *batch)
{
    int64_t unused = 0;
    enum tide_err err;

    if (batch->streams_max == 0 || batch->stream->first != NULL)
        return true;
    err = tide__recent_keys_use(batch->active_streams, batch->base.rules.tenant, batch->streams_max,
                                batch->stream->identity.lo, tide_clock_mono_ms(), &unused);
    if (err != TIDE_ERR_LIMIT)
        tide__bulk_fail(&batch->base, err);
    return err != TIDE_ERR_LIMIT;
}

/* Returns the kind of error of an entry with the reason in batch->base.rejection, or
 * TIDE__CLIENT_ERROR_COUNT if it has none. */
static enum tide__client_error check_entry(struct tide__logs_batch *batch, int64_t time_ns,
                                           size_t bytes)
{
    const struct tide__bulk_rules *rules = &batch->base.rules;
    struct tide_diag *why = &batch->base.rejection;
    enum tide__client_error error;

    why->text[0] = '\0';
    if (batch->pairs.problem != NULL) {
        tide_diag_set(why, "%s", batch->pairs.problem);
        return TIDE__CLIENT_ERROR_LINE_INVALID;
    }
    if (batch->stream == NULL) {
        *why = batch->stream_problem;
        return TIDE__CLIENT_ERROR_LABELS_INVALID;
    }
    error = tide__bulk_check_time(&batch->base, time_ns, "logs.retention");
    if (error != TIDE__CLIENT_ERROR_COUNT)
        return error;
    if (bytes > rules->record_bytes_max) {
        tide_diag_set(why, "the entry has %zu bytes, more than %zu (limits.max_log_entry_size)",
                      bytes, rules->record_bytes_max);
        batch->base.outcome->too_large++;
        return TIDE__CLIENT_ERROR_LIMIT;
    }
    if (!admit_stream(batch)) {
        tide_diag_set(why, "the tenant has %u active streams already (limits.max_streams_per_user)",
                      batch->streams_max);
        batch->base.outcome->over_stream_limit++;
        return TIDE__CLIENT_ERROR_LIMIT;
    }
    if (batch->stream->first == NULL) /* The rate counts the labels once in a request. */
        bytes += batch->stream->node.key.len;
    if (tide__bulk_needs_owner(&batch->base) &&
        !tide__bulk_is_within_share(&batch->base, batch->stream->owner, time_ns, bytes))
        return TIDE__CLIENT_ERROR_LIMIT;
    return TIDE__CLIENT_ERROR_COUNT;
}

/* Returns the packed metadata of an entry of the current stream. */
static struct tide_slice pack_metadata(struct tide__logs_batch *batch)
{
    const struct tide__logs_event *last = batch->stream->last;
    struct tide_slice packed;

    for (size_t i = 0; i < batch->pairs.count; i++) {
        tide_buf_bytes(&batch->scratch, batch->pairs.items[i].name);
        tide_buf_bytes(&batch->scratch, batch->pairs.items[i].value);
    }
    packed = take_scratch(batch);
    if (last == NULL || !tide_slice_eq(last->entry.metadata, packed))
        return tide__bulk_copy(&batch->base, packed);
    (void)tide__bulk_charge(&batch->base, packed.len);
    return last->entry.metadata;
}

static void append_entry(struct tide__logs_batch *batch, int64_t time_ns, struct tide_slice line)
{
    struct tide__logs_stream *stream = batch->stream;
    const struct tide_slice metadata = pack_metadata(batch);
    struct tide__logs_event *entry = tide__bulk_alloc(&batch->base, sizeof(*entry));

    if (entry == NULL)
        return;
    *entry =
        (struct tide__logs_event){.entry = {time_ns, line, metadata}, .id_hash = batch->id_hash};
    if (stream->first == NULL)
        batch->base.outcome->label_bytes += stream->node.key.len;
    *(stream->last != NULL ? &stream->last->next : &stream->first) = entry;
    stream->last = entry;
    batch->base.outcome->accepted++;
    batch->base.outcome->bytes += line.len + metadata.len;
}

bool tide__logs_entry(struct tide__logs_batch *batch, int64_t time_ns, struct tide_slice line)
{
    struct tide__logs_pairs *pairs = &batch->pairs;
    enum tide__client_error error = check_entry(batch, time_ns, line.len + pairs_bytes(pairs));

    if (error == TIDE__CLIENT_ERROR_COUNT && batch->discovery.levels) {
        set_pair(pairs, TIDE_SLICE(TIDE_LOGS_LEVEL),
                 tide__logs_level(batch->stream->level, labels_of(pairs), line));
    }
    if (error == TIDE__CLIENT_ERROR_COUNT)
        append_entry(batch, time_ns, line);
    else if (tide__bulk_charge(&batch->base, sizeof(batch->base.rejection) / 4))
        count_rejection(batch, error);
    clear_pairs(batch);
    batch->id_hash = 0;
    return error == TIDE__CLIENT_ERROR_COUNT;
}

/* ---- Pushes ---- */

struct encoder {
    struct tide__logs_batch *batch;
    tide__bulk_push_sink sink;
    void *context;
    /* The push that is being built. */
    uint32_t shard;
    struct tide_logs_push_stream *streams;
    uint32_t stream_count;
    size_t label_bytes;
};

static enum tide_err end_push(struct encoder *e)
{
    const struct tide__bulk_rules *rules = &e->batch->base.rules;
    struct tide_buf bytes = {0};
    enum tide_err err;

    if (e->stream_count == 0)
        return TIDE_OK;
    err = tide_logs_push_encode(rules->tenant, tide_logs_ms(rules->now_ns), e->streams,
                                e->batch->builder, &bytes);
    if (err == TIDE_OK)
        err = e->sink(e->context, e->shard, &bytes);
    tide_buf_deinit(&bytes);
    e->stream_count = 0;
    e->label_bytes = 0;
    return err;
}

/* Adds an entry. The entries of a stream come one after the other, and streams in order of keys. */
static enum tide_err encode_entry(struct encoder *e, const struct tide_logs_push_stream *stream,
                                  bool is_first, const struct tide_logs_entry *entry)
{
    const struct tide_tenant_routing *routing = e->batch->base.rules.routing;
    struct tide_logs_builder *builder = e->batch->builder;
    enum tide_err err = TIDE_OK;

    if (is_first) {
        const uint32_t shard =
            routing->shards[tide_tenant_routing_find(routing, stream->key)].shard;

        err = shard != e->shard ? end_push(e) : TIDE_OK;
        e->shard = shard;
    }
    if (err != TIDE_OK)
        return err;
    if (is_first || e->stream_count == 0) {
        e->streams[e->stream_count++] = *stream;
        e->label_bytes += stream->labels.len;
    }
    err = tide_logs_builder_add(builder, e->stream_count - 1, entry);
    return err == TIDE_OK &&
                   tide_logs_builder_bytes(builder) + e->label_bytes >= tide_knobs.log_chunk_bytes
               ? end_push(e)
               : err;
}

static enum tide_err encode_stream(struct encoder *e, const struct tide__logs_stream *stream)
{
    const struct tide_logs_push_stream header = {.key = stream->key, .labels = stream->node.key};
    struct tide__logs_batch *batch = e->batch;
    const struct tide__bulk_rules *rules = &batch->base.rules;
    enum tide_err err = tide__logs_number_repeats(stream->first);

    if (err == TIDE_OK && rules->connection != 0 && !batch->drops_repeats)
        err = tide__logs_continue_repeats(
            &(struct tide__logs_numbering){
                batch->seen_entries, tide_hash64(header.labels, tide_hash_keyed(rules->tenant)),
                rules->connection, &batch->base.outcome->numbered},
            stream->first);
    for (const struct tide__logs_event *event = stream->first; err == TIDE_OK && event != NULL;
         event = event->next) {
        struct tide_logs_entry entry = event->entry;

        if (event->position > 0 && (event->id_hash != 0 || batch->drops_repeats)) {
            batch->base.outcome->repeated++;
            if (event->id_hash == 0)
                tide__client_errors_note_ignored(
                    &batch->base.outcome->client_errors, 1,
                    "equal entries with the same timestamp are stored once, as in Loki");
            continue;
        }
        if (event->position > 0 || event->id_hash != 0) {
            tide__logs_pack_event_id(event, &batch->scratch);
            entry.metadata = take_scratch(batch);
        }
        err = batch->base.err != TIDE_OK ? batch->base.err
                                         : encode_entry(e, &header, event == stream->first, &entry);
    }
    return err;
}

static int by_key(const void *a, const void *b)
{
    const struct tide__logs_stream *const *x = a, *const *y = b;

    return ((*x)->key > (*y)->key) - ((*x)->key < (*y)->key);
}

enum tide_err tide__logs_batch_encode(struct tide__logs_batch *batch, tide__bulk_push_sink sink,
                                      void *context)
{
    const size_t room = batch->streams.count + 1;
    const struct tide__logs_stream **sorted =
        tide_arena_new_array(batch->base.arena, room, sizeof(struct tide__logs_stream *));
    struct encoder e = {.batch = batch,
                        .sink = sink,
                        .context = context,
                        .streams =
                            tide_arena_new_array(batch->base.arena, room, sizeof(*e.streams))};
    enum tide_err err = TIDE_OK;
    size_t count = 0;

    if (sorted == NULL || e.streams == NULL)
        return TIDE_ERR_NO_MEMORY;
    TIDE_MAP_EACH (const struct tide__logs_stream, stream, &batch->streams)
        sorted[count++] = stream;
    qsort(sorted, count, sizeof(struct tide__logs_stream *), by_key);
    for (size_t i = 0; err == TIDE_OK && i < count; i++)
        err = encode_stream(&e, sorted[i]);
    return err == TIDE_OK ? end_push(&e) : err;
}

static enum tide_err encode_runs(struct encoder *e, const struct tide_logs_push *push,
                                 struct tide_logs_decoder *decoder)
{
    struct tide_diag *diag = e->batch->base.diag;
    struct tide_reader streams = tide_reader(push->streams);
    struct tide_logs_push_stream stream;
    enum tide_err err = tide_logs_decoder_open(decoder, push->chunk, NULL, diag);

    for (size_t run = 0; err == TIDE_OK && tide_logs_push_next_stream(&streams, &stream); run++) {
        struct tide_logs_batch entries;

        err = tide_logs_decoder_batch(decoder, run, (struct tide_labels){NULL, 0}, stream.min_ns,
                                      stream.max_ns, &entries, diag);
        for (size_t i = 0; err == TIDE_OK && i < entries.count; i++) {
            const struct tide_logs_entry entry = tide_logs_batch_entry(&entries, i);

            err = encode_entry(e, &stream, i == 0, &entry);
        }
    }
    return err == TIDE_OK ? end_push(e) : err;
}

enum tide_err tide__logs_reroute(struct tide__bulk_batch *base, struct tide_slice bytes,
                                 tide__bulk_push_sink sink, void *context)
{
    struct encoder e = {.batch = (struct tide__logs_batch *)base, .sink = sink, .context = context};
    struct tide_logs_decoder *decoder;
    struct tide_logs_push push;
    enum tide_err err = tide_logs_push_read(bytes, &push, base->diag);

    if (err != TIDE_OK)
        return err;
    decoder = tide_logs_decoder_new();
    e.streams = tide_mem_array(push.stream_count, sizeof(*e.streams));
    err =
        decoder == NULL || e.streams == NULL ? TIDE_ERR_NO_MEMORY : encode_runs(&e, &push, decoder);
    tide_mem_free(e.streams);
    tide_logs_decoder_free(decoder);
    return err;
}
