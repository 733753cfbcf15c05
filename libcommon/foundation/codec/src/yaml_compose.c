/* Libyaml's own loader is not used: it knows no merge keys, refuses an anchor that is defined
 * again, makes cycles, and has no bound on depth or time. Sources: YAML 1.1, "Anchors and Aliases";
 * https://yaml.org/type/merge.html. */
#include "yaml_compose_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"

#include <limits.h>
#include <stdlib.h>

/* A node, and what it would take if its aliases were written out. */
struct tree {
    int index; /* In the document, from 1. */
    size_t bytes;
    size_t height; /* Levels of lists and mappings. */
};

struct anchor {
    struct tide_hash128 name;
    struct tree tree;
};

struct composer {
    struct tide_yaml *yaml;
    yaml_document_t *document;
    struct anchor *anchors; /* By rising name. */
    size_t anchor_count, anchor_capacity;
};

static enum tide_err compose_node(struct composer *c, const yaml_event_t *event, size_t depth,
                                  struct tree *out);

static enum tide_err fail(const struct composer *c, yaml_mark_t mark, const char *why)
{
    return tide_diag_err(c->yaml->diag, TIDE_ERR_INVALID, "%zu:%zu: %s", mark.line + 1,
                         mark.column + 1, why);
}

/* libyaml decodes ahead of its marks, so it has only the offset of such an error. */
static enum tide_err fail_encoding(const struct composer *c, const yaml_parser_t *parser)
{
    size_t line = 1, column = 1;

    for (size_t i = 0; i < parser->problem_offset; i++) {
        const bool ends_line = parser->input.string.start[i] == '\n';

        line += ends_line;
        column = ends_line ? 1 : column + 1;
    }
    return tide_diag_err(c->yaml->diag, TIDE_ERR_INVALID, "%zu:%zu: %s; save the text as UTF-8",
                         line, column, parser->problem);
}

/* Gets the next event. The caller deletes it, also after an error. */
static enum tide_err next_event(const struct composer *c, yaml_event_t *out)
{
    yaml_parser_t *parser = &c->yaml->parser->parser;

    if (yaml_parser_parse(parser, out) != 0)
        return TIDE_OK;
    if (parser->error == YAML_MEMORY_ERROR)
        return TIDE_ERR_NO_MEMORY;
    if (parser->error == YAML_READER_ERROR)
        return fail_encoding(c, parser);
    if (parser->error == YAML_SCANNER_ERROR && parser->buffer.pointer < parser->buffer.last &&
        *parser->buffer.pointer == '\t')
        return fail(c, parser->problem_mark, "found a tab; YAML is indented with spaces");
    return fail(c, parser->problem_mark,
                parser->problem == NULL ? "not valid YAML" : parser->problem);
}

static enum tide_err charge(const struct composer *c, size_t bytes)
{
    size_t *left = &c->yaml->parser->expanded_bytes_left;

    if (bytes <= *left) {
        *left -= bytes;
        return TIDE_OK;
    }
    if (c->yaml->expanded_bytes_max == 0)
        return tide__yaml_fail_repeated(c->yaml);
    return tide_diag_err(c->yaml->diag, TIDE_ERR_INVALID,
                         "the document needs more than %zu bytes with its aliases written out",
                         c->yaml->expanded_bytes_max);
}

/* ---- Anchors ---- */

static struct tide_hash128 name_of(const yaml_char_t *name)
{
    return tide_hash128(tide_slice_str((const char *)name), 0);
}

/* Returns the anchor of this name, or NULL. *at is its index, or where it belongs. */
static struct anchor *find_anchor(const struct composer *c, struct tide_hash128 name, size_t *at)
{
    size_t end = c->anchor_count;

    for (*at = 0; *at < end;) {
        const size_t middle = *at + (end - *at) / 2;

        if (memcmp(&c->anchors[middle].name, &name, sizeof(name)) < 0)
            *at = middle + 1;
        else
            end = middle;
    }
    return *at < c->anchor_count && tide_hash128_eq(c->anchors[*at].name, name) ? &c->anchors[*at]
                                                                                : NULL;
}

