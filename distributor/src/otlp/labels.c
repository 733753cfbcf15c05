/* Makes the labels of a series: from the attributes of its data point, its resource and its scope.
 */
#include "attribute_values_private.h"
#include "name_translation_private.h"
#include "reader_private.h"

#include "tide/base/hex.h"
#include "tide/base/mem.h"
#include "tide/base/utf8.h"

/* Maximum number of attributes of a resource, a scope or a data point. A series has fewer labels.
 */
#define ATTRIBUTES_MAX 1024u
/* Longest value of an attribute: no limit for stored labels is higher. */
#define VALUE_BYTES_MAX 65535u
/* Maximum number of bytes of labels that are made of one body, rejected ones included. It is more
 * than a request may send to all shards. */
#define LABEL_BYTES_MAX ((size_t)512 << 20)
/* Longest label set of an exemplar, in characters. Source: OpenMetrics 1.0, "Exemplars". */
#define EXEMPLAR_CHARS_MAX 128u
/* Maximum number of exemplars of a data point; further ones are ignored. SDKs send one for each
 * bucket. */
#define EXEMPLARS_MAX 1024u
/* Maximum number of bytes of a name that a message quotes. */
#define QUOTE_BYTES_MAX 64

/* ---- Attributes ---- */

struct attributes {
    struct tide_label *items;
    size_t count;
    size_t capacity;
    size_t unreadable_count; /* Those whose values were left empty. */
};

static bool is_identifying(struct tide_slice name)
{
    return tide_slice_eq(name, TIDE_SLICE("service.name")) ||
           tide_slice_eq(name, TIDE_SLICE("service.namespace")) ||
           tide_slice_eq(name, TIDE_SLICE("service.instance.id"));
}

static bool is_promoted(const struct tide_otlp_options *options, struct tide_slice name)
{
    for (size_t i = 0; i < options->attribute_count; i++)
        if (tide_slice_eq(tide_slice_str(options->attributes[i]), name))
            return !options->promote_all;
    return options->promote_all;
}

/* Reads the attributes of a message, which are field number `field` of it, and sorts them by name.
 * If a name repeats, one of them counts.
 * of_resource  NULL, unless the message is a resource. Its attributes whose values cannot be read
 *              are skipped, if these options make them labels of target_info alone. */
static enum tide_err read_attributes(struct tide_slice message, uint32_t field, size_t bytes_max,
                                     const struct tide_otlp_options *of_resource,
                                     struct tide_arena *arena, struct attributes *out,
                                     const char **why)
{
    struct tide_wire m = tide_wire_of(message);
    size_t kept = 0;

    out->count = 0;
    while (tide_wire_seek(&m, field)) {
        struct tide_slice value;
        enum tide_err err;

        if (out->count == ATTRIBUTES_MAX) {
            *why = "it has more than 1024 attributes";
            return TIDE_ERR_INVALID;
        }
        err = tide_mem_grow((void **)&out->items, &out->capacity, out->count + 1,
                            sizeof(*out->items));
        if (err != TIDE_OK)
            return err;
        if (!tide_wire_pair(&m, &out->items[out->count].name, &value))
            break;
        err = tide__otlp_value(value, bytes_max, arena, &out->items[out->count].value, why);
        if (err == TIDE_ERR_INVALID && of_resource != NULL &&
            !is_identifying(out->items[out->count].name) &&
            !is_promoted(of_resource, out->items[out->count].name)) {
            out->items[out->count].value.len = 0;
            out->unreadable_count++;
            *why = NULL;
        } else if (err != TIDE_OK) {
            return err;
        }
        out->count++;
    }
    if (m.why != NULL) {
        *why = m.why;
        return TIDE_ERR_INVALID;
    }
    tide_labels_sort(out->items, out->count);
    for (size_t i = 0; i < out->count; i++)
        if (kept == 0 || !tide_slice_eq(out->items[kept - 1].name, out->items[i].name))
            out->items[kept++] = out->items[i];
    out->count = kept;
    return TIDE_OK;
}

