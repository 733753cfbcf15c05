/* Reads the responses of the API into facts. The server may be of another version, or no Tidemark
 * at all. So a field that is absent or has another type never becomes a zero, which could pass a
 * check: it makes the whole source missing. */
#include "facts_private.h"

#include "tide/base/number.h"
#include "tide/base/text.h"
#include "tide/tenant/tenant.h"

#include <jansson.h>
#include <math.h>

/* Bounds the work for a hostile response, because some checks compare all pairs of processes. */
#define PROCESSES_MAX 4096u
/* No real time or size is larger, and the sum of a few such integers cannot overflow. */
#define INTEGER_MAX (INT64_MAX / 4)

const char *const tide__doctor_gauge_names[GAUGE_COUNT] = {
    [GAUGE_LAST_BACKUP_S] = "tide_backup_last_success_timestamp_seconds",
    [GAUGE_DISK_BYTES] = "tide_disk_size_bytes",
    [GAUGE_DISK_FREE_BYTES] = "tide_disk_free_bytes",
    [GAUGE_DISK_FULL_S] = "tide_disk_full_timestamp_seconds",
    [GAUGE_STORE_UNAVAILABLE] = "tide_ingester_object_store_unavailable",
    [GAUGE_FENCED_SHARDS] = "tide_ingester_fenced_shards",
    [GAUGE_ARCHIVE_LAG_S] = "tide_ingester_archive_lag_seconds",
    [GAUGE_ARCHIVE_GAP_S] = "tide_ingester_archive_gap_seconds",
    [GAUGE_BLOCKS_MISSING] = "tide_ingester_blocks_missing",
    [GAUGE_BLOCKS_LOST] = "tide_ingester_blocks_lost",
    [GAUGE_GRACE_SAMPLES] = "tide_ingester_retention_grace_samples",
};

/* ---- Fields ---- */

/* The functions below note the first bad field, and return a harmless value for it. Their callers
 * go on, and the problem is checked once at the end. */
struct reader {
    struct tide_arena *arena;
    struct tide_diag *problem;
};

static void reject(struct reader *reader, const char *key)
{
    tide_diag_set(reader->problem, "The server's response has no valid field \"%s\".", key);
}

static void *checked_memory(struct reader *reader, void *memory)
{
    if (memory == NULL)
        tide_diag_set(reader->problem, "There is no memory for the server's response.");
    return memory;
}

static const char *text_of(struct reader *reader, const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    const char *copy;

    if (text == NULL) {
        reject(reader, key);
        return "";
    }
    copy = tide_arena_printf(reader->arena, "%s", text);
    (void)checked_memory(reader, (void *)(uintptr_t)copy);
    return copy != NULL ? copy : "";
}

/* Returns an integer that is not negative. A larger one than INTEGER_MAX is cut to that. */
static int64_t integer_of(struct reader *reader, const json_t *object, const char *key)
{
    const json_t *field = json_object_get(object, key);
    const double value = json_number_value(field);

    if (!json_is_number(field) || value < 0) {
        reject(reader, key);
        return 0;
    }
    return value < (double)INTEGER_MAX ? (int64_t)value : INTEGER_MAX;
}

static int64_t optional_integer_of(struct reader *reader, const json_t *object, const char *key,
                                   int64_t absent)
{
    return json_object_get(object, key) == NULL ? absent : integer_of(reader, object, key);
}

static bool flag_of(struct reader *reader, const json_t *object, const char *key)
{
    const json_t *field = json_object_get(object, key);

    if (!json_is_boolean(field))
        reject(reader, key);
    return json_is_true(field);
}

/* An array of a response, and zeroed room for as many facts. */
struct list {
    const json_t *array;
    void *items;
    size_t count;
};

