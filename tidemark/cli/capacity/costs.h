/* What the parts of a load cost. docs/capacity.md describes each cost, and names the command that
 * measures it. */
#ifndef TIDEMARK_CAPACITY_COSTS_H
#define TIDEMARK_CAPACITY_COSTS_H

#define CAPACITY_COSTS_MACHINE "a virtual machine with 2 cores of an Intel Xeon at 2 GHz"
#define CAPACITY_COSTS_DATE "2026-12-26"

/* The name, the cost in a single process, and the cost in a cluster. Names that end in _cpu are
 * seconds of one core, summed over all processes. An "entry" is one series in one block. */
#define CAPACITY_COSTS(X)                                                                          \
    /* Writes */                                                                                   \
    X(idle_cpu, 0.002, 0.0072)                                                                     \
    X(write_cpu, 0, 1.45e-06)                                                                      \
    X(copy_cpu, 8.9e-07, 5.6e-07)                                                                  \
    X(create_cpu, 1.04e-05, 1.75e-05)                                                              \
    X(import_cpu, 4.98e-07, 1.62e-06)                                                              \
    X(block_cpu, 7.3e-07, 1.05e-06)                                                                \
    X(index_cpu, 1.09e-05, 1.82e-05)                                                               \
    X(row_cpu, 3.6e-07, 3.6e-07)                                                                   \
    /* Queries of recent samples */                                                                \
    X(query_cpu, 0.00025, 0.0034)                                                                  \
    X(select_cpu, 3.7e-07, 2.1e-06)                                                                \
    X(read_cpu, 5.1e-08, 1.2e-07)                                                                  \
    /* Long queries */                                                                             \
    X(long_block_cpu, 5.2e-05, 5.05e-05)                                                           \
    X(long_entry_cpu, 4.7e-07, 2.03e-06)                                                           \
    X(long_series_cpu, 1.93e-06, 3.43e-06)                                                         \
    X(long_step_cpu, 1.27e-07, 1.01e-07)                                                           \
    X(long_sample_cpu, 4.22e-09, 3.55e-09)                                                         \
    X(cold_query_cpu, 0.0028, 0.00405)                                                             \
    X(cold_block_cpu, 9.55e-05, 4.48e-05)                                                          \
    X(cold_byte_cpu, 3.68e-09, 7.25e-09)                                                           \
    X(cold_block_bytes, 9.36e+03, 1.9e+04)                                                         \
    X(cold_slice_bytes, 1.43e+04, 981)                                                             \
    X(cold_entry_bytes, 33.3, 61.8)                                                                \
    X(s3_round_trips, 10.7, 10.7)                                                                  \
    X(s3_block_requests, 2.59, 2.59)                                                               \
    X(s3_request_cpu, 0.000962, 0.000962)                                                          \
    /* Memory */                                                                                   \
    X(idle_bytes, 3e+07, 6e+07)                                                                    \
    X(series_bytes, 300, 300)                                                                      \
    X(sample_bytes, 1.42, 1.42)                                                                    \
    X(long_query_bytes, 1.39e+06, 5.9e+05)                                                         \
    X(long_entry_bytes, 144, 135)                                                                  \
    X(long_series_bytes, 92.7, 930)                                                                \
    X(cached_bytes, 1.67, 3.15)                                                                    \
    /* Disk */                                                                                     \
    X(block_bytes, 0.83, 0.83)                                                                     \
    X(index_bytes, 29.2, 32.8)                                                                     \
    X(create_bytes, 3.5, 0)                                                                        \
    X(row_bytes, 4.7, 4.7)                                                                         \
    X(log_bytes, 5e+08, 2e+09)                                                                     \
    /* Network */                                                                                  \
    X(sent_bytes, 29, 29)                                                                          \
    X(copied_bytes, 0, 5.15)                                                                       \
    /* Logs: for each byte of their lines, except for the last */                                  \
    X(line_write_cpu, 3.8e-08, 6e-08)                                                              \
    X(line_scan_cpu, 4.7e-09, 4.3e-09)                                                             \
    X(line_block_bytes, 0.23, 0.23)                                                                \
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