/* Names a node that is complete. So no alias can lead to a node that contains it. */
static enum tide_err set_anchor(struct composer *c, const yaml_char_t *name, yaml_mark_t mark,
                                struct tree tree)
{
    const struct anchor anchor = {name_of(name), tree};
    size_t at;
    struct anchor *slot = find_anchor(c, anchor.name, &at);

    if (slot == NULL) {
        void *list = c->anchors;

        if (c->anchor_count == TIDE_YAML_ANCHORS_MAX)
            return fail(c, mark, "too many anchors");
        if (tide_mem_grow(&list, &c->anchor_capacity, c->anchor_count + 1, sizeof(anchor)) !=
            TIDE_OK)
            return TIDE_ERR_NO_MEMORY;
        c->anchors = list;
        slot = &c->anchors[at];
        memmove(slot + 1, slot, (c->anchor_count++ - at) * sizeof(anchor));
    }
    *slot = anchor;
    return TIDE_OK;
}

static enum tide_err compose_alias(const struct composer *c, const yaml_event_t *event,
                                   size_t depth, struct tree *out)
{
    size_t at;
    const struct anchor *anchor = find_anchor(c, name_of(event->data.alias.anchor), &at);

    if (anchor == NULL)
        return fail(c, event->start_mark, "no complete node before this alias has its anchor");
    *out = anchor->tree;
    if (depth + out->height > TIDE_YAML_DEPTH_MAX)
        return fail(c, event->start_mark, "nested too deeply");
    return charge(c, out->bytes);
}

/* ---- Merge keys ---- */

/* A pair that a mapping may get. Of those with the same key, the one of the lowest rank wins. */
struct candidate {
    const yaml_node_t *key;
    yaml_node_pair_t pair;
    size_t rank;
    bool is_merged;
};

static bool is_merge_key(const yaml_node_t *key)
{
    return key->type == YAML_SCALAR_NODE && key->data.scalar.style == YAML_PLAIN_SCALAR_STYLE &&
           strcmp((const char *)key->data.scalar.value, "<<") == 0;
}

static struct tide_slice key_text(const struct candidate *candidate)
{
    const yaml_node_t *key = candidate->key;

    return key->type == YAML_SCALAR_NODE
               ? (struct tide_slice){key->data.scalar.value, key->data.scalar.length}
               : TIDE_SLICE("");
}

static int compare_ranks(const void *a, const void *b)
{
    const struct candidate *x = a, *y = b;

    return (x->rank > y->rank) - (x->rank < y->rank);
}

static int compare_keys(const void *a, const void *b)
{
    const int order = tide_slice_cmp(key_text(a), key_text(b));

    return order != 0 ? order : compare_ranks(a, b);
}

/* Appends a struct candidate for each pair of a mapping, except for merge keys. */
static void add_candidates(const struct composer *c, const yaml_node_t *mapping, bool is_merged,
                           struct tide_buf *out)
{
    for (const yaml_node_pair_t *pair = mapping->data.mapping.pairs.start;
         pair < mapping->data.mapping.pairs.top; pair++) {
        const struct candidate candidate = {yaml_document_get_node(c->document, pair->key), *pair,
                                            out->len, is_merged};

        if (!is_merge_key(candidate.key))
            tide_buf_add(out, &candidate, sizeof(candidate));
    }
}

/* Appends the candidates of the value of a merge key: a mapping, or a list of mappings. */
static enum tide_err add_merged(const struct composer *c, const yaml_node_pair_t *pair,
                                struct tide_buf *out)
{
    const yaml_node_t *value = yaml_document_get_node(c->document, pair->value);
    const bool is_list = value->type == YAML_SEQUENCE_NODE;
    const yaml_node_item_t *end = is_list ? value->data.sequence.items.top : &pair->value + 1;

