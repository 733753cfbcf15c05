/* The catalog of a shard: its blocks and tombstones, and which of them retention removes. */
#include "catalog_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/signal/block_name.h"

/* Size of an encoded matcher without its texts. */
#define MATCHER_BYTES 16u
/* Marked blocks may have so many times the tombstones that live ones may have. */
#define RETAINED_FACTOR 4u

static bool is_downsampled_block(const struct tide_block_entry *entry)
{
    return tide_level_resolution_ms(entry->level) > 0;
}

/* ---- Changes ---- */

/* Aggregates have times up to this long after their samples. */
#define RESOLUTION_MS_MAX tide_resolutions_ms[TIDE_RESOLUTIONS - 1]

/* Returns the end of the longest interval that contains a time. One that would end at
 * midnight ends just before it. */
static int64_t interval_end_of(int64_t time_ms)
{
    const int64_t rest_ms = (RESOLUTION_MS_MAX - time_ms % RESOLUTION_MS_MAX) % RESOLUTION_MS_MAX;
    const int64_t end_ms = tide_saturating_add(time_ms, rest_ms);

    return rest_ms > 0 && end_ms % (24 * INT64_C(3600000)) == 0 ? end_ms - 1 : end_ms;
}

static void note_change(const struct catalog *blocks, enum tide_signal_id signal,
                        struct tide_slice tenant, int64_t min_ms, int64_t max_ms)
{
    if (blocks->changed != NULL)
        blocks->changed(blocks->changed_context, signal, tenant, min_ms, max_ms);
}

/* Notes that a block was added, has another index, or is gone. If it is gone, its downsampled
 * blocks may now be read in place of its samples. */
static void note_block(const struct catalog *blocks, const struct tide_block_entry *entry,
                       bool gone)
{
    note_change(blocks, entry->signal, entry->tenant, entry->min_ms,
                gone || is_downsampled_block(entry) ? entry->max_ms + RESOLUTION_MS_MAX
                                                    : entry->max_ms);
}

/* Notes a deletion. It hides whole downsampling intervals, also those that it covers only in
 * part. */
static void note_tombstone(const struct catalog *blocks, const struct tide_tombstone *t)
{
    note_change(
        blocks, t->signal, t->tenant,
        t->min_ms < INT64_MIN + RESOLUTION_MS_MAX ? INT64_MIN : t->min_ms - RESOLUTION_MS_MAX,
        t->max_ms > INT64_MAX - RESOLUTION_MS_MAX ? INT64_MAX : t->max_ms + RESOLUTION_MS_MAX);
}

/* ---- Blocks ---- */

/* Returns the place of the name in the list, or where it would be inserted. */
static size_t place_of(const struct catalog *blocks, struct tide_slice name)
{
    size_t low = 0, high = blocks->count;

    TIDE_SEARCH(low, high, mid, tide_slice_cmp(blocks->list[mid]->entry.name, name) < 0);
    return low;
}

static bool is_at(const struct catalog *blocks, size_t i, struct tide_slice name)
{
    return i < blocks->count && tide_slice_eq(blocks->list[i]->entry.name, name);
}

const struct tide_block_entry *tide__catalog_at(const struct catalog *blocks, size_t i)
{
    TIDE_ASSERT(i < blocks->count);
    return &blocks->list[i]->entry;
}

struct block *tide__catalog_block(const struct catalog *blocks, struct tide_slice name)
{
    const size_t at = place_of(blocks, name);

    return is_at(blocks, at, name) ? blocks->list[at] : NULL;
}

const struct tide_block_entry *tide__catalog_find(const struct catalog *blocks,
                                                  struct tide_slice name)
{
    const struct block *block = tide__catalog_block(blocks, name);

    return block == NULL ? NULL : &block->entry;
}

bool tide__catalog_has(const struct catalog *blocks, struct tide_slice name)
{
    return tide__catalog_find(blocks, name) != NULL;
}

/* Gets the range of the tenant's blocks around a position. Names begin with the tenant, so its
 * blocks are adjacent, and a change takes no longer with thousands of other tenants. */
static void tenant_places(const struct catalog *blocks, struct tide_slice tenant, size_t at,
                          size_t *first, size_t *end)
{
    *first = *end = at;
    while (*first > 0 && tide_slice_eq(blocks->list[*first - 1]->entry.tenant, tenant))
        --*first;
    while (*end < blocks->count && tide_slice_eq(blocks->list[*end]->entry.tenant, tenant))
        ++*end;
}

bool tide__catalog_use_index(const struct catalog *blocks, struct tide_slice tenant,
                             struct tide_slice name, uint64_t index)
{
    size_t first, end;

    tenant_places(blocks, tenant, place_of(blocks, name), &first, &end);
    for (size_t i = first; i < end; i++)
        if (blocks->list[i]->entry.index == index)
            return true;
    return false;
}

bool tide__block_is_shared(const struct tide_block_entry *entry)
{
    struct tide_block_name target;

    return entry->share > 0 || tide_block_name_target(entry->name, &target);
}

bool tide__blocks_overlap(const struct tide_block_entry *a, const struct tide_block_entry *b)
{
    return a->signal == b->signal && a->min_ms <= b->max_ms && a->max_ms >= b->min_ms &&
           tide_slice_eq(a->tenant, b->tenant);
}

uint64_t tide__catalog_next_index(struct catalog *blocks)
{
    TIDE_ASSERT(blocks->last % 2 == 0); /* Odd indexes are for compactions. */
    return blocks->last += 2;
}

/* Count a block that has entered the list, and one that leaves it. */
static void block_enter(struct catalog *blocks, const struct tide_block_entry *entry)
{
    blocks->bytes += tide_block_part(entry, entry->bytes);
    if (entry->max_ms > blocks->newest_ms[entry->signal])
        blocks->newest_ms[entry->signal] = entry->max_ms;
    note_block(blocks, entry, false);
}

