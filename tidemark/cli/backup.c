#include "cli.h"

#include "backups.h"
#include "http_client.h"
#include "options.h"
#include "tide/base/clock.h"
#include "tide/base/file.h"
#include "tide/base/mem.h"
#include "tide/base/number.h"
#include "tide/block/name.h"
#include "tide/maintenance/backup.h"
#include "tide/tenant/tenant.h"

#include "ruler.pb-c.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#define LIST_BYTES_MAX ((size_t)1 << 30)
#define PROGRESS_MS 10000
/* Blocks that no backup lists are deleted when they are older than this. Younger ones may belong to
 * a backup that is not finished. */
#define UNUSED_MS (INT64_C(24) * 3600 * 1000)

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_INCOMPLETE = 3 };

static const char usage_text[] =
    "tidemark backup: copies what a running Tidemark has to a folder or to S3\n"
    "\n"
    "Usage: tidemark backup --to DIR|s3://BUCKET/PREFIX [options]\n"
    "  Every sample that was acknowledged before the start is in the backup. Blocks that are "
    "already\n"
    "  there are not copied again, so use the same place each time.\n"
    "\n"
    "Options:\n"
    "  --to PLACE          where backups are kept; not the store of blocks of a Tidemark\n"
    "  --url URL           a Tidemark with the role of a querier (default: http://localhost:9009)\n"
    "  --tenant NAME       only this tenant (default: all)\n"
    "  --keep NUMBER       deletes older backups of the same data afterwards, except the newest "
    "ones\n"
    "  --path-style        for S3 servers that want the bucket in the path\n"
    "  --http-config-file FILE  credentials and certificates, in the format of promtool; without "
    "it\n"
    "                      TIDEMARK_TOKEN, or TIDEMARK_USER and TIDEMARK_PASSWORD are used\n"
    "  --timeout DURATION  how long a request is tried again while the server cannot answer it\n"
    "                      (default: 5m)\n"
    "Access to S3 comes from AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and\n"
    "AWS_ENDPOINT_URL, or from the role of the pod or machine. The configuration and rule files\n"
    "are not in a backup. tidemark restore brings it back.\n"
    "Exit code 3: blocks are damaged, and left out.\n";

struct backup {
    struct backup_place place;
    struct http_client *client;
    const char *tenant;      /* NULL: all. */
    struct tide_buf request; /* The form that is being sent, or the path. */
    struct tide_buf answer;
    size_t answer_bytes_max;
    struct tide_arena *arena; /* Holds the list. */
    Backup__Backup *list;
    int64_t began_ms;     /* Wall clock. */
    int64_t printed_ms;   /* When progress was last printed. */
    struct tide_buf lost; /* Names of blocks that cannot be copied, each between two newlines. */
    uint64_t copied, copied_bytes, left_out;
    char name[TIDE_OBJECT_NAME_BYTES_MAX + 1]; /* Name of the new backup. */
};

/* ---- Requests ---- */

static enum tide_err begin_answer(void *context, struct tide_diag *diag)
{
    (void)diag;
    tide_buf_reset(&((struct backup *)context)->answer);
    return TIDE_OK;
}

static enum tide_err take_answer(void *context, struct tide_slice bytes, struct tide_diag *diag)
{
    struct backup *backup = context;

    if (bytes.len > backup->answer_bytes_max - backup->answer.len)
        return tide_diag_err(diag, TIDE_ERR_TOO_LARGE, "the server's answer is too large");
    tide_buf_slice(&backup->answer, bytes);
    return tide_buf_ok(&backup->answer);
}

/* Sends a POST request with the form, or a GET request if form is NULL. Errors with diag: also
 * TIDE_ERR_NOT_FOUND, and TIDE_ERR_CORRUPT if the server cannot read what it has. */
