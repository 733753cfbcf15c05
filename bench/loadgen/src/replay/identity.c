/* The labels of clones and of replaced targets.
 *
 * A clone appends its number to the value of each identity label, before the port if there is one:
 * in clone 3, "node-7" becomes "node-7-c3", and "node-7:9100" becomes "node-7-c3:9100". The name of
 * the label plays no part, so a join that matched at the source matches among the clones with the
 * same number. Clone 0 keeps the recorded values.
 *
 * A replaced target appends its generation, too: "node-7-c3g2". But targets are replaced at
 * different times, so only its private values change: those that no other target has and no query
 * names. A pod's name, which kube-state-metrics also has, stays, and the join with it goes on
 * matching. If a series of the target has no private value, the target changes its `instance`.
 *
 * No two series of a fleet are equal. No recorded value ends like a suffix, so the suffixes can be
 * removed again, which gives the recorded series. And each series other than a recorded one has at
 * least one suffix with its clone and generation: if none of its labels has changed, it gets the
 * label `instance`, whose value is only the suffix. */
#include "replay_private.h"

#include "../fleet_private.h"
#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/recording/identity.h"

#include <stdio.h>

#define INSTANCE TIDE_SLICE("instance")
/* The dash, the letters, the letter g, and two numbers of 32 bits. */
#define SUFFIX_BYTES_MAX (SUFFIX_LETTERS_MAX + 22)
/* Limits the different label names of one metric, which a selector has to list. */
#define LABEL_NAMES_MAX 1024

/* A value of identity labels, without a port. */
struct identity {
    struct tide_map_node node;
    const struct tide_replay_target *target; /* The first one that has it. */
    bool is_shared;                          /* Another target has it, too. */
    bool is_queried;
};

struct survey {
    struct tide_replay *replay;
    struct tide_arena *arena;
    struct tide_map metrics;    /* The entries are in the arena. */
    struct tide_map identities; /* The entries are on the heap. */
    struct tide_diag *diag;
};

/* Returns the length of a text without the digits at its end. */
static size_t len_without_digits(struct tide_slice text)
{
    while (text.len > 0 && text.ptr[text.len - 1] >= '0' && text.ptr[text.len - 1] <= '9')
        text.len--;
    return text.len;
}

struct tide_slice tide__identity_host(struct tide_slice value)
{
    const size_t len = len_without_digits(value);

    if (len > 1 && len < value.len && value.ptr[len - 1] == ':')
        value.len = len - 1;
    return value;
}

/* ---- Who has which value ---- */

static struct replay_metric *find_metric(struct survey *s, struct tide_slice name)
{
    struct replay_metric *metric = tide_map_get(&s->metrics, name);

    if (metric != NULL)
        return metric;
    metric = tide_arena_new_array(s->arena, 1, sizeof(*metric));
    if (metric == NULL || tide_map_insert(&s->metrics, &metric->node, name) != TIDE_OK)
        return NULL;
    return metric;
}

static enum tide_err find_label_name(struct survey *s, struct replay_metric *metric,
                                     struct tide_slice name, const struct label_name **out)
{
    struct label_name *added;

    for (*out = metric->label_names; *out != NULL; *out = (*out)->next)
        if (tide_slice_eq((*out)->name, name))
            return TIDE_OK;
    if (metric->label_name_count == LABEL_NAMES_MAX)
        return tide_diag_err(s->diag, TIDE_ERR_LIMIT,
                             "the series of %.*s have more than %d different label names",
                             TIDE_SLICE_ARGS(metric->node.key), LABEL_NAMES_MAX);
    added = tide_arena_new_array(s->arena, 1, sizeof(*added));
    if (added == NULL)
        return TIDE_ERR_NO_MEMORY;
    *added = (struct label_name){metric->label_names, name, tide_is_identity_label(name)};
    metric->label_names = added;
    metric->label_name_count++;
    *out = added;
    return TIDE_OK;
}

static enum tide_err note_identity(struct survey *s, const struct tide_replay_target *target,
                                   struct tide_slice value)
{
    const struct tide_slice host = tide__identity_host(value);
    struct identity *identity = tide_map_get(&s->identities, host);

    if (identity == NULL) {
        identity = tide_map_add(&s->identities, host, sizeof(*identity));
        if (identity == NULL)
            return TIDE_ERR_NO_MEMORY;
        identity->target = target;
    }
    identity->is_shared = identity->is_shared || identity->target != target;
    return TIDE_OK;
}

/* Sets the metric of a series, and lets its identity labels change with the clone. */
static enum tide_err survey_series(struct survey *s, const struct tide_replay_target *target,
                                   struct replay_series *series)
{
    const struct tide_labels labels = series->recorded->labels;
    size_t text_bytes = SUFFIX_BYTES_MAX; /* For an added `instance`. */

