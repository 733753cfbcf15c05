/* The random part of a name has 64 bits. In an upload, the upper 48 are its id, and the lower 16
 * count its objects, some of which may have the same tenant and times. */
#include "tide/mover/upload.h"

#include "tide/base/assert.h"
#include "tide/base/random.h"
#include "tide/mover/mover.h"

#define COUNTER_MASK UINT64_C(0xffff)

enum tide_err tide_upload_init(struct tide_upload *upload, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    *upload = (struct tide_upload){.id = 0};
    while (err == TIDE_OK && upload->id == 0) {
        err = tide_random_bytes(&upload->id, sizeof(upload->id), diag);
        upload->id &= ~COUNTER_MASK;
    }
    return err;
}

void tide_upload_deinit(struct tide_upload *upload)
{
    tide_buf_deinit(&upload->names);
}

enum tide_err tide_upload_add(struct tide_upload *upload, struct tide_block_name *name)
{
    TIDE_ASSERT(upload->id != 0);
    tide_block_name_set_random(name, upload->id | (upload->count & COUNTER_MASK));
    tide_buf_add(&upload->names, name->text, strlen(name->text) + 1);
    if (upload->names.failed)
        return TIDE_ERR_NO_MEMORY;
    upload->count++;
    return TIDE_OK;
}

void tide_upload_discard(const struct tide_upload *upload, struct tide_objects *store)
{
    const char *name = (const char *)upload->names.ptr;

    for (uint32_t i = 0; i < upload->count; i++) {
        if (tide_block_remove(store, name, "unfinished_upload", NULL) != TIDE_OK)
            return;
        name += strlen(name) + 1;
    }
}

uint64_t tide_upload_id_of(const char *name)
{
    return tide_block_name_random(name) & ~COUNTER_MASK;
}
