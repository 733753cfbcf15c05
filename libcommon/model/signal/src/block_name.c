#include "tide/signal/block_name.h"

#include "tide/base/ascii.h"
#include "tide/base/assert.h"
#include "tide/base/hex.h"
#include "tide/base/number.h"
#include "tide/base/random.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

/* Longest file name in a folder, because an object store may be a folder. */
#define FOLDER_NAME_BYTES_MAX 255u
#define END ".block"
#define RANDOM_DIGITS 16u
#define COLD "cold-"
#define COLD_BYTES (sizeof(COLD "0123456789abcdef-") - 1)
/* Longest text for slashes, numbers, the prefixes of links and of cold blocks, and END. */
#define REST_BYTES_MAX 136u
static_assert(FOLDER_NAME_BYTES_MAX + REST_BYTES_MAX <= TIDE_BLOCK_NAME_BYTES_MAX,
              "names may be too long");

/* Returns whether a byte may stay unencoded: these are the characters that Mimir allows in tenant
 * names. */
static bool stays(uint8_t c)
{
    return tide_is_alnum(c) || tide_is_one_of(c, "!-_.*'()");
}

/* Writes the encoded name of a tenant. Returns its length, or 0 if it is empty or too long. */
static size_t tenant_write(struct tide_slice tenant, char out[FOLDER_NAME_BYTES_MAX + 1])
{
    size_t len = 0;

    for (size_t i = 0; i < tenant.len; i++) {
        const uint8_t c = tenant.ptr[i];
        /* "." and ".." have a meaning in folders, and names that begin with a dot are hidden. */
        const bool plain = stays(c) && (c != '.' || i > 0);

        if (len + (plain ? 1 : 3) > FOLDER_NAME_BYTES_MAX)
            return 0;
        if (plain)
            out[len++] = (char)c;
        else
            len += (size_t)snprintf(out + len, 4, "%%%02X", (unsigned)c);
    }
    out[len] = '\0';
    return len;
}

enum tide_err tide_block_name_new(const struct tide_block_entry *entry, struct tide_block_name *out,
                                  struct tide_diag *diag)
{
    char tenant[FOLDER_NAME_BYTES_MAX + 1];
    const char signal[] = {entry->signal == TIDE_SIGNAL_METRICS ? '\0' : '.',
                           (char)('0' + entry->signal), '\0'};
    uint64_t random;
    enum tide_err err;

    if (tenant_write(entry->tenant, tenant) == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "block: cannot derive an object name from tenant \"%.*s\"",
                             TIDE_SLICE_ARGS(entry->tenant));
    err = tide_random_bytes(&random, sizeof(random), diag);
    if (err != TIDE_OK)
        return err;
    snprintf(out->text, sizeof(out->text),
             "%s/%" PRIu32 "/%" PRId64 "-%" PRId64 "-%" PRIu32 "-%016" PRIx64 "%s" END, tenant,
             entry->shard, entry->min_ms, entry->max_ms, entry->level, random, signal);
    return TIDE_OK;
}

bool tide_block_name_shard(const char *name, uint32_t *shard)
{
    const char *from = strchr(name, '/');
    const char *to = from == NULL ? NULL : strchr(from + 1, '/');
    const size_t len = strlen(name), end = strlen(END);
    int64_t number;

    /* Foreign files may be next to the blocks, and some callers delete blocks that are not
     * listed. */
    if (to == NULL || strchr(to + 1, '/') != NULL || len < end ||
        strcmp(name + len - end, END) != 0 ||
        !tide_number_parse_i64(
            (struct tide_slice){(const uint8_t *)from + 1, (size_t)(to - from - 1)}, &number) ||
        number < 0 || number > UINT32_MAX)
        return false;
    *shard = (uint32_t)number;
    return true;
}

bool tide_block_name_in_shard(struct tide_slice name, uint32_t shard, struct tide_block_name *out)
{
    struct tide_block_name from;
    const char *tenant_end;
    uint32_t old;

    snprintf(from.text, sizeof(from.text), "%.*s", TIDE_SLICE_ARGS(name));
    if (!tide_block_name_shard(from.text, &old))
        return false;
    tenant_end = strchr(from.text, '/');
    return snprintf(out->text, sizeof(out->text), "%.*s/%" PRIu32 "%s",
                    (int)(tenant_end - from.text), from.text, shard,
                    strchr(tenant_end + 1, '/')) < (int)sizeof(out->text);
}

bool tide_block_name_target(struct tide_slice name, struct tide_block_name *out)
{
    char *file, *at;
    uint32_t shard;

    snprintf(out->text, sizeof(out->text), "%.*s", TIDE_SLICE_ARGS(name));
    if (!tide_block_name_shard(out->text, &shard))
        return false;
    file = strrchr(out->text, '/') + 1;
    at = file + strspn(file, "0123456789");
    if (at == file || *at != '@')
        return false;
    *at = '/';
    memmove(strchr(out->text, '/') + 1, file, strlen(file) + 1);
    return true;
}

