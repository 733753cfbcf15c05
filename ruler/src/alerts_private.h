/* The alerts of one rule, and how an evaluation changes them. Pure: no clock, no I/O. Times are
 * nanoseconds since 1970; 0: it has not happened. */
#ifndef TIDE_RULER_ALERTS_PRIVATE_H
#define TIDE_RULER_ALERTS_PRIVATE_H

#include "rules_private.h"

#include "ruler.pb-c.h"

enum tide__alert_state { TIDE__ALERT_INACTIVE, TIDE__ALERT_PENDING, TIDE__ALERT_FIRING };

struct tide__alert {
    struct tide_labels labels; /* Owned, like the annotations: one block each. */
    struct tide_labels annotations;
    enum tide__alert_state state;
    double value;
    int64_t active_ns;
    int64_t fired_ns;
    int64_t resolved_ns;
    int64_t keep_since_ns; /* Since when it only fires because of keep_firing_for. */
    int64_t kept_until_ns; /* It has fired late, and does not end before this evaluation time. */
    int64_t sent_ns;       /* The evaluation time of the last notification. */
    /* Without another notification, Alertmanagers consider the alert resolved at this time. */
    int64_t valid_ns;
    bool found;       /* The current evaluation has produced this alert. */
    bool is_held;     /* The next tide__alerts_step() does not let it begin, fire or end. */
    bool is_outgoing; /* It is sent once the state of its group is stored. */
};

struct tide__alerts {
    struct tide__alert *list; /* Sorted by labels. */
    size_t count, capacity;
};

void tide__alerts_deinit(struct tide__alerts *alerts);

/* Copies a label set into one block of memory. Returns false if there is none. Free it with
 * tide_mem_free(out->pairs). */
bool tide__pairs_copy(struct tide_labels from, struct tide_labels *out);

/* Records that the evaluation has an alert with these labels, which are copied.
 * Errors: TIDE_ERR_EXISTS, it has one already; TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__alerts_found(struct tide__alerts *found,
                                                   struct tide_labels labels,
                                                   struct tide_labels annotations, double value);
/* Returns the alert with these labels, or NULL. */
struct tide__alert *tide__alerts_get(const struct tide__alerts *alerts, struct tide_labels labels);
/* Returns whether an alert is pending, and fires if it is found at `eval_time_ns`. */
bool tide__alert_is_due(const struct tide__alert *alert, const struct tide__rule *rule,
                        int64_t eval_time_ns);
/* Takes over the alerts that an evaluation at `eval_time_ns` has found, and advances the state of
 * all others. Fails and changes nothing with TIDE_ERR_NO_MEMORY.
 *
 * limit  Limit for pending and firing alerts; 0: none. Beyond it, all alerts are forgotten, and
 *        TIDE_ERR_LIMIT is returned. */
TIDE_CHECK_RESULT enum tide_err tide__alerts_step(struct tide__alerts *alerts,
                                                  struct tide__alerts *found,
                                                  const struct tide__rule *rule,
                                                  int64_t eval_time_ns, uint32_t limit);
/* Moves the only alert of `late`, which a repeat has found, into the list. It replaces one with the
 * same labels. Errors: TIDE_ERR_NO_MEMORY, and nothing changes. */
TIDE_CHECK_RESULT enum tide_err tide__alerts_adopt(struct tide__alerts *alerts,
                                                   struct tide__alerts *late);
/* Forgets resolved alerts of which Alertmanagers have been notified. */
void tide__alerts_forget_resolved(struct tide__alerts *alerts);
/* Returns whether Alertmanagers must be notified of the alert now, and marks it as sent. */
bool tide__alert_needs_sending(struct tide__alert *alert, int64_t eval_time_ns, int64_t now_ns,
                               int64_t resend_ns, int64_t interval_ns);
/* Alerts whose rule has not been evaluated for so long are not taken over by another group, nor
 * kept firing before the next evaluation. */
#define TIDE__ORPHAN_AGE_NS_MAX (INT64_C(3600) * 1000000000)
/* Returns whether a firing alert is to be sent although its rule is not evaluated, because half of
 * its time is over. If so, it gets a later end. period_ns is the time between two notifications. */
bool tide__alert_prolong(struct tide__alert *alert, int64_t now_ns, int64_t period_ns);
/* Corrects times that are after now, because a wall clock was ahead for a while. */
void tide__alerts_clamp_times(struct tide__alerts *alerts, int64_t now_ns);

/* Convert alerts to messages in `arena`, and back. */
TIDE_CHECK_RESULT enum tide_err tide__alerts_write(const struct tide__alerts *alerts,
                                                   bool annotations, struct tide_arena *arena,
                                                   Ruler__Alert ***out, size_t *count);
TIDE_CHECK_RESULT enum tide_err tide__alerts_read(struct tide__alerts *alerts,
                                                  Ruler__Alert *const *messages, size_t count);

#endif
