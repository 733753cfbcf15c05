/* Translates a ServiceMonitor, PodMonitor, Probe or ScrapeConfig into a prometheus.yml. A monitor
 * has a job for each of its endpoints, and the other kinds have one job. */
#include "translation_private.h"

#include "tide/base/number.h"
#include "tide/scraper/scraper.h"

/* The default of the resource Prometheus, which is not that of a prometheus.yml. */
#define INTERVAL_DEFAULT "30s"
/* Each job relabels all pods of its namespaces. */
#define ENDPOINTS_MAX 100u

/* ---- Settings that an object can override ---- */

static void write_protocols(struct tide__translation *t, const struct tide_json_value *from)
{
    static const struct tide__mapping fields[] = {
        {"scrapeProtocols", "scrape_protocols", TIDE__COPY},
        {"scrapeNativeHistograms", "scrape_native_histograms", TIDE__COPY},
        {"scrapeClassicHistograms", "always_scrape_classic_histograms", TIDE__COPY},
        {"convertClassicHistogramsToNHCB", "convert_classic_histograms_to_nhcb", TIDE__COPY},
        {"nameValidationScheme", "metric_name_validation_scheme", TIDE__LOWER_CASE},
        {0}};
    static const struct tide__mapping escaping[] = {
        {"nameEscapingScheme", "metric_name_escaping_scheme", TIDE__LOWER_CASE}, {0}};

    tide__write_fields(t, from, fields);
    if (tide__field_is(from, "nameEscapingScheme", "AllowUTF8"))
        tide_json_field_str(&t->json, escaping[0].key, "allow-utf-8");
    else
        tide__write_fields(t, from, escaping);
}

static void write_global(struct tide__translation *t)
{
    const char *interval = tide__string_at(t, t->in.settings, "scrapeInterval");

    tide_json_field_object(&t->json, "global");
    tide_json_field_str(&t->json, "scrape_interval",
                        interval[0] != '\0' ? interval : INTERVAL_DEFAULT);
    tide__write_field(t, t->in.settings, "scrapeTimeout", "scrape_timeout");
    write_protocols(t, t->in.settings);
    tide_json_object_end(&t->json);
}

/* ---- Limits. 0 means that there is none. ---- */

/* Returns the limit of the object or else that of the settings, but at most the enforced one. */
static uint64_t limit_of(uint64_t own, uint64_t fallback, uint64_t enforced)
{
    const uint64_t wanted = own > 0 ? own : fallback;

    return enforced > 0 && (wanted == 0 || wanted > enforced) ? enforced : wanted;
}

static uint64_t count_at(const struct tide_json_value *from, const char *path)
{
    const int64_t count = tide__field_integer(from, path);

    if (count < 0)
        return 0;
    return count < UINT32_MAX ? (uint64_t)count : UINT32_MAX;
}

static uint64_t size_at(struct tide__translation *t, const struct tide_json_value *from,
                        const char *path)
{
    const struct tide_slice text = tide__field_text(from, path);
    uint64_t bytes = 0;

    if (text.len > 0 && !tide_scrape_size_parse(text, &bytes))
        TIDE__REJECT(t, "%s is not a size such as 10MB", path);
    return bytes;
}

