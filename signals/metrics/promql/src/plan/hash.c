/* Hashes of nodes, by which equal ones are found. Queriers and ingesters name nodes by them, so the
 * bytes that are hashed are a part of the protocol (docs/format/pushdown.md). */
#include "plan_private.h"

#include "tide/base/assert.h"
#include "tide/base/mem.h"
#include "tide/model/sample.h"

static void add_names(struct tide_buf *buf, const struct tide_slice *names, size_t count)
{
    tide_buf_u64(buf, count);
    for (size_t i = 0; i < count; i++)
        tide_buf_bytes(buf, names[i]);
}

static void add_shift(struct tide_buf *buf, const struct tide_shift *shift)
{
    tide_buf_u64(buf, shift->at != TIDE_AT_NONE);
    tide_buf_u64(buf, shift->at == TIDE_AT_NONE ? 0 : (uint64_t)shift->at_ms);
    tide_buf_u64(buf, (uint64_t)shift->offset_ms);
}

static void add_selector(struct tide_buf *buf, const struct tide_selector *selector)
{
    tide_buf_u64(buf, selector->matcher_count);
    for (size_t i = 0; i < selector->matcher_count; i++) {
        tide_buf_u64(buf, selector->matchers[i].op);
        tide_buf_bytes(buf, selector->matchers[i].name);
        tide_buf_bytes(buf, selector->matchers[i].value);
    }
    add_shift(buf, &selector->shift);
    tide_buf_u64(buf, selector->anchored);
    tide_buf_u64(buf, selector->smoothed);
}

static void add_binary(struct tide_buf *buf, const struct tide_binary *binary)
{
    const struct tide_matching *matching = &binary->matching;

    tide_buf_u64(buf, binary->op);
    tide_buf_u64(buf, binary->return_bool);
    tide_buf_u64(buf, binary->has_matching);
    if (!binary->has_matching)
        return;
    tide_buf_u64(buf, matching->card);
    tide_buf_u64(buf, matching->on);
    add_names(buf, matching->labels, matching->label_count);
    add_names(buf, matching->include, matching->include_count);
    tide_buf_u64(buf, matching->has_fill_left);
    tide_buf_u64(buf, matching->has_fill_right);
    tide_buf_u64(buf, matching->has_fill_left ? tide_value_bits(matching->fill_left) : 0);
    tide_buf_u64(buf, matching->has_fill_right ? tide_value_bits(matching->fill_right) : 0);
}

/* Appends the properties of a node without its inputs. */
static void add_node(struct tide_buf *buf, const struct tide__node *node)
{
    const struct tide_expr *expr = node->expr;

    tide_buf_u64(buf, expr->kind);
    switch (expr->kind) {
    case TIDE_EXPR_NUMBER:
        tide_buf_u64(buf, tide_value_bits(expr->u.number));
        break;
    case TIDE_EXPR_STRING:
        tide_buf_bytes(buf, expr->u.string);
        break;
    case TIDE_EXPR_SELECTOR:
        add_selector(buf, &node->scan->selector);
        break;
    case TIDE_EXPR_MATRIX:
        tide_buf_u64(buf, (uint64_t)expr->u.matrix.range_ms);
        break;
    case TIDE_EXPR_SUBQUERY:
        tide_buf_u64(buf, (uint64_t)expr->u.subquery.range_ms);
        tide_buf_u64(buf, (uint64_t)expr->u.subquery.step_ms);
        add_shift(buf, &expr->u.subquery.shift);
        break;
    case TIDE_EXPR_CALL:
        tide_buf_u64(buf, expr->u.call.fn);
        break;
    case TIDE_EXPR_AGGREGATE:
        tide_buf_u64(buf, expr->u.aggregation.op);
        tide_buf_u64(buf, expr->u.aggregation.without);
        add_names(buf, expr->u.aggregation.labels, expr->u.aggregation.label_count);
        break;
    case TIDE_EXPR_BINARY:
        add_binary(buf, &expr->u.binary);
        break;
    case TIDE_EXPR_UNARY:
        tide_buf_u64(buf, expr->u.unary.negate);
        break;
    case TIDE_EXPR_PAREN:
        break;
    }
    tide_buf_u64(buf, node->op == TIDE__PLAN_SCAN && node->scan->finds_resets);
}

