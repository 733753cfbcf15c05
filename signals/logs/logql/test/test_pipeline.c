/* Pipelines with a line and its result. The stream is {app="shop"}, with the metadata pod="p1". */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "batch_builder.h"

#include "tide/base/mem.h"

#include <stdio.h>

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

struct example {
    const char *query, *line;
    const char *result; /* See describe(). NULL: the line is dropped. */
};

static struct batch_builder builder;

/* Appends the labels, then the value if it is not 1, and the line if it has changed. Labels that
 * come from the stream or the metadata are left out for a log query. */
static void describe(struct running *r, const struct tide_logql_row *row, struct tide_slice line,
                     struct tide_buf *out)
{
    const struct tide_logql_labels labels = tide_logql_runner_labels(r->runner);
    const bool is_log = r->query.root->kind == TIDE_LOGQL_LOG;

    for (size_t i = 0; i < labels.count; i++)
        if (!is_log || labels.categories[i] == TIDE_LOGQL_PARSED)
            tide_buf_printf(out, "%s%.*s=%.*s", out->len > 0 ? " " : "",
                            TIDE_SLICE_ARGS(labels.pairs[i].name), (int)labels.pairs[i].value.len,
                            labels.pairs[i].value.len > 0 ? (const char *)labels.pairs[i].value.ptr
                                                          : "");
    if (row->value != 1)
        tide_buf_printf(out, " (%g)", row->value);
    if (!is_log && row->error.len > 0)
        tide_buf_str(out, " (fails)");
    if (!tide_slice_eq(row->line, line))
        tide_buf_printf(out, " -> %.*s", TIDE_SLICE_ARGS(row->line));
    tide_buf_byte(out, '\0');
}

/* Runs a query over the builder's entries, and describes the last row. Returns TIDE_END if all went
 * well. */
static enum tide_err run(const char *query, struct tide_query_limits *limits, struct tide_buf *out)
{
    const struct tide_logs_batch batch = builder_batch(&builder);
    struct tide_logql_row row;
    struct running r;
    enum tide_err err = running_begin(&r, tide_slice_str(query), limits);

    if (err == TIDE_ERR_INVALID)
        fail_msg("%s: %s", query, r.diag.text);
    if (err == TIDE_OK)
        err = tide_logql_runner_begin(r.runner, &batch, 0, batch.count, false);
    while (err == TIDE_OK && (err = tide_logql_runner_next(r.runner, &row)) == TIDE_OK) {
        tide_buf_reset(out);
        describe(&r, &row, tide_logs_batch_entry(&batch, row.index).line, out);
    }
    running_end(&r);
    return err;
}

/* The line is there twice, so that what the first leaves behind would show. */
static void check(const char *query, const char *line, const char *result)
{
    struct tide_buf got = {0};

    for (int i = 0; i < 2; i++) {
        builder_metadata(&builder, "pod", "p1");
        builder_line(&builder, tide_slice_str(line));
    }
    assert_int_equal(run(query, NULL, &got), TIDE_END);
    if (result == NULL ? got.len > 0 : got.len == 0 || strcmp((char *)got.ptr, result) != 0)
        fail_msg("%s\n  gives   %s\n  and not %s", query,
                 got.len == 0 ? "nothing" : (char *)got.ptr, result == NULL ? "nothing" : result);
    tide_buf_deinit(&got);
    builder_deinit(&builder);
}

static void check_queries(const struct example *examples, size_t count)
{
    for (size_t i = 0; i < count; i++)
        check(examples[i].query, examples[i].line, examples[i].result);
}

static void check_stages(const struct example *examples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char query[512];

        (void)snprintf(query, sizeof(query), "{a=`b`} %s", examples[i].query);
        check(query, examples[i].line, examples[i].result);
    }
}

