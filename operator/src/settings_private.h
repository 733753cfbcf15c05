/* The settings. Nothing changes after they are read. */
#ifndef TIDE_OPERATOR_SETTINGS_PRIVATE_H
#define TIDE_OPERATOR_SETTINGS_PRIVATE_H

#include "tide/operator/operator.h"

#include "fields_private.h"
#include "kinds_private.h"

#include "tide/http/client_config.h"

struct tide_operator_settings {
    /* The fields of the file, with their names and types checked. They are kept as JSON, so that
     * a scrape class is read by the same code as the fields of an object that it stands in for. */
    const struct tide_json_value *spec;
    struct tide_json_reader *reader;     /* Owns spec. */
    struct tide_http_client_config http; /* For the API server. It borrows from spec. */
};

/* Reads the text of a file. Errors with diag: TIDE_ERR_INVALID. Without: TIDE_ERR_NO_MEMORY. */
TIDE_CHECK_RESULT enum tide_err tide__operator_settings_read(struct tide_slice text,
                                                             struct tide_operator_settings **out,
                                                             struct tide_diag *diag);

#endif
