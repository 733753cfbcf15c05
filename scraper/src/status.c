#include "status_private.h"
#include "target_labels_private.h"

#include "tide/base/arena.h"
#include "tide/base/number.h"
#include "tide/base/rfc3339.h"
#include "tide/codec/json.h"
#include "tide/codec/json_reader.h"
#include "tide/formats/write_request.h"
#include "tide/labels/builder.h"
#include "tide/labels/json.h"
#include "tide/labels/policy.h"
#include "tide/promql/parse.h"
#include "tide/tenant/tenant.h"

struct writer {
    struct tide_scraper *s;
    const Scraper__StatusRequest *request;
    struct tide_slice pool, metric, labels; /* Those of the request. */
    struct tide_arena *arena;
    struct tide_policy policy; /* A restricted user gets only the active targets that it allows. */
    struct tide_promql selector;     /* This is the parsed parameter match_target. */
    struct tide_label_builder input; /* For the relabeling steps. */
    uint64_t metadata_count;
    struct tide_list dropped_lists; /* struct dropped_list, in the arena. */
    struct tide_buf key, value, *out;
    struct tide_json json; /* Writes `value`. */
    bool is_truncated;
};

static bool wants(struct writer *w, Scraper__Section section)
{
    w->is_truncated |= w->out->len > TIDE__STATUS_BYTES_MAX / 2;
    return !w->is_truncated && (w->request->sections >> section & 1) != 0;
}

static bool matches(struct tide_slice wanted, struct tide_slice text)
{
    return wanted.len == 0 || tide_slice_eq(wanted, text);
}

static void end_item(struct writer *w, Scraper__Section section)
{
    tide__status_add_item(section, tide_buf_view(&w->key), tide_buf_view(&w->value), w->out);
    w->out->failed |= w->key.failed || w->value.failed;
    w->key.len = w->value.len = 0;
    w->json = tide_json(&w->value);
}

/* The text of a warning is its key. */
static void end_warning(struct writer *w)
{
    tide_json_string(&w->json, tide_buf_view(&w->key));
    end_item(w, SCRAPER__SECTION__WARNINGS);
}

/* ---- Targets ---- */

static void begin_target(struct writer *w, const struct tide__job *job,
                         struct tide_labels discovered)
{
    tide_buf_slice(&w->key, job->name);
    tide_buf_byte(&w->key, 0);
    tide_json_object_begin(&w->json);
    tide_json_field_labels(&w->json, "discoveredLabels", discovered);
    tide_json_field_string(&w->json, "scrapePool", job->name);
}

static void write_duration(struct tide_json *json, const char *key, int64_t ms)
{
    char text[65];

    text[tide_duration_format(ms, text)] = '\0';
    tide_json_field_str(json, key, text);
}

static void write_active(struct writer *w, const struct tide__target *t, struct tide_labels labels)
{
    struct tide_reader packed = tide_reader(tide__target_discovered(t));
    struct tide_labels discovered = {0};
    struct tide_json *json = &w->json;
    char time[TIDE_RFC3339_TEXT_MAX];
    struct tide_diag refusal = {""};

    /* The store answers for a scrape after it has ended, so a refusal outlasts the next one. */
    tide__refusals_describe(&w->s->refusals, t->hash,
                            tide_clock_mono_ms() - 2 * t->settings.interval_ms, &refusal);
    w->out->failed |= tide_labels_unpack(&packed, w->arena, &discovered) != TIDE_OK;
    begin_target(w, t->job, discovered);
    tide_buf_slice(&w->key, t->node.key);
    tide_json_field_labels(json, "labels", labels);
    tide_json_field_str(json, "scrapeUrl", tide__target_url(t));
    tide_json_field_str(json, "globalUrl", tide__target_url(t));
    tide_json_field_str(json, "lastError", t->last_error != NULL ? t->last_error : refusal.text);
    tide_json_field_str(json, "lastScrape",
                        t->last_ms == 0 ? "0001-01-01T00:00:00Z"
                                        : tide_rfc3339_write(t->last_ms, 1000, 3, time));
    tide_json_field_number(json, "lastScrapeDuration", t->last_ms == 0 ? 0 : t->last_duration_s);
    tide_json_field_str(json, "health",
                        t->last_ms == 0         ? "unknown"
                        : t->last_error == NULL ? "up"
                                                : "down");
    write_duration(json, "scrapeInterval", t->settings.interval_ms);
    write_duration(json, "scrapeTimeout", t->settings.timeout_ms);
    if (w->s->options.view != NULL)
        tide_json_field_str(json, "scraper", tide_cluster_view_process_address(w->s->options.view));
    tide_json_object_end(json);
    end_item(w, SCRAPER__SECTION__ACTIVE);
}

