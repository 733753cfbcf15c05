#include "cli.h"

#include "http_client.h"
#include "options.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/formats/tsdb_block.h"
#include "tide/formats/write_encode.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/stat.h>

/* A request is sent when it has this many samples or bytes. That is large enough that the server's
 * fsync is a small part, and a tenth of what the server accepts (docs/limits.md). */
#define REQUEST_SAMPLES 20000u
#define REQUEST_BYTES ((size_t)4 << 20)
#define PROGRESS_MS 10000
#define REFUSALS_TOLD_MAX 10

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_REFUSALS = 3 };

static const char usage[] =
    "Usage: tidemark import --url http://HOST:PORT [options] PATH...\n"
    "\n"
    "Imports Prometheus TSDB blocks into a running Tidemark. PATH is a Prometheus data\n"
    "directory, a snapshot, or a single block. The import is idempotent and can run beside\n"
    "other writers.\n";

struct added_label {
    struct tide_label label;
    bool from_block; /* Thanos keeps a label of this name beside the block. */
};

struct import {
    struct http_client *client;
    struct tide_labels flag_labels; /* From --label. */
    struct added_label *added;      /* Labels from --label and from the current block. */
    size_t added_count;
    size_t added_capacity;
    struct tide_label *pairs; /* The labels of the current series, with those that are added. */
    size_t pair_capacity;
    struct tide_arena *names; /* Memory of the names of renamed labels. */
    struct tide_buf labels;   /* Their records. */
    struct tide_buf body;
    struct tide_buf compressed;
    uint64_t body_samples;
    struct tide_sample *samples; /* Room for a run. */
    size_t sample_capacity;
    struct tide_histogram *histograms;
    size_t histogram_capacity;

    uint64_t sent, refused, deleted;
    unsigned left_out;         /* Blocks whose time is not there in another form. */
    unsigned read, unreadable; /* Blocks that could be read to their end, and the others. */
    bool send_failed;
    unsigned refusals_printed;
    int64_t printed_ms; /* When progress was last printed. */
};

/* ---- Sending ---- */

static enum tide_err send_body(struct import *import, struct tide_diag *diag)
{
    struct http_answer answer;
    enum tide_err err = tide_buf_ok(&import->body);

    if (err != TIDE_OK || import->body_samples == 0)
        return err;
    import->send_failed = true;
    import->compressed.len = 0;
    err = tide_write_compress(tide_buf_view(&import->body), &import->compressed);
    if (err == TIDE_OK)
        err = http_client_post(import->client, "/api/v1/write", tide_buf_view(&import->compressed),
                               NULL, &answer, diag);
    if (err != TIDE_OK)
        return err;
    /* 400: some were refused, and the others are written. */
    if (answer.status != 400 && (answer.status < 200 || answer.status > 299))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the server returned status %ld: %s",
                             answer.status, answer.text);
    if (answer.status == 400) {
        import->refused += import->body_samples - (answer.written < import->body_samples ? answer.written
                                                   : import->body_samples);
        if (import->refusals_printed++ < REFUSALS_TOLD_MAX)
            fprintf(stderr, "tidemark import: refused: %s\n", answer.text);
    }
    import->send_failed = false;
    import->sent += import->body_samples;
    import->body.len = 0;
    import->body_samples = 0;
    return TIDE_OK;
}

static enum tide_err add_floats(struct import *import, const struct tide_series_samples *run)
{
    enum tide_err err = tide_mem_grow((void **)&import->samples, &import->sample_capacity,
                                      run->count, sizeof(*import->samples));

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < run->count; i++)
        import->samples[i] = (struct tide_sample){.ts_ms = run->times_ms[i],
                                                  .bits = tide_value_bits(run->values[i])};
    tide_write_encode_run(&import->body, tide_buf_view(&import->labels), import->samples,
                          run->count, NULL, 0);
    return TIDE_OK;
}

static enum tide_err add_histograms(struct import *import, struct tide_labels labels,
                                    const struct tide_series_samples *run)
{
    struct tide_write_histograms histograms = {.times_ms = run->times_ms, .count = run->count};
    enum tide_err err = tide_mem_grow((void **)&import->histograms, &import->histogram_capacity,
                                      run->count, sizeof(*import->histograms));

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < run->count; i++)
        import->histograms[i] = *run->histograms[i];
    histograms.items = import->histograms;
    tide_write_encode_histograms(&import->body, labels, &histograms);
    return TIDE_OK;
}

