/* Generates the reference document and the JSON Schema from the table. */
#include "values_private.h"

#include <inttypes.h>

static const char introduction[] =
    "# Configuration reference\n"
    "\n"
    "<!-- Generated from tidemark/config/src/keys.c by scripts/config_reference.py. Do not edit. "
    "-->\n"
    "\n"
    "Every key is optional, and so is the file. `query.timeout` is the key `timeout` in the "
    "section\n"
    "`query`. Flags override the file, and `--set KEY=VALUE` overrides both. `tidemark "
    "check-config\n"
    "FILE` validates a file without starting Tidemark.\n"
    "\n"
    "- A **duration** is written as `90s`, `5m`, `2h`, `15d`, `13mo` or `1y`. A retention in "
    "minutes\n"
    "  must be written as `13m0s`, so that it is not mistaken for months.\n"
    "- A **size** is written as `4096`, `64MiB` or `2GiB`. \"The memory\" is that of the machine, "
    "or\n"
    "  the limit of the container.\n"
    "- A relative **path** starts at the directory of the file; in a flag, at the working "
    "directory.\n"
    "  `data_dir` and `blocks.store` always start at the working directory.\n"
    "- With `--config.expand-env`, `${VAR}` in a value is replaced with an environment variable. "
    "It is\n"
    "  an error if the variable is not set, unless there is a default: `${VAR:default}`. `$${` "
    "stands\n"
    "  for `${`.\n"
    "- `--set` takes lists in YAML's flow style, and a tenant's keys as "
    "`limits.tenants.NAME.KEY`.\n"
    "\n"
    "The column **Change** says how a new value takes effect:\n"
    "\n"
    "- *restart*: the process must be restarted.\n"
    "- *reload*: SIGHUP or `POST /-/reload` applies it.\n"
    "- *cluster-wide*: all processes of a cluster share the value. It changes when\n"
    "  [all ingesters have it](../how-to/configuration.md#cluster-settings), unless it is "
    "overridden.\n";

/* Returns the length of a name's part up to its first dot. */
static size_t first_part(const char *name)
{
    return strcspn(name, ".");
}

/* ---- Markdown ---- */

static void write_type(const struct config_key *key, struct tide_buf *out)
{
    static const char *const names[] = {[CONFIG_STRING] = "string",
                                        [CONFIG_PATH] = "path",
                                        [CONFIG_ADDRESS] = "address",
                                        [CONFIG_ENUM] = "",
                                        [CONFIG_BOOL] = "boolean",
                                        [CONFIG_INTEGER] = "integer",
                                        [CONFIG_SIZE] = "size",
                                        [CONFIG_DURATION] = "duration",
                                        [CONFIG_RETENTION] = "duration",
                                        [CONFIG_STRINGS] = "list of strings",
                                        [CONFIG_LIST] = "list",
                                        [CONFIG_YAML] = "YAML",
                                        [CONFIG_FRACTION] = "number, 0 to 1"};

    tide_buf_str(out, names[key->type]);
    for (size_t i = 0; key->choices != NULL && key->choices[i] != NULL; i++)
        tide_buf_printf(out, "%s`%s`", i > 0 ? ", " : "", key->choices[i]);
    if (key->min > 0) {
        tide_buf_str(out, ", at least ");
        tide__config_number_write(key->type, key->min, out);
    }
    if (key->max > 0 && key->type != CONFIG_STRING)
        tide_buf_printf(out, ", at most %" PRIu64, key->max);
}

static void write_default(const struct config_table *table, const struct config_key *key,
                          struct tide_buf *out)
{
    if ((key->properties & CONFIG_REQUIRED) != 0)
        tide_buf_str(out, "required");
    else if (table->of_tenant && key->name != NULL)
        tide_buf_printf(out, "see `%s`", key->name);
    else if (key->fallback != NULL && key->fallback[0] != '\0')
        tide_buf_printf(out, "`%s`", key->fallback);
    else if (key->default_help != NULL)
        tide_buf_str(out, key->default_help);
}

