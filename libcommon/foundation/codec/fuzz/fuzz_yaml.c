/* Any text has an error with a message, or its documents are trees of bounded depth and size,
 * however their aliases are nested. It needs little stack, time and memory. */
#include "fuzz_limits.h"

#include "tide/codec/yaml.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* Visits a node and all in it. Returns their number. */
static size_t visit(struct tide_yaml *yaml, const struct yaml_node_s *node, size_t depth)
{
    const struct yaml_node_s *key;
    size_t nodes = 1, count;

    TIDE_ASSERT(node != NULL && depth <= TIDE_YAML_DEPTH_MAX);
    if (tide_yaml_items(yaml, node, &count) == TIDE_OK)
        for (size_t i = 0; i < count; i++)
            nodes += visit(yaml, tide_yaml_item(yaml, node, i), depth + 1);
    else if (tide_yaml_pairs(yaml, node, &count) == TIDE_OK)
        for (size_t i = 0; i < count; i++) {
            nodes += visit(yaml, tide_yaml_pair(yaml, node, i, &key), depth + 1);
            nodes += visit(yaml, key, depth + 1);
        }
    return nodes;
}

static void check(struct tide_slice text)
{
    struct tide_diag diag = {{0}};
    struct tide_yaml yaml = {.diag = &diag};
    const struct yaml_node_s *root;
    size_t nodes = 0;
    enum tide_err err = tide_yaml_open(&yaml, text, &root);

    while (err == TIDE_OK && root != NULL) {
        nodes += visit(&yaml, root, 0);
        diag.text[0] = '\0';
        err = tide_yaml_next(&yaml, &root);
    }
    TIDE_ASSERT(err == TIDE_OK || (err == TIDE_ERR_INVALID && diag.text[0] != '\0'));
    TIDE_ASSERT(nodes * TIDE_YAML_NODE_BYTES <=
                TIDE_YAML_BASE_BYTES + TIDE_YAML_GROWTH_MAX * text.len);
    tide_yaml_close(&yaml);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    fuzz_with_limits(check, (struct tide_slice){data, size}, 128);
    return 0;
}
