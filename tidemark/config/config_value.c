#include "config_private.h"

#include "tide/base/number.h"

#include <arpa/inet.h>
#include <stdio.h>

enum tide_err config_settle_duration(const char *key, const char *text, const char *fallback,
                                     int64_t min_ms, int64_t *out, struct tide_diag *diag)
{
    if (text == NULL)
        text = fallback;
    if (!tide_duration_parse_months(tide_slice_str(text), out) || *out < min_ms)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "%s: \"%s\" is not a duration of at least %lld ms, such as 90s, 2h, 15d or 13mo", key,
            text, (long long)min_ms);
    return TIDE_OK;
}

enum tide_err config_settle_retention_time(const char *key, const char *text, int64_t *out,
                                           struct tide_diag *diag)
{
    if (tide_duration_is_minutes(tide_slice_str(text)))
        return tide_diag_err(diag, TIDE_ERR_INVALID, TIDE_RETENTION_IN_MINUTES, key, text, text,
                             text);
    return config_settle_duration(key, text, NULL, 0, out, diag);
}

static bool bytes_parse(const char *text, uint64_t *out)
{
    static const struct {
        const char *unit;
        int shift;
    } units[] = {{"", 0}, {"B", 0}, {"KiB", 10}, {"MiB", 20}, {"GiB", 30}, {"TiB", 40}};
    const char *unit = text + strspn(text, "0123456789");
    int64_t n;

    if (!tide_number_parse_i64((struct tide_slice){(const uint8_t *)text, (size_t)(unit - text)},
                               &n))
        return false;
    for (size_t i = 0; i < sizeof(units) / sizeof(units[0]); i++) {
        if (strcmp(unit, units[i].unit) != 0)
            continue;
        if (n > (INT64_MAX >> units[i].shift))
            return false;
        *out = (uint64_t)n << units[i].shift;
        return true;
    }
    return false;
}

enum tide_err config_settle_bytes(const char *key, const char *text, const char *fallback,
                                  uint64_t min, uint64_t *out, struct tide_diag *diag)
{
    if (text == NULL)
        text = fallback;
    if (!bytes_parse(text, out) || *out < min)
        return tide_diag_err(
            diag, TIDE_ERR_INVALID,
            "%s: \"%s\" is not a size of at least %llu bytes, such as 4096, 64MiB or 2GiB", key,
            text, (unsigned long long)min);
    return TIDE_OK;
}

enum tide_err config_settle_number(const char *key, const char *text, uint64_t max, uint64_t *out,
                                   struct tide_diag *diag)
{
    int64_t n = 0;

    if (text != NULL && (strspn(text, "0123456789") != strlen(text) ||
                         !tide_number_parse_i64(tide_slice_str(text), &n) || (uint64_t)n > max))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: \"%s\" is not a number from 0 to %llu",
                             key, text, (unsigned long long)max);
    *out = (uint64_t)n;
    return TIDE_OK;
}

enum tide_err config_settle_count(const char *key, const char *text, uint32_t fallback,
                                  uint32_t max, uint32_t *out, struct tide_diag *diag)
{
    uint64_t n = 0;
    enum tide_err err = config_settle_number(key, text, max, &n, diag);

    if (err == TIDE_OK)
        *out = n != 0 ? (uint32_t)n : fallback;
    return err;
}

enum tide_err config_settle_word(const char *key, const char *text, const char *const *words,
                                 int word_count, int fallback, int *out, struct tide_diag *diag)
{
    *out = fallback;
    if (text == NULL)
        return TIDE_OK;
    for (int i = 0; i < word_count; i++) {
        if (strcmp(text, words[i]) == 0) {
            *out = i;
            return TIDE_OK;
        }
    }
    tide_diag_set(diag, "%s: \"%s\" is not one of", key, text);
    for (int i = 0; diag != NULL && i < word_count; i++) {
        const size_t len = strlen(diag->text);

        snprintf(diag->text + len, sizeof(diag->text) - len, "%s %s", i > 0 ? "," : "", words[i]);
    }
    return TIDE_ERR_INVALID;
}

/* Returns whether the first len bytes of text can be a host: a name, an IPv4 address, or [IPV6].
 * Names are not looked up, since a file may be checked on another machine. */
static bool host_ok(const char *text, size_t len)
{
    const bool brackets = len > 2 && text[0] == '[' && text[len - 1] == ']';
    struct in6_addr address;
    char host[TIDE_CLUSTER_ADDRESS_BYTES];

    if (len >= sizeof(host))
        return false;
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

enum tide_err config_settle_address(const char *key, const char *text, bool need_host,
                                    struct tide_diag *diag)
{
    const char *colon = strrchr(text, ':');
    int64_t port;

    if (colon == NULL || !tide_number_parse_i64(tide_slice_str(colon + 1), &port) ||
        port < (need_host ? 1 : 0) || port > 65535 || (need_host && colon == text) ||
        strpbrk(text, ", \t") != NULL || colon[1] == '+' || !host_ok(text, (size_t)(colon - text)))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s: \"%s\" is not HOST:PORT%s", key, text,
                             need_host ? "" : " or :PORT");
    return TIDE_OK;
}
