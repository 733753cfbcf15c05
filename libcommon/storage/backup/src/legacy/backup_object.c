/* Reads the backups below format level 8, each of which is one object in the folder "backups". */
#include "repository_private.h"

#include "tide/base/hash.h"
#include "tide/base/number.h"
#include "tide/object/claim.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#include <stdio.h>

#define HEADER "tidemark-backup "
#define VERSION "1\n"
#define CRC_BYTES 4u
#define OBJECT_BYTES_MAX ((uint64_t)1 << 30)

bool tide__legacy_parse_name(const char *name, uint64_t *time_ms)
{
    const char *title;
    char text[sizeof("2026-03-01T12:00:00.250Z")];
    int64_t parsed_ms = 0;

    if (!tide_slice_starts(tide_slice_str(name), TIDE_SLICE(TIDE_OBJECTS_BACKUPS)) ||
        strcmp(name, TIDE_OBJECTS_REPOSITORY) == 0)
        return false;
    title = name + strlen(TIDE_OBJECTS_BACKUPS);
    if (strchr(title, '/') != NULL) /* It is a block of the tenant "backups". */
        return false;
    *time_ms = 0;
    if (strlen(title) < strlen("2026-03-01T120000.250Z"))
        return true;
    /* The title begins with a time of RFC 3339 without its colons. */
    snprintf(text, sizeof(text), "%.13s:%.2s:%.7s", title, title + 13, title + 15);
    if (tide_time_parse(tide_slice_str(text), &parsed_ms) && parsed_ms > 0)
        *time_ms = (uint64_t)parsed_ms;
    return true;
}

/* Checks an object, and sets *message to the part that is a Backup. */
static enum tide_err check(struct tide_slice bytes, struct tide_slice *message)
{
    const struct tide_slice header = TIDE_SLICE(HEADER), version = TIDE_SLICE(VERSION);
    struct tide_reader crc;

    if (!tide_slice_starts(bytes, header) ||
        bytes.len < header.len + version.len + (size_t)CRC_BYTES)
        return TIDE_ERR_CORRUPT;
    bytes.len -= CRC_BYTES;
    crc = tide_reader((struct tide_slice){bytes.ptr + bytes.len, CRC_BYTES});
    if (tide_get_u32(&crc) != tide_crc32c(0, bytes))
        return TIDE_ERR_CORRUPT;
    bytes = (struct tide_slice){bytes.ptr + header.len, bytes.len - header.len};
    if (!tide_slice_starts(bytes, version))
        return TIDE_ERR_NEWER;
    *message = (struct tide_slice){bytes.ptr + version.len, bytes.len - version.len};
    return TIDE_OK;
}

enum tide_err tide__legacy_read(struct tide_objects *objects, const char *name,
                                struct tide_arena *arena, Backup__Backup **out,
                                struct tide_diag *diag)
{
    struct tide_slice message = {NULL, 0};
    struct tide_buf bytes = {0};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    err = blob.size > OBJECT_BYTES_MAX
              ? TIDE_ERR_CORRUPT
              : blob.read(blob.context, 0, (size_t)blob.size, &bytes, diag);
    tide_blob_close(&blob);
    if (err == TIDE_OK)
        err = check(tide_buf_view(&bytes), &message);
    if (err == TIDE_OK)
        *out = tide_proto_read(&backup__backup__descriptor, message, arena, &err);
    tide_buf_deinit(&bytes);
    return err;
}
