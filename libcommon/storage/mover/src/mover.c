#include "tide/mover/mover.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/log.h"
#include "tide/signal/block_name.h"
#include "tide/signal/block_ops.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

/* A wait for the rate looks at the stop flag this often. */
#define POLL_MS 50
#define RETRY_MS_MIN 1000
#define RETRY_MS_MAX 30000

/* ---- Pacing ----
 *
 * A read is paid for afterwards: it moves ready_ns into the future, and the next read waits until
 * then. So a worker can do other things during that time. */

static int64_t rate_delay_ms(const struct tide_mover *mover)
{
    return (mover->ready_ns - tide_clock_mono_ns()) / 1000000;
}

static enum tide_err check_stop(const struct tide_mover *mover, struct tide_diag *diag)
{
    if (mover->stop != NULL && *mover->stop)
        return tide_diag_err(diag, TIDE_ERR_CANCELED, "the work on blocks was canceled");
    return TIDE_OK;
}

/* Waits until the rate allows a read. Errors: TIDE_ERR_CANCELED. */
static enum tide_err wait_for_rate(const struct tide_mover *mover, struct tide_diag *diag)
{
    enum tide_err err = check_stop(mover, diag);

    while (err == TIDE_OK && rate_delay_ms(mover) > 0) {
        tide_clock_sleep_ms(tide_min_i64(rate_delay_ms(mover), POLL_MS));
        err = check_stop(mover, diag);
    }
    return err;
}

/* Pays for a read. The time that the read itself has taken counts. */
static void charge(struct tide_mover *mover, int64_t began_ns, uint64_t bytes)
{
    if (mover->bytes_per_s == 0)
        return;
    mover->ready_ns = tide_max_i64(mover->ready_ns, began_ns) +
                      (int64_t)((double)bytes * 1e9 / (double)mover->bytes_per_s);
}

void tide_mover_note_result(struct tide_mover *mover, enum tide_err err)
{
    if (err == TIDE_OK) {
        mover->failures = 0;
        mover->retry_ms = 0;
        return;
    }
    mover->retry_ms =
        tide_clock_mono_ms() + tide_backoff_ms(mover->failures, RETRY_MS_MIN, RETRY_MS_MAX);
    mover->failures++;
}

int64_t tide_mover_delay_ms(const struct tide_mover *mover)
{
    const int64_t pause_ms = mover->retry_ms - tide_clock_mono_ms();

    return tide_max_i64(0, tide_max_i64(pause_ms, rate_delay_ms(mover)));
}

/* ---- Verification ---- */

static enum tide_err check_size(uint64_t bytes, const struct tide_block_entry *block,
                                const char *name, struct tide_diag *diag)
{
    if (block == NULL || bytes == block->bytes)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                         "%s is damaged: it has %" PRIu64 " bytes instead of %" PRIu64, name, bytes,
                         block->bytes);
}

/* Has the signal of a block read all of it. Takes over the blob. */
static enum tide_err verify(const struct tide_mover *mover, struct tide_blob *blob,
                            const char *name, const struct tide_block_entry *block,
                            struct tide_diag *diag)
{
    const uint32_t signal = block != NULL ? (uint32_t)block->signal : tide_block_name_signal(name);
    const struct tide_block_ops *ops = NULL;
    struct tide_diag cause = {""};
    enum tide_err err = check_size(blob->size, block, name, diag);

    if (signal < TIDE_SIGNALS)
        ops = tide_signals_block_ops(mover->signals, (enum tide_signal_id)signal);
    if (err != TIDE_OK) {
        tide_blob_close(blob);
        return err;
    }
    if (ops == NULL) {
        tide_blob_close(blob);
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "%s: this version of Tidemark does not support signal %" PRIu32, name,
                             signal);
    }
    err = ops->verify(blob, block, 0, &cause);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "%s%s: %s", name, err == TIDE_ERR_CORRUPT ? " is damaged" : "",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

enum tide_err tide_mover_verify(struct tide_mover *mover, struct tide_objects *store,
                                const char *name, const struct tide_block_entry *block,
                                struct tide_diag *diag)
{
    struct tide_blob blob = {0};
    enum tide_err err = wait_for_rate(mover, diag);

    if (err == TIDE_OK)
        err = tide_objects_get(store, name, &blob, diag);
    if (err != TIDE_OK)
        return err;
    charge(mover, tide_clock_mono_ns(), blob.size);
    return verify(mover, &blob, name, block, diag);
}

