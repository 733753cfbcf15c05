/* Notices that the archive has records which a shard's log has never had, and has them replayed.
 * That is so after all disks have gone back to a snapshot. An older snapshot is fenced, but one
 * that is newer than the last manifest differs from the store in nothing else.
 *
 * A shard logs a sequence number after it has collected records, and before they are uploaded under
 * that number. So a log that has the number also has the records. A shard logs none until it has
 * been compared, and so new writes cannot hide the difference, as they would among log indexes.
 *
 * The snapshot was restored before this process began, so one listing serves all shards. */
#include "archive_parts_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/object/migration.h"

/* The epoch is the upper part of the number, as for manifests. So the last segments of a writer
 * that is being fenced do not count. */
uint64_t tide__archive_sequence(struct shard_state *state)
{
    struct last_manifest last;

    (void)tide__state_last_manifest(state, tide__store(state->ingester), &last);
    return tide_max_u64(tide__state_summary(state).archive_sequence,
                        tide_manifest_first_number(last.epoch));
}

/* Keeps only the highest number for each range of keys, however many periods there are. */
static enum tide_err add_total(struct rollback_check *check, const struct extent *total)
{
    for (size_t i = 0; i < check->count; i++) {
        struct extent *known = &check->totals[i];

        if (memcmp(&known->range, &total->range, sizeof(known->range)) == 0) {
            known->sequence = tide_max_u64(known->sequence, total->sequence);
            return TIDE_OK;
        }
    }
    if (tide_mem_grow((void **)&check->totals, &check->capacity, check->count + 1,
                      sizeof(*total)) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    check->totals[check->count++] = *total;
    return TIDE_OK;
}

static enum tide_err add_totals(struct rollback_check *check, const Archive__Header *summary)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(summary->totals[i]);

        err = add_total(check, &total);
    }
    return err;
}

static enum tide_err read_totals(struct rollback_check *check, struct tide_ingester *ingester,
                                 struct tide_diag *diag)
{
    struct tide_objects *store = tide__replay_store(ingester);
    struct archive_listing listing = {.count = 0};
    enum tide_err err = TIDE_OK;

    /* A new folder has no claim before its first check, and looks like a mount point. */
    if (store != NULL && !tide_objects_is_remote(store))
        err = tide__ownership_check(ingester, diag);
    if (store != NULL && err == TIDE_OK)
        err = tide__listing_update(&listing, store, diag);
    check->count = 0;
    for (size_t i = 0; err == TIDE_OK && i < listing.count; i++) {
        struct period *period = &listing.periods[i];
        const struct segment *last = &period->segments[period->count - 1];
        char name[TIDE__SEGMENT_NAME_BYTES];

        atomic_store(&ingester->comparison_progress_ms, tide_clock_mono_ms());
        err = tide__period_summarize(&listing, period, diag);
        if (err == TIDE_OK && period->summarized_count < period->count)
            tide_log(TIDE_LOG_WARN, "ingester",
                     "a segment of the WAL archive is damaged or gone; if this data directory was "
                     "restored from a snapshot, it may lack its writes",
                     "segment=%s", tide__segment_name(last, name));
        if (err == TIDE_OK && period->summary != NULL &&
            period->summary->identity_seed == ingester->identity_seed)
            err = add_totals(check, period->summary);
    }
    tide__listing_deinit(&listing);
    return err;
}

