/* Parses a template into a syntax tree. */
#include "tree_private.h"

#include "exec_private.h"
#include "lex_private.h"

#include "tide/base/mem.h"

#include <ctype.h>

/* Maximum number of variables in a scope, and of named templates. Both are searched one by one. */
#define NAMES_MAX 1000

struct parser {
    struct tide__scan lexer;
    struct tide__token token; /* The current one, in an action. */
    struct tide_template *out;
    /* The variables in scope, for messages about unknown ones. */
    struct tide_slice *variables;
    size_t variable_count;
    size_t variable_capacity;
    size_t variable_first; /* Those before it belong to the templates around a `define`. */
    size_t depth;
    bool begins_range; /* The next pipe is that of a loop. */
    size_t ranges;     /* Loops around the current node. */
};

/* How a list of nodes ended. */
enum list_end { LIST_OF_TEXT, LIST_END, LIST_ELSE };

static enum tide_err parse_list(struct parser *p, struct tide__node **out, enum list_end *end);
static enum tide_err parse_pipe(struct parser *p, char close, struct tide__pipe **out);

static enum tide_err next(struct parser *p)
{
    p->token = tide__template_token(&p->lexer);
    if (p->token.kind != TIDE__TOKEN_ERROR)
        return TIDE_OK;
    return p->lexer.no_memory ? TIDE_ERR_NO_MEMORY : TIDE_ERR_INVALID;
}

static bool is_sign(const struct parser *p, char sign)
{
    return p->token.kind == TIDE__TOKEN_SIGN && p->token.sign == sign;
}

static bool is_word(const struct parser *p, const char *word)
{
    return p->token.kind == TIDE__TOKEN_WORD && tide_slice_eq(p->token.text, tide_slice_str(word));
}

static enum tide_err unexpected(struct parser *p, const char *where)
{
    struct tide_slice text = p->token.text;

    if (p->token.kind == TIDE__TOKEN_END)
        return tide__template_fail(&p->lexer, "unexpected end of action in %s", where);
    if (p->token.kind == TIDE__TOKEN_SIGN)
        return tide__template_fail(&p->lexer, "unexpected \"%c\" in %s", p->token.sign, where);
    return tide__template_fail(&p->lexer, "unexpected \"%.*s\" in %s", TIDE_SLICE_ARGS(text),
                               where);
}

/* ---- Variables ---- */

static enum tide_err declare(struct parser *p, struct tide_slice name)
{
    void *variables = p->variables;
    enum tide_err err;

    if (p->variable_count == NAMES_MAX)
        return tide__template_fail(&p->lexer, "more than %d variables", NAMES_MAX);
    err = tide_mem_grow(&variables, &p->variable_capacity, p->variable_count + 1,
                        sizeof(*p->variables));
    if (err != TIDE_OK)
        return err;
    p->variables = variables;
    p->variables[p->variable_count++] = name;
    return TIDE_OK;
}

static bool is_declared(const struct parser *p, struct tide_slice name)
{
    for (size_t i = p->variable_first; i < p->variable_count; i++)
        if (tide_slice_eq(p->variables[i], name))
            return true;
    return false;
}

/* ---- Expressions ---- */

/* Appends an item to an array in the arena. Returns NULL if there is no memory. */
static void *append(struct parser *p, void **array, size_t *count, size_t bytes_each)
{
    /* The capacity is the next power of two, so that it need not be stored. */
    if ((*count & (*count - 1)) == 0) {
        void *larger =
            tide_arena_new_array(p->out->arena, *count == 0 ? 1 : 2 * *count, bytes_each);

        if (larger == NULL)
            return NULL;
        tide_copy(larger, *array, *count * bytes_each);
        *array = larger;
    }
    return (uint8_t *)*array + bytes_each * (*count)++;
}

static enum tide_err parse_fields(struct parser *p, struct tide__operand *operand)
{
    while (p->token.kind == TIDE__TOKEN_FIELD && !p->token.spaced) {
        void *fields = operand->fields;
        struct tide_slice *field =
            append(p, &fields, &operand->field_count, sizeof(*operand->fields));
        enum tide_err err;

        if (field == NULL)
            return TIDE_ERR_NO_MEMORY;
        operand->fields = fields;
        *field = p->token.text;
        err = next(p);
        if (err != TIDE_OK)
            return err;
    }
    return TIDE_OK;
}