static void block_leave(struct catalog *blocks, const struct tide_block_entry *entry)
{
    blocks->bytes -= tide_block_part(entry, entry->bytes);
    note_block(blocks, entry, true);
}

static struct block *block_new(const struct catalog *blocks, const struct tide_block_entry *entry,
                               struct mark mark)
{
    struct block *block = tide_mem_new(sizeof(*block) + entry->tenant.len + entry->name.len);
    uint8_t *text;

    if (block == NULL)
        return NULL;
    text = (uint8_t *)(block + 1);
    block->entry = *entry;
    block->mark = mark;
    tide_copy(text, entry->tenant.ptr, entry->tenant.len);
    memcpy(text + entry->tenant.len, entry->name.ptr, entry->name.len);
    block->entry.tenant.ptr = text;
    block->entry.name.ptr = text + entry->tenant.len;
    if (blocks->readers_epoch != NULL) {
        block->seen_ms = tide_clock_mono_ms();
        block->readers_epoch = atomic_load(blocks->readers_epoch);
    }
    return block;
}

/* Frees a block that is no longer in the list. */
static void block_free(struct catalog *blocks, struct block *block)
{
    block_leave(blocks, &block->entry);
    tide_mem_free(block);
}

bool tide__catalog_remove(struct catalog *blocks, struct tide_slice name)
{
    const size_t at = place_of(blocks, name);

    if (!is_at(blocks, at, name))
        return false;
    block_free(blocks, blocks->list[at]);
    blocks->count--;
    memmove(&blocks->list[at], &blocks->list[at + 1],
            (blocks->count - at) * sizeof(struct block *));
    return true;
}

enum tide_err tide__catalog_put(struct catalog *blocks, const struct tide_block_entry *entry,
                                struct mark mark)
{
    const size_t place = place_of(blocks, entry->name);
    struct block *block;
    const enum tide_err err = tide_mem_grow((void **)&blocks->list, &blocks->capacity,
                                            blocks->count + 1, sizeof(struct block *));

    TIDE_ASSERT(entry->name.len > 0);
    TIDE_ASSERT(entry->signal < TIDE_SIGNALS);
    if (err != TIDE_OK)
        return err;
    block = block_new(blocks, entry, mark);
    if (block == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (is_at(blocks, place, block->entry.name)) {
        /* No query has begun to read it since it was first marked. */
        block->seen_ms = blocks->list[place]->seen_ms;
        block->readers_epoch = blocks->list[place]->readers_epoch;
        block_free(blocks, blocks->list[place]);
    } else {
        memmove(&blocks->list[place + 1], &blocks->list[place],
                (blocks->count - place) * sizeof(struct block *));
        blocks->count++;
    }
    blocks->list[place] = block;
    block_enter(blocks, &block->entry);
    if (blocks->marked != NULL) /* A live block must never have a mark. */
        (void)tide__catalog_remove(blocks->marked, block->entry.name);
    return TIDE_OK;
}

enum tide_err tide__catalog_add(struct catalog *blocks, const struct tide_block_entry *entry)
{
    if (tide__catalog_has(blocks, entry->name))
        return TIDE_ERR_EXISTS;
    return tide__catalog_put(blocks, entry, (struct mark){.state = MARK_NONE});
}

/* Marks a block that leaves the list. Without room for the mark, its object is never deleted. */
static void mark_block(const struct catalog *blocks, const struct block *block,
                       enum mark_reason reason)
{
    const bool loses_data = reason == MARK_RETENTION || reason == MARK_ERASED;
    const struct mark mark = {loses_data ? MARK_RESTORABLE : MARK_FINAL, reason, blocks->uptime_ms};