/* ---- Blocks ---- */

static void report_progress(struct import *import, uint64_t before,
                            const struct tide_tsdb_folder *folder)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms - import->printed_ms < PROGRESS_MS)
        return;
    import->printed_ms = now_ms;
    printf("  %" PRIu64 " of %" PRIu64 " samples\n", import->sent - before, folder->meta.samples);
    fflush(stdout);
}

/* Gathers the labels that the series of a block get: from --label, then from the block's folder. */
static enum tide_err gather_labels(struct import *import, const struct tide_tsdb_folder *folder)
{
    const size_t most = import->flag_labels.count + folder->labels.count;
    enum tide_err err = tide_mem_grow((void **)&import->added, &import->added_capacity, most,
                                      sizeof(*import->added));

    if (err != TIDE_OK)
        return err;
    import->added_count = 0;
    for (size_t i = 0; i < import->flag_labels.count; i++)
        import->added[import->added_count++] = (struct added_label){
            import->flag_labels.pairs[i],
            tide_labels_get(folder->labels, import->flag_labels.pairs[i].name).len > 0};
    for (size_t i = 0; i < folder->labels.count; i++)
        if (tide_labels_get(import->flag_labels, folder->labels.pairs[i].name).len == 0)
            import->added[import->added_count++] =
                (struct added_label){folder->labels.pairs[i], true};
    return TIDE_OK;
}

/* Renames a label of a series, as Prometheus does if a scraped label conflicts with one of its own.
 */
static enum tide_err rename_own(struct import *import, struct tide_labels own,
                                struct tide_slice *name)
{
    const struct tide_slice prefix = TIDE_SLICE("exported_");

    do {
        const struct tide_slice before = *name;
        uint8_t *text = tide_arena_alloc(import->names, prefix.len + before.len);

        if (text == NULL)
            return TIDE_ERR_NO_MEMORY;
        memcpy(text, prefix.ptr, prefix.len);
        memcpy(text + prefix.len, before.ptr, before.len);
        *name = (struct tide_slice){text, prefix.len + before.len};
    } while (tide_labels_get(own, *name).len > 0);
    return TIDE_OK;
}

/* Adds labels to those of a series. A label that Thanos keeps beside the block says where the
 * series is from. It wins over a label of the same name, which Thanos drops and we rename if its
 * value differs. Any other label is added only if the series has none of its name. */
static enum tide_err add_labels(struct import *import, struct tide_labels *labels)
{
    const struct tide_labels own = *labels;
    size_t count = own.count;
    enum tide_err err = tide_mem_grow((void **)&import->pairs, &import->pair_capacity,
                                      count + import->added_count, sizeof(*import->pairs));

    if (err != TIDE_OK || import->added_count == 0)
        return err;
    tide_arena_reset(import->names);
    for (size_t i = 0; i < own.count; i++)
        import->pairs[i] = own.pairs[i];
    for (size_t i = 0; i < import->added_count && err == TIDE_OK; i++) {
        const struct added_label *added = &import->added[i];
        size_t at = 0;

        while (at < own.count && !tide_slice_eq(own.pairs[at].name, added->label.name))
            at++;
        if (at < own.count &&
            (!added->from_block || tide_slice_eq(own.pairs[at].value, added->label.value)))
            continue;
        if (at < own.count)
            err = rename_own(import, own, &import->pairs[at].name);
        import->pairs[count++] = added->label;
    }
    tide_labels_sort(import->pairs, count);
    *labels = (struct tide_labels){import->pairs, count};
    return err;
}

static enum tide_err import_series(struct import *import, struct tide_tsdb_reader *reader,
                                   struct tide_labels labels, struct tide_diag *diag)
{
    struct tide_series_samples run;
    enum tide_err err = add_labels(import, &labels);

    if (err != TIDE_OK)
        return err;
    import->labels.len = 0;
    tide_write_encode_labels(&import->labels, labels);
    while ((err = tide_tsdb_next_samples(reader, &run, diag)) == TIDE_OK) {
        err = run.histograms != NULL ? add_histograms(import, labels, &run)
                                     : add_floats(import, &run);
        import->body_samples += run.count;
        if (err == TIDE_OK &&
            (import->body_samples >= REQUEST_SAMPLES || import->body.len >= REQUEST_BYTES))
            err = send_body(import, diag);
        if (err != TIDE_OK)
            return err;
    }
    return err == TIDE_END ? tide_buf_ok(&import->labels) : err;
}

