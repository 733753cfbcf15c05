#include "sender_private.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/cond.h"
#include "tide/base/integer.h"
#include "tide/base/mem.h"
#include "tide/loadgen/body.h"
#include "tide/loadtest/store.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define PAUSE_MS_FIRST 50
#define PAUSE_MS_MAX 5000
/* Threads look this often whether they shall stop. */
#define NAP_NS INT64_C(100000000)
#define ALLOWED_NAP_MS 10
#define NEVER_DUE INT64_MAX

/* Series that are sent together, with their body. */
struct batch {
    uint32_t target; /* The first series: an index in the worker's targets, and its number there. */
    uint32_t k;
    uint32_t series_count;
    uint32_t first_scrape;
    struct tide_fleet_schedule schedule;
    int64_t offset_ms;    /* Within the interval, of its last instance. */
    uint32_t counted;     /* Series whose samples count as sender_stats.counted. */
    uint32_t each;        /* Samples of a series that the body has room for. */
    uint64_t generations; /* Sum over all targets: shows whether one has been replaced. */
    bool is_reused;       /* Otherwise it has no body, and is encoded for each request. */
    struct tide_body body;
};

struct worker {
    struct sender *sender;
    pthread_t thread;
    struct tide_client *client;
    struct tide_fleet_target *targets; /* By group, and by their time within the interval. */
    uint64_t series_count;
    struct batch *batches;
    size_t batch_count;
    size_t batch_capacity;
    struct tide_body_scratch scratch;
    struct tide_request request;
    enum tide_err err;

    /* Relaxed: statistics, they order nothing. */
    atomic_uint_least64_t requests, samples, counted, bytes, retries, failures, lost_samples;
    atomic_int_least64_t waiting_ns;
    /* When it was last on time, and how long it has been making bodies since. */
    atomic_int_least64_t on_time_ns, making_ns;
    atomic_uint_least32_t scrapes_done, scrapes_begun;
    atomic_int_least64_t due_ns; /* When the next request has to be sent, or NEVER_DUE. */
    struct latencies latencies;
};

struct sender {
    struct sender_options options;
    struct worker *workers;
    uint32_t started;
    int64_t start_ns;

    pthread_mutex_t lock; /* Guards the fields up to the blank line. Not held during I/O. */
    pthread_cond_t changed;
    uint32_t ready;
    bool go;
    uint32_t finished;
    int64_t end_ns;
    char failure[256];
    bool has_failed;

    atomic_uint_least32_t allowed_scrapes;
    atomic_bool stop;     /* Relaxed: it is only a wish. */
    atomic_bool canceled; /* Ends requests as well. */
};

#define ADD(counter, n) ((void)atomic_fetch_add_explicit(&(counter), n, memory_order_relaxed))
#define STORE(gauge, n) atomic_store_explicit(&(gauge), n, memory_order_relaxed)
#define LOAD(counter) atomic_load_explicit(&(counter), memory_order_relaxed)

/* ---- Bodies ---- */

static uint32_t series_of(const struct worker *w, uint32_t target)
{
    return tide_fleet_series_of(&w->sender->options.fleet, w->targets[target].index);
}

/* Goes through the series of a batch. */
struct cursor {
    uint32_t target;
    uint32_t k;
    uint32_t targets_before; /* Targets of the batch before this one. */
};

static struct cursor cursor_of(const struct batch *b)
{
    return (struct cursor){.target = b->target, .k = b->k};
}

static void cursor_next(const struct worker *w, struct cursor *c)
{
    if (++c->k < series_of(w, c->target))
        return;
    c->k = 0;
    c->target++;
    c->targets_before++;
}

static uint32_t last_target(const struct worker *w, const struct batch *b)
{
    uint32_t target = b->target;
    uint32_t series = b->k + b->series_count;

    for (; series > series_of(w, target); target++)
        series -= series_of(w, target);
    return target;
}

static uint64_t generations_of(const struct worker *w, const struct batch *b, uint32_t scrape)
{
    const struct tide_fleet *fleet = &w->sender->options.fleet;
    uint32_t last;
    uint64_t sum = 0;

    if (fleet->churn_per_hour <= 0 && fleet->rollout_scrapes == 0)
        return 0;
    last = last_target(w, b);
    for (uint32_t t = b->target; t <= last; t++)
        sum += tide_fleet_generation(fleet, w->targets[t].index, scrape);
    return sum;
}

