/* Opens a group: converts its durable state to libraft's. A new group begins with its
 * configuration as first entry, or with a snapshot. A single voter first raises its term. */
#include "libraft_patches_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/raft/node.h"

/* Gets the last configuration in the stored state. Returns false if there is none. */
static bool stored_members(const struct tide__stored *stored, struct tide__members *out)
{
    for (size_t i = stored->mark_count; i > 0; i--) {
        if (stored->marks[i - 1].type == TIDE__ENTRY_CHANGE) {
            tide__conf_decode(stored->marks[i - 1].payload->parts[0], out);
            return true;
        }
    }
    if (stored->snapshot == NULL)
        return false;
    tide__conf_decode(tide_buf_view(&stored->snapshot->conf), out);
    return true;
}

static bool only_we_vote(const struct tide__group *group, const struct tide__members *members)
{
    const struct tide__member *own = tide__members_find(members, group->raft.id);

    return own != NULL && own->role == TIDE__ROLE_VOTER && tide__members_voters(members) == 1;
}

bool tide__stored_is_committed(const struct tide__stored *stored, uint64_t replica)
{
    struct tide__members members;

    for (size_t i = 0; i < stored->mark_count; i++)
        if (stored->marks[i].type == TIDE__ENTRY_CHANGE && stored->marks[i].index > 1)
            return false;
    return stored_members(stored, &members) && members.count == 1 &&
           members.list[0].id == replica && members.list[0].role == TIDE__ROLE_VOTER;
}

/* Creates the state of a new group, whose first entry is the configuration. */
static enum tide_err bootstrap_make(const struct tide__members *members, uint64_t term,
                                    struct tide__stored *out)
{
    struct tide_buf conf = {0};
    enum tide_err err = tide__conf_encode(members, &conf);
    struct tide__payload *payload = err == TIDE_OK ? tide__payload_of_buf(&conf) : NULL;

    tide_buf_deinit(&conf);
    if (payload == NULL)
        return err == TIDE_OK ? TIDE_ERR_NO_MEMORY : err;
    err = tide_mem_grow((void **)&out->marks, &out->mark_capacity, 1, sizeof(*out->marks));
    if (err != TIDE_OK) {
        tide__payload_unref(payload);
        return err;
    }
    out->marks[0] = (struct tide__mark){1, 1, TIDE__ENTRY_CHANGE, payload};
    out->mark_count = 1;
    out->term = term > 0 ? term : 1;
    out->first = 1;
    out->last = 1;
    return TIDE_OK;
}

/* Writes the first entry. The term comes before it, because a log with entries but without a term
 * counts as corrupt. libraft treats the entry as stored and committed at once, but it is not
 * applied until it is durable. */
static enum tide_err bootstrap_persist(struct tide__group *group, const struct tide__stored *fresh)
{
    struct tide__entry entry = {1, TIDE__ENTRY_CHANGE, fresh->marks[0].payload};
    struct tide__op *op = tide__op_new(group, TIDE__OP_APPEND, 1);

    if (op == NULL || tide__cache_reserve(group, 1) != TIDE_OK) {
        tide__op_free(op);
        return TIDE_ERR_NO_MEMORY;
    }
    op->first = 1;
    op->entries[0] = entry;
    op->entry_count = 1;
    tide__payload_ref(entry.payload);
    group->cache_first = 1;
    tide__cache_add(group, entry);
    tide__payload_ref(entry.payload);
    group->bootstrapping = true;
    group->hooks.persist(group->hooks.context, op);
    group->after_seq = op->seq;
    return TIDE_OK;
}

struct tide__snapshot *tide__snapshot_first(const struct tide__members *voters,
                                            struct tide_slice descriptor)
{
    struct tide__snapshot *snapshot = NULL;
    struct tide_buf conf = {0};

    if (tide__conf_encode(voters, &conf) == TIDE_OK)
        snapshot = tide__snapshot_new(TIDE_RAFT_FIRST_CHECKPOINT, 1, TIDE_RAFT_FIRST_CHECKPOINT,
                                      tide_buf_view(&conf), descriptor);
    tide_buf_deinit(&conf);
    return snapshot;
}

