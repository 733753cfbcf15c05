/* Sends the tasks by remote write, and records in the journal what the server has acknowledged. */
#include "import_private.h"

#include "tide/base/clock.h"
#include "tide/codec/protobuf_writer.h"
#include "tide/formats/write_encode.h"

#include <inttypes.h>

/* A request is sent when it has this many samples or bytes. That is large enough that the server's
 * fsync is a small part, and a tenth of what the server accepts (docs/reference/limits.md). */
#define REQUEST_SAMPLES 50000u
#define REQUEST_BYTES ((size_t)4 << 20)
#define JOURNAL_INTERVAL_MS 10000

struct sender {
    struct import_sink sink;
    struct import_transfer *transfer;
    struct import_reading reading;
    struct tide_client *client;
    struct tide_buf series; /* The current TimeSeries: its labels, then samples. */
    size_t label_bytes;
    struct tide_buf body, compressed;
    uint64_t unsent, sent, refused; /* Samples. */
    int64_t journal_due_ms;
};

static void move_series_to_body(struct sender *s)
{
    TIDE_ASSERT(s->label_bytes <= s->series.len);
    if (s->series.len > s->label_bytes)
        tide_protobuf_bytes(&s->body, 1, tide_buf_view(&s->series));
    s->series.len = s->label_bytes;
}

/* The position stays before anything that was refused or unreadable, so the next run tries again.
 */
static void record(struct sender *s, uint64_t position)
{
    TIDE_ASSERT(s->unsent == 0); /* The server has responded to all that was read. */
    if (s->refused == 0 && !s->reading.is_damaged && position > 0)
        tide__import_journal_put(&s->transfer->journal, s->reading.task->id, position);
    s->journal_due_ms = tide_clock_mono_ms() + JOURNAL_INTERVAL_MS;
}

static enum tide_err send_body(struct sender *s, struct tide_diag *diag)
{
    struct tide_client_answer answer;
    enum tide_err err;

    TIDE_ASSERT(s->unsent > 0);
    move_series_to_body(s);
    if (s->series.failed || s->body.failed)
        return TIDE_ERR_NO_MEMORY;
    s->compressed.len = 0;
    err = tide_write_compress(tide_buf_view(&s->body), &s->compressed);
    if (err == TIDE_OK)
        err = tide_client_post(s->client, "/api/v1/write", tide_buf_view(&s->compressed), NULL,
                               &answer, diag);
    if (err != TIDE_OK) /* TIDE_ERR_UNAVAILABLE would be taken for a failure of the source. */
        return tide_diag_err(diag, TIDE_ERR_IO, "%s", tide_err_text(err));
    /* 400: some were refused, and the others are written. */
    if (answer.status != 400 && (answer.status < 200 || answer.status > 299))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the server returned status %ld: %s",
                             answer.status, answer.text);
    if (answer.status != 400 && answer.status != 204 && answer.written == 0) /* A login page. */
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "the response with status %ld confirms no sample: --url does not lead to Tidemark",
            answer.status);
    if (answer.status == 400) {
        s->refused += answer.written < s->unsent ? s->unsent - answer.written : 0;
        if (s->transfer->refusals++ < IMPORT_REFUSALS_PRINTED_MAX)
            fprintf(stderr, "tidemark import: refused: %s\n", answer.text);
    }
    s->sent += s->unsent;
    TIDE_ASSERT(s->refused <= s->sent);
    s->reading.import->samples += s->unsent;
    s->body.len = s->unsent = 0;
    if (tide_clock_mono_ms() >= s->journal_due_ms)
        record(s, s->reading.position);
    tide__import_progress(s->reading.import, 0, false);
    return TIDE_OK;
}

static enum tide_err on_series(struct import_sink *sink, struct tide_labels labels,
                               struct tide_diag *diag)
{
    struct sender *s = (struct sender *)sink;

    (void)diag;
    move_series_to_body(s);
    s->series.len = 0;
    tide_write_encode_labels(&s->series, labels);
    s->label_bytes = s->series.len;
    return TIDE_OK;
}

static enum tide_err on_samples(struct import_sink *sink, const struct tide_series_samples *run,
                                struct tide_diag *diag)
{
    struct sender *s = (struct sender *)sink;

    if (run->histograms == NULL)
        tide_write_encode_floats(&s->series, run->times_ms, run->values, run->count);
    for (size_t i = 0; run->histograms != NULL && i < run->count; i++)
        tide_write_encode_histogram(&s->series, run->times_ms[i], run->histograms[i]);
    s->unsent += run->count;
    return s->unsent >= REQUEST_SAMPLES || s->body.len + s->series.len >= REQUEST_BYTES
               ? send_body(s, diag)
               : TIDE_OK;
}

static enum tide_err send_task(void *context, size_t index, struct tide_diag *diag)
{
    struct import_transfer *transfer = context;
    struct import *import = transfer->import;
    const struct import_task *task = &import->plan.tasks[index];
    /* A server still gets samples for a range that has not ended. */
    const bool is_final = task->block_count > 0 || task->range.end_ms <= tide_clock_wall_ms();
    struct tide_client_options target = import->options->target;
    struct sender s = {.sink = {.series = on_series, .samples = on_samples},
                       .transfer = transfer,
                       .reading = {.import = import,
                                   .task = task,
                                   .range = task->range,
                                   .skip = tide__import_journal_get(&transfer->journal, task->id),
                                   .share = task->share}};
    enum tide_err err;

    if (s.reading.skip == IMPORT_TASK_DONE) {
        tide__import_progress(import, task->share, true);
        return TIDE_OK;
    }
    if (task->resolution_ms > 0)
        return tide__import_upload(transfer, &s.reading, diag);
    target.tenant = task->tenant[0] != '\0' ? task->tenant : NULL;
    target.header = import->options->within_limits ? NULL : "X-Tidemark-Import: true";
    err = tide_client_new(&target, &s.client, diag);
    if (err == TIDE_OK)
        err = tide__import_read(&s.reading, &s.sink, diag);
    if (err == TIDE_OK && s.unsent > 0)
        err = send_body(&s, diag);
    if (err == TIDE_OK && is_final)
        record(&s, IMPORT_TASK_DONE);
    if (err == IMPORT_INTERRUPTED) /* The next attempt counts them again. */
        import->samples -= s.sent;
    else
        transfer->refused += s.refused;
    transfer->deleted += s.reading.deleted;
    tide_client_free(s.client);
    tide_buf_deinit(&s.series);
    tide_buf_deinit(&s.body);
    tide_buf_deinit(&s.compressed);
    return err;
}

int tide__import_send(struct import *import)
{
    struct import_transfer transfer = {.import = import};
    struct tide_diag diag = {""};
    const enum tide_err err = tide__import_journal_open(import->options, &transfer.journal, &diag);
    int status = TIDE_IMPORT_EXIT_FAILED;

    if (err == TIDE_OK) {
        printf("exemplars and metadata are not imported\n");
        tide__import_run(import, import->plan.task_count, send_task, &transfer);
        printf("%s %" PRIu64 " samples, %" PRIu64 " of them refused",
               import->has_failed ? "failed after" : "sent", atomic_load(&import->samples),
               atomic_load(&transfer.refused));
        if (transfer.deleted > 0)
            printf("; %" PRIu64 " deleted ones were left out", atomic_load(&transfer.deleted));
        status = tide__import_finish(import, transfer.refused == 0);
    } else {
        tide__import_fail(import, err, &diag);
    }
    tide__import_journal_close(&transfer.journal, status == TIDE_IMPORT_EXIT_DONE);
    return status;
}
