#include "measurements_private.h"

#include "tide/base/assert.h"

#include <stdio.h>

#define FORMAT 1
#define KIND "capacity_measurements"
/* No figure comes near this. With it, no product in a plan overflows. */
#define NUMBER_MAX 1e15
/* Omissions are sentences, and a recording has at most a few for each of its queries. */
#define LEFT_OUT_BYTES_MAX 1024
#define LEFT_OUT_MAX 100000

const struct figure_row tide__figures[FIGURE_COUNT] = {
    [FIGURE_SAMPLES] = {"samples_per_s", "samples a second", UNIT_COUNT, GROWTH_LINEAR},
    [FIGURE_WRITE_CORES] = {"write_cores", "cores for writes", UNIT_CORES, GROWTH_LINEAR},
    [FIGURE_QUERY_CORES] = {"query_cores", "cores for queries", UNIT_CORES, GROWTH_LINEAR},
    [FIGURE_BLOCK_CORES] = {"block_cores", "cores for blocks", UNIT_CORES, GROWTH_LINEAR},
    [FIGURE_HEAP_BYTES] = {"heap_bytes", "heap", UNIT_BYTES, GROWTH_LINEAR},
    [FIGURE_RECEIVER_BYTES] = {"receiver_bytes", "  of it for receiving", UNIT_BYTES, GROWTH_LINEAR,
                               .needs_cluster = true},
    [FIGURE_CHUNK_FILE_BYTES] = {"chunk_file_bytes", "head chunk file", UNIT_BYTES, GROWTH_LINEAR},
    [FIGURE_WORKING_BYTES] = {"working_bytes", "working memory", UNIT_BYTES, GROWTH_SQUARE_ROOT},
    [FIGURE_WAL_BYTES] = {"wal_bytes", "WAL and checkpoints", UNIT_BYTES, GROWTH_LINEAR},
    [FIGURE_BLOCK_BYTES] = {"block_bytes_per_s", "new blocks", UNIT_BYTES_PER_S, GROWTH_LINEAR},
    [FIGURE_RECEIVED_BYTES] = {"received_bytes_per_s", "network from senders", UNIT_BYTES_PER_S,
                               GROWTH_LINEAR},
    [FIGURE_PEER_BYTES] = {"peer_bytes_per_s", "network between nodes", UNIT_BYTES_PER_S,
                           GROWTH_LINEAR, .needs_cluster = true},
};

const struct signal_row tide__signals[SIGNAL_COUNT] = {
    [SIGNAL_LOGS] = {"logs", "bytes of lines", "logs", UNIT_BYTES},
    [SIGNAL_SPANS] = {"spans", "spans", "traces", UNIT_COUNT},
};

/* A day has thousands of times the measured amounts. A line through the origin errs on the high
 * side there, while one with an intercept would multiply the noise. */
const struct figure_row tide__signal_figures[SIGNAL_FIGURE_COUNT] = {
    [SIGNAL_WRITE_CPU_S] = {"write_cpu_s", "CPU seconds to store", UNIT_COUNT, GROWTH_PROPORTIONAL},
    [SIGNAL_MERGE_CPU_S] = {"merge_cpu_s", "CPU seconds to merge", UNIT_COUNT, GROWTH_PROPORTIONAL},
    [SIGNAL_HEAD_BYTES] = {"head_bytes", "heads", UNIT_BYTES, GROWTH_PROPORTIONAL},
    [SIGNAL_MEMORY_BYTES] = {"memory_bytes", "peak memory", UNIT_BYTES, GROWTH_SQUARE_ROOT},
    [SIGNAL_WAL_BYTES] = {"wal_bytes", "WAL and checkpoints", UNIT_BYTES, GROWTH_LINEAR},
    [SIGNAL_BLOCK_BYTES] = {"block_bytes", "blocks", UNIT_BYTES, GROWTH_PROPORTIONAL},
    [SIGNAL_PEER_BYTES] = {"peer_bytes", "network between nodes", UNIT_BYTES, GROWTH_PROPORTIONAL,
                           .needs_cluster = true},
};

const char *const tide__topologies[TOPOLOGY_COUNT] = {"single", "cluster"};

void tide__measurements_deinit(struct measurements *m)
{
    json_decref(m->left_out);
    m->left_out = NULL;
}

