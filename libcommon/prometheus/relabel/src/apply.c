/* Applies rules to the labels of one series. Where two labels get the same name, the order in which
 * they are set decides: that of Prometheus' label builder. */
#include "relabel_private.h"

#include "tide/base/number.h"
#include "tide/base/unicode.h"

#include <openssl/evp.h>
#include <pthread.h>

/* Limits all texts that rules make for one series, and the text that one rule works on. A rule can
 * repeat a value any number of times, and each of many rules can store it. */
#define WORK_BYTES_MAX ((size_t)4 * TIDE_RELABEL_VALUE_BYTES_MAX)

/* The labels between two rules: those that the series came with, then those that rules have set, in
 * the order of being set. A label with an empty value is deleted. */
struct work {
    struct tide_arena *arena;
    struct tide_label *pairs;
    size_t count, capacity;
    size_t given;           /* The first pairs came with the series. */
    size_t copied_bytes;    /* All names and values that rules have set have this size. */
    struct tide_buf source; /* The values of a rule's source labels, joined. */
    struct tide_buf text;   /* The new name or value. */
    struct tide_buf target;
};

static struct tide_label *find(struct work *w, struct tide_slice name)
{
    for (size_t i = 0; i < w->count; i++)
        if (w->pairs[i].value.len > 0 && tide_slice_eq(w->pairs[i].name, name))
            return &w->pairs[i];
    return NULL;
}

static struct tide_slice get(struct work *w, struct tide_slice name)
{
    const struct tide_label *pair = find(w, name);

    return pair != NULL ? pair->value : (struct tide_slice){NULL, 0};
}

static void unset(struct work *w, struct tide_slice name)
{
    struct tide_label *pair = find(w, name);

    if (pair != NULL)
        pair->value.len = 0;
}

/* Makes room for one more pair. Deleted ones are not removed, so they count, too. */
static enum tide_err grow(struct work *w)
{
    struct tide_label *pairs;

    if (w->count < w->capacity)
        return TIDE_OK;
    if (w->count >= TIDE_RELABEL_LABELS_MAX)
        return TIDE_ERR_TOO_LARGE;
    pairs = tide_arena_new_array(w->arena, w->capacity * 2, sizeof(*pairs));
    if (pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(pairs, w->pairs, w->count * sizeof(*pairs));
    w->pairs = pairs;
    w->capacity *= 2;
    return TIDE_OK;
}

/* Sets a label. Copies name and value. An empty value deletes the label. */
static enum tide_err set(struct work *w, struct tide_slice name, struct tide_slice value)
{
    struct tide_label *pair = find(w, name);
    struct tide_label copy;
    enum tide_err err;

