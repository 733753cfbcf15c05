/* What the parts of a load cost. docs/capacity.md describes each cost, and names the command that
 * measures it. */
#ifndef TIDEMARK_CAPACITY_COSTS_H
#define TIDEMARK_CAPACITY_COSTS_H

#define CAPACITY_COSTS_MACHINE "a virtual machine with 2 cores of an AMD EPYC"
#define CAPACITY_COSTS_DATE "2026-12-27"

/* The name, the cost in a single process, and the cost in a cluster. Names that end in _cpu are
 * seconds of one core, summed over all processes. An "entry" is one series in one block. */
#define CAPACITY_COSTS(X)                                                                          \
    /* Writes */                                                                                   \
    X(idle_cpu, 0.0013, 0.0046)                                                                    \
    X(write_cpu, 0, 1.24e-06)                                                                      \
    X(copy_cpu, 7.3e-07, 4.8e-07)                                                                  \
    X(create_cpu, 3.79e-06, 2.3e-05)                                                               \
    X(import_cpu, 3.19e-07, 1.04e-06)                                                              \
    X(block_cpu, 2.5e-07, 3.4e-07)                                                                 \
    X(index_cpu, 7.48e-06, 2.15e-05)                                                               \
    X(row_cpu, 3.6e-07, 3.6e-07)                                                                   \
    /* Queries of recent samples */                                                                \
    X(query_cpu, 0.00033, 0.00087)                                                                 \
    X(select_cpu, 3.6e-07, 6.8e-07)                                                                \
    X(read_cpu, 2.4e-08, 3.4e-08)                                                                  \
    /* Long queries */                                                                             \
    X(long_query_cpu, 0.000382, 0.0036)                                                            \
    X(long_block_cpu, 1.14e-05, 3.38e-05)                                                          \
    X(long_entry_cpu, 2.5e-07, 2.5e-07)                                                            \
    X(long_label_cpu, 9.78e-07, 9.78e-07)                                                          \
    X(long_sample_cpu, 1.81e-09, 1.81e-09)                                                         \
    X(long_row_cpu, 2.1e-07, 2.1e-07)                                                              \
    X(long_point_cpu, 1.63e-07, 4.58e-07)                                                          \
    X(cold_query_cpu, 0.00256, 0)                                                                  \
    X(cold_block_cpu, 3.25e-05, 0.000169)                                                          \
    X(cold_byte_cpu, 3.73e-09, 3.73e-09)                                                           \
    X(lookup_bytes, 1.61e+03, 1.61e+03)                                                            \
    X(postings_bytes, 6.37e+03, 6.37e+03)                                                          \
    X(label_bytes, 13.5, 13.5)                                                                     \
    X(s3_round_trips, 10.7, 10.7)                                                                  \
    X(s3_block_requests, 3.61, 3.61)                                                               \
    X(s3_request_cpu, 0.000724, 0.000724)                                                          \
    /* Memory */                                                                                   \
    X(idle_bytes, 3.9e+07, 4.7e+07)                                                                \
    X(series_bytes, 330, 330)                                                                      \
    X(sample_bytes, 1.34, 1.34)                                                                    \
    X(long_query_bytes, 6.38e+05, 8.35e+05)                                                        \
    X(long_block_bytes, 1.95e+03, 1.95e+03)                                                        \
    X(long_buffer_bytes, 2.61e+06, 2.61e+06)                                                       \
    X(long_window_bytes, 126, 126)                                                                 \
    X(long_sum_bytes, 55, 108)                                                                     \
    X(s3_connection_bytes, 2.95e+05, 2.95e+05)                                                     \
    X(cached_block_bytes, 1.04e+04, 1.04e+04)                                                      \
    X(cached_bytes, 1.2, 1.2)                                                                      \
    /* Disk */                                                                                     \
    X(block_bytes, 0.82, 0.82)                                                                     \
    X(counter_bytes, 1.22, 1.22)                                                                   \
    X(chunk_bytes, 6.7, 6.7)                                                                       \
    X(index_bytes, 24.9, 24.9)                                                                     \
    X(row_bytes, 4.7, 4.7)                                                                         \
    /* Network */                                                                                  \
    X(sent_bytes, 29, 29)                                                                          \
    X(copied_bytes, 0, 5.15)                                                                       \
    /* Logs: for each byte of their lines, except for the last */                                  \
    X(line_write_cpu, 7.6e-08, 9.8e-08)                                                            \
    X(line_scan_cpu, 4.7e-09, 4.3e-09)                                                             \
    X(line_block_bytes, 0.28, 0.28)                                                                \
    X(line_sent_bytes, 0.4, 0.4)                                                                   \
    X(line_copied_bytes, 0, 0.29)                                                                  \
    X(lines_memory_bytes, 2.3e+08, 1.9e+08)                                                        \
    /* Traces: for each span, except for the last */                                               \
    X(span_write_cpu, 9.8e-06, 2.4e-05)                                                            \
    X(span_scan_cpu, 8.5e-07, 8.6e-07)                                                             \
    X(span_block_bytes, 29, 29)                                                                    \
    X(span_sent_bytes, 56, 56)                                                                     \
    X(span_copied_bytes, 0, 70)                                                                    \
    X(spans_memory_bytes, 4.4e+08, 4.4e+08)

struct capacity_costs {
#define CAPACITY_FIELD(name, alone, cluster) double name;
    CAPACITY_COSTS(CAPACITY_FIELD)
#undef CAPACITY_FIELD
};

struct capacity_model {
    struct capacity_costs alone;   /* For a single process, … */
    struct capacity_costs cluster; /* … and for a cluster whose nodes have every role. */
};

#endif