static void test_parsers__extract_labels(void **state)
{
    static const struct example examples[] = {
        {"| json",
         "{\"a\":\"x\\n\\u00e4\\ud83d\\ude00\",\"n\":1.50,\"t\":true,\"z\":null,\"l\":[1,{\"q\":\"]"
         "\"}],\"e\":\"\"}",
         "a=x\nä😀 e= n=1.50 t=true"},
        {"| json",
         " { \"a\" : { \"b c\" : { \"1\" : 2 } , \"\" : 3 } , \" 9ä\" : 4 , \"a_b_c_1\" : 5 } rest",
         "_9_=4 a=3 a_b_c_1=2"},
        {"| json", "{\"a\":\"b\377c\\ud800\",\"\\u0062\":\"\\q\"}", "a=b c  b="},
        {"| json", "{\"app\":\"x\",\"pod\":\"y\",\"app\":\"z\"}",
         "app_extracted=x pod_extracted=y"},
        {"| json | drop __error_details__", "{\"a\":1,\"b\":oops}", "__error__=JSONParserErr a=1"},
        {"| json", "{\"a\":\"b",
         "__error__=JSONParserErr __error_details__=a string is not closed"},
        {"| json | keep app, pod, b | drop __error_details__", "{\"z\":{x},\"b\":1}",
         "__error__=JSONParserErr"},
        {"| json | drop __error_details__", "[1]", "__error__=JSONParserErr"},
        {"| json | drop __error__", "", "__error_details__=the line is not a JSON object"},
        {"| json x=`a.b[1][\"c d\"]`, y=\"a.b\", z=\"n\", a=\"q.r\", app",
         "{\"n\":null,\"a\":{\"b\":[[0],{\"c d\":\"\\t\"}]},\"app\":1}",
         "a= app_extracted=1 x=\t y=[[0],{\"c d\":\"\\t\"}] z="},
        {"| json x=\"[1]\", y=\"[2]\"", "[1, \"two\"]", "x=two y="},
        {"| json x | drop __error_details__", "x=1", "__error__=JSONParserErr"},
        {"| logfmt", "a=1 a=2 b=\"x \\\"y\\\"\"\tc= d 9.e=f g=h=i =j k\"l app=m n=\"o",
         "_9_e=f a=1 app_extracted=m b=x \"y\""},
        {"| logfmt --keep-empty", "c= d e=\"\" f=\"\\q\" \377=1 g=\377h", "c= d= e= g= h"},
        {"| logfmt --strict", "a=1 b=c=d e=2",
         "__error__=LogfmtParserErr __error_details__=logfmt syntax error: unexpected '=' a=1"},
        {"| logfmt x=\"a_b\", y=\"missing\", pod", "a.b=1 c=2 pod=3", "pod_extracted=3 x=1 y="},
        {"| logfmt | json | drop __error__, __error_details__ | line_format `a=2 b=3` | logfmt",
         "a=1", "a=1 b=3 -> a=2 b=3"},
        {"| pattern `<a> [<_>] <b>;<c>`", "1 [x] ;2;3", "a=1 b= c=2;3"},
        {"| pattern `<a> <b> <c>`", "1 2", "a=1 b=2"},
        {"| pattern `x<a>`", "yx1", ""},
        {"| regexp `(?P<a>\\d+)(x)(?P<b>y)?(?<app>z)`", "-12xz", "a=12 app_extracted=z b="},
        {"| regexp `(?P<a>\\d)`", "x", ""},
        {"| unpack | logfmt", "{\"a\":\"1\",\"n\":2,\"_entry\":\"b=\\\"3\\\"\",\"app\":\"x\"}",
         "a=1 app_extracted=x b=3 -> b=\"3\""},
        {"| unpack", "{\"a\":\"1\"}", ""},
        {"| unpack | drop __error_details__", "{\"_entry\":\"x\",", "__error__=JSONParserErr"},
    };

    (void)state;
    check_stages(examples, COUNT(examples));
}

static void test_filters__keep_and_drop_lines(void **state)
{
    static const struct example examples[] = {
        {"|> `<_> b <_>`", "a b c", ""},
        {"|> `<_> b <_>`", " b c", NULL},
        {"|> `a <_> c`", "a b c d", NULL},
        {"!> `a b`", "a b c", ""},
        {"|= ip(\"10.1.0.0/15\")", "from 10.0.255.1.", ""},
        {"|= ip(\"10.1.0.0/16\")", "110.1.0.1 10.1.0 10.1.0.256", NULL},
        {"|= ip(\"2001:db8::1-2001:db8::f\")", "addr:2001:DB8::a: gone", ""},
        {"!= ip(\"::1\") or \"x\"", "[::1]:80", NULL},
        {"| line_format `{{.pod}}` |= \"p1\" != \"old\"", "old", " -> p1"},
        {"| decolorize |= \"red text\"", "\033[1;31mred\033[0m \033]0;title\007te\033(Bxt\033[",
         " -> red text\033["},
        {"| pod=\"p1\", app=~\"s.*p\" missing=\"\"", "", ""},
        {"| pod=~\"p\"", "", NULL},
        {"| pod!~\"(?i)X1|P.\"", "", NULL},
        {"| logfmt | a > 1 and b <= 1.5s and c == 2KiB | keep pod, app", "a=1e1 b=1500ms c=2,048",
         ""},
        {"| logfmt | missing != 1", "a=1", NULL},
        {"| logfmt | a=1 or b=2 and c=3 | keep pod, app", "a=1 b=0 c=0", ""},
        {"| logfmt | a > 1s | b > 1", "a=5 b=x",
         "__error__=LabelFilterErr __error_details__=time: missing unit in duration \"5\" a=5 b=x"},
        {"| logfmt | (b=1 and a > 1) or b=2 | keep pod, app | drop __error_details__", "a=x b=2",
         "__error__=LabelFilterErr"},
        {"| logfmt | a > 1 | __error__=\"\"", "a=x", NULL},
        {"| logfmt | a = ip(\"1.2.3.0/24\") | b != ip(\"::/0\")", "a=1.2.3.4:80 b=x",
         "a=1.2.3.4:80 b=x"},
        {"| json | a = ip(\"::1\") | drop __error_details__", "x", "__error__=JSONParserErr"},
    };

    (void)state;
    check_stages(examples, COUNT(examples));
}

