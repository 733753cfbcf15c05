/* Reports the retention of a tenant, which a backup records and a restore checks. It is that of the
 * configuration: during a grace period it is not in force yet, but will be within an hour. */
#include "service_private.h"

#include "tide/base/clock.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"

/* Returns a time as the message has it, in which only 0 means no limit. */
static int64_t message_time(int64_t time_ms)
{
    return time_ms == TIDE_RETENTION_FOREVER ? 0 : time_ms;
}

static int64_t shortest_selector_time(const struct shard_settings *settings,
                                      enum tide_signal_id signal, struct tide_slice tenant)
{
    const struct tenant_selectors *selectors = tide__selectors_of(&settings->selectors, tenant);
    int64_t shortest_ms = TIDE_RETENTION_FOREVER;

    for (size_t i = 0; i < selectors->count; i++) {
        const struct selector_rule *rule = &selectors->list[i];

        if (rule->signal == signal && rule->time_ms > 0 && rule->time_ms < shortest_ms)
            shortest_ms = rule->time_ms;
    }
    return shortest_ms;
}

static void signal_write(const struct shard_settings *settings, enum tide_signal_id signal,
                         struct tide_slice tenant, struct tide_buf *out)
{
    const struct tide_signal_retention kept =
        tide__shard_settings_retention(settings, signal, tenant);
    const int64_t wait_ms = tide__shard_settings_downsampling_wait(settings, signal, tenant);
    int64_t downsampled_ms[TIDE_RESOLUTIONS];
    int64_t *const coarsest_ms = &downsampled_ms[TIDE_RESOLUTIONS - 1];
    Backup__Retention retention = BACKUP__RETENTION__INIT, *retentions = &retention;
    Backup__Backup message = BACKUP__BACKUP__INIT;

    for (size_t i = 0; i < TIDE_RESOLUTIONS; i++)
        downsampled_ms[i] = message_time(kept.rows_ms[i] == 0 ? kept.time_ms : kept.rows_ms[i]);
    /* The coarsest resolution is kept at least as long as raw samples. */
    if (*coarsest_ms != 0 && (kept.time_ms == 0 || kept.time_ms > *coarsest_ms))
        *coarsest_ms = message_time(kept.time_ms);
    retention.tenant = tide_proto_bytes(tenant);
    retention.signal = signal;
    retention.raw_ms = message_time(wait_ms > 0 ? wait_ms : kept.time_ms);
    retention.downsampled_ms = downsampled_ms;
    retention.n_downsampled_ms = TIDE_RESOLUTIONS;
    retention.selector_ms = message_time(shortest_selector_time(settings, signal, tenant));
    retention.bytes_max = kept.bytes_max;
    message.retentions = &retentions;
    message.n_retentions = 1;
    tide_proto_write(&message, out);
}

enum tide_err tide__retention_report(struct tide_ingester *ingester, struct tide_slice tenant,
                                     struct tide_buf *out)
{
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct desired_settings *desired = tide__desired_settings_use(ingester);
    const struct shard_settings settings = tide__desired_shard_settings(ingester, desired);

    for (enum tide_signal_id signal = 0; signal < TIDE_SIGNALS; signal++)
        signal_write(&settings, signal, tenant, out);
    tide__desired_settings_unref(desired);
    message.taken_ms = tide_clock_wall_ms();
    tide_proto_write(&message, out);
    return tide_buf_ok(out);
}

/* Appends the report to a buffer, and marks that as failed if there is no memory. */
static void write_settings(void *context, const struct shard_state *state)
{
    struct tide_buf *out = context;
    Backup__Backup message = BACKUP__BACKUP__INIT;
    struct tide_arena *arena = tide_arena_new(0);

    if (arena != NULL)
        message.settings = tide__shard_settings_to_message(&state->settings, 1, arena);
    tide_proto_write(&message, out);
    out->failed = out->failed || message.settings == NULL;
    tide_arena_free(arena);
}

enum tide_err tide__settings_report(struct tide_ingester *ingester, uint32_t shard,
                                    struct tide_buf *out, struct tide_diag *diag)
{
    struct shard_state *state;
    const enum tide_err err = tide__confirmed_state(ingester, shard, &state, diag);

    if (err != TIDE_OK)
        return err;
    tide__state_read(state, write_settings, out);
    tide__state_unref(state);
    return tide_buf_ok(out);
}
