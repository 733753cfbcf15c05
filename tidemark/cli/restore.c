#include "cli.h"

#include "options.h"
#include "restore.h"
#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/tenant/tenant.h"

#include "ruler.pb-c.h"

#include <inttypes.h>
#include <stdio.h>

#define PROGRESS_MS 10000
#define LIST_BYTES_MAX ((size_t)1 << 30)

enum { EXIT_DONE = 0, EXIT_FAILED = 1 };

static const char usage_text[] =
    "tidemark restore: brings the data of a backup into a running Tidemark\n"
    "\n"
    "Usage: tidemark restore --from DIR|s3://BUCKET/PREFIX [options]\n"
    "  The Tidemark may be empty or in use, and may have any number of shards and processes. What "
    "it\n"
    "  has stays. All blocks are read and checked first: if one is missing or damaged, nothing is\n"
    "  restored.\n"
    "\n"
    "Options:\n"
    "  --from PLACE        where tidemark backup --to has put backups\n"
    "  --url URL           a Tidemark with the role of a querier (default: http://localhost:9009)\n"
    "  --at TIME           the last backup at this time: 2026-01-31T00:00:00Z, or seconds since "
    "1970\n"
    "                      (default: the newest one)\n"
    "  --tenant NAME       only this tenant (default: all)\n"
    "  --as NAME           gives the data to another tenant, without rules; needs --tenant\n"
    "  --list              lists the backups, and restores nothing\n"
    "  --check             checks the backup, and restores nothing\n"
    "  --path-style        for S3 servers that want the bucket in the path\n"
    "  --http-config-file FILE  credentials and certificates, in the format of promtool; without "
    "it\n"
    "                      TIDEMARK_TOKEN, or TIDEMARK_USER and TIDEMARK_PASSWORD are used\n"
    "  --timeout DURATION  how long a request is tried again while the server cannot take it\n"
    "                      (default: 5m)\n"
    "It may be repeated after a failure: samples that are there twice count once.\n";

struct flags {
    struct backup_place_options place;
    struct http_client_options client;
    const char *tenant, *as;
    int64_t at_ms;
    bool lists, checks;
};

void restore_tell(struct restore *restore, const char *what, size_t done)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms - restore->printed_ms < PROGRESS_MS)
        return;
    restore->printed_ms = now_ms;
    printf("  %s %zu of %zu blocks\n", what, done, restore->block_count);
    fflush(stdout);
}

/* ---- Choosing a backup ---- */

static void print_backup(const char *name, const Backup__Backup *backup)
{
    uint64_t samples = 0, bytes = 0;

    for (size_t i = 0; i < backup->n_blocks; i++) {
        samples += backup->blocks[i]->samples;
        bytes += backup->blocks[i]->bytes;
    }
    printf("%s  %s%.*s: %zu blocks, %" PRIu64 " samples, %" PRIu64 " bytes\n", backup_title(name),
           backup->tenant.len == 0 ? "all tenants" : "tenant ",
           TIDE_SLICE_ARGS(tide_proto_slice(backup->tenant)), backup->n_blocks, samples, bytes);
}

/* Returns whether the backup has the wanted data at the wanted time. */
static bool is_wanted(const Backup__Backup *backup, const struct flags *flags)
{
    return backup->taken_ms <= flags->at_ms &&
           (backup->tenant.len == 0 ||
            (flags->tenant != NULL &&
             tide_slice_eq(tide_proto_slice(backup->tenant), tide_slice_str(flags->tenant))));
}

/* Reads the backups, the newest first, until one is wanted. With --list, prints all. */
static enum tide_err choose(struct restore *restore, const struct flags *flags,
                            struct tide_diag *diag)
{
    size_t count = 0;

