/* The client of "/tide.Read/Stream". It calls single nodes (read_call.c), fans a question out to
 * the nodes that lead the shards (read_fanout.c), joins what they select into one set (read_set.c),
 * and offers all that as a source (read_source.c). */
#ifndef TIDE_SHARDRPC_READ_CLIENT_PRIVATE_H
#define TIDE_SHARDRPC_READ_CLIENT_PRIVATE_H

#include "tide/shardrpc/read.h"

#include "read_wire_private.h"

#include <pthread.h>

/* A waiting thread wakes this often to check the deadline and whether the query was canceled. */
#define TIDE__READ_POLL_MS 20

/* ---- One node ---- */

/* The state that all calls of one question share. It lives until the caller has left and all
 * streams are closed. */
struct tide__read_session {
    pthread_mutex_t lock; /* Guards the fields below and all calls. */
    pthread_cond_t moved; /* Something came, or a stream was closed. */
    uint32_t refs;
    struct tide_query_limits *limits; /* NULL: the caller has left. */
};
struct tide__read_session *tide__read_session_new(struct tide_query_limits *limits);
void tide__read_session_leave(struct tide__read_session *session);
/* Waits for moved, at most TIDE__READ_POLL_MS. The caller holds the lock. */
void tide__read_session_wait_locked(struct tide__read_session *session);

struct tide__read_message {
    struct tide__read_message *next;
    struct tide_buf bytes;
};

/* A run of series whose samples one node was asked for. They come in one or more messages. */
struct tide__read_piece {
    struct tide__read_piece *next; /* The call's next incomplete piece. */
    Read__Range range;             /* The series that have not come yet. */
    struct tide__read_message *first, *last;
    bool complete;
    bool abandoned; /* The caller has left. The call is freed once it is complete. */
    enum tide_err err;
};

struct tide__read_call {
    struct tide__read_session *session;
    uint32_t refs;
    struct tide_rpc_channel *channel;
    struct tide_rpc_stream *stream; /* NULL once it is closed. */
    int64_t probed_ms;              /* The node was last asked then whether it is alive. */
    int64_t begun_ms, done_ms;      /* When it was asked, and when it had answered. */
    uint32_t node;
    uint32_t *shards; /* In rising order. */
    size_t shard_count;
    bool selected;     /* All label sets have come. */
    bool over;         /* The stream was closed. */
    bool is_abandoned; /* We asked other nodes for its shards. */
    bool has_voted;    /* It has not proven that it leads its shards; the votes of all nodes may. */
    struct tide__read_call *primary; /* A slow call for whose shards this one asks, too. */
    bool is_hedged;                  /* Other calls ask for its shards, too. */
    bool loses;                      /* The other side has answered. */
    enum tide_err err;
    char detail[256];
    uint64_t bytes; /* Charged to the query: for the messages, later for the table. */
    uint64_t next_id;
    struct tide__read_message *first, *last; /* All messages but samples. */
    struct tide__read_piece *pieces;

    struct tide_label_table table; /* Only the caller uses it, without the lock. */
    /* For each series its number in the node's set, or NULL if the caller keeps that order. Does
     * not change once samples were asked for. */
    uint32_t *order;
};

/* Asks a node through channel. The session sets the timeout of terms. Errors: TIDE_ERR_NO_MEMORY,
 * TIDE_ERR_UNAVAILABLE. */
TIDE_CHECK_RESULT enum tide_err
tide__read_call_open(struct tide__read_session *session, struct tide_rpc_channel *channel,
                     uint32_t node, const struct tide_source_request *question,
                     struct tide__read_call_options call_options, struct tide__read_call **out);
/* Gives the call up unless the node soon says that it is alive. Does nothing if it was asked less
 * than a second ago. The caller holds the session's lock. */
void tide__read_call_probe_locked(struct tide__read_call *call);
/* Ends the call, also while the node is answering. */
void tide__read_call_release(struct tide__read_call *call);
void tide__read_messages_free(struct tide__read_message *first);

/* Asks for samples. The caller holds the session's lock. */
TIDE_CHECK_RESULT enum tide_err tide__read_piece_start_locked(struct tide__read_call *call,
                                                              size_t first, size_t count,
                                                              int64_t mint_ms, int64_t maxt_ms,
                                                              struct tide__read_piece **out);
/* Frees the piece, now or once it is complete. The caller holds the session's lock. */
void tide__read_piece_drop_locked(struct tide__read_piece *piece);

/* ---- Votes (read_votes.c) ---- */

struct tide__read_votes {
    struct tide_raft_read_vote *list;
    size_t count, capacity;
};
/* Returns whether a majority of the voters of a shard are on these nodes. */
bool tide__read_votes_suffice(const struct tide_cluster_shard *shard, const uint32_t *nodes,
                              size_t count);
/* Adds the votes at the beginning of an answer. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__read_votes_take(struct tide__read_votes *votes,
                                                      struct tide__read_call *call);
/* Returns whether the node of the call led all its shards when it was asked: the votes say so, or
 * it has proven it itself. */
bool tide__read_votes_prove(const struct tide__read_votes *votes,
                            const struct tide__read_call *call);

/* ---- All nodes ---- */

/* One question to the source of this process. It has its own limits. So if this process cannot
 * answer for a shard, another one is asked before the caller gets an error. */
struct tide__read_local {
    struct tide_query_limits limits;
    struct tide_series_set *set; /* TIDE_REQUEST_SERIES only. */
    uint32_t *shards;
    size_t shard_count;
    struct tide__read_local *next;
};

struct tide__read_fanout {
    const struct tide_cluster_source_options *options;
    const struct tide_source_request *question; /* select.shards NULL: all. */
    struct tide_query_limits *limits;
    struct tide_response_sink sink; /* Unused for TIDE_REQUEST_SERIES. */
    struct tide_diag *diag;
    uint64_t given; /* Answers that the sink has got. */
    bool stopped;   /* It has had enough. */

    /* Results: the nodes that have answered. */
    struct tide__read_session *session;
    struct tide__read_call **calls;
    size_t call_count, call_capacity;
    struct tide__read_local *locals;
};
/* Asks the leaders of all shards, and asks again for shards that nobody answered for. A node's
 * answers are handed on only after its stream has ended well: if it broke in the middle, the next
 * leader gives all answers again, and some would count twice. The caller calls deinit in any case.
 */
TIDE_CHECK_RESULT enum tide_err tide__read_fanout_run(struct tide__read_fanout *fan);
void tide__read_fanout_deinit(struct tide__read_fanout *fan);

/* ---- The selection ---- */

/* Makes a set of the series that were selected, and takes over what fan holds. Errors:
 * TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY, TIDE_ERR_LIMIT. */
TIDE_CHECK_RESULT enum tide_err tide__read_set_new(struct tide__read_fanout *fan,
                                                   struct tide_series_set **out);

#endif