static enum tide_err ask(struct backup *backup, const char *path, const struct tide_buf *form,
                         size_t bytes_max, struct tide_diag *diag)
{
    const struct http_sink sink = {begin_answer, take_answer, backup};
    struct http_answer answer;
    enum tide_err err = tide_buf_ok(&backup->request);

    backup->answer_bytes_max = bytes_max;
    if (err == TIDE_OK)
        err = form == NULL ? http_client_get(backup->client, path, &sink, &answer, diag)
                           : http_client_post(backup->client, path, tide_buf_view(form), &sink,
                                              &answer, diag);
    if (err != TIDE_OK || answer.status == 200)
        return err;
    return tide_diag_err(diag,
                         answer.status == 404   ? TIDE_ERR_NOT_FOUND
                         : answer.status == 422 ? TIDE_ERR_CORRUPT
                                                : TIDE_ERR_INVALID,
                         "the server answers with status %ld: %s", answer.status, answer.text);
}

/* ---- The list of blocks ---- */

/* Sorts blocks so that those with samples come before the rows that were made of them. */
static int by_origin(const void *a, const void *b)
{
    const Store__BlockEntry *x = *(Store__BlockEntry *const *)a,
                            *y = *(Store__BlockEntry *const *)b;
    const int order = tide_slice_cmp(tide_proto_slice(x->tenant), tide_proto_slice(y->tenant));

    if (order != 0)
        return order;
    if (x->shard != y->shard)
        return x->shard < y->shard ? -1 : 1;
    if (x->index != y->index)
        return x->index < y->index ? -1 : 1;
    return (x->level > y->level) - (x->level < y->level);
}

/* Removes downsampled blocks whose samples are in the list: the rows are made of them again. */
static void drop_rows(Backup__Backup *list)
{
    const Store__BlockEntry *samples = NULL;
    size_t kept = 0;

    if (list->n_blocks > 0)
        qsort(list->blocks, list->n_blocks, sizeof(Store__BlockEntry *), by_origin);
    for (size_t i = 0; i < list->n_blocks; i++) {
        Store__BlockEntry *block = list->blocks[i];

        if (tide_level_resolution_ms(block->level) == 0)
            samples = block;
        else if (samples != NULL && samples->index == block->index &&
                 samples->shard == block->shard &&
                 tide_slice_eq(tide_proto_slice(samples->tenant), tide_proto_slice(block->tenant)))
            continue;
        list->blocks[kept++] = block;
    }
    list->n_blocks = kept;
}

/* Asks for the blocks of all shards. */
static enum tide_err get_list(struct backup *backup, struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&backup->request);
    tide_buf_str(&backup->request, "flush=false");
    if (backup->tenant != NULL) /* It has only characters that need no escapes. */
        tide_buf_printf(&backup->request, "&tenant=%s", backup->tenant);
    err = ask(backup, "/api/v1/admin/backup", &backup->request, LIST_BYTES_MAX, diag);
    if (err != TIDE_OK)
        return err;
    tide_arena_reset(backup->arena);
    backup->list = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&backup->answer),
                                   backup->arena, &err);
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "the server's list of blocks is unreadable");
    drop_rows(backup->list);
    return TIDE_OK;
}

/* Has the samples that are in memory put into blocks. This may take long, and an answer that does
 * not begin for minutes is given up, so there is a request for each shard. */
static enum tide_err archive(struct backup *backup, struct tide_diag *diag)
{
    enum tide_err err = get_list(backup, diag);

    for (uint32_t i = 0; err == TIDE_OK && i < backup->list->shards; i++) {
        tide_buf_reset(&backup->request);
        tide_buf_printf(&backup->request, "shard=%" PRIu32, i);
        err = ask(backup, "/api/v1/admin/backup", &backup->request, LIST_BYTES_MAX, diag);
    }
    return err;
}

/* ---- Copying ---- */

static enum tide_err download(struct backup *backup, const struct tide_block_entry *block,
                              struct tide_diag *diag)
{
    struct tide_file_writer *writer;
    enum tide_err err = tide_file_writer_begin(backup->place.temp_path, &writer, diag);

