/* Estimates how many lines each template has in each step, from some parts of a scan.
 *
 * If a selection is n times as large as a request may read, each n consecutive parts form a
 * stratum, of which one is read. Its chance is proportional to its entries, so that the totals are
 * unbiased. One pass chooses it: each part replaces the choice so far with the chance of its
 * entries among all that the stratum has so far (weighted reservoir sampling).
 *
 * The index says how many entries each part has, and from when to when. That gives the entries of
 * the stratum in each step. A template with a tenth of the lines that were read is then assumed to
 * have a tenth of these, so steps in which nothing was read have their share, too.
 *
 * Source: Cochran, "Sampling techniques", 3rd edition, chapters 5 and 9A. */
#include "sampler_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

/* Many small parts make a better sample than a few large ones. */
#define PART_BYTES ((uint64_t)512 << 10)
#define SAMPLE_PARTS_MIN 64u

/* Consecutive steps. A line of the sample stands for weights[i] lines in step first_step + i. */
struct tide__stratum {
    uint32_t first_step, end_step;
    double *weights;
};

static void part_skip(const struct tide_logs_scan *scan, struct tide_logs_part *part)
{
    void *scratch = NULL;

    (void)scan->read(scan->state, part, &scratch, NULL, NULL, NULL);
}

/* Adds up the bytes that the indexes do not exclude. */
static enum tide_err bytes_count(const struct tide__job *job, uint64_t *bytes)
{
    const struct tide_logs_source *source = job->local->source;
    struct tide_logs_scan scan;
    struct tide_logs_part part;
    enum tide_err err = source->scan(source->context, &job->select, &scan, job->diag);

    if (err != TIDE_OK)
        return err;
    while ((err = scan.next(scan.state, &part, job->diag)) == TIDE_OK) {
        *bytes += part.bytes;
        part_skip(&scan, &part);
    }
    scan.close(scan.state);
    return err == TIDE_END ? TIDE_OK : err;
}

enum tide_err tide__sampler_init(struct tide__sampler *s, struct tide__job *job)
{
    const uint64_t bytes_max = job->request->sample_bytes;
    uint64_t bytes = 0;
    enum tide_err err = bytes_max == 0 ? TIDE_OK : bytes_count(job, &bytes);

    *s = (struct tide__sampler){.job = job, .memory.limits = job->limits};
    if (err != TIDE_OK || bytes <= bytes_max)
        return err;
    s->stratum_parts = (bytes - 1) / bytes_max + 1;
    s->by_step =
        tide_query_memory_calloc(&s->memory, job->request->step_count, sizeof(double), &err);
    job->select.part_bytes =
        bytes_max / SAMPLE_PARTS_MIN < PART_BYTES ? bytes_max / SAMPLE_PARTS_MIN + 1 : PART_BYTES;
    return err;
}

void tide__sampler_deinit(struct tide__sampler *s)
{
    tide_mem_free(s->strata);
    tide_query_memory_deinit(&s->memory);
}

/* Spreads the entries of a part evenly over its time, in s->by_step. */
static void part_spread(struct tide__sampler *s, const struct tide_logs_part *part,
                        struct tide__stratum *stratum)
{
    const struct tide__request *request = s->job->request;
    const int64_t last_ns =
        (part->last_ns < request->end_ns ? part->last_ns : request->end_ns - 1) - request->start_ns;
    const double per_ns = (double)part->entries / ((double)(part->last_ns - part->bound_ns) + 1);

    for (int64_t at_ns = part->bound_ns - request->start_ns; at_ns <= last_ns;) {
        const uint32_t step = (uint32_t)(at_ns / request->step_ns);
        const int64_t rest_ns = request->step_ns - at_ns % request->step_ns;
        const int64_t length_ns = rest_ns <= last_ns - at_ns ? rest_ns : last_ns - at_ns + 1;

        s->by_step[step] += per_ns * (double)length_ns;
        stratum->first_step = step < stratum->first_step ? step : stratum->first_step;
        stratum->end_step = step >= stratum->end_step ? step + 1 : stratum->end_step;
        at_ns += length_ns;
    }
}

/* Moves s->by_step into a new stratum. */
static enum tide_err stratum_add(struct tide__sampler *s, struct tide__stratum stratum,
                                 uint64_t read_entries)
{
    const size_t steps = stratum.end_step > 0 ? stratum.end_step - stratum.first_step : 0;
    enum tide_err err = tide_query_memory_grow(&s->memory, (void **)&s->strata, &s->capacity,
                                               s->count + 1, sizeof(stratum));

    stratum.weights = tide_query_memory_alloc(&s->memory, steps, sizeof(double), &err);
    if (stratum.weights == NULL)
        return err;
    for (size_t i = 0; i < steps; i++) {
        stratum.weights[i] = s->by_step[stratum.first_step + i] / (double)read_entries;
        s->by_step[stratum.first_step + i] = 0;
    }
    s->strata[s->count++] = stratum;
    return TIDE_OK;
}

enum tide_err tide__sampler_next(struct tide__sampler *s, const struct tide_logs_scan *scan,
                                 struct tide_logs_part *out, struct tide_diag *diag)
{
    struct tide__stratum stratum = {.first_step = UINT32_MAX};
    struct tide_logs_part part;
    uint64_t entries;
    enum tide_err err = scan->next(scan->state, out, diag);

    if (err != TIDE_OK)
        return err;
    entries = out->entries;
    part_spread(s, out, &stratum);
    for (uint64_t i = 1;
         i < s->stratum_parts && (err = scan->next(scan->state, &part, diag)) == TIDE_OK; i++) {
        part_spread(s, &part, &stratum);
        entries += part.entries;
        /* The draws are fixed, so that the same data gives the same answer. */
        if (tide_hash64(TIDE_SLICE("sample"), s->count * s->stratum_parts + i) % entries <
            part.entries) {
            part_skip(scan, out);
            *out = part;
        } else {
            part_skip(scan, &part);
        }
    }
    s->job->stats.estimated_lines += entries;
    if (err == TIDE_OK || err == TIDE_END)
        err = stratum_add(s, stratum, out->entries);
    if (err != TIDE_OK)
        part_skip(scan, out);
    return err;
}

void tide__sampler_write(struct tide__sampler *s, const struct tide_logs_pattern_sample *by_stratum,
                         size_t count, struct tide_buf *out)
{
    double carry =
        0.5; /* Fractions of lines go to the next step, so that the sum is rounded once. */

    for (size_t i = 0; i < count; i++) {
        const struct tide__stratum *stratum = &s->strata[by_stratum[i].step];

        for (uint32_t step = stratum->first_step; step < stratum->end_step; step++)
            s->by_step[step] +=
                (double)by_stratum[i].lines * stratum->weights[step - stratum->first_step];
    }
    for (uint32_t step = 0; step < s->job->request->step_count; step++) {
        const uint64_t lines = (uint64_t)(carry + s->by_step[step]);

        carry = carry + s->by_step[step] - (double)lines;
        s->by_step[step] = 0;
        if (lines > 0) {
            tide_buf_uvarint(out, step);
            tide_buf_uvarint(out, lines);
        }
    }
}
