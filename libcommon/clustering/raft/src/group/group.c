/* Drives libraft. raft_step() takes an event and returns what has changed. Here each change becomes
 * an operation for the log or a message. Then the consequences are carried out: a new leader
 * appends its barrier, committed entries are applied, and libraft learns of committed
 * configurations.
 * Who owns which memory in libraft 0.22.1, found by reading its code. Other versions differ, so the
 * build and a test check the library (../../LIBRAFT.md):
 * - START, CONFIGURATION, SNAPSHOT and PERSISTED_SNAPSHOT take over the configuration.
 * - If START fails, it frees the array of entries.
 * - Received AppendEntries: libraft frees entries[0].batch unless it returns the entries. It
 * gets a single byte for that, and the payloads stay here.
 * - SUBMIT frees nothing. The no-op of a new leader comes in a buffer that the caller must free.
 * - Received InstallSnapshot: libraft takes configuration and data, and frees or returns them.
 * It leaks them while another snapshot is being installed, so these messages are not passed to it.
 * - Messages returned by a step are valid until the next one. */
#include "libraft_patches_private.h"

#include "tide/base/assert.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

/* A healthy member has an entry long before this time, even with a slow disk. */
#define LAGGING_MS 2000

/* The entries of an event, needed to find their payloads in the update. */
struct step_input {
    struct tide__entry *entries; /* Payloads of entries that libraft may return, */
    uint64_t first;              /* and the index of the first of them. */
    uint32_t count;
};

enum tide_err tide__group_err(int raft_code)
{
    switch (raft_code) {
    case 0:
        return TIDE_OK;
    case RAFT_NOMEM:
        return TIDE_ERR_NO_MEMORY;
    case RAFT_NOTLEADER:
    case RAFT_LEADERSHIPLOST:
    case RAFT_CANTCHANGE:
    case RAFT_BUSY:
        return TIDE_ERR_UNAVAILABLE;
    case RAFT_MALFORMED:
    case RAFT_CORRUPT:
    case RAFT_SHUTDOWN: /* A leader's entries conflict with committed ones. */
        return TIDE_ERR_CORRUPT;
    default:
        return TIDE_ERR_INVALID;
    }
}

static void group_kill(struct tide__group *group, enum tide_err err, const char *reason)
{
    if (group->dead)
        return;
    group->dead = true;
    group->dead_err = err;
    tide__reads_fail(group, TIDE_ERR_UNAVAILABLE);
    if (!group->opening)
        group->hooks.dead(group->hooks.context, err, reason);
}

/* ---- One step ---- */

enum tide_err tide__group_persist_meta(struct tide__group *group, uint64_t term, uint64_t vote)
{
    struct tide__op *op = tide__op_new(group, TIDE__OP_META, 0);

    if (op == NULL)
        return TIDE_ERR_NO_MEMORY;
    op->term = term;
    op->vote = vote;
    op->replica = group->raft.id;
    group->hooks.persist(group->hooks.context, op);
    group->after_seq = op->seq;
    return TIDE_OK;
}

/* Returns the payload of an entry in an update: one from the event, or libraft's own no-op. */
static struct tide__payload *entry_payload(const struct step_input *input, uint64_t index,
                                           const struct raft_entry *entry)
{
    if (input->count == 0) {
        TIDE_ASSERT(entry->type == RAFT_BARRIER);
        return tide__payload_copy((struct tide_slice){NULL, 0});
    }
    TIDE_ASSERT(index >= input->first);
    TIDE_ASSERT(index - input->first < input->count);
    TIDE_ASSERT(input->entries[index - input->first].term == entry->term);
    return tide__payload_ref(input->entries[index - input->first].payload);
}

static enum tide_err persist_entries(struct tide__group *group, const struct raft_update *update,
                                     const struct step_input *input, uint64_t last_before)
{
    uint64_t first = update->entries.index;
    struct tide__op *op = tide__op_new(group, TIDE__OP_APPEND, update->entries.n);
    bool changes = false;
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (op == NULL)
        return err;
    op->first = first;
    op->prev_term = first > 1 ? tide__group_term_of(group, first - 1) : 0;
    op->truncates = first <= last_before;
    tide__cache_drop_from(group, first);
    if (tide__cache_reserve(group, update->entries.n) != TIDE_OK)
        goto fail;
    if (op->truncates) {
        err = tide_mem_grow((void **)&group->cuts, &group->cut_capacity, group->cut_count + 1,
                            sizeof(*group->cuts));
        if (err != TIDE_OK)
            goto fail;
    }
    for (uint32_t i = 0; i < update->entries.n; i++) {
        const struct raft_entry *from = &update->entries.batch[i];
        struct tide__entry entry = {from->term, (enum tide__entry_type)from->type, NULL};

        entry.payload = entry_payload(input, first + i, from);
        if (entry.payload == NULL) {
            err = TIDE_ERR_NO_MEMORY;
            goto fail;
        }
        op->entries[op->entry_count++] = entry;
        tide__payload_ref(entry.payload);
        tide__cache_add(group, entry);
        changes = changes || entry.type == TIDE__ENTRY_CHANGE;
    }
    bool truncates = op->truncates;

    group->hooks.persist(group->hooks.context, op);
    if (truncates)
        group->cuts[group->cut_count++] = (struct tide__cut){op->seq, first};
    /* A voter that is demoted by an entry which the leader loses could block all elections. */
    if (changes && group->raft.state == RAFT_LEADER)
        group->after_seq = op->seq;
    return TIDE_OK;

fail:
    tide__op_free(op);
    return err;
}

