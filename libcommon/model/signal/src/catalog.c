#include "tide/signal/catalog.h"
#include "tide/proto/proto.h"
#include "tide/signal/item_ids.h"

#include "store.pb-c.h"

const int64_t tide_resolutions_ms[TIDE_RESOLUTIONS] = {INT64_C(300000), INT64_C(3600000)};

const char *tide_signal_name(enum tide_signal_id signal)
{
    return signal == TIDE_SIGNAL_METRICS ? "metrics"
           : signal == TIDE_SIGNAL_LOGS  ? "logs"
                                         : "traces";
}

/* ---- Blocks ---- */

void tide_block_entry_to_message(const struct tide_block_entry *entry, Store__BlockEntry *out)
{
    store__block_entry__init(out);
    out->signal = entry->signal;
    out->level = entry->level;
    out->tenant = tide_proto_bytes(entry->tenant);
    out->name = tide_proto_bytes(entry->name);
    out->min_ms = entry->min_ms;
    out->max_ms = entry->max_ms;
    out->bytes = entry->bytes;
    out->series = entry->series;
    out->samples = entry->samples;
    out->tail_hash = entry->tail_hash;
    out->shard = entry->shard;
    out->index = entry->index;
    out->skipped_resolutions = entry->skipped_resolutions;
    if (entry->share > 0) {
        out->share = entry->share;
        out->first_key = entry->keys.first;
        out->last_key = entry->keys.last;
    }
}

Store__BlockEntry **tide_block_entries_to_messages(const struct tide_block_entry *entries,
                                                   size_t count, struct tide_arena *arena)
{
    Store__BlockEntry **list = tide_arena_new_array(arena, count, sizeof(Store__BlockEntry *));
    Store__BlockEntry *messages = tide_arena_new_array(arena, count, sizeof(*messages));

    if (list == NULL || messages == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        tide_block_entry_to_message(&entries[i], &messages[i]);
        list[i] = &messages[i];
    }
    return list;
}

enum tide_err tide_block_entry_from_message(const Store__BlockEntry *message,
                                            struct tide_block_entry *out)
{
    const struct tide_slice name = tide_proto_slice(message->name);

    if (name.len == 0 || name.len > TIDE_BLOCK_NAME_BYTES_MAX ||
        memchr(name.ptr, 0, name.len) != NULL || message->min_ms > message->max_ms ||
        message->signal >= TIDE_SIGNALS || message->share >= TIDE_BLOCK_SHARE_WHOLE ||
        message->first_key > message->last_key || message->skipped_resolutions > TIDE_RESOLUTIONS)
        return TIDE_ERR_CORRUPT;
    *out = (struct tide_block_entry){.shard = message->shard,
                                     .signal = (enum tide_signal_id)message->signal,
                                     .level = message->level,
                                     .index = message->index,
                                     .tenant = tide_proto_slice(message->tenant),
                                     .name = name,
                                     .min_ms = message->min_ms,
                                     .max_ms = message->max_ms,
                                     .bytes = message->bytes,
                                     .series = message->series,
                                     .samples = message->samples,
                                     .tail_hash = message->tail_hash,
                                     .share = message->share,
                                     .keys = {message->first_key, message->last_key},
                                     .skipped_resolutions = message->skipped_resolutions};
    return TIDE_OK;
}

/* ---- Matchers ---- */

static_assert((int)STORE__MATCHER__OP__EQ == TIDE_MATCH_EQ, "the message has the same numbers");
static_assert((int)STORE__MATCHER__OP__NRE == TIDE_MATCH_NRE, "the message has the same numbers");

Store__Matcher **tide_matchers_to_messages(const struct tide_matcher *matchers, size_t count,
                                           struct tide_arena *arena)
{
    Store__Matcher **list = tide_arena_new_array(arena, count, sizeof(Store__Matcher *));
    Store__Matcher *messages = tide_arena_new_array(arena, count, sizeof(*messages));

    if (list == NULL || messages == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        store__matcher__init(&messages[i]);
        messages[i].op = (Store__Matcher__Op)matchers[i].op;
        messages[i].name = tide_proto_bytes(matchers[i].name);
        messages[i].value = tide_proto_bytes(matchers[i].value);
        list[i] = &messages[i];
    }
    return list;
}

