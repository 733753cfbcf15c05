#include "tide/blockfile/disk_reserve.h"

#include "tide/base/file.h"

#include <stdatomic.h>
#include <stdio.h>

#define STEP_BYTES ((uint64_t)1 << 20)
/* For what this file and others write before they look again. */
#define MARGIN_BYTES (8 * STEP_BYTES)

static _Atomic uint64_t reserve_bytes; /* Relaxed: it orders nothing. */

void tide_disk_reserve_set(uint64_t bytes)
{
    atomic_store_explicit(&reserve_bytes, bytes, memory_order_relaxed);
}

enum tide_err tide_disk_reserve_check(const char *path, uint64_t from_bytes, uint64_t to_bytes,
                                      struct tide_diag *diag)
{
    const uint64_t reserve = atomic_load_explicit(&reserve_bytes, memory_order_relaxed);
    const char *slash;
    char dir[4096];
    uint64_t free_bytes = 0;
    enum tide_err err;

    if (reserve == 0 || from_bytes / STEP_BYTES == to_bytes / STEP_BYTES)
        return TIDE_OK;
    slash = strrchr(path, '/');
    snprintf(dir, sizeof(dir), "%.*s.", slash == NULL ? 0 : (int)(slash + 1 - path), path);
    err = tide_file_free_bytes(dir, &free_bytes, diag);
    if (err != TIDE_OK || free_bytes >= reserve + MARGIN_BYTES + (to_bytes - from_bytes))
        return err;
    return tide_diag_err(
        diag, TIDE_ERR_DISK_FULL,
        "cannot write %s: %llu bytes are free, and %llu are reserved (storage.min_free_disk_space)",
        path, (unsigned long long)free_bytes, (unsigned long long)reserve);
}
