/* Slows down those who guess passwords. Each address and each user has a debt, which a wrong
 * password increases and time pays back. Whoever owes too much has to wait. For an address that has
 * shown the right password of a user before, only its own wrong ones for this user count: others
 * who guess must not lock it out. */
#include "auth_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

#include <arpa/inet.h>

#define PLACES 8192u
/* Wrong passwords that an address or a user may have at once, and the time that pays back one. */
#define FREE_ATTEMPTS 20
#define ATTEMPT_MS 2000

struct debt {
    uint64_t who;
    int64_t paid_ms; /* When nothing will be owed. */
};

struct tide__attempts {
    uint64_t seed;

    pthread_mutex_t lock; /* Guards the fields below. */
    struct debt debts[PLACES];
    uint64_t known[PLACES];   /* Addresses with users that have shown the right password. */
    uint64_t pending[PLACES]; /* Addresses with users whose guess is paid for, but not checked. */
};

struct tide__attempts *tide__attempts_new(void)
{
    struct tide__attempts *attempts = tide_mem_new(sizeof(*attempts));

    if (attempts == NULL)
        return NULL;
    if (tide_random_bytes(&attempts->seed, sizeof(attempts->seed), NULL) != TIDE_OK) {
        tide_mem_free(attempts);
        return NULL;
    }
    pthread_mutex_init(&attempts->lock, NULL);
    return attempts;
}

void tide__attempts_free(struct tide__attempts *attempts)
{
    if (attempts == NULL)
        return;
    pthread_mutex_destroy(&attempts->lock);
    tide_mem_free(attempts);
}

/* The numbers under which an attempt is counted. */
struct keys {
    uint64_t address, user, both;
};

/* Returns the part of an address that is counted. For IPv6 this is the network, because one machine
 * may use all its addresses. */
static struct tide_slice network_of(struct tide_slice address, uint8_t room[16])
{
    char text[INET6_ADDRSTRLEN];

    if (address.len == 0 || address.len >= sizeof(text))
        return address;
    memcpy(text, address.ptr, address.len);
    text[address.len] = '\0';
    return inet_pton(AF_INET6, text, room) == 1 ? (struct tide_slice){room, 8} : address;
}

static struct keys keys_of(const struct tide__attempts *attempts, struct tide_slice address,
                           struct tide_slice user)
{
    uint8_t room[16];
    struct keys keys = {.address = tide_hash64(network_of(address, room), attempts->seed),
                        .user = tide_hash64(user, attempts->seed + 1)};

    keys.both = keys.address ^ keys.user;
    return keys;
}

static int64_t owed_ms(const struct tide__attempts *attempts, uint64_t who, int64_t now_ms)
{
    const struct debt *debt = &attempts->debts[who % PLACES];

    return debt->who == who && debt->paid_ms > now_ms ? debt->paid_ms - now_ms : 0;
}

static void owe(struct tide__attempts *attempts, uint64_t who, int64_t now_ms)
{
    struct debt *debt = &attempts->debts[who % PLACES];

    *debt = (struct debt){who, now_ms + owed_ms(attempts, who, now_ms) + ATTEMPT_MS};
}

bool tide__attempts_may(struct tide__attempts *attempts, struct tide_slice address,
                        struct tide_slice user, int64_t now_ms)
{
    const struct keys keys = keys_of(attempts, address, user);
    const int64_t most_ms = (int64_t)(FREE_ATTEMPTS - 1) * ATTEMPT_MS;
    bool is_paid, may;

    pthread_mutex_lock(&attempts->lock);
    is_paid = attempts->pending[keys.both % PLACES] == keys.both;
    if (attempts->known[keys.both % PLACES] == keys.both)
        may = is_paid || owed_ms(attempts, keys.both, now_ms) <= most_ms;
    else
        may = owed_ms(attempts, keys.address, now_ms) <= most_ms &&
              (is_paid || user.len == 0 || owed_ms(attempts, keys.user, now_ms) <= most_ms);
    pthread_mutex_unlock(&attempts->lock);
    return may;
}

bool tide__attempts_is_pending(struct tide__attempts *attempts, struct tide_slice address,
                               struct tide_slice user)
{
    const struct keys keys = keys_of(attempts, address, user);
    bool is_pending;

    pthread_mutex_lock(&attempts->lock);
    is_pending = attempts->pending[keys.both % PLACES] == keys.both;
    pthread_mutex_unlock(&attempts->lock);
    return is_pending;
}

/* The address pays only after the check, because many users may log in through one proxy. */
void tide__attempts_begin(struct tide__attempts *attempts, struct tide_slice address,
                          struct tide_slice user, int64_t now_ms)
{
    const struct keys keys = keys_of(attempts, address, user);

    pthread_mutex_lock(&attempts->lock);
    attempts->pending[keys.both % PLACES] = keys.both;
    owe(attempts, keys.both, now_ms);
    owe(attempts, keys.user, now_ms);
    pthread_mutex_unlock(&attempts->lock);
}

void tide__attempts_note(struct tide__attempts *attempts, struct tide_slice address,
                         struct tide_slice user, bool right, int64_t now_ms)
{
    const struct keys keys = keys_of(attempts, address, user);
    bool is_paid;

    pthread_mutex_lock(&attempts->lock);
    is_paid = attempts->pending[keys.both % PLACES] == keys.both;
    if (is_paid)
        attempts->pending[keys.both % PLACES] = 0;
    if (right) {
        attempts->known[keys.both % PLACES] = keys.both;
        /* The debt of address and user together stays: the pending guess may have been another. */
        if (is_paid && owed_ms(attempts, keys.user, now_ms) > 0)
            attempts->debts[keys.user % PLACES].paid_ms -= ATTEMPT_MS;
    } else {
        owe(attempts, keys.address, now_ms);
        if (!is_paid)
            owe(attempts, keys.both, now_ms);
        if (!is_paid && user.len > 0)
            owe(attempts, keys.user, now_ms);
    }
    pthread_mutex_unlock(&attempts->lock);
}
