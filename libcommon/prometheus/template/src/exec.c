#include "exec_private.h"
#include "tree_private.h"

#include "tide/base/clock.h"

#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>

/* Limits of one run. Templates come from users, and loops multiply. */
#define STEPS_MAX 1000000
/* Maximum number of lists and pipes in each other, through all calls of templates. It bounds the
 * stack. */
#define DEPTH_MAX 200

struct tide__variable {
    struct tide_slice name;
    struct tide__value value;
    struct tide__variable *next;
};

/* How a list of nodes ended. */
enum flow { FLOW_ON, FLOW_BREAK, FLOW_CONTINUE };

static enum tide_err run_pipe(struct tide__run *run, const struct tide__pipe *pipe,
                              const struct tide__value *dot, struct tide__value *out);
static enum tide_err run_list(struct tide__run *run, const struct tide__node *node,
                              const struct tide__value *dot, enum flow *flow);

struct tide__named *tide__template_find(const struct tide_template *t, struct tide_slice name)
{
    for (struct tide__named *named = t->named; named != NULL; named = named->next)
        if (tide_slice_eq(named->name, name))
            return named;
    return NULL;
}

enum tide_err tide__run_fail(struct tide__run *run, const char *format, ...)
{
    char text[256];
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    return tide_diag_err(run->diag, TIDE_ERR_EXECUTION, "%s", text);
}

struct tide_buf tide__run_buffer(struct tide__run *run)
{
    struct tide_buf buffer = run->runner->spare;

    run->runner->spare = (struct tide_buf){0};
    tide_buf_reset(&buffer);
    return buffer;
}

static void keep_buffer(struct tide__run *run, struct tide_buf *buffer)
{
    tide_buf_deinit(&run->runner->spare);
    run->runner->spare = *buffer;
    *buffer = (struct tide_buf){0};
}

enum tide_err tide__run_text(struct tide__run *run, struct tide_buf *from, struct tide__value *out)
{
    struct tide_slice text = tide_arena_copy(run->arena, tide_buf_view(from));
    bool failed = tide__text_is_full(from) || (text.ptr == NULL && from->len > 0);

    keep_buffer(run, from);
    *out = (struct tide__value){.kind = TIDE__VALUE_STRING, .u.text = text};
    return failed ? tide__run_fail(run, "the template needs too much memory") : TIDE_OK;
}

enum tide_err tide__run_count(struct tide__run *run, size_t steps)
{
    const struct tide_template_data *data = run->data;

    if (data->canceled != NULL && atomic_load_explicit(data->canceled, memory_order_relaxed))
        return TIDE_ERR_CANCELED;
    run->steps += steps;
    if (run->steps > STEPS_MAX)
        return tide__run_fail(run, "the template takes more than %d steps", STEPS_MAX);
    if (run->out->len - run->out_start > TIDE_TEMPLATE_OUTPUT_BYTES_MAX)
        return tide__run_fail(run, "the text is longer than %u bytes",
                              TIDE_TEMPLATE_OUTPUT_BYTES_MAX);
    if (data->deadline_mono_ms == 0 || run->steps < run->clock_steps)
        return TIDE_OK;
    run->clock_steps = run->steps + TIDE__CLOCK_STEPS;
    if (tide_clock_mono_ms() >= data->deadline_mono_ms)
        return tide_diag_err(run->diag, TIDE_ERR_TIMEOUT, "the time for templates is over");
    return TIDE_OK;
}

/* Begins a list or a pipe. The caller lowers run->depth at its end, also after an error. */
static enum tide_err descend(struct tide__run *run)
{
    if (++run->depth > DEPTH_MAX)
        return tide__run_fail(run, "exceeded maximum template depth (%d)", DEPTH_MAX);
    return TIDE_OK;
}

/* Returns the steps that it counts to read a value once. */
static size_t steps_of(const struct tide__value *v)
{
    if (v->kind == TIDE__VALUE_LABELS)
        return 1 + v->u.labels.count * sizeof(struct tide_slice) / TIDE__STEP_BYTES;
    return v->kind == TIDE__VALUE_STRING ? 1 + v->u.text.len / TIDE__STEP_BYTES : 1;
}