bool tide_block_name_link(struct tide_slice name, uint32_t shard, struct tide_block_name *out)
{
    struct tide_block_name target;
    uint32_t origin;

    (void)tide_block_name_target(name, &target);
    return tide_block_name_shard(target.text, &origin) &&
           snprintf(out->text, sizeof(out->text), "%.*s/%" PRIu32 "/%" PRIu32 "@%s",
                    (int)strcspn(target.text, "/"), target.text, shard, origin,
                    strrchr(target.text, '/') + 1) < (int)sizeof(out->text);
}

/* Returns the position of "cold-RANDOM-" in a name, or 0 if it has none. */
static size_t cold_at(struct tide_slice name)
{
    size_t at = name.len;

    while (at > 0 && name.ptr[at - 1] != '/')
        at--;
    while (at < name.len && (tide_is_digit(name.ptr[at]) || name.ptr[at] == '@'))
        at++;
    return name.len - at > COLD_BYTES && memcmp(name.ptr + at, COLD, strlen(COLD)) == 0 ? at : 0;
}

bool tide_block_name_is_cold(struct tide_slice name)
{
    return cold_at(name) > 0;
}

struct tide_slice tide_block_name_hot(struct tide_slice name, struct tide_block_name *out)
{
    const size_t at = cold_at(name), end = at > 0 ? at + COLD_BYTES : 0;

    snprintf(out->text, sizeof(out->text), "%.*s%.*s", (int)at, (const char *)name.ptr,
             (int)(name.len - end), (const char *)name.ptr + end);
    return tide_slice_str(out->text);
}

/* Returns the position of the digits that tide_block_name_random() reads, or 0 if there are none.
 */
static size_t random_at(const char *name)
{
    const size_t cold = cold_at(tide_slice_str(name));
    const char *slash = strrchr(name, '/');
    struct tide_block_name target;
    size_t stem_bytes;

    if (slash == NULL || tide_block_name_target(tide_slice_str(name), &target))
        return 0;
    if (cold > 0)
        return cold + strlen(COLD);
    stem_bytes = strcspn(slash, ".");
    return stem_bytes > RANDOM_DIGITS ? (size_t)(slash - name) + stem_bytes - RANDOM_DIGITS : 0;
}

uint64_t tide_block_name_random(const char *name)
{
    const size_t at = random_at(name);
    const struct tide_slice digits = {(const uint8_t *)name + at, RANDOM_DIGITS};
    uint64_t random = 0;

    return at > 0 && tide_hex_parse_u64(digits, &random) ? random : 0;
}

void tide_block_name_set_random(struct tide_block_name *name, uint64_t random)
{
    const size_t at = random_at(name->text);
    char digits[RANDOM_DIGITS + 1];

    TIDE_ASSERT(at > 0);
    snprintf(digits, sizeof(digits), "%016" PRIx64, random);
    memcpy(name->text + at, digits, RANDOM_DIGITS);
}

bool tide_block_name_times(const char *name, int64_t *min_ms, int64_t *max_ms)
{
    struct tide_block_name target, hot;
    uint32_t shard;

    (void)tide_block_name_target(tide_block_name_hot(tide_slice_str(name), &hot), &target);
    return tide_block_name_shard(target.text, &shard) &&
           /* NOLINTNEXTLINE(cert-err34-c): a number that is misread fails the comparisons. */
           sscanf(strrchr(target.text, '/'), "/%20" SCNd64 "-%20" SCNd64, min_ms, max_ms) == 2 &&
           *min_ms <= *max_ms;
}

uint32_t tide_block_name_tenant_hash(const char *name)
{
    const size_t end = strcspn(name, "/");
    uint8_t tenant[FOLDER_NAME_BYTES_MAX] = {0};
    size_t len = 0;

    for (size_t i = 0; i < end && len < sizeof(tenant); i++) {
        if (name[i] == '%' && i + 2 < end) {
            tenant[len++] = (uint8_t)strtoul((char[]){name[i + 1], name[i + 2], '\0'}, NULL, 16);
            i += 2;
        } else {
            tenant[len++] = (uint8_t)name[i];
        }
    }
    return tide_tenant_hash((struct tide_slice){tenant, len});
}

uint32_t tide_block_name_signal(const char *name)
{
    const size_t len = strlen(name), end = strlen(END);

    return len >= end + 2 && name[len - end - 2] == '.' ? (uint32_t)(name[len - end - 1] - '0')
                                                        : TIDE_SIGNAL_METRICS;
}
