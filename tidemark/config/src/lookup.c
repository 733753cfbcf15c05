/* Finds keys by name, and guesses what a misspelled name means. */
#include "keys_private.h"

/* Returns the part of a dotted name after its last dot. */
static struct tide_slice leaf_of(struct tide_slice name)
{
    size_t start = name.len;

    while (start > 0 && name.ptr[start - 1] != '.')
        start--;
    return start == 0 ? name : (struct tide_slice){name.ptr + start, name.len - start};
}

const struct config_key *tide__config_key_find(const struct config_table *table,
                                               struct tide_slice name)
{
    for (size_t i = 0; i < table->count; i++) {
        const char *other = config_key_name(table, &table->keys[i]);

        if (other != NULL && tide_slice_eq(tide_slice_str(other), name))
            return &table->keys[i];
    }
    return NULL;
}

bool tide__config_is_section(const struct config_table *table, struct tide_slice name)
{
    for (size_t i = 0; i < table->count; i++) {
        const char *other = config_key_name(table, &table->keys[i]);

        if (other != NULL && tide_slice_starts(tide_slice_str(other), name) &&
            other[name.len] == '.')
            return true;
    }
    return false;
}

static bool is_known_as(const struct config_key *key, struct tide_slice leaf)
{
    for (const char *at = key->also_known_as; at != NULL && *at != '\0'; at += *at == ' ') {
        const struct tide_slice word = {(const uint8_t *)at, strcspn(at, " ")};

        if (tide_slice_eq(word, leaf))
            return true;
        at += word.len;
    }
    return false;
}

struct tide_slice tide__config_key_suggest(const struct config_table *table, struct tide_slice name)
{
    /* The lowest cost wins. Another system's name in the same section costs 0, each typo 2, and the
     * right name in another section 3. */
    const struct tide_slice leaf = leaf_of(name), section = {name.ptr, name.len - leaf.len};
    struct tide_slice best = {NULL, 0};
    size_t best_cost = SIZE_MAX;

    for (size_t i = 0; i < table->count; i++) {
        const struct config_key *key = &table->keys[i];
        const char *other = config_key_name(table, key);
        struct tide_slice whole, candidate;
        size_t cost = SIZE_MAX;

        if (other == NULL)
            continue;
        whole = candidate = tide_slice_str(other);
        if (tide_slice_starts(whole, section)) {
            const struct tide_slice child = {whole.ptr + section.len,
                                             strcspn(other + section.len, ".")};
            const size_t typos = tide_options_typos(leaf, child);

            candidate.len = section.len + child.len;
            if (candidate.len == whole.len && is_known_as(key, leaf))
                cost = 0;
            else if (typos != SIZE_MAX)
                cost = 2 * typos;
        }
        if (cost > 3 && (is_known_as(key, leaf) || tide_slice_eq(leaf_of(whole), leaf))) {
            cost = 3;
            candidate = whole;
        }
        if (cost < best_cost) {
            best_cost = cost;
            best = candidate;
        }
    }
    return best;
}
