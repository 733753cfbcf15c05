#include "value_private.h"

#include "tide/base/number.h"
#include "tide/base/search.h"

#include <stdio.h>

const char *tide__value_type(const struct tide__value *v)
{
    static const char *const integers[] = {
        [TIDE__INT] = "int",
        [TIDE__INT_64] = "int64",
        [TIDE__INT_BYTE] = "uint8",
        [TIDE__INT_DURATION] = "time.Duration",
        [TIDE__INT_MONTH] = "time.Month",
        [TIDE__INT_WEEKDAY] = "time.Weekday",
    };
    static const char *const types[] = {
        [TIDE__VALUE_NIL] = "<nil>",
        [TIDE__VALUE_BOOL] = "bool",
        [TIDE__VALUE_FLOAT] = "float64",
        [TIDE__VALUE_STRING] = "string",
        [TIDE__VALUE_LABELS] = "map[string]string",
        [TIDE__VALUE_ARGS] = "map[string]interface {}",
        [TIDE__VALUE_OBJECT] = "map[string]interface {}",
        [TIDE__VALUE_ARRAY] = "[]interface {}",
        [TIDE__VALUE_SAMPLE] = "*template.sample",
        [TIDE__VALUE_SAMPLES] = "template.queryResult",
        [TIDE__VALUE_HISTOGRAM] = "*histogram.FloatHistogram",
        [TIDE__VALUE_FLOATS] = "[]float64",
        [TIDE__VALUE_SPAN] = "histogram.Span",
        [TIDE__VALUE_SPANS] = "[]histogram.Span",
        [TIDE__VALUE_TIME] = "*time.Time",
        [TIDE__VALUE_LOCATION] = "*time.Location",
        [TIDE__VALUE_DATA] = "struct",
    };

    return v->kind == TIDE__VALUE_INT ? integers[v->int_type] : types[v->kind];
}

bool tide__value_truth(const struct tide__value *v)
{
    switch (v->kind) {
    case TIDE__VALUE_NIL:
        return false;
    case TIDE__VALUE_BOOL:
    case TIDE__VALUE_INT:
        return v->u.integer != 0;
    case TIDE__VALUE_FLOAT:
        return v->u.number != 0;
    case TIDE__VALUE_STRING:
        return v->u.text.len > 0;
    default:
        return tide__value_count(v) > 0;
    }
}

/* ---- Structures ---- */

struct field {
    const char *name; /* NULL ends a list. */
    struct tide__value value;
};

static struct tide__value labels_value(struct tide_labels labels)
{
    return (struct tide__value){.kind = TIDE__VALUE_LABELS, .u.labels = labels};
}

static struct tide__value sample_value(double value, const struct tide_template_histogram *h)
{
    return h == NULL ? tide__float(value)
                     : (struct tide__value){.kind = TIDE__VALUE_HISTOGRAM, .u.histogram = h};
}

static const char *pick(const struct field *fields, size_t i, struct tide__value *out)
{
    while (i-- > 0 && fields->name != NULL)
        fields++;
    *out = fields->value;
    return fields->name;
}

static const char *data_field(const struct tide_template_data *data, size_t i,
                              struct tide__value *out)
{
    const struct field fields[] = {{"Labels", labels_value(data->labels)},
                                   {"ExternalLabels", labels_value(data->external_labels)},
                                   {"ExternalURL", tide__string(data->external_url)},
                                   {"Value", sample_value(data->value, data->histogram)},
                                   {.name = NULL}};

    return pick(fields, i, out);
}

static const char *sample_field(const struct tide_template_sample *sample, size_t i,
                                struct tide__value *out)
{
    const struct field fields[] = {{"Labels", labels_value(sample->labels)},
                                   {"Value", sample_value(sample->value, sample->histogram)},
                                   {.name = NULL}};

    return pick(fields, i, out);
}

static struct tide__value floats_value(const double *items, size_t count)
{
    return (struct tide__value){.kind = TIDE__VALUE_FLOATS, .u.floats = {items, count}};
}

static struct tide__value spans_value(const struct tide_template_span *items, size_t count)
{
    return (struct tide__value){.kind = TIDE__VALUE_SPANS, .u.spans = {items, count}};
}

