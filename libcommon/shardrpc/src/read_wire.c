/* Requests, and answers beside label sets and samples. */
#include "read_wire_private.h"

#define MATCHERS_MAX 1024

_Static_assert((int)READ__REQUEST__KIND__ARRIVALS == TIDE_REQUEST_ARRIVALS,
               "the message has the same numbers");
_Static_assert((int)READ__METADATA__KIND__STATESET == TIDE_KIND_STATESET,
               "the message has the same numbers");

/* ---- Requests ---- */

static bool freshness_write(const struct tide_read_consistency *read_consistency,
                            const struct tide_select *select, struct tide_arena *arena,
                            Read__Request *out)
{
    out->consistency = read_consistency->consistency;
    out->staleness_ms_max = (uint64_t)read_consistency->staleness_ms_max;
    if (read_consistency->after_count == 0)
        return true;
    out->n_after = select->shard_count;
    out->after = tide_arena_new_array(arena, select->shard_count, sizeof(*out->after));
    for (size_t i = 0; out->after != NULL && i < select->shard_count; i++)
        out->after[i] = tide_read_consistency_index(read_consistency, select->shards[i]);
    return out->after != NULL;
}

enum tide_err tide__read_request_write(const struct tide_source_request *question,
                                       const struct tide_query_limits *limits,
                                       const struct tide__read_call_options *call_options,
                                       struct tide_buf *out)
{
    const struct tide_trace_context none = {.span = 0},
                                    *from = limits == NULL ? &none : &limits->trace;
    const struct tide_select *select = &question->select;
    uint64_t trace[3] = {from->id[0], from->id[1], from->span};
    struct tide_arena *arena = tide_arena_new(0);
    Read__Request request = READ__REQUEST__INIT;

    if (arena != NULL)
        request.matchers =
            tide_matchers_to_messages(select->matchers, select->matcher_count, arena);
    if (request.matchers == NULL) {
        tide_arena_free(arena);
        return TIDE_ERR_NO_MEMORY;
    }
    request.n_matchers = select->matcher_count;
    request.kind = (Read__Request__Kind)question->kind;
    request.name = tide_proto_bytes(question->name);
    request.tenant = tide_proto_bytes(select->tenant);
    request.n_shards = select->shard_count;
    request.shards = (uint32_t *)(uintptr_t)select->shards;
    request.min_ms = select->mint_ms;
    request.max_ms = select->maxt_ms;
    request.present = select->present;
    request.limit = select->limit;
    request.catalog = select->catalog != NULL;
    request.timeout_ms = call_options->timeout_ms;
    request.memory_bytes_max = call_options->memory_bytes_max;
    request.votes = call_options->votes;
    request.anywhere = call_options->anywhere;
    request.columns = question->columns;
    request.n_trace = tide_trace_is_recorded(from) ? 3 : 0;
    request.trace = trace;
    if (limits != NULL) {
        request.series_max = limits->series_max;
        request.samples_max = limits->samples_max;
    }
    if (limits != NULL && limits->read_consistency != NULL &&
        !freshness_write(limits->read_consistency, select, arena, &request)) {
        tide_arena_free(arena);
        return TIDE_ERR_NO_MEMORY;
    }
    tide_proto_write(&request, out);
    tide_arena_free(arena);
    return tide_buf_ok(out);
}

static enum tide_err request_check(const Read__Request *request, struct tide_diag *diag)
{
    if ((unsigned)request->kind > TIDE_REQUEST_ARRIVALS)
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "question %u is not known",
                             (unsigned)request->kind);
    if (request->n_shards == 0 || request->n_matchers > MATCHERS_MAX)
        return TIDE_ERR_CORRUPT;
    for (size_t i = 1; i < request->n_shards; i++)
        if (request->shards[i] <= request->shards[i - 1])
            return TIDE_ERR_CORRUPT;
    if (request->consistency > TIDE_CONSISTENCY_ANY || request->staleness_ms_max > INT64_MAX ||
        (request->n_after != 0 && request->n_after != request->n_shards))
        return TIDE_ERR_CORRUPT;
    return TIDE_OK;
}

