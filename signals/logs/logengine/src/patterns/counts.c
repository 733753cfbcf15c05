/* Counts lines by template and step, in bounded memory.
 *
 * Lines are partitioned by their number of words. When a partition has too many templates, all of
 * them lose their last word. Those that become equal are merged, and their counts are added. This
 * repeats until few enough are left. Later lines of the partition are cut in the same way.
 *
 * Each thread has its own table, and the querier merges all of them in another. A record says how
 * far its partition was cut, and the querier cuts at least as far. A part of the lines never needs
 * a deeper cut than all of them. So a partition ends with the longest templates of which it can
 * hold all, however the lines were divided among threads and ingesters. */
#include "patterns_private.h"

#include "sampler_private.h"

#include "tide/base/mem.h"
#include "tide/base/search.h"

void tide__templates_clear(struct tide__template_table *table, struct tide_map *map)
{
    TIDE_MAP_EACH (struct tide__template, t, map) {
        tide_query_memory_release(&table->memory,
                                  sizeof(*t) + t->node.key.len + t->capacity * sizeof(*t->samples));
        tide_mem_free(t->samples);
    }
    tide_map_clear(map, tide_mem_free);
}

void tide__template_table_deinit(struct tide__template_table *table)
{
    for (size_t i = 0; i < TIDE__PARTITIONS; i++)
        tide__templates_clear(table, &table->partitions[i].templates);
    tide_buf_deinit(&table->text);
    tide_query_memory_deinit(&table->memory);
}

/* Finds or adds the entry for table->text. */
static enum tide_err template_get(struct tide__template_table *table, struct tide_map *map,
                                  struct tide__template **out)
{
    const struct tide_slice text = tide_buf_view(&table->text);
    enum tide_err err;

    if (table->text.failed)
        return TIDE_ERR_NO_MEMORY;
    *out = tide_map_get(map, text);
    if (*out != NULL)
        return TIDE_OK;
    err = tide_query_memory_charge(&table->memory, sizeof(**out) + text.len);
    if (err != TIDE_OK)
        return err;
    *out = tide_map_add(map, text, sizeof(**out));
    return *out == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err sample_add(struct tide__template_table *table, struct tide__template *t,
                                struct tide_logs_pattern_sample sample)
{
    size_t at = 0, end = t->count;

    TIDE_SEARCH(at, end, middle, t->samples[middle].step < sample.step);
    if (at == t->count || t->samples[at].step != sample.step) {
        const enum tide_err err = tide_query_memory_grow(
            &table->memory, (void **)&t->samples, &t->capacity, t->count + 1, sizeof(sample));

        if (err != TIDE_OK)
            return err;
        memmove(t->samples + at + 1, t->samples + at, (t->count++ - at) * sizeof(sample));
        t->samples[at] = (struct tide_logs_pattern_sample){.step = sample.step};
    }
    t->samples[at].lines += sample.lines;
    t->lines += sample.lines;
    return TIDE_OK;
}

enum tide_err tide__templates_add(struct tide__template_table *table, struct tide_map *map,
                                  const struct tide__template *from)
{
    struct tide__template *to = NULL;
    enum tide_err err = template_get(table, map, &to);

    for (size_t i = 0; err == TIDE_OK && i < from->count; i++)
        err = sample_add(table, to, from->samples[i]);
    return err;
}

/* Sets table->text to a template as a partition has it. */
static void cut(struct tide__template_table *table, const struct tide__partition *partition,
                struct tide_slice text)
{
    (void)tide__template_of(text, TIDE__TEMPLATE_WORDS_MAX - partition->cut_words, &table->text);
    if (partition->cut_words == TIDE__TEMPLATE_WORDS_MAX) { /* Leading delimiters vary, too. */
        tide_buf_reset(&table->text);
        tide_buf_str(&table->text, "<_>");
    }
}

/* Cuts at least cut_words words, and as many as the limit on templates requires. */
static enum tide_err partition_bound(struct tide__template_table *table,
                                     struct tide__partition *partition, size_t cut_words)
{
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && (partition->cut_words < cut_words ||
                              partition->templates.count > TIDE__PARTITION_TEMPLATES_MAX)) {
        struct tide_map longer = partition->templates;

        partition->templates = (struct tide_map){0};
        partition->cut_words =
            partition->cut_words < cut_words ? cut_words : partition->cut_words + 1;
        err = tide_query_check(table->memory.limits);
        for (const struct tide__template *t = tide_map_first(&longer); err == TIDE_OK && t != NULL;
             t = tide_map_next(t)) {
            cut(table, partition, t->node.key);
            err = tide__templates_add(table, &partition->templates, t);
        }
        tide__templates_clear(table, &longer);
    }
    return err;
}

/* ---- Records ---- */

static enum tide_err table_send(const struct tide__template_table *table,
                                struct tide__sampler *sampler, struct tide_record_sink sink)
{
    struct tide_buf record = {0};
    enum tide_err err = TIDE_OK;

