/* Writes the backlogs of all shards that this node leads into one segment, and uploads it. So the
 * requests to the store follow the number of ingesters, and not that of shards.
 *
 * Records name series by references. The first segment of a period that has a reference also has
 * its definition, and the next one has it again. So any one segment may be lost, and the others can
 * still be read. */
#include "archive_parts_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/memory_budget.h"
#include "tide/base/metrics.h"
#include "tide/base/random.h"
#include "tide/object/migration.h"

#include <stdio.h>
#include <unistd.h>

/* A shard whose leadership is not confirmed within this time waits for the next segment. */
#define CONFIRM_MS 1000
#define CONFIRM_POLL_MS 5
/* A segment needs a copy of each backlog, and its compressed form. */
#define BACKLOG_COPIES 2u
/* The section that is being filled is copied twice more while it is compressed. */
#define SECTION_COPIES 3u
#define PATH_BYTES 4200u

TIDE_COUNTER(uploads, "tide_ingester_archive_segments_written_total", "",
             "Segments uploaded to the WAL archive.");
TIDE_COUNTER(uploaded_bytes, "tide_ingester_archive_written_bytes_total", "",
             "Bytes of the segments uploaded to the WAL archive.");

/* What a shard is told after an upload: the message archive.Uploaded. */
struct upload_note {
    uint32_t shard;
    uint64_t incarnation; /* The log indexes are those of this one. */
    uint64_t log_index;
    int64_t taken_ms;
    struct gap gaps[TIDE_SIGNALS];
    uint64_t sequence; /* This is logged before the upload. */
    bool has_sequence; /* The segment has that number. */
};

/* A segment that is being made. */
struct segment_builder {
    struct uploader *uploader;
    int64_t taken_ms;
    struct tide_memory_consumer memory;
    uint64_t section_bytes; /* It has reserved the memory for a section of this size. */
    struct tide_buf header;
    struct sections definitions, records;
    struct tide_frame_writer frames;
    struct tide_arena *arena; /* For one record at a time. */

    /* The sections that are being filled. */
    struct extent extent;
    struct tide_buf open_definitions, open_records;
    struct tide_buf of_record; /* The definitions of one record. */
};

/* After a crash, the flusher removes the files with this prefix. */
static const char *temp_path(const struct uploader *uploader, char out[PATH_BYTES])
{
    snprintf(out, PATH_BYTES, "%s/archive/shard-segment", uploader->ingester->data_dir);
    return out;
}

/* ---- Periods ---- */

void tide__uploader_end_period(struct uploader *uploader)
{
    struct open_period *period = &uploader->period;
    struct open_period next = {.end_ms = 0};
    char path[PATH_BYTES];

    if (uploader->note_count > 0) /* The backlogs still have the records of this file. */
        (void)unlink(temp_path(uploader, path));
    uploader->note_count = 0;
    memcpy(next.previous, period->previous, sizeof(next.previous));
    if (period->next.number > 0) {
        period->next.number--;
        (void)tide__segment_name(&period->next, next.previous);
    }
    tide__dictionaries_clear(&period->dictionaries);
    tide__segment_sections_deinit(&period->repeated);
    tide_mem_free(period->totals);
    *period = next;
}

void tide__uploader_deinit(struct uploader *uploader)
{
    tide__uploader_end_period(uploader);
    tide_mem_free(uploader->notes);
}

static enum tide_err begin_period_if_due(struct uploader *uploader, struct tide_diag *diag)
{
    struct open_period *period = &uploader->period;
    struct period_id id = {.node = uploader->ingester->cluster.node};
    enum tide_err err;

    if (tide_clock_mono_ms() < period->end_ms && period->next.number < TIDE__PERIOD_SEGMENTS_MAX)
        return TIDE_OK;
    /* A replay goes by these times, so they rise even if the clock is set back. */
    id.start_ms = tide_max_i64(tide_clock_wall_ms(), uploader->last_start_ms + 1);
    tide__uploader_end_period(uploader);
    err = tide_random_bytes(&id.random, sizeof(id.random), diag);
    if (err != TIDE_OK)
        return err;
    uploader->last_start_ms = id.start_ms;
    period->next.period = id;
    period->end_ms = tide_clock_mono_ms() + tide_knobs.archive_period_ms;
    return TIDE_OK;
}

