#include "links_private.h"

#include "tide/base/mem.h"

#define BUCKETS_MIN 16u

/* Doubles the number of buckets. */
static enum tide_err grow(struct tide__links *links)
{
    const size_t bucket_count = links->bucket_count > 0 ? links->bucket_count * 2 : BUCKETS_MIN;
    struct tide__link **buckets = tide_mem_array(bucket_count, sizeof(struct tide__link *));

    if (buckets == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (size_t i = 0; i < links->bucket_count; i++) {
        while (links->buckets[i] != NULL) {
            struct tide__link *link = links->buckets[i];
            struct tide__link **bucket = &buckets[link->hash & (bucket_count - 1)];

            links->buckets[i] = link->next;
            link->next = *bucket;
            *bucket = link;
        }
    }
    tide_mem_free(links->buckets);
    links->buckets = buckets;
    links->bucket_count = bucket_count;
    return TIDE_OK;
}

enum tide_err tide__links_add(struct tide__links *links, struct tide__link *link)
{
    struct tide__link **bucket;

    /* If there is no memory for more buckets, the table only gets slower, unless it has none
     * yet. */
    if (links->count >= links->bucket_count && grow(links) != TIDE_OK && links->bucket_count == 0)
        return TIDE_ERR_NO_MEMORY;
    bucket = &links->buckets[link->hash & (links->bucket_count - 1)];
    link->next = *bucket;
    *bucket = link;
    links->count++;
    return TIDE_OK;
}

void tide__links_remove(struct tide__links *links, struct tide__link *link)
{
    struct tide__link **at = &links->buckets[link->hash & (links->bucket_count - 1)];

    while (*at != link)
        at = &(*at)->next;
    *at = link->next;
    links->count--;
}

struct tide__link *tide__links_bucket(const struct tide__links *links, uint64_t hash)
{
    return links->bucket_count == 0 ? NULL : links->buckets[hash & (links->bucket_count - 1)];
}

void tide__links_deinit(struct tide__links *links, void (*free_record)(struct tide__link *link))
{
    for (size_t i = 0; i < links->bucket_count; i++) {
        while (links->buckets[i] != NULL) {
            struct tide__link *link = links->buckets[i];

            links->buckets[i] = link->next;
            free_record(link);
        }
    }
    tide_mem_free(links->buckets);
    *links = (struct tide__links){0};
}
