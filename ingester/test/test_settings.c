/* The settings of a shard in its Raft log, and which blocks they keep. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "shard/catalog_private.h"

#include "tide/base/format.h"

#include <stdio.h>
#include <stdlib.h>

#define TENANTS 3u
/* As an initialiser of static data. */
#define NAME(text)                                                                                 \
    {                                                                                              \
        (const uint8_t *)(text), sizeof(text) - 1                                                  \
    }

static const struct tide_tenant_retention tenants[TENANTS] = {
    {.tenant = NAME("a"), .retention.of[TIDE_SIGNAL_METRICS] = {1000, 0, {0, 0}}},
    {.tenant = NAME("a!"), .retention.of[TIDE_SIGNAL_METRICS] = {0, 300, {0, 0}}},
    {.tenant = NAME("b"), .retention.of[TIDE_SIGNAL_METRICS] = {50, 7, {0, 0}}}};
static const struct shard_settings settings = {
    .retention.of[TIDE_SIGNAL_METRICS] = {70, 900, {0, 0}},
    .tenants_max = 5,
    .series_max = 6,
    .future_skew_ms_max = 8,
    .tenants = tenants,
    .tenant_count = TENANTS};

/* ---- In the log ---- */

static enum tide_err settings_read(const struct tide_buf *bytes, struct shard_settings *out)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = TIDE_OK;
    const Store__Settings *message =
        tide_proto_read(&store__settings__descriptor, tide_buf_view(bytes), arena, &err);

    if (message != NULL)
        err = tide__shard_settings_from_message(message, out);
    tide_arena_free(arena);
    return err;
}

static void test_settings__come_back_with_the_sizes_of_a_shard(void **state)
{
    struct tide_buf bytes = {0}, again = {0};
    struct shard_settings back;

    (void)state;
    tide__shard_settings_write(&settings, 4, &bytes);
    assert_int_equal(settings_read(&bytes, &back), TIDE_OK);
    assert_int_equal(back.retention.of[TIDE_SIGNAL_METRICS].time_ms, 70);
    assert_int_equal(back.retention.of[TIDE_SIGNAL_METRICS].bytes_max, 900 / 4);
    assert_int_equal(back.tenants_max, 5);
    assert_int_equal(back.series_max, 6);
    assert_int_equal(back.future_skew_ms_max, 8);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("a")).time_ms, 1000);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("a")).bytes_max, 0);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("a!")).bytes_max,
        300 / 4);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("b")).bytes_max, 1);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("c")).time_ms, 70);
    assert_int_equal(
        tide__shard_settings_retention(&back, TIDE_SIGNAL_METRICS, TIDE_SLICE("")).time_ms, 70);
    tide__shard_settings_write(&back, 1, &again);
    assert_true(tide_slice_eq(tide_buf_view(&bytes), tide_buf_view(&again)));
    tide__shard_settings_deinit(&back);
    tide_buf_deinit(&bytes);
    tide_buf_deinit(&again);
}

/* Gives each single number of a message a value, whichever fields the .proto file has by now. */
static void set_numbers(void *message)
{
    const ProtobufCMessageDescriptor *type = ((ProtobufCMessage *)message)->descriptor;

    for (const ProtobufCFieldDescriptor *field = type->fields;
         field < type->fields + type->n_fields; field++) {
        void *value = (uint8_t *)message + field->offset;

        if (field->label == PROTOBUF_C_LABEL_REPEATED || field->type == PROTOBUF_C_TYPE_BYTES ||
            field->type == PROTOBUF_C_TYPE_MESSAGE)
            continue;
        if (field->type == PROTOBUF_C_TYPE_BOOL)
            *(protobuf_c_boolean *)value = true;
        else if (field->type == PROTOBUF_C_TYPE_UINT32)
            *(uint32_t *)value = field->id;
        else if (field->type == PROTOBUF_C_TYPE_UINT64 || field->type == PROTOBUF_C_TYPE_SINT64)
            *(uint64_t *)value = field->id;
        else
            fail_msg("this test cannot set %s.%s", type->name, field->name);
    }
}