static const struct tide_label *find_attribute(const struct resource *resource, const char *name)
{
    for (size_t i = 0; i < resource->attribute_count; i++)
        if (tide_slice_eq(resource->attributes[i].name, tide_slice_str(name)))
            return &resource->attributes[i];
    return NULL;
}

/* Appends the values that a resource has of these attributes, each after a slash. */
static void append_values(const struct resource *resource, const char *const *names,
                          struct tide_buf *out)
{
    for (; *names != NULL; names++) {
        const struct tide_label *attribute = find_attribute(resource, *names);

        if (attribute != NULL && attribute->value.len > 0) {
            tide_buf_byte(out, '/');
            tide_buf_slice(out, attribute->value);
        }
    }
}

/* Makes an instance of the attributes that say where a sender runs. Without one, all pods of a
 * service would write the same series. It stays empty if the resource has none of them. */
static enum tide_err derive_instance(struct resource *resource)
{
    static const char *const pod[] = {"k8s.pod.name", "k8s.pod.uid", NULL};
    static const char *const container[] = {"container.id", NULL};
    static const char *const process[] = {"process.pid", NULL};
    static const char *const in_pod[] = {"k8s.cluster.name", "k8s.namespace.name", "k8s.pod.name",
                                         "k8s.pod.uid",      "k8s.container.name", NULL};
    static const char *const host[] = {"k8s.node.name", "host.name", "host.id", NULL};
    struct tide_buf text = {0};
    enum tide_err err;

    append_values(resource, pod, &text);
    if (text.len > 0) {
        text.len = 0;
        append_values(resource, in_pod, &text);
    } else {
        append_values(resource, container, &text);
    }
    if (text.len == 0)
        append_values(resource, host, &text);
    append_values(resource, process, &text);
    err = tide_buf_ok(&text);
    if (err == TIDE_OK && text.len > 0) {
        resource->instance =
            tide_arena_copy(resource->arena, (struct tide_slice){text.ptr + 1, text.len - 1});
        err = resource->instance.ptr == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    }
    tide_buf_deinit(&text);
    return err;
}

/* Sets the labels job and instance of a resource. */
static enum tide_err identify(struct resource *resource)
{
    const struct tide_label *space = find_attribute(resource, "service.namespace");
    const struct tide_label *name = find_attribute(resource, "service.name");
    const struct tide_label *instance = find_attribute(resource, "service.instance.id");

    if (instance != NULL)
        resource->instance = instance->value;
    if (name != NULL && space == NULL)
        resource->job = name->value;
    if (name != NULL && space != NULL) {
        const char *job =
            tide_arena_printf(resource->arena, "%.*s/%.*s", TIDE_SLICE_ARGS(space->value),
                              TIDE_SLICE_ARGS(name->value));

        if (job == NULL)
            return TIDE_ERR_NO_MEMORY;
        resource->job = tide_slice_str(job);
    }
    resource->is_instance_derived = resource->instance.len == 0;
    return resource->is_instance_derived ? derive_instance(resource) : TIDE_OK;
}

/* Reads the attributes of the resource, once for all its series. */
static enum tide_err read_resource(struct tide_otlp_reader *r)
{
    struct resource *resource = &r->resource;
    struct attributes attributes = {.items = resource->attributes,
                                    .capacity = resource->attribute_capacity};
    enum tide_err err;

    if (resource->is_read)
        return TIDE_OK;
    tide_arena_reset(resource->arena);
    resource->fault = NULL;
    resource->job = resource->instance = (struct tide_slice){0};
    err = read_attributes(resource->record, 1, VALUE_BYTES_MAX, r->options, resource->arena,
                          &attributes, &resource->fault);
    resource->attributes = attributes.items;
    resource->attribute_capacity = attributes.capacity;
    resource->attribute_count = err == TIDE_OK ? attributes.count : 0;
    resource->unreadable_count = attributes.unreadable_count;
    if (err == TIDE_OK)
        err = identify(resource);
    if (err == TIDE_OK || err == TIDE_ERR_INVALID)
        resource->is_read = true;
    return err == TIDE_ERR_INVALID ? TIDE_OK : err;
}

