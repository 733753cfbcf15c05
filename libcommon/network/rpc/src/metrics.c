/* The metrics of RPC calls and streams. */
#include "rpc_private.h"

#define CALLS(side_, outcome_)                                                                     \
    {                                                                                              \
        .name = "tide_rpc_calls_total", .labels = "side=\"" side_ "\",outcome=\"" outcome_ "\"",   \
        .help = "Finished RPCs between processes.", .type = TIDE_METRIC_COUNTER                    \
    }
#define SIDE(name_, side_, type_, help_)                                                           \
    {                                                                                              \
        .name = (name_), .labels = "side=\"" side_ "\"", .help = (help_), .type = (type_)          \
    }
#define STREAMS(side_)                                                                             \
    SIDE("tide_rpc_streams_total", side_, TIDE_METRIC_COUNTER, "RPC streams opened.")
#define OPEN(side_)                                                                                \
    SIDE("tide_rpc_streams_open", side_, TIDE_METRIC_GAUGE, "RPC streams currently open.")

static struct tide_metric calls[TIDE__RPC_SIDES][2] = {
    {CALLS("client", "ok"), CALLS("client", "failed")},
    {CALLS("server", "ok"), CALLS("server", "failed")},
};
static struct tide_metric streams[TIDE__RPC_SIDES] = {STREAMS("client"), STREAMS("server")};
static struct tide_metric streams_open[TIDE__RPC_SIDES] = {OPEN("client"), OPEN("server")};
TIDE_COUNTER(refused, "tide_rpc_refused_total", "",
             "RPCs and streams rejected because of a concurrency limit.");
TIDE_COUNTER(sent_messages, "tide_rpc_sent_messages_total", "", "Messages sent.");
TIDE_COUNTER(sent_bytes, "tide_rpc_sent_bytes_total", "",
             "Bytes of messages sent, without what HTTP/2 and TLS add.");
TIDE_COUNTER(received_messages, "tide_rpc_received_messages_total", "", "Messages received.");
TIDE_COUNTER(received_bytes, "tide_rpc_received_bytes_total", "",
             "Bytes of messages received, without what HTTP/2 and TLS add.");

void tide__rpc_metrics_register(void)
{
    for (int side = 0; side < TIDE__RPC_SIDES; side++) {
        tide_metric_register(&calls[side][0]);
        tide_metric_register(&calls[side][1]);
        tide_metric_register(&streams[side]);
        tide_metric_register(&streams_open[side]);
    }
    tide_metrics_register("tide_rpc_");
}

void tide__rpc_count_call(enum tide__rpc_side side, enum tide_err err)
{
    tide_metric_add(&calls[side][err != TIDE_OK], 1);
}

void tide__rpc_count_sent(size_t bytes)
{
    tide_metric_add(&sent_messages, 1);
    tide_metric_add(&sent_bytes, (int64_t)bytes);
}

void tide__rpc_count_received(size_t bytes)
{
    tide_metric_add(&received_messages, 1);
    tide_metric_add(&received_bytes, (int64_t)bytes);
}

void tide__rpc_count_stream(enum tide__rpc_side side, int delta)
{
    if (delta > 0)
        tide_metric_add(&streams[side], delta);
    tide_metric_add(&streams_open[side], delta);
}

void tide__rpc_count_refused(void)
{
    tide_metric_add(&refused, 1);
}
