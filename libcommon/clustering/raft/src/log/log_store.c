/* Every batch consists of records, and of the values of its entries. Values are read from the files
 * when they are needed. Everything else is in memory, too (log_index.c).
 * Each file begins with a batch that repeats all that is known of the groups without their entries.
 * So the first file can always be removed once its entries are deleted, or were written again. */
#include "log_store_private.h"

#include "log_index_private.h"

#include "tide/base/code_probe.h"
#include "tide/base/file.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

#include <errno.h>
#include <pthread.h>
#include <unistd.h>

struct tide__db {
    /* Guards contents. Only the writer changes them, so it reads them without the lock. */
    pthread_mutex_t lock;
    struct tide__log_index contents;

    struct tide__segments segments; /* Only for the writer, except for dir. */
    struct tide__batch batch;
    bool cleans;        /* There may be something to remove. */
    uint32_t purge_end; /* Files with a lower number are not appended to, and are removed. */
};

/* ---- Opening ---- */

/* Implements tide__segments_replay.batch. */
static enum tide_err replay(void *context, const struct tide__batch_view *batch, bool newest,
                            struct tide_diag *diag)
{
    struct tide__db *db = context;
    enum tide_err err;

    if (newest && !tide__values_intact(batch))
        return TIDE_END;
    err = tide__log_index_apply(&db->contents, &db->segments, batch);
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "raft log: file %u: %s",
                                          (unsigned)batch->segment, tide_err_text(err));
}

enum tide_err tide__db_open(const char *dir, const char *segment_list, bool sync,
                            struct tide__db **out, struct tide_diag *diag)
{
    struct tide__db *db = tide_mem_new(sizeof(*db));
    const struct tide__segments_replay to = {db, replay};
    enum tide_err err;

    if (db == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&db->lock, NULL);
    err = tide__segments_open(dir, segment_list, sync, &to, &db->segments, diag);
    if (err != TIDE_OK) {
        tide__db_close(db);
        return err;
    }
    *out = db;
    return TIDE_OK;
}

void tide__db_close(struct tide__db *db)
{
    if (db == NULL)
        return;
    tide__segments_close(&db->segments);
    tide__log_index_deinit(&db->contents);
    tide__batch_deinit(&db->batch);
    pthread_mutex_destroy(&db->lock);
    tide_mem_free(db);
}

/* ---- Writing ---- */

static void put(struct tide__db *db, const uint8_t *key, size_t key_len, const uint8_t *value,
                size_t len)
{
    tide_buf_add(&db->batch.records, key, key_len);
    tide_buf_u32(&db->batch.records, (uint32_t)len);
    tide_buf_add(&db->batch.records, value, len);
}

/* Deletes entries and marks from first up to, but not including, end. */
static void delete_range(struct tide__db *db, uint32_t group, uint64_t first, uint64_t end)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];
    const size_t len = tide__key_put(key, TIDE__KEY_CUT, group, first);

    tide_buf_add(&db->batch.records, key, len);
    tide_buf_u32(&db->batch.records, sizeof(end));
    tide_buf_u64(&db->batch.records, end);
}

static void delete_group(struct tide__db *db, uint32_t group)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];

    put(db, key, tide__key_put(key, TIDE__KEY_REMOVE, group, 0), NULL, 0);
}

/* Adds the record of an entry. Its value follows among the values. */
static void add_key(struct tide__db *db, const uint8_t key[TIDE__KEY_BYTES_MAX], size_t value_bytes)
{
    tide_buf_add(&db->batch.records, key, TIDE__KEY_BYTES_MAX);
    tide_buf_u32(&db->batch.records, (uint32_t)value_bytes);
}

static void add_entry(struct tide__db *db, uint32_t group, uint64_t index,
                      const struct tide__entry *entry)
{
    const struct tide__payload *payload = entry->payload;
    uint8_t key[TIDE__KEY_BYTES_MAX], head[TIDE__ENTRY_HEAD_BYTES];
    const size_t key_len = tide__key_put(key, TIDE__KEY_ENTRY, group, index);

    tide__entry_head_put(head, (struct tide_slice){key, key_len}, entry);
    add_key(db, key, sizeof(head) + payload->bytes);
    tide_buf_add(&db->batch.values, head, sizeof(head));
    for (uint32_t i = 0; i < payload->part_count; i++)
        tide_buf_slice(&db->batch.values, payload->parts[i]);
}

