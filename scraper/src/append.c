#include "append_private.h"

#include "tide/base/ascii.h"
#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/formats/metric_family.h"
#include "tide/formats/write_encode.h"
#include "tide/labels/builder.h"

#include <math.h>

/* The limits are checked after so much work. A sample counts as its text plus SAMPLE_WORK_BYTES. */
#define CHECK_BYTES ((size_t)1 << 20)
#define SAMPLE_WORK_BYTES 32
/* The record of a sample is about so much longer than the entry of its series in the cache. */
#define SAMPLE_RECORD_BYTES 12
/* A label takes at least so many bytes of text, as in a="". */
#define LABEL_TEXT_BYTES_MIN 4
/* No limit is checked while the labels of a series are sorted and relabeled, which takes minutes
 * for millions of them. This is far more than the store takes, since relabeling may drop some. */
#define LABELS_MAX ((size_t)16384)
/* A line or a message may take this part of the memory: the window doubles to find its end, and
 * several copies are made of its texts. */
#define ITEM_PART 8
#define QUOTED_BYTES_MAX 200
#define NAME TIDE_SLICE(TIDE_LABEL_METRIC)

static enum tide_err invalid(struct tide__appender *a, struct tide_slice series, const char *why)
{
    series = tide_slice_cut_utf8(series, QUOTED_BYTES_MAX);
    if (!tide_slice_is_utf8(series))
        series = TIDE_SLICE("a series");
    tide_diag_set(a->diag, "%.*s: %s", TIDE_SLICE_ARGS(series), why);
    return TIDE_ERR_INVALID;
}

/* ---- Limits ---- */

static enum tide_err too_much_memory(struct tide__appender *a)
{
    return tide_diag_err(a->diag, TIDE_ERR_LIMIT,
                         "the response needs more memory than scraper.max_scrape_memory");
}

static bool exceeds_memory(const struct tide__appender *a)
{
    const size_t bytes = a->earlier.bytes + a->request.len + a->metadata.len + a->exemplars.len +
                         a->classic.bytes + a->renames.bytes + a->body->rest.len +
                         tide__series_cache_bytes(&a->cache);

    return bytes > a->in.bytes_max;
}

/* Compresses the records if they have become large, and checks the limits of memory and time. */
static enum tide_err check_limits(struct tide__appender *a)
{
    const bool compresses =
        a->request.len > a->in.plain_bytes_max || (a->request.len > 0 && exceeds_memory(a));

    a->unchecked_bytes = 0;
    if (compresses && tide__packed_list_add(&a->earlier, &a->request) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    if (exceeds_memory(a))
        return too_much_memory(a);
    return a->body->check != NULL ? a->body->check(a->body->context, a->diag) : TIDE_OK;
}

enum tide_err tide__append_count_work(struct tide__appender *a, size_t bytes)
{
    a->unchecked_bytes += bytes;
    /* A short text can make a long record, because the target's labels are added to it. */
    if (a->unchecked_bytes < CHECK_BYTES && a->request.len <= a->in.plain_bytes_max)
        return TIDE_OK;
    return check_limits(a);
}

/* ---- Labels ---- */

enum tide_err tide__append_parse_labels(struct tide__appender *a, struct tide_slice text,
                                        struct tide_labels *out)
{
    const size_t pairs_in_text = text.len / LABEL_TEXT_BYTES_MIN + 2;
    const size_t pairs_max = pairs_in_text < LABELS_MAX ? pairs_in_text : LABELS_MAX;
    struct tide_label *pairs;
    const char *why = NULL;
    size_t count = 0;
    enum tide_err err;

    if (text.len > a->in.bytes_max / ITEM_PART)
        return too_much_memory(a);
    pairs = tide_arena_alloc(a->arena, pairs_max * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!tide_slice_is_utf8(text))
        return invalid(a, text, "it is not valid UTF-8");
    err = tide_exposition_labels(a->syntax, text, a->arena, pairs, pairs_max, &count, &why);
    if (err != TIDE_OK)
        return err == TIDE_ERR_INVALID ? invalid(a, text, why) : err;
    tide_labels_sort(pairs, count);
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

/* Prometheus 3 stores le="1" as le="1.0", so that all formats give the same series. */
static struct tide_slice normalized(const struct tide__appender *a, struct tide_label_builder *b,
                                    struct tide_label label)
{
    const bool has_buckets =
        a->family.kind == TIDE_KIND_HISTOGRAM ||
        (a->family.kind == TIDE_KIND_GAUGE_HISTOGRAM && a->syntax == TIDE_EXPOSITION_LENIENT);
    char text[TIDE_NUMBER_TEXT_MAX + 1];
    double number;

