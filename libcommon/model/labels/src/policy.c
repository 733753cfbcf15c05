/* Encodes and decodes label policies. PromQL's parser is far above this library, and above the
 * authentication that reads policies, so this file parses the braces of a selector itself. */
#include "tide/labels/policy.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/text.h"
#include "tide/base/unicode.h"

/* A message shows at most so much of a selector. */
#define SHOWN_BYTES_MAX 100u

static const char *const operators[] = {
    [TIDE_MATCH_EQ] = "=", [TIDE_MATCH_NE] = "!=", [TIDE_MATCH_RE] = "=~", [TIDE_MATCH_NRE] = "!~"};

/* ---- Restricted tenants ---- */

struct tide_slice tide_policy_tenant_name(struct tide_slice tenant)
{
    return tide_slice_split(&tenant, '{');
}

bool tide_policy_restricts(struct tide_slice tenants)
{
    return tide_policy_tenant_name(tenants).len < tenants.len;
}

void tide_policy_split(struct tide_slice tenants, struct tide_buf *out)
{
    const size_t start = out->len;

    while (tenants.len > 0) {
        struct tide_slice selectors = tide_slice_split(&tenants, '|');
        const size_t len = selectors.len;
        const struct tide_slice name = tide_slice_split(&selectors, '{');
        const bool is_restricted = name.len < len;

        do {
            tide_buf_str(out, out->len > start ? "|" : "");
            tide_buf_slice(out, name);
            tide_buf_str(out, is_restricted ? "{" : "");
            tide_buf_slice(out, tide_slice_split(&selectors, '{'));
        } while (selectors.len > 0);
    }
}

/* ---- Parsing ---- */

static void skip_spaces(struct tide_slice *rest)
{
    while (rest->len > 0 && tide_is_space(rest->ptr[0]))
        *rest = tide_slice_from(*rest, 1);
}

/* Removes a token from the start of *rest. Returns false if it is not there. */
static bool accept(struct tide_slice *rest, const char *token)
{
    skip_spaces(rest);
    if (!tide_slice_starts(*rest, tide_slice_str(token)))
        return false;
    *rest = tide_slice_from(*rest, strlen(token));
    return true;
}

static enum tide_err read_string(struct tide_slice *rest, struct tide_arena *arena,
                                 struct tide_slice *out)
{
    struct tide_slice quoted;
    size_t end = 1;

    skip_spaces(rest);
    if (rest->len == 0 || !tide_is_one_of(rest->ptr[0], "\"'`"))
        return TIDE_ERR_INVALID;
    while (end < rest->len && rest->ptr[end] != rest->ptr[0])
        end += rest->ptr[end] == '\\' && rest->ptr[0] != '`' ? 2 : 1;
    if (end >= rest->len)
        return TIDE_ERR_INVALID;
    quoted = (struct tide_slice){rest->ptr, end + 1};
    *rest = tide_slice_from(*rest, quoted.len);
    return tide_unicode_unquote(quoted, arena, out);
}

static enum tide_err read_name(struct tide_slice *rest, struct tide_arena *arena,
                               struct tide_slice *out)
{
    size_t len = 0;

    skip_spaces(rest);
    while (len < rest->len && tide_is_word_char(rest->ptr[len]))
        len++;
    if (len == 0)
        return read_string(rest, arena, out);
    *out = (struct tide_slice){rest->ptr, len};
    *rest = tide_slice_from(*rest, len);
    return TIDE_OK;
}

static bool read_operator(struct tide_slice *rest, enum tide_match_op *out)
{
    /* `=` is the last, because `=~` begins with it. */
    for (int op = TIDE_MATCH_NRE; op >= TIDE_MATCH_EQ; op--) {
        if (accept(rest, operators[op])) {
            *out = (enum tide_match_op)op;
            return true;
        }
    }
    return false;
}

/* Sets diag only for an invalid regular expression. */
static enum tide_err read_matcher(struct tide_slice *rest, struct tide_arena *arena,
                                  struct tide_matcher *out, struct tide_diag *diag)
{
    struct tide_slice name = {NULL, 0}, value = {NULL, 0};
    enum tide_match_op op = TIDE_MATCH_EQ;
    enum tide_err err = read_name(rest, arena, &name);

