#include "tide/scraper/watch.h"

#include "progress_table_private.h"
#include "scraper_private.h"

/* Other processes are asked at most this often while a group waits for them, and otherwise. */
#define ROUND_MS 150
#define IDLE_ROUND_MS 2000
/* The own scraper is asked at most this often, because thousands of groups may be due at once. */
#define OWN_ROUND_MS 20

struct tide_scraper_watch {
    struct tide_scraper *own;
    struct tide_cluster_view *view;

    pthread_mutex_t own_lock; /* Guards the fields up to the blank line. */
    struct tide__progress_table own_table;
    int64_t own_asked_ms;

    pthread_mutex_t lock; /* Guards the fields below. */
    pthread_cond_t has_responses;
    struct tide__progress_table table;
    struct tide__progress_round round; /* The last one that has begun. */
    bool is_asking;
    bool has_asked; /* A round has ended. Before that, any scraper may be behind. */
};

enum tide_err tide_scraper_watch_new(struct tide_scraper *own, struct tide_cluster_view *view,
                                     struct tide_scraper_watch **out)
{
    struct tide_scraper_watch *watch = tide_mem_new(sizeof(*watch));

    if (watch == NULL)
        return TIDE_ERR_NO_MEMORY;
    watch->own = own;
    watch->view = view;
    watch->own_asked_ms = watch->round.mono_ms = tide_clock_mono_ms() - IDLE_ROUND_MS;
    pthread_mutex_init(&watch->own_lock, NULL);
    pthread_mutex_init(&watch->lock, NULL);
    pthread_cond_init(&watch->has_responses, NULL);
    *out = watch;
    return TIDE_OK;
}

void tide_scraper_watch_free(struct tide_scraper_watch *watch)
{
    if (watch == NULL)
        return;
    pthread_mutex_lock(&watch->lock);
    while (watch->is_asking)
        pthread_cond_wait(&watch->has_responses, &watch->lock);
    pthread_mutex_unlock(&watch->lock);
    tide__progress_table_deinit(&watch->own_table);
    tide__progress_table_deinit(&watch->table);
    pthread_cond_destroy(&watch->has_responses);
    pthread_mutex_destroy(&watch->lock);
    pthread_mutex_destroy(&watch->own_lock);
    tide_mem_free(watch);
}

static struct tide__progress_round round_now(void)
{
    return (struct tide__progress_round){tide_clock_wall_ms(), tide_clock_mono_ms()};
}

/* ---- The scraper of this process ---- */

static struct tide__progress_verdict check_own(struct tide_scraper_watch *watch,
                                               struct tide_slice tenant, int64_t until_ms,
                                               int64_t patience_ms)
{
    struct tide_scraper *s = watch->own;
    struct tide__progress_verdict verdict;
    struct tide__progress_round round;

    pthread_mutex_lock(&watch->own_lock);
    round = round_now();
    if (round.mono_ms - watch->own_asked_ms >= OWN_ROUND_MS) {
        Scraper__Progress progress;
        bool has_work;

        pthread_mutex_lock(&s->lock);
        has_work = tide__progress_get_locked(s, &progress);
        pthread_mutex_unlock(&s->lock);
        if (has_work)
            tide__progress_table_set(&watch->own_table, 0, &progress, round);
        else
            tide__progress_table_deinit(&watch->own_table);
        watch->own_asked_ms = round.mono_ms;
    }
    verdict = tide__progress_table_check(&watch->own_table, tenant, until_ms, patience_ms);
    pthread_mutex_unlock(&watch->own_lock);
    return verdict;
}

/* ---- Other processes ---- */

static void read_response_locked(struct tide_scraper_watch *watch, struct tide_slice response)
{
    struct tide_arena *arena = tide_arena_new(0);
    const Scraper__Claims *claims =
        arena == NULL ? NULL : tide__claims_response_read(response, arena);

    if (claims != NULL && claims->progress != NULL)
        tide__progress_table_set(&watch->table, claims->process, claims->progress, watch->round);
    tide_arena_free(arena);
}

static void on_responses(void *context, enum tide_err err, const struct tide_diag *diag,
                         const struct tide_cluster_responses *responses)
{
    struct tide_scraper_watch *watch = context;

    (void)diag;
    pthread_mutex_lock(&watch->lock);
    for (size_t i = 0; i < responses->text_count; i++)
        read_response_locked(watch, responses->texts[i]);
    tide__progress_table_end(&watch->table, watch->round, err != TIDE_OK);
    watch->is_asking = false;
    watch->has_asked = true;
    pthread_cond_broadcast(&watch->has_responses);
    pthread_mutex_unlock(&watch->lock);
}

static struct tide__progress_verdict check_others(struct tide_scraper_watch *watch,
                                                  struct tide_slice tenant, int64_t until_ms,
                                                  int64_t patience_ms)
{
    const struct tide_cluster_request request = {
        .role = TIDE__SCRAPER_ROLE, .about = TIDE__ABOUT_CLAIMS, .item = tide__claims_request()};
    struct tide__progress_verdict verdict;
    struct tide__progress_round round;
    bool asks;

    pthread_mutex_lock(&watch->lock);
    round = round_now();
    verdict = tide__progress_table_check(&watch->table, tenant, until_ms, patience_ms);
    verdict.is_pending |= !watch->has_asked;
    asks = !watch->is_asking &&
           round.mono_ms - watch->round.mono_ms >= (verdict.is_pending ? ROUND_MS : IDLE_ROUND_MS);
    if (asks) {
        watch->is_asking = true;
        watch->round = round;
    }
    pthread_mutex_unlock(&watch->lock);
    if (asks)
        tide_cluster_broadcast(watch->view, &request, on_responses, watch);
    return verdict;
}

bool tide_scraper_watch_is_pending(struct tide_scraper_watch *watch, struct tide_slice tenant,
                                   int64_t until_ms, int64_t patience_ms, bool *is_stalled)
{
    struct tide__progress_verdict own = {false, false}, others = {false, false};

    if (watch->own != NULL)
        own = check_own(watch, tenant, until_ms, patience_ms);
    if (watch->view != NULL)
        others = check_others(watch, tenant, until_ms, patience_ms);
    *is_stalled |= own.is_stalled || others.is_stalled;
    return own.is_pending || others.is_pending;
}
