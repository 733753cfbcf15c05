#include "sender.h"

#include "tide/base/assert.h"
#include "tide/base/backoff.h"
#include "tide/base/cond.h"
#include "tide/base/mem.h"
#include "tide/loadgen/body.h"

#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#define PAUSE_MS_FIRST 50
#define PAUSE_MS_MAX 5000
/* Threads look this often whether they shall stop. */
#define NAP_NS INT64_C(100000000)

/* Series that are sent together, with their body. */
struct batch {
    uint32_t target; /* The first series: an index in the worker's targets, and its number there. */
    uint32_t k;
    uint32_t series_count;
    uint32_t counted;     /* Series whose samples count as sender_stats.counted. */
    uint32_t each;        /* Samples of a series that the body has room for. */
    uint64_t generations; /* Sum over all targets: shows whether one has been replaced. */
    struct tide_body body;
};

struct worker {
    struct sender *sender;
    pthread_t thread;
    struct http_client *client;
    struct tide_fleet_target *targets; /* In the order of their scrapes within the interval. */
    uint64_t series_count;
    struct batch *batches;
    size_t batch_count;
    size_t batch_capacity;
    struct tide_body_scratch scratch;
    enum tide_err err;

    /* Relaxed: statistics, they order nothing. */
    atomic_uint_least64_t requests, samples, counted, bytes, retries, failures, lost_samples;
    atomic_int_least64_t making_ns, waiting_ns;
    atomic_int_least64_t due_ns; /* When the next request has to be sent. 0: at any time. */
    struct latencies latencies;
};

struct sender {
    struct sender_options options;
    uint8_t *counted; /* For each series of an instance. */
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

    atomic_bool stop;     /* Relaxed: it is only a wish. */
    atomic_bool canceled; /* Ends requests as well. */
};

#define ADD(counter, n) ((void)atomic_fetch_add_explicit(&(counter), n, memory_order_relaxed))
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

    if (fleet->churn_per_hour <= 0)
        return 0;
    last = last_target(w, b);
    for (uint32_t t = b->target; t <= last; t++)
        sum += tide_fleet_generation(fleet, w->targets[t].index, scrape);
    return sum;
}

/* Encodes the labels, unless the body has them already. */
static enum tide_err prepare(struct worker *w, struct batch *b, uint32_t scrape, uint32_t each)
{
    const struct tide_fleet *fleet = &w->sender->options.fleet;
    uint64_t generations = generations_of(w, b, scrape);
    struct cursor c = cursor_of(b);
    uint32_t current = UINT32_MAX;

