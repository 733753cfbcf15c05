/* Enumerates all short stories of two copies of a shard and one store. The decisions, the merge,
 * the undelete and the catalog are those of the program. The model adds the order in which a leader
 * calls them, and knows which samples each block has. It checks three promises after each event:
 *
 * 1. A sample that a confirmed manifest had is in each later one, and its block exists, unless the
 *    writer of that manifest was asked to delete it since. So no undone deletion comes back either.
 * 2. A takeover keeps the samples that only the new writer has flushed. The exception is a known
 *    limit: if both copies have made the same deletion at the same index, they seem to have one
 *    past up to it, and the later deletions of the other copy apply to the blocks from before.
 * 3. An undelete only adds samples. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "history/history_private.h"
#include "support_rounds.h"

#include "tide/base/mem.h"

#include <stdio.h>

#define COPIES 2
#define EVENTS_MAX 12
#define MANIFESTS_MAX (3 * EVENTS_MAX)
#define TENANT "t"

/* There are two samples, with the times 0 and 1. A set of samples has a bit for each. */
#define ALL_SAMPLES 3u

/* A data directory, with the configuration beside it. */
struct volume {
    uint64_t id; /* 0: there is none. */
    uint32_t take_over;
    struct last_manifest known;
    struct history *history;
    unsigned head;
    unsigned deleted; /* What it was asked to delete since its last confirmed manifest. */
};

/* Histories are never changed once they are in a world, so a world can be copied by assignment. */
struct world {
    struct volume copies[COPIES], snapshot;

    struct tide_writer_record record;
    struct tide_manifest_object manifests[MANIFESTS_MAX];
    size_t manifest_count;
    struct history *stored; /* These two are of the newest manifest. */
    struct last_manifest logged;
    uint64_t objects; /* A bit for each block that exists. */
    unsigned block_count;

    /* A manifest whose writer has crashed or given up while it was on its way. */
    struct last_manifest late_logged;
    struct history *late;
    unsigned late_deleted;

    unsigned promised;      /* The samples of the last confirmed manifest. */
    uint64_t listed_blocks; /* Those that any manifest has had. */

    uint64_t tombstone_ids[EVENTS_MAX]; /* Each deletion so far has one. */
    size_t deletion_count;
    uint64_t repeated_index; /* The highest one of a deletion that was made twice, or 0. */
};

/* What becomes of the manifest that follows an event. */
enum outcome { CONFIRMED, CRASH_BEFORE_LOG, CRASH_AFTER_LOG };

static const char *story[EVENTS_MAX];
static int story_copies[EVENTS_MAX], story_length;
static struct history *made[8 * EVENTS_MAX];
static size_t made_count;
static struct {
    uint64_t stories, fenced, takeovers, undeleted, refused;
} counts;

static void check(bool holds, const char *promise)
{
    if (holds)
        return;
    for (int i = 0; i < story_length; i++)
        printf("copy %d: %s\n", story_copies[i], story[i]);
    fail_msg("%s", promise);
}

/* ---- Histories ---- */

static struct history *history_new(void)
{
    struct history *history = tide_mem_new(sizeof(*history));

    assert_true(made_count < sizeof(made) / sizeof(made[0]));
    made[made_count++] = history;
    return history;
}

static void copy_list(const struct catalog *from, struct catalog *to)
{
    for (size_t i = 0; i < from->count; i++)
        assert_int_equal(tide__catalog_put(to, &from->list[i]->entry, from->list[i]->mark),
                         TIDE_OK);
    for (size_t i = 0; i < from->tombstone_count; i++)
        assert_int_equal(
            tide__tombstones_copy(to, from->tombstones[i], from->tombstones[i]->tombstone.index),
            TIDE_OK);
    assert_int_equal(tide__ended_put_all(&to->ended, &from->ended), TIDE_OK);
    to->last = from->last;
}

/* Gives a volume a copy of its history, which the event may change. */
static struct history *edit(struct volume *volume)
{
    struct history *history = history_new();

    copy_list(&volume->history->live, &history->live);
    copy_list(&volume->history->marked, &history->marked);
    history->live.marked = &history->marked;
    volume->history = history;
    return history;
}

/* The name of a block has its number as one letter. */
static uint64_t bit_of(struct tide_slice name)
{
    return UINT64_C(1) << (name.ptr[strlen(TENANT "/0/")] - 'a');
}