    if (blocks->marked != NULL && blocks->marked->count < TIDE__MARKS_MAX)
        (void)!tide__catalog_put(blocks->marked, &block->entry, mark);
}

void tide__catalog_retire(struct catalog *blocks, struct tide_slice name, enum mark_reason reason)
{
    const struct block *block = tide__catalog_block(blocks, name);

    TIDE_ASSERT(block != NULL);
    mark_block(blocks, block, reason);
    (void)tide__catalog_remove(blocks, name);
}

/* ---- Downsampled blocks in place of raw blocks ---- */

/* Returns whether the first block has the downsampled data of the second. */
static bool is_made_of(const struct tide_block_entry *rows, const struct tide_block_entry *block)
{
    return is_downsampled_block(rows) && !is_downsampled_block(block) &&
           rows->index == block->index && rows->signal == block->signal &&
           tide_slice_eq(rows->tenant, block->tenant);
}

const struct tide_block_entry *tide__catalog_raw_block(const struct catalog *blocks,
                                                       const struct tide_block_entry *entry)
{
    for (size_t i = 0; is_downsampled_block(entry) && i < blocks->count; i++) {
        const struct tide_block_entry *raw = &blocks->list[i]->entry;

        if (is_made_of(entry, raw) && tide__blocks_overlap(entry, raw))
            return raw;
    }
    return NULL;
}

void tide__catalog_replace(struct catalog *blocks, struct tide_slice name, enum mark_reason reason)
{
    const size_t at = place_of(blocks, name);
    struct block *gone;
    size_t kept, end;

    if (!is_at(blocks, at, name))
        return;
    gone = blocks->list[at];
    tenant_places(blocks, gone->entry.tenant, at, &kept, &end);
    for (size_t i = kept; i < end; i++) {
        if (i == at)
            continue;
        if (is_made_of(&blocks->list[i]->entry, &gone->entry)) {
            mark_block(blocks, blocks->list[i], reason);
            block_free(blocks, blocks->list[i]);
        } else {
            blocks->list[kept++] = blocks->list[i];
        }
    }
    memmove(&blocks->list[kept], &blocks->list[end],
            (blocks->count - end) * sizeof(struct block *));
    TIDE_ASSERT(kept < end); /* At least the block itself is gone. */
    blocks->count -= end - kept;
    mark_block(blocks, gone, reason);
    block_free(blocks, gone);
}

void tide__catalog_reindex(struct catalog *blocks, struct tide_slice name, uint64_t index)
{
    const size_t at = place_of(blocks, name);
    size_t first, end;

    if (!is_at(blocks, at, name))
        return;
    tenant_places(blocks, blocks->list[at]->entry.tenant, at, &first, &end);
    for (size_t i = first; i < end; i++)
        if (is_made_of(&blocks->list[i]->entry, &blocks->list[at]->entry))
            blocks->list[i]->entry.index = index;
    blocks->list[at]->entry.index = index;
    note_block(blocks, &blocks->list[at]->entry, true);
}

/* ---- What is no longer kept ---- */

/* The blocks of one tenant, of which only those of one signal count. */
struct group {
    struct block *const *list;
    size_t count;
    enum tide_signal_id signal;
    bool omits_shared;
};

/* Returns whether the i-th block is of the signal, and downsampled if and only if `rows` is set. A
 * raw block that is retained in place of downsampled ones counts as downsampled. */
static bool is_member(const struct group *group, size_t i, bool rows)
{
    const struct tide_block_entry *entry = &group->list[i]->entry;

    return entry->signal == group->signal &&
           (is_downsampled_block(entry) || entry->skipped_resolutions > 0) == rows &&
           !(group->omits_shared && entry->share > 0);
}

/* Returns the size of all blocks with a sample at since_ms or later: either the downsampled or the
 * raw ones. */
static uint64_t bytes_since(const struct group *group, bool rows, int64_t since_ms)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < group->count; i++)
        if (group->list[i]->entry.max_ms >= since_ms && is_member(group, i, rows))
            bytes += tide_block_part(&group->list[i]->entry, group->list[i]->entry.bytes);
    return bytes;
}

/* Returns the earliest time from which on blocks have at most bytes_max. The newest block without
 * samples of the future always stays. */
static int64_t fitting_since(const struct group *group, bool rows, uint64_t bytes_max,
                             int64_t newest_ms)
{
    int64_t low = INT64_MAX, high = INT64_MIN;

    if (bytes_since(group, rows, INT64_MIN) <= bytes_max)
        return INT64_MIN;
    for (size_t i = 0; i < group->count; i++) {
        const int64_t max_ms = group->list[i]->entry.max_ms;

        if (!is_member(group, i, rows))
            continue;
        low = max_ms < low ? max_ms : low;
        if (max_ms > high && max_ms <= newest_ms)
            high = max_ms;
    }
    if (high == INT64_MIN)
        return INT64_MIN;
    while (low < high) {
        const int64_t mid = low + (int64_t)(((uint64_t)high - (uint64_t)low) / 2);

        if (bytes_since(group, rows, mid) <= bytes_max)
            high = mid;
        else
            low = mid + 1;
    }
    return low;
}

/* Blocks of a tenant are kept if they have a sample at this time or later. */
struct kept_since {
    int64_t samples_ms;
    int64_t rows_ms[TIDE_RESOLUTIONS];
};

static struct kept_since kept_in_time(const struct tide_signal_retention *retention, int64_t now_ms)
{
    struct kept_since since = {.samples_ms = tide__time_before(now_ms, retention->time_ms)};
    int64_t *const longest_ms = &since.rows_ms[TIDE_RESOLUTIONS - 1];

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        since.rows_ms[i] = retention->rows_ms[i] == 0
                               ? since.samples_ms
                               : tide__time_before(now_ms, retention->rows_ms[i]);
    /* A raw block without downsampled blocks would be downsampled again. */
    *longest_ms = *longest_ms < since.samples_ms ? *longest_ms : since.samples_ms;
    return since;
}

/* Applies the size limit. Raw blocks are deleted before their downsampled blocks. Downsampled
 * blocks may use what raw blocks leave, or half of the limit if that is more. Otherwise those of
 * past years would take all of it, and new samples would be deleted before they are downsampled. */
static struct kept_since kept_in_size(const struct group *group, uint64_t bytes_max,
                                      int64_t newest_ms, struct kept_since since)
{
    const uint64_t samples = bytes_since(group, false, INT64_MIN);
    const uint64_t room = samples < bytes_max / 2 ? bytes_max - samples : bytes_max / 2;
    const int64_t fitting_ms = fitting_since(group, true, room, newest_ms);
    const uint64_t rows = bytes_since(group, true, fitting_ms);
    const int64_t samples_ms =
        fitting_since(group, false, rows < bytes_max ? bytes_max - rows : 0, newest_ms);

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        since.rows_ms[i] = tide_max_i64(since.rows_ms[i], fitting_ms);
    since.samples_ms = tide_max_i64(tide_max_i64(since.samples_ms, fitting_ms), samples_ms);
    return since;
}

void tide__catalog_find_cut(const struct catalog *blocks, int64_t newest_ms, Store__Expire *cut)
{
    const struct group group = {blocks->list, blocks->count, (enum tide_signal_id)cut->signal,
                                true};
    const struct kept_since all = {INT64_MIN, {INT64_MIN, INT64_MIN}};
    const struct kept_since since = kept_in_size(&group, cut->bytes_max, newest_ms, all);

    cut->samples_ms = since.samples_ms;
    cut->rows_ms = since.rows_ms[0];
}