static enum tide_err parse_word(struct parser *p, struct tide__operand *out)
{
    if (is_word(p, "true") || is_word(p, "false")) {
        *out = (struct tide__operand){.kind = TIDE__OPERAND_BOOL, .integer = is_word(p, "true")};
        return next(p);
    }
    if (is_word(p, "nil")) {
        *out = (struct tide__operand){.kind = TIDE__OPERAND_NIL};
        return next(p);
    }
    *out = (struct tide__operand){.kind = TIDE__OPERAND_FUNCTION,
                                  .function = tide__template_builtin(p->token.text)};
    if (out->function == NULL)
        out->function = p->out->is_for_logs ? tide__loki_function(p->token.text)
                                            : tide__template_function(p->token.text);
    p->out->inputs.line = p->out->inputs.line || is_word(p, "__line__");
    p->out->inputs.timestamp = p->out->inputs.timestamp || is_word(p, "__timestamp__");
    p->out->reads_store = p->out->reads_store || is_word(p, "query") || is_word(p, "logs");
    /* `date` takes a value that is no time for the present. */
    p->out->inputs.clock = p->out->inputs.clock || is_word(p, "now") || is_word(p, "date");
    if (out->function == NULL)
        return tide__template_fail(&p->lexer, "function \"%.*s\" not defined",
                                   TIDE_SLICE_ARGS(p->token.text));
    return next(p);
}

/* Notes which labels an operand that begins with this token may read. */
static enum tide_err note_input(struct parser *p, const struct tide__token *token)
{
    struct tide_template_inputs *inputs = &p->out->inputs;
    void *labels = inputs->labels;
    struct tide_slice *label;

    if (token->kind == TIDE__TOKEN_DOT ||
        (token->kind == TIDE__TOKEN_VARIABLE && tide_slice_eq(token->text, TIDE_SLICE("$"))))
        inputs->all_labels = true;
    if (token->kind != TIDE__TOKEN_FIELD || !p->out->is_for_logs)
        return TIDE_OK;
    label = append(p, &labels, &inputs->label_count, sizeof(*label));
    if (label == NULL)
        return TIDE_ERR_NO_MEMORY;
    inputs->labels = labels;
    *label = token->text;
    return TIDE_OK;
}

/* Parses an operand, whose first token is the current one. *found is false if there is none. */
static enum tide_err parse_operand(struct parser *p, struct tide__operand *out, bool *found)
{
    struct tide__token token = p->token;
    struct tide__pipe *pipe = NULL;
    enum tide_err err = note_input(p, &token);

    if (err != TIDE_OK)
        return err;
    *found = true;
    *out = (struct tide__operand){
        .integer = token.integer, .number = token.number, .text = token.text};
    switch (token.kind) {
    case TIDE__TOKEN_WORD:
        err = parse_word(p, out);
        break;
    case TIDE__TOKEN_FIELD:
        /* `.a.b` is the dot with fields. */
        p->token.spaced = false;
        out->kind = TIDE__OPERAND_DOT;
        return parse_fields(p, out);
    case TIDE__TOKEN_VARIABLE:
        out->kind = TIDE__OPERAND_VARIABLE;
        if (!is_declared(p, token.text))
            return tide__template_fail(&p->lexer, "undefined variable \"%.*s\"",
                                       TIDE_SLICE_ARGS(token.text));
        err = next(p);
        break;
    case TIDE__TOKEN_DOT:
        out->kind = TIDE__OPERAND_DOT;
        return next(p);
    case TIDE__TOKEN_INT:
        out->kind = TIDE__OPERAND_INT;
        return next(p);
    case TIDE__TOKEN_FLOAT:
        out->kind = TIDE__OPERAND_FLOAT;
        return next(p);
    case TIDE__TOKEN_STRING:
        out->kind = TIDE__OPERAND_STRING;
        return next(p);
    default:
        if (!is_sign(p, '(')) {
            *found = false;
            return TIDE_OK;
        }
        err = next(p);
        if (err == TIDE_OK)
            err = parse_pipe(p, ')', &pipe);
        out->kind = TIDE__OPERAND_PIPE;
        out->pipe = pipe;
        break;
    }
    return err != TIDE_OK ? err : parse_fields(p, out);
}

static enum tide_err parse_command(struct parser *p, struct tide__command *out)
{
    for (;;) {
        struct tide__operand operand;
        void *operands = out->operands;
        struct tide__operand *slot;
        bool found;
        enum tide_err err = parse_operand(p, &operand, &found);

        if (err != TIDE_OK)
            return err;
        if (!found)
            break;
        slot = append(p, &operands, &out->operand_count, sizeof(*slot));
        if (slot == NULL)
            return TIDE_ERR_NO_MEMORY;
        out->operands = operands;
        *slot = operand;
        if (!p->token.spaced && p->token.kind != TIDE__TOKEN_END && !is_sign(p, '|') &&
            !is_sign(p, ')'))
            return unexpected(p, "operand");
    }
    if (out->operand_count == 0)
        return tide__template_fail(&p->lexer, "missing value for command");
    return TIDE_OK;
}