/* Returns an instance of the worker in the generation that it has at a scrape. */
static const struct tide_fleet_target *target_at(struct worker *w, uint32_t i, uint32_t scrape)
{
    struct tide_fleet_target *target = &w->targets[i];
    const uint32_t generation = tide_fleet_generation(target->fleet, target->index, scrape);

    if (generation != target->generation)
        tide_fleet_target_init(target->fleet, target->index, generation, target);
    return target;
}

/* Encodes the labels, unless the body has them already. */
static enum tide_err prepare(struct worker *w, struct batch *b, uint32_t scrape, uint32_t each)
{
    uint64_t generations = generations_of(w, b, scrape);
    struct cursor c = cursor_of(b);

    if (b->each == each && b->generations == generations)
        return TIDE_OK;
    tide_body_deinit(&b->body);
    tide_body_begin(&w->scratch);
    for (uint32_t i = 0; i < b->series_count; i++, cursor_next(w, &c)) {
        struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
        const size_t count = tide_fleet_labels(target_at(w, c.target, scrape), c.k, pairs);

        tide_body_series(&w->scratch, (struct tide_labels){pairs, count}, c.targets_before * each,
                         each);
    }
    b->each = each;
    b->generations = generations;
    return tide_body_end(&w->scratch, &b->body);
}

static void fill(const struct worker *w, struct batch *b, uint32_t scrape)
{
    const struct tide_fleet *fleet = &w->sender->options.fleet;
    struct cursor c = cursor_of(b);
    uint32_t current = UINT32_MAX;
    uint32_t value = 0;

    for (uint32_t i = 0; i < b->series_count; i++, cursor_next(w, &c)) {
        const struct tide_fleet_target *target = &w->targets[c.target];

        for (uint32_t s = 0; current != c.target && s < b->each; s++)
            tide_body_set_time(&b->body, c.targets_before * b->each + s,
                               tide_fleet_time_ms(fleet, target->index, scrape + s));
        current = c.target;
        for (uint32_t s = 0; s < b->each; s++)
            tide_body_set_value(&b->body, value++,
                                tide_value_bits(tide_fleet_value(target, c.k, scrape + s)));
    }
}

static enum tide_err encode(struct worker *w, struct batch *b, uint32_t scrape, uint32_t each,
                            struct tide_slice *out)
{
    const struct tide_fleet *fleet = &w->sender->options.fleet;
    struct cursor c = cursor_of(b);

    b->each = each;
    tide_request_begin(&w->request, w->sender->options.protocol);
    for (uint32_t i = 0; i < b->series_count; i++, cursor_next(w, &c)) {
        const struct tide_fleet_target *target = target_at(w, c.target, scrape);
        const bool is_histogram = tide_fleet_is_histogram(target, c.k);
        struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
        struct tide_fleet_histogram room;

        tide_request_series(&w->request,
                            (struct tide_labels){pairs, tide_fleet_labels(target, c.k, pairs)},
                            is_histogram);
        for (uint32_t s = scrape; s < scrape + each; s++) {
            const int64_t ts_ms = tide_fleet_time_ms(fleet, target->index, s);

            if (is_histogram)
                tide_request_histogram(&w->request, ts_ms,
                                       tide_fleet_histogram(target, c.k, s, &room));
            else
                tide_request_float(&w->request, ts_ms, tide_fleet_value(target, c.k, s));
        }
    }
    return tide_request_end(&w->request, out);
}

static enum tide_err make_body(struct worker *w, struct batch *b, uint32_t scrape, uint32_t each,
                               struct tide_slice *out)
{
    enum tide_err err;

    if (!b->is_reused)
        return encode(w, b, scrape, each, out);
    err = prepare(w, b, scrape, each);
    if (err == TIDE_OK)
        fill(w, b, scrape);
    *out = (struct tide_slice){b->body.bytes, b->body.len};
    return err;
}

/* ---- Sending ---- */

static bool stops(const struct sender *s)
{
    return LOAD(s->stop);
}

static void sleep_until(const struct sender *s, int64_t at_ns)
{
    int64_t left;

    while (!stops(s) && (left = at_ns - tide_clock_mono_ns()) > 0) {
        if (left > NAP_NS)
            left = NAP_NS;
        nanosleep(&(struct timespec){.tv_nsec = (long)left}, NULL);
    }
}

