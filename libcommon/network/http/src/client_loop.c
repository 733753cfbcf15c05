#include "tide/http/client_loop.h"

#include "client_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/integer.h"
#include "tide/base/list.h"
#include "tide/base/mem.h"

#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/resource.h>
#include <unistd.h>

#define EVENTS_MAX 256
#define WAIT_MS_MAX 60000
/* Addresses of containers change often. */
#define DNS_CACHE_S 5L
#define POOLS_MAX 32
#define POOL_DESCRIPTORS_MIN 1024
#define WAKE_EVENT UINT64_MAX

/* At the end of each request, a multi handle scans all its connections and DNS entries for old
 * ones. With 10,000 hosts that takes several times as long as the request. So the URLs are hashed
 * to several handles. */
struct pool {
    struct tide_http_client_loop *loop;
    CURLM *multi;
    int64_t timer_ms; /* When curl wants to be called, by the monotonic clock. */
};

struct tide_http_client_loop {
    struct pool pools[POOLS_MAX];
    size_t pool_count;
    int poll_fd, wake_fd; /* An event has the index of a pool in its high half, and the socket. */
    tide_http_client_done done;
    struct tide_list transfers; /* Those that curl runs. */
    struct tide_list waiting;   /* Those that wait for the token that another one fetches. */
    int64_t resume_ms;          /* When they look for it next, by the monotonic clock. */
};

struct transfer {
    struct tide_list_node node;
    CURLM *multi;
    struct tide_http_client_request request;
    struct tide__attempt attempt;
    struct tide_diag diag;
};

static int on_socket(CURL *curl, curl_socket_t fd, int what, void *context, void *unused)
{
    const struct pool *pool = context;
    const struct tide_http_client_loop *loop = pool->loop;
    struct epoll_event event = {.events = ((what & CURL_POLL_IN) != 0 ? EPOLLIN : 0u) |
                                          ((what & CURL_POLL_OUT) != 0 ? EPOLLOUT : 0u),
                                .data.u64 = (uint64_t)(pool - loop->pools) << 32 | (uint32_t)fd};

    (void)curl, (void)unused;
    if (what == CURL_POLL_REMOVE)
        epoll_ctl(loop->poll_fd, EPOLL_CTL_DEL, fd, NULL);
    else if (epoll_ctl(loop->poll_fd, EPOLL_CTL_ADD, fd, &event) != 0)
        epoll_ctl(loop->poll_fd, EPOLL_CTL_MOD, fd, &event);
    return 0; /* After a failure this request times out. An error would end all of them. */
}

static int on_timer(CURLM *multi, long after_ms, void *context)
{
    struct pool *pool = context;

    (void)multi;
    pool->timer_ms = after_ms < 0 ? INT64_MAX : tide_clock_mono_ms() + after_ms;
    return 0;
}

