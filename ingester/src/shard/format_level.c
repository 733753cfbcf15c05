/* The format level of a process without a cluster, kept in DATA/format. A cluster has one level for
 * all of its processes, kept in its map. */
#include "shard_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"

#include <stdio.h>

static enum tide_err format_write(const struct tide_ingester *ingester, struct tide_diag *diag)
{
    const struct tide_format_state *format = &ingester->format;
    char lines[200];

    snprintf(lines, sizeof(lines), "level %u\nnext %u\nwaited-ms %lld\nprogram %s\n", format->level,
             format->next, (long long)format->waited_ms, tide_format_program_version());
    return tide__text_write(ingester->data_dir, "format", lines, diag);
}

static void log_raised(const struct tide_ingester *ingester)
{
    tide_log(TIDE_LOG_INFO, "ingester",
             "raised the format level; older versions cannot open this data directory", "level=%u",
             ingester->format.level);
}

/* Raises a level that this program cannot write. The file is on disk before the log is opened, so
 * an older program refuses the directory instead of meeting data that it cannot read. */
static enum tide_err raise_to_writable(struct tide_ingester *ingester, struct tide_diag *diag)
{
    enum tide_err err;

    ingester->format = (struct tide_format_state){.level = TIDE_FORMAT_WRITABLE_MIN};
    err = format_write(ingester, diag);
    if (err == TIDE_OK)
        log_raised(ingester);
    return err;
}

enum tide_err tide__format_open(struct tide_ingester *ingester, struct tide_diag *diag)
{
    enum tide_err err = tide__format_read(ingester->data_dir, &ingester->format, diag);

    if (err == TIDE_END)
        err = format_write(ingester, diag);
    else if (err == TIDE_OK && ingester->format.level < TIDE_FORMAT_WRITABLE_MIN)
        err = raise_to_writable(ingester, diag);
    if (err == TIDE_OK)
        tide_format_set(ingester->format.level);
    ingester->format_ms = tide_clock_mono_ms();
    return err;
}

void tide__format_keep(struct tide_ingester *ingester)
{
    const struct tide_format_state before = ingester->format;
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_diag diag = {{0}};

    if (!tide_format_step(&ingester->format, tide_format_supported(), now_ms - ingester->format_ms,
                          ingester->options.format_upgrade_delay_ms))
        return;
    if (format_write(ingester, &diag) != TIDE_OK) {
        ingester->format = before; /* The wait continues until the new level can be saved. */
        return;
    }
    ingester->format_ms = now_ms;
    if (ingester->format.level == before.level)
        return;
    tide_format_set(ingester->format.level);
    log_raised(ingester);
}