/* Starts to install a snapshot from another replica. */
static enum tide_err start_install(struct tide__group *group, struct raft_update *update)
{
    struct raft_snapshot_metadata *metadata = &update->snapshot.metadata;
    struct tide_slice descriptor = {update->snapshot.chunk.base, update->snapshot.chunk.len};
    struct tide__snapshot *snapshot = NULL;
    struct raft_buffer conf;
    int code = raft_configuration_encode(&metadata->configuration, &conf);

    if (code == 0) {
        struct tide_slice conf_bytes = {conf.base, conf.len};

        snapshot = tide__snapshot_new(metadata->index, metadata->term,
                                      metadata->configuration_index, conf_bytes, descriptor);
        raft_free(conf.base);
    }
    raft_configuration_close(&metadata->configuration);
    raft_free(update->snapshot.chunk.base);
    if (snapshot == NULL)
        return TIDE_ERR_NO_MEMORY;
    group->installing = true;
    tide__cache_drop_from(group, 0);
    group->cache_first = snapshot->index + 1;
    group->hooks.fetch(group->hooks.context, snapshot);
    return TIDE_OK;
}

/* If there is no room for another record, replaces the record of the member that has been silent
 * longest. */
struct tide__peer *tide__group_peer(struct tide__group *group, uint64_t id)
{
    struct tide__peer *oldest = &group->peers[0];

    for (uint32_t i = 0; i < group->peer_count; i++) {
        if (group->peers[i].id == id)
            return &group->peers[i];
        if (group->peers[i].contact_ms < oldest->contact_ms)
            oldest = &group->peers[i];
    }
    if (group->peer_count < TIDE__MEMBERS_MAX)
        oldest = &group->peers[group->peer_count++];
    *oldest = (struct tide__peer){.id = id};
    return oldest;
}

static void peer_sent_snapshot(struct tide__group *group, const struct tide__message *message)
{
    struct tide__peer *peer = tide__group_peer(group, message->to);

    peer->sent_snapshot_ms = group->now_ms;
    peer->sent_snapshot_index = message->log_index;
}

/* Completes a message and sends it. If an entry cannot be loaded, the message is not sent, and
 * libraft will repeat it. */
static void send_message(struct tide__group *group, const struct raft_message *from)
{
    struct tide__message message;
    uint32_t filled = 0, loaded_count = 0;
    struct tide__payload **loaded = NULL;
    bool complete = true;

    if (from->server_id == 0) /* It is a response to a leader that has been forgotten meanwhile. */
        return;
    tide__message_from_raft(from, group->raft.id, &message);
    tide__patch_correct_vote_result(group, &message);
    tide__quiesce_mark(group, &message);
    tide__patch_limit_probe(group, &message);
    if (message.type == TIDE__INSTALL_SNAPSHOT) {
        if (group->snapshot == NULL || group->snapshot->index < message.log_index)
            return;
        message.snapshot = group->snapshot;
        message.log_index = group->snapshot->index;
        message.log_term = group->snapshot->term;
        peer_sent_snapshot(group, &message);
    }
    if (message.type == TIDE__APPEND && message.entry_count > 0) {
        message.entries = tide_mem_array(message.entry_count, sizeof(*message.entries));
        loaded = tide_mem_array(message.entry_count, sizeof(struct tide__payload *));
        complete = message.entries != NULL && loaded != NULL;
        for (; complete && filled < message.entry_count; filled++) {
            uint64_t index = message.log_index + 1 + filled;
            const struct tide__entry *cached = tide__group_cached(group, index);

            if (cached != NULL) {
                message.entries[filled] = *cached;
                continue;
            }
            complete =
                group->hooks.load(group->hooks.context, index, &message.entries[filled]) == TIDE_OK;
            if (complete)
                loaded[loaded_count++] = message.entries[filled].payload;
        }
    }
    if (complete) {
        tide__patch_note_commit(group, &message);
        group->hooks.send(
            group->hooks.context, &message,
            tide__patch_enabled(group, TIDE__PATCH_SYNC_BEFORE_SEND) ? group->after_seq : 0);
    }
    for (uint32_t i = 0; i < loaded_count; i++)
        tide__payload_unref(loaded[i]);
    tide_mem_free(loaded);
    tide_mem_free(message.entries);
}

