/* Rules and groups as the files describe them. They never change, and live in one arena. */
#ifndef TIDE_RULER_RULES_PRIVATE_H
#define TIDE_RULER_RULES_PRIVATE_H

#include "tide/base/hash.h"
#include "tide/labels/labels.h"
#include "tide/model/sample.h"
#include "tide/template/template.h"

/* Maximum number of rules in one file. An alias in YAML can repeat a long list with a few bytes. */
#define TIDE__RULES_MAX 100000u

/* A label or an annotation. */
struct tide__named_text {
    struct tide_slice name;
    struct tide_slice text;
    struct tide_template *t; /* NULL: the text is not a template. */
};

struct tide__rule {
    bool alerts; /* An alerting rule, not a recording one. */
    struct tide_slice name;
    /* PromQL in its canonical form. A LogQL expression is the argument of a call of logql(). */
    struct tide_slice expr;
    /* The expression as it was written, which is evaluated. The canonical form sorts matchers, but
     * the labels of absent() depend on their order. */
    struct tide_slice query;
    struct tide_slice logql; /* The argument of the first logql(). Empty: it reads no logs. */
    uint64_t *metrics;       /* Metrics that the rule reads: tide__name_hash() of each. */
    size_t metric_count;
    bool any_metric; /* It may read others, too. */
    int64_t for_ms;
    int64_t keep_firing_ms;
    struct tide__named_text *labels; /* With those of the group, sorted by name. */
    size_t label_count;
    struct tide__named_text *annotations;
    size_t annotation_count;
    /* That of the metric that it records. Its name is empty if the rule has none. */
    struct tide_metadata metadata;
};

static inline uint64_t tide__name_hash(struct tide_slice name)
{
    return tide_hash64(name, 0);
}

/* What a group does while shards are unavailable: its key partial_response_strategy.
 * Source: Thanos documentation, "Rule", section "Partial Response". */
enum tide__partial_strategy {
    TIDE__PARTIAL_UNSET, /* The key is not given. The group does the same as with ABORT. */
    TIDE__PARTIAL_ABORT, /* The evaluation fails, and is retried. */
    TIDE__PARTIAL_WARN,  /* It goes on with the other shards. */
};

struct tide__group {
    struct tide_slice tenant;
    /* Its source_tenants as in "a|b", or empty. A single one is there twice, so that its series get
     * the label __tenant_id__, too. Use tide__read_tenants(). */
    struct tide_slice sources;
    struct tide_slice author; /* Only a managed group has an author: see source_tenants.c. */
    struct tide_slice file;   /* The path that the user wrote, or the namespace. */
    struct tide_slice name;
    /* Its expressions were written in LogQL. This identifies a group together with the three names,
     * so Loki's clients and Mimir's never change each other's groups. */
    bool is_logql;
    bool reads_logs; /* One of its rules does. */
    int64_t interval_ms;
    int64_t offset_ms; /* The data is read this long before its evaluation time. */
    /* If is_aligned, its evaluation times are phase_ms after the multiples of its interval. */
    bool is_aligned;
    int64_t phase_ms;
    uint32_t limit; /* Maximum number of results of a rule; 0: none. */
    enum tide__partial_strategy partial_strategy;
    struct tide__rule *rules;
    size_t rule_count;
    bool is_managed;    /* A client manages it over HTTP; else it is from a file. */
    uint64_t text_hash; /* Hash of the YAML of a managed group, or of a group's whole file. */
    bool is_slo;        /* It was made from an SLO file. */
    bool is_builtin;    /* It is a part of the program, and watches Tidemark itself. */
};

/* Returns the tenants that the expressions of a group read. Its results belong to its own. */
static inline struct tide_slice tide__read_tenants(const struct tide__group *group)
{
    return group->sources.len > 0 ? group->sources : group->tenant;
}

struct tide__rule_file {
    struct tide_arena *arena;
    struct tide__group *groups;
    size_t group_count;
    /* Approximate memory that a ruler needs for the groups, without alerts and results. For a
     * managed group, it also accounts for the time to parse it. */
    size_t memory_bytes;
    struct tide_slice ignored_keys; /* Its keys that have no effect, as a list such as "a,b". */
};

struct tide__rule_defaults {
    struct tide_slice tenant;
    struct tide_slice file;
    struct tide_slice author;
    int64_t interval_ms;
    int64_t offset_ms;
    bool is_managed;          /* The text is a single group, which a client manages over HTTP. */
    bool is_slo;              /* The text was made from an SLO file. */
    bool is_logql;            /* Its expressions are LogQL. */
    bool refuses_logql;       /* A call of logql() is an error, and its argument is not parsed. */
    bool is_builtin;          /* The text is that of the built-in rules. */
    bool ignores_file_tenant; /* `tenant` applies even if the text names others. */
    /* Rules with these names are left out, and so are built-in groups without other rules. Each
     * name is preceded by its length, as tide_buf_bytes() writes it. */
    struct tide_slice omitted_names;
    struct tide_slice partial_group; /* The group with this name has TIDE__PARTIAL_WARN. */
};

/* Reads a rule file. The caller calls tide__rule_file_deinit(), also after an error. Errors with
 * diag, which names line, column, group and rule: TIDE_ERR_INVALID; TIDE_ERR_NO_MEMORY;
 * TIDE_ERR_FORBIDDEN, a managed group is for a tenant that can only be read.
 * Source: Prometheus documentation, "Defining recording rules" and "Alerting rules"; Loki
 * documentation, "Alerting and recording rules". */
TIDE_CHECK_RESULT enum tide_err tide__rule_file_read(struct tide_slice text,
                                                     const struct tide__rule_defaults *defaults,
                                                     struct tide__rule_file *out,
                                                     struct tide_diag *diag);
void tide__rule_file_deinit(struct tide__rule_file *file);

/* Returns the last evaluation time of the group up to now_ns. Prometheus spreads its groups over
 * the interval in the same way, so both record at the same milliseconds. Aligned groups are not
 * spread. */
int64_t tide__rule_group_eval_time(const struct tide__group *group, int64_t now_ns);

/* Returns the time whose data an evaluation reads, and that its results get. */
static inline int64_t tide__data_ms(const struct tide__group *group, int64_t eval_time_ns)
{
    return (eval_time_ns - group->offset_ms * 1000000) / 1000000;
}

#endif
