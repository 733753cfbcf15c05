/* Each turn of a controller copies what its watches have, translates the objects that have changed,
 * and hands the result to the scraper or to the ruler. An object is also translated again when one
 * of its Secrets, or a namespace, has changed. A turn that fails leaves its marks (is_outdated,
 * has_new_jobs, is_unstored), so the next one continues its work. */
#include "controller_private.h"
#include "selector_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"

/* Changes come in bursts, such as those of a chart that is installed. One turn takes many. */
#define REST_MS 200
#define RETRY_MS 2000
/* A turn also runs after this time without a change. It repairs stored rules that a client of the
 * ruler's API has changed, or that a ruler with an older view has written last. */
#define RESYNC_MS 60000

TIDE_COUNTER(watch_failures, "tide_operator_watch_failures_total", "",
             "Failed attempts to list or watch the resources of the Prometheus Operator.");

static void set_state(enum tide__kind kind, struct tide__object *object, enum tide__state state,
                      const char *reason)
{
    if (tide__object_set_state(object, state, reason) && state == TIDE__REJECTED)
        tide_log(TIDE_LOG_WARN, "operator", "an object is rejected; the others stay in effect",
                 "kind=%s object=%.*s error=%s", tide__object_kinds[kind].kind,
                 TIDE_SLICE_ARGS(object->node.key), reason);
}

/* ---- Selection. Errors with diag: TIDE_END, it is not selected; TIDE_ERR_UNAVAILABLE. ---- */

static enum tide_err select_by_namespace(struct tide__controller *c, const char *field,
                                         const struct tide__object *object, struct tide_diag *diag)
{
    const struct tide_json_value *selector = tide__field(c->options->settings->spec, field);
    const struct tide_json_value *root = NULL;
    const struct tide__object *namespace;
    struct tide_buf key = {0};
    enum tide_err err;

    if (tide__selector_is_empty(selector)) /* The watch has only the selected namespaces. */
        return TIDE_OK;
    tide_buf_printf(&key, "/%.*s", TIDE_SLICE_ARGS(object->namespace));
    namespace = tide_map_get(&c->collections[TIDE__NAMESPACES].objects, tide_buf_view(&key));
    err = tide_buf_ok(&key);
    tide_buf_deinit(&key);
    if (err == TIDE_OK && namespace == NULL)
        return tide_diag_err(diag, TIDE_ERR_UNAVAILABLE, "its namespace has not been read yet");
    if (err == TIDE_OK)
        err = tide_json_read(c->other_reader, tide_buf_view(&namespace->json), &root, diag);
    if (err == TIDE_OK && !tide__selector_matches(selector, tide__field(root, "metadata.labels")))
        return tide_diag_err(diag, TIDE_END, "the labels of its namespace do not match %s", field);
    return err;
}

static enum tide_err select_object(struct tide__controller *c, enum tide__kind kind,
                                   const struct tide__object *object,
                                   const struct tide_json_value *root, struct tide_diag *diag)
{
    const char *field = tide__object_kinds[kind].selector;

    if (!tide__selector_matches(tide__field(c->options->settings->spec, field),
                                tide__field(root, "metadata.labels")))
        return tide_diag_err(diag, TIDE_END, "its labels do not match %s", field);
    return select_by_namespace(c, tide__object_kinds[kind].namespace_selector, object, diag);
}

/* ---- Objects ---- */

/* Replaces the jobs of an object, unless their text is the same. The scraper then leaves them
 * alone. Errors: those of tide_scrape_config_parse(). */
static enum tide_err set_jobs(struct tide__controller *c, struct tide__object *object,
                              const struct tide__translation_input *input, struct tide_slice text,
                              struct tide_diag *diag)
{
    const struct tide_hash128 hash = tide_hash128(text, 0);
    const struct tide_scrape_restrictions restrictions = {
        .owner = object->namespace,
        .interval_ms_min = tide__interval_ms_min(input->settings, input->kind)};
    struct tide_scrape_config *jobs = NULL;
    struct tide_diag why = {""};
    enum tide_err err;

    if (object->jobs != NULL && hash.hi == object->jobs_hash.hi && hash.lo == object->jobs_hash.lo)
        return TIDE_OK;
    err = tide_scrape_config_parse(text, restrictions, &jobs, &why);
    if (err != TIDE_OK) {
        tide__object_explain(input, 0, why.text, diag);
        return err;
    }
    tide_scrape_config_unref(object->jobs);
    object->jobs = jobs;
    object->jobs_hash = hash;
    c->has_new_jobs = true;
    return TIDE_OK;
}