    if (err != TIDE_OK)
        return err;
    for (uint64_t at = 0; err == TIDE_OK && at < block->bytes; at += backup->answer.len) {
        tide_buf_reset(&backup->request);
        tide_buf_str(&backup->request, "/api/v1/admin/backup/block?name=");
        for (size_t i = 0; i < block->name.len; i++)
            tide_buf_printf(&backup->request, "%%%02X", block->name.ptr[i]);
        tide_buf_printf(&backup->request, "&offset=%" PRIu64, at);
        tide_buf_byte(&backup->request, '\0');
        err = tide_buf_ok(&backup->request);
        if (err == TIDE_OK)
            err = ask(backup, (const char *)backup->request.ptr, NULL,
                      (size_t)TIDE_BACKUP_PIECE_BYTES, diag);
        if (err == TIDE_OK && backup->answer.len == 0)
            err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server sends an empty piece");
        if (err == TIDE_OK)
            err = tide_file_writer_add(writer, tide_buf_view(&backup->answer), diag);
    }
    if (err == TIDE_OK)
        return tide_file_writer_commit(writer, diag);
    tide_file_writer_abort(writer);
    return err;
}

static enum tide_err copy_block(struct backup *backup, const struct tide_block_entry *block,
                                struct tide_diag *diag)
{
    struct tide_block_name name;
    struct tide_blob file;
    enum tide_err err = download(backup, block, diag);

    if (err == TIDE_OK)
        err = tide_blob_open_file(backup->place.temp_path, &file, diag);
    if (err == TIDE_OK)
        err = backup_check_block(&file, block, diag);
    if (err == TIDE_OK) {
        snprintf(name.text, sizeof(name.text), "%.*s", TIDE_SLICE_ARGS(block->name));
        err = tide_objects_put(backup->place.objects, name.text, backup->place.temp_path, diag);
    }
    (void)unlink(backup->place.temp_path);
    if (err != TIDE_OK)
        return err;
    backup->copied++;
    backup->copied_bytes += block->bytes;
    return TIDE_OK;
}

static void tell_progress(struct backup *backup, size_t done)
{
    const int64_t now_ms = tide_clock_mono_ms();

    if (now_ms - backup->printed_ms < PROGRESS_MS)
        return;
    backup->printed_ms = now_ms;
    printf("  %zu of %zu blocks\n", done, backup->list->n_blocks);
    fflush(stdout);
}

/* Notes that a block cannot be copied, and prints why. */
static void give_up(struct backup *backup, struct tide_slice name, const struct tide_diag *why)
{
    fprintf(stderr, "tidemark backup: left out: %.*s: %s\n", TIDE_SLICE_ARGS(name), why->text);
    backup->left_out++;
    tide_buf_printf(&backup->lost, "\n%.*s\n", TIDE_SLICE_ARGS(name));
}

static bool is_lost(const struct backup *backup, struct tide_slice name)
{
    char line[TIDE_BLOCK_NAME_BYTES_MAX + 3];

    snprintf(line, sizeof(line), "\n%.*s\n", TIDE_SLICE_ARGS(name));
    return tide_slice_find(tide_buf_view(&backup->lost), tide_slice_str(line)) != SIZE_MAX;
}

/* Called if a block does not exist. Usually a merge has replaced it since the list was read. The
 * new list has all samples of the old one. If it still has the block, the block is lost. */
static enum tide_err list_again(struct backup *backup, struct tide_slice missed,
                                const struct tide_diag *why, struct tide_diag *diag)
{
    char name[TIDE_BLOCK_NAME_BYTES_MAX + 1];
    enum tide_err err;

    snprintf(name, sizeof(name), "%.*s", TIDE_SLICE_ARGS(missed));
    err = get_list(backup, diag);
    for (size_t i = 0; err == TIDE_OK && i < backup->list->n_blocks; i++)
        if (tide_slice_eq(tide_proto_slice(backup->list->blocks[i]->name), tide_slice_str(name)))
            give_up(backup, tide_slice_str(name), why);
    return err == TIDE_OK ? backup_place_list(&backup->place, diag) : err;
}

