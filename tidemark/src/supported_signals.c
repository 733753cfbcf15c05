#include "supported_signals.h"

#include "tide/ingest/ingest.h"
#include "tide/logingest/logingest.h"
#include "tide/traceingest/traceingest.h"

const struct tide_signals *process_signals(void)
{
    static const struct tide_signals signals = {.of[TIDE_SIGNAL_METRICS] = &tide_metrics_signal,
                                                .of[TIDE_SIGNAL_LOGS] = &tide_logs_signal,
                                                .of[TIDE_SIGNAL_TRACES] = &tide_traces_signal};

    return &signals;
}
