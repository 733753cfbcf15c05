/* Parses and formats scalar values. */
#include "values_private.h"

#include "tide/base/number.h"
#include "tide/cluster/map.h"
#include "tide/codec/yaml.h"
#include "tide/scraper/scraper.h"

#include <arpa/inet.h>
#include <inttypes.h>

/* The length of a string or list whose row has no maximum. */
#define LENGTH_MAX 4096u

static const char *const size_units[] = {"", "KiB", "MiB", "GiB", "TiB"};
#define SIZE_UNITS (sizeof(size_units) / sizeof(size_units[0]))

uint64_t tide__config_key_max(const struct config_key *key)
{
    if (key->max != 0)
        return key->max;
    if (key->type != CONFIG_INTEGER)
        return LENGTH_MAX;
    return key->size == sizeof(uint32_t) ? UINT32_MAX : INT64_MAX;
}

/* ---- Addresses ---- */

/* Names are not resolved, because a file may be checked on another machine. */
static bool is_host(const char *text, size_t len)
{
    const bool brackets = len > 2 && text[0] == '[' && text[len - 1] == ']';
    struct in6_addr address;
    char host[TIDE_CLUSTER_ADDRESS_BYTES];

    memcpy(host, text, len);
    host[len] = '\0';
    if (brackets) {
        host[len - 1] = '\0';
        host[strcspn(host, "%")] = '\0'; /* The zone of a link-local address. */
        return inet_pton(AF_INET6, host + 1, &address) == 1;
    }
    if (len > 0 && strspn(host, "0123456789.") == len)
        return inet_pton(AF_INET, host, &address) == 1;
    return strpbrk(host, ":[]/%") == NULL;
}

bool tide__config_is_address(const char *text, bool need_host)
{
    const char *colon = strrchr(text, ':');
    int64_t port;

    return strlen(text) < TIDE_CLUSTER_ADDRESS_BYTES && colon != NULL && colon[1] != '+' &&
           tide_number_parse_i64(tide_slice_str(colon + 1), &port) && port >= 0 && port <= 65535 &&
           (!need_host || (colon != text && port != 0)) && strpbrk(text, ", \t") == NULL &&
           is_host(text, (size_t)(colon - text));
}

/* ---- Numbers ---- */

/* Parses the digits at the start of text. Returns the rest, or NULL. */
static const char *parse_digits(const char *text, uint64_t *out)
{
    const size_t len = strspn(text, "0123456789");
    int64_t n;

    if (!tide_number_parse_i64((struct tide_slice){(const uint8_t *)text, len}, &n))
        return NULL;
    *out = (uint64_t)n;
    return text + len;
}

/* Reads a whole number, also as YAML writes it: 1_500_000, 1.5e+06. */
static bool parse_integer(const char *text, uint64_t *out)
{
    const char *rest = parse_digits(text, out);
    double number;

    if (rest != NULL && *rest == '\0')
        return true;
    if (!tide_yaml_parse_number(tide_slice_str(text), &number) || !(number >= 0 && number < 0x1p53))
        return false;
    *out = (uint64_t)number;
    return (double)*out == number;
}

/* Reads a size as in prometheus.yml. Whole numbers are exact above 2^53, too. */
static bool parse_size(const char *text, uint64_t *out)
{
    const char *unit = parse_digits(text, out);

    for (size_t i = 0; unit != NULL && i < SIZE_UNITS; i++) {
        if (strcmp(strcmp(unit, "B") == 0 ? "" : unit, size_units[i]) != 0)
            continue;
        if (*out > (uint64_t)INT64_MAX >> (10 * i))
            return false;
        *out <<= 10 * i;
        return true;
    }
    return parse_integer(text, out) ||
           (tide_scrape_size_parse(tide_slice_str(text), out) && *out < UINT64_C(1) << 62);
}

void tide__config_number_write(enum config_type type, uint64_t number, struct tide_buf *out)
{
    size_t unit = 0;

    if (type == CONFIG_DURATION || type == CONFIG_RETENTION) {
        char text[64];
        const struct tide_slice duration = {(const uint8_t *)text,
                                            tide_duration_format((int64_t)number, text)};

        tide_buf_slice(out, duration);
        if (type == CONFIG_RETENTION && tide_duration_is_minutes(duration))
            tide_buf_str(out, "0s"); /* Otherwise it would be rejected when it is read again. */
        return;
    }
    for (; type == CONFIG_SIZE && number > 0 && number % 1024 == 0 && unit + 1 < SIZE_UNITS; unit++)
        number /= 1024;
    tide_buf_printf(out, "%" PRIu64 "%s", number, size_units[unit]);
}

