/* Remembers the tombstones that a shard has had. An older copy of the shard may still have one of
 * them, and must not take it for a deletion that only it knows. It would delete data that was
 * undeleted, or written again, since. Only ids are kept, because matchers may be personal data. */
#include "catalog_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <string.h>

static bool is_before(const struct ended_tombstone *ended, uint64_t index, uint64_t id)
{
    return ended->index != index ? ended->index < index : ended->id < id;
}

/* Returns the place of a tombstone in the list, or where it would be inserted. */
static size_t place_of(const struct ended_tombstones *all, uint64_t index, uint64_t id)
{
    size_t low = 0, high = all->count;

    TIDE_SEARCH(low, high, mid, is_before(&all->list[mid], index, id));
    return low;
}

const struct ended_tombstone *tide__ended_find(const struct ended_tombstones *all, uint64_t index,
                                               uint64_t id)
{
    const size_t i = place_of(all, index, id);

    return i < all->count && all->list[i].id == id ? &all->list[i] : NULL;
}

enum tide_err tide__ended_put(struct ended_tombstones *all, struct ended_tombstone ended)
{
    const size_t i = place_of(all, ended.index, ended.id);
    enum tide_err err;

    if (i < all->count && all->list[i].id == ended.id) {
        all->list[i] = ended;
        return TIDE_OK;
    }
    if (all->count == TIDE__ENDED_TOMBSTONES_MAX) {
        if (i > 0) { /* The oldest one makes room, unless the new one is older still. */
            memmove(&all->list[0], &all->list[1], (i - 1) * sizeof(ended));
            all->list[i - 1] = ended;
        }
        return TIDE_OK;
    }
    err = tide_mem_grow((void **)&all->list, &all->capacity, all->count + 1, sizeof(ended));
    if (err != TIDE_OK)
        return err;
    memmove(&all->list[i + 1], &all->list[i], (all->count - i) * sizeof(ended));
    all->list[i] = ended;
    all->count++;
    return TIDE_OK;
}

enum tide_err tide__ended_put_all(struct ended_tombstones *all, const struct ended_tombstones *more)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < more->count; i++)
        err = tide__ended_put(all, more->list[i]);
    return err;
}
