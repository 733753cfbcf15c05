/* The functions of PromQL: their signatures and properties. function_table.h has the values. */
#ifndef TIDE_PROMQL_FUNCTIONS_H
#define TIDE_PROMQL_FUNCTIONS_H

#include "tide/base/slice.h"
#include "tide/promql/function_table.h"

/* The type of an expression's value. */
enum tide_promql_type {
    TIDE_PROMQL_NONE, /* The type is unknown. It occurs only while the parser reports errors, never
                         in a parsed tree. */
    TIDE_PROMQL_SCALAR,
    TIDE_PROMQL_VECTOR,
    TIDE_PROMQL_MATRIX,
    TIDE_PROMQL_STRING
};

/* Returns the type as error messages name it, for example "instant vector". The text is static. */
const char *tide_promql_type_text(enum tide_promql_type type);

enum tide_fn {
#define TIDE_FN_ENUM(id, ...) TIDE_FN_##id,
    TIDE_PROMQL_FUNCTION_MAP(TIDE_FN_ENUM)
#undef TIDE_FN_ENUM
        TIDE_FN_ROWS, /* The number of all functions. */
    /* The number of Prometheus' functions. logql() is the first that only Tidemark has (logs.h). */
    TIDE_FN_COUNT = TIDE_FN_LOGQL
};

#define TIDE_FN_ARGS_LISTED_MAX 5

struct tide_fn_signature {
    const char *name;
    enum tide_promql_type arg_types[TIDE_FN_ARGS_LISTED_MAX];
    int arg_count; /* Number of listed arguments. */
    int variadic;  /* See function_table.h. */
    enum tide_promql_type result;
    bool experimental;
};

/* Returns the signature of a function. */
struct tide_fn_signature tide_fn_signature(enum tide_fn fn);
/* Finds a function by its name, which is case-sensitive. Returns false if there is none. */
bool tide_fn_find(struct tide_slice name, enum tide_fn *out);

/* How the series of the result come from those of the vector argument. */
enum tide_fn_series {
    TIDE_SERIES_EACH,       /* Each is computed from one series, and loses the metric name. */
    TIDE_SERIES_NAMED,      /* The same, but it keeps the name. */
    TIDE_SERIES_RELABELED,  /* Each keeps its values. The second argument names a label to set. */
    TIDE_SERIES_SORTED,     /* They are the same, in an order that the result keeps. */
    TIDE_SERIES_BY_BUCKETS, /* Series that differ only in the label `le` become one. */
    TIDE_SERIES_FANNED_OUT, /* The same, and each becomes several with a further label. */
    /* Each gets labels from series that the function selects itself. The second argument only names
     * these, and is not evaluated. */
    TIDE_SERIES_JOINED,
    TIDE_SERIES_ABSENT,  /* There is one where the argument has none. */
    TIDE_SERIES_ONE,     /* All become one number, which is also there if there are none. */
    TIDE_SERIES_NO_INPUT /* The function has no vector argument. */
};

/* What the value at a step depends on, besides the arguments. */
enum tide_fn_depends {
    TIDE_DEPENDS_ARGUMENTS, /* Nothing else. */
    /* The time of the step. Dates do so only without an argument, but Prometheus evaluates them at
     * each step. */
    TIDE_DEPENDS_STEP,
    TIDE_DEPENDS_QUERY, /* The start or end of the query, so no other query can use the value. */
    TIDE_DEPENDS_LOGS   /* The time of the step, and logs, which it reads with its own requests. */
};

/* What the function needs of stored samples. The less it is, the more of them storage can replace
 * with summaries or downsampled data. */
