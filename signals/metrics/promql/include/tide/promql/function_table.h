/* The table of PromQL functions. No other file lists functions: the parser, the evaluator, the
 * optimizer, the planner of pushdown, the choice of summaries and downsampled data, and the ruler
 * all ask for a column of this table (functions.h). A row that omits a column does not compile.
 *
 * Prometheus' functions come first and are sorted by name. Those that only Tidemark has follow.
 * The first line of a row is the signature, from Prometheus 3.16, promql/parser/functions.go:
 *
 *   id         The constant of enum tide_fn, without its prefix.
 *   name       The name in queries.
 *   args       The types of the arguments: v is an instant vector, m a range vector, s a scalar,
 *              and t a string.
 *   variadic   0: the call needs exactly the listed arguments. Above 0: the last listed argument
 *              may occur 0 to `variadic` times. -1: it may occur any number of times, also 0.
 *   result     The type of the result.
 *   status     STABLE or EXPERIMENTAL, as in Prometheus.
 *
 * The second line has the properties. Each is a constant of an enum in functions.h, without its
 * prefix: series, depends, reads, modifiers, histograms, notes, trend, and events. The next
 * column, determined, says for which windows the aggregates of downsampled data determine the
 * result (src/stream/downsample_hints.c). Other results from such data get a warning.
 *
 * The last column says which kind of code computes the function
 * (src/functions/functions_private.h).
 */
#ifndef TIDE_PROMQL_FUNCTION_TABLE_H
#define TIDE_PROMQL_FUNCTION_TABLE_H

