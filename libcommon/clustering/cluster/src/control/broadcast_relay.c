/* Passes a request of one process on to all others that have a role, and gathers their responses.
 */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/random.h"
#include "tide/base/worker.h"
#include "tide/proto/proto.h"
#include "tide/rpc/authorize.h"

#define COLLECT_MS 1000
/* Limit for all responses to a request together. */
#define BYTES_MAX ((size_t)8 << 20)
#define REQUESTS_MAX 8u

struct recipient {
    uint64_t process;
    const char *address;
    bool is_waiting; /* Its response may still come. */
    bool has_responded;
    struct tide_slice text;
};

/* A request whose responses are being gathered. Everything is in the arena. */
struct tide__relay {
    struct tide__relay *next;
    struct tide_arena *arena;
    struct tide_rpc_call *call;
    const Cluster__BroadcastRequest *request;
    int64_t until_ms; /* By tide_clock_mono_ms(). */
    size_t bytes;
    struct recipient *recipient;
    size_t count;
    size_t room;
    size_t waiting;
};

/* Adds a process, unless it has been added or has not the role. Returns whether it was added. */
static bool add(struct tide__relay *relay, const Cluster__Process *process, bool is_there)
{
    const char *role = relay->request->role;

    if (process->id == 0 || process->id == relay->request->process || relay->count == relay->room ||
        (role[0] != '\0' && !tide__has_role(process->roles, role)))
        return false;
    for (size_t i = 0; i < relay->count; i++)
        if (relay->recipient[i].process == process->id)
            return false;
    relay->recipient[relay->count++] =
        (struct recipient){.process = process->id,
                           .address = tide_arena_printf(relay->arena, "%s", process->address),
                           .is_waiting = is_there};
    relay->waiting += is_there;
    return true;
}

/* Responds to the requesting process, and frees the request. Call it without locks. */
static void finish(struct tide__relay *relay)
{
    struct tide_buf response = {0};
    Cluster__BroadcastResponse gathered;
    ProtobufCBinaryData *texts =
        tide_arena_new_array(relay->arena, relay->count + 1, sizeof(*texts));
    char **silent = tide_arena_new_array(relay->arena, relay->count + 1, sizeof(*silent));
    enum tide_err err = texts == NULL || silent == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    cluster__broadcast_response__init(&gathered);
    gathered.texts = texts;
    gathered.silent = silent;
    for (size_t i = 0; i < relay->count && err == TIDE_OK; i++) {
        const struct recipient *recipient = &relay->recipient[i];

        if (recipient->has_responded)
            texts[gathered.n_texts++] = tide_proto_bytes(recipient->text);
        else if (recipient->address != NULL)
            silent[gathered.n_silent++] = (char *)(uintptr_t)recipient->address;
        else
            err = TIDE_ERR_NO_MEMORY;
    }
    if (err == TIDE_OK) {
        tide_proto_write(&gathered, &response);
        err = tide_buf_ok(&response);
    }
    tide_rpc_reply(relay->call, err, NULL, &response);
    tide_buf_deinit(&response);
    tide_arena_free(relay->arena);
}

/* Keeps the response of a process. Returns the request if that was the last response; it is then no
 * longer in the list. */
static struct tide__relay *take_locked(struct tide_control *control, uint64_t question,
                                       uint64_t process, struct tide_slice text)
{
    struct tide__relay **at = &control->relays, *relay;
    struct recipient *recipient = NULL;

    while (*at != NULL && (*at)->request->question->id != question)
        at = &(*at)->next;
    relay = *at;
    for (size_t i = 0; relay != NULL && i < relay->count && recipient == NULL; i++)
        if (relay->recipient[i].process == process && relay->recipient[i].is_waiting)
            recipient = &relay->recipient[i];
    if (recipient == NULL) /* The response is too late. */
        return NULL;
    recipient->is_waiting = false;
    if (text.len <= TIDE_CLUSTER_RESPONSE_BYTES_MAX && text.len <= BYTES_MAX - relay->bytes) {
        recipient->text = tide_arena_copy(relay->arena, text);
        recipient->has_responded = text.len == 0 || recipient->text.ptr != NULL;
        relay->bytes += text.len;
    }
    if (--relay->waiting > 0)
        return NULL;
    *at = relay->next;
    return relay;
}

static void take(struct tide_control *control, uint64_t question, uint64_t process,
                 struct tide_slice text)
{
    struct tide__relay *complete;

    pthread_mutex_lock(&control->watch_lock);
    complete = take_locked(control, question, process, text);
    pthread_mutex_unlock(&control->watch_lock);
    if (complete != NULL)
        finish(complete);
}

static void handle_response(void *context, struct tide_rpc_call *call, struct tide_buf *request)
{
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__ProcessResponse *answer = tide_proto_read_new(
        &cluster__process_response__descriptor, tide_buf_view(request), &arena, &err);

    if (answer != NULL)
        take(context, answer->question, answer->process, tide_proto_slice(answer->text));
    tide_arena_free(arena);
    tide_rpc_reply(call, err == TIDE_ERR_CORRUPT ? TIDE_ERR_INVALID : err, NULL, NULL);
}