    if (!(has_buckets || a->family.kind == TIDE_KIND_SUMMARY) ||
        !tide_slice_eq(label.name, has_buckets ? TIDE_SLICE("le") : TIDE_SLICE("quantile")) ||
        !tide_number_parse(label.value, &number))
        return label.value;
    text[tide_number_format_g(number == 0 ? 0 : number, text)] = '\0';
    return TIDE_LABEL_PRINTF(b, "%s%s", text,
                             isfinite(number) && strpbrk(text, ".e") == NULL ? ".0" : "");
}

/* Adds the scraped labels to a builder that has those of the target. */
static void add_scraped_labels(const struct tide__appender *a, struct tide_labels scraped,
                               struct tide_label_builder *b)
{
    const struct tide_labels target = a->in.target;

    for (size_t i = 0; i < scraped.count; i++)
        if (a->in.job->honor_labels || tide_labels_get(target, scraped.pairs[i].name).len == 0)
            tide_label_builder_set(b, scraped.pairs[i].name, normalized(a, b, scraped.pairs[i]));
    /* Shorter names come first, so that they get the shorter prefix. */
    for (size_t len = 0, next; !a->in.job->honor_labels && len != SIZE_MAX; len = next) {
        next = SIZE_MAX;
        for (size_t i = 0; i < target.count; i++) {
            struct tide_slice name = target.pairs[i].name;
            const struct tide_slice value = tide_labels_get(scraped, name);

            if (value.len > 0 && name.len > len && name.len < next)
                next = name.len;
            if (value.len == 0 || name.len != len)
                continue;
            while (!b->failed && tide_labels_get(tide_label_builder_view(b), name).len > 0)
                name = TIDE_LABEL_PRINTF(b, "exported_%.*s", TIDE_SLICE_ARGS(name));
            tide_label_builder_set(b, name, value);
        }
    }
}

static bool exceeds(uint64_t value, uint32_t limit)
{
    return limit > 0 && value > limit;
}

/* Returns what is wrong with the final labels of a series, or NULL. */
static const char *check_labels(const struct tide__job *job, struct tide_labels labels)
{
    const struct tide_slice name = tide_labels_get(labels, NAME);

    if (name.len == 0 || (job->has_legacy_names && !tide_is_identifier(name, true)))
        return "the metric name is missing or invalid";
    if (exceeds(labels.count, job->labels_max))
        return "label_limit exceeded";
    for (size_t i = 0; i < labels.count; i++) {
        const struct tide_label label = labels.pairs[i];

        if (label.name.len == 0 ||
            (job->has_legacy_names && !tide_is_identifier(label.name, false)))
            return "the name of a label is invalid";
        if (exceeds(label.name.len, job->label_name_bytes_max))
            return "label_name_length_limit exceeded";
        if (exceeds(label.value.len, job->label_value_bytes_max))
            return "label_value_length_limit exceeded";
    }
    return NULL;
}

/* Gets the labels of a series. They are empty if a rule drops it. */
static enum tide_err make_labels(struct tide__appender *a, struct tide_slice text,
                                 struct tide_labels *out)
{
    struct tide_label_builder b;
    struct tide_labels scraped = {0};
    enum tide_err err = tide__append_parse_labels(a, text, &scraped);
    const char *why;