    for (size_t i = restore->place.count; i-- > 0;) {
        const char *name = restore->place.list[i].name;
        struct tide_diag cause = {""};
        enum tide_err err;

        if (!backup_is_one(&restore->place.list[i]))
            continue;
        count++;
        tide_arena_reset(restore->arena);
        err = backup_read(&restore->place, name, restore->arena, &restore->backup, &cause);
        if (err == TIDE_ERR_CORRUPT && flags->lists) {
            printf("%s\n", cause.text);
            continue;
        }
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s%s", cause.text,
                                 err == TIDE_ERR_CORRUPT ? ": move it away to restore an older one"
                                                         : "");
        if (flags->lists || is_wanted(restore->backup, flags))
            print_backup(name, restore->backup);
        if (!flags->lists && is_wanted(restore->backup, flags))
            return TIDE_OK;
    }
    if (flags->lists && count > 0)
        return TIDE_OK;
    return tide_diag_err(diag, TIDE_ERR_NOT_FOUND,
                         count == 0 ? "%s has no backup"
                                    : "%s has no backup of this data and time: see --list",
                         flags->place.url);
}

/* Makes the lists of blocks and tombstones that are restored. */
static enum tide_err take_lists(struct restore *restore, struct tide_diag *diag)
{
    const Backup__Backup *backup = restore->backup;
    const struct tide_slice tenant = tide_slice_str(restore->tenant == NULL ? "" : restore->tenant);
    enum tide_err err = TIDE_OK;

    restore->blocks = tide_mem_array(backup->n_blocks, sizeof(*restore->blocks));
    restore->tombstones = tide_mem_array(backup->n_tombstones, sizeof(*restore->tombstones));
    if (restore->blocks == NULL || restore->tombstones == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; err == TIDE_OK && i < backup->n_blocks; i++) {
        struct tide_block_entry *block = &restore->blocks[restore->block_count];

        err = tide_block_entry_from_message(backup->blocks[i], block);
        if (err == TIDE_OK && (tenant.len == 0 || tide_slice_eq(block->tenant, tenant)))
            restore->block_count++;
    }
    for (size_t i = 0; err == TIDE_OK && i < backup->n_tombstones; i++) {
        err = tide_tombstone_from_message(backup->tombstones[i], restore->arena,
                                          &restore->tombstones[restore->tombstone_count]);
        restore->tombstone_count += err == TIDE_OK;
    }
    return err == TIDE_OK ? TIDE_OK
                          : tide_diag_err(diag, err, "the list of the backup is unreadable");
}

/* ---- Checking ---- */

static enum tide_err check_block(const struct restore *restore,
                                 const struct tide_block_entry *block, struct tide_diag *diag)
{
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    struct tide_blob file;
    enum tide_err err;

    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(block->name));
    err = tide_objects_get(restore->place.objects, name, &file, diag);
    return err == TIDE_OK ? backup_check_block(&file, block, diag) : err;
}

/* Reads all blocks. Those that are missing or damaged are printed. */
static enum tide_err check_all(struct restore *restore, struct tide_diag *diag)
{
    size_t bad = 0;

    for (size_t i = 0; i < restore->block_count; i++) {
        struct tide_diag cause = {""};

        restore_tell(restore, "checked", i);
        if (check_block(restore, &restore->blocks[i], &cause) == TIDE_OK)
            continue;
        bad++;
        fprintf(stderr, "tidemark restore: %s\n", cause.text);
    }
    return bad == 0 ? TIDE_OK
                    : tide_diag_err(diag, TIDE_ERR_CORRUPT,
                                    "%zu of %zu blocks of the backup are missing or damaged: "
                                    "nothing was restored. --at TIME chooses an older backup",
                                    bad, restore->block_count);
}

/* ---- The store that gets the data ---- */

static enum tide_err begin_answer(void *context, struct tide_diag *diag)
{
    (void)diag;
    tide_buf_reset(context);
    return TIDE_OK;
}

static enum tide_err take_answer(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct tide_buf *answer = context;

    if (bytes.len > LIST_BYTES_MAX - answer->len)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the server's answer is too large");
    tide_buf_slice(answer, bytes);
    return tide_buf_ok(answer);
}