/* ---- The label set under construction ---- */

static struct tide_label *find_label(struct tide_otlp_reader *r, struct tide_slice name)
{
    for (size_t i = 0; i < r->pair_count; i++)
        if (tide_slice_eq(r->pairs[i].name, name))
            return &r->pairs[i];
    return NULL;
}

/* Sets a label, whatever it was before. */
static enum tide_err set_label(struct tide_otlp_reader *r, struct tide_slice name,
                               struct tide_slice value)
{
    struct tide_label *label = find_label(r, name);
    enum tide_err err;

    if (label == NULL) {
        err = tide_mem_grow((void **)&r->pairs, &r->pair_capacity, r->pair_count + 1,
                            sizeof(*r->pairs));
        if (err != TIDE_OK)
            return err;
        label = &r->pairs[r->pair_count++];
    }
    *label = (struct tide_label){name, value};
    return TIDE_OK;
}

/* Translates the name of an attribute. */
static enum tide_err translate(struct tide_otlp_reader *r, const char *prefix,
                               struct tide_slice name, struct tide_slice *out, const char **why)
{
    struct tide_buf whole = {0};

    if (name.len > VALUE_BYTES_MAX) {
        *why = "the name of an attribute is too long";
        return TIDE_ERR_INVALID;
    }
    r->label_bytes += name.len;
    if (prefix[0] != '\0') {
        tide_buf_str(&whole, prefix);
        tide_buf_slice(&whole, name);
        name = tide_buf_view(&whole);
    }
    tide_buf_reset(&r->text);
    *why = tide__otlp_label_name(name, r->options->strategy, &r->text);
    *out = tide_arena_copy(r->arena, tide_buf_view(&r->text));
    tide_buf_deinit(&whole);
    if (r->text.failed || (r->text.len > 0 && out->ptr == NULL))
        return TIDE_ERR_NO_MEMORY;
    return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

/* Adds attributes. The values of those whose names become the same are joined. */
static enum tide_err add_attributes(struct tide_otlp_reader *r, const char *prefix,
                                    const struct tide_label *attributes, size_t count,
                                    const char **why)
{
    for (size_t i = 0; i < count; i++) {
        struct tide_slice name, value = attributes[i].value;
        struct tide_label *label;
        enum tide_err err;

        if (r->pair_count > r->limits->labels_per_series_max) {
            *why = "it has too many attributes (write.max_label_names_per_series)";
            return TIDE_ERR_INVALID;
        }
        err = translate(r, prefix, attributes[i].name, &name, why);
        if (err != TIDE_OK)
            return err;
        label = find_label(r, name);
        if (label == NULL && value.len == 0)
            continue;
        if (label != NULL && label->value.len > 0) {
            const char *joined;

            if (label->value.len + value.len > VALUE_BYTES_MAX) {
                *why = "attributes whose names become the same are too long together";
                return TIDE_ERR_INVALID;
            }
            joined = tide_arena_printf(r->arena, "%.*s;%.*s", TIDE_SLICE_ARGS(label->value),
                                       TIDE_SLICE_ARGS(value));

            if (joined == NULL)
                return TIDE_ERR_NO_MEMORY;
            value = tide_slice_str(joined);
        }
        err = set_label(r, name, value);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

/* Adds the promoted attributes of the resource. Those of the data point count more. */
static enum tide_err add_promoted(struct tide_otlp_reader *r, const char **why)
{
    const struct resource *resource = &r->resource;

    for (size_t i = 0; i < resource->attribute_count; i++) {
        const struct tide_label *attribute = &resource->attributes[i];
        const struct tide_label *label;
        struct tide_slice name;
        enum tide_err err;

        if (attribute->value.len == 0 || !is_promoted(r->options, attribute->name))
            continue;
        if (r->pair_count > r->limits->labels_per_series_max) {
            *why = "too many attributes of its resource are labels "
                   "(otlp.promote_resource_attributes, write.max_label_names_per_series)";
            return TIDE_ERR_INVALID;
        }
        err = translate(r, "", attribute->name, &name, why);
        if (err != TIDE_OK)
            return err;
        label = find_label(r, name);
        if (label == NULL || label->value.len == 0)
            err = set_label(r, name, attribute->value);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

/* Adds the name, the version and the attributes of a scope. */
static enum tide_err add_scope(struct tide_otlp_reader *r, const struct tide_otlp_metric *metric,
                               const char **why)
{
    struct attributes attributes = {.items = r->attributes, .capacity = r->attribute_capacity};
    struct tide_wire m = tide_wire_of(metric->scope);
    struct tide_slice name = {0}, version = {0};
    enum tide_err err;

    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(1, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(&m, &name);
        else if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_BYTES))
            ok = tide_wire_bytes(&m, &version);
        else if (ok)
            ok = tide_wire_skip(&m, tag);
        if (!ok) {
            *why = m.why;
            return TIDE_ERR_INVALID;
        }
    }
    if (name.len == 0)
        return TIDE_OK;
    err = read_attributes(metric->scope, 3, VALUE_BYTES_MAX, NULL, r->arena, &attributes, why);
    r->attributes = attributes.items;
    r->attribute_capacity = attributes.capacity;
    if (err == TIDE_OK)
        err = add_attributes(r, "otel_scope_", attributes.items, attributes.count, why);
    if (err == TIDE_OK)
        err = set_label(r, TIDE_SLICE("otel_scope_name"), name);
    if (err == TIDE_OK)
        err = set_label(r, TIDE_SLICE("otel_scope_version"), version);
    if (err == TIDE_OK)
        err = set_label(r, TIDE_SLICE("otel_scope_schema_url"), metric->schema_url);
    return err;
}

/* Adds the attributes of the data point. */
static enum tide_err add_point(struct tide_otlp_reader *r, const struct tide_otlp_series *series,
                               const char **why)
{
    struct attributes attributes = {.items = r->attributes, .capacity = r->attribute_capacity};
    size_t kept = 0;
    /* The limit is higher before relabeling. */
    const size_t bytes_max = r->limits->label_value_bytes_max > VALUE_BYTES_MAX
                                 ? r->limits->label_value_bytes_max
                                 : VALUE_BYTES_MAX;
    enum tide_err err = read_attributes(series->attributes, series->attributes_field, bytes_max,
                                        NULL, r->arena, &attributes, why);

    r->attributes = attributes.items;
    r->attribute_capacity = attributes.capacity;
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < attributes.count; i++)
        if (!tide_slice_eq(attributes.items[i].name, TIDE_SLICE(TIDE_LABEL_METRIC)))
            attributes.items[kept++] = attributes.items[i];
    return add_attributes(r, "", attributes.items, kept, why);
}

/* Adds the attributes that become labels of target_info. */
static enum tide_err add_target_info(struct tide_otlp_reader *r, const char **why)
{
    const struct resource *resource = &r->resource;
    const size_t bytes_max = tide_write_truncated_bytes(r->limits);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < resource->attribute_count && err == TIDE_OK; i++) {
        const struct tide_label *attribute = &resource->attributes[i];

        if (!r->options->keep_identifying && is_identifying(attribute->name))
            continue;
        tide_buf_reset(&r->text);
        /* An attribute without a name or a text for Prometheus must not cost all others. */
        if (tide_slice_is_utf8(attribute->value) &&
            tide__otlp_label_name(attribute->name, r->options->strategy, &r->text) == NULL)
            err = add_attributes(r, "", attribute, 1, why);
        else
            r->ignored_count++;
    }
    r->ignored_count += resource->unreadable_count;
    /* A command line may be longer than a label. */
    for (size_t i = 0; i < r->pair_count; i++) {
        r->ignored_count += r->pairs[i].value.len > bytes_max;
        r->pairs[i].value = tide_slice_cut_utf8(r->pairs[i].value, bytes_max);
    }
    return err;
}

/* Translates the name of a metric, once for all its series. Sets r->name. */
static void read_name(struct tide_otlp_reader *r, const struct tide_otlp_metric *metric)
{
    if (metric->name.len > 0 && metric->name.ptr == r->name.sent)
        return;
    tide_buf_reset(&r->name.text);
    r->name.sent = metric->name.ptr;
    r->name.fault = metric->name.len + metric->unit.len > r->limits->label_value_bytes_max
                        ? "its name is too long (write.max_label_value_length)"
                        : tide__otlp_metric_name(metric, r->options->strategy, &r->name.text);
}

/* Adds the metric name, and the label of a bucket or a quantile. */
static enum tide_err add_name(struct tide_otlp_reader *r, const struct tide_otlp_series *series,
                              const char **why)
{
    static const char *const endings[] = {[TIDE_OTLP_VALUE] = "",
                                          [TIDE_OTLP_COUNT] = "_count",
                                          [TIDE_OTLP_SUM] = "_sum",
                                          [TIDE_OTLP_BUCKET] = "_bucket",
                                          [TIDE_OTLP_QUANTILE] = ""};
    enum tide_err err = TIDE_OK;

    tide_buf_reset(&r->text);
    if (series->metric.suffix == TIDE_OTLP_TARGET_INFO) {
        tide_buf_str(&r->text, "target_info");
    } else {
        read_name(r, &series->metric);
        *why = r->name.fault;
        tide_buf_slice(&r->text, tide_buf_view(&r->name.text));
    }
    if (*why != NULL)
        return TIDE_ERR_INVALID;
    tide_buf_str(&r->text, endings[series->part]);
    if (r->name.text.failed || r->text.failed)
        return TIDE_ERR_NO_MEMORY;
    if (series->part == TIDE_OTLP_BUCKET || series->part == TIDE_OTLP_QUANTILE) {
        const struct tide_slice bound = {(uint8_t *)r->bound,
                                         tide_number_format(series->bound, r->bound)};

        err = set_label(
            r, series->part == TIDE_OTLP_BUCKET ? TIDE_SLICE("le") : TIDE_SLICE("quantile"), bound);
    }
    return err == TIDE_OK ? set_label(r, TIDE_SLICE(TIDE_LABEL_METRIC), tide_buf_view(&r->text))
                          : err;
}

/* Adds job and instance, which count more than attributes of the same name. */
static enum tide_err add_identity(struct tide_otlp_reader *r)
{
    /* The attribute of a data point may be all that tells its series apart. */
    const struct tide_label *own = find_label(r, TIDE_SLICE("instance"));
    const bool keeps_own = r->resource.is_instance_derived && own != NULL && own->value.len > 0;
    enum tide_err err = TIDE_OK;

