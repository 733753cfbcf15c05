#include "tide/backup/repository.h"

#include "tide/base/file.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/object/backend.h"
#include "tide/object/owner.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

/* Begins each manifest of a backup. A later version of Tidemark may have another number. */
#define HEADER "tidemark-backup "
#define VERSION "1\n"
#define CRC_BYTES 4u
#define MANIFEST_BYTES_MAX ((uint64_t)1 << 30)

/* ---- The repository ---- */

/* Chooses where files are written: next to the objects if possible, because they then need not be
 * copied. The names are random, because processes in different containers may have the same id. */
static enum tide_err choose_temp(struct tide_repository *repository, bool writes,
                                 struct tide_diag *diag)
{
    const char *dir = getenv("TMPDIR");
    uint64_t random;
    enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (err != TIDE_OK)
        return err;
    if (writes && strstr(repository->url, "://") == NULL) {
        snprintf(repository->temp_path, sizeof(repository->temp_path), "%s/" TIDE_OBJECT_UNFINISHED,
                 repository->url);
        err = tide_file_mkdirs(repository->temp_path, diag);
        snprintf(repository->temp_path, sizeof(repository->temp_path),
                 "%s/" TIDE_OBJECT_UNFINISHED "/%016" PRIx64, repository->url, random);
    } else {
        snprintf(repository->temp_path, sizeof(repository->temp_path),
                 "%s/tidemark-backup-%016" PRIx64, dir == NULL ? "/tmp" : dir, random);
    }
    return err;
}

static bool found_owner(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    (void)name;
    (void)size;
    (void)modified_ms;
    *(bool *)context = true;
    return false;
}

enum tide_err tide_repository_open(const struct tide_repository_options *options,
                                   struct tide_repository *repository, struct tide_diag *diag)
{
    const struct tide_objects_options store = {
        .url = options->url, .path_style = options->path_style, .skip_check = true};
    bool is_owned = false;
    enum tide_err err;

    *repository = (struct tide_repository){.url = options->url, .arena = tide_arena_new(0)};
    if (repository->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide_objects_open(&store, &repository->objects, diag);
    if (err == TIDE_OK) /* See tide/object/owner.h. */
        err =
            tide_objects_list(repository->objects, "store/identity-", found_owner, &is_owned, diag);
    if (err == TIDE_OK && is_owned)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "%s is the block store of a Tidemark: choose another location",
                            options->url);
    if (err == TIDE_OK)
        err = choose_temp(repository, options->writes, diag);
    return err == TIDE_OK ? tide_repository_list(repository, diag) : err;
}

void tide_repository_close(struct tide_repository *repository)
{
    if (repository->temp_path[0] != '\0')
        (void)unlink(repository->temp_path);
    tide_objects_close(repository->objects);
    tide_mem_free(repository->list);
    tide_arena_free(repository->arena);
}

static bool take_object(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct tide_repository *repository = context;
    const char *copy = tide_arena_printf(repository->arena, "%s", name);

    if (copy == NULL ||
        tide_mem_grow((void **)&repository->list, &repository->capacity, repository->count + 1,
                      sizeof(*repository->list)) != TIDE_OK) {
        repository->count = SIZE_MAX;
        return false;
    }
    repository->list[repository->count++] =
        (struct tide_repository_object){copy, size, modified_ms};
    return true;
}

static int by_name(const void *a, const void *b)
{
    return strcmp(((const struct tide_repository_object *)a)->name,
                  ((const struct tide_repository_object *)b)->name);
}

enum tide_err tide_repository_list(struct tide_repository *repository, struct tide_diag *diag)
{
    enum tide_err err;

    repository->count = 0;
    tide_arena_reset(repository->arena);
    err = tide_objects_list(repository->objects, "", take_object, repository, diag);
    if (repository->count == SIZE_MAX) {
        repository->count = 0;
        err = TIDE_ERR_NO_MEMORY;
    }
    if (err == TIDE_OK && repository->count > 0)
        qsort(repository->list, repository->count, sizeof(*repository->list), by_name);
    return err;
}