/* Carries out an update, in the order in which its parts must become durable. */
static enum tide_err process_update(struct tide__group *group, struct raft_update *update,
                                    const struct step_input *input, uint64_t last_before)
{
    enum tide_err err = TIDE_OK;

    if ((update->flags & (RAFT_UPDATE_CURRENT_TERM)) != 0 ||
        (update->flags & (RAFT_UPDATE_VOTED_FOR)) != 0)
        err = tide__group_persist_meta(group, group->raft.current_term, group->raft.voted_for);
    if (err == TIDE_OK && (update->flags & (RAFT_UPDATE_ENTRIES)) != 0)
        err = persist_entries(group, update, input, last_before);
    if (err == TIDE_OK && (update->flags & (RAFT_UPDATE_SNAPSHOT)) != 0)
        err = start_install(group, update);
    if (err != TIDE_OK)
        return err;
    if ((update->flags & (RAFT_UPDATE_STATE)) != 0) {
        group->promoting = 0;
        /* A new leader does not know yet what the members have. */
        for (uint32_t i = 0; i < group->peer_count; i++) {
            group->peers[i].goal = group->peers[i].unanswered_index = 0;
            group->peers[i].low_answers = 0;
        }
        tide__quiesce_note_activity(group);
        group->want_barrier =
            group->raft.state == RAFT_LEADER && (update->flags & (RAFT_UPDATE_ENTRIES)) == 0;
        if (group->hooks.state != NULL)
            group->hooks.state(group->hooks.context);
    }
    if ((update->flags & (RAFT_UPDATE_MESSAGES)) != 0)
        for (unsigned i = 0; i < update->messages.n; i++)
            send_message(group, &update->messages.batch[i]);
    return TIDE_OK;
}

/* Runs one step and returns libraft's result. After a refused submission or transfer the group
 * is unchanged; any other failure ends it. */
static int step_once(struct tide__group *group, struct raft_event *event,
                     const struct step_input *input)
{
    const uint64_t last_before = group->raft.last_index;
    struct raft_update update;
    enum tide_err err;
    int code;

    /* Taking a snapshot does not concern other replicas, so the group can stay quiescent. */
    if (event->type != RAFT_SNAPSHOT)
        tide__quiesce_end(group);
    if (event->type == RAFT_SUBMIT || event->type == RAFT_TRANSFER || event->type == RAFT_CATCH_UP)
        tide__quiesce_note_activity(group);
    memset(&update, 0, sizeof(update));
    event->time = group->now_ms;
    event->capacity = 0;
    code = tide__libraft_step(group, event, &update);
    if (code != 0) {
        if (event->type != RAFT_SUBMIT && event->type != RAFT_TRANSFER)
            group_kill(group, tide__group_err(code), raft_strerror(code));
        return code;
    }
    err = process_update(group, &update, input, last_before);
    if ((update.flags & (RAFT_UPDATE_ENTRIES)) != 0 && event->type != RAFT_SUBMIT) {
        /* The caller must free it: the single byte of a received batch, or the bytes of the
         * no-op. */
        if (input->count > 0)
            raft_free(update.entries.batch[0].batch);
        else
            raft_free(update.entries.batch[0].buf.base);
    }
    if (err != TIDE_OK) {
        group_kill(group, err, "a Raft update could not be processed");
        return RAFT_NOMEM;
    }
    return 0;
}

/* ---- Applying ---- */

/* Returns the index of the next entry to apply, or 0 if there is none up to limit. Up to
 * applied_at_open, only configuration changes are returned, because the application already has the
 * other entries. */
static uint64_t next_to_apply(struct tide__group *group, uint64_t limit)
{
    uint64_t skip_end = group->applied_at_open < limit ? group->applied_at_open : limit;

    if (group->applied >= group->applied_at_open)
        return group->applied < limit ? group->applied + 1 : 0;
    if (group->change_next < group->change_count &&
        group->changes_at_open[group->change_next] <= skip_end)
        return group->changes_at_open[group->change_next++];
    if (group->applied < skip_end)
        group->applied = skip_end;
    return group->applied < limit ? group->applied + 1 : 0;
}

static enum tide_err apply_one(struct tide__group *group, uint64_t index, size_t *bytes)
{
    const struct tide__entry *cached = tide__group_cached(group, index);
    struct tide__entry entry;
    enum tide_err err = TIDE_OK;

    if (cached != NULL) {
        entry = *cached;
        tide__payload_ref(entry.payload);
    } else {
        err = group->hooks.load(group->hooks.context, index, &entry);
        if (err != TIDE_OK)
            return err;
        if (entry.term != tide__group_term_of(group, index)) {
            tide__payload_unref(entry.payload);
            return TIDE_ERR_CORRUPT;
        }
    }
    if (index > group->applied_at_open)
        group->stalled = !group->hooks.apply(group->hooks.context, index, &entry);
    if (!group->stalled && entry.type == TIDE__ENTRY_CHANGE)
        err = tide__confs_add(group, index, entry.payload);
    if (!group->stalled && err == TIDE_OK) {
        group->applied = index;
        *bytes += entry.payload->bytes;
    }
    tide__payload_unref(entry.payload);
    return err;
}

/* Returns the index up to which entries may be applied. */
static uint64_t apply_limit(const struct tide__group *group)
{
    if (group->installing || group->bootstrapping)
        return 0;
    if (tide__patch_enabled(group, TIDE__PATCH_APPLY) &&
        group->raft.last_stored < group->raft.commit_index)
        return group->raft.last_stored;
    return group->raft.commit_index;
}

