/* Takes the queries of a load test from the user's files. */
#ifndef TIDE_LOADTEST_QUERY_FILES_H
#define TIDE_LOADTEST_QUERY_FILES_H

#include "tide/loadtest/query_set.h"

/* Adds the queries of all files that a glob pattern matches. A file has Prometheus' rule groups,
 * also as a PrometheusRule, or a dashboard in Grafana's JSON. A rule has the rate of its group, and
 * a panel that of one open dashboard.
 * Errors, with diag: TIDE_ERR_INVALID, TIDE_ERR_NO_MEMORY, and those of tide_file_read(). */
TIDE_CHECK_RESULT enum tide_err tide_loadtest_query_files_read(const char *pattern,
                                                               const struct tide_fleet *fleet,
                                                               struct tide_loadtest_query_set *set,
                                                               struct tide_diag *diag);

#endif
