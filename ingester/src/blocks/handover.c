/* A handover: each shard stops taking pushes and flushes, and then the store is released.
 *
 * The stop is an item of the Raft log. So no later leader accepts a push that the flush has missed,
 * and neither does a restarted process. Only a manifest of a higher epoch ends it. */
#include "blocks_private.h"

#include "tide/base/log.h"

#include <stdio.h>

/* Errors with diag: TIDE_ERR_UNSUPPORTED, this installation cannot hand its store over. */
static enum tide_err check_possible(struct tide_ingester *ingester, struct tide_diag *diag)
{
    if (tide__store_is_private(ingester))
        return tide_diag_err(
            diag, TIDE_ERR_UNSUPPORTED,
            "the blocks are in the data directories: first migrate them to another "
            "blocks.store (docs/how-to/object-store.md)");
    if (tide__store_is_migrating(ingester))
        return tide_diag_err(diag, TIDE_ERR_UNSUPPORTED,
                             "the migration to blocks.store is not complete yet");
    return TIDE_OK;
}

/* The counts of the last spans are no samples yet, and the stop keeps them from becoming some. */
static void warn_of_recent_spans(struct tide_ingester *ingester, uint32_t shard)
{
    struct shard_state *state = tide__history_led_state(ingester, shard);

    if (state != NULL && tide__state_head_totals(state, TIDE_SIGNAL_TRACES).heads_with_items > 0)
        tide_log(TIDE_LOG_WARN, "ingester",
                 "span metrics will lack any spans of the last span_metrics.interval before the "
                 "handover",
                 "shard=%u", shard);
    tide__state_unref(state);
}

enum tide_err tide__handover_drain(struct tide_ingester *ingester, uint32_t shard,
                                   struct tide_diag *diag)
{
    const History__StopWrites stop = HISTORY__STOP_WRITES__INIT;
    struct tide_diag why = {{0}};
    enum tide_err err = check_possible(ingester, diag);

    if (err != TIDE_OK)
        return err;
    err = tide__history_sync(ingester, shard, &why);
    if (err == TIDE_ERR_FENCED && tide__history_is_handed_over(ingester, shard))
        return TIDE_OK; /* The request is repeated. */
    if (err == TIDE_OK) {
        tide__flush_await_replicas(ingester, shard); /* They cannot catch up after the stop. */
        err = tide__history_propose(ingester, shard, TIDE__ITEM_STOP_WRITES, &stop);
    }
    if (err != TIDE_OK)
        return tide_diag_err(diag, err, "%s", why.text[0] != '\0' ? why.text : tide_err_text(err));
    warn_of_recent_spans(ingester, shard);
    return tide_ingester_flush(ingester, shard, diag);
}

enum tide_err tide__handover_release(struct tide_ingester *ingester, uint32_t shard,
                                     uint32_t *next_epoch, struct tide_diag *diag)
{
    enum tide_err err = tide__handover_drain(ingester, shard, diag);
    struct tide_objects *store = tide__store(ingester);
    struct tide_writer_record record = {.exists = false};

    if (err == TIDE_OK)
        err = store == NULL ? TIDE_ERR_CONFLICT : tide_writer_record_find(store, &record, diag);
    if (err == TIDE_OK && record.exists && record.id == ingester->writer_id) {
        char path[4200];

        record = (struct tide_writer_record){true, record.epoch + 1, TIDE_WRITER_NONE};
        snprintf(path, sizeof(path), "%s/archive/shard-%u-release", ingester->data_dir, shard);
        err = tide_writer_record_put(store, record, path, diag);
        if (err == TIDE_OK)
            tide_log(TIDE_LOG_INFO, "ingester", "handed the object store over", "epoch=%u",
                     record.epoch);
    }
    if (err == TIDE_OK && (!record.exists || record.id != TIDE_WRITER_NONE))
        return tide_diag_err(diag, TIDE_ERR_FENCED, "the object store has another writer by now");
    *next_epoch = record.epoch + 1;
    tide__history_sweep_soon(ingester); /* The other shards find that they are done. */
    return err;
}
