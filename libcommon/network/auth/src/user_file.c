/* An edit replaces one piece of the text. It only ever inserts before something, because the end of
 * a block in YAML may lie among comments. The result is parsed again, and must differ from the
 * original in just what was asked. So anchors and other forms that this file does not foresee cause
 * an error, and never a wrong file. */
#include "tide/auth/user_file.h"

#include "auth_private.h"

#include "tide/base/hex.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"
#include "tide/base/text.h"
#include "tide/labels/labels.h"

#define TOKEN_KEY "bearer_token"

struct edit {
    struct tide_slice text;
    struct tide_slice name;
    struct tide_arena *arena;
    struct tide__settings before, after;
    const struct tide__user_settings *user; /* In `before`. NULL: it is new. */
    struct tide_yaml yaml;
    const struct yaml_node_s *root;

    struct tide_slice replaced; /* A part of `text`. */
    struct tide_buf replacement;
};

static const struct tide__user_settings *find_user(const struct tide__settings *settings,
                                                   struct tide_slice name)
{
    for (size_t i = 0; i < settings->user_count; i++)
        if (tide_slice_eq(settings->users[i].username, name))
            return &settings->users[i];
    return NULL;
}

/* The caller calls edit_end(), also after an error. */
static enum tide_err edit_begin(struct edit *edit, struct tide_diag *diag)
{
    enum tide_err err;

