#include "memory_hint.h"

#include "spill_file.h"

#include "tide/base/file.h"
#include "tide/base/memory_budget.h"
#include "tide/base/memory_spill.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/base/worker.h"

#include <stdio.h>

#define POLL_MS 500
/* Less memory than this fits into any container, and needs no hint. */
#define BYTES_MIN ((uint64_t)64 << 20)
/* The file is written when the memory has changed by one part in this many. */
#define CHANGE_PART 16u
#define TEXT_BYTES_MAX 32u

/* The worker has its own thread, because a disk may hang, and the budget must not. */
static struct {
    char path[4096];
    uint64_t bytes; /* What the file says. */
    struct tide_worker *worker;
} hint;

static uint64_t read_hint(void)
{
    struct tide_buf text = {0};
    int64_t bytes = 0;

    if (tide_file_read(hint.path, TEXT_BYTES_MAX, &text, NULL) == TIDE_OK) {
        struct tide_slice rest = tide_buf_view(&text);

        if (!tide_number_parse_i64(tide_slice_split(&rest, '\n'), &bytes) || bytes < 0)
            bytes = 0;
    }
    tide_buf_deinit(&text);
    return (uint64_t)bytes;
}

static void update_hint(void)
{
    const uint64_t bytes = tide_memory_budget_stats().pinned_bytes;
    const uint64_t change = bytes > hint.bytes ? bytes - hint.bytes : hint.bytes - bytes;
    char text[TEXT_BYTES_MAX];

    if (change <= hint.bytes / CHANGE_PART || (bytes < BYTES_MIN && hint.bytes < BYTES_MIN))
        return;
    /* The heads may still be being restored. A process that is killed meanwhile must leave the
     * hint as it was. */
    if (bytes < hint.bytes && (tide_memory_spill_is_expected() || tide_memory_is_spilling()))
        return;
    (void)snprintf(text, sizeof(text), "%llu\n", (unsigned long long)bytes);
    if (tide_file_save(hint.path, tide_slice_str(text), NULL) == TIDE_OK)
        hint.bytes = bytes;
}

static int64_t turn(void *context)
{
    (void)context;
    tide_memory_spill_verify(); /* Queries would return wrong results until the next write. */
    spill_file_purge();
    update_hint();
    return POLL_MS;
}

enum tide_err memory_hint_start(const char *data_dir)
{
    (void)snprintf(hint.path, sizeof(hint.path), "%s/memory-hint", data_dir);
    hint.bytes = read_hint();
    tide_memory_spill_expect(hint.bytes);
    return tide_worker_new(turn, NULL, 1, &hint.worker);
}

void memory_hint_stop(void)
{
    tide_worker_free(hint.worker);
    hint.worker = NULL;
}