static void report_unreadable(struct import *import, const char *why)
{
    import->unreadable++;
    fprintf(stderr, "tidemark import: %s; continuing with the next block\n", why);
}

static enum tide_err import_block(struct import *import, const struct tide_tsdb_folder *folder,
                                  struct tide_diag *diag)
{
    const uint64_t before = import->sent;
    struct tide_tsdb_reader *reader = NULL;
    struct tide_labels labels;
    uint64_t deleted;
    enum tide_err err = gather_labels(import, folder);

    if (err == TIDE_OK)
        err = tide_tsdb_open(folder->path, &reader, diag);
    while (err == TIDE_OK) {
        err = tide_tsdb_next_series(reader, &labels, diag);
        if (err != TIDE_OK)
            break;
        err = import_series(import, reader, labels, diag);
        report_progress(import, before, folder);
    }
    if (err == TIDE_END) {
        deleted = tide_tsdb_deleted_samples(reader);
        import->read++;
        import->deleted += deleted;
        if (deleted > 0)
            printf("  %" PRIu64 " of them are deleted, and left out\n", deleted);
        err = send_body(import, diag);
    } else if (!import->send_failed && err != TIDE_ERR_NO_MEMORY) {
        report_unreadable(import, diag->text);
        diag->text[0] = '\0';
        err = send_body(import, diag);
    }
    tide_tsdb_close(reader);
    return err;
}

/* A running Prometheus keeps the last hours in its log, which has no blocks yet. */
static void warn_of_log(const char *path)
{
    struct tide_buf wal = {0};
    struct stat info;

    tide_buf_printf(&wal, "%s/wal", path);
    tide_buf_byte(&wal, 0);
    if (tide_buf_ok(&wal) == TIDE_OK && stat((const char *)wal.ptr, &info) == 0)
        fprintf(stderr,
                "tidemark import: %s: the WAL is not imported: it has up to three hours of the "
                "newest samples. A snapshot includes them: POST /api/v1/admin/tsdb/snapshot\n",
                (const char *)wal.ptr);
    tide_buf_deinit(&wal);
}

/* Returns whether blocks with samples of the same Prometheus cover the time of a downsampled one.
 */
static bool has_samples_of(const struct tide_tsdb_folders *folders,
                           const struct tide_tsdb_folder *downsampled)
{
    int64_t covered_ms = downsampled->meta.start_ms;

    for (size_t i = 0; i < folders->count; i++) { /* In rising start. */
        const struct tide_tsdb_folder *other = &folders->items[i];

        if (other->resolution_ms == 0 && !other->is_deleted && other->meta.start_ms <= covered_ms &&
            other->meta.end_ms > covered_ms && tide_labels_eq(other->labels, downsampled->labels))
            covered_ms = other->meta.end_ms;
    }
    return covered_ms >= downsampled->meta.end_ms;
}

/* Returns whether a block must be left out, and prints why. */
static bool leave_out(struct import *import, const struct tide_tsdb_folders *folders,
                      const struct tide_tsdb_folder *folder)
{
    if (folder->is_deleted) {
        printf("%s: skipped: it is marked for deletion (deletion-mark.json)\n", folder->path);
        return true;
    }
    if (folder->damage.text[0] != '\0') {
        report_unreadable(import, folder->damage.text);
        return true;
    }
    if (folder->resolution_ms == 0)
        return false;
    if (has_samples_of(folders, folder)) {
        printf("%s: skipped: it is downsampled, and the samples are in other blocks here\n",
               folder->path);
        return true;
    }
    import->left_out++;
    fprintf(
        stderr,
        "tidemark import: %s: not imported: Thanos has downsampled it to a resolution of %" PRId64
        " s, and no other block has the raw samples of this time range\n",
        folder->path, folder->resolution_ms / 1000);
    return true;
}

static enum tide_err import_path(struct import *import, const char *path, struct tide_diag *diag)
{
    struct tide_tsdb_folders folders = {NULL, 0};
    enum tide_err err = tide_tsdb_find(path, &folders, diag);

