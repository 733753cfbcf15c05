#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "logs/discovery_private.h"
#include "logs/log_request_private.h"

#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <pthread.h>
#include <stdio.h>

#define SHARDS 4u
#define SEED 7u
#define TENANT TIDE_SLICE("team-a")

/* Shards that write down what they store, and a sender that waits for its response. */
static struct world {
    struct tide_logs_discovery discovery;
    struct tide__logs_params params;
    size_t decoded_bytes_max; /* 0: the default. */
    unsigned failures;        /* So many pushes fail with `why`. */
    enum tide_err why;
    bool hides_times; /* They are those of the clock. */
    bool only_counts; /* The shards do not decode, so that they allocate nothing. */

    unsigned pushes;
    uint64_t indexes[SHARDS];
    struct tide_buf stored; /* A line for each entry: stream, time, line, metadata. */
    struct tide_buf response;
    char token[TIDE_TOKEN_BYTES_MAX + 1];
    int status; /* 0: none yet. Guarded by `lock`. */
} w;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t answered = PTHREAD_COND_INITIALIZER;

static void write_down(const struct tide_logs_batch *batch)
{
    for (size_t i = 0; i < batch->count; i++) {
        const struct tide_logs_entry entry = tide_logs_batch_entry(batch, i);
        struct tide_reader metadata = tide_reader(entry.metadata);
        struct tide_label pair;

        tide_labels_print(batch->stream, &w.stored);
        tide_buf_printf(&w.stored, " %lld %.*s", w.hides_times ? 0 : (long long)entry.time_ns,
                        TIDE_SLICE_ARGS(tide_slice_cut_utf8(entry.line, 60)));
        while (tide_logs_metadata_next(&metadata, &pair))
            tide_buf_printf(&w.stored, " %.*s=%.*s", TIDE_SLICE_ARGS(pair.name),
                            TIDE_SLICE_ARGS(pair.value));
        tide_buf_byte(&w.stored, '\n');
    }
}

static void store(uint32_t shard, struct tide_slice bytes)
{
    struct tide_logs_decoder *decoder = tide_logs_decoder_new();
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_logs_push_stream stream;
    struct tide_logs_push push;
    struct tide_reader streams;

    assert_int_equal(tide_logs_push_read(bytes, &push, NULL), TIDE_OK);
    assert_true(tide_slice_eq(push.tenant, TENANT));
    assert_int_equal(tide_logs_decoder_open(decoder, push.chunk, NULL, NULL), TIDE_OK);
    streams = tide_reader(push.streams);
    for (size_t i = 0; tide_logs_push_next_stream(&streams, &stream); i++) {
        struct tide_reader packed = tide_reader(stream.labels);
        struct tide_logs_batch batch;
        struct tide_labels labels;

        assert_int_equal(tide_labels_unpack(&packed, arena, &labels), TIDE_OK);
        assert_int_equal(
            tide_key_shard(tide_identity_key(tide_labels_identity(TENANT, labels, SEED)), SHARDS),
            shard);
        assert_int_equal(tide_key_shard(stream.key, SHARDS), shard);
        assert_int_equal(tide_logs_decoder_batch(decoder, i, labels, 0, INT64_MAX, &batch, NULL),
                         TIDE_OK);
        write_down(&batch);
    }
    tide_arena_free(arena);
    tide_logs_decoder_free(decoder);
}

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(SHARDS);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    struct tide_push_result result = {.err = w.pushes++ < w.failures ? w.why : TIDE_OK};

    (void)context;
    if (result.err == TIDE_OK)
        result.index = ++w.indexes[shard];
    if (result.err == TIDE_OK && !w.only_counts)
        store(shard, tide_buf_view(bytes));
    tide_buf_deinit(bytes);
    done(done_context, &result);
}

static const char *write_response(int status, const char *text,
                                  const struct tide__bulk_outcome *outcome, struct tide_buf *body)
{
    (void)status;
    if (w.only_counts)
        return "";
    tide_buf_str(body, text != NULL ? text : "");
    tide_buf_slice(body, tide_buf_view(&outcome->items));
    return "";
}