static void note_failure(struct sender *s, const struct tide_client_answer *answer, bool is_final)
{
    const struct tide_slice text = tide_slice_cut_utf8(tide_slice_str(answer->text), 230);

    pthread_mutex_lock(&s->lock);
    if (!s->has_failed && answer->status >= 300 && answer->status < 500 && answer->status != 429)
        (void)snprintf(s->failure, sizeof(s->failure), "status %ld: %.*s", answer->status,
                       TIDE_SLICE_ARGS(text));
    else if (!s->has_failed)
        (void)snprintf(s->failure, sizeof(s->failure), "%.*s", TIDE_SLICE_ARGS(text));
    s->has_failed = s->has_failed || is_final;
    pthread_mutex_unlock(&s->lock);
}

/* Sends a body until it is acknowledged, rejected permanently, or tried long enough. */
static void send_body(struct worker *w, const struct batch *b, struct tide_slice body,
                      int64_t due_ns)
{
    const struct sender_options *o = &w->sender->options;
    const int64_t give_up_ns = tide_clock_mono_ns() + o->retry_for_ms * 1000000;
    const uint64_t samples = (uint64_t)b->series_count * b->each;

    tide_loadtest_store_use_tenant(w->client, &o->client,
                                   tide_fleet_tenant(&o->fleet, w->targets[b->target].index));
    for (uint32_t retries = 0;; retries++) {
        int64_t pause_ms = tide_backoff_ms(retries, PAUSE_MS_FIRST, PAUSE_MS_MAX);
        int64_t start_ns = tide_clock_mono_ns();
        struct tide_client_answer answer;
        enum tide_err err = tide_client_post(w->client, o->path, body, NULL, &answer, NULL);
        int64_t end_ns = tide_clock_mono_ns();

        ADD(w->waiting_ns, end_ns - start_ns);
        /* A receiver that knows only 1.0 may take 2.0 for an empty request. */
        if (err == TIDE_OK && answer.status < 300 && o->protocol == TIDE_REQUEST_REMOTE_WRITE_2 &&
            tide_client_header(w->client, "X-Prometheus-Remote-Write-Samples-Written")[0] == '\0') {
            (void)snprintf(answer.text, sizeof(answer.text),
                           "the store does not support remote write 2.0");
        } else if (err == TIDE_OK && answer.status < 300) {
            ADD(w->requests, 1);
            ADD(w->samples, samples);
            ADD(w->counted, (uint64_t)b->counted * b->each);
            ADD(w->bytes, body.len);
            tide__latencies_observe(&w->latencies, end_ns - (o->on_time ? due_ns : start_ns));
            return;
        }
        if (err == TIDE_ERR_CANCELED) /* Whether the server has it is unknown. */
            return;
        if (err == TIDE_OK || end_ns >= give_up_ns) {
            note_failure(w->sender, &answer, true);
            ADD(w->failures, 1);
            ADD(w->lost_samples, samples);
            return;
        }
        note_failure(w->sender, &answer, false);
        ADD(w->retries, 1);
        if (answer.retry_after_s > 0 && answer.retry_after_s < 3600)
            pause_ms = answer.retry_after_s * 1000;
        sleep_until(w->sender, end_ns + pause_ms * 1000000);
        if (stops(w->sender)) /* The same. */
            return;
    }
}

/* Returns when a request is due whose last samples are those of this scrape, or NEVER_DUE. */
static int64_t due_ns(const struct worker *w, const struct batch *b, uint32_t scrape,
                      uint64_t samples_before)
{
    const struct sender *s = w->sender;
    const struct sender_options *o = &s->options;
    double share;

    if (o->on_time)
        return s->start_ns + (scrape * o->fleet.interval_ms + b->offset_ms) * 1000000;
    if (o->rate <= 0)
        return NEVER_DUE;
    share = o->rate * (double)w->series_count / (double)o->fleet.series_count;
    return s->start_ns + (int64_t)((double)samples_before / share * 1e9);
}

static enum tide_err send_all(struct worker *w)
{
    struct sender *s = w->sender;
    const uint32_t scrape_count = s->options.scrape_count;
    uint64_t samples = 0;
    enum tide_err err = TIDE_OK;

