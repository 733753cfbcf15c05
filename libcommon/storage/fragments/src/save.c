/* Cuts content into fragments, and writes those that the directory does not have.
 *
 * Cuts at fixed offsets would all move if one byte were inserted. So the content decides where it
 * is cut (content-defined chunking): a rolling hash covers the last 64 bytes, and a fragment ends
 * where that hash is below a threshold. Bytes that two versions share are then cut at the same
 * places, wherever they are, and only the fragments around a change are new.
 *
 * The hash is Gear: for each byte it is shifted left by one, and a random number for that byte is
 * added. A byte has thus left it after 64 steps, and its high bits depend on the most bytes.
 *
 * Nothing but the savings depends on the cuts or on any hash. A fragment is used again only after
 * it has been read and compared, so neither a collision nor a damaged file can get into a new root.
 *
 * Source: Muthitacharoen and others, "A Low-bandwidth Network File System", SOSP 2001; Xia and
 * others, "FastCDC", USENIX ATC 2016. */
#include "fragments_private.h"

#include "tide/base/assert.h"
#include "tide/base/code_probe.h"
#include "tide/base/file_sink.h"
#include "tide/base/hash.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <unistd.h>

#define WINDOW_BYTES 64u
/* A fragment has at least this part of the mean size, unless it is the last one. */
#define MIN_PART_OF_MEAN 4u
/* The mean size grows by this factor whenever the content has reached
 * tide_knobs.fragment_growth_count times the mean. */
#define GROWTH 4u
/* If so many files in a row cannot be opened, the fault is not theirs. */
#define IO_ERRORS_MAX 3u

static_assert(TIDE_FRAGMENT_MEAN_BYTES_MIN / MIN_PART_OF_MEAN >= WINDOW_BYTES,
              "the window of the first possible cut is within the fragment");

struct saving {
    const char *path;
    size_t mean_bytes;
    uint64_t gear[256];
    struct tide_buf pending; /* The content after the last cut. */
    uint64_t offset;         /* That of the last cut. */
    struct tide_buf root;
    struct tide_buf created; /* The ids of the new fragments, as uint64_t. */
    struct tide_frame_reader decompressor;
    struct tide_frame_writer compressor;
    struct tide_fragments_saved saved;
};

/* ---- Cutting ---- */

static size_t fragment_bytes_max(const struct saving *saving)
{
    return TIDE__FRAGMENT_MAX_OF_MEAN * saving->mean_bytes;
}

/* Returns the size of the next fragment. */
static size_t find_cut(const struct saving *saving)
{
    const struct tide_slice pending = tide_buf_view(&saving->pending);
    const size_t bytes_min = saving->mean_bytes / MIN_PART_OF_MEAN;
    /* The hash is uniform, so it falls below this once in so many bytes as the divisor says. */
    const uint64_t threshold = UINT64_MAX / (saving->mean_bytes - bytes_min);
    uint64_t hash = 0;

    TIDE_ASSERT(pending.len <= fragment_bytes_max(saving));
    for (size_t at = bytes_min - WINDOW_BYTES; at < pending.len; at++) {
        hash = (hash << 1) + saving->gear[pending.ptr[at]];
        if (hash < threshold && at >= bytes_min)
            return at + 1;
    }
    return pending.len;
}

static void set_mean(struct saving *saving, size_t mean_bytes)
{
    if (mean_bytes < TIDE_FRAGMENT_MEAN_BYTES_MIN)
        mean_bytes = TIDE_FRAGMENT_MEAN_BYTES_MIN;
    if (mean_bytes > TIDE_FRAGMENT_MEAN_BYTES_MAX)
        mean_bytes = TIDE_FRAGMENT_MEAN_BYTES_MAX;
    saving->mean_bytes = mean_bytes;
}

/* ---- Storing ---- */

static enum tide_err create_fragment(struct saving *saving, const char *path, uint64_t id,
                                     struct tide_slice bytes, struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_add(&saving->created, &id, sizeof(id));
    err = tide_buf_ok(&saving->created);
    if (err == TIDE_OK)
        err = tide__fragment_write(path, bytes, &saving->compressor, diag);
    if (err == TIDE_OK)
        saving->saved.written_bytes += saving->compressor.out.len;
    return err;
}

/* Gets the id of a fragment with these bytes, which is created if necessary. A file with other
 * bytes is never replaced, because an older root may need it. The next id is tried instead. */
static enum tide_err find_or_create(struct saving *saving, struct tide_slice bytes, uint64_t *id,
                                    struct tide_diag *diag)
{
    unsigned io_errors = 0;

    for (*id = tide_hash64(bytes, 0);; (*id)++) {
        char path[TIDE__FRAGMENT_PATH_BYTES];
        struct tide_diag cause = {{0}};
        struct tide_slice stored = {NULL, 0};
        enum tide_err err;

        tide__fragment_path(saving->path, *id, path);
        /* A fragment may be kept for months, and a copy in memory would hide damage on the disk. */
        tide__fragment_uncache(path);
        err = tide__fragment_read(path, 0, &saving->decompressor, &stored, &cause);
        if (err == TIDE_ERR_NOT_FOUND)
            return create_fragment(saving, path, *id, bytes, diag);
        if (err == TIDE_ERR_IO && ++io_errors < IO_ERRORS_MAX)
            continue;
        if (err != TIDE_OK && err != TIDE_ERR_CORRUPT)
            return tide_diag_err(diag, err, "%s", cause.text);
        if (err == TIDE_OK && tide_slice_eq(stored, bytes)) {
            TIDE_CODE_PROBE("checkpoint: a fragment is shared");
            saving->saved.reused_bytes += bytes.len;
            return TIDE_OK;
        }
    }
}