    for (size_t i = 1; i < scraped.count; i++)
        if (tide_slice_eq(scraped.pairs[i - 1].name, scraped.pairs[i].name))
            return invalid(a, text, "a label is repeated");
    if (!tide_label_builder_init(a->in.target, scraped.count, a->arena, &b))
        return TIDE_ERR_NO_MEMORY;
    add_scraped_labels(a, scraped, &b);
    *out = tide_label_builder_view(&b);
    if (err != TIDE_OK || b.failed)
        return b.failed ? TIDE_ERR_NO_MEMORY : err;
    if (a->in.job->metric_relabel != NULL)
        err = tide_relabel_apply(a->in.job->metric_relabel, *out, a->arena, out);
    if (err == TIDE_END || (err == TIDE_OK && out->count == 0)) {
        out->count = 0;
        return TIDE_OK;
    }
    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    why = err != TIDE_OK ? "relabeling makes too many labels, or too long a value"
                         : check_labels(a->in.job, *out);
    return why == NULL ? TIDE_OK : invalid(a, text, why);
}

/* ---- Series ---- */

/* Returns the labels of the series that was found last. They are empty if a rule drops it. */
static struct tide_slice labels_of(const struct tide__appender *a,
                                   const struct tide__cached_series *s)
{
    return s->is_cold ? tide_buf_view(&a->labels) : tide__series_labels(&a->cache, s);
}

/* Encodes the labels of a series, and adds it to the cache if *series is NULL. */
static enum tide_err set_labels(struct tide__appender *a, uint64_t key, struct tide_labels labels,
                                struct tide_labels defaults, struct tide__cached_series **series)
{
    struct tide_label_builder b;

    tide_label_builder_init(labels, defaults.count, a->arena, &b);
    if (labels.count > 0)
        tide_label_builder_fill(&b, defaults);
    tide_buf_reset(&a->labels);
    tide_write_encode_labels(&a->labels, tide_label_builder_view(&b));
    if (b.failed || a->labels.failed)
        return TIDE_ERR_NO_MEMORY;
    if (*series == NULL)
        *series = tide__series_cache_add(&a->cache, key, tide_buf_view(&a->labels));
    return *series == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static bool has_all(struct tide_labels labels, struct tide_labels wanted)
{
    for (size_t i = 0; i < wanted.count; i++)
        if (!tide_slice_eq(tide_labels_get(labels, wanted.pairs[i].name), wanted.pairs[i].value))
            return false;
    return true;
}

static enum tide_err find_series(struct tide__appender *a, struct tide_slice text,
                                 struct tide__cached_series **out)
{
    const uint64_t key = tide_hash64(text, a->seed);
    struct tide_labels labels = {0};
    enum tide_err err = tide__append_count_work(a, text.len + SAMPLE_WORK_BYTES);