static void add_mark(struct tide__db *db, uint32_t group, uint64_t index,
                     const struct tide__entry *entry)
{
    uint8_t key[TIDE__KEY_BYTES_MAX], value[TIDE__MARK_BYTES];
    size_t key_len = tide__key_put(key, TIDE__KEY_MARK, group, index);

    tide__mark_put(value, (struct tide_slice){key, key_len}, entry->term, entry->type);
    put(db, key, key_len, value, sizeof(value));
}

static void add_append(struct tide__db *db, const struct tide__op *op)
{
    uint64_t term = op->prev_term;

    if (op->truncates) {
        TIDE_CODE_PROBE("wal: an append replaces entries");
        delete_range(db, op->group, op->first, UINT64_MAX);
    }
    for (uint32_t i = 0; i < op->entry_count; i++) {
        const struct tide__entry *entry = &op->entries[i];

        add_entry(db, op->group, op->first + i, entry);
        if (entry->term != term || entry->type == TIDE__ENTRY_CHANGE)
            add_mark(db, op->group, op->first + i, entry);
        term = entry->term;
    }
}

static enum tide_err add_snapshot(struct tide__db *db, const struct tide__op *op)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];
    size_t key_len = tide__key_put(key, TIDE__KEY_SNAPSHOT, op->group, 0);
    struct tide_buf value = {0};
    enum tide_err err;

    tide__snapshot_put(&value, (struct tide_slice){key, key_len}, op->snapshot);
    err = tide_buf_ok(&value);
    if (err == TIDE_OK) {
        put(db, key, key_len, value.ptr, value.len);
        delete_range(db, op->group, 0, op->kind == TIDE__OP_INSTALL ? UINT64_MAX : op->keep);
    }
    tide_buf_deinit(&value);
    return err;
}

static enum tide_err add_op(struct tide__db *db, const struct tide__op *op)
{
    const struct tide__meta meta = {op->term, op->vote, op->replica};
    uint8_t key[TIDE__KEY_BYTES_MAX], value[TIDE__META_BYTES];
    size_t key_len;

    switch (op->kind) {
    case TIDE__OP_META:
        key_len = tide__key_put(key, TIDE__KEY_META, op->group, 0);
        tide__meta_put(value, (struct tide_slice){key, key_len}, &meta);
        put(db, key, key_len, value, sizeof(value));
        return TIDE_OK;
    case TIDE__OP_APPEND:
        add_append(db, op);
        return TIDE_OK;
    case TIDE__OP_DESTROY:
        delete_group(db, op->group);
        return TIDE_OK;
    case TIDE__OP_SNAPSHOT:
    case TIDE__OP_INSTALL:
    default:
        return add_snapshot(db, op);
    }
}

/* Makes the batch durable, and applies it to the contents. */
static enum tide_err commit(struct tide__db *db, struct tide_diag *diag)
{
    struct tide__batch_view written;
    enum tide_err err = tide__segments_append(&db->segments, &db->batch, &written, diag);

    if (err != TIDE_OK)
        return err;
    pthread_mutex_lock(&db->lock);
    err = tide__log_index_apply(&db->contents, &db->segments, &written);
    pthread_mutex_unlock(&db->lock);
    return err;
}

static void repeat_group(struct tide__db *db, const struct tide__group_index *content)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];

    if (content->meta.len > 0)
        put(db, key, tide__key_put(key, TIDE__KEY_META, content->group, 0), content->meta.ptr,
            content->meta.len);
    if (content->snapshot.len > 0) {
        TIDE_CODE_PROBE("wal: a new segment repeats a checkpoint");
        put(db, key, tide__key_put(key, TIDE__KEY_SNAPSHOT, content->group, 0),
            content->snapshot.ptr, content->snapshot.len);
    }
    for (size_t i = 0; i < content->mark_count; i++)
        put(db, key, tide__key_put(key, TIDE__KEY_MARK, content->group, content->marks[i].index),
            content->marks[i].value, TIDE__MARK_BYTES);
}

