/* Rulers of a cluster find each other by KV entries that each of them renews. Of all rulers that
 * have done so lately, a group belongs to the one with the highest weight (rendezvous hashing). If
 * two think that they own a group, they write the same results, and only one can store the state.
 *
 * Built-in groups are shared only among the rulers that have them, which one with other settings
 * does not. In the same way, a ruler that knows no other groups gets none.
 *
 * A ruler with a wrong clock would read times without data, and send false alerts. So it leaves its
 * groups to those with a right clock, and keeps them only if there is none. It says so in its KV
 * entry. */
#include "ruler_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/hex.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/cluster/view.h"
#include "tide/proto/proto.h"

#include <stdio.h>

#define MEMBERS_PREFIX "{ruler}/member/"
#define FILES_KEY "{ruler}/files"
#define PERIOD_MS 1500
/* Without rules there is nothing to share. */
#define IDLE_MS 5000
/* After this time its KV entry is removed. */
#define FORGET_MS 60000
#define MEMBERS_MAX 256u
/* A cluster that has had rules, but no ruler, for this long needs one. */
#define MISSING_MS 30000

/* A ruler, as this one sees it. */
struct member {
    struct tide_map_node node; /* By the key of its KV entry. */
    struct tide__peer peer;
    uint64_t version;   /* The version of its KV entry. */
    int64_t renewed_ms; /* This process saw a new version then, by the monotonic clock. */
    bool listed;
};

struct tide__sharding {
    struct tide_ruler *ruler;
    struct tide_worker *worker;

    pthread_mutex_t lock;   /* Guards the fields up to the blank line. */
    struct tide_buf wanted; /* Files that this process wants the cluster to have. */
    bool publishes;

    /* For the worker alone. */
    struct tide_map members;
    char own_key[sizeof(MEMBERS_PREFIX) + 16];
    uint64_t own_version;
    uint64_t files_version;
    bool in_standby;    /* The last list of members came from a standby of the KV store. */
    int64_t settled_ms; /* Monotonic clock: by then, all rulers are in the same list. */
    struct tide__time_range available; /* Becomes that of the ruler. */
};

/* ---- Who owns a group ---- */

static uint64_t weight(uint64_t member, const struct tide__group *group)
{
    char key[TIDE__STATE_KEY_BYTES];

    tide__state_key(group, key);
    return tide_hash64(tide_slice_str(key), member);
}

static bool owns(const struct tide_ruler *ruler, const struct tide__group *group)
{
    const uint64_t own_weight = weight(ruler->id, group);

    if (!ruler->options.evaluates)
        return false;
    for (size_t i = 0; i < ruler->peer_count; i++) {
        const struct tide__peer *peer = &ruler->peers[i];

        if (group->is_builtin ? !peer->has_builtin_rules : peer->lacks_user_groups)
            continue;
        if (peer->has_wrong_clock && !ruler->has_wrong_clock)
            continue;
        if (ruler->has_wrong_clock && !peer->has_wrong_clock)
            return false;
        if (weight(peer->id, group) >= own_weight)
            return false;
    }
    return true;
}

void tide__run_disown(struct tide__run *run)
{
    TIDE_ASSERT(!run->busy);
    run->loaded = false;
    run->hands_over = true;
    run->due_ns = 0;
}

void tide__ruler_assign_groups(struct tide_ruler *ruler)
{
    ruler->is_mixed = false;
    for (size_t i = 0; i < ruler->set.group_count; i++) {
        struct tide__run *run = ruler->runs[i];
        const bool owned = owns(ruler, ruler->set.groups[i]);

        if (!owned && !run->busy && run->loaded)
            tide__run_disown(run);
        /* An attempt from before another ruler had the group would look like an outage. */
        if (!run->owned && !run->busy) {
            run->failures = 0;
            run->lacked_shards = false;
        }
        run->owned = owned;
        ruler->is_mixed = ruler->is_mixed || run->bucket != ruler->runs[0]->bucket ||
                          run->owner_bucket != ruler->runs[0]->owner_bucket;
    }
    tide__runs_changed(ruler);
}

void tide__ruler_check_clock(struct tide_ruler *ruler)
{
    bool is_wrong;

    if (ruler->options.cluster == NULL)
        return;
    is_wrong = tide_cluster_view_has_wrong_clock(ruler->options.cluster);
    pthread_mutex_lock(&ruler->lock);
    if (is_wrong != ruler->has_wrong_clock) {
        ruler->has_wrong_clock = is_wrong;
        if (!ruler->paused) /* Else resume_runs() does it. */
            tide__ruler_assign_groups(ruler);
    }
    pthread_mutex_unlock(&ruler->lock);
}

