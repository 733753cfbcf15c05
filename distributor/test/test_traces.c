#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "traces/thrift_private.h"
#include "traces/trace_request_private.h"

#include "tide/base/mem.h"
#include "tide/codec/protobuf_writer.h"

#include <stdio.h>

#define SHARDS 4u
#define SEED 7u
#define TENANT TIDE_SLICE("team-a")
#define IDS "'traceId':'0102030405060708090a0b0c0d0e0f10','spanId':'a1a2a3a4a5a6a7a8'"
#define GOOD "{" IDS ",'startTimeUnixNano':5}"

/* Shards that keep the spans that they get, and the response to the last request. */
static struct world {
    size_t decoded_bytes_max; /* 0: the default. */
    unsigned pushes;
    struct tide_traces_builder *stored; /* NULL: the shards do not decode, and allocate nothing. */
    int status;
    char text[512];
} w;

static void store(uint32_t shard, struct tide_slice bytes)
{
    struct tide_traces_decoder *decoder = tide_traces_decoder_new();
    struct tide_push_summary summary;
    struct tide_traces_push push;
    struct tide_trace trace;

    assert_int_equal(tide_traces_push_check(decoder, bytes, SEED, &summary, NULL), TIDE_OK);
    assert_int_equal(tide_traces_push_read(bytes, &push, NULL), TIDE_OK);
    assert_true(tide_slice_eq(push.tenant, TENANT));
    assert_int_equal(tide_traces_decoder_open(decoder, push.chunk, NULL), TIDE_OK);
    for (size_t i = 0; i < push.table.fragment_count; i++) {
        assert_int_equal(tide_traces_decoder_trace(decoder, i, TIDE_SPAN_COLUMNS_ALL, &trace, NULL),
                         TIDE_OK);
        assert_int_equal(tide_key_shard(tide_trace_id_key(trace.id, SEED), SHARDS), shard);
        for (size_t k = 0; k < trace.span_count; k++)
            assert_int_equal(tide_traces_builder_add(w.stored, trace.id, &trace.spans[k]), TIDE_OK);
    }
    tide_traces_decoder_free(decoder);
}

static struct tide_routing routing(void *context)
{
    (void)context;
    return tide_routing_initial(SHARDS);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    (void)context;
    w.pushes++;
    if (w.stored != NULL)
        store(shard, tide_buf_view(bytes));
    tide_buf_deinit(bytes);
    done(done_context, &(struct tide_push_result){.err = TIDE_OK});
}

static const char *keep_text(int status, const char *text, const struct tide__bulk_outcome *outcome,
                             struct tide_buf *body)
{
    (void)status, (void)outcome, (void)body;
    snprintf(w.text, sizeof(w.text), "%s", text != NULL ? text : "");
    return "";
}

static void respond(void *context, int status, const char *content_type, struct tide_buf *body)
{
    (void)context, (void)content_type, (void)body;
    w.status = status;
}

/* This stands for the status 200 with a text about rejected spans. */
#define PARTIAL (-200)

/* Sends a body, and returns the status, or PARTIAL. failing_allocation is
 * counted from 1; 0: none fails. */
static int send_bytes(tide__traces_decoder decode, struct tide_slice bytes, int failing_allocation)
{
    const struct tide_push_sink sink = {.push = push, .routing = routing};
    struct tide_distributor_options options = {.sink = &sink,
                                               .identity_seed = SEED,
                                               .limits = tide_write_limits_default,
                                               .cache_series_max = 100};
    const struct tide__write_caller caller = {
        .respond = respond, .address = TIDE_SLICE("::1"), .agent = TIDE_SLICE("test")};
    const struct tide__bulk_protocol protocol = {keep_text, 200, TIDE__STATUSES_OTLP_HTTP};
    const struct tide__traces_body body = {{&protocol, TENANT, bytes, TIDE_ENCODING_IDENTITY},
                                           decode};
    struct tide_distributor *distributor;

    w.pushes = 0;
    if (w.stored != NULL)
        tide_traces_builder_reset(w.stored);
    if (w.decoded_bytes_max != 0)
        options.limits.decoded_bytes_max = w.decoded_bytes_max;
    assert_int_equal(tide_usage_new(&options.usage), TIDE_OK);
    assert_int_equal(tide_distributor_new(&options, &distributor), TIDE_OK);
    tide_test_mem_fail_nth(failing_allocation);
    tide__bulk_write(distributor, &tide__bulk_traces, &caller, &body.base, TIDE_OK, NULL);
    tide_distributor_free(distributor);
    tide_usage_free(options.usage);
    return w.status == 200 && w.text[0] != '\0' ? PARTIAL : w.status;
}