/* Asks how the store divides its series among shards, and which blocks it has. */
static enum tide_err meet_store(struct restore *restore, const struct http_client_options *options,
                                struct tide_diag *diag)
{
    struct http_client *client = NULL;
    struct tide_buf bytes = {0};
    const struct http_sink sink = {begin_answer, take_answer, &bytes};
    struct http_answer answer;
    enum tide_err err = http_client_new(options, &client, diag);

    if (err == TIDE_OK)
        err = http_client_post(client, "/api/v1/admin/backup?flush=false", TIDE_SLICE("-"), &sink,
                               &answer, diag);
    if (err == TIDE_OK && answer.status != 200)
        err = tide_diag_err(diag, TIDE_ERR_INVALID, "the server answers with status %ld: %s",
                            answer.status, answer.text);
    if (err == TIDE_OK)
        restore->store = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&bytes),
                                         restore->arena, &err);
    if (restore->store != NULL) {
        restore->identity_seed = restore->store->identity_seed;
        restore->shard_count = restore->store->shards;
    }
    http_client_free(client);
    tide_buf_deinit(&bytes);
    return err == TIDE_OK && restore->shard_count == 0
               ? tide_diag_err(diag, TIDE_ERR_INVALID, "the server has no shards")
               : err;
}

/* ---- Rules ---- */

static void add_escaped(struct tide_buf *path, ProtobufCBinaryData text)
{
    tide_buf_byte(path, '/');
    for (size_t i = 0; i < text.len; i++)
        tide_buf_printf(path, "%%%02X", text.data[i]);
}

/* Creates a group of rules, unless there is one with its name. */
static enum tide_err restore_group(const struct flags *flags, const Ruler__Managed *group,
                                   bool *created, struct tide_diag *diag)
{
    struct http_client_options options = flags->client;
    struct http_client *client = NULL;
    struct tide_buf path = {0};
    char tenant[TIDE_TENANT_BYTES_MAX + 1];
    struct http_answer answer = {.status = 0};
    size_t namespace_end;
    enum tide_err err = tide_tenant_check("the tenant of a group of rules in the backup",
                                          tide_proto_slice(group->tenant), diag);

    if (err != TIDE_OK) /* It becomes a header of a request. */
        return err;
    snprintf(tenant, sizeof(tenant), "%.*s", TIDE_SLICE_ARGS(tide_proto_slice(group->tenant)));
    options.tenant = tenant;
    tide_buf_str(&path, "/config/v1/rules");
    add_escaped(&path, group->file);
    namespace_end = path.len;
    add_escaped(&path, group->name);
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = http_client_new(&options, &client, diag);
    if (err == TIDE_OK)
        err = http_client_get(client, (const char *)path.ptr, NULL, &answer, diag);
    *created = err == TIDE_OK && answer.status == 404;
    if (*created) {
        path.ptr[namespace_end] = '\0';
        err = http_client_post(client, (const char *)path.ptr, tide_proto_slice(group->text), NULL,
                               &answer, diag);
    }
    if (err == TIDE_OK && answer.status > 299)
        err = tide_diag_err(diag, TIDE_ERR_INVALID,
                            "group of rules \"%.*s\": the server answers with status %ld: %s",
                            TIDE_SLICE_ARGS(tide_proto_slice(group->name)), answer.status,
                            answer.text);
    http_client_free(client);
    tide_buf_deinit(&path);
    return err;
}

static enum tide_err restore_rules(const struct restore *restore, const struct flags *flags,
                                   size_t *created, struct tide_diag *diag)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < restore->backup->n_rules; i++) {
        const Ruler__Managed *group = tide_proto_read(
            &ruler__managed__descriptor, tide_proto_slice(restore->backup->rules[i]->value),
            restore->arena, &err);
        bool is_new = false;

        if (group == NULL)
            return tide_diag_err(diag, err, "a group of rules in the backup is unreadable");
        if (flags->tenant == NULL ||
            tide_slice_eq(tide_proto_slice(group->tenant), tide_slice_str(flags->tenant)))
            err = restore_group(flags, group, &is_new, diag);
        *created += is_new;
    }
    return err;
}

