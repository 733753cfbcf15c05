/* Verifies the blocks of a backup. */
#include "verify_private.h"

#include "tide/signal/block_name.h"

#include <inttypes.h>
#include <stdio.h>

enum tide_err tide__backup_block_ops(const struct tide_signals *signals, enum tide_signal_id signal,
                                     const struct tide_block_ops **out, struct tide_diag *diag)
{
    *out = tide_signals_block_ops(signals, signal);
    if (*out != NULL)
        return TIDE_OK;
    tide_diag_set(diag, "this version of Tidemark does not support signal %u", (unsigned)signal);
    return TIDE_ERR_UNSUPPORTED;
}

enum tide_err tide__backup_verify_block(const struct tide_signals *signals, struct tide_blob *file,
                                        const struct tide_block_entry *entry,
                                        struct tide_diag *diag)
{
    const struct tide_block_ops *ops;
    struct tide_diag cause = {""};
    enum tide_err err = tide__backup_block_ops(signals, entry->signal, &ops, &cause);

    if (err == TIDE_OK && file->size != entry->bytes)
        err =
            tide_diag_err(&cause, TIDE_ERR_CORRUPT, "it has %" PRIu64 " bytes instead of %" PRIu64,
                          file->size, entry->bytes);
    if (err == TIDE_OK)
        err = ops->verify(file, entry, 0, &cause);
    else
        tide_blob_close(file);
    if (err == TIDE_OK)
        return TIDE_OK;
    return tide_diag_err(diag, err, "%.*s%s: %s", TIDE_SLICE_ARGS(entry->name),
                         err == TIDE_ERR_CORRUPT ? " is damaged" : "",
                         cause.text[0] != '\0' ? cause.text : tide_err_text(err));
}

enum tide_err tide__backup_verify_copy(const struct tide_backup_options *options,
                                       const struct tide_block_entry *entry, struct tide_diag *diag)
{
    struct tide_block_name name;
    struct tide_blob file;
    enum tide_err err;

    snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(entry->name));
    err = tide_objects_get(options->repository->objects, name.text, &file, diag);
    if (err != TIDE_OK)
        return err;
    return tide__backup_verify_block(&options->signals, &file, entry, diag);
}

bool tide__backup_is_damage(enum tide_err err)
{
    /* A bad sector is an I/O error, and a changed bit in a header may look like another version. */
    return err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_IO ||
           err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NEWER;
}