    edit->arena = tide_arena_new(0);
    if (edit->arena == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (edit->text.len == 0)
        edit->text = TIDE_SLICE("");
    edit->yaml = (struct tide_yaml){.arena = edit->arena, .diag = diag};
    err = tide__settings_read(edit->text, edit->arena, &edit->before, diag);
    if (err != TIDE_OK)
        return err;
    edit->user = find_user(&edit->before, edit->name);
    return tide_yaml_open(&edit->yaml, edit->text, &edit->root);
}

static void edit_end(struct edit *edit)
{
    tide_yaml_close(&edit->yaml);
    tide_buf_deinit(&edit->replacement);
    tide_arena_free(edit->arena);
}

/* ---- Places in the text ---- */

/* Returns the key of a mapping's member, or NULL. */
static const struct yaml_node_s *key_of(struct edit *edit, const struct yaml_node_s *mapping,
                                        const char *name)
{
    const struct yaml_node_s *value = tide_yaml_member(&edit->yaml, mapping, name), *key = NULL;

    for (size_t i = 0; value != NULL; i++)
        if (tide_yaml_pair(&edit->yaml, mapping, i, &key) == value)
            break;
    return key;
}

static bool is_flow(const struct edit *edit, const struct yaml_node_s *node)
{
    const struct tide_slice source = tide_yaml_source(edit->text, node);

    return source.len > 0 && (source.ptr[0] == '[' || source.ptr[0] == '{');
}

/* Ends a line of the replacement as the text ends its lines, and goes to a column, counted from 1.
 */
static void new_line(struct edit *edit, size_t column)
{
    const bool has_crlf = tide_slice_find(edit->text, TIDE_SLICE("\r\n")) != SIZE_MAX;

    tide_buf_printf(&edit->replacement, "%s%*s", has_crlf ? "\r\n" : "\n", (int)column - 1, "");
}

static size_t column_of(const struct yaml_node_s *node)
{
    size_t line, column;

    tide_yaml_position(node, &line, &column);
    return column;
}

/* Makes the replacement the first item of a sequence or mapping that has `count` others. */
static void insert_first(struct edit *edit, const struct yaml_node_s *node, size_t count)
{
    const uint8_t *begin = tide_yaml_source(edit->text, node).ptr;

    edit->replaced = (struct tide_slice){begin + is_flow(edit, node), 0};
    if (!is_flow(edit, node))
        new_line(edit, column_of(node));
    else if (count > 0)
        tide_buf_str(&edit->replacement, ", ");
}

/* Makes the replacement all that follows a key, up to the end of its value. */
static void replace_value(struct edit *edit, const struct yaml_node_s *mapping, const char *name)
{
    const struct tide_slice key = tide_yaml_source(edit->text, key_of(edit, mapping, name));
    const struct yaml_node_s *last = tide_yaml_member(&edit->yaml, mapping, name);
    const uint8_t *begin = key.ptr + key.len;
    struct tide_slice value;
    size_t count = 0;

    if (!tide_yaml_scalar(last, NULL) && !is_flow(edit, last) &&
        tide_yaml_items(&edit->yaml, last, &count) == TIDE_OK && count > 0)
        last = tide_yaml_item(&edit->yaml, last, count - 1);
    value = tide_yaml_source(edit->text, last);
    /* An alias has the place of its anchor, which is earlier. */
    edit->replaced =
        (struct tide_slice){begin, value.ptr < begin ? 0 : (size_t)(value.ptr + value.len - begin)};
}

/* ---- The edits ---- */

/* Appends the items of a text that commas separate, as a flow sequence. */
static void write_list(struct tide_slice items, struct tide_buf *out)
{
    tide_buf_byte(out, '[');
    while (items.len > 0) {
        tide_print_quoted(out, tide_slice_trim(tide_slice_split(&items, ',')));
        tide_buf_str(out, items.len > 0 ? ", " : "");
    }
    tide_buf_byte(out, ']');
}

/* Appends a new user to the replacement: as an item of a block sequence whose dashes are in
 * `column`, or with 0 as JSON. */
static void write_user(struct edit *edit, const struct tide_user_request *request, const char *hash,
                       size_t column)
{
    static const char *const keys[] = {"username", TOKEN_KEY, "tenants", "rights"};
    const struct tide_slice values[] = {
        request->name, tide_slice_str(hash),
        request->tenants.len > 0 ? request->tenants : TIDE_SLICE("anonymous"),
        request->rights.len > 0 ? request->rights : TIDE_SLICE("read,write")};
    struct tide_buf *out = &edit->replacement;

    tide_buf_str(out, column == 0 ? "{" : "- ");
    for (size_t i = 0; i < 4; i++) {
        if (i > 0 && column > 0)
            new_line(edit, column + 2);
        if (column > 0)
            tide_buf_printf(out, "%s: ", keys[i]);
        else
            tide_buf_printf(out, "%s\"%s\": ", i > 0 ? ", " : "", keys[i]);
        if (i < 2)
            tide_print_quoted(out, values[i]);
        else
            write_list(values[i], out);
    }
    tide_buf_str(out, column == 0 ? "}" : "");
}

/* Adds a user to a text whose key `users` is missing or has no value. */
static enum tide_err add_first_user(struct edit *edit, const struct tide_user_request *request,
                                    const char *hash)
{
    const bool has_key = tide_yaml_member(&edit->yaml, edit->root, "users") != NULL;
    const bool has_keys = !tide_yaml_is_null(edit->root);
    const struct tide_slice text = edit->text;
    size_t count = 0;
    const enum tide_err err = tide_yaml_pairs(&edit->yaml, edit->root, &count);

    if (has_key || (has_keys && is_flow(edit, edit->root))) {
        tide_buf_str(&edit->replacement, has_key ? ": [" : "\"users\": [");
        write_user(edit, request, hash, 0);
        tide_buf_byte(&edit->replacement, ']');
        if (has_key)
            replace_value(edit, edit->root, "users");
        else
            insert_first(edit, edit->root, count);
    } else {
        const size_t column = has_keys ? column_of(edit->root) : 1;

        edit->replaced = tide_slice_from(text, text.len);
        if (text.len > 0)
            new_line(edit, column);
        tide_buf_str(&edit->replacement, "users:");
        new_line(edit, column + 2);
        write_user(edit, request, hash, column + 2);
        new_line(edit, 1);
    }
    return err;
}

static enum tide_err add_user(struct edit *edit, const struct tide_user_request *request,
                              const char *hash)
{
    const struct yaml_node_s *users = tide_yaml_member(&edit->yaml, edit->root, "users");
    size_t count = 0;
    const enum tide_err err = tide_yaml_items(&edit->yaml, users, &count);

    if (tide_yaml_is_null(users))
        return add_first_user(edit, request, hash);
    write_user(edit, request, hash, is_flow(edit, users) ? 0 : column_of(users));
    insert_first(edit, users, count);
    return err;
}

/* Gives a user of the text these tokens. `older` may be empty. */
static enum tide_err set_tokens(struct edit *edit, struct tide_slice older, struct tide_slice newer,
                                struct tide_diag *diag)
{
    const struct yaml_node_s *users = tide_yaml_member(&edit->yaml, edit->root, "users"), *user;
    const size_t index = (size_t)(edit->user - edit->before.users);
    struct tide_buf *out = &edit->replacement;
    size_t count = 0;
    bool has_key;
    const enum tide_err err = tide_yaml_items(&edit->yaml, users, &count);

