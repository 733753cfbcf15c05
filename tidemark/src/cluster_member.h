/* The part of a process that belongs to a cluster: its connections and the cluster map. An ingester
 * also has its shards and the services for other processes here. */
#ifndef TIDE_TIDEMARK_CLUSTER_MEMBER_H
#define TIDE_TIDEMARK_CLUSTER_MEMBER_H

#include "cluster_settings.h"

#include "tide/cluster/view.h"
#include "tide/logengine/engine.h"
#include "tide/model/push.h"
#include "tide/model/source.h"
#include "tide/object/object.h"
#include "tide/traceengine/engine.h"

struct member;

/* Opens the member. Waits until there is a map and, for an ingester, until it has joined the
 * cluster and opened its shards. Returns TIDE_ERR_CANCELED once *stop is set. Errors with diag. */
TIDE_CHECK_RESULT enum tide_err member_open(const struct tide_config *config,
                                            struct cluster_settings *cluster_settings,
                                            const _Atomic bool *stop, struct member **out,
                                            struct tide_diag *diag);
/* Calls node_declare(), if this process is an ingester. */
TIDE_CHECK_RESULT enum tide_err member_declare(struct member *member,
                                               const struct tide_config *config);
/* Reports the number of mismatched settings to the cluster, after a reload. */
void member_report_mismatches(struct member *member);
/* Writes the HOST:PORT at which users reach a listener. The host name replaces a wildcard address.
 */
void member_address_write(const char *listen, char out[TIDE_CLUSTER_ADDRESS_BYTES]);
/* Limits to one second how long writes wait for a leader. Call it once all responses are sent. NULL
 * is allowed. */
void member_end_writes(struct member *member);
/* Closes the member. All HTTP requests must have completed. An ingester first transfers its
 * leadership to other nodes, so that writers need not wait for an election. NULL is allowed. */
void member_close(struct member *member);

/* Return the interfaces to all shards of the cluster, or NULL if this process needs none. They live
 * as long as the member. */
const struct tide_push_sink *member_sink(const struct member *member);
/* Only a distributor has it. */
const struct tide_push_sink *member_bulk_sink(const struct member *member);
const struct tide_source *member_source(const struct member *member);
/* Returns the options of an engine for the logs of the cluster, without its PromQL engine. */
struct tide_logs_engine_options member_logs(const struct member *member);
/* Does the same for traces. */
struct tide_traces_engine_options member_traces(const struct member *member);
/* Returns the shards of this process, or NULL if it is not an ingester. */
struct tide_ingester *member_ingester(const struct member *member);
struct tide_cluster_view *member_view(const struct member *member);
uint64_t member_identity_seed(const struct member *member);
uint32_t member_shard_count(const struct member *member);
/* Implements process_ready() for a member of a cluster. */
enum tide_err member_ready(const struct member *member, struct tide_diag *diag);

#endif
