/* Finds Loki's functions, and has those for the entry, for times and for JSON. */
#include "functions_private.h"

#include "tide/base/clock.h"
#include "tide/base/number.h"
#include "tide/codec/json_reader.h"

#include <inttypes.h>
#include <stdlib.h>

#define NS_S INT64_C(1000000000)
/* Printing a value is recursive. */
#define JSON_DEPTH_MAX 64

enum tide_err tide__loki_call(struct tide__run *run, const struct tide__value *args, size_t count,
                              struct tide__value *out)
{
    const struct tide__loki_function *function = (const struct tide__loki_function *)run->function;
    const char *type = function->types;

    for (size_t i = 0; i < count; i++, type += type[1] != '\0') {
        const struct tide__value wanted = {.kind = *type == 's'   ? TIDE__VALUE_STRING
                                                   : *type == 'i' ? TIDE__VALUE_INT
                                                                  : TIDE__VALUE_TIME};

        if (*type != '*' && args[i].kind != wanted.kind)
            return tide__run_fail(run, "wrong type for argument %zu of %s: expected %s; got %s",
                                  i + 1, function->builtin.name, tide__value_type(&wanted),
                                  tide__value_type(&args[i]));
    }
    return function->call(&(struct tide__call){run, args, count, function->variant, out});
}

static enum tide_err call_line(const struct tide__call *c)
{
    *c->out = tide__string(c->run->entry->line);
    return TIDE_OK;
}

static enum tide_err call_default(const struct tide__call *c)
{
    *c->out = c->args[c->count > 1 && tide__value_truth(&c->args[1])];
    return TIDE_OK;
}

/* ---- Times ---- */

static enum tide_err return_time(const struct tide__call *c, struct tide__time time)
{
    *c->out = (struct tide__value){.kind = TIDE__VALUE_TIME, .u.time = time};
    return TIDE_OK;
}

/* Converts a number of units since 1970. A second has `per_s` of them. */
static struct tide__time time_of(int64_t units, int64_t per_s)
{
    const int64_t rest = (units % per_s + per_s) % per_s;

    return (struct tide__time){(units - rest) / per_s, rest * (NS_S / per_s), NULL};
}

static enum tide_err call_timestamp(const struct tide__call *c)
{
    return return_time(c, time_of(c->run->entry->time_ns, NS_S));
}

static enum tide_err call_now(const struct tide__call *c)
{
    return return_time(c, time_of(tide_clock_wall_ns(), NS_S));
}

/* The number of digits determines the unit: days, seconds, or a thousandth of the previous unit. */
static enum tide_err call_unix_to_time(const struct tide__call *c)
{
    const struct tide_slice text = c->args[0].u.text;
    int64_t units, per_s = 1;

    if (!tide_number_parse_i64(text, &units) ||
        (text.len != 5 && (text.len < 10 || text.len > 19 || text.len % 3 != 1)))
        return tide__run_fail(c->run, "unable to parse time '%.*s'", TIDE_SLICE_ARGS(text));
    for (size_t digits = 10; digits < text.len; digits += 3)
        per_s *= 1000;
    return return_time(c, time_of(text.len == 5 ? units * 86400 : units, per_s));
}

/* The variant is the number of units in a second. The result wraps around, as in Go. */
static enum tide_err call_unix_epoch(const struct tide__call *c)
{
    const struct tide__time time = c->args[0].u.time;
    const uint64_t units =
        (uint64_t)time.s * (uint64_t)c->variant + (uint64_t)(time.ns / (NS_S / c->variant));
    struct tide_buf text = tide__run_buffer(c->run);

    tide_buf_printf(&text, "%" PRId64, (int64_t)units);
    return tide__run_text(c->run, &text, c->out);
}

/* Formats a time, or seconds since 1970, in UTC. Any other value stands for now. */
static enum tide_err call_date(const struct tide__call *c)
{
    const struct tide__value *v = &c->args[1];
    struct tide_buf text;

    if (v->kind == TIDE__VALUE_INT &&
        (v->u.integer < TIDE__YEAR_1_S || v->u.integer > INT64_C(1) << 45))
        return tide__run_fail(c->run, "the time is out of range");
    text = tide__run_buffer(c->run);
    tide__time_format(v->kind == TIDE__VALUE_TIME
                          ? (struct tide__time){v->u.time.s, v->u.time.ns, NULL}
                      : v->kind == TIDE__VALUE_INT ? time_of(v->u.integer, 1)
                                                   : time_of(tide_clock_wall_ns(), NS_S),
                      c->args[0].u.text, &text);
    c->run->steps += c->args[0].u.text.len;
    return tide__run_text(c->run, &text, c->out);
}

/* The arguments are the layout, perhaps a time zone, and the text. An invalid text gives the zero
 * time. */
static enum tide_err call_to_date(const struct tide__call *c)
{
    const struct tide_slice name = c->count == 3 ? c->args[1].u.text : TIDE_SLICE("");
    struct tide__zone *fixed = tide_arena_alloc(c->run->arena, sizeof(*fixed));
    struct tide__time time = {TIDE__YEAR_1_S, 0, NULL};
    const struct tide__zone *zone = NULL;
    const enum tide_err err =
        fixed == NULL ? TIDE_ERR_NO_MEMORY : tide__zone_load(&c->run->runner->zones, name, &zone);

