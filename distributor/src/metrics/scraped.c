/* The writes of this process's scraper: see tide/formats/scraped_write.h. */
#include "distributor_private.h"
#include "write_request_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"

static enum tide_err admit(void *context, struct tide_slice tenant,
                           const struct tide_scrape_demand *demand, struct tide_diag *diag)
{
    const struct tide_distributor *distributor = context;
    struct tide_usage *usage = distributor->options.usage;
    const struct tide_tenant_limits limits =
        tide_limits_get(distributor->options.tenant_limits, tenant);
    const int64_t now_ms = tide_clock_mono_ms();
    const int64_t minute = tide_clock_wall_ms() / TIDE_MINUTE_MS;
    struct tide_owner_demand own = {.items = {tide_hash64(demand->owner, 0), minute}};
    const bool is_admitted =
        tide_usage_admit(usage, tenant, TIDE_RATE_SAMPLES, &limits, demand->bytes, now_ms) ||
        demand->smaller_per_s <=
            tide_usage_share_per_s(usage, tenant, TIDE_RATE_SAMPLES, own.items);

    /* Demands never fall, so a refund comes off the next scrape. */
    *(is_admitted ? &own.stored : &own.refused) = demand->sample_count - demand->refund_count;
    tide_usage_add_demands(usage, tenant, TIDE_RATE_SAMPLES, &own, 1, minute, now_ms);
    if (is_admitted) {
        tide_usage_add(usage, tenant, TIDE_RATE_SAMPLES, demand->sample_count);
        return TIDE_OK;
    }
    tide_diag_set(diag,
                  "the tenant sends more than %u samples a second (limits.ingestion_rate), and "
                  "this target is one of the largest%s",
                  limits.samples_per_s_max,
                  demand->owner.len > 0 ? " of a namespace above its share" : "");
    if (demand->owner.len > 0)
        tide_usage_reject_owner(usage, tenant, demand->owner, TIDE_RATE_SAMPLES,
                                demand->sample_count, now_ms);
    tide_usage_reject(usage, tenant, "ingestion_rate", 1, diag->text, now_ms);
    return TIDE_ERR_LIMIT;
}

static struct tide__write_body body_of(struct tide_slice tenant, struct tide_slice bytes)
{
    return (struct tide__write_body){.protocol = &tide__scraped,
                                     .tenant = tenant,
                                     .bytes = bytes,
                                     .version = TIDE_WRITE_V1,
                                     .encoding = TIDE_ENCODING_IDENTITY};
}

static void write_and_wait(void *distributor, struct tide_scraped_write *write)
{
    struct tide__write_body body = body_of(write->tenant, write->body);
    struct tide__write_waiter waiter;
    const struct tide__write_caller caller = tide__waiting_caller(&waiter, "scraper");

    body.scraped = write;
    body.is_exempt = body.with_labels = write->is_exempt;
    write->err = TIDE_ERR_NO_MEMORY; /* It stays if the request cannot even begin. */
    tide__write(distributor, &caller, &body, TIDE_OK, NULL);
    (void)tide__write_wait(&waiter);
}

/* A request puts only its first error into words. So the record is staged alone, and not sent. */
static void explain(void *context, struct tide_slice tenant, struct tide_slice bytes,
                    struct tide_diag *diag)
{
    const struct tide_distributor *distributor = context;
    const struct tide_push_sink *sink = distributor->options.sink;
    struct tide__write_body body = body_of(tenant, bytes);
    struct tide__write_outcome outcome = {0};
    struct tide__staged staged = {0};

    body.routing = sink->routing(sink->context);
    if (tide__stage(distributor->stagers, &body, &outcome, &staged) == TIDE_OK)
        tide__staged_free(&staged);
    *diag = outcome.diag;
}

struct tide_scraped_sink tide_distributor_scraped_sink(struct tide_distributor *distributor)
{
    return (struct tide_scraped_sink){
        .context = distributor, .admit = admit, .write = write_and_wait, .explain = explain};
}