static void write_limits(struct tide__translation *t)
{
    static const struct {
        const char *field, *enforced_field, *key;
    } counts[] = {
        {"sampleLimit", "enforcedSampleLimit", "sample_limit"},
        {"targetLimit", "enforcedTargetLimit", "target_limit"},
        {"labelLimit", "enforcedLabelLimit", "label_limit"},
        {"labelNameLengthLimit", "enforcedLabelNameLengthLimit", "label_name_length_limit"},
        {"labelValueLengthLimit", "enforcedLabelValueLengthLimit", "label_value_length_limit"},
        {"keepDroppedTargets", "enforcedKeepDroppedTargets", "keep_dropped_targets"},
    };
    const struct tide_json_value *settings = t->in.settings;
    const uint64_t body_bytes =
        limit_of(size_at(t, t->spec, "bodySizeLimit"), size_at(t, settings, "bodySizeLimit"),
                 size_at(t, settings, "enforcedBodySizeLimit"));

    for (size_t i = 0; i < sizeof(counts) / sizeof(counts[0]); i++) {
        const uint64_t limit =
            limit_of(count_at(t->spec, counts[i].field), count_at(settings, counts[i].field),
                     count_at(settings, counts[i].enforced_field));

        if (limit > 0)
            tide_json_field_u64(&t->json, counts[i].key, limit);
    }
    if (body_bytes > 0)
        tide_json_field_str(&t->json, "body_size_limit",
                            TIDE__FORMAT(t, "%lluB", (unsigned long long)body_bytes));
}

/* The factor is a quantity of Kubernetes, which writes 1.1 as "1100m". */
static void write_bucket_limits(struct tide__translation *t)
{
    const char *const field = "nativeHistogramMinBucketFactor";
    const char *const key = "native_histogram_min_bucket_factor";
    const struct tide_slice text = tide__field_text(t->spec, field);
    double thousandths = 0;

    if (tide_slice_ends(text, TIDE_SLICE("m")) &&
        tide_number_parse((struct tide_slice){text.ptr, text.len - 1}, &thousandths))
        tide_json_field_number(&t->json, key, thousandths / 1000);
    else
        tide__write_field(t, t->spec, field, key);
    tide__write_field(t, t->spec, "nativeHistogramBucketLimit", "native_histogram_bucket_limit");
}

/* ---- Requests ---- */

static void write_probe_params(struct tide__translation *t)
{
    const struct tide_json_value *params = tide__field_list(t->spec, "params");
    const struct tide_slice module = tide__field_text(t->spec, "module");

    tide_json_field_object(&t->json, "params");
    if (module.len > 0) {
        tide_json_field_array(&t->json, "module");
        tide_json_string(&t->json, module);
        tide_json_array_end(&t->json);
    }
    TIDE_JSON_EACH_ITEM (param, params) {
        if (module.len > 0 && tide__field_is(param, "name", "module"))
            continue;
        tide_json_key(&t->json, tide__field_text(param, "name"));
        tide__write_value(t, tide__field_list(param, "values"));
    }
    tide_json_object_end(&t->json);
}

static void write_probe_request(struct tide__translation *t)
{
    static const struct tide__mapping fields[] = {{"prober.scheme", "scheme", TIDE__LOWER_CASE},
                                                  {"interval", "scrape_interval", TIDE__COPY},
                                                  {"scrapeTimeout", "scrape_timeout", TIDE__COPY},
                                                  {0}};
    const char *address = tide__string_at(t, t->spec, "prober.url");
    const char *path = tide__string_at(t, t->spec, "prober.path");

    if (address[0] == '\0' || strchr(address, '/') != NULL)
        TIDE__REJECT(t, "prober.url must be HOST or HOST:PORT");
    tide_json_field_str(&t->json, "metrics_path", path[0] != '\0' ? path : "/probe");
    tide__write_fields(t, t->spec, fields);
    write_probe_params(t);
    tide__write_proxy(t, tide__field(t->spec, "prober"));
}

static void write_request(struct tide__translation *t, const struct tide_json_value *endpoint)
{
    /* Monitors and ScrapeConfigs have different names for the interval and the path. */
    static const struct tide__mapping fields[] = {
        {"interval", "scrape_interval", TIDE__COPY},
        {"scrapeInterval", "scrape_interval", TIDE__COPY},
        {"scrapeTimeout", "scrape_timeout", TIDE__COPY},
        {"path", "metrics_path", TIDE__COPY},
        {"metricsPath", "metrics_path", TIDE__COPY},
        {"scheme", "scheme", TIDE__LOWER_CASE},
        {"params", "params", TIDE__COPY},
        {"enableCompression", "enable_compression", TIDE__COPY},
        {"trackTimestampsStaleness", "track_timestamps_staleness", TIDE__COPY},
        {0}};

    if (t->in.kind == TIDE__PROBE)
        write_probe_request(t);
    else
        tide__write_fields(t, endpoint, fields);
}