/* Applies some entries. Returns whether there were any. */
static bool apply_some(struct tide__group *group)
{
    uint64_t limit = apply_limit(group);
    uint64_t before = group->applied;
    enum tide_err err = TIDE_OK;
    size_t bytes = 0;
    uint64_t index;

    if (group->dead)
        return false;
    group->stalled = false;
    while (err == TIDE_OK && !group->stalled && bytes < tide_knobs.raft_apply_bytes_max &&
           (index = next_to_apply(group, limit)) != 0) {
        err = apply_one(group, index, &bytes);
        if (group->hooks.yields != NULL && group->hooks.yields(group->hooks.context))
            break;
    }
    if (err != TIDE_OK)
        group_kill(group, err, "a committed entry cannot be read");
    if (group->applied == before)
        return false;
    tide__cache_evict(group);
    return true;
}

static void notify_configuration(struct tide__group *group)
{
    const struct tide__conf_at *next = &group->confs[group->conf_passed++];
    struct raft_event event = {.type = RAFT_CONFIGURATION};
    struct step_input input = {0};
    int code = tide__conf_to_raft(next->conf->parts[0], &event.configuration.conf);

    event.configuration.index = next->index;
    if (code != 0)
        group_kill(group, tide__group_err(code), "a configuration cannot be decoded");
    else
        (void)step_once(group, &event, &input);
}

/* Appends the first entry of a new leader. */
static void append_barrier(struct tide__group *group)
{
    struct tide__payload *empty;
    enum tide_err err = TIDE_ERR_NO_MEMORY;
    uint64_t index;

    group->want_barrier = false;
    if (!tide__patch_enabled(group, TIDE__PATCH_OWN_TERM))
        return;
    empty = tide__payload_copy((struct tide_slice){NULL, 0});
    if (empty != NULL)
        err = tide__group_append(group, TIDE__ENTRY_BARRIER, &empty, 1, &index);
    if (err != TIDE_OK)
        tide__payload_unref(empty);
    if (err == TIDE_ERR_NO_MEMORY)
        group_kill(group, err, "a leader's barrier cannot be appended");
}

/* Carries out the consequences of a step. Applies at most about
 * tide_knobs.raft_apply_bytes_max. */
static void follow(struct tide__group *group)
{
    bool applied = false;

    while (!group->dead) {
        if (group->want_barrier) {
            append_barrier(group);
        } else if (group->conf_passed < group->conf_count) {
            notify_configuration(group);
        } else if (!applied) {
            applied = true;
            (void)apply_some(group);
        } else {
            tide__patch_send_commit(group);
            tide__reads_work(group, false);
            return;
        }
    }
}

int tide__group_step(struct tide__group *group, struct raft_event *event)
{
    struct step_input input = {0};
    int code = step_once(group, event, &input);

    follow(group);
    return code;
}

static bool may_run(struct tide__group *group, uint64_t now_ms)
{
    group->now_ms = now_ms;
    return !group->dead;
}

bool tide__group_work(struct tide__group *group, uint64_t now_ms)
{
    if (!may_run(group, now_ms))
        return false;
    follow(group);
    return !group->dead && !group->stalled && group->applied < apply_limit(group);
}

/* ---- Events ---- */

enum tide_err tide__group_append(struct tide__group *group, enum tide__entry_type type,
                                 struct tide__payload **payloads, uint32_t count, uint64_t *index)
{
    struct tide__entry *entries = tide_mem_array(count, sizeof(*entries));
    struct raft_entry *batch = tide_mem_array(count, sizeof(*batch));
    struct raft_event event = {.type = RAFT_SUBMIT};
    struct step_input input = {entries, group->raft.last_index + 1, count};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (entries == NULL || batch == NULL)
        goto out;
    for (uint32_t i = 0; i < count; i++) {
        entries[i] = (struct tide__entry){group->raft.current_term, type, payloads[i]};
        batch[i].term = entries[i].term;
        batch[i].type = (enum raft_entry_type)type;
        batch[i].batch = payloads[i];
        if (type == TIDE__ENTRY_CHANGE)
            batch[i].buf = (struct raft_buffer){(void *)(uintptr_t)payloads[i]->parts[0].ptr,
                                                payloads[i]->parts[0].len};
    }
    event.submit.entries = batch;
    event.submit.n = count;
    err = tide__group_err(step_once(group, &event, &input));
    if (err == TIDE_OK) {
        *index = input.first;
        for (uint32_t i = 0; i < count; i++)
            tide__payload_unref(payloads[i]);
    }
out:
    tide_mem_free(batch);
    tide_mem_free(entries);
    return err;
}

/* Adjusts the number of entries in flight, so that their total size stays limited: a slow member
 * must not get more than it can store. */
static void set_window(struct tide__group *group, struct tide__payload **payloads, uint32_t count)
{
    uint64_t mean = group->entry_bytes_mean, window;

    for (uint32_t i = 0; i < count; i++)
        mean = (7 * mean + payloads[i]->bytes) / 8;
    group->entry_bytes_mean = mean;
    window = tide_knobs.raft_inflight_bytes / (mean + 1);
    if (window > TIDE__INFLIGHT_ENTRIES_MAX)
        window = TIDE__INFLIGHT_ENTRIES_MAX;
    if (window < TIDE__INFLIGHT_ENTRIES_MIN)
        window = TIDE__INFLIGHT_ENTRIES_MIN;
    raft_set_max_inflight_entries(group->libraft, (unsigned)window);
}