static void test_formats__change_labels_and_lines(void **state)
{
    static const struct example examples[] = {
        {"| label_format a=pod, b=\"{{.a}}{{.pod}}\", c=\"{{.b}}\", d=missing | label_format pod=a",
         "", "b=p1 c= pod=p1"},
        {"| label_format app=\"x\"", "", "app=x"},
        {"| drop app | logfmt", "app=x", "app_extracted=x"},
        {"| logfmt | drop a=\"1\", b=~\"1\" | keep pod, app, a, b, c!=\"3\"", "a=1 b=2 c=3 d=4",
         "b=2"},
        {"| json | line_format `{{.__error__}}` | drop __error__, __error_details__", "x",
         " -> JSONParserErr"},
        {"| line_format `{{div 1 0}}`", "x",
         "__error__=TemplateFormatErr __error_details__=integer divide by zero"},
        {"| line_format `{{range $k, $v := .}}{{$k}}:{{$v}} {{end}}{{__line__}}`", "x",
         " -> app:shop pod:p1 x"},
    };

    (void)state;
    check_stages(examples, COUNT(examples));
}

/* Lines that cannot have the value are dropped before they are parsed. These lines have it. */
static void test_filters__find_values_that_are_not_in_the_line(void **state)
{
    static const struct example examples[] = {
        {"| json | a=`error`", "{\"a\":\"err\\u006fr\"}", "a=error"},
        {"| json | a=`ab/cd\"ef\tg`", "{\"a\":\"ab\\/cd\\\"ef\\tg\"}", "a=ab/cd\"ef\tg"},
        {"| logfmt | a=`bc de`", "a=bc\377de", "a=bc de"},
        {"| logfmt | a=~`(?i)x DISK|other`", "a=\"x di\u017fk\"", "a=x di\u017fk"},
        {"| logfmt | a=~`(?i)x DISK|other`", "a=\"x Disk\"", "a=x Disk"},
        {"| logfmt | a=~`long|`", "b=1", "b=1"},
        {"| logfmt | a=`long` or b=`1`", "b=1", "b=1"},
        {"| logfmt | a!=`long`", "b=1", "b=1"},
        {"| logfmt | app=`shop`, pod=`p1`", "", ""},
        {"| logfmt | label_format a=pod | a=`p1`", "", "a=p1"},
        {"| line_format `a={{.app}}` | logfmt | a=`shop`", "", "a=shop -> a=shop"},
        {"| json | __error__=`JSONParserErr` | drop __error_details__", "",
         "__error__=JSONParserErr"},
    };

    (void)state;
    check_stages(examples, COUNT(examples));
}

static void test_grouping__leaves_the_labels_of_the_output(void **state)
{
    static const struct example examples[] = {
        {"sum by (b, app, none) (rate({a=\"b\"} | json [1m]))", "{\"a\":1,\"b\":2}",
         "app=shop b=2"},
        {"sum by (a_b) (rate({a=\"b\"} | json [1m]))", "{\"x\":{\"y\":1},\"a\":{\"b\":2},\"cut off",
         "a_b=2"},
        {"sum by (pod_extracted) (rate({a=\"b\"} | logfmt [1m]))", "pod=x", "pod_extracted=x"},
        {"sum by (y) (rate({a=\"b\"} | logfmt | label_format x=a, y=\"{{.x}}{{.b}}\" [1m]))",
         "a=1 b=2", "y=12"},
        {"sum without (pod, a) (rate({a=\"b\"} | logfmt [1m]))", "a=1 b=2", "app=shop b=2"},
        {"sum(rate({a=\"b\"} | json [1m]))", "no JSON", ""},
        {"sum by (__error__) (rate({a=\"b\"} | json [1m]))", "no JSON", "__error__=JSONParserErr"},
        {"sum by (app) (rate({a=\"b\"} | json | drop __error_details__ [1m]))", "no JSON",
         "__error__=JSONParserErr app=shop (fails)"},
        {"sum without () (rate({a=\"b\"} | logfmt | unwrap duration(a) [1m]))", "a=1m30s",
         "app=shop pod=p1 (90)"},
        {"sum by (a) (rate({a=\"b\"} | logfmt | unwrap bytes(a) | b=\"1\" [1m]))", "a=2kB b=1",
         "a=2kB (2000)"},
        {"sum(rate({a=\"b\"} | logfmt | unwrap a [1m]))", "b=1", NULL},
        {"sum(rate({a=\"b\"} | logfmt | unwrap a | __error__=\"\" [1m]))", "a=x", NULL},
        {"sum(rate({a=\"b\"} | logfmt | unwrap a [1m]))", "a=x",
         "__error__=SampleExtractionErr __error_details__=strconv.ParseFloat: parsing \"x\": "
         "invalid syntax a=x app=shop (0) (fails)"},
    };

    (void)state;
    check_queries(examples, COUNT(examples));
}

