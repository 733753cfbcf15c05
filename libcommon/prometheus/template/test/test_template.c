/* Templates with their data and the text that Go's text/template makes of them with Prometheus'
 * functions, and templates that are refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "tide/base/mem.h"
#include "tide/template/template.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

/* A slice of a literal, for constants. */
#define TEXT(literal)                                                                              \
    {                                                                                              \
        (const uint8_t *)(literal), sizeof(literal) - 1                                            \
    }

static const struct tide_label pairs[] = {
    {TEXT("__name__"), TEXT("up")},
    {TEXT("instance"), TEXT("web-1.example.com:9100")},
    {TEXT("job"), TEXT("node")},
};
static const struct tide_label a_pairs[] = {{TEXT("instance"), TEXT("b")}};
static const struct tide_label b_pairs[] = {{TEXT("instance"), TEXT("a")}};
static const struct tide_template_span spans[] = {{0, 1}, {2, 1}};
static const double buckets[] = {3, 0};
static const struct tide_template_histogram histogram = {.text =
                                                             TEXT("{count:3, sum:4.5, (0.5,1]:3}"),
                                                         .count = 3,
                                                         .sum = 4.5,
                                                         .positive = {spans, 2, buckets, 2}};
static const struct tide_template_sample samples[] = {
    {{a_pairs, 1}, 11, NULL}, {{b_pairs, 1}, 21.5, NULL}, {.histogram = &histogram}};

/* Returns nothing for "none", an error for "bad", more than a run may hold for "all", a histogram
 * for "h", and two samples for all other queries. */
static enum tide_err query(void *context, struct tide_slice expr, struct tide_arena *arena,
                           const struct tide_template_sample **out, size_t *count,
                           struct tide_diag *diag)
{
    (void)context;
    if (tide_slice_eq(expr, TIDE_SLICE("bad")))
        return tide_diag_err(diag, TIDE_ERR_EXECUTION, "the query failed");
    if (tide_slice_eq(expr, TIDE_SLICE("all")) && tide_arena_alloc(arena, 64u << 20) == NULL)
        return TIDE_ERR_NO_MEMORY;
    *out = samples;
    *count = tide_slice_eq(expr, TIDE_SLICE("none")) ? 0 : 2;
    if (tide_slice_eq(expr, TIDE_SLICE("h"))) {
        *out = &samples[2];
        *count = 1;
    }
    return TIDE_OK;
}

/* Returns the start of the query, or of the label `job` without one. */
static enum tide_err logs(void *context, struct tide_labels labels, struct tide_slice expr,
                          uint32_t count, struct tide_slice *out, struct tide_diag *diag)
{
    (void)context;
    (void)diag;
    *out = expr.len > 0 ? expr : tide_labels_get(labels, TIDE_SLICE("job"));
    out->len = count < out->len ? count : out->len;
    return TIDE_OK;
}

/* Runs a template. The result is its text, or its error after "error: ". */
static const char *run(const char *text, double value)
{
    static char result[4096];
    const struct tide_template_data data = {
        .labels = {pairs, 3},
        .external_labels = {a_pairs, 1},
        .external_url = TIDE_SLICE("http://monitor.example:9090/base"),
        .value = value,
        .now_ms = 1700000000500,
        .query = query,
        .logs = logs,
    };
    struct tide_diag diag = {{0}};
    struct tide_buf out = {0};
    struct tide_template *t = NULL;
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY
                                      : tide_template_new(tide_slice_str(text), arena, &t, &diag);

    if (err == TIDE_OK)
        err = tide_template_run(t, &data, &out, &diag);
    if (err == TIDE_OK)
        (void)snprintf(result, sizeof(result), "%.*s", TIDE_SLICE_ARGS(tide_buf_view(&out)));
    else
        (void)snprintf(result, sizeof(result), "error: %s", diag.text);
    tide_arena_free(arena);
    tide_buf_deinit(&out);
    return result;
}

struct example {
    const char *text;
    double value;
    const char *expected;
};

static void check(const struct example *examples, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const char *got = run(examples[i].text, examples[i].value);

        if (strcmp(got, examples[i].expected) != 0)
            fail_msg("%s\n  gives   %s\n  and not %s", examples[i].text, got, examples[i].expected);
    }
}
#define CHECK(examples) check(examples, sizeof(examples) / sizeof((examples)[0]))

