/* Changes the rules and settings of a ruler while it is running. */
#include "ruler_private.h"

#include "tide/base/assert.h"
#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#define NS_MS INT64_C(1000000)
/* The state of a group that no file has any more is removed after this time. */
#define FORGET_NS (86400000 * NS_MS)

TIDE_GAUGE(reload_successful, "tide_ruler_config_last_reload_successful", "",
           "1 if the last reload of the rule files succeeded, else 0.");

void tide__runs_free(struct tide__run **runs, size_t count)
{
    for (size_t i = 0; runs != NULL && i < count; i++) {
        if (runs[i] == NULL)
            continue;
        TIDE_ASSERT(!runs[i]->busy);
        tide__rule_group_state_deinit(&runs[i]->state);
        tide__quota_unref(runs[i]->quota);
        tide_mem_free(runs[i]);
    }
    tide_mem_free(runs);
}

/* Returns the bucket of an owner, from 1 to 255, or 0 for none. */
static uint8_t owner_bucket_of(struct tide_slice tenant, struct tide_slice owner)
{
    return owner.len == 0 ? 0 : (uint8_t)(1 + tide_hash64(owner, tide_hash64(tenant, 0)) % 255);
}

/* Makes a run, whose state is loaded when it is due for the first time. */
static enum tide_err run_new(struct tide_ruler *ruler, const struct tide__group *group,
                             struct tide__run **out)
{
    const struct tide_slice owner =
        group->is_managed ? tide__managed_owner(group->file) : TIDE_SLICE("");
    struct tide__run *run = tide_mem_new(sizeof(*run));