/* Appends a message of settings in which each number has a value. */
static void write_all_numbers(struct tide_buf *out)
{
    int64_t rows_ms[TIDE_RESOLUTIONS] = {1};
    Store__Retention retention = STORE__RETENTION__INIT;
    Store__CostAttribution attribution = STORE__COST_ATTRIBUTION__INIT;
    Store__SeriesLimits limits = STORE__SERIES_LIMITS__INIT;
    Store__Settings message = STORE__SETTINGS__INIT;

    set_numbers(&retention);
    retention.rows_ms = rows_ms;
    retention.n_rows_ms = TIDE_RESOLUTIONS;
    set_numbers(&attribution);
    attribution.label = tide_proto_bytes(TIDE_SLICE("team"));
    set_numbers(&limits);
    limits.attribution = &attribution;
    set_numbers(&message);
    message.retention = &retention;
    message.series = &limits;
    tide_proto_write(&message, out);
}

/* A field without a row would be lost in a checkpoint, and replicas would differ after a restart.
 */
static void test_settings__have_a_row_for_each_number_in_the_log(void **state)
{
    struct tide_buf logged = {0}, kept = {0};
    struct shard_settings read;

    (void)state;
    write_all_numbers(&logged);
    assert_int_equal(settings_read(&logged, &read), TIDE_OK);
    tide__shard_settings_write(&read, 1, &kept);
    if (!tide_slice_eq(tide_buf_view(&logged), tide_buf_view(&kept)))
        fail_msg("a field in store.proto has no row in TIDE__SHARD_SETTINGS or TIDE_SHARD_LIMITS");
    tide__shard_settings_deinit(&read);
    tide_buf_deinit(&logged);
    tide_buf_deinit(&kept);
}

static void test_settings__are_left_out_before_their_format_level(void **state)
{
    struct tide_buf logged = {0}, older = {0};
    struct shard_settings all, read;

    (void)state;
    write_all_numbers(&logged);
    assert_int_equal(settings_read(&logged, &all), TIDE_OK);
    tide__shard_settings_write_for(&all, 1, TIDE_FORMAT_FIRST, &older);
    assert_int_equal(settings_read(&older, &read), TIDE_OK);
    assert_true(read.tenants_max > 0 && read.series.others.shard.series_max > 0);
    assert_int_equal(read.size_factor, 0);
    assert_int_equal(read.series.others.shard.series_per_owner_max, 0);
    tide__shard_settings_deinit(&all);
    tide__shard_settings_deinit(&read);
    tide_buf_deinit(&logged);
    tide_buf_deinit(&older);
}

static void test_settings__that_cannot_be_are_refused(void **state)
{
    static const struct tide_tenant_retention twice[2] = {{.tenant = NAME("a")},
                                                          {.tenant = NAME("a")}};
    static const struct tide_tenant_retention nameless = {
        .retention.of[TIDE_SIGNAL_METRICS] = {1, 1, {0, 0}}};
    const struct shard_settings wrong[] = {{.tenants = twice, .tenant_count = 2},
                                           {.tenants = &nameless, .tenant_count = 1},
                                           {.future_skew_ms_max = -1},
                                           {.retention.of[TIDE_SIGNAL_METRICS] = {-1, 0, {0, 0}}},
                                           {.retention.of[TIDE_SIGNAL_METRICS] = {0, 0, {0, -1}}}};
    struct tide_buf bytes = {0};
    struct shard_settings back;

    (void)state;
    assert_int_equal(settings_read(&bytes, &back), TIDE_ERR_CORRUPT);
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        bytes.len = 0;
        tide__shard_settings_write(&wrong[i], 1, &bytes);
        assert_int_equal(settings_read(&bytes, &back), TIDE_ERR_CORRUPT);
    }
    tide_buf_deinit(&bytes);
}

/* ---- Blocks ---- */

static void add(struct catalog *blocks, const char *tenant, int n, int64_t max_ms, uint64_t bytes)
{
    struct tide_block_entry entry = {
        .tenant = tide_slice_str(tenant), .min_ms = max_ms - 10, .max_ms = max_ms, .bytes = bytes};
    char name[64];

    snprintf(name, sizeof(name), "%s/0/%d", tenant, n);
    entry.name = tide_slice_str(name);
    assert_int_equal(tide__catalog_add(blocks, &entry), TIDE_OK);
}

/* Numbers of the tenant's blocks that are there, under 10. */
static const char *there(const struct catalog *blocks, const char *tenant)
{
    static char text[11];
    size_t count = 0;

    for (int n = 0; n < 10; n++) {
        char name[64];

        snprintf(name, sizeof(name), "%s/0/%d", tenant, n);
        if (tide__catalog_has(blocks, tide_slice_str(name)))
            text[count++] = (char)('0' + n);
    }
    text[count] = '\0';
    return text;
}

