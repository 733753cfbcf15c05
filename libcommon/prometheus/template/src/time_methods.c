/* The methods of Go's time.Time and time.Duration. Source: Go documentation of
 * package time. */
#include "exec_private.h"

#include <math.h>
#include <time.h>

#define NS_S INT64_C(1000000000)
#define DAY_S 86400
/* About a million years, so that the year of any time fits into an int. */
#define TIME_S_MAX (INT64_C(1) << 45)

/* Nanoseconds since 1970, for any time. */
__extension__ typedef __int128 wide;

struct call {
    struct tide__run *run;
    struct tide__value self;
    struct tide__value args[3];
    int64_t variant; /* From the table. */
    struct tide__value *out;
};

/* Returns the remainder that is not negative. */
static wide modulo(wide a, int64_t b)
{
    return (a % b + b) % b;
}

static wide ns_of(const struct tide__value *v)
{
    return v->kind == TIDE__VALUE_TIME ? (wide)v->u.time.s * NS_S + v->u.time.ns : v->u.integer;
}

static enum tide_err return_time(const struct call *c, wide ns)
{
    const wide s = (ns - modulo(ns, NS_S)) / NS_S;

    if (s < -TIME_S_MAX || s > TIME_S_MAX)
        return tide__run_fail(c->run, "the time is out of range");
    *c->out = (struct tide__value){
        .kind = TIDE__VALUE_TIME,
        .u.time = {(int64_t)s, (int64_t)modulo(ns, NS_S), c->self.u.time.zone}};
    return TIDE_OK;
}

/* A duration that is too long becomes the longest one. */
static enum tide_err return_duration(const struct call *c, wide ns)
{
    *c->out = tide__int(TIDE__INT_DURATION, ns > INT64_MAX   ? INT64_MAX
                                            : ns < INT64_MIN ? INT64_MIN
                                                             : (int64_t)ns);
    return TIDE_OK;
}

static struct tide__local_time_type local_of(const struct tide__value *time)
{
    return tide__zone_at(time->u.time.zone, time->u.time.s);
}

static struct tm calendar_of(const struct tide__value *time)
{
    const time_t seconds = (time_t)(time->u.time.s + local_of(time).offset_s);
    struct tm tm = {0};

    (void)gmtime_r(&seconds, &tm);
    return tm;
}

/* ---- Times ---- */

enum part {
    YEAR,
    MONTH,
    DAY,
    YEAR_DAY,
    WEEKDAY,
    HOUR,
    MINUTE,
    SECOND,
    NANOSECOND,
    IS_ZERO,
    IS_DST
};

static enum tide_err time_part(const struct call *c)
{
    const struct tm tm = calendar_of(&c->self);
    const struct tide__value parts[] = {
        [YEAR] = tide__int(TIDE__INT, tm.tm_year + 1900),
        [MONTH] = tide__int(TIDE__INT_MONTH, tm.tm_mon + 1),
        [DAY] = tide__int(TIDE__INT, tm.tm_mday),
        [YEAR_DAY] = tide__int(TIDE__INT, tm.tm_yday + 1),
        [WEEKDAY] = tide__int(TIDE__INT_WEEKDAY, tm.tm_wday),
        [HOUR] = tide__int(TIDE__INT, tm.tm_hour),
        [MINUTE] = tide__int(TIDE__INT, tm.tm_min),
        [SECOND] = tide__int(TIDE__INT, tm.tm_sec),
        [NANOSECOND] = tide__int(TIDE__INT, c->self.u.time.ns),
        [IS_ZERO] = tide__bool(ns_of(&c->self) == (wide)TIDE__YEAR_1_S * NS_S),
        [IS_DST] = tide__bool(local_of(&c->self).is_dst),
    };

    *c->out = parts[c->variant];
    return TIDE_OK;
}

/* The variant is the unit in nanoseconds. */
static enum tide_err time_unix(const struct call *c)
{
    const wide ns = ns_of(&c->self);

    *c->out = tide__int(TIDE__INT_64, (int64_t)((ns - modulo(ns, c->variant)) / c->variant));
    return TIDE_OK;
}

static enum tide_err time_add(const struct call *c)
{
    return return_time(c, ns_of(&c->self) + c->args[0].u.integer);
}

/* Returns the days from a fixed day to the first of a month, which is counted from January of the
 * year 0. Years begin in March here, so that a leap day is the last day of its year. */
static wide days_until(wide month)
{
    const wide of_year = modulo(month - 2, 12);
    const wide year = (month - 2 - of_year) / 12;
    const wide of_era = modulo(year, 400);

    return (year - of_era) / 400 * 146097 + of_era * 365 + of_era / 4 - of_era / 100 +
           (153 * of_year + 2) / 5;
}