    for (const yaml_node_item_t *item = is_list ? value->data.sequence.items.start : &pair->value;
         item < end; item++) {
        const yaml_node_t *from = yaml_document_get_node(c->document, *item);

        if (from->type != YAML_MAPPING_NODE)
            return fail(c, yaml_document_get_node(c->document, pair->key)->start_mark,
                        "<< needs a mapping or a list of mappings");
        add_candidates(c, from, true, out);
    }
    return TIDE_OK;
}

/* Replaces the merge keys of a mapping by the pairs that they stand for. Its own keys win over
 * merged ones, and earlier merged ones over later ones. */
static enum tide_err merge(const struct composer *c, int index)
{
    yaml_node_t *mapping = yaml_document_get_node(c->document, index);
    struct tide_buf all = {0};
    struct candidate *list;
    size_t count = 0;
    enum tide_err err = TIDE_OK;

    add_candidates(c, mapping, false, &all);
    for (const yaml_node_pair_t *pair = mapping->data.mapping.pairs.start;
         pair < mapping->data.mapping.pairs.top && err == TIDE_OK; pair++)
        if (is_merge_key(yaml_document_get_node(c->document, pair->key)))
            err = add_merged(c, pair, &all);
    if (err == TIDE_OK)
        err = tide_buf_ok(&all);
    list = (struct candidate *)(void *)all.ptr;
    if (err == TIDE_OK && all.len > 0) {
        qsort(list, all.len / sizeof(*list), sizeof(*list), compare_keys);
        /* An own key that occurs twice stays, so that the reader reports it. */
        for (size_t i = 0; i < all.len / sizeof(*list); i++)
            if (count == 0 || !list[i].is_merged ||
                !tide_slice_eq(key_text(&list[i]), key_text(&list[count - 1])))
                list[count++] = list[i];
        qsort(list, count, sizeof(*list), compare_ranks);
    }
    mapping->data.mapping.pairs.top = mapping->data.mapping.pairs.start;
    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        if (yaml_document_append_mapping_pair(c->document, index, list[i].pair.key,
                                              list[i].pair.value) == 0)
            err = TIDE_ERR_NO_MEMORY;
    tide_buf_deinit(&all);
    return err;
}

/* ---- Nodes ---- */

/* Reads the next node in a list or mapping. Returns TIDE_END if there is none. */
static enum tide_err compose_child(struct composer *c, size_t depth, struct tree *parent, int *out)
{
    yaml_event_t event;
    struct tree child = {0};
    enum tide_err err = next_event(c, &event);

    if (err == TIDE_OK)
        err = event.type == YAML_SEQUENCE_END_EVENT || event.type == YAML_MAPPING_END_EVENT
                  ? TIDE_END
                  : compose_node(c, &event, depth + 1, &child);
    if (err == TIDE_END)
        yaml_document_get_node(c->document, parent->index)->end_mark = event.end_mark;
    yaml_event_delete(&event);
    parent->bytes += child.bytes;
    if (parent->height <= child.height)
        parent->height = child.height + 1;
    *out = child.index;
    return err;
}

static enum tide_err compose_items(struct composer *c, size_t depth, struct tree *list)
{
    for (;;) {
        int item;
        const enum tide_err err = compose_child(c, depth, list, &item);

        if (err != TIDE_OK)
            return err == TIDE_END ? TIDE_OK : err;
        if (yaml_document_append_sequence_item(c->document, list->index, item) == 0)
            return TIDE_ERR_NO_MEMORY;
    }
}

static enum tide_err compose_pairs(struct composer *c, size_t depth, struct tree *mapping)
{
    bool merges = false;

    for (;;) {
        int key, value = 0;
        enum tide_err err = compose_child(c, depth, mapping, &key);

        if (err == TIDE_END)
            return merges ? merge(c, mapping->index) : TIDE_OK;
        if (err == TIDE_OK)
            err = compose_child(c, depth, mapping, &value);
        if (err != TIDE_OK)
            return err;
        if (yaml_document_append_mapping_pair(c->document, mapping->index, key, value) == 0)
            return TIDE_ERR_NO_MEMORY;
        merges = merges || is_merge_key(yaml_document_get_node(c->document, key));
    }
}