    if (value.len > TIDE_RELABEL_VALUE_BYTES_MAX || name.len > TIDE_RELABEL_VALUE_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    if (value.len == 0) {
        unset(w, name);
        return TIDE_OK;
    }
    w->copied_bytes += name.len + value.len;
    if (w->copied_bytes > WORK_BYTES_MAX)
        return TIDE_ERR_TOO_LARGE;
    copy.value = tide_arena_copy(w->arena, value);
    if (copy.value.ptr == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (pair != NULL && pair >= w->pairs + w->given) {
        pair->value = copy.value;
        return TIDE_OK;
    }
    if (pair != NULL) /* One that the series came with moves behind the others. */
        pair->value.len = 0;
    copy.name = tide_arena_copy(w->arena, name);
    if (copy.name.ptr == NULL && name.len > 0)
        return TIDE_ERR_NO_MEMORY;
    err = grow(w);
    if (err == TIDE_OK)
        w->pairs[w->count++] = copy;
    return err;
}

static enum tide_err join_sources(struct work *w, const struct tide__rule *rule)
{
    tide_buf_reset(&w->source);
    for (size_t i = 0; i < rule->source_label_count; i++) {
        if (i > 0)
            tide_buf_slice(&w->source, rule->separator);
        tide_buf_slice(&w->source, get(w, rule->source_labels[i]));
        if (w->source.len > WORK_BYTES_MAX)
            return TIDE_ERR_TOO_LARGE;
    }
    return tide_buf_ok(&w->source);
}

/* Returns whether a text matches, and the references in a template could repeat too much of it. */
static bool expands_too_much(const struct tide__rule *rule, struct tide_slice text,
                             struct tide_slice template_text)
{
    uint64_t references = 0;

    if ((uint64_t)template_text.len * text.len <= WORK_BYTES_MAX) /* Nearly always. */
        return false;
    for (size_t i = 0; i < template_text.len; i++)
        references += template_text.ptr[i] == '$';
    return references * text.len > WORK_BYTES_MAX && tide_regex_match(rule->regex, text);
}

static enum tide_err replace(struct work *w, const struct tide__rule *rule)
{
    const struct tide_slice source = tide_buf_view(&w->source);

    if (expands_too_much(rule, source, rule->target_label) ||
        expands_too_much(rule, source, rule->replacement))
        return TIDE_ERR_TOO_LARGE;
    tide_buf_reset(&w->target);
    tide_buf_reset(&w->text);
    if (tide_regex_expand(rule->regex, source, rule->target_label, SIZE_MAX, &w->target) &&
        w->target.len > 0 &&
        tide_regex_expand(rule->regex, source, rule->replacement, SIZE_MAX, &w->text) &&
        tide_buf_ok(&w->target) == TIDE_OK && tide_buf_ok(&w->text) == TIDE_OK)
        return set(w, tide_buf_view(&w->target), tide_buf_view(&w->text));
    return w->target.failed || w->text.failed ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err change_case(struct work *w, const struct tide__rule *rule)
{
    tide_buf_reset(&w->text);
    if (rule->action == TIDE__RELABEL_UPPERCASE)
        tide_unicode_upper(tide_buf_view(&w->source), &w->text);
    else
        tide_unicode_lower(tide_buf_view(&w->source), &w->text);
    return tide_buf_ok(&w->text) != TIDE_OK ? TIDE_ERR_NO_MEMORY
                                            : set(w, rule->target_label, tide_buf_view(&w->text));
}

static EVP_MD *md5;

/* "-fips" also allows MD5 on systems in FIPS mode: it protects nothing here. */
static void md5_fetch(void)
{
    md5 = EVP_MD_fetch(NULL, "MD5", "-fips");
}

enum tide_err tide__md5_tail(struct tide_slice text, uint64_t *out)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    uint8_t digest[16];

    pthread_once(&once, md5_fetch);
    if (md5 == NULL || EVP_Digest(text.ptr, text.len, digest, NULL, md5, NULL) != 1)
        return TIDE_ERR_NO_MEMORY;
    *out = 0;
    for (size_t i = 8; i < sizeof(digest); i++)
        *out = *out << 8 | digest[i];
    return TIDE_OK;
}

static enum tide_err hash(struct work *w, const struct tide__rule *rule)
{
    char text[24];
    const char *end;
    uint64_t tail;
    const enum tide_err err = tide__md5_tail(tide_buf_view(&w->source), &tail);

    if (err != TIDE_OK)
        return err;
    end = tide_number_put_u64(text, tail % rule->modulus);
    return set(w, rule->target_label,
               (struct tide_slice){(const uint8_t *)text, (size_t)(end - text)});
}

/* Copies the labels whose names match to new names. All matches are found before the first copy. */
static enum tide_err map_labels(struct work *w, const struct tide__rule *rule)
{
    const size_t count = w->count;
    struct tide_label *before = tide_arena_new_array(w->arena, count, sizeof(*before));
    enum tide_err err = TIDE_OK;

    if (before == NULL)
        return TIDE_ERR_NO_MEMORY;
    memcpy(before, w->pairs, count * sizeof(*before));
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        if (before[i].value.len == 0)
            continue;
        if (expands_too_much(rule, before[i].name, rule->replacement))
            return TIDE_ERR_TOO_LARGE;
        tide_buf_reset(&w->text);
        if (!tide_regex_expand(rule->regex, before[i].name, rule->replacement, SIZE_MAX, &w->text))
            continue;
        err = tide_buf_ok(&w->text);
        if (err == TIDE_OK)
            err = set(w, tide_buf_view(&w->text), before[i].value);
    }
    return err;
}

static void delete_labels(struct work *w, const struct tide__rule *rule)
{
    const bool matching = rule->action == TIDE__RELABEL_LABELDROP;

    for (size_t i = 0; i < w->count; i++)
        if (tide_regex_match(rule->regex, w->pairs[i].name) == matching)
            w->pairs[i].value.len = 0;
}

/* Returns TIDE_END if the rule drops the series. */
static enum tide_err apply(struct work *w, const struct tide__rule *rule)
{
    enum tide_err err = join_sources(w, rule);
    bool keep = true;

    if (err != TIDE_OK)
        return err;
    switch (rule->action) {
    case TIDE__RELABEL_REPLACE:
        return replace(w, rule);
    case TIDE__RELABEL_KEEP:
        keep = tide_regex_match(rule->regex, tide_buf_view(&w->source));
        break;
    case TIDE__RELABEL_DROP:
        keep = !tide_regex_match(rule->regex, tide_buf_view(&w->source));
        break;
    case TIDE__RELABEL_KEEPEQUAL:
        keep = tide_slice_eq(get(w, rule->target_label), tide_buf_view(&w->source));
        break;
    case TIDE__RELABEL_DROPEQUAL:
        keep = !tide_slice_eq(get(w, rule->target_label), tide_buf_view(&w->source));
        break;
    case TIDE__RELABEL_HASHMOD:
        return hash(w, rule);
    case TIDE__RELABEL_LABELMAP:
        return map_labels(w, rule);
    case TIDE__RELABEL_LABELDROP:
    case TIDE__RELABEL_LABELKEEP:
        delete_labels(w, rule);
        break;
    case TIDE__RELABEL_LOWERCASE:
    case TIDE__RELABEL_UPPERCASE:
        return change_case(w, rule);
    }
    return keep ? TIDE_OK : TIDE_END;
}

static struct tide_labels finish(struct work *w)
{
    size_t kept = 0;

    for (size_t i = 0; i < w->count; i++)
        if (w->pairs[i].value.len > 0)
            w->pairs[kept++] = w->pairs[i];
    tide_labels_sort(w->pairs, kept);
    return (struct tide_labels){w->pairs, kept};
}

enum tide_err tide_relabel_apply(const struct tide_relabel *relabel, struct tide_labels labels,
                                 struct tide_arena *arena, struct tide_labels *out)
{
    struct work w = {
        .arena = arena, .count = labels.count, .capacity = labels.count + 8, .given = labels.count};
    enum tide_err err = TIDE_OK;

    w.pairs = tide_arena_new_array(arena, w.capacity, sizeof(*w.pairs));
    if (w.pairs == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(w.pairs, labels.pairs, labels.count * sizeof(*w.pairs));
    for (size_t i = 0; err == TIDE_OK && i < relabel->count; i++)
        err = apply(&w, &relabel->rules[i]);
    if (err == TIDE_OK)
        *out = finish(&w);
    tide_buf_deinit(&w.source);
    tide_buf_deinit(&w.text);
    tide_buf_deinit(&w.target);
    return err;
}
