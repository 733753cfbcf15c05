/* Starts and stops the controllers that the roles of a process need. */
#include "controller_private.h"

#include "tide/base/mem.h"
#include "tide/base/metrics.h"
#include "tide/base/text.h"

static enum tide_err add_jobs_controller(struct tide_operator *op, const char *cache_path)
{
    enum tide_err err;

    op->cache_path = tide_strdup(cache_path);
    if (op->cache_path == NULL)
        return TIDE_ERR_NO_MEMORY;
    err = tide__controller_new(&op->options, TIDE__JOBS, &op->controllers[TIDE__JOBS]);
    if (err != TIDE_OK)
        return err;
    op->controllers[TIDE__JOBS]->cache_path = op->cache_path;
    tide__object_cache_load(op->controllers[TIDE__JOBS]);
    return TIDE_OK;
}

enum tide_err tide_operator_new(const struct tide_operator_options *options,
                                struct tide_operator **out)
{
    struct tide_operator *op = tide_mem_new(sizeof(*op));
    enum tide_err err = TIDE_OK;

    if (op == NULL)
        return TIDE_ERR_NO_MEMORY;
    op->options = *options;
    op->options.cache_path = NULL;
    if (options->settings != NULL && options->apply_jobs != NULL)
        err = add_jobs_controller(op, options->cache_path);
    if (err == TIDE_OK && options->settings != NULL && options->ruler != NULL)
        err = tide__controller_new(&op->options, TIDE__RULES, &op->controllers[TIDE__RULES]);
    if (err != TIDE_OK) {
        tide_operator_free(op);
        return err;
    }
    tide_metrics_register("tide_operator_");
    *out = op;
    return TIDE_OK;
}

enum tide_err tide_operator_start(struct tide_operator *op)
{
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < TIDE__PURPOSES && err == TIDE_OK; i++) {
        struct tide__controller *c = op->controllers[i];

        if (c != NULL)
            err = tide_worker_new(tide__controller_turn, c, 1, &c->worker);
    }
    return err;
}

void tide_operator_stop(struct tide_operator *op)
{
    for (size_t i = 0; op != NULL && i < TIDE__PURPOSES; i++)
        if (op->controllers[i] != NULL)
            tide_worker_stop(op->controllers[i]->worker);
}

void tide_operator_free(struct tide_operator *op)
{
    if (op == NULL)
        return;
    for (size_t i = 0; i < TIDE__PURPOSES; i++)
        tide__controller_free(op->controllers[i]);
    tide_mem_free(op->cache_path);
    tide_mem_free(op);
}
