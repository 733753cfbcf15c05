/* Faults of libraft that random runs find rarely or never, as scripts: each must show with its
 * patch off, so that we notice when a patch is no longer needed, and must not with all patches on.
 * Workarounds without a switch are tested only as they are. So are those for defects of safety,
 * which libcommon/clustering/raft/test/libraft reproduces. See
 * libcommon/clustering/raft/LIBRAFT.md.
 *
 * The laboratory: replicas with instant disks and links that are there or not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "group/libraft_patches_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"

#define REPLICAS_MAX 5
#define PUMP_STEPS_MAX 20000

struct lab;

struct lab_mail {
    struct tide__message message;
    struct lab_mail *next;
};

struct lab_replica {
    struct lab *lab;
    struct tide__group *core;
    uint64_t id;
};

struct lab {
    struct lab_replica replicas[REPLICAS_MAX + 1]; /* By id. */
    bool link[REPLICAS_MAX + 1][REPLICAS_MAX + 1];
    uint64_t now_ms;
    uint64_t seq;
    struct tide__op *ops, **ops_end;
    struct lab_mail *mail, **mail_end;
    bool quiesces; /* Set it before replicas are opened. */
    uint64_t wall_ms;
    struct tide__message sent; /* The last one, even if it was lost. Its pointers are invalid. */
    uint64_t sent_after_seq, sent_snapshot_index;
    unsigned elections;
    unsigned lost_entries;  /* Sent where there was no link. */
    enum tide_err read_err; /* Result of the last read. */
};

static void hook_persist(void *context, struct tide__op *op)
{
    struct lab *lab = ((struct lab_replica *)context)->lab;

    op->seq = ++lab->seq;
    op->next = NULL;
    *lab->ops_end = op;
    lab->ops_end = &op->next;
}

static void hook_send(void *context, const struct tide__message *message, uint64_t after_seq)
{
    struct lab *lab = ((struct lab_replica *)context)->lab;
    struct lab_mail *mail;

    lab->sent_after_seq = after_seq; /* lab_pump() makes all durable before it delivers. */
    lab->sent = *message;
    if (message->type == TIDE__INSTALL_SNAPSHOT)
        lab->sent_snapshot_index = message->log_index;
    if (message->to < 1 || message->to > REPLICAS_MAX || !lab->link[message->from][message->to]) {
        lab->lost_entries += message->entry_count;
        return;
    }
    mail = tide_mem_new(sizeof(*mail));
    mail->message = *message;
    mail->message.entries = tide_mem_array(message->entry_count + 1, sizeof(struct tide__entry));
    for (uint32_t i = 0; i < message->entry_count; i++) {
        mail->message.entries[i] = message->entries[i];
        tide__payload_ref(message->entries[i].payload);
    }
    *lab->mail_end = mail;
    lab->mail_end = &mail->next;
}

static enum tide_err hook_load(void *context, uint64_t index, struct tide__entry *out)
{
    /* Crafted logs are read back only here: all their entries are empty commands of term 1. */
    (void)context;
    (void)index;
    *out = (struct tide__entry){1, TIDE__ENTRY_COMMAND, tide__payload_copy(TIDE_SLICE("\1x"))};
    return TIDE_OK;
}

static bool hook_apply(void *context, uint64_t index, const struct tide__entry *entry)
{
    (void)context, (void)index, (void)entry;
    return true;
}

static void hook_snapshot(void *context, struct tide__snapshot *snapshot)
{
    (void)context, (void)snapshot;
    fail_msg("no snapshots here");
}

static void hook_state(void *context)
{
    struct lab_replica *replica = context;
    struct tide__group_status status;

    if (replica->core == NULL)
        return;
    tide__group_status(replica->core, &status);
    replica->lab->elections += status.state == TIDE__LEADER;
}

static enum tide_err hook_restore(void *context, struct tide__snapshot *snapshot)
{
    hook_snapshot(context, snapshot);
    return TIDE_OK;
}

static void hook_read_done(void *context, struct tide__read *read, enum tide_err err)
{
    (void)read;
    ((struct lab_replica *)context)->lab->read_err = err;
}

static void hook_dead(void *context, enum tide_err err, const char *reason)
{
    (void)context, (void)err, (void)reason;
}

static uint64_t hook_wall_ms(void *context)
{
    return ((struct lab_replica *)context)->lab->wall_ms;
}

static uint64_t hook_heard(void *context, uint64_t replica)
{
    (void)replica;
    return ((struct lab_replica *)context)->lab->now_ms;
}

static struct lab *lab_new(void)
{
    struct lab *lab = tide_mem_new(sizeof(*lab));

    lab->now_ms = 1000;
    lab->ops_end = &lab->ops;
    lab->mail_end = &lab->mail;
    return lab;
}

static void lab_open(struct lab *lab, uint64_t id, unsigned patches,
                     const struct tide__stored *stored, const struct tide__members *bootstrap)
{
    static const struct tide__stored nothing = {.first = 1};
    struct tide__group_options options = {
        .hooks = {.context = &lab->replicas[id],
                  .persist = hook_persist,
                  .send = hook_send,
                  .load = hook_load,
                  .apply = hook_apply,
                  .fetch = hook_snapshot,
                  .restore = hook_restore,
                  .read_done = hook_read_done,
                  .wall_ms = hook_wall_ms,
                  .heard = lab->quiesces ? hook_heard : NULL,
                  .state = hook_state,
                  .dead = hook_dead},
        .id = 1,
        .replica = id,
        .patches = patches,
        .seed = (unsigned)(77 + id),
        .epoch = 1,
    };

    lab->replicas[id] = (struct lab_replica){lab, NULL, id};
    assert_int_equal(tide__group_open(&options, stored == NULL ? &nothing : stored, bootstrap,
                                      lab->now_ms, &lab->replicas[id].core, NULL),
                     TIDE_OK);
}

