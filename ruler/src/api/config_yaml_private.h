/* YAML that clients send and get when they manage groups of rules over HTTP. */
#ifndef TIDE_RULER_API_CONFIG_YAML_PRIVATE_H
#define TIDE_RULER_API_CONFIG_YAML_PRIVATE_H

#include "files/rule_set_private.h"

/* Appends a mapping of namespaces to lists of their groups, which must be sorted by namespace. */
TIDE_CHECK_RESULT enum tide_err tide__managed_yaml_write(const struct tide__managed_groups *groups,
                                                         struct tide_buf *out);
/* Appends a single group. */
TIDE_CHECK_RESULT enum tide_err tide__managed_yaml_write_group(const Ruler__Managed *group,
                                                               struct tide_buf *out);

#endif