enum tide_err tide_matchers_from_messages(Store__Matcher *const *messages, size_t count,
                                          typeof(tide_matcher_init) *init, struct tide_arena *arena,
                                          const struct tide_matcher **out, struct tide_diag *diag)
{
    struct tide_matcher *matchers = tide_arena_new_array(arena, count, sizeof(*matchers));
    enum tide_err err = matchers == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        const Store__Matcher *m = messages[i];

        err = (unsigned)m->op > TIDE_MATCH_NRE
                  ? TIDE_ERR_CORRUPT
                  : init(&matchers[i], (enum tide_match_op)m->op, tide_proto_slice(m->name),
                         tide_proto_slice(m->value), arena, diag);
        if (err != TIDE_OK)
            tide_matchers_release(matchers, i);
    }
    if (err == TIDE_OK)
        *out = matchers;
    return err;
}

/* ---- Line filters ---- */

bool tide_tombstone_hits_line(const struct tide_tombstone *tombstone, struct tide_slice line)
{
    for (size_t i = 0; i < tombstone->line_filter_count; i++) {
        const struct tide_line_filter *filter = &tombstone->line_filters[i];
        const bool found =
            filter->regex != NULL
                ? tide_regex_found(filter->regex, line)
                : filter->text.len == 0 || tide_slice_find(line, filter->text) != SIZE_MAX;

        if (found != (filter->op == TIDE_MATCH_EQ || filter->op == TIDE_MATCH_RE))
            return false;
    }
    return true;
}

static Store__Matcher **line_filters_to_messages(const struct tide_tombstone *tombstone,
                                                 struct tide_arena *arena)
{
    const size_t count = tombstone->line_filter_count;
    struct tide_matcher *matchers = tide_arena_new_array(arena, count, sizeof(*matchers));

    if (matchers == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        matchers[i].op = tombstone->line_filters[i].op;
        matchers[i].value = tombstone->line_filters[i].text;
    }
    return tide_matchers_to_messages(matchers, count, arena);
}

/* Adds the filters one by one, so that the tombstone can be released after an error. */
static enum tide_err line_filters_from_message(const Store__Tombstone *message,
                                               struct tide_arena *arena, struct tide_tombstone *out)
{
    struct tide_line_filter *filters;
    enum tide_err err = TIDE_OK;

    if (message->n_line_filters == 0)
        return TIDE_OK;
    if (out->signal != TIDE_SIGNAL_LOGS)
        return TIDE_ERR_CORRUPT;
    out->line_filters = filters =
        tide_arena_new_array(arena, message->n_line_filters, sizeof(*filters));
    if (filters == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < message->n_line_filters; i++) {
        const Store__Matcher *from = message->line_filters[i];

        if ((unsigned)from->op > TIDE_MATCH_NRE)
            return TIDE_ERR_CORRUPT;
        filters[i].op = (enum tide_match_op)from->op;
        filters[i].text = tide_arena_copy(arena, tide_proto_slice(from->value));
        if (filters[i].text.len != from->value.len)
            return TIDE_ERR_NO_MEMORY;
        if (filters[i].op == TIDE_MATCH_RE || filters[i].op == TIDE_MATCH_NRE)
            err = tide_regex_restore_search(filters[i].text, &filters[i].regex, NULL);
        out->line_filter_count += err == TIDE_OK;
    }
    return err;
}

/* ---- Tombstones ---- */

Store__Tombstone *tide_tombstone_to_message(const struct tide_tombstone *tombstone,
                                            struct tide_arena *arena)
{
    Store__Tombstone *out = tide_arena_alloc(arena, sizeof(*out));
    Store__Matcher **matchers =
        tide_matchers_to_messages(tombstone->matchers, tombstone->matcher_count, arena);

    if (out == NULL || matchers == NULL)
        return NULL;
    store__tombstone__init(out);
    out->signal = tombstone->signal;
    out->tenant = tide_proto_bytes(tombstone->tenant);
    out->min_ms = tombstone->min_ms;
    out->max_ms = tombstone->max_ms;
    out->step_ms = tombstone->item_ids.len > 0 ? -1 : tombstone->step_ms; /* See store.proto. */
    out->n_matchers = tombstone->matcher_count;
    out->matchers = matchers;
    out->shard = tombstone->shard;
    out->index = tombstone->index;
    out->deletion = tombstone->deletion;
    out->item_ids = tide_proto_bytes(tombstone->item_ids);
    out->n_line_filters = tombstone->line_filter_count;
    if (out->n_line_filters == 0)
        return out;
    out->line_filters = line_filters_to_messages(tombstone, arena);
    return out->line_filters == NULL ? NULL : out;
}