static enum tide_err add_to_totals(struct open_period *period, const struct extent *extent)
{
    for (size_t i = period->total_count; i-- > 0;) {
        struct extent *total = &period->totals[i];

        if (total->shard != extent->shard || total->signal != extent->signal ||
            total->range.last != extent->range.last)
            continue;
        total->first_index = tide_min_u64(total->first_index, extent->first_index);
        total->last_index = tide_max_u64(total->last_index, extent->last_index);
        total->times.min_ms = tide_min_i64(total->times.min_ms, extent->times.min_ms);
        total->times.max_ms = tide_max_i64(total->times.max_ms, extent->times.max_ms);
        return TIDE_OK;
    }
    if (tide_mem_grow((void **)&period->totals, &period->total_capacity, period->total_count + 1,
                      sizeof(*extent)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    period->totals[period->total_count++] = *extent;
    return TIDE_OK;
}

/* ---- Sections ---- */

static enum tide_err close_sections(struct segment_builder *builder)
{
    enum tide_err err = TIDE_OK;

    if (builder->open_definitions.failed || builder->open_records.failed)
        return TIDE_ERR_NO_MEMORY;
    if (builder->open_definitions.len > 0)
        tide__segment_sections_add(&builder->definitions, &builder->frames, &builder->extent, true,
                                   tide_buf_view(&builder->open_definitions));
    if (builder->open_records.len > 0) {
        tide__segment_sections_add(&builder->records, &builder->frames, &builder->extent, false,
                                   tide_buf_view(&builder->open_records));
        err = add_to_totals(&builder->uploader->period, &builder->extent);
    }
    tide_buf_reset(&builder->open_definitions);
    tide_buf_reset(&builder->open_records);
    builder->extent.times = TIDE__TIMES_NONE;
    return err;
}

/* Has the signal look at a record, with its head if that still exists. */
static enum tide_err export_record(struct segment_builder *builder, struct shard_state *state,
                                   const struct record *record, struct tide_slice tenant,
                                   struct tide_record_export *out)
{
    struct tide_ingester *ingester = builder->uploader->ingester;
    const struct tide_signal *signal = tide__signal(ingester, builder->extent.signal);
    struct head *head = tide__state_head_use(state, signal->id, tenant);
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    tide_arena_reuse(builder->arena);
    tide_buf_reset(&builder->of_record);
    *out = (struct tide_record_export){
        .record = record->bytes,
        .head = head != NULL && head->ref_base == record->ref_base ? head->data : NULL,
        .dictionary = tide__dictionary_of(&builder->uploader->period.dictionaries, &builder->extent,
                                          tenant, record->ref_base),
        .arena = builder->arena,
        .definitions = &builder->of_record};
    if (out->dictionary != NULL)
        err = signal->archive->export_record(ingester->contexts[signal->id], out);
    tide__state_head_unref(head);
    return err;
}

static enum tide_err add_record(struct segment_builder *builder, struct shard_state *state,
                                const struct record *record)
{
    const struct tide_signal *signal = tide__signal(state->ingester, builder->extent.signal);
    struct extent *extent = &builder->extent;
    struct tide_record_export exported;
    struct tide_slice tenant;
    bool has_series;
    enum tide_err err = TIDE_OK;

    if (signal == NULL || !signal->pushes->peek(record->bytes, &tenant, &has_series))
        return TIDE_ERR_CORRUPT;
    if (record->index != extent->last_index ||
        builder->open_definitions.len + builder->open_records.len >=
            tide_knobs.archive_section_bytes)
        err = close_sections(builder);
    if (err == TIDE_OK)
        err = export_record(builder, state, record, tenant, &exported);
    if (err != TIDE_OK)
        return err;
    extent->first_index = extent->last_index = record->index;
    extent->times.min_ms = tide_min_i64(extent->times.min_ms, exported.min_ms);
    extent->times.max_ms = tide_max_i64(extent->times.max_ms, exported.max_ms);
    if (builder->of_record.len > 0) {
        tide_buf_uvarint(&builder->open_definitions, record->ref_base);
        tide_buf_bytes(&builder->open_definitions, tenant);
        tide_buf_bytes(&builder->open_definitions, tide_buf_view(&builder->of_record));
    }
    tide_buf_uvarint(&builder->open_records, record->ref_base);
    tide_buf_bytes(&builder->open_records, record->bytes);
    return TIDE_OK;
}

/* ---- Shards ---- */

/* Reserves the memory for adding a backlog. This does not wait, because the upload frees it. */
static void reserve(struct segment_builder *builder, struct shard_state *state,
                    enum tide_signal_id signal)
{
    struct backlog backlog;
    uint64_t growth;

    tide__backlog_copy(state, signal, false, &backlog);
    growth = tide_excess_u64(tide_min_u64(backlog.records.len, tide_knobs.archive_section_bytes),
                             builder->section_bytes);
    builder->section_bytes += growth;
    tide_memory_reserve_wait(
        &builder->memory, BACKLOG_COPIES * backlog.records.len + SECTION_COPIES * growth, 0, NULL);
}

/* Adds the backlog of one signal. */
static enum tide_err add_backlog(struct segment_builder *builder, uint32_t shard,
                                 struct shard_state *state, enum tide_signal_id signal)
{
    struct backlog backlog;
    struct tide_reader records;
    struct record record;
    enum tide_err err;

    TIDE_ASSERT(builder->open_records.len == 0); /* A section is of one shard and signal. */
    reserve(builder, state, signal);
    tide__backlog_copy(state, signal, true, &backlog);
    records = tide_reader(tide_buf_view(&backlog.records));
    err = tide_buf_ok(&backlog.records);
    builder->extent = (struct extent){
        .shard = shard, .signal = signal, .range = state->range, .times = TIDE__TIMES_NONE};
    while (err == TIDE_OK && tide__backlog_next(&records, &record))
        err = add_record(builder, state, &record);
    tide_buf_deinit(&backlog.records);
    /* The backlog becomes a gap. A corrupt record would otherwise stop the uploads for good. */
    if (err == TIDE_ERR_CORRUPT)
        tide__backlog_drop(state, signal);
    return err == TIDE_OK ? close_sections(builder) : err;
}

/* Returns the last entry of a shard's log that has been applied whole. */
static uint64_t applied_index(struct tide_ingester *ingester, uint32_t id)
{
    struct tide_shard *shard = tide__shard_use(ingester, id);
    struct tide_raft_group_stats stats;

    if (shard == NULL)
        return 0;
    tide_raft_group_stats(shard->group, &stats);
    tide__shard_release(shard);
    return stats.applied_index;
}

/* Returns the time before which the store will have all writes of a shard, after the upload. */
static int64_t complete_before(const struct upload_note *note)
{
    int64_t complete_ms = note->taken_ms;

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        if (note->gaps[signal].log_index != 0)
            complete_ms = tide_min_i64(complete_ms, note->gaps[signal].since_ms);
    return complete_ms;
}

/* Gets the gaps of a shard that a takeover would find. The blocks that close a gap count only once
 * a manifest lists them, so until then the gaps stay as they were. */
static void find_gaps(const struct uploader *uploader, struct shard_state *state,
                      const struct exposure *exposure, struct upload_note *note)
{
    /* It is read after the exposure, so it has each flush that has closed a gap there. */
    const struct coverage coverage = tide__state_coverage(state);

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        /* A flush that covers nothing, as in a replay, still shortens a gap that stays open. */
        const bool is_published = exposure->gaps[signal].log_index == 0
                                      ? tide__history_has_flush(uploader->ingester, note->shard,
                                                                signal, coverage.of[signal].index)
                                      : tide__history_is_published(uploader->ingester, note->shard);
        struct backlog backlog;

        tide__backlog_copy(state, signal, false, &backlog);
        note->gaps[signal] = is_published ? exposure->gaps[signal] : backlog.gap;
    }
}

/* Returns whether a segment may say how complete the store is for a shard. If not, a takeover
 * uses the point of an earlier period, or has none. */
static bool has_recovery_point(const struct uploader *uploader, uint32_t shard,
                               struct shard_state *state)
{
    if (tide__state_summary(state).replay != 0) /* That says what the replay can bring back. */
        return false;
    if (tide__history_has_split(uploader->ingester, shard, state))
        return true;
    /* Until a manifest has the split, a takeover would give this shard the keys of its child, and
     * would take its point for theirs. But only the segments of the child have them. */
    TIDE_CODE_PROBE("archive: a split is in no manifest yet");
    return false;
}

static enum tide_err add_shard(struct segment_builder *builder, uint32_t shard,
                               struct shard_state *state)
{
    struct uploader *uploader = builder->uploader;
    const struct state_summary summary = tide__state_summary(state);
    /* The index comes first, so the backlogs below have all records up to it. Later ones that they
     * have, too, are uploaded twice. */
    struct upload_note note = {.shard = shard,
                               .incarnation = summary.incarnation,
                               .log_index = applied_index(uploader->ingester, shard),
                               .taken_ms = builder->taken_ms};
    struct exposure exposure;
    enum tide_err err = TIDE_OK;