static void test_language(void **state)
{
    static const struct example examples[] = {
        {"plain", 0, "plain"},
        {"", 0, ""},
        {"{{ $labels.job }}/{{ .Labels.job }}/{{ $.Labels.job }}", 0, "node/node/node"},
        {"{{ $labels.missing }}|{{ $externalLabels.instance }}", 0, "|b"},
        {"{{ $labels }}", 0, "map[__name__:up instance:web-1.example.com:9100 job:node]"},
        {"{{ $value }} {{ .Value }}", 1234567.8, "1.2345678e+06 1.2345678e+06"},
        {"{{ $value }}", 123456, "123456"},
        {"{{ $value }}", 1e6, "1e+06"},
        {"{{ $value }}", 0.00001, "1e-05"},
        {"{{ $value }}", INFINITY, "+Inf"},
        {"a {{- /* nothing */ -}} b", 0, "ab"},
        {"a {{/* nothing */}} b", 0, "a  b"},
        {"x \n {{- $value -}} \n y", 5, "x5y"},
        {"{{ if gt $value 3.5 }}high{{ else if eq $value 2.0 }}two{{ else }}low{{ end }}", 4,
         "high"},
        {"{{ if gt $value 3.5 }}high{{ else if eq $value 2.0 }}two{{ else }}low{{ end }}", 2,
         "two"},
        {"{{ if gt $value 3.5 }}high{{ else if eq $value 2.0 }}two{{ else }}low{{ end }}", 1,
         "low"},
        {"{{ with $labels.job }}[{{ . }}]{{ end }}{{ with $labels.no }}x{{ else }}y{{ end }}", 0,
         "[node]y"},
        {"{{ $x := 1 }}{{ if true }}{{ $x = 2 }}{{ $x := 3 }}{{ end }}{{ $x }}", 0, "2"},
        {"{{ range $i, $s := query \"q\" }}{{ $i }}:{{ $s.Value }} {{ end }}", 0, "0:11 1:21.5 "},
        {"{{ range query \"q\" }}{{ .Labels.instance }}{{ break }}{{ end }}", 0, "b"},
        {"{{ range query \"q\" }}{{ if eq .Value 11.0 }}{{ continue }}{{ end }}{{ .Value }}{{ end "
         "}}",
         0, "21.5"},
        {"{{ range query \"none\" }}x{{ else }}nothing{{ end }}", 0, "nothing"},
        {"{{ range $k, $v := $labels }}{{ $k }}={{ $v }},{{ end }}", 0,
         "__name__=up,instance=web-1.example.com:9100,job=node,"},
        {"{{ range 3 }}{{ . }}{{ end }}", 0, "012"},
        {"{{ and true \"\" 3 }}|{{ or 0 \"x\" 3 }}|{{ not 0 }}", 0, "|x|true"},
        {"{{ or true (first (query \"none\")) }}", 0, "true"},
        {"{{ define \"t\" }}<{{ . }}>{{ end }}{{ template \"t\" $labels.job }}{{ template \"t\" }}",
         0, "<node><<no value>>"},
        {"{{ block \"b\" 5 }}{{ . }}{{ end }}", 0, "5"},
        {"{{ `raw \\n` }}{{ \"a\\tb\\u00e9\\x41\" }}{{ 'a' }}", 0,
         "raw \\na\tb\xc3\xa9"
         "A97"},
        {"{{ (query \"q\" | first).Labels.instance }}", 0, "b"},
        {"{{ len $labels }} {{ len \"abc\" }} {{ index $labels \"job\" }} {{ slice \"abcd\" 1 3 }}",
         0, "3 3 node bc"},
        {"{{ eq \"a\" \"b\" \"a\" }} {{ ne 1 2 }} {{ lt 1 2 }} {{ le \"a\" \"a\" }} {{ ge 2.5 2.5 "
         "}}",
         0, "true true true true true"},
        {"{{ print 1 2 \"a\" 3 }} {{ println 1 \"a\" }}", 0, "1 2a3 1 a\n"},
        {"{{ html \"<a>&'\" }} {{ urlquery \"a b&c\" }} {{ js \"it's\" }}", 0,
         "&lt;a&gt;&amp;&#39; a+b%26c it\\'s"},
        {"{{ 0x1f }} {{ -5 }} {{ 1e3 }} {{ .5 }}", 0, "31 -5 1000 0.5"},
    };

    (void)state;
    CHECK(examples);
}