/* A takeover reads them again, because another copy has been the writer until then. */
static enum tide_err update_totals(struct rollback_check *check, const struct new_writer *writer,
                                   bool is_off, struct tide_diag *diag)
{
    const uint64_t generation = tide_objects_generation(writer->ingester->options.objects);
    struct tide_diag why = {{0}};
    const char *cause;
    enum tide_err err;

    if (check->is_read && check->generation == generation && check->epoch >= writer->epoch)
        return TIDE_OK;
    check->generation = generation;
    check->epoch = writer->epoch;
    err = read_totals(check, writer->ingester, &why);
    check->is_read = err == TIDE_OK;
    if (err == TIDE_OK || err == TIDE_ERR_CANCELED)
        return err;
    cause = why.text[0] != '\0' ? why.text : tide_err_text(err);
    /* A migration may be the way out of a store that fails, and the archive has a gap anyway. */
    if (!is_off && !tide__store_is_migrating(writer->ingester))
        return tide_diag_err(diag, err,
                             "cannot compare the shard with the WAL archive "
                             "(blocks.archive_interval=0s does without): %s",
                             cause);
    tide_log(TIDE_LOG_WARN, "ingester",
             "cannot read the WAL archive, which is off or in the previous store; if this data "
             "directory was restored from a snapshot, later writes may be lost",
             "error=%s", cause);
    check->is_read = true;
    return TIDE_OK;
}

/* Gets the highest sequence number of the records with keys of the shard. */
static enum tide_err find_sequence(struct rollback_check *check, const struct new_writer *writer,
                                   bool is_off, uint64_t *out, struct tide_diag *diag)
{
    enum tide_err err;

    *out = 0;
    pthread_mutex_lock(&check->lock);
    err = update_totals(check, writer, is_off, diag);
    for (size_t i = 0; err == TIDE_OK && i < check->count; i++)
        if (tide__extent_overlaps(&check->totals[i], &writer->state->range))
            *out = tide_max_u64(*out, check->totals[i].sequence);
    pthread_mutex_unlock(&check->lock);
    return err;
}

/* A replay that is still to be made brings the records anyway, and notes their numbers. */
static bool lacks_records(struct shard_state *state, uint64_t sequence)
{
    return tide__state_summary(state).replay == 0 && sequence > tide__archive_sequence(state);
}

static enum tide_err begin_replay(const struct new_writer *writer, struct shard_state *state,
                                  uint64_t sequence)
{
    Archive__Change change = ARCHIVE__CHANGE__INIT;
    Archive__Rollback rollback = ARCHIVE__ROLLBACK__INIT;
    struct last_manifest last;
    enum tide_err err;

    (void)tide__state_last_manifest(state, tide__store(state->ingester), &last);
    rollback.sequence = sequence;
    rollback.counts_again = tide_format() >= TIDE_FORMAT_0_5;
    rollback.index = last.catalog_index;
    change.what_case = ARCHIVE__CHANGE__WHAT_ROLLBACK;
    change.rollback = &rollback;
    err = tide__archive_propose(writer->ingester, writer->shard, &change);
    if (err != TIDE_OK)
        return err;
    TIDE_CODE_PROBE("archive: it is ahead of the log of a shard");
    tide_log(TIDE_LOG_WARN, "ingester",
             "the WAL archive has writes that were made since this data directory was copied or "
             "restored, or a failure has interrupted an upload; replaying it",
             "shard=%u", writer->shard);
    if (tide__state_summary(state).archive_floor > rollback.index + 1)
        tide_log(
            TIDE_LOG_ERROR, "ingester",
            "those writes may be lost, because the shard has given up the WAL archive meanwhile",
            "shard=%u", writer->shard);
    return TIDE_OK;
}

enum tide_err tide__rollback_check(struct rollback_check *check, const struct new_writer *writer,
                                   bool is_off, struct tide_diag *diag)
{
    struct shard_state *state;
    uint64_t sequence;
    enum tide_err err;

    if (tide__state_summary(writer->state).replay != 0)
        return TIDE_OK;
    err = find_sequence(check, writer, is_off, &sequence, diag);
    if (err != TIDE_OK || !lacks_records(writer->state, sequence))
        return err;
    /* This replica may only be behind its own log. */
    err = tide__confirmed_state(writer->ingester, writer->shard, &state, diag);
    if (err != TIDE_OK)
        return err;
    if (state != writer->state) /* It may have other keys. */
        err = TIDE_ERR_CONFLICT;
    else if (lacks_records(state, sequence))
        err = begin_replay(writer, state, sequence);
    tide__state_unref(state);
    return err;
}
