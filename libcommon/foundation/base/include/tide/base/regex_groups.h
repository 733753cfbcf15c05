/* The capturing groups of a regular expression from tide_regex_new_search(). Group 0 is the whole
 * match. */
#ifndef TIDE_BASE_REGEX_GROUPS_H
#define TIDE_BASE_REGEX_GROUPS_H

#include "tide/base/regex.h"

size_t tide_regex_group_count(const struct tide_regex *regex); /* Group 0 included. */
/* Returns the name of a group, borrowed from the regex, or an empty slice if it has none. */
struct tide_slice tide_regex_group_name(const struct tide_regex *regex, size_t group);
/* Finds the leftmost match, or returns TIDE_END. `out` receives a part of the text for each group;
 * an empty one if the group took no part in the match. Errors: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide_regex_find_groups(const struct tide_regex *regex,
                                                       struct tide_slice text,
                                                       struct tide_slice *out);

#endif