static bool is_kept(const struct tide_block_entry *entry, const struct kept_since *since)
{
    int64_t since_ms = since->samples_ms;

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        if (tide_level_resolution_ms(entry->level) == tide_resolutions_ms[i])
            since_ms = since->rows_ms[i];
    for (size_t i = 0; i < entry->skipped_resolutions; i++)
        since_ms = tide_min_i64(since_ms, since->rows_ms[i]);
    return entry->max_ms >= since_ms;
}

/* What one set of settings keeps of the blocks of one tenant and signal. */
struct policy {
    struct group group;
    struct kept_since in_time, since; /* By age alone, and by age and size. */
    bool waits;                       /* Samples stay until they are downsampled. */
};

/* Advances to the next tenant and signal that have blocks, or returns false at the end. Begin with
 * a group of zeros. Names begin with the tenant, so the blocks of one stand together. */
static bool group_next(const struct catalog *blocks, struct group *group)
{
    size_t first = group->list == NULL ? 0 : (size_t)(group->list - blocks->list), end;
    enum tide_signal_id next = TIDE_SIGNALS;

    for (size_t i = 0; i < group->count; i++) {
        const enum tide_signal_id signal = group->list[i]->entry.signal;

        next = signal > group->signal && signal < next ? signal : next;
    }
    if (next != TIDE_SIGNALS) {
        group->signal = next;
        return true;
    }
    first += group->count;
    for (end = first; end < blocks->count && tide_slice_eq(blocks->list[end]->entry.tenant,
                                                           blocks->list[first]->entry.tenant);
         end++)
        next = blocks->list[end]->entry.signal < next ? blocks->list[end]->entry.signal : next;
    if (end == first)
        return false;
    *group = (struct group){&blocks->list[first], end - first, next, false};
    return true;
}

static struct policy policy_of(const struct group *group, const struct shard_settings *settings,
                               uint32_t size_factor, const struct expiry *expiry)
{
    const struct tide_slice tenant = group->list[0]->entry.tenant;
    const struct tide_signal_retention retention =
        tide__shard_settings_retention(settings, group->signal, tenant);
    uint64_t bytes_max = retention.bytes_max;
    struct policy p = {
        .group = *group,
        .in_time = kept_in_time(&retention, expiry->now_ms),
        .waits = tide__shard_settings_downsampling_wait(settings, group->signal, tenant) > 0};

    if (size_factor > 0)
        bytes_max *= size_factor; /* One shard may have all data of the tenant. */
    else if (expiry->range != NULL)
        bytes_max = tide_shard_range_part(expiry->range, tide_tenant_hash(tenant), bytes_max);
    p.since =
        bytes_max == 0 ? p.in_time : kept_in_size(group, bytes_max, expiry->newest_ms, p.in_time);
    if (expiry->cut != NULL) {
        p.since.samples_ms = tide_max_i64(p.since.samples_ms, expiry->cut->samples_ms);
        for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
            p.since.rows_ms[i] = tide_max_i64(p.since.rows_ms[i], expiry->cut->rows_ms);
    }
    return p;
}

/* Returns whether `late` has samples that compaction will add to the block. Compacted blocks that
 * span several block ranges stay apart. */
static bool joins(const struct tide_block_entry *late, const struct tide_block_entry *block)
{
    return late != block && late->signal == block->signal && !is_downsampled_block(late) &&
           late->min_ms <= block->max_ms && late->max_ms >= block->min_ms &&
           (late->level == 0 ||
            (uint64_t)late->max_ms - (uint64_t)late->min_ms < (uint64_t)TIDE_BLOCK_RANGE_MS);
}

/* Returns whether retained downsampled blocks cover all samples of the block's time range.
 * Out-of-order samples cannot be added to them once the raw block is gone. */
static bool is_downsampled(const struct policy *p, const struct tide_block_entry *block)
{
    bool found = false;

    for (size_t i = 0; i < p->group.count; i++) {
        const struct tide_block_entry *other = &p->group.list[i]->entry;

        if (joins(other, block))
            return false;
        found = found || (is_made_of(other, block) && is_kept(other, &p->since));
    }
    return found;
}

static bool keeps(const struct policy *p, const struct tide_block_entry *entry)
{
    const bool waits = p->waits || entry->skipped_resolutions > 0;

    if (is_kept(entry, &p->since))
        return true;
    for (size_t i = 0; waits && !is_downsampled_block(entry) && i < TIDE_RESOLUTIONS; i++)
        if (entry->max_ms >= p->since.rows_ms[i])
            return !is_downsampled(p, entry);
    return false;
}

/* Returns whether an expired block has a replacement: it has samples that are downsampled, or
 * aggregates that go together with such samples. */
static bool is_replaced(const struct policy *p, const struct tide_block_entry *entry)
{
    for (size_t i = 0; is_downsampled_block(entry) && i < p->group.count; i++)
        if (is_made_of(entry, &p->group.list[i]->entry))
            return !keeps(p, &p->group.list[i]->entry) &&
                   is_downsampled(p, &p->group.list[i]->entry);
    return !is_downsampled_block(entry) && entry->skipped_resolutions == 0 &&
           is_downsampled(p, entry);
}

/* Returns whether the block stays only for the grace period. */
static bool has_grace(const struct policy *p, const struct policy *previous,
                      const struct tide_block_entry *entry)
{
    return !keeps(p, entry) && keeps(previous, entry) && !is_replaced(p, entry);
}

static void gone_add(struct expired_blocks *gone, const struct tide_block_entry *entry)
{
    gone->newest_ms =
        gone->blocks == 0 ? entry->max_ms : tide_max_i64(gone->newest_ms, entry->max_ms);
    gone->blocks++;
    gone->samples += tide_block_part(entry, entry->samples);
    gone->bytes += tide_block_part(entry, entry->bytes);
}

