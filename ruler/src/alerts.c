#include "alerts_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/proto/proto.h"

#include <stdlib.h>

/* Alertmanagers are notified for this long that an alert has been resolved. */
#define RESOLVED_KEPT_NS (INT64_C(900) * 1000000000)

/* ---- Memory ---- */

bool tide__pairs_copy(struct tide_labels from, struct tide_labels *out)
{
    size_t bytes = from.count * sizeof(*from.pairs);
    struct tide_label *pairs;
    uint8_t *text;

    for (size_t i = 0; i < from.count; i++)
        bytes += from.pairs[i].name.len + from.pairs[i].value.len;
    pairs = tide_mem_alloc(bytes + 1);
    if (pairs == NULL)
        return false;
    text = (uint8_t *)(pairs + from.count);
    for (size_t i = 0; i < from.count; i++) {
        const struct tide_slice parts[2] = {from.pairs[i].name, from.pairs[i].value};
        struct tide_slice *to[2] = {&pairs[i].name, &pairs[i].value};

        for (size_t p = 0; p < 2; p++) {
            if (parts[p].len > 0)
                memcpy(text, parts[p].ptr, parts[p].len);
            *to[p] = (struct tide_slice){text, parts[p].len};
            text += parts[p].len;
        }
    }
    *out = (struct tide_labels){pairs, from.count};
    return true;
}

static void alert_deinit(struct tide__alert *alert)
{
    tide_mem_free((void *)(uintptr_t)alert->labels.pairs);
    tide_mem_free((void *)(uintptr_t)alert->annotations.pairs);
}

void tide__alerts_deinit(struct tide__alerts *alerts)
{
    for (size_t i = 0; i < alerts->count; i++)
        alert_deinit(&alerts->list[i]);
    tide_mem_free(alerts->list);
    *alerts = (struct tide__alerts){0};
}

/* ---- Lists ---- */

/* Returns the index of the first alert whose labels are not below these. */
static size_t find(const struct tide__alerts *alerts, struct tide_labels labels)
{
    size_t low = 0, high = alerts->count;

    TIDE_SEARCH(low, high, middle, tide_labels_cmp(alerts->list[middle].labels, labels) < 0);
    return low;
}

static enum tide_err make_room(struct tide__alerts *alerts, size_t count)
{
    void *list = alerts->list;
    enum tide_err err = tide_mem_grow(&list, &alerts->capacity, count, sizeof(*alerts->list));

    alerts->list = list;
    return err;
}

/* Keeps the first `count` alerts, and gives room back that the list had for many more. */
static void shorten(struct tide__alerts *alerts, size_t count)
{
    const size_t capacity = 2 * count + 1;
    void *list = alerts->capacity > 2 * capacity + 16
                     ? tide_mem_realloc(alerts->list, capacity * sizeof(*alerts->list))
                     : NULL;

    TIDE_ASSERT(count <= alerts->count);
    alerts->count = count;
    if (list != NULL) {
        alerts->list = list;
        alerts->capacity = capacity;
    }
}

enum tide_err tide__alerts_found(struct tide__alerts *found, struct tide_labels labels,
                                 struct tide_labels annotations, double value)
{
    const size_t at = find(found, labels);
    struct tide__alert alert = {.value = value, .found = true};

    if (at < found->count && tide_labels_eq(found->list[at].labels, labels))
        return TIDE_ERR_EXISTS;
    if (make_room(found, found->count + 1) != TIDE_OK || !tide__pairs_copy(labels, &alert.labels))
        return TIDE_ERR_NO_MEMORY;
    if (!tide__pairs_copy(annotations, &alert.annotations)) {
        alert_deinit(&alert);
        return TIDE_ERR_NO_MEMORY;
    }
    memmove(found->list + at + 1, found->list + at, (found->count - at) * sizeof(*found->list));
    found->list[at] = alert;
    found->count++;
    return TIDE_OK;
}

struct tide__alert *tide__alerts_get(const struct tide__alerts *alerts, struct tide_labels labels)
{
    const size_t at = find(alerts, labels);