void tide__stored_begin(struct tide__stored *stored, struct tide__snapshot *first)
{
    if (first == NULL || stored->last > 0 || stored->snapshot != NULL)
        return;
    stored->snapshot = tide__snapshot_ref(first);
    stored->first = first->index + 1;
    stored->last = first->index;
    stored->is_new = true;
}

/* Writes the snapshot with which a new group begins. Messages wait until it is durable. */
static enum tide_err first_snapshot_persist(struct tide__group *group)
{
    struct tide__op *op = tide__op_new(group, TIDE__OP_INSTALL, 0);

    if (op == NULL)
        return TIDE_ERR_NO_MEMORY;
    op->snapshot = tide__snapshot_ref(group->snapshot);
    group->bootstrapping = true;
    group->hooks.persist(group->hooks.context, op);
    group->after_seq = op->seq;
    return TIDE_OK;
}

/* Writers wait for the first leader of such a group, so its voters do not wait for an election
 * timeout. They campaign one after another, a tenth of it apart. */
static void campaign_soon(struct tide__group *group, const struct tide__members *members)
{
    const struct tide__raft_view *raft = &group->raft;
    const struct tide__member *own = tide__members_find(members, raft->id);

    if (own != NULL && raft->state == RAFT_FOLLOWER)
        tide__libraft_set_timer(group,
                                raft->election_timeout / 10 * (unsigned)(own - members->list) + 1);
}

/* Creates one record per entry, as libraft requires. libraft then keeps only one per
 * term. */
static struct raft_entry *start_entries(const struct tide__stored *stored, size_t count)
{
    struct raft_entry *entries = raft_calloc(count, sizeof(*entries));
    size_t mark = 0;

    if (entries == NULL)
        return NULL;
    for (size_t i = 0; i < count; i++) {
        const struct tide__mark *at;

        if (mark + 1 < stored->mark_count && stored->marks[mark + 1].index <= stored->first + i)
            mark++;
        at = &stored->marks[mark];
        entries[i].term = at->term;
        entries[i].type = RAFT_COMMAND;
        if (at->type == TIDE__ENTRY_CHANGE && at->index == stored->first + i) {
            entries[i].type = RAFT_CHANGE;
            entries[i].buf = (struct raft_buffer){(void *)(uintptr_t)at->payload->parts[0].ptr,
                                                  at->payload->parts[0].len};
        }
    }
    return entries;
}

static enum tide_err open_start(struct tide__group *group, const struct tide__stored *stored,
                                uint64_t term, uint64_t vote)
{
    size_t count = (size_t)(stored->last + 1 - stored->first);
    struct raft_event event = {.type = RAFT_START};
    struct raft_snapshot_metadata metadata;
    struct raft_entry *entries = NULL;
    enum tide_err err;

    event.start.term = term;
    event.start.voted_for = vote;
    event.start.start_index = stored->first;
    if (count > 0) {
        entries = start_entries(stored, count);
        if (entries == NULL)
            return TIDE_ERR_NO_MEMORY;
        event.start.entries = entries;
        event.start.n_entries = (unsigned)count;
    }
    if (stored->snapshot != NULL) {
        err = tide__metadata_set(stored->snapshot, &metadata);
        if (err != TIDE_OK) {
            raft_free(entries);
            return err;
        }
        event.start.metadata = &metadata;
    }
    if (tide__group_step(group, &event) == 0)
        raft_free(entries); /* If the step fails, libraft has freed them. */
    return group->dead ? group->dead_err : TIDE_OK;
}

/* Collects the configuration changes among the entries that the application already has. */
static enum tide_err open_changes(struct tide__group *group, const struct tide__stored *stored)
{
    group->changes_at_open = tide_mem_array(stored->mark_count + 1, sizeof(uint64_t));
    if (group->changes_at_open == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < stored->mark_count; i++) {
        const struct tide__mark *mark = &stored->marks[i];

        if (mark->type == TIDE__ENTRY_CHANGE && mark->index <= group->applied_at_open &&
            mark->index > group->applied)
            group->changes_at_open[group->change_count++] = mark->index;
    }
    return TIDE_OK;
}