    if (err == TIDE_OK && (name.len == 0 || !read_operator(rest, &op)))
        err = TIDE_ERR_INVALID;
    if (err == TIDE_OK)
        err = read_string(rest, arena, &value);
    if (err == TIDE_OK && (!tide_slice_is_utf8(name) || !tide_slice_is_utf8(value)))
        err = TIDE_ERR_INVALID;
    return err == TIDE_OK ? tide_matcher_init(out, op, name, value, arena, diag) : err;
}

/* Reads the matchers after an opening brace, and the closing one. `out` has room for the most. */
static enum tide_err read_matchers(struct tide_slice *rest, struct tide_arena *arena,
                                   struct tide_policy_selector *out, struct tide_diag *diag)
{
    for (;;) {
        enum tide_err err;
        bool has_comma;

        if (out->matcher_count == TIDE_POLICY_MATCHERS_MAX)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "it has more than %u matchers",
                                 TIDE_POLICY_MATCHERS_MAX);
        err = read_matcher(rest, arena, &out->matchers[out->matcher_count], diag);
        if (err != TIDE_OK)
            return err;
        out->matcher_count++;
        has_comma = accept(rest, ",");
        if (accept(rest, "}"))
            return TIDE_OK;
        if (!has_comma)
            return TIDE_ERR_INVALID;
    }
}

/* Copies matchers into an array with room for `more`. The copies borrow the regular expressions. */
static enum tide_err copy_selector(const struct tide_policy_selector *from, size_t more,
                                   struct tide_arena *arena, struct tide_policy_selector *out)
{
    out->matchers = tide_arena_new_array(arena, from->matcher_count + more, sizeof(*out->matchers));
    if (out->matchers == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_copy(out->matchers, from->matchers, from->matcher_count * sizeof(*out->matchers));
    out->matcher_count = from->matcher_count;
    return TIDE_OK;
}

/* Parses the selector at the start of *rest, and adds it to a policy that has room for it. With
 * is_last, nothing may follow it. */
static enum tide_err add_selector(struct tide_policy *policy, struct tide_slice *rest, bool is_last,
                                  struct tide_diag *diag)
{
    const struct tide_slice shown = tide_slice_cut_utf8(*rest, SHOWN_BYTES_MAX);
    struct tide_matcher matchers[TIDE_POLICY_MATCHERS_MAX];
    struct tide_policy_selector parsed = {matchers, 0};
    struct tide_diag cause = {""};
    enum tide_err err =
        accept(rest, "{") ? read_matchers(rest, policy->arena, &parsed, &cause) : TIDE_ERR_INVALID;

    skip_spaces(rest);
    if (err == TIDE_OK && is_last && rest->len > 0)
        err = TIDE_ERR_INVALID;
    if (err == TIDE_OK)
        err = copy_selector(&parsed, 0, policy->arena, &policy->selectors[policy->selector_count]);
    if (err == TIDE_OK) {
        policy->selector_count++;
        return TIDE_OK;
    }
    tide_matchers_release(matchers, parsed.matcher_count);
    if (err != TIDE_ERR_INVALID)
        return err;
    return tide_diag_err(
        diag, err, "invalid selector %.*s: %s", TIDE_SLICE_ARGS(shown),
        cause.text[0] != '\0' ? cause.text : "expected matchers in braces, such as {team=\"a\"}");
}

/* Begins a policy that allows nothing yet. */
static enum tide_err policy_begin(struct tide_policy *policy, size_t selectors_max)
{
    *policy = (struct tide_policy){.restricts = true, .arena = tide_arena_new(0)};
    if (policy->arena != NULL)
        policy->selectors =
            tide_arena_new_array(policy->arena, selectors_max, sizeof(*policy->selectors));
    return policy->selectors == NULL ? TIDE_ERR_NO_MEMORY : TIDE_OK;
}

static enum tide_err too_complex(struct tide_diag *diag)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID,
                         "the selectors are too many or too long: join them with regular "
                         "expressions, such as {team=~\"a|b\"}");
}