    *out = run;
    if (run == NULL)
        return TIDE_ERR_NO_MEMORY;
    run->ruler = ruler;
    run->limits.stalled = tide__run_may_wait_for_store;
    run->limits.stalled_context = run;
    run->limits.waits_only_for_stores = true; /* Without a shard, an evaluation is retried. */
    run->bucket = tide__rule_queue_bucket(group->tenant);
    run->owner_bucket = owner_bucket_of(group->tenant, owner);
    if (group->is_managed) {
        run->quota = tide__quota_ref(&ruler->quotas, group->tenant, owner,
                                     ruler->options.tenant_memory_bytes_max, &ruler->budget);
        if (run->quota == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return tide__rule_group_state_init(&run->state, group);
}

/* Removes the runs that are kept from one of the two lists that have them. */
static void leave_out_kept(struct tide__run **runs, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (runs[i] != NULL && runs[i]->kept)
            runs[i] = NULL;
}

/* Makes the runs of a set. Groups that are in the present set as well keep theirs if `keeps` is
 * set. */
static enum tide_err make_runs(struct tide_ruler *ruler, const struct tide__rule_set *set,
                               bool keeps, struct tide__run ***out)
{
    struct tide__run **runs = tide_mem_array(set->group_count + 1, sizeof(struct tide__run *));
    enum tide_err err = runs == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = 0, k = 0; i < set->group_count && err == TIDE_OK; i++) {
        while (k < ruler->set.group_count &&
               tide__group_cmp(ruler->set.groups[k], set->groups[i]) < 0)
            k++;
        if (keeps && k < ruler->set.group_count && ruler->set.groups[k] == set->groups[i]) {
            runs[i] = ruler->runs[k];
            runs[i]->kept = true;
        } else {
            err = run_new(ruler, set->groups[i], &runs[i]);
        }
    }
    if (err != TIDE_OK && runs != NULL) {
        leave_out_kept(runs, set->group_count);
        tide__runs_free(runs, set->group_count);
        return err;
    }
    *out = runs;
    return err;
}

static bool is_busy(const struct tide_ruler *ruler)
{
    for (size_t i = 0; i < ruler->set.group_count; i++)
        if (ruler->runs[i]->held && ruler->runs[i]->busy)
            return true;
    return false;
}

/* Ends the evaluations of all runs that are not kept, and waits until no thread reads the set. */
static void pause_runs(struct tide_ruler *ruler)
{
    pthread_mutex_lock(&ruler->lock);
    for (size_t i = 0; i < ruler->set.group_count; i++)
        if (!ruler->runs[i]->kept) {
            ruler->runs[i]->held = true;
            atomic_store(&ruler->runs[i]->limits.canceled, true);
        }
    while (is_busy(ruler))
        pthread_cond_wait(&ruler->idle, &ruler->lock);
    /* apply_lock admits one reload at a time. */
    TIDE_ASSERT(!ruler->paused);
    ruler->paused = true;
    atomic_store(&ruler->backfills.canceled, true);
    while (ruler->reader_count > 0)
        pthread_cond_wait(&ruler->idle, &ruler->lock);
    pthread_mutex_unlock(&ruler->lock);
}

/* Returns whether an evaluation has stored results, and was then canceled or has failed. */
static bool has_unfinished_results(const struct tide__group_state *state)
{
    for (size_t i = 0; i < state->group->rule_count; i++)
        if (state->rules[i].stored_ns > state->eval_time_ns)
            return true;
    return false;
}

/* Stores the states of the ending runs that have such results. The runs that continue their rules
 * must know the last results, or their staleness markers would come before them. All groups wait
 * meanwhile, so this gives up at the first error. */
static void save_unfinished(struct tide_ruler *ruler)
{
    struct tide_diag diag = {{0}};
    enum tide_err err = TIDE_OK;

    TIDE_ASSERT(ruler->paused);
    for (size_t i = 0; i < ruler->set.group_count && err == TIDE_OK; i++) {
        struct tide__run *run = ruler->runs[i];

        if (!run->kept && run->owned && run->loaded && has_unfinished_results(&run->state))
            err = tide__run_save(ruler, run, &diag);
    }
}

static void resume_runs(struct tide_ruler *ruler)
{
    pthread_mutex_lock(&ruler->lock);
    TIDE_ASSERT(ruler->paused && ruler->reader_count == 0);
    ruler->paused = false;
    atomic_fetch_add(&ruler->set_number, 1);
    atomic_store(&ruler->backfills.canceled, atomic_load(&ruler->stop));
    for (size_t i = 0; i < ruler->set.group_count; i++) {
        ruler->runs[i]->held = false;
        atomic_store(&ruler->runs[i]->limits.canceled, atomic_load(&ruler->stop));
    }
    tide__ruler_assign_groups(ruler);
    pthread_cond_broadcast(&ruler->idle);
    pthread_mutex_unlock(&ruler->lock);
    tide_worker_wake(ruler->worker);
}

/* Returns whether a group of the new set is an old one in a file with another name. */
static bool is_renamed(const struct tide__rule_set *old_set, const struct tide__group *old,
                       const struct tide__group *now)
{
    return !old->is_managed && !now->is_managed && tide_slice_eq(now->name, old->name) &&
           tide_slice_eq(now->tenant, old->tenant) && tide__rule_set_find(old_set, now) == SIZE_MAX;
}

/* Returns whether a rule of an old group continues: in this group, whose file may have been
 * renamed, or unchanged in another one. */
static bool has_rule(const struct tide__rule_set *old_set, const struct tide__rule_set *set,
                     const struct tide__group *group, const struct tide__rule *rule)
{
    size_t end;

    for (size_t i = tide__rule_set_named(set, group->tenant, tide__name_hash(rule->name), &end);
         i < end; i++) {
        const struct tide__group *now = set->groups[set->named[i].group];

        if (tide__rule_same(set->named[i].rule, rule) &&
            (tide__group_cmp(now, group) == 0 || is_renamed(old_set, group, now) ||
             tide_slice_eq(set->named[i].rule->expr, rule->expr)))
            return true;
    }
    return false;
}

static bool has_all_rules(const struct tide__rule_set *old_set, const struct tide__rule_set *set,
                          const struct tide__group *group)
{
    for (size_t i = 0; i < group->rule_count; i++)
        if (!has_rule(old_set, set, group, &group->rules[i]))
            return false;
    return true;
}

/* Marks the state of a group that the set no longer has. Removes that of a managed group, because
 * clients may use new names all the time. If either fails, forget_states() removes it later. */
static void retire_state(struct tide_ruler *ruler, struct tide__run *run)
{
    const struct tide__group *group = run->state.group;
    const struct tide_kv *kv = ruler->options.kv;
    struct tide_diag diag = {{0}};
    char key[TIDE__STATE_KEY_BYTES];

    if (tide__rule_set_find(&ruler->set, group) != SIZE_MAX)
        return;
    if (group->is_managed || run->quarantine.count > 0)
        (void)!tide__quarantine_forget(ruler, group);
    if (run->state.version == 0)
        return;
    tide__state_key(group, key);
    run->state.is_retired = true;
    if (group->is_managed)
        (void)!kv->remove(kv->context, tide_slice_str(key), run->state.version, NULL);
    else
        (void)!tide__run_save(ruler, run, &diag);
}

/* Writes staleness markers for the series of a group's rules that the ruler no longer has, right
 * behind their last samples, so that another rule may continue with them. */
static enum tide_err end_series(const struct tide_ruler *ruler,
                                const struct tide__rule_set *old_set,
                                struct tide__group_state *state)
{
    const struct tide__group *group = state->group;
    uint64_t refused = 0;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < group->rule_count && err == TIDE_OK; i++) {
        struct tide__outputs *outputs = &state->rules[i].outputs;
        const int64_t stored_ns = state->rules[i].stored_ns;
        const int64_t last_ns = stored_ns > state->eval_time_ns ? stored_ns : state->eval_time_ns;

        if (atomic_load(&ruler->stop) || has_rule(old_set, &ruler->set, group, &group->rules[i]))
            continue;
        if (!state->series_restored) /* The group has not been evaluated since it was loaded. */
            err = tide__rule_group_restore_series(state, &ruler->environment, NULL);
        tide__outputs_begin(outputs);
        if (err == TIDE_OK)
            err = tide__outputs_write(&outputs, 1, &ruler->environment.store, group->tenant,
                                      tide__data_ms(group, last_ns) + 1, true, &refused, NULL);
    }
    return err;
}

