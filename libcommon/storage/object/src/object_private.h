/* The kinds of stores in this library. */
#ifndef TIDE_OBJECT_PRIVATE_H
#define TIDE_OBJECT_PRIVATE_H

#include "tide/object/backend.h"

/* Opens the store that the options describe, without counting the operation. */
enum tide_err tide__objects_open_now(const struct tide_objects_options *options,
                                     struct tide_objects **out, struct tide_diag *diag);

/* Opens a folder. If make is false, the folder is created when the first object is put. */
enum tide_err tide__folder_open(const char *path, bool make, struct tide_objects **out,
                                struct tide_diag *diag);
/* Errors: also TIDE_ERR_UNSUPPORTED, no service has the scheme of the URL. */
enum tide_err tide__bucket_open(const struct tide_objects_options *options,
                                struct tide_objects **out, struct tide_diag *diag);

/* Returns TIDE_OK unless a store from tide_objects_lazy() is a folder without any claim. Errors
 * with diag: TIDE_ERR_IO, it is one; those of the store. */
TIDE_CHECK_RESULT enum tide_err tide__folder_check_claimed(struct tide_objects *objects,
                                                           struct tide_diag *diag);

#endif
