/* Keeps a group from ending or stalling rulers at each start. A record in a KV entry counts its
 * evaluations that never ended, and with QUARANTINE_COUNT of them the group is quarantined.
 *
 * If a thread that works on a group crashes, the crash file names the group, and the next start
 * quarantines it at once. A watchdog writes the same note while an evaluation has stalled.
 *
 * A process that is killed for another reason, such as its memory, leaves no note. So the first
 * evaluation of a managed group in a process is recorded before it begins, and the record is
 * removed when it returns. Harmless groups are interrupted, too. So the group first waits briefly,
 * and is evaluated again without other suspects. Only if that does not end either, it is
 * quarantined. */
#include "ruler_private.h"

#include "tide/base/clock.h"
#include "tide/base/crash.h"
#include "tide/base/log.h"
#include "tide/proto/proto.h"

#include <stdio.h>
#include <stdlib.h>

#define KEY_PREFIX "ruler/unfinished/"
#define KEY_DIGITS 32
#define KEY_BYTES (sizeof(KEY_PREFIX) + KEY_DIGITS)
/* How long a group waits in each process after one unfinished evaluation, and after more. */
#define SUSPECT_MS 30000
#define QUARANTINE_MS 86400000
#define QUARANTINE_COUNT 2u
#define WATCH_MS 5000
/* A query and the templates of its rule have one timeout each. An evaluation that computes this
 * much longer, without beginning another query, has stalled. */
#define STALL_CPU_MS 10000

void tide__crash_note(const struct tide__group *group, char note[TIDE__CRASH_NOTE_BYTES + 1])
{
    char key[TIDE__STATE_KEY_BYTES];

    tide__state_key(group, key);
    (void)snprintf(note, TIDE__CRASH_NOTE_BYTES + 1, "%.*s%016llx", KEY_DIGITS,
                   key + strlen(TIDE__STATES_PREFIX), (unsigned long long)group->text_hash);
}

/* ---- Records ---- */

struct record {
    char key[KEY_BYTES];
    uint64_t text_hash;
    uint64_t version; /* 0: there is none. */
    uint32_t count;   /* Unfinished evaluations of the group as it is now. */
};

static void take_record(void *context, const struct tide_kv_entry *kv_entry)
{
    struct record *record = context;
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Unfinished *message =
        tide_proto_read_new(&ruler__unfinished__descriptor, kv_entry->value, &arena, &err);

    record->version = kv_entry->version;
    if (message != NULL && message->text_hash == record->text_hash)
        record->count = message->count;
    tide_arena_free(arena);
}

/* Reads the record of the group that has this note. Errors: those of the KV store. */
static enum tide_err read_record(const struct tide_ruler *ruler, const char *note,
                                 struct record *out)
{
    const struct tide_kv *kv = ruler->options.kv;

    *out = (struct record){.text_hash = strtoull(note + KEY_DIGITS, NULL, 16)};
    (void)snprintf(out->key, KEY_BYTES, KEY_PREFIX "%.*s", KEY_DIGITS, note);
    return kv->get(kv->context, tide_slice_str(out->key), take_record, out, NULL);
}

/* Stores the record with another count. Errors: those of the KV store. */
static enum tide_err write_record(const struct tide_ruler *ruler, const struct record *record,
                                  uint32_t count)
{
    const struct tide_kv *kv = ruler->options.kv;
    Ruler__Unfinished message = RULER__UNFINISHED__INIT;
    struct tide_buf value = {0};
    uint64_t version;
    enum tide_err err;

    message.text_hash = record->text_hash;
    message.count = count;
    tide_proto_write(&message, &value);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = kv->put(kv->context, tide_slice_str(record->key), tide_buf_view(&value),
                      record->version, &version, NULL);
    tide_buf_deinit(&value);
    return err;
}

/* ---- Crashes ---- */

void tide__quarantine_open(struct tide_ruler *ruler)
{
    const char *path = ruler->options.crash_path;
    struct tide_buf note = {0};
    struct tide_diag diag = {{0}};

    ruler->options.crash_path = NULL;
    atomic_flag_clear(&ruler->crash.is_storing);
    if (path != NULL && tide_crash_file_open(path, &note, &diag) != TIDE_OK) {
        tide_log(TIDE_LOG_WARN, "ruler",
                 "failed to open the crash file; a rule group that crashes this process will not "
                 "be identified",
                 "error=%s", diag.text);
    } else if (note.len == TIDE__CRASH_NOTE_BYTES) {
        memcpy(ruler->crash.note, note.ptr, note.len);
        atomic_store(&ruler->crash.is_pending, true);
    }
    tide_buf_deinit(&note);
}

bool tide__quarantine_publish(struct tide_ruler *ruler)
{
    struct tide__crash *crash = &ruler->crash;
    struct record record;
    bool is_done;

    if (!atomic_load(&crash->is_pending) || atomic_flag_test_and_set(&crash->is_storing))
        return true;
    is_done = read_record(ruler, crash->note, &record) == TIDE_OK &&
              write_record(ruler, &record, record.count + QUARANTINE_COUNT) == TIDE_OK;
    if (is_done) {
        tide_crash_file_clear();
        atomic_store(&crash->is_pending, false);
    } else {
        atomic_flag_clear(&crash->is_storing);
    }
    return is_done;
}

