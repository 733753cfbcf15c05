/* Writes entries as Loki's result type "streams". */
#include "loki_private.h"

#include "tide/base/number.h"
#include "tide/labels/json.h"

#define FLAG "categorize-labels"

struct entry {
    struct tide_labels stream; /* The labels by which entries are grouped. */
    const struct tide_logs_hit *hit;
};

static int compare_streams(struct tide_labels a, struct tide_labels b)
{
    return a.pairs == b.pairs && a.count == b.count ? 0 : tide_labels_cmp(a, b);
}

/* The entries of a stream keep the order of the result. */
static int compare_entries(const void *a, const void *b)
{
    const struct entry *x = a, *y = b;
    const int order = compare_streams(x->stream, y->stream);

    return order != 0 ? order : (x->hit > y->hit) - (x->hit < y->hit);
}

/* Returns the labels of all categories together. The list keeps a failure. */
static struct tide_labels all_labels(struct list *list, const struct tide_logs_hit *hit)
{
    const struct tide_labels parts[] = {hit->stream, hit->metadata, hit->parsed};
    const size_t total = hit->stream.count + hit->metadata.count + hit->parsed.count;
    struct tide_label *pairs;
    size_t count = 0;

    if (total == hit->stream.count)
        return hit->stream;
    pairs = tide_arena_new_array(list->call->memory.arena, total, sizeof(*pairs));
    if (pairs == NULL) {
        list->err = tide__call_over_memory(list->call);
        return hit->stream;
    }
    for (size_t p = 0; p < sizeof(parts) / sizeof(parts[0]); p++)
        for (size_t i = 0; i < parts[p].count; i++)
            pairs[count++] = parts[p].pairs[i];
    tide_labels_sort(pairs, count);
    return (struct tide_labels){pairs, count};
}

enum tide_err tide__streams_group(struct call *call, const struct tide_logs_result *result,
                                  struct streams *out)
{
    const struct tide_slice flags = tide_http_header(call->x, "X-Loki-Response-Encoding-Flags");
    struct list *list = &out->entries;

    *list = (struct list){.call = call, .item_bytes = sizeof(struct entry)};
    out->is_categorized = tide_slice_find(flags, TIDE_SLICE(FLAG)) != SIZE_MAX;
    for (size_t i = 0; i < result->hit_count; i++) {
        const struct tide_logs_hit *hit = &result->hits[i];
        const struct entry entry = {out->is_categorized ? hit->stream : all_labels(list, hit), hit};

        if (!tide__list_add(list, &entry))
            return list->err;
    }
    tide__list_sort(list, compare_entries, false);
    return TIDE_OK;
}

static void write_category(struct tide_json *json, const char *key, struct tide_labels labels)
{
    if (labels.count == 0)
        return;
    tide_json_key_str(json, key);
    tide_json_labels(json, labels);
}

static void write_entry(struct tide_json *json, const struct tide_logs_hit *hit,
                        bool is_categorized)
{
    char time[21];

    *tide_number_put_u64(time, (uint64_t)hit->time_ns) = '\0';
    tide_json_array_begin(json);
    tide_json_str(json, time);
    tide_json_string(json, hit->line);
    if (is_categorized) {
        tide_json_object_begin(json);
        write_category(json, "structuredMetadata", hit->metadata);
        write_category(json, "parsed", hit->parsed);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}

void tide__streams_write(const struct streams *streams, const char *key, struct tide_json *json,
                         bool (*written)(void *context), void *context)
{
    const struct entry *entries = streams->entries.items;
    const size_t count = streams->entries.count;

    if (streams->is_categorized) { /* Grafana needs them before the entries. */
        tide_json_field_array(json, "encodingFlags");
        tide_json_str(json, FLAG);
        tide_json_array_end(json);
    }
    tide_json_field_array(json, key);
    for (size_t i = 0; i < count;) {
        const struct tide_labels stream = entries[i].stream;

        tide_json_object_begin(json);
        tide_json_key_str(json, "stream");
        tide_json_labels(json, stream);
        tide_json_field_array(json, "values");
        for (; i < count && compare_streams(entries[i].stream, stream) == 0; i++) {
            write_entry(json, entries[i].hit, streams->is_categorized);
            if (!written(context))
                return;
        }
        tide_json_array_end(json);
        tide_json_object_end(json);
    }
    tide_json_array_end(json);
}
