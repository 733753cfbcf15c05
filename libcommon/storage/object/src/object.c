#include "tide/object/object.h"

#include "object_private.h"
#include "tide/base/metrics.h"

#include <stdio.h>

enum operation { PUT, COPY, GET, REMOVE, LIST, OPERATION_COUNT };

#define OPERATIONS_HELP "Object store operations by type and outcome."
TIDE_COUNTER(put_ok, "tide_object_operations_total", "operation=\"put\",outcome=\"ok\"",
             OPERATIONS_HELP);
TIDE_COUNTER(put_failed, "tide_object_operations_total", "operation=\"put\",outcome=\"failed\"",
             OPERATIONS_HELP);
TIDE_COUNTER(copy_ok, "tide_object_operations_total", "operation=\"copy\",outcome=\"ok\"",
             OPERATIONS_HELP);
TIDE_COUNTER(copy_failed, "tide_object_operations_total", "operation=\"copy\",outcome=\"failed\"",
             OPERATIONS_HELP);
TIDE_COUNTER(get_ok, "tide_object_operations_total", "operation=\"get\",outcome=\"ok\"",
             OPERATIONS_HELP);
TIDE_COUNTER(get_failed, "tide_object_operations_total", "operation=\"get\",outcome=\"failed\"",
             OPERATIONS_HELP);
TIDE_COUNTER(remove_ok, "tide_object_operations_total", "operation=\"remove\",outcome=\"ok\"",
             OPERATIONS_HELP);
TIDE_COUNTER(remove_failed, "tide_object_operations_total",
             "operation=\"remove\",outcome=\"failed\"", OPERATIONS_HELP);
TIDE_COUNTER(list_ok, "tide_object_operations_total", "operation=\"list\",outcome=\"ok\"",
             OPERATIONS_HELP);
TIDE_COUNTER(list_failed, "tide_object_operations_total", "operation=\"list\",outcome=\"failed\"",
             OPERATIONS_HELP);

static struct tide_metric *const outcomes[OPERATION_COUNT][2] = {
    [PUT] = {&put_ok, &put_failed},    [COPY] = {&copy_ok, &copy_failed},
    [GET] = {&get_ok, &get_failed},    [REMOVE] = {&remove_ok, &remove_failed},
    [LIST] = {&list_ok, &list_failed},
};

static enum tide_err counted(enum operation operation, enum tide_err err)
{
    tide_metric_add(outcomes[operation][err != TIDE_OK], 1);
    return err;
}

/* ---- Names ---- */

bool tide_object_name_ok(const char *name)
{
    const char *component = name;

    if (strlen(name) > TIDE_OBJECT_NAME_BYTES_MAX)
        return false;
    for (const char *at = name;; at++) {
        size_t len = (size_t)(at - component);

        if (*at != '/' && *at != '\0') {
            if (*at <= ' ' || *at > '~')
                return false;
            continue;
        }
        if (len == 0 || len > TIDE_OBJECT_COMPONENT_BYTES_MAX ||
            (len <= 2 && strspn(component, ".") >= len))
            return false;
        if (*at == '\0')
            return true;
        component = at + 1;
    }
}

static enum tide_err check_name(const char *name, struct tide_diag *diag)
{
    if (tide_object_name_ok(name))
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_INVALID, "\"%.*s\" is not a valid object name",
                         (int)TIDE_OBJECT_NAME_BYTES_MAX, name);
}

/* ---- The interface ---- */

bool tide_objects_url_is_bucket(const char *url)
{
    return url != NULL && strstr(url, "://") != NULL;
}

enum tide_err tide__objects_open_now(const struct tide_objects_options *options,
                                     struct tide_objects **out, struct tide_diag *diag)
{
    if (options->url == NULL || options->url[0] == '\0')
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the object store has no address");
    if (tide_objects_url_is_bucket(options->url))
        return tide__bucket_open(options, out, diag);
    return tide__folder_open(options->url, !options->skip_check, out, diag);
}

enum tide_err tide_objects_check(const struct tide_objects_options *options, struct tide_diag *diag)
{
    struct tide_objects_options skip_check = *options;
    struct tide_objects *objects = NULL;
    enum tide_err err;

    skip_check.skip_check = true;
    err = tide__objects_open_now(&skip_check, &objects, diag);
    tide_objects_close(objects);
    return err;
}