static void test_printf(void **state)
{
    static const struct example examples[] = {
        {"{{ printf \"%.2f|%.0f|%f|%5.1f|%-6.1f|%06.1f\" $value $value $value $value $value $value "
         "}}",
         2.25, "2.25|2|2.250000|  2.2|2.2   |0002.2"},
        {"{{ printf \"%.4g|%g|%e|%+.1f\" $value $value $value $value }}", 123456.789,
         "1.235e+05|123456.789|1.234568e+05|+123456.8"},
        {"{{ printf \"%d\" $value }}", 5, "%!d(float64=5)"},
        {"{{ printf \"%s\" $value }}", 5, "%!s(float64=5)"},
        {"{{ printf \"%f\" \"x\" }}", 0, "%!f(string=x)"},
        {"{{ printf \"%s|%q|%v|%x|%5s|%-5s|%.2s\" \"ab\" \"a\\\"b\" \"ab\" \"ab\" \"ab\" \"ab\" "
         "\"abc\" }}",
         0, "ab|\"a\\\"b\"|ab|6162|   ab|ab   |ab"},
        {"{{ printf \"%d|%5d|%-5d|%05d|%x|%X|%o|%b|%+d\" 42 42 42 -42 255 255 8 5 1 }}", 0,
         "42|   42|42   |-0042|ff|FF|10|101|+1"},
        {"{{ printf \"100%%\" }} {{ printf \"%s\" }} {{ printf \"x\" 1 \"a\" }}", 0,
         "100% %!s(MISSING) x%!(EXTRA int=1, string=a)"},
        {"{{ printf \"%t %v %T\" true nil 1.5 }}", 0, "true <nil> float64"},
        {"{{ printf \"%*d\" 5 42 }}", 0, "   42"},
        {"{{ printf \"%f %5.1f\" $value $value }}", INFINITY, "+Inf  +Inf"},
        {"{{ printf \"%+.1f|% .1f|%05.1f|%+v\" $value $value $value $value }}", NAN,
         "+NaN| NaN|  NaN|NaN"},
        {"{{ printf \"%+.1f|% .1f|%06.1f\" $value $value $value }}", INFINITY, "+Inf| Inf|  +Inf"},
        {"{{ $value | printf \"%.1f\" }}", 3.14, "3.1"},
        {"{{ printf \"%\" }}{{ printf \"%z\" 1 }}", 0, "%!(NOVERB)%!z(int=1)"},
    };

    (void)state;
    CHECK(examples);
}