static bool pool_init(struct pool *pool, struct tide_http_client_loop *loop, long descriptors)
{
    *pool = (struct pool){.loop = loop, .multi = curl_multi_init(), .timer_ms = INT64_MAX};
    curl_multi_setopt(pool->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    curl_multi_setopt(pool->multi, CURLMOPT_SOCKETDATA, pool);
    curl_multi_setopt(pool->multi, CURLMOPT_TIMERFUNCTION, on_timer);
    curl_multi_setopt(pool->multi, CURLMOPT_TIMERDATA, pool);
    /* A timeout closes the connection, so that must not carry the requests of others. */
    curl_multi_setopt(pool->multi, CURLMOPT_PIPELINING, (long)CURLPIPE_NOTHING);
    /* The rest of the process needs descriptors, too. */
    curl_multi_setopt(pool->multi, CURLMOPT_MAXCONNECTS, descriptors / 4);
    curl_multi_setopt(pool->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, descriptors / 2);
    return pool->multi != NULL;
}

static enum tide_err loop_new(tide_http_client_done done, int64_t pools_max,
                              struct tide_http_client_loop **out)
{
    struct tide_http_client_loop *loop = tide_mem_new(sizeof(*loop));
    struct epoll_event wake = {.events = EPOLLIN, .data.u64 = WAKE_EVENT};
    struct rlimit files = {0};
    bool ok;

    if (loop == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__curl_init();
    getrlimit(RLIMIT_NOFILE, &files);
    loop->done = done;
    loop->pool_count = (size_t)tide_max_i64(
        tide_min_i64((int64_t)(files.rlim_cur / POOL_DESCRIPTORS_MIN), pools_max), 1);
    loop->poll_fd = epoll_create1(EPOLL_CLOEXEC);
    loop->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    ok = epoll_ctl(loop->poll_fd, EPOLL_CTL_ADD, loop->wake_fd, &wake) == 0;
    for (size_t i = 0; ok && i < loop->pool_count; i++)
        ok = pool_init(&loop->pools[i], loop, (long)(files.rlim_cur / loop->pool_count));
    if (!ok) {
        tide_http_client_loop_free(loop);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = loop;
    return TIDE_OK;
}

enum tide_err tide_http_client_loop_new(tide_http_client_done done,
                                        struct tide_http_client_loop **out)
{
    return loop_new(done, POOLS_MAX, out);
}

enum tide_err tide_http_client_loop_new_for_server(tide_http_client_done done,
                                                   struct tide_http_client_loop **out)
{
    return loop_new(done, 1, out);
}

#define TRANSFER_OF(member) TIDE_CONTAINER_OF(member, struct transfer, node)

/* Ends a transfer that is in no list. */
static void finish(struct tide_http_client_loop *loop, struct transfer *t)
{
    struct tide_http_client_response response;
    const enum tide_err err = tide__attempt_end(&t->attempt, &response);

    loop->done(t->request.context, err, &t->diag, response.status, t->attempt.client);
    tide_http_client_free(t->attempt.client);
    tide_mem_free(t);
}

/* Returns false if there is no memory. */
static bool add_to_curl(struct transfer *t)
{
    CURL *curl = t->attempt.client->curl;

    curl_easy_setopt(curl, CURLOPT_PRIVATE, t);
    curl_easy_setopt(curl, CURLOPT_DNS_CACHE_TIMEOUT, DNS_CACHE_S);
    /* With a directory of authorities, curl would parse their bundle again for each connection. */
    curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* A timeout does not wait for a DNS lookup. */
    return curl_multi_add_handle(t->multi, curl) == CURLM_OK;
}

/* Takes the next step of a transfer that is in no list. */
static void advance(struct tide_http_client_loop *loop, struct transfer *t, enum tide__step step)
{
    while (step == TIDE__STEP_TRANSFER && !add_to_curl(t))
        step = tide__attempt_next(&t->attempt, CURLE_OUT_OF_MEMORY);
    if (step == TIDE__STEP_END)
        finish(loop, t);
    else
        tide_list_push_back(step == TIDE__STEP_WAIT ? &loop->waiting : &loop->transfers, &t->node);
}

static void cancel_all(struct tide_http_client_loop *loop, struct tide_list *list)
{
    while (list->first != NULL) {
        struct transfer *t = TRANSFER_OF(list->first);

        tide_list_remove(list, &t->node);
        t->attempt.err = TIDE_ERR_CANCELED;
        curl_multi_remove_handle(t->multi, t->attempt.client->curl);
        finish(loop, t);
    }
}

void tide_http_client_loop_free(struct tide_http_client_loop *loop)
{
    if (loop == NULL)
        return;
    cancel_all(loop, &loop->transfers);
    cancel_all(loop, &loop->waiting);
    for (size_t i = 0; i < loop->pool_count; i++)
        curl_multi_cleanup(loop->pools[i].multi);
    if (loop->poll_fd >= 0)
        close(loop->poll_fd);
    if (loop->wake_fd >= 0)
        close(loop->wake_fd);
    tide_mem_free(loop);
}

void tide_http_client_loop_start(struct tide_http_client_loop *loop,
                                 const struct tide_http_client_request *request)
{
    struct transfer *t = tide_mem_new(sizeof(*t));

    if (t == NULL || tide_http_client_new(&t->attempt.client) != TIDE_OK) {
        tide_mem_free(t);
        loop->done(request->context, TIDE_ERR_NO_MEMORY, &(struct tide_diag){""}, 0, NULL);
        return;
    }
    t->multi = loop->pools[tide_hash64(tide_slice_str(request->url), 0) % loop->pool_count].multi;
    t->request = *request;
    t->attempt.original = &t->request;
    t->attempt.diag = &t->diag;
    advance(loop, t, tide__attempt_begin(&t->attempt));
}

static void resume_waiting(struct tide_http_client_loop *loop)
{
    struct tide_list waiting = loop->waiting;

    loop->waiting = (struct tide_list){0};
    while (waiting.first != NULL) {
        struct transfer *t = TRANSFER_OF(waiting.first);

        tide_list_remove(&waiting, &t->node);
        advance(loop, t, tide__attempt_resume(&t->attempt));
    }
}

/* Handles the timeouts of a pool, and finishes its requests that have ended. */
static void pool_run(struct pool *pool, int64_t now_ms)
{
    int left;

    if (pool->timer_ms <= now_ms) {
        pool->timer_ms = INT64_MAX;
        curl_multi_socket_action(pool->multi, CURL_SOCKET_TIMEOUT, 0, &left);
    }
    for (const CURLMsg *message; (message = curl_multi_info_read(pool->multi, &left)) != NULL;) {
        const CURLcode code = message->data.result;
        CURL *curl = message->easy_handle;
        char *pointer = NULL;
        struct transfer *t;

        curl_easy_getinfo(curl, CURLINFO_PRIVATE, &pointer);
        t = (void *)pointer;
        tide__close_if_silent(curl, code);
        curl_multi_remove_handle(pool->multi, curl);
        tide_list_remove(&pool->loop->transfers, &t->node);
        advance(pool->loop, t, tide__attempt_next(&t->attempt, code));
    }
}

void tide_http_client_loop_run(struct tide_http_client_loop *loop, int64_t wait_ms)
{
    struct epoll_event events[EVENTS_MAX];
    int64_t now_ms = tide_clock_mono_ms();
    int count, left;
    eventfd_t wakes;

    wait_ms = tide_min_i64(wait_ms, loop->waiting.first != NULL ? TIDE__WAIT_MS : WAIT_MS_MAX);
    for (size_t i = 0; i < loop->pool_count; i++)
        wait_ms = tide_min_i64(wait_ms, loop->pools[i].timer_ms - now_ms);
    count = epoll_wait(loop->poll_fd, events, EVENTS_MAX, (int)tide_max_i64(wait_ms, 0));
    for (int i = 0; i < count; i++) {
        const uint64_t event = events[i].data.u64;

        if (event == WAKE_EVENT)
            eventfd_read(loop->wake_fd, &wakes);
        else /* Without flags, curl tests the socket, which it may have closed and opened again. */
            curl_multi_socket_action(loop->pools[event >> 32].multi, (int)(event & UINT32_MAX), 0,
                                     &left);
    }
    now_ms = tide_clock_mono_ms();
    for (size_t i = 0; i < loop->pool_count; i++)
        pool_run(&loop->pools[i], now_ms);
    if (now_ms >= loop->resume_ms) {
        loop->resume_ms = now_ms + TIDE__WAIT_MS;
        resume_waiting(loop);
    }
}

void tide_http_client_loop_wake(struct tide_http_client_loop *loop)
{
    eventfd_write(loop->wake_fd, 1);
}
