#include "tide/backup/timeline.h"

#include "tide/base/log.h"
#include "tide/base/random.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

#define KEY TIDE_SLICE("{backup}/timeline")
/* Most attempts to write the entry while other backups change it. */
#define ATTEMPTS_MAX 50

/* The KV entry: the message backup.Timeline. */
struct record {
    uint64_t version; /* Of the entry. 0: there is none. */
    enum tide_err err;
    uint64_t timeline;
    uint64_t serials[TIDE_TIMELINE_SERIALS_MAX]; /* Ascending. */
    size_t count;
};

static void take_record(void *context, const struct tide_kv_entry *entry)
{
    struct record *record = context;
    struct tide_arena *arena = NULL;
    const Backup__Timeline *message =
        tide_proto_read_new(&backup__timeline__descriptor, entry->value, &arena, &record->err);

    record->version = entry->version;
    if (message != NULL && message->n_serials > TIDE_TIMELINE_SERIALS_MAX) {
        record->err = TIDE_ERR_CORRUPT;
    } else if (message != NULL) {
        record->timeline = message->timeline;
        for (record->count = 0; record->count < message->n_serials; record->count++)
            record->serials[record->count] = message->serials[record->count];
    }
    tide_arena_free(arena);
}

static enum tide_err record_read(const struct tide_kv *kv, struct record *out,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    *out = (struct record){.err = TIDE_OK};
    err = kv->get(kv->context, KEY, take_record, out, diag);
    return err == TIDE_OK ? out->err : err;
}

static enum tide_err record_write(const struct tide_kv *kv, struct record *record,
                                  struct tide_diag *diag)
{
    Backup__Timeline message = BACKUP__TIMELINE__INIT;
    struct tide_buf value = {0};
    enum tide_err err;

    message.timeline = record->timeline;
    message.n_serials = record->count;
    message.serials = record->serials;
    tide_proto_write(&message, &value);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK)
        err = kv->put(kv->context, KEY, tide_buf_view(&value), record->version, &record->version,
                      diag);
    tide_buf_deinit(&value);
    return err;
}

static bool is_known(const struct record *record, uint64_t serial)
{
    if (serial == 0 || (record->count == TIDE_TIMELINE_SERIALS_MAX && serial < record->serials[0]))
        return true;
    for (size_t i = 0; i < record->count; i++)
        if (record->serials[i] == serial)
            return true;
    return false;
}

/* Appends the next serial, in place of the oldest one if there is no room. */
static uint64_t add_serial(struct record *record, uint32_t random)
{
    const uint64_t last = record->count == 0 ? 0 : record->serials[record->count - 1];
    const uint64_t serial = ((last >> 32) + 1) << 32 | random;

    if (record->count == TIDE_TIMELINE_SERIALS_MAX) {
        record->count--;
        memmove(record->serials, record->serials + 1, record->count * sizeof(serial));
    }
    record->serials[record->count++] = serial;
    return serial;
}

enum tide_err tide_timeline_get(const struct tide_kv *kv, uint64_t *timeline,
                                struct tide_diag *diag)
{
    struct record record;
    const enum tide_err err = record_read(kv, &record, diag);

    *timeline = record.timeline;
    return err;
}

/* Errors: TIDE_ERR_CONFLICT if the entry has changed since it was read. */
static enum tide_err try_advance(const struct tide_kv *kv, uint64_t previous,
                                 struct tide_timeline_position *out, struct tide_diag *diag)
{
    uint64_t random[2] = {0, 0};
    struct record record;
    bool has_diverged;
    enum tide_err err = record_read(kv, &record, diag);

    if (err == TIDE_OK)
        err = tide_random_bytes(random, sizeof(random), diag);
    if (err != TIDE_OK)
        return err;
    has_diverged = !is_known(&record, previous);
    if (has_diverged)
        record.timeline = random[0];
    *out = (struct tide_timeline_position){.timeline = record.timeline,
                                           .serial = add_serial(&record, (uint32_t)random[1])};
    err = record_write(kv, &record, diag);
    if (err == TIDE_OK && has_diverged)
        tide_log(TIDE_LOG_WARN, "backup",
                 "another copy of this installation has made a backup; this one gets a new ID, and "
                 "no longer deletes the earlier backups",
                 "serial=%016llx", (unsigned long long)previous);
    return err;
}

enum tide_err tide_timeline_advance(const struct tide_kv *kv, uint64_t previous,
                                    struct tide_timeline_position *out, struct tide_diag *diag)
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
