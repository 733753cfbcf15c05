/* A command-line client of an object store, also for tests/object. Each line is a command, and gets
 * a response line that begins with "ok" or with the name of an error.
 *
 *   object_tool URL [deadline_ms=N] [stall_ms=N] [part_bytes=N] [connections_max=N] [path_style=1]
 *                   [sse=TEXT] [sse_kms_key_id=TEXT] [storage_class=TEXT]
 *
 *   put NAME PATH          open NAME [SIZE]: the object to read from then on; prints its size
 *   remove NAME            read OFFSET LEN PATH: into a file
 *   list [PREFIX]          readers THREADS TIMES: ranges of it by many, compared with one read
 *   copy FROM TO           metrics */
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/object/object.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#define READERS_MAX 64

struct session {
    struct tide_objects *store;
    struct tide_blob blob;
    struct tide_buf response;
};

static bool set_option(struct tide_objects_options *options, const char *text)
{
    const char *value = strchr(text, '=');
    long long n;

    if (value == NULL)
        return false;
    n = strtoll(value + 1, NULL, 10);
    if (strncmp(text, "deadline_ms=", 12) == 0)
        options->deadline_ms = n;
    else if (strncmp(text, "stall_ms=", 9) == 0)
        options->stall_ms = n;
    else if (strncmp(text, "part_bytes=", 11) == 0)
        tide_knobs.upload_part_bytes = (size_t)n;
    else if (strncmp(text, "connections_max=", 16) == 0)
        options->connections_max = (size_t)n;
    else if (strncmp(text, "path_style=", 11) == 0)
        options->path_style = n != 0;
    else if (strncmp(text, "sse=", 4) == 0)
        options->sse = value + 1;
    else if (strncmp(text, "sse_kms_key_id=", 15) == 0)
        options->sse_kms_key_id = value + 1;
    else if (strncmp(text, "storage_class=", 14) == 0)
        options->storage_class = value + 1;
    else
        return false;
    return true;
}

static bool add_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    tide_buf_printf(context, " %s=%llu@%lld", name, (unsigned long long)size,
                    (long long)modified_ms);
    return true;
}

static enum tide_err read_to_file(struct session *session, uint64_t offset, size_t len,
                                  const char *path, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    struct tide_buf bytes = {0};
    enum tide_err err = session->blob.read(session->blob.context, offset, len, &bytes, diag);

    if (err == TIDE_OK)
        err = tide_file_writer_begin(path, &writer, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&bytes), diag);
    if (err == TIDE_OK)
        err = tide_file_writer_commit(writer, diag);
    else
        tide_file_writer_abort(writer);
    tide_buf_deinit(&bytes);
    return err;
}

struct reader {
    const struct tide_blob *blob;
    struct tide_slice all;
    int times;
    uint64_t seed;
    enum tide_err err;
};

static void *read_ranges(void *context)
{
    struct reader *reader = context;

    for (int i = 0; i < reader->times && reader->err == TIDE_OK; i++) {
        uint64_t chance = tide_hash64((struct tide_slice){(uint8_t *)&i, sizeof(i)}, reader->seed);
        size_t offset = (size_t)(chance % reader->all.len);
        size_t len = (size_t)((chance >> 32) % (reader->all.len - offset)) + 1;
        struct tide_buf got = {0};

        reader->err = reader->blob->read(reader->blob->context, offset, len, &got, NULL);
        if (reader->err == TIDE_OK &&
            (got.len != len || memcmp(got.ptr, reader->all.ptr + offset, len) != 0))
            reader->err = TIDE_ERR_CORRUPT;
        tide_buf_deinit(&got);
    }
    return NULL;
}

static enum tide_err run_readers(struct session *session, int threads, int times,
                                 struct tide_diag *diag)
{
    pthread_t ids[READERS_MAX];
    struct reader readers[READERS_MAX];
    struct tide_buf all = {0};
    enum tide_err err =
        session->blob.read(session->blob.context, 0, (size_t)session->blob.size, &all, diag);