/* Flags the blocks of one tenant that are not kept, and reports them. */
static void flag_expired(const struct policy *p, const struct policy *previous,
                         const struct expiry *expiry)
{
    struct expired_blocks gone[2] = {{.signal = p->group.signal}, {.signal = p->group.signal}};

    for (size_t i = 0; i < p->group.count; i++) {
        const struct tide_block_entry *entry = &p->group.list[i]->entry;

        if (entry->signal != p->group.signal)
            continue;
        p->group.list[i]->expired = !keeps(p, entry) && !has_grace(p, previous, entry);
        if (p->group.list[i]->expired)
            gone_add(&gone[is_kept(entry, &p->in_time)], entry);
    }
    for (int by_size = 0; by_size < 2 && expiry->gone != NULL; by_size++)
        if (gone[by_size].blocks > 0)
            expiry->gone(expiry->context, p->group.list[0]->entry.tenant, &gone[by_size],
                         by_size == 1);
}

void tide__catalog_expire(struct catalog *blocks, const struct shard_settings *settings,
                          const struct expiry *expiry)
{
    size_t kept = 0;

    for (struct group group = {.list = NULL}; group_next(blocks, &group);) {
        struct policy p, previous;

        if (expiry->cut != NULL &&
            (expiry->cut->signal != group.signal ||
             !tide_slice_eq(tide_proto_slice(expiry->cut->tenant), group.list[0]->entry.tenant)))
            continue;
        p = policy_of(&group, settings, settings->size_factor, expiry);
        previous = expiry->previous == NULL
                       ? p
                       : policy_of(&group, expiry->previous, settings->size_factor, expiry);
        flag_expired(&p, &previous, expiry);
    }
    for (size_t i = 0; i < blocks->count; i++) {
        if (blocks->list[i]->expired) {
            mark_block(blocks, blocks->list[i], MARK_RETENTION);
            block_free(blocks, blocks->list[i]);
        } else {
            blocks->list[kept++] = blocks->list[i];
        }
    }
    blocks->count = kept;
    tide__tombstones_expire(blocks);
}

void tide__catalog_find_at_risk(const struct catalog *blocks, const struct shard_settings *settings,
                                const struct expiry *expiry)
{
    for (struct group group = {.list = NULL}; group_next(blocks, &group);) {
        const struct tide_slice tenant = group.list[0]->entry.tenant;
        /* What a lower size will delete depends on other shards. The part of this one estimates it.
         */
        const bool is_lower =
            tide__shard_settings_keep_fewer_bytes(expiry->previous, settings, group.signal, tenant);
        const struct policy p =
            policy_of(&group, settings, is_lower ? 0 : settings->size_factor, expiry);
        const struct policy previous =
            policy_of(&group, expiry->previous, settings->size_factor, expiry);
        const int64_t selected_ms = tide__time_before(
            expiry->now_ms, tide__shard_settings_new_selector_time(expiry->previous, settings,
                                                                   group.signal, tenant));
        /* A block that stays may still lose its old part, as soon as a compaction splits it. */
        const int64_t cut_ms = tide__retention_new_cut(expiry->previous, settings, group.signal,
                                                       tenant, expiry->now_ms);
        struct expired_blocks risk = {.signal = group.signal};

        for (size_t i = 0; i < group.count; i++) {
            const struct tide_block_entry *entry = &group.list[i]->entry;

            if (entry->signal != group.signal)
                continue;
            if (has_grace(&p, &previous, entry) ||
                ((entry->min_ms < selected_ms ||
                  (entry->min_ms < cut_ms && !is_downsampled_block(entry))) &&
                 keeps(&p, entry)))
                gone_add(&risk, entry);
        }
        if (risk.blocks > 0)
            expiry->gone(expiry->context, tenant, &risk, false);
    }
}

/* ---- Tombstones ---- */

static void tombstone_free(struct tombstone *tombstone)
{
    if (tombstone == NULL)
        return;
    tide_tombstone_release(&tombstone->tombstone);
    tide_arena_free(tombstone->arena);
    tide_mem_free(tombstone);
}

bool tide__tombstone_hides(const struct tide_tombstone *tombstone,
                           const struct tide_block_entry *entry)
{
    return entry->index < tombstone->index && entry->signal == tombstone->signal &&
           entry->min_ms <= tombstone->max_ms && entry->max_ms >= tombstone->min_ms &&
           tide_slice_eq(entry->tenant, tombstone->tenant);
}

/* Returns whether one of the blocks from first up to, but not including, end may have samples that
 * the tombstone hides. */
static bool hides_some(const struct tide_tombstone *tombstone, const struct catalog *blocks,
                       size_t first, size_t end)
{
    for (size_t i = first; i < end; i++)
        if (tide__tombstone_hides(tombstone, &blocks->list[i]->entry) &&
            blocks->list[i]->mark.state != MARK_DELETED)
            return true;
    return false;
}

bool tide__tombstone_hides_some(const struct catalog *blocks,
                                const struct tide_tombstone *tombstone)
{
    return hides_some(tombstone, blocks, 0, blocks->count);
}

/* A tombstone with a step hides only what blocks have of the results of a rule. */
bool tide__archive_needs(const struct catalog *marked, const struct tide_tombstone *tombstone)
{
    return marked->archive_floor != 0 && marked->archive_floor < tombstone->index &&
           tombstone->step_ms == 0;
}

/* Returns whether a tombstone is needed for data that is in no block of the list. */
static bool is_needed_beside_blocks(const struct catalog *blocks,
                                    const struct tide_tombstone *tombstone)
{
    return (blocks->reserved_index != 0 && blocks->reserved_index < tombstone->index) ||
           tide__archive_needs(blocks, tombstone);
}