static void mail_free(struct lab_mail *mail)
{
    for (uint32_t i = 0; i < mail->message.entry_count; i++)
        tide__payload_unref(mail->message.entries[i].payload);
    tide_mem_free(mail->message.entries);
    tide_mem_free(mail);
}

/* Until nothing is under way. */
static void lab_pump(struct lab *lab)
{
    for (int step = 0; lab->ops != NULL || lab->mail != NULL; step++) {
        assert_true(step < PUMP_STEPS_MAX);
        while (lab->ops != NULL) {
            struct tide__op *op = lab->ops;
            struct lab_replica *replica = op->context;

            lab->ops = op->next;
            if (lab->ops == NULL)
                lab->ops_end = &lab->ops;
            tide__group_persisted(replica->core, op, lab->now_ms);
            tide__op_free(op);
        }
        if (lab->mail != NULL) {
            struct lab_mail *mail = lab->mail;
            struct lab_replica *to = &lab->replicas[mail->message.to];

            lab->mail = mail->next;
            if (lab->mail == NULL)
                lab->mail_end = &lab->mail;
            if (to->core != NULL)
                tide__group_receive(to->core, &mail->message, lab->now_ms);
            mail_free(mail);
        }
    }
}

static void lab_free(struct lab *lab)
{
    memset(lab->link, 0, sizeof(lab->link));
    lab_pump(lab);
    for (int id = 1; id <= REPLICAS_MAX; id++)
        tide__group_close(lab->replicas[id].core);
    tide_mem_free(lab);
}

/* Only these reach each other; ids as digits. */
static void lab_links(struct lab *lab, const char *ids)
{
    memset(lab->link, 0, sizeof(lab->link));
    for (const char *a = ids; *a != '\0'; a++)
        for (const char *b = ids; *b != '\0'; b++)
            lab->link[*a - '0'][*b - '0'] = *a != *b;
}

static struct tide__group_status status_of(const struct lab *lab, int id)
{
    struct tide__group_status status;

    tide__group_status(lab->replicas[id].core, &status);
    return status;
}

/* Lets time pass, in which only one replica starts elections. */
static void lab_elect(struct lab *lab, int id)
{
    for (int attempt = 0; attempt < 6 && status_of(lab, id).state != TIDE__LEADER; attempt++) {
        lab->now_ms += 2500;
        tide__group_tick(lab->replicas[id].core, lab->now_ms);
        lab_pump(lab);
    }
}

static void lab_heartbeats(struct lab *lab, int id)
{
    for (int i = 0; i < 3; i++) {
        lab->now_ms += 150;
        tide__group_tick(lab->replicas[id].core, lab->now_ms);
        lab_pump(lab);
    }
}

/* Lets time pass for all. */
static void lab_run(struct lab *lab, uint64_t ms)
{
    for (uint64_t end_ms = lab->now_ms + ms; lab->now_ms < end_ms; lab->now_ms += 20) {
        for (int id = 1; id <= REPLICAS_MAX; id++)
            if (lab->replicas[id].core != NULL)
                tide__group_tick(lab->replicas[id].core, lab->now_ms);
        lab_pump(lab);
    }
}

static int lab_leader(const struct lab *lab)
{
    for (int id = 1; id <= REPLICAS_MAX; id++)
        if (lab->replicas[id].core != NULL && status_of(lab, id).state == TIDE__LEADER)
            return id;
    return 0;
}

static void members_of(struct tide__members *out, uint32_t voters)
{
    out->count = voters;
    for (uint32_t i = 0; i < voters; i++)
        out->list[i] = (struct tide__member){i + 1, TIDE__ROLE_VOTER};
}

static struct tide__payload *conf_payload(uint32_t voters)
{
    struct tide__members members;
    struct tide_buf conf = {0};
    struct tide__payload *payload;

    members_of(&members, voters);
    assert_int_equal(tide__conf_encode(&members, &conf), TIDE_OK);
    payload = tide__payload_of_buf(&conf);
    assert_non_null(payload);
    return payload;
}

/* A log of a configuration and empty commands of term 1. */
static void craft(struct tide__stored *out, uint64_t term, uint64_t last, uint32_t voters)
{
    *out = (struct tide__stored){.term = term, .first = 1, .last = last, .mark_count = 1};
    out->marks = tide_mem_array(1, sizeof(*out->marks));
    out->marks[0] = (struct tide__mark){1, 1, TIDE__ENTRY_CHANGE, conf_payload(voters)};
}

/* Opens all voters of a new group, and lets the first one lead. */
static struct lab *lab_start(struct lab *lab, unsigned patches, uint32_t voters)
{
    struct tide__members members;

    members_of(&members, voters);
    for (uint64_t id = 1; id <= voters; id++)
        lab_open(lab, id, patches, NULL, &members);
    lab_links(lab, "123");
    lab_elect(lab, 1);
    lab_heartbeats(lab, 1);
    return lab;
}

/* Opens only replica 3, with 20 entries of term 1. */
static struct lab *lab_follower(unsigned patches, uint32_t voters)
{
    struct lab *lab = lab_new();
    struct tide__stored stored;

    craft(&stored, 1, 20, voters);
    lab_open(lab, 3, patches, &stored, NULL);
    tide__stored_deinit(&stored);
    return lab;
}

static void lab_receive(struct lab *lab, struct tide__message message)
{
    tide__group_receive(lab->replicas[message.to].core, &message, lab->now_ms);
}

/* Sends replica 3 a heartbeat, or one command of the message's term, after an entry of term 1. */
static void lab_append(struct lab *lab, struct tide__message message)
{
    struct tide__entry entry = {message.term, TIDE__ENTRY_COMMAND,
                                tide__payload_copy(TIDE_SLICE("\1x"))};

    message.type = TIDE__APPEND;
    message.to = 3;
    message.log_term = message.log_index > 0;
    message.entries = &entry;
    lab_receive(lab, message);
    tide__payload_unref(entry.payload);
}

