/* The steps of a backup, which the command and the schedule share. */
#include "tide/backup/backup.h"

#include "verify_private.h"

#include "tide/base/clock.h"
#include "tide/base/integer.h"
#include "tide/proto/proto.h"

#include "backup.pb-c.h"
#include "ruler.pb-c.h"

/* ---- Metadata, exemplars and states of rules ---- */

static void notify(const struct tide_backup_options *options, const struct tide_diag *notice)
{
    if (options->notice != NULL)
        options->notice(options->context, notice->text);
}

/* Appends a tenant's retention to state, and its metadata and exemplars if they fit. Without that
 * bound, one tenant could make the manifest too large, and so fail the backups of all. */
static enum tide_err fetch_tenant(const struct tide_backup_options *options,
                                  struct tide_slice tenant, struct tide_buf *state,
                                  struct tide_diag *diag)
{
    const struct tide_backup_store *store = options->store;
    const size_t before = state->len;
    const enum tide_err err = store->state(store->context, tenant, state, diag);

    if (err == TIDE_OK && state->len > before && state->len > TIDE_BACKUP_STATE_BYTES_MAX) {
        struct tide_diag notice = {""};

        state->len = before;
        tide_diag_set(&notice,
                      "metadata and exemplars take more than %zu MiB. The backup has all samples, "
                      "but not the metadata and exemplars of the tenant %.*s",
                      TIDE_BACKUP_STATE_BYTES_MAX >> 20, TIDE_SLICE_ARGS(tenant));
        notify(options, &notice);
    }
    return err == TIDE_OK ? store->retention(store->context, tenant, state, diag) : err;
}

/* Removes the states of other tenants' rules from a backup of one tenant. */
static enum tide_err keep_own_states(Backup__Backup *backup, struct tide_arena *arena)
{
    size_t kept = 0;

    for (size_t i = 0; i < backup->n_rule_states; i++) {
        enum tide_err err = TIDE_OK;
        const Ruler__Group *group =
            tide_proto_read(&ruler__group__descriptor,
                            tide_proto_slice(backup->rule_states[i]->value), arena, &err);

        if (err == TIDE_ERR_NO_MEMORY)
            return err;
        if (group != NULL &&
            tide_slice_eq(tide_proto_slice(group->tenant), tide_proto_slice(backup->tenant)))
            backup->rule_states[kept++] = backup->rule_states[i];
    }
    backup->n_rule_states = kept;
    return TIDE_OK;
}

/* Adds all this to a backup, whose blocks are sorted by tenant. */
static enum tide_err copy_state(const struct tide_backup_options *options, Backup__Backup *backup,
                                struct tide_arena *arena, struct tide_diag *diag)
{
    const struct tide_backup_store *store = options->store;
    const Backup__Backup *state = NULL;
    struct tide_slice last = options->tenant;
    struct tide_buf bytes = {0};
    enum tide_err err = store->state(store->context, TIDE_SLICE(""), &bytes, diag);

    if (err == TIDE_OK && last.len > 0)
        err = fetch_tenant(options, last, &bytes, diag);
    for (size_t i = 0; err == TIDE_OK && i < backup->n_blocks; i++) {
        const struct tide_slice tenant = tide_proto_slice(backup->blocks[i]->tenant);

        if (!tide_slice_eq(tenant, last))
            err = fetch_tenant(options, tenant, &bytes, diag);
        last = tenant;
    }
    if (err == TIDE_OK)
        state = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&bytes), arena, &err);
    tide_buf_deinit(&bytes);
    if (state == NULL)
        return tide_diag_err(diag, err,
                             "failed to copy metadata, exemplars and states of alerts: %s",
                             tide_err_text(err));
    backup->n_pushes = state->n_pushes;
    backup->pushes = state->pushes;
    backup->n_retentions = state->n_retentions;
    backup->retentions = state->retentions;
    backup->n_rule_states = state->n_rule_states;
    backup->rule_states = state->rule_states;
    return options->tenant.len == 0 ? TIDE_OK : keep_own_states(backup, arena);
}

/* ---- The timeline ---- */

/* Gets the serial of the newest backup in the repository that is of the same installation as the
 * new one, whatever its tenant is. The repository is listed again, because copying may have taken
 * hours. */
static enum tide_err find_previous_serial(struct tide_repository *repository,
                                          const Backup__Backup *backup, uint64_t *serial,
                                          struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : tide_repository_list(repository, diag);

    *serial = 0;
    for (size_t i = repository->backup_count; err == TIDE_OK && *serial == 0 && i-- > 0;) {
        struct tide_diag cause = {""};
        Backup__Backup *other = NULL;

        if (repository->backups[i].is_legacy)
            continue;
        tide_arena_reset(arena);
        err = tide_backup_read(repository, &repository->backups[i], arena, &other, &cause);
        if (tide__backup_is_damage(err))
            err = TIDE_OK;
        else if (err != TIDE_OK)
            tide_diag_set(diag, "%s", cause.text);
        else if (tide_backup_installation(other) == tide_backup_installation(backup))
            *serial = other->serial;
    }
    tide_arena_free(arena);
    return err;
}