/* Gives up the marked blocks and the records that need a tombstone which cannot be kept. */
static void finalize_hidden(struct catalog *marked, const struct tide_tombstone *tombstone)
{
    if (tide__archive_needs(marked, tombstone)) {
        marked->archive_floor = tombstone->index;
        tide_log(TIDE_LOG_WARN, "ingester",
                 "too many deletions; the WAL archive no longer protects what came before this one",
                 "shard=%u", tombstone->shard);
    }
    for (size_t i = 0; i < marked->count; i++) {
        struct block *block = marked->list[i];

        if (block->mark.state == MARK_RESTORABLE && tide__tombstone_hides(tombstone, &block->entry))
            block->mark.state = MARK_FINAL;
    }
}

static bool has_room_to_retain(const struct catalog *marked)
{
    size_t bytes = 0;

    for (size_t i = 0; i < marked->tombstone_count; i++)
        bytes += marked->tombstones[i]->bytes;
    return marked->tombstone_count < (size_t)RETAINED_FACTOR * TIDE__TOMBSTONES_MAX &&
           bytes < TIDE__TOMBSTONES_BYTES_MAX;
}

enum tide_err tide__tombstone_note_end(struct catalog *marked, const struct tombstone *stone,
                                       bool is_reverted)
{
    const struct ended_tombstone ended = {stone->tombstone.index, stone->id, is_reverted};

    return tide__ended_put(&marked->ended, ended);
}

/* Takes over a tombstone that no live block needs. It stays if a marked block does, so that an
 * undelete brings back no data that was deleted on purpose. marked may be NULL. */
static void retain(struct catalog *marked, struct tombstone *stone)
{
    if (marked == NULL || !tide__tombstone_needed(marked, &stone->tombstone)) {
        tombstone_free(stone);
    } else if (has_room_to_retain(marked) &&
               tide_mem_grow((void **)&marked->tombstones, &marked->tombstone_capacity,
                             marked->tombstone_count + 1, sizeof(struct tombstone *)) == TIDE_OK) {
        marked->tombstones[marked->tombstone_count++] = stone;
    } else {
        finalize_hidden(marked, &stone->tombstone);
        tombstone_free(stone);
    }
}

bool tide__tombstone_needed(const struct catalog *blocks, const struct tide_tombstone *tombstone)
{
    return is_needed_beside_blocks(blocks, tombstone) ||
           tide__tombstone_hides_some(blocks, tombstone);
}

/* Blocks of one tenant that follow each other in the list. */
struct run {
    uint64_t tenant; /* Hash of its name. */
    size_t first, end;
};

static int by_tenant(const void *a, const void *b)
{
    const struct run *x = a, *y = b;

    return x->tenant < y->tenant ? -1 : x->tenant > y->tenant;
}

/* Returns the runs of all blocks, sorted by tenant, or NULL if there is no memory. */
static struct run *runs_new(const struct catalog *blocks, size_t *count)
{
    struct run *runs = tide_mem_array(blocks->count, sizeof(*runs));

    *count = 0;
    for (size_t first = 0, end; runs != NULL && first < blocks->count; first = end) {
        const struct tide_slice tenant = blocks->list[first]->entry.tenant;

        end = first + 1;
        while (end < blocks->count && tide_slice_eq(blocks->list[end]->entry.tenant, tenant))
            end++;
        runs[(*count)++] = (struct run){tide_hash64(tenant, 0), first, end};
    }
    tide_sort(runs, *count, sizeof(*runs), by_tenant);
    return runs;
}

/* Returns the same as tide__tombstone_needed(), but looks only at the blocks of the tenant. */
static bool is_needed(const struct catalog *blocks, const struct run *runs, size_t count,
                      const struct tide_tombstone *tombstone)
{
    const uint64_t tenant = tide_hash64(tombstone->tenant, 0);
    bool needed = is_needed_beside_blocks(blocks, tombstone);
    size_t at = 0, high = count;

    TIDE_SEARCH(at, high, mid, runs[mid].tenant < tenant);
    for (; !needed && at < count && runs[at].tenant == tenant; at++)
        needed = hides_some(tombstone, blocks, runs[at].first, runs[at].end);
    return needed;
}

/* Every compaction comes here, on the thread that applies the shard's Raft log. With thousands of
 * tombstones and tens of thousands of blocks, comparing each with each would take seconds. */
void tide__tombstones_expire(struct catalog *blocks)
{
    struct run *runs;
    size_t run_count, kept = 0;

    if (blocks->tombstone_count == 0)
        return;
    runs = runs_new(blocks, &run_count);
    for (size_t i = 0; i < blocks->tombstone_count; i++) {
        const struct tide_tombstone *t = &blocks->tombstones[i]->tombstone;

        if (runs == NULL ? tide__tombstone_needed(blocks, t)
                         : is_needed(blocks, runs, run_count, t)) {
            blocks->tombstones[kept++] = blocks->tombstones[i];
            continue;
        }
        /* All replicas must have the same live tombstones, so a lack of memory cannot keep one. */
        if (blocks->marked != NULL &&
            tide__tombstone_note_end(blocks->marked, blocks->tombstones[i], false) != TIDE_OK)
            tide_log(TIDE_LOG_WARN, "ingester", "no memory to record the end of a tombstone",
                     "shard=%u", t->shard);
        retain(blocks->marked, blocks->tombstones[i]);
    }
    blocks->tombstone_count = kept;
    tide_mem_free(runs);
}

bool tide__tombstones_accept(const struct catalog *blocks, struct tide_slice tenant, unsigned part)
{
    size_t count = 0, bytes = 0, all_bytes = 0;

    for (size_t i = 0; i < blocks->tombstone_count; i++) {
        const struct tombstone *stone = blocks->tombstones[i];

        all_bytes += stone->bytes;
        if (!tide_slice_eq(stone->tombstone.tenant, tenant))
            continue;
        count++;
        bytes += stone->bytes;
    }
    return blocks->tombstone_count < TIDE__TOMBSTONES_MAX / part &&
           count < TIDE__TOMBSTONES_TENANT_MAX / part &&
           all_bytes < TIDE__TOMBSTONES_BYTES_MAX / part &&
           bytes < TIDE__TOMBSTONES_TENANT_BYTES_MAX / part;
}