/* Returns how a new value of a key takes effect. */
static const char *change_of(const struct config_key *key)
{
    const unsigned has = key->properties;
    const bool is_cluster_wide = (has & CONFIG_CLUSTER_WIDE) != 0;

    if ((has & CONFIG_REQUIRED) != 0)
        return "";
    if ((has & CONFIG_RELOADS) != 0)
        return "reload";
    if ((has & CONFIG_RELOADS_STANDALONE) != 0)
        return is_cluster_wide ? "reload" : "reload; restart in a cluster";
    if (is_cluster_wide && (has & (CONFIG_MAP_FIELD | CONFIG_READ_AT_START)) == 0)
        return "restart; reload in a cluster";
    return "restart";
}

static void write_row(const struct config_table *table, const struct config_key *key,
                      bool with_change, struct tide_buf *out)
{
    const unsigned has = key->properties;

    tide_buf_printf(out, "| `%s` | ", config_key_name(table, key));
    write_type(key, out);
    tide_buf_str(out, " | ");
    write_default(table, key, out);
    if (with_change)
        tide_buf_printf(out, " | %s%s", change_of(key),
                        (has & CONFIG_CLUSTER_WIDE) != 0 ? ", cluster-wide" : "");
    /* The key that is its default has the description. */
    tide_buf_printf(out, " | %s", table->of_tenant && key->name != NULL ? "" : key->help);
    if (key->flag != NULL && !table->of_tenant)
        tide_buf_printf(out, " Flag: `%s`.", key->flag);
    tide_buf_str(out, " |\n");
}

static void write_header(bool with_change, struct tide_buf *out)
{
    tide_buf_printf(out, "\n| Key | Type | Default |%s Description |\n|---|---|---|%s---|\n",
                    with_change ? " Change |" : "", with_change ? "---|" : "");
}

void tide_config_write_reference(struct tide_buf *out)
{
    const struct config_table *root = &tide__config_root_table;
    const struct config_key *const end = root->keys + root->count;
    struct tide_slice section = {NULL, 0};

    tide_buf_printf(out, "%s\n## Top level\n", introduction);
    write_header(true, out);
    for (const struct config_key *key = root->keys; key < end; key++) {
        struct tide_slice first;

        if (key->name == NULL)
            continue;
        first = (struct tide_slice){(const uint8_t *)key->name, first_part(key->name)};
        if (key->name[first.len] == '.' && !tide_slice_eq(first, section)) {
            section = first;
            tide_buf_printf(out, "\n## `%.*s`\n", TIDE_SLICE_ARGS(section));
            write_header(true, out);
        }
        write_row(root, key, true, out);
    }
    for (const struct config_key *key = root->keys; key < end; key++) {
        const struct config_table *items = key->items;

        if (items == NULL)
            continue;
        tide_buf_printf(out, "\n## Items of `%s`\n", key->name);
        write_header(items->of_tenant, out);
        for (size_t i = 0; i < items->count; i++)
            if (config_key_name(items, &items->keys[i]) != NULL)
                write_row(items, &items->keys[i], items->of_tenant, out);
    }
}

/* ---- JSON Schema ---- */

static void write_object(const struct config_table *table, struct tide_slice section, int depth,
                         struct tide_buf *out);