/* No block is in the future. */
static void expire(struct catalog *blocks, const struct shard_settings *with, int64_t now_ms)
{
    const struct expiry expiry = {.now_ms = now_ms, .newest_ms = INT64_MAX};

    tide__catalog_expire(blocks, with, &expiry);
}

static void test_settings__each_tenant_has_its_own(void **state)
{
    struct catalog blocks = {0};

    (void)state;
    for (int n = 0; n < 5; n++) {
        add(&blocks, "a", n, 2000 + n * 100, 1000);
        add(&blocks, "a!", n, n, 100);
        add(&blocks, "b", n, 2400 - n, 100);
        add(&blocks, "c", n, 2430, 1000);
    }
    expire(&blocks, &settings, 2460);
    assert_string_equal(there(&blocks, "a"), "01234");
    assert_string_equal(there(&blocks, "a!"), "234");
    assert_string_equal(there(&blocks, "b"), "");      /* All are too old. */
    assert_string_equal(there(&blocks, "c"), "01234"); /* None is older than another. */
    expire(&blocks, &settings, 3150);
    assert_string_equal(there(&blocks, "a"), "234");
    assert_string_equal(there(&blocks, "a!"), "234");
    assert_string_equal(there(&blocks, "c"), "");
    tide__catalog_deinit(&blocks);
}

/* Compared with dropping one block after the other. */
static void test_settings__the_oldest_go_until_the_rest_fits(void **state)
{
    const struct tide_tenant_retention *none = NULL;

    (void)state;
    srand(1);
    for (int round = 0; round < 2000; round++) {
        struct shard_settings by_size = {
            .retention.of[TIDE_SIGNAL_METRICS] = {.bytes_max = (uint64_t)(rand() % 600 + 1)},
            .tenants = none};
        const int count = rand() % 9 + 1;
        int64_t times[10];
        uint64_t sizes[10], sum = 0;
        char expected[11];
        size_t length = 0;
        struct catalog blocks = {0};
        int64_t newest = INT64_MIN;

        for (int n = 0; n < count; n++) {
            times[n] = round % 2 == 0 ? rand() % 5 : rand() - RAND_MAX / 2;
            sizes[n] = (uint64_t)(rand() % 200);
            sum += sizes[n];
            newest = times[n] > newest ? times[n] : newest;
            add(&blocks, "t", n, times[n], sizes[n]);
        }
        while (sum > by_size.retention.of[TIDE_SIGNAL_METRICS].bytes_max) {
            int64_t oldest = INT64_MAX;

            for (int n = 0; n < count; n++)
                oldest = times[n] < oldest ? times[n] : oldest;
            if (oldest == newest)
                break;
            for (int n = 0; n < count; n++) {
                if (times[n] == oldest) {
                    sum -= sizes[n];
                    times[n] = INT64_MAX;
                }
            }
        }
        for (int n = 0; n < count; n++)
            if (times[n] != INT64_MAX)
                expected[length++] = (char)('0' + n);
        expected[length] = '\0';
        expire(&blocks, &by_size, INT64_MIN);
        assert_string_equal(there(&blocks, "t"), expected);
        tide__catalog_deinit(&blocks);
    }
}

/* Block 3 has a sample of the far future. */
static void test_settings__a_sample_of_the_future_makes_no_block_an_old_one(void **state)
{
    const struct shard_settings by_size = {.retention.of[TIDE_SIGNAL_METRICS] = {.bytes_max = 150}};
    const struct expiry expiry = {.now_ms = 100, .newest_ms = 100};
    struct catalog blocks = {0};

    (void)state;
    for (int n = 0; n < 3; n++)
        add(&blocks, "t", n, 10 * n, 100);
    add(&blocks, "t", 3, 1000000, 100);
    tide__catalog_expire(&blocks, &by_size, &expiry);
    assert_string_equal(there(&blocks, "t"), "23");
    tide__catalog_deinit(&blocks);
}

struct told {
    char text[256];
};