    series->metric = find_metric(s, tide_labels_get(labels, TIDE_SLICE(TIDE_LABEL_METRIC)));
    series->label_changes = tide_arena_new_array(s->arena, labels.count, 1);
    if (series->metric == NULL || series->label_changes == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < labels.count; i++) {
        const struct label_name *name;
        enum tide_err err = find_label_name(s, series->metric, labels.pairs[i].name, &name);

        TIDE_ASSERT(err != TIDE_OK || name != NULL);
        if (err == TIDE_OK && name->is_identity) {
            series->label_changes[i] = CHANGES_WITH_CLONE;
            text_bytes += labels.pairs[i].value.len + SUFFIX_BYTES_MAX;
            err = note_identity(s, target, labels.pairs[i].value);
        }
        if (err != TIDE_OK)
            return err;
    }
    if (text_bytes > TIDE_FLEET_TEXT_BYTES_MAX)
        return tide_diag_err(s->diag, TIDE_ERR_LIMIT,
                             "the identity labels of a series of %.*s have more than %d bytes",
                             TIDE_SLICE_ARGS(series->metric->node.key), TIDE_FLEET_TEXT_BYTES_MAX);
    return TIDE_OK;
}

/* ---- Values that queries name ---- */

static void note_queried(struct survey *s, struct tide_slice text)
{
    struct identity *identity = tide_map_get(&s->identities, text);

    if (identity != NULL)
        identity->is_queried = true;
}

/* Looks up a word of a query, and also without what follows its last colon: a port, or a pattern
 * for one. */
static void note_word(struct survey *s, struct tide_slice word)
{
    note_queried(s, word);
    while (word.len > 0 && word.ptr[word.len - 1] != ':')
        word.len--;
    if (word.len > 1)
        note_queried(s, (struct tide_slice){word.ptr, word.len - 1});
}

/* Splits a query into words that may be whole label values: its strings, and the alternatives of
 * its regular expressions without their escapes. A word too many only makes one value stay. */
static enum tide_err survey_query(struct survey *s, struct tide_slice text)
{
    static const char separators[] = "\"'`|()^$";
    struct tide_buf word = {0};
    enum tide_err err;

    for (size_t i = 0; i < text.len; i++) {
        if (memchr(separators, text.ptr[i], sizeof(separators) - 1) != NULL) {
            note_word(s, tide_buf_view(&word));
            word.len = 0;
        } else if (text.ptr[i] != '\\') {
            tide_buf_byte(&word, text.ptr[i]);
        }
    }
    err = tide_buf_ok(&word);
    tide_buf_deinit(&word);
    return err;
}

/* ---- What changes with the generation ---- */

static const struct identity *identity_of(const struct survey *s, struct tide_slice value)
{
    const struct identity *identity = tide_map_get(&s->identities, tide__identity_host(value));

    TIDE_ASSERT(identity != NULL);
    return identity;
}

/* Lets the private values of a series change with the generation. Returns whether it has any. */
static bool renew_private_values(const struct survey *s, struct replay_series *series)
{
    const struct tide_labels labels = series->recorded->labels;
    bool has_private_value = false;

    for (size_t i = 0; i < labels.count; i++) {
        const struct identity *identity;

        if (series->label_changes[i] == CHANGES_NEVER)
            continue;
        identity = identity_of(s, labels.pairs[i].value);
        if (!identity->is_shared && !identity->is_queried) {
            series->label_changes[i] = CHANGES_WITH_GENERATION;
            has_private_value = true;
        }
    }
    return has_private_value;
}

static void renew_instance(const struct survey *s, struct tide_replay_target *target,
                           struct replay_series *series)
{
    const struct tide_labels labels = series->recorded->labels;

    for (size_t i = 0; i < labels.count; i++) {
        if (!tide_slice_eq(labels.pairs[i].name, INSTANCE))
            continue;
        series->label_changes[i] = CHANGES_WITH_GENERATION;
        target->is_pinned = target->is_pinned || identity_of(s, labels.pairs[i].value)->is_queried;
    }
}

static void plan_generations(const struct survey *s, struct tide_replay_target *target)
{
    const uint32_t series_count = target->recorded->series_count;
    bool needs_new_instance = false;

    for (uint32_t k = 0; k < series_count; k++)
        if (!renew_private_values(s, &target->series[k]))
            needs_new_instance = true;
    /* All series change it, so that they still match each other. */
    for (uint32_t k = 0; needs_new_instance && k < series_count; k++)
        renew_instance(s, target, &target->series[k]);
}

/* ---- The suffix ---- */

