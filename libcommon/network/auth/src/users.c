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

static int by_digest(const void *a, const void *b)
{
    return memcmp(((const struct tide__token *)a)->digest, ((const struct tide__token *)b)->digest,
                  TIDE__DIGEST_BYTES);
}

/* Compares pointers to users. */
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
        for (size_t k = 0; k < user->settings->bearer_token.count; k++) {
            struct tide__token *token = &users->tokens[users->token_count++];

            /* It was validated when the file was read. */
            (void)tide_hex_decode(user->settings->bearer_token.list[k], token->digest,
                                  sizeof(token->digest));
            token->user = user;
        }
        if (user->settings->certificate.len > 0)
            users->by_certificate[users->certificate_count++] = user;
    }
    qsort(users->tokens, users->token_count, sizeof(*users->tokens), by_digest);
    qsort(users->by_certificate, users->certificate_count, sizeof(void *), by_certificate);
    return TIDE_OK;
}

enum tide_err tide__users_new(const struct tide__settings *settings, struct tide_arena *arena,
                              struct tide__users *out, struct tide_diag *diag)
{
    const size_t count = settings->user_count + 1;
    int cost = 4;

    out->list = tide_arena_new_array(arena, count, sizeof(*out->list));
    out->tokens = tide_arena_new_array(arena, count * TIDE__SECRETS_MAX, sizeof(*out->tokens));
    out->by_certificate = tide_arena_new_array(arena, count, sizeof(void *));
    if (out->list == NULL || out->tokens == NULL || out->by_certificate == NULL)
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
        if (from->password.count > out->passwords_max)
            out->passwords_max = from->password.count;
        for (size_t k = 0; k < from->password.count; k++) {
            const uint8_t *hash = from->password.list[k].ptr;
            const int its_cost = (hash[4] - '0') * 10 + hash[5] - '0';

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
    struct tide__token wanted;
    const struct tide__token *found;

    tide__sha256(token, (struct tide_slice){NULL, 0}, wanted.digest);
    found = bsearch(&wanted, users->tokens, users->token_count, sizeof(wanted), by_digest);
    return found == NULL ? NULL : found->user;
}

const struct tide__user *tide__users_by_certificate(const struct tide__users *users,
                                                    struct tide_slice names)
{
    while (names.len > 0) {
        const struct tide__user_settings settings = {.certificate =
                                                         tide_slice_str((const char *)names.ptr)};
        const struct tide__user *wanted = &(struct tide__user){.settings = &settings};
        const struct tide__user **found =
            bsearch(&wanted, users->by_certificate, users->certificate_count, sizeof(void *),
                    by_certificate);

        if (found != NULL)
            return *found;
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
    const size_t count = user == NULL ? 0 : user->settings->password.count;
    const bool is_valid = password.len <= PASSWORD_BYTES_MAX &&
                          (password.len == 0 || memchr(password.ptr, '\0', password.len) == NULL);
    char text[PASSWORD_BYTES_MAX + 1] = "", hash[64];
    bool right = false;

    if (is_valid && password.len > 0)
        memcpy(text, password.ptr, password.len);
    /* A wrong password costs equally many hashes for every name. */
    for (size_t i = 0; i < users->passwords_max && !right; i++) {
        const struct tide_slice stored =
            i < count ? user->settings->password.list[i] : tide_slice_str(users->unknown);

        snprintf(hash, sizeof(hash), "%.*s", TIDE_SLICE_ARGS(stored));
        right = matches(text, hash) && i < count;
    }
    OPENSSL_cleanse(text, sizeof(text));
    return right && is_valid ? user : NULL;
}
