#include "support_logchunk.h"

#include "support_random.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>

#include <cmocka.h>

#define NS_PER_S INT64_C(1000000000)
#define PICK(random, array) (array)[random_below(random, sizeof(array) / sizeof(*(array)))]

static void add_from(struct tide_buf *out, uint64_t *random, const char *alphabet, size_t count)
{
    for (size_t i = 0; i < count; i++)
        tide_buf_byte(out, (uint8_t)alphabet[random_below(random, strlen(alphabet))]);
}

static void add_clock(struct tide_buf *out, uint64_t *random, int64_t time_ns)
{
    const int64_t seconds = time_ns / NS_PER_S;
    const size_t digits = random_below(random, 10);

    tide_buf_printf(out, "%02d:%02d:%02d%c%09d", (int)(seconds / 3600 % 24),
                    (int)(seconds / 60 % 60), (int)(seconds % 60), ".,"[digits % 2],
                    (int)(time_ns % NS_PER_S));
    out->len -= digits == 0 ? 10 : 9 - digits;
}

/* Appends something that is, or nearly is, a variable. */
static void add_token(struct tide_buf *out, uint64_t *random, int64_t time_ns)
{
    static const char *const words[] = {" ",
                                        " level=info ",
                                        "\n",
                                        "\\n\"}",
                                        ".",
                                        ":",
                                        "24:00:00",
                                        "23:59:60",
                                        "00:60:00",
                                        "-",
                                        "µs",
                                        "Refused",
                                        "23:59:59.999999999"};
    uint64_t repeats = random_below(random, 6);

    switch (random_below(random, 13)) {
    case 0:
        add_clock(out, random, time_ns);
        break;
    case 1:
        add_clock(out, random, (int64_t)(random_next(random) >> 1));
        break;
    case 2:
        add_from(out, random, "0123456789abcdef", 14 + random_below(random, 60));
        break;
    case 3:
        add_from(out, &repeats, "0123456789abcdef", 32);
        break;
    case 4:
        add_from(out, random, "0123456789", 1 + random_below(random, 22));
        break;
    case 5:
        add_from(out, random, "0099.:", random_below(random, 24));
        break;
    case 6:
        tide_buf_byte(out, (uint8_t)random_below(random, repeats < 3 ? 16 : 0xf8));
        break;
    case 7:
        tide_buf_printf(out, "%019lld", (long long)time_ns / 2 * 2);
        out->len -= 3 * random_below(random, 4);
        break;
    case 8:
        tide_buf_printf(out, "%zu.%06zu", random_below(random, 200), random_below(random, 1000000));
        break;
    default:
        tide_buf_str(out, PICK(random, words));
    }
}

static void add_text(struct tide_buf *out, uint64_t *random, int64_t time_ns, size_t tokens_max)
{
    for (size_t left = random_below(random, tokens_max + 1); left > 0; left--)
        add_token(out, random, time_ns);
}

static void add_metadata(struct tide_buf *out, uint64_t *random, int64_t time_ns, size_t names)
{
    struct tide_buf text = {0};

    for (size_t name = 0; name < names; name++) {
        if (name != 1 && random_below(random, names / 4 + 2) != 0)
            continue;
        tide_buf_reset(&text);
        tide_buf_printf(&text, "n%03zu%*s", name, name == 7 ? 200 : 0, "");
        tide_buf_bytes(out, tide_buf_view(&text));
        tide_buf_reset(&text);
        add_text(&text, random, time_ns, 2);
        tide_buf_bytes(out, tide_buf_view(&text));
    }
    tide_buf_deinit(&text);
}

static bool entries_equal(const struct tide_logs_entry *a, const struct tide_logs_entry *b)
{
    return a->time_ns == b->time_ns && tide_slice_eq(a->line, b->line) &&
           tide_slice_eq(a->metadata, b->metadata);
}