static void test_functions(void **state)
{
    static const struct example examples[] = {
        {"{{ query \"q\" | first | value }} {{ query \"q\" | first | label \"instance\" }}", 0,
         "11 b"},
        {"{{ range query \"q\" | sortByLabel \"instance\" }}{{ .Labels.instance }}{{ end }}", 0,
         "ab"},
        {"{{ logs 2 }} {{ \"query\" | logs 100 }}", 0, "no query"},
        {"{{ logs 101 }}", 0,
         "error: error calling logs: the number of lines must be from 1 to 100"},
        {"{{ humanize $value }}", 1234567, "1.235M"},
        {"{{ humanize $value }}", 0.12, "120m"},
        {"{{ humanize $value }}", 0, "0"},
        {"{{ humanize $value }}", NAN, "NaN"},
        {"{{ humanize \"1500\" }} {{ humanize 12 }}", 0, "1.5k 12"},
        {"{{ humanize1024 $value }}", 1234567, "1.177Mi"},
        {"{{ humanizeDuration $value }}", 90061, "1d 1h 1m 1s"},
        {"{{ humanizeDuration $value }}", 0.00012, "120us"},
        {"{{ humanizeDuration $value }}", -61, "-1m 1s"},
        {"{{ humanizeDuration $value }}", 1.2345, "1.234s"},
        {"{{ humanizeDuration $value }}", 0, "0s"},
        {"{{ humanizePercentage $value }}", 0.0512345, "5.123%"},
        {"{{ humanizePercentage $value }}", 1234.5, "1.234e+05%"},
        {"{{ humanizeTimestamp $value }}", 1435065584.128, "2015-06-23 13:19:44.128 +0000 UTC"},
        {"{{ $value | toTime }} {{ toDuration 90.5 }} {{ toDuration 0.0015 }}", 0,
         "1970-01-01 00:00:00 +0000 UTC 1m30.5s 1.5ms"},
        {"{{ now }} {{ parseDuration \"1h30m\" }}", 0, "1.7000000005e+09 5400"},
        {"{{ title \"aa bB-c\" }} {{ toUpper \"aBé\" }} {{ toLower \"aB\" }}", 0, "Aa BB-C ABÉ ab"},
        {"{{ match \"a+\" \"xaay\" }} {{ match \"^a$\" \"xa\" }}", 0, "true false"},
        {"{{ reReplaceAll \"(a)(b)?\" \"<$1|$2>\" \"xabya\" }} {{ reReplaceAll \"x*\" \"-\" "
         "\"axb\" }}",
         0, "x<a|b>y<a|> -a-b-"},
        {"{{ stripPort \"h:80\" }} {{ stripPort \"[::1]:80\" }} {{ stripPort \"::1\" }}", 0,
         "h ::1 ::1"},
        {"{{ stripDomain $labels.instance }} {{ stripDomain \"1.2.3.4:80\" }} {{ stripDomain "
         "\"a.b\" }}",
         0, "web-1:9100 1.2.3.4:80 a"},
        {"{{ stripDomain \"[fe80::1%eth0.100]:9100\" }} {{ stripDomain \"1.2.3.4%a\" }}", 0,
         "[fe80::1%eth0.100]:9100 1"},
        {"{{ graphLink \"up == 0\" }} {{ tableLink \"up\" }}", 0,
         "/graph?g0.expr=up+%3D%3D+0&g0.tab=0 /graph?g0.expr=up&g0.tab=1"},
        {"{{ externalURL }} {{ pathPrefix }} {{ $externalURL }}", 0,
         "http://monitor.example:9090/base /base http://monitor.example:9090/base"},
        {"{{ (toTime 1700000000).Year }} {{ (toTime 1700000000).Format \"Mon, 02 Jan 2006 "
         "15:04:05.000 MST 3pm _2 Z07:00\" }}",
         0, "2023 Tue, 14 Nov 2023 22:13:20.000 UTC 10pm 14 Z"},
        {"{{ with args 1 \"x\" }}{{ .arg0 }}{{ .arg1 }}{{ .arg2 }}{{ end }}", 0, "1x<no value>"},
        {"{{ safeHtml \"<b>\" }}", 0, "<b>"},
    };

    (void)state;
    CHECK(examples);
}

static void test_rare_syntax(void **state)
{
    static const struct example examples[] = {
        {"{{ 0b101 }} {{ 0o17 }} {{ 017 }} {{ 1_000 }} {{ 0x1p4 }} {{ '\\xff' }}", 0,
         "5 15 15 1000 16 255"},
        {"{{ $k := 0 }}{{ $v := 0 }}{{ range $k, $v = $labels }}{{ end }}{{ $k }} {{ $v }}", 0,
         "job node"},
        {"{{ range $x := query \"none\" }}{{ else }}{{ len $x }}{{ end }}", 0, "0"},
        {"{{ range $k, $v := args 1 \"a\" }}{{ $k }}={{ $v }} {{ end }}{{ index (args 1 2) "
         "\"arg1\" }}",
         0, "arg0=1 arg1=a 2"},
        {"{{ range args 0 1 2 3 4 5 6 7 8 9 10 11 }}{{ . }} {{ end }}", 0,
         "0 1 10 11 2 3 4 5 6 7 8 9 "},
        {"{{ print ($x := 5) }}{{ $x }}{{ 1 | print | }}", 0, "551"},
        {"{{ define \"a\" }}{{ $b := 2 }}x{{ end }}{{ define \"a\" }} {{ end }}{{ template \"a\" "
         "}}{{ $value }}",
         1, "x1"},
        {"{{ if false }}{{ call 1 }}{{ 5 6 }}{{ $x = 2 }}{{ end }}ok", 0, "ok"},
        {"{{ define \"r\" }}{{ if . }}{{ template \"r\" (slice . 1) }}x{{ end }}{{ end }}{{ "
         "template \"r\" (printf \"%30d\" 1) }}",
         0, "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxx"},
        {"{{ \"web-1.example.org a_b it's 1a a..b é-é\" | title }}", 0,
         "Web-1.Example.org A_b It's 1A A..B É-É"},
        {"{{ js \"a\\u2028é\" }} {{ html nil }}", 0, "a\\u2028é &lt;no value&gt;"},
        {"{{ query \"h\" | first | value }} {{ (query \"h\" | first).Value.Sum }}", 0,
         "{count:3, sum:4.5, (0.5,1]:3} 4.5"},
        {"{{ with query \"h\" | first | value }}{{ .PositiveSpans }} {{ .PositiveBuckets }} {{ "
         ".CustomValues }} {{ .UsesCustomBuckets }}{{ end }}",
         0, "[{0 1} {2 1}] [3 0] [] false"},
        {"{{ with query \"h\" | first | value }}{{ range slice .PositiveSpans 1 }}{{ .Offset }}{{ "
         "end }} {{ index .PositiveBuckets 0 }} {{ slice .PositiveBuckets 1 }} {{ len "
         ".NegativeBuckets }}{{ end }}",
         0, "2 3 [0] 0"},
    };

    (void)state;
    CHECK(examples);
}

