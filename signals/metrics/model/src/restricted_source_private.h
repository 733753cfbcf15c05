/* Enforces label policies on a source of series. Both functions are those of struct tide_source,
 * for a single tenant that may be restricted (tide/labels/policy.h). `source` gets only names. */
#ifndef TIDE_MODEL_RESTRICTED_SOURCE_PRIVATE_H
#define TIDE_MODEL_RESTRICTED_SOURCE_PRIVATE_H

#include "tide/model/source.h"

TIDE_CHECK_RESULT enum tide_err tide__restricted_select(const struct tide_source *source,
                                                        const struct tide_select *select,
                                                        struct tide_query_limits *limits,
                                                        struct tide_series_set **out,
                                                        struct tide_diag *diag);
/* It does not take TIDE_REQUEST_PUSHDOWN. For a restricted tenant, TIDE_REQUEST_STATS only counts
 * series, and it and TIDE_REQUEST_PAIRS have no response without select.present. */
TIDE_CHECK_RESULT enum tide_err tide__restricted_request(const struct tide_source *source,
                                                         const struct tide_source_request *request,
                                                         struct tide_query_limits *limits,
                                                         struct tide_response_sink sink,
                                                         struct tide_diag *diag);

#endif