static enum tide_err item_ids_from_message(const Store__Tombstone *message,
                                           struct tide_arena *arena, struct tide_tombstone *out)
{
    if (message->item_ids.len == 0)
        return TIDE_OK;
    if (message->item_ids.len % TIDE_ITEM_ID_BYTES != 0 || out->signal == TIDE_SIGNAL_METRICS ||
        message->n_matchers > 0 || message->n_line_filters > 0)
        return TIDE_ERR_CORRUPT;
    out->item_ids = tide_arena_copy(arena, tide_proto_slice(message->item_ids));
    return out->item_ids.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide_tombstone_from_message(const Store__Tombstone *message, struct tide_arena *arena,
                                          struct tide_tombstone *out)
{
    struct tide_tombstone t = {
        .shard = message->shard,
        .signal = (enum tide_signal_id)message->signal,
        .index = message->index,
        .tenant = tide_arena_copy(arena, tide_proto_slice(message->tenant)),
        .min_ms = message->min_ms,
        .max_ms = message->max_ms,
        .step_ms = message->item_ids.len > 0 ? 0 : message->step_ms,
        .matcher_count = message->n_matchers,
        .deletion = message->deletion,
    };
    enum tide_err err =
        message->signal >= TIDE_SIGNALS ? TIDE_ERR_CORRUPT
        : t.tenant.len != message->tenant.len
            ? TIDE_ERR_NO_MEMORY
            : tide_matchers_from_messages(message->matchers, message->n_matchers,
                                          tide_matcher_restore, arena, &t.matchers, NULL);

    if (err == TIDE_OK) {
        err = t.step_ms < 0 ? TIDE_ERR_CORRUPT : line_filters_from_message(message, arena, &t);
        if (err == TIDE_OK)
            err = item_ids_from_message(message, arena, &t);
        if (err != TIDE_OK)
            tide_tombstone_release(&t);
    }
    if (err == TIDE_OK)
        *out = t;
    return err == TIDE_ERR_INVALID ? TIDE_ERR_CORRUPT : err;
}

enum tide_err tide_tombstone_copy(struct tide_arena *arena, const struct tide_tombstone *from,
                                  struct tide_tombstone *out)
{
    const Store__Tombstone *message = tide_tombstone_to_message(from, arena);

    return message == NULL ? TIDE_ERR_NO_MEMORY : tide_tombstone_from_message(message, arena, out);
}

void tide_tombstone_release(const struct tide_tombstone *tombstone)
{
    tide_matchers_release(tombstone->matchers, tombstone->matcher_count);
    for (size_t i = 0; i < tombstone->line_filter_count; i++)
        tide_regex_free(tombstone->line_filters[i].regex);
}

/* ---- Lists of both ---- */

static void gather_block(void *context, const struct tide_block_entry *block)
{
    Store__Catalog catalog = STORE__CATALOG__INIT;
    Store__BlockEntry message, *list = &message;

    tide_block_entry_to_message(block, &message);
    catalog.n_blocks = 1;
    catalog.blocks = &list;
    tide_proto_write(&catalog, context);
}

static void gather_tombstone(void *context, const struct tide_tombstone *tombstone)
{
    Store__Catalog catalog = STORE__CATALOG__INIT;
    struct tide_arena *arena = tide_arena_new(0);
    Store__Tombstone *message = arena == NULL ? NULL : tide_tombstone_to_message(tombstone, arena);
    struct tide_buf *out = context;

    out->failed = out->failed || message == NULL;
    catalog.n_tombstones = 1;
    catalog.tombstones = &message;
    if (message != NULL)
        tide_proto_write(&catalog, out);
    tide_arena_free(arena);
}

struct tide_catalog_sink tide_catalog_encoder(struct tide_buf *out)
{
    return (struct tide_catalog_sink){out, gather_block, gather_tombstone};
}

static enum tide_err decode_into(const Store__Catalog *catalog, struct tide_arena *arena,
                                 const struct tide_catalog_sink *sink)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < catalog->n_blocks; i++) {
        struct tide_block_entry block;

        err = tide_block_entry_from_message(catalog->blocks[i], &block);
        if (err == TIDE_OK)
            sink->block(sink->context, &block);
    }
    for (size_t i = 0; err == TIDE_OK && i < catalog->n_tombstones; i++) {
        struct tide_tombstone tombstone;

        err = tide_tombstone_from_message(catalog->tombstones[i], arena, &tombstone);
        if (err != TIDE_OK)
            break;
        sink->tombstone(sink->context, &tombstone);
        tide_tombstone_release(&tombstone);
    }
    return err;
}

enum tide_err tide_catalog_decode(struct tide_slice bytes, const struct tide_catalog_sink *sink)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    const Store__Catalog *catalog =
        arena == NULL ? NULL : tide_proto_read(&store__catalog__descriptor, bytes, arena, &err);

    if (catalog != NULL)
        err = decode_into(catalog, arena, sink);
    tide_arena_free(arena);
    return err;
}
