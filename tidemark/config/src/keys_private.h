/* The table of configuration keys. Parsing, defaults, ranges, flags, reloading, cluster settings,
 * the reference document and the chart's schema all follow from it. */
#ifndef TIDE_CONFIG_KEYS_PRIVATE_H
#define TIDE_CONFIG_KEYS_PRIVATE_H

#include "tide/config/config.h"

/* The name of the list of per-tenant overrides. */
#define CONFIG_TENANTS "limits.tenants"
/* Maximum number of retention selectors of one tenant. */
#define CONFIG_SELECTORS_MAX 64

/* The type of a value, and of the member that receives it. */
enum config_type {
    CONFIG_STRING,    /* const char * */
    CONFIG_PATH,      /* const char *. In a file, it is relative to the file's directory. */
    CONFIG_ADDRESS,   /* const char *: HOST:PORT or :PORT. */
    CONFIG_ENUM,      /* int: an index into choices. */
    CONFIG_BOOL,      /* bool */
    CONFIG_INTEGER,   /* uint32_t or uint64_t */
    CONFIG_FRACTION,  /* double, from 0 to 1. */
    CONFIG_SIZE,      /* uint64_t, in bytes. */
    CONFIG_DURATION,  /* int64_t, in milliseconds. */
    CONFIG_RETENTION, /* The same, but "13m" is rejected, because months are probably meant. */
    CONFIG_STRINGS,   /* struct tide_config_strings */
    CONFIG_LIST,      /* const struct tide_config_value *: mappings with the keys of `items`. */
    CONFIG_YAML       /* Any value. Only with CONFIG_RULER. */
};

enum config_property {
    CONFIG_RELOADS = 1 << 0,            /* A reload applies a change. */
    CONFIG_RELOADS_STANDALONE = 1 << 1, /* The same, but only without a cluster. */
    CONFIG_CLUSTER_WIDE = 1 << 2,       /* In a cluster, the value in the cluster map applies. */
    CONFIG_MAP_FIELD = 1 << 3,          /* The map has it in a field, not among its settings. */
    CONFIG_REQUIRED = 1 << 4,
    CONFIG_MAY_BE_EMPTY = 1 << 5,      /* "" is a valid string. */
    CONFIG_SECRET = 1 << 6,            /* Not accepted on the command line, which others can see. */
    CONFIG_ZERO_IS_DEFAULT = 1 << 7,   /* 0 selects the default. */
    CONFIG_ZERO_IS_UNLIMITED = 1 << 8, /* 0 is stored as the maximum of the member's type. */
    CONFIG_RULER = 1 << 9,             /* The ruler reads the value; there is no member. */
    CONFIG_LOWER_DELETES = 1 << 10,  /* A lower value keeps less. A time or size of 0 keeps all. */
    CONFIG_HIGHER_DELETES = 1 << 11, /* A higher value keeps less, and 0 keeps the least. */
    CONFIG_READ_AT_START = 1 << 12   /* Although it is cluster-wide, an ingester reads it once. */
};

struct config_key {
    const char *name; /* With its sections, such as "query.timeout". NULL: only tenants have it. */
    enum config_type type;
    uint32_t offset; /* The member has this offset, and the size below. */
    size_t size;
    /* The default. NULL: none, or config.c computes it and default_help describes it. */
    const char *fallback;
    unsigned properties;
    const char *help;
    const char *tenant; /* Its name in an item of limits.tenants, or NULL. */
    /* The range of a number; max is also the length of a string or list. max 0: the usual one. */
    uint64_t min, max;
    const char *const *choices; /* Ends with NULL. */
    const struct config_table *items;
    const char *flag;
    const char *flag_value; /* What the help shows behind it. NULL: that follows from the type. */
    const char *default_help;
    /* The names that other systems have for it, without sections, separated by spaces. They are not
     * accepted, but the error suggests this key. */
    const char *also_known_as;
};

/* The keys of a mapping. */
struct config_table {
    const struct config_key *keys;
    size_t count;
    bool of_tenant; /* Keys go by config_key.tenant. */
};

extern const struct config_table tide__config_root_table, tide__config_tenant_table;

/* The items of lists. */
struct config_selector_item {
    const char *match;
    int64_t retention_ms;
};
struct config_blocked_item {
    const char *pattern;
    bool regex;
};
enum config_duration_unit { CONFIG_UNIT_SECONDS, CONFIG_UNIT_MILLISECONDS };
struct config_request_metric_item {
    const char *requests, *duration, *service_label, *status_label, *failure_regex;
    int duration_unit; /* An enum config_duration_unit. */
};
struct config_owner_item {
    const char *name;
    uint32_t series_max;
};
struct config_relabel_item {
    struct tide_config_strings source_labels;
    struct tide_relabel_rule rule; /* Without its source labels. */
};

/* Returns the name of a key in a table, or NULL if that table does not have it. */
static inline const char *config_key_name(const struct config_table *table,
                                          const struct config_key *key)
{
    return table->of_tenant ? key->tenant : key->name;
}

/* ---- lookup.c ---- */

const struct config_key *tide__config_key_find(const struct config_table *table,
                                               struct tide_slice name);
/* Returns whether some key is in this section, such as "blocks.s3". */
bool tide__config_is_section(const struct config_table *table, struct tide_slice name);
/* Returns the key or section that an unknown name probably means, or an empty slice. */
struct tide_slice tide__config_key_suggest(const struct config_table *table,
                                           struct tide_slice name);

#endif