static void respond(void *context, int status, const char *content_type, struct tide_buf *body)
{
    (void)context, (void)content_type;
    pthread_mutex_lock(&lock);
    w.response = *body;
    w.status = status;
    pthread_cond_signal(&answered);
    pthread_mutex_unlock(&lock);
}

static void take_token(void *context, const char *token)
{
    (void)context;
    snprintf(w.token, sizeof(w.token), "%s", token);
}

static void forget(void)
{
    tide_buf_deinit(&w.stored);
    tide_buf_deinit(&w.response);
    w.status = 0;
}

/* Sends a body, and returns the status. failing_allocation is counted from 1; 0: none fails. */
static int send_bytes(tide__logs_decoder decode, struct tide_slice bytes, int failing_allocation)
{
    const struct tide_push_sink sink = {.push = push, .routing = routing};
    struct tide_distributor_options options = {.sink = &sink,
                                               .identity_seed = SEED,
                                               .limits = tide_write_limits_default,
                                               .cache_series_max = 100,
                                               .logs_discovery = w.discovery};
    const struct tide__write_caller caller = {.respond = respond,
                                              .token = take_token,
                                              .address = TIDE_SLICE("::1"),
                                              .agent = TIDE_SLICE("test")};
    const struct tide__bulk_protocol protocol = {write_response, 204, TIDE__STATUSES_PLAIN};
    const struct tide__logs_body body = {
        {&protocol, TENANT, bytes, TIDE_ENCODING_IDENTITY}, decode, w.params};
    struct tide_distributor *distributor;

    forget();
    if (w.decoded_bytes_max != 0)
        options.limits.decoded_bytes_max = w.decoded_bytes_max;
    assert_int_equal(tide_usage_new(&options.usage), TIDE_OK);
    assert_int_equal(tide_distributor_new(&options, &distributor), TIDE_OK);
    tide_test_mem_fail_nth(failing_allocation);
    tide__bulk_write(distributor, &tide__bulk_logs, &caller, &body.base, TIDE_OK, NULL);
    pthread_mutex_lock(&lock);
    while (w.status == 0)
        pthread_cond_wait(&answered, &lock);
    pthread_mutex_unlock(&lock);
    tide_distributor_free(distributor);
    tide_usage_free(options.usage);
    return w.status;
}

/* Does the same for a text in which single quotes stand for double ones. */
static int send_text(tide__logs_decoder decode, const char *text, int failing_allocation)
{
    uint8_t bytes[4096];
    const size_t len = strlen(text);

    assert_true(len <= sizeof(bytes));
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(text[i] == '\'' ? '"' : text[i]);
    return send_bytes(decode, (struct tide_slice){bytes, len}, failing_allocation);
}

static void expect(const struct tide_buf *got, const char *text)
{
    bool same = got->len == strlen(text);

    for (size_t i = 0; same && i < got->len; i++)
        same = got->ptr[i] == (uint8_t)(text[i] == '\'' ? '"' : text[i]);
    if (!same)
        fail_msg("got\n%.*s\nexpected\n%s", TIDE_SLICE_ARGS(tide_buf_view(got)), text);
}

static void expect_in_response(const char *part)
{
    if (tide_slice_find(tide_buf_view(&w.response), tide_slice_str(part)) == SIZE_MAX)
        fail_msg("%s is not in %.*s", part, TIDE_SLICE_ARGS(tide_buf_view(&w.response)));
}

/* ---- Decoders ---- */

static const char loki_json[] =
    "{'streams':[{'stream':{'z':1,'a.b':'x','none':''},'values':[['2','two\\n\xff',{'k':'old','j':"
    "true,'k':''}]]},"
    "{'labels':{'a_b':'x','z':'1'},'values':[['1','one'],['2','again']]},"
    "{'labels':'{z=\\'\\\\x31\\', a_b = "
    "\\'x\\',}','entries':[{'ts':'1970-01-01T00:00:09Z','line':'old'}]}]}";