    STORE(w->on_time_ns, tide_clock_mono_ns());
    for (uint32_t scrape = 0, each; scrape < scrape_count; scrape += each) {
        each = s->options.scrapes_at_once;
        if (each > scrape_count - scrape)
            each = scrape_count - scrape;
        for (size_t i = 0; i < w->batch_count; i++) {
            struct batch *b = &w->batches[i];
            const int64_t due = due_ns(w, b, scrape + each - 1, samples);
            struct tide_slice body;
            int64_t start_ns;

            if (scrape < b->first_scrape || scrape % b->schedule.stride != b->schedule.phase)
                continue;
            STORE(w->due_ns, due);
            while (scrape >= LOAD(s->allowed_scrapes) && !stops(s))
                tide_clock_sleep_ms(ALLOWED_NAP_MS);
            start_ns = tide_clock_mono_ns();
            err = make_body(w, b, scrape, each, &body);
            if (err != TIDE_OK)
                return err;
            ADD(w->making_ns, tide_clock_mono_ns() - start_ns);
            if (due != NEVER_DUE && due > tide_clock_mono_ns()) {
                STORE(w->making_ns, 0);
                STORE(w->on_time_ns, due);
                sleep_until(s, due);
            }
            if (stops(s))
                return TIDE_OK;
            STORE(w->scrapes_begun, scrape + each);
            send_body(w, b, body, due);
            samples += (uint64_t)b->series_count * each;
        }
        STORE(w->scrapes_done, scrape + each);
    }
    return TIDE_OK;
}

/* ---- Threads ---- */

/* Only instances of the same group can share a request. */
static uint64_t group_of(const struct sender_options *o, uint32_t target)
{
    const struct tide_fleet_schedule schedule = tide_fleet_schedule(&o->fleet, target);
    const uint32_t key[] = {tide_fleet_tenant(&o->fleet, target), target < o->resumed_targets,
                            schedule.stride, schedule.phase};

    return tide_hash64(TIDE_MAP_KEY(key), 0);
}

static int batch_order(const void *a, const void *b)
{
    const struct batch *x = a, *y = b;

    if (x->offset_ms != y->offset_ms)
        return x->offset_ms < y->offset_ms ? -1 : 1;
    if (x->target != y->target)
        return x->target < y->target ? -1 : 1;
    return (x->k > y->k) - (x->k < y->k);
}

static enum tide_err add_batches(struct worker *w)
{
    const struct sender_options *o = &w->sender->options;
    uint32_t series_max = o->samples_per_request / o->scrapes_at_once;
    uint32_t each = o->scrapes_at_once < o->scrape_count ? o->scrapes_at_once : o->scrape_count;
    struct cursor c = {0};
    enum tide_err err = TIDE_OK;

    if (series_max == 0)
        series_max = 1;
    for (uint64_t left = w->series_count; err == TIDE_OK && left > 0;) {
        const uint32_t first = w->targets[c.target].index;
        struct batch b = {.target = c.target,
                          .k = c.k,
                          .schedule = tide_fleet_schedule(&o->fleet, first),
                          .is_reused = o->protocol == TIDE_REQUEST_REMOTE_WRITE_1,
                          .first_scrape = first < o->resumed_targets ? o->resumed_scrape : 0};
        bool is_same_group = true;

        while (b.series_count < series_max && is_same_group) {
            const struct tide_fleet_target *target = &w->targets[c.target];

            b.counted +=
                tide_slice_eq(tide_fleet_metric(target, c.k), tide_fleet_metric(target, 0));
            b.is_reused = b.is_reused && !tide_fleet_is_histogram(target, c.k);
            cursor_next(w, &c);
            b.series_count++;
            left--;
            is_same_group = left > 0 && (c.k > 0 || group_of(o, w->targets[c.target].index) ==
                                                        group_of(o, first));
        }
        b.offset_ms = tide_fleet_offset_ms(&o->fleet, w->targets[last_target(w, &b)].index);
        err = tide_mem_grow((void **)&w->batches, &w->batch_capacity, w->batch_count + 1,
                            sizeof(*w->batches));
        if (err != TIDE_OK)
            return err;
        w->batches[w->batch_count++] = b;
        if (b.is_reused)
            err = prepare(w, &w->batches[w->batch_count - 1], b.first_scrape, each);
    }
    tide_sort(w->batches, w->batch_count, sizeof(*w->batches), batch_order);
    return err;
}

