/* Writes one YAML document. After a failure, further calls do nothing, and tide_yaml_writer_end()
 * reports it. Threads: one at a time. */
#ifndef TIDE_CODEC_YAML_WRITER_H
#define TIDE_CODEC_YAML_WRITER_H

#include "tide/base/slice.h"

struct tide_yaml_writer;

/* Begins a document that is appended to out, which is borrowed until the end. Returns NULL if there
 * is no memory. */
struct tide_yaml_writer *tide_yaml_writer_begin(struct tide_buf *out);
/* Ends the document and frees the writer. Errors: TIDE_ERR_NO_MEMORY, also if the calls did not
 * form a valid document. */
TIDE_CHECK_RESULT enum tide_err tide_yaml_writer_end(struct tide_yaml_writer *writer);

/* In a mapping, keys and values alternate. */
void tide_yaml_mapping_begin(struct tide_yaml_writer *writer);
void tide_yaml_mapping_end(struct tide_yaml_writer *writer);
void tide_yaml_sequence_begin(struct tide_yaml_writer *writer);
void tide_yaml_sequence_end(struct tide_yaml_writer *writer);
/* Writes UTF-8 text in double quotes. */
void tide_yaml_write_string(struct tide_yaml_writer *writer, struct tide_slice text);
/* Writes the first document of a valid YAML text as one value. It keeps its styles and loses its
 * comments. Aliases and merge keys are expanded, because anchors of several texts may collide. */
void tide_yaml_write_document(struct tide_yaml_writer *writer, struct tide_slice text);

#endif