/* The item has all entries of the target, separated by commas, because `limit` counts targets. */
static void write_metadata(struct writer *w, const struct tide__target *t,
                           struct tide_labels labels)
{
    const struct tide_expr *selector = w->selector.root;
    struct tide_write_scanner *scanner = NULL;
    struct tide_write_item item;

    if (t->metadata == NULL || (w->request->limit > 0 && w->metadata_count == w->request->limit) ||
        (selector != NULL && !tide_matchers_match(selector->u.selector.matchers,
                                                  selector->u.selector.matcher_count, labels)))
        return;
    w->out->failed |=
        tide_write_scanner_new(&tide_write_limits_default, &scanner) != TIDE_OK ||
        tide_write_scanner_start(scanner, TIDE_WRITE_V1, tide_buf_view(&t->metadata->records),
                                 NULL) != TIDE_OK;
    while (!w->out->failed && w->value.len < TIDE__STATUS_BYTES_MAX / 4 &&
           tide_write_next(scanner, &item, NULL) == TIDE_OK) {
        struct tide_json json = tide_json(&w->value);

        if (!matches(w->metric, item.metadata.metric))
            continue;
        if (w->value.len > 0)
            tide_buf_byte(&w->value, ',');
        tide_json_object_begin(&json);
        tide_json_field_labels(&json, "target", labels);
        if (w->metric.len == 0)
            tide_json_field_string(&json, "metric", item.metadata.metric);
        tide_json_field_str(&json, "type", tide_metric_kind_text(item.metadata.kind));
        tide_json_field_string(&json, "help", item.metadata.help);
        tide_json_field_string(&json, "unit", item.metadata.unit);
        tide_json_object_end(&json);
    }
    tide_write_scanner_free(scanner);
    if (w->value.len == 0)
        return;
    w->metadata_count++;
    tide_buf_slice(&w->key, t->node.key);
    end_item(w, SCRAPER__SECTION__METADATA);
}

/* Implements tide_policy_test. A target is visible if its series `up` is. */
static bool test_target(const void *item, const struct tide_matcher *matcher)
{
    const struct tide_labels *labels = item;

    if (tide_slice_eq(matcher->name, TIDE_SLICE(TIDE_LABEL_METRIC)))
        return tide_matcher_match(matcher, TIDE_SLICE("up"));
    return tide_matcher_match(matcher, tide_labels_get(*labels, matcher->name));
}

static void write_target_locked(struct writer *w, const struct tide__target *t)
{
    const void *mark = tide_arena_mark(w->arena);
    struct tide_labels labels = {0};

    if (tide__target_is_removed(t) || !matches(w->pool, t->job->name) ||
        (t->last_ms == 0 && !tide__owns_locked(w->s, t->job, t->hash, t->slot_ms)))
        return;
    w->out->failed |= tide__target_labels(t, w->arena, &labels) != TIDE_OK;
    if (tide_policy_allows(&w->policy, test_target, &labels)) {
        if (wants(w, SCRAPER__SECTION__ACTIVE))
            write_active(w, t, labels);
        if (wants(w, SCRAPER__SECTION__METADATA))
            write_metadata(w, t, labels);
    }
    tide_arena_rewind(w->arena, mark);
}

/* ---- Dropped targets ----
 *
 * They are not stored, because most jobs drop most of what they discover. So the labels of a job's
 * targets are relabeled again here, until the list is complete. */

struct dropped_list {
    struct tide_list_node node;
    struct writer *w;
    const struct tide__job *job; /* A reference. */
    struct tide__target_counts expected, seen;
};

/* Notes a pool whose dropped targets are to be listed once the lock is released. */
static void defer_dropped_locked(struct writer *w, const struct tide__pool *pool)
{
    struct dropped_list *list = tide_arena_alloc(w->arena, sizeof(*list));

    w->out->failed |= list == NULL;
    if (list == NULL)
        return;
    *list =
        (struct dropped_list){.w = w, .job = tide__job_ref(pool->job), .expected = pool->counts};
    tide_list_push_back(&w->dropped_lists, &list->node);
}

/* Implements tide_target_visitor. Returns TIDE_END if no later target would be listed. */
static enum tide_err write_if_dropped(void *context, struct tide_labels found,
                                      struct tide_arena *arena)
{
    struct dropped_list *list = context;
    struct writer *w = list->w;
    const bool is_full = list->seen.dropped >= list->job->dropped_targets_max;
    struct tide__target_spec spec;
    struct tide_diag why = {""};
    enum tide_err err;