    if (err != TIDE_OK)
        return err;
    *out = tide__series_cache_find(&a->cache, key);
    if (*out != NULL && !(*out)->is_cold)
        return TIDE_OK;
    tide_arena_reset(a->arena);
    if (*out == NULL || (*out)->len > 0) /* A series that was dropped is dropped again. */
        err = make_labels(a, text, &labels);
    if (err != TIDE_OK)
        return err;
    if (*out == NULL && labels.count > 0 && !a->in.state->lacks_target_labels)
        a->in.state->lacks_target_labels = !has_all(labels, a->in.target);
    if (*out == NULL)
        a->added += labels.count > 0 && !exceeds(a->kept - a->repeated + 1, a->in.job->samples_max);
    return set_labels(a, key, labels, a->in.job->external_labels, out);
}

/* ---- Samples ---- */

static int compare_hashes(const void *a, const void *b)
{
    return memcmp(a, b, sizeof(uint64_t));
}

static int64_t time_of(const struct tide__appender *a, const struct tide_exposition_item *item)
{
    return item->has_time && a->in.job->honor_timestamps ? item->ts_ms : a->in.ts_ms;
}

/* The store accepts samples out of order, so without this a target could rewrite the past. */
static bool is_too_old(const struct tide__appender *a, const struct tide_exposition_item *item)
{
    return a->in.age_ms_max > 0 && time_of(a, item) < a->in.ts_ms - a->in.age_ms_max;
}

static enum tide_err append_exemplar(struct tide__appender *a, const struct tide__cached_series *s,
                                     const struct tide_exposition_item *item)
{
    const struct tide_buf *last = &a->in.state->exemplars;
    const uint64_t point[] = {tide__series_key(&a->cache, s), item->exemplar_bits,
                              (uint64_t)item->exemplar_ts_ms};
    const uint64_t hash = tide_hash64(item->exemplar, tide_hash64(TIDE_MAP_KEY(point), 0));
    struct tide_exemplar exemplar = {.bits = item->exemplar_bits,
                                     .ts_ms = item->exemplar_has_time ? item->exemplar_ts_ms
                                                                      : time_of(a, item)};
    enum tide_err err;

    tide_buf_add(&a->exemplars, &hash, sizeof(hash));
    if (labels_of(a, s).len == 0 ||
        (last->len > 0 &&
         bsearch(&hash, last->ptr, last->len / sizeof(hash), sizeof(hash), compare_hashes) != NULL))
        return TIDE_OK;
    tide_arena_reset(a->arena);
    err = tide__append_parse_labels(a, item->exemplar, &exemplar.labels);
    if (err == TIDE_OK)
        tide_write_encode_run(&a->request, labels_of(a, s), NULL, 0, &exemplar, 1);
    return err;
}

enum tide_err tide__append_exemplar(struct tide__appender *a,
                                    const struct tide_exposition_item *item)
{
    struct tide__cached_series *s = NULL;
    const enum tide_err err = find_series(a, item->series, &s);

    return err == TIDE_OK && !is_too_old(a, item) ? append_exemplar(a, s, item) : err;
}

/* Clients fill small gaps with empty buckets, and a classic histogram may have many. */
static uint64_t populated_buckets(const struct tide_histogram *h)
{
    uint64_t count = 0;

    for (size_t i = 0; i < h->positive_count; i++)
        count += h->positive[i] != 0;
    for (size_t i = 0; i < h->negative_count; i++)
        count += h->negative[i] != 0;
    return count;
}

/* Merges buckets until the histogram is within the limits of the job. */
static enum tide_err append_histogram(struct tide__appender *a, const struct tide__cached_series *s,
                                      const struct tide_exposition_item *item,
                                      struct tide_histogram h)
{
    const struct tide__job *job = a->in.job;
    const int64_t ts_ms = time_of(a, item);