/* ---- Fields ---- */

/* Replaces a value by one of its fields, or by the result of a method without arguments. */
static enum tide_err take_field(struct tide__run *run, struct tide_slice name,
                                struct tide__value *v)
{
    struct tide__value field;
    const char *known;

    if (v->kind == TIDE__VALUE_NIL)
        return tide__run_fail(run, "nil data; no entry for key \"%.*s\"", TIDE_SLICE_ARGS(name));
    if (tide__value_is_map(v)) {
        run->steps += steps_of(v) - 1;
        *v = tide__value_lookup(v, name);
        return TIDE_OK;
    }
    for (size_t i = 0; (known = tide__value_field(v, i, &field)) != NULL; i++)
        if (tide_slice_eq(name, tide_slice_str(known))) {
            *v = field;
            return TIDE_OK;
        }
    return tide__method_call(run, name, NULL, 0, v);
}

/* ---- Expressions ---- */

static struct tide__variable *find_variable(struct tide__run *run, struct tide_slice name)
{
    struct tide__variable *v = run->variables;
    size_t bytes = 0;

    for (; v != NULL && !tide_slice_eq(v->name, name); v = v->next)
        bytes += 16 + name.len;
    run->steps += bytes / TIDE__STEP_BYTES;
    return v;
}

static enum tide_err set_variable(struct tide__run *run, struct tide_slice name,
                                  const struct tide__value *value)
{
    struct tide__variable *variable = tide_arena_new_array(run->arena, 1, sizeof(*variable));

    if (variable == NULL)
        return tide__run_fail(run, "the template needs too much memory");
    *variable = (struct tide__variable){name, *value, run->variables};
    run->variables = variable;
    return TIDE_OK;
}

static enum tide_err run_operand(struct tide__run *run, const struct tide__operand *operand,
                                 const struct tide__value *dot, struct tide__value *out)
{
    const struct tide__variable *variable;
    enum tide_err err = tide__run_count(run, 1 + operand->field_count);

    *out = (struct tide__value){0};
    if (err != TIDE_OK)
        return err;
    switch (operand->kind) {
    case TIDE__OPERAND_DOT:
        *out = *dot;
        break;
    case TIDE__OPERAND_NIL:
        break;
    case TIDE__OPERAND_BOOL:
    case TIDE__OPERAND_INT:
        out->kind = operand->kind == TIDE__OPERAND_INT ? TIDE__VALUE_INT : TIDE__VALUE_BOOL;
        out->u.integer = operand->integer;
        break;
    case TIDE__OPERAND_FLOAT:
        *out = (struct tide__value){.kind = TIDE__VALUE_FLOAT, .u.number = operand->number};
        break;
    case TIDE__OPERAND_STRING:
        *out = (struct tide__value){.kind = TIDE__VALUE_STRING, .u.text = operand->text};
        break;
    case TIDE__OPERAND_VARIABLE:
        variable = find_variable(run, operand->text);
        if (variable == NULL)
            return tide__run_fail(run, "undefined variable: %.*s", TIDE_SLICE_ARGS(operand->text));
        *out = variable->value;
        break;
    case TIDE__OPERAND_PIPE:
        err = run_pipe(run, operand->pipe, dot, out);
        break;
    case TIDE__OPERAND_FUNCTION: /* Without arguments. */
        if (operand->function->args_min > 0)
            return tide__run_fail(run, "wrong number of args for %s: want at least %zu got 0",
                                  operand->function->name, operand->function->args_min);
        run->function = operand->function;
        err = operand->function->call(run, NULL, 0, out);
        break;
    }
    for (size_t i = 0; i < operand->field_count && err == TIDE_OK; i++)
        err = take_field(run, operand->fields[i], out);
    return err;
}