/* ---- The reserve ---- */

static enum tide_err check_disk(const struct tide_mover *mover, const char *folder, uint64_t bytes,
                                struct tide_diag *diag)
{
    uint64_t free_bytes = 0;
    const enum tide_err err = tide_file_free_bytes(folder, &free_bytes, NULL);

    /* The first object creates its folder, and the write reports any other problem. */
    if (err != TIDE_OK)
        return TIDE_OK;
    if (free_bytes >= mover->reserve_bytes && free_bytes - mover->reserve_bytes >= bytes)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_DISK_FULL,
                         "%" PRIu64 " bytes are free in %s; a block of %" PRIu64
                         " bytes would not leave the reserve of %" PRIu64
                         " (storage.min_free_disk_space)",
                         free_bytes, folder, bytes, mover->reserve_bytes);
}

static enum tide_err check_reserve(const struct tide_mover *mover, struct tide_objects *destination,
                                   uint64_t bytes, struct tide_diag *diag)
{
    const char *slash = strrchr(mover->temp_path, '/');
    const int folder_bytes = slash == NULL ? 0 : (int)(slash + 1 - mover->temp_path);
    char folder[TIDE_OBJECT_PATH_BYTES];
    enum tide_err err;

    if (mover->reserve_bytes == 0)
        return TIDE_OK;
    snprintf(folder, sizeof(folder), "%.*s.", folder_bytes, mover->temp_path);
    err = check_disk(mover, folder, bytes, diag);
    if (err == TIDE_OK && tide_objects_folder(destination, folder))
        err = check_disk(mover, folder, bytes, diag);
    return err;
}

/* ---- Downloading ---- */

static enum tide_err open_object(void *context, const char *name, struct tide_blob *out,
                                 struct tide_diag *diag)
{
    return tide_objects_get(context, name, out, diag);
}

struct tide_block_source tide_block_source_of(struct tide_objects *store)
{
    return (struct tide_block_source){.context = store, .open = open_object};
}

/* Replaces the content of `piece` by the piece of a blob that begins at offset. */
static enum tide_err read_piece(const struct tide_blob *blob, uint64_t offset,
                                struct tide_buf *piece, struct tide_diag *diag)
{
    const uint64_t left = blob->size - offset;

    TIDE_ASSERT(offset < blob->size);
    tide_buf_reset(piece);
    return blob->read(
        blob->context, offset,
        (size_t)(left < tide_knobs.mover_piece_bytes ? left : tide_knobs.mover_piece_bytes), piece,
        diag);
}

