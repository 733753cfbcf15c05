/* Regular expressions for the functions of templates, within the limits of a run. */
#include "exec_private.h"

/* Longest regular expression, and most work of one search, which cannot be interrupted: see
 * tide_regex_cost(). That takes about a second. */
#define PATTERN_BYTES_MAX (64u << 10)
#define SEARCH_COST_MAX (UINT64_C(1) << 26)

/* Gets a compiled pattern from the runner's cache, which owns it. */
static enum tide_err cached(struct tide_template_runner *runner, struct tide_slice pattern,
                            const struct tide_regex **out, struct tide_diag *diag)
{
    struct tide__cached_regex *slot;
    enum tide_err err;

    for (slot = runner->regexes; slot < runner->regexes + TIDE__REGEX_CACHE_COUNT; slot++)
        if (slot->regex != NULL && tide_slice_eq(tide_buf_view(&slot->pattern), pattern)) {
            *out = slot->regex;
            return TIDE_OK;
        }
    slot = &runner->regexes[runner->regexes_compiled++ % TIDE__REGEX_CACHE_COUNT];
    tide_regex_free(slot->regex);
    slot->regex = NULL;
    tide_buf_reset(&slot->pattern);
    tide_buf_slice(&slot->pattern, pattern);
    err = tide_buf_ok(&slot->pattern);
    if (err == TIDE_OK)
        err = tide_regex_new_search(pattern, &slot->regex, diag);
    *out = slot->regex;
    return err == TIDE_ERR_INVALID ? TIDE_ERR_EXECUTION : err;
}

/* Compiles a pattern if searching this many bytes with it cannot take long. The steps are the same
 * if it was cached, so that a result does not depend on earlier runs. */
static enum tide_err compile(struct tide__run *run, struct tide_slice pattern, size_t bytes,
                             const struct tide_regex **out)
{
    enum tide_err err;

    if (pattern.len > PATTERN_BYTES_MAX)
        return tide__run_fail(run, "the regular expression is longer than %u bytes",
                              PATTERN_BYTES_MAX);
    run->steps += 4 * pattern.len;
    err = cached(run->runner, pattern, out, run->diag);
    if (err != TIDE_OK)
        return err;
    if (tide_regex_cost(*out, bytes) > SEARCH_COST_MAX)
        return tide__run_fail(run, "the regular expression is too complex for a text of %zu bytes",
                              bytes);
    return tide__run_count(run, tide_regex_instructions(*out));
}

struct search {
    struct tide__run *run;
    const struct tide_regex *regex;
    enum tide_err err;
};

/* Counts a search in this many bytes. Most need far less than their cost, so they count less. */
static bool may_search(void *context, size_t bytes)
{
    struct search *s = context;

    s->err = tide__run_count(s->run, 1 + (size_t)(tide_regex_cost(s->regex, bytes) / 1024));
    return s->err == TIDE_OK;
}

enum tide_err tide__regex_match(struct tide__run *run, struct tide_slice pattern,
                                struct tide_slice text, struct tide__value *out)
{
    struct search s = {.run = run};

    s.err = compile(run, pattern, text.len, &s.regex);
    *out =
        tide__bool(s.err == TIDE_OK && may_search(&s, text.len) && tide_regex_found(s.regex, text));
    return s.err;
}

enum tide_err tide__regex_replace(struct tide__run *run, struct tide_slice pattern,
                                  struct tide_slice replacement, struct tide_slice text,
                                  struct tide__value *out)
{
    struct search s = {.run = run};
    const struct tide_regex_limits limits = {TIDE_TEMPLATE_OUTPUT_BYTES_MAX, may_search, &s};
    struct tide_buf made;

    s.err = compile(run, pattern, replacement.len + text.len, &s.regex);
    if (s.err != TIDE_OK)
        return s.err;
    made = tide__run_buffer(run);
    tide_regex_replace(s.regex, text, replacement, &limits, &made);
    if (s.err == TIDE_OK)
        return tide__run_text(run, &made, out);
    tide_buf_deinit(&made);
    return s.err;
}
