#include "tide/http/client_loop.h"

#include "client_private.h"

#include "tide/base/clock.h"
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

struct tide_http_client_loop {
    CURLM *multi;
    int poll_fd, wake_fd;
    int64_t timer_ms; /* When curl wants to be called, by the monotonic clock. */
    tide_http_client_done done;
    struct tide_list transfers;
};

struct transfer {
    struct tide_list_node node;
    struct tide_http_client_request request;
    struct tide__attempt attempt;
    struct tide_diag diag;
};

static int on_socket(CURL *curl, curl_socket_t fd, int what, void *context, void *unused)
{
    const struct tide_http_client_loop *loop = context;
    struct epoll_event event = {.events = ((what & CURL_POLL_IN) != 0 ? EPOLLIN : 0u) |
                                          ((what & CURL_POLL_OUT) != 0 ? EPOLLOUT : 0u),
                                .data.fd = fd};

    (void)curl, (void)unused;
    if (what == CURL_POLL_REMOVE)
        epoll_ctl(loop->poll_fd, EPOLL_CTL_DEL, fd, NULL);
    else if (epoll_ctl(loop->poll_fd, EPOLL_CTL_ADD, fd, &event) != 0)
        epoll_ctl(loop->poll_fd, EPOLL_CTL_MOD, fd, &event);
    return 0; /* After a failure this request times out. An error would end all of them. */
}

static int on_timer(CURLM *multi, long after_ms, void *context)
{
    struct tide_http_client_loop *loop = context;

    (void)multi;
    loop->timer_ms = after_ms < 0 ? INT64_MAX : tide_clock_mono_ms() + after_ms;
    return 0;
}

enum tide_err tide_http_client_loop_new(tide_http_client_done done,
                                        struct tide_http_client_loop **out)
{
    struct tide_http_client_loop *loop = tide_mem_new(sizeof(*loop));
    struct epoll_event wake = {.events = EPOLLIN};
    struct rlimit files = {0};

    if (loop == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide__curl_init();
    loop->done = done;
    loop->timer_ms = INT64_MAX;
    loop->multi = curl_multi_init();
    loop->poll_fd = epoll_create1(EPOLL_CLOEXEC);
    loop->wake_fd = wake.data.fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (loop->multi == NULL || epoll_ctl(loop->poll_fd, EPOLL_CTL_ADD, loop->wake_fd, &wake) != 0) {
        tide_http_client_loop_free(loop);
        return TIDE_ERR_NO_MEMORY;
    }
    curl_multi_setopt(loop->multi, CURLMOPT_SOCKETFUNCTION, on_socket);
    curl_multi_setopt(loop->multi, CURLMOPT_SOCKETDATA, loop);
    curl_multi_setopt(loop->multi, CURLMOPT_TIMERFUNCTION, on_timer);
    curl_multi_setopt(loop->multi, CURLMOPT_TIMERDATA, loop);
    /* The rest of the process needs descriptors, too. */
    getrlimit(RLIMIT_NOFILE, &files);
    curl_multi_setopt(loop->multi, CURLMOPT_MAXCONNECTS, (long)(files.rlim_cur / 4));
    curl_multi_setopt(loop->multi, CURLMOPT_MAX_TOTAL_CONNECTIONS, (long)(files.rlim_cur / 2));
    *out = loop;
    return TIDE_OK;
}

static void finish(struct tide_http_client_loop *loop, struct transfer *t, CURLcode code)
{
    struct tide_http_client_response response;
    const enum tide_err err = tide__attempt_end(&t->attempt, code, &response);

    curl_multi_remove_handle(loop->multi, t->attempt.client->curl);
    tide_list_remove(&loop->transfers, &t->node);
    loop->done(t->request.context, err, &t->diag, response.status, t->attempt.client);
    tide_http_client_free(t->attempt.client);
    tide_mem_free(t);
}

void tide_http_client_loop_free(struct tide_http_client_loop *loop)
{
    if (loop == NULL)
        return;
    while (loop->transfers.first != NULL) {
        struct transfer *t = TIDE_CONTAINER_OF(loop->transfers.first, struct transfer, node);

        t->attempt.err = TIDE_ERR_CANCELED;
        finish(loop, t, CURLE_OK);
    }
    curl_multi_cleanup(loop->multi);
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
    CURL *curl;

    if (t == NULL || tide_http_client_new(&t->attempt.client) != TIDE_OK) {
        tide_mem_free(t);
        loop->done(request->context, TIDE_ERR_NO_MEMORY, &(struct tide_diag){""}, 0, NULL);
        return;
    }
    t->request = *request;
    t->attempt.request = &t->request;
    t->attempt.diag = &t->diag;
    tide_list_push_back(&loop->transfers, &t->node);
    tide__attempt_begin(&t->attempt);
    curl = t->attempt.client->curl;
    curl_easy_setopt(curl, CURLOPT_PRIVATE, t);
    curl_easy_setopt(curl, CURLOPT_DNS_CACHE_TIMEOUT, DNS_CACHE_S);
    /* With a directory of authorities, curl would parse their bundle again for each connection. */
    curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    curl_easy_setopt(curl, CURLOPT_QUICK_EXIT, 1L); /* A timeout does not wait for a DNS lookup. */
    if (t->attempt.err != TIDE_OK || curl_multi_add_handle(loop->multi, curl) != CURLM_OK)
        finish(loop, t, CURLE_OUT_OF_MEMORY);
}

void tide_http_client_loop_run(struct tide_http_client_loop *loop, int64_t wait_ms)
{
    struct epoll_event events[EVENTS_MAX];
    int count, left;
    eventfd_t wakes;

    wait_ms =
        tide_min_i64(tide_min_i64(wait_ms, WAIT_MS_MAX), loop->timer_ms - tide_clock_mono_ms());
    count = epoll_wait(loop->poll_fd, events, EVENTS_MAX, (int)tide_max_i64(wait_ms, 0));
    for (int i = 0; i < count; i++) {
        if (events[i].data.fd == loop->wake_fd)
            eventfd_read(loop->wake_fd, &wakes);
        else /* Without flags, curl tests the socket, which it may have closed and opened again. */
            curl_multi_socket_action(loop->multi, events[i].data.fd, 0, &left);
    }
    if (loop->timer_ms <= tide_clock_mono_ms()) {
        loop->timer_ms = INT64_MAX;
        curl_multi_socket_action(loop->multi, CURL_SOCKET_TIMEOUT, 0, &left);
    }
    for (const CURLMsg *message; (message = curl_multi_info_read(loop->multi, &left)) != NULL;) {
        char *transfer = NULL;

        curl_easy_getinfo(message->easy_handle, CURLINFO_PRIVATE, &transfer);
        finish(loop, (void *)transfer, message->data.result);
    }
}

void tide_http_client_loop_wake(struct tide_http_client_loop *loop)
{
    eventfd_write(loop->wake_fd, 1);
}
