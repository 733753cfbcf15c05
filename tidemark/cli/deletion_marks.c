/* The commands undelete and purge, which end the wait of blocks with a deletion mark either way. */
#include "cli.h"

#include "tide/command/api.h"
#include "tide/command/options.h"

#include "tide/base/text.h"

#include <inttypes.h>
#include <jansson.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_SOME_LEFT = 3 };

static const char undelete_usage[] =
    "Usage: tidemark undelete [options]\n"
    "       tidemark undelete --deletion ID [options]\n"
    "       tidemark undelete --deletions --within DURATION [options]\n"
    "\n"
    "Brings back the blocks that the retention has removed within blocks.deletion_delay. Correct\n"
    "the retention first. Exits with 3 if some blocks do not come back.\n";

static const char purge_usage[] = "Usage: tidemark purge [options]\n"
                                  "\n"
                                  "Deletes the blocks that could still be undeleted, without "
                                  "waiting for blocks.deletion_delay.\n"
                                  "Their objects go within seconds.\n";

#define URL_HELP "A single process or a querier (default: http://localhost:9009)."
#define TENANT_HELP "Only the blocks of this tenant (default: all)."

struct counts {
    json_int_t blocks, bytes, tombstones, expired, missing;
};

/* Posts to path, which ends within its query string, and which this completes and frees. Returns
 * false after it has printed an error. */
static bool post(const struct tide_client_options *client, struct tide_buf *path,
                 const char *tenant, struct counts *out)
{
    struct tide_diag diag = {{0}};
    struct tide_api api = {0};
    json_t *root = NULL;
    enum tide_err err;

    if (tenant != NULL) { /* The server refuses an empty name, so that it never stands for all. */
        tide_buf_str(path, "&tenant=");
        tide_buf_percent_encoded(path, tide_slice_str(tenant));
    }
    tide_buf_byte(path, '\0');
    err = tide_buf_ok(path);
    if (err == TIDE_OK)
        err = tide_api_open(client, "", &api, &diag);
    if (err == TIDE_OK)
        err = tide_api_post(&api, (const char *)path->ptr, &diag);
    if (err == TIDE_OK)
        root = json_loads((const char *)api.answer.ptr, 0, NULL);
    if (err == TIDE_OK &&
        json_unpack(root, "{s:{s:I, s:I, s?I, s?I, s?I}}", "data", "blocks", &out->blocks, "bytes",
                    &out->bytes, "tombstones", &out->tombstones, "expiredBlocks", &out->expired,
                    "missingBlocks", &out->missing) != 0)
        err = tide_diag_err(&diag, TIDE_ERR_CORRUPT, "the response has no numbers of blocks");
    json_decref(root);
    tide_api_close(&api);
    tide_buf_deinit(path);
    if (err != TIDE_OK)
        fprintf(stderr, "tidemark %s: %s\n", client->command,
                diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return err == TIDE_OK;
}

static int report_undelete(const struct counts *counts, bool of_deletions, bool is_dry_run)
{
    printf("%s %lld blocks with %lld bytes, and %s %lld tombstones\n",
           is_dry_run ? "would undelete" : "undeleted", counts->blocks, counts->bytes,
           is_dry_run ? "drop" : "dropped", counts->tombstones);
    if (!of_deletions && counts->blocks > 0)
        puts("repeat deletions of lines or spans by their content, which miss expired ones");
    if (counts->expired > 0)
        printf("%lld blocks stay deleted, because the retention would remove them again\n",
               counts->expired);
    if (counts->missing > 0)
        printf("%lld blocks are no longer in the object store\n", counts->missing);
    return counts->expired + counts->missing > 0 ? EXIT_SOME_LEFT : EXIT_DONE;
}

int undelete_cli(int argc, char **argv)
{
    struct tide_client_options client = {
        .command = "undelete", .url = "http://localhost:9009", .body = TIDE_CLIENT_BODY_FORM};
    const char *tenant = NULL, *deletion = NULL;
    bool of_deletions = false, is_dry_run = false;
    int64_t within_ms = 0;
    const struct tide_option_row rows[] = {
        {"--deletion ID", TIDE_OPTION_TEXT, &deletion,
         "Revert this deletion instead. Its response and the log have the id."},
        {"--deletions", TIDE_OPTION_FLAG, &of_deletions, "Revert all recent deletions instead."},
        {"--within DURATION", TIDE_OPTION_DURATION, &within_ms,
         "Only what was removed this long ago or later, such as 30m."},
        {"--tenant NAME", TIDE_OPTION_TEXT, &tenant, TENANT_HELP},
        {"--dry-run", TIDE_OPTION_FLAG, &is_dry_run, "Only say what would come back."},
        {"--url URL", TIDE_OPTION_TEXT, &client.url, URL_HELP},
        TIDE_CLIENT_LOGIN_OPTION(&client.login),
    };
    struct tide_diag diag = {{0}};
    struct tide_buf path = {0};
    struct counts counts = {0};

    if (tide_options_read(TIDE_OPTIONS(undelete_usage, rows), argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure("undelete", diag.text);
    if (of_deletions && within_ms == 0)
        return tide_options_failure("undelete", "--deletions needs --within");
    tide_buf_printf(&path, "/api/v1/admin/blocks/undelete?cause=%s&dry_run=%s",
                    of_deletions ? "deletion" : "retention", is_dry_run ? "true" : "false");
    if (within_ms > 0)
        tide_buf_printf(&path, "&within=%" PRId64 "ms", within_ms);
    if (deletion != NULL) {
        tide_buf_str(&path, "&deletion=");
        tide_buf_percent_encoded(&path, tide_slice_str(deletion));
    }
    if (!post(&client, &path, tenant, &counts))
        return EXIT_FAILED;
    if (deletion != NULL &&
        counts.blocks + counts.tombstones + counts.expired + counts.missing == 0) {
        fputs("tidemark undelete: no data is left of a deletion with this id\n", stderr);
        return EXIT_FAILED;
    }
    return report_undelete(&counts, of_deletions || deletion != NULL, is_dry_run);
}

int purge_cli(int argc, char **argv)
{
    struct tide_client_options client = {
        .command = "purge", .url = "http://localhost:9009", .body = TIDE_CLIENT_BODY_FORM};
    const char *tenant = NULL;
    const struct tide_option_row rows[] = {
        {"--tenant NAME", TIDE_OPTION_TEXT, &tenant, TENANT_HELP},
        {"--url URL", TIDE_OPTION_TEXT, &client.url, URL_HELP},
        TIDE_CLIENT_LOGIN_OPTION(&client.login),
    };
    struct tide_diag diag = {{0}};
    struct tide_buf path = {0};
    struct counts counts = {0};

    if (tide_options_read(TIDE_OPTIONS(purge_usage, rows), argc, argv, NULL, &diag) != TIDE_OK)
        return tide_options_failure("purge", diag.text);
    tide_buf_str(&path, "/api/v1/admin/blocks/purge?");
    if (!post(&client, &path, tenant, &counts))
        return EXIT_FAILED;
    printf("purged %lld blocks with %lld bytes\n", counts.blocks, counts.bytes);
    return EXIT_DONE;
}