static void tell(void *context, struct tide_slice tenant, const struct expired_blocks *gone,
                 bool by_size)
{
    struct told *told = context;
    const size_t used = strlen(told->text);

    snprintf(told->text + used, sizeof(told->text) - used, "%.*s %s %d blocks %d bytes to %d;",
             TIDE_SLICE_ARGS(tenant), by_size ? "size" : "age", (int)gone->blocks, (int)gone->bytes,
             (int)gone->newest_ms);
}

static void test_settings__what_was_removed_is_told_with_the_reason(void **state)
{
    const struct shard_settings with = {
        .retention.of[TIDE_SIGNAL_METRICS] = {.time_ms = 50, .bytes_max = 250}};
    struct told told = {{0}};
    const struct expiry expiry = {.now_ms = 100, .newest_ms = 100, .gone = tell, .context = &told};
    struct catalog blocks = {0};

    (void)state;
    for (int n = 0; n < 10; n++)
        add(&blocks, "t", n, 10 * n, 100);
    add(&blocks, "u", 0, 90, 100);
    tide__catalog_expire(&blocks, &with, &expiry);
    assert_string_equal(there(&blocks, "t"), "89");
    assert_string_equal(told.text,
                        "t age 5 blocks 500 bytes to 40;t size 3 blocks 300 bytes to 70;");
    tide__catalog_deinit(&blocks);
}

static void test_settings__know_when_they_keep_less(void **state)
{
    struct shard_settings more = settings, less = settings;
    const struct tide_tenant_retention own = {
        .tenant = NAME("new"), .retention.of[TIDE_SIGNAL_METRICS] = {69, 900, {0, 0}}};

    (void)state;
    assert_false(tide__shard_settings_keep_less(&settings, &settings));
    more.retention.of[TIDE_SIGNAL_METRICS].time_ms = 0; /* For ever. */
    assert_false(tide__shard_settings_keep_less(&settings, &more));
    assert_true(tide__shard_settings_keep_less(&more, &settings));
    less.retention.of[TIDE_SIGNAL_METRICS].bytes_max = 899;
    assert_true(tide__shard_settings_keep_less(&settings, &less));
    less = settings;
    less.retention.of[TIDE_SIGNAL_METRICS].rows_ms[1] = 60;
    assert_true(tide__shard_settings_keep_less(&settings, &less));
    less = settings;
    less.tenants = &own; /* It had what all have; the others have less now, too. */
    less.tenant_count = 1;
    assert_true(tide__shard_settings_keep_less(&settings, &less));
    less = settings;
    less.tenant_count = 0; /* Tenant a had 1000. */
    assert_true(tide__shard_settings_keep_less(&settings, &less));
}

/* ---- Downsampled blocks in place of raw blocks ---- */

static void test_settings__know_how_long_rows_are_kept(void **state)
{
    const struct tide_tenant_retention own = {
        .tenant = NAME("a"),
        .retention.of[TIDE_SIGNAL_METRICS] = {0, 5, {0, TIDE_RETENTION_FOREVER}}};
    struct shard_settings with = {.retention.of[TIDE_SIGNAL_METRICS] = {70, 900, {80, 0}},
                                  .tenants = &own,
                                  .tenant_count = 1};
    struct tide_buf bytes = {0};
    struct shard_settings back;

    (void)state;
    tide__shard_settings_write(&with, 1, &bytes);
    assert_int_equal(settings_read(&bytes, &back), TIDE_OK);
    assert_memory_equal(&back.retention, &with.retention, sizeof(with.retention));
    assert_memory_equal(&back.tenants[0].retention, &own.retention, sizeof(own.retention));
    tide__shard_settings_deinit(&back);
    tide_buf_deinit(&bytes);
}

/* Block 0 is raw; 1 and 2 are its downsampled blocks of 5 minutes and 1 hour. 3 to 5 are the same
 * for a later time. */
static void add_with_rows(struct catalog *blocks)
{
    for (int n = 0; n < 6; n++) {
        char name[] = {'t', '/', '0', '/', (char)('0' + n), '\0'};
        const struct tide_block_entry entry = {
            .index = n < 3 ? 7 : 8,
            .level = n % 3 == 0 ? 2 : tide_resolution_level(tide_resolutions_ms[n % 3 - 1]),
            .tenant = TIDE_SLICE("t"),
            .name = tide_slice_str(name),
            .min_ms = n < 3 ? 0 : 100,
            .max_ms = n < 3 ? 99 : 199,
            .bytes = n % 3 == 0 ? 100 : 10};

        assert_int_equal(tide__catalog_add(blocks, &entry), TIDE_OK);
    }
}

