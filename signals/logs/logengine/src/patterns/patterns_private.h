/* Patterns of lines. Ingesters count lines by their template, in which each word that looks like a
 * variable is <_>. The querier adds up these counts, and joins similar templates to patterns.
 * Source: He, Zhu, Zheng and Lyu, "Drain: an online log parsing approach with fixed depth tree",
 * ICWS 2017. Unlike there, the result does not depend on the order of the lines. */
#ifndef TIDE_LOGENGINE_PATTERNS_PRIVATE_H
#define TIDE_LOGENGINE_PATTERNS_PRIVATE_H

#include "request_private.h"

#include "tide/signal/query_memory.h"

/* ---- template.c ---- */

/* The rest of a longer line is one <_>. */
#define TIDE__TEMPLATE_WORDS_MAX 127u

/* Replaces `out` by the template of a line, or of a template, cut after words_max words. The line
 * passes the filter |> with it. Returns the number of its words, without the <_> for the rest. */
size_t tide__template_of(struct tide_slice line, size_t words_max, struct tide_buf *out);

/* The words in which the templates of a pattern differ. */
struct tide__wildcards {
    bool at[TIDE__TEMPLATE_WORDS_MAX + 1];
};

/* Returns whether two templates belong to one pattern, and if so adds their differences. */
bool tide__templates_join(struct tide_slice a, struct tide_slice b,
                          struct tide__wildcards *wildcards);
/* Replaces `out` by a template with <_> for the wildcards. */
void tide__template_print(struct tide_slice text, const struct tide__wildcards *wildcards,
                          struct tide_buf *out);

/* ---- counts.c. Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. Threads: one for each table. ---- */

/* Lines are partitioned by their number of words. If a partition has too many templates, all of
 * them are cut by a word. So memory is bounded, every line counts, and a message with free text
 * shortens few others. */
#define TIDE__PARTITIONS 32u
#define TIDE__PARTITION_TEMPLATES_MAX 512u

struct tide__template {
    struct tide_map_node node;                /* The key is its text. */
    struct tide_logs_pattern_sample *samples; /* Sorted by step. */
    size_t count, capacity;
    uint64_t lines;
};

/* To begin one, set step_count and memory.limits, and zero the rest. */
struct tide__template_table {
    uint32_t step_count;
    struct tide_query_memory memory;
    struct tide__partition {
        struct tide_map templates;
        size_t cut_words; /* Its templates have this many words less than the most. */
    } partitions[TIDE__PARTITIONS];
    struct tide_buf text;
};

void tide__template_table_deinit(struct tide__template_table *table);
/* Implements tide_record_sink.take for a table. Errors: also TIDE_ERR_CORRUPT. */
enum tide_err tide__template_table_take(void *table, struct tide_slice record);
/* Adds the samples of `from` to the entry of a map whose key is table->text. */
TIDE_CHECK_RESULT enum tide_err tide__templates_add(struct tide__template_table *table,
                                                    struct tide_map *map,
                                                    const struct tide__template *from);
void tide__templates_clear(struct tide__template_table *table, struct tide_map *map);

#endif
