#include "backups.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/block/block.h"
#include "tide/object/backend.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* No tenant's folder has a file with such a name, because its blocks are in folders. */
#define PREFIX "backups/"
/* Begins each description of a backup. A later version of Tidemark may have another number. */
#define HEADER "tidemark-backup "
#define VERSION "1\n"
#define CRC_BYTES 4u
#define DESCRIPTION_BYTES_MAX ((uint64_t)1 << 30)

/* ---- The place ---- */

/* Chooses where files are written: next to the objects if possible, because they then need not be
 * copied. The names are random, because processes in different containers may have the same id. */
static enum tide_err choose_temp(struct backup_place *place, bool writes, struct tide_diag *diag)
{
    const char *dir = getenv("TMPDIR");
    uint64_t random;
    enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (err != TIDE_OK)
        return err;
    if (writes && strstr(place->url, "://") == NULL) {
        snprintf(place->temp_path, sizeof(place->temp_path), "%s/" TIDE_OBJECT_UNFINISHED,
                 place->url);
        err = tide_file_mkdirs(place->temp_path, diag);
        snprintf(place->temp_path, sizeof(place->temp_path),
                 "%s/" TIDE_OBJECT_UNFINISHED "/%016" PRIx64, place->url, random);
    } else {
        snprintf(place->temp_path, sizeof(place->temp_path), "%s/tidemark-backup-%016" PRIx64,
                 dir == NULL ? "/tmp" : dir, random);
    }
    return err;
}

static bool see_owner(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    (void)name;
    (void)size;
    (void)modified_ms;
    *(bool *)context = true;
    return false;
}

enum tide_err backup_place_open(const struct backup_place_options *options,
                                struct backup_place *place, struct tide_diag *diag)
{
    const struct tide_objects_options store = {
        .url = options->url, .path_style = options->path_style, .skip_check = true};
    bool is_owned = false;
    enum tide_err err;

    *place = (struct backup_place){.url = options->url, .arena = tide_arena_new(0)};
    if (place->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_objects_open(&store, &place->objects, diag);
    if (err == TIDE_OK) /* See tide/object/owner.h. */
        err = tide_objects_list(place->objects, "store/identity-", see_owner, &is_owned, diag);
    if (err == TIDE_OK && is_owned)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s is the store of blocks of a Tidemark, which would delete a backup "
                            "in it: name another place",
                            options->url);
    if (err == TIDE_OK)
        err = choose_temp(place, options->writes, diag);
    return err == TIDE_OK ? backup_place_list(place, diag) : err;
}

void backup_place_close(struct backup_place *place)
{
    if (place->temp_path[0] != '\0')
        (void)unlink(place->temp_path);
    tide_objects_close(place->objects);
    tide_mem_free(place->list);
    tide_arena_free(place->arena);
}

static bool take_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct backup_place *place = context;
    const char *copy = tide_arena_printf(place->arena, "%s", name);

    if (copy == NULL || tide_mem_grow((void **)&place->list, &place->capacity, place->count + 1,
                                      sizeof(*place->list)) != TIDE_OK) {
        place->count = SIZE_MAX;
        return false;
    }
    place->list[place->count++] = (struct backup_object){copy, size, modified_ms};
    return true;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct backup_object *)a)->name, ((const struct backup_object *)b)->name);
}

enum tide_err backup_place_list(struct backup_place *place, struct tide_diag *diag)
{
    enum tide_err err;

    place->count = 0;
    tide_arena_reset(place->arena);
    err = tide_objects_list(place->objects, "", take_object, place, diag);
    if (place->count == SIZE_MAX) {
        place->count = 0;
        err = TIDE_ERR_NO_MEMORY;
    }
    if (err == TIDE_OK && place->count > 0)
        qsort(place->list, place->count, sizeof(*place->list), by_name);
    return err;
}