    return at < alerts->count && tide_labels_eq(alerts->list[at].labels, labels) ? &alerts->list[at]
                                                                                 : NULL;
}

/* ---- One evaluation ---- */

bool tide__alert_is_due(const struct tide__alert *alert, const struct tide__rule *rule,
                        int64_t eval_time_ns)
{
    return alert->state == TIDE__ALERT_PENDING &&
           eval_time_ns - alert->active_ns >= rule->for_ms * 1000000;
}

/* Puts an alert into a list that has room for it, in place of one with the same labels. */
static void put(struct tide__alerts *alerts, const struct tide__alert *alert)
{
    const size_t at = find(alerts, alert->labels);
    struct tide__alert *old = &alerts->list[at];

    TIDE_ASSERT(alerts->count < alerts->capacity);
    if (at < alerts->count && tide_labels_eq(old->labels, alert->labels))
        alert_deinit(old);
    else
        memmove(old + 1, old, (alerts->count++ - at) * sizeof(*old));
    *old = *alert;
}

/* Puts a found alert into the list. One that was resolved begins again. */
static void take(struct tide__alerts *alerts, struct tide__alert *found, int64_t eval_time_ns)
{
    const struct tide__alert *old = tide__alerts_get(alerts, found->labels);

    TIDE_ASSERT(found->found && found->state == TIDE__ALERT_INACTIVE);
    if (old != NULL && old->state != TIDE__ALERT_INACTIVE) {
        found->state = old->state;
        found->active_ns = old->active_ns;
        found->fired_ns = old->fired_ns;
        found->sent_ns = old->sent_ns;
        found->valid_ns = old->valid_ns;
    } else if (found->is_held) {
        alert_deinit(found);
        return;
    } else {
        found->state = TIDE__ALERT_PENDING;
        found->active_ns = eval_time_ns;
    }
    put(alerts, found);
}

/* Moves an alert on that the evaluation does not have. Returns false if it can be forgotten. */
static bool miss(struct tide__alert *alert, const struct tide__rule *rule, int64_t eval_time_ns)
{
    if (alert->state == TIDE__ALERT_FIRING && eval_time_ns < alert->kept_until_ns)
        return true;
    if (alert->state == TIDE__ALERT_FIRING && rule->keep_firing_ms > 0) {
        if (alert->keep_since_ns == 0)
            alert->keep_since_ns = eval_time_ns;
        if (eval_time_ns - alert->keep_since_ns < rule->keep_firing_ms * 1000000)
            return true;
    }
    if (alert->state == TIDE__ALERT_PENDING)
        return false;
    if (alert->state == TIDE__ALERT_INACTIVE)
        return eval_time_ns - alert->resolved_ns <= RESOLVED_KEPT_NS;
    /* Only an alert that has fired is resolved. */
    TIDE_ASSERT(alert->state == TIDE__ALERT_FIRING);
    alert->state = TIDE__ALERT_INACTIVE;
    alert->resolved_ns = eval_time_ns;
    return true;
}

