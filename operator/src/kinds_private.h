/* The kinds of objects that become jobs or rules. */
#ifndef TIDE_OPERATOR_KINDS_PRIVATE_H
#define TIDE_OPERATOR_KINDS_PRIVATE_H

enum tide__kind {
    TIDE__SERVICE_MONITOR,
    TIDE__POD_MONITOR,
    TIDE__PROBE,
    TIDE__SCRAPE_CONFIG,
    TIDE__PROMETHEUS_RULE, /* All kinds before this one have jobs. */
    TIDE__KINDS
};

struct tide__kind_names {
    const char *kind;
    const char *api, *plural; /* Where the API server has the objects. */
    const char *prefix;       /* The names of jobs, or the namespaces of rules, begin with this. */
    const char *selector, *namespace_selector; /* The fields of the settings. */
};
extern const struct tide__kind_names tide__object_kinds[TIDE__KINDS];

#endif
