/* Decides what an object may do, and passes it to the translation for its kind. */
#include "translation_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"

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

/* search may be NULL. */
static enum tide_err translate(const struct tide__translation_input *input,
                               struct tide__origin_search *search, struct tide_buf *out,
                               struct tide_diag *diag)
{
    struct tide__translation t = {.in = *input,
                                  .spec = tide__field_map(input->object, "spec"),
                                  .arena = tide_arena_new(0),
                                  .where = "",
                                  .search = search};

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

enum tide_err tide__object_translate(const struct tide__translation_input *input,
                                     struct tide_buf *out, struct tide_diag *diag)
{
    return translate(input, NULL, out, diag);
}

/* Errors are rare, so the object is translated again, instead of always noting all origins. */
void tide__object_explain(const struct tide__translation_input *input, size_t text_index,
                          const char *error, struct tide_diag *out)
{
    struct tide_slice reason = tide_slice_str(error);
    const struct tide_slice line = tide_slice_split(&reason, ':');
    const struct tide_slice column = tide_slice_split(&reason, ':');
    struct tide__origin_search search = {.texts_before = text_index};
    struct tide_buf text = {0}, path = {0};
    int64_t number = 0;

    if (!tide_slice_eq(line, TIDE_SLICE("1")) || !tide_number_parse_i64(column, &number)) {
        tide_diag_set(out, "%s", error);
        return;
    }
    search.column = (size_t)number;
    if (translate(input, &search, &text, NULL) == TIDE_OK &&
        tide__field_path(input->object, search.found, &path))
        tide_diag_set(out, "%.*s:%.*s", TIDE_SLICE_ARGS(tide_buf_view(&path)),
                      TIDE_SLICE_ARGS(reason));
    else
        tide_diag_set(out, "%.*s", TIDE_SLICE_ARGS(tide_slice_trim(reason)));
    tide_buf_deinit(&search.origins);
    tide_buf_deinit(&text);
    tide_buf_deinit(&path);
}