static void test_templates__have_the_functions_of_loki(void **state)
{
    static const char *const examples[][2] = {
        {"{{upper \"ä\"}}{{ToLower \"B\"}} {{title \"it's a_b\"}}", "Äb It'S A_b"},
        {"{{trim \" \\u00a0a\\n\"}}|{{trimAll \"äx\" \"äxaä\"}}|{{TrimLeft \"xxax\" "
         "\"x\"}}|{{TrimRight \"xax\" \"x\"}}",
         "a|a|ax|xa"},
        {"{{trimPrefix \"a\" \"aab\"}}{{TrimSuffix \"abb\" \"b\"}}{{trimSuffix \"x\" \"\"}}",
         "abab"},
        {"{{replace \"a\" \"bb\" \"aca\"}} {{Replace \"aaa\" \"a\" \"b\" 2}} {{replace \"\" \"-\" "
         "\"aä\"}}",
         "bbcbb bba -a-ä-"},
        {"{{contains \"b\" \"abc\"}} {{hasPrefix \"b\" \"abc\"}} {{hasSuffix \"c\" \"abc\"}}",
         "true false true"},
        {"{{trunc 2 \"abc\"}} {{trunc -2 \"abc\"}} {{trunc 9 \"abc\"}} {{substr 1 2 \"abc\"}} "
         "{{substr 1 -1 \"abc\"}}",
         "ab bc abc b bc"},
        {"{{alignLeft 3 \"ä\"}}|{{alignRight 3 \"ä\"}}|{{alignLeft 1 \"äb\"}}|{{alignRight 1 "
         "\"äb\"}}",
         "ä  |  ä|ä|b"},
        {"{{repeat 2 \"ab\"}}{{nindent 1 \"c\\nd\"}}{{indent 2 \"\"}}", "abab\n c\n d  "},
        {"{{regexReplaceAll \"(a)b\" \"abab\" \"${1}\"}} {{regexReplaceAllLiteral \"a\" \"ab\" "
         "\"$0\"}} {{count \"a|b\" \"abc\"}}",
         "aa $0b 2"},
        {"{{b64enc \"abcd\"}} {{b64dec \"YWJjZA\"}} {{urlencode \"a b/\"}} {{urldecode "
         "\"a+b%2F\"}}",
         "YWJjZA== abcd a+b%2F a b/"},
        {"{{.none | default \"x\"}} {{default \"x\" .app}}", "x shop"},
        {"{{add 1 \"2\" 3.9}} {{sub 1 2}} {{mul 2 3}} {{div 7 2}} {{mod 7 4}} {{min 3 1}} {{max 3 "
         "\"x\"}} {{int \"4\"}}",
         "6 -1 6 3 3 1 3 4"},
        {"{{addf 0.1 \"0.2\"}} {{subf 100.1 100}} {{mulf 1.1 3}} {{divf 1 8}} {{maxf 1 2.5}} "
         "{{minf 1 2.5}}",
         "0.3 0.1 3.3 0.125 2.5 1"},
        {"{{ceil 1.2}} {{floor \"1.8\"}} {{round 1.256 2}} {{float64 \"1e3\"}} {{bytes \"1kB\"}} "
         "{{duration \"1m\"}}",
         "2 1 1.26 1000 1000 60"},
        {"{{__timestamp__}} {{__timestamp__ | unixEpochMillis}}",
         "2023-11-14 22:13:20.123456789 +0000 UTC 1700000000123"},
        {"{{unixToTime \"19373\" | date \"2006-01-02\"}} {{unixToTime \"1700000000123\" | "
         "unixEpochNanos}}",
         "2023-01-16 1700000000123000000"},
        {"{{toDate \"02/Jan/2006:15:04:05 -0700\" \"17/May/2015:10:05:03 +0230\" | unixEpoch}}",
         "1431848103"},
        {"{{toDateInZone \"2006-01-02T3:04:05PMZ07:00\" \"UTC\" \"2024-02-29T1:02:03.5PMZ\"}}",
         "2024-02-29 13:02:03.5 +0000 UTC"},
        {"{{toDate \"Monday, January 2 06 15:4:5 MST\" \"Friday, January 2 70 00:1:2 UTC\" | "
         "unixEpoch}}",
         "86462"},
        {"{{toDate \"2006 002\" \"1972 366\" | unixEpoch}}", "94608000"},
        {"{{(toDateInZone \"2006-01-02 15:04\" \"Asia/Shanghai\" \"2024-01-01 00:00\") | "
         "unixEpoch}}",
         "1704038400"},
        {"{{(toDateInZone \"2006-01-02 15:04\" \"Europe/Oslo\" \"2024-03-30 12:00\").AddDate 0 0 "
         "1}}",
         "2024-03-31 12:00:00 +0200 CEST"},
        {"{{(toDateInZone \"2006-01-02 15:04\" \"America/New_York\" \"2024-03-10 02:30\")}}",
         "2024-03-10 01:30:00 -0500 EST"},
        {"{{(toDateInZone \"2006-01-02 15:04 MST\" \"America/New_York\" \"2024-11-03 01:30 "
         "EST\").UTC}}",
         "2024-11-03 06:30:00 +0000 UTC"},
        {"{{(toDateInZone \"2006-01-02 15:04Z07\" \"Europe/Oslo\" \"2100-10-31 00:59Z\").Add "
         "60e9}}",
         "2100-10-31 01:00:00 +0000 UTC"},
        {"{{(toDateInZone \"2006-01-02 15:04\" \"Europe/Oslo\" \"2100-03-28 01:59\").Add 60e9}}",
         "2100-03-28 03:00:00 +0200 CEST"},
        {"{{(toDateInZone \"2006-01-02 15:04\" \"Australia/Lord_Howe\" \"2100-01-01 00:00\")}}",
         "2100-01-01 00:00:00 +1100 +11"},
        {"{{$t := toDate \"15:04Z07:00\" \"23:30-09:30\"}}{{$t.Hour}} {{$t.Format \"Z07:00 MST\"}} "
         "{{date \"15\" $t}}",
         "23 -09:30 -0930 09"},
        {"{{toDate \"1/2/06\" \"1/1/69\" | unixEpoch}}", "-31536000"},
        {"{{(toDate \"2006-01-02\" \"2023-02-29\").IsZero}} {{now.IsZero}}", "true false"},
        {"{{$j := fromJson \"{\\\"b\\\":[1,{\\\"c\\\":null}],\\\"a\\\":0,\\\"a\\\":true}\"}}{{$j}} "
         "{{index $j.b 0}}",
         "map[a:true b:[1 map[c:<nil>]]] 1"},
        {"{{fromJson \"{\"}}", "<no value>"},
    };
    static const char *const failing[] = {"{{upper 1}}",
                                          "{{substr 2 1 \"abc\"}}",
                                          "{{urldecode \"%\"}}",
                                          "{{duration \"1d\"}}",
                                          "{{repeat 2000 (repeat 1000 \"x\")}}",
                                          "{{toDateInZone \"\" \"Europe/../UTC\" \"\"}}"};
    char query[512], result[256];

    (void)state;
    for (size_t i = 0; i < COUNT(examples); i++) {
        (void)snprintf(query, sizeof(query), "{a=`b`} | line_format `%s`", examples[i][0]);
        (void)snprintf(result, sizeof(result), " -> %s", examples[i][1]);
        check(query, "", result);
    }
    for (size_t i = 0; i < COUNT(failing); i++) {
        (void)snprintf(query, sizeof(query), "{a=`b`} | line_format `%s` | drop __error_details__",
                       failing[i]);
        check(query, "", "__error__=TemplateFormatErr");
    }
}