/* Ends the rules and groups of old runs that the ruler no longer has. If this fails, their series
 * end after the lookback. */
static void retire_rules(struct tide_ruler *ruler, const struct tide__rule_set *old_set,
                         struct tide__run *const *runs)
{
    enum tide_err err = TIDE_OK;

    for (size_t g = 0; g < old_set->group_count && err == TIDE_OK; g++) {
        struct tide__run *run = runs[g];
        struct tide_diag diag = {{0}};
        bool adopted;

        if (run == NULL || !run->owned ||
            (!run->loaded && has_all_rules(old_set, &ruler->set, run->state.group)))
            continue;
        /* A run that has had no turn yet may have series from before the previous reload. */
        if (!run->loaded && tide__run_read(ruler, run, &adopted, &diag) != TIDE_OK)
            return;
        err = end_series(ruler, old_set, &run->state);
        retire_state(ruler, run);
    }
}

struct forgetting {
    struct tide_ruler *ruler;
    struct tide_buf keys; /* Each with its length, then the version. */
};

/* Records a KV entry whose group no file has had for a day. */
static void note_forgotten(void *context, const struct tide_kv_entry *kv_entry)
{
    struct forgetting *f = context;
    const int64_t since_ns = tide_clock_wall_ms() * NS_MS - FORGET_NS;
    struct tide_arena *arena;
    enum tide_err err;
    const Ruler__Group *group =
        tide_proto_read_new(&ruler__group__descriptor, kv_entry->value, &arena, &err);

    if (group != NULL && group->evaluated_ns < since_ns &&
        tide__rule_set_find_stored(&f->ruler->set, group) == SIZE_MAX) {
        tide_buf_bytes(&f->keys, kv_entry->key);
        tide_buf_u64(&f->keys, kv_entry->version);
    }
    tide_arena_free(arena);
}