const struct backup_object *backup_place_find(const struct backup_place *place,
                                              struct tide_slice name)
{
    char text[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    const struct backup_object key = {.name = text};

    if (place->count == 0 || name.len >= sizeof(text))
        return NULL;
    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(name));
    return bsearch(&key, place->list, place->count, sizeof(*place->list), by_name);
}

/* ---- Backups ---- */

bool backup_is_one(const struct backup_object *object)
{
    return strncmp(object->name, PREFIX, strlen(PREFIX)) == 0 &&
           strchr(object->name + strlen(PREFIX), '/') == NULL;
}

const char *backup_title(const char *name)
{
    return name + strlen(PREFIX);
}

/* Checks a description, and sets *message to the part that is a Backup. */
static enum tide_err check_description(struct tide_slice bytes, struct tide_slice *message)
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

enum tide_err backup_read(struct backup_place *place, const char *name, struct tide_arena *arena,
                          Backup__Backup **out, struct tide_diag *diag)
{
    struct tide_slice message = {NULL, 0};
    struct tide_buf bytes = {0};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(place->objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    err = blob.size > DESCRIPTION_BYTES_MAX
              ? TIDE_ERR_CORRUPT
              : blob.read(blob.context, 0, (size_t)blob.size, &bytes, diag);
    tide_blob_close(&blob);
    if (err == TIDE_OK)
        err = check_description(tide_buf_view(&bytes), &message);
    if (err == TIDE_OK)
        *out = tide_proto_read(&backup__backup__descriptor, message, arena, &err);
    tide_buf_deinit(&bytes);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "%s/%s is damaged", place->url, name);
    return err == TIDE_OK
               ? TIDE_OK
               : tide_diag_err(diag, err, "%s/%s: %s", place->url, name, tide_err_text(err));
}

enum tide_err backup_write(struct backup_place *place, const Backup__Backup *backup,
                           char name[TIDE_OBJECT_NAME_BYTES_MAX + 1], struct tide_diag *diag)
{
    const time_t seconds = (time_t)(backup->taken_ms / 1000);
    struct tide_buf bytes = {0};
    char when[32] = "";
    struct tm parts;
    uint32_t random;
    enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (gmtime_r(&seconds, &parts) != NULL)
        strftime(when, sizeof(when), "%Y-%m-%dT%H%M%S", &parts);
    snprintf(name, TIDE_OBJECT_NAME_BYTES_MAX + 1, PREFIX "%s.%03dZ-%08" PRIx32, when,
             (int)(backup->taken_ms % 1000), random);
    tide_buf_str(&bytes, HEADER VERSION);
    tide_proto_write(backup, &bytes);
    tide_buf_u32(&bytes, tide_crc32c(0, tide_buf_view(&bytes)));
    if (err == TIDE_OK)
        err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_file_save(place->temp_path, tide_buf_view(&bytes), diag);
    if (err == TIDE_OK)
        err = tide_objects_put(place->objects, name, place->temp_path, diag);
    (void)unlink(place->temp_path);
    tide_buf_deinit(&bytes);
    return err;
}

/* ---- Blocks ---- */

enum tide_err backup_check_block(const struct tide_blob *file, const struct tide_block_entry *entry,
                                 struct tide_diag *diag)
{
    struct tide_blob blob = *file;
    struct tide_block *block = NULL;
    struct tide_diag cause = {""};
    enum tide_err err;

    if (blob.size != entry->bytes) {
        tide_blob_close(&blob);
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "%.*s is damaged: it has %" PRIu64 " bytes instead of %" PRIu64,
                             TIDE_SLICE_ARGS(entry->name), blob.size, entry->bytes);
    }
    err = tide_block_open_entry(&blob, entry, NULL, &block, &cause);
    if (err == TIDE_OK)
        err = tide_block_verify(block, &cause);
    tide_block_unref(block);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "%.*s%s: %s", TIDE_SLICE_ARGS(entry->name),
                         err == TIDE_ERR_CORRUPT ? " is damaged" : "",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}