    if (err == TIDE_ERR_NOT_FOUND)
        return tide__run_fail(c->run, "unknown time zone %.*s", TIDE_SLICE_ARGS(name));
    if (err != TIDE_OK)
        return err;
    c->run->steps += c->args[0].u.text.len;
    (void)tide__time_parse(c->args[0].u.text, c->args[c->count - 1].u.text, zone, fixed, &time);
    return return_time(c, time);
}

/* ---- JSON ---- */

/* Orders members by key. Of equal keys, the last one comes first, since it counts. */
static int compare_members(const void *a, const void *b)
{
    const struct tide__member *x = a, *y = b;
    const int order = tide_slice_cmp(x->key, y->key);

    return order != 0 ? order : (x->position < y->position) - (x->position > y->position);
}

static bool from_json(struct tide_arena *arena, const struct tide_json_value *json, size_t depth,
                      struct tide__value *out);

static bool from_container(struct tide_arena *arena, const struct tide_json_value *json,
                           size_t depth, struct tide__value *out)
{
    const size_t has_keys = json->type == TIDE_JSON_OBJECT;
    const struct tide_json_value *end = json + json->span;
    struct tide__member *members;
    size_t count = 0, kept = 0;

    for (const struct tide_json_value *at = json + 1; at < end; at += has_keys + at[has_keys].span)
        count++;
    members = tide_arena_new_array(arena, count, sizeof(*members));
    if (members == NULL || depth == JSON_DEPTH_MAX)
        return false;
    for (const struct tide_json_value *at = json + 1; at < end;
         at += has_keys + at[has_keys].span) {
        members[kept].key = has_keys ? tide_arena_copy(arena, at->as.text) : TIDE_SLICE("");
        if (members[kept].key.ptr == NULL ||
            !from_json(arena, at + has_keys, depth + 1, &members[kept].value))
            return false;
        members[kept].position = kept;
        kept++;
    }
    if (has_keys) {
        qsort(members, count, sizeof(*members), compare_members);
        kept = 0;
        for (size_t i = 0; i < count; i++)
            if (kept == 0 || !tide_slice_eq(members[kept - 1].key, members[i].key))
                members[kept++] = members[i];
    }
    *out = (struct tide__value){.kind = has_keys ? TIDE__VALUE_OBJECT : TIDE__VALUE_ARRAY,
                                .u.members = {members, kept}};
    return true;
}

/* Copies a value into the arena. Returns false if it is too large or too deep. */
static bool from_json(struct tide_arena *arena, const struct tide_json_value *json, size_t depth,
                      struct tide__value *out)
{
    switch (json->type) {
    case TIDE_JSON_NULL:
        *out = (struct tide__value){0};
        return true;
    case TIDE_JSON_BOOL:
        *out = tide__bool(json->as.boolean);
        return true;
    case TIDE_JSON_INTEGER:
        *out = tide__float((double)json->as.integer);
        return true;
    case TIDE_JSON_REAL:
        *out = tide__float(json->as.real);
        return true;
    case TIDE_JSON_STRING:
        *out = tide__string(tide_arena_copy(arena, json->as.text));
        return out->u.text.ptr != NULL;
    default:
        return from_container(arena, json, depth, out);
    }
}

/* An invalid text gives nil. */
static enum tide_err call_from_json(const struct tide__call *c)
{
    struct tide_template_runner *runner = c->run->runner;
    const struct tide_json_value *json = NULL;
    struct tide_diag ignored = {{0}};
    enum tide_err err = tide__run_count(c->run, c->args[0].u.text.len / 4);

    *c->out = (struct tide__value){0};
    if (err != TIDE_OK || c->args[0].u.text.len == 0)
        return err;
    if (runner->json == NULL)
        runner->json = tide_json_reader_new();
    err = runner->json == NULL ? TIDE_ERR_NO_MEMORY
                               : tide_json_read(runner->json, c->args[0].u.text, &json, &ignored);
    if (err == TIDE_OK && !from_json(c->run->arena, json, 0, c->out))
        return tide__run_fail(c->run, "the JSON value is too large or nested too deeply");
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}

/* ---- The tables ---- */

static const struct tide__loki_function functions[] = {
    TIDE__FIXED("__line__", "", call_line, 0),
    TIDE__FIXED("__timestamp__", "", call_timestamp, 0),
    TIDE__FIXED("date", "s*", call_date, 0),
    TIDE__VARIADIC("default", 1, SIZE_MAX, "*", call_default, 0),
    TIDE__FIXED("fromJson", "s", call_from_json, 0),
    TIDE__FIXED("now", "", call_now, 0),
    TIDE__FIXED("toDate", "ss", call_to_date, 0),
    TIDE__FIXED("toDateInZone", "sss", call_to_date, 0),
    TIDE__FIXED("unixEpoch", "t", call_unix_epoch, 1),
    TIDE__FIXED("unixEpochMillis", "t", call_unix_epoch, 1000),
    TIDE__FIXED("unixEpochNanos", "t", call_unix_epoch, 1000000000),
    TIDE__FIXED("unixToTime", "s", call_unix_to_time, 0),
    {.builtin.name = NULL},
};

const struct tide__builtin *tide__loki_function(struct tide_slice name)
{
    static const struct tide__loki_function *const tables[] = {
        functions, tide__loki_string_functions, tide__loki_math_functions};

    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++)
        for (const struct tide__loki_function *f = tables[i]; f->builtin.name != NULL; f++)
            if (tide_slice_eq(name, tide_slice_str(f->builtin.name)))
                return &f->builtin;
    return NULL;
}