int64_t tide__days_until(int64_t month)
{
    return (int64_t)(days_until(month) - days_until((wide)1970 * 12));
}

/* A day that the new month lacks runs over into the next one. */
static enum tide_err time_add_date(const struct call *c)
{
    const struct tm tm = calendar_of(&c->self);
    const wide from = ((wide)tm.tm_year + 1900) * 12 + tm.tm_mon;
    const wide to = from + (wide)c->args[0].u.integer * 12 + c->args[1].u.integer;
    const wide days = days_until(to) - days_until(from) + c->args[2].u.integer;
    const enum tide_err err =
        return_time(c, ns_of(&c->self) + (days * DAY_S + local_of(&c->self).offset_s) * NS_S);

    if (err == TIDE_OK) /* The time of day stays, even if the offset changes. */
        c->out->u.time.s = tide__zone_to_utc(c->self.u.time.zone, c->out->u.time.s);
    return err;
}

static enum tide_err time_sub(const struct call *c)
{
    return return_duration(c, ns_of(&c->self) - ns_of(&c->args[0]));
}

static int order_of(const struct call *c)
{
    return (ns_of(&c->self) > ns_of(&c->args[0])) - (ns_of(&c->self) < ns_of(&c->args[0]));
}

static enum tide_err time_compare(const struct call *c)
{
    *c->out = tide__int(TIDE__INT, order_of(c));
    return TIDE_OK;
}

/* The variant is the requested order. */
static enum tide_err time_is(const struct call *c)
{
    *c->out = tide__bool(order_of(c) == c->variant);
    return TIDE_OK;
}

/* Rounds ns, which is not negative, to a multiple of the argument: down, or to the nearest one if
 * the variant is 1. */
static wide round_to(const struct call *c, wide ns)
{
    const int64_t unit = c->args[0].u.integer;

    if (unit <= 0)
        return ns;
    ns += c->variant == 1 ? unit / 2 : 0;
    return ns - modulo(ns, unit);
}

static enum tide_err time_round(const struct call *c)
{
    const wide origin = (wide)TIDE__YEAR_1_S * NS_S;

    return return_time(c, origin + round_to(c, ns_of(&c->self) - origin));
}

static enum tide_err time_format(const struct call *c)
{
    struct tide_buf text = {0};

    tide__time_format(c->self.u.time, c->args[0].u.text, &text);
    return tide__run_text(c->run, &text, c->out);
}

static enum tide_err time_go_string(const struct call *c)
{
    const struct tm tm = calendar_of(&c->self);
    struct tide_buf text = {0};

    tide_buf_printf(&text, "time.Date(%d, time.%s, %d, %d, %d, %d, %d, ", tm.tm_year + 1900,
                    tide__month_name(tm.tm_mon + 1), tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec,
                    (int)c->self.u.time.ns);
    if (c->self.u.time.zone == NULL)
        tide_buf_str(&text, "time.UTC)");
    else
        tide_buf_printf(&text, "time.Location(\"%.*s\"))",
                        TIDE_SLICE_ARGS(c->self.u.time.zone->name));
    return tide__run_text(c->run, &text, c->out);
}

/* The variant is the number of arguments. Without one, the zone is UTC. */
static enum tide_err time_in(const struct call *c)
{
    *c->out = c->self;
    c->out->u.time.zone = c->variant == 1 ? c->args[0].u.time.zone : NULL;
    return TIDE_OK;
}

static enum tide_err time_location(const struct call *c)
{
    *c->out = (struct tide__value){.kind = TIDE__VALUE_LOCATION, .u.time = c->self.u.time};
    return TIDE_OK;
}

/* ---- Durations. The variant of the first two is the unit in nanoseconds. ---- */

static enum tide_err duration_float(const struct call *c)
{
    const int64_t whole = c->self.u.integer / c->variant, rest = c->self.u.integer % c->variant;

    *c->out = tide__float((double)whole + (double)rest / (double)c->variant);
    return TIDE_OK;
}

static enum tide_err duration_int(const struct call *c)
{
    *c->out = tide__int(TIDE__INT_64, c->self.u.integer / c->variant);
    return TIDE_OK;
}

static enum tide_err duration_abs(const struct call *c)
{
    const wide ns = ns_of(&c->self);

    return return_duration(c, ns < 0 ? -ns : ns);
}

static enum tide_err duration_round(const struct call *c)
{
    const wide ns = ns_of(&c->self);

    return return_duration(c, ns < 0 ? -round_to(c, -ns) : round_to(c, ns));
}

