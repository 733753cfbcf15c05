/* Reads Thrift's compact and binary protocols in place. All functions are pure. Source: Apache
 * Thrift, doc/specs/thrift-compact-protocol.md and thrift-binary-protocol.md. */
#ifndef TIDE_DISTRIBUTOR_TRACES_THRIFT_PRIVATE_H
#define TIDE_DISTRIBUTOR_TRACES_THRIFT_PRIVATE_H

#include "tide/base/slice.h"

/* A value of any type. What its type does not have is 0 or empty, and so is a missing field. */
struct tide__thrift_value {
    int64_t integer; /* Also a boolean. */
    double number;
    struct tide_slice text;
    struct tide_slice encoded; /* A struct, or the items of a list of structs. */
    bool is_compact;
};

/* Reads a message in either protocol, and gets the name of its method and the struct with its
 * arguments. Returns false if any part of it is malformed. */
bool tide__thrift_message(struct tide_slice bytes, struct tide_slice *method,
                          struct tide__thrift_value *arguments);
/* Takes the next struct out of a value from such a message, and gets its fields by their ids, below
 * `count`. Returns false, with empty fields, if there is none. */
bool tide__thrift_next(struct tide__thrift_value *structs, struct tide__thrift_value *fields,
                       size_t count);

#endif