static void add_block(struct world *world, struct history *history, unsigned samples,
                      uint64_t index)
{
    char name[32];
    struct tide_block_entry entry = {.tenant = TIDE_SLICE(TENANT),
                                     .index = index,
                                     .min_ms = (samples & 1) != 0 ? 0 : 1,
                                     .max_ms = (samples & 2) != 0 ? 1 : 0,
                                     .samples = samples};

    snprintf(name, sizeof(name), TENANT "/0/%c.block", 'a' + world->block_count++);
    entry.name = tide_slice_str(name);
    world->objects |= bit_of(entry.name);
    assert_int_equal(tide__catalog_add(&history->live, &entry), TIDE_OK);
}

static unsigned samples_in(const struct history *history, const struct tide_block_entry *entry)
{
    unsigned samples = (unsigned)entry->samples;

    for (size_t i = 0; i < history->live.tombstone_count; i++) {
        const struct tide_tombstone *tombstone = &history->live.tombstones[i]->tombstone;

        if (tide__tombstone_hides(tombstone, entry))
            samples &= tombstone->min_ms == 0 ? 0 : 1;
    }
    return samples;
}

/* Returns what a query finds in some of the live blocks. */
static unsigned samples_of(const struct history *history, uint64_t blocks)
{
    unsigned samples = 0;

    for (size_t i = 0; i < history->live.count; i++)
        if ((bit_of(history->live.list[i]->entry.name) & blocks) != 0)
            samples |= samples_in(history, &history->live.list[i]->entry);
    return samples;
}

static uint64_t blocks_of(const struct catalog *list)
{
    uint64_t blocks = 0;

    for (size_t i = 0; i < list->count; i++)
        blocks |= bit_of(list->list[i]->entry.name);
    return blocks;
}

/* ---- The store ---- */

static struct tide_manifest_list listing_of(struct world *world)
{
    return (struct tide_manifest_list){world->manifests, world->manifest_count, 0};
}

/* Such a store has to be repaired before anybody can adopt from it. */
static bool has_rival_manifests(struct world *world)
{
    const struct tide_manifest_list manifests = listing_of(world);

    return tide__manifest_has_rival(&manifests, &world->logged);
}

static void store_manifest(struct world *world, const struct last_manifest *logged,
                           struct history *history, unsigned deleted)
{
    const struct tide_manifest_id id = logged->id;
    size_t at = world->manifest_count++;

    assert_true(at < MANIFESTS_MAX);
    for (; at > 0 && tide_manifest_id_compare(world->manifests[at - 1].id, id) > 0; at--)
        world->manifests[at] = world->manifests[at - 1];
    world->manifests[at] = (struct tide_manifest_object){.id = id};
    if (at + 1 < world->manifest_count)
        return;
    world->stored = history;
    world->logged = *logged;
    world->listed_blocks |= blocks_of(&history->live) | blocks_of(&history->marked);
    if (!has_rival_manifests(world))
        world->promised &= ~deleted | samples_of(history, world->objects);
}

static void check_store(struct world *world)
{
    if (world->stored == NULL || has_rival_manifests(world))
        return;
    check((blocks_of(&world->stored->live) & ~world->objects) == 0, "a live block is deleted");
    check((world->promised & ~samples_of(world->stored, world->objects)) == 0, "a sample is lost");
}

/* ---- The leader ---- */

static struct writer_decision decide(struct world *world, const struct volume *volume)
{
    const struct writer_candidate candidate = {volume->id, volume->take_over, world->record};
    const struct tide_manifest_list manifests = listing_of(world);
    const struct writer_facts facts = tide__writer_facts(&candidate, &volume->known, &manifests);

    return tide__writer_decide(&facts);
}

static enum tide_err exists(void *context, struct tide_slice name, bool *out)
{
    *out = (((const struct world *)context)->objects & bit_of(name)) != 0;
    return TIDE_OK;
}

/* Returns the blocks of a volume that the second promise is about. */
static uint64_t protected_blocks(const struct world *world, const struct volume *volume)
{
    const struct catalog *live = &volume->history->live;
    uint64_t blocks = 0;

    for (size_t i = 0; i < live->count; i++)
        if (live->list[i]->entry.index > world->repeated_index)
            blocks |= bit_of(live->list[i]->entry.name);
    return blocks & world->objects & ~world->listed_blocks;
}

