/* Hides the samples in heads that are past their retention by selector. This costs something only
 * if a head has samples that old. */
#include "ingest_private.h"

#include "tide/source/merge.h"

enum tide_err tide__filter_begin(const struct ingest *ingest, const struct tide_select *select,
                                 const struct tide_pinned *pinned, struct filter *out)
{
    const enum tide_err err = tide_pinned_selectors(pinned, &out->tombstones);

    out->in_heads = false;
    out->identity_seed = ingest->identity_seed;
    for (size_t k = 0; k < out->tombstones.count; k++) {
        const int64_t until_ms = out->tombstones.list[k].max_ms;

        for (size_t i = 0;
             until_ms >= select->mint_ms && until_ms != INT64_MIN && i < pinned->count; i++) {
            const struct tenant *tenant = tide_pinned_head(pinned, i);
            uint64_t samples;

            if (tenant != NULL && tide_head_has_before(tenant->head, until_ms + 1, &samples))
                out->in_heads = true;
        }
    }
    return err;
}

struct tide_select tide__filter_select(const struct filter *filter,
                                       const struct tide_select *select)
{
    struct tide_select own = *select;

    if (filter->in_heads) { /* Which series are left, and are present, shows afterwards. */
        own.present = false;
        own.limit = 0;
    }
    return own;
}

enum tide_err tide__filter_apply(const struct filter *filter, const struct tide_select *select,
                                 struct tide_query_limits *limits, struct tide_series_set *set,
                                 struct tide_series_set **out)
{
    const struct tide_merge_options options = {.tenant = select->tenant,
                                               .identity_seed = filter->identity_seed,
                                               .order = select->any_order ? TIDE_MERGE_ANY_ORDER
                                                                          : TIDE_MERGE_BY_IDENTITY,
                                               .tombstones = filter->tombstones.list,
                                               .tombstone_count = filter->tombstones.count,
                                               .limits = limits,
                                               .present = select->present,
                                               .mint_ms = select->mint_ms,
                                               .maxt_ms = select->maxt_ms};
    const struct tide_merge_input part = {.set = set};
    struct tide_series_set *merged;
    enum tide_err err;

    if (!filter->in_heads) {
        *out = set;
        return TIDE_OK;
    }
    err = tide_merge_sets(&options, &part, 1, &merged); /* Frees the set after a failure. */
    if (err != TIDE_OK)
        return err;
    if (select->limit > 0 && merged->count > select->limit)
        merged->count = select->limit;
    *out = merged;
    return TIDE_OK;
}

bool tide__filter_hides(const struct filter *filter, struct tide_labels series, int64_t ts_ms)
{
    for (size_t i = 0; i < filter->tombstones.count; i++) {
        const struct tide_tombstone *t = &filter->tombstones.list[i];

        if (ts_ms <= t->max_ms && tide_matchers_match(t->matchers, t->matcher_count, series))
            return true;
    }
    return false;
}