static struct list list_of(struct reader *reader, const json_t *object, const char *key,
                           size_t item_bytes, size_t count_max)
{
    struct list list = {.array = json_object_get(object, key)};
    const size_t count = json_array_size(list.array);

    if (!json_is_array(list.array) || count > count_max) {
        reject(reader, key);
        return list;
    }
    list.items = checked_memory(reader, tide_arena_new_array(reader->arena, count + 1, item_bytes));
    if (list.items != NULL)
        list.count = count;
    return list;
}

/* Returns the value of a series in the result of an instant query. */
static double sample_of(struct reader *reader, const json_t *series)
{
    const char *text = json_string_value(json_array_get(json_object_get(series, "value"), 1));
    double value = NAN;

    if (text == NULL || !tide_number_parse(tide_slice_str(text), &value) || !isfinite(value))
        reject(reader, "value");
    return value;
}

static const json_t *result_of(struct reader *reader, const json_t *data)
{
    const json_t *result = json_object_get(data, "result");

    if (!json_is_array(result))
        reject(reader, "result");
    return result;
}

/* ---- /api/v1/status/cluster ---- */

static void read_members(struct reader *reader, const json_t *data, struct cluster *cluster)
{
    const struct list list =
        list_of(reader, data, "processes", sizeof(struct member), PROCESSES_MAX);
    struct member *members = list.items;

    cluster->members = members;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        /* The list also has processes that have ended, such as the pods of the last rollout. */
        if (integer_of(reader, item, "lastSeenMsAgo") == 0)
            members[cluster->member_count++] = (struct member){
                .address = text_of(reader, item, "address"),
                .version = text_of(reader, item, "version"),
            };
    }
}

static void read_nodes(struct reader *reader, const json_t *data, struct cluster *cluster)
{
    const struct list list = list_of(reader, data, "nodes", sizeof(struct node), PROCESSES_MAX);
    struct node *nodes = list.items;

    cluster->nodes = nodes;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        if (strcmp(text_of(reader, item, "state"), "removed") == 0)
            continue;
        nodes[cluster->node_count++] = (struct node){
            .id = integer_of(reader, item, "id"),
            .address = text_of(reader, item, "address"),
            .zone = text_of(reader, item, "zone"),
            .disk_bytes = optional_integer_of(reader, item, "diskBytes", 0),
            .disk_free_bytes = optional_integer_of(reader, item, "diskFreeBytes", 0),
            .disk_full_ms = optional_integer_of(reader, item, "diskFullAtMs", 0),
            .is_alive = flag_of(reader, item, "alive"),
        };
    }
    if (cluster->node_count == 0)
        reject(reader, "nodes");
}

static void read_shard(struct reader *reader, const json_t *item, const struct cluster *cluster,
                       struct shard *shard)
{
    const json_t *replicas = json_object_get(item, "replicas");

    shard->id = integer_of(reader, item, "shard");
    if (!json_is_array(replicas) || json_array_size(replicas) > SHARD_VOTERS_MAX) {
        reject(reader, "replicas");
        return;
    }
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *replica = json_array_get(replicas, i);
        const int64_t node_id = integer_of(reader, replica, "node");

        /* As for the alarms, a replica that is joining or leaving does not count. */
        if (strcmp(text_of(reader, replica, "state"), "voter") != 0)
            continue;
        for (size_t k = 0; k < cluster->node_count; k++) {
            if (cluster->nodes[k].id == node_id) {
                shard->voters[shard->voter_count++] = &cluster->nodes[k];
                break;
            }
        }
    }
}

static void read_shards(struct reader *reader, const json_t *data, struct cluster *cluster)
{
    const struct list list = list_of(reader, data, "shards", sizeof(struct shard), UINT16_MAX);
    struct shard *shards = list.items;

    cluster->shards = shards;
    cluster->shard_count = list.count;
    for (size_t i = 0; i < list.count; i++)
        read_shard(reader, json_array_get(list.array, i), cluster, &shards[i]);
    if (list.count == 0)
        reject(reader, "shards");
}