enum tide_err tide_policy_init(struct tide_policy *policy, struct tide_slice tenant,
                               struct tide_diag *diag)
{
    struct tide_slice rest = tide_slice_from(tenant, tide_policy_tenant_name(tenant).len);
    enum tide_err err;

    *policy = (struct tide_policy){.restricts = false};
    if (rest.len == 0)
        return TIDE_OK;
    err = policy_begin(policy, TIDE_POLICY_SELECTORS_MAX);
    while (err == TIDE_OK && rest.len > 0) {
        if (rest.len > TIDE_POLICY_BYTES_MAX || policy->selector_count == TIDE_POLICY_SELECTORS_MAX)
            err = too_complex(diag);
        else
            err = add_selector(policy, &rest, false, diag);
    }
    if (err != TIDE_OK)
        tide_policy_deinit(policy);
    return err;
}

void tide_policy_deinit(struct tide_policy *policy)
{
    for (size_t i = 0; i < policy->selector_count; i++)
        tide_matchers_release(policy->selectors[i].matchers, policy->selectors[i].matcher_count);
    tide_arena_free(policy->arena);
    *policy = (struct tide_policy){.restricts = policy->restricts};
}

bool tide_policy_allows(const struct tide_policy *policy, tide_policy_test test, const void *item)
{
    for (size_t i = 0; i < policy->selector_count; i++) {
        const struct tide_policy_selector *selector = &policy->selectors[i];
        size_t passed = 0;

        while (passed < selector->matcher_count && test(item, &selector->matchers[passed]))
            passed++;
        if (passed == selector->matcher_count)
            return true;
    }
    return !policy->restricts;
}

/* ---- Printing ---- */

void tide_policy_print_selector(const struct tide_policy_selector *selector, struct tide_buf *out)
{
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *matcher = &selector->matchers[i];

        tide_buf_byte(out, i == 0 ? '{' : ',');
        if (tide_is_identifier(matcher->name, false))
            tide_buf_slice(out, matcher->name);
        else
            tide_print_quoted(out, matcher->name);
        tide_buf_str(out, operators[matcher->op]);
        tide_print_quoted(out, matcher->value);
    }
    tide_buf_byte(out, '}');
}

/* Does the same, with escapes for the two separators. Only strings can have them. */
static void encode_selector(const struct tide_policy_selector *selector, struct tide_buf *out)
{
    struct tide_buf text = {0};

    tide_policy_print_selector(selector, &text);
    for (size_t i = 0; i < text.len; i++) {
        if (i > 0 && tide_is_one_of(text.ptr[i], "{|"))
            tide_buf_printf(out, "\\x%02x", text.ptr[i]);
        else
            tide_buf_byte(out, text.ptr[i]);
    }
    out->failed |= text.failed;
    tide_buf_deinit(&text);
}

/* ---- Joining the values of a label ---- */

static bool is_one_value(const struct tide_policy_selector *selector)
{
    return selector->matcher_count == 1 && selector->matchers[0].op == TIDE_MATCH_EQ;
}

/* Appends a regular expression that matches only this text. */
static void append_literal(struct tide_slice text, struct tide_buf *out)
{
    for (size_t i = 0; i < text.len; i++) {
        if (tide_is_one_of(text.ptr[i], "\\.+*?()|[]{}^$"))
            tide_buf_byte(out, '\\');
        tide_buf_byte(out, text.ptr[i]);
    }
}

/* Joins the later selectors for one value of the same label into that at `first`, which is such a
 * selector, too: {a="x"} and {a="y"} become {a=~"x|y"}. */
static enum tide_err join_values(struct tide_policy *policy, size_t first)
{
    struct tide_matcher *matcher = &policy->selectors[first].matchers[0];
    struct tide_buf pattern = {0};
    size_t kept = first + 1;
    enum tide_err err;

