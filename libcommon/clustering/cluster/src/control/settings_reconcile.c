/* The part of the reconciler that keeps the settings in step with the files of the ingesters. The
 * control leader only ever applies its own declaration, when the others have the same. */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/code_probe.h"
#include "tide/base/log.h"
#include "tide/base/text.h"

/* A refused declaration is tried again after this time, because a store may have been at fault.
 * Checking a store may keep the reconciler for seconds. */
#define RETRY_MS 30000
#define STORE "blocks.store"

enum tide_err tide_control_declare(struct tide_control *control, struct tide_slice settings,
                                   uint32_t replication)
{
    struct tide_buf declaration = {0};

    tide_declaration_write(settings, replication, &declaration);
    if (tide_buf_ok(&declaration) != TIDE_OK) {
        tide_buf_deinit(&declaration);
        return TIDE_ERR_NO_MEMORY;
    }
    pthread_mutex_lock(&control->lock);
    tide_buf_deinit(&control->declaration);
    control->declaration = declaration;
    control->declaration_hash = tide_declaration_hash(tide_buf_view(&declaration));
    pthread_mutex_unlock(&control->lock);
    return TIDE_OK;
}

uint64_t tide__declaration_get(struct tide_control *control, struct tide_buf *out)
{
    uint64_t hash;

    pthread_mutex_lock(&control->lock);
    hash = control->declaration_hash;
    if (out != NULL)
        tide_buf_slice(out, tide_buf_view(&control->declaration));
    pthread_mutex_unlock(&control->lock);
    return hash;
}

/* ---- Refusals ---- */

/* Notes why a declaration was refused. A hash of 0 and an empty reason end a refusal. */
static void set_refusal(struct tide_control *control, uint64_t hash, const struct tide_diag *reason)
{
    bool is_new;

    pthread_mutex_lock(&control->lock);
    is_new = strcmp(control->refusal.text, reason->text) != 0;
    control->refusal = *reason;
    pthread_mutex_unlock(&control->lock);
    control->refused_hash = hash;
    control->refused_ms = tide_clock_mono_ms();
    if (is_new && hash != 0)
        tide_log(TIDE_LOG_ERROR, "cluster",
                 "cannot apply the settings in the files; keeping the previous ones", "error=%s",
                 reason->text);
}

struct tide_diag tide__settings_refusal(struct tide_control *control)
{
    struct tide_diag refusal;

    pthread_mutex_lock(&control->lock);
    refusal = control->refusal;
    pthread_mutex_unlock(&control->lock);
    return refusal;
}

/* ---- Decisions ---- */

/* Appends the declaration of this node. Returns TIDE_OK if the ingesters agree on it and the map
 * lacks it. Errors: TIDE_END, they do not, or the map has it; TIDE_ERR_NO_MEMORY. */
static enum tide_err find_pending(struct tide_control *control, const struct tide_cluster_map *map,
                                  const struct tide_placement_node *known, struct tide_buf *out)
{
    const uint64_t hash = tide__declaration_get(control, out);
    struct tide_buf declared = {0};
    enum tide_err err;

    if (!tide__ingesters_agree(map, known, hash))
        return TIDE_END;
    if (hash != map->declared_hash)
        return tide_buf_ok(out);
    err = tide_cluster_map_declared(map, &declared);
    tide_buf_deinit(&declared);
    if (err == TIDE_ERR_NOT_FOUND)
        return tide_buf_ok(out);
    return err == TIDE_OK ? TIDE_END : err;
}

enum tide_err tide__settings_decide(struct tide_control *control,
                                    const struct tide_cluster_map *map,
                                    const struct tide_placement_node *known,
                                    struct tide_cluster_map **out)
{
    struct tide_buf pending = {0};
    struct tide_diag reason = {""};
    enum tide_err err = find_pending(control, map, known, &pending);
    const bool ends_cold_store = err == TIDE_END && map->has_cold_store &&
                                 map->previous_store_id == 0 &&
                                 map->format.level >= TIDE_FORMAT_0_5;
    const struct tide__settings_change change = {
        .declaration = ends_cold_store ? TIDE_SLICE("") : tide_buf_view(&pending),
        .ends_cold_store = ends_cold_store,
        .validate = control->validate_settings,
        .context = control->context};
    const uint64_t hash = tide_declaration_hash(change.declaration);