    if (err == TIDE_OK && folders.count == 0)
        err = tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "%s: no Prometheus block found", path);
    for (size_t i = 0; err == TIDE_OK && i < folders.count; i++) {
        if (leave_out(import, &folders, &folders.items[i]))
            continue;
        printf("%s: %" PRIu64 " series, %" PRIu64 " samples\n", folders.items[i].path,
               folders.items[i].meta.series, folders.items[i].meta.samples);
        fflush(stdout);
        err = import_block(import, &folders.items[i], diag);
    }
    if (err == TIDE_OK)
        warn_of_log(path);
    tide_tsdb_folders_deinit(&folders);
    return err;
}

/* ---- Command line ---- */

/* Returns false if text is not NAME=VALUE. */
static bool parse_label(const char *text, struct tide_label *out)
{
    const char *equals = strchr(text, '=');

    if (equals == NULL || equals == text || equals[1] == '\0')
        return false;
    *out = (struct tide_label){{(const uint8_t *)text, (size_t)(equals - text)},
                               tide_slice_str(equals + 1)};
    return true;
}

struct flags {
    struct http_client_options client;
    struct tide_label labels[OPTION_TEXTS_MAX];
    size_t label_count;
    char **paths;
    int path_count;
};

static int run(struct flags *flags)
{
    struct import import = {.flag_labels = {flags->labels, flags->label_count},
                            .names = tide_arena_new(0),
                            .printed_ms = tide_clock_mono_ms()};
    struct tide_diag diag = {""};
    enum tide_err err = import.names == NULL
                            ? TIDE_ERR_NO_MEMORY
                            : http_client_new(&flags->client, &import.client, &diag);

    for (int i = 0; err == TIDE_OK && i < flags->path_count; i++)
        err = import_path(&import, flags->paths[i], &diag);
    if (err == TIDE_OK && import.read == 0 && import.unreadable > 0)
        err = tide_diag_err(&diag, TIDE_ERR_CORRUPT, "no block could be read completely");
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark import: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    printf("%s %" PRIu64 " samples, %" PRIu64 " of them refused",
           err == TIDE_OK ? "sent" : "failed after", import.sent, import.refused);
    if (import.deleted > 0)
        printf("; %" PRIu64 " deleted ones were left out", import.deleted);
    if (import.left_out > 0)
        printf("; %u downsampled blocks were not imported", import.left_out);
    if (import.unreadable > 0)
        printf("; %u blocks could not be read completely", import.unreadable);
    putchar('\n');
    http_client_free(import.client);
    tide_buf_deinit(&import.labels);
    tide_buf_deinit(&import.body);
    tide_buf_deinit(&import.compressed);
    tide_mem_free(import.added);
    tide_mem_free(import.pairs);
    tide_arena_free(import.names);
    tide_mem_free(import.samples);
    tide_mem_free(import.histograms);
    if (err != TIDE_OK)
        return EXIT_FAILED;
    return import.refused > 0 || import.left_out > 0 || import.unreadable > 0 ? EXIT_REFUSALS
                                                                              : EXIT_DONE;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    struct option_texts labels = {.count = 0};
    const struct option_row rows[] = {
        {"--url URL", OPTION_TEXT, &flags->client.url, "The Tidemark to write to."},
        {"--tenant NAME", OPTION_TEXT, &flags->client.tenant, "The tenant that receives the data."},
        {"--label NAME=VALUE", OPTION_TEXTS, &labels,
         "Add this label to series that lack it, like external_labels. It overrides a Thanos label "
         "in meta.json. May be repeated."},
        HTTP_CLIENT_LOGIN_OPTION(&flags->client.login),
        {"--timeout DURATION", OPTION_TIME, &flags->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    const enum tide_err err =
        options_read(OPTIONS(usage, rows), argc, argv, &flags->path_count, diag);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < labels.count; i++)
        if (!parse_label(labels.items[i], &flags->labels[flags->label_count++]))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "--label: \"%s\" is not NAME=VALUE",
                                 labels.items[i]);
    if (flags->client.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--url http://HOST:PORT is required");
    if (flags->path_count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "expected a Prometheus data directory or block");
    flags->paths = argv + 1;
    return TIDE_OK;
}

int import_cli(int argc, char **argv)
{
    struct flags flags = {.client = {.command = "import", .retry_for_ms = 300000}};
    struct tide_diag diag = {{0}};

    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return options_failure("import", diag.text);
    return run(&flags);
}