/* Does the same for JSON in which single quotes stand for double ones. */
static int send_json(const char *text, int failing_allocation)
{
    uint8_t bytes[4096];
    const size_t len = strlen(text);

    assert_true(len <= sizeof(bytes));
    for (size_t i = 0; i < len; i++)
        bytes[i] = (uint8_t)(text[i] == '\'' ? '"' : text[i]);
    return send_bytes(tide__traces_decode_otlp_json, (struct tide_slice){bytes, len},
                      failing_allocation);
}

/* Returns the first stored trace, and checks how many spans all have. */
static const struct tide_trace *expect_spans(size_t expected)
{
    const struct tide_trace *traces;
    size_t count, spans = 0;

    assert_int_equal(tide_traces_builder_finish(w.stored, &traces, &count), TIDE_OK);
    for (size_t i = 0; i < count; i++)
        spans += traces[i].span_count;
    assert_int_equal(spans, expected);
    return traces;
}

static void expect_in_response(const char *part)
{
    if (strstr(w.text, part) == NULL)
        fail_msg("%s is not in %s", part, w.text);
}

/* ---- OTLP ---- */

#define PAIR(key) "'attributes':[{'key':'" key "','value':{'intValue':'-1'}}]"
#define PACKED(key) TIDE_SLICE("\1" key "\3\1")

/* clang-format off */
static const char all_fields[] =
    "{'resourceSpans':[{'schemaUrl':'ru','resource':{" PAIR("r") ",'droppedAttributesCount':1},"
    "'scope_spans':[{'schemaUrl':'su',"
    "'scope':{'name':'n','version':'v'," PAIR("s") ",'droppedAttributesCount':2},"
    "'spans':[{" IDS ",'parentSpanId':'AAAAAAAAAAM=','traceState':'a=b','name':'x\xff',"
    "'kind':'SPAN_KIND_CONSUMER','startTimeUnixNano':'10','endTimeUnixNano':25,'flags':769,"
    "'droppedAttributesCount':3,'droppedEventsCount':4,'droppedLinksCount':5,"
    "'status':{'code':'STATUS_CODE_ERROR','message':'m'},'unknown':[{}],"
    "'attributes':[{'key':'a','value':{'arrayValue':{'values':[{},"
    "{'kvlistValue':{'values':[{'key':'k','value':{'boolValue':true}}]}}]}}},"
    "{'key':'a','value':{'bytesValue':'/w=='}}],"
    "'events':[{'timeUnixNano':'7','name':'e'," PAIR("e") ",'droppedAttributesCount':6}],"
    "'links':[{" IDS ",'traceState':'c=d'," PAIR("l") ",'droppedAttributesCount':7,'flags':8}]"
    "}]}]}]}";
/* clang-format on */

