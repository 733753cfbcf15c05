/* The C++ that base uses: RE2 and the shortest text of a float64. No exception leaves these
 * functions. */
#ifndef TIDE_BASE_CXX_SHIM_PRIVATE_H
#define TIDE_BASE_CXX_SHIM_PRIVATE_H

#include <stddef.h>

#ifdef __cplusplus
extern "C" {
#endif

/* Implements tide_mem_nofail_cxx(). */
void tide__cxx_nofail(void);

/* ---- RE2: a dot matches newlines, matches are anchored at both ends, nothing is logged ---- */

/* Memory limit of RE2 for one pattern. RE2 fills what is left with the states of its automaton, and
 * falls back to a much slower search if they do not fit. So a pattern gets AUTOMATON bytes for each
 * of its own, from MIN up to LARGE, which is RE2's default. One that needs more to be compiled,
 * such as a repeated Unicode class, gets LARGE, too. Beyond that it gets EACH bytes for each of its
 * own, which makes RE2 refuse hostile patterns. */
#define TIDE__RE2_BYTES_MIN (1 << 20)
#define TIDE__RE2_BYTES_AUTOMATON 2048
#define TIDE__RE2_BYTES_LARGE (8 << 20)
#define TIDE__RE2_BYTES_EACH 64
/* A lean pattern gets this much, or at most twice what it needs to be compiled. */
#define TIDE__RE2_BYTES_LEAN (32 << 10)
/* RE2 reports at most this many bytes of each bound. */
#define TIDE__RE2_RANGE_BYTES_MAX 32
#define TIDE__RE2_ERROR_BYTES 256
/* A match with up to this many groups allocates no memory for them. */
#define TIDE__RE2_GROUPS_FEW 16

enum tide__re2_result { TIDE__RE2_OK, TIDE__RE2_BAD_PATTERN, TIDE__RE2_NO_MEMORY };

struct tide__re2_text {
    const char *ptr; /* NULL if the group took no part in the match. */
    size_t len;
};

/* Compiles a pattern. On TIDE__RE2_BAD_PATTERN, error holds the reason, NUL-terminated. */
enum tide__re2_result tide__re2_new(const char *pattern, size_t len, bool is_lean, void **out,
                                    char error[TIDE__RE2_ERROR_BYTES]);
void tide__re2_free(void *re2);
int tide__re2_instructions(const void *re2);
size_t tide__re2_bytes_max(const void *re2);
bool tide__re2_match(const void *re2, const char *text, size_t len);
/* Returns whether text matches, and fills up to group_max groups. Group 0 is the whole match. */
bool tide__re2_match_groups(const void *re2, const char *text, size_t len,
                            struct tide__re2_text *groups, int group_max);
/* Finds the first match that begins at `start` or later. The pattern need not match the whole
 * text. */
bool tide__re2_find(const void *re2, const char *text, size_t len, size_t start,
                    struct tide__re2_text *groups, int group_max);
int tide__re2_group_count(const void *re2); /* Without group 0. */
/* Returns the name of a group, which is empty if it has none. */
struct tide__re2_text tide__re2_group_name(const void *re2, int group);
/* Returns the index of the first group with this name that has matched, or -1. Several groups may
 * have the same name. `groups` has all groups of the match. */
int tide__re2_group_named(const void *re2, const char *name, size_t len,
                          const struct tide__re2_text *groups);
/* Gets the bounds of all matches. Works only for patterns that contain their anchors, `^…$`.
 * Returns false if RE2 knows none. */
bool tide__re2_range(const void *re2, char low[TIDE__RE2_RANGE_BYTES_MAX], size_t *low_len,
                     char high[TIDE__RE2_RANGE_BYTES_MAX], size_t *high_len);

/* ---- Floating point ---- */

/* Writes the shortest digits that read back as v, as in "-1.5e+10". v must be finite. Returns the
 * length, at most 24; writes no NUL. */
size_t tide__double_to_text(double v, char text[32]);
/* Reads all of text: unsigned decimal digits with an optional point and exponent. */
enum tide__double_result { TIDE__DOUBLE_OK, TIDE__DOUBLE_BAD, TIDE__DOUBLE_OUT_OF_RANGE };
enum tide__double_result tide__double_from_text(const char *text, size_t len, double *out);

#ifdef __cplusplus
}
#endif
#endif
