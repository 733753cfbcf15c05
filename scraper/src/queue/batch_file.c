#include "queue/batch_file_private.h"

#include "tide/base/binary.h"
#include "tide/base/compare.h"
#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include <zstd.h>

#define MAGIC TIDE_SLICE("TMSQ")
#define VERSION 1
#define FLAG_EXEMPT 1
#define FLAG_PART 2
#define CRC_BYTES 4u
/* The longest tenant and the largest set of shards fit into this. */
#define HEADER_BYTES_MAX 1024
/* A batch has a few MiB, unless a single record is larger. The store takes none of this size. */
#define BODY_BYTES_MAX ((size_t)1 << 30)
/* The fastest level already takes half the space of Snappy. */
#define ZSTD_LEVEL 1
#define NUMBER_DIGITS 16
#define PATH_BYTES 4300

TIDE_COUNTER(damaged_files, "tide_scraper_damaged_files_total", "",
             "Files of the scrape queue that were removed because they could not be read.");

/* ---- Content ---- */

static void write_header(const struct tide_scraper_options *options,
                         const struct tide__batch_header *header, struct tide_buf *out)
{
    size_t word_count = TIDE_SHARD_SET_WORDS;

    while (word_count > 0 && header->shards.words[word_count - 1] == 0)
        word_count--;
    tide_buf_slice(out, MAGIC);
    tide_buf_byte(out, VERSION);
    tide_buf_u64(out, options->identity_seed);
    tide_buf_bytes(out, options->tenant);
    tide_buf_byte(
        out, (uint8_t)((header->is_exempt ? FLAG_EXEMPT : 0) | (header->is_part ? FLAG_PART : 0)));
    tide_buf_u64(out, (uint64_t)header->ts_ms);
    tide_buf_uvarint(out, header->record_count);
    tide_buf_uvarint(out, word_count);
    for (size_t i = 0; i < word_count; i++)
        tide_buf_u64(out, header->shards.words[i]);
}

/* Errors: TIDE_ERR_CORRUPT; TIDE_ERR_UNSUPPORTED, it is of another version, store or tenant. */
static enum tide_err read_header(const struct tide_scraper_options *options, struct tide_reader *r,
                                 struct tide__batch_header *out)
{
    uint64_t identity_seed, word_count;
    struct tide_slice tenant;
    uint8_t version, flags;

    *out = (struct tide__batch_header){0};
    if (!tide_slice_eq(tide_get_slice(r, MAGIC.len), MAGIC))
        return TIDE_ERR_CORRUPT;
    version = tide_get_byte(r);
    if (version != VERSION)
        return version > VERSION ? TIDE_ERR_UNSUPPORTED : TIDE_ERR_CORRUPT;
    identity_seed = tide_get_u64(r);
    tenant = tide_get_bytes(r);
    flags = tide_get_kind(r, FLAG_EXEMPT | FLAG_PART);
    out->is_exempt = (flags & FLAG_EXEMPT) != 0;
    out->is_part = (flags & FLAG_PART) != 0;
    out->ts_ms = (int64_t)tide_get_u64(r);
    out->record_count = (uint32_t)tide_get_uvarint_max(r, UINT32_MAX);
    word_count = tide_get_uvarint_max(r, TIDE_SHARD_SET_WORDS);
    for (size_t i = 0; i < word_count; i++)
        out->shards.words[i] = tide_get_u64(r);
    if (r->failed || out->ts_ms < 0)
        return TIDE_ERR_CORRUPT;
    if (identity_seed != options->identity_seed || !tide_slice_eq(tenant, options->tenant))
        return TIDE_ERR_UNSUPPORTED;
    return TIDE_OK;
}

enum tide_err tide__batch_encode(const struct tide_scraper_options *options,
                                 const struct tide__batch_header *header, struct tide_slice body,
                                 struct tide_buf *out)
{
    const size_t bound = ZSTD_compressBound(body.len);
    uint8_t *room, *shrunk;
    size_t len;

    write_header(options, header, out);
    room = tide_buf_reserve(out, bound + CRC_BYTES);
    if (room == NULL)
        return TIDE_ERR_NO_MEMORY;
    len = ZSTD_compress(room, bound, body.ptr, body.len, ZSTD_LEVEL);
    if (ZSTD_isError(len))
        return TIDE_ERR_NO_MEMORY;
    out->len += len;
    tide_buf_u32(out, tide_crc32c(0, tide_buf_view(out)));

    /* Without a disk, the content stays in memory for long. */
    shrunk = tide_mem_realloc(out->ptr, out->len);
    if (shrunk != NULL) {
        out->ptr = shrunk;
        out->capacity = out->len;
    }
    return tide_buf_ok(out);
}

enum tide_err tide__batch_decode(const struct tide_scraper_options *options,
                                 struct tide_slice content, struct tide_buf *body)
{
    struct tide__batch_header header;
    struct tide_reader r;
    enum tide_err err;

    if (content.len < CRC_BYTES)
        return TIDE_ERR_CORRUPT;
    content.len -= CRC_BYTES;
    if (tide_crc32c(0, content) != tide_load_le32(content.ptr + content.len))
        return TIDE_ERR_CORRUPT;
    r = tide_reader(content);
    if (read_header(options, &r, &header) != TIDE_OK)
        return TIDE_ERR_CORRUPT;
    err = tide_write_decompress(TIDE_ENCODING_ZSTD, r.rest, BODY_BYTES_MAX, body, NULL);
    return err == TIDE_OK || err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_CORRUPT;
}

/* ---- One file ---- */

static const char *path_of(const struct tide_scraper_options *options, uint64_t number,
                           char path[PATH_BYTES])
{
    (void)snprintf(path, PATH_BYTES, "%s/%016llx.batch", options->queue_dir,
                   (unsigned long long)number);
    return path;
}

