#include "tide/signal/consistency.h"

#include "tide/base/hash.h"

#define BASE 36u

static void number_write(uint64_t number, struct tide_buf *out)
{
    char text[13];
    size_t at = sizeof(text);

    do {
        text[--at] = "0123456789abcdefghijklmnopqrstuvwxyz"[number % BASE];
        number /= BASE;
    } while (number > 0);
    tide_buf_add(out, text + at, sizeof(text) - at);
}

/* Returns the number of a cluster in its tokens. It does not reveal the seed. */
static uint32_t cluster_number(const struct tide_token_cluster *cluster)
{
    return (uint32_t)tide_hash64(TIDE_SLICE("token"), cluster->identity_seed);
}

void tide_token_write(const struct tide_token_cluster *cluster,
                      const struct tide_log_position *positions, size_t count, struct tide_buf *out)
{
    number_write(cluster_number(cluster), out);
    tide_buf_byte(out, '.');
    for (size_t i = 0; i < count; i++) {
        if (i > 0)
            tide_buf_byte(out, ',');
        number_write(positions[i].shard, out);
        tide_buf_byte(out, ':');
        number_write(positions[i].index, out);
    }
}

/* Reads a number up to max, and the character after it unless the text ends there. */
static bool number_read(struct tide_reader *r, char end, uint64_t max, uint64_t *out)
{
    uint64_t number = 0;
    bool any = false;

    while (r->rest.len > 0) {
        const char c = (char)tide_get_byte(r);
        uint64_t digit;

        if (c == end)
            break;
        if (c >= '0' && c <= '9')
            digit = (uint64_t)(c - '0');
        else if (c >= 'a' && c <= 'z')
            digit = (uint64_t)(c - 'a') + 10;
        else
            return false;
        if (number > (max - digit) / BASE)
            return false;
        number = number * BASE + digit;
        any = true;
    }
    *out = number;
    return any;
}

enum tide_err tide_token_read(const struct tide_token_cluster *cluster, struct tide_slice text,
                              struct tide_arena *arena, const struct tide_log_position **positions,
                              size_t *count)
{
    struct tide_reader r = tide_reader(text);
    struct tide_log_position *list;
    uint64_t number;
    size_t read = 0;

    *positions = NULL;
    *count = 0;
    if (text.len == 0 || text.len > TIDE_TOKEN_BYTES_MAX)
        return text.len == 0 ? TIDE_OK : TIDE_ERR_INVALID;
    if (!number_read(&r, '.', UINT32_MAX, &number) || number != cluster_number(cluster) ||
        r.rest.len == 0 || text.ptr[text.len - 1] == ',')
        return TIDE_ERR_INVALID;
    list = tide_arena_new_array(arena, TIDE_TOKEN_POSITIONS_MAX, sizeof(*list));
    if (list == NULL)
        return TIDE_ERR_NO_MEMORY;
    while (r.rest.len > 0) {
        uint64_t shard;

        if (read == TIDE_TOKEN_POSITIONS_MAX || !number_read(&r, ':', UINT32_MAX, &shard) ||
            !number_read(&r, ',', UINT64_MAX, &list[read].index) || shard >= cluster->shard_count ||
            (read > 0 && shard <= list[read - 1].shard))
            return TIDE_ERR_INVALID;
        list[read++].shard = (uint32_t)shard;
    }
    *positions = list;
    *count = read;
    return TIDE_OK;
}

uint64_t tide_read_consistency_index(const struct tide_read_consistency *read_consistency,
                                     uint32_t shard)
{
    for (size_t i = 0; i < read_consistency->after_count; i++)
        if (read_consistency->after[i].shard == shard)
            return read_consistency->after[i].index;
    return 0;
}