enum tide_err tide__read_request_read(struct tide_slice bytes, struct tide_arena *arena,
                                      struct tide_source_request *question,
                                      const Read__Request **out, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;
    const Read__Request *request = tide_proto_read(&read__request__descriptor, bytes, arena, &err);
    const struct tide_matcher *matchers;

    if (request == NULL)
        return err;
    err = request_check(request, diag);
    if (err == TIDE_OK)
        err = tide_matchers_from_messages(request->matchers, request->n_matchers, arena, &matchers,
                                          diag);
    if (err != TIDE_OK)
        return err;
    *question = (struct tide_source_request){
        .kind = (enum tide_request_kind)request->kind,
        .select = {.tenant = tide_proto_slice(request->tenant),
                   .matchers = matchers,
                   .matcher_count = request->n_matchers,
                   .mint_ms = request->min_ms,
                   .maxt_ms = request->max_ms,
                   .present = request->present,
                   .limit = request->limit > SIZE_MAX ? SIZE_MAX : (size_t)request->limit,
                   .shards = request->shards,
                   .shard_count = request->n_shards},
        .name = tide_proto_slice(request->name),
        .columns = request->columns};
    *out = request;
    return TIDE_OK;
}

enum tide_err tide__read_freshness(const Read__Request *request, struct tide_arena *arena,
                                   struct tide_read_consistency *out)
{
    struct tide_log_position *after =
        tide_arena_new_array(arena, request->n_after, sizeof(struct tide_log_position));

    if (after == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < request->n_after; i++)
        after[i] = (struct tide_log_position){request->shards[i], request->after[i]};
    *out =
        (struct tide_read_consistency){.consistency = (enum tide_consistency)request->consistency,
                                       .staleness_ms_max = (int64_t)request->staleness_ms_max,
                                       .after = after,
                                       .after_count = request->n_after};
    return TIDE_OK;
}

/* ---- Answers ---- */

/* Returns names and values in turn; NULL: no memory. */
static ProtobufCBinaryData *texts_of(struct tide_labels labels, struct tide_arena *arena,
                                     size_t *count)
{
    ProtobufCBinaryData *texts = tide_arena_new_array(arena, labels.count * 2, sizeof(*texts));

    *count = labels.count * 2;
    for (size_t i = 0; texts != NULL && i < labels.count; i++) {
        texts[2 * i] = tide_proto_bytes(labels.pairs[i].name);
        texts[2 * i + 1] = tide_proto_bytes(labels.pairs[i].value);
    }
    return texts;
}

static enum tide_err labels_of(const ProtobufCBinaryData *texts, size_t count,
                               struct tide_arena *arena, struct tide_labels *out)
{
    struct tide_label *pairs = tide_arena_new_array(arena, count / 2, sizeof(*pairs));

    for (size_t i = 0; pairs != NULL && i < count / 2; i++)
        pairs[i] =
            (struct tide_label){tide_proto_slice(texts[2 * i]), tide_proto_slice(texts[2 * i + 1])};
    *out = (struct tide_labels){pairs, count / 2};
    return pairs == NULL ? TIDE_ERR_NO_MEMORY : count % 2 != 0 ? TIDE_ERR_CORRUPT : TIDE_OK;
}

static bool arrivals_write(const struct tide_arrivals *from, struct tide_arena *arena,
                           Read__Arrivals *out)
{
    Read__Arrivals__Late *late = tide_arena_new_array(arena, from->late_count + 1, sizeof(*late));

    read__arrivals__init(out);
    out->late = tide_arena_new_array(arena, from->late_count + 1, sizeof(Read__Arrivals__Late *));
    if (late == NULL || out->late == NULL)
        return false;
    out->memory = from->memory;
    out->place = from->place;
    out->delays = from->delays;
    out->n_late = from->late_count;
    for (size_t i = 0; i < from->late_count; i++) {
        read__arrivals__late__init(&late[i]);
        late[i].metric = from->late[i].metric;
        late[i].min_ms = from->late[i].min_ms;
        late[i].max_ms = from->late[i].max_ms;
        late[i].from_clients = from->late[i].from_clients;
        out->late[i] = &late[i];
    }
    return true;
}