    if (ends_cold_store)
        err = TIDE_OK;
    if (err == TIDE_END) {
        set_refusal(control, 0, &reason);
    } else if (err == TIDE_OK && (hash != control->refused_hash ||
                                  tide_clock_mono_ms() - control->refused_ms >= RETRY_MS)) {
        TIDE_CODE_PROBE("settings: the ingesters agree on a new declaration");
        err = tide__settings_apply(map, &change, out, &reason);
        if (err != TIDE_OK && reason.text[0] == '\0')
            tide_diag_set(&reason, "%s", tide_err_text(err));
        set_refusal(control, err == TIDE_OK ? 0 : hash, &reason);
    }
    tide_buf_deinit(&pending);
    /* A refusal must not hold up the placement of replicas. */
    return err == TIDE_ERR_NO_MEMORY ? err : TIDE_OK;
}

enum tide_err tide__settings_command(struct tide_control *control,
                                     const struct tide_cluster_map *map,
                                     const struct tide_cluster_command *command,
                                     struct tide_cluster_map **out, struct tide_diag *diag)
{
    struct tide_placement_node known[TIDE_CLUSTER_NODES_MAX];
    struct tide__shared_report *kept[TIDE_CLUSTER_NODES_MAX];
    int64_t ms_ago[TIDE_CLUSTER_NODES_MAX];
    struct tide__settings_change change = {
        .command = command, .validate = control->validate_settings, .context = control->context};
    const struct tide_slice store = tide_settings_get(command->settings, TIDE_SLICE(STORE));
    struct tide_buf pending = {0};
    const bool is_known = tide__reports_known(control, map, known, kept, ms_ago);
    enum tide_err err = find_pending(control, map, known, &pending);
    const bool names_own_store =
        store.len > 0 &&
        tide_slice_eq(store, tide_settings_get(tide_buf_view(&pending), TIDE_SLICE(STORE)));

    tide__reports_release(control, kept, map->node_count);
    /* A command that names the store of the files confirms the migration that they wait for. */
    if (store.len > 0 && !is_known)
        err = tide_diag_err(diag, TIDE_ERR_UNAVAILABLE,
                            "the control leader does not know yet which nodes are alive");
    else if (names_own_store && err == TIDE_OK)
        change.declaration = tide_buf_view(&pending);
    else if (names_own_store && err == TIDE_END)
        err =
            tide__settings_check_early_store(map, tide_buf_view(&pending), command->settings, diag);
    if (err == TIDE_OK || err == TIDE_END)
        err = tide__settings_apply(map, &change, out, diag);
    tide_buf_deinit(&pending);
    control->refused_hash = 0; /* The command may have removed the reason. */
    return err;
}

/* ---- The audit log ---- */

static struct tide_slice audited(struct tide_slice value)
{
    return tide_slice_cut_utf8(tide_setting_text(value), TIDE__AUDITED_VALUE_BYTES_MAX);
}

void tide__settings_audit(const struct tide_cluster_map *before, const struct tide_cluster_map *now,
                          const char *source)
{
    struct tide_buf old_settings = {0}, new_settings = {0};
    struct tide_slice old_rest, new_rest;
    struct tide_setting_pair pair;

    if (before->replication == now->replication &&
        tide_slice_eq(tide_buf_view(&before->settings), tide_buf_view(&now->settings)))
        return;
    tide_cluster_map_effective(before, &old_settings);
    tide_cluster_map_effective(now, &new_settings);
    old_rest = tide_buf_view(&old_settings);
    new_rest = tide_buf_view(&new_settings);
    while (tide_settings_next_difference(&old_rest, &new_rest, &pair))
        tide_log(TIDE_LOG_INFO, "audit", "changed a cluster setting",
                 "source=%s key=%.*s old=%.*s new=%.*s", source, TIDE_SLICE_ARGS(pair.key),
                 TIDE_SLICE_ARGS(audited(pair.left)), TIDE_SLICE_ARGS(audited(pair.right)));
    tide_buf_deinit(&old_settings);
    tide_buf_deinit(&new_settings);
}