static uint64_t hash_number(uint64_t hash, uint64_t number)
{
    uint8_t bytes[sizeof(number)];

    for (size_t i = 0; i < sizeof(bytes); i++)
        bytes[i] = (uint8_t)(number >> (8 * i));
    return tide_hash64((struct tide_slice){bytes, sizeof(bytes)}, hash);
}

/* Edits and manifests name tombstones by this hash, so it must never change. */
static uint64_t tombstone_id(const struct tide_tombstone *t)
{
    uint64_t hash = tide_hash64(t->tenant, t->index);

    hash = hash_number(hash, t->signal);
    hash = hash_number(hash, (uint64_t)t->min_ms);
    hash = hash_number(hash, (uint64_t)t->max_ms);
    hash = hash_number(hash, (uint64_t)t->step_ms);
    for (size_t i = 0; i < t->matcher_count; i++) {
        hash = hash_number(hash, t->matchers[i].op);
        hash = tide_hash64(t->matchers[i].name, hash);
        hash = tide_hash64(t->matchers[i].value, hash);
    }
    for (size_t i = 0; i < t->line_filter_count; i++)
        hash = tide_hash64(t->line_filters[i].text, hash_number(hash, t->line_filters[i].op));
    return tide_hash64(t->item_ids, hash);
}

static enum tide_err tombstone_new(const Store__Tombstone *message, uint32_t shard, uint64_t index,
                                   struct tombstone **out)
{
    struct tombstone *stone = tide_mem_new(sizeof(*stone));
    struct tide_tombstone *t;
    enum tide_err err;

    if (stone == NULL)
        return TIDE_ERR_NO_MEMORY;
    t = &stone->tombstone;
    stone->arena = tide_arena_new(0);
    err = stone->arena == NULL ? TIDE_ERR_NO_MEMORY
                               : tide_tombstone_from_message(message, stone->arena, t);
    if (err != TIDE_OK) {
        tombstone_free(stone);
        return err;
    }
    t->shard = shard;
    t->index = index;
    stone->id = tombstone_id(t);
    stone->bytes = t->item_ids.len;
    for (size_t i = 0; i < t->matcher_count; i++)
        stone->bytes += t->matchers[i].name.len + t->matchers[i].value.len + MATCHER_BYTES;
    for (size_t i = 0; i < t->line_filter_count; i++)
        stone->bytes += t->line_filters[i].text.len + MATCHER_BYTES;
    *out = stone;
    return TIDE_OK;
}

enum tide_err tide__tombstones_add_at(struct catalog *blocks, const Store__Tombstone *message,
                                      uint32_t shard, uint64_t index, int64_t added_ms)
{
    struct tombstone *stone;
    enum tide_err err = tide_mem_grow((void **)&blocks->tombstones, &blocks->tombstone_capacity,
                                      blocks->tombstone_count + 1, sizeof(struct tombstone *));

    if (err == TIDE_OK)
        err = tombstone_new(message, shard, index, &stone);
    if (err != TIDE_OK)
        return err;
    stone->added_ms = added_ms;
    blocks->tombstones[blocks->tombstone_count++] = stone;
    blocks->overwrites += stone->tombstone.step_ms > 0;
    note_tombstone(blocks, &stone->tombstone);
    return TIDE_OK;
}

enum tide_err tide__tombstones_add(struct catalog *blocks, const Store__Tombstone *message,
                                   uint32_t shard, uint64_t index)
{
    return tide__tombstones_add_at(blocks, message, shard, index, blocks->uptime_ms);
}

enum tide_err tide__tombstones_copy(struct catalog *blocks, const struct tombstone *stone,
                                    uint64_t index)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Store__Tombstone *message =
        arena == NULL ? NULL : tide_tombstone_to_message(&stone->tombstone, arena);
    const enum tide_err err = message == NULL
                                  ? TIDE_ERR_NO_MEMORY
                                  : tide__tombstones_add_at(blocks, message, stone->tombstone.shard,
                                                            index, stone->added_ms);

    tide_arena_free(arena);
    return err;
}

void tide__tombstones_add_for_marked(struct catalog *blocks, const Store__Tombstone *message,
                                     uint32_t shard)
{
    /* A message with item ids has the step -1, only to keep older programs from misreading it. */
    const int64_t step_ms = message->item_ids.len > 0 ? 0 : message->step_ms;
    /* The next flush gets this index, so the tombstone applies to all blocks so far, and no other.
     */
    const struct tide_tombstone range = {.signal = (enum tide_signal_id)message->signal,
                                         .shard = shard,
                                         .index = blocks->last + 2,
                                         .step_ms = step_ms,
                                         .tenant = tide_proto_slice(message->tenant),
                                         .min_ms = message->min_ms,
                                         .max_ms = message->max_ms};
    struct tombstone *stone;

    if (blocks->marked == NULL || !tide__tombstone_needed(blocks->marked, &range))
        return;
    if (tombstone_new(message, shard, range.index, &stone) != TIDE_OK) {
        finalize_hidden(blocks->marked, &range);
        return;
    }
    stone->added_ms = blocks->uptime_ms;
    retain(blocks->marked, stone);
}

bool tide__tombstones_have(const struct catalog *blocks, uint64_t id)
{
    for (size_t i = 0; i < blocks->tombstone_count; i++)
        if (blocks->tombstones[i]->id == id)
            return true;
    return false;
}