/* Begins a batch. If it needs a new file, that is begun, too. */
static enum tide_err batch_begin(struct tide__db *db, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    if (tide__segments_full(&db->segments) ||
        db->segments.first + db->segments.count <= db->purge_end) {
        err = tide__segments_begin(&db->segments, diag);
        tide__batch_reset(&db->batch);
        TIDE_MAP_EACH (const struct tide__group_index, content, &db->contents.groups)
            repeat_group(db, content);
        if (err == TIDE_OK)
            err = commit(db, diag);
        db->cleans = true;
    }
    tide__batch_reset(&db->batch);
    return err;
}

enum tide_err tide__db_write(struct tide__db *db, const struct tide__op *first,
                             const struct tide__op *end, struct tide_diag *diag)
{
    enum tide_err err = batch_begin(db, diag);

    for (const struct tide__op *op = first; err == TIDE_OK && op != end; op = op->next) {
        err = add_op(db, op);
        db->cleans = db->cleans || (op->kind != TIDE__OP_META && op->kind != TIDE__OP_APPEND);
    }
    return err == TIDE_OK ? commit(db, diag) : err;
}

/* ---- Reading ---- */

static enum tide_err corrupt(struct tide_diag *diag, uint32_t group, const char *what,
                             uint64_t index)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "raft log: group %u: %s %llu is corrupt",
                         (unsigned)group, what, (unsigned long long)index);
}

static enum tide_err corrupt_record(struct tide_diag *diag, uint32_t group, const char *what)
{
    return tide_diag_err(diag, TIDE_ERR_CORRUPT, "raft log: group %u: its %s record is corrupt",
                         (unsigned)group, what);
}

/* Reads the value of an entry. *fd is the file with number *segment, or -1; another one is opened
 * if necessary. Returns TIDE_ERR_NOT_FOUND if the file was removed. */
static enum tide_err read_value(const struct tide__db *db,
                                const struct tide__entry_location *location, int *fd,
                                uint32_t *segment, struct tide_buf *out, struct tide_diag *diag)
{
    uint8_t *to;
    ssize_t got;

    if (*fd >= 0 && *segment != location->segment) {
        TIDE_CODE_PROBE("wal: a reader moves to another segment");
        (void)close(*fd);
        *fd = -1;
    }
    if (*fd < 0) {
        *fd = tide__segment_open(db->segments.dir, location->segment);
        *segment = location->segment;
    }
    if (*fd < 0)
        return tide_file_failure(diag, "open a file of", db->segments.dir, errno);
    tide_buf_reset(out);
    to = tide_buf_reserve(out, location->bytes);
    if (to == NULL)
        return TIDE_ERR_NO_MEMORY;
    do
        got = pread(*fd, to, location->bytes, (off_t)location->at);
    while (got < 0 && errno == EINTR);
    if (got < 0)
        return tide_file_failure(diag, "read a file of", db->segments.dir, errno);
    out->len = (size_t)got; /* If there is less, the checksum will be wrong. */
    return TIDE_OK;
}

/* Reads an entry. *payload borrows from value. Errors: also TIDE_ERR_CORRUPT. */
static enum tide_err read_entry(const struct tide__db *db, uint32_t group, uint64_t index,
                                const struct tide__entry_location *location,
                                struct tide__entry *entry, struct tide_slice *payload,
                                struct tide_buf *value, struct tide_diag *diag)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];
    const size_t key_len = tide__key_put(key, TIDE__KEY_ENTRY, group, index);
    uint32_t segment = 0;
    int fd = -1;
    enum tide_err err = read_value(db, location, &fd, &segment, value, diag);

    if (fd >= 0)
        (void)close(fd);
    if (err == TIDE_OK)
        err = tide__entry_get((struct tide_slice){key, key_len}, tide_buf_view(value), &entry->term,
                              &entry->type, payload);
    return err;
}

static enum tide_err load_records(const struct tide__group_index *content, struct tide__stored *out,
                                  struct tide_diag *diag)
{
    const uint32_t group = content->group;
    uint8_t bytes[TIDE__KEY_BYTES_MAX];
    struct tide_slice key = {bytes, tide__key_put(bytes, TIDE__KEY_META, group, 0)};
    struct tide__meta meta;
    enum tide_err err;