/* clang-format off */
#define TIDE_PROMQL_FUNCTION_MAP(X)                                                                \
    X(ABS, abs, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, POINTWISE, NONE, INPUT, MAP(abs))       \
    X(ABSENT, absent, "v", 0, 'v', STABLE,                                                         \
      ABSENT, ARGUMENTS, NO_WINDOW, PLAIN, TOTALS, QUIET, ANY, NONE, INPUT, OPERATOR)              \
    X(ABSENT_OVER_TIME, absent_over_time, "m", 0, 'v', STABLE,                                     \
      ABSENT, ARGUMENTS, ENDS, PLAIN, AS_RESULT, QUIET, ANY, NONE, BORDER, OPERATOR)               \
    X(ACOS, acos, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(acos))            \
    X(ACOSH, acosh, "v", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(acosh))           \
    X(ASIN, asin, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(asin))            \
    X(ASINH, asinh, "v", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(asinh))           \
    X(ATAN, atan, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(atan))            \
    X(ATANH, atanh, "v", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(atanh))           \
    X(AVG_OVER_TIME, avg_over_time, "m", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, SUM, PLAIN, AS_RESULT, QUIET, ANY, NONE, LONG,                              \
      SLIDING(avg_over_time, MIXED(avg_over_time, avg)))                                           \
    X(CEIL, ceil, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(ceil))        \
    X(CHANGES, changes, "m", 0, 'v', STABLE,                                                       \
      EACH, ARGUMENTS, SAMPLES, ANCHORED, BUCKETS, QUIET, COUNTS, NONE, NEVER,                     \
      SLIDING(changes, MIXED(changes, changes)))                                                   \
    X(CLAMP, clamp, "vss", 0, 'v', STABLE,                                                         \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(clamp))       \
    X(CLAMP_MAX, clamp_max, "vs", 0, 'v', STABLE,                                                  \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(clamp_max))   \
    X(CLAMP_MIN, clamp_min, "vs", 0, 'v', STABLE,                                                  \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(clamp_min))   \
    X(COS, cos, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(cos))             \
    X(COSH, cosh, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(cosh))            \
    X(COUNT_OVER_TIME, count_over_time, "m", 0, 'v', STABLE,                                       \
      EACH, ARGUMENTS, COUNT, PLAIN, AS_RESULT, QUIET, ADDS, TOTAL, LONG,                          \
      MIXED(count_over_time, any))                                                                 \
    X(DAY_OF_MONTH, day_of_month, "v", 1, 'v', STABLE,                                             \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(day_of_month))         \
    X(DAY_OF_WEEK, day_of_week, "v", 1, 'v', STABLE,                                               \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(day_of_week))          \
    X(DAY_OF_YEAR, day_of_year, "v", 1, 'v', STABLE,                                               \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(day_of_year))          \
    X(DAYS_IN_MONTH, days_in_month, "v", 1, 'v', STABLE,                                           \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(days_in_month))        \
    X(DEG, deg, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(deg))             \
    X(DELTA, delta, "m", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, DIFFERENCE, SMOOTHED, AS_RESULT, QUIET, ANY, INCREASE, WHOLE,               \
      DELTAS(total, PREPARED(delta, increase)))                                                    \
    X(DERIV, deriv, "m", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER, RANGE(deriv))           \
    X(DOUBLE_EXPONENTIAL_SMOOTHING, double_exponential_smoothing, "mss", 0, 'v', EXPERIMENTAL,     \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, PARAMETER, ANY, NONE, NEVER,                     \
      CHECKED_RANGE(double_exponential_smoothing))                                                 \
    X(END, end, "", 0, 's', EXPERIMENTAL,                                                          \
      NO_INPUT, QUERY, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(end))          \
    X(EXP, exp, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(exp))             \
    X(FIRST_OVER_TIME, first_over_time, "m", 0, 'v', EXPERIMENTAL,                                 \
      NAMED, ARGUMENTS, ENDS, PLAIN, AS_RESULT, QUIET, ANY, NONE, WHOLE,                           \
      MIXED(first_over_time, first))                                                               \
    X(FLOOR, floor, "v", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(floor))       \
    X(HISTOGRAM_AVG, histogram_avg, "v", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, TOTALS, QUIET, ANY, NONE, INPUT,                          \
      OF_HISTOGRAM(histogram_avg))                                                                 \
    X(HISTOGRAM_COUNT, histogram_count, "v", 0, 'v', STABLE,                                       \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, TOTALS, QUIET, FOLLOWS, INPUT, INPUT,                     \
      OF_HISTOGRAM(histogram_count))                                                               \
    X(HISTOGRAM_FRACTION, histogram_fraction, "ssv", 0, 'v', STABLE,                               \
      BY_BUCKETS, ARGUMENTS, NO_WINDOW, PLAIN, BUCKETS, ALL_STEPS, ANY, NONE, INPUT,               \
      MATRIX(histogram_fraction))                                                                  \
    X(HISTOGRAM_QUANTILE, histogram_quantile, "sv", 0, 'v', STABLE,                                \
      BY_BUCKETS, ARGUMENTS, NO_WINDOW, PLAIN, BUCKETS, ALL_STEPS, ANY, NONE, INPUT,               \
      MATRIX(histogram_quantile))                                                                  \
    X(HISTOGRAM_QUANTILES, histogram_quantiles, "vtss", 9, 'v', EXPERIMENTAL,                      \
      FANNED_OUT, ARGUMENTS, NO_WINDOW, PLAIN, BUCKETS, ALL_STEPS, ANY, NONE, INPUT,               \
      CHECKED_MATRIX(histogram_quantiles))                                                         \
    X(HISTOGRAM_STDDEV, histogram_stddev, "v", 0, 'v', STABLE,                                     \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, BUCKETS, QUIET, ANY, NONE, INPUT,                         \
      OF_HISTOGRAM(histogram_stddev))                                                              \
    X(HISTOGRAM_STDVAR, histogram_stdvar, "v", 0, 'v', STABLE,                                     \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, BUCKETS, QUIET, ANY, NONE, INPUT,                         \
      OF_HISTOGRAM(histogram_stdvar))                                                              \
    X(HISTOGRAM_SUM, histogram_sum, "v", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, TOTALS, QUIET, ANY, INPUT, INPUT,                         \
      OF_HISTOGRAM(histogram_sum))                                                                 \
    X(HOUR, hour, "v", 1, 'v', STABLE,                                                             \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(hour))                 \
    X(IDELTA, idelta, "m", 0, 'v', STABLE,                                                         \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER,                         \
      DELTAS(last, MIXED(idelta, idelta)))                                                         \
    X(INCREASE, increase, "m", 0, 'v', STABLE,                                                     \
      EACH, ARGUMENTS, COUNTER, SMOOTHED, AS_RESULT, NAME, COUNTS, INCREASE, LONG,                 \
      DELTAS(total, SLIDING(increase, PREPARED(increase, increase))))                              \
    X(INFO, info, "vv", 1, 'v', EXPERIMENTAL,                                                      \
      JOINED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, OPERATOR)           \
    X(INTEGRAL, integral, "ms", 1, 'v', EXPERIMENTAL,                                              \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, PARAMETER, ANY, NONE, NEVER, RANGE(integral))    \
    X(IRATE, irate, "m", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, RESETS, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER,                          \
      DELTAS(last_rate, MIXED(irate, irate)))                                                      \
    X(LABEL_JOIN, label_join, "vttt", -1, 'v', STABLE,                                             \
      RELABELED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, INPUT, INPUT,             \
      CHECKED_MATRIX(label_join))                                                                  \
    X(LABEL_REPLACE, label_replace, "vtttt", 0, 'v', STABLE,                                       \
      RELABELED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, INPUT, INPUT,             \
      CHECKED_MATRIX(label_replace))                                                               \
    X(LAST_OVER_TIME, last_over_time, "m", 0, 'v', STABLE,                                         \
      NAMED, ARGUMENTS, ENDS, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, END,                         \
      MIXED(last_over_time, last))                                                                 \
    X(LN, ln, "v", 0, 'v', STABLE,                                                                 \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(ln))              \
    X(LOG10, log10, "v", 0, 'v', STABLE,                                                           \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(log10))           \
    X(LOG2, log2, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(log2))            \
    X(MAD_OVER_TIME, mad_over_time, "m", 0, 'v', EXPERIMENTAL,                                     \
      EACH, ARGUMENTS, VALUES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER, RANGE(mad_over_time))    \
    X(MAX_OF, max_of, "ss", 0, 's', EXPERIMENTAL,                                                  \
      NO_INPUT, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(max_of))   \
    X(MAX_OVER_TIME, max_over_time, "m", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, MAX, PLAIN, AS_RESULT, QUIET, HIGHEST, NONE, WHOLE,                         \
      SLIDING(max_over_time, RANGE(max_over_time)))                                                \
    X(MIN_OF, min_of, "ss", 0, 's', EXPERIMENTAL,                                                  \
      NO_INPUT, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(min_of))   \
    X(MIN_OVER_TIME, min_over_time, "m", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, MIN, PLAIN, AS_RESULT, QUIET, LOWEST, NONE, WHOLE,                          \
      SLIDING(min_over_time, RANGE(min_over_time)))                                                \
    X(MINUTE, minute, "v", 1, 'v', STABLE,                                                         \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(minute))               \
    X(MONTH, month, "v", 1, 'v', STABLE,                                                           \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(month))                \
    X(PI, pi, "", 0, 's', STABLE,                                                                  \
      NO_INPUT, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(pi))       \
    X(PREDICT_LINEAR, predict_linear, "ms", 0, 'v', STABLE,                                        \
      EACH, STEP, SAMPLES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER, RANGE(predict_linear))       \
    X(PRESENT_OVER_TIME, present_over_time, "m", 0, 'v', STABLE,                                   \
      EACH, ARGUMENTS, ENDS, PLAIN, AS_RESULT, QUIET, ANY, NONE, BORDER,                           \
      MIXED(present_over_time, any))                                                               \
    X(QUANTILE_OVER_TIME, quantile_over_time, "sm", 0, 'v', STABLE,                                \
      EACH, ARGUMENTS, VALUES, PLAIN, AS_RESULT, QUANTILE, ANY, NONE, NEVER,                       \
      SLIDING(quantile_over_time, RANGE(quantile_over_time)))                                      \
    X(RAD, rad, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(rad))             \
    X(RANGE, range, "", 0, 's', EXPERIMENTAL,                                                      \
      NO_INPUT, QUERY, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(range))        \
    X(RATE, rate, "m", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, COUNTER, SMOOTHED, AS_RESULT, NAME, COUNTS, RATE, LONG,                     \
      DELTAS(rate, SLIDING(rate, PREPARED(rate, rate))))                                           \
    X(RESETS, resets, "m", 0, 'v', STABLE,                                                         \
      EACH, ARGUMENTS, RESETS, ANCHORED, AS_RESULT, QUIET, COUNTS, NONE, NEVER,                    \
      SLIDING(resets, MIXED(resets, resets)))                                                      \
    X(ROUND, round, "vs", 1, 'v', STABLE,                                                          \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT, MAP(round))       \
    X(SCALAR, scalar, "v", 0, 's', STABLE,                                                         \
      ONE, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(scalar))        \
    X(SGN, sgn, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(sgn))             \
    X(SIN, sin, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(sin))             \
    X(SINH, sinh, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(sinh))            \
    X(SORT, sort, "v", 0, 'v', STABLE,                                                             \
      SORTED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT,                 \
      DISTINCT_MATRIX(sort))                                                                       \
    X(SORT_BY_LABEL, sort_by_label, "vt", -1, 'v', EXPERIMENTAL,                                   \
      SORTED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT,                     \
      DISTINCT_MATRIX(sort_by_label))                                                              \
    X(SORT_BY_LABEL_DESC, sort_by_label_desc, "vt", -1, 'v', EXPERIMENTAL,                         \
      SORTED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT,                     \
      DISTINCT_MATRIX(sort_by_label_desc))                                                         \
    X(SORT_DESC, sort_desc, "v", 0, 'v', STABLE,                                                   \
      SORTED, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, FOLLOWS, NONE, INPUT,                 \
      DISTINCT_MATRIX(sort_desc))                                                                  \
    X(SQRT, sqrt, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(sqrt))            \
    X(START, start, "", 0, 's', EXPERIMENTAL,                                                      \
      NO_INPUT, QUERY, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(start))        \
    X(START_TIMESTAMP, start_timestamp, "v", 0, 'v', EXPERIMENTAL,                                 \
      EACH, ARGUMENTS, SAMPLE_START, PLAIN, TOTALS, QUIET, ANY, NONE, END,                         \
      DISTINCT_MATRIX(start_timestamp))                                                            \
    X(STDDEV_OVER_TIME, stddev_over_time, "m", 0, 'v', STABLE,                                     \
      EACH, ARGUMENTS, VALUES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER, RANGE(stddev_over_time)) \
    X(STDVAR_OVER_TIME, stdvar_over_time, "m", 0, 'v', STABLE,                                     \
      EACH, ARGUMENTS, VALUES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER, RANGE(stdvar_over_time)) \
    X(STEP, step, "", 0, 's', EXPERIMENTAL,                                                        \
      NO_INPUT, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(step))     \
    X(SUM_OVER_TIME, sum_over_time, "m", 0, 'v', STABLE,                                           \
      EACH, ARGUMENTS, SUM, PLAIN, AS_RESULT, QUIET, ADDS, TOTAL, LONG,                            \
      SLIDING(sum_over_time, MIXED(sum_over_time, sum)))                                           \
    X(TAN, tan, "v", 0, 'v', STABLE,                                                               \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(tan))             \
    X(TANH, tanh, "v", 0, 'v', STABLE,                                                             \
      EACH, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(tanh))            \
    X(TIME, time, "", 0, 's', STABLE,                                                              \
      NO_INPUT, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, SCALAR(time))          \
    X(TIMESTAMP, timestamp, "v", 0, 'v', STABLE,                                                   \
      EACH, STEP, SAMPLE_TIME, PLAIN, TOTALS, QUIET, ANY, NONE, END, DISTINCT_MATRIX(timestamp))   \
    X(TS_OF_FIRST_OVER_TIME, ts_of_first_over_time, "m", 0, 'v', EXPERIMENTAL,                     \
      EACH, ARGUMENTS, END_TIMES, PLAIN, AS_RESULT, QUIET, ANY, NONE, WHOLE,                       \
      MIXED(ts_of_first_over_time, any))                                                           \
    X(TS_OF_LAST_OVER_TIME, ts_of_last_over_time, "m", 0, 'v', EXPERIMENTAL,                       \
      EACH, ARGUMENTS, END_TIMES, PLAIN, AS_RESULT, QUIET, ANY, NONE, END,                         \
      MIXED(ts_of_last_over_time, any))                                                            \
    X(TS_OF_MAX_OVER_TIME, ts_of_max_over_time, "m", 0, 'v', EXPERIMENTAL,                         \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER,                         \
      SLIDING(ts_of_max_over_time, RANGE(ts_of_max_over_time)))                                    \
    X(TS_OF_MIN_OVER_TIME, ts_of_min_over_time, "m", 0, 'v', EXPERIMENTAL,                         \
      EACH, ARGUMENTS, SAMPLES, PLAIN, AS_RESULT, QUIET, ANY, NONE, NEVER,                         \
      SLIDING(ts_of_min_over_time, RANGE(ts_of_min_over_time)))                                    \
    X(VECTOR, vector, "s", 0, 'v', STABLE,                                                         \
      NO_INPUT, ARGUMENTS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT,                   \
      DISTINCT_MATRIX(vector))                                                                     \
    X(YEAR, year, "v", 1, 'v', STABLE,                                                             \
      EACH, STEP, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, MAP(year))                 \
    X(LOGQL, logql, "t", 0, 'v', STABLE,                                                           \
      NO_INPUT, LOGS, NO_WINDOW, PLAIN, AS_RESULT, QUIET, ANY, NONE, INPUT, OPERATOR)
/* clang-format on */

#endif