enum tide_err tide__alerts_step(struct tide__alerts *alerts, struct tide__alerts *found,
                                const struct tide__rule *rule, int64_t eval_time_ns, uint32_t limit)
{
    size_t kept = 0, active = 0;
    enum tide_err err = make_room(alerts, alerts->count + found->count);

    if (err != TIDE_OK)
        return err;
    for (size_t i = 0; i < alerts->count; i++)
        alerts->list[i].found = false;
    for (size_t i = 0; i < found->count; i++)
        take(alerts, &found->list[i], eval_time_ns);
    found->count = 0; /* Their memory belongs to the other list now. */
    for (size_t i = 0; i < alerts->count; i++) {
        struct tide__alert *alert = &alerts->list[i];

        if (!alert->found && !alert->is_held && !miss(alert, rule, eval_time_ns)) {
            alert_deinit(alert);
            continue;
        }
        /* The rule has got a longer `for`. */
        if (alert->state == TIDE__ALERT_FIRING &&
            eval_time_ns - alert->active_ns < rule->for_ms * 1000000) {
            alert->state = TIDE__ALERT_PENDING;
            alert->fired_ns = alert->sent_ns = alert->keep_since_ns = 0;
        }
        if (!alert->is_held && tide__alert_is_due(alert, rule, eval_time_ns)) {
            alert->state = TIDE__ALERT_FIRING;
            alert->fired_ns = eval_time_ns;
        }
        alert->is_held = false;
        TIDE_ASSERT(!alert->found || alert->state != TIDE__ALERT_INACTIVE);
        TIDE_ASSERT_SLOW(kept == 0 ||
                         tide_labels_cmp(alerts->list[kept - 1].labels, alert->labels) < 0);
        active += alert->state != TIDE__ALERT_INACTIVE;
        alerts->list[kept++] = *alert;
    }
    shorten(alerts, kept);
    if (limit == 0 || active <= limit)
        return TIDE_OK;
    tide__alerts_deinit(alerts);
    return TIDE_ERR_LIMIT;
}

enum tide_err tide__alerts_adopt(struct tide__alerts *alerts, struct tide__alerts *late)
{
    const enum tide_err err = make_room(alerts, alerts->count + 1);

    TIDE_ASSERT(late->count == 1);
    if (err == TIDE_OK)
        put(alerts, &late->list[--late->count]);
    return err;
}

void tide__alerts_forget_resolved(struct tide__alerts *alerts)
{
    size_t kept = 0;

    for (size_t i = 0; i < alerts->count; i++) {
        struct tide__alert *alert = &alerts->list[i];

        if (alert->state == TIDE__ALERT_INACTIVE && alert->resolved_ns <= alert->sent_ns)
            alert_deinit(alert);
        else
            alerts->list[kept++] = *alert;
    }
    shorten(alerts, kept);
}

bool tide__alert_needs_sending(struct tide__alert *alert, int64_t eval_time_ns, int64_t now_ns,
                               int64_t resend_ns, int64_t interval_ns)
{
    const int64_t longer_ns = resend_ns > interval_ns ? resend_ns : interval_ns;

    if (alert->state == TIDE__ALERT_PENDING ||
        (alert->resolved_ns <= alert->sent_ns && alert->sent_ns + resend_ns >= eval_time_ns))
        return false;
    alert->sent_ns = eval_time_ns;
    /* Two evaluations or requests may fail before it counts as resolved. A missed evaluation that
     * is caught up has a time long ago. */
    alert->valid_ns = (now_ns - eval_time_ns > longer_ns ? now_ns : eval_time_ns) + 4 * longer_ns;
    return true;
}

bool tide__alert_prolong(struct tide__alert *alert, int64_t now_ns, int64_t period_ns)
{
    if (alert->state != TIDE__ALERT_FIRING || alert->valid_ns < now_ns - TIDE__ORPHAN_AGE_NS_MAX ||
        alert->valid_ns - now_ns > 2 * period_ns)
        return false;
    alert->valid_ns = now_ns + 4 * period_ns;
    return true;
}

static void clamp_time(int64_t *ns, int64_t now_ns)
{
    if (*ns > now_ns)
        *ns = now_ns;
}

void tide__alerts_clamp_times(struct tide__alerts *alerts, int64_t now_ns)
{
    for (size_t i = 0; i < alerts->count; i++) {
        struct tide__alert *alert = &alerts->list[i];

        clamp_time(&alert->active_ns, now_ns);
        clamp_time(&alert->fired_ns, now_ns);
        clamp_time(&alert->resolved_ns, now_ns);
        clamp_time(&alert->keep_since_ns, now_ns);
        clamp_time(&alert->kept_until_ns, now_ns);
        if (alert->sent_ns > now_ns)
            alert->sent_ns = 0;
    }
}

/* ---- Messages ---- */