    /* Those of basic_auth_users come first in the settings. */
    if (err != TIDE_OK || index < edit->before.user_count - count)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "user \"%.*s\" is in basic_auth_users, which has no tokens",
                             TIDE_SLICE_ARGS(edit->name));
    user = tide_yaml_item(&edit->yaml, users, index - (edit->before.user_count - count));
    has_key = tide_yaml_member(&edit->yaml, user, TOKEN_KEY) != NULL;
    if (!has_key)
        tide_buf_str(out, is_flow(edit, user) ? "\"" TOKEN_KEY "\"" : TOKEN_KEY);
    if (older.len > 0)
        tide_buf_printf(out, ": [\"%.*s\", \"%.*s\"]", TIDE_SLICE_ARGS(older),
                        TIDE_SLICE_ARGS(newer));
    else
        tide_buf_printf(out, ": \"%.*s\"", TIDE_SLICE_ARGS(newer));
    if (has_key)
        replace_value(edit, user, TOKEN_KEY);
    else
        insert_first(edit, user, 1);
    return TIDE_OK;
}

/* ---- The result ---- */

static bool has_token(const struct tide__user_settings *user, struct tide_slice hash)
{
    return tide_slices_contain(user->bearer_token.list, user->bearer_token.count, hash);
}

/* Returns whether the user has `count` tokens, among them `hash`, and all others are as before. */
static bool is_as_asked(const struct edit *edit, struct tide_slice hash, size_t count)
{
    const struct tide__user_settings *edited = find_user(&edit->after, edit->name);
    size_t next = 0;

    if (edited == NULL || !has_token(edited, hash) || edited->bearer_token.count != count ||
        edit->after.user_count != edit->before.user_count + (edit->user == NULL))
        return false;
    for (size_t i = 0; i < edit->after.user_count; i++) {
        const struct tide__user_settings *user = &edit->after.users[i];

        if (user == edited)
            next += edit->user != NULL;
        else if (user->bearer_token.count != edit->before.users[next++].bearer_token.count)
            return false;
    }
    return true;
}

static enum tide_err apply(struct edit *edit, struct tide_slice hash, size_t count,
                           struct tide_buf *out, struct tide_diag *diag)
{
    const size_t begin = (size_t)(edit->replaced.ptr - edit->text.ptr);
    struct tide_diag why = {""};
    enum tide_err err;

    tide_buf_add(out, edit->text.ptr, begin);
    tide_buf_slice(out, tide_buf_view(&edit->replacement));
    tide_buf_slice(out, tide_slice_from(edit->text, begin + edit->replaced.len));
    if (edit->replacement.failed || out->failed)
        return TIDE_ERR_NO_MEMORY;
    err = tide__settings_read(tide_buf_view(out), edit->arena, &edit->after, &why);
    if (err == TIDE_ERR_NO_MEMORY || (err == TIDE_OK && is_as_asked(edit, hash, count)))
        return err;
    return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                         "its YAML cannot be edited safely: save it in UTF-8, and write the users "
                         "without anchors and aliases");
}

/* Checks the user that a request asks for by itself, so that its mistakes are not blamed on the
 * text. */
