#ifndef TIDE_MANIFEST_PRIVATE_H
#define TIDE_MANIFEST_PRIVATE_H

#include "tide/object/object.h"

/* Stores bytes as an object through the file temp_path, which it removes. Errors with diag: those
 * of files and of the store. */
TIDE_CHECK_RESULT enum tide_err tide__object_put(struct tide_objects *store, const char *name,
                                                 struct tide_slice bytes, const char *temp_path,
                                                 struct tide_diag *diag);

#endif