    if (r->resource.job.len > 0)
        err = set_label(r, TIDE_SLICE("job"), r->resource.job);
    if (err == TIDE_OK && r->resource.instance.len > 0 && !keeps_own)
        err = set_label(r, TIDE_SLICE("instance"), r->resource.instance);
    return err;
}

/* Removes empty labels, sorts the others and checks them. */
static enum tide_err settle(struct tide_otlp_reader *r, struct tide_labels *out,
                            struct tide_slice *culprit, const char **why)
{
    const struct tide_write_limits *limits = r->limits;
    size_t kept = 0;

    for (size_t i = 0; i < r->pair_count; i++)
        if (r->pairs[i].value.len > 0)
            r->pairs[kept++] = r->pairs[i];
    tide_labels_sort(r->pairs, kept);
    if (kept > limits->labels_per_series_max)
        *why = "it has too many labels (write.max_label_names_per_series)";
    for (size_t i = 0; i < kept && *why == NULL; i++) {
        const struct tide_label *label = &r->pairs[i];

        *culprit = label->name;
        r->label_bytes += label->name.len + label->value.len;
        if (label->name.len > limits->label_name_bytes_max)
            *why = "a name is too long (write.max_label_name_length)";
        else if (label->value.len > limits->label_value_bytes_max)
            *why = "a value is too long (write.max_label_value_length)";
        else if (!tide_slice_is_utf8(label->name) || !tide_slice_is_utf8(label->value))
            *why = "a text is not valid UTF-8";
    }
    *out = (struct tide_labels){r->pairs, kept};
    return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

/* Returns whether target_info is useful: it needs labels to join on, and other attributes. */
static bool has_target_info(const struct resource *resource, bool keeps_identifying)
{
    if (find_attribute(resource, "service.name") == NULL &&
        find_attribute(resource, "service.instance.id") == NULL && resource->instance.len == 0)
        return false;
    for (size_t i = 0; i < resource->attribute_count; i++)
        if (keeps_identifying || !is_identifying(resource->attributes[i].name))
            return true;
    return false;
}

/* Makes the labels that all series of a data point have. Errors: TIDE_ERR_NO_MEMORY. */
static enum tide_err make_common(struct tide_otlp_reader *r, const struct tide_otlp_series *series)
{
    struct common *common = &r->common;
    enum tide_err err;