/* Takes a snapshot of all that a replica has applied, and keeps no entries. Returns its index. */
static uint64_t lab_snapshot(struct lab *lab, int id)
{
    const uint64_t index = status_of(lab, id).applied_index;

    assert_int_equal(tide__group_snapshot(lab->replicas[id].core, index, TIDE_SLICE("m"), 0),
                     TIDE_OK);
    lab_pump(lab);
    return index;
}

/* A change that comes behind a command, and is overwritten by the next leader. */
static void test_patch_split__undoes_a_change_that_is_overwritten(void **state)
{
    struct lab *lab = lab_new();
    struct tide__payload *conf = conf_payload(5);
    struct tide__payload *command = tide__payload_copy(TIDE_SLICE("\1x"));
    struct tide__entry entries[] = {{2, TIDE__ENTRY_COMMAND, command},
                                    {2, TIDE__ENTRY_CHANGE, conf}};
    struct tide__entry other = {3, TIDE__ENTRY_COMMAND, command};
    struct tide__message message = {.type = TIDE__APPEND,
                                    .from = 1,
                                    .to = 3,
                                    .term = 2,
                                    .log_index = 1,
                                    .log_term = 1,
                                    .commit = 1,
                                    .entry_count = 2,
                                    .entries = entries};
    struct tide__members members;

    (void)state;
    members_of(&members, 3);
    lab_open(lab, 3, TIDE__PATCHES_ALL, NULL, &members);
    lab_pump(lab);
    tide__group_receive(lab->replicas[3].core, &message, lab->now_ms);
    lab_pump(lab);
    tide__group_members(lab->replicas[3].core, &members);
    assert_int_equal(members.count, 5);
    message.from = 2;
    message.term = 3;
    message.log_index = 2;
    message.log_term = 2;
    message.entry_count = 1;
    message.entries = &other;
    tide__group_receive(lab->replicas[3].core, &message, lab->now_ms);
    lab_pump(lab);
    tide__group_members(lab->replicas[3].core, &members);
    assert_int_equal(members.count, 3);
    lab_free(lab);
    tide__payload_unref(conf);
    tide__payload_unref(command);
}

static void test_two_changes__go_back_to_the_first_if_the_second_is_overwritten(void **state)
{
    struct lab *lab = lab_new();
    struct tide__payload *confs[] = {conf_payload(4), conf_payload(5)};
    struct tide__entry entries[] = {{1, TIDE__ENTRY_CHANGE, confs[0]},
                                    {1, TIDE__ENTRY_CHANGE, confs[1]}};
    struct tide__members members;

    (void)state;
    members_of(&members, 3);
    lab_open(lab, 3, TIDE__PATCHES_ALL, NULL, &members);
    lab_pump(lab);
    lab_receive(lab, (struct tide__message){.type = TIDE__APPEND,
                                            .from = 1,
                                            .to = 3,
                                            .term = 1,
                                            .log_index = 1,
                                            .log_term = 1,
                                            .commit = 2,
                                            .entry_count = 2,
                                            .entries = entries});
    lab_pump(lab);
    tide__group_members(lab->replicas[3].core, &members);
    assert_int_equal(members.count, 5);
    lab_append(lab, (struct tide__message){.from = 2, .term = 2, .log_index = 2, .entry_count = 1});
    lab_pump(lab);
    tide__group_members(lab->replicas[3].core, &members);
    assert_int_equal(members.count, 4);
    lab_free(lab);
    tide__payload_unref(confs[0]);
    tide__payload_unref(confs[1]);
}

/* Six voters. A follower has a change of the first leader that was never committed. It already has
 * the term of the second leader when it asks the members of that change. Then the second leader's
 * own change replaces it at the same index. The majorities of the two need not overlap, so later
 * writes may be unknown to all that were asked. Returns the result of the read. */
static enum tide_err read_script(unsigned patches)
{
    struct lab *lab = lab_new();
    struct tide__payload *confs[] = {conf_payload(5), conf_payload(4)};
    struct tide__payload *command = tide__payload_copy(TIDE_SLICE("\1x"));
    struct tide__read read = {.anywhere = true, .until_ms = UINT64_MAX};
    struct tide__members members;
    enum tide_err err;

    members_of(&members, 6);
    lab_open(lab, 3, patches, NULL, &members);
    lab_pump(lab);
    for (uint64_t leader = 1; leader <= 2; leader++) {
        const uint64_t term = leader + 1;
        struct tide__entry entries[] = {{term, TIDE__ENTRY_COMMAND, command},
                                        {term, TIDE__ENTRY_CHANGE, confs[leader - 1]}};
        struct tide__message message = {.type = TIDE__APPEND,
                                        .from = leader,
                                        .to = 3,
                                        .term = term,
                                        .log_index = 3,
                                        .log_term = term,
                                        .commit = 1};

        /* The log does not match yet, but the term is new. */
        tide__group_receive(lab->replicas[3].core, &message, lab->now_ms);
        lab_pump(lab);
        if (leader == 2) {
            lab->read_err = TIDE_ERR_BUSY;
            tide__group_read(lab->replicas[3].core, &read, lab->now_ms);
            for (uint64_t from = 4; from <= 5; from++) {
                const struct tide__message answer = {.type = TIDE__READ_RESPONSE,
                                                     .from = from,
                                                     .to = 3,
                                                     .term = 1,
                                                     .round = lab->replicas[3].core->reads.round,
                                                     .with_index = true,
                                                     .log_index = 1};

                tide__group_receive(lab->replicas[3].core, &answer, lab->now_ms);
            }
            assert_int_equal(lab->read_err, TIDE_ERR_BUSY); /* It waits for entry 3. */
            message.commit = 3;
        }
        message.log_index = message.log_term = 1;
        message.entry_count = 2;
        message.entries = entries;
        tide__group_receive(lab->replicas[3].core, &message, lab->now_ms);
        lab_pump(lab);
    }
    err = lab->read_err;
    lab_free(lab);
    tide__payload_unref(confs[0]);
    tide__payload_unref(confs[1]);
    tide__payload_unref(command);
    return err;
}

