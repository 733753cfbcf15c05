/* Makes a document from the events of libyaml's parser. */
#ifndef TIDE_CODEC_YAML_COMPOSE_PRIVATE_H
#define TIDE_CODEC_YAML_COMPOSE_PRIVATE_H

#include "tide/codec/yaml.h"

#include <yaml.h>

struct tide_yaml_parser {
    yaml_parser_t parser;
    yaml_document_t document;
    size_t expanded_bytes_left; /* Room for more nodes, in this document and later ones. */
};

/* Reads the next document into yaml->parser->document, which must be zeroed. It has no nodes at the
 * end of the text. The caller deletes it, also after an error. Errors: those of tide_yaml_open().
 */
TIDE_CHECK_RESULT enum tide_err tide__yaml_compose(struct tide_yaml *yaml);
/* Reports that aliases or other repetitions need too much memory. Returns TIDE_ERR_INVALID. */
enum tide_err tide__yaml_fail_repeated(struct tide_yaml *yaml);

#endif