/* Copies the blocks that the place lacks, and removes those from the list that cannot be copied. */
static enum tide_err copy_all(struct backup *backup, struct tide_diag *diag)
{
    size_t done = 0, kept = 0;
    enum tide_err err = TIDE_OK;

    while (err == TIDE_OK && done < backup->list->n_blocks) {
        Store__BlockEntry *message = backup->list->blocks[done];
        const struct backup_object *there;
        struct tide_diag cause = {""};
        struct tide_block_entry block;

        tell_progress(backup, done);
        if (tide_block_entry_from_message(message, &block) != TIDE_OK)
            return tide_diag_err(diag, TIDE_ERR_CORRUPT, "the server lists an impossible block");
        there = backup_place_find(&backup->place, block.name);
        if ((there == NULL || there->bytes != block.bytes) && !is_lost(backup, block.name))
            err = copy_block(backup, &block, &cause);
        if (err == TIDE_ERR_NOT_FOUND) {
            err = list_again(backup, block.name, &cause, diag);
            done = kept = 0;
            continue;
        }
        if (err == TIDE_ERR_CORRUPT) {
            give_up(backup, block.name, &cause);
            err = TIDE_OK;
        }
        if (err != TIDE_OK)
            return tide_diag_err(diag, err, "%s", cause.text);
        done++;
        if (!is_lost(backup, block.name))
            backup->list->blocks[kept++] = message;
    }
    backup->list->n_blocks = kept;
    return err == TIDE_OK ? tide_buf_ok(&backup->lost) : err;
}

/* ---- Metadata, exemplars and states of rules ---- */

/* Appends what the server has of a tenant to state, or for an empty name the states of rules. */
static enum tide_err ask_state(struct backup *backup, struct tide_slice tenant,
                               struct tide_buf *state, struct tide_diag *diag)
{
    enum tide_err err;

    tide_buf_reset(&backup->request);
    tide_buf_str(&backup->request, tenant.len == 0 ? "rules=true" : "tenant=");
    tide_buf_slice(&backup->request, tenant); /* It has only characters that need no escapes. */
    err = ask(backup, "/api/v1/admin/backup/state", &backup->request, LIST_BYTES_MAX, diag);
    if (err == TIDE_OK)
        tide_buf_slice(state, tide_buf_view(&backup->answer));
    return err == TIDE_OK ? tide_buf_ok(state) : err;
}

/* Removes the states of other tenants' rules from the list. */
static enum tide_err keep_own_states(struct backup *backup)
{
    Backup__Backup *list = backup->list;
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

/* Adds all this to the list, whose blocks are sorted by tenant. */
static enum tide_err copy_state(struct backup *backup, struct tide_diag *diag)
{
    Backup__Backup *list = backup->list;
    const Backup__Backup *state = NULL;
    struct tide_slice last = tide_slice_str(backup->tenant == NULL ? "" : backup->tenant);
    struct tide_buf bytes = {0};
    enum tide_err err = ask_state(backup, TIDE_SLICE(""), &bytes, diag);