    common->fault = NULL;
    common->attributes = series->attributes;
    common->scope = series->metric.scope;
    tide_arena_reset(r->arena);
    r->pair_count = 0;
    err = add_point(r, series, &common->fault);
    if (err == TIDE_OK)
        err = add_promoted(r, &common->fault);
    if (err == TIDE_OK)
        err = add_identity(r);
    if (err == TIDE_OK && r->options->promote_scope)
        err = add_scope(r, &series->metric, &common->fault);
    if (err == TIDE_OK)
        err = tide_mem_grow((void **)&common->labels, &common->capacity, r->pair_count,
                            sizeof(*common->labels));
    if (err != TIDE_OK && err != TIDE_ERR_INVALID)
        return err;
    common->count = err == TIDE_OK ? r->pair_count : 0;
    tide_copy(common->labels, r->pairs, common->count * sizeof(*common->labels));
    common->is_made = true;
    return TIDE_OK;
}

/* Begins the label set of a series with the labels that it shares with others of its data point. */
static enum tide_err begin_series(struct tide_otlp_reader *r, const struct tide_otlp_series *series,
                                  const char **why)
{
    const struct common *common = &r->common;
    enum tide_err err = TIDE_OK;

    if (!common->is_made || common->attributes.ptr != series->attributes.ptr ||
        common->scope.ptr != series->metric.scope.ptr)
        err = make_common(r, series);
    if (err != TIDE_OK)
        return err;
    r->pair_count = common->count; /* r->pairs had room for them before. */
    tide_copy(r->pairs, common->labels, common->count * sizeof(*common->labels));
    *why = common->fault;
    return *why == NULL ? TIDE_OK : TIDE_ERR_INVALID;
}

/* Begins the label set of target_info. */
static enum tide_err begin_target_info(struct tide_otlp_reader *r, const char **why)
{
    enum tide_err err;