/* Takes over the text. The state stays that of the old groups until the ruler has the new ones. */
static void set_groups(struct tide__object *object, struct tide_buf *text)
{
    tide_buf_deinit(&object->groups);
    object->groups = *text;
    object->is_unstored = true;
    *text = (struct tide_buf){0};
}

/* Ends the jobs or the rules of an object. */
static void withdraw(struct tide__controller *c, struct tide__object *object)
{
    c->has_new_jobs |= object->jobs != NULL;
    tide_scrape_config_unref(object->jobs);
    object->jobs = NULL;
    if (object->groups.len > 0)
        c->full_due_ms = 0; /* That removes the stored groups. */
    tide_buf_deinit(&object->groups);
    object->is_unstored = false;
}

/* Errors with diag: those of the selection, of tide__object_translate() and of set_jobs(). */
static enum tide_err translate(struct tide__controller *c, enum tide__kind kind,
                               struct tide__object *object, struct tide_diag *diag)
{
    struct tide__resolution resolution = {.controller = c, .object = object};
    struct tide__translation_input input = {.settings = c->options->settings->spec,
                                            .kind = kind,
                                            .resolve = tide__reference_resolve,
                                            .context = &resolution};
    struct tide_buf text = {0};
    enum tide_err err =
        tide_json_read(c->reader, tide_buf_view(&object->json), &input.object, diag);

    tide_buf_reset(&object->references);
    object->references_version = 0;
    if (err == TIDE_OK)
        err = select_object(c, kind, object, input.object, diag);
    if (err == TIDE_OK)
        err = tide__object_translate(&input, &text, diag);
    if (err == TIDE_OK && kind != TIDE__PROMETHEUS_RULE)
        err = set_jobs(c, object, &input, tide_buf_view(&text), diag);
    else if (err == TIDE_OK)
        set_groups(object, &text);
    tide_buf_deinit(&text);
    return err;
}

/* Errors: TIDE_ERR_NO_MEMORY, and the object stays as it is. */
static enum tide_err update_object(struct tide__controller *c, enum tide__kind kind,
                                   struct tide__object *object)
{
    struct tide_diag why = {""};
    const enum tide_err err = translate(c, kind, object, &why);

    if (err == TIDE_ERR_NO_MEMORY)
        return err;
    object->is_outdated = false;
    if (err == TIDE_ERR_UNAVAILABLE) {
        set_state(kind, object, TIDE__PENDING, why.text);
    } else if (err != TIDE_OK) {
        withdraw(c, object);
        set_state(kind, object, err == TIDE_END ? TIDE__IGNORED : TIDE__REJECTED, why.text);
    } else if (kind != TIDE__PROMETHEUS_RULE) {
        set_state(kind, object, TIDE__ACCEPTED, "");
    }
    return TIDE_OK;
}

/* Goes on after an error, because all references must be required in each turn. */
static enum tide_err update_kind(struct tide__controller *c, enum tide__kind kind,
                                 bool have_namespaces_changed)
{
    struct tide__collection *collection = &c->collections[kind];
    bool ok = true;

    TIDE_MAP_EACH (struct tide__object, object, &collection->objects) {
        object->is_outdated |= tide__references_require(c, object) || have_namespaces_changed;
        if (object->is_outdated)
            ok &= update_object(c, kind, object) == TIDE_OK;
    }
    if (collection->has_lost_objects) {
        c->has_new_jobs = true;
        c->full_due_ms = 0;
    }
    c->is_unsaved |= collection->has_changed;
    collection->has_changed = collection->has_lost_objects = false;
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

static enum tide_err update_all(struct tide__controller *c)
{
    struct tide__collection *namespaces = &c->collections[TIDE__NAMESPACES];
    const int64_t now_ms = tide_clock_mono_ms();
    bool ok = true;

    /* These watches come first, because those for Secrets could use up the limit of watches. */
    for (size_t i = 0; i < TIDE__COLLECTIONS; i++)
        if (c->collections[i].is_watched)
            ok &= tide__collection_update(&c->collections[i], c->discovery, now_ms) == TIDE_OK;
    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++)
        if (c->collections[kind].is_watched)
            ok &= update_kind(c, kind, namespaces->has_changed) == TIDE_OK;
    c->is_unsaved |= namespaces->has_changed;
    namespaces->has_changed = false;
    return ok ? TIDE_OK : TIDE_ERR_NO_MEMORY;
}

/* ---- Jobs ---- */

static enum tide_err apply_jobs(struct tide__controller *c)
{
    struct tide_scrape_config **configs;
    size_t count = 0;
    enum tide_err err;