    if (err == TIDE_OK && last.len > 0)
        err = ask_state(backup, last, &bytes, diag);
    for (size_t i = 0; err == TIDE_OK && i < list->n_blocks; i++) {
        const struct tide_slice tenant = tide_proto_slice(list->blocks[i]->tenant);

        if (!tide_slice_eq(tenant, last))
            err = ask_state(backup, tenant, &bytes, diag);
        last = tenant;
    }
    if (err == TIDE_OK)
        state = tide_proto_read(&backup__backup__descriptor, tide_buf_view(&bytes), backup->arena,
                                &err);
    tide_buf_deinit(&bytes);
    if (state == NULL)
        return tide_diag_err(diag, err, "cannot copy metadata, exemplars and states of alerts: %s",
                             tide_err_text(err));
    list->n_pushes = state->n_pushes;
    list->pushes = state->pushes;
    list->n_rule_states = state->n_rule_states;
    list->rule_states = state->rule_states;
    return backup->tenant == NULL ? TIDE_OK : keep_own_states(backup);
}

/* ---- Older backups ---- */

/* Notes which objects a backup needs. */
static void mark_used(const struct backup *backup, const Backup__Backup *other, bool *used)
{
    for (size_t i = 0; i < other->n_blocks; i++) {
        const struct backup_object *object =
            backup_place_find(&backup->place, tide_proto_slice(other->blocks[i]->name));

        if (object != NULL)
            used[object - backup->place.list] = true;
    }
}

/* Deletes all but the newest `keep` backups of the same data, and notes what the others need. The
 * new one stays even if a clock was wrong and others seem to be newer. */
static enum tide_err delete_backups(struct backup *backup, int64_t keep, bool *used,
                                    struct tide_diag *diag)
{
    const struct tide_slice tenant = tide_proto_slice(backup->list->tenant);
    struct tide_arena *arena = tide_arena_new(0);
    enum tide_err err = arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    for (size_t i = backup->place.count; err == TIDE_OK && i-- > 0;) {
        const struct backup_object *object = &backup->place.list[i];
        Backup__Backup *other = NULL;

        if (!backup_is_one(object))
            continue;
        tide_arena_reset(arena);
        err = backup_read(&backup->place, object->name, arena, &other, diag);
        if (err != TIDE_OK)
            break;
        if (other->identity_seed != backup->list->identity_seed ||
            !tide_slice_eq(tide_proto_slice(other->tenant), tenant) ||
            strcmp(object->name, backup->name) == 0 || --keep > 0) {
            mark_used(backup, other, used);
            continue;
        }
        printf("deleting backup %s\n", backup_title(object->name));
        err = tide_objects_remove(backup->place.objects, object->name, diag);
    }
    tide_arena_free(arena);
    return err;
}

/* Deletes old backups, and then the blocks that no other backup needs. */
static enum tide_err delete_old(struct backup *backup, int64_t keep, struct tide_diag *diag)
{
    enum tide_err err = backup_place_list(&backup->place, diag);
    bool *used = tide_mem_array(backup->place.count, sizeof(*used));
    int64_t now_ms = INT64_MIN; /* The clock of the place: the new backup has just been written. */

    if (err == TIDE_OK && used == NULL)
        err = TIDE_ERR_NO_MEMORY;
    if (err == TIDE_OK) { /* The store may not list the new backup yet. */
        mark_used(backup, backup->list, used);
        err = delete_backups(backup, keep, used, diag);
    }
    for (size_t i = 0; i < backup->place.count; i++)
        if (backup->place.list[i].modified_ms > now_ms)
            now_ms = backup->place.list[i].modified_ms;
    for (size_t i = 0; err == TIDE_OK && i < backup->place.count; i++) {
        const struct backup_object *object = &backup->place.list[i];
        uint32_t shard;

        if (!used[i] && !backup_is_one(object) && tide_block_name_shard(object->name, &shard) &&
            object->modified_ms < now_ms - UNUSED_MS)
            err = tide_objects_remove(backup->place.objects, object->name, diag);
    }
    tide_mem_free(used);
    return err;
}

/* ---- Command line ---- */

struct flags {
    struct backup_place_options place;
    struct http_client_options client;
    const char *tenant;
    uint32_t keep; /* 0: all. */
};

static enum tide_err write_backup(struct backup *backup, struct tide_diag *diag)
{
    uint64_t samples = 0;
    enum tide_err err;