static void test_patch_read_members__notices_a_change_that_replaces_another(void **state)
{
    (void)state;
    assert_int_equal(read_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_READ_MEMBERS), TIDE_OK);
    assert_int_equal(read_script(TIDE__PATCHES_ALL), TIDE_ERR_UNAVAILABLE);
}

/* Three voters. The longer a log is, the lower is the term of its node. */
static int pre_vote_script(unsigned patches)
{
    static const struct {
        uint64_t term, last;
    } states[] = {{0, 0}, {2, 30}, {9, 20}, {16, 10}};
    struct lab *lab = lab_new();
    int leader;

    for (uint64_t id = 1; id <= 3; id++) {
        struct tide__stored stored;

        craft(&stored, states[id].term, states[id].last, 3);
        lab_open(lab, id, patches, &stored, NULL);
        tide__stored_deinit(&stored);
    }
    lab_links(lab, "123");
    lab_run(lab, 60000);
    leader = lab_leader(lab);
    lab_free(lab);
    return leader;
}

static void test_patch_pre_vote__lets_three_that_disagree_elect(void **state)
{
    (void)state;
    assert_int_equal(pre_vote_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_PRE_VOTE), 0);
    assert_int_not_equal(pre_vote_script(TIDE__PATCHES_ALL), 0);
}

/* The third of three voters was told to take over, then removed without hearing of it. Returns how
 * many elections the other two need in a minute. */
static unsigned retry_script(unsigned patches)
{
    struct lab *lab = lab_new();
    struct tide__stored stored;
    struct tide__message take_over = {
        .type = TIDE__TIMEOUT_NOW, .from = 1, .to = 3, .term = 1, .log_index = 5, .log_term = 1};
    unsigned elections;

    for (uint64_t id = 1; id <= 2; id++) {
        craft(&stored, 1, 20, 2);
        lab_open(lab, id, patches, &stored, NULL);
        tide__stored_deinit(&stored);
    }
    craft(&stored, 1, 5, 3);
    lab_open(lab, 3, patches, &stored, NULL);
    tide__stored_deinit(&stored);
    lab_links(lab, "123");
    /* It knows the first as its leader, who tells it. */
    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 5});
    tide__group_receive(lab->replicas[3].core, &take_over, lab->now_ms);
    lab_run(lab, 60000);
    elections = lab->elections;
    assert_int_not_equal(elections, 0);
    lab_free(lab);
    return elections;
}

static void test_patch_retry__lets_a_removed_server_disturb_only_once(void **state)
{
    (void)state;
    assert_true(retry_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_RETRY) > 5);
    assert_true(retry_script(TIDE__PATCHES_ALL) <= 3);
}

/* Leaves ones on the stack, where the functions that are called next have their variables. */
static void muddy_stack(void)
{
    volatile uint8_t mud[16384];

    for (size_t i = 0; i < sizeof(mud); i++)
        mud[i] = 1;
}

/* A leader sends a snapshot, and leads again in a later term before the follower gets it. */
static void test_patch_old_leader__promises_no_entries(void **state)
{
    static void (*volatile const muddy)(void) = muddy_stack; /* Cannot be inlined. */
    struct lab *lab = lab_new();
    struct tide__payload *conf = conf_payload(3);
    struct tide__message message = {.type = TIDE__INSTALL_SNAPSHOT,
                                    .from = 1,
                                    .to = 3,
                                    .term = 5,
                                    .log_index = 50,
                                    .log_term = 5};
    struct tide__stored stored;

    (void)state;
    message.snapshot = tide__snapshot_new(50, 5, 1, conf->parts[0], TIDE_SLICE("state"));
    craft(&stored, 6, 5, 3);
    lab_open(lab, 3, TIDE__PATCHES_ALL, &stored, NULL);
    tide__stored_deinit(&stored);
    lab_links(lab, "13");
    muddy();
    tide__group_receive(lab->replicas[3].core, &message, lab->now_ms);
    assert_non_null(lab->mail);
    assert_int_equal(lab->mail->message.type, TIDE__APPEND_RESULT);
    assert_int_equal(lab->mail->message.term, 6);
    assert_int_equal(lab->mail->message.rejected, 0);
    assert_int_equal(lab->mail->message.log_index, 0);
    lab_free(lab);
    tide__snapshot_unref(message.snapshot);
    tide__payload_unref(conf);
}

enum stuck { RESTORED, RESTORED_BEFORE_WRITE, REFUSED_LATE };

/* Three voters have the same log. Then the third one comes back with an older copy of it, or one of
 * its refusals arrives late. Returns how many entries it lacks after a minute. */