/* Sends the request to all processes that watch this node. */
static void forward_locked(struct tide_control *control, struct tide__relay *relay)
{
    Cluster__WatchResponse update;

    cluster__watch_response__init(&update);
    update.question = relay->request->question;
    for (struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        if (w->ready && add(relay, &w->process.message, true))
            tide__watcher_send_locked(w, &update);
    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        (void)add(relay, &w->process.message, false); /* Not ready: it cannot respond. */
}

static void begin(struct tide_control *control, struct tide__relay *relay)
{
    const Cluster__Process own = tide__cluster_view_process(control->view);
    /* Once it is in the list, another thread may free the request. */
    const Cluster__ProcessRequest question = *relay->request->question;
    struct tide_buf text = {0};
    bool asks_itself, ended, is_complete;

    asks_itself = add(relay, &own, true);
    if (asks_itself) {
        tide__broadcast_respond(control->view, &question, &text);
        if (tide_buf_ok(&text) != TIDE_OK)
            tide_buf_deinit(&text);
    }
    pthread_mutex_lock(&control->watch_lock);
    ended = control->watching_ended;
    if (!ended) {
        forward_locked(control, relay);
        relay->next = control->relays;
        control->relays = relay;
        tide_worker_wake(control->relay_worker);
    }
    is_complete = !ended && relay->waiting == 0;
    if (is_complete)
        control->relays = relay->next;
    pthread_mutex_unlock(&control->watch_lock);
    if (ended || is_complete)
        finish(relay);
    else if (asks_itself)
        take(control, question.id, own.id, tide_buf_view(&text));
    tide_buf_deinit(&text);
}

/* Returns how many processes may have to get the request. */
static size_t count_watchers(struct tide_control *control)
{
    size_t count = 1; /* This one. */

    pthread_mutex_lock(&control->watch_lock);
    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        count++;
    pthread_mutex_unlock(&control->watch_lock);
    return count;
}

/* Returns NULL if there is no memory. */
static struct tide__relay *relay_new(struct tide_control *control, struct tide_rpc_call *call,
                                     const Cluster__BroadcastRequest *request,
                                     struct tide_arena *arena)
{
    struct tide__relay *relay = tide_arena_new_array(arena, 1, sizeof(*relay));
    uint64_t *id = &request->question->id;

    if (relay == NULL || tide_random_bytes(id, sizeof(*id), NULL) != TIDE_OK)
        return NULL;
    relay->arena = arena;
    relay->call = call;
    relay->request = request;
    relay->until_ms = tide_clock_mono_ms() + COLLECT_MS;
    relay->room = count_watchers(control);
    relay->recipient = tide_arena_new_array(arena, relay->room, sizeof(*relay->recipient));
    return relay->recipient == NULL ? NULL : relay;
}

static void handle_broadcast(void *context, struct tide_rpc_call *call, struct tide_buf *bytes)
{
    struct tide_control *control = context;
    struct tide__relay *relay;
    struct tide_arena *arena;
    enum tide_err err;
    const Cluster__BroadcastRequest *request = tide_proto_read_new(
        &cluster__broadcast_request__descriptor, tide_buf_view(bytes), &arena, &err);

    if (request == NULL || request->question == NULL) {
        tide_arena_free(arena);
        tide_rpc_reply(call, err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_INVALID,
                       "malformed broadcast request", NULL);
        return;
    }
    if (strcmp(request->question->about, TIDE_CLUSTER_ABOUT_SILENCES) == 0 &&
        !tide_rpc_call_admits(call, TIDE__CLUSTER_GATHER "/SILENCES")) {
        tide_arena_free(arena);
        tide_rpc_reply(call, TIDE_ERR_FORBIDDEN, "this certificate may not manage silences", NULL);
        return;
    }
    relay = relay_new(control, call, request, arena);
    if (relay != NULL) {
        begin(control, relay);
        return;
    }
    tide_arena_free(arena);
    tide_rpc_reply(call, TIDE_ERR_NO_MEMORY, NULL, NULL);
}

/* Returns the responses to the requests whose time is over at now_ms. Returns how long the next one
 * has, or TIDE_WORKER_IDLE. */
static int64_t end_due(struct tide_control *control, int64_t now_ms)
{
    struct tide__relay *due = NULL;
    int64_t wait_ms = TIDE_WORKER_IDLE;

    pthread_mutex_lock(&control->watch_lock);
    for (struct tide__relay **at = &control->relays; *at != NULL;) {
        struct tide__relay *relay = *at;

        if (relay->until_ms > now_ms) {
            if (relay->until_ms - now_ms < wait_ms)
                wait_ms = relay->until_ms - now_ms;
            at = &relay->next;
            continue;
        }
        *at = relay->next;
        relay->next = due;
        due = relay;
    }
    pthread_mutex_unlock(&control->watch_lock);
    while (due != NULL) {
        struct tide__relay *relay = due;

        due = relay->next;
        finish(relay);
    }
    return wait_ms;
}

static int64_t turn(void *control)
{
    return end_due(control, tide_clock_mono_ms());
}

void tide__relay_end_all(struct tide_control *control)
{
    (void)end_due(control, INT64_MAX);
}

enum tide_err tide__relay_register(struct tide_control *control, struct tide_rpc_server *server)
{
    const struct tide_rpc_unary relay = {.method = TIDE__CLUSTER_GATHER,
                                         .handle = handle_broadcast,
                                         .context = control,
                                         .in_flight_max = REQUESTS_MAX};
    const struct tide_rpc_unary answer = {
        .method = TIDE__CLUSTER_ANSWER, .handle = handle_response, .context = control};
    enum tide_err err = tide_worker_new(turn, control, 1, &control->relay_worker);

    if (err == TIDE_OK)
        err = tide_rpc_server_unary(server, &relay);
    return err == TIDE_OK ? tide_rpc_server_unary(server, &answer) : err;
}