/* ---- The tables ---- */

struct method {
    const char *name; /* NULL ends a table. */
    /* A letter for each argument: integer or duration, text, time, location. */
    const char *args;
    enum tide_err (*call)(const struct call *c);
    int64_t variant;
};

static const struct method time_methods[] = {
    {"Add", "i", time_add, 0},
    {"AddDate", "iii", time_add_date, 0},
    {"After", "t", time_is, 1},
    {"Before", "t", time_is, -1},
    {"Compare", "t", time_compare, 0},
    {"Day", "", time_part, DAY},
    {"Equal", "t", time_is, 0},
    {"Format", "s", time_format, 0},
    {"GoString", "", time_go_string, 0},
    {"Hour", "", time_part, HOUR},
    {"In", "l", time_in, 1},
    {"IsDST", "", time_part, IS_DST},
    {"IsZero", "", time_part, IS_ZERO},
    {"Local", "", time_in, 0},
    {"Location", "", time_location, 0},
    {"Minute", "", time_part, MINUTE},
    {"Month", "", time_part, MONTH},
    {"Nanosecond", "", time_part, NANOSECOND},
    {"Round", "i", time_round, 1},
    {"Second", "", time_part, SECOND},
    {"Sub", "t", time_sub, 0},
    {"Truncate", "i", time_round, 0},
    {"UTC", "", time_in, 0},
    {"Unix", "", time_unix, NS_S},
    {"UnixMicro", "", time_unix, 1000},
    {"UnixMilli", "", time_unix, 1000000},
    {"UnixNano", "", time_unix, 1},
    {"Weekday", "", time_part, WEEKDAY},
    {"Year", "", time_part, YEAR},
    {"YearDay", "", time_part, YEAR_DAY},
    {.name = NULL},
};

static const struct method duration_methods[] = {
    {"Abs", "", duration_abs, 0},
    {"Hours", "", duration_float, 3600 * NS_S},
    {"Microseconds", "", duration_int, 1000},
    {"Milliseconds", "", duration_int, 1000000},
    {"Minutes", "", duration_float, 60 * NS_S},
    {"Nanoseconds", "", duration_int, 1},
    {"Round", "i", duration_round, 1},
    {"Seconds", "", duration_float, NS_S},
    {"Truncate", "i", duration_round, 0},
    {.name = NULL},
};

static const struct method *find_method(const struct tide__value *v, struct tide_slice name)
{
    const struct method *method = v->kind == TIDE__VALUE_TIME         ? time_methods
                                  : v->int_type == TIDE__INT_DURATION ? duration_methods
                                                                      : NULL;

    for (; method != NULL && method->name != NULL; method++)
        if (tide_slice_eq(name, tide_slice_str(method->name)))
            return method;
    return NULL;
}

/* Returns whether an argument has the type of a letter. A whole number such as 3600e9 becomes an
 * integer, as constants do in Go. */
static bool convert(char type, struct tide__value *arg)
{
    if (type == 'i' && arg->kind == TIDE__VALUE_FLOAT && fabs(arg->u.number) < 0x1p63 &&
        arg->u.number == trunc(arg->u.number))
        *arg = tide__int(TIDE__INT, (int64_t)arg->u.number);
    return arg->kind == (type == 'i'   ? TIDE__VALUE_INT
                         : type == 's' ? TIDE__VALUE_STRING
                         : type == 't' ? TIDE__VALUE_TIME
                                       : TIDE__VALUE_LOCATION);
}

enum tide_err tide__method_call(struct tide__run *run, struct tide_slice name,
                                const struct tide__value *args, size_t count, struct tide__value *v)
{
    const struct method *method = find_method(v, name);
    struct call call = {.run = run, .self = *v, .out = v};
    struct tide_buf text = {0};

    if (count == 0 && tide_slice_eq(name, TIDE_SLICE("String")) && tide__value_string(v, &text))
        return tide__run_text(run, &text, v);
    if (method == NULL)
        return tide__run_fail(run, "can't evaluate %s %.*s in type %s",
                              count == 0 ? "field" : "method", TIDE_SLICE_ARGS(name),
                              tide__value_type(v));
    if (count != strlen(method->args))
        return tide__run_fail(run, "wrong number of args for %s: want %zu got %zu", method->name,
                              strlen(method->args), count);
    for (size_t i = 0; i < count; i++) {
        call.args[i] = args[i];
        if (!convert(method->args[i], &call.args[i]))
            return tide__run_fail(run, "wrong type for argument %zu of %s: got %s", i + 1,
                                  method->name, tide__value_type(&args[i]));
    }
    call.variant = method->variant;
    return method->call(&call);
}