static void test_logs__the_forms_of_loki_json_are_one_stream(void **state)
{
    (void)state;
    assert_int_equal(send_text(tide__logs_decode_loki_json, loki_json, 0), 204);
    expect(&w.stored, "{a_b='x', z='1'} 1 one\n"
                      "{a_b='x', z='1'} 2 two\n\xff j=true k=\n"
                      "{a_b='x', z='1'} 2 again\n"
                      "{a_b='x', z='1'} 9000000000 old\n");
    assert_int_equal(w.pushes, 1);
}

static void test_logs__a_bad_entry_costs_only_itself(void **state)
{
    static const char *const cases[][3] = {
        {"{'a':'b'}", "[1,'x']", "entry 2 in {a=\"b\"}: the timestamp is not a string"},
        {"{'a':'b'}", "['1',5]", "the line is not a string"},
        {"{'a':'b'}", "['1']", "the line is not a string"},
        {"{'a':'b'}", "7", "not an array of a timestamp and a line"},
        {"{'a':'b'}", "['-1','x']", "older than 1970"},
        {"{'a':'b'}", "['9223372036854775807','x']", "too far in the future"},
        {"{'a':'b'}", "['1','x',{'m':{}}]", "metadata is not an object of strings"},
        {"{'a':'b'}", "['1','x',{'':'v'}]", "of metadata is empty"},
        {"{}", "['1','x']", "entry 2: the stream has no labels"},
        {"{'a':'\xff'}", "['1','x']", "the label a is not UTF-8"},
        {"'{a=\\'b\\''", "['1','x']", "not written as"},
        {"'{a=\\'b\\' c=\\'d\\'}'", "['1','x']", "not written as"},
        {"[]", "['1','x']", "not an object of strings"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char body[300];

        snprintf(body, sizeof(body),
                 "{'streams':[{'stream':{'a':'b'},'values':[['1','before']]},{'stream':%s,'values':"
                 "[%s]},"
                 "{'stream':{'a':'b'},'values':[['2','after']]}]}",
                 cases[i][0], cases[i][1]);
        assert_int_equal(send_text(tide__logs_decode_loki_json, body, 0), 400);
        expect(&w.stored, "{a='b'} 1 before\n{a='b'} 2 after\n");
        expect_in_response("1 of 3 entries refused, the others are stored");
        expect_in_response(cases[i][2]);
    }
}

static void test_logs__a_repeated_key_hides_no_entries(void **state)
{
    static const struct {
        const char *body, *key;
        bool is_otlp;
    } cases[] = {
        {"{'streams':[{'stream':{'a':'b'},'values':[['1','x']]}],'streams':[]}", "streams", false},
        {"{'streams':[{'stream':{'a':'b'},'values':[['1','x']],'values':null}]}", "values", false},
        {"{'streams':[{'stream':{'a':'b'},'stream':{'c':'d'},'values':[['1','x']]}]}", "stream",
         false},
        {"{'resourceLogs':[{}],'resourceLogs':[]}", "resourceLogs", true},
        {"{'resourceLogs':[{'scopeLogs':[{'log_records':[{}],'logRecords':[]}]}]}", "logRecords",
         true},
        {"{'resourceLogs':[{'resource':{'attributes':[{'key':'a','value':{'intValue':1},"
         "'value':{}}]}}]}",
         "value", true}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_int_equal(
            send_text(cases[i].is_otlp ? tide__logs_decode_otlp_json : tide__logs_decode_loki_json,
                      cases[i].body, 0),
            400);
        expect(&w.stored, "");
        expect_in_response("repeats the key");
        expect_in_response(cases[i].key);
    }
    assert_int_equal(
        send_text(
            tide__logs_decode_loki_json,
            "{'streams':[],'streams':[{'stream':{'a':'b'},'values':null,'values':[['1','x']]}]}",
            0),
        204);
    expect(&w.stored, "{a='b'} 1 x\n");
    assert_int_equal(
        send_text(tide__logs_decode_loki_json,
                  "{'streams':[{'stream':{'a':'b'},'values':[],'entries':[['2','y']]}]}", 0),
        204);
    expect(&w.stored, "{a='b'} 2 y\n");
    assert_int_equal(
        send_text(tide__logs_decode_loki_json,
                  "{'streams':[{'stream':{'a':'b'},'values':[['3','x']],'entries':[['4','y']]}]}",
                  0),
        204);
    expect(&w.stored, "{a='b'} 3 x\n{a='b'} 4 y\n");
}

static const char otlp_json[] =
    "{'resourceLogs':[{'resource':{'attributes':[{'key':'service.name','value':{'stringValue':'"
    "shop'}},"
    "{'key':'host.name','value':{'stringValue':'h'}}]},'scopeLogs':[{'scope':{'name':'lib'},'"
    "logRecords':["
    "{'timeUnixNano':'5','observedTimeUnixNano':6,'severityNumber':'SEVERITY_NUMBER_WARN2','flags':"
    "1,"
    "'spanId':'b7ad6b7169203331','traceId':'00000000000000000000000000000000','body':{'stringValue'"
    ":'a\xff'},"
    "'attributes':[{'key':'host.name','value':{'intValue':'7'}},{'key':'o','value':{'kvlistValue':{"
    "'values':["
    "{'key':'p.q','value':{'arrayValue':{'values':[{'boolValue':true}]}}}]}}}]},"
    "{'timeUnixNano':'soon'},"
    "{'observedTimeUnixNano':'9','body':{'kvlistValue':{'values':[{'key':'n','value':{'doubleValue'"
    ":0.5}}]}}}]}]}]}";

static void test_logs__otlp_is_mapped_as_by_loki(void **state)
{
    (void)state;
    w.discovery = (struct tide_logs_discovery){true, true};
    assert_int_equal(send_text(tide__logs_decode_otlp_json, otlp_json, 0), 400);
    expect(&w.stored,
           "{service_name='shop'} 5 a\xff detected_level=warn flags=1 host_name=7 o_p_q=[true] "
           "observed_timestamp=6 scope_name=lib severity_number=14 span_id=b7ad6b7169203331\n"
           "{service_name='shop'} 9 {'n':0.5} detected_level=unknown host_name=h scope_name=lib\n");
    expect_in_response(
        "entry 2 in {service_name=\"shop\"}: a field of the log record has an invalid");
}

static const char bulk[] = "{'index':{}}\n{'@timestamp':'1970-01-01T00:00:00.5Z','h':{'n':1}}\r\n\n"
                           "{'delete':{'_id':'1'}}\n"
                           "{'create':{'_index':'i'}}\n{'time':1700000000123, 'h.n':1}\n"
                           "{'create':{}}\nno document\n"
                           "{'update':{}}\n{'doc':{}}\n"
                           "{'index':{}}\n{'ts':1700000000.25,'h':{'n':'1'}}";

static void test_logs__each_item_of_a_bulk_has_its_status(void **state)
{
    (void)state;
    w.params = (struct tide__logs_params){.index = TIDE_SLICE("i"),
                                          .label_fields = TIDE_SLICE("h.n,absent")};
    assert_int_equal(send_text(tide__logs_decode_bulk, bulk, 0), 400);
    expect(&w.stored,
           "{h_n='1', index='i'} 500000000 {'@timestamp':'1970-01-01T00:00:00.5Z','h':{'n':1}}\n"
           "{h_n='1', index='i'} 1700000000123000000 {'time':1700000000123, 'h.n':1}\n"
           "{h_n='1', index='i'} 1700000000250000000 {'ts':1700000000.25,'h':{'n':'1'}}\n");
    expect_in_response("201}},{\"delete\":{\"_index\":\"i\",\"_id\":\"1\",\"error\":{");
    expect_in_response("are supported\"},\"status\":400}},{\"create\":{");
    expect_in_response("\"status\":201}},{\"create\":{");
    expect_in_response("not a JSON object\"},\"status\":400}},{\"update\":{");
    expect_in_response("are supported\"},\"status\":400}},{\"index\":{");

    assert_int_equal(send_text(tide__logs_decode_bulk, "{'index':{}}\n{}\n{'what':{}}\n{}\n", 0),
                     400);
    expect(&w.stored, "");
    expect_in_response("action 2 is not");
}

static void test_logs__equal_lines_without_a_time_are_all_kept_in_order(void **state)
{
    const struct tide_label app = {TIDE_SLICE("app"), TIDE_SLICE("a")};

    (void)state;
    w.params.extra_labels = (struct tide_labels){&app, 1};
    w.hides_times = w.discovery.service_name = true;
    assert_int_equal(send_text(tide__logs_decode_lines, "x\n{b\nx\r\n\n x", 0), 204);
    expect(&w.stored, "{app='a', service_name='a'} 0 x\n{app='a', service_name='a'} 0 {b\n"
                      "{app='a', service_name='a'} 0 x\n{app='a', service_name='a'} 0  x\n");
    w.params.time_field = TIDE_SLICE("at");
    assert_int_equal(send_text(tide__logs_decode_lines, "{'time':1700000000}", 0), 400);
    expect_in_response("time_field");
    assert_int_equal(send_text(tide__logs_decode_lines, "\x1f\x8b\x08", 0), 400);
    expect_in_response("Content-Encoding");
}

static void test_logs__levels_are_found_in_fields_before_words(void **state)
{
    static const char *const cases[][2] = {
        {"", "unknown"},
        {"ERROR", "error"},
        {"12:00 [Warning] an error", "warn"},
        {"no terror, errors, misc:error or information", "unknown"},
        {"an error level=DBG", "debug"},
        {"msg=\"fatal\" lvl=\"trc\"", "trace"},
        {"level=loud critical: x", "critical"},
        {"{\"msg\":\"error\",\"log.level\": \"INFO\"}", "info"},
        {"{\"msg\":\"debug\",\"a\":{\"Severity\":\"wrn\"}}", "warn"},
        {"{\"log\":\"x err y\"}", "error"},
        {"fatal", "fatal"},
        {"x: debug", "debug"},
        {"(TRACE)", "trace"},
        {"{\"msg\":\"set \\\" level=debug\",\"level\":\"error\"}", "error"},
        {"msg=\"level=debug is off\" level=error", "error"},
        {"body={\"level\":\"debug\"} level=warn", "warn"},
        {" {\"a\":[{\"severity\":\"fatal\"}],\"log\":{\"level\":\"info\"}}", "info"},
        {"{\"error\" : \"{\\\\\", \"level\" :\n\"info\"}", "info"},
        {"{\"log\":\"an error level=warn\"}", "warn"},
        {"{\"level\":50,\"msg\":\"info\"}", "error"},
        {"{\"battery\":{\"level\":50}}", "unknown"},
        {"battery level=50", "unknown"},
        {"\033[1;31mERROR\033[0m no disk", "error"},
        {"[31merror", "unknown"},
        {"level=", "unknown"}};
    const struct tide_label pairs[] = {{TIDE_SLICE("LEVEL"), TIDE_SLICE("notice")},
                                       {TIDE_SLICE("detected_level"), TIDE_SLICE("WRN")}};
    const struct tide_slice none = {NULL, 0}, error = TIDE_SLICE("error");

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_slice level =
            tide__logs_level(none, (struct tide_labels){NULL, 0}, tide_slice_str(cases[i][0]));

        if (!tide_slice_eq(level, tide_slice_str(cases[i][1])))
            fail_msg("%s: %.*s", cases[i][0], TIDE_SLICE_ARGS(level));
    }
    for (int blanks = 0; blanks < 40; blanks++) { /* Lines are searched in blocks. */
        char line[50];

        snprintf(line, sizeof(line), "%*sErr", blanks, "");
        assert_true(tide_slice_eq(
            tide__logs_level(none, (struct tide_labels){NULL, 0}, tide_slice_str(line)), error));
    }
    assert_true(tide_slice_eq(tide__logs_level(none, (struct tide_labels){pairs, 1}, error),
                              TIDE_SLICE("notice")));
    assert_true(
        tide_slice_eq(tide__logs_level(error, (struct tide_labels){pairs, 1}, none), error));
    assert_true(tide_slice_eq(tide__logs_level(error, (struct tide_labels){pairs, 2}, none),
                              TIDE_SLICE("warn")));
}

