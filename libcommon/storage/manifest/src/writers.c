#include "tide/manifest/writers.h"

#include "manifest_private.h"

#include "tide/base/clock.h"
#include "tide/base/format.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"

#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

/* A writer counts as running until it has missed this many heartbeats. */
#define MISSED_HEARTBEATS_MAX 3

const char *tide_writer_record_name(struct tide_writer_record record,
                                    char out[TIDE_WRITER_NAME_BYTES])
{
    snprintf(out, TIDE_WRITER_NAME_BYTES, TIDE_WRITER_PREFIX "%06" PRIu32 "-%016" PRIx64,
             record.epoch, record.id);
    return out;
}

static bool parse_name(const char *name, struct tide_writer_record *out)
{
    char again[TIDE_WRITER_NAME_BYTES];

    /* NOLINTNEXTLINE(cert-err34-c): the comparison below finds any number that was misread. */
    out->exists =
        sscanf(name, TIDE_WRITER_PREFIX "%6" SCNu32 "-%16" SCNx64, &out->epoch, &out->id) == 2;
    return out->exists && strcmp(name, tide_writer_record_name(*out, again)) == 0;
}

static bool see_record(void *context, const char *name, uint64_t size, int64_t modified_ms)
{
    struct tide_writer_record *highest = context;
    struct tide_writer_record record;

    (void)size, (void)modified_ms;
    if (!parse_name(name, &record))
        return true;
    if (record.epoch > highest->epoch ||
        (record.epoch == highest->epoch && record.id >= highest->id))
        *highest = record;
    return true;
}

enum tide_err tide_writer_record_find(struct tide_objects *store, struct tide_writer_record *out,
                                      struct tide_diag *diag)
{
    *out = (struct tide_writer_record){.exists = false};
    return tide_objects_list(store, TIDE_WRITER_PREFIX, see_record, out, diag);
}

enum tide_err tide_writer_record_put(struct tide_objects *store, struct tide_writer_record record,
                                     const char *temp_path, struct tide_diag *diag)
{
    char name[TIDE_WRITER_NAME_BYTES], host[256] = "", text[TIDE_WRITER_TEXT_BYTES_MAX];

    (void)gethostname(host, sizeof(host) - 1);
    snprintf(text, sizeof(text), "Tidemark %s on %s\n", tide_format_program_version(), host);
    return tide__object_put(store, tide_writer_record_name(record, name), tide_slice_str(text),
                            temp_path, diag);
}

enum tide_err tide_writer_status_read(struct tide_objects *store, struct tide_writer_status *out,
                                      struct tide_diag *diag)
{
    struct tide_manifest_list manifests = {0};
    struct tide_writer_status status = {.active_ms = 0};
    enum tide_err err = tide_writer_record_find(store, &status.record, diag);
    const bool has_no_writer = status.record.exists && (status.record.id == TIDE_WRITER_NONE ||
                                                        status.record.id == TIDE_WRITER_REPAIR);

    if (err == TIDE_OK)
        err = tide_manifests_list(store, TIDE_MANIFEST_ALL_SHARDS, &manifests, diag);
    status.epoch = status.record.epoch;
    for (size_t i = 0; i < manifests.count; i++) {
        const uint32_t epoch = tide_manifest_epoch(manifests.list[i].id);

        status.epoch = epoch > status.epoch ? epoch : status.epoch;
        status.active_ms = tide_max_i64(status.active_ms, manifests.list[i].modified_ms);
    }
    status.may_be_running =
        !has_no_writer &&
        status.active_ms > tide_clock_wall_ms() - MISSED_HEARTBEATS_MAX * TIDE_WRITER_HEARTBEAT_MS;
    tide_mem_free(manifests.list);
    if (err == TIDE_OK)
        *out = status;
    return err;
}
