#include "tide/backup/timeline.h"

#include "tide/base/log.h"
#include "tide/base/random.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#define KEY TIDE_SLICE("{backup}/timeline")
/* Most attempts to write the entry while other backups change it. */
#define ATTEMPTS_MAX 50

bool tide_timeline_has(const struct tide_timeline *timeline, uint64_t serial)
{
    const bool has_forgotten = timeline->count == TIDE_TIMELINE_SERIALS_MAX;

    if (serial == 0 || (has_forgotten && serial < timeline->serials[0]))
        return true;
    for (size_t i = 0; i < timeline->count; i++)
        if (timeline->serials[i] == serial)
            return true;
    return false;
}

/* Appends the next serial, in place of the oldest one if there is no room. */
static void add_serial(struct tide_timeline *timeline, uint32_t random)
{
    const uint64_t last = timeline->count == 0 ? 0 : timeline->serials[timeline->count - 1];

    if (timeline->count == TIDE_TIMELINE_SERIALS_MAX) {
        timeline->count--;
        memmove(timeline->serials, timeline->serials + 1, timeline->count * sizeof(last));
    }
    timeline->serials[timeline->count++] = ((last >> 32) + 1) << 32 | random;
}

/* ---- The message ---- */

void tide_timeline_write(const struct tide_timeline *timeline, struct tide_buf *out)
{
    Backup__Timeline message = BACKUP__TIMELINE__INIT;

    message.id = timeline->id;
    message.n_serials = timeline->count;
    message.serials = (uint64_t *)(uintptr_t)timeline->serials;
    tide_proto_write(&message, out);
}

enum tide_err tide_timeline_read(struct tide_slice bytes, struct tide_timeline *out)
{
    struct tide_arena *arena = NULL;
    enum tide_err err = TIDE_OK;
    const Backup__Timeline *message =
        tide_proto_read_new(&backup__timeline__descriptor, bytes, &arena, &err);

    if (message != NULL && message->n_serials > TIDE_TIMELINE_SERIALS_MAX) {
        err = TIDE_ERR_CORRUPT;
    } else if (message != NULL) {
        out->id = message->id;
        for (out->count = 0; out->count < message->n_serials; out->count++)
            out->serials[out->count] = message->serials[out->count];
    }
    tide_arena_free(arena);
    return err;
}

/* ---- The KV entry ---- */

struct reading {
    struct tide_timeline *timeline;
    uint64_t version;
    enum tide_err err;
};

static void take_entry(void *context, const struct tide_kv_entry *entry)
{
    struct reading *reading = context;

    reading->version = entry->version;
    reading->err = tide_timeline_read(entry->value, reading->timeline);
}

/* Sets *version to that of the entry, or to 0 if there is none. */
static enum tide_err entry_read(const struct tide_kv *kv, struct tide_timeline *out,
                                uint64_t *version, struct tide_diag *diag)
{
    struct reading reading = {.timeline = out, .err = TIDE_OK};
    enum tide_err err;

    *out = (struct tide_timeline){.id = 0};
    err = kv->get(kv->context, KEY, take_entry, &reading, diag);
    *version = reading.version;
    return err == TIDE_OK ? reading.err : err;
}

static enum tide_err entry_write(const struct tide_kv *kv, const struct tide_timeline *timeline,
                                 uint64_t version, struct tide_diag *diag)
{
    struct tide_buf value = {0};
    enum tide_err err;

    tide_timeline_write(timeline, &value);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = kv->put(kv->context, KEY, tide_buf_view(&value), version, &version, diag);
    tide_buf_deinit(&value);
    return err;
}

enum tide_err tide_timeline_get(const struct tide_kv *kv, struct tide_timeline *out,
                                struct tide_diag *diag)
{
    uint64_t version = 0;

    return entry_read(kv, out, &version, diag);
}

/* Errors: TIDE_ERR_CONFLICT if the entry has changed since it was read. */
static enum tide_err try_advance(const struct tide_kv *kv, uint64_t previous,
                                 struct tide_timeline *out, struct tide_diag *diag)
{
    uint64_t random[2] = {0, 0}, version = 0;
    bool has_diverged;
    enum tide_err err = entry_read(kv, out, &version, diag);

    if (err == TIDE_OK)
        err = tide_random_bytes(random, sizeof(random), diag);
    if (err != TIDE_OK)
        return err;
    has_diverged = !tide_timeline_has(out, previous);
    if (has_diverged)
        out->id = random[0];
    add_serial(out, (uint32_t)random[1]);
    err = entry_write(kv, out, version, diag);
    if (err == TIDE_OK && has_diverged)
        tide_log(TIDE_LOG_WARN, "backup",
                 "another copy of this installation has made a backup; this one gets a new ID, and "
                 "no longer deletes the earlier backups",
                 "serial=%016llx", (unsigned long long)previous);
    return err;
}

enum tide_err tide_timeline_advance(const struct tide_kv *kv, uint64_t previous,
                                    struct tide_timeline *out, struct tide_diag *diag)
{
    struct tide_diag cause = {""};
    enum tide_err err = TIDE_ERR_CONFLICT;

    for (int attempt = 0; attempt < ATTEMPTS_MAX && err == TIDE_ERR_CONFLICT; attempt++) {
        cause.text[0] = '\0';
        err = try_advance(kv, previous, out, &cause);
    }
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "failed to store the serial number of the backup: %s",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}
