/* The table of users, with lookups by token, by certificate and by password. */
#include "auth_private.h"

#include "tide/base/hex.h"
#include "tide/base/mem.h"

#include <crypt.h>
#include <openssl/crypto.h>
#include <stdio.h>
#include <stdlib.h>

/* bcrypt uses the first 72 bytes. Longer passwords are refused, as Go does. */
#define PASSWORD_BYTES_MAX 72u

static int by_name(const void *a, const void *b)
{
    return tide_slice_cmp(((const struct tide__user *)a)->settings->username,
                          ((const struct tide__user *)b)->settings->username);
}

/* The next two compare pointers to users. */
static int by_token(const void *a, const void *b)
{
    return memcmp((*(const struct tide__user *const *)a)->token,
                  (*(const struct tide__user *const *)b)->token, TIDE__DIGEST_BYTES);
}

static int by_certificate(const void *a, const void *b)
{
    return tide_slice_cmp((*(const struct tide__user *const *)a)->settings->certificate,
                          (*(const struct tide__user *const *)b)->settings->certificate);
}

/* Sorts the users by name, and makes the indexes of those with a token or a certificate. */
static enum tide_err sort(struct tide__users *users, struct tide_diag *diag)
{
    if (users->count == 0)
        return TIDE_OK;
    qsort(users->list, users->count, sizeof(*users->list), by_name);
    for (size_t i = 0; i < users->count; i++) {
        const struct tide__user *user = &users->list[i];

        if (i > 0 && by_name(user - 1, user) == 0)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "user \"%.*s\" occurs twice",
                                 TIDE_SLICE_ARGS(user->settings->username));
        if (user->settings->bearer_token.len > 0)
            users->by_token[users->token_count++] = user;
        if (user->settings->certificate.len > 0)
            users->by_certificate[users->certificate_count++] = user;
    }
    qsort(users->by_token, users->token_count, sizeof(void *), by_token);
    qsort(users->by_certificate, users->certificate_count, sizeof(void *), by_certificate);
    return TIDE_OK;
}

enum tide_err tide__users_new(const struct tide__settings *settings, struct tide_arena *arena,
                              struct tide__users *out, struct tide_diag *diag)
{
    const size_t count = settings->user_count + 1;
    int cost = 4;

    out->list = tide_arena_new_array(arena, count, sizeof(*out->list));
    out->by_token = tide_arena_new_array(arena, count, sizeof(void *));
    out->by_certificate = tide_arena_new_array(arena, count, sizeof(void *));
    if (out->list == NULL || out->by_token == NULL || out->by_certificate == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < settings->user_count; i++) {
        const struct tide__user_settings *from = &settings->users[i];
        struct tide__user *user = &out->list[out->count];

        user->settings = from;
        user->identity =
            tide__identity_new(from->username, from->rights, &from->tenants, from->selectors);
        if (user->identity == NULL)
            return TIDE_ERR_NO_MEMORY;
        user->identity->policy_header = from->label_policy_header;
        out->count++;
        user->identity->is_user = true;
        /* The token was validated when the file was read, or is empty. */
        (void)tide_hex_decode(from->bearer_token, user->token, sizeof(user->token));
        if (from->password.len > 0) {
            const int its_cost = (from->password.ptr[4] - '0') * 10 + from->password.ptr[5] - '0';

            out->has_passwords = true;
            cost = its_cost > cost ? its_cost : cost;
        }
    }
    snprintf(out->unknown, sizeof(out->unknown), "$2y$%02u$%s", (unsigned)cost % 100,
             "......................MlIEJOcrYfYhgT81XlMn7xQCW6f0K9u");
    return sort(out, diag);
}

void tide__users_deinit(struct tide__users *users)
{
    for (size_t i = 0; i < users->count; i++)
        tide_identity_unref(users->list[i].identity);
    users->count = 0;
}

static const struct tide__user *search(const struct tide__user *wanted,
                                       const struct tide__user **index, size_t count,
                                       int (*compare)(const void *a, const void *b))
{
    const struct tide__user **found =
        count == 0 ? NULL : bsearch(&wanted, index, count, sizeof(void *), compare);

    return found == NULL ? NULL : *found;
}

const struct tide__user *tide__users_by_name(const struct tide__users *users,
                                             struct tide_slice name)
{
    const struct tide__user_settings wanted = {.username = name};
    const struct tide__user key = {.settings = &wanted};

    return users->count == 0
               ? NULL
               : bsearch(&key, users->list, users->count, sizeof(*users->list), by_name);
}

/* How long the search takes depends on digests, which a client cannot choose. */
const struct tide__user *tide__users_by_token(const struct tide__users *users,
                                              struct tide_slice token)
{
    struct tide__user wanted;

    tide__sha256(token, (struct tide_slice){NULL, 0}, wanted.token);
    return search(&wanted, users->by_token, users->token_count, by_token);
}

const struct tide__user *tide__users_by_certificate(const struct tide__users *users,
                                                    struct tide_slice names)
{
    while (names.len > 0) {
        const struct tide__user_settings settings = {.certificate =
                                                         tide_slice_str((const char *)names.ptr)};
        const struct tide__user wanted = {.settings = &settings};
        const struct tide__user *user =
            search(&wanted, users->by_certificate, users->certificate_count, by_certificate);

        if (user != NULL)
            return user;
        names.ptr += settings.certificate.len + 1;
        names.len -= settings.certificate.len + 1;
    }
    return NULL;
}

/* Returns whether a password has this bcrypt hash. Takes time, by the cost in the hash. */
static bool matches(const char *password, const char *hash)
{
    struct crypt_data *data = tide_mem_new(sizeof(*data));
    const char *result = data != NULL ? crypt_r(password, hash, data) : NULL;
    const bool same = result != NULL && strlen(result) == strlen(hash) &&
                      CRYPTO_memcmp(result, hash, strlen(hash)) == 0;

    if (data != NULL)
        OPENSSL_cleanse(data, sizeof(*data));
    tide_mem_free(data);
    return same;
}

const struct tide__user *tide__users_by_password(const struct tide__users *users,
                                                 struct tide_slice name, struct tide_slice password)
{
    const struct tide__user *user = tide__users_by_name(users, name);
    const bool exists = user != NULL && user->settings->password.len > 0;
    const bool is_valid = password.len <= PASSWORD_BYTES_MAX &&
                          (password.len == 0 || memchr(password.ptr, '\0', password.len) == NULL);
    char text[PASSWORD_BYTES_MAX + 1] = "", hash[64];
    bool right;

    if (is_valid && password.len > 0)
        memcpy(text, password.ptr, password.len);
    snprintf(hash, sizeof(hash), "%.*s",
             TIDE_SLICE_ARGS(exists ? user->settings->password : tide_slice_str(users->unknown)));
    right = matches(text, hash);
    OPENSSL_cleanse(text, sizeof(text));
    return right && exists && is_valid ? user : NULL;
}