/* Returns a hash of what the guards of a scan check, or `seed` if it has none. */
static uint64_t guards_hash(const struct tide__scan *scan, uint64_t seed)
{
    return scan->guards == NULL ? seed
                                : tide__matcher_list_hash(scan->guards, seed + scan->added_count);
}

static void hash_nodes(struct tide__node *node, struct tide_buf *buf)
{
    uint64_t seed = 0;

    TIDE_ASSERT(!tide__is_wrapper(node));
    for (uint32_t i = 0; i < node->input_count; i++)
        hash_nodes(node->inputs[i], buf);
    buf->len = 0;
    add_node(buf, node);
    for (uint32_t i = 0; i < node->input_count; i++) {
        tide_buf_u64(buf, node->inputs[i]->hash.hi);
        tide_buf_u64(buf, node->inputs[i]->hash.lo);
    }
    /* The value of an otherwise equal scan must not replace the check of the guards. */
    if (node->op == TIDE__PLAN_SCAN)
        seed = guards_hash(node->scan, node->scan->consumers);
    node->hash = tide_hash128(tide_buf_view(buf), seed);
}

/* ---- Equal nodes ---- */

static int compare_hashes(const void *a, const void *b)
{
    const struct tide_hash128 x = (*(struct tide__node *const *)a)->hash;
    const struct tide_hash128 y = (*(struct tide__node *const *)b)->hash;

    if (x.hi != y.hi)
        return x.hi < y.hi ? -1 : 1;
    if (x.lo != y.lo)
        return x.lo < y.lo ? -1 : 1;
    return 0;
}

static enum tide_err count_occurrences(struct tide__plan *plan)
{
    struct tide__node **sorted = tide_mem_array(plan->node_count, sizeof(struct tide__node *));
    uint32_t count = 0;

    if (sorted == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t id = 0; id < plan->node_count; id++)
        if (plan->nodes[id].expr != NULL)
            sorted[count++] = &plan->nodes[id];
    tide_sort(sorted, count, sizeof(struct tide__node *), compare_hashes);
    for (uint32_t first = 0, end = 0; first < count; first = end) {
        while (end < count && tide_hash128_eq(sorted[first]->hash, sorted[end]->hash))
            end++;
        for (uint32_t i = first; i < end; i++)
            sorted[i]->occurrences = end - first;
    }
    tide_mem_free(sorted);
    return TIDE_OK;
}

/* Marks the nodes whose value is worth keeping. If the node above occurs as often, the value of
 * that one is kept, and its inputs are computed only once anyway. */
static void mark_repeated(struct tide__node *node)
{
    for (uint32_t i = 0; i < node->input_count; i++) {
        struct tide__node *input = node->inputs[i];

        input->is_repeated =
            input->expr->type == TIDE_PROMQL_VECTOR && input->occurrences > node->occurrences;
        mark_repeated(input);
    }
}

enum tide_err tide__plan_hash(struct tide__plan *plan)
{
    struct tide_buf buf = {0};
    enum tide_err err;

    hash_nodes(plan->root, &buf);
    err = tide_buf_ok(&buf);
    tide_buf_deinit(&buf);
    if (err == TIDE_OK)
        err = count_occurrences(plan);
    if (err == TIDE_OK)
        mark_repeated(plan->root);
    return err;
}

/* ---- Keys ---- */

struct tide_hash128 tide__node_key(const struct tide__node *node, const struct tide__grid *grid)
{
    struct {
        struct tide_hash128 hash;
        int64_t start_ms;
        int64_t step_ms;
        uint64_t step_count;
    } key = {node->hash, grid->start_ms, grid->step_ms, grid->step_count};

    return tide_hash128((struct tide_slice){(const uint8_t *)&key, sizeof(key)}, 0);
}

enum tide_err tide__selection_hash(const struct tide__scan *scan, struct tide_hash128 *out)
{
    struct tide_buf buf = {0};
    enum tide_err err;

    add_selector(&buf, &scan->selector);
    err = tide_buf_ok(&buf);
    if (err == TIDE_OK) {
        *out = tide_hash128(tide_buf_view(&buf), 0);
        out->hi = guards_hash(scan, out->hi);
        out->lo = tide__matcher_list_hash(scan->filters, out->lo);
    }
    tide_buf_deinit(&buf);
    return err;
}

uint32_t tide__guard_id(const struct tide__node *scan, struct tide_slice label)
{
    /* The position is the same in all versions, and whatever passes have done to the scan. */
    return (uint32_t)tide_hash64(label, scan->expr->pos.start) | 1u;
}