static void *work(void *context)
{
    struct worker *w = context;
    struct sender *s = w->sender;

    w->err = add_batches(w);
    pthread_mutex_lock(&s->lock);
    s->ready++;
    pthread_cond_broadcast(&s->changed);
    while (!s->go)
        pthread_cond_wait(&s->changed, &s->lock);
    pthread_mutex_unlock(&s->lock);
    if (w->err == TIDE_OK)
        w->err = send_all(w);
    pthread_mutex_lock(&s->lock);
    s->finished++;
    s->end_ns = tide_clock_mono_ns();
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    return NULL;
}

struct moment {
    int64_t time_ms;
    uint32_t target;
    uint64_t group;
};

static int moment_order(const void *a, const void *b)
{
    const struct moment *x = a;
    const struct moment *y = b;

    if (x->group != y->group)
        return x->group < y->group ? -1 : 1;
    if (x->time_ms != y->time_ms)
        return x->time_ms < y->time_ms ? -1 : 1;
    return (x->target > y->target) - (x->target < y->target);
}

/* Gives a worker every n-th instance. */
static enum tide_err add_targets(struct worker *w, uint32_t index)
{
    const struct sender_options *o = &w->sender->options;
    const uint32_t first = o->part + index * o->part_count, stride = o->connections * o->part_count;
    const uint32_t count = (tide_fleet_target_count(&o->fleet) - first - 1) / stride + 1;
    struct moment *moments = tide_mem_array(count, sizeof(*moments));

    w->targets = tide_mem_array(count, sizeof(*w->targets));
    if (moments == NULL || w->targets == NULL) {
        tide_mem_free(moments);
        return TIDE_ERR_NO_MEMORY;
    }
    for (uint32_t i = 0, target = first; i < count; i++, target += stride)
        moments[i] =
            (struct moment){tide_fleet_offset_ms(&o->fleet, target), target, group_of(o, target)};
    qsort(moments, count, sizeof(*moments), moment_order);
    for (uint32_t i = 0; i < count; i++) {
        tide_fleet_target_init(&o->fleet, moments[i].target, 0, &w->targets[i]);
        w->series_count += series_of(w, i);
    }
    tide_mem_free(moments);
    return TIDE_OK;
}

enum tide_err tide__sender_new(const struct sender_options *options, struct sender **out,
                               struct tide_diag *diag)
{
    const uint32_t parts = options->part_count > 0 ? options->part_count : 1;
    const uint32_t targets =
        (tide_fleet_target_count(&options->fleet) + parts - 1 - options->part) / parts;
    struct sender *s = tide_mem_new(sizeof(*s));
    enum tide_err err;

    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->options = *options;
    s->options.client.body = options->protocol == TIDE_REQUEST_OTLP ? TIDE_CLIENT_BODY_PROTOBUF
                             : options->protocol == TIDE_REQUEST_REMOTE_WRITE_2
                                 ? TIDE_CLIENT_BODY_SAMPLES_2
                                 : TIDE_CLIENT_BODY_SAMPLES;
    s->options.client.retry_for_ms = 0;
    s->options.client.canceled = &s->canceled;
    pthread_mutex_init(&s->lock, NULL);
    tide_cond_init(&s->changed);
    atomic_init(&s->allowed_scrapes, UINT32_MAX);
    s->options.part_count = parts;
    if (s->options.connections > targets)
        s->options.connections = targets;
    s->workers = tide_mem_array(s->options.connections, sizeof(*s->workers));
    err = s->workers == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    for (uint32_t i = 0; err == TIDE_OK && i < s->options.connections; i++) {
        struct worker *w = &s->workers[i];

        w->sender = s;
        err = add_targets(w, i);
        if (err == TIDE_OK)
            err = tide_client_new(&s->options.client, &w->client, diag);
        if (err == TIDE_OK && pthread_create(&w->thread, NULL, work, w) != 0)
            err = TIDE_ERR_NO_MEMORY;
        s->started += err == TIDE_OK;
    }
    pthread_mutex_lock(&s->lock);
    while (s->ready < s->started)
        pthread_cond_wait(&s->changed, &s->lock);
    pthread_mutex_unlock(&s->lock);
    for (uint32_t i = 0; err == TIDE_OK && i < s->started; i++)
        err = s->workers[i].err;
    if (err != TIDE_OK) {
        enum tide_err stopped = tide__sender_stop(s, true);

        (void)stopped; /* The first error is the cause. */
        tide__sender_free(s);
        return err;
    }
    *out = s;
    return TIDE_OK;
}

