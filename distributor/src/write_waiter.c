/* Writes that this process makes itself, and waits for. */
#include "request_private.h"

static void wake_waiter(void *context, int status, const char *content_type, struct tide_buf *body)
{
    struct tide__write_waiter *waiter = context;

    (void)content_type;
    tide_buf_deinit(body);
    pthread_mutex_lock(&waiter->lock);
    waiter->status = status;
    pthread_cond_signal(&waiter->responded);
    pthread_mutex_unlock(&waiter->lock);
}

struct tide__write_caller tide__waiting_caller(struct tide__write_waiter *waiter,
                                               const char *sender)
{
    *waiter = (struct tide__write_waiter){PTHREAD_MUTEX_INITIALIZER, PTHREAD_COND_INITIALIZER, 0};
    return (struct tide__write_caller){.context = waiter,
                                       .respond = wake_waiter,
                                       .address = tide_slice_str(sender),
                                       .agent = tide_slice_str(sender),
                                       .is_self = true};
}

int tide__write_wait(struct tide__write_waiter *waiter)
{
    pthread_mutex_lock(&waiter->lock);
    while (waiter->status == 0)
        pthread_cond_wait(&waiter->responded, &waiter->lock);
    pthread_mutex_unlock(&waiter->lock);
    pthread_cond_destroy(&waiter->responded);
    pthread_mutex_destroy(&waiter->lock);
    return waiter->status;
}
