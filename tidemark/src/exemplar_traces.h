/* Lists the traces that stored exemplars point to, which compactions keep for longer. */
#ifndef TIDE_TIDEMARK_EXEMPLAR_TRACES_H
#define TIDE_TIDEMARK_EXEMPLAR_TRACES_H

#include "cluster_settings.h"

#include "tide/cluster/view.h"
#include "tide/model/source.h"

/* Where the exemplars are. Everything is borrowed. */
struct exemplar_traces {
    struct cluster_settings *cluster_settings;
    uint64_t identity_seed;
    struct tide_cluster_view *view;  /* NULL: there is no cluster, */
    const struct tide_source *heads; /* and these are all heads of metrics. */
};

/* Implements tide_exemplar_traces.list. context is a struct exemplar_traces. Threads: any. */
enum tide_err exemplar_traces_list(void *context, struct tide_slice tenant, int64_t min_ms,
                                   int64_t max_ms, struct tide_query_limits *limits,
                                   void (*sink)(void *sink_context, uint64_t id_hi, uint64_t id_lo),
                                   void *sink_context, struct tide_diag *diag);

#endif