/* Moves the first fragment of the pending bytes into the root. */
static enum tide_err store_fragment(struct saving *saving, struct tide_diag *diag)
{
    struct tide_buf *pending = &saving->pending;
    const struct tide_slice bytes = {pending->ptr, find_cut(saving)};
    uint64_t id = 0;
    const enum tide_err err = find_or_create(saving, bytes, &id, diag);

    if (err != TIDE_OK)
        return err;
    tide_buf_u64(&saving->root, id);
    tide_buf_u32(&saving->root, (uint32_t)bytes.len);
    tide_buf_u32(&saving->root, tide_crc32c(0, bytes));
    pending->len -= bytes.len;
    memmove(pending->ptr, pending->ptr + bytes.len, pending->len);
    saving->offset += bytes.len;
    if (saving->offset / tide_knobs.fragment_growth_count >= saving->mean_bytes) {
        TIDE_CODE_PROBE("checkpoint: fragments become larger");
        set_mean(saving, saving->mean_bytes * GROWTH);
    }
    return TIDE_OK;
}

/* Implements tide_file_sink. It cuts only once the largest possible fragment is pending, so the
 * cuts do not depend on how the content was divided among the calls. */
static enum tide_err add_content(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct saving *saving = context;
    enum tide_err err = TIDE_OK;

    for (size_t done = 0; err == TIDE_OK && done < bytes.len;) {
        const size_t room = fragment_bytes_max(saving) - saving->pending.len;
        const size_t len = bytes.len - done < room ? bytes.len - done : room;

        tide_buf_add(&saving->pending, bytes.ptr + done, len);
        done += len;
        err = tide_buf_ok(&saving->pending);
        if (err == TIDE_OK && len == room)
            err = store_fragment(saving, diag);
    }
    return err;
}

/* Stores the rest of the content, and then the file at the path. Saving that one syncs the
 * directory, which makes the names of the fragments durable too. */
static enum tide_err finish(struct saving *saving, struct tide_diag *diag)
{
    const bool is_plain = saving->offset == 0;
    struct tide_buf *file = is_plain ? &saving->pending : &saving->root;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && !is_plain && saving->pending.len > 0)
        err = store_fragment(saving, diag);
    if (err != TIDE_OK)
        return err;
    TIDE_ASSERT(saving->offset + saving->pending.len == saving->saved.bytes);
    tide_buf_u32(&saving->root, tide_crc32c(0, tide_buf_view(&saving->root)));
    saving->saved.written_bytes += file->len;
    err = tide_buf_ok(file);
    return err == TIDE_OK ? tide_file_save(saving->path, tide_buf_view(file), diag) : err;
}

/* Frees the disk space of a failed attempt, which may have failed because the disk is full. */
static void remove_created(const struct saving *saving)
{
    for (size_t at = 0; at < saving->created.len; at += sizeof(uint64_t)) {
        char path[TIDE__FRAGMENT_PATH_BYTES];
        uint64_t id;

        memcpy(&id, saving->created.ptr + at, sizeof(id));
        tide__fragment_path(saving->path, id, path);
        (void)unlink(path);
    }
}

static void saving_init(struct saving *saving, const char *path, size_t mean_bytes)
{
    *saving = (struct saving){.path = path, .compressor.compression = TIDE_FRAME_FAST};
    set_mean(saving, mean_bytes);
    for (unsigned i = 0; i < 256; i++) {
        const uint8_t byte = (uint8_t)i;

        saving->gear[i] = tide_hash64((struct tide_slice){&byte, 1}, 0);
    }
    tide_buf_str(&saving->root, TIDE__ROOT_MAGIC);
    tide_buf_u32(&saving->root, TIDE__ROOT_VERSION);
}

static void saving_deinit(struct saving *saving)
{
    tide_buf_deinit(&saving->pending);
    tide_buf_deinit(&saving->root);
    tide_buf_deinit(&saving->created);
    tide_frame_reader_deinit(&saving->decompressor);
    tide_frame_writer_deinit(&saving->compressor);
}

enum tide_err tide_fragments_save(const char *path, size_t mean_bytes,
                                  tide_fragments_content content, void *context,
                                  struct tide_fragments_saved *out, struct tide_diag *diag)
{
    struct saving saving;
    struct tide_file_writer *writer = NULL;
    enum tide_err err;

    saving_init(&saving, path, mean_bytes);
    err = tide_file_writer_begin_sink(add_content, &saving, &writer);
    if (err == TIDE_OK)
        err = content(context, writer, diag);
    if (err == TIDE_OK) {
        saving.saved.bytes = tide_file_writer_bytes(writer);
        saving.saved.crc = tide_file_writer_crc(writer);
        err = finish(&saving, diag);
    }
    tide_file_writer_abort(writer);
    /* The new root is in place if only the sync of the directory has failed. It may have replaced
     * one with the same content that is still needed. */
    if (err != TIDE_OK && access(path, F_OK) != 0) {
        TIDE_CODE_PROBE("checkpoint: the fragments of a failed one are removed");
        remove_created(&saving);
    }
    if (err == TIDE_OK)
        *out = saving.saved;
    saving_deinit(&saving);
    return err;
}
