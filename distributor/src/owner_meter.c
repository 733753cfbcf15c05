#include "owner_meter_private.h"

#include "tide/base/clock.h"
#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/base/text.h"
#include "tide/signal/owners.h"

/* Limits the accounts of a request. The items of further ones wait, and are never refused. */
#define ACCOUNTS_MAX TIDE_OWNERS_MAX
/* Names in a message are cut to this length, so that all of it fits into a response. */
#define SHOWN_BYTES_MAX 64u

static const struct {
    const char *unit, *key;
} rates[TIDE_RATES] = {[TIDE_RATE_SAMPLES] = {"samples", "ingestion_rate"},
                       [TIDE_RATE_LOG_BYTES] = {"bytes of logs", "log_ingestion_rate"},
                       [TIDE_RATE_TRACE_BYTES] = {"bytes of traces", "trace_ingestion_rate"}};

/* What a request has of one owner and minute. */
struct tide__owner_meter_account {
    struct tide_map_node node; /* The key is the minute, and then the owner's name. */
    struct tide_owner_minute items;
    enum tide_share_verdict verdict;
    uint64_t amount;        /* Without what shards have rejected. */
    uint64_t refused_count; /* For the rate if the verdict says so, and else for lack of room. */
};

struct indexed_account {
    uint32_t index;
    struct tide__owner_meter_account *account;
};

static struct tide_slice owner_of(const struct tide__owner_meter_account *account)
{
    return tide_slice_from(account->node.key, sizeof(account->items.minute));
}

/* ---- Admission ---- */

struct tide_slice tide__owner_meter_label(struct tide__owner_meter *meter)
{
    if (!meter->has_read_label) {
        meter->has_read_label = true;
        meter->now_ms = tide_clock_mono_ms();
        meter->now_minute = tide_clock_wall_ms() / TIDE_MINUTE_MS;
        tide_limits_owner_label(meter->limits, meter->tenant, &meter->label);
    }
    return meter->label.failed ? TIDE_SLICE("") : tide_buf_view(&meter->label);
}

bool tide__owner_meter_begin(struct tide__owner_meter *meter,
                             const struct tide_tenant_limits *limits, uint64_t per_s_max,
                             size_t body_bytes, int64_t now_ms)
{
    meter->per_s_max = per_s_max;
    meter->has_tokens =
        tide_usage_admit(meter->usage, meter->tenant, meter->rate, limits, body_bytes, now_ms);
    if (per_s_max != 0)
        meter->needed = tide_usage_owners_needed(meter->usage, meter->tenant, meter->rate, now_ms);
    if (meter->needed != TIDE_OWNERS_OF_NONE && tide__owner_meter_label(meter).len == 0)
        meter->needed = TIDE_OWNERS_OF_NONE;
    return meter->has_tokens || meter->needed == TIDE_OWNERS_OF_ALL;
}

/* Returns NULL if there is no room or no memory. */
static struct tide__owner_meter_account *find_or_add(struct tide__owner_meter *meter,
                                                     struct tide_slice owner, int64_t minute)
{
    struct tide__owner_meter_account *account = meter->last;

    if (account != NULL && account->items.minute == minute &&
        tide_slice_eq(owner_of(account), owner))
        return account;
    tide_buf_reset(&meter->key);
    tide_buf_add(&meter->key, &minute, sizeof(minute));
    tide_buf_slice(&meter->key, owner);
    if (meter->key.failed)
        return NULL;
    account = tide_map_get(&meter->accounts, tide_buf_view(&meter->key));
    if (account != NULL || meter->accounts.count == ACCOUNTS_MAX)
        return account;
    account = tide_map_add(&meter->accounts, tide_buf_view(&meter->key), sizeof(*account));
    if (account == NULL)
        return NULL;
    account->items = (struct tide_owner_minute){tide_hash64(owner, 0), minute};
    account->verdict = TIDE_SHARE_WAITS;
    if (meter->per_s_max != 0) {
        const enum tide_share_verdict verdict =
            tide_usage_judge(meter->usage, meter->tenant, meter->rate, account->items,
                             meter->now_minute, meter->now_ms);

        /* Otherwise the tenant has reached its limit only since this request began. */
        if (meter->needed == TIDE_OWNERS_OF_ALL)
            account->verdict = verdict;
    }
    return account;
}

static void explain(const struct tide__owner_meter *meter,
                    const struct tide__owner_meter_account *account, struct tide_diag *why)
{
    const struct tide_slice label = tide_buf_view(&meter->label);

    tide_diag_set(why,
                  "the owner %.*s=\"%.*s\" sends more than its share of the tenant's %llu %s a "
                  "second (%s)",
                  TIDE_SLICE_ARGS(tide_slice_cut_utf8(label, SHOWN_BYTES_MAX)),
                  TIDE_SLICE_ARGS(tide_slice_cut_utf8(owner_of(account), SHOWN_BYTES_MAX)),
                  (unsigned long long)meter->per_s_max, rates[meter->rate].unit,
                  rates[meter->rate].key);
}