/* Reads the node that begins with an event. `depth` lists and mappings are around it. */
static enum tide_err compose_node(struct composer *c, const yaml_event_t *event, size_t depth,
                                  struct tree *out)
{
    const bool is_scalar = event->type == YAML_SCALAR_EVENT;
    const size_t len = is_scalar ? event->data.scalar.length : 0;
    const yaml_char_t *anchor;
    enum tide_err err;

    if (event->type == YAML_ALIAS_EVENT)
        return compose_alias(c, event, depth, out);
    if (!is_scalar && depth == TIDE_YAML_DEPTH_MAX)
        return fail(c, event->start_mark, "nested too deeply");
    if (len > INT_MAX)
        return fail(c, event->start_mark, "the text is too long");
    *out = (struct tree){.bytes = TIDE_YAML_NODE_BYTES + len};
    err = charge(c, out->bytes);
    if (err != TIDE_OK)
        return err;
    if (is_scalar) {
        anchor = event->data.scalar.anchor;
        out->index = yaml_document_add_scalar(c->document, NULL, event->data.scalar.value, (int)len,
                                              event->data.scalar.style);
    } else if (event->type == YAML_SEQUENCE_START_EVENT) {
        anchor = event->data.sequence_start.anchor;
        out->index =
            yaml_document_add_sequence(c->document, NULL, event->data.sequence_start.style);
    } else {
        anchor = event->data.mapping_start.anchor;
        out->index = yaml_document_add_mapping(c->document, NULL, event->data.mapping_start.style);
    }
    if (out->index == 0 && is_scalar &&
        !tide_slice_is_utf8((struct tide_slice){event->data.scalar.value, len}))
        return fail(c, event->start_mark, "the text is not valid UTF-8");
    if (out->index == 0)
        return TIDE_ERR_NO_MEMORY;
    yaml_document_get_node(c->document, out->index)->start_mark = event->start_mark;
    yaml_document_get_node(c->document, out->index)->end_mark = event->end_mark;
    if (!is_scalar)
        err = event->type == YAML_SEQUENCE_START_EVENT ? compose_items(c, depth, out)
                                                       : compose_pairs(c, depth, out);
    return err == TIDE_OK && anchor != NULL ? set_anchor(c, anchor, event->start_mark, *out) : err;
}

/* Takes an event that is not inside of a node. Returns TIDE_END after the document. */
static enum tide_err take_event(struct composer *c, const yaml_event_t *event)
{
    struct tree root;

    switch (event->type) {
    case YAML_STREAM_START_EVENT:
        return TIDE_OK;
    case YAML_DOCUMENT_START_EVENT:
        /* The parser would copy a long prefix for each short tag. */
        if (event->data.document_start.tag_directives.start !=
            event->data.document_start.tag_directives.end)
            return fail(c, event->start_mark, "%TAG directives are not accepted");
        return TIDE_OK;
    case YAML_DOCUMENT_END_EVENT:
    case YAML_STREAM_END_EVENT:
    case YAML_NO_EVENT:
        return TIDE_END;
    default:
        return compose_node(c, event, 0, &root);
    }
}

enum tide_err tide__yaml_compose(struct tide_yaml *yaml)
{
    struct composer c = {.yaml = yaml, .document = &yaml->parser->document};
    enum tide_err err = TIDE_OK;

    if (yaml_document_initialize(c.document, NULL, NULL, NULL, 1, 1) == 0)
        return TIDE_ERR_NO_MEMORY;
    while (err == TIDE_OK) {
        yaml_event_t event;

        err = next_event(&c, &event);
        if (err == TIDE_OK)
            err = take_event(&c, &event);
        yaml_event_delete(&event);
    }
    tide_mem_free(c.anchors);
    return err == TIDE_END ? TIDE_OK : err;
}