/* Tidemark reads a number the same with or without quotes, and so does the schema. */
static void write_schema_of(const struct config_key *key, int depth, struct tide_buf *out)
{
    switch (key->type) {
    case CONFIG_ENUM:
        tide_buf_str(out, "{\"enum\": [");
        for (size_t i = 0; key->choices[i] != NULL; i++)
            tide_buf_printf(out, "%s\"%s\"", i > 0 ? ", " : "", key->choices[i]);
        tide_buf_str(out, "]}");
        break;
    case CONFIG_BOOL:
        tide_buf_str(out, "{\"type\": \"boolean\"}");
        break;
    case CONFIG_INTEGER:
        tide_buf_printf(out,
                        "{\"type\": [\"integer\", \"string\"], \"pattern\": \"^[0-9]+$\", "
                        "\"minimum\": %" PRIu64 ", \"maximum\": %" PRIu64 "}",
                        key->min, tide__config_key_max(key));
        break;
    case CONFIG_FRACTION:
        tide_buf_str(out, "{\"type\": [\"number\", \"string\"], \"minimum\": 0, \"maximum\": 1}");
        break;
    case CONFIG_SIZE:
        tide_buf_printf(out,
                        "{\"type\": [\"integer\", \"string\"], "
                        "\"pattern\": \"^[0-9]+(B|[KMGT]iB)?$\", \"minimum\": %" PRIu64 "}",
                        key->min);
        break;
    case CONFIG_DURATION:
    case CONFIG_RETENTION:
        tide_buf_str(out, "{\"type\": [\"integer\", \"string\"], "
                          "\"pattern\": \"^(0|([0-9]+(y|mo|w|d|h|m|s|ms))+)$\", \"maximum\": 0}");
        break;
    case CONFIG_STRINGS:
    case CONFIG_LIST:
        tide_buf_printf(out, "{\"type\": [\"array\", \"null\"], \"maxItems\": %" PRIu64,
                        tide__config_key_max(key));
        tide_buf_str(out, ", \"items\": ");
        if (key->items != NULL)
            write_object(key->items, TIDE_SLICE(""), depth, out);
        else
            tide_buf_str(out, "{\"type\": [\"string\", \"number\"]}");
        tide_buf_byte(out, '}');
        break;
    case CONFIG_YAML:
        tide_buf_str(out, "{}");
        break;
    default:
        tide_buf_printf(out, "{\"type\": [\"string\", \"number\"%s]}",
                        (key->properties & CONFIG_MAY_BE_EMPTY) != 0 ? ", \"null\"" : "");
    }
}

/* section is empty, or ends with a dot. The keys of a section are adjacent in the table. */
static void write_object(const struct config_table *table, struct tide_slice section, int depth,
                         struct tide_buf *out)
{
    struct tide_slice last = {NULL, 0};
    const char *separator = "";

    tide_buf_str(out, "{\"type\": [\"object\", \"null\"], \"additionalProperties\": false, "
                      "\"properties\": {");
    for (const struct config_key *key = table->keys; key < table->keys + table->count; key++) {
        const char *name = config_key_name(table, key);
        struct tide_slice child;

        if (name == NULL || !tide_slice_starts(tide_slice_str(name), section))
            continue;
        child = (struct tide_slice){(const uint8_t *)name + section.len,
                                    first_part(name + section.len)};
        if (tide_slice_eq(child, last))
            continue;
        tide_buf_printf(out, "%s\n%*s\"%.*s\": ", last.len > 0 ? "," : "", 2 * depth + 2, "",
                        TIDE_SLICE_ARGS(child));
        last = child;
        if (name[section.len + child.len] == '.')
            write_object(table,
                         (struct tide_slice){(const uint8_t *)name, section.len + child.len + 1},
                         depth + 1, out);
        else
            write_schema_of(key, depth + 1, out);
    }
    tide_buf_printf(out, "\n%*s}", 2 * depth, "");
    for (size_t i = 0; section.len == 0 && i < table->count; i++) {
        const char *name = config_key_name(table, &table->keys[i]);

        if (name == NULL || (table->keys[i].properties & CONFIG_REQUIRED) == 0)
            continue;
        tide_buf_printf(out, "%s\"%s\"", separator[0] == '\0' ? ", \"required\": [" : ", ", name);
        separator = "]";
    }
    tide_buf_printf(out, "%s}", separator);
}

void tide_config_write_schema(struct tide_buf *out)
{
    write_object(&tide__config_root_table, TIDE_SLICE(""), 0, out);
    tide_buf_byte(out, '\n');
}