/* Evaluates the arguments of `and` and `or` up to the one that decides. */
static enum tide_err run_and_or(struct tide__run *run, const struct tide__command *command,
                                const struct tide__value *dot, const struct tide__value *last,
                                struct tide__value *out)
{
    bool is_or = command->operands[0].function->name[0] == 'o';
    size_t count = command->operand_count - 1;

    for (size_t i = 0; i < count; i++) {
        enum tide_err err = run_operand(run, &command->operands[i + 1], dot, out);

        if (err != TIDE_OK || tide__value_truth(out) == is_or)
            return err;
    }
    if (last != NULL)
        *out = *last;
    return TIDE_OK;
}

/* Evaluates the arguments of a command, into the memory of the run. */
static enum tide_err run_arguments(struct tide__run *run, const struct tide__command *command,
                                   const struct tide__value *dot, const struct tide__value *last,
                                   struct tide__value **out, size_t *count)
{
    struct tide__value *args =
        tide_arena_new_array(run->arena, command->operand_count, sizeof(*args));
    enum tide_err err = TIDE_OK;

    if (args == NULL)
        return tide__run_fail(run, "the template needs too much memory");
    *out = args;
    for (size_t i = 1; i < command->operand_count && err == TIDE_OK; i++)
        err = run_operand(run, &command->operands[i], dot, &args[(*count)++]);
    if (last != NULL)
        args[(*count)++] = *last;
    for (size_t i = 0; i < *count && err == TIDE_OK; i++)
        err = tide__run_count(run, steps_of(&args[i]));
    return err;
}

/* Calls the last field of an operand as a method: `$time.Format "15:04"`. */
static enum tide_err run_method(struct tide__run *run, struct tide__operand of,
                                const struct tide__value *dot, const struct tide__value *args,
                                size_t count, struct tide__value *out)
{
    const struct tide_slice name = of.fields[--of.field_count];
    const enum tide_err err = run_operand(run, &of, dot, out);

    return err == TIDE_OK ? tide__method_call(run, name, args, count, out) : err;
}

/* Runs a command. `last` is the value of the command before it in the pipe, or NULL. */
static enum tide_err run_command(struct tide__run *run, const struct tide__command *command,
                                 const struct tide__value *dot, const struct tide__value *last,
                                 struct tide__value *out)
{
    const struct tide__operand *first = &command->operands[0];
    const struct tide__builtin *function = first->function;
    struct tide__value *args = NULL;
    size_t count = 0;
    enum tide_err err;

    if (first->kind == TIDE__OPERAND_NIL)
        return tide__run_fail(run, "nil is not a command");
    if (command->operand_count == 1 && last == NULL)
        return run_operand(run, first, dot, out);
    if (first->field_count == 0 && first->kind != TIDE__OPERAND_FUNCTION)
        return tide__run_fail(run, "can't give an argument to a value that is no function");
    if (first->field_count == 0 && function->call == tide__builtin_and_or)
        return run_and_or(run, command, dot, last, out);
    err = run_arguments(run, command, dot, last, &args, &count);
    if (err != TIDE_OK)
        return err;
    if (first->field_count > 0)
        return run_method(run, *first, dot, args, count, out);
    if (count < function->args_min || count > function->args_max)
        return tide__run_fail(run, "wrong number of args for %s: got %zu", function->name, count);
    run->function = function;
    return function->call(run, args, count, out);
}

/* Declares or assigns variable i of a pipe. */
static enum tide_err bind(struct tide__run *run, const struct tide__pipe *pipe, size_t i,
                          const struct tide__value *value)
{
    struct tide__variable *variable;

    if (!pipe->assigns)
        return set_variable(run, pipe->variables[i], value);
    variable = find_variable(run, pipe->variables[i]);
    if (variable == NULL)
        return tide__run_fail(run, "undefined variable: %.*s", TIDE_SLICE_ARGS(pipe->variables[i]));
    variable->value = *value;
    return TIDE_OK;
}

