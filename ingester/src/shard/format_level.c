/* The format level of a process without a cluster, kept in DATA/format. A cluster has one level for
 * all of its processes, kept in its map. */
#include "shard_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/object/migration.h"

#include <stdio.h>

static enum tide_err format_write(const struct tide_ingester *ingester,
                                  const struct tide_format_state *format, struct tide_diag *diag)
{
    char lines[200];

    snprintf(lines, sizeof(lines), "level %u\nnext %u\nwaited-ms %lld\nprogram %s\n", format->level,
             format->next, (long long)format->waited_ms, tide_format_program_version());
    return tide__text_write(ingester->data_dir, "format", lines, diag);
}

static void log_raised(const struct tide_format_state *format)
{
    tide_log(TIDE_LOG_INFO, "ingester",
             "raised the format level; older versions cannot open this data directory", "level=%u",
             format->level);
}

/* Raises a level that this program cannot write. The file is on disk before the log is opened, so
 * an older program refuses the directory instead of meeting data that it cannot read. */
static enum tide_err raise_to_writable(const struct tide_ingester *ingester,
                                       struct tide_format_state *format, struct tide_diag *diag)
{
    enum tide_err err;

    *format = (struct tide_format_state){.level = TIDE_FORMAT_WRITABLE_MIN};
    err = format_write(ingester, format, diag);
    if (err == TIDE_OK)
        log_raised(format);
    return err;
}

enum tide_err tide__format_open(const struct tide_ingester *ingester, struct format_progress *out,
                                struct tide_diag *diag)
{
    struct tide_format_state *format = &out->state;
    enum tide_err err = tide__format_read(ingester->data_dir, format, diag);

    if (err == TIDE_END)
        err = format_write(ingester, format, diag);
    else if (err == TIDE_OK && format->level < TIDE_FORMAT_WRITABLE_MIN)
        err = raise_to_writable(ingester, format, diag);
    if (err == TIDE_OK)
        tide_format_set(format->level);
    out->counted_ms = tide_clock_mono_ms();
    return err;
}

/* A cold store has no WAL archive until the format level allows its migration. */
static int64_t delay_ms(const struct tide_ingester *ingester, uint32_t level)
{
    struct tide_objects *objects = ingester->options.objects;

    return level < TIDE_FORMAT_0_5 && objects != NULL && tide_objects_cold(objects) != NULL
               ? 0
               : ingester->options.format_upgrade_delay_ms;
}

void tide__format_keep(const struct tide_ingester *ingester, struct format_progress *progress)
{
    struct tide_format_state *format = &progress->state;
    const struct tide_format_state before = *format;
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_diag diag = {{0}};

    if (!tide_format_step(format, tide_format_supported(), now_ms - progress->counted_ms,
                          delay_ms(ingester, format->level)))
        return;
    if (format_write(ingester, format, &diag) != TIDE_OK) {
        *format = before; /* The wait continues until the new level can be saved. */
        return;
    }
    progress->counted_ms = now_ms;
    if (format->level == before.level)
        return;
    tide_format_set(format->level);
    log_raised(format);
}