static void read_alarms(struct reader *reader, const json_t *data, struct cluster *cluster)
{
    const struct list list = list_of(reader, data, "alarms", sizeof(struct alarm), SIZE_MAX);
    struct alarm *alarms = list.items;

    cluster->alarms = alarms;
    cluster->alarm_count = list.count;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        alarms[i] = (struct alarm){.name = text_of(reader, item, "alarm"),
                                   .description = text_of(reader, item, "description"),
                                   .count = integer_of(reader, item, "count")};
    }
}

static void read_cluster(struct reader *reader, const json_t *data, struct facts *facts)
{
    struct cluster *cluster;

    if (json_is_null(data))
        return;
    cluster = checked_memory(reader, tide_arena_new_array(reader->arena, 1, sizeof(*cluster)));
    if (cluster == NULL)
        return;
    *cluster =
        (struct cluster){.replication_factor = integer_of(reader, data, "replicationFactor")};
    read_members(reader, data, cluster);
    read_nodes(reader, data, cluster);
    read_shards(reader, data, cluster);
    read_alarms(reader, data, cluster);
    facts->cluster = cluster;
}

/* ---- /api/v1/status/installation ---- */

static struct place place_of(struct reader *reader, const json_t *object, const char *key)
{
    const json_t *place = json_object_get(object, key);

    return (struct place){.url = text_of(reader, place, "url"),
                          .endpoint = text_of(reader, place, "endpoint"),
                          .file_system = text_of(reader, place, "fileSystem"),
                          .device = text_of(reader, place, "device")};
}

static void read_settings(struct reader *reader, const json_t *data, struct facts *facts)
{
    const struct list list =
        list_of(reader, data, "retentions", sizeof(struct retention), SIZE_MAX);
    struct retention *retentions = list.items;

    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        retentions[i] =
            (struct retention){.tenant = text_of(reader, item, "tenant"),
                               .time_ms = integer_of(reader, item, "timeMs"),
                               .bytes = integer_of(reader, item, "bytes"),
                               .selector_time_ms = integer_of(reader, item, "selectorTimeMs")};
    }
    facts->settings = (struct settings){
        .time_ms = integer_of(reader, data, "timeMs"),
        .blocks = place_of(reader, data, "blockStore"),
        .backup = place_of(reader, data, "backupStore"),
        .backup_interval_ms = integer_of(reader, data, "backupIntervalMs"),
        .deletion_delay_ms = integer_of(reader, data, "deletionDelayMs"),
        .series_limit = integer_of(reader, data, "seriesLimit"),
        .retentions = retentions,
        .retention_count = list.count,
        .is_querier = flag_of(reader, data, "querier"),
        .is_migrating = flag_of(reader, data, "migrating"),
        .is_read_only = flag_of(reader, data, "readOnly"),
    };
}

static void read_processes(struct reader *reader, const json_t *data, struct facts *facts)
{
    const struct list list =
        list_of(reader, data, "processes", sizeof(struct process), PROCESSES_MAX);
    struct process *processes = list.items;

    facts->processes = processes;
    facts->process_count = list.count;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        processes[i] = (struct process){
            .address = text_of(reader, item, "address"),
            .machine = text_of(reader, item, "machine"),
            .data = place_of(reader, item, "data"),
            .memory_percent = integer_of(reader, item, "memoryPercent"),
            .scraped_ms_ago = optional_integer_of(reader, item, "scrapedMsAgo", -1),
            .is_http_exposed = flag_of(reader, item, "httpExposed"),
            .is_udp_exposed = flag_of(reader, item, "udpExposed"),
            .has_users = flag_of(reader, item, "users"),
            .has_https = flag_of(reader, item, "https"),
            .is_admin_on = flag_of(reader, item, "adminOn"),
            .is_rpc_open = flag_of(reader, item, "rpcOpen"),
            .evaluates_builtin_alerts = flag_of(reader, item, "builtinAlerts"),
        };
    }
    if (list.count == 0)
        reject(reader, "processes");
}

