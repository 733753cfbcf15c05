/* Sends requests to other processes through an ingester, and handles their requests. */
#include "tide/cluster/broadcast.h"

#include "messages_private.h"
#include "view_private.h"

#include "tide/base/mem.h"
#include "tide/proto/proto.h"

/* An ingester gathers responses for a second. */
#define REQUEST_TIMEOUT_MS 2000
#define RESPOND_TIMEOUT_MS 1000

/* ---- Handling requests ---- */

void tide_cluster_set_request_handler(struct tide_cluster_view *view,
                                      tide_cluster_request_handler answer, void *context)
{
    struct tide__request_handler *answerer = tide__cluster_view_request_handler(view);

    pthread_mutex_lock(&answerer->lock);
    answerer->answer = answer;
    answerer->context = context;
    pthread_mutex_unlock(&answerer->lock);
}

void tide__broadcast_respond(struct tide_cluster_view *view,
                             const Cluster__ProcessRequest *question, struct tide_buf *out)
{
    const struct tide_cluster_request asked = {.about = question->about,
                                               .tenant = tide_proto_slice(question->tenant),
                                               .item = tide_proto_slice(question->item)};
    struct tide__request_handler *answerer = tide__cluster_view_request_handler(view);

    pthread_mutex_lock(&answerer->lock);
    if (answerer->answer != NULL)
        answerer->answer(answerer->context, &asked, out);
    pthread_mutex_unlock(&answerer->lock);
}

/* If the response does not arrive, the ingester reports this process as unreachable. */
static void answered(void *context, enum tide_err err, const char *detail,
                     struct tide_buf *response)
{
    (void)context, (void)err, (void)detail, (void)response;
}

void tide__broadcast_receive(struct tide_cluster_view *view, struct tide_rpc_channel *channel,
                             const Cluster__ProcessRequest *question)
{
    struct tide_buf text = {0}, message = {0};
    Cluster__ProcessResponse answer;

    tide__broadcast_respond(view, question, &text);
    cluster__process_response__init(&answer);
    answer.question = question->id;
    answer.process = tide_cluster_view_process_id(view);
    answer.text = tide_proto_bytes(tide_buf_view(&text));
    tide_proto_write(&answer, &message);
    if (tide_buf_ok(&text) == TIDE_OK && tide_buf_ok(&message) == TIDE_OK)
        tide_rpc_call(channel, TIDE__CLUSTER_ANSWER, &message, RESPOND_TIMEOUT_MS, answered, NULL);
    tide_buf_deinit(&text);
    tide_buf_deinit(&message);
}

/* ---- Sending requests ---- */

struct asking {
    void (*done)(void *context, enum tide_err err, const struct tide_diag *diag,
                 const struct tide_cluster_responses *answers);
    void *context;
};

/* Hands the responses over. Errors: TIDE_ERR_CORRUPT, TIDE_ERR_NO_MEMORY; then nothing was done. */
static enum tide_err deliver(const struct asking *asking, struct tide_slice response)
{
    struct tide_cluster_responses answers;
    struct tide_slice *texts;
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__BroadcastResponse *gathered =
        tide_proto_read_new(&cluster__broadcast_response__descriptor, response, &arena, &err);

    if (gathered == NULL) {
        tide_arena_free(arena);
        return err;
    }
    texts = tide_arena_new_array(arena, gathered->n_texts + 1, sizeof(*texts));
    if (texts == NULL) {
        tide_arena_free(arena);
        return TIDE_ERR_NO_MEMORY;
    }
    for (size_t i = 0; i < gathered->n_texts; i++)
        texts[i] = tide_proto_slice(gathered->texts[i]);
    answers = (struct tide_cluster_responses){.texts = texts,
                                              .text_count = gathered->n_texts,
                                              .silent = (const char *const *)gathered->silent,
                                              .silent_count = gathered->n_silent};
    asking->done(asking->context, TIDE_OK, NULL, &answers);
    tide_arena_free(arena);
    return TIDE_OK;
}

static void fail(const struct asking *asking, enum tide_err err, const char *detail)
{
    static const struct tide_cluster_responses none = {.texts = NULL};
    struct tide_diag diag = {{0}};

    tide_diag_set(&diag, "%s", detail[0] != 0 ? detail : tide_err_text(err));
    asking->done(asking->context, err, &diag, &none);
}

static void asked(void *context, enum tide_err err, const char *detail, struct tide_buf *response)
{
    struct asking *asking = context;

    if (err == TIDE_OK)
        err = deliver(asking, tide_buf_view(response));
    if (err != TIDE_OK)
        fail(asking, err, detail);
    tide_mem_free(asking);
}

void tide_cluster_broadcast(struct tide_cluster_view *view,
                            const struct tide_cluster_request *question,
                            void (*done)(void *context, enum tide_err err,
                                         const struct tide_diag *diag,
                                         const struct tide_cluster_responses *answers),
                            void *context)
{
    struct tide_rpc_channel *channel = tide__cluster_view_contact(view);
    struct asking asking = {done, context}, *kept = tide_mem_new(sizeof(*kept));
    Cluster__BroadcastRequest request;
    Cluster__ProcessRequest message;
    struct tide_buf bytes = {0};

    cluster__process_request__init(&message);
    message.about = (char *)(uintptr_t)question->about;
    message.tenant = tide_proto_bytes(question->tenant);
    message.item = tide_proto_bytes(question->item);
    cluster__broadcast_request__init(&request);
    request.role = (char *)(uintptr_t)question->role;
    request.process = tide_cluster_view_process_id(view);
    request.question = &message;
    tide_proto_write(&request, &bytes);
    if (kept == NULL || tide_buf_ok(&bytes) != TIDE_OK || channel == NULL) {
        fail(&asking, channel == NULL ? TIDE_ERR_UNAVAILABLE : TIDE_ERR_NO_MEMORY,
             channel == NULL ? "no ingester can be reached" : "");
        tide_mem_free(kept);
    } else {
        *kept = asking;
        tide_rpc_call(channel, TIDE__CLUSTER_GATHER, &bytes, REQUEST_TIMEOUT_MS, asked, kept);
    }
    tide_buf_deinit(&bytes);
}