    if (content->meta.len > 0) {
        if (tide__meta_get(key, tide_buf_view(&content->meta), &meta) != TIDE_OK)
            return corrupt_record(diag, group, "term");
        out->term = meta.term;
        out->vote = meta.vote;
        out->replica = meta.replica;
    }
    if (content->snapshot.len == 0)
        return TIDE_OK;
    key.len = tide__key_put(bytes, TIDE__KEY_SNAPSHOT, group, 0);
    err = tide__snapshot_get(key, tide_buf_view(&content->snapshot), &out->snapshot);
    return err == TIDE_ERR_CORRUPT ? corrupt_record(diag, group, "checkpoint") : err;
}

/* Returns the index of the first entry, or of the next one if there is none. `stored` has the
 * records. */
static uint64_t first_index(const struct tide__group_index *content,
                            const struct tide__stored *stored)
{
    if (content->count > 0)
        return content->first;
    return stored->snapshot == NULL ? 1 : stored->snapshot->index + 1;
}

static enum tide_err load_bounds(const struct tide__group_index *content, struct tide__stored *out,
                                 struct tide_diag *diag)
{
    const uint64_t covered = out->snapshot == NULL ? 0 : out->snapshot->index;

    out->last = content->count == 0 ? covered : content->first + content->count - 1;
    for (size_t i = 0; i < content->count; i++)
        if (content->locations[content->front + i].bytes == 0)
            return corrupt(diag, content->group, "entry", content->first + i);
    if (out->first == 0 || out->first > covered + 1 || out->last < covered ||
        (out->term == 0 && (out->last > 0 || out->snapshot != NULL)))
        return tide_diag_err(diag, TIDE_ERR_CORRUPT,
                             "raft log: group %u: entries %llu to %llu do not follow the "
                             "checkpoint at %llu",
                             (unsigned)content->group, (unsigned long long)out->first,
                             (unsigned long long)out->last, (unsigned long long)covered);
    return TIDE_OK;
}

/* Loads the mark of an entry, and its payload if it changes the configuration. If term and type are
 * 0, they are read from the entry. */
static enum tide_err load_mark(const struct tide__db *db, const struct tide__group_index *content,
                               struct tide__mark mark, struct tide__stored *out,
                               struct tide_diag *diag)
{
    const struct tide__entry_location *location = tide__group_index_find(content, mark.index);
    struct tide_slice payload = {NULL, 0};
    struct tide_buf value = {0};
    struct tide__entry entry;
    enum tide_err err = tide_mem_grow((void **)&out->marks, &out->mark_capacity,
                                      out->mark_count + 1, sizeof(*out->marks));

    if (err == TIDE_OK && (mark.term == 0 || mark.type == TIDE__ENTRY_CHANGE)) {
        err = location == NULL ? TIDE_ERR_CORRUPT
                               : read_entry(db, content->group, mark.index, location, &entry,
                                            &payload, &value, diag);
        if (err == TIDE_OK && mark.term != 0 &&
            (mark.term != entry.term || mark.type != entry.type))
            err = TIDE_ERR_CORRUPT;
        if (err == TIDE_OK) {
            mark.term = entry.term;
            mark.type = entry.type;
        }
    }
    if (err == TIDE_OK && mark.type == TIDE__ENTRY_CHANGE) {
        if (!tide__conf_is_valid(payload))
            err = TIDE_ERR_CORRUPT;
        else if ((mark.payload = tide__payload_copy(payload)) == NULL)
            err = TIDE_ERR_NO_MEMORY;
    }
    tide_buf_deinit(&value);
    if (err == TIDE_ERR_CORRUPT)
        return corrupt(diag, content->group, "entry", mark.index);
    if (err == TIDE_OK)
        out->marks[out->mark_count++] = mark;
    return err;
}

static enum tide_err load_marks(const struct tide__db *db, const struct tide__group_index *content,
                                struct tide__stored *out, struct tide_diag *diag)
{
    enum tide_err err;

    if (out->last < out->first)
        return TIDE_OK;
    err = load_mark(db, content, (struct tide__mark){.index = out->first}, out, diag);
    for (size_t i = 0; err == TIDE_OK && i < content->mark_count; i++) {
        struct tide__mark mark = {.index = content->marks[i].index};
        const struct tide_slice value = {content->marks[i].value, TIDE__MARK_BYTES};
        uint8_t key[TIDE__KEY_BYTES_MAX];
        const size_t len = tide__key_put(key, TIDE__KEY_MARK, content->group, mark.index);

        if (mark.index <= out->first)
            continue;
        if (tide__mark_get((struct tide_slice){key, len}, value, &mark.term, &mark.type) !=
                TIDE_OK ||
            mark.index > out->last || mark.term < out->marks[out->mark_count - 1].term ||
            mark.term > out->term)
            err = corrupt(diag, content->group, "a mark after entry",
                          out->marks[out->mark_count - 1].index);
        else
            err = load_mark(db, content, mark, out, diag);
    }
    return err;
}

