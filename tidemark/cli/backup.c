#include "cli.h"

#include "backup_client.h"
#include "supported_signals.h"
#include "tide/backup/backup.h"
#include "tide/base/clock.h"
#include "tide/command/options.h"
#include "tide/proto/proto.h"
#include "tide/tenant/tenant.h"

#include "backup.pb-c.h"
#include "ruler.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_INCOMPLETE = 3 };

/* The default of --verify-size. Reading this much takes about a second. */
#define VERIFY_BYTES ((uint64_t)64 << 20)

static const char usage[] =
    "Usage: tidemark backup --to DIR|s3://BUCKET/PREFIX [options]\n"
    "\n"
    "Copies the data of a running Tidemark to a directory or to S3. All that was acknowledged\n"
    "before the start is in the backup. Blocks that are already there are not copied again,\n"
    "so use the same place each time. Each backup verifies a part of them, and replaces damaged\n"
    "copies. Configuration and rule files are not in a backup. Exits with 3 if corrupt blocks\n"
    "were skipped.\n"
    "\n"
    "Access to S3 comes from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and\n"
    "AWS_ENDPOINT_URL, or from the role of the pod or machine.\n";

struct backup {
    struct tide_repository repository;
    struct backup_client *client;
    const char *tenant;       /* NULL: all. */
    struct tide_arena *arena; /* Holds the manifest. */
    struct tide_backup_result result;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1]; /* Name of the new manifest. */
};

/* ---- Metadata, exemplars and states of rules ---- */

/* Appends a tenant's metadata, exemplars and retention to state, or the states of rules if tenant
 * is empty. */
static enum tide_err fetch_state(struct backup *backup, struct tide_slice tenant,
                                 struct tide_buf *state, struct tide_diag *diag)
{
    const struct tide_backup_store *store = backup_client_store(backup->client);
    const enum tide_err err = backup_client_post(
        backup->client,
        tenant.len == 0 ? "/api/v1/admin/backup/state" : "/api/v1/admin/backup/state?tenant=",
        tenant, TIDE_SLICE("-"), state, diag);

    if (err != TIDE_OK || tenant.len == 0)
        return err;
    return store->retention(store->context, tenant, state, diag);
}

/* Removes the states of other tenants' rules from the manifest. */
static enum tide_err keep_own_states(struct backup *backup)
{
    Backup__Backup *list = backup->result.manifest;
    size_t kept = 0;

    for (size_t i = 0; i < list->n_rule_states; i++) {
        enum tide_err err;
        const Ruler__Group *group =
            tide_proto_read(&ruler__group__descriptor,
                            tide_proto_slice(list->rule_states[i]->value), backup->arena, &err);

        if (err == TIDE_ERR_NO_MEMORY)
            return err;
        if (group != NULL &&
            tide_slice_eq(tide_proto_slice(group->tenant), tide_slice_str(backup->tenant)))
            list->rule_states[kept++] = list->rule_states[i];
    }
    list->n_rule_states = kept;
    return TIDE_OK;
}

/* Adds all this to the manifest, whose blocks are sorted by tenant. */
static enum tide_err copy_state(struct backup *backup, struct tide_diag *diag)
{
    Backup__Backup *list = backup->result.manifest;
    const Backup__Backup *state = NULL;
    struct tide_slice last = tide_slice_str(backup->tenant == NULL ? "" : backup->tenant);
    struct tide_buf bytes = {0};
    enum tide_err err = fetch_state(backup, TIDE_SLICE(""), &bytes, diag);

    if (err == TIDE_OK && last.len > 0)
        err = fetch_state(backup, last, &bytes, diag);
    for (size_t i = 0; err == TIDE_OK && i < list->n_blocks; i++) {
        const struct tide_slice tenant = tide_proto_slice(list->blocks[i]->tenant);

        if (!tide_slice_eq(tenant, last))
            err = fetch_state(backup, tenant, &bytes, diag);
        last = tenant;
    }
    if (err == TIDE_OK)
        state = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&bytes), backup->arena,
                                &err);
    tide_buf_deinit(&bytes);
    if (state == NULL)
        return tide_diag_err(diag, err,
                             "failed to copy metadata, exemplars and states of alerts: %s",
                             tide_err_text(err));
    list->n_pushes = state->n_pushes;
    list->pushes = state->pushes;
    list->n_retentions = state->n_retentions;
    list->retentions = state->retentions;
    list->n_rule_states = state->n_rule_states;
    list->rule_states = state->rule_states;
    return backup->tenant == NULL ? TIDE_OK : keep_own_states(backup);
}

/* ---- Command line ---- */

struct flags {
    struct tide_repository_options repository;
    struct tide_client_options client;
    const char *tenant;
    uint32_t keep; /* 0: all. */
    uint64_t verify_bytes;
    bool verifies_all;
};

static void print_skipped(void *context, struct tide_slice name, const char *why)
{
    (void)context;
    fprintf(stderr, "tidemark backup: skipped %.*s: %s\n", TIDE_SLICE_ARGS(name), why);
}

static void print_bad_copy(void *context, const char *why)
{
    (void)context;
    fprintf(stderr, "tidemark backup: copying a block again: %s\n", why);
}

static void print_deleting(const char *title)
{
    printf("deleting backup %s\n", title);
}