static void test_traces__otlp_keeps_all_fields(void **state)
{
    const struct tide_trace_id id = {0x0102030405060708, 0x090a0b0c0d0e0f10};
    const struct tide_span_resource resource = {PACKED("r"), TIDE_SLICE("unknown_service"),
                                                TIDE_SLICE("ru"), 1, 0};
    const struct tide_span_scope scope = {TIDE_SLICE("n"), TIDE_SLICE("v"), PACKED("s"),
                                          TIDE_SLICE("su"), 2};
    struct tide_span span = {.id = 0xa1a2a3a4a5a6a7a8,
                             .parent_id = 3,
                             .start_ns = 10,
                             .duration_ns = 15,
                             .resource = &resource,
                             .scope = &scope,
                             .name = TIDE_SLICE("x\xff"),
                             .attributes = TIDE_SLICE("\1a\5\7\0\6\4\1k\2\1\1a\7\1\xff"),
                             .status_message = TIDE_SLICE("m"),
                             .trace_state = TIDE_SLICE("a=b"),
                             .flags = 769,
                             .dropped_attributes = 3,
                             .dropped_events = 4,
                             .dropped_links = 5,
                             .kind = TIDE_SPAN_KIND_CONSUMER,
                             .status = TIDE_SPAN_STATUS_ERROR};
    struct tide_buf events = {0}, links = {0};
    const struct tide_trace *trace;

    (void)state;
    tide_span_event_pack(&events, 10,
                         &(struct tide_span_event){7, TIDE_SLICE("e"), PACKED("e"), 6});
    tide_span_link_pack(
        &links, &(struct tide_span_link){id, span.id, TIDE_SLICE("c=d"), PACKED("l"), 8, 7});
    span.events = tide_buf_view(&events);
    span.links = tide_buf_view(&links);
    assert_int_equal(send_json(all_fields, 0), 200);
    trace = expect_spans(1);
    assert_true(tide_trace_id_eq(trace->id, id));
    assert_int_equal(tide_span_compare(trace->spans, &span), 0);
    tide_buf_deinit(&events);
    tide_buf_deinit(&links);
}

static void test_traces__a_bad_span_costs_only_itself(void **state)
{
    static const char *const cases[][2] = {
        {"'name':'x'", "span 2 (service \"unknown_service\", name \"x\"): the trace id is missing"},
        {"'traceId':'01'", "the trace id does not have 16 bytes"},
        {"'traceId':'0102030405060708090a0b0c0d0e0f10','spanId':'0000000000000000'",
         "the span id is missing or 0"},
        {"'spanId':'xyz'", "the value of \"spanId\" is invalid"},
        {IDS, "the start time is missing"},
        {IDS ",'events':[{}],'events':[]", "repeats the key \"events\""},
        {IDS ",'parentSpanId':'01'", "the parent span id does not have 8 bytes"},
        {IDS ",'links':[{'traceId':'01'}]", "the trace id of a link"},
        {IDS ",'startTimeUnixNano':1,'endTimeUnixNano':1e19", "after the year 2262"},
        {IDS ",'startTimeUnixNano':1,'events':[{'timeUnixNano':1e19}]", "after the year 2262"},
        {IDS ",'startTimeUnixNano':'9223372036854775807'", "too far in the future"}};

    (void)state;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char body[500];

        snprintf(body, sizeof(body),
                 "{'resourceSpans':[{'scopeSpans':[{'spans':[" GOOD ",{%s},{" IDS
                 ",'startTimeUnixNano':6,'kind':9}]}]}]}",
                 cases[i][0]);
        assert_int_equal(send_json(body, 0), PARTIAL);
        expect_in_response("1 of 3 spans refused, the others are stored");
        expect_in_response(cases[i][1]);
        assert_int_equal(expect_spans(2)->spans[1].duration_ns, 0);
    }
}

/* Appends an AnyValue: a text in so many arrays. */
static void add_value(struct tide_buf *out, uint32_t field, unsigned depth, size_t bytes)
{
    const size_t value = tide_protobuf_begin(out, field);
    const size_t content = tide_protobuf_begin(out, depth > 0 ? 5 : 1);

    if (depth > 0)
        add_value(out, 1, depth - 1, bytes);
    else
        tide_buf_printf(out, "%*s", (int)bytes, "");
    tide_protobuf_end(out, content);
    tide_protobuf_end(out, value);
}

/* Appends a ResourceSpans with one attribute, and spans of different traces. Their fields are in an
 * unusual order. */