/* ---- Command line ---- */

static enum tide_err restore_all(struct restore *restore, const struct flags *flags,
                                 struct tide_diag *diag)
{
    size_t groups = 0;
    enum tide_err err = meet_store(restore, &flags->client, diag);

    if (err == TIDE_OK)
        err = restore_blocks(restore, &flags->client, diag);
    /* Before the groups are created, so that their first evaluation finds their alerts. */
    if (err == TIDE_OK)
        err = restore_state(restore, &flags->client, diag);
    if (err == TIDE_OK && flags->as == NULL)
        err = restore_rules(restore, flags, &groups, diag);
    printf("restored %" PRIu64 " samples and %zu groups of rules\n", restore->samples, groups);
    return err;
}

static int run(const struct flags *flags)
{
    struct restore restore = {.tenant = flags->tenant,
                              .as = flags->as,
                              .arena = tide_arena_new(0),
                              .printed_ms = tide_clock_mono_ms()};
    struct tide_diag diag = {""};
    enum tide_err err = restore.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = backup_place_open(&flags->place, &restore.place, &diag);
    if (err == TIDE_OK)
        err = choose(&restore, flags, &diag);
    if (err == TIDE_OK && !flags->lists)
        err = take_lists(&restore, &diag);
    if (err == TIDE_OK && !flags->lists)
        err = check_all(&restore, &diag);
    if (err == TIDE_OK && flags->checks)
        printf("%zu blocks are sound\n", restore.block_count);
    else if (err == TIDE_OK && !flags->lists)
        err = restore_all(&restore, flags, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark restore: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    for (size_t i = 0; i < restore.tombstone_count; i++)
        tide_tombstone_release(&restore.tombstones[i]);
    tide_mem_free(restore.tombstones);
    tide_mem_free(restore.blocks);
    backup_place_close(&restore.place);
    tide_arena_free(restore.arena);
    return err == TIDE_OK ? EXIT_DONE : EXIT_FAILED;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    const struct option_row rows[] = {
        {"--from", OPTION_TEXT, &flags->place.url},
        {"--url", OPTION_TEXT, &flags->client.url},
        {"--at", OPTION_TIMESTAMP, &flags->at_ms},
        {"--tenant", OPTION_TEXT, &flags->tenant},
        {"--as", OPTION_TEXT, &flags->as},
        {"--list", OPTION_FLAG, &flags->lists},
        {"--check", OPTION_FLAG, &flags->checks},
        {"--path-style", OPTION_FLAG, &flags->place.path_style},
        {"--timeout", OPTION_TIME, &flags->client.retry_for_ms},
        {"--http-config-file", OPTION_TEXT, &flags->client.login},
    };
    enum tide_err err = options_read(rows, sizeof(rows) / sizeof(rows[0]), argc, argv, NULL, diag);

    if (err == TIDE_OK && flags->tenant != NULL)
        err = tide_tenant_check("--tenant", tide_slice_str(flags->tenant), diag);
    if (err == TIDE_OK && flags->as != NULL)
        err = tide_tenant_check("--as", tide_slice_str(flags->as), diag);
    if (err != TIDE_OK)
        return err;
    if (flags->place.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the source is missing: --from DIR or --from s3://BUCKET/PREFIX");
    if (flags->as != NULL && flags->tenant == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--as needs --tenant");
    return TIDE_OK;
}

int restore_cli(int argc, char **argv)
{
    struct flags flags = {.client = {.command = "restore",
                                     .url = "http://localhost:9009",
                                     .body = HTTP_BODY_FILE,
                                     .retry_for_ms = 300000},
                          .at_ms = INT64_MAX};
    struct tide_diag diag = {{0}};

    if (options_help(argc, argv, usage_text))
        return EXIT_DONE;
    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return options_failure("restore", diag.text);
    return run(&flags);
}
