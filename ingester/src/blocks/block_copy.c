/* Copies a block from one object store to another, for migrations and for tiering. */
#include "blocks_private.h"

#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"

#include <unistd.h>

/* Queries and writes must hardly notice it. Checkpoints are sent at the same rate. */
#define BYTES_PER_S (UINT64_C(64) << 20)
#define PIECE_BYTES (UINT64_C(4) << 20)

/* Waits as long as the limit demands after reading some bytes. */
static void throttle(struct copier *copier, uint64_t bytes)
{
    const int64_t now_ns = tide_clock_mono_ns();

    if (copier->ready_ns < now_ns)
        copier->ready_ns = now_ns;
    copier->ready_ns += (int64_t)(bytes * 1000000000 / BYTES_PER_S);
    tide_worker_sleep(copier->worker, (copier->ready_ns - now_ns) / 1000000);
}

/* Reads a whole object and hashes it into *hash. Appends it to writer, unless that is NULL. */
static enum tide_err read_all(struct copier *copier, struct tide_objects *objects, const char *name,
                              struct tide_file_writer *writer, uint64_t *hash,
                              struct tide_diag *diag)
{
    struct tide_buf piece = {0};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    for (uint64_t at = 0; err == TIDE_OK && at < blob.size; at += piece.len) {
        const uint64_t left = blob.size - at;

        piece.len = 0;
        err = blob.read(blob.context, at, (size_t)(left < PIECE_BYTES ? left : PIECE_BYTES), &piece,
                        diag);
        if (err != TIDE_OK)
            break;
        *hash = tide_hash64(tide_buf_view(&piece), *hash);
        if (writer != NULL)
            err = tide_file_writer_add(writer, tide_buf_view(&piece), diag);
        throttle(copier, piece.len);
        if (err == TIDE_OK && copier->stop)
            err = TIDE_ERR_CANCELED;
    }
    tide_buf_deinit(&piece);
    tide_blob_close(&blob);
    return err;
}

static enum tide_err download(struct copier *copier, const struct block_copy *copy, uint64_t *hash,
                              struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    enum tide_err err = tide_file_writer_begin(copier->path, &writer, diag);

    if (err == TIDE_OK)
        err = read_all(copier, copy->from, copy->name, writer, hash, diag);
    if (err == TIDE_OK)
        return tide_file_writer_commit(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

static enum tide_err read_back(struct copier *copier, const struct block_copy *copy,
                               uint64_t expected, struct tide_diag *diag)
{
    uint64_t hash = 0;
    const enum tide_err err = read_all(copier, copy->to, copy->new_name, NULL, &hash, diag);

    if (err == TIDE_OK && hash != expected)
        return tide_diag_err(diag, TIDE_ERR_IO, "the copy %s differs from the original",
                             copy->new_name);
    return err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_CORRUPT ? TIDE_ERR_IO : err;
}

enum tide_err tide__block_copy(struct copier *copier, const struct block_copy *copy,
                               struct tide_diag *diag)
{
    struct tide_blob file;
    uint64_t hash = 0;
    enum tide_err err = download(copier, copy, &hash, diag);

    if (err == TIDE_OK)
        err = tide_blob_open_file(copier->path, &file, diag);
    if (err == TIDE_OK)
        err = tide__block_verify(copier->ingester, copy->shard, copy->name, &file, diag);
    if (err == TIDE_OK)
        err = tide_objects_put(copy->to, copy->new_name, copier->path, diag);
    (void)unlink(copier->path);
    return err == TIDE_OK && copy->reads_back ? read_back(copier, copy, hash, diag) : err;
}