/* Returns the length of the control character or line separator at the start of a text, or 0. */
static size_t control_length(struct tide_slice text)
{
    const uint8_t first = text.ptr[0];

    if (first < ' ' || first == 0x7f)
        return 1;
    if (first == 0xc2 && text.len > 1 && text.ptr[1] < 0xa0) /* U+0080 to U+009F */
        return 2;
    if (tide_slice_starts(text, TIDE_SLICE("\xe2\x80\xa8")) ||
        tide_slice_starts(text, TIDE_SLICE("\xe2\x80\xa9")))
        return 3;
    return 0;
}

/* These texts are printed on terminals, and as comments of Helm values. There, a line break would
 * let a file from outside set any value. */
void tide__measurements_set_text(char *field, size_t bytes, struct tide_slice text)
{
    const struct tide_slice kept =
        tide_slice_is_utf8(text) ? tide_slice_cut_utf8(text, bytes - 1) : TIDE_SLICE("(not UTF-8)");

    TIDE_ASSERT(kept.len < bytes);
    tide_copy(field, kept.ptr, kept.len);
    field[kept.len] = '\0';
    for (size_t i = 0; i < kept.len; i++)
        memset(field + i, ' ', control_length((struct tide_slice){kept.ptr + i, kept.len - i}));
}

enum tide_err tide__measurements_leave_out(struct measurements *m, struct tide_slice what,
                                           struct tide_slice reason)
{
    char what_text[LEFT_OUT_BYTES_MAX], reason_text[LEFT_OUT_BYTES_MAX];
    json_t *item;

    tide__measurements_set_text(what_text, sizeof(what_text), what);
    tide__measurements_set_text(reason_text, sizeof(reason_text), reason);
    if (m->left_out == NULL)
        m->left_out = json_array();
    item = json_pack("{ss ss}", "what", what_text, "reason", reason_text);
    return json_array_append_new(m->left_out, item) == 0 ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- Writing ---- */

static json_t *point_json(const struct point *point)
{
    json_t *object = json_pack("{sf sf sf}", "series", point->series, "fast_series",
                               point->fast_series, "fast_write_cores", point->fast_write_cores);

    for (int i = 0; i < FIGURE_COUNT; i++) {
        if (json_object_set_new(object, tide__figures[i].key, json_real(point->figures[i])) != 0) {
            json_decref(object);
            return NULL;
        }
    }
    return object;
}

static json_t *points_json(const struct points *points)
{
    json_t *array = json_array();

    for (size_t i = 0; i < points->count; i++) {
        if (json_array_append_new(array, point_json(&points->items[i])) != 0) {
            json_decref(array);
            return NULL;
        }
    }
    return array;
}

json_t *tide__signal_points_json(const struct signal_points *points)
{
    json_t *array = json_array();

    for (size_t i = 0; i < points->count; i++) {
        const struct signal_point *point = &points->items[i];
        json_t *object = json_pack("{sf}", "amount", point->amount);
        int status = json_array_append_new(array, object);

        for (int figure = 0; status == 0 && figure < SIGNAL_FIGURE_COUNT; figure++)
            status = json_object_set_new(object, tide__signal_figures[figure].key,
                                         json_real(point->figures[figure]));
        if (status != 0) {
            json_decref(array);
            return NULL;
        }
    }
    return array;
}

static json_t *signal_json(const struct signal_measurements *signal)
{
    return json_pack("{sf so so}", "recorded_per_s", signal->recorded_per_s, "single",
                     tide__signal_points_json(&signal->points[TOPOLOGY_SINGLE]), "cluster",
                     tide__signal_points_json(&signal->points[TOPOLOGY_CLUSTER]));
}

json_t *tide__measurements_json(const struct measurements *m)
{
    const struct history *h = &m->history;
    json_t *workload =
        json_pack("{ss sf sf sf sf sf sf}", "source", m->source, "series", m->series,
                  "uncloned_series", m->uncloned_series, "senders", m->senders, "churn_per_hour",
                  m->churn_per_hour, "queries_per_s", m->queries_per_s, "head_s", m->head_s);
    json_t *history = json_pack("{sf sf sf sf sf}", "seconds", h->seconds, "merged_share",
                                h->merged_share, "share_5m", h->downsampled_shares[RESOLUTION_5M],
                                "share_1h", h->downsampled_shares[RESOLUTION_1H],
                                "downsampling_cores_per_series", h->downsampling_cores_per_series);

    return json_pack("{ss si ss ss ss sf so so so so so so so}", "kind", KIND, "format", FORMAT,
                     "version", m->version, "machine", m->machine, "date", m->date,
                     "disturbing_cores", m->disturbing_cores, "workload", workload, "left_out",
                     m->left_out == NULL ? json_array() : json_incref(m->left_out), "single",
                     points_json(&m->points[TOPOLOGY_SINGLE]), "cluster",
                     points_json(&m->points[TOPOLOGY_CLUSTER]), "history", history, "logs",
                     signal_json(&m->signals[SIGNAL_LOGS]), "spans",
                     signal_json(&m->signals[SIGNAL_SPANS]));
}

/* ---- Reading ---- */

/* An object of the file. The first error is kept, so that a caller checks only once. */
struct reader {
    const json_t *object;
    const char *path; /* The path of the object ends with a dot: "workload.". */
    enum tide_err *err;
    struct tide_diag *diag;
};

static void refuse(const struct reader *r, const char *key, const char *rule)
{
    if (*r->err == TIDE_OK)
        *r->err = tide_diag_err(r->diag, TIDE_ERR_INVALID, "%s%s must be %s", r->path, key, rule);
}

static double read_number(const struct reader *r, const char *key, double min)
{
    const json_t *member = json_object_get(r->object, key);
    const double value = json_number_value(member);
    char rule[64];

    if (json_is_number(member) && value >= min && value <= NUMBER_MAX)
        return value;
    (void)snprintf(rule, sizeof(rule), "a number from %g to %g", min, NUMBER_MAX);
    refuse(r, key, rule);
    return min;
}

static struct tide_slice read_text(const struct reader *r, const char *key)
{
    const char *text = json_string_value(json_object_get(r->object, key));