/* Prints a leaf as its source, its name, its operator and its texts, and a ? if it has `accepts`.
 */
static void predicate_print(const struct tide_predicate *tree, struct tide_buf *out)
{
    static const char *const sources[] = {[TIDE_LOGS_JSON] = "json.",
                                          [TIDE_LOGS_LOGFMT] = "logfmt.",
                                          [TIDE_LOGS_JSON | TIDE_LOGS_LOGFMT] = "both.",
                                          [TIDE_LOGS_JSON | TIDE_LOGS_FIELD_BY_KEY] = "key.",
                                          [TIDE_LOGS_FIELD_PARSED] = "parsed",
                                          [TIDE_LOGS_FIELD_LINE] = "line",
                                          [TIDE_LOGS_FIELD_STREAM] = "s.",
                                          [TIDE_LOGS_FIELD_METADATA] = "m."};
    static const char *const operators[] = {"", "=", "^", "~", "", "!", " & ", " | "};

    if (tree->op < TIDE_PREDICATE_NOT) {
        tide_buf_str(out, sources[tree->source]);
        tide_buf_slice(out, tree->name);
        tide_buf_str(out, operators[tree->op]);
        for (size_t i = 0; i < tree->text_count; i++)
            tide_buf_printf(out, "%s%.*s", i == 0 ? "" : ",", TIDE_SLICE_ARGS(tree->texts[i]));
        tide_buf_printf(out, "%s%s", tree->ignores_case ? "/i" : "",
                        tree->accepts != NULL ? "?" : "");
        return;
    }
    tide_buf_str(out, tree->op == TIDE_PREDICATE_NOT ? "!" : "(");
    for (size_t i = 0; i < tree->child_count; i++) {
        tide_buf_str(out, i == 0 ? "" : operators[tree->op]);
        predicate_print(tree->children[i], out);
    }
    tide_buf_str(out, tree->op == TIDE_PREDICATE_NOT ? "" : ")");
}