/* ---- Own metrics and alerts ---- */

static void set_gauge(struct facts *facts, struct tide_slice name, double value)
{
    for (int i = 0; i < GAUGE_COUNT; i++)
        if (tide_slice_eq(name, tide_slice_str(tide__doctor_gauge_names[i])))
            facts->gauges[i] = value;
}

static void read_gauges(struct reader *reader, const json_t *data, struct facts *facts)
{
    const json_t *result = result_of(reader, data);

    for (size_t i = 0; i < json_array_size(result); i++) {
        const json_t *series = json_array_get(result, i);
        const char *name = text_of(reader, json_object_get(series, "metric"), "__name__");

        set_gauge(facts, tide_slice_str(name), sample_of(reader, series));
    }
}

/* Reads the page /metrics. None of the gauges has labels. */
static void read_exposition(struct tide_slice page, struct facts *facts)
{
    while (page.len > 0) {
        struct tide_slice line = tide_slice_split(&page, '\n');
        const struct tide_slice name = tide_slice_split(&line, ' ');
        double value;

        if (tide_number_parse(line, &value) && isfinite(value))
            set_gauge(facts, name, value);
    }
}

static void read_self_scrapes(struct reader *reader, const json_t *data, struct facts *facts)
{
    const json_t *series = json_array_get(result_of(reader, data), 0);

    facts->self_scrape_count = series == NULL ? 0 : sample_of(reader, series);
}

static void read_refusals(struct reader *reader, const json_t *data, struct facts *facts)
{
    const struct list list = list_of(reader, data, "result", sizeof(struct refusal), SIZE_MAX);
    struct refusal *refusals = list.items;

    facts->refusals = refusals;
    facts->refusal_count = list.count;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *labels = json_object_get(json_array_get(list.array, i), "metric");
        /* A request may be rejected before its tenant is known. */
        const bool has_tenant = json_object_get(labels, "tenant") != NULL;

        refusals[i] = (struct refusal){
            .tenant = has_tenant ? text_of(reader, labels, "tenant") : "an unknown tenant",
            .signal = text_of(reader, labels, "signal"),
            .reason = text_of(reader, labels, "reason"),
        };
    }
}

static void read_flushes(struct reader *reader, const json_t *data, struct facts *facts)
{
    facts->has_failed_flushes = json_array_size(result_of(reader, data)) > 0;
}

static void read_notifications(struct reader *reader, const json_t *data, struct facts *facts)
{
    facts->ruler_count = integer_of(reader, data, "rulers");
    facts->alertmanager_count = integer_of(reader, data, "alertmanagers");
    facts->failing_alertmanager_count = integer_of(reader, data, "failing");
    facts->dropping_alertmanager_count = integer_of(reader, data, "dropping");
}

/* Only the existence of the list matters. */
static void read_silences(struct reader *reader, const json_t *data, struct facts *facts)
{
    (void)facts;
    if (!json_is_array(json_object_get(data, "silences")))
        reject(reader, "silences");
}

static void read_alerts(struct reader *reader, const json_t *data, struct facts *facts)
{
    const struct list list = list_of(reader, data, "alerts", sizeof(const char *), SIZE_MAX);

    facts->firing_alerts = list.items;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);

        if (strcmp(text_of(reader, item, "state"), "firing") == 0)
            facts->firing_alerts[facts->firing_alert_count++] =
                text_of(reader, json_object_get(item, "labels"), "alertname");
    }
}