static enum tide_err open_all(struct tide__group *group, const struct tide__stored *given,
                              const struct tide__members *bootstrap, struct tide__stored *fresh)
{
    const struct tide__stored *stored = given;
    struct tide__members members;
    uint64_t term, vote;
    enum tide_err err;

    if (bootstrap != NULL && stored->last == 0 && stored->snapshot == NULL) {
        err = bootstrap_make(bootstrap, stored->term, fresh);
        if (err != TIDE_OK)
            return err;
        fresh->vote = stored->vote;
        stored = fresh;
    }
    if (stored->snapshot != NULL) {
        group->snapshot = tide__snapshot_ref(stored->snapshot);
        group->applied = stored->snapshot->index;
    }
    group->cache_first = stored->last + 1;
    term = stored->is_new && stored->term == 0 ? 1 : stored->term;
    vote = stored->vote;
    err = tide__confs_reset(group, stored->snapshot);
    if (err == TIDE_OK)
        err = open_changes(group, stored);
    if (err != TIDE_OK)
        return err;
    if (term > 0 && tide__patch_enabled(group, TIDE__PATCH_SINGLE) &&
        stored_members(stored, &members) && only_we_vote(group, &members)) {
        /* A group that a recovery creates again must have higher terms than the lost one. */
        const uint64_t clock = stored->is_new && group->hooks.wall_ms != NULL
                                   ? group->hooks.wall_ms(group->hooks.context)
                                   : 0;

        term = clock > term ? clock : term + 1;
        vote = group->raft.id;
    }
    if (term != given->term) {
        /* Term and vote become durable first. Later operations follow in order. */
        err = tide__group_persist_meta(group, term, vote);
        if (err != TIDE_OK)
            return err;
    }
    if (stored == fresh) {
        err = bootstrap_persist(group, fresh);
        if (err != TIDE_OK)
            return err;
    }
    if (stored->is_new)
        err = first_snapshot_persist(group);
    if (err == TIDE_OK)
        err = open_start(group, stored, term, vote);
    if (err == TIDE_OK && stored->is_new && stored_members(stored, &members))
        campaign_soon(group, &members);
    return err;
}

enum tide_err tide__group_open(const struct tide__group_options *options,
                               const struct tide__stored *stored,
                               const struct tide__members *bootstrap, uint64_t now_ms,
                               struct tide__group **out, struct tide_diag *diag)
{
    struct tide__group *group = tide_mem_new(sizeof(*group));
    struct tide__stored fresh = {.first = 1};
    enum tide_err err;

    TIDE_ASSERT(options->replica != 0);
    TIDE_ASSERT(now_ms > 0);
    if (group == NULL)
        return TIDE_ERR_NO_MEMORY;
    group->hooks = options->hooks;
    group->id = options->id;
    group->patches = options->patches;
    group->epoch = options->epoch;
    group->applied_at_open = options->applied;
    group->now_ms = now_ms;
    group->last_lead_ms = now_ms;
    group->quiesce.busy_ms = now_ms;
    group->opening = true;
    group->reads.round = options->read_round;
    if (!tide__libraft_new(group, options)) {
        tide_mem_free(group);
        return TIDE_ERR_NO_MEMORY;
    }
    err = open_all(group, stored, bootstrap, &fresh);
    tide__stored_deinit(&fresh);
    group->opening = false;
    if (err != TIDE_OK) {
        tide__group_close(group);
        return tide_diag_err(diag, err, "raft group %u: %s", (unsigned)options->id,
                             tide_err_text(err));
    }
    *out = group;
    return TIDE_OK;
}

void tide__group_close(struct tide__group *group)
{
    if (group == NULL)
        return;
    tide__reads_fail(group, TIDE_ERR_UNAVAILABLE);
    raft_close(group->libraft, NULL);
    tide_mem_free(group->libraft);
    tide__cache_drop_from(group, 0);
    tide_mem_free(group->cache);
    for (size_t i = 0; i < group->conf_count; i++)
        tide__payload_unref(group->confs[i].conf);
    tide_mem_free(group->confs);
    tide_mem_free(group->cuts);
    tide_mem_free(group->changes_at_open);
    tide__snapshot_unref(group->snapshot);
    tide_mem_free(group);
}
