/* An S3 server in memory, with the requests that Tidemark sends for small objects: PUT, HEAD, GET,
 * DELETE and ListObjectsV2. Each page of a listing shows all finished writes. */
#include "s3_private.h"

#include "tide/base/hash.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"

#include <time.h>

#define KEY_BYTES 1024
/* Pages are shorter than those of Amazon, so that small stores have several. */
#define PAGE_OBJECTS 100u
#define SEGMENT_PREFIX "/store/wal/"

static struct sim_object *objects; /* Sorted by key. */
static size_t object_count, object_capacity;
static const struct sim_s3_observer *observer;
static void (*read_observer)(const char *key, const char *range);

void sim_s3_observe_reads(void (*reading)(const char *key, const char *range))
{
    read_observer = reading;
}

void sim_s3_observe(const struct sim_s3_observer *new_observer)
{
    observer = new_observer;
}

/* Returns the index of the first object whose key is not below this one. */
static size_t place_of(const char *key)
{
    size_t low = 0, high = object_count;

    TIDE_SEARCH(low, high, middle, strcmp(objects[middle].key, key) < 0);
    return low;
}

const struct sim_object *sim_s3_find(const char *key)
{
    const size_t place = place_of(key);

    return place < object_count && strcmp(objects[place].key, key) == 0 ? &objects[place] : NULL;
}

/* Appends percent-encoded text to a key, up to the next '&'. */
static void append_decoded(char key[KEY_BYTES], const char *text)
{
    size_t len = strlen(key);

    for (; *text != '\0' && *text != '&'; len++) {
        TIDE_ASSERT(len + 1 < KEY_BYTES);
        if (*text == '%') {
            key[len] = (char)strtol((char[]){text[1], text[2], '\0'}, NULL, 16);
            text += strlen("%00");
        } else {
            key[len] = *text++;
        }
    }
    key[len] = '\0';
}

static void put(const char *key, const struct s3_request *request)
{
    const size_t place = place_of(key);
    const bool exists = sim_s3_find(key) != NULL;
    struct tide_buf previous = {0};

    if (exists) {
        previous = objects[place].bytes;
    } else {
        if (tide_mem_grow((void **)&objects, &object_capacity, object_count + 1,
                          sizeof(*objects)) != TIDE_OK)
            sim_fail("out of memory");
        memmove(&objects[place + 1], &objects[place], (object_count++ - place) * sizeof(*objects));
        objects[place].key = strdup(key);
    }
    objects[place].bytes = (struct tide_buf){0};
    objects[place].modified_us = sim_wall();
    objects[place].network = request->network;
    tide_buf_slice(&objects[place].bytes, tide_buf_view(&request->body));
    sim_log("S3: put %s", key);
    if (observer != NULL)
        observer->written(&objects[place], exists ? &previous : NULL);
    tide_buf_deinit(&previous);
}

static void remove_at(size_t place)
{
    free(objects[place].key);
    tide_buf_deinit(&objects[place].bytes);
    memmove(&objects[place], &objects[place + 1], (--object_count - place) * sizeof(*objects));
}

static void remove_object(const char *key, int network)
{
    const size_t place = place_of(key);

    if (sim_s3_find(key) == NULL)
        return;
    sim_log("S3: delete %s", key);
    if (observer != NULL)
        observer->deleting(&objects[place], network);
    remove_at(place);
}

static void get(const char *key, const struct s3_request *request, struct s3_response *out)
{
    const struct sim_object *object = sim_s3_find(key);
    size_t first, last;

    if (object == NULL) {
        out->status = 404;
    } else if (strcmp(request->method, "HEAD") == 0) {
        out->content_length = object->bytes.len;
    } else if (sscanf(request->range, "%zu-%zu", &first, &last) != 2 || last >= object->bytes.len) {
        out->status = 416;
    } else {
        if (read_observer != NULL)
            read_observer(key, request->range);
        out->status = 206;
        tide_buf_add(&out->body, object->bytes.ptr + first, last - first + 1);
        snprintf(out->content_range, sizeof(out->content_range), "bytes %zu-%zu/%zu", first, last,
                 object->bytes.len);
    }
}

/* Gets the key that a parameter of a listing stands for. Without it, that is the bucket. */
static void key_in_query(const char *target, const char *parameter, char out[KEY_BYTES])
{
    const char *found = strstr(target, parameter);

    snprintf(out, KEY_BYTES, "%.*s", (int)strcspn(target, "?"), target);
    if (found != NULL)
        append_decoded(out, found + strlen(parameter));
}

