/* Rejects pushes until the ingester is open. */
#include "tide/ingester/readiness.h"

#include "service_private.h"

static struct tide_routing routing(void *context)
{
    const struct tide_ingester *ingester = tide_ingester_readiness_get(context);

    return ingester == NULL ? tide_routing_initial(0) : tide_ingester_routing(ingester);
}

static void push(void *context, uint32_t shard, struct tide_buf *bytes, tide_push_done done,
                 void *done_context)
{
    const struct tide_ingester_readiness *readiness = context;
    const struct tide_ingester *ingester = tide_ingester_readiness_get(readiness);
    struct tide_push_result refused = {.err = TIDE_OK};
    const struct tide_push_sink *sink;

    if (ingester == NULL)
        refused.err = TIDE_ERR_NOT_LEADER;
    else if (readiness->admit != NULL && readiness->admit(NULL) != TIDE_OK &&
             !tide__is_own_push(ingester, tide_buf_view(bytes)))
        refused.err = TIDE_ERR_NO_MEMORY;
    if (refused.err != TIDE_OK) {
        tide_buf_deinit(bytes);
        done(done_context, &refused);
        return;
    }
    sink = tide_ingester_sink(ingester);
    sink->push(sink->context, shard, bytes, done, done_context);
}

static void flush(void *context)
{
    const struct tide_ingester *ingester = tide_ingester_readiness_get(context);
    const struct tide_push_sink *sink = ingester == NULL ? NULL : tide_ingester_sink(ingester);

    if (sink != NULL)
        sink->flush(sink->context);
}

void tide_ingester_readiness_init(struct tide_ingester_readiness *readiness,
                                  enum tide_err (*admit)(struct tide_diag *diag))
{
    atomic_init(&readiness->ingester, NULL);
    readiness->admit = admit;
    readiness->sink = (struct tide_push_sink){
        .context = readiness, .routing = routing, .push = push, .flush = flush};
}

void tide_ingester_readiness_set(struct tide_ingester_readiness *readiness,
                                 struct tide_ingester *ingester)
{
    /* Release: a thread that sees the ingester sees all that opening it wrote. */
    atomic_store_explicit(&readiness->ingester, ingester, memory_order_release);
}

struct tide_ingester *tide_ingester_readiness_get(const struct tide_ingester_readiness *readiness)
{
    return atomic_load_explicit(&readiness->ingester, memory_order_acquire);
}
