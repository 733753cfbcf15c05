#include "flush_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/command/api.h"

#include <math.h>
#include <pthread.h>

#define TIMEOUT_MS 1800000
#define READ_EACH_MS 1000
#define NAP_MS 20

struct flush {
    const struct tide_loadtest_store *store;
    int64_t delay_ms;
    pthread_t thread;
    atomic_bool canceled, is_pending;
    bool has_happened;
};

/* Waits, and returns whether to go on. */
static bool pause_ms(const struct flush *f, int64_t ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + ms;

    while (!atomic_load(&f->canceled) && tide_clock_mono_ms() < until_ms)
        tide_clock_sleep_ms(NAP_MS);
    return !atomic_load(&f->canceled);
}

static bool request(const struct flush *f, struct tide_api *api)
{
    bool is_done = pause_ms(f, f->delay_ms);

    for (const char *const *path = f->store->kind->flush_paths; is_done && *path != NULL; path++)
        is_done = tide_api_post(api, *path, NULL) == TIDE_OK;
    return is_done;
}

static bool observe(const struct flush *f, struct tide_api *api)
{
    const char *counter = f->store->kind->flush_counter;
    double first = NAN;

    do {
        const double count =
            tide_api_get(api, "/metrics", NULL) == TIDE_OK ? tide_api_metric(api, counter) : NAN;

        if (count > first)
            return true;
        first = fmin(first, count);
    } while (pause_ms(f, READ_EACH_MS));
    return false;
}

static void *work(void *context)
{
    struct flush *f = context;
    struct tide_client_options client = f->store->reader;
    struct tide_api api;

    client.timeout_ms = TIMEOUT_MS;
    client.canceled = &f->canceled;
    if (tide_api_open(&client, "", &api, NULL) == TIDE_OK)
        f->has_happened = atomic_load(&f->is_pending)
                              ? request(f, &api)
                              : f->store->kind->flush_counter != NULL && observe(f, &api);
    tide_api_close(&api);
    atomic_store(&f->is_pending, false);
    return NULL;
}

struct flush *tide__flush_begin(const struct tide_loadtest_store *store, int64_t delay_ms)
{
    struct flush *f = tide_mem_new(sizeof(*f));

    if (f == NULL)
        return NULL;
    f->store = store;
    f->delay_ms = delay_ms;
    atomic_init(&f->is_pending, store->kind->flush_paths[0] != NULL);
    if (pthread_create(&f->thread, NULL, work, f) == 0)
        return f;
    tide_mem_free(f);
    return NULL;
}

bool tide__flush_is_pending(const struct flush *f)
{
    return f != NULL && atomic_load(&f->is_pending);
}

bool tide__flush_end(struct flush *f)
{
    bool has_happened;

    if (f == NULL)
        return false;
    atomic_store(&f->canceled, true);
    pthread_join(f->thread, NULL);
    has_happened = f->has_happened;
    tide_mem_free(f);
    return has_happened;
}
