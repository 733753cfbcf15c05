/* Reads the Secrets and ConfigMaps that objects refer to. Each has a watch of its own, for its name
 * in the namespace of the object. So the process never receives a Secret that no object needs.
 *
 * An object records its references as a series of a byte, which is 1 for a Secret, and a name with
 * its length. */
#include "controller_private.h"

#include "tide/base/base64.h"

#include <stdio.h>

/* Each takes a thread and a connection. */
#define REFERENCES_MAX 32u
#define SELECTOR_BYTES 320

struct tide_kubernetes_watch tide__watch_of(const struct tide_operator_settings *settings)
{
    const struct tide_slice host = tide__field_text(settings->spec, "apiserverConfig.host");

    return (struct tide_kubernetes_watch){.api_server = host,
                                          .http = host.len > 0 ? &settings->http : NULL,
                                          .api = TIDE_SLICE("/api/v1")};
}

/* The result borrows `selector`. */
static struct tide_kubernetes_watch watch_for(const struct tide__controller *c,
                                              const struct tide__object *object,
                                              const struct tide__reference *reference,
                                              char selector[SELECTOR_BYTES])
{
    struct tide_kubernetes_watch watch = tide__watch_of(c->options->settings);

    (void)snprintf(selector, SELECTOR_BYTES, "metadata.name=%.*s",
                   TIDE_SLICE_ARGS(reference->name));
    watch.plural = reference->is_secret ? TIDE_SLICE("secrets") : TIDE_SLICE("configmaps");
    watch.namespace = object->namespace;
    watch.field_selector = tide_slice_str(selector);
    return watch;
}

/* Gets the next of the recorded references, without a key. Returns false at their end. */
static bool next_reference(struct tide_reader *references, struct tide__reference *out)
{
    if (references->rest.len == 0)
        return false;
    out->is_secret = tide_get_byte(references) != 0;
    out->name = tide_get_bytes(references);
    return !references->failed;
}

static bool is_recorded(const struct tide__object *object, const struct tide__reference *wanted)
{
    struct tide_reader references = tide_reader(tide_buf_view(&object->references));
    struct tide__reference reference;

    while (next_reference(&references, &reference))
        if (reference.is_secret == wanted->is_secret && tide_slice_eq(reference.name, wanted->name))
            return true;
    return false;
}

bool tide__references_require(struct tide__controller *c, const struct tide__object *object)
{
    struct tide_reader references = tide_reader(tide_buf_view(&object->references));
    struct tide__reference reference;
    uint64_t version = 0;

    while (next_reference(&references, &reference)) {
        char selector[SELECTOR_BYTES];
        const struct tide_kubernetes_watch watch = watch_for(c, object, &reference, selector);

        (void)!tide_kubernetes_require(c->discovery, &watch); /* Its status has the error. */
        version += tide_kubernetes_status(c->discovery, &watch).version;
    }
    return version != object->references_version;
}

struct lookup {
    struct tide_slice name;
    struct tide_buf json; /* Empty: it was not found. */
};

static enum tide_err copy_if_named(void *context, const struct tide_kubernetes_object *object)
{
    struct lookup *lookup = context;

    if (lookup->json.len == 0 && tide_slice_eq(object->name, lookup->name))
        tide_buf_slice(&lookup->json, object->json);
    return tide_buf_ok(&lookup->json);
}

/* Gets the value of a key from a Secret or a ConfigMap. Returns TIDE_END if there is none. */
static enum tide_err read_key(struct tide__controller *c, struct tide_slice json,
                              const struct tide__reference *reference, struct tide_arena *arena,
                              struct tide_slice *out)
{
    const struct tide_json_value *root = NULL, *value;
    /* No diag is passed, so that no message can quote the text. */
    const enum tide_err err = tide_json_read(c->other_reader, json, &root, NULL);
    bool is_encoded = reference->is_secret;

    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_END;
    value = tide_json_member(tide__field_map(root, "data"), reference->key);
    if (value == NULL) {
        value = tide_json_member(tide__field_map(root, "binaryData"), reference->key);
        is_encoded = true;
    }
    if (!tide_json_is(value, TIDE_JSON_STRING))
        return TIDE_END;
    if (is_encoded) {
        const enum tide_err decoded = tide_base64_decode(value->as.text, arena, out);

        return decoded == TIDE_ERR_INVALID ? TIDE_END : decoded;
    }
    *out = tide_arena_copy(arena, value->as.text);
    return out->ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

/* Says why a value was not found. */
static enum tide_err explain(const struct tide__reference *reference, bool exists,
                             const struct tide_discovery_status *status, struct tide_diag *diag)
{
    const char *kind = reference->is_secret ? "Secret" : "ConfigMap";

    if (exists)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the %s %.*s has no key \"%.*s\"", kind,
                             TIDE_SLICE_ARGS(reference->name), TIDE_SLICE_ARGS(reference->key));
    if (status->error.text[0] != '\0')
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "cannot read the %s %.*s: %s", kind,
                             TIDE_SLICE_ARGS(reference->name), status->error.text);
    if (status->is_pending || status->is_undefined)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "the %s %.*s has not been read yet", kind,
                             TIDE_SLICE_ARGS(reference->name));
    return tide_diag_err(diag, TIDE_ERR_INVALID, "the %s %.*s does not exist in this namespace",
                         kind, TIDE_SLICE_ARGS(reference->name));
}

enum tide_err tide__reference_resolve(void *context, const struct tide__reference *reference,
                                      struct tide_arena *arena, struct tide_slice *out,
                                      struct tide_diag *diag)
{
    struct tide__resolution *resolution = context;
    struct tide__controller *c = resolution->controller;
    struct tide__object *object = resolution->object;
    char selector[SELECTOR_BYTES];
    const struct tide_kubernetes_watch watch = watch_for(c, object, reference, selector);
    const bool is_new = !is_recorded(object, reference);
    struct lookup lookup = {.name = reference->name};
    struct tide_discovery_status status;
    enum tide_err err;

    if (is_new && resolution->count == REFERENCES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "it refers to more than %u Secrets and ConfigMaps", REFERENCES_MAX);
    (void)!tide_kubernetes_require(c->discovery, &watch); /* Its status has the error. */
    /* The version is read before the value, so that a change in between is noticed later. */
    status = tide_kubernetes_status(c->discovery, &watch);
    if (is_new) {
        tide_buf_byte(&object->references, reference->is_secret);
        tide_buf_bytes(&object->references, reference->name);
        object->references_version += status.version;
        resolution->count++;
    }
    err = tide_buf_ok(&object->references);
    if (err == TIDE_OK)
        err = tide_kubernetes_objects(c->discovery, &watch, copy_if_named, &lookup);
    if (err == TIDE_OK)
        err = lookup.json.len == 0
                  ? TIDE_END
                  : read_key(c, tide_buf_view(&lookup.json), reference, arena, out);
    if (err == TIDE_END)
        err = explain(reference, lookup.json.len > 0, &status, diag);
    tide_buf_deinit(&lookup.json);
    return err;
}