    if (b->each == each && b->generations == generations)
        return TIDE_OK;
    tide_body_deinit(&b->body);
    tide_body_begin(&w->scratch);
    b->counted = 0;
    for (uint32_t i = 0; i < b->series_count; i++, cursor_next(w, &c)) {
        struct tide_fleet_target *target = &w->targets[c.target];
        struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
        size_t count;

        if (current != c.target)
            tide_fleet_target_init(fleet, target->index,
                                   tide_fleet_generation(fleet, target->index, scrape), target);
        current = c.target;
        count = tide_fleet_labels(target, c.k, pairs);
        b->counted += w->sender->counted[c.k];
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

static void note_failure(struct worker *w, const struct http_answer *answer, uint64_t samples)
{
    struct sender *s = w->sender;

    ADD(w->failures, 1);
    ADD(w->lost_samples, samples);
    pthread_mutex_lock(&s->lock);
    if (s->failure[0] == '\0' && answer->status >= 300 && answer->status < 500 &&
        answer->status != 429)
        (void)snprintf(s->failure, sizeof(s->failure), "status %ld: %.200s", answer->status,
                       answer->text);
    else if (s->failure[0] == '\0')
        (void)snprintf(s->failure, sizeof(s->failure), "%.250s", answer->text);
    pthread_mutex_unlock(&s->lock);
}

/* Sends a body until it is acknowledged, rejected permanently, or tried long enough. */
static void send_body(struct worker *w, const struct batch *b, int64_t due_ns)
{
    const struct sender_options *o = &w->sender->options;
    const int64_t give_up_ns = tide_clock_mono_ns() + o->retry_for_ms * 1000000;
    const uint64_t samples = (uint64_t)b->series_count * b->each;

    for (uint32_t retries = 0;; retries++) {
        int64_t pause_ms = tide_backoff_ms(retries, PAUSE_MS_FIRST, PAUSE_MS_MAX);
        int64_t start_ns = tide_clock_mono_ns();
        struct http_answer answer;
        enum tide_err err =
            http_client_post(w->client, o->path, (struct tide_slice){b->body.bytes, b->body.len},
                             NULL, &answer, NULL);
        int64_t end_ns = tide_clock_mono_ns();

        ADD(w->waiting_ns, end_ns - start_ns);
        if (err == TIDE_OK && answer.status < 300) {
            ADD(w->requests, 1);
            ADD(w->samples, samples);
            ADD(w->counted, (uint64_t)b->counted * b->each);
            ADD(w->bytes, b->body.len);
            latencies_observe(&w->latencies, end_ns - (o->on_time ? due_ns : start_ns));
            return;
        }
        if (err == TIDE_ERR_CANCELED) /* Whether the server has it is unknown. */
            return;
        if (err == TIDE_OK || end_ns >= give_up_ns) {
            note_failure(w, &answer, samples);
            return;
        }
        ADD(w->retries, 1);
        if (answer.retry_after_s > 0 && answer.retry_after_s < 3600)
            pause_ms = answer.retry_after_s * 1000;
        sleep_until(w->sender, end_ns + pause_ms * 1000000);
        if (stops(w->sender)) /* The same. */
            return;
    }
}

/* Returns when a request is due whose last samples are those of this scrape. 0: at any time. */
static int64_t due_ns(const struct worker *w, const struct batch *b, uint32_t scrape,
                      uint64_t samples_before)
{
    const struct sender *s = w->sender;
    const struct sender_options *o = &s->options;
    double share;

    if (o->on_time) {
        int64_t first_ms =
            o->fleet.start_ms + (int64_t)o->fleet.scrapes_before * o->fleet.interval_ms;
        int64_t at_ms = tide_fleet_time_ms(&o->fleet, w->targets[last_target(w, b)].index, scrape);

        return s->start_ns + (at_ms - first_ms) * 1000000;
    }
    if (o->rate <= 0)
        return 0;
    share = o->rate * (double)w->series_count / (double)o->fleet.series_count;
    return s->start_ns + (int64_t)((double)samples_before / share * 1e9);
}

static enum tide_err send_all(struct worker *w)
{
    struct sender *s = w->sender;
    const uint32_t scrape_count = s->options.scrape_count;
    uint64_t samples = 0;
    enum tide_err err = TIDE_OK;

    for (uint32_t scrape = 0, each; scrape < scrape_count; scrape += each) {
        each = s->options.scrapes_at_once;
        if (each > scrape_count - scrape)
            each = scrape_count - scrape;
        for (size_t i = 0; i < w->batch_count; i++) {
            struct batch *b = &w->batches[i];
            const int64_t start_ns = tide_clock_mono_ns();
            const int64_t due = due_ns(w, b, scrape + each - 1, samples);

            atomic_store_explicit(&w->due_ns, due, memory_order_relaxed);
            err = prepare(w, b, scrape, each);
            if (err != TIDE_OK)
                return err;
            fill(w, b, scrape);
            ADD(w->making_ns, tide_clock_mono_ns() - start_ns);
            sleep_until(s, due);
            if (stops(s))
                return TIDE_OK;
            send_body(w, b, due);
            samples += (uint64_t)b->series_count * each;
        }
    }
    return TIDE_OK;
}

/* ---- Threads ---- */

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
        struct batch b = {.target = c.target, .k = c.k};

        for (; b.series_count < series_max && left > 0; left--, b.series_count++)
            cursor_next(w, &c);
        err = tide_mem_grow((void **)&w->batches, &w->batch_capacity, w->batch_count + 1,
                            sizeof(*w->batches));
        if (err != TIDE_OK)
            return err;
        w->batches[w->batch_count++] = b;
        err = prepare(w, &w->batches[w->batch_count - 1], 0, each);
    }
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
};

static int moment_order(const void *a, const void *b)
{
    const struct moment *x = a;
    const struct moment *y = b;

    if (x->time_ms != y->time_ms)
        return x->time_ms < y->time_ms ? -1 : 1;
    return (x->target > y->target) - (x->target < y->target);
}

/* Gives a worker every n-th instance. */
static enum tide_err add_targets(struct worker *w, uint32_t index)
{
    const struct sender_options *o = &w->sender->options;
    const uint32_t first = o->first_target + index;
    const uint32_t count = (tide_fleet_target_count(&o->fleet) - first - 1) / o->connections + 1;
    struct moment *moments = tide_mem_array(count, sizeof(*moments));

    w->targets = tide_mem_array(count, sizeof(*w->targets));
    if (moments == NULL || w->targets == NULL) {
        tide_mem_free(moments);
        return TIDE_ERR_NO_MEMORY;
    }
    for (uint32_t i = 0; i < count; i++)
        moments[i] = (struct moment){tide_fleet_time_ms(&o->fleet, first + i * o->connections, 0),
                                     first + i * o->connections};
    qsort(moments, count, sizeof(*moments), moment_order);
    for (uint32_t i = 0; i < count; i++) {
        w->targets[i].index = moments[i].target;
        w->series_count += series_of(w, i);
    }
    tide_mem_free(moments);
    return TIDE_OK;
}