static void add_resource(struct tide_buf *out, unsigned depth, size_t bytes, unsigned spans)
{
    const size_t group = tide_protobuf_begin(out, 1), scope = tide_protobuf_begin(out, 2);
    size_t resource, attribute;

    for (unsigned i = 0; i < spans; i++) {
        const size_t span = tide_protobuf_begin(out, 2);
        const uint64_t id[2] = {1, i};

        tide_protobuf_bytes(out, 11, TIDE_SLICE("\x09\x08\0\0\0\0\0\0\0")); /* An event at 8 ns. */
        tide_protobuf_fixed64(out, 7, 5);
        tide_protobuf_fixed32(out, 16, 0x301);
        tide_protobuf_bytes(out, 2, TIDE_SLICE("12345678"));
        tide_protobuf_bytes(out, 1, (struct tide_slice){(const uint8_t *)id, sizeof(id)});
        tide_protobuf_end(out, span);
    }
    tide_protobuf_end(out, scope);
    resource = tide_protobuf_begin(out, 1);
    attribute = tide_protobuf_begin(out, 1);
    add_value(out, 2, depth, bytes);
    tide_protobuf_end(out, attribute);
    tide_protobuf_end(out, resource);
    tide_protobuf_end(out, group);
}

static int send_protobuf(struct tide_buf *body)
{
    const int status = send_bytes(tide__traces_decode_otlp_protobuf, tide_buf_view(body), 0);

    tide_buf_deinit(body);
    return status;
}

static void test_traces__each_shard_gets_one_push(void **state)
{
    struct tide_buf body = {0};
    const struct tide_span *span;
    struct tide_span_event event;
    struct tide_reader events;

    (void)state;
    add_resource(&body, 0, 1, 100);
    add_resource(&body, 0, 2, 100);
    assert_int_equal(send_protobuf(&body), 200);
    assert_int_equal(w.pushes, SHARDS);
    span = expect_spans(200)->spans;
    events = tide_reader(span->events);
    assert_true(tide_span_event_next(&events, span->start_ns, &event));
    assert_int_equal(event.time_ns, 8);
    assert_int_equal(span->flags, 0x301);
}

static void test_traces__a_resource_that_is_too_deep_costs_its_spans(void **state)
{
    struct tide_buf body = {0};

    (void)state;
    add_resource(&body, TIDE_ATTRIBUTE_DEPTH_MAX + 1, 1, 2);
    add_resource(&body, TIDE_ATTRIBUTE_DEPTH_MAX, 1, 3);
    assert_int_equal(send_protobuf(&body), PARTIAL);
    expect_in_response("2 of 5 spans refused");
    expect_in_response("more than 16 levels");
    (void)expect_spans(3);
}

static void test_traces__large_spans_need_several_pushes(void **state)
{
    struct tide_buf body = {0};

    (void)state;
    for (size_t i = 0; i < 4; i++)
        add_resource(&body, 0, i < 3 ? TIDE_TRACES_PUSH_BYTES_TARGET / 2 + i : TIDE_SPAN_BYTES_MAX,
                     1);
    assert_int_equal(send_protobuf(&body), PARTIAL);
    expect_in_response("max_span_size");
    assert_int_equal(w.pushes, 2);
    (void)expect_spans(3);
}

static void test_traces__a_small_body_cannot_stand_for_too_much(void **state)
{
    struct tide_buf body = {0};

    (void)state;
    w.decoded_bytes_max = 200000;
    add_resource(&body, 0, 100000, 2);
    assert_int_equal(send_protobuf(&body), 200);
    add_resource(&body, 0, 100000, 200);
    assert_int_equal(send_protobuf(&body), 413);
    assert_int_equal(w.pushes, 0);
}

/* Appends a ResourceSpans with one span, which has this many empty messages in a field. */
static void add_empty_items(struct tide_buf *out, uint32_t field, unsigned count)
{
    const size_t group = tide_protobuf_begin(out, 1), scope = tide_protobuf_begin(out, 2);
    const size_t span = tide_protobuf_begin(out, 2);

    tide_protobuf_bytes(out, 1, TIDE_SLICE("1234567890123456"));
    tide_protobuf_bytes(out, 2, TIDE_SLICE("12345678"));
    tide_protobuf_fixed64(out, 7, 5);
    for (unsigned i = 0; i < count; i++)
        tide_protobuf_end(out, tide_protobuf_begin(out, field));
    tide_protobuf_end(out, span);
    tide_protobuf_end(out, scope);
    tide_protobuf_end(out, group);
}

