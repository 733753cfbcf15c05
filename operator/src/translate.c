/* Decides what an object may do, and passes it to the translation for its kind. */
#include "translation_private.h"

static const char *enforced_label_of(struct tide__translation *t)
{
    const struct tide_json_value *exclusions =
        tide__field_list(t->in.settings, "excludedFromEnforcement");

    TIDE_JSON_EACH_ITEM (exclusion, exclusions) {
        const bool has_name =
            !tide__field_is_set(exclusion, "name") || tide__field_is(exclusion, "name", t->name);

        if (has_name && tide__field_is(exclusion, "namespace", t->namespace) &&
            tide__field_is(exclusion, "resource", tide__object_kinds[t->in.kind].plural))
            return "";
    }
    return tide__string_at(t, t->in.settings, "enforcedNamespaceLabel");
}

/* Unlike the Operator, this denies the access unless the settings allow it. */
static bool may_read_files(const struct tide__translation *t)
{
    const struct tide_json_value *access =
        tide__field(t->in.settings, "arbitraryFSAccessThroughSMs");

    return !tide__field_bool(access, "deny", true) ||
           tide__field_has(access, "exceptNamespaces", tide_slice_str(t->namespace));
}

enum tide_err tide__object_translate(const struct tide__translation_input *input,
                                     struct tide_buf *out, struct tide_diag *diag)
{
    struct tide__translation t = {.in = *input,
                                  .spec = tide__field_map(input->object, "spec"),
                                  .arena = tide_arena_new(0),
                                  .where = ""};

    if (t.arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    t.json = tide_json(&t.text);
    t.namespace = tide__string_at(&t, input->object, "metadata.namespace");
    t.name = tide__string_at(&t, input->object, "metadata.name");
    t.enforced_label = enforced_label_of(&t);
    t.may_read_files = may_read_files(&t);
    /* An empty namespace would stand for all namespaces in discovery, and enforce nothing. */
    if (t.namespace[0] == '\0' || t.name[0] == '\0')
        TIDE__REJECT(&t, "it has no name or no namespace");
    if (input->kind == TIDE__PROMETHEUS_RULE)
        tide__translate_rules(&t, out);
    else
        tide__translate_jobs(&t, out);
    tide_buf_deinit(&t.text);
    tide_arena_free(t.arena);
    if (out->failed || t.err == TIDE_ERR_NO_MEMORY)
        return TIDE_ERR_NO_MEMORY;
    return t.err == TIDE_OK ? TIDE_OK : tide_diag_err(diag, t.err, "%s", t.why.text);
}