static void test_predicate__has_each_place_that_a_value_may_come_from(void **state)
{
    static const char *const examples[][2] = {
        {"|= `x` or `y` != `z` |~ `(?i)Wo`", "(line~wo/i & (line~x | line~y))"},
        {"|= `x` | json |~ `y+z{2}` |> `<_>long<_>s`", "(line~long & line~x & line~y)"},
        {"|~ `user=\\d+ failed.*x.*disk`", "(line~ failed & line~user= & line~disk)"},
        {"|~ `user=\\d+ failed|disk`", "line~ failed,disk"},
        {"| decolorize |= `no` | id=`1` | unpack |= `no` | id=`no`", "(s.id=1 | m.id=1)"},
        {"| a=~`1|2` or b=~`c.*`", "(s.a=1,2 | m.a=1,2 | s.b^c? | m.b^c?)"},
        {"| a_extracted=`no` | __error__=`no` | a=~`.*` | a=ip(`::1`) | a=`1` or __error__=``", ""},
        {"| json | logfmt | drop __error__ | a > 5", "(both.a? | s.a? | m.a?)"},
        {"| json | a!=`x`", "(json.a? | s.a? | m.a? | (!s.a & !m.a & !json.a))"},
        {"| json | drop a | a!=`x`", ""},
        {"| logfmt | label_format a=b | a=`x`",
         "(logfmt.a=x | logfmt.b=x | s.b=x | m.b=x | s.a=x | m.a=x)"},
        {"| json a=`b`, c=`d.e` | a=`x` | c=`y`",
         "((key.b=x | s.a=x | m.a=x) & (parsed=y | s.c=y | m.c=y))"},
        {"| pattern `<a> <_>` | a=`x` | b=`y`", "((s.b=y | m.b=y) & (line~x | s.a=x | m.a=x))"},
        {"| label_format has=`{{ contains \"7f\" __line__ }}` | has=`true` or id=`7f`",
         "(line~7f | s.has=true | m.has=true | s.id=7f | m.id=7f)"},
        {"| label_format has=`{{ contains \"7f\" __line__ }}` | has=`false`", ""},
        {"| json | line_format `{{.a}}: {{__line__}}` |= `x: yz`",
         "(line~x: yz | json.a~yz | s.a~yz | m.a~yz | line~yz)"},
        {"| json | line_format `{{.a}}{{.b}}` |= `xy`", ""},
        {"| line_format `{{.a}}` | json | b=`x`", ""},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(examples); i++) {
        const struct tide_predicate *tree;
        struct tide_buf query = {0}, got = {0};
        struct running r;

        tide_buf_printf(&query, "{a=`b`} %s", examples[i][0]);
        assert_int_equal(running_begin(&r, tide_buf_view(&query), NULL), TIDE_OK);
        tree = tide_logql_pipeline_hints(r.pipeline).predicate;
        if (tree != NULL)
            predicate_print(tree, &got);
        tide_buf_byte(&got, '\0');
        assert_string_equal((const char *)got.ptr, examples[i][1]);
        running_end(&r);
        tide_buf_deinit(&query);
        tide_buf_deinit(&got);
    }
}