static void forget_states(struct tide_ruler *ruler)
{
    const struct tide_kv *kv = ruler->options.kv;
    struct forgetting f = {.ruler = ruler};
    struct tide_reader r;
    enum tide_err err =
        kv->list(kv->context, TIDE_SLICE(TIDE__STATES_PREFIX), note_forgotten, &f, NULL);

    if (err == TIDE_OK)
        tide__moved_alerts_find_expired(ruler, &f.keys);
    r = tide_reader(tide_buf_view(&f.keys));
    while (err == TIDE_OK && !f.keys.failed && r.rest.len > 0 && !atomic_load(&ruler->stop)) {
        const struct tide_slice key = tide_get_bytes(&r);

        err = kv->remove(kv->context, key, tide_get_u64(&r), NULL);
        if (err == TIDE_ERR_CONFLICT) /* Another ruler was quicker. */
            err = TIDE_OK;
    }
    tide_buf_deinit(&f.keys);
}

static void apply_settings(struct tide_ruler *ruler, struct tide_ruler_settings *settings)
{
    TIDE_ASSERT(ruler->paused && settings != ruler->settings);
    tide_ruler_settings_free(ruler->settings);
    ruler->settings = settings;
    if (settings->external_url.len == 0)
        settings->external_url = tide_slice_str(ruler->options.url);
    ruler->environment.external_labels = settings->external_labels;
    ruler->environment.tenant_federation = settings->tenant_federation;
    ruler->environment.external_url = settings->external_url;
    if (tide__discovery_apply_config(ruler->discovery, settings) != TIDE_OK)
        tide_log(TIDE_LOG_ERROR, "ruler",
                 "out of memory; some Alertmanagers will not receive alerts", NULL);
}

/* Puts a new set and its runs into effect, and gives back the old ones. */
static void swap_rules(struct tide_ruler *ruler, struct tide__rule_set *set,
                       struct tide__run ***runs)
{
    const struct tide__rule_set old_set = ruler->set;
    struct tide__run **old_runs = ruler->runs;

    pthread_mutex_lock(&ruler->lock);
    /* Only runs that move to the new set may still be evaluated. */
    TIDE_ASSERT(ruler->paused && ruler->reader_count == 0);
    leave_out_kept(old_runs, old_set.group_count);
    for (size_t i = 0; i < old_set.group_count; i++)
        TIDE_ASSERT(old_runs[i] == NULL || (old_runs[i]->held && !old_runs[i]->busy));
    ruler->set = *set;
    ruler->runs = *runs;
    pthread_mutex_unlock(&ruler->lock);
    *set = old_set;
    *runs = old_runs;
}

/* Returns whether the rule files of these settings become those of a cluster. Only rulers publish
 * files. Other processes may have the configuration without the files. */
static bool publishes_files(const struct tide_ruler *ruler,
                            const struct tide_ruler_settings *settings)
{
    return ruler->sharding != NULL && settings->given && ruler->options.evaluates;
}

enum tide_err tide__ruler_apply(struct tide_ruler *ruler, const Ruler__Files *files,
                                const struct tide__managed_groups *managed,
                                struct tide_ruler_settings *settings, struct tide_diag *diag)
{
    const bool has_rules = files != NULL || managed != NULL;
    struct tide__rule_set set = {0};
    struct tide__run **runs = NULL;
    bool is_same = false;
    enum tide_err err = TIDE_OK;