enum tide_err tide_objects_open(const struct tide_objects_options *options,
                                struct tide_objects **out, struct tide_diag *diag)
{
    enum tide_err err = tide__objects_open_now(options, out, diag);

    if (err == TIDE_OK)
        tide_metrics_register("tide_object_operations_");
    return err;
}

bool tide_objects_is_configured(struct tide_objects *objects)
{
    return objects->kind->exist == NULL || objects->kind->exist(objects);
}

bool tide_objects_is_peerstore(struct tide_objects *objects)
{
    return objects->kind->own != NULL && objects->kind->own(objects);
}

bool tide_objects_is_remote(struct tide_objects *objects)
{
    return objects->kind->remote != NULL && objects->kind->remote(objects);
}

void tide_objects_close(struct tide_objects *objects)
{
    if (objects != NULL)
        objects->kind->close(objects);
}

void tide_objects_cancel(struct tide_objects *objects)
{
    if (objects->kind->cancel != NULL)
        objects->kind->cancel(objects);
}

enum tide_err tide_objects_put(struct tide_objects *objects, const char *name, const char *path,
                               struct tide_diag *diag)
{
    enum tide_err err = check_name(name, diag);

    return err != TIDE_OK ? err : counted(PUT, objects->kind->put(objects, name, path, diag));
}

enum tide_err tide_objects_copy(struct tide_objects *objects, const char *from, const char *to,
                                struct tide_diag *diag)
{
    enum tide_err err = check_name(from, diag);

    if (err == TIDE_OK)
        err = check_name(to, diag);
    return err != TIDE_OK ? err : counted(COPY, objects->kind->copy(objects, from, to, diag));
}

enum tide_err tide_objects_backend_get(struct tide_objects *objects, const char *name,
                                       uint64_t size, struct tide_blob *out, struct tide_diag *diag)
{
    return size > 0 && objects->kind->get_sized != NULL
               ? objects->kind->get_sized(objects, name, size, out, diag)
               : objects->kind->get(objects, name, out, diag);
}

enum tide_err tide_objects_get_sized(struct tide_objects *objects, const char *name, uint64_t size,
                                     struct tide_blob *out, struct tide_diag *diag)
{
    enum tide_err err = check_name(name, diag);

    return err != TIDE_OK ? err
                          : counted(GET, tide_objects_backend_get(objects, name, size, out, diag));
}

enum tide_err tide_objects_get(struct tide_objects *objects, const char *name,
                               struct tide_blob *out, struct tide_diag *diag)
{
    return tide_objects_get_sized(objects, name, 0, out, diag);
}

enum tide_err tide_objects_remove(struct tide_objects *objects, const char *name,
                                  struct tide_diag *diag)
{
    enum tide_err err = check_name(name, diag);

    return err != TIDE_OK ? err : counted(REMOVE, objects->kind->remove(objects, name, diag));
}

enum tide_err tide_objects_list(struct tide_objects *objects, const char *prefix,
                                tide_objects_sink sink, void *context, struct tide_diag *diag)
{
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 2] = "";

    if (prefix[0] != '\0' && !tide_object_name_ok(prefix)) {
        /* The prefix may end in the middle of a name: "a/" is not a name, but "a/x" is. */
        if (strlen(prefix) < TIDE_OBJECT_NAME_BYTES_MAX)
            snprintf(name, sizeof(name), "%sx", prefix);
        if (!tide_object_name_ok(name))
            return tide_diag_err(diag, TIDE_ERR_INVALID, "invalid prefix of object names: \"%.*s\"",
                                 (int)TIDE_OBJECT_NAME_BYTES_MAX, prefix);
    }
    return counted(LIST, objects->kind->list(objects, prefix, sink, context, diag));
}

bool tide_object_prefix_copy(struct tide_slice bytes, char out[TIDE_OBJECT_NAME_BYTES_MAX + 1])
{
    if (bytes.len > TIDE_OBJECT_NAME_BYTES_MAX)
        return false;
    tide_copy(out, bytes.ptr, bytes.len);
    out[bytes.len] = '\0';
    return strlen(out) == bytes.len;
}

bool tide_object_name_copy(struct tide_slice bytes, char out[TIDE_OBJECT_NAME_BYTES_MAX + 1])
{
    return tide_object_prefix_copy(bytes, out) && tide_object_name_ok(out);
}