static void test_hints__promise_only_what_holds_for_stored_entries(void **state)
{
    static const char *const examples[][2] = {
        {"{a=\"b\"} |= \"x\" or \"y\" != \"z\" |~ \"(?i)w\"", "lines, all metadata"},
        {"{a=\"b\"} | label_format a=b | a=\"no\" | keep c", "lines, a, b, c"},
        {"sum(rate({a=\"b\"} |= \"\" |~ \".*\" | json [1m]))", "no lines"},
        {"sum by (x_extracted) (rate({a=\"b\"} | label_format y=\"{{.z}}\" [1m]))",
         "no lines, x, x_extracted, z"},
        {"sum(rate({a=\"b\"} | label_format y=\"{{__line__}}{{len .}}\" [1m]))",
         "lines, all metadata"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT(examples); i++) {
        struct tide_logs_hints hints;
        struct tide_buf got = {0};
        struct running r;

        assert_int_equal(running_begin(&r, tide_slice_str(examples[i][0]), NULL), TIDE_OK);
        hints = tide_logql_pipeline_hints(r.pipeline);
        tide_buf_printf(&got, "%slines%s", hints.needs_lines ? "" : "no ",
                        hints.needs_all_metadata ? ", all metadata" : "");
        for (size_t k = 0; k < hints.metadata_name_count && !hints.needs_all_metadata; k++)
            tide_buf_printf(&got, ", %.*s", TIDE_SLICE_ARGS(hints.metadata_names[k]));
        tide_buf_byte(&got, '\0');
        assert_string_equal((const char *)got.ptr, examples[i][1]);
        tide_buf_deinit(&got);
        running_end(&r);
    }
}

static void test_rows__have_categories_and_say_when_labels_repeat(void **state)
{
    static const uint8_t categories[] = {TIDE_LOGQL_STREAM, TIDE_LOGQL_METADATA, TIDE_LOGQL_PARSED};
    static const char *const lines[] = {"",    "",          "x=1",      "",    "",
                                        "y=1", "y=1",       "y=2",      "z=2", "z=2 y=1",
                                        "z=2", "z=\"\\n\"", "z=\"\\t\""};
    struct tide_logs_batch batch;
    struct tide_logql_row row;
    struct running r;

    (void)state;
    for (size_t i = 0; i < COUNT(lines); i++) {
        if (i == 2)
            builder_metadata(&builder, "app", "");
        builder_line(&builder, tide_slice_str(lines[i]));
    }
    batch = builder_batch(&builder);
    assert_int_equal(running_begin(&r, TIDE_SLICE("{a=`b`} | logfmt"), NULL), TIDE_OK);
    assert_int_equal(tide_logql_runner_begin(r.runner, &batch, 0, batch.count, false), TIDE_OK);
    for (size_t i = 0; i < COUNT(lines); i++) {
        struct tide_logql_labels labels;

        assert_int_equal(tide_logql_runner_next(r.runner, &row), TIDE_OK);
        assert_int_equal(row.same_labels, i == 1 || i == 4 || i == 6);
        if (i > 4)
            continue;
        labels = tide_logql_runner_labels(r.runner);
        assert_int_equal(labels.count, i == 2 ? 3 : 1);
        assert_memory_equal(labels.categories, categories, labels.count);
        assert_true(i != 2 || tide_slice_eq(labels.pairs[1].name, TIDE_SLICE("app_extracted")));
    }
    running_end(&r);
    builder_deinit(&builder);
}

/* Makes the only line of the builder: `start`, then `part` with each number below `count`. */
static void repeated_line(const char *start, const char *part, size_t count)
{
    struct tide_buf line = {0};

    builder_deinit(&builder);
    tide_buf_str(&line, start);
    for (size_t i = 0; i < count; i++)
        tide_buf_printf(&line, part, i, i);
    builder_line(&builder, tide_buf_view(&line));
    tide_buf_deinit(&line);
}

static void test_runner__keeps_to_the_limits_of_the_query(void **state)
{
    static char long_key[100000];
    struct tide_query_limits limits = {.memory_bytes_max = 1 << 20};
    struct tide_buf got = {0};

    (void)state;
    repeated_line("k7=first ", "k%zu=%zu ", 5000);
    assert_int_equal(
        run("{a=`b`} | logfmt | k4999=4999 | keep k7, k33, app | logfmt", &limits, &got), TIDE_END);
    assert_string_equal((const char *)got.ptr, "k33=33 k7=first");

    repeated_line("", "{\"k%zu\":", 200);
    assert_int_equal(run("{a=`b`} | json", &limits, &got), TIDE_END);
    assert_non_null(strstr((char *)got.ptr, "nested too deeply"));

    /* Each name repeats the long key. */
    (void)snprintf(long_key, sizeof(long_key), "{\"%099990d\":{", 0);
    repeated_line(long_key, "\"%zu\":%zu,", 1000);
    assert_int_equal(run("{a=`b`} | json", &limits, &got), TIDE_ERR_LIMIT);
    assert_int_equal(limits.memory_bytes, 0);
    assert_int_equal(run("{a=`b`} |~ `(.{30}){30}(.{30}){30}\\d`", NULL, &got), TIDE_ERR_EXECUTION);

    limits.deadline_mono_ms = 1;
    assert_int_equal(run("{a=`b`}", &limits, &got), TIDE_ERR_TIMEOUT);
    tide_buf_deinit(&got);
    builder_deinit(&builder);
}

static void test_runner__notices_cancellation_within_a_batch(void **state)
{
    /* The start of a query, a part that is repeated with a number, and the end. */
    static const char *const queries[][3] = {
        {"{a=`b`} | line_format `{{range 1000000000}}{{end}}", "%d", "`"},
        {"{a=`b`} | __error__=``", ", __error__!=`%d`", ""},
        {"sum by (a", ", a%d", ") (rate({a=`b`}[1m]))"}};
    struct tide_logs_batch batch;

    (void)state;
    while (builder.count < BUILDER_ROWS_MAX)
        builder_line(&builder, TIDE_SLICE(""));
    batch = builder_batch(&builder);
    for (size_t i = 0; i < COUNT(queries); i++) {
        struct tide_query_limits limits = {0};
        struct tide_buf text = {0};
        struct tide_logql_row row;
        struct running r;
        enum tide_err err;

        tide_buf_str(&text, queries[i][0]);
        for (int k = 0; k < 400; k++)
            tide_buf_printf(&text, queries[i][1], k);
        tide_buf_str(&text, queries[i][2]);
        assert_int_equal(running_begin(&r, tide_buf_view(&text), &limits), TIDE_OK);
        err = tide_logql_runner_begin(r.runner, &batch, 0, batch.count, false);
        limits.canceled = true;
        while (err == TIDE_OK)
            err = tide_logql_runner_next(r.runner, &row);
        assert_int_equal(err, TIDE_ERR_CANCELED);
        running_end(&r);
        tide_buf_deinit(&text);
    }
    builder_deinit(&builder);
}

static const char all_stages[] =
    "{a=`b`} |~ `(?i)app` | unpack | logfmt | regexp `(?P<r>.)` | pattern `<p> ` | n > 1 "
    "| label_format t=`{{.m | upper}}` | line_format `{{regexReplaceAll \"a\" .m \"b\"}}` | json";
static const char packed[] = "{\"a.b\":\"\\n\",\"app\":\"x\",\"_entry\":\"n=x m=\\\"a\\\"\"}";

static void test_runner__allocates_nothing_for_further_lines(void **state)
{
    struct tide_logs_batch batch;
    struct tide_logql_row row;
    struct running r;

    (void)state;
    for (int i = 0; i < 500; i++)
        builder_line(&builder, tide_slice_str(packed));
    batch = builder_batch(&builder);
    assert_int_equal(running_begin(&r, tide_slice_str(all_stages), NULL), TIDE_OK);
    assert_int_equal(tide_logql_runner_begin(r.runner, &batch, 0, batch.count, false), TIDE_OK);
    for (size_t i = 0; i < batch.count; i++) {
        if (i == 2)
            tide_test_mem_fail_nth(1);
        assert_int_equal(tide_logql_runner_next(r.runner, &row), TIDE_OK);
    }
    assert_false(tide_test_mem_fired());
    running_end(&r);
    builder_deinit(&builder);
}

static void test_runner__survives_each_failed_allocation(void **state)
{
    struct tide_buf got = {0};
    long live;

    (void)state;
    builder_line(&builder, tide_slice_str(packed));
    assert_non_null(tide_buf_reserve(&got, 4096));
    live = tide_test_mem_live();
    tide_test_mem_fail_in_arenas(true);
    for (int nth = 1;; nth++) {
        enum tide_err err;

        tide_test_mem_fail_nth(nth);
        err = run(all_stages, NULL, &got);
        assert_int_equal(tide_test_mem_live(), live);
        if (!tide_test_mem_fired())
            break;
        /* A template reports a lack of memory as its own failure. */
        assert_true(err == TIDE_ERR_NO_MEMORY || err == TIDE_END);
    }
    tide_test_mem_fail_in_arenas(false);
    tide_buf_deinit(&got);
    builder_deinit(&builder);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_parsers__extract_labels),
        cmocka_unit_test(test_filters__keep_and_drop_lines),
        cmocka_unit_test(test_formats__change_labels_and_lines),
        cmocka_unit_test(test_filters__find_values_that_are_not_in_the_line),
        cmocka_unit_test(test_grouping__leaves_the_labels_of_the_output),
        cmocka_unit_test(test_templates__have_the_functions_of_loki),
        cmocka_unit_test(test_hints__promise_only_what_holds_for_stored_entries),
        cmocka_unit_test(test_predicate__has_each_place_that_a_value_may_come_from),
        cmocka_unit_test(test_rows__have_categories_and_say_when_labels_repeat),
        cmocka_unit_test(test_runner__keeps_to_the_limits_of_the_query),
        cmocka_unit_test(test_runner__notices_cancellation_within_a_batch),
        cmocka_unit_test(test_runner__allocates_nothing_for_further_lines),
        cmocka_unit_test(test_runner__survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