void tide__sender_allow(struct sender *s, uint32_t scrapes)
{
    STORE(s->allowed_scrapes, scrapes);
}

void tide__sender_go(struct sender *s, int64_t start_ms, int64_t late_ms)
{
    struct tide_fleet *fleet = &s->options.fleet;

    pthread_mutex_lock(&s->lock);
    fleet->start_ms = start_ms - (int64_t)fleet->scrapes_before * fleet->interval_ms;
    s->start_ns = tide_clock_mono_ns() - late_ms * 1000000;
    for (uint32_t i = 0; i < s->started; i++)
        STORE(s->workers[i].due_ns, s->start_ns);
    s->go = true;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

bool tide__sender_wait(struct sender *s, int64_t wait_ms)
{
    const int64_t until_ms = tide_clock_mono_ms() + wait_ms;
    bool finished;

    pthread_mutex_lock(&s->lock);
    while (s->finished < s->started && tide_cond_wait_until(&s->changed, &s->lock, until_ms))
        continue;
    finished = s->finished == s->started;
    pthread_mutex_unlock(&s->lock);
    return finished;
}

double tide__sender_seconds(struct sender *s)
{
    double seconds;

    pthread_mutex_lock(&s->lock);
    seconds = (double)(s->end_ns - s->start_ns) / 1e9;
    pthread_mutex_unlock(&s->lock);
    return seconds;
}

enum tide_err tide__sender_stop(struct sender *s, bool at_once)
{
    enum tide_err err = TIDE_OK;

    atomic_store(&s->canceled, at_once);
    atomic_store_explicit(&s->stop, true, memory_order_relaxed);
    pthread_mutex_lock(&s->lock);
    s->go = true;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
    for (uint32_t i = 0; i < s->started; i++) {
        pthread_join(s->workers[i].thread, NULL);
        if (err == TIDE_OK)
            err = s->workers[i].err;
    }
    s->started = 0;
    return err;
}

void tide__sender_free(struct sender *s)
{
    if (s == NULL)
        return;
    TIDE_ASSERT(s->started == 0);
    for (uint32_t i = 0; s->workers != NULL && i < s->options.connections; i++) {
        struct worker *w = &s->workers[i];

        for (size_t b = 0; b < w->batch_count; b++)
            tide_body_deinit(&w->batches[b].body);
        tide_mem_free(w->batches);
        tide_mem_free(w->targets);
        tide_body_scratch_deinit(&w->scratch);
        tide_request_deinit(&w->request);
        tide_client_free(w->client);
    }
    tide_mem_free(s->workers);
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->lock);
    tide_mem_free(s);
}

/* ---- Statistics ---- */

void tide__sender_get_stats(struct sender *s, struct sender_stats *out)
{
    int64_t now_ns = tide_clock_mono_ns();

    memset(out, 0, sizeof(*out));
    out->connections = s->options.connections;
    out->scrapes_done = UINT32_MAX;
    for (uint32_t i = 0; i < s->options.connections; i++) {
        struct worker *w = &s->workers[i];
        int64_t due = LOAD(w->due_ns);

        out->requests += LOAD(w->requests);
        out->samples += LOAD(w->samples);
        out->counted += LOAD(w->counted);
        out->bytes += LOAD(w->bytes);
        out->retries += LOAD(w->retries);
        out->failures += LOAD(w->failures);
        out->lost_samples += LOAD(w->lost_samples);
        out->waiting_ns += (uint64_t)LOAD(w->waiting_ns);
        out->scrapes_done = (uint32_t)tide_min_i64(out->scrapes_done, LOAD(w->scrapes_done));
        out->scrapes_begun = (uint32_t)tide_max_i64(out->scrapes_begun, LOAD(w->scrapes_begun));
        out->behind_ms = tide_max_i64(out->behind_ms, (now_ns - due) / 1000000);
        if (2 * LOAD(w->making_ns) > now_ns - LOAD(w->on_time_ns))
            out->own_behind_ms = tide_max_i64(out->own_behind_ms, (now_ns - due) / 1000000);
        tide__latencies_add(&out->latencies, &w->latencies);
    }
    pthread_mutex_lock(&s->lock);
    memcpy(out->failure, s->failure, sizeof(s->failure));
    pthread_mutex_unlock(&s->lock);
}
