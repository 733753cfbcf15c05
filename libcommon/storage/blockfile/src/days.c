#include "tide/blockfile/days.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define DAY_MS (TIDE_DAY_NS / TIDE_NS_PER_MS)
/* A day gets a block of its own if it has this much before compression, and this part of all. */
#define DAY_BYTES_MIN (4 * TIDE_BLOCK_SPARSE_BYTES)
#define DAY_PART_MIN 32u

enum tide_err tide_days_init(struct tide_days *days, int64_t min_ns, int64_t max_ns)
{
    *days = (struct tide_days){.min_ns = min_ns, .max_ns = max_ns};
    days->count = (size_t)(tide_day_of(max_ns) - tide_day_of(min_ns) + 1);
    days->day_bytes = tide_mem_array(days->count, sizeof(*days->day_bytes));
    return days->day_bytes == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

void tide_days_deinit(struct tide_days *days)
{
    tide_mem_free(days->day_bytes);
}

void tide_days_add(struct tide_days *days, int64_t time_ns, uint64_t bytes)
{
    const size_t day = (size_t)(tide_day_of(time_ns) - tide_day_of(days->min_ns));

    TIDE_ASSERT(day < days->count);
    days->day_bytes[day] += bytes;
    days->bytes += bytes;
}

static int64_t next_day_ns(const struct tide_days *days)
{
    return (tide_day_of(days->min_ns) + (int64_t)days->next) * TIDE_DAY_NS;
}

bool tide_days_next(struct tide_days *days, struct tide_day_group *out)
{
    const uint64_t part = days->bytes / DAY_PART_MIN;
    const uint64_t dense_bytes = part > DAY_BYTES_MIN ? part : DAY_BYTES_MIN;

    if (days->next == days->count)
        return false;
    out->min_ns = days->next == 0 ? days->min_ns : next_day_ns(days);
    out->bytes = days->day_bytes[days->next++];
    while (days->next < days->count && out->bytes < dense_bytes &&
           days->day_bytes[days->next] < dense_bytes)
        out->bytes += days->day_bytes[days->next++];
    out->max_ns = days->next == days->count ? days->max_ns : next_day_ns(days) - 1;
    return true;
}

uint32_t tide_days_merge_level(const struct tide_block_input *input, bool *cuts)
{
    uint32_t level = 0;

    *cuts = false;
    for (size_t i = 0; i < input->count; i++) {
        const struct tide_block_entry *entry = &input->entries[i];

        if (entry->level >= level)
            level = entry->level < UINT16_MAX ? entry->level + 1 : UINT16_MAX;
        *cuts |= entry->level == 0 && entry->min_ms / DAY_MS != entry->max_ms / DAY_MS;
    }
    return level;
}
