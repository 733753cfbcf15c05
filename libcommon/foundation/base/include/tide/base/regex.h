/* Regular expressions as in PromQL: RE2 syntax, anchored at both ends, and a dot also matches
 * newlines. */
#ifndef TIDE_BASE_REGEX_H
#define TIDE_BASE_REGEX_H

#include "tide/base/slice.h"

/* Longest pattern accepted, in bytes. Lists of all instances of a fleet do get long. The length
 * also limits the memory and time for compiling: 64 bytes of program per byte of pattern, but at
 * least 8 MiB, since short patterns can expand a lot (`(x{30}){30}`). */
#define TIDE_REGEX_BYTES_MAX (1u << 20)

struct tide_regex;

/* Compiles a pattern, which it copies. Accepts Go's `(?<name>…)` and refuses `\C`, as Go does.
 * On the thread of a query, it reserves the 1 to 8 MiB that its automaton can take.
 * Errors: TIDE_ERR_INVALID, with RE2's reason in diag; TIDE_ERR_NO_MEMORY. Threads: any number may
 * use a compiled pattern at once. */
TIDE_CHECK_RESULT enum tide_err tide_regex_new(struct tide_slice pattern, struct tide_regex **out,
                                               struct tide_diag *diag);
void tide_regex_free(struct tide_regex *regex);
/* Returns the number of instructions of the compiled program. Compiling took about 100 ns for
 * each. */
size_t tide_regex_instructions(const struct tide_regex *regex);
bool tide_regex_match(const struct tide_regex *regex, struct tide_slice text);
/* If text matches, appends template_text to out and returns true. $1, ${1}, $name, ${name} and $$
 * are replaced as by Go's Regexp.ExpandString. If more than bytes_max bytes would be appended, sets
 * out->failed: the result may be as long as both texts multiplied. */
bool tide_regex_expand(const struct tide_regex *regex, struct tide_slice text,
                       struct tide_slice template_text, size_t bytes_max, struct tide_buf *out);
/* Compiles a pattern that may match any part of a text, and whose dot does not match newlines, as
 * Go's regexp.Compile() does. Use it only with the functions from tide_regex_found() on; the rest
 * is as for tide_regex_new(). */
TIDE_CHECK_RESULT enum tide_err
tide_regex_new_search(struct tide_slice pattern, struct tide_regex **out, struct tide_diag *diag);
/* These compile a pattern that has been accepted before, as that of a tombstone. It must open
 * whatever it costs, so its repetitions are not limited, and its automaton is not reserved. Once
 * such automata could take 32 MiB together, further ones get about 32 KiB. */
TIDE_CHECK_RESULT enum tide_err tide_regex_restore(struct tide_slice pattern,
                                                   struct tide_regex **out, struct tide_diag *diag);
TIDE_CHECK_RESULT enum tide_err tide_regex_restore_search(struct tide_slice pattern,
                                                          struct tide_regex **out,
                                                          struct tide_diag *diag);
bool tide_regex_found(const struct tide_regex *regex, struct tide_slice text);
/* Returns an upper bound of the work of one search in so many bytes, in units of about 10 ns. */
uint64_t tide_regex_cost(const struct tide_regex *regex, size_t bytes);

struct tide_regex_limits {
    size_t bytes_max; /* Most bytes that are appended. */
    /* Returns whether to search for another match, which reads at most `bytes`. Each search may
     * read the whole rest of the text, so all of them can take quadratic time. */
    bool (*may_search)(void *context, size_t bytes);
    void *context;
};
/* Appends text with each match replaced by template_text, whose references are replaced as by
 * tide_regex_expand(). Sets out->failed if a limit is reached. Source: Go's
 * Regexp.ReplaceAllString. */
void tide_regex_replace(const struct tide_regex *regex, struct tide_slice text,
                        struct tide_slice template_text, const struct tide_regex_limits *limits,
                        struct tide_buf *out);
/* Appends the bytewise bounds of all texts of valid UTF-8 that can match: low <= text <= high.
 * Returns false if no useful bounds are known. */
bool tide_regex_range(const struct tide_regex *regex, struct tide_buf *low, struct tide_buf *high);

#endif