enum tide_err tide__db_load(struct tide__db *db, uint32_t group, enum tide__load_depth depth,
                            struct tide__stored *out, struct tide_diag *diag)
{
    struct tide__stored stored = {.first = 1};
    const struct tide__group_index *content;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&db->lock);
    content = tide__log_index_find(&db->contents, group);
    if (content != NULL)
        err = load_records(content, &stored, diag);
    if (content != NULL && err == TIDE_OK)
        stored.first = first_index(content, &stored);
    if (content != NULL && err == TIDE_OK && depth == TIDE__LOAD_ALL)
        err = load_bounds(content, &stored, diag);
    if (content != NULL && err == TIDE_OK && depth == TIDE__LOAD_ALL)
        err = load_marks(db, content, &stored, diag);
    pthread_mutex_unlock(&db->lock);
    /* A log without a checkpoint must begin with the configuration. */
    if (err == TIDE_OK && stored.snapshot == NULL && stored.mark_count > 0 &&
        stored.marks[0].type != TIDE__ENTRY_CHANGE)
        err = corrupt(diag, group, "entry", stored.first);
    if (err != TIDE_OK) {
        tide__stored_deinit(&stored);
        return err;
    }
    *out = stored;
    return TIDE_OK;
}

struct tide__db_reader {
    struct tide__db *db;
    uint32_t group;
    uint64_t index;
    int fd; /* The file with number `segment`, or -1. */
    uint32_t segment;
    struct tide_buf value;
};

enum tide_err tide__db_reader_open(struct tide__db *db, uint32_t group, uint64_t index,
                                   struct tide__db_reader **out)
{
    struct tide__db_reader *reader = tide_mem_new(sizeof(*reader));

    if (reader == NULL)
        return TIDE_ERR_NO_MEMORY;
    *reader = (struct tide__db_reader){.db = db, .group = group, .index = index, .fd = -1};
    *out = reader;
    return TIDE_OK;
}

void tide__db_reader_close(struct tide__db_reader *reader)
{
    if (reader == NULL)
        return;
    if (reader->fd >= 0)
        (void)close(reader->fd);
    tide_buf_deinit(&reader->value);
    tide_mem_free(reader);
}

uint64_t tide__db_reader_index(const struct tide__db_reader *reader)
{
    return reader->index;
}

/* Finds the next entry. Returns false if the log does not have it. */
static bool find_next(struct tide__db_reader *reader, struct tide__entry_location *out)
{
    const struct tide__group_index *content;
    const struct tide__entry_location *location = NULL;

    pthread_mutex_lock(&reader->db->lock);
    content = tide__log_index_find(&reader->db->contents, reader->group);
    if (content != NULL)
        location = tide__group_index_find(content, reader->index);
    if (location != NULL)
        *out = *location;
    pthread_mutex_unlock(&reader->db->lock);
    return location != NULL;
}

enum tide_err tide__db_reader_next(struct tide__db_reader *reader, struct tide__entry *out,
                                   struct tide_diag *diag)
{
    uint8_t key[TIDE__KEY_BYTES_MAX];
    const size_t len = tide__key_put(key, TIDE__KEY_ENTRY, reader->group, reader->index);
    struct tide__entry entry;
    struct tide__entry_location location;
    struct tide_slice payload;
    uint32_t missing = 0;
    enum tide_err err;

    do {
        if (!find_next(reader, &location))
            return TIDE_END;
        if (location.segment == missing)
            return corrupt(diag, reader->group, "entry", reader->index);
        missing = location.segment;
        err =
            read_value(reader->db, &location, &reader->fd, &reader->segment, &reader->value, diag);
    } while (err == TIDE_ERR_NOT_FOUND); /* The entry was just written to another file. */
    if (err == TIDE_OK)
        err = tide__entry_get((struct tide_slice){key, len}, tide_buf_view(&reader->value),
                              &entry.term, &entry.type, &payload);
    if (err == TIDE_ERR_CORRUPT) {
        TIDE_CODE_PROBE("wal: an entry is corrupted");
        return corrupt(diag, reader->group, "entry", reader->index);
    }
    if (err != TIDE_OK)
        return err;
    entry.payload = tide__payload_copy(payload);
    if (entry.payload == NULL)
        return TIDE_ERR_NO_MEMORY;
    reader->index++;
    *out = entry;
    return TIDE_OK;
}