/* ---- Jobs ---- */

/* `endpoint` is an item of the endpoints of a monitor, or the spec of another kind. */
static void write_job(struct tide__translation *t, const char *name,
                      const struct tide_json_value *endpoint)
{
    const bool has_fallback = tide__field_is_set(t->spec, "fallbackScrapeProtocol");
    const size_t begin = t->text.len;

    tide_json_object_begin(&t->json);
    tide_json_field_str(&t->json, "job_name", name);
    if (!tide__field_bool(t->in.settings, "overrideHonorLabels", false))
        tide__write_field(t, endpoint, "honorLabels", "honor_labels");
    if (tide__field_bool(t->in.settings, "overrideHonorTimestamps", false))
        tide_json_field_bool(&t->json, "honor_timestamps", false);
    else
        tide__write_field(t, endpoint, "honorTimestamps", "honor_timestamps");
    write_request(t, endpoint);
    tide__write_http_client(t, endpoint, t->scrape_class);
    write_protocols(t, t->spec);
    tide__write_field(t, has_fallback ? t->spec : t->scrape_class, "fallbackScrapeProtocol",
                      "fallback_scrape_protocol");
    write_limits(t);
    write_bucket_limits(t);
    tide__write_discovery(t);
    tide__write_relabeling(t, endpoint);
    tide_json_object_end(&t->json);
    tide__note_origin(t, begin, endpoint);
}

static void write_endpoints(struct tide__translation *t, const char *name, const char *field)
{
    const struct tide_json_value *endpoints = tide__field_list(t->spec, field);
    size_t index = 0;

    TIDE_JSON_EACH_ITEM (endpoint, endpoints) {
        if (index == ENDPOINTS_MAX) {
            TIDE__REJECT(t, "a monitor may have %u endpoints", ENDPOINTS_MAX);
            break;
        }
        t->where = TIDE__FORMAT(t, "%s[%zu]: ", field, index);
        write_job(t, TIDE__FORMAT(t, "%s/%zu", name, index++), endpoint);
        if (!tide__translation_has_room(t))
            break;
    }
    t->where = "";
}

static const struct tide_json_value *class_of(struct tide__translation *t)
{
    const struct tide_json_value *classes = tide__field_list(t->in.settings, "scrapeClasses");
    const char *name = tide__string_at(t, t->spec, "scrapeClass");

    TIDE_JSON_EACH_ITEM (scrape_class, classes)
        if (name[0] != '\0' ? tide__field_is(scrape_class, "name", name)
                            : tide__field_bool(scrape_class, "default", false))
            return scrape_class;
    if (name[0] != '\0')
        TIDE__REJECT(t, "the settings have no scrape class \"%s\"", name);
    return NULL;
}

void tide__translate_jobs(struct tide__translation *t, struct tide_buf *out)
{
    const char *name =
        TIDE__FORMAT(t, "%s%s/%s", tide__object_kinds[t->in.kind].prefix, t->namespace, t->name);

    t->scrape_class = class_of(t);
    tide_json_object_begin(&t->json);
    write_global(t);
    tide_json_field_array(&t->json, "scrape_configs");
    if (t->in.kind == TIDE__SERVICE_MONITOR)
        write_endpoints(t, name, "endpoints");
    else if (t->in.kind == TIDE__POD_MONITOR)
        write_endpoints(t, name, "podMetricsEndpoints");
    else
        write_job(t, name, t->spec);
    tide_json_array_end(&t->json);
    tide_json_object_end(&t->json);
    if (tide__translation_has_room(t))
        tide__translation_take(t, out);
}
