#include "cli.h"

#include "tide/command/api.h"
#include "tide/command/options.h"

#include "tide/base/text.h"

#include <jansson.h>
#include <stdio.h>

enum { EXIT_DONE = 0, EXIT_FAILED = 1, EXIT_SOME_LOST = 3 };

static const char usage[] =
    "Usage: tidemark lost-blocks [options]\n"
    "       tidemark lost-blocks --forget BLOCK... [options]\n"
    "\n"
    "Lists up to 1,000 blocks that a shard needs and the object store lacks. Exits with 3 if\n"
    "there are any.\n";

static enum tide_err list(struct tide_api *api, size_t *count, struct tide_diag *diag)
{
    enum tide_err err = tide_api_get(api, "/api/v1/admin/blocks/lost", diag);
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

static enum tide_err forget(struct tide_api *api, const char *name, struct tide_diag *diag)
{
    struct tide_buf path = {0};
    enum tide_err err;

    tide_buf_str(&path, "/api/v1/admin/blocks/forget?block=");
    tide_buf_percent_encoded(&path, tide_slice_str(name));
    tide_buf_byte(&path, '\0');
    err = tide_buf_ok(&path);
    if (err == TIDE_OK)
        err = tide_api_post(api, (const char *)path.ptr, diag);
    if (err == TIDE_OK)
        printf("forgot %s\n", name);
    tide_buf_deinit(&path);
    return err;
}

int lost_blocks_cli(int argc, char **argv)
{
    struct tide_client_options client = {
        .command = "lost-blocks", .url = "http://localhost:9009", .body = TIDE_CLIENT_BODY_FORM};
    bool forgets = false;
    const struct tide_option_row rows[] = {
        {"--forget", TIDE_OPTION_FLAG, &forgets,
         "Give up these blocks for good, so that queries succeed without their data. A block that "
         "still exists is refused."},
        {"--url URL", TIDE_OPTION_TEXT, &client.url,
         "A single process or a querier (default: http://localhost:9009)."},
        TIDE_CLIENT_LOGIN_OPTION(&client.login),
    };
    struct tide_diag diag = {{0}};
    struct tide_api api = {0};
    size_t lost = 0;
    int count = 0;
    enum tide_err err;

    if (tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, &count, &diag) != TIDE_OK)
        return tide_options_failure("lost-blocks", diag.text);
    if (forgets != (count > 0))
        return tide_options_failure("lost-blocks",
                                    "expected no argument, or --forget with the names of blocks");
    err = tide_api_open(&client, "", &api, &diag);
    if (err == TIDE_OK && !forgets)
        err = list(&api, &lost, &diag);
    for (int i = 1; err == TIDE_OK && i <= count; i++)
        err = forget(&api, argv[i], &diag);
    tide_api_close(&api);
    if (err == TIDE_OK)
        return lost > 0 ? EXIT_SOME_LOST : EXIT_DONE;
    fprintf(stderr, "tidemark lost-blocks: %s\n",
            diag.text[0] != '\0' ? diag.text : tide_err_text(err));
    return EXIT_FAILED;
}
