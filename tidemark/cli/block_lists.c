/* The commands lost-blocks and unreferenced-blocks. Each lists blocks on which the catalogs and the
 * object store disagree, and gives up those that the operator names. */
#include "cli.h"

#include "tide/command/api.h"
#include "tide/command/options.h"
#include "tide/ingester/offline.h"

#include "tide/base/text.h"

#include <jansson.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_SOME_LISTED = 3 };

struct block_list {
    const char *command, *usage, *path;
    /* The option that gives up blocks, the path that it posts to, and the verb of its report. */
    const char *option, *option_help, *option_path, *done;
    const char *warning; /* It follows that report. NULL: there is none. */
};

static const struct block_list lost = {
    .command = "lost-blocks",
    .usage = "Usage: tidemark lost-blocks [options]\n"
             "       tidemark lost-blocks --forget BLOCK... [options]\n"
             "\n"
             "Lists up to 1,000 blocks that a shard needs and the object store lacks. Exits with 3 "
             "if\nthere are any.\n",
    .path = "/api/v1/admin/blocks/lost",
    .option = "--forget",
    .option_help = "Give up these blocks for good, so that queries succeed without their data. A "
                   "block that still exists is refused.",
    .option_path = "/api/v1/admin/blocks/forget",
    .done = "forgot",
    .warning = TIDE_GIVEN_UP_BLOCKS_WARNING};

static const struct block_list unreferenced = {
    .command = "unreferenced-blocks",
    .usage = "Usage: tidemark unreferenced-blocks [options]\n"
             "       tidemark unreferenced-blocks --remove BLOCK... [options]\n"
             "\n"
             "Lists up to 1,000 blocks in the object store that are over an hour old, and that no "
             "shard\nlists. Exits with 3 if there are any.\n",
    .path = "/api/v1/admin/blocks/unreferenced",
    .option = "--remove",
    .option_help = "Delete these blocks for good. A block that a shard lists is refused.",
    .option_path = "/api/v1/admin/blocks/remove",
    .done = "removed"};

static enum tide_err print_names(const struct block_list *list, struct tide_api *api, size_t *count,
                                 struct tide_diag *diag)
{
    enum tide_err err = tide_api_get(api, list->path, diag);
    json_t *root = err == TIDE_OK ? json_loads((const char *)api->answer.ptr, 0, NULL) : NULL;
    const json_t *blocks = json_object_get(root, "data");

    if (err == TIDE_OK && !json_is_array(blocks))
        err = tide_diag_err(diag, TIDE_ERR_CORRUPT, "the response is not a list of blocks");
    *count = json_array_size(blocks);
    for (size_t i = 0; i < *count; i++) {
        const char *name = json_string_value(json_object_get(json_array_get(blocks, i), "block"));

        if (name != NULL)
            puts(name);
    }
    json_decref(root);
    return err;
}

static enum tide_err give_up(const struct block_list *list, struct tide_api *api, const char *name,
                             struct tide_diag *diag)
{
    struct tide_buf path = {0};
    enum tide_err err;

    tide_buf_printf(&path, "%s?block=", list->option_path);
    tide_buf_percent_encoded(&path, tide_slice_str(name));
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_api_post(api, (const char *)path.ptr, diag);
    if (err == TIDE_OK)
        printf("%s %s\n", list->done, name);
    tide_buf_deinit(&path);
    return err;
}

static int run(const struct block_list *list, int argc, char **argv)
{
    struct tide_client_options client = {
        .command = list->command, .url = "http://localhost:9009", .body = TIDE_CLIENT_BODY_FORM};
    bool gives_up = false;
    const struct tide_option_row rows[] = {
        {list->option, TIDE_OPTION_FLAG, &gives_up, list->option_help},
        {"--url URL", TIDE_OPTION_TEXT, &client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        TIDE_CLIENT_LOGIN_OPTION(&client.login),
    };
    struct tide_diag diag = {{0}};
    struct tide_api api = {0};
    size_t listed = 0, given_up = 0;
    int count = 0;
    enum tide_err err =
        tide_options_read(TIDE_OPTIONS(list->usage, rows), argc, argv, &count, &diag);

    if (err == TIDE_OK && gives_up != (count > 0))
        err = tide_diag_err(&diag, TIDE_ERR_INVALID,
                            "expected no argument, or %s with the names of blocks", list->option);
    if (err != TIDE_OK)
        return tide_options_failure(list->command, diag.text);
    err = tide_api_open(&client, "", &api, &diag);
    if (err == TIDE_OK && !gives_up)
        err = print_names(list, &api, &listed, &diag);
    for (int i = 1; err == TIDE_OK && i <= count; i++) {
        err = give_up(list, &api, argv[i], &diag);
        given_up += err == TIDE_OK;
    }
    if (given_up > 0 && list->warning != NULL)
        fputs(list->warning, stderr);
    tide_api_close(&api);
    if (err == TIDE_OK)
        return listed > 0 ? EXIT_SOME_LISTED : EXIT_DONE;
    fprintf(stderr, "tidemark %s: %s\n", list->command,
            diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return EXIT_FAILED;
}

int lost_blocks_cli(int argc, char **argv)
{
    return run(&lost, argc, argv);
}

int unreferenced_blocks_cli(int argc, char **argv)
{
    return run(&unreferenced, argc, argv);
}