/* Two bytes of the request become 13 or 28 bytes of the span. */
static void test_traces__empty_events_and_links_count_towards_the_memory(void **state)
{
    static const uint32_t fields[] = {11, 13};

    (void)state;
    w.decoded_bytes_max = 100000;
    for (size_t i = 0; i < 2; i++) {
        struct tide_buf body = {0};

        add_empty_items(&body, fields[i], 1000);
        assert_int_equal(send_protobuf(&body), 200);
        add_empty_items(&body, fields[i], 20000);
        assert_int_equal(send_protobuf(&body), 413);
        expect_in_response("the records of the request");
    }
}

static void test_traces__survive_each_failed_allocation(void **state)
{
    long live;

    (void)state;
    tide_traces_builder_free(w.stored);
    w.stored = NULL;
    live = tide_test_mem_live();
    for (int nth = 1, fired = true; fired; nth++) {
        const int status = send_json(all_fields, nth);

        fired = tide_test_mem_fired();
        assert_true((fired && status == 503) || (status == 200 && w.pushes == 1));
        assert_int_equal(tide_test_mem_live(), live);
    }
}

/* ---- Thrift. tests/api/test_trace_push.py checks how spans are mapped. ---- */

static void test_traces__thrift_skips_all_types_and_notices_a_cut(void **state)
{
    /* The method "m" with a map of an i16 to a set of two booleans, an i8, and the i32 -2. */
    const struct tide_slice messages[] = {TIDE_SLICE("\x82\x81\0\1m"
                                                     "\x1b\1\x4a\2\x21\1\2"
                                                     "\x13\xff"
                                                     "\x15\3\0"),
                                          TIDE_SLICE("\x80\1\0\4\0\0\0\1m\0\0\0\0"
                                                     "\15\0\1\6\16\0\0\0\1\0\1\2\0\0\0\2\1\0"
                                                     "\3\0\2\xff"
                                                     "\10\0\3\xff\xff\xff\xfe\0"),
                                          TIDE_SLICE("\0\0\0\1m\4\0\0\0\0"
                                                     "\3\0\2\xff"
                                                     "\10\0\3\xff\xff\xff\xfe\0")};
    struct tide__thrift_value arguments, fields[4];
    struct tide_slice method;
    uint8_t deep[205] = "\x82\x81\0\1m";

    (void)state;
    for (size_t i = 0; i < sizeof(messages) / sizeof(messages[0]); i++) {
        for (size_t len = 0; len < messages[i].len; len++)
            assert_false(tide__thrift_message((struct tide_slice){messages[i].ptr, len}, &method,
                                              &arguments));
        assert_true(tide__thrift_message(messages[i], &method, &arguments));
        assert_true(tide_slice_eq(method, TIDE_SLICE("m")));
        assert_true(tide__thrift_next(&arguments, fields, 4));
        assert_true(fields[2].integer == -1 && fields[3].integer == -2);
        assert_false(tide__thrift_next(&arguments, fields, 4));
    }
    memset(deep + 5, 0x1c, 99); /* Structs in structs, and their ends. */
    assert_false(
        tide__thrift_message((struct tide_slice){deep, sizeof(deep)}, &method, &arguments));
}

static int set_up(void **state)
{
    (void)state;
    w = (struct world){.stored = tide_traces_builder_new()};
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tide_traces_builder_free(w.stored);
    return 0;
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(test_traces__##name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(otlp_keeps_all_fields),
        TEST(a_bad_span_costs_only_itself),
        TEST(each_shard_gets_one_push),
        TEST(a_resource_that_is_too_deep_costs_its_spans),
        TEST(large_spans_need_several_pushes),
        TEST(a_small_body_cannot_stand_for_too_much),
        TEST(empty_events_and_links_count_towards_the_memory),
        TEST(survive_each_failed_allocation),
        TEST(thrift_skips_all_types_and_notices_a_cut),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
