/* A feed reports how the targets of a configuration change, so that its reader need not look at the
 * others again. Reading it takes time in proportion to the files, services or objects of Kubernetes
 * that have changed. It keeps 8 bytes for each target, and none of its labels.
 * Threads: one at a time for a feed. */
#ifndef TIDE_DISCOVERY_FEED_H
#define TIDE_DISCOVERY_FEED_H

#include "tide/discovery/discovery.h"

struct tide_discovery_feed;

/* Opens a feed that has reported nothing yet. Borrows only the discovery. The caller keeps the
 * providers running with tide_discovery_require(). Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_discovery_feed_open(struct tide_discovery *discovery,
                                                         const struct tide_sd_configs *configs,
                                                         struct tide_discovery_feed **out);
void tide_discovery_feed_close(struct tide_discovery_feed *feed); /* NULL is allowed. */

/* A target is its labels: if one of them changes, a target is added and another one is removed.
 * Several targets may have equal labels. Each of them is reported, and they have one id. */
struct tide_target_event {
    enum { TIDE_TARGET_ADDED, TIDE_TARGET_UNCHANGED, TIDE_TARGET_REMOVED } kind;
    uint64_t id;               /* A hash of the labels, which differs from process to process. */
    struct tide_labels labels; /* Empty if the target is removed. */
};
/* Receives an event. It, and what the function allocates in arena, are valid during the call. The
 * function must not call this library. */
typedef enum tide_err (*tide_target_event_visitor)(void *context,
                                                   const struct tide_target_event *event,
                                                   struct tide_arena *arena);

/* Reports the changes since the last call. Removals come last, so a target that replaces another
 * one leaves no gap.
 *
 * configs         Must have the hash of those with which the feed was opened.
 * with_unchanged  Reports all other targets, too, for a reader that knows none yet.
 *
 * Errors: TIDE_ERR_NO_MEMORY; those of visit. Events are lost then, so the reader must forget what
 * it knows, and call again with with_unchanged. */
TIDE_CHECK_RESULT enum tide_err
tide_discovery_feed_read(struct tide_discovery_feed *feed, const struct tide_sd_configs *configs,
                         bool with_unchanged, tide_target_event_visitor visit, void *context);

#endif
