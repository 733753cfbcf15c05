/* A copy of the objects of one watch, with what has become of each. The copy changes only while the
 * watch works, so no failure of the API server removes an object. Threads: one at a time. */
#ifndef TIDE_OPERATOR_COLLECTION_PRIVATE_H
#define TIDE_OPERATOR_COLLECTION_PRIVATE_H

#include "tide/base/hash.h"
#include "tide/base/map.h"
#include "tide/discovery/kubernetes.h"
#include "tide/scraper/scraper.h"

/* The state of an object, or of a kind. If processes disagree, the API shows the one that comes
 * first. */
enum tide__state {
    TIDE__FAILING,       /* A kind cannot be watched. */
    TIDE__NOT_INSTALLED, /* The API server does not know a kind. */
    TIDE__REJECTED,
    TIDE__PENDING, /* Something is not known yet. An earlier version of an object stays in effect.
                    */
    TIDE__IGNORED, /* An object is not selected. */
    TIDE__ACCEPTED,
    TIDE__READY, /* A kind is being watched. */
    TIDE__STATES
};

struct tide__object {
    struct tide_map_node node;         /* By NAMESPACE/NAME. */
    struct tide_slice namespace, name; /* Parts of the key. */
    struct tide_buf json;
    bool is_listed;   /* The watch had it in this update. */
    bool is_outdated; /* It must be translated again. */

    enum tide__state state;
    char *reason; /* Owned. NULL: there is none, or there was no memory for it. */

    struct tide_buf references;  /* The Secrets and ConfigMaps that it needs: see references.c. */
    uint64_t references_version; /* The sum of the versions of their watches when they were read. */

    struct tide_scrape_config *jobs; /* NULL: it has none. */
    struct tide_hash128 jobs_hash;   /* This hashes the text of the jobs. */
    /* A PrometheusRule has these, as tide__object_translate() writes them. */
    struct tide_buf groups;
    bool is_unstored; /* The ruler has yet to get this version of the groups. */
};

struct tide__collection {
    bool is_watched;
    struct tide_kubernetes_watch watch;
    struct tide_discovery_status status; /* At the last update. */
    int64_t undefined_since_ms;          /* By the monotonic clock, if the status says so. */
    struct tide_map objects;
    bool is_current;         /* The last update has found the watch working. */
    uint64_t copied_version; /* The version of the watch that the objects are from, if current. */
    /* The collection sets these two, and its user clears them. */
    bool has_changed, has_lost_objects;
};

/* Keeps the watch running, and takes over its objects if it works. New and changed ones become
 * outdated. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__collection_update(struct tide__collection *collection,
                                                        struct tide_discovery *discovery,
                                                        int64_t now_ms);
/* Records the status of the watch, and returns whether its objects can be believed. */
bool tide__collection_take_status(struct tide__collection *collection,
                                  const struct tide_discovery_status *status, int64_t now_ms);
/* Adds or changes an object. It implements tide_kubernetes_visitor. Errors: TIDE_ERR_NO_MEMORY. */
enum tide_err tide__collection_put(void *collection, const struct tide_kubernetes_object *from);
/* Returns the state of the kind. */
enum tide__state tide__collection_state(const struct tide__collection *collection);
void tide__collection_deinit(struct tide__collection *collection);

/* Returns whether the state or the reason, which is copied, has changed. */
bool tide__object_set_state(struct tide__object *object, enum tide__state state,
                            const char *reason);

#endif