static void print_summary(const struct backup *backup)
{
    const Backup__Backup *manifest = backup->result.manifest;
    uint64_t items[TIDE_SIGNALS];
    char text[BACKUP_ITEMS_TEXT_BYTES];

    backup_count_items(manifest, items);
    printf("backup %s has %zu blocks with %s, %zu dashboards and %zu rule groups; %" PRIu64
           " blocks with %" PRIu64 " bytes were copied\n",
           tide_manifest_title(backup->name), manifest->n_blocks, backup_items_text(items, text),
           manifest->n_dashboards, manifest->n_rules, backup->result.copied,
           backup->result.copied_bytes);
    printf("verified %" PRIu64 " blocks of earlier backups, and repaired %" PRIu64 "\n",
           backup->result.verified, backup->result.repaired);
}

/* Tells the server of a complete backup, for its metric. The backup is good even if this fails. */
static void report_success(struct backup *backup)
{
    struct tide_diag diag = {""};

    if (backup_client_post(backup->client, "/api/v1/admin/backup/done", TIDE_SLICE(""),
                           TIDE_SLICE("-"), NULL, &diag) != TIDE_OK)
        fprintf(stderr,
                "tidemark backup: the backup is complete, but the server has not recorded its "
                "time: %s\n",
                diag.text);
}

static enum tide_err make_backup(struct backup *backup, const struct flags *flags,
                                 struct tide_diag *diag)
{
    const int64_t began_ms = tide_clock_wall_ms();
    struct backup_progress progress = {"copied", tide_clock_mono_ms()};
    const struct tide_backup_options options = {
        .repository = &backup->repository,
        .store = backup_client_store(backup->client),
        .signals = *process_signals(),
        .tenant = tide_slice_str(backup->tenant == NULL ? "" : backup->tenant),
        .verify_bytes_min = flags->verifies_all ? UINT64_MAX : flags->verify_bytes,
        .context = &progress,
        .progress = backup_progress_print,
        .bad_block = print_skipped,
        .bad_copy = print_bad_copy};
    enum tide_err err = tide_backup_copy(&options, backup->arena, &backup->result, diag);

    if (err == TIDE_OK)
        err = copy_state(backup, diag);
    if (err != TIDE_OK)
        return err;
    backup->result.manifest->taken_ms = began_ms;
    err = tide_manifest_write(&backup->repository, backup->result.manifest, backup->name, diag);
    if (err != TIDE_OK)
        return err;
    print_summary(backup);
    if (backup->tenant == NULL && backup->result.skipped == 0)
        report_success(backup);
    if (backup->result.manifest->lacks_series_states)
        fprintf(stderr,
                "tidemark backup: sums of deltas and the state of HA deduplication take more than "
                "%zu MiB. The backup has all samples, but this state only for some series\n",
                TIDE_BACKUP_STATE_BYTES_MAX >> 20);
    return flags->keep == 0 || backup->result.skipped > 0
               ? TIDE_OK
               : tide_repository_prune(&backup->repository, backup->result.manifest, backup->name,
                                       flags->keep, print_deleting, diag);
}

static int run(const struct flags *flags)
{
    struct backup backup = {.tenant = flags->tenant, .arena = tide_arena_new(0)};
    struct tide_diag diag = {""};
    enum tide_err err = backup.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = tide_repository_open(&flags->repository, &backup.repository, &diag);
    if (err == TIDE_OK)
        err = backup_client_new(&flags->client, &backup.client, &diag);
    if (err == TIDE_OK)
        err = make_backup(&backup, flags, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark backup: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    if (err == TIDE_OK && backup.result.skipped > 0)
        fprintf(stderr,
                "tidemark backup: %" PRIu64 " blocks are missing in the backup. Older backups are "
                "kept\n",
                backup.result.skipped);
    backup_client_free(backup.client);
    tide_repository_close(&backup.repository);
    tide_arena_free(backup.arena);
    return err != TIDE_OK ? EXIT_FAILED : backup.result.skipped > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        {"--to PLACE", TIDE_OPTION_TEXT, &flags->repository.url,
         "Where backups are kept. It must not be the object store of a server."},
        {"--url URL", TIDE_OPTION_TEXT, &flags->client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &flags->tenant, "Only this tenant (default: all)."},
        {"--keep N", TIDE_OPTION_COUNT, &flags->keep,
         "Afterwards, delete all but the newest N backups of the same installation and tenant."},
        {"--verify-size SIZE", TIDE_OPTION_BYTES, &flags->verify_bytes,
         "Verify this much of the blocks that are already there, or a thirtieth if that is more "
         "(default: 64MiB)."},
        {"--verify-all", TIDE_OPTION_FLAG, &flags->verifies_all, "Verify all of them."},
        {"--path-style", TIDE_OPTION_FLAG, &flags->repository.path_style,
         "For S3 servers that want the bucket in the path."},
        TIDE_CLIENT_LOGIN_OPTION(&flags->client.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &flags->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    const enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (flags->repository.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the destination is missing: --to DIR or --to s3://BUCKET/PREFIX");
    return flags->tenant == NULL
               ? TIDE_OK
               : tide_tenant_check("--tenant", tide_slice_str(flags->tenant), diag);
}

int backup_cli(int argc, char **argv)
{
    struct flags flags = {.repository = {.writes = true},
                          .client = {.command = "backup",
                                     .url = "http://localhost:9009",
                                     .body = TIDE_CLIENT_BODY_FILE,
                                     .retry_for_ms = 300000},
                          .verify_bytes = VERIFY_BYTES};
    struct tide_diag diag = {{0}};

    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return tide_options_failure("backup", diag.text);
    return run(&flags);
}
