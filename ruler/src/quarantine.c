/* Keeps a managed group from ending or stalling rulers at each start: nobody could delete it then.
 * The first evaluation of a group in a process is recorded in a document before it begins, and the
 * document is removed when it returns. A ruler that finds one knows that such an evaluation never
 * ended. That also happens to harmless groups, when their process is killed. So the group first
 * waits briefly, and is evaluated again without other suspects. Only if that does not end either,
 * it is quarantined. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/proto/proto.h"

#include <stdio.h>

#define KEY_PREFIX "ruler/unfinished/"
#define KEY_BYTES (sizeof(KEY_PREFIX) + 32)
/* How long a group waits in each process after one unfinished evaluation, and after more. */
#define SUSPECT_MS 30000
#define QUARANTINE_MS 86400000

static struct tide_slice key_of(const struct tide__group *group, char key[KEY_BYTES])
{
    char state_key[TIDE__STATE_KEY_BYTES];

    tide__state_key(group, state_key);
    (void)snprintf(key, KEY_BYTES, KEY_PREFIX "%s", state_key + strlen(TIDE__STATES_PREFIX));
    return tide_slice_str(key);
}

struct record {
    const struct tide__group *group;
    uint64_t version; /* 0: there is none. */
    uint32_t count;   /* Unfinished evaluations of the group as it is now. */
};

static void take_record(void *context, const struct tide_document *document)
{
    struct record *record = context;
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Unfinished *message =
        tide_proto_read_new(&ruler__unfinished__descriptor, document->value, &arena, &err);

    record->version = document->version;
    if (message != NULL && message->text_hash == record->group->text_hash)
        record->count = message->count;
    tide_arena_free(arena);
}

static enum tide_err read_record(const struct tide_ruler *ruler, const struct tide__group *group,
                                 struct record *out)
{
    const struct tide_documents *documents = ruler->options.documents;
    char key[KEY_BYTES];

    *out = (struct record){.group = group};
    return documents->get(documents->context, key_of(group, key), take_record, out, NULL);
}

/* Stores the record with one more evaluation. Errors: those of documents. */
static enum tide_err add_evaluation(const struct tide_ruler *ruler, const struct record *record)
{
    const struct tide_documents *documents = ruler->options.documents;
    Ruler__Unfinished message = RULER__UNFINISHED__INIT;
    struct tide_buf value = {0};
    char key[KEY_BYTES];
    uint64_t version;
    enum tide_err err;

    message.text_hash = record->group->text_hash;
    message.count = record->count + 1;
    tide_proto_write(&message, &value);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = documents->put(documents->context, key_of(record->group, key), tide_buf_view(&value),
                             record->version, &version, NULL);
    tide_buf_deinit(&value);
    return err;
}

/* Returns whether the group has waited long enough after `count` unfinished evaluations. */
static bool has_waited(struct tide__run *run, uint32_t count)
{
    const struct tide__group *group = run->state.group;
    const int64_t wait_ms = count > 1 ? QUARANTINE_MS : SUSPECT_MS;

    if (run->quarantine.count != count) {
        run->quarantine.count = count;
        run->quarantine.since_ms = tide_clock_mono_ms();
        tide_log(count > 1 ? TIDE_LOG_ERROR : TIDE_LOG_WARN, "ruler",
                 "an evaluation of a group of rules has not finished: the next one waits",
                 "tenant=%.*s file=%.*s group=%.*s wait_s=%lld", TIDE_SLICE_ARGS(group->tenant),
                 TIDE_SLICE_ARGS(group->file), TIDE_SLICE_ARGS(group->name),
                 (long long)(wait_ms / 1000));
    }
    return tide_clock_mono_ms() - run->quarantine.since_ms >= wait_ms;
}

static void show_quarantine(struct tide__group_state *state)
{
    for (size_t i = 0; i < state->group->rule_count; i++) {
        state->rules[i].evaluated_ns = tide_clock_wall_ms() * 1000000;
        (void)snprintf(state->rules[i].error, sizeof(state->rules[i].error),
                       "the group is quarantined, because rulers ended while they evaluated it: it "
                       "is evaluated again when it is changed, or after a day");
    }
}

enum tide__admission tide__quarantine_begin(struct tide_ruler *ruler, struct tide__run *run)
{
    struct record record;

    if (!run->state.group->is_managed || run->quarantine.has_passed)
        return TIDE__ADMITTED;
    /* While shards are away, rules are evaluated all the same: some may be alerts about that. */
    if (read_record(ruler, run->state.group, &record) != TIDE_OK)
        return run->quarantine.count == 0 ? TIDE__ADMITTED : TIDE__DELAYED;
    if (record.count > 0 && !has_waited(run, record.count)) {
        if (record.count == 1)
            return TIDE__DELAYED;
        show_quarantine(&run->state);
        return TIDE__QUARANTINED;
    }
    if (record.count > 0 && atomic_exchange(&ruler->has_suspect, true))
        return TIDE__DELAYED;
    run->quarantine.is_suspect = record.count > 0;
    run->quarantine.is_recorded = true; /* Also after an error, which may have come too late. */
    (void)!add_evaluation(ruler, &record);
    return TIDE__ADMITTED;
}

enum tide_err tide__quarantine_forget(const struct tide_ruler *ruler,
                                      const struct tide__group *group)
{
    const struct tide_documents *documents = ruler->options.documents;
    struct record record;
    char key[KEY_BYTES];
    const enum tide_err err = read_record(ruler, group, &record);

    if (err != TIDE_OK || record.version == 0)
        return err;
    return documents->remove(documents->context, key_of(group, key), record.version, NULL);
}

void tide__quarantine_end(struct tide_ruler *ruler, struct tide__run *run)
{
    if (run->quarantine.is_suspect)
        atomic_store(&ruler->has_suspect, false);
    run->quarantine.is_suspect = false;
    if (!run->quarantine.is_recorded)
        return;
    run->quarantine.has_passed = true;
    run->quarantine.is_recorded = tide__quarantine_forget(ruler, run->state.group) != TIDE_OK;
}