static void adopt(struct world *world, struct volume *volume)
{
    const struct tide_manifest_id newest = world->manifests[world->manifest_count - 1].id;
    const unsigned unlisted = samples_of(volume->history, protected_blocks(world, volume));
    struct merge merge = {
        .own = volume->history, .foreign = world->stored, .exists = exists, .context = world};

    assert_int_equal(tide__merge_as_writer(&merge), TIDE_OK);
    volume->history = history_new();
    *volume->history = merge.merged;
    merge.merged = (struct history){.kv = {0}};
    tide__merge_deinit(&merge);
    (void)tide__catalog_next_index(&volume->history->live);
    volume->known = (struct last_manifest){
        .id = newest, .origin = MANIFEST_RECOVERING, .epoch = tide_manifest_epoch(newest)};
    volume->deleted = 0;
    check((unlisted & ~samples_of(volume->history, world->objects)) == 0,
          "a takeover loses what the new writer has flushed");
}

/* Declares and adopts as it is told. Returns whether it may write then. */
static bool becomes_writer(struct world *world, struct volume *volume, uint32_t *epoch)
{
    for (;;) {
        const struct writer_decision decision = decide(world, volume);

        *epoch = decision.epoch;
        if (decision.action == WRITER_STOP || decision.action == WRITER_WRITE) {
            counts.fenced += decision.action == WRITER_STOP;
            return decision.action == WRITER_WRITE;
        }
        if (has_rival_manifests(world)) {
            counts.refused++;
            return false;
        }
        if (decision.action == WRITER_DECLARE)
            world->record = (struct tide_writer_record){true, decision.epoch, volume->id};
        else
            adopt(world, volume);
    }
}

static void collect_garbage(struct world *world, struct volume *volume)
{
    uint64_t garbage = 0;
    struct history *history;

    for (size_t i = 0; i < volume->history->marked.count; i++)
        if (volume->history->marked.list[i]->mark.state == MARK_FINAL)
            garbage |= bit_of(volume->history->marked.list[i]->entry.name);
    if (garbage == 0)
        return;
    world->objects &= ~garbage;
    history = edit(volume);
    for (size_t i = history->marked.count; i-- > 0;)
        if (history->marked.list[i]->mark.state == MARK_FINAL)
            (void)tide__catalog_remove(&history->marked, history->marked.list[i]->entry.name);
}

/* One visit of the worker. Chains are random, so the two copies order theirs either way. */
static void visit(struct world *world, int copy, enum outcome outcome)
{
    struct volume *volume = &world->copies[copy];
    struct tide_manifest_list manifests;
    struct tide_manifest_id id;
    uint32_t epoch;

    if (outcome == CRASH_BEFORE_LOG || !becomes_writer(world, volume, &epoch))
        return;
    manifests = listing_of(world);
    id.number = volume->known.id.number + 1;
    if (id.number < tide_manifest_first_number(epoch))
        id.number = tide_manifest_first_number(epoch);
    id.chain = (uint64_t)(copy * EVENTS_MAX + story_length);
    volume->known = tide__last_manifest_next(&manifests, &volume->known, id);
    if (outcome == CRASH_AFTER_LOG) {
        world->late_logged = volume->known;
        world->late = volume->history;
        world->late_deleted = volume->deleted;
        return;
    }
    store_manifest(world, &volume->known, volume->history, volume->deleted);
    check_store(world);
    if (decide(world, volume).action != WRITER_WRITE)
        return;
    world->promised = samples_of(volume->history, world->objects);
    volume->deleted = 0;
    collect_garbage(world, volume);
}

/* ---- Events. Each returns false if it cannot happen, or would change nothing. ---- */

/* A copy finds out only in its next visit that it is fenced, so it may do any of these before. */

static bool write_samples(struct world *world, struct volume *volume, unsigned samples)
{
    const bool is_new = (samples & ~(volume->head | samples_of(volume->history, UINT64_MAX))) != 0;

    (void)world;
    volume->head |= samples;
    return is_new;
}

static bool flush(struct world *world, struct volume *volume, unsigned unused)
{
    struct history *history;

    (void)unused;
    if (volume->head == 0)
        return false;
    history = edit(volume);
    add_block(world, history, volume->head, tide__catalog_next_index(&history->live));
    volume->head = 0;
    return true;
}

static void note_deletion(struct world *world, const struct tombstone *stone)
{
    for (size_t i = 0; i < world->deletion_count; i++)
        if (world->tombstone_ids[i] == stone->id && stone->tombstone.index > world->repeated_index)
            world->repeated_index = stone->tombstone.index;
    world->tombstone_ids[world->deletion_count++] = stone->id;
}

