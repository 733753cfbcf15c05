/* Counts the memory of each owner's targets. Relabeling can give each target of a small object long
 * labels of its own, so the size of the object says nothing about that memory. Jobs without an
 * owner come from the operator's own file, and have no limit. */
#include "scraper_private.h"

#include "tide/base/assert.h"
#include "tide/base/fair_share.h"
#include "tide/base/mem.h"

/* An owner has spare room while it would be within its share with so many times its bytes. */
#define SPARE_FACTOR 4u

static bool fits_locked(const struct tide_scraper *s, const struct tide__job *job, size_t bytes,
                        uint64_t factor)
{
    const struct tide__owner *owner = tide_map_get(&s->owners, job->restrictions.owner);
    const size_t held = (owner != NULL ? owner->bytes : 0) + bytes;

    return job->restrictions.owner.len == 0 ||
           tide_fair_share_allows(held * factor, s->owned_bytes + bytes,
                                  s->options.target_bytes_max);
}

bool tide__owner_has_room_locked(const struct tide_scraper *s, const struct tide__job *job,
                                 size_t bytes)
{
    return fits_locked(s, job, bytes, 1);
}

bool tide__owner_has_spare_room_locked(const struct tide_scraper *s, const struct tide__job *job,
                                       size_t bytes)
{
    return fits_locked(s, job, bytes, SPARE_FACTOR);
}

struct tide__owner *tide__owner_ref_locked(struct tide_scraper *s, const struct tide__job *job)
{
    struct tide__owner *owner = tide_map_get(&s->owners, job->restrictions.owner);

    if (owner == NULL)
        owner = tide_map_add(&s->owners, job->restrictions.owner, sizeof(*owner));
    if (owner != NULL)
        owner->target_count++;
    return owner;
}

void tide__owner_unref_locked(struct tide_scraper *s, struct tide__owner *owner)
{
    TIDE_ASSERT(owner->target_count > 0);
    if (--owner->target_count > 0)
        return;
    TIDE_ASSERT(owner->bytes == 0);
    tide_map_remove(&s->owners, &owner->node);
    tide_mem_free(owner);
}

void tide__owner_charge_locked(struct tide_scraper *s, struct tide__owner *owner, size_t bytes)
{
    owner->bytes += bytes;
    if (owner->node.key.len > 0)
        s->owned_bytes += bytes;
}

void tide__owner_release_locked(struct tide_scraper *s, struct tide__owner *owner, size_t bytes)
{
    TIDE_ASSERT(owner->bytes >= bytes);
    owner->bytes -= bytes;
    if (owner->node.key.len > 0)
        s->owned_bytes -= bytes;
}
