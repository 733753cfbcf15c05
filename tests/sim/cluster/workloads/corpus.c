/* Many kinds of queries over data that never changes. The data of corpus/writes.txt is sent once,
 * by all protocols. Each seed draws a part of corpus/queries.txt. The first answer to a query comes
 * from a healthy cluster, without the passes that optimize PromQL, and is the model for all later
 * ones: it must not matter in which heads, blocks, shards and caches the data is by then. */
#include "../model.h"
#include "../protobuf.h"
#include "../protocols.h"
#include "../queries.h"
#include "../requests.h"
#include "../stores.h"
#include "../swarm.h"
#include "corpus/text.h"
#include "workloads.h"

#include "tide/base/assert.h"
#include "tide/http/client.h"

#include <math.h>
#include <stdio.h>
#include <zlib.h>

#define TENANT "corpus"
#define QUERIES_MAX 1024
#define ANSWER_MARK " ==> "
#define WITHOUT_PASSES                                                                             \
    "&nocache=1&optimize=false&disable_passes=common_subexpression,summaries,pushdown"
/* Averages and deviations depend on the order of their terms. */
#define RELATIVE_ERROR_MAX 1e-9

struct corpus_query {
    struct tide_slice line;
    struct tide_buf path, headers, body; /* The first two end with a NUL. */
    bool varies; /* It is asked only at the end, and only its known part is checked. */
    bool is_post;
    struct tide_buf first_answer;
};

static struct corpus_query queries[QUERIES_MAX];
static size_t query_count;
static int64_t start_ms, written_us;

/* Returns a line that begins with a sign and a space without them. */
static struct tide_slice after_sign(struct tide_slice line)
{
    return (struct tide_slice){line.ptr + strlen("> "), line.len - strlen("> ")};
}

/* ---- Writing ---- */

static void deflate_body(struct post *post)
{
    struct tide_buf compressed = {0};
    uLongf len = compressBound(post->body.len);

    if (compress(tide_buf_reserve(&compressed, len), &len, post->body.ptr, post->body.len) != Z_OK)
        sim_fail("out of memory");
    compressed.len = len;
    tide_buf_deinit(&post->body);
    post->body = compressed;
}

/* `heading` has the path, the type and the encoding. */
static void send_write(struct tide_slice heading, struct post *post)
{
    char text[512], path[256], type[128], encoding[16], headers[256];
    struct request request;
    struct outcome outcome;
    int field_count;

    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(heading));
    field_count = sscanf(text, "%255s %127s %15s", path, type, encoding);
    TIDE_ASSERT(field_count == 3);
    snprintf(headers, sizeof(headers), "Content-Type: %s\r\nContent-Encoding: %s\r\n", type,
             encoding);
    if (strstr(type, "protobuf") != NULL)
        protobuf_encode(&post->body);
    if (strcmp(encoding, "snappy") == 0)
        post_compress(post);
    if (strcmp(encoding, "deflate") == 0)
        deflate_body(post);
    *post = (struct post){path, headers, post->body};
    request = post_request(post, TENANT);
    outcome = requests_send(cluster_entry(), &request);
    if (json_object_size(json_at(outcome.json, "partialSuccess")) > 0)
        sim_fail("%s rejects a part of the corpus: %s", path, json_dumps(outcome.json, 0));
    json_decref(outcome.json);
    tide_buf_deinit(&post->body);
}

static void append_body_line(struct tide_slice heading, struct tide_slice line,
                             struct tide_buf *out)
{
    const bool is_json = tide_slice_find(heading, TIDE_SLICE("application/json")) != SIZE_MAX;
    const bool is_protobuf = tide_slice_find(heading, TIDE_SLICE("protobuf")) != SIZE_MAX;
    int repetitions = 1;

    if (line.ptr[0] == '*') {
        const size_t skipped = tide_slice_find(line, TIDE_SLICE(" ")) + 1;

        repetitions = atoi((const char *)line.ptr + strlen("*"));
        line = (struct tide_slice){line.ptr + skipped, line.len - skipped};
    }
    for (int i = 1; i <= repetitions; i++) {
        corpus_expand(line, start_ms, i, repetitions, out);
        tide_buf_byte(out, is_protobuf ? ' ' : is_json && i < repetitions ? ',' : '\n');
    }
}

static void write_data(void)
{
    const char *text = corpus_writes;
    struct tide_slice heading = {0}, line;
    struct post post = {0};

    while (corpus_next_line(&text, &line)) {
        if (line.ptr[0] != '>') {
            append_body_line(heading, line, &post.body);
            continue;
        }
        if (heading.len > 0)
            send_write(heading, &post);
        heading = after_sign(line);
    }
    send_write(heading, &post);
}

/* ---- Comparing answers ---- */

static bool are_close(double a, double b)
{
    return fabs(a - b) <= RELATIVE_ERROR_MAX * fmax(1, fabs(a));
}

