/* The index of the streams in a head. Senders repeat their streams in push after push. So the index
 * numbers the streams of a batch of pushes, and a read tests each of them once. It then finds its
 * pushes by these numbers, and parses no other. */
#include "view_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/logchunk/push.h"

/* A batch ends at this many streams or runs, which bounds the memory for building its index. */
#define BATCH_STREAMS_MAX 16384u
#define BATCH_RUNS_MAX 262144u
/* The indexes of each push are found in another allocation. */
#define PREFETCH_AHEAD 8u

struct member {
    uint64_t sequence;
    uint32_t first_run, end_run;
};

/* The arrays follow it in its allocation. */
struct stream_index {
    struct tide_push_index base;
    size_t member_count, stream_count;
    const struct member *members;     /* By rising sequence. */
    const uint32_t *runs;             /* The number of the stream of each. */
    const struct tide_slice *streams; /* Their labels are packed. */
};

/* ---- Building ---- */

struct stream {
    struct tide_map_node node;
    uint32_t number;
};

struct batch {
    struct tide_query_memory memory;
    struct tide_map streams; /* struct stream, by its labels. */
    size_t label_bytes;
    struct tide_buf members, runs;
};

static enum tide_err batch_add(struct batch *batch, const struct tide_logs_head_push *given)
{
    struct member member = {given->sequence, (uint32_t)(batch->runs.len / sizeof(uint32_t)), 0};
    struct tide_logs_push push = {.stream_count = 0};
    struct tide_logs_push_stream run;
    enum tide_err err = tide_logs_push_reread(given->bytes, &push, NULL);
    struct tide_reader reader = tide_reader(push.streams);

    while (err == TIDE_OK && tide_logs_push_next_stream(&reader, &run)) {
        const size_t count = batch->streams.count;
        struct stream *stream = tide_query_memory_entry(&batch->memory, &batch->streams, run.labels,
                                                        sizeof(*stream), &err);

        if (stream == NULL)
            return err;
        if (batch->streams.count > count) {
            stream->number = (uint32_t)count;
            batch->label_bytes += run.labels.len;
        }
        tide_buf_add(&batch->runs, &stream->number, sizeof(stream->number));
    }
    member.end_run = member.first_run + (uint32_t)push.stream_count;
    tide_buf_add(&batch->members, &member, sizeof(member));
    return batch->runs.failed || batch->members.failed ? TIDE_ERR_NO_MEMORY : err;
}

/* Returns NULL if there is no memory. */
static struct stream_index *index_of(const struct batch *batch)
{
    const size_t count = batch->streams.count;
    struct stream_index *index =
        tide_mem_alloc(sizeof(*index) + count * sizeof(*index->streams) + batch->members.len +
                       batch->runs.len + batch->label_bytes);

    if (index == NULL)
        return NULL;
    struct tide_slice *streams = (struct tide_slice *)(index + 1);
    uint8_t *members = (uint8_t *)(streams + count), *runs = members + batch->members.len;
    uint8_t *labels = runs + batch->runs.len;

    *index =
        (struct stream_index){.base.refs = 1,
                              .member_count = batch->members.len / sizeof(struct member),
                              .stream_count = count,
                              .members = memcpy(members, batch->members.ptr, batch->members.len),
                              .runs = memcpy(runs, batch->runs.ptr, batch->runs.len),
                              .streams = streams};
    TIDE_MAP_EACH (struct stream, stream, &batch->streams) {
        const struct tide_slice key = stream->node.key;

        streams[stream->number] = (struct tide_slice){memcpy(labels, key.ptr, key.len), key.len};
        labels += key.len;
    }
    return index;
}

/* Indexes some of the first pushes. Returns how many, or all if there is no memory. */
static size_t build(const struct tide_logs_view *view, const struct tide_logs_head_push *pushes,
                    size_t count)
{
    struct batch batch = {.label_bytes = 0};
    struct stream_index *index = NULL;
    size_t taken = 0;
    enum tide_err err = tide_query_memory_init(&batch.memory, view->select.limits);

    while (err == TIDE_OK && taken < count && batch.streams.count < BATCH_STREAMS_MAX &&
           batch.runs.len < BATCH_RUNS_MAX * sizeof(uint32_t))
        err = batch_add(&batch, &pushes[taken++]);
    if (err == TIDE_OK)
        index = index_of(&batch);
    for (size_t i = 0; index != NULL && i < taken; i++)
        tide_push_index_attach(pushes[i].indexes, TIDE__INDEX_STREAMS, &index->base);
    if (index == NULL)
        taken = count;
    else
        tide_push_index_unref(&index->base);
    tide_map_clear(&batch.streams, NULL);
    tide_query_memory_deinit(&batch.memory);
    tide_buf_deinit(&batch.members);
    tide_buf_deinit(&batch.runs);
    return taken;
}

static const struct stream_index *index_for(const struct tide_logs_head_push *push)
{
    return tide_push_index_get(push->indexes, TIDE__INDEX_STREAMS);
}