    for (enum tide_signal_id signal = 0; err == TIDE_OK && signal < TIDE_SIGNALS; signal++)
        err = add_backlog(builder, shard, state, signal);
    exposure = tide__exposure(state);
    find_gaps(uploader, state, &exposure, &note);
    /* A split has given the shard another state, whose records this one lacks. */
    if (err != TIDE_OK || tide__state_is_retired(state))
        return err;
    if (has_recovery_point(uploader, shard, state))
        tide__header_add_point(&builder->header, shard, complete_before(&note));
    if (exposure.since_ms == 0)
        return TIDE_OK;
    /* The number comes last, so the log has it only after all the records above. */
    note.sequence = tide__archive_sequence(state) + 1;
    err = tide_mem_grow((void **)&uploader->notes, &uploader->note_capacity,
                        uploader->note_count + 1, sizeof(note));
    if (err == TIDE_OK)
        uploader->notes[uploader->note_count++] = note;
    return err;
}

/* Implements tide_query_limits.missing. */
static void skip_shard(void *context, uint32_t shard, enum tide_err why, const char *detail)
{
    (void)context, (void)shard, (void)why, (void)detail;
}

/* Pins the shards that may write. Each then has all that it has acknowledged. */
static enum tide_err pin_writers(const struct uploader *uploader, struct tide_pinned *out,
                                 struct tide_diag *diag)
{
    struct tide_ingester *ingester = uploader->ingester;
    const uint32_t shard_count = ingester->shard_count;
    const struct tide_query_limits limits = {.missing = skip_shard,
                                             .deadline_mono_ms = tide_clock_mono_ms() + CONFIRM_MS};
    uint32_t *shards = tide_mem_array(shard_count, sizeof(*shards));
    struct tide_pin_request request = {.shards = shards};
    enum tide_err err;