/* Prometheus' API has numbers in strings. Times and IDs have no point, and must be equal. */
static bool strings_agree(const char *a, const char *b)
{
    char *a_end, *b_end;
    const double a_number = strtod(a, &a_end), b_number = strtod(b, &b_end);
    const bool are_fractions =
        *a_end == '\0' && *b_end == '\0' && (strchr(a, '.') != NULL || strchr(b, '.') != NULL);

    return strcmp(a, b) == 0 || (are_fractions && are_close(a_number, b_number));
}

static bool values_agree(const json_t *a, const json_t *b);

/* Not all APIs define the order of their results, so each element may be at any place. */
static bool arrays_agree(const json_t *a, const json_t *b)
{
    json_t *unmatched = json_copy((json_t *)b);
    bool agree = json_array_size(a) == json_array_size(b);

    for (size_t i = 0; agree && i < json_array_size(a); i++) {
        size_t place = 0;

        while (place < json_array_size(unmatched) &&
               !values_agree(json_array_get(a, i), json_array_get(unmatched, place)))
            place++;
        agree = json_array_remove(unmatched, place) == 0;
    }
    json_decref(unmatched);
    return agree;
}

/* These keys say what a query has cost. */
static bool is_compared(const char *key)
{
    return strcmp(key, "stats") != 0 && strcmp(key, "metrics") != 0 && strcmp(key, "chunks") != 0;
}

static bool objects_agree(const json_t *a, const json_t *b)
{
    const char *key;
    const json_t *value;

    json_object_foreach((json_t *)a, key, value)
    {
        if (is_compared(key) && !values_agree(value, json_object_get(b, key)))
            return false;
    }
    return json_object_size(a) == json_object_size(b);
}

static bool values_agree(const json_t *a, const json_t *b)
{
    if (b == NULL || json_typeof(a) != json_typeof(b))
        return false;
    if (json_is_object(a))
        return objects_agree(a, b);
    if (json_is_array(a))
        return arrays_agree(a, b);
    if (json_is_string(a))
        return strings_agree(json_string_value(a), json_string_value(b));
    /* A time in seconds is large, but must agree to the millisecond. */
    return are_close(json_number_value(a), json_number_value(b)) &&
           fabs(json_number_value(a) - json_number_value(b)) < 0.0005;
}

static bool answers_agree(struct tide_slice a, struct tide_slice b)
{
    json_t *a_json, *b_json;
    bool agree;

    if (tide_slice_eq(a, b))
        return true;
    a_json = json_loadb((const char *)a.ptr, a.len, JSON_DECODE_INT_AS_REAL, NULL);
    b_json = json_loadb((const char *)b.ptr, b.len, JSON_DECODE_INT_AS_REAL, NULL);
    agree = a_json != NULL && values_agree(a_json, b_json);
    json_decref(a_json);
    json_decref(b_json);
    return agree;
}

/* ---- Queries ---- */

/* Returns what the line of a query says that its answer has, or an empty text. */
static struct tide_slice known_part(struct tide_slice line)
{
    const size_t mark = tide_slice_find(line, TIDE_SLICE(ANSWER_MARK));
    const size_t start = mark == SIZE_MAX ? line.len : mark + strlen(ANSWER_MARK);

    return (struct tide_slice){line.ptr + start, line.len - start};
}

/* Returns false if the data may be lost, so that any answer is right. */
static bool ask(const struct corpus_query *query, const char *parameters, struct tide_buf *answer)
{
    struct url url;
    const struct request request = {.tenant = TENANT,
                                    .method = query->is_post ? "POST" : NULL,
                                    .path = url.text,
                                    .headers = (const char *)query->headers.ptr,
                                    .body = tide_buf_view(&query->body),
                                    .into = answer,
                                    .may_be_rejected = true};
    const struct tide_slice known = known_part(query->line);
    struct outcome outcome;

    snprintf(url.text, sizeof(url.text), "%s%s", (const char *)query->path.ptr, parameters);
    outcome = requests_send(cluster_entry(), &request);
    json_decref(outcome.json);
    if (model_may_have_lost(written_us, written_us) ||
        !queries_were_expected_since(outcome.sent_us))
        return false;
    if (known.len == 0 ? outcome.status != 200
                       : tide_slice_find(tide_buf_view(answer), known) == SIZE_MAX)
        sim_fail("wrong answer to %.*s: %d %.*s", TIDE_SLICE_ARGS(query->line), outcome.status,
                 TIDE_SLICE_ARGS(tide_slice_cut_utf8(tide_buf_view(answer), 600)));
    return true;
}

/* A list may lack the names of a block that its ingester cannot read, if it says so
 * (docs/design/lists.md). A full disk or a bucket that refuses is enough for that. */