/* Finds the series of an instance that have the name of the first one. */
static enum tide_err find_counted(struct sender *s)
{
    const struct tide_fleet *fleet = &s->options.fleet;
    struct tide_label pairs[TIDE_FLEET_LABELS_MAX];
    struct tide_fleet_target target;
    struct tide_slice name = TIDE_SLICE("");

    s->counted = tide_mem_array(fleet->shape_count, sizeof(*s->counted));
    if (s->counted == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_fleet_target_init(fleet, 0, 0, &target);
    for (uint32_t k = 0; k < fleet->shape_count; k++) {
        struct tide_labels labels = {pairs, tide_fleet_labels(&target, k, pairs)};
        struct tide_slice found = tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC));

        if (k == 0)
            name = found;
        s->counted[k] = tide_slice_eq(found, name);
    }
    return TIDE_OK;
}

enum tide_err sender_new(const struct sender_options *options, struct sender **out,
                         struct tide_diag *diag)
{
    const uint32_t targets = tide_fleet_target_count(&options->fleet);
    struct sender *s = tide_mem_new(sizeof(*s));
    enum tide_err err;

    if (s == NULL)
        return TIDE_ERR_NO_MEMORY;
    s->options = *options;
    s->options.client.retry_for_ms = 0;
    s->options.client.canceled = &s->canceled;
    pthread_mutex_init(&s->lock, NULL);
    tide_cond_init(&s->changed);
    TIDE_ASSERT(options->first_target < targets);
    if (s->options.connections > targets - options->first_target)
        s->options.connections = targets - options->first_target;
    err = find_counted(s);
    s->workers = tide_mem_array(s->options.connections, sizeof(*s->workers));
    if (s->workers == NULL)
        err = TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; err == TIDE_OK && i < s->options.connections; i++) {
        struct worker *w = &s->workers[i];

        w->sender = s;
        err = add_targets(w, i);
        if (err == TIDE_OK)
            err = http_client_new(&s->options.client, &w->client, diag);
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
        enum tide_err stopped = sender_stop(s, true);

        (void)stopped; /* The first error is the cause. */
        sender_free(s);
        return err;
    }
    *out = s;
    return TIDE_OK;
}

void sender_go(struct sender *s, int64_t start_ms)
{
    struct tide_fleet *fleet = &s->options.fleet;

    pthread_mutex_lock(&s->lock);
    fleet->start_ms = start_ms - (int64_t)fleet->scrapes_before * fleet->interval_ms;
    s->start_ns = tide_clock_mono_ns();
    s->go = true;
    pthread_cond_broadcast(&s->changed);
    pthread_mutex_unlock(&s->lock);
}

bool sender_wait(struct sender *s, int64_t wait_ms)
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

double sender_seconds(struct sender *s)
{
    double seconds;

    pthread_mutex_lock(&s->lock);
    seconds = (double)(s->end_ns - s->start_ns) / 1e9;
    pthread_mutex_unlock(&s->lock);
    return seconds;
}

void sender_failure(struct sender *s, char text[256])
{
    pthread_mutex_lock(&s->lock);
    memcpy(text, s->failure, sizeof(s->failure));
    pthread_mutex_unlock(&s->lock);
}

enum tide_err sender_stop(struct sender *s, bool at_once)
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

void sender_free(struct sender *s)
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
        http_client_free(w->client);
    }
    tide_mem_free(s->workers);
    tide_mem_free(s->counted);
    pthread_cond_destroy(&s->changed);
    pthread_mutex_destroy(&s->lock);
    tide_mem_free(s);
}

/* ---- Statistics ---- */

void sender_stats(struct sender *s, struct sender_stats *out)
{
    int64_t now_ns = tide_clock_mono_ns();

    memset(out, 0, sizeof(*out));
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
        out->making_ns += LOAD(w->making_ns);
        out->waiting_ns += LOAD(w->waiting_ns);
        if (due > 0 && (now_ns - due) / 1000000 > out->behind_ms)
            out->behind_ms = (now_ns - due) / 1000000;
        latencies_add(&out->latencies, &w->latencies);
    }
}

void sender_stats_since(struct sender_stats *stats, const struct sender_stats *earlier)
{
    stats->requests -= earlier->requests;
    stats->samples -= earlier->samples;
    stats->counted -= earlier->counted;
    stats->bytes -= earlier->bytes;
    stats->retries -= earlier->retries;
    stats->failures -= earlier->failures;
    stats->lost_samples -= earlier->lost_samples;
    stats->making_ns -= earlier->making_ns;
    stats->waiting_ns -= earlier->waiting_ns;
    latencies_remove(&stats->latencies, &earlier->latencies);
}