static enum tide_err arrivals_of(const Read__Arrivals *from, struct tide_arena *arena,
                                 struct tide_arrivals *out)
{
    struct tide_late_samples *late = tide_arena_new_array(arena, from->n_late + 1, sizeof(*late));

    if (late == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < from->n_late; i++)
        late[i] = (struct tide_late_samples){from->late[i]->metric, from->late[i]->min_ms,
                                             from->late[i]->max_ms, from->late[i]->from_clients};
    *out = (struct tide_arrivals){.memory = from->memory,
                                  .place = from->place,
                                  .delays = from->delays,
                                  .late = late,
                                  .late_count = from->n_late};
    return TIDE_OK;
}

enum tide_err tide__read_response_write(enum tide_request_kind ask,
                                        const union tide_source_response *response,
                                        struct tide_arena *arena, struct tide_buf *out)
{
    const struct tide_exemplar *e = &response->exemplar.exemplar;
    Read__Found found = READ__FOUND__INIT;
    Read__Exemplar exemplar = READ__EXEMPLAR__INIT;
    Read__Metadata metadata = READ__METADATA__INIT;
    Read__Stats stats = READ__STATS__INIT;
    Read__Pair pair = READ__PAIR__INIT;
    Read__Arrivals arrivals;

    switch (ask) {
    case TIDE_REQUEST_LABELS:
    case TIDE_REQUEST_PUSHDOWN:
        found.found_case = READ__FOUND__FOUND_TEXT;
        found.text = tide_proto_bytes(response->text);
        break;
    case TIDE_REQUEST_EXEMPLARS:
        found.found_case = READ__FOUND__FOUND_EXEMPLAR;
        found.exemplar = &exemplar;
        exemplar.series = texts_of(response->exemplar.series, arena, &exemplar.n_series);
        exemplar.labels = texts_of(e->labels, arena, &exemplar.n_labels);
        exemplar.time_ms = e->ts_ms;
        exemplar.value = tide_value(e->bits);
        if (exemplar.series == NULL || exemplar.labels == NULL)
            return TIDE_ERR_NO_MEMORY;
        break;
    case TIDE_REQUEST_METADATA:
        found.found_case = READ__FOUND__FOUND_METADATA;
        found.metadata = &metadata;
        metadata.kind = (Read__Metadata__Kind)response->metadata.kind;
        metadata.metric = tide_proto_bytes(response->metadata.metric);
        metadata.help = tide_proto_bytes(response->metadata.help);
        metadata.unit = tide_proto_bytes(response->metadata.unit);
        break;
    case TIDE_REQUEST_STATS:
        found.found_case = READ__FOUND__FOUND_STATS;
        found.stats = &stats;
        stats.series = response->stats.series;
        stats.samples = response->stats.samples;
        stats.chunks = response->stats.chunks;
        stats.min_ms = response->stats.min_ms;
        stats.max_ms = response->stats.max_ms;
        break;
    case TIDE_REQUEST_ARRIVALS:
        found.found_case = READ__FOUND__FOUND_ARRIVALS;
        found.arrivals = &arrivals;
        if (!arrivals_write(&response->arrivals, arena, &arrivals))
            return TIDE_ERR_NO_MEMORY;
        break;
    default:
        found.found_case = READ__FOUND__FOUND_PAIR;
        found.pair = &pair;
        pair.name = tide_proto_bytes(response->pair.pair.name);
        pair.value = tide_proto_bytes(response->pair.pair.value);
        pair.series = response->pair.series;
    }
    tide_proto_write_sized(&found, out);
    return tide_buf_ok(out);
}