static void test_logs__a_severity_number_beats_an_unknown_name(void **state)
{
    static const char *const cases[][3] = {{"17", "SEVERE", "error"},
                                           {"6", "FINE", "debug"},
                                           {"21", "CRITICAL", "critical"},
                                           {"0", "odd", "odd"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct tide_label pairs[] = {
            {TIDE_SLICE("severity_number"), tide_slice_str(cases[i][0])},
            {TIDE_SLICE("severity_text"), tide_slice_str(cases[i][1])}};

        assert_true(tide_slice_eq(
            tide__logs_level(TIDE_SLICE(""), (struct tide_labels){pairs, 2}, TIDE_SLICE("")),
            tide_slice_str(cases[i][2])));
    }
}

static void test_logs__names_in_any_script_keep_their_values(void **state)
{
    (void)state;
    assert_int_equal(send_text(tide__logs_decode_loki_json,
                               "{'streams':[{'stream':{'a':'b'},'values':[['1','x',"
                               "{'имя':'1','код':'2','u.名':'3','u.前':'4','..':'5'}]]}]}",
                               0),
                     204);
    expect(&w.stored, "{a='b'} 1 x U___2e__2e_=5 U___438__43c__44f_=1 U___43a__43e__434_=2 "
                      "U__u_2e__524d_=4 u__=3\n");
}

static void test_logs__the_time_of_a_document_is_read_or_rejected(void **state)
{
    static const struct {
        const char *json;
        long long ms; /* 0: it is rejected. */
    } cases[] = {{"'2020'", 1577836800000},
                 {"'2020-02'", 1580515200000},
                 {"'2020-02-29'", 1582934400000},
                 {"'2020-01-01T01'", 1577840400000},
                 {"'2020-01-01T00:01Z'", 1577836860000},
                 {"'2020-01-01T00:00:01.25'", 1577836801250},
                 {"'2020-01-01 00:00:01,25'", 1577836801250},
                 {"'2020-01-01T01:30:00.5+0130'", 1577836800500},
                 {"'2019-12-31T19:00:00-05'", 1577836800000},
                 {"'2020/01/01 01:00:00 +01:00'", 1577836800000},
                 {"'2020-01-01 00:00:00 UTC'", 1577836800000},
                 {"'20200101T000001Z'", 1577836801000},
                 {"'1577836800123'", 1577836800123},
                 {"'1577836800.5'", 1577836800500},
                 {"946684800000", 946684800000},
                 {"'2021-02-29'", 0},
                 {"'2020-13-01'", 0},
                 {"'2020-01-01T24:00'", 0},
                 {"'2020-01-01T00:00:00+1'", 0},
                 {"'2020-01-01 00:00 CET'", 0},
                 {"'today'", 0},
                 {"''", 0},
                 {"12", 0},
                 {"'NaN'", 0},
                 {"{}", 0}};

    (void)state;
    w.params.index = TIDE_SLICE("i");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char body[100], stored[200];

        snprintf(body, sizeof(body), "{'@timestamp':%s}", cases[i].json);
        snprintf(stored, sizeof(stored), "{index='i'} %lld000000 %s\n", cases[i].ms, body);
        (void)send_text(tide__logs_decode_document, body, 0);
        expect(&w.stored, cases[i].ms != 0 ? stored : "");
        expect_in_response(cases[i].ms != 0 ? "created" : "@timestamp is not a time");
    }
}