    pthread_mutex_lock(&ruler->apply_lock);
    for (size_t i = 0; i < ruler->set.group_count; i++)
        ruler->runs[i]->kept = false;
    if (has_rules)
        err = tide__rule_set_make(&ruler->set, files, managed, &set, diag);
    if (err == TIDE_OK)
        is_same = files == NULL && settings == NULL && tide__rule_set_same(&set, &ruler->set);
    if (err == TIDE_OK && has_rules && !is_same)
        err = make_runs(ruler, &set, settings == NULL, &runs);
    if (err == TIDE_OK && !is_same) {
        pause_runs(ruler);
        if (has_rules) {
            save_unfinished(ruler);
            swap_rules(ruler, &set, &runs);
        }
        if (files != NULL) {
            atomic_store(&ruler->orphans.is_invalid, true);
            /* For all queries of the process, as in Prometheus. */
            tide_engine_set_subquery_step(ruler->options.engine, files->interval_ms);
        }
        if (settings != NULL)
            apply_settings(ruler, settings);
        resume_runs(ruler);
        if (ruler->options.report_rules != NULL)
            ruler->options.report_rules(ruler->options.context,
                                        tide__rule_set_has_user_groups(&ruler->set));
        if (ruler->options.evaluates)
            retire_rules(ruler, &set, runs);
        if (ruler->options.evaluates && files != NULL && runs != NULL)
            forget_states(ruler);
        tide__runs_free(runs, set.group_count);
    }
    tide__rule_set_deinit(&set);
    pthread_mutex_unlock(&ruler->apply_lock);
    return err;
}

/* Returns an error if the rule files do not fit into the KV entry that distributes them to the
 * other rulers. */
static enum tide_err check_size(const Ruler__Files *files, struct tide_diag *diag)
{
    struct tide_buf bytes = {0};
    size_t len;

    tide_proto_write(files, &bytes);
    len = bytes.failed ? SIZE_MAX : bytes.len;
    tide_buf_deinit(&bytes);
    if (len > TIDE_KV_VALUE_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE,
                             "the rule files exceed the cluster's limit of %u bytes",
                             TIDE_KV_VALUE_BYTES_MAX);
    return TIDE_OK;
}

enum tide_err tide_ruler_reload(struct tide_ruler *ruler, struct tide_ruler_settings *settings,
                                struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    const bool takes_shared_files = ruler->sharding != NULL && !publishes_files(ruler, settings);
    Ruler__Files files;
    enum tide_err err =
        arena == NULL ? TIDE_ERR_NO_MEMORY : tide__rule_files_gather(settings, arena, &files, diag);

    if (err != TIDE_OK && err != TIDE_ERR_NO_MEMORY && takes_shared_files) {
        files.n_files = 0;
        err = TIDE_OK;
    }
    if (err == TIDE_OK && ruler->sharding != NULL)
        err = check_size(&files, diag);
    /* Such a ruler shows its own files only until it has those of the cluster. */
    if (err == TIDE_OK)
        err = tide__ruler_apply(ruler, takes_shared_files && ruler->runs != NULL ? NULL : &files,
                                NULL, settings, diag);
    if (err == TIDE_OK && ruler->sharding != NULL)
        tide__sharding_publish(ruler->sharding, takes_shared_files ? NULL : &files);
    if (err == TIDE_OK && ruler->options.evaluates)
        tide__rule_files_warn_unmatched(settings);
    if (err == TIDE_OK && tide_slice_eq(settings->tenant, TIDE_SLICE(TIDE_TENANT_INTERNAL)))
        tide_log(TIDE_LOG_WARN, "ruler",
                 "ruler.tenant is " TIDE_TENANT_INTERNAL
                 ", so the rule files see only Tidemark's own metrics; "
                 "remove this key and alerts.yaml, whose rules are built in",
                 NULL);
    tide__managed_resync(ruler->managed);
    tide_metric_set(&reload_successful, err == TIDE_OK);
    tide_arena_free(arena);
    return err;
}