static const char *span_field(const struct tide_template_span *span, size_t i,
                              struct tide__value *out)
{
    const struct field fields[] = {{"Offset", tide__int(TIDE__INT, span->offset)},
                                   {"Length", tide__int(TIDE__INT, span->length)},
                                   {.name = NULL}};

    return pick(fields, i, out);
}

/* A histogram is printed by its method String, so a method without arguments can be among these. */
static const char *histogram_field(const struct tide_template_histogram *h, size_t i,
                                   struct tide__value *out)
{
    const struct field fields[] = {
        {"CounterResetHint", tide__int(TIDE__INT_BYTE, h->counter_reset_hint)},
        {"Schema", tide__int(TIDE__INT, h->schema)},
        {"ZeroThreshold", tide__float(h->zero_threshold)},
        {"ZeroCount", tide__float(h->zero_count)},
        {"Count", tide__float(h->count)},
        {"Sum", tide__float(h->sum)},
        {"PositiveSpans", spans_value(h->positive.spans, h->positive.span_count)},
        {"NegativeSpans", spans_value(h->negative.spans, h->negative.span_count)},
        {"PositiveBuckets", floats_value(h->positive.counts, h->positive.count)},
        {"NegativeBuckets", floats_value(h->negative.counts, h->negative.count)},
        {"CustomValues", floats_value(h->custom_values, h->custom_count)},
        {"UsesCustomBuckets", tide__bool(h->uses_custom_buckets)},
        {.name = NULL}};

    return pick(fields, i, out);
}

const char *tide__value_field(const struct tide__value *v, size_t i, struct tide__value *out)
{
    switch (v->kind) {
    case TIDE__VALUE_DATA:
        return data_field(v->u.data, i, out);
    case TIDE__VALUE_SAMPLE:
        return sample_field(v->u.sample, i, out);
    case TIDE__VALUE_HISTOGRAM:
        return histogram_field(v->u.histogram, i, out);
    case TIDE__VALUE_SPAN:
        return span_field(v->u.span, i, out);
    default:
        return NULL;
    }
}

/* ---- Maps and lists ---- */

static struct tide__value object_lookup(const struct tide__value *object, struct tide_slice key)
{
    const struct tide__member *members = object->u.members.items;
    size_t low = 0, high = object->u.members.count;

    TIDE_SEARCH(low, high, mid, tide_slice_cmp(members[mid].key, key) < 0);
    if (low == object->u.members.count || !tide_slice_eq(members[low].key, key))
        return (struct tide__value){0};
    return members[low].value;
}

struct tide__value tide__value_lookup(const struct tide__value *map, struct tide_slice key)
{
    const struct tide_slice prefix = TIDE_SLICE("arg");
    int64_t at;

    if (map->kind == TIDE__VALUE_LABELS)
        return tide__string(tide_labels_get(map->u.labels, key));
    if (map->kind == TIDE__VALUE_OBJECT)
        return object_lookup(map, key);
    if (key.len <= prefix.len || !tide_slice_starts(key, prefix))
        return (struct tide__value){0};
    key = (struct tide_slice){key.ptr + prefix.len, key.len - prefix.len};
    if ((key.len > 1 && key.ptr[0] < '1') || !tide_number_parse_i64(key, &at) ||
        (uint64_t)at >= map->u.args.count)
        return (struct tide__value){0};
    return map->u.args.items[at];
}

size_t tide__value_count(const struct tide__value *v)
{
    switch (v->kind) {
    case TIDE__VALUE_LABELS:
        return v->u.labels.count;
    case TIDE__VALUE_ARGS:
        return v->u.args.count;
    case TIDE__VALUE_OBJECT:
    case TIDE__VALUE_ARRAY:
        return v->u.members.count;
    case TIDE__VALUE_SAMPLES:
        return v->u.samples.count;
    case TIDE__VALUE_FLOATS:
        return v->u.floats.count;
    case TIDE__VALUE_SPANS:
        return v->u.spans.count;
    default:
        return SIZE_MAX;
    }
}