static void test_rare_verbs(void **state)
{
    static const struct example examples[] = {
        {"{{ printf \"%[1]s/%[1]s %[3]d %s\" \"a\" \"b\" }}", 0, "a/a %!d(BADINDEX) b"},
        {"{{ printf \"%[2]*[1]d|%[3]*.[2]*[4]f|%[2]2d\" 1 4 9 2.5 }}", 0,
         "   1|   2.5000|%!d(BADINDEX)"},
        {"{{ printf \"%q|%#v\" $externalLabels $externalLabels }}", 0,
         "map[\"instance\":\"b\"]|map[string]string{\"instance\":\"b\"}"},
        {"{{ printf \"%c|%#U|%+q|%O|%#b|%6.3d|%#06x|% 05d|%.0d|%#o\" 233 233 233 8 5 7 255 3 0 8 "
         "}}",
         0, "é|U+00E9 'é'|'\\u00e9'|0o10|0b101|   007|0x0000ff| 0003||010"},
        {"{{ printf \"%#q|% #X|%05s|%q\" \"a\" \"ab\" \"-a\" \"\\a\\xff\\u00a0\" }}", 0,
         "`a`|0X61 0X62|000-a|\"\\a\\xff\\u00a0\""},
        {"{{ printf \"%x|%b|%#g|%#.0f|%+v|% 06.1f|%G\" $value $value $value 1.0 $value $value "
         "1e-10 }}",
         1.5, "0x1.8p+00|6755399441055744p-52|1.50000|1.|1.5| 001.5|1E-10"},
        {"{{ query \"q\" | first }} {{ query \"q\" | first | printf \"%+v\" }}", 0,
         "{map[instance:b] 11} &{Labels:map[instance:b] Value:11}"},
    };

    (void)state;
    CHECK(examples);
}

static void test_times(void **state)
{
    static const struct example examples[] = {
        {"{{ ($value | toTime).UnixMilli }} {{ \"-1h\" | parseDuration }}", 1700000000,
         "1700000000000 -3600"},
        {"{{ (\"-30m\" | parseDuration | toDuration | ($value | toTime).Add).Unix }}", 1700000000,
         "1699998200"},
        {"{{ (($value | toTime).Add 28800e9).Format \"2006-01-02 15:04\" }}", 1700000000,
         "2023-11-15 06:13"},
        {"{{ $t := toTime $value }}{{ \"15:04 -07|-07:00:00|Z07|__2|_2006|Month|,000\" | $t.Format "
         "}}",
         1700000000, "22:13 +00|+00:00:00|Z|318|_2023|Month|,000"},
        {"{{ $t := toTime $value }}{{ $t.AddDate 1 14 -40 }}|{{ $t.Truncate 604800e9 }}|{{ "
         "($t.Round 6e10).Minute }}",
         1700000020, "2025-12-05 22:13:40 +0000 UTC|2023-11-13 00:00:00 +0000 UTC|14"},
        {"{{ $t := toTime $value }}{{ printf \"%02d %s\" $t.Month $t.Month }} {{ eq $t.Weekday 2 "
         "}} {{ $t.After (toTime 5) }}",
         1700000000, "11 November true true"},
        {"{{ $d := (toTime 5400.5).Sub (toTime 0) }}{{ $d.Seconds }} {{ $d.Milliseconds }} {{ "
         "$d.Round 1e9 }} {{ (1800 | toDuration).String }}",
         0, "5400.5 5400500 1h30m1s 30m0s"},
        {"{{ (toTime 0).AddDate 9e18 0 0 }}", 0, "error: the time is out of range"},
    };

    (void)state;
    CHECK(examples);
}

