/* How many bytes of lines does one core take through a pipeline in a second?
 *
 *     logql_bench FILE QUERY...
 *
 * FILE has the lines, which are repeated to 64 MiB so that they do not stay in the cache. A query
 * is a log query, or aggregations of one range aggregation. The baseline is a query without stages.
 */
#include "../test/batch_builder.h"

#include "tide/base/mem.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define BYTES (64u << 20)
#define RUNS 5

static double cpu_seconds(void)
{
    struct timespec now = {0};

    (void)clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Fills builders with the lines of a file, again and again. Returns their number. */
static size_t load(FILE *file, struct batch_builder **builders)
{
    size_t count = 0, capacity = 0, line_capacity = 0;
    char *line = NULL;

    for (size_t bytes = 0; bytes < BYTES;) {
        const ssize_t len = getline(&line, &line_capacity, file);

        if (len <= 0) {
            TIDE_ASSERT(bytes > 0);
            rewind(file);
            continue;
        }
        if (count == 0 || (*builders)[count - 1].count == BUILDER_ROWS_MAX) {
            void *array = *builders;

            TIDE_ASSERT(tide_mem_grow(&array, &capacity, ++count, sizeof(**builders)) == TIDE_OK);
            *builders = array;
            memset(&(*builders)[count - 1], 0, sizeof(**builders));
        }
        builder_line(&(*builders)[count - 1],
                     (struct tide_slice){(uint8_t *)line, (size_t)len - 1});
        bytes += (size_t)len;
    }
    free(line);
    return count;
}

/* Returns the number of rows. Their labels are read, as a query would. */
static size_t run(struct tide_logql_runner *runner, const struct batch_builder *builders,
                  size_t count)
{
    struct tide_logql_row row;
    size_t rows = 0;

    for (size_t i = 0; i < count; i++) {
        const struct tide_logs_batch batch = builder_batch(&builders[i]);

        TIDE_ASSERT(tide_logql_runner_begin(runner, &batch, 0, batch.count, false) == TIDE_OK);
        for (; tide_logql_runner_next(runner, &row) == TIDE_OK; rows++)
            if (!row.same_labels)
                (void)tide_logql_runner_labels(runner);
    }
    return rows;
}

int main(int argc, char **argv)
{
    FILE *file = argc > 2 ? fopen(argv[1], "r") : NULL;
    struct batch_builder *builders = NULL;
    size_t count;

    if (file == NULL) {
        (void)fputs("usage: logql_bench FILE QUERY...\n", stderr);
        return 2;
    }
    count = load(file, &builders);
    for (int q = 2; q < argc; q++) {
        double best = 0;
        size_t rows = 0;
        struct running r;

        if (running_begin(&r, tide_slice_str(argv[q]), NULL) != TIDE_OK) {
            (void)fprintf(stderr, "query %d: %s\n", q - 1, r.diag.text);
            return 1;
        }
        for (int i = 0; i < RUNS; i++) {
            const double start = cpu_seconds();
            double speed;

            rows = run(r.runner, builders, count);
            speed = BYTES / 1e6 / (cpu_seconds() - start);
            best = speed > best ? speed : best;
        }
        printf("{\"bench\":\"logql_pipeline\",\"query\":%d,\"unit\":\"MB/"
               "s\",\"max\":%.0f,\"runs\":%d,\"rows\":%zu}\n",
               q - 1, best, RUNS, rows);
        running_end(&r);
    }
    return 0;
}