static enum tide_err check_new_user(const struct tide_user_request *request, const char *hash,
                                    struct tide_diag *diag)
{
    struct edit edit = {.name = request->name};
    struct tide_diag why = {""};
    const char *message;
    enum tide_err err = edit_begin(&edit, diag);

    if (err == TIDE_OK)
        err = add_first_user(&edit, request, hash);
    if (err == TIDE_OK)
        err = tide_buf_ok(&edit.replacement);
    if (err == TIDE_OK)
        err = tide__settings_read(tide_buf_view(&edit.replacement), edit.arena, &edit.after, &why);
    edit_end(&edit);
    message = strchr(why.text, ' '); /* Its position is in a text that the caller has never seen. */
    return message == NULL ? err : tide_diag_err(diag, err, "%s", message + 1);
}

static enum tide_err add_token(struct edit *edit, const struct tide_user_request *request,
                               const char *hash, struct tide_diag *diag)
{
    const struct tide__user_settings *user = edit->user;
    enum tide_err err;

    if (user == NULL) {
        err = check_new_user(request, hash, diag);
        return err == TIDE_OK ? add_user(edit, request, hash) : err;
    }
    if (request->rights.len > 0 || request->tenants.len > 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "user \"%.*s\" exists: change its rights and tenants in the file",
                             TIDE_SLICE_ARGS(edit->name));
    if (user->bearer_token.count == TIDE__SECRETS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "user \"%.*s\" has two tokens: first run `tidemark user drop-old`",
                             TIDE_SLICE_ARGS(edit->name));
    return set_tokens(edit,
                      user->bearer_token.count > 0 ? user->bearer_token.list[0] : TIDE_SLICE(""),
                      tide_slice_str(hash), diag);
}

enum tide_err tide_user_file_add(struct tide_slice text, const struct tide_user_request *request,
                                 struct tide_buf *edited, struct tide_user_token *out,
                                 struct tide_diag *diag)
{
    struct edit edit = {.text = text, .name = request->name};
    uint8_t bytes[TIDE__DIGEST_BYTES];
    char hash[TIDE_USER_TOKEN_BYTES];
    enum tide_err err = tide_random_bytes(bytes, sizeof(bytes), diag);

    if (err != TIDE_OK)
        return err;
    tide_hex_encode(bytes, sizeof(bytes), out->token);
    tide__sha256(tide_slice_str(out->token), TIDE_SLICE(""), bytes);
    tide_hex_encode(bytes, sizeof(bytes), hash);

    err = edit_begin(&edit, diag);
    out->is_second = edit.user != NULL && edit.user->bearer_token.count > 0;
    if (err == TIDE_OK)
        err = add_token(&edit, request, hash, diag);
    if (err == TIDE_OK)
        err = apply(&edit, tide_slice_str(hash), out->is_second ? 2 : 1, edited, diag);
    if (err == TIDE_OK) {
        const struct tide__user_settings *user = find_user(&edit.after, request->name);

        out->rights = user->rights;
        out->has_tenants = user->tenants.count > 1;
        out->has_tls = edit.after.has_tls;
    }
    edit_end(&edit);
    return err;
}

static enum tide_err drop_old(struct edit *edit, struct tide_buf *edited, struct tide_diag *diag)
{
    struct tide_slice newer;
    enum tide_err err;

    if (edit->user == NULL || edit->user->bearer_token.count < TIDE__SECRETS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "there is no user \"%.*s\" with two tokens",
                             TIDE_SLICE_ARGS(edit->name));
    newer = edit->user->bearer_token.list[1];
    err = set_tokens(edit, TIDE_SLICE(""), newer, diag);
    return err == TIDE_OK ? apply(edit, newer, 1, edited, diag) : err;
}

enum tide_err tide_user_file_drop_old(struct tide_slice text, struct tide_slice name,
                                      struct tide_buf *edited, struct tide_diag *diag)
{
    struct edit edit = {.text = text, .name = name};
    enum tide_err err = edit_begin(&edit, diag);

    if (err == TIDE_OK)
        err = drop_old(&edit, edited, diag);
    edit_end(&edit);
    return err;
}