bool tide__owner_meter_admit(struct tide__owner_meter *meter, struct tide_slice owner,
                             const struct tide__metered_item *item, struct tide_diag *why)
{
    const int64_t minute = item->time_ms / TIDE_MINUTE_MS;
    struct tide__owner_meter_account *account = NULL;

    if (meter->needed == TIDE_OWNERS_OF_FIRST)
        meter->needed = TIDE_OWNERS_OF_NONE;
    if (owner.len > TIDE_OWNER_BYTES_MAX)
        owner = TIDE_SLICE(TIDE_OWNER_OVERFLOW);
    if (!item->spans_minutes)
        account =
            find_or_add(meter, owner, minute < meter->now_minute ? minute : meter->now_minute);
    if (account == NULL) {
        meter->waiting += item->amount;
        return true;
    }
    meter->last = account;
    account->amount += item->amount;
    if (account->verdict == TIDE_SHARE_EXCEEDED) {
        account->refused_count += item->count;
        if (why->text[0] == '\0')
            explain(meter, account, why);
        return false;
    }
    *(account->verdict == TIDE_SHARE_WITHIN ? &meter->within : &meter->waiting) += item->amount;
    if (item->index != TIDE__NO_ITEM)
        tide_buf_add(&meter->items, &(struct indexed_account){item->index, account},
                     sizeof(struct indexed_account));
    return true;
}

void tide__owner_meter_restart(struct tide__owner_meter *meter)
{
    TIDE_MAP_EACH (struct tide__owner_meter_account, account, &meter->accounts)
        account->amount = account->refused_count = 0;
    tide_buf_reset(&meter->items);
    meter->within = meter->waiting = 0;
}

/* A request can only wait as a whole. The majority decides, so that a few items with old timestamps
 * do not hold up a sender that is up to date. */
bool tide__owner_meter_must_wait(const struct tide__owner_meter *meter)
{
    return meter->needed == TIDE_OWNERS_OF_ALL && !meter->has_tokens &&
           meter->waiting > meter->within;
}

/* ---- The outcome ---- */

void tide__owner_meter_reject(struct tide__owner_meter *meter, uint32_t index, bool has_no_room)
{
    const struct indexed_account *items = (const struct indexed_account *)(void *)meter->items.ptr;
    size_t at;

    TIDE_FIND(at, meter->items.len / sizeof(*items),
              (items[at].index > index) - (items[at].index < index));
    if (at == SIZE_MAX)
        return;
    items[at].account->amount -= items[at].account->amount > 0;
    items[at].account->refused_count += has_no_room;
}

/* Counts the demands of the owners. Returns the part of `stored` that was within their shares.
 *
 * Shards do not say which items were duplicates, or were in a push that has failed. So what is
 * stored is divided in proportion to what was not rejected. */
static uint64_t add_demands(const struct tide__owner_meter *meter, uint64_t stored, bool is_final)
{
    struct tide_owner_demand *demands = tide_mem_array(meter->accounts.count + 1, sizeof(*demands));
    uint64_t sent = 0, within = 0;
    size_t count = 0;

    if (demands == NULL)
        return 0;
    TIDE_MAP_EACH (const struct tide__owner_meter_account, account, &meter->accounts)
        if (account->verdict != TIDE_SHARE_EXCEEDED)
            sent += account->amount;
    TIDE_MAP_EACH (const struct tide__owner_meter_account, account, &meter->accounts) {
        struct tide_owner_demand demand = {.items = account->items};

        if (account->verdict == TIDE_SHARE_EXCEEDED)
            demand.refused = is_final ? account->amount : 0;
        else if (stored >= sent)
            demand.stored = account->amount;
        else
            demand.stored = (uint64_t)((double)account->amount * (double)stored / (double)sent);
        if (account->verdict == TIDE_SHARE_WITHIN)
            within += demand.stored;
        if (demand.stored > 0 || demand.refused > 0)
            demands[count++] = demand;
    }
    tide_usage_add_demands(meter->usage, meter->tenant, meter->rate, demands, count,
                           meter->now_minute, meter->now_ms);
    tide_mem_free(demands);
    return within < stored ? within : stored;
}

static void count_refusals(const struct tide__owner_meter *meter)
{
    struct tide_diag why = {""};

    TIDE_MAP_EACH (const struct tide__owner_meter_account, account, &meter->accounts) {
        const bool is_exceeded = account->verdict == TIDE_SHARE_EXCEEDED;

        if (account->refused_count == 0)
            continue;
        tide_usage_reject_owner(meter->usage, meter->tenant, owner_of(account),
                                is_exceeded ? meter->rate : TIDE_REFUSED_NEW_SERIES,
                                account->refused_count, meter->now_ms);
        if (is_exceeded)
            explain(meter, account, &why);
    }
    if (why.text[0] != '\0')
        tide_usage_reject(meter->usage, meter->tenant, rates[meter->rate].key, 1, why.text,
                          meter->now_ms);
}

void tide__owner_meter_end(struct tide__owner_meter *meter, uint64_t stored, bool is_final)
{
    const uint64_t within =
        meter->needed == TIDE_OWNERS_OF_ALL ? add_demands(meter, stored, is_final) : 0;

    if (within > 0)
        tide_usage_add_within_shares(meter->usage, meter->tenant, meter->rate, within);
    if (stored > within)
        tide_usage_add(meter->usage, meter->tenant, meter->rate, stored - within);
    if (!meter->has_read_label)
        return;
    if (is_final)
        count_refusals(meter);
    tide_map_clear(&meter->accounts, tide_mem_free);
    tide_buf_deinit(&meter->label);
    tide_buf_deinit(&meter->key);
    tide_buf_deinit(&meter->items);
}