static uint64_t stuck_script(unsigned patches, enum stuck why)
{
    struct lab *lab = lab_new();
    struct tide__payload *command = tide__payload_copy(TIDE_SLICE("\1x"));
    struct tide__message late = {.type = TIDE__APPEND_RESULT, .from = 3, .to = 1};
    struct tide__stored stored;
    uint64_t index, lag;

    for (uint64_t id = 1; id <= 3; id++) {
        craft(&stored, 1, 20, 3);
        lab_open(lab, id, patches, &stored, NULL);
        tide__stored_deinit(&stored);
    }
    lab_links(lab, "123");
    lab_elect(lab, 1);
    lab_heartbeats(lab, 1);
    assert_int_equal(status_of(lab, 3).last_index, status_of(lab, 1).last_index);
    if (why == REFUSED_LATE) {
        lab_links(lab, "12");
        for (int i = 0; i < 10; i++)
            lab_heartbeats(lab, 1);
        late.term = status_of(lab, 1).term;
        late.rejected = status_of(lab, 1).last_index;
        late.log_index = late.rejected - 2;
        tide__group_receive(lab->replicas[1].core, &late, lab->now_ms);
        lab_links(lab, "123");
    } else {
        tide__group_close(lab->replicas[3].core);
        craft(&stored, 1, 10, 3);
        lab_open(lab, 3, patches, &stored, NULL);
        tide__stored_deinit(&stored);
    }
    if (why == RESTORED)
        tide__payload_unref(command);
    else
        assert_int_equal(
            tide__group_submit(lab->replicas[1].core, &command, 1, lab->now_ms, &index), TIDE_OK);
    lab_run(lab, 60000);
    assert_int_not_equal(lab_leader(lab), 0);
    lag = status_of(lab, lab_leader(lab)).last_index - status_of(lab, 3).last_index;
    lab_free(lab);
    return lag;
}

static void test_patch_stuck__brings_all_members_up_to_date(void **state)
{
    (void)state;
    for (int why = RESTORED; why <= REFUSED_LATE; why++) {
        assert_int_not_equal(stuck_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_STUCK, (enum stuck)why),
                             0);
        assert_int_equal(stuck_script(TIDE__PATCHES_ALL, (enum stuck)why), 0);
    }
}

/* Returns whether an entry is committed before any time passes. */
static bool commits_at_once(struct lab *lab, int id)
{
    struct tide__payload *command = tide__payload_copy(TIDE_SLICE("\1x"));
    uint64_t index;

    assert_int_equal(tide__group_submit(lab->replicas[id].core, &command, 1, lab->now_ms, &index),
                     TIDE_OK);
    lab_pump(lab);
    return lab->replicas[id].core->raft.commit_index == index;
}

/* Writes come so often that no heartbeats are needed, then they pause. Tries all moments and
 * lengths of the pause. Returns how many writes had to wait. */
static unsigned heartbeat_script(unsigned patches)
{
    unsigned late = 0;

    for (uint64_t busy_ms = 0; busy_ms <= 1200; busy_ms += 40) {
        for (uint64_t pause_ms = 40; pause_ms <= 400; pause_ms += 40) {
            struct lab *lab = lab_start(lab_new(), patches, 3);

            for (uint64_t ms = 0; ms < busy_ms; ms += 40) {
                late += !commits_at_once(lab, 1);
                lab_run(lab, 40);
            }
            lab_run(lab, pause_ms);
            late += !commits_at_once(lab, 1);
            lab_free(lab);
        }
    }
    return late;
}

static void test_patch_heartbeat__lets_no_write_wait_after_a_pause(void **state)
{
    (void)state;
    assert_int_not_equal(heartbeat_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_HEARTBEAT), 0);
    assert_int_equal(heartbeat_script(TIDE__PATCHES_ALL), 0);
}

/* A member is down and misses some entries. Returns how many are sent to it later, while it is
 * still down. */
static unsigned probe_script(unsigned patches)
{
    struct lab *lab = lab_start(lab_new(), patches, 3);
    unsigned repeated;

    lab_links(lab, "12");
    for (int i = 0; i < 10; i++)
        assert_true(commits_at_once(lab, 1));
    lab_run(lab, 5000);
    lab->lost_entries = 0;
    lab_run(lab, 5000);
    repeated = lab->lost_entries;
    lab_links(lab, "123");
    lab_run(lab, 1000);
    assert_int_equal(tide__group_match(lab->replicas[1].core, 3),
                     lab->replicas[1].core->raft.commit_index);
    lab_free(lab);
    return repeated;
}

static void test_patch_probe__repeats_no_entries_to_a_member_that_is_down(void **state)
{
    (void)state;
    assert_int_not_equal(probe_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_PROBE), 0);
    assert_int_equal(probe_script(TIDE__PATCHES_ALL), 0);
}

/* A follower reads right after a write, and no time passes. Returns the result of the read. */
static enum tide_err send_commit_script(unsigned patches)
{
    struct lab *lab = lab_start(lab_new(), patches, 3);
    struct tide__read read = {.anywhere = true, .until_ms = UINT64_MAX};
    enum tide_err err;

    assert_true(commits_at_once(lab, 1));
    lab->read_err = TIDE_ERR_BUSY;
    tide__group_read(lab->replicas[2].core, &read, lab->now_ms);
    lab_pump(lab);
    err = lab->read_err;
    lab_free(lab);
    return err;
}

static void test_patch_send_commit__lets_no_read_wait_for_a_heartbeat(void **state)
{
    (void)state;
    assert_int_equal(send_commit_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_SEND_COMMIT),
                     TIDE_ERR_BUSY);
    assert_int_equal(send_commit_script(TIDE__PATCHES_ALL), TIDE_OK);
}

/* A follower has applied ten entries when its leader probes an earlier index. Then a leader that
 * was restored from a copy replaces one of the ten. The follower must notice that. */
static void test_patch_commit__protects_applied_entries(void **state)
{
    struct lab *lab = lab_follower(TIDE__PATCHES_ALL, 3);

    (void)state;
    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 20, .commit = 10});
    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 5, .commit = 12});
    assert_int_equal(status_of(lab, 3).applied_index, 10);
    lab_append(lab, (struct tide__message){.from = 2, .term = 2, .log_index = 7, .entry_count = 1});
    assert_true(status_of(lab, 3).dead);
    lab_free(lab);
}

/* A second leader replaces entry 21 while it is being written. Returns the index that the follower
 * takes for durable after the first write. */