enum tide_err tide__group_submit(struct tide__group *group, struct tide__payload **payloads,
                                 uint32_t count, uint64_t now_ms, uint64_t *index)
{
    enum tide_err err;

    TIDE_ASSERT(count > 0);
    if (!may_run(group, now_ms) || group->raft.state != RAFT_LEADER)
        return TIDE_ERR_UNAVAILABLE;
    set_window(group, payloads, count);
    err = tide__group_append(group, TIDE__ENTRY_COMMAND, payloads, count, index);
    follow(group);
    return err;
}

static void watch_members(struct tide__group *group)
{
    const struct raft_configuration *conf = &group->raft.configuration;

    for (unsigned i = 0; i < conf->n && group->raft.state == RAFT_LEADER; i++) {
        struct tide__peer *peer;

        if (conf->servers[i].id == group->raft.id)
            continue;
        peer = tide__group_peer(group, conf->servers[i].id);
        if (tide__group_match(group, peer->id) < peer->goal)
            continue;
        peer->goal = group->raft.last_index;
        peer->goal_ms = group->now_ms;
    }
}

/* Raises the term by receiving a request for a vote that is never granted. This also ends the
 * leadership of this replica. */
static void raise_term(struct tide__group *group)
{
    /* The address is only copied to the response, which is sent by id. */
    struct raft_message request = {
        .type = RAFT_REQUEST_VOTE, .server_id = group->raft.id, .server_address = ""};
    struct raft_event event = {.type = RAFT_RECEIVE};

    request.request_vote.version = 2;
    request.request_vote.term = tide__libraft_next_term(group, group->raft.current_term);
    request.request_vote.candidate_id = UINT64_MAX;
    request.request_vote.disrupt_leader = true;
    event.receive.message = &request;
    (void)tide__group_step(group, &event);
}

void tide__group_step_down(struct tide__group *group, uint64_t now_ms)
{
    tide__group_wake(group, now_ms);
    if (may_run(group, now_ms) && group->raft.state == RAFT_LEADER)
        raise_term(group);
}

void tide__group_abstain(struct tide__group *group, uint64_t now_ms)
{
    if (!may_run(group, now_ms))
        return;
    group->abstains = true;
    if (group->raft.state != RAFT_FOLLOWER)
        raise_term(group);
}

void tide__group_tick(struct tide__group *group, uint64_t now_ms)
{
    struct raft_event event = {.type = RAFT_TIMEOUT};

    if (!may_run(group, now_ms))
        return;
    if (tide__quiesce_check(group)) {
        tide__reads_work(group, true);
        return;
    }
    watch_members(group);
    tide__reads_work(group, true);
    tide__group_promotion_work(group);
    if (group->dead || group->abstains || now_ms < tide__libraft_timeout(group))
        return;
    /* libraft does not raise the term before a single voter elects itself. */
    if (tide__patch_raises_term(group))
        raise_term(group);
    tide__quiesce_offer(group);
    if (!group->dead && !group->quiesce.on)
        (void)tide__group_step(group, &event);
}

/* Passes an AppendEntries message to libraft, with entries that it may take unchanged. */
static void receive_append_part(struct tide__group *group, const struct tide__message *message,
                                uint32_t count)
{
    struct step_input input = {message->entries, message->log_index + 1, count};
    struct raft_event event = {.type = RAFT_RECEIVE};
    char address[TIDE__ADDRESS_BYTES];
    struct raft_message converted;
    struct raft_entry *entries = NULL;
    void *batch = NULL;

    tide__message_to_raft(message, &converted, address);
    if (count > 0) {
        entries = tide_mem_array(count, sizeof(*entries));
        batch = raft_malloc(1);
        if (entries == NULL || batch == NULL) {
            /* Without memory the message is dropped, as if the network had lost it. */
            tide_mem_free(entries);
            raft_free(batch);
            return;
        }
    }
    for (uint32_t i = 0; i < count; i++) {
        const struct tide__entry *entry = &message->entries[i];

        entries[i].term = entry->term;
        entries[i].type = (enum raft_entry_type)entry->type;
        entries[i].batch = batch;
        if (entry->type == TIDE__ENTRY_CHANGE)
            entries[i].buf = (struct raft_buffer){(void *)(uintptr_t)entry->payload->parts[0].ptr,
                                                  entry->payload->parts[0].len};
    }
    converted.append_entries.entries = entries;
    converted.append_entries.n_entries = count;
    event.receive.message = &converted;
    (void)step_once(group, &event, &input);
    follow(group);
    tide_mem_free(entries);
}

static void receive_append(struct tide__group *group, const struct tide__message *received)
{
    struct tide__message message = *received;

    if (!tide__patch_trim_append(group, &message)) {
        group_kill(group, TIDE_ERR_CORRUPT, "the leader's log conflicts with the local checkpoint");
        return;
    }
    do {
        uint32_t count = tide__patch_append_count(group, &message);

        receive_append_part(group, &message, count);
        if (count == 0)
            break;
        message.log_index += count;
        message.log_term = message.entries[count - 1].term;
        message.entries += count;
        message.entry_count -= count;
    } while (message.entry_count > 0 && !group->dead);
}

