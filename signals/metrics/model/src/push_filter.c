#include "tide/model/push_filter.h"

#include "tide/base/assert.h"

struct filter {
    const struct tide_push *push;
    struct tide_push_omissions omissions;
    struct tide_push_builder builder;
    uint32_t sample, histogram, exemplar; /* These are the next ones to be copied. */
};

/* Gets the reference that an item has in the new push. Returns false if the item is omitted. */
static bool new_ref(const struct filter *filter, uint32_t ref, uint32_t *out)
{
    const bool moves = (ref & TIDE_PUSH_NEW) != 0 && filter->omissions.places != NULL;
    const uint32_t place = moves ? filter->omissions.places[ref & ~TIDE_PUSH_NEW] : 0;

    *out = moves ? place | TIDE_PUSH_NEW : ref;
    return place != TIDE_PUSH_NEW;
}

static bool is_omitted(const struct filter *filter, uint32_t item)
{
    return filter->omissions.items != NULL && filter->omissions.items[item];
}

static void copy_samples(struct filter *filter, uint32_t end)
{
    const struct tide_push *push = filter->push;

    for (; filter->sample < end; filter->sample++) {
        const uint32_t i = filter->sample;
        uint32_t ref;

        if (is_omitted(filter, i) || !new_ref(filter, push->refs[i], &ref))
            continue;
        tide_push_add_sample(&filter->builder, ref, push->times_ms[i], push->bits[i]);
        if (push->starts_ms != NULL && push->starts_ms[i] != 0)
            tide_push_start(&filter->builder, push->starts_ms[i]);
    }
}

static void copy_histograms(struct filter *filter, uint32_t end)
{
    const struct tide_push *push = filter->push;
    struct tide_push_builder *builder = &filter->builder;

    for (; filter->histogram < end; filter->histogram++) {
        const uint32_t i = filter->histogram;
        uint32_t ref;

        if (is_omitted(filter, push->sample_count + i) ||
            !new_ref(filter, push->histogram_refs[i], &ref))
            continue;
        tide_push_add_encoded_histogram(builder, ref, push->histogram_times_ms[i],
                                        push->histograms[i]);
        if (push->histogram_starts_ms != NULL && push->histogram_starts_ms[i] != 0)
            tide_push_histogram_start(builder, push->histogram_starts_ms[i]);
    }
}

static void copy_exemplars(struct filter *filter, uint32_t end)
{
    for (; filter->exemplar < end; filter->exemplar++) {
        const struct tide_push_exemplar *exemplar = &filter->push->exemplars[filter->exemplar];
        uint32_t ref;

        if (new_ref(filter, exemplar->ref, &ref))
            tide_push_add_exemplar(&filter->builder, ref, &exemplar->exemplar);
    }
}

static void copy_items(struct filter *filter)
{
    const struct tide_push *push = filter->push;

    for (uint32_t i = 0; i < push->ha_replica_count; i++) {
        const struct tide_push_ha_replica *next = &push->ha_replicas[i];

        copy_samples(filter, next->first_sample);
        copy_histograms(filter, next->first_histogram);
        copy_exemplars(filter, next->first_exemplar);
        tide_push_ha_replica(&filter->builder, next->cluster, next->replica);
    }
    copy_samples(filter, push->sample_count);
    copy_histograms(filter, push->histogram_count);
    copy_exemplars(filter, push->exemplar_count);
    for (uint32_t i = 0; i < push->metadata_count; i++)
        tide_push_add_metadata(&filter->builder, &push->metadata[i]);
}

enum tide_err tide_push_filter(const struct tide_push *push, uint8_t kind,
                               struct tide_push_omissions omissions, struct tide_buf *out)
{
    struct filter filter = {.push = push, .omissions = omissions};
    enum tide_err err = TIDE_END;

    TIDE_ASSERT(push->states == NULL);
    TIDE_ASSERT(!push->deltas);
    TIDE_ASSERT(push->rule_range == NULL);
    TIDE_ASSERT(out->len == 0);
    for (uint32_t i = 0; i < push->series_count; i++) {
        const struct tide_push_series *series = &push->series[i];

        if (omissions.places != NULL && omissions.places[i] == TIDE_PUSH_NEW)
            continue;
        TIDE_ASSERT(omissions.places == NULL || omissions.places[i] == filter.builder.series_count);
        (void)tide_push_add_series(&filter.builder, series->identity, series->labels);
    }
    copy_items(&filter);
    if (!tide_push_builder_empty(&filter.builder))
        err = tide_push_encode(&filter.builder, push->tenant, push->now_ms, out);
    /* The builder would choose the kind by this process' format level, not by the sender's. */
    if (err == TIDE_OK)
        out->ptr[0] = kind;
    tide_push_builder_deinit(&filter.builder);
    return err;
}