    if (shards == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t id = 0; id < shard_count; id++)
        if (tide__history_role(ingester, id) == WRITER_ACTIVE)
            shards[request.shard_count++] = id;
    err = request.shard_count == 0 ? TIDE_END
                                   : tide_ingester_pin(ingester, &request, &limits, out, diag);
    tide_mem_free(shards);
    return err;
}

/* ---- Items ---- */

/* Implements tide_push_done. */
static void item_done(void *context, const struct tide_push_result *result)
{
    _Atomic uint32_t *pending = context;
    const uint32_t before = atomic_fetch_sub(pending, 1);

    (void)result;
    TIDE_ASSERT(before > 0);
}

/* Proposes a change to the shard of a note. It counts in *pending until it has a result. */
static void propose(struct tide_ingester *ingester, const struct upload_note *note,
                    const Archive__Change *change, _Atomic uint32_t *pending)
{
    struct tide_shard *shard = tide__shard_use(ingester, note->shard);
    struct shard_state *state;
    struct tide_buf item = {0};

    if (shard == NULL)
        return;
    tide__item_write(TIDE__ITEM_ARCHIVE, change, &item);
    state = tide__shard_state(shard);
    if (!item.failed && tide__state_summary(state).incarnation == note->incarnation) {
        atomic_fetch_add(pending, 1);
        tide__shard_propose_background(shard, &item, item_done, (void *)pending);
    }
    tide__state_unref(state);
    tide__shard_release(shard);
    tide_buf_deinit(&item);
}

/* Returns whether the log has the sequence number of a note, or is only slow to get it. If such a
 * proposal is lost after all, that can cost a needless replay. But without the number, a restored
 * snapshot would not notice the segment. */
static bool gets_sequence(const struct uploader *uploader, const struct upload_note *note,
                          struct shard_state *state, bool has_timed_out)
{
    struct shard_state *led;
    bool is_led;

