/* The functions of all kinds of streams. */
#include "rpc_private.h"

enum tide_err tide_rpc_stream_send(struct tide_rpc_stream *stream, struct tide_buf *message,
                                   size_t queue_bytes_max)
{
    return stream->kind->send(stream, message, queue_bytes_max, false);
}

enum tide_err tide_rpc_stream_send_last(struct tide_rpc_stream *stream, struct tide_buf *message,
                                        size_t queue_bytes_max)
{
    return stream->kind->send(stream, message, queue_bytes_max, true);
}

bool tide_rpc_stream_sending(struct tide_rpc_stream *stream)
{
    return stream->kind->sending(stream);
}

size_t tide_rpc_stream_queued(const struct tide_rpc_stream *stream)
{
    return stream->kind->queued(stream);
}

void tide_rpc_stream_pause(struct tide_rpc_stream *stream)
{
    stream->kind->pause(stream);
}

void tide_rpc_stream_resume(struct tide_rpc_stream *stream)
{
    stream->kind->resume(stream);
}

void tide_rpc_stream_finish(struct tide_rpc_stream *stream, enum tide_err err, const char *detail)
{
    stream->kind->finish(stream, err, detail);
}

void tide_rpc_stream_cancel(struct tide_rpc_stream *stream)
{
    stream->kind->cancel(stream);
}
