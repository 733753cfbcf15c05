#ifndef TIDE_TIDEMARK_SUPPORTED_SIGNALS_H
#define TIDE_TIDEMARK_SUPPORTED_SIGNALS_H

#include "tide/signal/signal.h"

/* Returns the signals that this program supports. */
const struct tide_signals *process_signals(void);

#endif
