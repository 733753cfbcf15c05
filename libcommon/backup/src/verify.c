/* Verifies the blocks of a backup. */
#include "verify_private.h"

#include <inttypes.h>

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