void tide__ruler_set_peer_count(struct tide_ruler *ruler, size_t others, int64_t now_ms)
{
    bool is_missing;

    if (others > 0 || ruler->options.evaluates)
        ruler->missing_ms = 0;
    else if (ruler->missing_ms == 0)
        ruler->missing_ms = now_ms;
    is_missing = ruler->missing_ms != 0 && now_ms - ruler->missing_ms >= MISSING_MS;
    if (is_missing && !atomic_load(&ruler->is_missing))
        tide_log(
            TIDE_LOG_WARN, "ruler",
            "no ruler is running, so rules are not evaluated; start a process with the role ruler",
            NULL);
    atomic_store(&ruler->is_missing, is_missing);
}

static bool has_peers_locked(const struct tide_ruler *ruler, const struct tide__peer *peers,
                             size_t count)
{
    if (count != ruler->peer_count)
        return false;
    for (size_t i = 0; i < count; i++)
        if (peers[i].id != ruler->peers[i].id ||
            peers[i].has_builtin_rules != ruler->peers[i].has_builtin_rules ||
            peers[i].lacks_user_groups != ruler->peers[i].lacks_user_groups ||
            peers[i].has_wrong_clock != ruler->peers[i].has_wrong_clock)
            return false;
    return true;
}

/* Passes the list of other rulers to the ruler. */
static void share_with(struct tide_ruler *ruler, const struct tide__sharding *sharding)
{
    struct tide__peer peers[MEMBERS_MAX];
    const int64_t since_ms = tide_clock_mono_ms() - TIDE__RULER_GONE_MS;
    size_t count = 0;

    TIDE_MAP_EACH (const struct member, member, &sharding->members)
        if (member->peer.id != ruler->id && member->renewed_ms >= since_ms)
            peers[count++] = member->peer;
    pthread_mutex_lock(&ruler->lock);
    ruler->available = sharding->available;
    if (!has_peers_locked(ruler, peers, count)) {
        TIDE_ASSERT(count <= sizeof(ruler->peers) / sizeof(ruler->peers[0]));
        memcpy(ruler->peers, peers, count * sizeof(*peers));
        ruler->peer_count = count;
        if (!ruler->paused) /* Else resume_runs() does it. */
            tide__ruler_assign_groups(ruler);
        tide_log(TIDE_LOG_INFO, "ruler", "rule groups were reassigned among the rulers",
                 "rulers=%zu", count + 1);
    }
    pthread_mutex_unlock(&ruler->lock);
    tide__ruler_set_peer_count(ruler, count, tide_clock_mono_ms());
    tide_worker_wake(ruler->worker);
}

/* ---- Members ---- */

static bool has_user_groups(struct tide_ruler *ruler)
{
    bool has;

    pthread_mutex_lock(&ruler->lock);
    has = tide__rule_set_has_user_groups(&ruler->set);
    pthread_mutex_unlock(&ruler->lock);
    return has;
}

/* Extends the period in which the store was available by that of another ruler, if they overlap.
 * So a ruler that has just started can tell a rolling restart from an outage. */
static void join_available(struct tide__time_range *available, const Ruler__Member *other)
{
    if (other->renewed_ms >= available->from_ms && other->available_since_ms < available->from_ms)
        available->from_ms = other->available_since_ms;
}

/* Takes over what a ruler says in its KV entry. */
static void read_member(struct tide__sharding *sharding, struct member *member,
                        struct tide_slice value)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Member *message =
        tide_proto_read_new(&ruler__member__descriptor, value, &arena, &err);

    if (message != NULL) {
        member->peer.has_builtin_rules = message->has_builtin_rules;
        member->peer.lacks_user_groups = message->lacks_user_groups;
        member->peer.has_wrong_clock = message->has_wrong_clock;
        if (!message->has_wrong_clock)
            join_available(&sharding->available, message);
    }
    tide_arena_free(arena);
}

static void see_member(void *context, const struct tide_kv_entry *kv_entry)
{
    struct tide__sharding *sharding = context;
    const uint8_t *digits = kv_entry->key.ptr + strlen(MEMBERS_PREFIX);
    struct member *member = tide_map_get(&sharding->members, kv_entry->key);
    uint64_t id = 0;

    if (kv_entry->key.len != strlen(MEMBERS_PREFIX) + 16 ||
        !tide_hex_parse_u64((struct tide_slice){digits, 16}, &id))
        return;
    if (member == NULL && sharding->members.count < MEMBERS_MAX)
        member = tide_map_add(&sharding->members, kv_entry->key, sizeof(*member));
    if (member == NULL)
        return;
    if (sharding->in_standby != ((kv_entry->version & TIDE_KV_STANDBY) != 0)) {
        sharding->in_standby = !sharding->in_standby;
        sharding->settled_ms = tide_clock_mono_ms() + TIDE__RULER_GONE_MS;
    }
    member->peer.id = id;
    if (member->version != kv_entry->version)
        member->renewed_ms = tide_clock_mono_ms();
    read_member(sharding, member, kv_entry->value);
    member->version = kv_entry->version;
    member->listed = true;
}