static void test_settings__rows_may_outlive_samples(void **state)
{
    const struct {
        struct tide_signal_retention retention;
        int64_t now_ms;
        const char *kept;
    } cases[] = {
        {{50, 0, {0, 0}}, 149, "012345"},
        {{50, 0, {0, 0}}, 150, "345"},
        {{50, 0, {100, TIDE_RETENTION_FOREVER}}, 150, "12345"},
        {{50, 0, {100, TIDE_RETENTION_FOREVER}}, 250, "245"},
        {{50, 0, {100, TIDE_RETENTION_FOREVER}}, 1000, "25"},
        {{0, 0, {50, 0}}, 150, "02345"},
        {{0, 0, {50, 50}}, 150, "02345"}, /* Else it is downsampled again and again. */
        {{0, 239, {0, 0}}, 150, "12345"}, /* Raw blocks are deleted first when there is no room. */
        {{0, 39, {0, 0}}, 150, "345"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct shard_settings with = {.retention.of[TIDE_SIGNAL_METRICS] =
                                                cases[i].retention};
        struct catalog blocks = {0};

        add_with_rows(&blocks);
        expire(&blocks, &with, cases[i].now_ms);
        assert_string_equal(there(&blocks, "t"), cases[i].kept);
        tide__catalog_deinit(&blocks);
    }
}

static void test_settings__samples_stay_until_they_are_downsampled(void **state)
{
    const struct {
        struct tide_signal_retention retention;
        int64_t late_max_ms; /* Block 6, which is raw and not downsampled, ends here. */
        const char *kept;
    } cases[] = {
        {{50, 0, {0, TIDE_RETENTION_FOREVER}}, 300, "256"},
        {{50, 0, {0, TIDE_RETENTION_FOREVER}},
         150,
         "2356"}, /* It must be added to block 3 first. */
        {{50, 0, {850, 0}}, 300, "46"},
        {{50, 0, {0, 600}}, 300, ""}, /* Its downsampled blocks would be too old as well. */
        {{50, 0, {0, 0}}, 300, ""},
        {{0, 100, {TIDE_RETENTION_FOREVER, TIDE_RETENTION_FOREVER}},
         -100,
         "123456"}, /* Nor for lack of room. */
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct shard_settings with = {.retention.of[TIDE_SIGNAL_METRICS] = cases[i].retention,
                                            .downsamples = true};
        struct catalog blocks = {0};

        add_with_rows(&blocks);
        add(&blocks, "t", 6, cases[i].late_max_ms, 100);
        expire(&blocks, &with, 1000);
        assert_string_equal(there(&blocks, "t"), cases[i].kept);
        tide__catalog_deinit(&blocks);
    }
}

static void test_settings__only_what_has_a_replacement_goes_in_a_grace_period(void **state)
{
    const struct {
        struct tide_signal_retention previous, retention;
        const char *kept;
    } cases[] = {
        {{0, 0, {0, 0}}, {50, 0, {0, 0}}, "012345"},
        {{0, 0, {0, 0}}, {0, 39, {0, 0}}, "012345"},
        {{0, 0, {0, 0}}, {0, 0, {50, 0}}, "012345"},
        {{0, 0, {0, 0}}, {50, 0, {TIDE_RETENTION_FOREVER, TIDE_RETENTION_FOREVER}}, "1245"},
        {{0, 0, {0, 0}}, {50, 0, {0, TIDE_RETENTION_FOREVER}}, "25"},
        {{850, 0, {0, 0}}, {50, 0, {0, 0}}, "345"},
        /* These downsampled blocks are the best that is left. */
        {{50, 0, {TIDE_RETENTION_FOREVER, TIDE_RETENTION_FOREVER}},
         {50, 0, {0, TIDE_RETENTION_FOREVER}},
         "1245"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct shard_settings previous = {.retention.of[TIDE_SIGNAL_METRICS] =
                                                    cases[i].previous},
                                    with = {.retention.of[TIDE_SIGNAL_METRICS] =
                                                cases[i].retention};
        struct catalog blocks = {0};

        add_with_rows(&blocks);
        expire(&blocks, &previous, 1000);
        tide__catalog_expire(
            &blocks, &with,
            &(struct expiry){.now_ms = 1000, .newest_ms = 1000, .previous = &previous});
        assert_string_equal(there(&blocks, "t"), cases[i].kept);
        tide__catalog_deinit(&blocks);
    }
}

/* Years of a tenant that reaches its size limit. A block range is downsampled when the next one is
 * over, if its samples still exist. */
static void test_settings__rows_leave_room_for_new_samples(void **state)
{
    const struct shard_settings with = {.retention.of[TIDE_SIGNAL_METRICS] = {.bytes_max = 500}};
    struct catalog blocks = {0};
    const int end = 100;

    (void)state;
    for (int n = 0; n < end; n++) {
        char names[2][16];
        struct tide_block_entry entry = {.tenant = TIDE_SLICE("t"),
                                         .min_ms = INT64_C(10) * n,
                                         .max_ms = INT64_C(10) * n + 9,
                                         .bytes = 100};

        snprintf(names[0], sizeof(names[0]), "t/0/%03d", n);
        snprintf(names[1], sizeof(names[1]), "t/0/%03d", n - 1);
        entry.name = tide_slice_str(names[0]);
        entry.index = (uint64_t)n + 1;
        assert_int_equal(tide__catalog_add(&blocks, &entry), TIDE_OK);
        expire(&blocks, &with, 0);
        if (!tide__catalog_has(&blocks, tide_slice_str(names[1])))
            continue;
        strncat(names[1], "r", 2);
        entry = (struct tide_block_entry){.tenant = entry.tenant,
                                          .name = tide_slice_str(names[1]),
                                          .index = (uint64_t)n,
                                          .level = tide_resolution_level(tide_resolutions_ms[0]),
                                          .min_ms = INT64_C(10) * (n - 1),
                                          .max_ms = INT64_C(10) * (n - 1) + 9,
                                          .bytes = 33};
        assert_int_equal(tide__catalog_add(&blocks, &entry), TIDE_OK);
    }
    assert_true(tide__catalog_has(&blocks, TIDE_SLICE("t/0/098")));
    assert_true(tide__catalog_has(&blocks, TIDE_SLICE("t/0/098r")));
    assert_true(tide__catalog_has(&blocks, TIDE_SLICE("t/0/094r")));
    assert_false(tide__catalog_has(&blocks, TIDE_SLICE("t/0/000r")));
    tide__catalog_deinit(&blocks);
}

static void test_settings__rows_go_with_samples_that_are_replaced(void **state)
{
    struct catalog blocks = {0};

    (void)state;
    add_with_rows(&blocks);
    tide__catalog_reindex(&blocks, TIDE_SLICE("t/0/0"), 20);
    tide__catalog_replace(&blocks, TIDE_SLICE("t/0/3"), MARK_COMPACTED);
    assert_string_equal(there(&blocks, "t"), "012");
    tide__catalog_replace(&blocks, TIDE_SLICE("t/0/1"), MARK_COMPACTED);
    assert_string_equal(there(&blocks, "t"), "02");
    tide__catalog_replace(&blocks, TIDE_SLICE("t/0/0"), MARK_COMPACTED);
    assert_string_equal(there(&blocks, "t"), "");
    tide__catalog_deinit(&blocks);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_settings__have_a_row_for_each_number_in_the_log),
        cmocka_unit_test(test_settings__are_left_out_before_their_format_level),
        cmocka_unit_test(test_settings__come_back_with_the_sizes_of_a_shard),
        cmocka_unit_test(test_settings__that_cannot_be_are_refused),
        cmocka_unit_test(test_settings__each_tenant_has_its_own),
        cmocka_unit_test(test_settings__the_oldest_go_until_the_rest_fits),
        cmocka_unit_test(test_settings__a_sample_of_the_future_makes_no_block_an_old_one),
        cmocka_unit_test(test_settings__what_was_removed_is_told_with_the_reason),
        cmocka_unit_test(test_settings__know_when_they_keep_less),
        cmocka_unit_test(test_settings__know_how_long_rows_are_kept),
        cmocka_unit_test(test_settings__rows_may_outlive_samples),
        cmocka_unit_test(test_settings__samples_stay_until_they_are_downsampled),
        cmocka_unit_test(test_settings__only_what_has_a_replacement_goes_in_a_grace_period),
        cmocka_unit_test(test_settings__rows_leave_room_for_new_samples),
        cmocka_unit_test(test_settings__rows_go_with_samples_that_are_replaced),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