void tide__tombstones_remove(struct catalog *blocks, size_t i)
{
    TIDE_ASSERT(i < blocks->tombstone_count);
    note_tombstone(blocks, &blocks->tombstones[i]->tombstone);
    tombstone_free(blocks->tombstones[i]);
    blocks->tombstone_count--;
    memmove(&blocks->tombstones[i], &blocks->tombstones[i + 1],
            (blocks->tombstone_count - i) * sizeof(struct tombstone *));
}

/* ---- All of them ---- */

void tide__catalog_deinit(struct catalog *blocks)
{
    for (size_t i = 0; i < blocks->count; i++)
        tide_mem_free(blocks->list[i]);
    for (size_t i = 0; i < blocks->tombstone_count; i++)
        tombstone_free(blocks->tombstones[i]);
    tide_mem_free(blocks->list);
    tide_mem_free(blocks->tombstones);
    tide_mem_free(blocks->ended.list);
    *blocks = (struct catalog){0};
}

void tide__catalog_clear(struct catalog *blocks)
{
    while (blocks->count > 0)
        block_free(blocks, blocks->list[--blocks->count]);
    while (blocks->tombstone_count > 0)
        tombstone_free(blocks->tombstones[--blocks->tombstone_count]);
    blocks->ended.count = 0;
}

bool tide__catalog_filter_has(const struct catalog_filter *filter, enum tide_signal_id signal,
                              struct tide_slice tenant)
{
    return (filter->signal == TIDE_SIGNALS || signal == filter->signal) &&
           (filter->tenant.len == 0 || tide_slice_eq(tenant, filter->tenant));
}

static void list_blocks(const struct catalog *blocks, const struct catalog_filter *filter,
                        const struct tide_catalog_sink *sink)
{
    for (size_t i = 0; i < blocks->count; i++) {
        const struct tide_block_entry *entry = &blocks->list[i]->entry;
        /* Aggregates have the time at which their interval ends. A reader that gets a downsampled
         * block must get its raw block, too, so the same holds for all. */
        const int64_t end_ms =
            entry->signal != TIDE_SIGNAL_METRICS ? entry->max_ms : interval_end_of(entry->max_ms);

        if (entry->min_ms <= filter->max_ms && end_ms >= filter->min_ms &&
            tide__catalog_filter_has(filter, entry->signal, entry->tenant))
            sink->block(sink->context, entry);
    }
}

/* Gives the tombstones of replaced results if `spans` is set, and all others if `others` is. */
static void list_tombstones(const struct catalog *blocks, const struct catalog_filter *filter,
                            bool overwrites, bool others, const struct tide_catalog_sink *sink)
{
    for (size_t i = 0; i < blocks->tombstone_count; i++) {
        const struct tide_tombstone *tombstone = &blocks->tombstones[i]->tombstone;
        /* A deletion hides whole downsampling intervals, which may reach into the range. */
        const int64_t margin_ms =
            tombstone->signal == TIDE_SIGNAL_METRICS && tombstone->step_ms == 0 ? RESOLUTION_MS_MAX
                                                                                : 0;

        if ((tombstone->step_ms > 0 ? overwrites : others) &&
            tombstone->min_ms <= tide_saturating_add(filter->max_ms, margin_ms) &&
            tombstone->max_ms >= tide_saturating_add(filter->min_ms, -margin_ms) &&
            tide__catalog_filter_has(filter, tombstone->signal, tombstone->tenant))
            sink->tombstone(sink->context, tombstone);
    }
}

void tide__catalog_list(const struct catalog *blocks, const struct tide_catalog_sink *sink)
{
    const struct catalog_filter all = {
        .signal = TIDE_SIGNALS, .min_ms = INT64_MIN, .max_ms = INT64_MAX};

    list_blocks(blocks, &all, sink);
    if (sink->tombstone != NULL)
        list_tombstones(blocks, &all, true, true, sink);
}

void tide__catalog_read_begin(const struct catalog *blocks, const struct catalog_filter *filter,
                              const struct tide_catalog_sink *sink, struct catalog_read *read)
{
    *read = (struct catalog_read){blocks->overwrites, blocks->compactions};
    list_tombstones(blocks, filter, true, false, sink);
}

enum tide_err tide__catalog_read_end(const struct catalog *blocks,
                                     const struct catalog_filter *filter,
                                     const struct tide_catalog_sink *sink,
                                     const struct catalog_read *read)
{
    /* The reader may have looked at the heads before new results arrived, and a compaction may have
     * erased the old ones since. */
    if (read->overwrites != blocks->overwrites && read->compactions != blocks->compactions)
        return TIDE_ERR_UNAVAILABLE;
    list_blocks(blocks, filter, sink);
    list_tombstones(blocks, filter, false, true, sink);
    return TIDE_OK;
}

/* Raises the last index to one that is in use. */
static void used(struct catalog *blocks, uint64_t index)
{
    if (blocks->last < index)
        blocks->last = index + index % 2;
}

enum tide_err tide__catalog_restore(struct catalog *blocks, const Store__Catalog *catalog,
                                    uint32_t shard)
{
    enum tide_err err = TIDE_OK;

    used(blocks, blocks->reserved_index);

    for (size_t i = 0; err == TIDE_OK && i < catalog->n_blocks; i++) {
        struct tide_block_entry entry;

        err = tide_block_entry_from_message(catalog->blocks[i], &entry);
        entry.shard = shard;
        if (err == TIDE_OK)
            err = tide__catalog_add(blocks, &entry);
        if (err == TIDE_OK)
            used(blocks, entry.index);
    }
    for (size_t i = 0; err == TIDE_OK && i < catalog->n_tombstones; i++) {
        err = tide__tombstones_add(blocks, catalog->tombstones[i], shard,
                                   catalog->tombstones[i]->index);
        used(blocks, catalog->tombstones[i]->index);
    }
    return err == TIDE_ERR_EXISTS ? TIDE_ERR_CORRUPT : err;
}