enum tide_err tide__batch_file_save(const struct tide_scraper_options *options, uint64_t number,
                                    struct tide_slice content, struct tide_diag *diag)
{
    struct tide_file_writer *writer = NULL;
    char path[PATH_BYTES];
    uint64_t free_bytes = 0;
    enum tide_err err = tide_file_mkdirs(options->queue_dir, diag);

    if (err == TIDE_OK)
        err = tide_file_free_bytes(options->queue_dir, &free_bytes, diag);
    if (err != TIDE_OK)
        return err;
    if (free_bytes < options->disk_free_bytes_min + content.len)
        return tide_diag_err(diag, TIDE_ERR_DISK_FULL, "only %llu MiB are free in %s",
                             (unsigned long long)(free_bytes >> 20), options->queue_dir);
    err = tide_file_writer_begin(path_of(options, number, path), &writer, diag);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, content, diag);
    if (err == TIDE_OK)
        return tide_file_writer_rename(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

enum tide_err tide__batch_file_read(const struct tide_scraper_options *options, uint64_t number,
                                    struct tide_buf *content, struct tide_diag *diag)
{
    char path[PATH_BYTES];

    return tide_file_read(path_of(options, number, path), BODY_BYTES_MAX, content, diag);
}

void tide__batch_file_remove(const struct tide_scraper_options *options, uint64_t number)
{
    char path[PATH_BYTES];

    /* If the file stays, the next process sends its samples again, which does no harm. */
    (void)unlink(path_of(options, number, path));
}

void tide__batch_file_discard(const struct tide_scraper_options *options, uint64_t number,
                              const char *why)
{
    char path[PATH_BYTES];

    tide_log(TIDE_LOG_ERROR, "scraper",
             "removing an unreadable file of the scrape queue; its samples are lost",
             "path=%s error=%s", path_of(options, number, path), why);
    tide_metric_add(&damaged_files, 1);
    tide__batch_file_remove(options, number);
}

/* ---- The folder ---- */

/* Appends the numbers of all files as uint64_t, and removes the files that were never finished. */
static void list_numbers(const char *folder, struct tide_buf *numbers)
{
    DIR *dir = opendir(folder);
    const struct dirent *entry;

    if (dir == NULL) {
        if (errno != ENOENT)
            tide_log(TIDE_LOG_ERROR, "scraper", "cannot list the scrape queue; starting without it",
                     "path=%s errno=%d", folder, errno);
        return;
    }
    /* NOLINTNEXTLINE(concurrency-mt-unsafe): no other thread has this stream. */
    while ((entry = readdir(dir)) != NULL) {
        const char *name = entry->d_name;
        uint64_t number;

        /* No batch gets a number with a first digit, and such a one would leave too few others. */
        if (name[0] != '0' || strspn(name, "0123456789abcdef") != NUMBER_DIGITS)
            continue;
        number = strtoull(name, NULL, 16);
        if (strcmp(name + NUMBER_DIGITS, ".batch") == 0)
            tide_buf_add(numbers, &number, sizeof(number));
        else if (strcmp(name + NUMBER_DIGITS, ".batch.tmp") == 0)
            (void)unlinkat(dirfd(dir), name, 0);
    }
    (void)closedir(dir);
}

/* Reads the size and the header of a file. Errors: those of read_header(); TIDE_ERR_IO. */
static enum tide_err inspect(const struct tide_scraper_options *options,
                             struct tide__batch_file *file)
{
    char path[PATH_BYTES];
    uint8_t start[HEADER_BYTES_MAX];
    struct tide_reader r;
    struct stat status = {0};
    ssize_t len = -1;
    /* O_NONBLOCK keeps a pipe with the name of a batch from holding up the start. */
    const int fd = open(path_of(options, file->number, path), O_RDONLY | O_CLOEXEC | O_NONBLOCK);

    if (fd < 0)
        return TIDE_ERR_IO;
    if (fstat(fd, &status) == 0 && S_ISREG(status.st_mode))
        len = read(fd, start, sizeof(start));
    (void)close(fd);
    if (len < 0)
        return TIDE_ERR_IO;
    file->bytes = (uint64_t)status.st_size;
    r = tide_reader((struct tide_slice){start, (size_t)len});
    return read_header(options, &r, &file->header);
}

enum tide_err tide__batch_files_list(const struct tide_scraper_options *options,
                                     tide__batch_file_visitor visit, void *context,
                                     uint64_t *last_number)
{
    struct tide_buf list = {0};
    size_t count, foreign_count = 0;
    const uint64_t *numbers;
    enum tide_err err;

    list_numbers(options->queue_dir, &list);
    err = tide_buf_ok(&list);
    count = list.len / sizeof(*numbers);
    tide_sort(list.ptr, count, sizeof(*numbers), tide_compare_u64);
    numbers = (const uint64_t *)(const void *)list.ptr;
    *last_number = count > 0 ? numbers[count - 1] : 0;
    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        struct tide__batch_file file = {.number = numbers[i]};
        const enum tide_err fault = inspect(options, &file);

        if (fault == TIDE_OK)
            err = visit(context, &file);
        else if (fault == TIDE_ERR_CORRUPT)
            tide__batch_file_discard(options, file.number, "its header is damaged");
        else
            foreign_count++;
    }
    if (foreign_count > 0)
        tide_log(TIDE_LOG_WARN, "scraper",
                 "ignoring files of the scrape queue that cannot be opened, or are of another "
                 "store, tenant or version",
                 "path=%s files=%zu", options->queue_dir, foreign_count);
    tide_buf_deinit(&list);
    return err;
}