    if (text == NULL)
        refuse(r, key, "a text");
    return tide_slice_str(text == NULL ? "" : text);
}

static struct reader reader_of(const struct reader *parent, const json_t *object, const char *path)
{
    return (struct reader){object, path, parent->err, parent->diag};
}

static void read_points(const struct reader *file, const char *key, struct points *out)
{
    const json_t *array = json_object_get(file->object, key);

    if (!json_is_array(array) || json_array_size(array) > POINTS_MAX) {
        refuse(file, key, "a list of at most 8 points");
        return;
    }
    out->count = json_array_size(array);
    for (size_t i = 0; i < out->count; i++) {
        struct point *point = &out->items[i];
        char path[48];
        const struct reader r = reader_of(file, json_array_get(array, i), path);

        (void)snprintf(path, sizeof(path), "%s[%zu].", key, i);
        /* A line needs points of different sizes. */
        point->series = read_number(&r, "series", i == 0 ? 1 : out->items[i - 1].series + 1);
        point->fast_series = read_number(&r, "fast_series", 0);
        point->fast_write_cores = read_number(&r, "fast_write_cores", 0);
        for (int figure = 0; figure < FIGURE_COUNT; figure++)
            point->figures[figure] = read_number(&r, tide__figures[figure].key, 0);
    }
}

static void read_signal_points(const struct reader *signal, const char *key,
                               struct signal_points *out)
{
    const json_t *array = json_object_get(signal->object, key);

