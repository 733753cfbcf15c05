#include "client_errors_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/log.h"
#include "tide/base/metrics.h"

/* Least time between two log lines about one sender. */
#define LOG_EVERY_MS 60000
#define AGENT_BYTES_MAX 100

#define FAULT_METRIC(name_, label)                                                                 \
    {.name = "tide_distributor_client_errors_total",                                               \
     .labels = "reason=\"" label "\"",                                                             \
     .help = "Invalid data in write requests that was corrected, dropped or rejected, by reason.", \
     .type = TIDE_METRIC_COUNTER},
static struct tide_metric metrics[TIDE__CLIENT_ERROR_COUNT] = {
    TIDE__CLIENT_ERROR_MAP(FAULT_METRIC)};

#define FAULT_LABEL(name, label) label,
static const char *const labels[TIDE__CLIENT_ERROR_COUNT] = {TIDE__CLIENT_ERROR_MAP(FAULT_LABEL)};

const char *tide__client_error_name(enum tide__client_error error)
{
    return labels[error];
}

void tide__client_error_metrics_register(void)
{
    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++)
        tide_metric_register(&metrics[i]);
}

void tide__client_error_log_init(struct tide__client_error_log *log)
{
    *log = (struct tide__client_error_log){0};
    pthread_mutex_init(&log->lock, NULL);
}

void tide__client_error_log_deinit(struct tide__client_error_log *log)
{
    pthread_mutex_destroy(&log->lock);
}

void tide__client_errors_note_ignored(struct tide__client_errors *errors, size_t count,
                                      const char *why)
{
    if (count == 0)
        return;
    errors->counts[TIDE__CLIENT_ERROR_VALUE_IGNORED] += count;
    tide_diag_set(&errors->first, "%s", why);
}

enum tide__client_error tide__client_error_of(enum tide_err err)
{
    switch (err) {
    case TIDE_ERR_DUPLICATE_TIMESTAMP:
        return TIDE__CLIENT_ERROR_DUPLICATE_TIMESTAMP;
    case TIDE_ERR_TOO_OLD:
        return TIDE__CLIENT_ERROR_TOO_OLD;
    case TIDE_ERR_TOO_NEW:
        return TIDE__CLIENT_ERROR_TOO_NEW;
    default:
        return TIDE__CLIENT_ERROR_LIMIT;
    }
}

/* Returns whether a line about this sender is due. If so, sets *silent to the number of its
 * requests that had client errors since the last line. */
static bool take_turn(struct tide__client_error_log *log, struct tide_slice address,
                      uint64_t *silent)
{
    const size_t slot = tide_hash64(address, 0) % TIDE__ERROR_LOG_SLOTS;
    const int64_t now_ms = tide_clock_mono_ms();
    bool turn;

    pthread_mutex_lock(&log->lock);
    turn = log->senders[slot].next_ms <= now_ms;
    if (turn) {
        *silent = log->senders[slot].silent;
        log->senders[slot].next_ms = now_ms + LOG_EVERY_MS;
        log->senders[slot].silent = 0;
    } else {
        log->senders[slot].silent++;
    }
    pthread_mutex_unlock(&log->lock);
    return turn;
}

void tide__client_errors_report(struct tide__client_error_log *log,
                                const struct tide__client_errors *client_errors,
                                const struct tide__sender *sender, int status, const char *text)
{
    struct tide_buf counts = {0};
    struct tide_slice agent = sender->agent;
    uint64_t silent;
    bool any = false;

    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++) {
        if (client_errors->counts[i] == 0)
            continue;
        any = true;
        tide_metric_add(&metrics[i], (int64_t)client_errors->counts[i]);
    }
    if (!any || !take_turn(log, sender->address, &silent))
        return;
    for (size_t i = 0; i < TIDE__CLIENT_ERROR_COUNT; i++)
        if (client_errors->counts[i] > 0)
            tide_buf_printf(&counts, "%s%s: %llu", counts.len > 0 ? ", " : "", labels[i],
                            (unsigned long long)client_errors->counts[i]);
    if (agent.len > AGENT_BYTES_MAX)
        agent.len = AGENT_BYTES_MAX;
    tide_log(TIDE_LOG_WARN, "distributor",
             "a write request had errors; further errors of this sender are logged after a "
             "minute",
             "sender=%.*s agent=%.*s tenant=%.*s status=%d faults=%.*s first=%s unlogged=%llu",
             TIDE_SLICE_ARGS(sender->address), TIDE_SLICE_ARGS(agent),
             TIDE_SLICE_ARGS(sender->tenant), status, TIDE_SLICE_ARGS(tide_buf_view(&counts)),
             text != NULL ? text : client_errors->first.text, (unsigned long long)silent);
    tide_buf_deinit(&counts);
}
