#include "tide/codec/yaml_writer.h"

#include "tide/base/mem.h"
#include "tide/codec/yaml.h"

#include <limits.h>
#include <yaml.h>

struct tide_yaml_writer {
    yaml_emitter_t emitter;
    yaml_event_t event;
    struct tide_buf *out;
    bool failed;
};

static int append(void *context, unsigned char *bytes, size_t len)
{
    tide_buf_add(context, bytes, len);
    return 1;
}

/* Emits w->event. is_made is the result of the function that has initialized it. */
static void emit(struct tide_yaml_writer *w, int is_made)
{
    if (is_made != 0 && w->failed)
        yaml_event_delete(&w->event);
    else if (is_made == 0 || yaml_emitter_emit(&w->emitter, &w->event) == 0)
        w->failed = true;
}

struct tide_yaml_writer *tide_yaml_writer_begin(struct tide_buf *out)
{
    struct tide_yaml_writer *w = tide_mem_new(sizeof(*w));

    if (w == NULL || yaml_emitter_initialize(&w->emitter) == 0) {
        tide_mem_free(w);
        return NULL;
    }
    w->out = out;
    yaml_emitter_set_output(&w->emitter, append, out);
    yaml_emitter_set_unicode(&w->emitter, 1);
    yaml_emitter_set_width(&w->emitter, -1);
    emit(w, yaml_stream_start_event_initialize(&w->event, YAML_UTF8_ENCODING));
    emit(w, yaml_document_start_event_initialize(&w->event, NULL, NULL, NULL, 1));
    return w;
}

enum tide_err tide_yaml_writer_end(struct tide_yaml_writer *w)
{
    enum tide_err err;

    emit(w, yaml_document_end_event_initialize(&w->event, 1));
    emit(w, yaml_stream_end_event_initialize(&w->event));
    err = w->failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(w->out);
    yaml_emitter_delete(&w->emitter);
    tide_mem_free(w);
    return err;
}

void tide_yaml_mapping_begin(struct tide_yaml_writer *w)
{
    emit(w,
         yaml_mapping_start_event_initialize(&w->event, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE));
}

void tide_yaml_mapping_end(struct tide_yaml_writer *w)
{
    emit(w, yaml_mapping_end_event_initialize(&w->event));
}

void tide_yaml_sequence_begin(struct tide_yaml_writer *w)
{
    emit(w,
         yaml_sequence_start_event_initialize(&w->event, NULL, NULL, 1, YAML_BLOCK_SEQUENCE_STYLE));
}

void tide_yaml_sequence_end(struct tide_yaml_writer *w)
{
    emit(w, yaml_sequence_end_event_initialize(&w->event));
}

void tide_yaml_write_string(struct tide_yaml_writer *w, struct tide_slice text)
{
    const yaml_char_t *bytes = text.len > 0 ? text.ptr : (const yaml_char_t *)"";

    emit(w, text.len <= INT_MAX &&
                yaml_scalar_event_initialize(&w->event, NULL, NULL, bytes, (int)text.len, 0, 1,
                                             YAML_DOUBLE_QUOTED_SCALAR_STYLE));
}

/* The depth of nodes is limited by TIDE_YAML_DEPTH_MAX. */
static void write_node(struct tide_yaml_writer *w, struct tide_yaml *yaml, const yaml_node_t *node)
{
    if (node->type == YAML_SCALAR_NODE) {
        emit(w, yaml_scalar_event_initialize(&w->event, NULL, NULL, node->data.scalar.value,
                                             (int)node->data.scalar.length, 1, 1,
                                             node->data.scalar.style));
    } else if (node->type == YAML_SEQUENCE_NODE) {
        emit(w, yaml_sequence_start_event_initialize(&w->event, NULL, NULL, 1,
                                                     node->data.sequence.style));
        for (size_t i = 0; &node->data.sequence.items.start[i] < node->data.sequence.items.top; i++)
            write_node(w, yaml, tide_yaml_item(yaml, node, i));
        tide_yaml_sequence_end(w);
    } else {
        emit(w, yaml_mapping_start_event_initialize(&w->event, NULL, NULL, 1,
                                                    node->data.mapping.style));
        for (size_t i = 0; &node->data.mapping.pairs.start[i] < node->data.mapping.pairs.top; i++) {
            const yaml_node_t *key;
            const yaml_node_t *value = tide_yaml_pair(yaml, node, i, &key);

            write_node(w, yaml, key);
            write_node(w, yaml, value);
        }
        tide_yaml_mapping_end(w);
    }
}

void tide_yaml_write_document(struct tide_yaml_writer *w, struct tide_slice text)
{
    struct tide_yaml yaml = {.parser = NULL};
    const yaml_node_t *root;

    if (tide_yaml_open(&yaml, text, &root) != TIDE_OK || root == NULL)
        w->failed = true;
    else
        write_node(w, &yaml, root);
    tide_yaml_close(&yaml);
}
