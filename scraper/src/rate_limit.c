/* Decides which scrapes the tenant's limit on samples per second refuses.
 *
 * One token bucket for all would refuse whichever scrapes follow a large one. So the targets of
 * each owner are sorted into classes by their rates, in powers of two. If a target's class and all
 * lower ones fit into the owner's share of the limit together, it is not the cause of the excess,
 * and needs no tokens. */
#include "scraper_private.h"

#include "tide/base/assert.h"

/* Rates are whole numbers, so that their sums do not drift. Their unit is samples in this time. */
#define RATE_MS 1000000

static size_t class_of(uint64_t rate)
{
    size_t index = 0;

    while (index < TIDE__RATE_CLASSES - 1 && rate >> index > 1)
        index++;
    return index;
}

void tide__target_rate_set_locked(struct tide__target *t, uint64_t sample_count)
{
    uint64_t *rates = t->owner->rates;

    TIDE_ASSERT(rates[class_of(t->rate)] >= t->rate);
    rates[class_of(t->rate)] -= t->rate;
    t->rate = sample_count == 0 ? 0 : sample_count * RATE_MS / (uint64_t)t->settings.interval_ms;
    rates[class_of(t->rate)] += t->rate;
}

bool tide__scrape_is_admitted(const struct tide__scrape *scrape, uint64_t sample_count,
                              size_t bytes)
{
    struct tide_scraper *s = scrape->scraper;
    struct tide__target *t = scrape->target;
    const struct tide_scraped_sink *sink = &s->options.sink;
    struct tide_scrape_demand demand = {
        .sample_count = sample_count,
        .bytes = bytes,
        .refund_count = tide__refusals_take_refund(&s->refusals, t->hash, sample_count),
        .owner = t->owner->node.key};
    struct tide_diag why = {""};
    uint64_t smaller = 0;

    pthread_mutex_lock(&s->lock);
    tide__target_rate_set_locked(t, sample_count);
    for (size_t i = 0, own = class_of(t->rate); i <= own; i++)
        smaller += t->owner->rates[i];
    /* The other scrapers are taken to have targets like these. */
    demand.smaller_per_s = (double)smaller * 1000 / RATE_MS * (double)(s->peers.count + 1);
    pthread_mutex_unlock(&s->lock);
    if (sink->admit(sink->context, s->options.tenant, &demand, &why) == TIDE_OK)
        return true;
    tide__refusals_add(&s->refusals, t->hash, sample_count, false, why.text, tide_clock_mono_ms());
    return false;
}