/* Passes an InstallSnapshot message to libraft, which takes over configuration and data. */
static void receive_snapshot(struct tide__group *group, const struct tide__message *message)
{
    const struct tide__snapshot *snapshot = message->snapshot;
    struct raft_event event = {.type = RAFT_RECEIVE};
    char address[TIDE__ADDRESS_BYTES];
    struct raft_message converted;
    size_t len = snapshot->descriptor.len;

    if (group->installing)
        return; /* Dropped, because libraft would leak its memory. The leader will repeat it. */
    tide__message_to_raft(message, &converted, address);
    converted.install_snapshot.conf_index = snapshot->conf_index;
    converted.install_snapshot.data.base = raft_malloc(len > 0 ? len : 1);
    converted.install_snapshot.data.len = len;
    if (converted.install_snapshot.data.base == NULL)
        return;
    tide_copy(converted.install_snapshot.data.base, snapshot->descriptor.ptr, len);
    if (tide__conf_to_raft(tide_buf_view(&snapshot->conf), &converted.install_snapshot.conf) != 0) {
        raft_free(converted.install_snapshot.data.base);
        return;
    }
    event.receive.message = &converted;
    (void)tide__group_step(group, &event);
}

/* Returns whether a message could come from a correct replica. libraft does not check this. */
static bool message_is_valid(const struct tide__group *group, const struct tide__message *message)
{
    if (message->from == 0 || message->from == group->raft.id || message->term == 0)
        return false;
    if ((message->type == TIDE__APPEND || message->type == TIDE__INSTALL_SNAPSHOT) &&
        group->raft.state == RAFT_LEADER && message->term == group->raft.current_term)
        return false; /* A term has only one leader. */
    if (message->type == TIDE__INSTALL_SNAPSHOT)
        return message->snapshot != NULL && message->log_index == message->snapshot->index &&
               message->log_index > 0 && message->log_term == message->snapshot->term &&
               message->log_term > 0;
    if (message->type != TIDE__APPEND)
        return message->type >= TIDE__APPEND && message->type <= TIDE__READ_RESPONSE;
    if ((message->log_index == 0) != (message->log_term == 0))
        return false;
    for (uint32_t i = 0; i < message->entry_count; i++) {
        const struct tide__entry *entry = &message->entries[i];

        if (entry->term == 0 || entry->term > message->term)
            return false;
        if (entry->type == TIDE__ENTRY_CHANGE &&
            (entry->payload->part_count != 1 || !tide__conf_is_valid(entry->payload->parts[0])))
            return false;
    }
    return true;
}

/* Processes a message that is not about reads. */
static void receive(struct tide__group *group, const struct tide__message *message)
{
    struct raft_event event = {.type = RAFT_RECEIVE};
    char address[TIDE__ADDRESS_BYTES];
    struct raft_message converted;

    if ((message->type == TIDE__APPEND || message->type == TIDE__INSTALL_SNAPSHOT) &&
        message->term >= group->raft.current_term)
        group->last_lead_ms = group->now_ms;
    if (group->raft.state == RAFT_LEADER) {
        struct tide__peer *peer = tide__group_peer(group, message->from);

        peer->contact_ms = group->now_ms;
        if (message->type == TIDE__APPEND_RESULT) {
            peer->unanswered_index = 0;
            peer->disk_full = message->disk_full;
        }
    }
    if ((message->type == TIDE__TIMEOUT_NOW && group->abstains) ||
        tide__patch_refuses_leader(group, message))
        return;
    if (message->type == TIDE__VOTE_RESULT && group->raft.state != RAFT_CANDIDATE)
        return; /* It is late, and libraft would read the state of a candidate. */
    if (message->type == TIDE__APPEND) {
        receive_append(group, message);
        return;
    }
    if (message->type == TIDE__INSTALL_SNAPSHOT) {
        receive_snapshot(group, message);
        return;
    }
    if (tide__patch_is_stuck(group, message)) {
        raise_term(group);
        return;
    }
    tide__message_to_raft(message, &converted, address);
    if (message->type == TIDE__APPEND_RESULT)
        converted.append_entries_result.rejected = tide__patch_refused(group, message);
    event.receive.message = &converted;
    (void)tide__group_step(group, &event);
}

void tide__group_receive(struct tide__group *group, const struct tide__message *message,
                         uint64_t now_ms)
{
    if (!may_run(group, now_ms) || !message_is_valid(group, message))
        return;
    if (message->type == TIDE__READ_REQUEST || message->type == TIDE__READ_RESPONSE) {
        if (group->raft.state == RAFT_LEADER)
            tide__group_peer(group, message->from)->contact_ms = now_ms;
        tide__reads_receive(group, message);
        return;
    }
    if (!tide__quiesce_receive(group, message))
        return;
    receive(group, message);
    tide__quiesce_received(group, message);
}

/* ---- Completed operations ---- */

