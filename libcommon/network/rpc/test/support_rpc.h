/* A server with methods to try, and a client that remembers what it got. */
#ifndef TIDE_RPC_SUPPORT_H
#define TIDE_RPC_SUPPORT_H

#include "tide/rpc/rpc.h"

#include <pthread.h>

/* Blocks until the flag that another thread sets under the same lock; fails the process after ten
 * seconds. */
struct rig_gate {
    pthread_mutex_t lock;
    pthread_cond_t cond;
};

/* Methods: "/test.Rig/Echo" echoes the request; "/test.Rig/Fail" returns the error named in it with
 * "detail of it"; "/test.Rig/Hold" does not respond until rig_release(); "/test.Rig/Left" returns
 * the milliseconds left; "/test.Rig/Echoes" streams back each message, "/test.Rig/Count" streams as
 * many 64 KiB messages as the first one's number says, "/test.Rig/Sink" takes messages,
 * "/test.Rig/Refuse" opens nothing. "/test.Rig/OnlyCalls" does the same as "Echoes", but has no TCP
 * streams. */
struct rig {
    struct tide_rpc_env *env;
    struct tide_rpc_server *server;
    struct tide_rpc_channel *channel;
    uint16_t port;
    bool tcp;         /* Streams of clients have connections of their own. */
    bool multiplexed; /* They share one, as soon as it is open. */

    struct rig_gate gate; /* Guards what follows. */
    struct tide_rpc_call *held[64];
    int held_count;
    bool stopping;                /* No more calls are held. */
    struct tide_rpc_stream *sink; /* The last one opened. */
    bool sink_starts_paused;
    int sink_open;
    uint64_t sink_bytes;
    uint64_t sink_messages;
    enum tide_err sink_err; /* Error of the last closed stream. */
    int streams_opened;     /* Without those that were refused. */
    int streams_closed;
};

void rig_start(struct rig *rig, const struct tide_rpc_options *options);
void rig_stop(struct rig *rig);
/* Listens again on the same port, after tide_rpc_server_stop(). */
void rig_listen(struct rig *rig, uint16_t port);
/* Responds to the held calls. */
void rig_release(struct rig *rig);
/* Waits until held_count or more calls are held. */
void rig_wait_held(struct rig *rig, int count);
/* One blocking call. */
enum tide_err rig_call(struct rig *rig, const char *method, struct tide_slice request,
                       int64_t timeout_ms, struct tide_buf *response, struct tide_diag *diag);

/* Requests a ticket for a TCP stream. Fills what a client sends first, TIDE__GREETING_BYTES, and
 * returns the port. */
uint16_t rig_request_ticket(struct rig *rig, const char *method, uint8_t *greeting);
int rig_connect(uint16_t port);

/* The client's side of a stream. */
struct rig_client {
    struct rig_gate gate; /* Guards what follows. */
    struct tide_rpc_stream *stream;
    struct tide_buf all; /* Messages, one after another. */
    uint64_t messages;
    int drained;
    bool forgets; /* Messages are only counted. */
    bool closed;
    enum tide_err err;
    char detail[512];
};

void rig_client_open(struct rig_client *client, struct rig *rig, const char *method,
                     int64_t timeout_ms);
enum tide_err rig_client_send(struct rig_client *client, struct tide_slice message,
                              size_t queue_bytes_max);
void rig_client_wait_messages(struct rig_client *client, uint64_t count);
void rig_client_wait_closed(struct rig_client *client);
void rig_client_deinit(struct rig_client *client);

/* Makes all further streams of a method multiplexed ones, and waits until they have a carrier. */
void rig_await_carrier(struct rig *rig, const char *method);
/* Waits until the server has closed all streams that it has opened. */
void rig_wait_all_closed(struct rig *rig);

/* Whether sinks take nothing at first. */
void rig_pause_sinks(struct rig *rig, bool paused);

void rig_gate_init(struct rig_gate *gate);
/* Waits for a signal, with the lock. The test fails if none comes in a minute. */
void rig_gate_wait(struct rig_gate *gate);
void rig_gate_deinit(struct rig_gate *gate);
void rig_sleep_ms(int ms);

#endif