    if (tide__state_summary(state).archive_sequence >= note->sequence)
        return true;
    if (!has_timed_out)
        return false;
    TIDE_CODE_PROBE("archive: a log is slow to get a sequence number");
    led = tide__history_led_state(uploader->ingester, note->shard);
    is_led = led == state;
    tide__state_unref(led);
    return is_led;
}

static void add_sequence(struct open_period *period, const struct upload_note *note,
                         const struct shard_state *state)
{
    const uint64_t sequence = note->has_sequence ? note->sequence : note->sequence - 1;

    /* The child of a split does not know the later numbers of its parent. */
    for (size_t i = 0; i < period->total_count; i++)
        if (period->totals[i].shard == note->shard &&
            period->totals[i].range.last == state->range.last)
            period->totals[i].sequence = tide_max_u64(period->totals[i].sequence, sequence);
}

/* Logs the next sequence numbers (rollback.c), and puts them into the totals. A shard that is stuck
 * must not hold up the others. */
static void log_sequences(struct uploader *uploader, const struct tide_pinned *pinned)
{
    const int64_t until_ms = tide_clock_mono_ms() + CONFIRM_MS;
    size_t next = 0; /* The notes are in the order of the pins. */
    bool has_timed_out;

    for (size_t i = 0; i < uploader->note_count; i++) {
        Archive__Change change = ARCHIVE__CHANGE__INIT;

        change.what_case = ARCHIVE__CHANGE__WHAT_SEQUENCE;
        change.sequence = uploader->notes[i].sequence;
        propose(uploader->ingester, &uploader->notes[i], &change, &uploader->pending_sequences);
    }
    while (atomic_load(&uploader->pending_sequences) > 0 && tide_clock_mono_ms() < until_ms)
        tide_clock_sleep_ms(CONFIRM_POLL_MS);
    has_timed_out = tide_clock_mono_ms() >= until_ms;
    for (size_t i = 0; i < pinned->count && next < uploader->note_count; i++) {
        struct upload_note *note = &uploader->notes[next];
        struct shard_state *state = pinned->pins[i].state;

        if (note->shard != pinned->pins[i].shard)
            continue;
        note->has_sequence = gets_sequence(uploader, note, state, has_timed_out);
        add_sequence(&uploader->period, note, state);
        next++;
    }
    TIDE_ASSERT(next == uploader->note_count);
}

/* ---- Segments ---- */

static enum tide_err save(struct segment_builder *builder, struct tide_diag *diag)
{
    struct uploader *uploader = builder->uploader;
    struct open_period *period = &uploader->period;
    const struct sections *const parts[] = {&period->repeated, &builder->definitions,
                                            &builder->records};
    Archive__Header header;
    char path[PATH_BYTES];
    enum tide_err err;

    TIDE_ASSERT(period->end_ms != 0);
    TIDE_ASSERT(period->next.number < TIDE__PERIOD_SEGMENTS_MAX);
    archive__header__init(&header);
    header.format_level = tide_format();
    header.program = (char *)(uintptr_t)tide_format_program_version();
    header.identity_seed = uploader->ingester->identity_seed;
    header.taken_ms = builder->taken_ms;
    header.previous = period->previous;
    tide_proto_write(&header, &builder->header);
    for (size_t i = 0; i < period->total_count; i++)
        tide__header_add_total(&builder->header, &period->totals[i]);
    err = tide__segment_save(temp_path(uploader, path), &builder->header, parts,
                             sizeof(parts) / sizeof(parts[0]), &uploader->file_bytes, diag);
    tide__segment_sections_deinit(&period->repeated);
    period->repeated = builder->definitions;
    builder->definitions = (struct sections){.header = {0}};
    return err;
}

static void builder_deinit(struct segment_builder *builder)
{
    tide_buf_deinit(&builder->header);
    tide__segment_sections_deinit(&builder->definitions);
    tide__segment_sections_deinit(&builder->records);
    tide_frame_writer_deinit(&builder->frames);
    tide_arena_free(builder->arena);
    tide_buf_deinit(&builder->open_definitions);
    tide_buf_deinit(&builder->open_records);
    tide_buf_deinit(&builder->of_record);
    tide_memory_consumer_end(&builder->memory);
}

/* Writes the file of the next segment, and the notes. Returns TIDE_END if none is needed. */
static enum tide_err prepare(struct uploader *uploader, struct tide_diag *diag)
{
    struct segment_builder builder = {.uploader = uploader,
                                      .taken_ms = tide_clock_wall_ms(),
                                      .frames.compression = TIDE_FRAME_FAST,
                                      .arena = tide_arena_new(0)};
    struct tide_pinned pinned = {.count = 0};
    enum tide_err err =
        builder.arena == NULL ? TIDE_ERR_NO_MEMORY : pin_writers(uploader, &pinned, diag);