/* Returns the number of letters `c` if a value ends like a suffix, and otherwise 0. */
static size_t suffix_letters(struct tide_slice value)
{
    size_t letters = 0;

    value.len = len_without_digits(value);
    if (tide_slice_ends(value, TIDE_SLICE("g"))) {
        value.len--;
        value.len = len_without_digits(value);
    }
    for (; tide_slice_ends(value, TIDE_SLICE("c")); value.len--)
        letters++;
    return tide_slice_ends(value, TIDE_SLICE("-")) ? letters : 0;
}

/* Takes the first of "-c", "-cc" and so on that no recorded value uses. Names of pods can end like
 * that by chance, and the source may have been a replay itself. */
static enum tide_err choose_suffix(struct survey *s)
{
    bool is_used[SUFFIX_LETTERS_MAX + 1] = {false};

    TIDE_MAP_EACH (struct identity, identity, &s->identities) {
        const size_t letters = suffix_letters(identity->node.key);

        if (letters <= SUFFIX_LETTERS_MAX)
            is_used[letters] = true;
    }
    s->replay->suffix[0] = '-';
    for (size_t letters = 1; letters <= SUFFIX_LETTERS_MAX; letters++) {
        s->replay->suffix[letters] = 'c';
        if (!is_used[letters])
            return TIDE_OK;
    }
    return tide_diag_err(s->diag, TIDE_ERR_LIMIT,
                         "the identity labels already use each suffix that clones could get");
}

enum tide_err tide__identity_prepare(struct tide_replay *replay, struct tide_arena *arena,
                                     struct tide_diag *diag)
{
    const struct tide_recording *recording = replay->recording;
    struct survey s = {.replay = replay, .arena = arena, .diag = diag};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < recording->target_count; i++) {
        const struct tide_replay_target *target = &replay->targets[i];

        for (uint32_t k = 0; err == TIDE_OK && k < target->recorded->series_count; k++)
            err = survey_series(&s, target, &target->series[k]);
    }
    for (size_t i = 0; err == TIDE_OK && i < recording->query_count; i++)
        err = survey_query(&s, recording->queries[i].text);
    for (size_t i = 0; err == TIDE_OK && i < recording->target_count; i++)
        plan_generations(&s, &replay->targets[i]);
    if (err == TIDE_OK)
        err = choose_suffix(&s);
    tide_map_clear(&s.metrics, NULL);
    tide_map_clear(&s.identities, tide_mem_free);
    return err;
}

/* ---- Labels ---- */

/* Writes a value with its suffix at *at, moves *at behind it, and returns it. */
static struct tide_slice with_suffix(const struct tide_fleet_target *target,
                                     struct tide_slice value, uint32_t generation, uint8_t **at)
{
    const struct tide_slice host = tide__identity_host(value);
    const uint8_t *start = *at;
    char suffix[SUFFIX_BYTES_MAX + 1];
    size_t len = (size_t)snprintf(suffix, sizeof(suffix), "%s%u", target->fleet->replay->suffix,
                                  target->replayed.clone);

    if (generation > 0)
        len += (size_t)snprintf(suffix + len, sizeof(suffix) - len, "g%u", generation);
    tide_copy(*at, host.ptr, host.len);
    tide_copy(*at + host.len, suffix, len);
    tide_copy(*at + host.len + len, value.ptr + host.len, value.len - host.len);
    *at += value.len + len;
    return (struct tide_slice){start, value.len + len};
}

size_t tide__identity_labels(const struct tide_fleet_target *target, uint32_t k,
                             struct tide_fleet_labels *room)
{
    const struct replay_series *series = &target->replayed.source->series[k];
    const struct tide_labels labels = series->recorded->labels;
    /* The weakest change that sets this copy apart from the recorded series. */
    const uint8_t needed = target->generation > 0 ? CHANGES_WITH_GENERATION : CHANGES_WITH_CLONE;
    bool is_distinct = false;
    uint8_t *text = room->text;
    struct tide_label instance = {INSTANCE, TIDE_SLICE("")};
    size_t count;

    tide_copy(room->pairs, labels.pairs, labels.count * sizeof(*labels.pairs));
    if (target->replayed.clone == 0 && target->generation == 0)
        return labels.count;
    for (size_t i = 0; i < labels.count; i++) {
        const uint8_t change = series->label_changes[i];
        const uint32_t generation = change == CHANGES_WITH_GENERATION ? target->generation : 0;

        if (change == CHANGES_NEVER || (target->replayed.clone == 0 && generation == 0))
            continue;
        room->pairs[i].value = with_suffix(target, labels.pairs[i].value, generation, &text);
        is_distinct = is_distinct || change >= needed;
    }
    if (is_distinct)
        return labels.count;
    instance.value = with_suffix(target, instance.value, target->generation, &text);
    count = tide__fleet_add_label(room->pairs, labels.count, instance);
    /* A recorded `instance` would have changed. */
    TIDE_ASSERT(count > labels.count);
    return count;
}