static const char repeated[] =
    "{'index':{}}\n{'ts':2e9}\n{'index':{}}\n{'ts':2E9}\n{'index':{}}\n{'ts':2e9}\n"
    "{'index':{'_id':'a'}}\n{'ts':2e9}\n{'index':{'_id':'a'}}\n{'ts':2e9}\n"
    "{'index':{}}\n{'ts':2e9}\n";

/* Stored ids must never change, or a retry across an upgrade would count twice. */
static void test_logs__equal_events_get_ids(void **state)
{
    (void)state;
    w.params.index = TIDE_SLICE("i");
    w.hides_times = true;
    assert_int_equal(send_text(tide__logs_decode_bulk, repeated, 0), 204);
    expect(&w.stored,
           "{index='i'} 0 {'ts':2e9}\n{index='i'} 0 {'ts':2E9}\n{index='i'} 0 {'ts':2e9} #=1\n"
           "{index='i'} 0 {'ts':2e9} #=e6c632b61e964e1f\n{index='i'} 0 {'ts':2e9} #=2\n");
}

static void test_logs__recent_keys_are_limited_and_expire(void **state)
{
    static const struct {
        const char *tenant;
        uint64_t key;
        int64_t now_ms, first_ms; /* -1: it is over the limit. */
    } steps[] = {{"a", 1, 0, 0},
                 {"a", 2, 1, 1},
                 {"a", 3, 2, -1},
                 {"b", 4, 3, 3},
                 {"a", 1, 4, 0},
                 {"a", 3, TIDE__RECENT_KEYS_MS + 1, TIDE__RECENT_KEYS_MS + 1},
                 {"a", 2, TIDE__RECENT_KEYS_MS + 1, -1},
                 /* A fourth key displaces one of a, although that of b is older. */
                 {"c", 5, TIDE__RECENT_KEYS_MS + 2, TIDE__RECENT_KEYS_MS + 2},
                 {"b", 4, TIDE__RECENT_KEYS_MS + 2, 3},
                 {"a", 1, TIDE__RECENT_KEYS_MS + 2, TIDE__RECENT_KEYS_MS + 2}};
    struct tide__recent_keys recent;

    (void)state;
    tide__recent_keys_init(&recent, 3);
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        int64_t value = steps[i].now_ms;
        const enum tide_err err = tide__recent_keys_use(&recent, tide_slice_str(steps[i].tenant), 2,
                                                        steps[i].key, steps[i].now_ms, &value);

        assert_int_equal(err == TIDE_ERR_LIMIT ? -1 : value, steps[i].first_ms);
    }
    tide__recent_keys_deinit(&recent);
}

