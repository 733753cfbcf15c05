#include "tide/template/template.h"

#include "exec_private.h"
#include "tree_private.h"

#include "tide/base/mem.h"
#include "tide/codec/json_reader.h"

/* Limit of one run. Templates come from users, and loops multiply. */
#define MEMORY_BYTES_MAX (32u << 20)

static enum tide_err template_new(struct tide_slice text, bool is_for_logs,
                                  struct tide_arena *arena, struct tide_template **out,
                                  struct tide_diag *diag)
{
    const size_t len = text.len;
    struct tide_template *t;
    enum tide_err err;

    if (text.len > TIDE_TEMPLATE_BYTES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "the template has %zu bytes, at most %u are accepted", text.len,
                             TIDE_TEMPLATE_BYTES_MAX);
    t = tide_arena_new_array(arena, 1, sizeof(*t));
    text = tide_arena_copy(arena, text);
    if (t == NULL || text.len != len)
        return TIDE_ERR_NO_MEMORY;
    t->arena = arena;
    t->is_for_logs = is_for_logs;
    err = tide__template_parse(text, t, diag);
    if (err == TIDE_OK)
        *out = t;
    return err;
}

enum tide_err tide_template_new(struct tide_slice text, struct tide_arena *arena,
                                struct tide_template **out, struct tide_diag *diag)
{
    return template_new(text, false, arena, out, diag);
}

enum tide_err tide_template_new_for_logs(struct tide_slice text, struct tide_arena *arena,
                                         struct tide_template **out, struct tide_diag *diag)
{
    return template_new(text, true, arena, out, diag);
}

bool tide_template_reads_store(const struct tide_template *t)
{
    return t->reads_store;
}

const struct tide_template_inputs *tide_template_inputs(const struct tide_template *t)
{
    return &t->inputs;
}

static bool is_function(const struct tide__operand *operand, const char *name)
{
    return operand->kind == TIDE__OPERAND_FUNCTION && operand->field_count == 0 &&
           strcmp(operand->function->name, name) == 0;
}

/* Gets the part that an action prints. Returns false if it is none of those that have a kind. */
static bool part_of_action(const struct tide__pipe *pipe, struct tide_template_part *out)
{
    const struct tide__operand *operands;
    size_t count;

    if (pipe->variable_count > 0 || pipe->command_count != 1)
        return false;
    operands = pipe->commands[0].operands;
    count = pipe->commands[0].operand_count;
    if (count == 1 && operands[0].kind == TIDE__OPERAND_DOT && operands[0].field_count == 1)
        *out = (struct tide_template_part){TIDE_TEMPLATE_LABEL, operands[0].fields[0]};
    else if (count == 1 && is_function(&operands[0], "__line__"))
        *out = (struct tide_template_part){.kind = TIDE_TEMPLATE_LINE};
    else if (count == 3 && is_function(&operands[0], "contains") &&
             operands[1].kind == TIDE__OPERAND_STRING && operands[1].field_count == 0 &&
             is_function(&operands[2], "__line__"))
        *out = (struct tide_template_part){TIDE_TEMPLATE_LINE_CONTAINS, operands[1].text};
    else
        return false;
    return true;
}

bool tide_template_parts(const struct tide_template *t, struct tide_template_part *parts,
                         size_t count_max, size_t *count)
{
    *count = 0;
    for (const struct tide__node *node = t->root; node != NULL; node = node->next) {
        struct tide_template_part part = {TIDE_TEMPLATE_TEXT, node->text};

        if (node->kind == TIDE__NODE_TEXT && node->text.len == 0)
            continue;
        if (*count == count_max ||
            (node->kind != TIDE__NODE_TEXT &&
             (node->kind != TIDE__NODE_ACTION || !part_of_action(node->pipe, &part))))
            return false;
        parts[(*count)++] = part;
    }
    return t->named == NULL;
}

struct tide_template_runner *tide_template_runner_new(void)
{
    struct tide_template_runner *runner = tide_mem_new(sizeof(*runner));

    if (runner == NULL)
        return NULL;
    runner->arena = tide_arena_new(MEMORY_BYTES_MAX);
    if (runner->arena != NULL)
        return runner;
    tide_mem_free(runner);
    return NULL;
}

void tide_template_runner_free(struct tide_template_runner *runner)
{
    if (runner == NULL)
        return;
    for (size_t i = 0; i < TIDE__REGEX_CACHE_COUNT; i++) {
        tide_buf_deinit(&runner->regexes[i].pattern);
        tide_regex_free(runner->regexes[i].regex);
    }
    tide__zone_cache_clear(&runner->zones);
    tide_json_reader_free(runner->json);
    tide_buf_deinit(&runner->spare);
    tide_arena_free(runner->arena);
    tide_mem_free(runner);
}

size_t tide_template_runner_bytes(const struct tide_template_runner *runner)
{
    return tide_arena_bytes(runner->arena) + runner->spare.capacity;
}

enum tide_err tide_template_run(const struct tide_template *t,
                                const struct tide_template_data *data, struct tide_buf *out,
                                struct tide_diag *diag)
{
    const struct tide__value dot = {.kind = TIDE__VALUE_DATA, .u.data = data};
    struct tide__run run = {.t = t,
                            .data = data,
                            .runner = tide_template_runner_new(),
                            .out = out,
                            .out_start = out->len,
                            .diag = diag};
    enum tide_err err;

    if (run.runner == NULL)
        return TIDE_ERR_NO_MEMORY;
    run.arena = run.runner->arena;
    err = tide__run_template(&run, &dot);
    tide_template_runner_free(run.runner);
    return err;
}

enum tide_err tide_template_run_for_log(struct tide_template_runner *runner,
                                        const struct tide_template *t,
                                        const struct tide_template_entry *entry,
                                        struct tide_buf *out, size_t *steps, struct tide_diag *diag)
{
    const struct tide__value dot = {.kind = TIDE__VALUE_LABELS, .u.labels = entry->labels};
    const struct tide_template_data data = {.canceled = entry->canceled,
                                            .deadline_mono_ms = entry->deadline_mono_ms};
    struct tide__run run = {.t = t,
                            .data = &data,
                            .entry = entry,
                            .runner = runner,
                            .arena = runner->arena,
                            .out = out,
                            .out_start = out->len,
                            .diag = diag,
                            .clock_steps = TIDE__CLOCK_STEPS};
    enum tide_err err;

    tide_arena_reuse(runner->arena);
    err = tide__run_template(&run, &dot);
    *steps = run.steps;
    return err;
}