static void read_pairs(struct reader *reader, const json_t *data, struct facts *facts)
{
    const struct list list = list_of(reader, data, "tenants", sizeof(struct stored_pair), SIZE_MAX);
    struct stored_pair *pairs = list.items;

    facts->stored_pairs = pairs;
    for (size_t i = 0; i < list.count; i++) {
        const json_t *item = json_array_get(list.array, i);
        const json_t *response = json_object_get(item, "response");
        const json_t *found = json_object_get(response, "data");

        if (!json_is_array(found))
            reject(reader, "data");
        if (json_object_get(response, "warnings") != NULL)
            tide_diag_set(&facts->incomplete[SOURCE_PAIRS], "Some shards have not responded.");
        if (json_array_size(found) > 0)
            pairs[facts->stored_pair_count++] = (struct stored_pair){
                .tenant = text_of(reader, item, "tenant"),
                .message = text_of(reader, json_array_get(found, 0), "message"),
            };
    }
}

/* ---- Whether all processes were heard ---- */

static bool is_missing(const struct facts *facts, enum source source)
{
    return facts->missing[source].text[0] != '\0';
}

/* Processes on one machine may have the same address, so they are counted. */
static bool is_described(const struct facts *facts, const char *address)
{
    size_t running = 0, described = 0;

    for (size_t i = 0; i < facts->cluster->member_count; i++)
        running += strcmp(facts->cluster->members[i].address, address) == 0;
    for (size_t i = 0; i < facts->process_count; i++)
        described += strcmp(facts->processes[i].address, address) == 0;
    return described >= running;
}

/* Says why some process of the installation may be unknown to any source. */
static void find_absent_nodes(const struct facts *facts, struct tide_diag *out)
{
    if (is_missing(facts, SOURCE_CLUSTER)) {
        tide_diag_set(out, "%s", facts->missing[SOURCE_CLUSTER].text);
        return;
    }
    for (size_t i = 0; facts->cluster != NULL && i < facts->cluster->node_count; i++)
        if (!facts->cluster->nodes[i].is_alive)
            tide_diag_set(out, "The ingester %.100s is down.", facts->cluster->nodes[i].address);
}

static void find_undescribed_processes(const struct facts *facts, struct tide_diag *out)
{
    find_absent_nodes(facts, out);
    if (facts->cluster == NULL || is_missing(facts, SOURCE_PROCESSES))
        return;
    for (size_t i = 0; i < facts->cluster->member_count; i++) {
        const struct member *member = &facts->cluster->members[i];

        if (!is_described(facts, member->address))
            tide_diag_set(out, "The process %.100s, of version %.40s, has not described itself.",
                          member->address, member->version);
    }
}

static void find_gaps_in_own_metrics(const struct facts *facts, struct tide_diag *out)
{
    const size_t running = facts->cluster != NULL ? facts->cluster->member_count : 1;

    find_absent_nodes(facts, out);
    if (is_missing(facts, SOURCE_SELF_SCRAPES))
        tide_diag_set(out, "%s", facts->missing[SOURCE_SELF_SCRAPES].text);
    else if (facts->self_scrape_count < (double)running)
        tide_diag_set(out,
                      "Only %.0f of %zu processes have stored their own metrics. They have just "
                      "started, lack room, or have self_scrape.interval 0s.",
                      facts->self_scrape_count, running);
}

/* ---- All sources ---- */

static void (*const readers[SOURCE_COUNT])(struct reader *, const json_t *, struct facts *) = {
    [SOURCE_CLUSTER] = read_cluster,
    [SOURCE_SETTINGS] = read_settings,
    [SOURCE_PROCESSES] = read_processes,
    [SOURCE_GAUGES] = read_gauges,
    [SOURCE_SELF_SCRAPES] = read_self_scrapes,
    [SOURCE_REFUSALS] = read_refusals,
    [SOURCE_FLUSHES] = read_flushes,
    [SOURCE_NOTIFICATIONS] = read_notifications,
    [SOURCE_SILENCES] = read_silences,
    [SOURCE_ALERTS] = read_alerts,
    [SOURCE_PAIRS] = read_pairs,
};

/* Returns the parsed body for json_decref(), or NULL. All numbers are read as floats, because
 * Jansson rejects a whole text for one unsigned integer above INT64_MAX. */