static uint64_t persisted_script(unsigned patches)
{
    struct lab *lab = lab_follower(patches, 3);
    struct tide__op *first;
    uint64_t index;

    lab_append(lab,
               (struct tide__message){.from = 1, .term = 1, .log_index = 20, .entry_count = 1});
    lab_append(lab,
               (struct tide__message){.from = 2, .term = 2, .log_index = 20, .entry_count = 1});
    first = lab->ops;
    lab->ops = first->next;
    tide__group_persisted(lab->replicas[3].core, first, lab->now_ms);
    tide__op_free(first);
    index = status_of(lab, 3).stored_index;
    lab_free(lab);
    return index;
}

static void test_patch_persisted__waits_for_the_write_that_replaces_an_entry(void **state)
{
    (void)state;
    assert_int_equal(persisted_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_PERSISTED), 21);
    assert_int_equal(persisted_script(TIDE__PATCHES_ALL), 20);
}

/* Opens replica 3 with a snapshot of its 20 entries. */
static struct lab *lab_compacted(void)
{
    struct lab *lab = lab_new();
    struct tide__members members;

    members_of(&members, 3);
    lab_open(lab, 3, TIDE__PATCHES_ALL, NULL, &members);
    for (uint64_t index = 1; index < 20; index++)
        lab_append(lab, (struct tide__message){
                            .from = 1, .term = 1, .log_index = index, .entry_count = 1});
    lab_pump(lab);
    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 20, .commit = 20});
    assert_int_equal(lab_snapshot(lab, 3), 20);
    return lab;
}

static void test_patch_trim__notices_a_leader_with_another_log(void **state)
{
    const struct tide__message short_log = {.from = 2, .term = 2, .log_index = 10};
    struct lab *lab = lab_compacted();

    (void)state;
    lab_append(lab,
               (struct tide__message){.from = 2, .term = 2, .log_index = 19, .entry_count = 1});
    assert_true(status_of(lab, 3).dead);
    lab_free(lab);

    lab = lab_compacted();
    lab_append(lab, short_log);
    assert_false(status_of(lab, 3).dead);
    lab->now_ms += 5000;
    lab_append(lab, short_log);
    assert_true(status_of(lab, 3).dead);
    lab_free(lab);
}

static void test_patch_trim__bears_the_probes_of_a_leader_that_hears_nothing(void **state)
{
    const struct tide__message probe = {.from = 1, .term = 1, .log_index = 10, .commit = 20};
    struct lab *lab = lab_compacted();

    (void)state;
    lab_append(lab, probe);
    lab->now_ms += 5000;
    lab_append(lab, probe);
    assert_false(status_of(lab, 3).dead);
    lab_free(lab);
}

static void test_transfer__waits_until_the_whole_log_is_acknowledged(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 3);
    struct tide__message result = {
        .type = TIDE__APPEND_RESULT, .from = 2, .to = 1, .term = status_of(lab, 1).term};

    (void)state;
    lab_links(lab, "13");
    assert_true(commits_at_once(lab, 1));
    assert_true(commits_at_once(lab, 1));
    assert_int_equal(tide__group_transfer(lab->replicas[1].core, 2, lab->now_ms), TIDE_OK);
    result.log_index = lab->replicas[1].core->raft.last_index - 1;
    lab_receive(lab, result);
    assert_int_not_equal(lab->sent.type, TIDE__TIMEOUT_NOW);
    result.log_index++;
    lab_receive(lab, result);
    assert_int_equal(lab->sent.type, TIDE__TIMEOUT_NOW);
    lab_free(lab);
}

/* The only voter hears of another leader in term 7. Then it leads again. */
static void test_patch_single__does_not_lead_in_the_term_of_another(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 1);

    (void)state;
    assert_int_equal(status_of(lab, 1).term, 2);
    lab_receive(lab, (struct tide__message){.type = TIDE__APPEND, .from = 2, .to = 1, .term = 7});
    lab_run(lab, 5000);
    assert_int_equal(lab_leader(lab), 1);
    assert_int_equal(status_of(lab, 1).term, 8);
    lab_free(lab);
}

/* The leader of two voters is asked to remove itself during a partition. Returns the leader a
 * minute after the partition. */
static int own_vote_script(unsigned patches, enum tide_err expected)
{
    struct lab *lab = lab_start(lab_new(), patches, 2);
    int leader;

    lab_links(lab, "");
    assert_int_equal(tide__group_change(lab->replicas[1].core, 1, TIDE__REMOVE, 1, lab->now_ms),
                     expected);
    lab_run(lab, 5000);
    lab_links(lab, "12");
    lab_run(lab, 60000);
    leader = lab_leader(lab);
    lab_free(lab);
    return leader;
}

static void test_patch_own_vote__leaves_a_group_that_can_elect(void **state)
{
    (void)state;
    assert_int_equal(own_vote_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_OWN_VOTE, TIDE_OK), 0);
    assert_int_not_equal(own_vote_script(TIDE__PATCHES_ALL, TIDE_ERR_INVALID), 0);
}

/* The leader of replica 3 has been silent for an election timeout when a pre-vote is requested. */
static struct lab *lab_asked(unsigned patches, uint32_t voters, uint64_t candidate_index)
{
    struct lab *lab = lab_follower(patches, voters);

    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 20});
    lab->now_ms += 1000;
    lab_receive(lab, (struct tide__message){.type = TIDE__VOTE,
                                            .from = 2,
                                            .to = 3,
                                            .term = 2,
                                            .log_index = candidate_index,
                                            .log_term = 1,
                                            .pre_vote = true});
    assert_int_equal(lab->sent.type, TIDE__VOTE_RESULT);
    return lab;
}