static void append_listed(const struct sim_object *object, struct tide_buf *xml)
{
    const time_t seconds = object->modified_us / SIM_SECOND;
    struct tm parts;
    char modified[32];

    strftime(modified, sizeof(modified), "%Y-%m-%dT%H:%M:%S.000Z", gmtime_r(&seconds, &parts));
    tide_buf_printf(xml,
                    "<Contents><Key>%s</Key><LastModified>%s</LastModified><Size>%zu</Size>"
                    "</Contents>",
                    strchr(object->key, '/') + 1, modified, object->bytes.len);
}

static bool has_prefix(size_t place, const char *prefix)
{
    return place < object_count && strncmp(objects[place].key, prefix, strlen(prefix)) == 0;
}

int64_t sim_s3_last_write_us(const char *prefix)
{
    int64_t last_us = 0;

    for (size_t place = place_of(prefix); has_prefix(place, prefix); place++)
        if (objects[place].modified_us > last_us)
            last_us = objects[place].modified_us;
    return last_us;
}

/* The names of the segments of a period differ only after their last hyphen. */
static bool is_last_of_period(size_t place)
{
    const char *key = objects[place].key;

    return place + 1 == object_count ||
           strncmp(key, objects[place + 1].key, (size_t)(strrchr(key, '-') - key)) != 0;
}

bool sim_s3_spoil_segment(const char *bucket, bool removes)
{
    char prefix[KEY_BYTES];
    size_t chosen = SIZE_MAX;
    int64_t candidates = 0;

    snprintf(prefix, sizeof(prefix), "%s" SEGMENT_PREFIX, bucket);
    for (size_t place = place_of(prefix); has_prefix(place, prefix); place++)
        if (!is_last_of_period(place) && sim_one_in(++candidates))
            chosen = place;
    if (chosen == SIZE_MAX)
        return false;
    sim_log("S3: %s is %s", objects[chosen].key, removes ? "lost" : "damaged");
    if (removes)
        remove_at(chosen);
    else
        objects[chosen].bytes.ptr[sim_between(0, (int64_t)objects[chosen].bytes.len - 1)] ^= 1;
    return true;
}

static bool has_arrived(const struct sim_object *object, int64_t delay_us_max)
{
    const uint64_t bits = tide_hash64(tide_slice_str(object->key), 0);

    return delay_us_max == 0 || strstr(object->key, SEGMENT_PREFIX) == NULL ||
           sim_wall() - object->modified_us >= (int64_t)(bits % (uint64_t)delay_us_max);
}

/* The continuation token is the first name of the next page. */
static void list(const struct s3_request *request, struct tide_buf *xml)
{
    const char *target = request->target;
    char prefix[KEY_BYTES], token[KEY_BYTES];
    size_t place;

    key_in_query(target, "prefix=", prefix);
    key_in_query(target, "continuation-token=", token);
    place = place_of(strcmp(token, prefix) > 0 ? token : prefix);
    tide_buf_str(xml, "<ListBucketResult>");
    for (size_t count = 0; count < PAGE_OBJECTS && has_prefix(place, prefix); count++, place++)
        if (has_arrived(&objects[place], request->replication_delay_us))
            append_listed(&objects[place], xml);
    if (has_prefix(place, prefix))
        tide_buf_printf(
            xml, "<IsTruncated>true</IsTruncated><NextContinuationToken>%s</NextContinuationToken>",
            strchr(objects[place].key, '/') + 1);
    else
        tide_buf_str(xml, "<IsTruncated>false</IsTruncated>");
    tide_buf_str(xml, "</ListBucketResult>");
}

void s3_serve(const struct s3_request *request, struct s3_response *out)
{
    char key[KEY_BYTES] = "";

    tide_buf_reset(&out->body);
    *out = (struct s3_response){.status = 200, .body = out->body};
    append_decoded(key, request->target);
    if (strstr(request->target, "list-type=2") != NULL)
        list(request, &out->body);
    else if (strchr(request->target, '?') != NULL)
        sim_fail("the S3 server does not simulate %s %s", request->method, request->target);
    else if (strcmp(request->method, "PUT") == 0)
        put(key, request);
    else if (strcmp(request->method, "DELETE") == 0)
        remove_object(key, request->network);
    else
        get(key, request, out);
}
