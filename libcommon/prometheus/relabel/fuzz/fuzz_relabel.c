/* Texts with NULs between them: action, regex, target_label, replacement, modulus and separator of
 * a rule that is applied twice, then names and values of labels. A refused rule comes with a
 * reason. New labels are sorted, have different names, and no empty values. */
#include "tide/relabel/relabel.h"

#include <stdlib.h>

#define LABELS_MAX 16u

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Cuts the next text off rest, which ends with a NUL. Returns NULL for an empty one. */
static char *next(struct tide_slice *rest)
{
    char *text = (char *)(uintptr_t)rest->ptr;
    const size_t len = rest->len == 0 ? 0 : strlen(text);

    if (rest->len == 0)
        return NULL;
    *rest = (struct tide_slice){rest->ptr + len + 1, rest->len - len - 1};
    return len == 0 ? NULL : text;
}

static size_t read_labels(struct tide_slice rest, struct tide_label *pairs)
{
    size_t count = 0;

    while (count < LABELS_MAX) {
        const char *name = next(&rest), *value = next(&rest);

        if (name == NULL || value == NULL)
            break;
        pairs[count] = (struct tide_label){tide_slice_str(name), tide_slice_str(value)};
        if (!tide_slice_is_utf8(pairs[count].name) || !tide_slice_is_utf8(pairs[count].value))
            break;
        count++;
    }
    tide_labels_sort(pairs, count);
    for (size_t i = 1; i < count; i++)
        if (tide_slice_eq(pairs[i - 1].name, pairs[i].name))
            return i;
    return count;
}

static void check(const struct tide_relabel *relabel, struct tide_labels labels)
{
    struct tide_arena *arena = tide_arena_new(0);

    if (arena == NULL)
        return;
    if (tide_relabel_apply(relabel, labels, arena, &labels) == TIDE_OK)
        for (size_t i = 0; i < labels.count; i++)
            if (labels.pairs[i].value.len == 0 ||
                (i > 0 && tide_slice_cmp(labels.pairs[i - 1].name, labels.pairs[i].name) >= 0))
                abort();
    tide_arena_free(arena);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static char *sources[] = {"a", "b", "__name__"};
    struct tide_label pairs[LABELS_MAX];
    struct tide_relabel *relabel = NULL;
    struct tide_relabel_rule rules[2];
    struct tide_diag diag = {{0}};
    struct tide_buf copy = {0};
    struct tide_slice rest;

    tide_buf_add(&copy, data, size);
    tide_buf_byte(&copy, '\0');
    rest = tide_buf_view(&copy);
    rules[0].action = next(&rest);
    rules[0].regex = next(&rest);
    rules[0].target_label = next(&rest);
    rules[0].replacement = next(&rest);
    rules[0].modulus = next(&rest);
    rules[0].separator = next(&rest);
    rules[0].source_labels = sources;
    rules[0].source_labels_count =
        rules[0].action != NULL && strncmp(rules[0].action, "label", 5) == 0 ? 0 : 3;
    rules[1] = rules[0];
    if (tide_relabel_new(rules, 2, &relabel, &diag) == TIDE_OK)
        check(relabel, (struct tide_labels){pairs, read_labels(rest, pairs)});
    else if (diag.text[0] == '\0')
        abort();
    tide_relabel_free(relabel);
    tide_buf_deinit(&copy);
    return 0;
}