    r->common.is_made = false; /* Its labels are in the same arena. */
    tide_arena_reset(r->arena);
    r->pair_count = 0;
    err = add_target_info(r, why);
    return err == TIDE_OK ? add_identity(r) : err;
}

enum tide_err tide_otlp_labels(struct tide_otlp_reader *r, const struct tide_otlp_series *series,
                               struct tide_labels *out, struct tide_diag *diag)
{
    const bool is_info = series->metric.suffix == TIDE_OTLP_TARGET_INFO;
    struct tide_slice culprit = {0};
    const char *why = NULL;
    enum tide_err err = read_resource(r);

    r->ignored_count = 0;
    if (r->label_bytes > LABEL_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "the total size of the labels in this request is too large; send "
                             "fewer series per request");
    if (err == TIDE_OK && r->resource.fault != NULL) {
        why = r->resource.fault;
        err = TIDE_ERR_INVALID;
    }
    if (err == TIDE_OK && is_info && !has_target_info(&r->resource, r->options->keep_identifying))
        return TIDE_END;
    if (err == TIDE_OK)
        err = is_info ? begin_target_info(r, &why) : begin_series(r, series, &why);
    if (err == TIDE_OK)
        err = add_name(r, series, &why);
    if (err == TIDE_OK && series->metric.is_delta)
        err = set_label(r, TIDE_SLICE(TIDE_LABEL_TEMPORALITY), TIDE_SLICE(TIDE_TEMPORALITY_DELTA));
    if (err == TIDE_OK)
        err = settle(r, out, &culprit, &why);
    if (err != TIDE_ERR_INVALID)
        return err;
    if (culprit.len > 0)
        return tide_diag_err(diag, err, "label %.*s: %s",
                             TIDE_SLICE_ARGS(tide_slice_cut_utf8(culprit, QUOTE_BYTES_MAX)), why);
    return tide_diag_err(diag, err, "%s", why);
}

size_t tide_otlp_ignored_count(const struct tide_otlp_reader *r)
{
    return r->ignored_count;
}

bool tide_otlp_metadata(struct tide_otlp_reader *r, const struct tide_otlp_metric *metric,
                        struct tide_metadata *out)
{
    const size_t bytes_max = tide_write_truncated_bytes(r->limits);

