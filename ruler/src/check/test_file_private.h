/* Files of unit tests for rules, in the format of promtool. */
#ifndef TIDE_RULER_CHECK_TEST_FILE_PRIVATE_H
#define TIDE_RULER_CHECK_TEST_FILE_PRIVATE_H

#include "files/yaml_fields_private.h"
#include "push_private.h"

#include "tide/codec/yaml.h"
#include "tide/model/histogram.h"

/* Values that follow each other: `count` times the first one, or each with `step` added to the one
 * before. */
struct tide__value_run {
    bool present; /* If not, there are no samples at these times. */
    double first;
    double step;
    const struct tide_histogram *first_histogram; /* NULL: the values are floats. */
    const struct tide_histogram *histogram_step;  /* NULL: all are the first one. */
    uint64_t count;
};

/* An item of input_series. */
struct tide__test_series {
    struct tide_labels labels;
    struct tide__value_run *runs;
    size_t run_count;
    size_t place; /* Its index in the file. */
};

/* A log line, `count` times. */
struct tide__test_entry {
    int64_t time_ms, every_ms;
    uint32_t count;
    struct tide_slice line;
    struct tide_labels metadata;
};

/* An item of input_streams. */
struct tide__test_stream {
    struct tide_labels labels;
    struct tide__test_entry *entries;
    size_t entry_count;
};

/* The alerts of one name that fire at a time. Each text has labels and annotations. */
struct tide__alert_check {
    int64_t time_ms;
    struct tide_slice name;
    struct tide_slice *alerts;
    size_t alert_count;
};

struct tide__expected_sample {
    struct tide_slice labels; /* As tide_labels_print() writes them. */
    double value;
    struct tide_slice histogram; /* As tide_promql_print_histogram() writes it; empty: a float. */
};

/* The expected result of an expression at a time. */
struct tide__query_check {
    int64_t time_ms;
    struct tide_slice expr;
    struct tide__expected_sample *samples; /* Sorted by labels. */
    size_t sample_count;
};

struct tide__unit_test {
    struct tide_slice name; /* May be empty. */
    int64_t interval_ms;    /* Between the samples of the series. */
    int64_t start_ms;       /* When the test begins: all other times are counted from there. */
    struct tide_labels external_labels;
    struct tide_slice external_url;
    struct tide__test_series *series;
    size_t series_count;
    struct tide__test_stream *streams;
    size_t stream_count;
    struct tide__alert_check *alerts;
    size_t alert_count;
    struct tide__query_check *queries, *logql_queries;
    size_t query_count, logql_query_count;
};

struct tide__test_file {
    struct tide_arena *arena;
    struct tide_yaml_strings rule_files, logql_files; /* Patterns of paths. */
    int64_t interval_ms;                              /* Between evaluations. */
    struct tide_yaml_strings group_order;             /* Names of groups. */
    struct tide__unit_test *tests;
    size_t test_count;
};

/* Reads a file of tests, whose text is from `path`. The caller calls tide__test_file_deinit(), also
 * after an error. Errors with diag, which names line and column: TIDE_ERR_INVALID;
 * TIDE_ERR_NO_MEMORY. Source: Prometheus documentation, "Unit testing for rules". */
TIDE_CHECK_RESULT enum tide_err tide__test_file_read(struct tide_slice text, const char *path,
                                                     struct tide__test_file *out,
                                                     struct tide_diag *diag);
void tide__test_file_deinit(struct tide__test_file *file);

/* Parses a text such as `x{a="b"}` of this node. */
TIDE_CHECK_RESULT enum tide_err tide__test_labels_parse(struct tide_yaml *yaml,
                                                        const struct yaml_node_s *node,
                                                        struct tide_slice text,
                                                        struct tide_labels *out);

/* Appends an alert in the form of tide__alert_check.alerts. */
void tide__test_alert_print(struct tide_labels labels, struct tide_labels annotations,
                            struct tide_buf *out);
/* Sorts samples by their labels. */
void tide__test_samples_sort(struct tide__expected_sample *samples, size_t count);
/* Sorts texts. */
void tide__test_texts_sort(struct tide_slice *texts, size_t count);

/* ---- test_streams.c ---- */

/* Reads an item of input_streams into a struct tide__test_stream. */
enum tide_err tide__test_stream_read(struct tide_yaml *yaml, const struct yaml_node_s *node,
                                     void *out);
/* Stores the entries of a stream, with their times counted from start_ms. Errors: those of pushes
 * and of tide_logs_builder_add(). */
TIDE_CHECK_RESULT enum tide_err tide__test_stream_push(const struct tide__test_stream *stream,
                                                       const struct tide__appender *store,
                                                       struct tide_slice tenant, int64_t start_ms);

#endif
