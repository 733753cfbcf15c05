/* The object is named "store/identity-IDENTITY-ID". When several processes with the same identity
 * start at the same time, such as the ingesters of a new cluster, each may put its own store ID.
 * They all use the one that the cluster remembers; the others do no harm. */
#include "tide/object/claim.h"

#include "object_private.h"

#include "tide/base/file.h"
#include "tide/signal/block_name.h"

#include <inttypes.h>
#include <stdio.h>

#define PREFIX "store/identity-"
#define HEX_DIGITS 16u
/* The store ID of a cluster's own store, or of backups, if no other is remembered. */
#define OWN_STORE_ID 1u
#define NAME_BYTES (sizeof(PREFIX) + (size_t)2 * HEX_DIGITS + 1)

struct claims {
    char own[sizeof(PREFIX) + HEX_DIGITS + 1]; /* Includes the '-' after the identity. */
    uint64_t wanted;
    /* The wanted store ID if it exists, otherwise the lowest one; 0 if there is none. */
    uint64_t found;
    /* Name of an object that belongs to another installation, or "". */
    char another[TIDE_OBJECT_NAME_BYTES_MAX + 1];
};

static void claim_name(const struct tide_objects_claim *claim, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, PREFIX "%016" PRIx64 "-%016" PRIx64, claim->identity,
             claim->store_id);
}

bool tide_objects_parse_claim(const char *name, struct tide_objects_claim *out)
{
    struct tide_objects_claim claim;

    /* NOLINTNEXTLINE(cert-err34-c): 16 hexadecimal digits cannot overflow. */
    if (sscanf(name, PREFIX "%16" SCNx64 "-%16" SCNx64, &claim.identity, &claim.store_id) != 2 ||
        claim.store_id == 0)
        return false;
    *out = claim;
    return true;
}

static bool visit_marker(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct claims *claims = context;
    const size_t own_len = strlen(claims->own);
    uint64_t store_id = 0;

    (void)size;
    (void)modified_ms;
    if (strncmp(name, claims->own, own_len) != 0) {
        snprintf(claims->another, sizeof(claims->another), "%s", name);
        return true;
    }
    /* NOLINTNEXTLINE(cert-err34-c): anything but a number leaves 0. */
    if (sscanf(name + own_len, "%16" SCNx64, &store_id) != 1 || store_id == 0)
        return true;
    if (store_id == claims->wanted || claims->found == 0 ||
        (claims->found != claims->wanted && store_id < claims->found))
        claims->found = store_id;
    return true;
}

static enum tide_err belongs_to_another(struct tide_objects *objects, const struct claims *claims,
                                        struct tide_diag *diag)
{
    struct tide_blob blob;

    /* The full name shows operators which store this is. */
    if (tide_objects_get(objects, claims->another, &blob, NULL) != TIDE_OK)
        blob = (struct tide_blob){.name = NULL};
    tide_diag_set(diag,
                  "the object store belongs to another Tidemark: %s is there, and this one's "
                  "begins with %s (docs/explanation/storage.md, \"Object store identity\")",
                  blob.name != NULL ? blob.name : claims->another, claims->own);
    tide_blob_close(&blob);
    return TIDE_ERR_EXISTS;
}

static bool note_any(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    (void)name, (void)size, (void)modified_ms;
    *(bool *)context = true;
    return false;
}

enum tide_err tide_objects_holds_backups(struct tide_objects *objects, bool *holds,
                                         struct tide_diag *diag)
{
    *holds = false;
    return tide_objects_list(objects, TIDE_OBJECTS_REPOSITORY, note_any, holds, diag);
}

/* The tenant "backups" has its blocks in the same folder. */
static bool note_backup(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    uint32_t shard;

    return tide_block_name_shard(name, &shard) || note_any(context, name, size, modified_ms);
}

/* A store without an identity may be a repository of backups, whose blocks look like ours. */
static enum tide_err check_unused(struct tide_objects *objects, struct tide_diag *diag)
{
    bool has_backups = false;
    const enum tide_err err =
        tide_objects_list(objects, TIDE_OBJECTS_BACKUPS, note_backup, &has_backups, diag);