static void test_errors(void **state)
{
    static const char *const texts[] = {
        "{{ $labels.job ",
        "{{ nope }}",
        "{{ $nope }}",
        "{{ if true }}",
        "{{ end }}",
        "{{ else }}",
        "{{ }}",
        "{{ break }}",
        "{{ \"a }}",
        "{{ 1a }}",
        "{{ $x := }}",
        "{{ 5 6 }}",
        "{{ ( 1 }}",
        "{{ # }}",
        "{{ range }}{{ end }}",
        "{{ if true }}{{ else }}{{ else }}{{ end }}",
        "{{ .Nope }}",
        "{{ $value.x }}",
        "{{ gt $value 1 }}",
        "{{ query \"bad\" }}",
        "{{ first (query \"none\") }}",
        "{{ humanize \"x\" }}",
        "{{ humanize }}",
        "{{ label \"a\" }}",
        "{{ range $value }}{{ end }}",
        "{{ template \"no\" }}",
        "{{ match \"(\" \"a\" }}",
        "{{ define \"r\" }}{{ template \"r\" }}{{ end }}{{ template \"r\" }}",
        "{{ toTime 1e300 }}",
        "{{ range 1000000000 }}{{ end }}",
        "{{ $x := \"aaaaaaaa\" }}{{ range 100 }}{{ $x = print $x $x }}{{ end }}",
        "{{ printf \"%1000000d\" 1 }}{{ printf \"%1000000d\" 1 }}{{ 1 }}",
        "{{ index \"abc\" 3 }}",
        "{{ slice \"abc\" 2 1 }}",
        "{{ (query \"q\").Labels }}",
        "{{ (toTime 5).Nope }}",
        "{{ $labels.job 5 }}",
        "{{ 1 | 2 }}",
        "{{ 08 }}",
        "{{ nil }}",
        "{{ print\"a\" }}",
        "{{ $x, $y := 1 }}",
        "{{ (toTime 5).Add 1.5 }}",
        "{{ define \"a\" }}x{{ end }}{{ define \"a\" }}y{{ end }}",
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const char *got = run(texts[i], 5);

        if (strncmp(got, "error: ", 7) != 0 || strlen(got) < 12)
            fail_msg("%s gives %.100s and no error", texts[i], got);
    }
}

static void test_nested_too_deeply(void **state)
{
    static char text[30000];

    (void)state;
    for (size_t i = 0; i < 1000; i++)
        strcat(text, "{{if true}}");
    assert_non_null(strstr(run(text, 0), "nested too deeply"));
    text[0] = '\0';
    strcat(text, "{{");
    for (size_t i = 0; i < 1000; i++)
        strcat(text, "(");
    assert_non_null(strstr(run(text, 0), "nested too deeply"));
}

/* Returns the text of a template that has `middle` many times. */
static const char *run_repeated(const char *begin, const char *middle, size_t count,
                                const char *end)
{
    struct tide_buf text = {0};
    const char *result;

    tide_buf_str(&text, begin);
    for (size_t i = 0; i < count; i++)
        tide_buf_str(&text, middle);
    tide_buf_add(&text, end, strlen(end) + 1);
    assert_int_equal(tide_buf_ok(&text), TIDE_OK);
    result = run((const char *)text.ptr, 0);
    tide_buf_deinit(&text);
    return result;
}