/* ---- Requests ---- */

/* Lines of one time and stream that need three pushes, and one that is too long. */
static int send_large_request(void)
{
    struct tide_buf body = {0};
    int status;

    tide_buf_str(&body, "{\"streams\":[{\"stream\":{\"a\":\"b\"},\"values\":[");
    for (int i = 0; i < 4; i++) {
        const size_t bytes = i < 3 ? tide_knobs.log_chunk_bytes : TIDE_LOGS_ENTRY_BYTES_MAX;

        tide_buf_printf(&body, "%s[\"1\",\"%-60d", i > 0 ? "," : "", 3 - i);
        memset(tide_buf_reserve(&body, bytes), ' ', bytes);
        body.len += bytes;
        tide_buf_str(&body, "\"]");
    }
    tide_buf_str(&body, "]}]}");
    status = send_bytes(tide__logs_decode_loki_json, tide_buf_view(&body), 0);
    tide_buf_deinit(&body);
    return status;
}

static void test_logs__pushes_that_have_to_wait_keep_their_order(void **state)
{
    char stored[300];

    (void)state;
    w.why = TIDE_ERR_OVERLOADED;
    w.failures = 2;
    assert_int_equal(send_large_request(), 400);
    expect_in_response("max_log_entry_size");
    snprintf(stored, sizeof(stored), "{a='b'} 1 %-60d\n{a='b'} 1 %-60d\n{a='b'} 1 %-60d\n", 3, 2,
             1);
    expect(&w.stored, stored);
    assert_int_equal(w.pushes, 5);
    assert_true(tide_slice_ends(tide_slice_str(w.token), TIDE_SLICE(":3")));
    assert_null(strchr(w.token, ','));
}

