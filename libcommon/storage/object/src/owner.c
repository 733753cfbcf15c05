/* The object is named "store/identity-IDENTITY-MARK". When several processes with the same identity
 * start at the same time, such as the ingesters of a new cluster, each may put its own mark. They
 * all use the one that the cluster remembers; the others do no harm. */
#include "tide/object/owner.h"

#include "tide/base/file.h"

#include <inttypes.h>
#include <stdio.h>

#define PREFIX "store/identity-"
#define HEX_DIGITS 16u
/* The mark of a cluster's own store, or of backups, if no other is remembered. */
#define OWN_MARK 1u
#define NAME_BYTES (sizeof(PREFIX) + (size_t)2 * HEX_DIGITS + 1)

struct marks {
    char own[sizeof(PREFIX) + HEX_DIGITS + 1]; /* Includes the '-' after the identity. */
    uint64_t wanted;
    /* The wanted mark if it exists, otherwise the lowest one; 0 if there is none. */
    uint64_t found;
    /* Name of an object that belongs to another owner, or "". */
    char another[TIDE_OBJECT_NAME_BYTES_MAX + 1];
};

static void mark_name(const struct tide_objects_owner *owner, char out[NAME_BYTES])
{
    snprintf(out, NAME_BYTES, PREFIX "%016" PRIx64 "-%016" PRIx64, owner->identity, owner->mark);
}

bool tide_objects_parse_owner(const char *name, struct tide_objects_owner *out)
{
    struct tide_objects_owner owner;

    /* NOLINTNEXTLINE(cert-err34-c): 16 hexadecimal digits cannot overflow. */
    if (sscanf(name, PREFIX "%16" SCNx64 "-%16" SCNx64, &owner.identity, &owner.mark) != 2 ||
        owner.mark == 0)
        return false;
    *out = owner;
    return true;
}

static bool visit_marker(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct marks *marks = context;
    const size_t own_len = strlen(marks->own);
    uint64_t mark = 0;

    (void)size;
    (void)modified_ms;
    if (strncmp(name, marks->own, own_len) != 0) {
        snprintf(marks->another, sizeof(marks->another), "%s", name);
        return true;
    }
    /* NOLINTNEXTLINE(cert-err34-c): anything but a number leaves 0. */
    if (sscanf(name + own_len, "%16" SCNx64, &mark) != 1 || mark == 0)
        return true;
    if (mark == marks->wanted || marks->found == 0 ||
        (marks->found != marks->wanted && mark < marks->found))
        marks->found = mark;
    return true;
}

static enum tide_err belongs_to_another(struct tide_objects *objects, const struct marks *marks,
                                        struct tide_diag *diag)
{
    struct tide_blob blob;

    /* The full name shows operators which store this is. */
    if (tide_objects_get(objects, marks->another, &blob, NULL) != TIDE_OK)
        blob = (struct tide_blob){.name = NULL};
    tide_diag_set(diag,
                  "the object store belongs to another Tidemark: %s is there, and this one's "
                  "begins with %s (docs/explanation/storage.md, \"Object store identity\")",
                  blob.name != NULL ? blob.name : marks->another, marks->own);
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

/* A store without an identity may be a repository of backups, whose blocks look like ours. */
static enum tide_err check_unused(struct tide_objects *objects, struct tide_diag *diag)
{
    bool has_backups = false;
    const enum tide_err err =
        tide_objects_list(objects, TIDE_OBJECTS_BACKUPS, note_any, &has_backups, diag);

    if (err == TIDE_OK && has_backups)
        return tide_diag_err(
            diag, TIDE_ERR_EXISTS,
            "the object store holds backups: attach to it with blocks.read_only, "
            "or choose another location for blocks and fill it with `tidemark restore`");
    return err;
}

enum tide_err tide_objects_check_owner(struct tide_objects *objects,
                                       const struct tide_objects_owner *owner, uint64_t *mark,
                                       struct tide_diag *diag)
{
    struct marks marks = {.wanted = owner->mark};
    bool reads_backups = false;
    enum tide_err err = TIDE_OK;

    if (tide_objects_is_read_only(objects) && !tide_objects_is_peerstore(objects))
        err = tide_objects_holds_backups(objects, &reads_backups, diag);
    if (err != TIDE_OK)
        return err;
    if (reads_backups || tide_objects_is_peerstore(objects)) {
        *mark = owner->mark != 0 ? owner->mark : OWN_MARK;
        return TIDE_OK;
    }
    snprintf(marks.own, sizeof(marks.own), PREFIX "%016" PRIx64 "-", owner->identity);
    err = tide_objects_list(objects, PREFIX, visit_marker, &marks, diag);
    if (err != TIDE_OK)
        return err;
    if (marks.another[0] != '\0')
        return belongs_to_another(objects, &marks, diag);
    if (marks.found == 0 && (err = check_unused(objects, diag)) != TIDE_OK)
        return err;
    if (owner->mark != 0 && marks.found != owner->mark)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                             "the object store is not the one that was used before: it lacks "
                             "%s%016" PRIx64
                             "; is it mounted? (docs/explanation/storage.md, \"Object store "
                             "identity\")",
                             marks.own, owner->mark);
    if (marks.found == 0)
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the object store was never used");
    *mark = marks.found;
    return TIDE_OK;
}

enum tide_err tide_objects_claim(struct tide_objects *objects,
                                 const struct tide_objects_owner *owner, const char *temp_path,
                                 struct tide_diag *diag)
{
    char name[NAME_BYTES];
    enum tide_err err;

    if (tide_objects_is_peerstore(objects))
        return TIDE_OK;
    err = tide_file_save(
        temp_path,
        TIDE_SLICE("The Tidemark that this object is named after keeps its blocks here.\n"), diag);
    mark_name(owner, name);
    return err == TIDE_OK ? tide_objects_put(objects, name, temp_path, diag) : err;
}

enum tide_err tide_objects_release(struct tide_objects *objects,
                                   const struct tide_objects_owner *owner, struct tide_diag *diag)
{
    char name[NAME_BYTES];

    if (tide_objects_is_peerstore(objects))
        return TIDE_OK;
    mark_name(owner, name);
    return tide_objects_remove(objects, name, diag);
}