static void test_long_chains_need_no_stack(void **state)
{
    (void)state;
    assert_string_equal(run_repeated("{{if 0}}", "{{else if 0}}", 19000, "{{else}}x{{end}}"), "x");
    assert_string_equal(run_repeated("{{define `a`}}{{if 0}}", "{{else if 0}}", 1000,
                                     "{{else}}{{template `a`}}{{end}}{{end}}{{template `a`}}"),
                        "error: exceeded maximum template depth (200)");
}

static void test_memory_follows_the_length_of_the_text(void **state)
{
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_buf text = {0};
    struct tide_template *t;

    (void)state;
    for (size_t i = 0; i < 5000; i++)
        tide_buf_str(&text, "{{\"a\"}}");
    assert_int_equal(tide_template_new(tide_buf_view(&text), arena, &t, NULL), TIDE_OK);
    assert_in_range(tide_arena_bytes(arena), 0, 100 * text.len);
    tide_buf_deinit(&text);
    tide_arena_free(arena);
}

static void test_regular_expressions_are_bounded(void **state)
{
    (void)state;
    assert_string_equal(run("{{ reReplaceAll ` *x| ` `` (printf `%99999d` 1) }}", 0),
                        "error: the template takes more than 1000000 steps");
    assert_string_equal(run("{{ reReplaceAll ` ` `` (printf `%9999d` 1) }}", 0), "1");
    assert_non_null(strstr(run("{{ match `.{900}x` (printf `%999999d` 1) }}", 0), "too complex"));
    assert_non_null(strstr(run_repeated("{{ match `", "\\pL", 2000, "` `` }}"), "Unicode classes"));
}

/* Values that contain others, and texts that are made of others, multiply in a few steps. */
static void test_multiplied_values(void **state)
{
    static const char *const begin = "{{ $a := printf \"%900000d\" 1 }}";
    static const char memory[] = "error: the template needs too much memory";
    static char text[30000];

    (void)state;
    assert_string_equal(run("{{ query \"all\" | len }}", 0),
                        "error: the result of query is too long");
    assert_string_equal(run("{{ args 1 (args 2 3) }}", 0), "map[arg0:1 arg1:map[arg0:2 arg1:3]]");
    assert_string_equal(
        run("{{ $a := args 1 }}{{ range 100000 }}{{ $a = args $a }}{{ end }}{{ $a }}", 0),
        "error: args are nested deeper than 20 levels");
    assert_string_equal(
        run("{{ $a := args 1 }}{{ range 19 }}{{ $a = args $a $a $a $a }}{{ end }}{{ $a }}", 0),
        memory);
    assert_string_equal(run("{{ $a := args 1 }}{{ range 19 }}{{ $a = args $a $a $a $a }}{{ end "
                            "}}{{ printf \"%v\" $a }}",
                            0),
                        memory);
    for (size_t call = 0; call < 4; call++) {
        static const char *const calls[] = {"print", "println", "html", "printf \"\""};

        (void)snprintf(text, sizeof(text), "%s{{ $b := %s", begin, calls[call]);
        for (size_t i = 0; i < 250; i++)
            strcat(text, " $a");
        strcat(text, " }}x");
        assert_string_equal(run(text, 0), memory);
    }
    (void)snprintf(text, sizeof(text), "%s{{ reReplaceAll \"(?s).*\" \"", begin);
    for (size_t i = 0; i < 5000; i++)
        strcat(text, "$0");
    strcat(text, "\" $a }}");
    assert_string_equal(run(text, 0), memory);
}

/* A ruler waits for templates that run when its rules change, and when it stops. */
static void test_ends_soon(void **state)
{
    static const char endless[] = "{{ $a := printf \"%900000d\" 1 }}{{ range 1000000 }}"
                                  "{{ if match \" +2\" $a }}{{ end }}{{ end }}";
    const _Atomic bool canceled = true;
    const struct tide_template_data data = {.canceled = &canceled};
    struct tide_arena *arena = tide_arena_new(0);
    struct tide_diag diag = {{0}};
    struct tide_buf out = {0};
    struct tide_template *t;

    (void)state;
    assert_string_equal(run(endless, 0), "error: the template takes more than 1000000 steps");
    assert_non_null(arena);
    assert_int_equal(tide_template_new(tide_slice_str(endless), arena, &t, &diag), TIDE_OK);
    assert_int_equal(tide_template_run(t, &data, &out, &diag), TIDE_ERR_CANCELED);
    assert_int_equal(
        tide_template_run(t, &(struct tide_template_data){.deadline_mono_ms = 1}, &out, &diag),
        TIDE_ERR_TIMEOUT);
    tide_buf_deinit(&out);
    tide_arena_free(arena);
}