    TIDE_ASSERT(uploader->note_count == 0); /* No earlier file waits for its upload. */
    tide_memory_consumer_begin(&builder.memory, TIDE_MEMORY_FLUSH, NULL);
    if (err == TIDE_OK)
        err = begin_period_if_due(uploader, diag);
    for (size_t i = 0; err == TIDE_OK && i < pinned.count; i++)
        err = add_shard(&builder, pinned.pins[i].shard, pinned.pins[i].state);
    if (err == TIDE_OK && uploader->note_count > 0)
        log_sequences(uploader, &pinned);
    tide_pinned_release(&pinned);
    if (err == TIDE_OK)
        err = uploader->note_count == 0 ? TIDE_END : save(&builder, diag);
    /* The dictionaries would lack nothing, although no segment has their last definitions. */
    if (err != TIDE_OK && (err != TIDE_END || builder.definitions.bytes.len > 0))
        tide__uploader_end_period(uploader);
    builder_deinit(&builder);
    return err;
}

static void log_upload(struct uploader *uploader, const struct upload_note *note)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    Archive__Uploaded uploaded = ARCHIVE__UPLOADED__INIT;
    Archive__Gap gaps[TIDE_SIGNALS], *list[TIDE_SIGNALS];

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++) {
        tide__gap_to_message(note->gaps[signal], &gaps[signal]);
        list[signal] = &gaps[signal];
    }
    uploaded.log_index = note->log_index;
    uploaded.taken_ms = note->taken_ms;
    uploaded.n_gaps = TIDE_SIGNALS;
    uploaded.gaps = list;
    change.what_case = ARCHIVE__CHANGE__WHAT_UPLOADED;
    change.uploaded = &uploaded;
    /* If this fails, the records stay in the backlogs, and are only uploaded once more. */
    propose(uploader->ingester, note, &change, &uploader->pending_notes);
}

/* Returns whether some shard of the prepared segment may still write. */
static bool has_writer(const struct uploader *uploader)
{
    for (size_t i = 0; i < uploader->note_count; i++)
        if (tide__history_role(uploader->ingester, uploader->notes[i].shard) == WRITER_ACTIVE)
            return true;
    return false;
}

enum tide_err tide__upload(struct uploader *uploader, struct tide_diag *diag)
{
    struct tide_ingester *ingester = uploader->ingester;
    const uint64_t generation = tide_objects_generation(ingester->options.objects);
    struct tide_objects *store = tide__store(ingester);
    char name[TIDE__SEGMENT_NAME_BYTES], path[PATH_BYTES];
    enum tide_err err = TIDE_OK;

    if (store == NULL)
        return TIDE_END;
    if (generation != uploader->generation || (uploader->note_count > 0 && !has_writer(uploader)))
        tide__uploader_end_period(uploader);
    uploader->generation = generation;
    /* A failed request may have stored the object, so its name never gets other content. */
    if (uploader->note_count == 0)
        err = prepare(uploader, diag);
    else
        TIDE_CODE_PROBE("archive: an upload is repeated");
    /* A folder may have been unmounted at any time, and a period may begin in a wrong bucket. */
    if (err == TIDE_OK && (!tide_objects_is_remote(store) || uploader->period.next.number == 0))
        err = tide__ownership_check(ingester, diag);
    if (err == TIDE_OK)
        err = tide_objects_put(store, tide__segment_name(&uploader->period.next, name),
                               temp_path(uploader, path), diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(uploader->note_count > 0); /* A segment is only made for some shard. */
    (void)unlink(path);
    uploader->period.next.number++;
    tide_metric_add(&uploads, 1);
    tide_metric_add(&uploaded_bytes, (int64_t)uploader->file_bytes);
    /* A shard that has no new number, after a change of leaders or a split, uploads again. */
    for (size_t i = 0; i < uploader->note_count; i++)
        if (uploader->notes[i].has_sequence)
            log_upload(uploader, &uploader->notes[i]);
    uploader->note_count = 0;
    return TIDE_OK;
}