static void insert_sorted(struct model *model, const struct model_entry *added)
{
    size_t at = 0;

    for (; at < model->sorted_count; at++) {
        const struct model_entry *other = &model->sorted[at];

        if (other->stream == added->stream && entries_equal(&other->entry, &added->entry))
            return;
        if (other->stream > added->stream ||
            (other->stream == added->stream && other->entry.time_ns > added->entry.time_ns))
            break;
    }
    memmove(&model->sorted[at + 1], &model->sorted[at],
            (model->sorted_count++ - at) * sizeof(*added));
    model->sorted[at] = *added;
}

struct model *model_new(uint64_t seed, size_t count)
{
    static const int64_t starts_ns[] = {0, INT64_C(1700006399000000000), INT64_MAX - 4 * NS_PER_S};
    static const int64_t units_ns[] = {1, 999, 1000000, NS_PER_S};
    static const size_t name_counts[] = {0, 0, 1, 3, 9, 90};
    struct model *model = calloc(1, sizeof(*model));
    uint64_t *random = &seed;
    const int64_t unit_ns = PICK(random, units_ns);
    const size_t names = PICK(random, name_counts), streams = 1 + random_below(random, 8);
    const bool is_wide = random_below(random, 4) == 0;
    int64_t start_ns = PICK(random, starts_ns);
    struct tide_buf text = {0};

    model->arena = tide_arena_new(0);
    for (; model->added_count < count; model->added_count++) {
        struct model_entry *added = &model->added[model->added_count];
        struct tide_logs_entry *entry = &added->entry;

        if (is_wide)
            start_ns = PICK(random, starts_ns);
        entry->time_ns = start_ns + unit_ns * (int64_t)random_below(
                                                  random, (size_t)(4 * NS_PER_S / unit_ns + 1));
        tide_buf_reset(&text);
        add_text(&text, random, entry->time_ns, 9);
        if (random_below(random, 6 * count) == 0) /* A marker of templates. */
            tide_buf_printf(&text, "%c ", (int)(0xf8 + random_below(random, 8)));
        entry->line = tide_arena_copy(model->arena, tide_buf_view(&text));
        tide_buf_reset(&text);
        add_metadata(&text, random, entry->time_ns, names);
        entry->metadata = tide_arena_copy(model->arena, tide_buf_view(&text));
        if (model->added_count > 0 && random_below(random, 4) == 0) {
            const struct tide_slice metadata = entry->metadata;

            *entry = model->added[random_below(random, model->added_count)].entry;
            if (random_below(random, 3) == 0)
                entry->metadata = metadata;
        }
        added->stream = (uint32_t)random_below(random, streams);
        insert_sorted(model, added);
    }
    tide_buf_deinit(&text);
    return model;
}

void model_free(struct model *model)
{
    tide_arena_free(model->arena);
    free(model);
}

enum tide_err model_add_all(const struct model *model, struct tide_logs_builder *builder)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < model->added_count && err == TIDE_OK; i++)
        err = tide_logs_builder_add(builder, model->added[i].stream, &model->added[i].entry);
    return err;
}

enum tide_err model_compare(const struct model *model, struct tide_logs_decoder *decoder)
{
    size_t count, at = 0;
    const struct tide_logs_run *runs = tide_logs_decoder_runs(decoder, &count);

    for (size_t run = 0; run < count; run++) {
        struct tide_logs_batch batch;
        const enum tide_err err = tide_logs_decoder_batch(
            decoder, run, (struct tide_labels){NULL, 0}, 0, INT64_MAX, &batch, NULL);

        if (err != TIDE_OK)
            return err;
        assert_int_equal(batch.count, runs[run].count);
        assert_true(at + batch.count <= model->sorted_count);
        assert_int_equal(model->sorted[at].stream, model->sorted[at + batch.count - 1].stream);
        for (size_t i = 0; i < batch.count; i++, at++) {
            const struct tide_logs_entry entry = tide_logs_batch_entry(&batch, i);

            assert_true(entries_equal(&entry, &model->sorted[at].entry));
            assert_int_equal(entry.line.ptr[entry.line.len], '\n');
        }
    }
    assert_int_equal(at, model->sorted_count);
    return TIDE_OK;
}