    backup->list->taken_ms = backup->began_ms;
    err = backup_write(&backup->place, backup->list, backup->name, diag);
    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < backup->list->n_blocks; i++)
        samples += backup->list->blocks[i]->samples;
    printf("backup %s has %zu blocks with %" PRIu64 " samples, and %zu groups of rules; %" PRIu64
           " blocks with %" PRIu64 " bytes were copied\n",
           backup_title(backup->name), backup->list->n_blocks, samples, backup->list->n_rules,
           backup->copied, backup->copied_bytes);
    return TIDE_OK;
}

static int run(const struct flags *flags)
{
    struct backup backup = {.tenant = flags->tenant,
                            .arena = tide_arena_new(0),
                            .began_ms = tide_clock_wall_ms(),
                            .printed_ms = tide_clock_mono_ms()};
    struct tide_diag diag = {""};
    enum tide_err err = backup.arena == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;

    if (err == TIDE_OK)
        err = backup_place_open(&flags->place, &backup.place, &diag);
    if (err == TIDE_OK)
        err = http_client_new(&flags->client, &backup.client, &diag);
    if (err == TIDE_OK)
        err = archive(&backup, &diag);
    if (err == TIDE_OK)
        err = get_list(&backup, &diag);
    if (err == TIDE_OK)
        err = copy_all(&backup, &diag);
    if (err == TIDE_OK)
        err = copy_state(&backup, &diag);
    if (err == TIDE_OK)
        err = write_backup(&backup, &diag);
    if (err == TIDE_OK && flags->keep > 0 && backup.left_out == 0)
        err = delete_old(&backup, flags->keep, &diag);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark backup: %s\n",
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    if (err == TIDE_OK && backup.left_out > 0)
        fprintf(stderr,
                "tidemark backup: %" PRIu64 " blocks are missing in the backup. Older backups are "
                "kept\n",
                backup.left_out);
    http_client_free(backup.client);
    backup_place_close(&backup.place);
    tide_buf_deinit(&backup.request);
    tide_buf_deinit(&backup.answer);
    tide_buf_deinit(&backup.lost);
    tide_arena_free(backup.arena);
    return err != TIDE_OK ? EXIT_FAILED : backup.left_out > 0 ? EXIT_INCOMPLETE : EXIT_DONE;
}

static enum tide_err read_arguments(int argc, char **argv, struct flags *flags,
                                    struct tide_diag *diag)
{
    const struct option_row rows[] = {
        {"--to", OPTION_TEXT, &flags->place.url},
        {"--url", OPTION_TEXT, &flags->client.url},
        {"--tenant", OPTION_TEXT, &flags->tenant},
        {"--keep", OPTION_COUNT, &flags->keep},
        {"--path-style", OPTION_FLAG, &flags->place.path_style},
        {"--timeout", OPTION_TIME, &flags->client.retry_for_ms},
        {"--http-config-file", OPTION_TEXT, &flags->client.login},
    };
    const enum tide_err err =
        options_read(rows, sizeof(rows) / sizeof(rows[0]), argc, argv, NULL, diag);

    if (err != TIDE_OK)
        return err;
    if (flags->place.url == NULL)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the destination is missing: --to DIR or --to s3://BUCKET/PREFIX");
    return flags->tenant == NULL
               ? TIDE_OK
               : tide_tenant_check("--tenant", tide_slice_str(flags->tenant), diag);
}

int backup_cli(int argc, char **argv)
{
    struct flags flags = {.place = {.writes = true},
                          .client = {.command = "backup",
                                     .url = "http://localhost:9009",
                                     .body = HTTP_BODY_FORM,
                                     .retry_for_ms = 300000}};
    struct tide_diag diag = {{0}};

    if (options_help(argc, argv, usage_text))
        return EXIT_DONE;
    if (read_arguments(argc, argv, &flags, &diag) != TIDE_OK)
        return options_failure("backup", diag.text);
    return run(&flags);
}
