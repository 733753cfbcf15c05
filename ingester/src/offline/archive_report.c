/* What `tidemark store` says about the WAL archive. A repair changes nothing in it: a replay skips
 * what is missing or damaged, and garbage collection deletes the rest as usual. */
#include "offline_private.h"

#include "tide/base/integer.h"
#include "tide/base/rfc3339.h"

#include <inttypes.h>

static struct recovering_shard shard_of(const struct inventory *inventory, uint32_t id)
{
    const struct history *base = &inventory->shards[id].base;

    return (struct recovering_shard){id, tide_routing_range(&inventory->routing, id),
                                     &base->coverage, base->marked.archive_floor};
}

/* Returns whether a replay would need some records of an extent. */
static bool is_needed(const struct inventory *inventory, const struct extent *extent)
{
    for (uint32_t id = 0; id < inventory->routing.shard_count; id++) {
        const struct recovering_shard shard = shard_of(inventory, id);

        if (tide__extent_is_needed(extent, &shard.range, shard.coverage, shard.floor_index))
            return true;
    }
    return false;
}

static bool is_period_needed(const struct inventory *inventory, const struct period *period)
{
    for (size_t i = 0; period->summary != NULL && i < period->summary->n_totals; i++) {
        const struct extent total = tide__extent_from_message(period->summary->totals[i]);

        if (is_needed(inventory, &total))
            return true;
    }
    return period->summary == NULL;
}

static enum tide_err list(const struct inventory *inventory, struct archive_listing *out,
                          struct tide_diag *diag)
{
    const enum tide_err err = tide__listing_update(out, inventory->store, diag);

    return err == TIDE_OK ? tide__listing_summarize(out, diag) : err;
}

/* ---- Showing ---- */

/* Call tide__listing_find_losses() first. */
static void print_recovery_point(const struct inventory *inventory,
                                 const struct archive_listing *listing)
{
    FILE *out = inventory->options->out;
    char time[TIDE_RFC3339_TEXT_MAX];
    const int64_t newest_ms = tide__listing_newest_ms(listing);
    int64_t complete_ms = INT64_MAX;
    uint32_t unknown_count = 0;

    for (uint32_t id = 0; id < inventory->routing.shard_count; id++) {
        const struct recovering_shard shard = shard_of(inventory, id);
        const int64_t point_ms = tide__recovery_point(listing, &shard);

        unknown_count += point_ms == INT64_MIN;
        complete_ms = point_ms == INT64_MIN ? complete_ms : tide_min_i64(complete_ms, point_ms);
    }
    if (complete_ms == INT64_MAX) {
        fputs("recovers:     what was flushed, and perhaps only some of the later writes\n", out);
        return;
    }
    fprintf(out, "recovers:     all writes before %s",
            tide_rfc3339_write(complete_ms, 1000, 0, time));
    if (newest_ms / 1000 > complete_ms / 1000)
        fprintf(out, ", and some up to %s", tide_rfc3339_write(newest_ms, 1000, 0, time));
    if (unknown_count > 0)
        fprintf(out, "; of %u shards perhaps only what was flushed", unknown_count);
    fputc('\n', out);
}

enum tide_err tide__archive_show(const struct inventory *inventory, struct tide_diag *diag)
{
    struct archive_listing listing = {.count = 0};
    uint64_t bytes = 0;
    enum tide_err err = list(inventory, &listing, diag);

    if (err == TIDE_OK)
        err = tide__listing_find_losses(&listing, diag);
    for (size_t i = 0; i < listing.segment_count; i++)
        bytes += listing.segments[i].bytes;
    if (err == TIDE_OK && listing.segment_count > 0) {
        fprintf(inventory->options->out, "WAL archive:  %" PRIu64 " bytes in %zu segments\n", bytes,
                listing.segment_count);
        print_recovery_point(inventory, &listing);
    }
    tide__listing_deinit(&listing);
    return err;
}

/* ---- Checking ---- */

struct checking {
    const struct inventory *inventory;
    size_t fault_count;
};

static void print_hole(void *context, const struct hole *hole)
{
    struct checking *checking = context;
    char name[TIDE__SEGMENT_NAME_BYTES], from[TIDE_RFC3339_TEXT_MAX], to[TIDE_RFC3339_TEXT_MAX];

    fprintf(checking->inventory->options->out,
            "missing: %u segments from %s on, with the writes from about %s to %s\n", hole->count,
            tide__segment_name(&hole->first, name),
            tide_rfc3339_write(hole->from_ms, 1000, 0, from),
            tide_rfc3339_write(hole->to_ms, 1000, 0, to));
    checking->fault_count += hole->count;
}

static enum tide_err check_segment(struct checking *checking, struct period *period,
                                   const struct segment *segment, struct tide_diag *diag)
{
    const struct inventory *inventory = checking->inventory;
    char name[TIDE__SEGMENT_NAME_BYTES], time[TIDE_RFC3339_TEXT_MAX];
    struct segment_reader reader;
    struct tide_diag why = {{0}};
    struct tide_slice content;
    enum tide_err err = tide__segment_reader_open(inventory->store, segment, &reader, &why);

    if (err == TIDE_OK && reader.header->identity_seed != inventory->identity_seed)
        err = tide_diag_err(&why, TIDE_ERR_CORRUPT, "it is of another installation");
    for (size_t i = 0; err == TIDE_OK && i < reader.header->n_sections; i++)
        err = tide__segment_read(&reader, i, reader.header->n_sections - 1, &content, &why);
    tide__segment_reader_close(&reader);
    if (err == TIDE_OK || err == TIDE_ERR_NOT_FOUND) /* A running writer has just deleted it. */
        return TIDE_OK;
    if (err != TIDE_ERR_CORRUPT)
        return tide_diag_err(diag, err, "%s", why.text);
    fprintf(inventory->options->out, "damaged: the segment %s, with the writes before %s: %s\n",
            tide__segment_name(segment, name),
            tide_rfc3339_write(segment->modified_ms, 1000, 0, time), why.text);
    tide__period_note_loss(period, segment->number);
    checking->fault_count++;
    return TIDE_OK;
}

enum tide_err tide__archive_check(const struct inventory *inventory, size_t *fault_count,
                                  struct tide_diag *diag)
{
    struct archive_listing listing = {.count = 0};
    struct checking checking = {.inventory = inventory};
    size_t checked_count = 0;
    enum tide_err err = list(inventory, &listing, diag);

    for (size_t i = 0; err == TIDE_OK && i < listing.count; i++) {
        struct period *period = &listing.periods[i];

        if (!is_period_needed(inventory, period)) /* Its deletion may have begun. */
            continue;
        tide__period_each_hole(&listing, period, print_hole, &checking);
        for (size_t k = 0; err == TIDE_OK && k < period->count; k++)
            err = check_segment(&checking, period, &period->segments[k], diag);
        checked_count += period->count;
    }
    if (err == TIDE_OK && listing.segment_count > 0)
        fprintf(inventory->options->out, "checked %zu segments of the WAL archive: %zu faults\n",
                checked_count, checking.fault_count);
    if (err == TIDE_OK && checking.fault_count > 0)
        err = tide__listing_find_losses(&listing, diag);
    if (err == TIDE_OK && checking.fault_count > 0) {
        print_recovery_point(inventory, &listing);
        fputs("Segments cannot be repaired, and a takeover skips them. If the writer still runs, "
              "its next flush makes them needless.\n",
              inventory->options->out);
    }
    *fault_count = checking.fault_count;
    tide__listing_deinit(&listing);
    return err;
}
