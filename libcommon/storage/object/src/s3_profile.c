/* Reads a profile from the files that Amazon's tools share. Source: AWS SDKs and Tools Reference
 * Guide, "Shared config and credentials files". */
#include "bucket_private.h"

#include "tide/base/text.h"
#include "tide/base/user_text.h"

#include <limits.h>
#include <stdio.h>

#define FILE_BYTES_MAX ((size_t)4 << 20)

/* Returns whether a line such as "[profile a] # comment" begins the section of this profile. */
static bool begins_profile(struct tide_slice line, const char *name)
{
    struct tide_slice rest = tide_slice_from(line, 1);
    struct tide_slice title = tide_slice_trim(tide_slice_split(&rest, ']'));

    if (tide_slice_starts(title, TIDE_SLICE("profile ")))
        title = tide_slice_trim(tide_slice_from(title, strlen("profile ")));
    return tide_slice_eq(title, tide_slice_str(name));
}

/* Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err take_setting(struct tide_slice key, struct tide_slice value,
                                  struct tide_arena *strings, struct tide__s3_profile *out)
{
    static const char *const unsupported[] = {"role_arn", "credential_process", "sso_session",
                                              "sso_start_url", "login_session"};
    const struct {
        const char *key;
        const char **value;
    } settings[] = {{"aws_access_key_id", &out->access_key},
                    {"aws_secret_access_key", &out->secret_key},
                    {"aws_session_token", &out->token},
                    {"region", &out->region},
                    {"endpoint_url", &out->endpoint}};

    for (size_t i = 0; i < sizeof(unsupported) / sizeof(unsupported[0]); i++)
        if (tide_slice_eq(key, tide_slice_str(unsupported[i])))
            out->unsupported = unsupported[i];
    for (size_t i = 0; i < sizeof(settings) / sizeof(settings[0]); i++) {
        if (!tide_slice_eq(key, tide_slice_str(settings[i].key)))
            continue;
        *settings[i].value = tide_arena_printf(strings, "%.*s", TIDE_SLICE_ARGS(value));
        if (*settings[i].value == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

/* Returns a value without its comment, which begins after a blank. */
static struct tide_slice without_comment(struct tide_slice value)
{
    for (size_t i = 1; i < value.len; i++)
        if ((value.ptr[i] == '#' || value.ptr[i] == ';') && value.ptr[i - 1] <= ' ')
            value.len = i;
    return tide_slice_trim(value);
}

static enum tide_err parse(struct tide_slice text, struct tide_arena *strings,
                           struct tide__s3_profile *out)
{
    bool is_inside = false, is_nested = false;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && text.len > 0) {
        const struct tide_slice raw = tide_slice_split(&text, '\n');
        struct tide_slice line = tide_slice_trim(raw), key, value;

        if (line.len == 0 || line.ptr[0] == '#' || line.ptr[0] == ';')
            continue;
        if (line.ptr[0] == '[') {
            is_inside = begins_profile(line, out->name);
            is_nested = false;
            out->is_missing &= !is_inside;
            continue;
        }
        /* Indented lines after a key without a value are the settings of one service. */
        if (!is_inside || (is_nested && raw.ptr != line.ptr))
            continue;
        key = tide_slice_trim(tide_slice_split(&line, '='));
        value = without_comment(line);
        is_nested = value.len == 0;
        if (!is_nested)
            err = take_setting(key, value, strings, out);
    }
    return err;
}

/* Reads the file that a variable names, or else the one with this name in ~/.aws. */
static enum tide_err read_file(const char *variable, const char *name, struct tide_arena *strings,
                               struct tide__s3_profile *out, struct tide_diag *diag)
{
    const char *home = tide__setting(NULL, "HOME", NULL);
    const char *path = tide__setting(NULL, variable, NULL);
    struct tide_buf text = {0};
    struct tide_diag why = {""};
    char in_home[PATH_MAX];
    enum tide_err err;

    if (path == NULL && home == NULL)
        return TIDE_OK;
    if (path == NULL) {
        snprintf(in_home, sizeof(in_home), "%s/.aws/%s", home, name);
        path = in_home;
    }
    err = tide_user_text_read(path, FILE_BYTES_MAX, &text, &why);
    if (err == TIDE_OK)
        err = parse(tide_buf_view(&text), strings, out);
    tide_buf_deinit(&text);
    /* A service often has no access to a home directory, and needs none. */
    return err == TIDE_ERR_NO_MEMORY || err == TIDE_ERR_INVALID
               ? tide_diag_err(diag, err, "%s", why.text)
               : TIDE_OK;
}

enum tide_err tide__s3_profile_read(struct tide_arena *strings, struct tide__s3_profile *out,
                                    struct tide_diag *diag)
{
    const char *chosen = tide__setting(NULL, "AWS_PROFILE", NULL);
    enum tide_err err;

    *out = (struct tide__s3_profile){.name = chosen != NULL ? chosen : "default",
                                     .is_missing = chosen != NULL};
    err = read_file("AWS_CONFIG_FILE", "config", strings, out, diag);
    /* Its settings replace those of the first file. */
    return err == TIDE_OK
               ? read_file("AWS_SHARED_CREDENTIALS_FILE", "credentials", strings, out, diag)
               : err;
}