    if (!c->has_new_jobs)
        return TIDE_OK;
    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++)
        count += c->collections[kind].objects.count;
    configs = tide_mem_array(count + 1, sizeof(struct tide_scrape_config *));
    if (configs == NULL)
        return TIDE_ERR_NO_MEMORY;
    count = 0;
    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++)
        TIDE_MAP_EACH (const struct tide__object, object, &c->collections[kind].objects)
            if (object->jobs != NULL)
                configs[count++] = object->jobs;
    err = c->options->apply_jobs(c->options->context, configs, count);
    c->has_new_jobs = err != TIDE_OK;
    tide_mem_free(configs);
    return err;
}

/* ---- Rules ---- */

/* Returns whether the ruler gets the groups of an object in this turn. */
static bool is_due(const struct tide__object *object, bool is_full)
{
    return object->is_unstored || (is_full && object->groups.len > 0);
}

/* Describes the objects that are due. Returns NULL if there is no memory. */
static struct tide_ruler_namespace *list_due(const struct tide_map *objects, bool is_full,
                                             struct tide_arena *arena, size_t *count)
{
    struct tide_ruler_namespace *list =
        tide_arena_new_array(arena, objects->count + 1, sizeof(*list));

    TIDE_MAP_EACH (const struct tide__object, object, objects) {
        const char *name;

        if (list == NULL || !is_due(object, is_full))
            continue;
        name = tide_arena_printf(arena, "%s%.*s", tide__object_kinds[TIDE__PROMETHEUS_RULE].prefix,
                                 TIDE_SLICE_ARGS(object->node.key));
        if (name == NULL)
            return NULL;
        list[*count].name = tide_slice_str(name);
        list[(*count)++].groups = tide_buf_view(&object->groups);
    }
    return list;
}

/* Rejects an object whose groups the ruler has refused. */
static void reject_groups(struct tide__controller *c, struct tide__object *object,
                          const struct tide_ruler_namespace *verdict)
{
    struct tide__translation_input input = {.settings = c->options->settings->spec,
                                            .kind = TIDE__PROMETHEUS_RULE};
    struct tide_diag why = {""};

    if (tide_json_read(c->reader, tide_buf_view(&object->json), &input.object, NULL) == TIDE_OK)
        tide__object_explain(&input, verdict->error_group, verdict->error.text, &why);
    else
        why = verdict->error;
    set_state(input.kind, object, TIDE__REJECTED, why.text);
}

/* Gives the objects that were due the ruler's verdict. After a failure, they stay due. */
static void take_verdicts(struct tide__controller *c, struct tide_map *objects, bool is_full,
                          const struct tide_ruler_namespace *list, const char *failure)
{
    const enum tide__kind kind = TIDE__PROMETHEUS_RULE;

    TIDE_MAP_EACH (struct tide__object, object, objects) {
        if (!is_due(object, is_full))
            continue;
        if (failure == NULL) {
            if (list->error.text[0] != '\0')
                reject_groups(c, object, list);
            else
                set_state(kind, object, TIDE__ACCEPTED, "");
            object->is_unstored = false;
        } else if (object->is_unstored) {
            set_state(kind, object, TIDE__PENDING, failure);
        }
        list++;
    }
}

/* All rulers store the same groups. To keep one that lags from undoing the work of the others, a
 * turn usually touches only the objects whose change this ruler has just seen. A full turn compares
 * all, and removes the groups of objects that are gone. */
static enum tide_err store_rules(struct tide__controller *c)
{
    const struct tide__collection *namespaces = &c->collections[TIDE__NAMESPACES];
    struct tide__collection *rules = &c->collections[TIDE__PROMETHEUS_RULE];
    const bool is_full = tide_clock_mono_ms() >= c->full_due_ms;
    const char *prefix = is_full ? tide__object_kinds[TIDE__PROMETHEUS_RULE].prefix : "";
    struct tide_diag why = {""}, failure = {""};
    struct tide_ruler_namespace *list = NULL;
    struct tide_arena *arena;
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    /* The stored groups are the best that is known while the API server cannot be asked. */
    if ((rules->is_watched && !rules->is_current) ||
        (namespaces->is_watched && !namespaces->is_current))
        return TIDE_OK;
    arena = tide_arena_new(0);
    if (arena != NULL)
        list = list_due(&rules->objects, is_full, arena, &count);
    if (list == NULL) {
        err = TIDE_ERR_NO_MEMORY;
    } else if (count > 0 || is_full) {
        err = tide_ruler_namespaces_set(c->options->ruler, c->options->tenant, list, count,
                                        tide_slice_str(prefix), &why);
        tide_diag_set(&failure, "its groups cannot be stored yet: %s",
                      why.text[0] != '\0' ? why.text : tide_err_text(err));
        take_verdicts(c, &rules->objects, is_full, list, err == TIDE_OK ? NULL : failure.text);
    }
    if (err == TIDE_OK && is_full)
        c->full_due_ms = tide_clock_mono_ms() + RESYNC_MS;
    tide_arena_free(arena);
    return err;
}