    /* Invalid targets are mistakes, so they are listed beyond the limit, too. */
    if (list->seen.dropped == list->expected.dropped ||
        (is_full && list->seen.invalid >= list->expected.invalid) ||
        !wants(w, SCRAPER__SECTION__DROPPED))
        return TIDE_END;
    err = tide__target_relabel(list->job, found, arena, &spec, &why);
    if (err == TIDE_OK || err == TIDE_ERR_NO_MEMORY)
        return err;
    list->seen.dropped++;
    list->seen.invalid += err != TIDE_END;
    if (is_full && err == TIDE_END)
        return TIDE_OK;
    begin_target(w, list->job, spec.discovered);
    tide_buf_printf(&w->key, "%08zx", list->seen.dropped - 1);
    if (err != TIDE_END)
        tide_json_field_str(&w->json, "error", why.text);
    tide_json_object_end(&w->json);
    end_item(w, SCRAPER__SECTION__DROPPED);
    return TIDE_OK;
}

static void write_dropped(struct writer *w)
{
    for (struct tide_list_node *node = w->dropped_lists.first; node != NULL; node = node->next) {
        struct dropped_list *list = TIDE_CONTAINER_OF(node, struct dropped_list, node);

        w->out->failed |= tide_discovery_targets(w->s->discovery, &list->job->discovery,
                                                 write_if_dropped, list) == TIDE_ERR_NO_MEMORY;
        tide__job_unref(list->job);
    }
}

/* ---- Pools ---- */

static void write_pool_locked(struct writer *w, const struct tide__pool *pool)
{
    const struct tide__job *job = pool->job;

    if (wants(w, SCRAPER__SECTION__POOLS)) {
        tide_buf_slice(&w->key, job->name);
        tide_json_string(&w->json, job->name);
        end_item(w, SCRAPER__SECTION__POOLS);
    }
    if (wants(w, SCRAPER__SECTION__DROPPED_COUNTS)) {
        tide_buf_slice(&w->key, job->name);
        tide_json_u64(&w->json, pool->counts.dropped);
        end_item(w, SCRAPER__SECTION__DROPPED_COUNTS);
    }
    if (!matches(w->pool, job->name))
        return;
    if (pool->status.error.text[0] != '\0') {
        tide_buf_printf(&w->key, "the discovery of job \"%.*s\" fails: %s",
                        TIDE_SLICE_ARGS(job->name), pool->status.error.text);
        end_warning(w);
    }
    if (pool->counts.refused > 0) {
        tide_buf_printf(&w->key,
                        "%zu targets of job \"%.*s\" are left out: their namespace has its share "
                        "of the memory for targets",
                        pool->counts.refused, TIDE_SLICE_ARGS(job->name));
        end_warning(w);
    }
    /* All scrapers have the same dropped targets, so only one lists them. */
    if (pool->counts.dropped > 0 && wants(w, SCRAPER__SECTION__DROPPED) &&
        tide__owns_locked(w->s, job, job->fingerprint, tide_clock_wall_ms()))
        defer_dropped_locked(w, pool);
}

/* ---- Relabeling steps ---- */

static void write_rule(struct tide_json *json, const struct tide_relabel_rule *rule)
{
    tide_json_field_object(json, "rule");
    tide_json_field_str(json, "action", rule->action != NULL ? rule->action : "replace");
    if (rule->source_labels_count > 0) {
        tide_json_field_array(json, "source_labels");
        for (unsigned i = 0; i < rule->source_labels_count; i++)
            tide_json_str(json, rule->source_labels[i]);
        tide_json_array_end(json);
    }
    tide_json_field_str(json, "separator", rule->separator != NULL ? rule->separator : ";");
    tide_json_field_str(json, "regex", rule->regex != NULL ? rule->regex : "(.*)");
    if (rule->modulus != NULL)
        tide_json_field_u64(json, "modulus", strtoull(rule->modulus, NULL, 10));
    if (rule->target_label != NULL)
        tide_json_field_str(json, "target_label", rule->target_label);
    tide_json_field_str(json, "replacement", rule->replacement != NULL ? rule->replacement : "$1");
    tide_json_object_end(json);
}