static void test_patch_role__votes_or_campaigns_when_the_leader_is_silent(void **state)
{
    (void)state;
    for (int on = 0; on <= 1; on++) {
        const unsigned patches = on ? TIDE__PATCHES_ALL : TIDE__PATCHES_ALL & ~TIDE__PATCH_ROLE;
        struct lab *lab = lab_asked(patches, 2, 21); /* It lacks the entry that makes it a voter. */

        assert_int_equal(lab->sent.granted, on);
        lab_free(lab);
        lab = lab_asked(patches, 3, 19);
        tide__group_tick(lab->replicas[3].core, lab->now_ms);
        assert_int_equal(status_of(lab, 3).state, on ? TIDE__CANDIDATE : TIDE__FOLLOWER);
        lab_free(lab);
    }
}

/* A member with an empty log fails to fetch a snapshot, and the leader takes another one. Returns
 * whether that is sent within a minute. */
static bool resend_snapshot_script(unsigned patches)
{
    struct lab *lab = lab_start(lab_new(), patches, 2);
    struct tide__message refusal = {
        .type = TIDE__APPEND_RESULT, .from = 3, .to = 1, .term = status_of(lab, 1).term};
    bool is_sent;

    lab_links(lab, "12");
    assert_int_equal(
        tide__group_change(lab->replicas[1].core, 3, TIDE__ADD_STANDBY, 1, lab->now_ms), TIDE_OK);
    lab_pump(lab);
    refusal.rejected = lab_snapshot(lab, 1);
    lab_receive(lab, refusal);
    assert_int_equal(lab->sent_snapshot_index, refusal.rejected);
    assert_true(commits_at_once(lab, 1));
    refusal.rejected = lab_snapshot(lab, 1);
    for (int i = 0; i < 3000; i++) {
        lab_receive(lab, refusal);
        lab_run(lab, 20);
    }
    is_sent = lab->sent_snapshot_index == refusal.rejected;
    lab_free(lab);
    return is_sent;
}

static void test_patch_resend_snapshot__sends_the_newest_one(void **state)
{
    (void)state;
    assert_false(resend_snapshot_script(TIDE__PATCHES_ALL & ~TIDE__PATCH_RESEND_SNAPSHOT));
    assert_true(resend_snapshot_script(TIDE__PATCHES_ALL));
}

static void test_patch_own_term__appends_a_barrier_to_a_committed_log(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 3);

    (void)state;
    assert_int_equal(status_of(lab, 1).applied_index, 2); /* Entry 1 is the configuration. */
    lab_free(lab);
}

static void test_patch_own_term__refuses_a_change_before_the_barrier_is_committed(void **state)
{
    struct lab *lab = lab_follower(TIDE__PATCHES_ALL, 3);
    struct tide__message vote = {.type = TIDE__VOTE_RESULT,
                                 .from = 1,
                                 .to = 3,
                                 .term = 2,
                                 .granted = true,
                                 .pre_vote = true};

    (void)state;
    lab_run(lab, 2000);
    lab_receive(lab, vote);
    vote.pre_vote = false;
    lab_receive(lab, vote);
    assert_int_equal(lab_leader(lab), 3);
    assert_int_equal(tide__group_change(lab->replicas[3].core, 1, TIDE__REMOVE, 1, lab->now_ms),
                     TIDE_ERR_UNAVAILABLE);
    lab_free(lab);
}

static void test_patch_retry__begins_each_further_round_with_a_pre_vote(void **state)
{
    struct lab *lab = lab_follower(TIDE__PATCHES_ALL, 3);

    (void)state;
    lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 20});
    lab_receive(lab, (struct tide__message){.type = TIDE__TIMEOUT_NOW,
                                            .from = 1,
                                            .to = 3,
                                            .term = 1,
                                            .log_index = 20,
                                            .log_term = 1});
    assert_true(lab->sent.disrupt);
    lab_run(lab, 5000);
    assert_false(lab->sent.disrupt);
    assert_int_equal(status_of(lab, 3).term, 2);
    lab_free(lab);
}

/* ---- Workarounds without a switch ---- */

static void test_change__is_sent_when_it_is_durable_on_the_leader(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 2);

    (void)state;
    assert_int_equal(tide__group_change(lab->replicas[1].core, 2, TIDE__TO_STANDBY, 1, lab->now_ms),
                     TIDE_OK);
    assert_int_equal(lab->sent.entry_count, 1);
    assert_int_equal(lab->sent_after_seq, lab->ops->seq);
    lab_free(lab);
}

static void test_late_vote__raises_no_term(void **state)
{
    struct lab *lab = lab_follower(TIDE__PATCHES_ALL, 3);

    (void)state;
    lab_receive(lab, (struct tide__message){.type = TIDE__VOTE_RESULT,
                                            .from = 1,
                                            .to = 3,
                                            .term = 2,
                                            .granted = true,
                                            .pre_vote = true});
    assert_int_equal(status_of(lab, 3).term, 1);
    lab_free(lab);
}

static void test_second_leader__is_ignored(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 3);
    struct tide__payload *conf = conf_payload(3);
    struct tide__message message = {.type = TIDE__APPEND,
                                    .from = 2,
                                    .to = 1,
                                    .term = status_of(lab, 1).term,
                                    .log_index = 1,
                                    .log_term = 1};

    (void)state;
    lab_receive(lab, message);
    message.type = TIDE__INSTALL_SNAPSHOT;
    message.snapshot = tide__snapshot_new(1, 1, 1, conf->parts[0], TIDE_SLICE("state"));
    lab_receive(lab, message);
    assert_null(lab->mail);
    assert_true(commits_at_once(lab, 1));
    lab_free(lab);
    tide__snapshot_unref(message.snapshot);
    tide__payload_unref(conf);
}

