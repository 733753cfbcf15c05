/* The parts from which clients make their requests, and with which they read responses. */
#ifndef SIM_PROTOCOLS_H
#define SIM_PROTOCOLS_H

#include "cluster.h"

#define JSON_HEADERS "Content-Type: application/json\r\n"
#define TEXT_HEADERS "Content-Type: text/plain\r\n"
#define PROTOBUF_HEADERS "Content-Type: application/x-protobuf\r\n"
#define REMOTE_WRITE_2_HEADERS                                                                     \
    "Content-Type: application/x-protobuf;proto=io.prometheus.write.v2.Request\r\n"

/* ---- URLs ---- */

/* A path with parameters. Initialize it with the path. */
struct url {
    char text[8192]; /* A label may have 4,000 bytes. */
};
/* Appends a parameter, and escapes its value. */
void url_add(struct url *url, const char *name, const char *format, ...) TIDE_PRINTF(3, 4);
/* Appends a time in Unix seconds, with three decimals. */
void url_add_seconds(struct url *url, const char *name, int64_t time_ms);
/* Appends a time in Unix nanoseconds. */
void url_add_nanoseconds(struct url *url, const char *name, int64_t time_ms);

/* ---- Bodies ---- */

/* A POST that is being built. Its builder frees the body. */
struct post {
    const char *path;
    const char *headers; /* As in struct request. */
    struct tide_buf body;
};
/* Returns a request that borrows the parts of a POST. */
struct request post_request(const struct post *post, const char *tenant);
/* Compresses the body with Snappy, which Prometheus' and Loki's protocols expect by default. */
void post_compress(struct post *post);

/* A request of remote write that is being built. Set only the version. */
struct remote_write {
    int version; /* 1 or 2. */
    int symbol_count;
    struct tide_buf text; /* See protobuf.h. */
};
/* Adds the series NAME{id="ID"} with one point. `point` has the fields of a message Sample or
 * Histogram, as text of protobuf.h. */
void remote_write_add(struct remote_write *write, const char *name, struct tide_slice id,
                      bool is_histogram, struct tide_slice point);
/* Moves the request into an empty POST. */
void remote_write_finish(struct remote_write *write, struct post *out);

/* ---- Responses. Each function takes NULL as an empty value. ---- */

/* Returns the value at a path of keys and indexes, such as "data.result.0", or NULL. */
const json_t *json_at(const json_t *value, const char *path);
/* Returns a number, or the number with which a string begins, or else 0. */
int64_t json_whole_number(const json_t *value);
/* Returns a time in milliseconds that a response has in seconds. */
int64_t json_time_ms(const json_t *seconds);
/* Returns a string, or "" for any other value. */
const char *json_text(const json_t *value);

/* Loops over the elements of an array, which is evaluated in each round. */
#define EACH_ELEMENT(element, array)                                                               \
    for (size_t element##_index = 0; element##_index < json_array_size(array); element##_index++)  \
        for (const json_t *element = json_array_get(array, element##_index); element != NULL;      \
             element = NULL)

#endif
