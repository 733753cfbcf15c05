/* Throttles password guessing with a leaky bucket for each address and each user: a failed login
 * adds to its debt, which drains with time. For an address that has logged in as a user before,
 * only its own failures for that user count, so attackers elsewhere cannot lock it out. */
#include "auth_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/random.h"

#include <arpa/inet.h>

#define SLOTS 8192u
/* Wrong passwords that an address or a user may have at once, and the time that pays back one. */
#define BURST_ATTEMPTS 20
#define ATTEMPT_MS 2000

struct debt {
    uint64_t who;
    int64_t paid_ms; /* When nothing will be owed. */
};

struct tide__login_throttle {
    uint64_t seed;

    pthread_mutex_t lock; /* Guards the fields below. */
    struct debt debts[SLOTS];
    uint64_t known[SLOTS];   /* Addresses with users that have shown the right password. */
    uint64_t pending[SLOTS]; /* Addresses with users whose guess is paid for, but not checked. */
};

struct tide__login_throttle *tide__login_throttle_new(void)
{
    struct tide__login_throttle *throttle = tide_mem_new(sizeof(*throttle));

    if (throttle == NULL)
        return NULL;
    if (tide_random_bytes(&throttle->seed, sizeof(throttle->seed), NULL) != TIDE_OK) {
        tide_mem_free(throttle);
        return NULL;
    }
    pthread_mutex_init(&throttle->lock, NULL);
    return throttle;
}

void tide__login_throttle_free(struct tide__login_throttle *throttle)
{
    if (throttle == NULL)
        return;
    pthread_mutex_destroy(&throttle->lock);
    tide_mem_free(throttle);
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

static struct keys keys_of(const struct tide__login_throttle *throttle, struct tide_slice address,
                           struct tide_slice user)
{
    uint8_t room[16];
    struct keys keys = {.address = tide_hash64(network_of(address, room), throttle->seed),
                        .user = tide_hash64(user, throttle->seed + 1)};

    keys.both = keys.address ^ keys.user;
    return keys;
}

static int64_t owed_ms(const struct tide__login_throttle *throttle, uint64_t who, int64_t now_ms)
{
    const struct debt *debt = &throttle->debts[who % SLOTS];

    return debt->who == who && debt->paid_ms > now_ms ? debt->paid_ms - now_ms : 0;
}

static void owe(struct tide__login_throttle *throttle, uint64_t who, int64_t now_ms)
{
    struct debt *debt = &throttle->debts[who % SLOTS];

    *debt = (struct debt){who, now_ms + owed_ms(throttle, who, now_ms) + ATTEMPT_MS};
}

bool tide__login_throttle_allows(struct tide__login_throttle *throttle, struct tide_slice address,
                                 struct tide_slice user, int64_t now_ms)
{
    const struct keys keys = keys_of(throttle, address, user);
    const int64_t most_ms = (int64_t)(BURST_ATTEMPTS - 1) * ATTEMPT_MS;
    bool is_paid, may;

    pthread_mutex_lock(&throttle->lock);
    is_paid = throttle->pending[keys.both % SLOTS] == keys.both;
    if (throttle->known[keys.both % SLOTS] == keys.both)
        may = is_paid || owed_ms(throttle, keys.both, now_ms) <= most_ms;
    else
        may = owed_ms(throttle, keys.address, now_ms) <= most_ms &&
              (is_paid || user.len == 0 || owed_ms(throttle, keys.user, now_ms) <= most_ms);
    pthread_mutex_unlock(&throttle->lock);
    return may;
}

bool tide__login_throttle_is_pending(struct tide__login_throttle *throttle,
                                     struct tide_slice address, struct tide_slice user)
{
    const struct keys keys = keys_of(throttle, address, user);
    bool is_pending;

    pthread_mutex_lock(&throttle->lock);
    is_pending = throttle->pending[keys.both % SLOTS] == keys.both;
    pthread_mutex_unlock(&throttle->lock);
    return is_pending;
}

/* The address pays only after the check, because many users may log in through one proxy. */
void tide__login_throttle_begin(struct tide__login_throttle *throttle, struct tide_slice address,
                                struct tide_slice user, int64_t now_ms)
{
    const struct keys keys = keys_of(throttle, address, user);

    pthread_mutex_lock(&throttle->lock);
    throttle->pending[keys.both % SLOTS] = keys.both;
    owe(throttle, keys.both, now_ms);
    owe(throttle, keys.user, now_ms);
    pthread_mutex_unlock(&throttle->lock);
}

void tide__login_throttle_record(struct tide__login_throttle *throttle, struct tide_slice address,
                                 struct tide_slice user, bool right, int64_t now_ms)
{
    const struct keys keys = keys_of(throttle, address, user);
    bool is_paid;

    pthread_mutex_lock(&throttle->lock);
    is_paid = throttle->pending[keys.both % SLOTS] == keys.both;
    if (is_paid)
        throttle->pending[keys.both % SLOTS] = 0;
    if (right) {
        throttle->known[keys.both % SLOTS] = keys.both;
        /* The debt of address and user together stays: the pending guess may have been another. */
        if (is_paid && owed_ms(throttle, keys.user, now_ms) > 0)
            throttle->debts[keys.user % SLOTS].paid_ms -= ATTEMPT_MS;
    } else {
        owe(throttle, keys.address, now_ms);
        if (!is_paid)
            owe(throttle, keys.both, now_ms);
        if (!is_paid && user.len > 0)
            owe(throttle, keys.user, now_ms);
    }
    pthread_mutex_unlock(&throttle->lock);
}
