/* The uploads that have been announced to a shard, and not published (tide/mover/upload.h).
 *
 * The writer of a block may never learn whether it was published: it may be killed, or lose the
 * response. The log knows. A publication takes its upload off this list, and is refused unless the
 * upload is on it and has time left. That time runs out through the Clock items of the log, so at
 * the same entry on all replicas. Hence an expired upload on the list was not published, and never
 * will be, and its objects may be deleted.
 *
 * That holds for one log. A clone, a rolled-back volume or the survivor of a recovery may have an
 * announcement without the publication that followed it in the log of the original. So as soon as a
 * shard learns that there has been another log, all uploads on its list are in doubt. Their objects
 * are then treated like any unreferenced one.
 *
 * An expired upload stays on the list until newer ones push it out. So its objects are also deleted
 * if they turn up late: from a writer that was halted, or on a node that was down. */
#include "shard_private.h"

#include "tide/base/assert.h"
#include "tide/base/integer.h"
#include "tide/base/knobs.h"
#include "tide/base/mem.h"

static struct upload *find(const struct uploads *uploads, uint64_t id)
{
    for (size_t i = 0; i < uploads->count; i++)
        if (uploads->list[i].id == id)
            return &uploads->list[i];
    return NULL;
}

static void remove_at(struct uploads *uploads, size_t i)
{
    TIDE_ASSERT(i < uploads->count);
    uploads->count--;
    memmove(&uploads->list[i], &uploads->list[i + 1],
            (uploads->count - i) * sizeof(uploads->list[0]));
}

/* Returns the upload that makes room for a new one: the oldest that has expired. Its objects then
 * stay unreferenced, which is better than the failure of a long upload that is still running. */
static size_t least_needed(const struct uploads *uploads)
{
    for (size_t i = 0; i < uploads->count; i++)
        if (uploads->list[i].left_ms == 0)
            return i;
    return 0;
}

enum tide_err tide__uploads_add(struct uploads *uploads, struct upload upload)
{
    enum tide_err err;

    /* A repeated announcement must not bring an expired upload back. */
    if (upload.id == 0 || find(uploads, upload.id) != NULL)
        return TIDE_OK;
    if (uploads->count == tide_knobs.uploads_max)
        remove_at(uploads, least_needed(uploads));
    err = tide_mem_grow((void **)&uploads->list, &uploads->capacity, uploads->count + 1,
                        sizeof(uploads->list[0]));
    if (err != TIDE_OK)
        return err;
    upload.left_ms = tide_max_i64(0, upload.left_ms);
    uploads->list[uploads->count++] = upload;
    return TIDE_OK;
}

bool tide__uploads_may_publish(const struct uploads *uploads, uint64_t id)
{
    const struct upload *upload = find(uploads, id);

    return id == 0 || (upload != NULL && upload->left_ms > 0);
}

void tide__uploads_publish(struct uploads *uploads, uint64_t id)
{
    const struct upload *upload = find(uploads, id);

    TIDE_ASSERT(tide__uploads_may_publish(uploads, id));
    if (upload != NULL)
        remove_at(uploads, (size_t)(upload - uploads->list));
}

void tide__uploads_advance(struct uploads *uploads, int64_t passed_ms)
{
    TIDE_ASSERT(passed_ms >= 0);
    for (size_t i = 0; i < uploads->count; i++)
        uploads->list[i].left_ms = tide_max_i64(0, uploads->list[i].left_ms - passed_ms);
}

void tide__uploads_doubt(struct uploads *uploads)
{
    for (size_t i = 0; i < uploads->count; i++)
        uploads->list[i].is_in_doubt = true;
}

enum upload_state tide__uploads_state(const struct uploads *uploads, uint64_t id)
{
    const struct upload *upload = find(uploads, id);

    if (upload == NULL || upload->is_in_doubt)
        return UPLOAD_UNKNOWN;
    return upload->left_ms > 0 ? UPLOAD_RUNNING : UPLOAD_ABANDONED;
}

void tide__uploads_deinit(struct uploads *uploads)
{
    tide_mem_free(uploads->list);
    *uploads = (struct uploads){.count = 0};
}

/* ---- Messages ---- */

enum tide_err tide__uploads_add_message(struct uploads *uploads, const History__Upload *message)
{
    return tide__uploads_add(uploads, (struct upload){.id = message->id,
                                                      .left_ms = message->left_ms,
                                                      .is_in_doubt = message->is_in_doubt});
}

void tide__uploads_write(const struct uploads *uploads, struct tide_buf *out)
{
    for (size_t i = 0; i < uploads->count; i++) {
        History__State state = HISTORY__STATE__INIT;
        History__Upload message = HISTORY__UPLOAD__INIT, *list = &message;

        message.id = uploads->list[i].id;
        message.left_ms = uploads->list[i].left_ms;
        message.is_in_doubt = uploads->list[i].is_in_doubt;
        state.n_uploads = 1;
        state.uploads = &list;
        tide_proto_write(&state, out);
    }
}