/* Removes members whose KV entries are gone, and the KV entries of those that have been gone for
 * long. */
static void clean_members(struct tide__sharding *sharding)
{
    const struct tide_kv *kv = sharding->ruler->options.kv;
    const int64_t since_ms = tide_clock_mono_ms() - FORGET_MS;

    TIDE_MAP_EACH (struct member, member, &sharding->members)
        if (!member->listed && tide_clock_mono_ms() < sharding->settled_ms) {
            member->renewed_ms = tide_clock_mono_ms(); /* It may not have failed over yet. */
        } else if (!member->listed) {
            tide_map_remove(&sharding->members, &member->node);
            tide_mem_free(member);
        } else if (member->renewed_ms < since_ms) {
            (void)!kv->remove(kv->context, member->node.key, member->version, NULL);
        }
}

static enum tide_err renew(struct tide__sharding *sharding)
{
    const struct tide_kv *kv = sharding->ruler->options.kv;
    Ruler__Member member = RULER__MEMBER__INIT;
    struct tide_buf value = {0};
    const struct member *own;
    enum tide_err err;

    if (!sharding->ruler->options.evaluates)
        return TIDE_OK;
    member.renewed_ms = sharding->available.to_ms;
    member.available_since_ms = sharding->available.from_ms;
    tide__ruler_check_clock(sharding->ruler);
    pthread_mutex_lock(&sharding->ruler->lock);
    member.has_wrong_clock = sharding->ruler->has_wrong_clock;
    pthread_mutex_unlock(&sharding->ruler->lock);
    member.has_builtin_rules = sharding->ruler->options.builtin_interval_ms > 0;
    member.lacks_user_groups = !has_user_groups(sharding->ruler);
    tide_proto_write(&member, &value);
    err = kv->put(kv->context, tide_slice_str(sharding->own_key), tide_buf_view(&value),
                  sharding->own_version, &sharding->own_version, NULL);
    tide_buf_deinit(&value);
    if (err != TIDE_ERR_CONFLICT)
        return err;
    /* An earlier attempt succeeded without a response, or the KV entry was removed. */
    own = tide_map_get(&sharding->members, tide_slice_str(sharding->own_key));
    sharding->own_version = own == NULL ? 0 : own->version;
    return TIDE_OK;
}

static enum tide_err sync_members(struct tide__sharding *sharding)
{
    const struct tide_kv *kv = sharding->ruler->options.kv;
    enum tide_err err = renew(sharding);
    int64_t now_ms;

    TIDE_MAP_EACH (struct member, member, &sharding->members)
        member->listed = false;
    if (err == TIDE_OK)
        err = kv->list(kv->context, TIDE_SLICE(MEMBERS_PREFIX), see_member, sharding, NULL);
    if (err != TIDE_OK)
        return err; /* No ruler counts as gone just because this process receives nothing. */
    now_ms = tide_clock_wall_ms();
    if (now_ms - sharding->available.to_ms > TIDE__RULER_GONE_MS)
        sharding->available.from_ms = now_ms;
    sharding->available.to_ms = now_ms;
    clean_members(sharding);
    share_with(sharding->ruler, sharding);
    return TIDE_OK;
}

/* ---- Files ---- */

/* Writes the files that this process wants, unless the cluster has them already. */
static enum tide_err publish(struct tide__sharding *sharding, struct tide__kv_copy *current)
{
    const struct tide_kv *kv = sharding->ruler->options.rules_kv;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&sharding->lock);
    if (sharding->publishes &&
        (current->version == 0 ||
         !tide_slice_eq(tide_buf_view(&sharding->wanted), tide_buf_view(&current->value)))) {
        struct tide_buf copy = {0};

        tide_buf_slice(&copy, tide_buf_view(&sharding->wanted));
        pthread_mutex_unlock(&sharding->lock);
        err = tide_buf_ok(&copy);
        if (err == TIDE_OK)
            err = kv->put(kv->context, TIDE_SLICE(FILES_KEY), tide_buf_view(&copy),
                          current->version, &current->version, NULL);
        tide_buf_deinit(&current->value);
        current->value = copy;
        pthread_mutex_lock(&sharding->lock);
    }
    if (err == TIDE_OK && sharding->publishes) {
        sharding->publishes = false;
        sharding->files_version = current->version; /* They are in effect here already. */
    }
    pthread_mutex_unlock(&sharding->lock);
    return err;
}