static bool reports_unreadable_blocks(struct tide_slice answer)
{
    return tide_slice_find(answer, TIDE_SLICE("some blocks are damaged or lost")) != SIZE_MAX;
}

static void ask_again(const struct corpus_query *query, bool may_have_faults)
{
    const struct tide_slice first = tide_buf_view(&query->first_answer);
    struct tide_buf answer = {0};

    if (ask(query, "", &answer) && !query->varies &&
        !(may_have_faults && reports_unreadable_blocks(tide_buf_view(&answer))) &&
        !answers_agree(first, tide_buf_view(&answer))) {
        sim_log("the first answer: %.*s", TIDE_SLICE_ARGS(first));
        sim_log("this answer: %.*s", TIDE_SLICE_ARGS(tide_buf_view(&answer)));
        sim_fail("another answer to %.*s", TIDE_SLICE_ARGS(query->line));
    }
    tide_buf_deinit(&answer);
}

/* The lines that say how the queries below them are sent. */
struct section {
    struct tide_slice urls[8], header;
    size_t url_count;
    bool varies, is_post;
};

static void add_query(const struct section *section, struct tide_slice line)
{
    const struct tide_slice url = section->urls[sim_between(0, (int64_t)section->url_count - 1)];
    const size_t mark = tide_slice_find(line, TIDE_SLICE(ANSWER_MARK));
    const struct tide_slice text = {line.ptr, mark == SIZE_MAX ? line.len : mark};
    struct corpus_query *query = &queries[query_count++];

    TIDE_ASSERT(query_count < QUERIES_MAX);
    query->line = line;
    query->varies = section->varies;
    query->is_post = section->is_post;
    corpus_expand(url, start_ms, 1, 1, &query->path);
    if (tide_slice_ends(url, TIDE_SLICE("="))) {
        tide_buf_query_escaped(&query->path, text);
    } else if (tide_slice_ends(url, TIDE_SLICE("/"))) {
        corpus_expand(text, start_ms, 1, 1, &query->path);
    } else {
        struct post post = {0};

        corpus_expand(text, start_ms, 1, 1, &post.body);
        protobuf_encode(&post.body);
        post_compress(&post);
        query->body = post.body;
    }
    tide_buf_byte(&query->path, '\0');
    if (section->header.len > 0)
        tide_buf_printf(&query->headers, "%.*s\r\n", TIDE_SLICE_ARGS(section->header));
    tide_buf_byte(&query->headers, '\0');
}

static void draw_queries(void)
{
    const int64_t one_in = swarm_between("corpus.one_in", 4, 10);
    const char *text = corpus_queries;
    struct section section = {0};
    struct tide_slice line;
    bool is_in_heading = false;

    while (corpus_next_line(&text, &line)) {
        if (line.ptr[0] == '>' && !is_in_heading)
            section = (struct section){0};
        is_in_heading = line.ptr[0] == '>';
        if (line.ptr[0] == '>') {
            TIDE_ASSERT(section.url_count < sizeof(section.urls) / sizeof(section.urls[0]));
            section.urls[section.url_count++] = after_sign(line);
        } else if (tide_slice_eq(line, TIDE_SLICE(": varies"))) {
            section.varies = true;
        } else if (tide_slice_eq(line, TIDE_SLICE(": POST"))) {
            section.is_post = true;
        } else if (line.ptr[0] == ':') {
            section.header = after_sign(line);
        } else if (sim_one_in(one_in)) {
            add_query(&section, line);
        }
    }
}

static void *ask_forever(void *context)
{
    for (;;) {
        const struct corpus_query *query = &queries[sim_between(0, (int64_t)query_count - 1)];

        sim_sleep(sim_between(0, 2 * SIM_SECOND));
        if (!query->varies)
            ask_again(query, true);
    }
    return context;
}

/* ---- The workload ---- */

static void configure(const struct workload_plan *plan)
{
    (void)plan;
    cluster_configure("limits.tenants." TENANT ".span_metrics_interval=0s");
}

static void start(const struct workload_plan *plan)
{
    (void)plan;
    start_ms = (sim_wall() - CORPUS_US - sim_between(SIM_HOUR, 12 * SIM_HOUR)) / SIM_HOUR *
               SIM_HOUR / SIM_MS;
    write_data();
    written_us = sim_now();
    draw_queries();
    for (size_t i = 0; i < query_count; i++) {
        const bool has_parameters = strchr((const char *)queries[i].path.ptr, '?') != NULL;

        if (!queries[i].varies)
            ask(&queries[i], has_parameters ? WITHOUT_PASSES : "", &queries[i].first_answer);
    }
    sim_spawn(ask_forever, NULL);
}

static void finish(void)
{
    if (sim_one_in(2))
        cluster_compact();
    for (size_t i = 0; i < query_count; i++)
        ask_again(&queries[i], false);
}

const struct workload workload_corpus = {"corpus", 30, configure, start, .finish = finish};