/* Has the store give the backup its timeline and its serial. */
static enum tide_err announce(const struct tide_backup_options *options, Backup__Backup *backup,
                              struct tide_timeline *timeline, struct tide_diag *diag)
{
    const struct tide_backup_store *store = options->store;
    struct tide_diag cause = {""};
    uint64_t previous = 0;
    enum tide_err err = find_previous_serial(options->repository, backup, &previous, diag);

    if (err != TIDE_OK)
        return err;
    err = store->announce(store->context, previous, timeline, &cause);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", cause.text);
    backup->timeline = timeline->id;
    backup->serial = timeline->count == 0 ? 0 : timeline->serials[timeline->count - 1];
    return TIDE_OK;
}

/* ---- What a schedule keeps ---- */

/* Gets the schedule of the newest backup of the same source that has one. Errors: TIDE_END, none
 * has; those of tide_backup_read(). */
static enum tide_err find_schedule(struct tide_repository *repository, const Backup__Backup *backup,
                                   Backup__KeptPeriods *out, struct tide_diag *diag)
{
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_END;

    for (size_t i = repository->backup_count; err == TIDE_END && i-- > 0;) {
        struct tide_diag cause = {""};
        Backup__Backup *other = NULL;

        tide_arena_reset(arena);
        err = tide_backup_read(repository, &repository->backups[i], arena, &other, &cause);
        if (err != TIDE_OK && !tide__backup_is_damage(err)) {
            tide_diag_set(diag, "%s", cause.text);
        } else if (err == TIDE_OK && other->schedule != NULL &&
                   tide_backups_have_same_source(other, backup)) {
            out->keep_weekly = other->schedule->keep_weekly;
            out->keep_monthly = other->schedule->keep_monthly;
        } else {
            err = TIDE_END;
        }
    }
    tide_arena_free(arena);
    return err;
}

/* Gives the backup the schedule of its place, and adds the weeks and months of that to *keep. A
 * backup that deletes others passes the schedule on, because it may delete the last one with it. */
static enum tide_err note_schedule(const struct tide_backup_options *options,
                                   Backup__Backup *backup, struct tide_arena *arena,
                                   struct tide_backup_keep *keep, struct tide_diag *diag)
{
    Backup__KeptPeriods *schedule;
    enum tide_err err = TIDE_OK;

    if (!options->is_scheduled && keep->last == 0)
        return TIDE_OK;
    schedule = tide_arena_alloc(arena, sizeof(*schedule));
    if (schedule == NULL)
        return TIDE_ERR_NO_MEMORY;
    backup__kept_periods__init(schedule);
    schedule->keep_weekly = keep->weekly;
    schedule->keep_monthly = keep->monthly;
    if (!options->is_scheduled)
        err = find_schedule(options->repository, backup, schedule, diag);
    if (err != TIDE_OK)
        return err == TIDE_END ? TIDE_OK : err;
    backup->schedule = schedule;
    keep->weekly = (uint32_t)tide_max_u64(keep->weekly, schedule->keep_weekly);
    keep->monthly = (uint32_t)tide_max_u64(keep->monthly, schedule->keep_monthly);
    return TIDE_OK;
}

/* ---- The whole ---- */

/* Tells the store of a complete backup, and reports what does not keep it from being a good one. */
static void report(const struct tide_backup_options *options,
                   const struct tide_backup_result *result)
{
    const struct tide_backup_store *store = options->store;
    struct tide_diag cause = {""}, notice = {""};

    if (options->tenant.len == 0 && result->skipped == 0 &&
        store->record_backup(store->context, &cause) != TIDE_OK) {
        tide_diag_set(&notice,
                      "the backup is complete, but the server has not recorded its time: %s",
                      cause.text);
        notify(options, &notice);
    }
}

enum tide_err tide_backup_run(const struct tide_backup_options *options, struct tide_arena *arena,
                              struct tide_backup_result *out, struct tide_diag *diag)
{
    const int64_t began_ms = tide_clock_wall_ms();
    struct tide_timeline timeline = {.id = 0};
    struct tide_prune_options prune = {.timeline = &timeline,
                                       .keep = options->keep,
                                       .context = options->context,
                                       .deleting = options->deleting};
    enum tide_err err = tide_backup_copy(options, arena, out, diag);

    if (err == TIDE_OK)
        err = copy_state(options, out->manifest, arena, diag);
    if (err == TIDE_OK)
        err = announce(options, out->manifest, &timeline, diag);
    if (err == TIDE_OK)
        err = note_schedule(options, out->manifest, arena, &prune.keep, diag);
    if (err != TIDE_OK)
        return err;
    if (options->stop != NULL && *options->stop)
        return tide_diag_err(diag, TIDE_ERR_CANCELED, "the backup was canceled");
    out->manifest->taken_ms = began_ms;
    err = tide_backup_write(options->repository, out->manifest, &prune.id, diag);
    if (err != TIDE_OK)
        return err;
    out->is_written = true;
    out->title = tide_backup_title(&(struct tide_backup_entry){.id = prune.id}, out->manifest);
    report(options, out);
    /* An earlier backup may have the blocks that this one lacks. */
    if (options->keep.last == 0 || out->skipped > 0)
        return TIDE_OK;
    prune.backup = out->manifest;
    return tide_repository_prune(options->repository, &prune, diag);
}