    read_name(r, metric);
    if (r->name.fault != NULL || r->name.text.failed || r->name.text.len > bytes_max ||
        !tide_slice_is_utf8(tide_buf_view(&r->name.text)) || !tide_slice_is_utf8(metric->help) ||
        !tide_slice_is_utf8(metric->unit))
        return false;
    *out = (struct tide_metadata){.metric = tide_buf_view(&r->name.text),
                                  .kind = metric->kind,
                                  .help = tide_slice_cut_utf8(metric->help, bytes_max),
                                  .unit = tide_slice_cut_utf8(metric->unit, bytes_max)};
    return true;
}

/* ---- Exemplars ---- */

/* Returns an id in hexadecimal digits. It is empty if all its bytes are 0. */
static struct tide_slice hexadecimal(struct tide_slice id, struct tide_arena *arena)
{
    uint8_t *text;
    bool some = false;

    for (size_t i = 0; i < id.len; i++)
        some = some || id.ptr[i] != 0;
    if (!some || id.len > EXEMPLAR_CHARS_MAX / 4)
        return (struct tide_slice){0};
    text = tide_arena_alloc(arena, 2 * id.len + 1);
    if (text == NULL)
        return (struct tide_slice){0};
    tide_hex_encode(id.ptr, id.len, (char *)text);
    return (struct tide_slice){text, 2 * id.len};
}

/* Sets the labels of an exemplar: its ids, and its attributes if all of that is short enough. */
static enum tide_err exemplar_labels(struct tide_otlp_reader *r, struct tide_slice record,
                                     struct tide_slice trace_id, struct tide_slice span_id,
                                     struct tide_labels *out)
{
    const struct tide_label ids[] = {
        {TIDE_SLICE("span_id"), hexadecimal(span_id, r->exemplar_arena)},
        {TIDE_SLICE("trace_id"), hexadecimal(trace_id, r->exemplar_arena)}};
    struct attributes attributes = {.items = r->attributes, .capacity = r->attribute_capacity};
    size_t chars = 0, count = 0;
    struct tide_label *pairs;
    const char *ignored = NULL;
    enum tide_err err =
        read_attributes(record, 7, VALUE_BYTES_MAX, NULL, r->exemplar_arena, &attributes, &ignored);

