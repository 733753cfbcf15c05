/* What a backup and a restore need to copy and verify blocks. */
#include "verify_private.h"

enum tide_err tide__backup_block_ops(const struct tide_signals *signals, enum tide_signal_id signal,
                                     const struct tide_block_ops **out, struct tide_diag *diag)
{
    *out = tide_signals_block_ops(signals, signal);
    if (*out != NULL)
        return TIDE_OK;
    tide_diag_set(diag, "this version of Tidemark does not support signal %u", (unsigned)signal);
    return TIDE_ERR_UNSUPPORTED;
}

struct tide_mover tide__backup_mover(const struct tide_backup_options *options)
{
    return (struct tide_mover){.signals = &options->signals,
                               .temp_path = options->repository->temp_path,
                               .bytes_per_s = options->bytes_per_s,
                               .reserve_bytes = options->reserve_bytes,
                               .stop = options->stop};
}

bool tide__backup_is_damage(enum tide_err err)
{
    /* A bad sector is an I/O error, and a changed bit in a header may look like another version. */
    return err == TIDE_ERR_CORRUPT || err == TIDE_ERR_NOT_FOUND || err == TIDE_ERR_IO ||
           err == TIDE_ERR_UNSUPPORTED || err == TIDE_ERR_NEWER;
}