enum tide_err tide__read_response_of(enum tide_request_kind ask, const Read__Found *found,
                                     struct tide_arena *arena, union tide_source_response *out)
{
    enum tide_err err;

    switch (found->found_case) {
    case READ__FOUND__FOUND_TEXT:
        out->text = tide_proto_slice(found->text);
        return ask == TIDE_REQUEST_LABELS || ask == TIDE_REQUEST_PUSHDOWN ? TIDE_OK
                                                                          : TIDE_ERR_CORRUPT;
    case READ__FOUND__FOUND_EXEMPLAR:
        out->exemplar.exemplar.ts_ms = found->exemplar->time_ms;
        out->exemplar.exemplar.bits = tide_value_bits(found->exemplar->value);
        err = labels_of(found->exemplar->series, found->exemplar->n_series, arena,
                        &out->exemplar.series);
        if (err == TIDE_OK)
            err = labels_of(found->exemplar->labels, found->exemplar->n_labels, arena,
                            &out->exemplar.exemplar.labels);
        return err == TIDE_OK && ask != TIDE_REQUEST_EXEMPLARS ? TIDE_ERR_CORRUPT : err;
    case READ__FOUND__FOUND_METADATA:
        out->metadata = (struct tide_metadata){.metric = tide_proto_slice(found->metadata->metric),
                                               .kind = (enum tide_metric_kind)found->metadata->kind,
                                               .help = tide_proto_slice(found->metadata->help),
                                               .unit = tide_proto_slice(found->metadata->unit)};
        return ask == TIDE_REQUEST_METADATA && (unsigned)found->metadata->kind < TIDE_KIND_COUNT
                   ? TIDE_OK
                   : TIDE_ERR_CORRUPT;
    case READ__FOUND__FOUND_STATS:
        out->stats = (struct tide_source_stats){.series = found->stats->series,
                                                .samples = found->stats->samples,
                                                .chunks = found->stats->chunks,
                                                .min_ms = found->stats->min_ms,
                                                .max_ms = found->stats->max_ms};
        return ask == TIDE_REQUEST_STATS ? TIDE_OK : TIDE_ERR_CORRUPT;
    case READ__FOUND__FOUND_PAIR:
        out->pair = (struct tide_pair_count){
            {tide_proto_slice(found->pair->name), tide_proto_slice(found->pair->value)},
            found->pair->series};
        return ask == TIDE_REQUEST_PAIRS ? TIDE_OK : TIDE_ERR_CORRUPT;
    case READ__FOUND__FOUND_ARRIVALS:
        return ask == TIDE_REQUEST_ARRIVALS ? arrivals_of(found->arrivals, arena, &out->arrivals)
                                            : TIDE_ERR_CORRUPT;
    default:
        return TIDE_ERR_CORRUPT;
    }
}

void tide__read_vote_write(const struct tide_raft_read_vote *vote, struct tide_buf *out)
{
    Read__Found found = READ__FOUND__INIT;
    Read__Vote message = READ__VOTE__INIT;

    found.found_case = READ__FOUND__FOUND_VOTE;
    found.vote = &message;
    message.shard = vote->group;
    message.replica = vote->replica;
    message.term = vote->term;
    message.n_voters = vote->leads ? vote->voter_count : 0;
    message.voters = (uint64_t *)(uintptr_t)vote->voters;
    tide_proto_write_sized(&found, out);
}

bool tide__read_vote_of(const Read__Vote *from, struct tide_raft_read_vote *out)
{
    *out = (struct tide_raft_read_vote){.group = from->shard,
                                        .replica = from->replica,
                                        .term = from->term,
                                        .leads = from->n_voters > 0};
    if (from->n_voters > TIDE_RAFT_MEMBERS_MAX)
        return false;
    out->voter_count = (uint32_t)from->n_voters;
    for (uint32_t i = 0; i < out->voter_count; i++)
        out->voters[i] = from->voters[i];
    return true;
}
