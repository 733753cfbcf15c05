#include "idle_private.h"

#include "tide/base/assert.h"
#include "tide/base/worker.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#define UNWATCHED UINT64_MAX

/* Guards the list and its entries. The lock of a worker is taken under it. */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct tide__idle_watch *watches;
/* Sequentially consistent, so that an iteration that sees a check sees all that came before it. */
static _Atomic uint64_t last_check;

/* An iteration that answers a check. */
struct iteration {
    uint64_t check;
    char note[TIDE__IDLE_NOTE_BYTES]; /* Empty: the worker has not called itself busy. */
};
static thread_local struct iteration *present;

/* ---- Workers ---- */

void tide__idle_watch_init(struct tide__idle_watch *watch, struct tide_worker *worker)
{
    watch->worker = worker;
    atomic_init(&watch->passed, UNWATCHED);
}

void tide__idle_watch_add(struct tide__idle_watch *watch, const char *name)
{
    pthread_mutex_lock(&lock);
    TIDE_ASSERT(watch->name == NULL);
    watch->name = name;
    watch->next = watches;
    watches = watch;
    /* The earlier checks have not woken this worker, so they do not wait for it. */
    atomic_store_explicit(&watch->passed, atomic_load(&last_check), memory_order_relaxed);
    pthread_mutex_unlock(&lock);
}

void tide__idle_watch_remove(struct tide__idle_watch *watch)
{
    struct tide__idle_watch **link = &watches;

    if (atomic_load_explicit(&watch->passed, memory_order_relaxed) == UNWATCHED)
        return;
    pthread_mutex_lock(&lock);
    while (*link != NULL && *link != watch)
        link = &(*link)->next;
    if (*link != NULL)
        *link = watch->next;
    atomic_store_explicit(&watch->passed, UNWATCHED, memory_order_relaxed);
    pthread_mutex_unlock(&lock);
}

int64_t tide__idle_iterate(struct tide__idle_watch *watch, int64_t (*turn)(void *context),
                           void *context)
{
    struct iteration iteration;
    int64_t wait_ms;

    iteration.check = atomic_load(&last_check);
    if (iteration.check <= atomic_load_explicit(&watch->passed, memory_order_relaxed))
        return turn(context);
    iteration.note[0] = '\0';
    present = &iteration;
    wait_ms = turn(context);
    present = NULL;

    pthread_mutex_lock(&lock);
    memcpy(watch->note, iteration.note, strlen(iteration.note) + 1);
    /* Another thread of the worker may have passed a later check meanwhile. */
    if (wait_ms > 0 && iteration.note[0] == '\0' &&
        iteration.check > atomic_load_explicit(&watch->passed, memory_order_relaxed))
        atomic_store_explicit(&watch->passed, iteration.check, memory_order_relaxed);
    pthread_mutex_unlock(&lock);
    return wait_ms;
}

uint64_t tide_idle_check(void)
{
    return present == NULL ? 0 : present->check;
}

void tide_idle_note_busy(const char *format, ...)
{
    va_list arguments;

    if (present == NULL || present->note[0] != '\0')
        return;
    va_start(arguments, format);
    (void)vsnprintf(present->note, sizeof(present->note), format, arguments);
    va_end(arguments);
    TIDE_ASSERT(present->note[0] != '\0');
}

/* ---- Checks ---- */

uint64_t tide_idle_check_begin(void)
{
    uint64_t check;

    pthread_mutex_lock(&lock);
    check = atomic_fetch_add(&last_check, 1) + 1;
    for (struct tide__idle_watch *watch = watches; watch != NULL; watch = watch->next)
        tide_worker_wake(watch->worker);
    pthread_mutex_unlock(&lock);
    return check;
}

enum tide_err tide_idle_check_poll(uint64_t check, struct tide_diag *diag)
{
    char busy[sizeof(diag->text)] = "";

    if (check == 0 || check > atomic_load(&last_check))
        return tide_diag_err(diag, TIDE_ERR_NOT_FOUND, "the idle check is unknown");
    pthread_mutex_lock(&lock);
    for (const struct tide__idle_watch *watch = watches; watch != NULL; watch = watch->next) {
        const size_t len = strlen(busy);

        if (atomic_load_explicit(&watch->passed, memory_order_relaxed) >= check)
            continue;
        (void)snprintf(busy + len, sizeof(busy) - len, "%s%s (%s)", len > 0 ? ", " : "",
                       watch->name, watch->note[0] != '\0' ? watch->note : "running");
    }
    pthread_mutex_unlock(&lock);
    return busy[0] == '\0' ? TIDE_OK : tide_diag_err(diag, TIDE_ERR_BUSY, "%s", busy);
}