static void apply_files(struct tide__sharding *sharding, const struct tide__kv_copy *current)
{
    struct tide_diag diag = {{0}};
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Files *files = tide_proto_read_new(&ruler__files__descriptor,
                                                    tide_buf_view(&current->value), &arena, &err);

    if (files != NULL)
        err = tide__ruler_apply(sharding->ruler, files, NULL, NULL, &diag);
    tide_arena_free(arena);
    if (err != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "ruler",
                 "failed to load the cluster's rules; keeping the previous ones", "error=%s",
                 diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    sharding->files_version = current->version;
    tide__managed_resync(sharding->ruler->managed); /* The defaults may differ. */
}

static void sync_files(struct tide__sharding *sharding)
{
    const struct tide_ruler_options *options = &sharding->ruler->options;
    struct tide__kv_copy current;
    bool lacks_files;
    enum tide_err err;

    pthread_mutex_lock(&sharding->lock);
    lacks_files = !sharding->publishes && sharding->files_version == 0;
    pthread_mutex_unlock(&sharding->lock);
    /* A wait for the failed shard would delay the next renewal. */
    if (sharding->in_standby && !lacks_files)
        return;
    /* Stale files are better than none, but must not replace newer ones. */
    err = tide__kv_read(lacks_files ? options->kv : options->rules_kv, FILES_KEY, &current, NULL);
    if (err == TIDE_OK && !lacks_files)
        err = publish(sharding, &current);
    if (err == TIDE_OK && current.version != 0 && current.version != sharding->files_version)
        apply_files(sharding, &current);
    tide_buf_deinit(&current.value);
}

/* ---- Life ---- */

static int64_t turn(void *context)
{
    struct tide__sharding *sharding = context;
    struct tide_ruler *ruler = sharding->ruler;
    /* Other processes only list the built-in groups. A cluster needs no ruler because of these. */
    const bool shares_builtin = ruler->options.evaluates && ruler->options.builtin_interval_ms > 0;

    if (tide_worker_stopping(sharding->worker))
        return TIDE_WORKER_IDLE;
    if (has_user_groups(ruler)) {
        if (sync_members(sharding) == TIDE_OK)
            sync_files(sharding);
        return PERIOD_MS;
    }
    ruler->missing_ms = 0; /* Rulers without rules may not report. */
    if (!shares_builtin)
        sharding->in_standby = false;
    /* The files come first, so that this ruler does not say that it lacks their groups. */
    sync_files(sharding);
    if (has_user_groups(ruler))
        return 0;
    if (!shares_builtin || tide_worker_stopping(sharding->worker))
        return IDLE_MS;
    (void)!sync_members(sharding);
    return PERIOD_MS;
}

enum tide_err tide__sharding_new(struct tide_ruler *ruler, struct tide__sharding **out)
{
    struct tide__sharding *sharding = tide_mem_new(sizeof(*sharding));

    if (sharding == NULL)
        return TIDE_ERR_NO_MEMORY;
    sharding->ruler = ruler;
    (void)snprintf(sharding->own_key, sizeof(sharding->own_key), MEMBERS_PREFIX "%016llx",
                   (unsigned long long)ruler->id);
    pthread_mutex_init(&sharding->lock, NULL);
    *out = sharding;
    return TIDE_OK;
}

enum tide_err tide__sharding_start(struct tide__sharding *sharding)
{
    return tide_worker_new(turn, sharding, 1, &sharding->worker);
}

void tide__sharding_publish(struct tide__sharding *sharding, const Ruler__Files *files)
{
    pthread_mutex_lock(&sharding->lock);
    tide_buf_reset(&sharding->wanted);
    if (files != NULL)
        tide_proto_write(files, &sharding->wanted);
    sharding->publishes = files != NULL && tide_buf_ok(&sharding->wanted) == TIDE_OK;
    pthread_mutex_unlock(&sharding->lock);
    tide_worker_wake(sharding->worker);
}

void tide__sharding_stop(struct tide__sharding *sharding)
{
    const struct tide_kv *kv;

    if (sharding == NULL || sharding->worker == NULL)
        return;
    kv = sharding->ruler->options.kv;
    tide_worker_free(sharding->worker);
    sharding->worker = NULL;
    if (sharding->own_version != 0)
        (void)!kv->remove(kv->context, tide_slice_str(sharding->own_key), sharding->own_version,
                          NULL);
}

void tide__sharding_free(struct tide__sharding *sharding)
{
    if (sharding == NULL)
        return;
    tide__sharding_stop(sharding);
    tide_map_clear(&sharding->members, tide_mem_free);
    tide_buf_deinit(&sharding->wanted);
    pthread_mutex_destroy(&sharding->lock);
    tide_mem_free(sharding);
}