    append_literal(matcher->value, &pattern);
    for (size_t i = first + 1; i < policy->selector_count; i++) {
        const struct tide_policy_selector other = policy->selectors[i];

        if (is_one_value(&other) && tide_slice_eq(other.matchers[0].name, matcher->name)) {
            tide_buf_byte(&pattern, '|');
            append_literal(other.matchers[0].value, &pattern);
        } else {
            policy->selectors[kept++] = other;
        }
    }
    err = tide_buf_ok(&pattern);
    /* Matchers with `=` have nothing to release. */
    if (err == TIDE_OK && kept < policy->selector_count)
        err = tide_matcher_init(matcher, TIDE_MATCH_RE, matcher->name, tide_buf_view(&pattern),
                                policy->arena, NULL);
    policy->selector_count = kept;
    tide_buf_deinit(&pattern);
    return err;
}

/* ---- Making selectors disjoint ----
 *
 * A label set that fails the selector {m1,m2,m3} has a first matcher that it fails. So what a
 * selector P matches without those of {m1,m2,m3} is the disjoint pieces {P,!m1}, {P,m1,!m2} and
 * {P,m1,m2,!m3}. Each selector loses all earlier ones in this way. Most need no pieces, because
 * their own matchers already decide those of the others. */

struct pieces {
    struct tide_policy_selector items[TIDE_POLICY_SELECTORS_MAX];
    size_t count;
};

enum verdict { ALWAYS, NEVER, SOMETIMES };

static enum tide_match_op negated(enum tide_match_op op)
{
    static const enum tide_match_op opposites[] = {[TIDE_MATCH_EQ] = TIDE_MATCH_NE,
                                                   [TIDE_MATCH_NE] = TIDE_MATCH_EQ,
                                                   [TIDE_MATCH_RE] = TIDE_MATCH_NRE,
                                                   [TIDE_MATCH_NRE] = TIDE_MATCH_RE};

    return opposites[op];
}

/* Returns whether the label sets of a selector satisfy a matcher. SOMETIMES is always safe. */
static enum verdict decide(const struct tide_policy_selector *selector,
                           const struct tide_matcher *matcher)
{
    for (size_t i = 0; i < selector->matcher_count; i++) {
        const struct tide_matcher *known = &selector->matchers[i];

        if (!tide_slice_eq(known->name, matcher->name))
            continue;
        if (known->op == TIDE_MATCH_EQ)
            return tide_matcher_match(matcher, known->value) ? ALWAYS : NEVER;
        if (tide_slice_eq(known->value, matcher->value) && known->op == matcher->op)
            return ALWAYS;
        if (tide_slice_eq(known->value, matcher->value) && known->op == negated(matcher->op))
            return NEVER;
    }
    return SOMETIMES;
}

/* Errors: TIDE_ERR_LIMIT. */
static enum tide_err add_piece(struct pieces *pieces, const struct tide_policy_selector *piece)
{
    if (pieces->count == TIDE_POLICY_SELECTORS_MAX ||
        piece->matcher_count > TIDE_POLICY_MATCHERS_MAX)
        return TIDE_ERR_LIMIT;
    pieces->items[pieces->count++] = *piece;
    return TIDE_OK;
}

/* Adds the pieces that match what `whole` does and `other` does not. */
static enum tide_err subtract(const struct tide_policy_selector *whole,
                              const struct tide_policy_selector *other, struct tide_arena *arena,
                              struct pieces *out)
{
    struct tide_policy_selector both = {NULL, 0}; /* With the matchers of `other` so far. */
    enum tide_err err;

    for (size_t i = 0; i < other->matcher_count; i++)
        if (decide(whole, &other->matchers[i]) == NEVER)
            return add_piece(out, whole);
    err = copy_selector(whole, other->matcher_count, arena, &both);
    for (size_t i = 0; err == TIDE_OK && i < other->matcher_count; i++) {
        const struct tide_matcher *matcher = &other->matchers[i];
        struct tide_policy_selector piece = {NULL, 0};

        if (decide(whole, matcher) == ALWAYS)
            continue;
        err = copy_selector(&both, 1, arena, &piece);
        if (err != TIDE_OK)
            return err;
        piece.matchers[piece.matcher_count++] =
            tide_matcher_like(matcher, negated(matcher->op), matcher->name);
        both.matchers[both.matcher_count++] = *matcher;
        err = add_piece(out, &piece);
    }
    return err;
}

