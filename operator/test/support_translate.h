/* Translates an object that is described by one JSON text, for tests, the fuzzer and tools:
 *
 *   {"settings": "YAML", "kind": "Probe", "object": {…}, "Secret": {"NAME": {"KEY": "value"}}}
 *
 * "ConfigMap" is like "Secret". */
#ifndef TIDE_OPERATOR_SUPPORT_TRANSLATE_H
#define TIDE_OPERATOR_SUPPORT_TRANSLATE_H

#include "translation_private.h"

/* Appends the translation, and sets its kind. Errors with diag: those of tide__object_translate(),
 * of tide_json_read() and of the settings. */
enum tide_err translate_case(struct tide_slice text, enum tide__kind *kind, struct tide_buf *out,
                             struct tide_diag *diag);

#endif
