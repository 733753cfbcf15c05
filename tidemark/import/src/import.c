#include "tide/import/import.h"

#include "import_private.h"

#include <jansson.h>

int tide_import(const struct tide_import_options *options)
{
    struct tide_import_options cancelable = *options;
    struct import import = {.options = &cancelable};
    struct tide_diag diag = {""};
    int status = TIDE_IMPORT_EXIT_FAILED;
    enum tide_err err;

    TIDE_ASSERT(options->threads > 0);
    TIDE_ASSERT(options->range.start_ms >= -TIDE_IMPORT_TIME_MS_MAX);
    TIDE_ASSERT(options->range.start_ms < options->range.end_ms);
    TIDE_ASSERT(options->range.end_ms <= TIDE_IMPORT_TIME_MS_MAX);
    TIDE_ASSERT((options->path_count > 0) != (options->remote.client.url != NULL));
    /* The first failure ends the requests of all threads. */
    cancelable.target.canceled = &import.has_failed;
    cancelable.remote.client.canceled = &import.has_failed;
    json_object_seed(0); /* Before threads parse responses. */
    err = tide__import_plan_make(import.options, &import.plan, &diag);
    if (err != TIDE_OK)
        tide__import_fail(&import, err, &diag);
    else if (options->verify)
        status = tide__import_verify(&import);
    else if (options->dry_run)
        status = tide__import_estimate(&import);
    else
        status = tide__import_send(&import);
    tide__import_plan_deinit(&import.plan);
    return status;
}