/* Writes a blob to the temporary file. The file is not synced, because the destination does so. */
static enum tide_err save(struct tide_mover *mover, const struct tide_blob *blob,
                          struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    struct tide_buf piece = {0};
    enum tide_err err = tide_file_writer_begin(mover->temp_path, &writer, diag);

    if (err != TIDE_OK) /* A missing folder must not look like a missing block. */
        return err == TIDE_ERR_NOT_FOUND ? TIDE_ERR_IO : err;
    for (uint64_t offset = 0; err == TIDE_OK && offset < blob->size;
         offset += tide_knobs.mover_piece_bytes) {
        int64_t began_ns;

        err = wait_for_rate(mover, diag);
        began_ns = tide_clock_mono_ns();
        if (err == TIDE_OK)
            err = read_piece(blob, offset, &piece, diag);
        if (err != TIDE_OK)
            break;
        charge(mover, began_ns, piece.len);
        err = tide_file_writer_add(writer, tide_buf_view(&piece), diag);
    }
    tide_buf_deinit(&piece);
    if (err == TIDE_OK)
        return tide_file_writer_rename(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

static enum tide_err download(struct tide_mover *mover, struct tide_block_source source,
                              const char *name, const struct tide_block_entry *block,
                              struct tide_diag *diag)
{
    struct tide_blob blob = {0};
    enum tide_err err = wait_for_rate(mover, diag);

    if (err != TIDE_OK)
        return err;
    if (source.fetch != NULL) {
        const int64_t began_ns = tide_clock_mono_ns();

        err = source.fetch(source.context, name, mover->temp_path, diag);
        if (err == TIDE_OK)
            charge(mover, began_ns, block->bytes);
        return err;
    }
    err = source.open(source.context, name, &blob, diag);
    if (err != TIDE_OK)
        return err;
    err = check_size(blob.size, block, name, diag); /* The reserve has room for no more. */
    if (err == TIDE_OK)
        err = save(mover, &blob, diag);
    tide_blob_close(&blob);
    return err;
}

/* ---- Deleting ---- */

enum tide_err tide_block_remove(struct tide_objects *store, const char *name, const char *reason,
                                struct tide_diag *diag)
{
    const enum tide_err err = tide_objects_remove(store, name, diag);

    if (err == TIDE_OK)
        tide_log(TIDE_LOG_INFO, "blocks", "deleted a block", "block=%s reason=%s", name, reason);
    return err;
}

/* ---- Storing ---- */

/* Compares two blobs. Errors: TIDE_ERR_CANCELED; those of reading. */
static enum tide_err compare(const struct tide_mover *mover, const struct tide_blob *original,
                             const struct tide_blob *copy, bool *differs, struct tide_diag *diag)
{
    struct tide_buf expected = {0}, found = {0};
    enum tide_err err = TIDE_OK;

    *differs = copy->size != original->size;
    for (uint64_t offset = 0; !*differs && offset < original->size;
         offset += tide_knobs.mover_piece_bytes) {
        err = check_stop(mover, diag);
        if (err == TIDE_OK)
            err = read_piece(original, offset, &expected, diag);
        if (err == TIDE_OK)
            err = read_piece(copy, offset, &found, diag);
        if (err != TIDE_OK)
            break;
        *differs = !tide_slice_eq(tide_buf_view(&expected), tide_buf_view(&found));
    }
    tide_buf_deinit(&expected);
    tide_buf_deinit(&found);
    return err;
}

/* Compares the stored copy with the temporary file. */
static enum tide_err read_back(const struct tide_mover *mover, struct tide_objects *destination,
                               const char *name, struct tide_diag *diag)
{
    struct tide_blob original = {0}, copy = {0};
    struct tide_diag cause = {""};
    bool differs = false;
    enum tide_err err = tide_blob_open_file(mover->temp_path, &original, &cause);

    if (err == TIDE_OK)
        err = tide_objects_get(destination, name, &copy, &cause);
    if (err == TIDE_OK)
        err = compare(mover, &original, &copy, &differs, &cause);
    tide_blob_close(&original);
    tide_blob_close(&copy);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "failed to read back the new copy %s: %s", name,
                             cause.text[0] != '\0' ? cause.text : tide_err_text(err));
    if (!differs)
        return TIDE_OK;
    /* Whoever lists the destination would take this object for a good copy. */
    err = tide_block_remove(destination, name, "bad_copy", NULL);
    return tide_diag_err(diag, TIDE_ERR_IO, "the new copy %s differs from the original, and %s",
                         name, err == TIDE_OK ? "was removed" : "could not be removed");
}

static enum tide_err store(const struct tide_mover *mover, struct tide_objects *destination,
                           const char *name, struct tide_diag *diag)
{
    enum tide_err err = check_stop(mover, diag);

    if (err == TIDE_OK && mover->before_store != NULL)
        err = mover->before_store(mover->context, diag);
    if (err == TIDE_OK)
        err = tide_objects_put(destination, name, mover->temp_path, diag);
    if (err == TIDE_OK)
        err = read_back(mover, destination, name, diag);
    /* The original is intact, so the caller must not give it up as lost. */
    return tide_mover_is_bad_original(err) ? TIDE_ERR_IO : err;
}

enum tide_err tide_mover_copy(struct tide_mover *mover, struct tide_block_source source,
                              const struct tide_block_entry *block,
                              struct tide_objects *destination, const char *new_name,
                              struct tide_diag *diag)
{
    struct tide_block_name name;
    struct tide_blob file = {0};
    enum tide_err err;

    TIDE_ASSERT((source.open == NULL) != (source.fetch == NULL));
    TIDE_ASSERT(block->name.len <= TIDE_BLOCK_NAME_BYTES_MAX);
    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->name));
    err = check_reserve(mover, destination, block->bytes, diag);
    if (err == TIDE_OK)
        err = download(mover, source, name.text, block, diag);
    if (err == TIDE_OK)
        err = tide_blob_open_file(mover->temp_path, &file, diag);
    if (err == TIDE_OK)
        err = verify(mover, &file, name.text, block, diag);
    if (err == TIDE_OK)
        err = store(mover, destination, new_name, diag);
    (void)unlink(mover->temp_path);
    return err;
}