/* Parses `$x :=`, `$x =` or `$i, $x :=`, if the pipe begins so. */
static enum tide_err parse_declaration(struct parser *p, bool allows_two, struct tide__pipe *pipe)
{
    struct tide__scan before = p->lexer;
    const struct tide__token first = p->token;
    enum tide_err err = next(p);

    pipe->variables[pipe->variable_count++] = first.text;
    if (err == TIDE_OK && is_sign(p, ',')) {
        if (!allows_two)
            return tide__template_fail(&p->lexer, "too many declarations");
        err = next(p);
        if (err == TIDE_OK && p->token.kind != TIDE__TOKEN_VARIABLE)
            return unexpected(p, "range");
        pipe->variables[pipe->variable_count++] = p->token.text;
        if (err == TIDE_OK)
            err = next(p);
    }
    if (err != TIDE_OK)
        return err;
    if (is_sign(p, ':') || is_sign(p, '=')) {
        pipe->assigns = is_sign(p, '=');
        return next(p);
    }
    if (pipe->variable_count > 1)
        return unexpected(p, "range");
    pipe->variable_count = 0; /* The variable is an operand. */
    p->lexer = before;
    p->token = first;
    return TIDE_OK;
}

static bool is_constant(const struct tide__operand *operand)
{
    return operand->kind != TIDE__OPERAND_FUNCTION && operand->kind != TIDE__OPERAND_VARIABLE &&
           operand->kind != TIDE__OPERAND_PIPE && operand->field_count == 0;
}

static bool is_close(const struct parser *p, char close)
{
    return close == 0 ? p->token.kind == TIDE__TOKEN_END : is_sign(p, close);
}

/* Parses the commands of a pipe. The last one may be followed by a bar. */
static enum tide_err parse_commands(struct parser *p, char close, struct tide__pipe *pipe)
{
    enum tide_err err;

    do {
        void *commands = pipe->commands;
        struct tide__command *command =
            append(p, &commands, &pipe->command_count, sizeof(*command));

        if (command == NULL)
            return TIDE_ERR_NO_MEMORY;
        pipe->commands = commands;
        err = parse_command(p, command);
        if (err == TIDE_OK && pipe->command_count > 1 && command->operands != NULL &&
            is_constant(command->operands))
            return tide__template_fail(&p->lexer, "non executable command in pipeline stage %zu",
                                       pipe->command_count);
        if (err != TIDE_OK || !is_sign(p, '|'))
            break;
        err = next(p);
    } while (err == TIDE_OK && !is_close(p, close));
    return err;
}

/* Parses a pipe and its end: ')', or 0 for the end of the action. */
static enum tide_err parse_pipe(struct parser *p, char close, struct tide__pipe **out)
{
    struct tide__pipe *pipe = tide_arena_new_array(p->out->arena, 1, sizeof(*pipe));
    enum tide_err err = TIDE_OK;

    if (pipe == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (++p->depth > TIDE__TEMPLATE_DEPTH_MAX)
        return tide__template_fail(&p->lexer, "the template is nested too deeply");
    if (p->token.kind == TIDE__TOKEN_VARIABLE)
        err = parse_declaration(p, p->begins_range, pipe);
    p->begins_range = false;
    for (size_t i = 0; i < pipe->variable_count && err == TIDE_OK; i++)
        if (!pipe->assigns || !is_declared(p, pipe->variables[i]))
            err = declare(p, pipe->variables[i]);
    if (err == TIDE_OK)
        err = parse_commands(p, close, pipe);
    if (err == TIDE_OK && !is_close(p, close))
        err = unexpected(p, "operand");
    p->depth--;
    *out = pipe;
    return err == TIDE_OK && close != 0 ? next(p) : err;
}

/* ---- Nodes ---- */

static enum tide_err end_action(struct parser *p, const char *where)
{
    enum tide_err err = next(p);

    if (err == TIDE_OK && p->token.kind != TIDE__TOKEN_END)
        return unexpected(p, where);
    return err;
}

/* Parses the pipe that follows `if`, `with` or `range`, and the nodes up to `else` or `end`. */
static enum tide_err parse_branch(struct parser *p, struct tide__node *node, enum list_end *end)
{
    const bool is_range = node->kind == TIDE__NODE_RANGE;
    struct tide__pipe *pipe = NULL;
    enum tide_err err = next(p);