    if (err != TIDE_OK || threads > READERS_MAX)
        return err != TIDE_OK ? err : TIDE_ERR_TOO_LARGE;
    for (int i = 0; i < threads; i++) {
        readers[i] =
            (struct reader){&session->blob, tide_buf_view(&all), times, (uint64_t)i, TIDE_OK};
        if (pthread_create(&ids[i], NULL, read_ranges, &readers[i]) != 0)
            abort();
    }
    for (int i = 0; i < threads; i++) {
        pthread_join(ids[i], NULL);
        err = readers[i].err != TIDE_OK ? readers[i].err : err;
    }
    tide_buf_deinit(&all);
    return err;
}

/* The samples of this library, a blank before each. */
static void add_metrics(struct tide_buf *out)
{
    struct tide_buf text = {0};
    char *line;
    char *rest;

    tide_metrics_write(&text);
    tide_buf_byte(&text, '\0');
    line = strtok_r((char *)text.ptr, "\n", &rest);
    for (; line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        char *value = strrchr(line, ' ');

        if (strncmp(line, "tide_object_", 12) == 0 && value != NULL)
            tide_buf_printf(out, " %.*s=%s", (int)(value - line), line, value + 1);
    }
    tide_buf_deinit(&text);
}

static enum tide_err obey(struct session *session, char *line, struct tide_diag *diag)
{
    char *words[4] = {""};
    char *rest = NULL;
    int count = 0;

    for (char *word = strtok_r(line, " \n", &rest); word != NULL && count < 4;
         word = strtok_r(NULL, " \n", &rest))
        words[count++] = word;
    if (strcmp(words[0], "put") == 0 && count == 3)
        return tide_objects_put(session->store, words[1], words[2], diag);
    if (strcmp(words[0], "copy") == 0 && count == 3)
        return tide_objects_copy(session->store, words[1], words[2], diag);
    if (strcmp(words[0], "remove") == 0 && count == 2)
        return tide_objects_remove(session->store, words[1], diag);
    if (strcmp(words[0], "list") == 0 && count <= 2)
        return tide_objects_list(session->store, count == 2 ? words[1] : "", add_object,
                                 &session->response, diag);
    if (strcmp(words[0], "open") == 0 && (count == 2 || count == 3)) {
        enum tide_err err;

        tide_blob_close(&session->blob);
        err = tide_objects_get_sized(session->store, words[1],
                                     count == 3 ? strtoull(words[2], NULL, 10) : 0, &session->blob,
                                     diag);
        if (err == TIDE_OK)
            tide_buf_printf(&session->response, " %llu", (unsigned long long)session->blob.size);
        return err;
    }
    if (strcmp(words[0], "read") == 0 && count == 4 && session->blob.close != NULL)
        return read_to_file(session, strtoull(words[1], NULL, 10),
                            (size_t)strtoull(words[2], NULL, 10), words[3], diag);
    if (strcmp(words[0], "readers") == 0 && count == 3 && session->blob.close != NULL)
        return run_readers(session, atoi(words[1]), atoi(words[2]), diag);
    if (strcmp(words[0], "metrics") == 0) {
        add_metrics(&session->response);
        return TIDE_OK;
    }
    return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED, "no such command");
}

static void response(struct session *session, enum tide_err err, const struct tide_diag *diag)
{
    if (err == TIDE_OK)
        printf("ok%.*s\n", TIDE_SLICE_ARGS(tide_buf_view(&session->response)));
    else
        printf("%s %s\n", tide_err_name(err), diag->text);
    fflush(stdout);
    session->response.len = 0;
}

int main(int argc, char **argv)
{
    struct tide_objects_options options = {0};
    struct session session = {0};
    struct tide_diag diag = {""};
    char line[2048];
    enum tide_err err;

    for (int i = 2; i < argc; i++) {
        if (!set_option(&options, argv[i])) {
            fprintf(stderr, "object_tool: %s: no such option\n", argv[i]);
            return 2;
        }
    }
    if (argc < 2) {
        fprintf(stderr, "usage: object_tool URL [OPTION=VALUE]...\n");
        return 2;
    }
    signal(SIGPIPE, SIG_IGN);
    options.url = argv[1];
    err = tide_objects_open(&options, &session.store, &diag);
    response(&session, err, &diag);
    while (err == TIDE_OK && fgets(line, sizeof(line), stdin) != NULL) {
        diag.text[0] = '\0';
        response(&session, obey(&session, line, &diag), &diag);
    }
    tide_blob_close(&session.blob);
    tide_buf_deinit(&session.response);
    tide_objects_close(session.store);
    return err == TIDE_OK ? 0 : 1;
}