/* ---- Removing files ---- */

/* Writes the entries of a group that are in the first file again. Returns TIDE_ERR_CORRUPT if one
 * is damaged. */
static enum tide_err move_group(struct tide__db *db, const struct tide__group_index *content,
                                int *fd, struct tide_diag *diag)
{
    uint32_t segment = db->segments.first;
    struct tide_buf value = {0};
    enum tide_err err = TIDE_OK;

    for (uint64_t i = 0; err == TIDE_OK && i < content->count; i++) {
        const struct tide__entry_location location = content->locations[content->front + (size_t)i];
        uint8_t key[TIDE__KEY_BYTES_MAX];
        const size_t len = tide__key_put(key, TIDE__KEY_ENTRY, content->group, content->first + i);
        enum tide__entry_type type;
        struct tide_slice payload;
        uint64_t term;

        if (location.segment != db->segments.first)
            continue;
        err = read_value(db, &location, fd, &segment, &value, diag);
        if (err == TIDE_OK)
            err = tide__entry_get((struct tide_slice){key, len}, tide_buf_view(&value), &term,
                                  &type, &payload);
        if (err != TIDE_OK)
            break;
        add_key(db, key, value.len);
        tide_buf_slice(&db->batch.values, tide_buf_view(&value));
        if (db->batch.values.len < tide_knobs.wal_move_bytes)
            continue;
        err = commit(db, diag);
        if (err == TIDE_OK)
            err = batch_begin(db, diag);
    }
    tide_buf_deinit(&value);
    return err;
}

/* Writes the entries of the first file again. */
static enum tide_err move_first(struct tide__db *db, struct tide_diag *diag)
{
    int fd = -1;
    enum tide_err err = batch_begin(db, diag);

    TIDE_MAP_EACH (const struct tide__group_index, content, &db->contents.groups)
        if (err == TIDE_OK)
            err = move_group(db, content, &fd, diag);
    if (fd >= 0)
        (void)close(fd);
    return err == TIDE_OK ? commit(db, diag) : err;
}

uint64_t tide__db_bytes(const struct tide__db *db)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < db->segments.count; i++)
        bytes += db->segments.list[i].bytes;
    return bytes;
}

void tide__db_purge(struct tide__db *db)
{
    db->purge_end = db->segments.first + (uint32_t)db->segments.count;
    db->cleans = true;
}

static bool is_purging(const struct tide__db *db)
{
    return db->cleans && db->segments.first < db->purge_end;
}

bool tide__db_needs_cleaning(const struct tide__db *db)
{
    return is_purging(db) || (db->cleans && db->segments.count > 1);
}

enum tide_err tide__db_clean(struct tide__db *db, struct tide_diag *diag)
{
    const struct tide__segments *segments = &db->segments;
    enum tide_err err = TIDE_OK;
    const bool purges = is_purging(db);
    uint64_t used = 0;

    if (purges) /* The last file needs a successor. */
        err = batch_begin(db, diag);
    if (err != TIDE_OK || !db->cleans || segments->count < 2)
        return err;
    db->cleans = false;
    for (size_t i = 0; i < segments->count; i++)
        used += segments->list[i].used;
    if (!purges && segments->list[0].used > 0 &&
        tide__db_bytes(db) <= 2 * used + tide_knobs.wal_spare_bytes)
        return TIDE_OK;
    if (segments->list[0].used > 0) {
        TIDE_CODE_PROBE("wal: entries move out of the first segment");
        err = move_first(db, diag);
    }
    /* The file stays if an entry in it is damaged. The code that reads that entry reports it. */
    if (err == TIDE_ERR_CORRUPT)
        return TIDE_OK;
    db->cleans = true; /* The next file may be removed, too. */
    return err == TIDE_OK ? tide__segments_drop_first(&db->segments, diag) : err;
}