    if (!json_is_array(array) || json_array_size(array) > POINTS_MAX) {
        refuse(signal, key, "a list of at most 8 points");
        return;
    }
    out->count = json_array_size(array);
    for (size_t i = 0; i < out->count; i++) {
        struct signal_point *point = &out->items[i];
        char path[64];
        const struct reader r = reader_of(signal, json_array_get(array, i), path);

        (void)snprintf(path, sizeof(path), "%s%s[%zu].", signal->path, key, i);
        point->amount = read_number(&r, "amount", i == 0 ? 1 : out->items[i - 1].amount + 1);
        for (int figure = 0; figure < SIGNAL_FIGURE_COUNT; figure++)
            point->figures[figure] = read_number(&r, tide__signal_figures[figure].key, 0);
    }
}

/* A file need not have the signal. */
static void read_signal(const struct reader *file, const char *key, struct signal_measurements *out)
{
    char path[16];
    const struct reader r = reader_of(file, json_object_get(file->object, key), path);

    if (r.object == NULL)
        return;
    (void)snprintf(path, sizeof(path), "%s.", key);
    out->recorded_per_s = read_number(&r, "recorded_per_s", 0);
    for (int i = 0; i < TOPOLOGY_COUNT; i++)
        read_signal_points(&r, tide__topologies[i], &out->points[i]);
}

static void read_workload(const struct reader *file, struct measurements *m)
{
    const struct reader r = reader_of(file, json_object_get(file->object, "workload"), "workload.");

    tide__measurements_set_text(m->source, sizeof(m->source), read_text(&r, "source"));
    m->series = read_number(&r, "series", 1);
    m->uncloned_series = read_number(&r, "uncloned_series", 0);
    m->senders = read_number(&r, "senders", 1);
    m->churn_per_hour = read_number(&r, "churn_per_hour", 0);
    m->queries_per_s = read_number(&r, "queries_per_s", 0);
    m->head_s = read_number(&r, "head_s", 0);
    if (m->uncloned_series > m->series)
        refuse(&r, "uncloned_series", "at most workload.series");
}

static void read_history(const struct reader *file, struct history *out)
{
    const struct reader r = reader_of(file, json_object_get(file->object, "history"), "history.");

    out->seconds = read_number(&r, "seconds", 0);
    out->merged_share = read_number(&r, "merged_share", 0);
    out->downsampled_shares[RESOLUTION_5M] = read_number(&r, "share_5m", 0);
    out->downsampled_shares[RESOLUTION_1H] = read_number(&r, "share_1h", 0);
    out->downsampling_cores_per_series = read_number(&r, "downsampling_cores_per_series", 0);
}

static void read_left_out(const struct reader *file, struct measurements *m)
{
    const json_t *array = json_object_get(file->object, "left_out");

    if (!json_is_array(array) || json_array_size(array) > LEFT_OUT_MAX)
        refuse(file, "left_out", "a list of at most 100000 items");
    for (size_t i = 0; *file->err == TIDE_OK && i < json_array_size(array); i++) {
        const struct reader r = reader_of(file, json_array_get(array, i), "left_out[].");
        const struct tide_slice what = read_text(&r, "what");
        const struct tide_slice reason = read_text(&r, "reason");

        if (*file->err == TIDE_OK)
            *file->err = tide__measurements_leave_out(m, what, reason);
    }
}

static enum tide_err read_file(const json_t *object, struct measurements *m, struct tide_diag *diag)
{
    const char *kind = json_string_value(json_object_get(object, "kind"));
    enum tide_err err = TIDE_OK;
    const struct reader file = {object, "", &err, diag};

    if (kind == NULL || strcmp(kind, KIND) != 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "is not a file of `tidemark capacity --save`");
    if (json_integer_value(json_object_get(object, "format")) != FORMAT)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "has a format that this version cannot read; measure again");
    tide__measurements_set_text(m->version, sizeof(m->version), read_text(&file, "version"));
    tide__measurements_set_text(m->machine, sizeof(m->machine), read_text(&file, "machine"));
    tide__measurements_set_text(m->date, sizeof(m->date), read_text(&file, "date"));
    if (json_object_get(object, "disturbing_cores") != NULL) /* Version 0.3.0 lacks it. */
        m->disturbing_cores = read_number(&file, "disturbing_cores", 0);
    read_workload(&file, m);
    for (int i = 0; i < TOPOLOGY_COUNT; i++)
        read_points(&file, tide__topologies[i], &m->points[i]);
    read_history(&file, &m->history);
    for (int i = 0; i < SIGNAL_COUNT; i++)
        read_signal(&file, tide__signals[i].key, &m->signals[i]);
    read_left_out(&file, m);
    return err;
}

enum tide_err tide__measurements_parse(struct tide_slice text, struct measurements *out,
                                       struct tide_diag *diag)
{
    json_error_t error;
    json_t *object = json_loadb(text.len == 0 ? "" : (const char *)text.ptr, text.len, 0, &error);
    enum tide_err err;

    *out = (struct measurements){.left_out = NULL};
    if (object == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "is not JSON: line %d: %s", error.line,
                             error.text);
    err = read_file(object, out, diag);
    json_decref(object);
    return err;
}