/* ---- Stalls ---- */

/* Only CPU time counts. A group must not be blamed for a hung disk or a suspended process. */
static bool has_stalled_locked(const struct tide_ruler *ruler, struct tide__progress *progress)
{
    const uint32_t steps = atomic_load_explicit(&progress->steps, memory_order_relaxed);
    struct timespec cpu;
    int64_t cpu_ms;

    if (clock_gettime(progress->cpu_clock, &cpu) != 0)
        return false;
    cpu_ms = (int64_t)cpu.tv_sec * 1000 + cpu.tv_nsec / 1000000;
    if (steps != progress->seen_steps) {
        progress->seen_steps = steps;
        progress->seen_cpu_ms = cpu_ms;
    }
    return cpu_ms - progress->seen_cpu_ms > 2 * ruler->options.query_timeout_ms + STALL_CPU_MS;
}

int64_t tide__quarantine_watch(void *context)
{
    struct tide_ruler *ruler = context;
    char note[TIDE__CRASH_NOTE_BYTES + 1] = "";

    if (atomic_load(&ruler->crash.is_pending)) /* The file is in use. */
        return WATCH_MS;
    pthread_mutex_lock(&ruler->lock);
    for (size_t i = 0; ruler->fair_queue.busy_all > 0 && i < ruler->set.group_count; i++) {
        const struct tide__group *group = ruler->set.groups[i];

        if (!ruler->runs[i]->busy || !has_stalled_locked(ruler, &ruler->runs[i]->progress))
            continue;
        tide__crash_note(group, note);
        if (!ruler->crash.names_stalled)
            tide_log(TIDE_LOG_ERROR, "ruler",
                     "the evaluation of a rule group has stalled; a restart will quarantine it",
                     "tenant=%.*s file=%.*s group=%.*s", TIDE_SLICE_ARGS(group->tenant),
                     TIDE_SLICE_ARGS(group->file), TIDE_SLICE_ARGS(group->name));
    }
    pthread_mutex_unlock(&ruler->lock);
    if (note[0] != '\0' || ruler->crash.names_stalled)
        tide_crash_file_write(tide_slice_str(note));
    ruler->crash.names_stalled = note[0] != '\0';
    return WATCH_MS;
}

/* ---- Evaluations ---- */

/* Returns whether the group has waited long enough after `count` unfinished evaluations. */
static bool has_waited(struct tide__run *run, uint32_t count)
{
    const struct tide__group *group = run->state.group;
    const int64_t wait_ms = count >= QUARANTINE_COUNT ? QUARANTINE_MS : SUSPECT_MS;

    if (run->quarantine.count != count) {
        run->quarantine.count = count;
        run->quarantine.since_ms = tide_clock_mono_ms();
        tide_log(count >= QUARANTINE_COUNT ? TIDE_LOG_ERROR : TIDE_LOG_WARN, "ruler",
                 "an earlier evaluation of a rule group did not finish; delaying the next one",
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
        (void)snprintf(
            state->rules[i].error, sizeof(state->rules[i].error),
            "the group is quarantined because its evaluation crashed or stalled a ruler; it is "
            "evaluated again when it is changed, or after a day");
    }
}

enum tide__admission tide__quarantine_begin(struct tide_ruler *ruler, struct tide__run *run)
{
    char note[TIDE__CRASH_NOTE_BYTES + 1];
    struct record record;

    if (run->quarantine.has_passed)
        return TIDE__ADMITTED;
    tide__crash_note(run->state.group, note);
    if (atomic_load(&ruler->crash.is_pending) && strcmp(note, ruler->crash.note) == 0)
        return TIDE__DELAYED;
    /* While shards are away, rules are evaluated all the same: some may be alerts about that. */
    if (read_record(ruler, note, &record) != TIDE_OK)
        return run->quarantine.count == 0 ? TIDE__ADMITTED : TIDE__DELAYED;
    /* Groups of files are not recorded: each kill would delay some of the operator's alerts. */
    if (!run->state.group->is_managed && record.version == 0) {
        run->quarantine.has_passed = true;
        return TIDE__ADMITTED;
    }
    if (record.count > 0 && !has_waited(run, record.count)) {
        if (record.count < QUARANTINE_COUNT)
            return TIDE__DELAYED;
        show_quarantine(&run->state);
        return TIDE__QUARANTINED;
    }
    if (record.count > 0 && atomic_exchange(&ruler->has_suspect, true))
        return TIDE__DELAYED;
    run->quarantine.is_suspect = record.count > 0;
    run->quarantine.is_recorded = true; /* Also after an error, which may have come too late. */
    (void)!write_record(ruler, &record, record.count + 1);
    return TIDE__ADMITTED;
}

enum tide_err tide__quarantine_forget(const struct tide_ruler *ruler,
                                      const struct tide__group *group)
{
    const struct tide_kv *kv = ruler->options.kv;
    char note[TIDE__CRASH_NOTE_BYTES + 1];
    struct record record;
    enum tide_err err;

    tide__crash_note(group, note);
    err = read_record(ruler, note, &record);
    if (err != TIDE_OK || record.version == 0)
        return err;
    return kv->remove(kv->context, tide_slice_str(record.key), record.version, NULL);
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