static void test_logs__a_failed_shard_fails_the_request(void **state)
{
    (void)state;
    w.params.label_fields = TIDE_SLICE("a");
    w.why = TIDE_ERR_UNAVAILABLE;
    w.failures = 1;
    assert_int_equal(send_text(tide__logs_decode_lines,
                               "{'a':1}\n{'a':2}\n{'a':3}\n{'a':4}\n{'a':5}\n{'a':6}", 0),
                     503);
    assert_in_range(w.pushes, 2, SHARDS);
    assert_string_equal(w.token, "");
}

static void test_logs__a_small_body_cannot_stand_for_too_much(void **state)
{
    const struct tide_label app = {TIDE_SLICE("app"), TIDE_SLICE("a")};

    (void)state;
    w.params.extra_labels = (struct tide_labels){&app, 1};
    w.decoded_bytes_max = 300;
    assert_int_equal(send_text(tide__logs_decode_lines, "a", 0), 204);
    assert_int_equal(
        send_text(tide__logs_decode_lines, "a\na\na\na\na\na\na\na\na\na\na\na\na\na\na", 0), 413);
    expect(&w.stored, "");
}

static void test_logs__survive_each_failed_allocation(void **state)
{
    static const struct {
        tide__logs_decoder decode;
        const char *body;
        int status;
    } cases[] = {{tide__logs_decode_loki_json, loki_json, 204},
                 {tide__logs_decode_otlp_json, otlp_json, 400},
                 {tide__logs_decode_bulk, bulk, 400},
                 {tide__logs_decode_bulk, repeated, 204},
                 {tide__logs_decode_bulk, "{'index':{'_id':1}}\n{}", 204}};
    const long live = tide_test_mem_live();

    (void)state;
    w.only_counts = true;
    w.params.index = TIDE_SLICE("i");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++)
        for (int nth = 1, fired = true; fired; nth++) {
            int status;

            w.pushes = 0;
            status = send_text(cases[i].decode, cases[i].body, nth);
            fired = tide_test_mem_fired();
            assert_true((fired && status == 503) || (status == cases[i].status && w.pushes == 1));
            assert_int_equal(tide_test_mem_live(), live);
        }
}

static int reset(void **state)
{
    (void)state;
    forget();
    w = (struct world){.status = 0};
    return 0;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_logs__##name, reset, reset)
    const struct CMUnitTest tests[] = {
        TEST(the_forms_of_loki_json_are_one_stream),
        TEST(a_bad_entry_costs_only_itself),
        TEST(a_repeated_key_hides_no_entries),
        TEST(otlp_is_mapped_as_by_loki),
        TEST(each_item_of_a_bulk_has_its_status),
        TEST(equal_lines_without_a_time_are_all_kept_in_order),
        TEST(levels_are_found_in_fields_before_words),
        TEST(a_severity_number_beats_an_unknown_name),
        TEST(names_in_any_script_keep_their_values),
        TEST(the_time_of_a_document_is_read_or_rejected),
        TEST(equal_events_get_ids),
        TEST(recent_keys_are_limited_and_expire),
        TEST(pushes_that_have_to_wait_keep_their_order),
        TEST(a_failed_shard_fails_the_request),
        TEST(a_small_body_cannot_stand_for_too_much),
        TEST(survive_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
