#include "support_translate.h"

#include "settings_private.h"

static enum tide_err resolve(void *context, const struct tide__reference *reference,
                             struct tide_arena *arena, struct tide_slice *out,
                             struct tide_diag *diag)
{
    const struct tide_json_value *const *root = context;
    const struct tide_json_value *all =
        tide__field(*root, reference->is_secret ? "Secret" : "ConfigMap");
    const struct tide_json_value *value =
        tide_json_member(tide_json_member(all, reference->name), reference->key);

    (void)arena;
    if (value == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "no such key");
    *out = tide__field_text(value, "");
    return TIDE_OK;
}

enum tide_err translate_case(struct tide_slice text, enum tide__kind *kind, struct tide_buf *out,
                             struct tide_diag *diag)
{
    struct tide_json_reader *reader = tide_json_reader_new();
    const struct tide_json_value *root = NULL;
    struct tide_operator_settings *settings = NULL;
    struct tide__translation_input input = {.resolve = resolve, .context = (void *)&root};
    enum tide_err err =
        reader == NULL ? TIDE_ERR_NO_MEMORY : tide_json_read(reader, text, &root, diag);

    if (err == TIDE_OK)
        err = tide__operator_settings_read(tide__field_text(root, "settings"), &settings, diag);
    if (err == TIDE_OK) {
        input.settings = settings->spec;
        input.object = tide__field(root, "object");
        for (enum tide__kind k = 0; k < TIDE__KINDS; k++)
            if (tide__field_is(root, "kind", tide__object_kinds[k].kind))
                input.kind = k;
        err = tide__object_translate(&input, out, diag);
    }
    *kind = input.kind;
    tide_operator_settings_free(settings);
    tide_json_reader_free(reader);
    return err;
}