bool tide__value_is_map(const struct tide__value *v)
{
    return v->kind == TIDE__VALUE_LABELS || v->kind == TIDE__VALUE_ARGS ||
           v->kind == TIDE__VALUE_OBJECT;
}

bool tide__value_is_list(const struct tide__value *v)
{
    return v->kind == TIDE__VALUE_SAMPLES || v->kind == TIDE__VALUE_FLOATS ||
           v->kind == TIDE__VALUE_SPANS || v->kind == TIDE__VALUE_ARRAY;
}

struct tide__value tide__list_item(const struct tide__value *list, size_t i)
{
    if (list->kind == TIDE__VALUE_ARRAY)
        return list->u.members.items[i].value;
    if (list->kind == TIDE__VALUE_FLOATS)
        return tide__float(list->u.floats.items[i]);
    if (list->kind == TIDE__VALUE_SPANS)
        return (struct tide__value){.kind = TIDE__VALUE_SPAN, .u.span = &list->u.spans.items[i]};
    return (struct tide__value){.kind = TIDE__VALUE_SAMPLE, .u.sample = &list->u.samples.items[i]};
}

struct tide__value tide__list_slice(const struct tide__value *list, size_t first, size_t end)
{
    if (list->kind == TIDE__VALUE_ARRAY)
        return (struct tide__value){.kind = TIDE__VALUE_ARRAY,
                                    .u.members = {list->u.members.items + first, end - first}};
    if (list->kind == TIDE__VALUE_FLOATS)
        return floats_value(list->u.floats.items + first, end - first);
    if (list->kind == TIDE__VALUE_SPANS)
        return spans_value(list->u.spans.items + first, end - first);
    return (struct tide__value){.kind = TIDE__VALUE_SAMPLES,
                                .u.samples = {list->u.samples.items + first, end - first}};
}

/* Returns the number below `count` whose text follows that of n: 0, 1, 10, 11, 2, … */
static size_t next_as_text(size_t n, size_t count)
{
    if (n > 0 && n * 10 < count)
        return n * 10;
    while (n % 10 == 9 || n + 1 == count)
        n /= 10;
    return n + 1;
}

bool tide__value_next(const struct tide__value *v, struct tide__element *element)
{
    const size_t i = element->count;

    if (i >= tide__value_count(v))
        return false;
    element->count++;
    if (v->kind == TIDE__VALUE_LABELS) {
        element->key = tide__string(v->u.labels.pairs[i].name);
        element->value = tide__string(v->u.labels.pairs[i].value);
    } else if (v->kind == TIDE__VALUE_OBJECT) {
        element->key = tide__string(v->u.members.items[i].key);
        element->value = v->u.members.items[i].value;
    } else if (v->kind == TIDE__VALUE_ARGS) {
        element->arg = i == 0 ? 0 : next_as_text(element->arg, v->u.args.count);
        (void)snprintf(element->name, sizeof(element->name), "arg%zu", element->arg);
        element->key = tide__string(tide_slice_str(element->name));
        element->value = v->u.args.items[element->arg];
    } else {
        element->key = tide__int(TIDE__INT, (int64_t)i);
        element->value = tide__list_item(v, i);
    }
    return true;
}

/* ---- The method String ---- */

bool tide__value_string(const struct tide__value *v, struct tide_buf *out)
{
    if (v->kind == TIDE__VALUE_HISTOGRAM)
        tide_buf_slice(out, v->u.histogram->text);
    else if (v->kind == TIDE__VALUE_TIME)
        tide__time_format(v->u.time, TIDE_SLICE("2006-01-02 15:04:05.999999999 -0700 MST"), out);
    else if (v->kind == TIDE__VALUE_LOCATION)
        tide_buf_slice(out, v->u.time.zone == NULL ? TIDE_SLICE("UTC") : v->u.time.zone->name);
    else if (v->int_type == TIDE__INT_DURATION)
        tide__duration_format(v->u.integer, out);
    else if (v->int_type == TIDE__INT_MONTH)
        tide_buf_str(out, tide__month_name(v->u.integer));
    else if (v->int_type == TIDE__INT_WEEKDAY)
        tide_buf_str(out, tide__weekday_name(v->u.integer));
    else
        return false;
    return true;
}
