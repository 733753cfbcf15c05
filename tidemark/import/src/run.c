/* Runs the work of an import on several threads, and reports its progress. */
#include "import_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/base/thread.h"

#include <inttypes.h>
#include <math.h>

#define PROGRESS_MS 10000
/* Progress is counted in integers, which can be added atomically. */
#define ALL_WORK 1e15
#define ATTEMPTS_MAX 5

struct queue {
    struct import *import;
    enum tide_err (*work)(void *context, size_t index, struct tide_diag *diag);
    void *context;
    size_t count;
    atomic_size_t next;
};

void tide__import_fail(struct import *import, enum tide_err err, const struct tide_diag *diag)
{
    if (!atomic_exchange(&import->has_failed, true))
        fprintf(stderr, "tidemark import: %s\n",
                diag->text[0] != '\0' ? diag->text : tide_err_text(err));
}

static bool run_thread(void *context, size_t thread)
{
    struct queue *queue = context;

    (void)thread;
    for (size_t i = queue->next++; i < queue->count && !queue->import->has_failed;
         i = queue->next++) {
        struct tide_diag diag = {""};
        enum tide_err err = IMPORT_INTERRUPTED;

        for (int attempt = 0; err == IMPORT_INTERRUPTED && attempt < ATTEMPTS_MAX; attempt++) {
            diag.text[0] = '\0';
            err = queue->work(queue->context, i, &diag);
        }
        if (err != TIDE_OK)
            tide__import_fail(queue->import, err, &diag);
    }
    return false; /* The queue is empty, or the import has failed. */
}

void tide__import_run(struct import *import, size_t count,
                      enum tide_err (*work)(void *context, size_t index, struct tide_diag *diag),
                      void *context)
{
    struct queue queue = {.import = import, .work = work, .context = context, .count = count};

    import->started_ms = tide_clock_mono_ms();
    import->printed_ms = import->started_ms;
    tide_thread_parallel_for(&tide_thread_pool_default, import->options->threads, run_thread,
                             &queue);
}

struct import_text tide__import_time_text(int64_t ms)
{
    struct import_text out = {""};

    tide_rfc3339_write(ms, 1000, TIDE_RFC3339_SHORTEST, out.text);
    return out;
}

struct import_text tide__import_duration_text(double ms)
{
    const double unit_ms = ms < 600000 ? 1000 : 60000;
    struct import_text out = {""};

    tide_duration_format((int64_t)(ceil(fmin(fmax(ms, 0), 1e12) / unit_ms) * unit_ms), out.text);
    return out;
}

double tide__import_done(const struct import *import)
{
    return (double)import->done / ALL_WORK;
}

void tide__import_progress(struct import *import, double share, bool is_resumed)
{
    const int64_t now_ms = tide_clock_mono_ms();
    const double passed_ms = (double)(now_ms - import->started_ms);
    const uint64_t samples = import->samples;
    int64_t printed_ms = import->printed_ms;
    double done, total;

    atomic_fetch_add(is_resumed ? &import->resumed : &import->done, (int64_t)(share * ALL_WORK));
    if (now_ms - printed_ms < PROGRESS_MS || import->options->dry_run ||
        !atomic_compare_exchange_strong(&import->printed_ms, &printed_ms, now_ms))
        return;
    done = tide__import_done(import);
    total = fmin(done + (double)import->resumed / ALL_WORK, 1);
    fprintf(stderr, "%.1f %%: %" PRIu64 " samples, %.0f a second; time left: %s\n", 100 * total,
            samples, (double)samples * 1000 / passed_ms,
            done > 0 ? tide__import_duration_text(passed_ms * (1 - total) / done).text : "unknown");
}

int tide__import_finish(const struct import *import, bool is_complete)
{
    const struct import_plan *plan = &import->plan;
    const unsigned ranges = import->unreadable_ranges;
    unsigned blocks = plan->unreadable_blocks, intact = 0;

    for (size_t i = 0; i < plan->block_count; i++) {
        blocks += plan->blocks[i].failures > 0;
        intact += plan->blocks[i].failures == 0 && plan->blocks[i].is_used;
    }
    if (blocks > 0)
        printf("; %u blocks could not be read completely", blocks);
    if (ranges > 0)
        printf("; %u time ranges could not be read completely", ranges);
    putchar('\n');
    if (import->has_failed || (blocks > 0 && intact == 0) ||
        (ranges > 0 && ranges >= plan->task_count))
        return TIDE_IMPORT_EXIT_FAILED;
    return is_complete && blocks + ranges == 0 ? TIDE_IMPORT_EXIT_DONE
                                               : TIDE_IMPORT_EXIT_INCOMPLETE;
}