/* Indexes each long enough row of pushes that have none, and arrived in one shard in this order. */
static void build_missing(struct tide_logs_view *view)
{
    const struct tide_logs_head_push *pushes = view->pushes;

    for (size_t first = 0, end; view->err == TIDE_OK && first < view->push_count; first = end) {
        end = first + 1;
        if (index_for(&pushes[first]) != NULL)
            continue;
        while (end < view->push_count && index_for(&pushes[end]) == NULL &&
               pushes[end].shard == pushes[first].shard &&
               pushes[end].sequence > pushes[end - 1].sequence)
            end++;
        while (view->err == TIDE_OK && end - first >= tide_knobs.log_head_indexed_pushes_min) {
            first += build(view, pushes + first, end - first);
            view->err = tide__view_check(view);
        }
    }
}

/* ---- Selecting ---- */

enum verdict : uint8_t { UNTESTED, NEEDED, NEEDLESS };

/* A pass over the pushes of a view. */
struct pass {
    struct tide_logs_view *view;
    struct tide_query_memory memory; /* Its arena has the labels of one stream. */
    const struct stream_index *index;
    enum verdict *verdicts; /* For each stream of the index. */
    size_t capacity;
    size_t next_member; /* Most reads take the pushes of an index one after another. */
};

static enum tide_err pass_enter(struct pass *pass, const struct stream_index *index)
{
    const enum tide_err err = tide_query_memory_grow(&pass->memory, (void **)&pass->verdicts,
                                                     &pass->capacity, index->stream_count, 1);

    if (err == TIDE_OK)
        memset(pass->verdicts, UNTESTED, index->stream_count);
    pass->index = index;
    pass->next_member = 0;
    return err;
}

static enum tide_err stream_test(struct pass *pass, uint32_t number)
{
    const struct tide_logs_select *select = &pass->view->select;
    struct tide_reader reader = tide_reader(pass->index->streams[number]);
    struct tide_labels labels;
    enum tide_err err;

    tide_arena_reuse(pass->memory.arena);
    err = tide_labels_unpack(&reader, pass->memory.arena, &labels);
    if (err == TIDE_OK)
        pass->verdicts[number] =
            tide_matchers_match(select->matchers, select->matcher_count, labels) ? NEEDED
                                                                                 : NEEDLESS;
    return err;
}

/* Gets whether a push has a stream that is needed. If it shows_streams, no later one is needed for
 * those. */
static enum tide_err push_test(struct pass *pass, const struct tide_logs_head_push *push,
                               bool shows_streams, bool *is_needed)
{
    const struct stream_index *index = pass->index;
    size_t at = 0, high = index->member_count;
    bool has_tested = false;
    enum tide_err err = TIDE_OK;

    if (pass->next_member < high && index->members[pass->next_member].sequence == push->sequence)
        at = high = pass->next_member;
    TIDE_SEARCH(at, high, middle, index->members[middle].sequence < push->sequence);
    pass->next_member = at + 1;
    TIDE_ASSERT(at < index->member_count && index->members[at].sequence == push->sequence);
    *is_needed = false;
    for (uint32_t i = index->members[at].first_run;
         err == TIDE_OK && i < index->members[at].end_run; i++) {
        enum verdict *verdict = &pass->verdicts[index->runs[i]];

        if (*verdict == UNTESTED) {
            err = stream_test(pass, index->runs[i]);
            has_tested = true;
        }
        *is_needed = *is_needed || *verdict == NEEDED;
        if (shows_streams)
            *verdict = NEEDLESS;
    }
    return err == TIDE_OK && has_tested ? tide__view_check(pass->view) : err;
}

/* Returns whether each stream of a push has an entry in the view. */
static bool is_whole(const struct tide_logs_view *view, const struct tide_logs_head_push *push)
{
    const struct tide__time_span read = tide__view_span(view), all = {push->min_ns, push->max_ns};

    return read.min_ns <= all.min_ns && all.max_ns <= read.max_ns &&
           !tide__tombstones_apply(view, NULL, push, all);
}

void tide__pushes_prune_by_streams(struct tide_logs_view *view, bool only_lists)
{
    struct pass pass = {.view = view};
    size_t kept = 0;

    if (view->err != TIDE_OK || (view->select.matcher_count == 0 && !only_lists) ||
        view->push_count < tide_knobs.log_head_indexed_pushes_min)
        return;
    view->err = tide_query_memory_init(&pass.memory, view->select.limits);
    build_missing(view);
    for (size_t i = 0; view->err == TIDE_OK && i < view->push_count; i++) {
        const struct tide_logs_head_push *push = &view->pushes[i];
        const struct stream_index *index = index_for(push);
        bool is_needed = true;

        if (i + PREFETCH_AHEAD < view->push_count)
            __builtin_prefetch(push[PREFETCH_AHEAD].indexes);
        if (index != NULL && index != pass.index)
            view->err = pass_enter(&pass, index);
        if (index != NULL && view->err == TIDE_OK)
            view->err = push_test(&pass, push, only_lists && is_whole(view, push), &is_needed);
        if (is_needed)
            view->pushes[kept++] = *push;
        else
            TIDE_CODE_PROBE("logs: the index of streams rules out a push");
    }
    view->push_count = kept;
    tide_mem_free(pass.verdicts);
    tide_query_memory_deinit(&pass.memory);
}