static bool delete_samples(struct world *world, struct volume *volume, unsigned samples)
{
    Store__Tombstone message = STORE__TOMBSTONE__INIT;
    struct history *history;

    if ((samples & samples_of(volume->history, UINT64_MAX)) == 0)
        return false;
    history = edit(volume);
    message.tenant = tide_proto_bytes(TIDE_SLICE(TENANT));
    message.min_ms = samples == ALL_SAMPLES ? 0 : 1;
    message.max_ms = 1;
    assert_int_equal(
        tide__tombstones_add(&history->live, &message, 0, tide__catalog_next_index(&history->live)),
        TIDE_OK);
    note_deletion(world, history->live.tombstones[history->live.tombstone_count - 1]);
    volume->head &= ~samples;
    volume->deleted |= samples;
    return true;
}

/* Merges all blocks into one, without what is deleted. */
static bool compact(struct world *world, struct volume *volume, unsigned unused)
{
    const struct history *before = volume->history;
    const unsigned samples = samples_of(before, UINT64_MAX);
    const bool erases = before->live.tombstone_count > 0;
    struct history *history;

    (void)unused;
    if ((before->live.count < 2 && !erases) || (blocks_of(&before->live) & ~world->objects) != 0)
        return false;
    history = edit(volume);
    for (size_t i = 0; i < before->live.count; i++)
        tide__catalog_replace(&history->live, before->live.list[i]->entry.name,
                              erases ? MARK_ERASED : MARK_COMPACTED);
    if (samples != 0)
        add_block(world, history, samples, history->live.last + 1);
    (void)tide__catalog_next_index(&history->live);
    tide__tombstones_expire(&history->live);
    return true;
}

static bool undelete(struct world *world, struct volume *volume, unsigned of_deletions)
{
    const struct undelete request = {.of_deletions = of_deletions != 0};
    const struct history *before = volume->history;
    struct catalog restored = {.count = 0};
    uint64_t changes = 0;

    for (size_t i = 0; i < before->marked.count; i++)
        if (tide__undelete_wants(before, &request, before->marked.list[i]) &&
            (bit_of(before->marked.list[i]->entry.name) & world->objects) != 0)
            assert_int_equal(tide__catalog_add(&restored, &before->marked.list[i]->entry), TIDE_OK);
    assert_int_equal(tide__undelete_apply(before, &request, &restored, edit(volume), &changes),
                     TIDE_OK);
    (void)tide__catalog_next_index(&volume->history->live);
    changes += restored.count;
    tide__catalog_deinit(&restored);
    check((samples_of(before, UINT64_MAX) & ~samples_of(volume->history, UINT64_MAX)) == 0,
          "an undelete hides a sample");
    counts.undeleted += samples_of(before, UINT64_MAX) != samples_of(volume->history, UINT64_MAX);
    return changes > 0;
}

/* The process starts again, which changes nothing but its chain. */
static bool restart(struct world *world, struct volume *volume, unsigned unused)
{
    (void)unused;
    return decide(world, volume).action != WRITER_STOP;
}

static bool take_over(struct world *world, struct volume *volume, unsigned unused)
{
    const struct writer_decision decision = decide(world, volume);

    (void)unused;
    volume->take_over = decision.next_epoch;
    counts.takeovers += decision.action == WRITER_STOP;
    return decision.action == WRITER_STOP;
}

/* A new installation starts with an empty volume, and takes the store over. */
static bool start_empty(struct world *world, struct volume *volume, unsigned unused)
{
    (void)unused;
    if (volume == world->copies || has_rival_manifests(world))
        return false;
    *volume = (struct volume){.id = 2 + world->record.epoch,
                              .take_over = world->record.epoch + 1,
                              .history = history_new()};
    adopt(world, volume);
    return true;
}

static bool take_snapshot(struct world *world, struct volume *volume, unsigned unused)
{
    const bool is_first = world->snapshot.id == 0;

    (void)unused;
    world->snapshot = *volume;
    return is_first;
}

/* On the machine of the original, this is a rollback, and on the other one, a clone. The
 * configuration is that of today, with any takeover that was left in it. */
static bool restore(struct world *world, struct volume *volume, unsigned unused)
{
    const uint32_t configured = world->copies[0].take_over;

    (void)unused;
    *volume = world->snapshot;
    volume->take_over = configured;
    return volume->id != 0;
}

static bool arrive_late(struct world *world, struct volume *volume, unsigned unused)
{
    (void)unused;
    if (world->late == NULL || volume != world->copies)
        return false;
    store_manifest(world, &world->late_logged, world->late, world->late_deleted);
    world->late = NULL;
    return true;
}