    tide_arena_reset(a->arena);
    while (h.schema > job->schema_max ||
           (job->buckets_max > 0 && exceeds(populated_buckets(&h), job->buckets_max))) {
        const struct tide_histogram fine = h, coarse = {.reset = h.reset,
                                                        .schema = h.schema - 1,
                                                        .zero_threshold = h.zero_threshold};

        if (h.schema <= TIDE_HISTOGRAM_SCHEMA_MIN ||
            !tide_histogram_add(&fine, &coarse, a->arena, &h))
            return invalid(a, item->series, "native_histogram_bucket_limit exceeded");
        if (h.positive == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    tide_write_encode_histogram_run(&a->request, labels_of(a, s),
                                    &(struct tide_write_histograms){&ts_ms, &h, 1, false});
    return TIDE_OK;
}

enum tide_err tide__append_sample(struct tide__appender *a, const struct tide_exposition_item *item,
                                  const struct tide_histogram *histogram)
{
    const struct tide__job *job = a->in.job;
    const bool has_time = item->has_time && job->honor_timestamps;
    const bool is_dropped = has_time && is_too_old(a, item);
    struct tide__cached_series *s = NULL;
    enum tide_err err = find_series(a, item->series, &s);
    bool is_repeated;

    a->scraped++;
    if (err != TIDE_OK)
        return err;
    is_repeated = s->is_tracked && !has_time; /* The first value stays. */
    tide__series_cache_see(&a->cache, s,
                           !has_time || (job->track_timestamps_staleness && !is_dropped));
    if (labels_of(a, s).len == 0)
        return TIDE_OK;
    a->kept++;
    a->repeated += is_repeated;
    if (is_repeated || exceeds(a->kept - a->repeated, job->samples_max))
        return TIDE_OK;
    if (is_dropped) {
        a->too_old++;
        return TIDE_OK;
    }
    if (job->metric_relabel != NULL)
        err = tide__metadata_note_series(a, item->series, labels_of(a, s));
    if (err != TIDE_OK)
        return err;
    if (has_time && s->is_tracked && time_of(a, item) > a->in.state->newest_ms)
        a->in.state->newest_ms = time_of(a, item);
    if (histogram != NULL)
        err = append_histogram(a, s, item, *histogram);
    else
        tide_write_encode_sample(&a->request, labels_of(a, s),
                                 (struct tide_sample){time_of(a, item), item->bits});
    return err == TIDE_OK && item->exemplar.len > 0 ? append_exemplar(a, s, item) : err;
}

/* ---- Bodies ---- */

static enum tide_err append_native(void *context, const struct tide_exposition_item *item,
                                   const struct tide_histogram *histogram)
{
    struct tide__appender *a = context;
    const enum tide_metric_kind kind = a->family.kind;
    enum tide_err err;

    a->family.kind = TIDE_KIND_UNKNOWN; /* The family is that of some text before this item. */
    err = histogram != NULL ? tide__append_sample(a, item, histogram)
                            : tide__append_exemplar(a, item);
    a->family.kind = kind;
    return err;
}

/* The name must outlive the part of the body that has it. Returns false if there is no memory. */
static bool keep_family_name(struct tide__appender *a, struct tide_slice name)
{
    tide_buf_reset(&a->family_name);
    tide_buf_slice(&a->family_name, name);
    a->family.metric = tide_buf_view(&a->family_name);
    return !a->family_name.failed;
}

static enum tide_err append_item(struct tide__appender *a, const struct tide_exposition_item *item)
{
    enum tide_err err = TIDE_END;

    if (item->is_metadata) {
        err = tide__classic_flush(a);
        a->family.kind = item->metadata.kind;
        if (a->in.settings.convert_classic && !keep_family_name(a, item->metadata.metric))
            return TIDE_ERR_NO_MEMORY;
        return err == TIDE_OK ? tide__metadata_add(a, &item->metadata) : err;
    }
    if (a->in.settings.convert_classic && a->family.kind == TIDE_KIND_HISTOGRAM)
        err = tide__classic_add(a, item);
    if (err == TIDE_END || (err == TIDE_OK && a->in.settings.always_classic))
        err = tide__append_sample(a, item, NULL);
    return err;
}

/* Appends the items of the text that `in` has now. */
static enum tide_err append_items(struct tide__appender *a, struct tide_exposition *in)
{
    struct tide_exposition_item item;
    const char *why = NULL;
    enum tide_err err;

    do {
        err = tide_exposition_next(in, &item, &why);
        if (err == TIDE_ERR_INVALID)
            tide_diag_set(a->diag, "line %u: %s", in->line, why);
        if (err == TIDE_OK)
            err = append_item(a, &item);
    } while (err == TIDE_OK);
    return err == TIDE_END ? TIDE_OK : err;
}

static enum tide_err read_more(struct tide__appender *a)
{
    const enum tide_err err = a->body->rest.len > a->in.bytes_max / ITEM_PART
                                  ? too_much_memory(a)
                                  : a->body->read_more(a->body, a->diag);

    if (err != TIDE_OK) /* Prometheus would not have begun to parse such a response. */
        a->scraped = a->kept = a->repeated = a->added = 0;
    return err == TIDE_OK ? tide__append_count_work(a, a->body->rest.len) : err;
}

static enum tide_err append_text(struct tide__appender *a)
{
    struct tide_exposition in = {.syntax = a->syntax};
    enum tide_err err;

    do {
        in.rest = a->body->rest;
        in.has_more = a->body->has_more;
        err = append_items(a, &in);
        a->body->rest = in.rest;
        if (err == TIDE_OK && in.has_more)
            err = read_more(a);
    } while (err == TIDE_OK && in.has_more);
    tide_buf_deinit(&in.help);
    tide_buf_deinit(&in.kept);
    return err;
}

/* Appends a piece of the text that protobuf messages are converted to. */
static enum tide_err append_converted(void *context, struct tide_slice text)
{
    struct tide__appender *a = context;
    struct tide_exposition in = {.rest = text, .syntax = a->syntax};
    const enum tide_err err = append_items(a, &in);

    tide_buf_deinit(&in.help);
    return err == TIDE_OK ? tide__append_count_work(a, text.len) : err;
}

/* Returns the length of the whole messages with which the bytes begin. */
static size_t whole_messages_len(struct tide_slice bytes)
{
    struct tide_reader r = tide_reader(bytes);
    size_t len = 0;

    while (r.rest.len > 0 && !r.failed) {
        (void)tide_get_bytes(&r);
        if (!r.failed)
            len = bytes.len - r.rest.len;
    }
    return len;
}

/* A message is a whole metric family, whose name and type may come last. So the window grows to the
 * size of the largest family. */
static enum tide_err append_protobuf(struct tide__appender *a)
{
    const struct tide_native_histogram_sink natives = {
        .context = a, .take = append_native, .keeps_classic = a->in.settings.always_classic};
    const struct tide_family_text_sink text = {a, append_converted, &a->text};
    struct tide__body *body = a->body;

    for (;;) {
        const size_t len = body->has_more ? whole_messages_len(body->rest) : body->rest.len;
        const char *why = NULL;
        enum tide_err err = tide_metric_families_stream(
            (struct tide_slice){body->rest.ptr, len}, a->in.bytes_max / ITEM_PART,
            a->in.settings.native_histograms ? &natives : NULL, &text, &why);

        if (err == TIDE_ERR_CORRUPT && why != NULL)
            return invalid(a, TIDE_SLICE("invalid protobuf messages"), why);
        if (err == TIDE_ERR_TOO_LARGE)
            return too_much_memory(a);
        if (err != TIDE_OK || !body->has_more)
            return err;
        body->rest = tide_slice_from(body->rest, len);
        err = read_more(a);
        if (err != TIDE_OK)
            return err;
    }
}

static void roll_back(struct tide__appender *a)
{
    tide__packed_list_deinit(&a->earlier);
    tide_buf_reset(&a->request);
    tide_buf_reset(&a->metadata);
    tide_buf_reset(&a->exemplars);
    tide__classic_clear(&a->classic);
    tide__metadata_clear(&a->renames);
    tide__series_cache_load(&a->cache, &a->in.state->series, a->in.plain_bytes_max);
    a->family.kind = TIDE_KIND_UNKNOWN;
    a->too_old = a->unchecked_bytes = 0;
    a->has_body = false;
}

enum tide_err tide__append_begin(struct tide__appender *a, const struct tide__scrape_input *in)
{
    a->in = *in;
    a->seed =
        tide_hash_keyed(TIDE_MAP_KEY(in->job->fingerprint)); /* Other rules give other keys. */
    a->scraped = a->kept = a->repeated = a->added = 0;
    tide_buf_reset(&a->reports);
    if (a->arena == NULL)
        a->arena = tide_arena_new(0);
    roll_back(a);
    /* Growing to the size of the last scrape would copy the records twice. */
    (void)tide_buf_reserve(&a->request,
                           a->cache.records.len + a->cache.count * SAMPLE_RECORD_BYTES);
    return a->arena == NULL || a->cache.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

enum tide_err tide__append_body(struct tide__appender *a,
                                const struct tide__scrape_protocol *protocol,
                                struct tide__body *body, struct tide_diag *diag)
{
    enum tide_err err;

    a->diag = diag;
    a->syntax = protocol->syntax;
    a->has_body = true;
    a->body = body;
    err = a->syntax == TIDE_EXPOSITION_LENIENT ? append_protobuf(a) : append_text(a);
    if (err == TIDE_OK)
        err = tide__classic_flush(a);
    if (err == TIDE_OK)
        err = tide__metadata_flush(a);
    a->body = NULL;
    if (err == TIDE_OK && exceeds(a->kept - a->repeated, a->in.job->samples_max))
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "sample limit exceeded: %llu samples, and sample_limit is %u",
                            (unsigned long long)(a->kept - a->repeated), a->in.job->samples_max);
    if (err != TIDE_OK)
        roll_back(a);
    return err;
}

/* ---- The end of a scrape ---- */

void tide__append_discard(struct tide__appender *a)
{
    roll_back(a);
    a->added = 0;
    for (size_t i = 0; i < a->cache.count; i++)
        tide__series_cache_see(&a->cache, &a->cache.series[i], a->cache.series[i].was_tracked);
}

enum tide_err tide__append_report(struct tide__appender *a, bool is_up, double duration_s,
                                  double body_bytes)
{
    const struct {
        const char *name;
        double value;
        bool is_extra;
    } report[] = {
        {"up", is_up, false},
        {"scrape_duration_seconds", duration_s, false},
        {"scrape_samples_scraped", (double)a->scraped, false},
        {"scrape_samples_post_metric_relabeling", (double)a->kept, false},
        {"scrape_series_added", (double)a->added, false},
        {"scrape_timeout_seconds", (double)a->in.settings.timeout_ms / 1000, true},
        {"scrape_sample_limit", a->in.job->samples_max, true},
        {"scrape_body_size_bytes", body_bytes, true},
    };

    tide_arena_reset(a->arena);
    for (size_t i = 0; i < sizeof(report) / sizeof(report[0]) &&
                       (!report[i].is_extra || a->in.job->extra_metrics);
         i++) {
        struct tide__cached_series *s = tide__series_cache_find(&a->cache, a->seed + i);
        struct tide_label_builder b;

        if (s == NULL || s->is_cold) {
            tide_label_builder_init(a->in.target, 1, a->arena, &b);
            tide_label_builder_set(&b, NAME, tide_slice_str(report[i].name));
            if (b.failed || set_labels(a, a->seed + i, tide_label_builder_view(&b),
                                       a->in.job->external_labels, &s) != TIDE_OK)
                return TIDE_ERR_NO_MEMORY;
        }
        tide__series_cache_see(&a->cache, s, true);
        tide_write_encode_sample(
            &a->reports, labels_of(a, s),
            (struct tide_sample){a->in.ts_ms, tide_value_bits(report[i].value)});
    }
    return tide_buf_ok(&a->reports);
}

enum tide_err tide__append_stored(struct tide__appender *a, struct tide_labels labels,
                                  bool needs_marker)
{
    struct tide__cached_series *s = NULL;

    tide_arena_reset(a->arena);
    if (set_labels(a, 0, labels, (struct tide_labels){0}, &s) != TIDE_OK)
        return TIDE_ERR_NO_MEMORY;
    s->was_tracked = needs_marker;
    if (!needs_marker)
        tide__series_cache_see(&a->cache, s, false);
    return TIDE_OK;
}

enum tide_err tide__append_commit(struct tide__appender *a)
{
    struct tide__scrape_state *state = a->in.state;
    const struct tide__marker_sink markers = {a->in.ts_ms, &a->request, &a->earlier};
    /* A target that is down will probably come back with the same series. */
    const enum tide_err err =
        tide__series_cache_commit(&a->cache, &markers, !a->has_body, &state->series);

    if (err == TIDE_OK && a->has_body) {
        tide_sort(a->exemplars.ptr, a->exemplars.len / sizeof(uint64_t), sizeof(uint64_t),
                  compare_hashes);
        tide_buf_reset(&state->exemplars);
        tide_buf_slice(&state->exemplars, tide_buf_view(&a->exemplars));
    }
    return err;
}

void tide__scrape_state_deinit(struct tide__scrape_state *state)
{
    tide__packed_cache_deinit(&state->series);
    tide_buf_deinit(&state->exemplars);
    state->newest_ms = 0;
    state->lacks_target_labels = false;
}

void tide__appender_deinit(struct tide__appender *a)
{
    struct tide_buf *const buffers[] = {
        &a->request,        &a->metadata,    &a->text,   &a->exemplars,   &a->classic.series,
        &a->classic.labels, &a->renames.key, &a->labels, &a->family_name, &a->reports};

    for (size_t i = 0; i < sizeof(buffers) / sizeof(buffers[0]); i++)
        tide_buf_deinit(buffers[i]);
    tide__classic_clear(&a->classic);
    tide__metadata_clear(&a->renames);
    tide__packed_list_deinit(&a->earlier);
    tide__series_cache_deinit(&a->cache);
    tide_arena_free(a->arena);
    a->arena = NULL;
}