static void test_survives_each_failed_allocation(void **state)
{
    (void)state;
    for (int nth = 1;; nth++) {
        tide_test_mem_fail_nth(nth);
        (void)run("{{ range $i, $s := query \"q\" }}{{ printf \"%s\" $s.Labels }}{{ end }}", 1);
        if (!tide_test_mem_fired())
            break;
        assert_int_equal(tide_test_mem_live(), 0);
    }
    tide_test_mem_fail_nth(0);
}

/* Source: Go's packages time and text/template, and Prometheus' "Template reference". */
static void test_rare_layouts_and_functions(void **state)
{
    static const struct example examples[] = {
        {"{{ (toTime 1136214245).Format \"Monday January 2 002 06 1 3:4:5 PM\" }}", 0,
         "Monday January 2 002 06 1 3:4:5 PM"},
        {"{{ (toTime 1735603629).Format \"Monday January 2 002 06 1 3:4:5 PM\" }}", 0,
         "Tuesday December 31 366 24 12 12:7:9 AM"},
        {"{{ (toTime 0).Weekday }} {{ (toTime 0).Location }}", 0, "Thursday UTC"},
        {"{{ toDuration -90 }} {{ toDuration 0.0000025 }} {{ toDuration 2e-9 }}", 0,
         "-1m30s 2.5µs 2ns"},
        {"{{ eq true true }} {{ ne true false }} {{ index \"abc\" 1 }}", 0, "true true 98"},
        {"{{ html \"\\\"\\x00\" }} {{ js \"<=&>\" }}", 0,
         "&#34;\xef\xbf\xbd \\u003C\\u003D\\u0026\\u003E"},
        {"{{ urlQueryEscape \"a b&c/d~\" }}", 0, "a+b%26c%2Fd~"},
        {"{{ query \"up\" | first | strvalue }}", 0, ""},
        {"{{ humanizeDuration \"+Inf\" }} {{ humanizeTimestamp \"NaN\" }}", 0, "+Inf NaN"},
    };

    (void)state;
    CHECK(examples);
}

static void test_wrong_arguments_fail_when_run(void **state)
{
    static const char *const calls[] = {"call 1",
                                        "eq 1 \"1\"",
                                        "lt true false",
                                        "len 1",
                                        "index 1 0",
                                        "slice 1",
                                        "slice \"abc\" 0 1 2",
                                        "slice \"abc\" 4",
                                        "toUpper 1",
                                        "humanize true",
                                        "first 1",
                                        "value 1",
                                        "sortByLabel \"a\" 1",
                                        "parseDuration \"1x\"",
                                        "urlQueryEscape 1"};

    (void)state;
    for (size_t i = 0; i < sizeof(calls) / sizeof(calls[0]); i++) {
        char text[128];

        (void)snprintf(text, sizeof(text), "{{ if $value }}{{ %s }}{{ end }}", calls[i]);
        assert_string_equal(run(text, 0), "");
        if (strncmp(run(text, 1), "error: ", 7) != 0)
            fail_msg("%s does not fail", calls[i]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_language),
        cmocka_unit_test(test_printf),
        cmocka_unit_test(test_functions),
        cmocka_unit_test(test_rare_syntax),
        cmocka_unit_test(test_rare_verbs),
        cmocka_unit_test(test_times),
        cmocka_unit_test(test_rare_layouts_and_functions),
        cmocka_unit_test(test_wrong_arguments_fail_when_run),
        cmocka_unit_test(test_errors),
        cmocka_unit_test(test_long_chains_need_no_stack),
        cmocka_unit_test(test_memory_follows_the_length_of_the_text),
        cmocka_unit_test(test_regular_expressions_are_bounded),
        cmocka_unit_test(test_nested_too_deeply),
        cmocka_unit_test(test_multiplied_values),
        cmocka_unit_test(test_ends_soon),
        cmocka_unit_test(test_survives_each_failed_allocation),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
