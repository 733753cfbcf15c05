/* Notices a libraft that behaves differently from the reviewed one, whatever its version number.
 * It hashes the outcome of each raft_step() in some simulated runs. The digest does not depend on
 * the compiler or the architecture. libcommon/clustering/raft/LIBRAFT.md says what to do if it
 * changes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "sim.h"

#include <raft.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define SEEDS 12
#define DIGEST 0x7254e33ceb0c1fddu

static uint64_t digest;
/* These are the blocks on libraft's heap. Their number shows who frees what. */
static uint64_t live_blocks;
static unsigned events_seen; /* A bit for each type. */

static void mix(uint64_t value)
{
    digest = (digest ^ (digest >> 32) ^ value) * 0x9e3779b97f4a7c15u;
}

/* The linker sends all calls of raft_step() to the second function. */
int __real_raft_step(void *raft, struct raft_event *event, struct raft_update *update);
int __wrap_raft_step(void *raft, struct raft_event *event, struct raft_update *update);

/* The content of a message shows in the steps of its receiver. */
int __wrap_raft_step(void *raft, struct raft_event *event, struct raft_update *update)
{
    const int code = __real_raft_step(raft, event, update);

    events_seen |= 1u << event->type;
    mix((uint64_t)code);
    mix(update->flags);
    mix(update->messages.n);
    mix(raft_current_term(raft));
    mix(raft_last_index(raft));
    mix(raft_commit_index(raft));
    mix(raft_timeout(raft));
    mix(live_blocks);
    return code;
}

static void *heap_malloc(void *data, size_t size)
{
    (void)data;
    live_blocks++;
    return malloc(size);
}

static void *heap_calloc(void *data, size_t count, size_t size)
{
    (void)data;
    live_blocks++;
    return calloc(count, size);
}

static void *heap_realloc(void *data, void *block, size_t size)
{
    (void)data;
    live_blocks += block == NULL;
    return realloc(block, size);
}

static void heap_free(void *data, void *block)
{
    (void)data;
    live_blocks -= block != NULL;
    free(block);
}

static void test_libraft__behaves_like_the_reviewed_version(void **state)
{
    static struct raft_heap heap = {
        .malloc = heap_malloc, .calloc = heap_calloc, .realloc = heap_realloc, .free = heap_free};
    struct sim_options options;

    (void)state;
    raft_heap_set(&heap);
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        sim_options_of_seed(seed, &options);
        assert_int_equal(sim_run(seed, &options), 0);
        assert_int_equal(live_blocks, 0);
    }
    for (unsigned type = RAFT_START; type <= RAFT_TRANSFER; type++)
        assert_true((events_seen & (1u << type)) != 0);
    assert_int_equal(digest, DIGEST);
}

/* The variable makes the default tracer print what it formats anyway. */
static void test_libraft__formats_no_trace(void **state)
{
    const int saved = dup(STDERR_FILENO);
    FILE *trace = tmpfile();
    struct sim_options options;

    (void)state;
    assert_int_equal(setenv("LIBRAFT_TRACE", "1", 1), 0);
    sim_options_of_seed(1, &options);
    dup2(fileno(trace), STDERR_FILENO);
    (void)sim_run(1, &options);
    dup2(saved, STDERR_FILENO);
    assert_int_equal(lseek(fileno(trace), 0, SEEK_END), 0);
    fclose(trace);
    close(saved);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_libraft__behaves_like_the_reviewed_version),
        cmocka_unit_test(test_libraft__formats_no_trace),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