enum tide_fn_reads {
    TIDE_READS_NO_WINDOW,    /* Only the values of its arguments. */
    TIDE_READS_SAMPLE_TIME,  /* The timestamp of the sample, if its argument is a selector. */
    TIDE_READS_SAMPLE_START, /* The same for the start timestamp. */
    /* All others have a range vector. Of each window, they need: */
    TIDE_READS_SAMPLES,    /* all samples; */
    TIDE_READS_RESETS,     /* all samples, whose start timestamps may show resets; */
    TIDE_READS_VALUES,     /* all values, but no timestamps; */
    TIDE_READS_COUNTER,    /* the first and last sample, the count, and the resets; */
    TIDE_READS_DIFFERENCE, /* the first and last sample, and the count; */
    TIDE_READS_ENDS,       /* the first and last value; */
    TIDE_READS_END_TIMES,  /* the first and last timestamp; */
    TIDE_READS_COUNT,      /* the count; */
    TIDE_READS_SUM,        /* the sum and the count; */
    TIDE_READS_MIN,        /* the minimum; */
    TIDE_READS_MAX         /* the maximum. */
};

/* The modifiers that the selector of the range vector may have. Each allows those before it. */
enum tide_fn_modifiers { TIDE_MODIFIERS_PLAIN, TIDE_MODIFIERS_ANCHORED, TIDE_MODIFIERS_SMOOTHED };

/* The parts of native histograms that the function uses, by Prometheus' rules. */
enum tide_fn_histograms {
    TIDE_HISTOGRAMS_AS_RESULT, /* Those that are used of its result. */
    TIDE_HISTOGRAMS_TOTALS,    /* At most the count and the sum. */
    TIDE_HISTOGRAMS_BUCKETS    /* All. */
};

/* The annotations and errors that restrict where and when a call may be evaluated. */
enum tide_fn_notes {
    TIDE_NOTES_QUIET,
    /* The next three depend on whether there are series, even if their values are not used. */
    TIDE_NOTES_NAME,      /* An info, if the metric name is not that of a counter. */
    TIDE_NOTES_QUANTILE,  /* A warning, if the first argument is not between 0 and 1. */
    TIDE_NOTES_PARAMETER, /* An annotation or error about another parameter. */
    TIDE_NOTES_ALL_STEPS  /* An annotation that summarizes several steps, with their times. */
};

/* How the value moves with the input, if values are not negative. The ruler uses this to tell
 * whether samples that are missing after an outage can begin an alert. */
enum tide_fn_trend {
    TIDE_TREND_ANY,       /* In any direction, also if samples are added or removed. */
    TIDE_TREND_FOLLOWS,   /* In the same direction as one value. */
    TIDE_TREND_POINTWISE, /* In any direction, but only if one value changes. */
    TIDE_TREND_COUNTS,    /* It rises with further samples, and with values that rise or fall. */
    TIDE_TREND_ADDS,      /* It rises with the values, and with each further sample. */
    TIDE_TREND_HIGHEST,   /* The same, but not with a sample that is repeated. */
    TIDE_TREND_LOWEST     /* It rises with the values, and falls with further samples. */
};

/* Whether the values of consecutive windows add up to the value of them all. The ruler then
 * computes the long windows of an objective from short ones. */
enum tide_fn_events {
    TIDE_EVENTS_NONE,     /* They do not. */
    TIDE_EVENTS_RATE,     /* They are events per second of a counter. */
    TIDE_EVENTS_INCREASE, /* They are events, as the difference between the ends of a window. */
    TIDE_EVENTS_TOTAL,    /* They are events, as a total of the samples in a window. */
    TIDE_EVENTS_INPUT     /* They do if the values of the first argument do. */
};

struct tide_fn_properties {
    enum tide_fn_series series;
    enum tide_fn_depends depends;
    enum tide_fn_reads reads;
    enum tide_fn_modifiers modifiers;
    enum tide_fn_histograms histograms;
    enum tide_fn_notes notes;
    enum tide_fn_trend trend;
    enum tide_fn_events events;
};

/* Returns the properties of a function. They are static. */
const struct tide_fn_properties *tide_fn_properties(enum tide_fn fn);

#endif