    if (err == TIDE_OK && has_backups)
        return tide_diag_err(
            diag, TIDE_ERR_EXISTS,
            "the object store holds backups: attach to it with blocks.read_only, "
            "or choose another location for blocks and fill it with `tidemark restore`");
    return err;
}

/* Fails for a folder without an object that has one of the prefixes, whose list ends with NULL. */
static enum tide_err check_folder_has(struct tide_objects *objects, const char *const *prefixes,
                                      struct tide_diag *diag)
{
    char folder[TIDE_OBJECT_PATH_BYTES];
    bool has_any = false;
    enum tide_err err = TIDE_OK;

    if (!tide_objects_folder(objects, folder))
        return TIDE_OK;
    for (; err == TIDE_OK && !has_any && *prefixes != NULL; prefixes++)
        err = tide_objects_list(objects, *prefixes, note_any, &has_any, diag);
    if (err == TIDE_OK && !has_any)
        return tide_diag_err(diag, TIDE_ERR_IO,
                             "the object store %s lacks its identity; is it mounted?", folder);
    return err;
}

enum tide_err tide_objects_check_mounted(struct tide_objects *objects, struct tide_diag *diag)
{
    /* The claim is found soonest. A store that a cluster has left has only its manifests. */
    static const char *const prefixes[] = {PREFIX, "store/", TIDE_OBJECTS_BACKUPS, NULL};

    return check_folder_has(objects, prefixes, diag);
}

enum tide_err tide__folder_check_claimed(struct tide_objects *objects, struct tide_diag *diag)
{
    static const char *const prefixes[] = {PREFIX, NULL};

    return check_folder_has(objects, prefixes, diag);
}

enum tide_err tide_objects_check_claim(struct tide_objects *objects,
                                       const struct tide_objects_claim *claim, uint64_t *store_id,
                                       struct tide_diag *diag)
{
    struct claims claims = {.wanted = claim->store_id};
    bool reads_backups = false;
    enum tide_err err = TIDE_OK;

    if (tide_objects_is_read_only(objects) && !tide_objects_is_peerstore(objects))
        err = tide_objects_holds_backups(objects, &reads_backups, diag);
    if (err != TIDE_OK)
        return err;
    if (reads_backups || tide_objects_is_peerstore(objects)) {
        *store_id = claim->store_id != 0 ? claim->store_id : OWN_STORE_ID;
        return TIDE_OK;
    }
    snprintf(claims.own, sizeof(claims.own), PREFIX "%016" PRIx64 "-", claim->identity);
    err = tide_objects_list(objects, PREFIX, visit_marker, &claims, diag);
    if (err != TIDE_OK)
        return err;
    if (claims.another[0] != '\0')
        return belongs_to_another(objects, &claims, diag);
    if (claims.found == 0 && (err = check_unused(objects, diag)) != TIDE_OK)
        return err;
    if (claim->store_id != 0 && claims.found != claim->store_id)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the object store is not the one that was used before: it lacks "
                             "%s%016" PRIx64
                             "; is it mounted? (docs/explanation/storage.md, \"Object store "
                             "identity\")",
                             claims.own, claim->store_id);
    if (claims.found == 0)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the object store was never used");
    *store_id = claims.found;
    return TIDE_OK;
}

enum tide_err tide_objects_claim(struct tide_objects *objects,
                                 const struct tide_objects_claim *claim, const char *temp_path,
                                 struct tide_diag *diag)
{
    char name[NAME_BYTES];
    enum tide_err err;

    if (tide_objects_is_peerstore(objects))
        return TIDE_OK;
    err = tide_file_save(
        temp_path,
        TIDE_SLICE("The Tidemark that this object is named after keeps its blocks here.\n"), diag);
    claim_name(claim, name);
    return err == TIDE_OK ? tide_objects_put(objects, name, temp_path, diag) : err;
}

enum tide_err tide_objects_release(struct tide_objects *objects,
                                   const struct tide_objects_claim *claim, struct tide_diag *diag)
{
    char name[NAME_BYTES];

    if (tide_objects_is_peerstore(objects))
        return TIDE_OK;
    claim_name(claim, name);
    return tide_objects_remove(objects, name, diag);
}