/* ---- Life ---- */

int64_t tide__controller_turn(void *controller)
{
    struct tide__controller *c = controller;
    bool ok;

    if (tide_worker_stopping(c->worker))
        return TIDE_WORKER_IDLE;
    ok = update_all(c) == TIDE_OK;
    if (c->purpose == TIDE__JOBS)
        ok &= apply_jobs(c) == TIDE_OK;
    else if (ok) /* An object that is not translated would look like one without groups. */
        ok = store_rules(c) == TIDE_OK;
    if (c->is_unsaved && c->cache_path != NULL)
        tide__object_cache_save(c);
    c->is_unsaved = false;
    ok &= tide__status_publish(c) == TIDE_OK;
    tide_discovery_prune(c->discovery);
    tide_worker_sleep(c->worker, REST_MS);
    return ok ? RESYNC_MS : RETRY_MS;
}

static void on_change(void *controller)
{
    const struct tide__controller *c = controller;

    tide_worker_wake(c->worker);
}

/* Decides what is watched. As in the Operator, a kind without a selector has no objects, and one
 * without a selector of namespaces has those of the own namespace. */
static void plan_watches(struct tide__controller *c)
{
    const struct tide_operator_settings *settings = c->options->settings;
    struct tide__collection *namespaces = &c->collections[TIDE__NAMESPACES];

    namespaces->watch = tide__watch_of(settings);
    namespaces->watch.plural = TIDE_SLICE("namespaces");
    for (enum tide__kind kind = 0; kind < TIDE__KINDS; kind++) {
        const struct tide__kind_names *names = &tide__object_kinds[kind];
        const struct tide_json_value *where =
            tide__field(settings->spec, names->namespace_selector);
        struct tide__collection *collection = &c->collections[kind];

        if ((kind == TIDE__PROMETHEUS_RULE) != (c->purpose == TIDE__RULES) ||
            tide__field(settings->spec, names->selector) == NULL)
            continue;
        collection->is_watched = true;
        collection->watch = tide__watch_of(settings);
        collection->watch.api = tide_slice_str(names->api);
        collection->watch.plural = tide_slice_str(names->plural);
        if (where == NULL) {
            collection->watch.namespace = tide__field_text(settings->spec, "namespace");
            TIDE_ASSERT(collection->watch.namespace.len > 0); /* The settings were checked. */
        }
        namespaces->is_watched |= !tide__selector_is_empty(where);
    }
}

enum tide_err tide__controller_new(const struct tide_operator_options *options,
                                   enum tide__purpose purpose, struct tide__controller **out)
{
    struct tide__controller *c = tide_mem_new(sizeof(*c));
    const struct tide_discovery_options discovery = {"operator", &watch_failures, on_change, c};

    if (c == NULL)
        return TIDE_ERR_NO_MEMORY;
    c->options = options;
    c->purpose = purpose;
    pthread_mutex_init(&c->lock, NULL);
    plan_watches(c);
    c->reader = tide_json_reader_new();
    c->other_reader = tide_json_reader_new();
    if (c->reader == NULL || c->other_reader == NULL ||
        tide_discovery_new(&discovery, &c->discovery) != TIDE_OK ||
        tide__status_publish(c) != TIDE_OK) {
        tide__controller_free(c);
        return TIDE_ERR_NO_MEMORY;
    }
    *out = c;
    return TIDE_OK;
}

void tide__controller_free(struct tide__controller *c)
{
    if (c == NULL)
        return;
    /* The worker uses the watches, and they wake it until they end. */
    tide_worker_stop(c->worker);
    tide_discovery_free(c->discovery);
    tide_worker_free(c->worker);
    for (size_t i = 0; i < TIDE__COLLECTIONS; i++)
        tide__collection_deinit(&c->collections[i]);
    tide_json_reader_free(c->reader);
    tide_json_reader_free(c->other_reader);
    tide_buf_deinit(&c->status);
    pthread_mutex_destroy(&c->lock);
    tide_mem_free(c);
}