const struct tide_repository_object *tide_repository_find(const struct tide_repository *repository,
                                                          struct tide_slice name)
{
    char text[TIDE_OBJECT_NAME_BYTES_MAX + 1];
    const struct tide_repository_object key = {.name = text};

    if (repository->count == 0 || name.len >= sizeof(text))
        return NULL;
    snprintf(text, sizeof(text), "%.*s", TIDE_SLICE_ARGS(name));
    return bsearch(&key, repository->list, repository->count, sizeof(*repository->list), by_name);
}

/* ---- Manifests ---- */

bool tide_is_manifest(const struct tide_repository_object *object)
{
    return strncmp(object->name, TIDE_OBJECTS_BACKUPS, strlen(TIDE_OBJECTS_BACKUPS)) == 0 &&
           strchr(object->name + strlen(TIDE_OBJECTS_BACKUPS), '/') == NULL;
}

const char *tide_manifest_title(const char *name)
{
    return name + strlen(TIDE_OBJECTS_BACKUPS);
}

bool tide_manifests_have_same_source(const Backup__Backup *a, const Backup__Backup *b)
{
    return a->identity_seed == b->identity_seed &&
           tide_slice_eq(tide_proto_slice(a->tenant), tide_proto_slice(b->tenant));
}

/* Checks a manifest, and sets *message to the part that is a Backup. */
static enum tide_err check_manifest(struct tide_slice bytes, struct tide_slice *message)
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

enum tide_err tide_manifest_read(struct tide_repository *repository, const char *name,
                                 struct tide_arena *arena, Backup__Backup **out,
                                 struct tide_diag *diag)
{
    struct tide_slice message = {NULL, 0};
    struct tide_buf bytes = {0};
    struct tide_blob blob;
    enum tide_err err = tide_objects_get(repository->objects, name, &blob, diag);

    if (err != TIDE_OK)
        return err;
    err = blob.size > MANIFEST_BYTES_MAX
              ? TIDE_ERR_CORRUPT
              : blob.read(blob.context, 0, (size_t)blob.size, &bytes, diag);
    tide_blob_close(&blob);
    if (err == TIDE_OK)
        err = check_manifest(tide_buf_view(&bytes), &message);
    if (err == TIDE_OK)
        *out = tide_proto_read(&backup__backup__descriptor, message, arena, &err);
    tide_buf_deinit(&bytes);
    if (err == TIDE_ERR_CORRUPT)
        tide_diag_set(diag, "%s/%s is damaged", repository->url, name);
    return err == TIDE_OK
               ? TIDE_OK
               : tide_diag_err(diag, err, "%s/%s: %s", repository->url, name, tide_err_text(err));
}

enum tide_err tide_manifest_write(struct tide_repository *repository,
                                  const Backup__Backup *manifest,
                                  char name[TIDE_OBJECT_NAME_BYTES_MAX + 1], struct tide_diag *diag)
{
    const time_t seconds = (time_t)(manifest->taken_ms / 1000);
    struct tide_buf bytes = {0};
    char when[32] = "";
    struct tm parts;
    uint32_t random;
    enum tide_err err = tide_random_bytes(&random, sizeof(random), diag);

    if (gmtime_r(&seconds, &parts) != NULL)
        strftime(when, sizeof(when), "%Y-%m-%dT%H%M%S", &parts);
    snprintf(name, TIDE_OBJECT_NAME_BYTES_MAX + 1, TIDE_OBJECTS_BACKUPS "%s.%03dZ-%08" PRIx32, when,
             (int)(manifest->taken_ms % 1000), random);
    tide_buf_str(&bytes, HEADER VERSION);
    tide_proto_write(manifest, &bytes);
    tide_buf_u32(&bytes, tide_crc32c(0, tide_buf_view(&bytes)));
    if (err == TIDE_OK)
        err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        err = tide_file_save(repository->temp_path, tide_buf_view(&bytes), diag);
    if (err == TIDE_OK)
        err = tide_objects_put(repository->objects, name, repository->temp_path, diag);
    (void)unlink(repository->temp_path);
    tide_buf_deinit(&bytes);
    return err;
}
