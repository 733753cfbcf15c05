/* Finds the extent of the chunk file in which a chunk of a head is. */
#include "mapping_private.h"

#include "tide/base/search.h"

size_t tide__extent_from(const struct tide__mapping *mapping, uintptr_t address)
{
    size_t low = 0, high = mapping->extent_count;

    TIDE_SEARCH(low, high, mid,
                (uintptr_t)mapping->extents[mid].memory + mapping->extents[mid].bytes <= address);
    return low;
}

struct tide__extent *tide__extent_of(const struct tide__mapping *mapping, const void *memory)
{
    const size_t at = tide__extent_from(mapping, (uintptr_t)memory);

    return at < mapping->extent_count && (uintptr_t)mapping->extents[at].memory <= (uintptr_t)memory
               ? &mapping->extents[at]
               : NULL;
}

bool tide__is_mapped(const struct tide__mapping *mapping, const void *memory)
{
    return tide__extent_of(mapping, memory) != NULL;
}
