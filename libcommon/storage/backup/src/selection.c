/* Selects times and series for a restore.
 *
 * Every signal already leaves out deleted data when it rewrites blocks. So a selection becomes
 * tombstones for all that it does not include: one for the time before it, one for the time after
 * it, and one for the negation of each matcher. A series that fails any matcher is hidden by that
 * matcher's tombstone, so exactly those remain that satisfy all. */
#include "selection_private.h"

#include "tide/proto/proto.h"

#include "store.pb-c.h"

/* A tombstone applies to blocks with a lower index, so these apply to all. */
#define COMPLEMENT_INDEX (TIDE_TOMBSTONE_RETENTION - 1)

struct tide_backup_selection tide__backup_selection(const struct tide_backup_options *options)
{
    if (options->selection != NULL)
        return *options->selection;
    return (struct tide_backup_selection){.start_ms = INT64_MIN, .end_ms = INT64_MAX};
}

bool tide_backup_selects(const struct tide_backup_options *options, const Store__BlockEntry *block)
{
    const struct tide_backup_selection selection = tide__backup_selection(options);

    if (options->tenant.len > 0 && !tide_slice_eq(tide_proto_slice(block->tenant), options->tenant))
        return false;
    if (selection.matcher_count > 0 && block->signal == TIDE_SIGNAL_TRACES)
        return false; /* Spans belong to no series. */
    return block->min_ms <= selection.end_ms && block->max_ms >= selection.start_ms;
}

static void add_tombstone(struct complement *complement, int64_t min_ms, int64_t max_ms,
                          const struct tide_matcher *matcher)
{
    complement->tombstones[complement->count++] =
        (struct tide_tombstone){.index = COMPLEMENT_INDEX,
                                .min_ms = min_ms,
                                .max_ms = max_ms,
                                .matchers = matcher,
                                .matcher_count = matcher == NULL ? 0 : 1};
}

static enum tide_err add_negation(struct complement *complement, const struct tide_matcher *matcher,
                                  struct tide_arena *arena, struct tide_diag *diag)
{
    static const enum tide_match_op opposites[] = {[TIDE_MATCH_EQ] = TIDE_MATCH_NE,
                                                   [TIDE_MATCH_NE] = TIDE_MATCH_EQ,
                                                   [TIDE_MATCH_RE] = TIDE_MATCH_NRE,
                                                   [TIDE_MATCH_NRE] = TIDE_MATCH_RE};
    struct tide_matcher *negation = tide_arena_new_array(arena, 1, sizeof(*negation));
    enum tide_err err;

    if (negation == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_matcher_init(negation, opposites[matcher->op], matcher->name, matcher->value, arena,
                            diag);
    if (err == TIDE_OK)
        add_tombstone(complement, INT64_MIN, INT64_MAX, negation);
    return err;
}

enum tide_err tide__backup_complement_init(const struct tide_backup_selection *selection,
                                           struct tide_arena *arena, struct complement *out,
                                           struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    *out = (struct complement){.count = 0};
    if (selection == NULL)
        return TIDE_OK;
    out->tombstones =
        tide_arena_new_array(arena, 2 + selection->matcher_count, sizeof(*out->tombstones));
    if (out->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (selection->start_ms > INT64_MIN)
        add_tombstone(out, INT64_MIN, selection->start_ms - 1, NULL);
    if (selection->end_ms < INT64_MAX)
        add_tombstone(out, selection->end_ms + 1, INT64_MAX, NULL);
    for (size_t i = 0; err == TIDE_OK && i < selection->matcher_count; i++)
        err = add_negation(out, &selection->matchers[i], arena, diag);
    return err;
}

void tide__backup_complement_deinit(struct complement *complement)
{
    for (size_t i = 0; i < complement->count; i++)
        tide_matchers_release(complement->tombstones[i].matchers,
                              complement->tombstones[i].matcher_count);
}
