/* A cache of checked credentials, which saves repeating slow checks. */
#include "auth_private.h"

#include "tide/base/mem.h"
#include "tide/base/random.h"

#include <openssl/crypto.h>

/* Credentials are kept in the set that their digest chooses; a new one replaces the one that was
 * unused for longest. */
#define SETS 1024u
#define WAYS 4u

struct login {
    uint8_t digest[TIDE__DIGEST_BYTES];
    struct tide_identity *identity; /* NULL: the place is free. */
    int64_t until_s;
    uint64_t used;
};

struct tide__login_cache {
    uint8_t salt[TIDE__DIGEST_BYTES]; /* So that an attacker cannot compute a digest. */

    pthread_mutex_t lock; /* Guards the fields below. */
    uint64_t clock;
    struct login list[SETS][WAYS];
};

struct tide__login_cache *tide__login_cache_new(void)
{
    struct tide__login_cache *logins = tide_mem_new(sizeof(*logins));

    if (logins == NULL)
        return NULL;
    if (tide_random_bytes(logins->salt, sizeof(logins->salt), NULL) != TIDE_OK) {
        tide_mem_free(logins);
        return NULL;
    }
    pthread_mutex_init(&logins->lock, NULL);
    return logins;
}

void tide__login_cache_free(struct tide__login_cache *logins)
{
    if (logins == NULL)
        return;
    for (size_t i = 0; i < SETS; i++)
        for (size_t k = 0; k < WAYS; k++)
            tide_identity_unref(logins->list[i][k].identity);
    pthread_mutex_destroy(&logins->lock);
    tide_mem_free(logins);
}

static struct login *set_of(struct tide__login_cache *logins, struct tide_slice credentials,
                            uint8_t digest[TIDE__DIGEST_BYTES])
{
    tide__sha256((struct tide_slice){logins->salt, sizeof(logins->salt)}, credentials, digest);
    return logins->list[((uint32_t)digest[0] | (uint32_t)digest[1] << 8) % SETS];
}

struct tide_identity *tide__login_cache_find(struct tide__login_cache *logins,
                                             struct tide_slice credentials, int64_t now_s)
{
    uint8_t digest[TIDE__DIGEST_BYTES];
    struct login *set = set_of(logins, credentials, digest);
    struct tide_identity *found = NULL;

    pthread_mutex_lock(&logins->lock);
    for (size_t i = 0; i < WAYS && found == NULL; i++) {
        struct login *login = &set[i];

        if (login->identity == NULL || now_s >= login->until_s ||
            CRYPTO_memcmp(login->digest, digest, sizeof(digest)) != 0)
            continue;
        login->used = ++logins->clock;
        found = tide__identity_ref(login->identity);
    }
    pthread_mutex_unlock(&logins->lock);
    return found;
}

void tide__login_cache_add(struct tide__login_cache *logins, struct tide_slice credentials,
                           struct tide_identity *identity, int64_t until_s)
{
    uint8_t digest[TIDE__DIGEST_BYTES];
    struct login *set = set_of(logins, credentials, digest);
    struct login *oldest = &set[0];

    pthread_mutex_lock(&logins->lock);
    for (size_t i = 1; i < WAYS; i++)
        if (set[i].used < oldest->used)
            oldest = &set[i];
    tide_identity_unref(oldest->identity);
    *oldest = (struct login){
        .identity = tide__identity_ref(identity), .until_s = until_s, .used = ++logins->clock};
    memcpy(oldest->digest, digest, sizeof(digest));
    pthread_mutex_unlock(&logins->lock);
}