static void append_persisted(struct tide__group *group, const struct tide__op *op)
{
    struct raft_event event = {.type = RAFT_PERSISTED_ENTRIES};
    uint64_t end = op->first + op->entry_count;
    size_t kept = 0;

    for (size_t i = 0; i < group->cut_count; i++) {
        const struct tide__cut cut = group->cuts[i];

        if (cut.seq <= op->seq)
            continue;
        if (tide__patch_enabled(group, TIDE__PATCH_PERSISTED) && cut.first < end)
            end = cut.first;
        group->cuts[kept++] = cut;
    }
    group->cut_count = kept;
    if (op->first == 1 && group->bootstrapping) {
        group->bootstrapping = false;
        follow(group);
    }
    if (group->installing || end <= op->first || end - 1 <= group->raft.last_stored)
        return;
    event.persisted_entries.index = end - 1;
    (void)tide__group_step(group, &event);
}

static void snapshot_persisted(struct tide__group *group, const struct tide__op *op)
{
    struct raft_event event = {.type = RAFT_SNAPSHOT};
    struct tide__snapshot *snapshot = op->snapshot;

    group->taking = false;
    if (group->installing || snapshot->index < group->raft.snapshot_index)
        return;
    tide__snapshot_unref(group->snapshot);
    group->snapshot = tide__snapshot_ref(snapshot);
    tide__confs_drop_before(group, snapshot->index);
    if (snapshot->index == group->raft.snapshot_index)
        return; /* Only the descriptor is new. */
    if (tide__metadata_set(snapshot, &event.snapshot.metadata) != TIDE_OK) {
        group_kill(group, TIDE_ERR_NO_MEMORY, "a configuration cannot be decoded");
        return;
    }
    event.snapshot.trailing = (unsigned)(snapshot->index - op->keep + 1);
    (void)tide__group_step(group, &event);
}

static void install_persisted(struct tide__group *group, const struct tide__op *op)
{
    struct raft_event event = {.type = RAFT_PERSISTED_SNAPSHOT};
    struct tide__snapshot *snapshot = op->snapshot;
    enum tide_err err;

    group->installing = false;
    tide__snapshot_unref(group->snapshot);
    group->snapshot = tide__snapshot_ref(snapshot);
    group->applied = snapshot->index;
    group->cut_count = 0;
    if (tide__confs_reset(group, snapshot) != TIDE_OK ||
        tide__metadata_set(snapshot, &event.persisted_snapshot.metadata) != TIDE_OK) {
        group_kill(group, TIDE_ERR_NO_MEMORY, "a configuration cannot be decoded");
        return;
    }
    err = group->hooks.restore(group->hooks.context, snapshot);
    if (err != TIDE_OK) {
        raft_configuration_close(&event.persisted_snapshot.metadata.configuration);
        group_kill(group, err, "a fetched snapshot cannot be restored");
        return;
    }
    event.persisted_snapshot.last = true;
    (void)tide__group_step(group, &event);
}

void tide__group_persisted(struct tide__group *group, const struct tide__op *op, uint64_t now_ms)
{
    if (!may_run(group, now_ms) || op->epoch != group->epoch)
        return;
    switch (op->kind) {
    case TIDE__OP_META:
        break;
    case TIDE__OP_APPEND:
        append_persisted(group, op);
        break;
    case TIDE__OP_SNAPSHOT:
        snapshot_persisted(group, op);
        break;
    case TIDE__OP_INSTALL:
        if (group->bootstrapping && op->snapshot == group->snapshot) {
            group->bootstrapping = false;
            follow(group);
        } else {
            install_persisted(group, op);
        }
        break;
    case TIDE__OP_DESTROY:
    default:
        break;
    }
}

enum tide_err tide__group_snapshot(struct tide__group *group, uint64_t index,
                                   struct tide_slice descriptor, uint64_t trailing)
{
    uint64_t first = group->raft.first_index;
    const struct tide__conf_at *conf = NULL;
    struct tide__op *op;

    if (group->dead)
        return TIDE_ERR_UNAVAILABLE;
    if (group->taking || group->installing)
        return TIDE_ERR_BUSY;
    if (index == 0 || index < group->raft.snapshot_index ||
        (index > group->applied && index > group->applied_at_open))
        return TIDE_ERR_INVALID;
    if (index > group->applied)
        return TIDE_ERR_BUSY; /* The configurations up to this index are not known yet. */
    for (size_t i = 0; i < group->conf_count && group->confs[i].index <= index; i++)
        conf = &group->confs[i];
    if (conf == NULL || tide__group_term_of(group, index) == 0)
        return TIDE_ERR_INVALID;
    op = tide__op_new(group, TIDE__OP_SNAPSHOT, 0);
    if (op == NULL)
        return TIDE_ERR_NO_MEMORY;
    op->snapshot = tide__snapshot_new(index, tide__group_term_of(group, index), conf->index,
                                      conf->conf->parts[0], descriptor);
    if (op->snapshot == NULL) {
        tide__op_free(op);
        return TIDE_ERR_NO_MEMORY;
    }
    op->keep = index > trailing ? index - trailing + 1 : 1;
    /* libraft takes no second snapshot at an index, so it could not learn that entries are gone. As
     * a leader it would try to send them for ever. */
    if (op->keep < first || index == group->raft.snapshot_index)
        op->keep = first;
    if (op->keep > index + 1)
        op->keep = index + 1;
    group->taking = true;
    group->hooks.persist(group->hooks.context, op);
    return TIDE_OK;
}