static void test_catch_up__promotes_a_standby_that_has_everything(void **state)
{
    struct lab *lab = lab_start(lab_new(), TIDE__PATCHES_ALL, 2);
    struct tide__group *leader = lab->replicas[1].core;
    struct tide__members members;

    (void)state;
    lab_open(lab, 3, TIDE__PATCHES_ALL, NULL, NULL);
    assert_int_equal(tide__group_change(leader, 3, TIDE__ADD_STANDBY, 1, lab->now_ms), TIDE_OK);
    lab_run(lab, 1000);
    assert_int_equal(tide__group_match(leader, 3), status_of(lab, 1).last_index);
    assert_int_equal(tide__group_promote(leader, 3, 1, lab->now_ms), TIDE_OK);
    lab_run(lab, 60000);
    tide__group_members(leader, &members);
    assert_int_equal(tide__members_voters(&members), 3);
    lab_free(lab);
}

static void test_term__follows_the_clock(void **state)
{
    struct lab *lab = lab_new();

    (void)state;
    lab->wall_ms = 123456;
    lab_start(lab, TIDE__PATCHES_ALL, 3);
    assert_int_equal(lab_leader(lab), 1);
    assert_int_equal(status_of(lab, 1).term, 123456);
    lab_free(lab);
}

/* Returns the time until a vote is requested, rounded up to the tick after it. */
static uint64_t ms_until_campaign(struct lab *lab)
{
    const uint64_t start_ms = lab->now_ms;

    lab->sent = (struct tide__message){0};
    while (lab->sent.type != TIDE__VOTE && lab->now_ms < start_ms + 5000)
        lab_run(lab, 20);
    return lab->now_ms - start_ms;
}

static void test_timer__is_shorter_than_that_of_libraft(void **state)
{
    struct lab *lab = lab_follower(TIDE__PATCHES_ALL, 3);

    (void)state;
    for (int i = 0; i < 20; i++) {
        lab_append(lab, (struct tide__message){.from = 1, .term = 1, .log_index = 20});
        assert_in_range(ms_until_campaign(lab), 1000, 1520);
        assert_in_range(ms_until_campaign(lab), 500, 1020);
    }
    lab_free(lab);
}

static void test_timer__is_short_in_a_group_from_a_split(void **state)
{
    struct lab *lab = lab_new();
    struct tide__stored stored = {.first = 1};
    struct tide__members members;
    struct tide__snapshot *first;

    (void)state;
    members_of(&members, 3);
    first = tide__snapshot_first(&members, TIDE_SLICE("m"));
    tide__stored_begin(&stored, first);
    lab_open(lab, 3, TIDE__PATCHES_ALL, &stored, NULL);
    assert_in_range(ms_until_campaign(lab), 200, 300);
    lab_free(lab);
    tide__stored_deinit(&stored);
    tide__snapshot_unref(first);
}

static void test_timer__restarts_after_quiescence(void **state)
{
    struct lab *lab = lab_new();

    (void)state;
    lab->quiesces = true;
    lab_start(lab, TIDE__PATCHES_ALL, 3);
    lab_run(lab, 10000);
    assert_true(status_of(lab, 3).quiescent);
    lab_links(lab, "");
    tide__group_wake(lab->replicas[3].core, lab->now_ms);
    assert_in_range(ms_until_campaign(lab), 1000, 1520);
    lab_free(lab);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_patch_split__undoes_a_change_that_is_overwritten),
        cmocka_unit_test(test_patch_read_members__notices_a_change_that_replaces_another),
        cmocka_unit_test(test_patch_pre_vote__lets_three_that_disagree_elect),
        cmocka_unit_test(test_patch_retry__lets_a_removed_server_disturb_only_once),
        cmocka_unit_test(test_patch_old_leader__promises_no_entries),
        cmocka_unit_test(test_patch_stuck__brings_all_members_up_to_date),
        cmocka_unit_test(test_patch_heartbeat__lets_no_write_wait_after_a_pause),
        cmocka_unit_test(test_patch_probe__repeats_no_entries_to_a_member_that_is_down),
        cmocka_unit_test(test_patch_send_commit__lets_no_read_wait_for_a_heartbeat),
        cmocka_unit_test(test_patch_commit__protects_applied_entries),
        cmocka_unit_test(test_patch_persisted__waits_for_the_write_that_replaces_an_entry),
        cmocka_unit_test(test_patch_trim__notices_a_leader_with_another_log),
        cmocka_unit_test(test_patch_single__does_not_lead_in_the_term_of_another),
        cmocka_unit_test(test_patch_own_vote__leaves_a_group_that_can_elect),
        cmocka_unit_test(test_patch_role__votes_or_campaigns_when_the_leader_is_silent),
        cmocka_unit_test(test_patch_resend_snapshot__sends_the_newest_one),
        cmocka_unit_test(test_patch_own_term__appends_a_barrier_to_a_committed_log),
        cmocka_unit_test(test_patch_own_term__refuses_a_change_before_the_barrier_is_committed),
        cmocka_unit_test(test_patch_retry__begins_each_further_round_with_a_pre_vote),
        cmocka_unit_test(test_change__is_sent_when_it_is_durable_on_the_leader),
        cmocka_unit_test(test_two_changes__go_back_to_the_first_if_the_second_is_overwritten),
        cmocka_unit_test(test_patch_trim__bears_the_probes_of_a_leader_that_hears_nothing),
        cmocka_unit_test(test_transfer__waits_until_the_whole_log_is_acknowledged),
        cmocka_unit_test(test_late_vote__raises_no_term),
        cmocka_unit_test(test_second_leader__is_ignored),
        cmocka_unit_test(test_catch_up__promotes_a_standby_that_has_everything),
        cmocka_unit_test(test_term__follows_the_clock),
        cmocka_unit_test(test_timer__is_shorter_than_that_of_libraft),
        cmocka_unit_test(test_timer__is_short_in_a_group_from_a_split),
        cmocka_unit_test(test_timer__restarts_after_quiescence),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