    p->begins_range = is_range;
    if (err == TIDE_OK)
        err = parse_pipe(p, 0, &pipe);
    if (err != TIDE_OK)
        return err;
    node->pipe = pipe;
    p->ranges += is_range;
    err = parse_list(p, &node->body, end);
    p->ranges -= is_range;
    return err == TIDE_OK && *end == LIST_ELSE ? next(p) : err;
}

/* Parses what follows `if`, `with` or `range`, up to its `end`. */
static enum tide_err parse_block(struct parser *p, struct tide__node *node)
{
    const size_t variables = p->variable_count;
    const char *word = node->kind == TIDE__NODE_IF ? "if" : "with";
    enum list_end end = LIST_END;
    enum tide_err err = parse_branch(p, node, &end);

    while (err == TIDE_OK && end == LIST_ELSE && node->kind != TIDE__NODE_RANGE &&
           is_word(p, word)) {
        node->chained = tide_arena_new_array(p->out->arena, 1, sizeof(*node));
        if (node->chained == NULL)
            return TIDE_ERR_NO_MEMORY;
        node->chained->kind = node->kind;
        node = node->chained;
        err = parse_branch(p, node, &end);
    }
    if (err == TIDE_OK && end == LIST_ELSE)
        err = p->token.kind == TIDE__TOKEN_END ? parse_list(p, &node->otherwise, &end)
                                               : unexpected(p, "else");
    if (err == TIDE_OK && end == LIST_ELSE)
        err = tide__template_fail(&p->lexer, "expected end; found {{else}}");
    if (err == TIDE_OK && end == LIST_OF_TEXT)
        err = tide__template_fail(&p->lexer, "unexpected end of the template: {{end}} is missing");
    p->variable_count = variables;
    return err;
}

static enum tide_err parse_name(struct parser *p, struct tide_slice *out)
{
    enum tide_err err = next(p);

    if (err == TIDE_OK && p->token.kind != TIDE__TOKEN_STRING)
        return unexpected(p, "the name of a template");
    *out = p->token.text;
    return err == TIDE_OK ? next(p) : err;
}

static bool is_blank(const struct tide__node *node)
{
    for (; node != NULL; node = node->next) {
        if (node->kind != TIDE__NODE_TEXT)
            return false;
        for (size_t i = 0; i < node->text.len; i++)
            if (!isspace(node->text.ptr[i]))
                return false;
    }
    return true;
}

/* Adds a named template. A name may be defined several times if all but one body are blank. */
static enum tide_err add_named(struct parser *p, struct tide__named *named)
{
    struct tide__named *same = tide__template_find(p->out, named->name);

    if (same == NULL && p->out->named_count == NAMES_MAX)
        return tide__template_fail(&p->lexer, "more than %d named templates", NAMES_MAX);
    if (same == NULL) {
        named->next = p->out->named;
        p->out->named = named;
        p->out->named_count++;
    } else if (!is_blank(named->body)) {
        if (!is_blank(same->body))
            return tide__template_fail(&p->lexer, "multiple definition of template \"%.*s\"",
                                       TIDE_SLICE_ARGS(named->name));
        same->body = named->body;
    }
    return TIDE_OK;
}

/* Parses `define "name"`, and `block "name" pipe`, which also runs it. */
static enum tide_err parse_define(struct parser *p, struct tide__node *node, bool is_block)
{
    struct tide__named *named = tide_arena_new_array(p->out->arena, 1, sizeof(*named));
    const size_t first = p->variable_first;
    const size_t ranges = p->ranges;
    struct tide__pipe *pipe = NULL;
    enum list_end end = LIST_END;
    enum tide_err err;

    if (named == NULL)
        return TIDE_ERR_NO_MEMORY;
    if (!is_block && p->depth > 1)
        return tide__template_fail(&p->lexer, "unexpected {{define}}");
    err = parse_name(p, &named->name);
    if (err == TIDE_OK && is_block)
        err = parse_pipe(p, 0, &pipe);
    else if (err == TIDE_OK && p->token.kind != TIDE__TOKEN_END)
        err = unexpected(p, "define");
    if (err != TIDE_OK)
        return err;
    p->ranges = 0;
    p->variable_first = p->variable_count;
    err = declare(p, TIDE_SLICE("$"));
    if (err == TIDE_OK)
        err = parse_list(p, &named->body, &end);
    if (err == TIDE_OK && end != LIST_END)
        err = tide__template_fail(&p->lexer, "unexpected end of a named template");
    if (err == TIDE_OK)
        err = add_named(p, named);
    p->variable_count = p->variable_first;
    p->variable_first = first;
    p->ranges = ranges;
    node->kind = is_block ? TIDE__NODE_TEMPLATE : TIDE__NODE_TEXT;
    node->text = is_block ? named->name : (struct tide_slice){0};
    node->pipe = pipe;
    return err;
}

static enum tide_err parse_call(struct parser *p, struct tide__node *node)
{
    struct tide__pipe *pipe = NULL;
    enum tide_err err = parse_name(p, &node->text);