/* Reports a value that is not a `what`, or is below the minimum. */
static enum tide_err fail_quantity(const struct tide_config_value *value, const char *what,
                                   const char *examples, struct tide_diag *diag)
{
    struct tide_buf bound = {0};

    tide_buf_str(&bound, what);
    if (value->key->min > 0) {
        tide_buf_str(&bound, " of at least ");
        tide__config_number_write(value->key->type, value->key->min, &bound);
    }
    tide_diag_set(diag, "\"%s\" is not a %.*s, such as %s", value->text,
                  TIDE_SLICE_ARGS(tide_buf_view(&bound)), examples);
    tide_buf_deinit(&bound);
    return TIDE_ERR_INVALID;
}

static enum tide_err parse_duration(struct tide_config_value *value, struct tide_diag *diag)
{
    const char *text = value->text;
    int64_t ms;

    if (value->key->type == CONFIG_RETENTION && tide_duration_is_minutes(tide_slice_str(text)))
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "\"%s\" means minutes: write %so for months, or %s0s for minutes",
                             text, text, text);
    if (!tide_duration_parse_months(tide_slice_str(text), &ms) || ms < (int64_t)value->key->min)
        return fail_quantity(value, "duration", "90s, 2h, 15d or 13mo", diag);
    value->number = (uint64_t)ms;
    return TIDE_OK;
}

static enum tide_err parse_fraction(struct tide_config_value *value, struct tide_diag *diag)
{
    double fraction;

    if (!tide_number_parse(tide_slice_str(value->text), &fraction) ||
        !(fraction >= 0 && fraction <= 1))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"%s\" is not a number from 0 to 1",
                             value->text);
    memcpy(&value->number, &fraction, sizeof(fraction));
    return TIDE_OK;
}

/* ---- Words ---- */

static enum tide_err parse_choice(struct tide_config_value *value, const char *const *choices,
                                  struct tide_diag *diag)
{
    struct tide_buf all = {0};

    for (value->number = 0; choices[value->number] != NULL; value->number++)
        if (strcmp(value->text, choices[value->number]) == 0)
            return TIDE_OK;
    for (size_t i = 0; choices[i] != NULL; i++)
        tide_buf_printf(&all, "%s%s", i > 0 ? ", " : "", choices[i]);
    tide_diag_set(diag, "\"%s\" is not one of %.*s", value->text,
                  TIDE_SLICE_ARGS(tide_buf_view(&all)));
    tide_buf_deinit(&all);
    return TIDE_ERR_INVALID;
}

/* The messages do not quote the string, which may be a secret. */
static enum tide_err check_string(const struct tide_config_value *value, struct tide_diag *diag)
{
    const struct config_key *key = value->key;

    if (strlen(value->text) > tide__config_key_max(key))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the value is longer than %" PRIu64 " bytes",
                             tide__config_key_max(key));
    /* A cluster setting is one line of text. */
    for (const char *c = value->text; (key->properties & CONFIG_CLUSTER_WIDE) != 0 && *c != 0; c++)
        if ((uint8_t)*c < ' ' || *c == 0x7f)
            return tide_diag_err(diag, TIDE_ERR_INVALID, "the value contains a control character");
    return TIDE_OK;
}

enum tide_err tide__config_scalar_parse(struct tide_config_value *value, struct tide_diag *diag)
{
    static const char *const booleans[] = {"false", "true", NULL};
    const struct config_key *key = value->key;

    /* A forgotten value must not select the default: that could delete data. */
    if (value->text[0] == '\0' && (key->properties & CONFIG_MAY_BE_EMPTY) == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "the value is missing");
    switch (key->type) {
    case CONFIG_ADDRESS:
        if (tide__config_is_address(value->text, false))
            return TIDE_OK;
        return tide_diag_err(diag, TIDE_ERR_INVALID, "\"%s\" is not HOST:PORT or :PORT",
                             value->text);
    case CONFIG_ENUM:
        return parse_choice(value, key->choices, diag);
    case CONFIG_BOOL:
        return parse_choice(value, booleans, diag);
    case CONFIG_INTEGER:
        if (parse_integer(value->text, &value->number) && value->number >= key->min &&
            value->number <= tide__config_key_max(key))
            return TIDE_OK;
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "\"%s\" is not a number from %" PRIu64 " to %" PRIu64, value->text,
                             key->min, tide__config_key_max(key));
    case CONFIG_FRACTION:
        return parse_fraction(value, diag);
    case CONFIG_SIZE:
        if (parse_size(value->text, &value->number) && value->number >= key->min)
            return TIDE_OK;
        return fail_quantity(value, "size", "4096, 64MiB or 2GiB", diag);
    case CONFIG_DURATION:
    case CONFIG_RETENTION:
        return parse_duration(value, diag);
    default:
        return check_string(value, diag);
    }
}