static const struct event {
    const char *name;
    bool (*run)(struct world *world, struct volume *volume, unsigned argument);
    unsigned argument;
    enum outcome outcome;
} events[] = {
    {"write", write_samples, 2, CRASH_BEFORE_LOG},
    {"flush", flush, 0, CONFIRMED},
    {"flush, and crash", flush, 0, CRASH_BEFORE_LOG},
    {"delete all", delete_samples, ALL_SAMPLES, CONFIRMED},
    {"delete the second sample", delete_samples, 2, CONFIRMED},
    {"delete all, and crash", delete_samples, ALL_SAMPLES, CRASH_BEFORE_LOG},
    {"compact", compact, 0, CONFIRMED},
    {"undelete deletions", undelete, true, CONFIRMED},
    {"undelete blocks", undelete, false, CONFIRMED},
    {"start", restart, 0, CONFIRMED},
    {"start, and crash while the manifest is on its way", restart, 0, CRASH_AFTER_LOG},
    {"that manifest arrives", arrive_late, 0, CRASH_BEFORE_LOG},
    {"take over", take_over, 0, CONFIRMED},
    {"take over, and crash while the manifest is on its way", take_over, 0, CRASH_AFTER_LOG},
    {"start empty", start_empty, 0, CONFIRMED},
    {"take a snapshot", take_snapshot, 0, CRASH_BEFORE_LOG},
    {"restore the snapshot", restore, 0, CRASH_BEFORE_LOG},
};
#define EVENT_COUNT (sizeof(events) / sizeof(events[0]))

/* ---- Stories ---- */

static void free_histories(size_t kept)
{
    while (made_count > kept) {
        tide__history_deinit(made[--made_count]);
        tide_mem_free(made[made_count]);
    }
}

static bool happens(struct world *world, int copy, const struct event *event)
{
    struct volume *volume = &world->copies[copy];

    story[story_length] = event->name;
    story_copies[story_length++] = copy;
    if (volume->id == 0 && event->run != restore && event->run != start_empty)
        return false;
    if (!event->run(world, volume, event->argument))
        return false;
    visit(world, copy, event->outcome);
    check_store(world);
    return true;
}

static void go_on(const struct world *world, int events_left)
{
    counts.stories++;
    for (size_t i = 0; events_left > 0 && i < EVENT_COUNT * COPIES; i++) {
        const size_t kept = made_count;
        struct world next = *world;

        if (happens(&next, (int)(i % COPIES), &events[i / COPIES]))
            go_on(&next, events_left - 1);
        story_length--;
        free_histories(kept);
    }
}

/* Tells all stories of so many events after those that are named, which end with NULL. */
static void tell_all(const char *const *beginning, int event_count)
{
    struct world world = {.copies = {{.id = 1, .head = 1, .history = history_new()}}};

    story_length = 0;
    for (; *beginning != NULL; beginning++) {
        const struct event *event = events;

        while (strcmp(event->name, *beginning) != 0)
            event++;
        assert_true(happens(&world, 0, event));
    }
    assert_true(story_length + event_count <= EVENTS_MAX);
    go_on(&world, event_count);
    free_histories(0);
}

/* With a sanitizer, the stories of seven events can take longer than the 15 minutes of a test. */
static int story_events(void)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__)
    return 6;
#else
    return test_is_long() ? 7 : 6;
#endif
}

static void test_model__no_story_loses_a_sample(void **state)
{
    (void)state;
    tell_all((const char *const[]){"flush", NULL}, story_events());
    tell_all((const char *const[]){"flush", "write", "take a snapshot", NULL}, story_events());
    printf("%llu stories\n", (unsigned long long)counts.stories);
    assert_true(counts.fenced > 0 && counts.takeovers > 0 && counts.refused > 0);
}

/* Stories with a deletion in each of its three lists are too long to be reached from the start. */
static void test_model__no_story_repeats_a_deletion_that_was_undone(void **state)
{
    (void)state;
    counts.undeleted = 0;
    tell_all(
        (const char *const[]){"write", "flush", "delete all", "compact", "take a snapshot", NULL},
        story_events());
    printf("%llu stories\n", (unsigned long long)counts.stories);
    assert_true(counts.undeleted > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_model__no_story_loses_a_sample),
        cmocka_unit_test(test_model__no_story_repeats_a_deletion_that_was_undone),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