/* Adds the pieces that match what `whole` does and none of the first `count` selectors does. */
static enum tide_err add_new_pieces(const struct tide_policy *policy, size_t count,
                                    struct tide_policy_selector whole, struct pieces *out)
{
    struct pieces left = {.items = {whole}, .count = 1};
    enum tide_err err = TIDE_OK;

    for (size_t earlier = 0; err == TIDE_OK && earlier < count; earlier++) {
        struct pieces next = {.count = 0};

        for (size_t i = 0; err == TIDE_OK && i < left.count; i++)
            err = subtract(&left.items[i], &policy->selectors[earlier], policy->arena, &next);
        left = next;
    }
    for (size_t i = 0; err == TIDE_OK && i < left.count; i++)
        err = add_piece(out, &left.items[i]);
    return err;
}

/* Errors: TIDE_ERR_LIMIT, TIDE_ERR_NO_MEMORY. */
static enum tide_err encode_parsed(struct tide_policy *policy, struct tide_buf *out)
{
    const size_t start = out->len;
    struct pieces pieces = {.count = 0};
    enum tide_err err = TIDE_OK;

    for (size_t i = 0; err == TIDE_OK && i < policy->selector_count; i++) {
        if (i == TIDE_POLICY_SELECTORS_MAX)
            return TIDE_ERR_LIMIT;
        if (is_one_value(&policy->selectors[i]))
            err = join_values(policy, i);
        if (err == TIDE_OK)
            err = add_new_pieces(policy, i, policy->selectors[i], &pieces);
    }
    if (err != TIDE_OK)
        return err == TIDE_ERR_NO_MEMORY ? err : TIDE_ERR_LIMIT; /* RE2 refuses huge patterns. */
    TIDE_ASSERT(pieces.count > 0); /* An empty text would stand for a user without restrictions. */
    for (size_t i = 0; i < pieces.count; i++)
        encode_selector(&pieces.items[i], out);
    return out->len - start > TIDE_POLICY_BYTES_MAX ? TIDE_ERR_LIMIT : tide_buf_ok(out);
}

enum tide_err tide_policy_encode(const struct tide_slice *selectors, size_t count,
                                 struct tide_buf *out, struct tide_diag *diag)
{
    struct tide_policy policy;
    enum tide_err err;

    if (count == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "expected at least one selector");
    err = policy_begin(&policy, count);
    for (size_t i = 0; err == TIDE_OK && i < count; i++) {
        struct tide_slice text = selectors[i];

        err = add_selector(&policy, &text, true, diag);
    }
    if (err == TIDE_OK)
        err = encode_parsed(&policy, out);
    tide_policy_deinit(&policy);
    return err == TIDE_ERR_LIMIT ? too_complex(diag) : err;
}

enum tide_err tide_policy_union(struct tide_slice policies, struct tide_buf *out,
                                struct tide_diag *diag)
{
    struct tide_policy policy;
    size_t count = 0;
    enum tide_err err;

    TIDE_ASSERT(policies.len > 0);
    for (size_t i = 0; i < policies.len; i++) /* Within a selector, this byte is escaped. */
        count += policies.ptr[i] == '{';
    err = policy_begin(&policy, count);
    while (err == TIDE_OK && policies.len > 0)
        err = add_selector(&policy, &policies, false, diag);
    if (err == TIDE_OK)
        err = encode_parsed(&policy, out);
    tide_policy_deinit(&policy);
    return err == TIDE_ERR_LIMIT ? too_complex(diag) : err;
}

bool tide_policy_allows_all_with(const struct tide_policy *policy, struct tide_label label)
{
    struct tide_matcher matcher = {.op = TIDE_MATCH_EQ, .name = label.name, .value = label.value};
    struct tide_policy scratch = *policy;
    struct pieces hidden = {.count = 0};
    enum tide_err err = TIDE_ERR_NO_MEMORY;

    if (!policy->restricts)
        return true;
    scratch.arena = tide_arena_new(0);
    if (scratch.arena != NULL)
        err = add_new_pieces(&scratch, policy->selector_count,
                             (struct tide_policy_selector){&matcher, 1}, &hidden);
    tide_arena_free(scratch.arena);
    return err == TIDE_OK && hidden.count == 0;
}