    for (size_t p = 0; p < TIDE__PARTITIONS; p++) {
        for (const struct tide__template *t = tide_map_first(&table->partitions[p].templates);
             err == TIDE_OK && t != NULL; t = tide_map_next(t)) {
            tide_buf_byte(&record, TIDE__PATTERNS);
            tide_buf_uvarint(&record, p);
            tide_buf_uvarint(&record, table->partitions[p].cut_words);
            tide_buf_bytes(&record, t->node.key);
            if (sampler->stratum_parts > 0)
                tide__sampler_write(sampler, t->samples, t->count, &record);
            for (size_t i = 0; sampler->stratum_parts == 0 && i < t->count; i++) {
                tide_buf_uvarint(&record, t->samples[i].step);
                tide_buf_uvarint(&record, t->samples[i].lines);
            }
            err = tide_query_check(table->memory.limits);
            if (err == TIDE_OK)
                err = tide_record_send(sink, &record);
        }
    }
    tide_buf_deinit(&record);
    return err;
}

enum tide_err tide__template_table_take(void *context, struct tide_slice record)
{
    struct tide__template_table *table = context;
    struct tide_reader in = tide_reader(record);
    const uint8_t kind = tide_get_byte(&in);
    struct tide__partition *partition =
        &table->partitions[tide_get_uvarint_max(&in, TIDE__PARTITIONS - 1)];
    const size_t cut_words = (size_t)tide_get_uvarint_max(&in, TIDE__TEMPLATE_WORDS_MAX);
    const struct tide_slice text = tide_get_bytes(&in);
    struct tide__template *t = NULL;
    enum tide_err err;

    if (kind != TIDE__PATTERNS || text.len == 0)
        return TIDE_ERR_CORRUPT;
    cut(table, partition, text);
    err = template_get(table, &partition->templates, &t);
    while (err == TIDE_OK && in.rest.len > 0) {
        const uint32_t step = (uint32_t)tide_get_uvarint_max(&in, table->step_count - 1);

        err = sample_add(table, t, (struct tide_logs_pattern_sample){step, tide_get_uvarint(&in)});
    }
    if (err == TIDE_OK)
        err = tide_get_ok(&in);
    return err == TIDE_OK ? partition_bound(table, partition, cut_words) : err;
}

/* ---- The ingester's side ---- */

struct counter {
    const struct tide__request *request;
    struct tide__template_table *tables; /* One for each thread. */
    struct tide__sampler sampler;
    /* Each thread's part is in one stratum. Tables have them as steps. */
    uint32_t strata[TIDE_SCAN_THREADS_MAX];
};

static enum tide_err next_sampled(void *context, struct tide__worker *worker,
                                  const struct tide_logs_scan *scan, struct tide_logs_part *out)
{
    struct counter *counter = context;

    counter->strata[worker->slot] = (uint32_t)counter->sampler.count;
    return tide__sampler_next(&counter->sampler, scan, out, &worker->diag);
}

static enum tide_err count_line(struct tide__template_table *table, struct tide_slice line,
                                uint32_t step)
{
    const size_t words = tide__template_of(line, TIDE__TEMPLATE_WORDS_MAX, &table->text);
    struct tide__partition *partition = &table->partitions[words % TIDE__PARTITIONS];
    struct tide__template *t = NULL;
    enum tide_err err;

    if (partition->cut_words > 0)
        cut(table, partition, line);
    err = template_get(table, &partition->templates, &t);
    if (err == TIDE_OK)
        err = sample_add(table, t, (struct tide_logs_pattern_sample){step, 1});
    return err == TIDE_OK ? partition_bound(table, partition, 0) : err;
}

static enum tide_err take_batch(void *context, struct tide__worker *worker,
                                const struct tide_logs_batch *batch)
{
    const struct counter *counter = context;
    const struct tide__request *request = counter->request;
    struct tide_logql_row row;
    enum tide_err err =
        tide_logql_runner_begin(worker->runner, batch, tide__batch_search(batch, request->start_ns),
                                tide__batch_search(batch, request->end_ns), false);

    while (err == TIDE_OK && (err = tide_logql_runner_next(worker->runner, &row)) == TIDE_OK) {
        const int64_t step =
            counter->sampler.stratum_parts > 0
                ? counter->strata[worker->slot]
                : (batch->times_ns[row.index] - request->start_ns) / request->step_ns;

        worker->matches++;
        if (row.line.len > 0)
            err = count_line(&counter->tables[worker->slot], row.line, (uint32_t)step);
    }
    return err == TIDE_END ? TIDE_OK : err;
}

enum tide_err tide__job_patterns(struct tide__job *job)
{
    const struct tide_logql_output lines_only = {.needs_lines = true, .grouping.written = true};
    enum tide_err err = tide__scan_compile(job, &job->query.root->u.log, &lines_only);
    struct counter counter = {.request = job->request,
                              .tables = tide_query_memory_array(&job->memory, job->threads,
                                                                sizeof(*counter.tables), &err)};

    if (counter.tables == NULL || job->request->step_count == 0)
        return err;
    for (unsigned slot = 0; slot < job->threads; slot++)
        counter.tables[slot].memory.limits = job->limits;
    err = tide__sampler_init(&counter.sampler, job);
    if (err == TIDE_OK)
        err = tide__scan(
            job, (struct tide__consumer){take_batch, NULL, &counter,
                                         counter.sampler.stratum_parts > 0 ? next_sampled : NULL});
    for (unsigned slot = 0; slot < job->threads; slot++) {
        if (err == TIDE_OK)
            err = table_send(&counter.tables[slot], &counter.sampler, job->sink);
        tide__template_table_deinit(&counter.tables[slot]);
    }
    tide__sampler_deinit(&counter.sampler);
    return err;
}
