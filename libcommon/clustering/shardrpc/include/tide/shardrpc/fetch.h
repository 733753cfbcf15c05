/* Transfer of checkpoints and blocks from one ingester to another. A file never changes while it
 * has its name, so a transfer can continue after its connection broke. Layout:
 * docs/format/fetch-rpc.md. */
#ifndef TIDE_SHARDRPC_FETCH_H
#define TIDE_SHARDRPC_FETCH_H

#include "tide/cluster/view.h"
#include "tide/fragments/fragments.h"
#include "tide/object/object.h"

/* Names of files follow the rules in tide/object/object.h. So a name can have folders, but cannot
 * lead out of the one that it is used in. */

/* ---- Server ---- */

struct tide_fetch_server;

/* Opens file name of shard for reading. The caller owns *out. May block. Errors, such as
 * TIDE_ERR_NOT_FOUND, are sent to the node that fetches. */
typedef enum tide_err (*tide_fetch_open_func)(void *context, uint32_t shard, const char *name,
                                              struct tide_fragment_reader **out);

/* Gets the response time of the slowest node that transfers from this one may delay. Returns false
 * if it is not known. */
typedef bool (*tide_fetch_response_func)(void *context, int64_t *response_ms);

/* Serves "/tide.Files/Fetch" from a thread of its own, which calls the two functions. Files are
 * sent in pieces of 256 KiB, as fast as the other side takes them. But all together are slowed down
 * while they raise the response time, to no less than 32 MiB a second. At most 16 files are sent at
 * a time; further requests are refused, and the clients repeat them. */
TIDE_CHECK_RESULT enum tide_err tide_fetch_serve(struct tide_rpc_server *server,
                                                 tide_fetch_open_func open,
                                                 tide_fetch_response_func response, void *context,
                                                 struct tide_fetch_server **out);
/* Frees the server. The RPC server must have stopped. NULL is allowed. */
void tide_fetch_server_free(struct tide_fetch_server *server);

/* ---- Client ---- */

/* Copies file name of shard from node to path, not faster than bytes_per_s (0: no limit), and makes
 * the file durable. shard is ignored if name is that of a block. Blocks. If the connection breaks,
 * or brings nothing for ten seconds, the transfer continues on a new one. It ends when *stop is set
 * (TIDE_ERR_CANCELED) or when nothing has come for a minute, or for the first ten seconds
 * (TIDE_ERR_UNAVAILABLE). An incomplete file is called path.tmp, and is deleted after a failure.
 *
 * Errors with diag, which names file and offset: TIDE_ERR_CORRUPT, a checksum or the length of the
 * file is wrong; the error of the server's open; TIDE_ERR_IO, TIDE_ERR_DISK_FULL,
 * TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_fetch(struct tide_cluster_view *view, uint32_t node,
                                           uint32_t shard, const char *name, const char *path,
                                           uint64_t bytes_per_s, const _Atomic bool *stop,
                                           struct tide_diag *diag);

#endif