/* Runs the commands of a pipe, and sets its variables to the result. */
static enum tide_err run_pipe(struct tide__run *run, const struct tide__pipe *pipe,
                              const struct tide__value *dot, struct tide__value *out)
{
    struct tide__value value = {0};
    enum tide_err err = descend(run);

    for (size_t i = 0; i < pipe->command_count && err == TIDE_OK; i++) {
        const struct tide__value last = value;

        err = run_command(run, &pipe->commands[i], dot, i == 0 ? NULL : &last, &value);
    }
    for (size_t i = 0; i < pipe->variable_count && err == TIDE_OK; i++)
        err = bind(run, pipe, i, &value);
    run->depth--;
    *out = value;
    return err;
}

/* ---- Nodes ---- */

static enum tide_err print_action(struct tide__run *run, const struct tide__value *value)
{
    struct tide_buf text = tide__run_buffer(run);
    bool failed;

    if (value->kind == TIDE__VALUE_STRING)
        tide_buf_slice(&text, value->u.text);
    else
        tide__value_show(value, &text);
    failed = tide__text_is_full(&text);
    tide_buf_slice(run->out, tide_buf_view(&text));
    keep_buffer(run, &text);
    return failed ? tide__run_fail(run, "the template needs too much memory") : TIDE_OK;
}

/* Moves to the next element of a map or list, or to the next number below an integer. */
static bool next_item(const struct tide__value *v, struct tide__element *element)
{
    if (v->kind != TIDE__VALUE_INT)
        return v->kind != TIDE__VALUE_NIL && tide__value_next(v, element);
    if ((int64_t)element->count >= v->u.integer)
        return false;
    element->value = tide__int(TIDE__INT, (int64_t)element->count++);
    return true;
}

/* Sets the variables of a loop, which its pipe has declared. */
static enum tide_err bind_item(struct tide__run *run, const struct tide__pipe *pipe,
                               const struct tide__value *of, const struct tide__element *element)
{
    for (size_t i = 0; i < pipe->variable_count; i++) {
        struct tide__value value = i + 1 < pipe->variable_count ? element->key : element->value;
        struct tide__variable *variable = find_variable(run, pipe->variables[i]);

        if (i + 1 < pipe->variable_count && of->kind == TIDE__VALUE_ARGS) {
            value.u.text = tide_arena_copy(run->arena, value.u.text);
            if (value.u.text.ptr == NULL)
                return tide__run_fail(run, "the template needs too much memory");
        }
        if (variable != NULL)
            variable->value = value;
    }
    return TIDE_OK;
}

static enum tide_err run_range(struct tide__run *run, const struct tide__node *node,
                               const struct tide__value *dot, enum flow *flow)
{
    struct tide__value value = {0};
    struct tide__element element = {0};
    enum tide_err err = run_pipe(run, node->pipe, dot, &value);

    if (err != TIDE_OK)
        return err;
    if (value.kind == TIDE__VALUE_INT && node->pipe->variable_count > 1)
        return tide__run_fail(run, "can't use an integer to iterate over more than one variable");
    if (value.kind != TIDE__VALUE_INT && value.kind != TIDE__VALUE_NIL &&
        tide__value_count(&value) == SIZE_MAX)
        return tide__run_fail(run, "range can't iterate over a value of type %s",
                              tide__value_type(&value));
    while (err == TIDE_OK && *flow != FLOW_BREAK && next_item(&value, &element)) {
        *flow = FLOW_ON;
        err = tide__run_count(run, 1);
        if (err == TIDE_OK)
            err = bind_item(run, node->pipe, &value, &element);
        if (err == TIDE_OK)
            err = run_list(run, node->body, &element.value, flow);
    }
    if (element.count == 0)
        err = run_list(run, node->otherwise, dot, flow);
    /* In `else`, a break ends this loop, but a continue belongs to the one around it. */
    if (element.count > 0 || *flow == FLOW_BREAK)
        *flow = FLOW_ON;
    return err;
}

