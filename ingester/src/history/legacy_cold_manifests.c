/* Tells the manifests that 0.4.0 has written into a cold store from those of its hot store. */
#include "history_private.h"

#include "tide/object/migration.h"

uint64_t tide__known_manifest(struct shard_state *state, struct tide_objects *store,
                              const struct tide_manifest_list *manifests, struct last_manifest *out)
{
    const uint64_t incarnation = tide__state_last_manifest(state, store, out);
    const struct tide_manifest_object *newest = tide_manifests_last(manifests);

    if (out->id.number == 0 && newest != NULL &&
        tide_manifest_id_compare(newest->id, out->hot_id) == 0)
        return tide__state_last_manifest(state, NULL, out);
    return incarnation;
}

bool tide__is_of_cold_store(const struct tide_ingester *ingester,
                            const History__Description *description)
{
    return tide_objects_keep_ms(tide__store(ingester)) > 0 && !description->is_of_tiering_store;
}

bool tide__is_older_than_hot_store(const struct tide_ingester *ingester, const struct chain *chain,
                                   const struct last_manifest *known)
{
    uint64_t store_id;
    struct tide_objects *hot = tide_objects_previous(ingester->options.objects, &store_id);

    return tide__is_of_cold_store(ingester, chain->description) &&
           !tide__objects_are_private(ingester, hot) &&
           tide_manifest_epoch(known->hot_id) > tide_manifest_epoch(chain->last.id);
}
