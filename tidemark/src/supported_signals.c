#include "supported_signals.h"

#include "tide/ingest/ingest.h"

const struct tide_signals *process_signals(void)
{
    static const struct tide_signals signals = {.of[TIDE_SIGNAL_METRICS] = &tide_metrics_signal};

    return &signals;
}
