/* Saves the log of a group to a file, before a replica is destroyed that may have entries which no
 * other replica has. Layout: docs/format/raft-log.md. */
#include "node_private.h"

#include "tide/base/file.h"

static enum tide_err write_entry(struct tide_file_writer *writer, uint64_t index,
                                 const struct tide__entry *entry, struct tide_diag *diag)
{
    struct tide_buf head = {0};
    enum tide_err err;

    tide_buf_u64(&head, index);
    tide_buf_u64(&head, entry->term);
    tide_buf_byte(&head, (uint8_t)entry->type);
    tide_buf_uvarint(&head, entry->payload->bytes);
    err = tide_buf_ok(&head);
    if (err == TIDE_OK)
        err = tide_file_writer_add(writer, tide_buf_view(&head), diag);
    tide_buf_deinit(&head);
    for (uint32_t i = 0; err == TIDE_OK && i < entry->payload->part_count; i++)
        err = tide_file_writer_add(writer, entry->payload->parts[i], diag);
    return err;
}

/* Writes all entries that can be read. */
static enum tide_err write_entries(struct tide_raft_group *group, struct tide_file_writer *writer,
                                   uint64_t first, struct tide_diag *diag)
{
    struct tide__wal *wal = group->node->wal;
    struct tide__db_reader *reader;
    enum tide_err err =
        tide__wal_reader_open(wal, tide__wal_generation(wal), group->id, first, &reader);

    if (err != TIDE_OK)
        return err;
    for (uint64_t index = first; err == TIDE_OK; index++) {
        struct tide__entry entry;

        if (tide__db_reader_next(reader, &entry, NULL) != TIDE_OK)
            break;
        err = write_entry(writer, index, &entry, diag);
        tide__payload_unref(entry.payload);
    }
    tide__wal_reader_close(wal, reader);
    return err;
}

enum tide_err tide_raft_group_dump(struct tide_raft_group *group, const char *path,
                                   struct tide_diag *diag)
{
    struct tide__wal *wal = group->node->wal;
    struct tide__stored stored = {0};
    struct tide_file_writer *writer;
    enum tide_err err = tide__wal_load(wal, tide__wal_generation(wal), group->id,
                                       TIDE__LOAD_RECORDS, &stored, diag);
    const uint64_t first = stored.first;

    tide__stored_deinit(&stored);
    if (err == TIDE_OK)
        err = tide_file_writer_begin(path, &writer, diag);
    if (err != TIDE_OK)
        return err;
    err = write_entries(group, writer, first, diag);
    if (err == TIDE_OK)
        return tide_file_writer_commit(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}