    r->attributes = attributes.items;
    r->attribute_capacity = attributes.capacity;
    if (err == TIDE_ERR_INVALID) /* They are too long, for example. The ids are still useful. */
        attributes.count = 0;
    else if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < 2; i++) {
        size_t kept = 0;

        if (ids[i].value.len == 0)
            continue;
        chars += ids[i].name.len + ids[i].value.len;
        for (size_t k = 0; k < attributes.count; k++) /* An id replaces an attribute of its name. */
            if (!tide_slice_eq(attributes.items[k].name, ids[i].name))
                attributes.items[kept++] = attributes.items[k];
        attributes.count = kept;
    }
    for (size_t i = 0; i < attributes.count; i++)
        chars +=
            tide_utf8_count(attributes.items[i].name) + tide_utf8_count(attributes.items[i].value);
    if (chars > EXEMPLAR_CHARS_MAX)
        attributes.count = 0;
    pairs = tide_arena_alloc(r->exemplar_arena, (attributes.count + 2) * sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < attributes.count; i++)
        if (attributes.items[i].value.len > 0 && attributes.items[i].name.len > 0 &&
            tide_slice_is_utf8(attributes.items[i].name) &&
            tide_slice_is_utf8(attributes.items[i].value))
            pairs[count++] = attributes.items[i];
    for (size_t i = 0; i < 2; i++)
        if (ids[i].value.len > 0)
            pairs[count++] = ids[i];
    tide_labels_sort(pairs, count);
    *out = (struct tide_labels){pairs, count};
    return TIDE_OK;
}

static enum tide_err read_exemplar(struct tide_otlp_reader *r, struct tide_slice record,
                                   struct tide_exemplar *out, const char **why)
{
    struct tide_wire m = tide_wire_of(record);
    struct tide_slice trace_id = {0}, span_id = {0};
    uint64_t v;

    *out = (struct tide_exemplar){0};
    while (m.at < m.end) {
        uint32_t tag;
        bool ok = tide_wire_tag(&m, &tag);

        if (ok && tag == TIDE_WIRE_TAG(2, TIDE_WIRE_64)) {
            ok = tide_wire_fixed64(&m, &v);
            out->ts_ms = ok ? (int64_t)(v / 1000000) : 0;
        } else if (ok && tag == TIDE_WIRE_TAG(3, TIDE_WIRE_64)) {
            ok = tide_wire_fixed64(&m, &out->bits);
        } else if (ok && tag == TIDE_WIRE_TAG(6, TIDE_WIRE_64)) {
            ok = tide_wire_fixed64(&m, &v);
            out->bits = ok ? tide_value_bits((double)(int64_t)v) : 0;
        } else if (ok && tag == TIDE_WIRE_TAG(4, TIDE_WIRE_BYTES)) {
            ok = tide_wire_bytes(&m, &span_id);
        } else if (ok && tag == TIDE_WIRE_TAG(5, TIDE_WIRE_BYTES)) {
            ok = tide_wire_bytes(&m, &trace_id);
        } else if (ok) {
            ok = tide_wire_skip(&m, tag);
        }
        if (!ok) {
            *why = m.why;
            return TIDE_ERR_INVALID;
        }
    }
    return exemplar_labels(r, record, trace_id, span_id, &out->labels);
}

enum tide_err tide__otlp_exemplars(struct tide_otlp_reader *r, struct tide_slice point,
                                   uint32_t field, size_t *count, const char **why)
{
    struct tide_wire m = tide_wire_of(point);
    enum tide_err err = TIDE_OK;

    *count = 0;
    tide_arena_reset(r->exemplar_arena);
    for (struct tide_slice record; err == TIDE_OK && tide_wire_next(&m, field, &record);) {
        if (*count == EXEMPLARS_MAX)
            continue;
        err = tide_mem_grow((void **)&r->exemplars, &r->exemplar_capacity, *count + 1,
                            sizeof(*r->exemplars));
        if (err == TIDE_OK)
            err = read_exemplar(r, record, &r->exemplars[*count], why);
        *count += err == TIDE_OK;
    }
    if (m.why != NULL) {
        *why = m.why;
        return TIDE_ERR_INVALID;
    }
    return err;
}