static json_t *parse(const struct response *response)
{
    if (response->body.len == 0)
        return NULL;
    return json_loadb((const char *)response->body.ptr, response->body.len, JSON_DECODE_INT_AS_REAL,
                      NULL);
}

bool tide__doctor_is_single_process(const struct response *cluster)
{
    json_t *root = cluster->failure.text[0] == '\0' ? parse(cluster) : NULL;
    const bool is_single = json_is_null(json_object_get(root, "data"));

    json_decref(root);
    return is_single;
}

bool tide__doctor_read_tenants(const struct response *response, struct tide_buf *out,
                               struct tide_diag *problem)
{
    json_t *root = parse(response);
    const json_t *result = json_object_get(json_object_get(root, "data"), "result");
    bool is_complete = json_is_array(result) && json_object_get(root, "warnings") == NULL;

    for (size_t i = 0; is_complete && i < json_array_size(result); i++) {
        const json_t *labels = json_object_get(json_array_get(result, i), "metric");
        const char *tenant = json_string_value(json_object_get(labels, "tenant"));
        struct tide_diag ignored = {""};

        /* The name becomes a header of a request. */
        is_complete = tenant != NULL &&
                      tide_tenant_check("tenant", tide_slice_str(tenant), &ignored) == TIDE_OK;
        if (is_complete)
            tide_buf_add(out, tenant, strlen(tenant) + 1);
    }
    json_decref(root);
    if (is_complete && tide_buf_ok(out) == TIDE_OK)
        return true;
    tide_diag_set(problem, "The server's response has no complete list of the tenants.");
    return false;
}

static void read_json(const struct response *response, enum source source, struct tide_arena *arena,
                      struct facts *facts)
{
    struct reader reader = {.arena = arena, .problem = &facts->missing[source]};
    json_t *root = parse(response);
    const json_t *data = json_object_get(root, "data");
    const char *warning = json_string_value(json_array_get(json_object_get(root, "warnings"), 0));

    if (data == NULL)
        tide_diag_set(reader.problem, "The server's response is not the JSON of Tidemark's API.");
    else
        readers[source](&reader, data, facts);
    if (warning != NULL)
        tide_diag_set(&facts->incomplete[source], "The server warns: %.300s", warning);
    json_decref(root);
}

void tide__doctor_facts_read(const struct responses *responses, struct tide_arena *arena,
                             struct facts *out)
{
    const bool is_single = tide__doctor_is_single_process(&responses->of[SOURCE_CLUSTER]);

    *out = (struct facts){.own_machine = responses->own_machine,
                          .asked_ms = responses->asked_ms,
                          .answered_ms = responses->answered_ms};
    for (int i = 0; i < GAUGE_COUNT; i++)
        out->gauges[i] = NAN;
    for (enum source source = 0; source < SOURCE_COUNT; source++) {
        const struct response *response =
            &responses->of[source == SOURCE_PROCESSES ? SOURCE_SETTINGS : source];

        if (response->failure.text[0] != '\0')
            out->missing[source] = response->failure;
        else if (source == SOURCE_GAUGES && is_single)
            read_exposition(tide_buf_view(&response->body), out);
        else
            read_json(response, source, arena, out);
    }
    if (is_missing(out, SOURCE_CLUSTER))
        out->cluster = NULL;
    find_undescribed_processes(out, &out->incomplete[SOURCE_PROCESSES]);
    if (!is_single)
        find_gaps_in_own_metrics(out, &out->incomplete[SOURCE_GAUGES]);
    find_gaps_in_own_metrics(out, &out->incomplete[SOURCE_REFUSALS]);
    find_gaps_in_own_metrics(out, &out->incomplete[SOURCE_FLUSHES]);
    find_gaps_in_own_metrics(out, &out->incomplete[SOURCE_ALERTS]);
    find_gaps_in_own_metrics(out, &out->incomplete[SOURCE_PAIRS]);
}
