/* Says which objective a load has broken, and which resource ran out. */
#ifndef TIDEMARK_BENCH_VERDICT_H
#define TIDEMARK_BENCH_VERDICT_H

#include "traffic.h"

struct verdict {
    const char *objective; /* Its key in saved runs. NULL: all were kept. */
    double value, limit;
    bool is_final;  /* A longer measurement cannot make up for it. */
    char text[400]; /* A clause, such as "3 of 60 queries failed". */
};
struct verdict verdict_of(const struct objectives *objectives, const struct load *load);

struct bottleneck {
    const char *resource; /* Its key in saved runs, such as "memory", "generator" or "unknown". */
    char text[400];       /* Sentences. */
};
/* Returns the likely cause of a broken objective. */
struct bottleneck bottleneck_of(const struct run_options *options, const struct load *load);

/* Return the 99th percentile, or the wait of the oldest open request if that is longer. */
double load_write_p99_s(const struct load *load);
double load_query_p99_s(const struct load *load);
/* Returns the CPU time of programs other than the store and this one. */
double load_others_cpu_s(const struct load *load);
/* Returns whether they used so much that the result depends on them. */
bool load_is_disturbed(const struct load *load);

#endif