    node->kind = TIDE__NODE_TEMPLATE;
    if (err == TIDE_OK && p->token.kind != TIDE__TOKEN_END)
        err = parse_pipe(p, 0, &pipe);
    node->pipe = pipe;
    return err;
}

/* Parses an action. *end is not LIST_OF_TEXT if it ends the list. */
static enum tide_err parse_action(struct parser *p, struct tide__node *node, enum list_end *end)
{
    struct tide__pipe *pipe = NULL;
    enum tide_err err = next(p);

    if (err != TIDE_OK)
        return err;
    if (is_word(p, "end")) {
        *end = LIST_END;
        return end_action(p, "end");
    }
    if (is_word(p, "else")) {
        *end = LIST_ELSE;
        return TIDE_OK;
    }
    if (is_word(p, "if") || is_word(p, "with") || is_word(p, "range")) {
        node->kind = is_word(p, "if")     ? TIDE__NODE_IF
                     : is_word(p, "with") ? TIDE__NODE_WITH
                                          : TIDE__NODE_RANGE;
        return parse_block(p, node);
    }
    if (is_word(p, "break") || is_word(p, "continue")) {
        node->kind = is_word(p, "break") ? TIDE__NODE_BREAK : TIDE__NODE_CONTINUE;
        if (p->ranges == 0)
            return tide__template_fail(&p->lexer, "{{%.*s}} outside {{range}}",
                                       TIDE_SLICE_ARGS(p->token.text));
        return end_action(p, "range");
    }
    if (is_word(p, "define") || is_word(p, "block"))
        return parse_define(p, node, is_word(p, "block"));
    if (is_word(p, "template"))
        return parse_call(p, node);
    node->kind = TIDE__NODE_ACTION;
    err = parse_pipe(p, 0, &pipe);
    node->pipe = pipe;
    return err;
}

static enum tide_err parse_list(struct parser *p, struct tide__node **out, enum list_end *end)
{
    struct tide__node **tail = out;

    *end = LIST_OF_TEXT;
    if (++p->depth > TIDE__TEMPLATE_DEPTH_MAX)
        return tide__template_fail(&p->lexer, "the template is nested too deeply");
    for (;;) {
        enum tide__after_text after;
        const struct tide_slice text = tide__template_text(&p->lexer, &after);
        struct tide__node *node;
        enum tide_err err;

        if (text.len > 0) {
            node = tide_arena_new_array(p->out->arena, 1, sizeof(*node));
            if (node == NULL)
                return TIDE_ERR_NO_MEMORY;
            node->text = text;
            *tail = node;
            tail = &node->next;
        }
        if (after == TIDE__AFTER_COMMENT)
            continue;
        if (after == TIDE__AFTER_END)
            break;
        node = tide_arena_new_array(p->out->arena, 1, sizeof(*node));
        if (node == NULL)
            return TIDE_ERR_NO_MEMORY;
        err = parse_action(p, node, end);
        if (err != TIDE_OK)
            return err;
        if (*end != LIST_OF_TEXT)
            break;
        *tail = node;
        tail = &node->next;
    }
    p->depth--;
    return TIDE_OK;
}

enum tide_err tide__template_parse(struct tide_slice text, struct tide_template *out,
                                   struct tide_diag *diag)
{
    static const char *const variables[] = {"$", "$labels", "$externalLabels", "$externalURL",
                                            "$value"};
    struct parser p = {.lexer = {.text = text, .line = 1, .arena = out->arena, .diag = diag},
                       .out = out};
    const size_t count = out->is_for_logs ? 1 : sizeof(variables) / sizeof(variables[0]);
    enum list_end end;
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; i < count && err == TIDE_OK; i++)
        err = declare(&p, tide_slice_str(variables[i]));
    if (err == TIDE_OK)
        err = parse_list(&p, &out->root, &end);
    if (err == TIDE_OK && end != LIST_OF_TEXT)
        err = tide__template_fail(&p.lexer, "unexpected {{%s}}", end == LIST_END ? "end" : "else");
    tide_mem_free(p.variables);
    return err;
}