static enum tide_err run_named(struct tide__run *run, const struct tide__node *node,
                               const struct tide__value *dot)
{
    const struct tide__named *named = tide__template_find(run->t, node->text);
    struct tide__variable *before;
    struct tide__value value = {0};
    enum flow flow = FLOW_ON;
    enum tide_err err =
        tide__run_count(run, run->t->named_count * (16 + node->text.len) / TIDE__STEP_BYTES);

    if (err == TIDE_OK && node->pipe != NULL)
        err = run_pipe(run, node->pipe, dot, &value);
    if (err != TIDE_OK)
        return err;
    if (named == NULL)
        return tide__run_fail(run, "template \"%.*s\" not defined", TIDE_SLICE_ARGS(node->text));
    before = run->variables;
    run->variables = NULL;
    err = set_variable(run, TIDE_SLICE("$"), &value);
    if (err == TIDE_OK)
        err = run_list(run, named->body, &value, &flow);
    run->variables = before;
    return err;
}

/* Runs `if` or `with`. A chain of `else if` is a loop, so it may have any length. */
static enum tide_err run_branch(struct tide__run *run, const struct tide__node *node,
                                const struct tide__value *dot, enum flow *flow)
{
    for (;; node = node->chained) {
        struct tide__value value = {0};
        const enum tide_err err = run_pipe(run, node->pipe, dot, &value);

        if (err != TIDE_OK)
            return err;
        if (tide__value_truth(&value))
            return run_list(run, node->body, node->kind == TIDE__NODE_WITH ? &value : dot, flow);
        if (node->chained == NULL)
            return run_list(run, node->otherwise, dot, flow);
    }
}

static enum tide_err run_node(struct tide__run *run, const struct tide__node *node,
                              const struct tide__value *dot, enum flow *flow)
{
    struct tide__variable *before = run->variables;
    struct tide__value value = {0};
    enum tide_err err;

    switch (node->kind) {
    case TIDE__NODE_TEXT:
        tide_buf_slice(run->out, node->text);
        return TIDE_OK;
    case TIDE__NODE_ACTION:
        err = run_pipe(run, node->pipe, dot, &value);
        if (err == TIDE_OK && node->pipe->variable_count == 0)
            err = print_action(run, &value);
        return err;
    case TIDE__NODE_BREAK:
        *flow = FLOW_BREAK;
        return TIDE_OK;
    case TIDE__NODE_CONTINUE:
        *flow = FLOW_CONTINUE;
        return TIDE_OK;
    case TIDE__NODE_TEMPLATE:
        return run_named(run, node, dot);
    case TIDE__NODE_RANGE:
        err = run_range(run, node, dot, flow);
        break;
    default:
        err = run_branch(run, node, dot, flow);
    }
    run->variables = before;
    return err;
}

static enum tide_err run_list(struct tide__run *run, const struct tide__node *node,
                              const struct tide__value *dot, enum flow *flow)
{
    struct tide__variable *before = run->variables;
    enum tide_err err = descend(run);

    for (; node != NULL && err == TIDE_OK && *flow == FLOW_ON; node = node->next) {
        err = run_node(run, node, dot, flow);
        if (err == TIDE_OK)
            err = tide__run_count(run, 1);
    }
    run->depth--;
    run->variables = before;
    return err;
}

enum tide_err tide__run_template(struct tide__run *run, const struct tide__value *dot)
{
    /* The fields of an alert's data, in their order. */
    static const char *const names[] = {"$labels", "$externalLabels", "$externalURL", "$value"};
    struct tide__value value = {0};
    enum flow flow = FLOW_ON;
    enum tide_err err = set_variable(run, TIDE_SLICE("$"), dot);

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]) && err == TIDE_OK; i++)
        if (tide__value_field(dot, i, &value) != NULL)
            err = set_variable(run, tide_slice_str(names[i]), &value);
    if (err == TIDE_OK)
        err = run_list(run, run->t->root, dot, &flow);
    return err == TIDE_OK ? tide_buf_ok(run->out) : err;
}