static void write_steps(struct writer *w, const struct tide__job *job)
{
    struct tide_labels labels = tide_label_builder_view(&w->input);
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < job->relabel_rule_count && wants(w, SCRAPER__SECTION__RELABEL_STEPS);
         i++) {
        struct tide_relabel *rule = NULL;

        if (err == TIDE_OK)
            err = tide_relabel_new(&job->relabel_rules[i], 1, &rule, NULL);
        if (err == TIDE_OK)
            err = tide_relabel_apply(rule, labels, w->arena, &labels);
        if (err == TIDE_OK) /* They may borrow from the rule. */
            err = tide_labels_copy(w->arena, labels, &labels);
        tide_relabel_free(rule);
        tide_buf_printf(&w->key, "%08zx", i);
        tide_json_object_begin(&w->json);
        write_rule(&w->json, &job->relabel_rules[i]);
        tide_json_field_labels(&w->json, "output",
                               err == TIDE_OK ? labels : (struct tide_labels){0});
        tide_json_field_bool(&w->json, "keep", err == TIDE_OK);
        tide_json_object_end(&w->json);
        end_item(w, SCRAPER__SECTION__RELABEL_STEPS);
    }
    w->out->failed |= err == TIDE_ERR_NO_MEMORY;
}

static enum tide_err read_input(struct writer *w, struct tide_json_reader *reader,
                                struct tide_diag *diag)
{
    const struct tide_json_value *object = NULL;
    bool ok = w->pool.len > 0 && tide_slice_is_utf8(w->labels) &&
              tide_json_read(reader, w->labels, &object, NULL) == TIDE_OK &&
              object->type == TIDE_JSON_OBJECT && object->span <= 2 * TIDE_RELABEL_LABELS_MAX;

    w->input.arena = w->arena;
    if (ok)
        TIDE_JSON_EACH_KEY (key, object) {
            ok &= key[1].type == TIDE_JSON_STRING;
            if (ok)
                tide_label_builder_set(&w->input, key->as.text, key[1].as.text);
        }
    w->out->failed |= w->input.failed;
    return ok ? TIDE_OK
              : tide_diag_err(
                    diag, TIDE_ERR_INVALID,
                    "expected the parameters scrapePool, and labels with a JSON object of strings");
}

/* ---- All sections ---- */

static void write_all(struct writer *w)
{
    struct tide_scraper *s = w->s;
    const struct tide__job *named = NULL;

    pthread_mutex_lock(&s->lock);
    if (wants(w, SCRAPER__SECTION__ACTIVE) || wants(w, SCRAPER__SECTION__METADATA))
        TIDE_MAP_EACH (const struct tide__target, t, &s->targets)
            write_target_locked(w, t);
    TIDE_MAP_EACH (const struct tide__pool, pool, &s->pools) {
        if (w->policy.restricts) /* Jobs and dropped targets have no labels to test. */
            break;
        write_pool_locked(w, pool);
        if (tide_slice_eq(pool->job->name, w->pool))
            named = tide__job_ref(pool->job);
    }
    pthread_mutex_unlock(&s->lock);
    write_dropped(w);
    if (named != NULL)
        write_steps(w, named);
    tide__job_unref(named);
    if (w->is_truncated) {
        tide_buf_str(&w->key,
                     "the list is incomplete because of its size: narrow it with the parameters");
        end_warning(w);
    }
}

enum tide_err tide__status_write(struct tide_scraper *s, struct tide_slice tenants,
                                 const Scraper__StatusRequest *request, struct tide_buf *out,
                                 struct tide_diag *diag)
{
    struct writer w = {.s = s,
                       .request = request,
                       .pool = tide_proto_slice(request->pool),
                       .metric = tide_proto_slice(request->metric),
                       .labels = tide_proto_slice(request->labels),
                       .arena = tide_arena_new(0),
                       .out = out};
    struct tide_json_reader *reader = tide_json_reader_new();
    enum tide_err err = w.arena == NULL || reader == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
    struct tide_slice tenant = {NULL, 0};
    bool has_selector = false, is_visible = false;

    w.json = tide_json(&w.value);
    while (!is_visible && tide_tenant_next(&tenants, &tenant))
        is_visible = tide_slice_eq(tide_policy_tenant_name(tenant), s->options.tenant);
    if (err == TIDE_OK && is_visible)
        err = tide_policy_init(&w.policy, tenant, diag);
    if (err == TIDE_OK && wants(&w, SCRAPER__SECTION__RELABEL_STEPS))
        err = read_input(&w, reader, diag);
    if (err == TIDE_OK && request->match_target.len > 0) {
        err = tide_promql_parse_selector(tide_proto_slice(request->match_target), w.arena,
                                         &w.selector, diag);
        has_selector = err == TIDE_OK;
    }
    if (err == TIDE_OK && is_visible)
        write_all(&w);
    if (has_selector)
        tide_promql_release(&w.selector);
    tide_policy_deinit(&w.policy);
    tide_json_reader_free(reader);
    tide_arena_free(w.arena);
    tide_buf_deinit(&w.key);
    tide_buf_deinit(&w.value);
    return err == TIDE_OK ? tide_buf_ok(out) : err;
}
