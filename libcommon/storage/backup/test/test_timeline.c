/* When an installation begins a new timeline. */
#include "tide/backup/timeline.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

/* A KV store with one entry. A copy of the struct is a snapshot of the volume. */
struct volume {
    uint8_t value[16384];
    size_t len;
    uint64_t version;
};

static enum tide_err put(void *context, struct tide_slice key, struct tide_slice value,
                         uint64_t seen, uint64_t *version, struct tide_diag *diag)
{
    struct volume *volume = context;

    (void)key, (void)diag;
    assert_int_equal(seen, volume->version);
    assert_in_range(value.len, 1, sizeof(volume->value));
    memcpy(volume->value, value.ptr, value.len);
    volume->len = value.len;
    *version = ++volume->version;
    return TIDE_OK;
}

static enum tide_err get(void *context, struct tide_slice key, tide_kv_sink sink,
                         void *sink_context, struct tide_diag *diag)
{
    const struct volume *volume = context;
    const struct tide_kv_entry entry = {key, {volume->value, volume->len}, volume->version};

    (void)diag;
    if (volume->version != 0)
        sink(sink_context, &entry);
    return TIDE_OK;
}

struct position {
    uint64_t timeline, serial;
};

static struct position back_up(struct volume *volume, uint64_t previous)
{
    const struct tide_kv kv = {.context = volume, .put = put, .get = get};
    struct tide_timeline advanced, stored;

    assert_int_equal(tide_timeline_advance(&kv, previous, &advanced, NULL), TIDE_OK);
    assert_int_equal(tide_timeline_get(&kv, &stored, NULL), TIDE_OK);
    assert_int_equal(stored.id, advanced.id);
    assert_int_equal(stored.count, advanced.count);
    return (struct position){stored.id, stored.serials[stored.count - 1]};
}

static void test_timeline__stays_while_a_place_is_rarely_used(void **state)
{
    struct volume volume = {.version = 0};
    const uint64_t rare = back_up(&volume, 0).serial;
    uint64_t frequent = 0;

    (void)state;
    for (unsigned i = 0; i < TIDE_TIMELINE_SERIALS_MAX + 2; i++) {
        struct volume copy = volume;

        assert_int_equal(back_up(&copy, rare).timeline, 0);
        frequent = back_up(&volume, frequent).serial;
    }
    assert_int_equal(back_up(&volume, frequent).timeline, 0);
}

static void test_timeline__changes_after_a_rollback(void **state)
{
    struct volume volume = {.version = 0}, snapshot;
    struct position forked;
    uint64_t lost = back_up(&volume, 0).serial;

    (void)state;
    snapshot = volume;
    lost = back_up(&volume, lost).serial;
    /* Backups to other places let the copy count past the backup that it does not know. */
    for (int i = 0; i < 3; i++)
        assert_int_equal(back_up(&snapshot, 0).timeline, 0);
    forked = back_up(&snapshot, lost);
    assert_int_not_equal(forked.timeline, 0);
    assert_int_equal(back_up(&snapshot, forked.serial).timeline, forked.timeline);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_timeline__stays_while_a_place_is_rarely_used),
        cmocka_unit_test(test_timeline__changes_after_a_rollback),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
