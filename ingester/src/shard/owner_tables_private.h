/* The tables of owners in the state of a shard (docs/design/cost-attribution.md). Each tenant with
 * a label for cost attribution and a head has one. All of this is for the applier alone. */
#ifndef TIDE_INGESTER_OWNER_TABLES_PRIVATE_H
#define TIDE_INGESTER_OWNER_TABLES_PRIVATE_H

#include "store.pb-c.h"

#include "tide/signal/owners.h"

struct shard_state;

/* No owner expires before it has been idle for this long. */
#define TIDE__OWNER_IDLE_MS_MIN INT64_C(3600000)

struct owner_table {
    struct tide_map_node node; /* The key is the tenant. */
    struct tide_owners owners; /* Its rules borrow from the settings of the state. */
    int64_t since_ms;          /* The time of the log when it was made; INT64_MIN: not known yet. */
    int64_t age_ms;            /* For how long the shard has run since. */
};

/* ---- owner_tables.c. Unless stated otherwise, the only error is TIDE_ERR_NO_MEMORY. ---- */

void tide__owner_tables_deinit(struct shard_state *state);
/* Returns the table of a tenant, or NULL. */
struct owner_table *tide__owner_table(const struct shard_state *state, struct tide_slice tenant);
/* Returns about how many series an owner had a day ago, or when the table was made. */
uint32_t tide__owner_series_day_ago(const struct owner_table *table,
                                    const struct tide_owner *owner);

/* Connects a head that has just been added to the table of its tenant. Makes that table if the
 * settings have a label. */
TIDE_CHECK_RESULT enum tide_err tide__owners_attach(struct shard_state *state,
                                                    enum tide_signal_id signal,
                                                    struct tide_slice tenant);
/* Call it when other settings have come into force, before the old ones are freed. */
TIDE_CHECK_RESULT enum tide_err tide__owners_settings_changed(struct shard_state *state);
/* Call it for each Clock item. */
void tide__owners_advance(struct shard_state *state, int64_t passed_ms);
/* Applies an item. Invalid names are skipped. */
TIDE_CHECK_RESULT enum tide_err tide__apply_owner_changes(struct shard_state *state,
                                                          const Store__OwnerChanges *changes);
/* Divides the counters between the halves of a split, which have equal tables. */
void tide__owners_split(struct shard_state *parent, struct shard_state *child);

/* Adds the tables to the message of a checkpoint, which borrows from them. Returns false if there
 * is no memory. */
bool tide__owner_tables_to_message(const struct shard_state *state, struct tide_arena *arena,
                                   Store__State *out);
/* Reads them into a state that has its settings, but no heads yet. Errors: also TIDE_ERR_CORRUPT.
 */
TIDE_CHECK_RESULT enum tide_err tide__owner_tables_restore(struct shard_state *state,
                                                           const Store__State *message);

#endif