void tide__group_fetched(struct tide__group *group, struct tide__snapshot *snapshot)
{
    struct tide__op *op = group->dead ? NULL : tide__op_new(group, TIDE__OP_INSTALL, 0);

    if (op == NULL) {
        tide__snapshot_unref(snapshot);
        group_kill(group, TIDE_ERR_NO_MEMORY, "a fetched snapshot cannot be stored");
        return;
    }
    op->snapshot = snapshot;
    group->hooks.persist(group->hooks.context, op);
}

/* ---- Status ---- */

void tide__group_status(const struct tide__group *group, struct tide__group_status *out)
{
    const struct tide__raft_view *raft = &group->raft;

    out->state = (enum tide__state)raft->state;
    out->term = raft->current_term;
    out->leader = raft->leader;
    out->last_index = group->raft.last_index;
    out->stored_index = raft->last_stored;
    out->commit_index = raft->commit_index;
    out->applied_index =
        group->applied > group->applied_at_open ? group->applied : group->applied_at_open;
    out->snapshot_index = group->snapshot == NULL ? 0 : group->snapshot->index;
    out->uncommitted_conf_index = raft->uncommitted_conf_index;
    out->own_term_committed = raft->state == RAFT_LEADER &&
                              tide__group_term_of(group, raft->commit_index) == raft->current_term;
    out->changing = raft->uncommitted_conf_index != 0 || group->promoting != 0;
    out->read_rounds = group->reads.rounds;
    out->installing = group->installing;
    out->dead = group->dead;
    out->quiescent = group->quiesce.on;
    out->reading = tide__reads_pending(group);
    out->cache_bytes = group->cache_bytes;
}

void tide__group_members(const struct tide__group *group, struct tide__members *out)
{
    const struct raft_configuration *conf = &group->raft.configuration;

    out->count = conf->n < TIDE__MEMBERS_MAX ? conf->n : TIDE__MEMBERS_MAX;
    for (uint32_t i = 0; i < out->count; i++) {
        out->list[i].id = conf->servers[i].id;
        out->list[i].role = (enum tide__role)conf->servers[i].role;
    }
}

uint64_t tide__group_match(const struct tide__group *group, uint64_t replica)
{
    raft_index match;

    if (group->raft.state != RAFT_LEADER || raft_match_index(group->libraft, replica, &match) != 0)
        return 0;
    return match;
}

static const struct tide__peer *peer_find(const struct tide__group *group, uint64_t replica)
{
    for (uint32_t i = 0; i < group->peer_count; i++)
        if (group->peers[i].id == replica)
            return &group->peers[i];
    return NULL;
}

bool tide__group_has_contact(const struct tide__group *group, uint64_t replica)
{
    const struct tide__peer *peer = peer_find(group, replica);

    /* A quiescent leader wakes if a member is silent. So while it is quiescent, all members are
     * there. */
    return replica == group->raft.id || (group->quiesce.on && group->raft.state == RAFT_LEADER) ||
           (peer != NULL && peer->contact_ms > 0 &&
            group->now_ms - peer->contact_ms < group->raft.election_timeout);
}

bool tide__group_quorum_is_full(const struct tide__group *group)
{
    const struct raft_configuration *conf = &group->raft.configuration;
    uint32_t voters = 0, full = 0, with_space = 0;

    for (unsigned i = 0; group->raft.state == RAFT_LEADER && i < conf->n; i++) {
        const struct tide__peer *peer = peer_find(group, conf->servers[i].id);

        if (conf->servers[i].role != RAFT_VOTER)
            continue;
        voters++;
        if (peer != NULL && peer->disk_full)
            full++;
        else
            with_space += tide__group_has_contact(group, conf->servers[i].id);
    }
    return full > 0 && with_space <= voters / 2;
}

bool tide__group_is_lagging(const struct tide__group *group, uint64_t replica)
{
    const struct tide__peer *peer = peer_find(group, replica);

    return group->raft.state == RAFT_LEADER && peer != NULL &&
           tide__group_match(group, replica) < peer->goal &&
           group->now_ms - peer->goal_ms >= LAGGING_MS;
}

uint64_t tide__group_first_needed_index(const struct tide__group *group)
{
    const struct raft_configuration *conf = &group->raft.configuration;
    uint64_t needed = UINT64_MAX;

    for (unsigned i = 0; i < conf->n && group->raft.state == RAFT_LEADER; i++) {
        const uint64_t id = conf->servers[i].id;
        const struct tide__peer *peer = peer_find(group, id);
        uint64_t next = tide__group_match(group, id) + 1;

        if (id == group->raft.id || conf->servers[i].role == RAFT_SPARE || peer == NULL)
            continue;
        /* A member that is fetching a snapshot is silent. Wait for it as long as libraft
         * does. */
        if (next <= peer->sent_snapshot_index &&
            group->now_ms - peer->sent_snapshot_ms < TIDE__INSTALL_TIMEOUT_MS)
            next = peer->sent_snapshot_index + 1;
        else if (!tide__group_has_contact(group, id))
            continue;
        if (next < needed)
            needed = next;
    }
    return needed;
}