static bool write_pairs(struct tide_labels from, struct tide_arena *arena, Ruler__Pair ***out,
                        size_t *count)
{
    Ruler__Pair *pairs = tide_arena_new_array(arena, from.count + 1, sizeof(*pairs));
    Ruler__Pair **list = tide_arena_new_array(arena, from.count + 1, sizeof(Ruler__Pair *));

    if (pairs == NULL || list == NULL)
        return false;
    for (size_t i = 0; i < from.count; i++) {
        ruler__pair__init(&pairs[i]);
        pairs[i].name = tide_proto_bytes(from.pairs[i].name);
        pairs[i].value = tide_proto_bytes(from.pairs[i].value);
        list[i] = &pairs[i];
    }
    *out = list;
    *count = from.count;
    return true;
}

enum tide_err tide__alerts_write(const struct tide__alerts *alerts, bool annotations,
                                 struct tide_arena *arena, Ruler__Alert ***out, size_t *count)
{
    Ruler__Alert *messages = tide_arena_new_array(arena, alerts->count + 1, sizeof(*messages));
    Ruler__Alert **list = tide_arena_new_array(arena, alerts->count + 1, sizeof(Ruler__Alert *));

    if (messages == NULL || list == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < alerts->count; i++) {
        const struct tide__alert *alert = &alerts->list[i];
        Ruler__Alert *m = &messages[i];

        ruler__alert__init(m);
        m->state = (Ruler__Alert__State)alert->state;
        m->value = alert->value;
        m->active_ns = alert->active_ns;
        m->fired_ns = alert->fired_ns;
        m->resolved_ns = alert->resolved_ns;
        m->keep_since_ns = alert->keep_since_ns;
        m->kept_until_ns = alert->kept_until_ns;
        m->sent_ns = alert->sent_ns;
        m->valid_ns = alert->valid_ns;
        if (!write_pairs(alert->labels, arena, &m->labels, &m->n_labels) ||
            (annotations &&
             !write_pairs(alert->annotations, arena, &m->annotations, &m->n_annotations)))
            return TIDE_ERR_NO_MEMORY;
        list[i] = m;
    }
    *out = list;
    *count = alerts->count;
    return TIDE_OK;
}

static bool read_pairs(Ruler__Pair *const *from, size_t count, struct tide_labels *out)
{
    struct tide_label *pairs = tide_mem_array(count + 1, sizeof(*pairs));
    bool copied;

    if (pairs == NULL)
        return false;
    for (size_t i = 0; i < count; i++)
        pairs[i] =
            (struct tide_label){tide_proto_slice(from[i]->name), tide_proto_slice(from[i]->value)};
    copied = tide__pairs_copy((struct tide_labels){pairs, count}, out);
    tide_mem_free(pairs);
    return copied;
}

enum tide_err tide__alerts_read(struct tide__alerts *alerts, Ruler__Alert *const *messages,
                                size_t count)
{
    enum tide_err err = make_room(alerts, count + 1);

    for (size_t i = 0; i < count && err == TIDE_OK; i++) {
        const Ruler__Alert *m = messages[i];
        struct tide__alert *alert = &alerts->list[alerts->count];

        *alert = (struct tide__alert){
            .state = m->state == RULER__ALERT__STATE__FIRING    ? TIDE__ALERT_FIRING
                     : m->state == RULER__ALERT__STATE__PENDING ? TIDE__ALERT_PENDING
                                                                : TIDE__ALERT_INACTIVE,
            .value = m->value,
            .active_ns = m->active_ns,
            .fired_ns = m->fired_ns,
            .resolved_ns = m->resolved_ns,
            .keep_since_ns = m->keep_since_ns,
            .kept_until_ns = m->kept_until_ns,
            .sent_ns = m->sent_ns,
            .valid_ns = m->valid_ns};
        alerts->count++;
        if (!read_pairs(m->labels, m->n_labels, &alert->labels) ||
            !read_pairs(m->annotations, m->n_annotations, &alert->annotations))
            err = TIDE_ERR_NO_MEMORY;
        else if (i > 0 && tide_labels_cmp(alert[-1].labels, alert->labels) >= 0)
            err = TIDE_ERR_CORRUPT;
    }
    return err;
}
