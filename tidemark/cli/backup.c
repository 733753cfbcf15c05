#include "cli.h"

#include "backup_client.h"
#include "supported_signals.h"
#include "tide/backup/backup.h"
#include "tide/base/clock.h"
#include "tide/command/options.h"
#include "tide/tenant/tenant.h"

#include "backup.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_INCOMPLETE = 3 };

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
    struct tide_arena *arena; /* Holds the manifest. */
    struct tide_backup_result result;
};

struct flags {
    struct tide_repository_options repository;
    struct tide_client_options client;
    const char *tenant;
    struct tide_backup_keep keep;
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

static void print_notice(void *context, const char *text)
{
    (void)context;
    fprintf(stderr, "tidemark backup: %s\n", text);
}

static void print_deleting(void *context, const char *title)
{
    (void)context;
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
           backup->result.title.text, manifest->n_blocks, backup_items_text(items, text),
           manifest->n_dashboards, manifest->n_rules, backup->result.copied,
           backup->result.copied_bytes);
    printf("verified %" PRIu64 " blocks of earlier backups, and repaired %" PRIu64 "\n",
           backup->result.verified, backup->result.repaired);
}

static enum tide_err make_backup(struct backup *backup, const struct flags *flags,
                                 struct tide_diag *diag)
{
    struct backup_progress progress = {"copied", tide_clock_mono_ms()};
    const struct tide_backup_options options = {
        .repository = &backup->repository,
        .store = backup_client_store(backup->client),
        .signals = *process_signals(),
        .tenant = tide_slice_str(flags->tenant == NULL ? "" : flags->tenant),
        .keep = flags->keep,
        .verify_bytes_min = flags->verifies_all ? UINT64_MAX : flags->verify_bytes,
        .context = &progress,
        .progress = backup_progress_print,
        .bad_block = print_skipped,
        .bad_copy = print_bad_copy,
        .deleting = print_deleting,
        .notice = print_notice};
    const enum tide_err err = tide_backup_run(&options, backup->arena, &backup->result, diag);

    if (backup->result.is_written)
        print_summary(backup);
    if (backup->result.is_written && flags->tenant != NULL &&
        backup->result.manifest->n_blocks == 0)
        fprintf(stderr, "tidemark backup: the tenant %s has no data; is its name right?\n",
                flags->tenant);
    return err;
}

static int run(const struct flags *flags)
{
    struct backup backup = {.arena = tide_arena_new(0)};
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
        {"--to PLACE", TIDE_OPTION_TEXT, &flags->repository.store.url,
         "Where backups are kept. It must not be the object store of a server."},
        {"--url URL", TIDE_OPTION_TEXT, &flags->client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &flags->tenant, "Only this tenant (default: all)."},
        {"--keep N", TIDE_OPTION_COUNT, &flags->keep.last,
         "Afterwards, delete all but the newest N backups of the same installation and tenant, "
         "and those that its schedule keeps for their week or month."},
        {"--keep-weekly N", TIDE_OPTION_COUNT, &flags->keep.weekly,
         "With --keep: also keep the newest backup of each of the last N weeks that have one."},
        {"--keep-monthly N", TIDE_OPTION_COUNT, &flags->keep.monthly, "The same for months."},
        {"--verify-size SIZE", TIDE_OPTION_BYTES, &flags->verify_bytes,
         "Verify this much of the blocks that are already there, or a thirtieth if that is more "
         "(default: 64MiB)."},
        {"--verify-all", TIDE_OPTION_FLAG, &flags->verifies_all, "Verify all of them."},
        {"--path-style", TIDE_OPTION_FLAG, &flags->repository.store.path_style,
         "For S3 servers that want the bucket in the path."},
        TIDE_CLIENT_LOGIN_OPTION(&flags->client.login),
        {"--timeout DURATION", TIDE_OPTION_TIME, &flags->client.retry_for_ms,
         "How long a failing request is retried (default: 5m)."},
    };
    const enum tide_err err = tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (flags->repository.store.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the destination is missing: --to DIR or --to s3://BUCKET/PREFIX");
    if (flags->keep.last == 0 && (flags->keep.weekly > 0 || flags->keep.monthly > 0))
        fprintf(stderr, "tidemark backup: without --keep, all backups are kept\n");
    return flags->tenant == NULL
               ? TIDE_OK
               : tide_tenant_check("--tenant", tide_slice_str(flags->tenant), diag);
}

int backup_cli(int argc, char **argv)
{
    struct flags flags = {.client = {.command = "backup",
                                     .url = "http://localhost:9009",
                                     .body = TIDE_CLIENT_BODY_FILE,
                                     .retry_for_ms = 300000},
                          .verify_bytes = TIDE_BACKUP_VERIFY_BYTES};
    struct tide_diag diag = {{0}};

    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return tide_options_failure("backup", diag.text);
    return run(&flags);
}
