#include "config_yaml_private.h"
#include "files/fields_private.h"

#include "tide/proto/proto.h"

static int append(void *context, unsigned char *bytes, size_t len)
{
    tide_buf_add(context, bytes, len);
    return 1;
}

struct writer {
    yaml_emitter_t emitter;
    bool failed; /* There was no memory for an event. */
};

/* Emits an event that was just made. */
static void emit(struct writer *w, int made, yaml_event_t *event)
{
    if (made != 0 && w->failed)
        yaml_event_delete(event);
    else if (made == 0 || yaml_emitter_emit(&w->emitter, event) == 0)
        w->failed = true;
}

static bool begin(struct writer *w, struct tide_buf *out)
{
    yaml_event_t event;

    if (yaml_emitter_initialize(&w->emitter) == 0)
        return false;
    yaml_emitter_set_output(&w->emitter, append, out);
    yaml_emitter_set_unicode(&w->emitter, 1);
    yaml_emitter_set_width(&w->emitter, -1);
    emit(w, yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING), &event);
    emit(w, yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1), &event);
    return true;
}

static enum tide_err end(struct writer *w, struct tide_buf *out)
{
    yaml_event_t event;

    emit(w, yaml_document_end_event_initialize(&event, 1), &event);
    emit(w, yaml_stream_end_event_initialize(&event), &event);
    yaml_emitter_delete(&w->emitter);
    return w->failed ? TIDE_ERR_NO_MEMORY : tide_buf_ok(out);
}

static void copy_node(struct writer *w, struct tide_yaml *yaml, const yaml_node_t *node)
{
    yaml_event_t event;
    const yaml_node_t *key;

    if (node->type == YAML_SCALAR_NODE) {
        emit(w,
             yaml_scalar_event_initialize(&event, NULL, NULL, node->data.scalar.value,
                                          (int)node->data.scalar.length, 1, 1,
                                          node->data.scalar.style),
             &event);
    } else if (node->type == YAML_SEQUENCE_NODE) {
        emit(w,
             yaml_sequence_start_event_initialize(&event, NULL, NULL, 1, node->data.sequence.style),
             &event);
        for (size_t i = 0; &node->data.sequence.items.start[i] < node->data.sequence.items.top; i++)
            copy_node(w, yaml, tide_yaml_item(yaml, node, i));
        emit(w, yaml_sequence_end_event_initialize(&event), &event);
    } else {
        emit(w,
             yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, node->data.mapping.style),
             &event);
        for (size_t i = 0; &node->data.mapping.pairs.start[i] < node->data.mapping.pairs.top; i++) {
            const yaml_node_t *value = tide_yaml_pair(yaml, node, i, &key);

            copy_node(w, yaml, key);
            copy_node(w, yaml, value);
        }
        emit(w, yaml_mapping_end_event_initialize(&event), &event);
    }
}

/* Copies a group as its client wrote it, but without comments. Aliases and merge keys are written
 * out, because several groups of an answer may have anchors of the same name. */
static void copy_group(struct writer *w, const Ruler__Managed *group)
{
    struct tide_yaml yaml = {.parser = NULL};
    const yaml_node_t *root;

    if (tide_yaml_open(&yaml, tide_proto_slice(group->text), &root) != TIDE_OK || root == NULL)
        w->failed = true;
    else
        copy_node(w, &yaml, root);
    tide_yaml_close(&yaml);
}

static bool begins_namespace(const struct tide__managed_groups *groups, size_t i)
{
    return i == 0 || !tide_slice_eq(tide_proto_slice(groups->list[i]->file),
                                    tide_proto_slice(groups->list[i - 1]->file));
}

enum tide_err tide__managed_yaml_write(const struct tide__managed_groups *groups,
                                       struct tide_buf *out)
{
    struct writer w = {.failed = false};
    yaml_event_t event;

    if (!begin(&w, out))
        return TIDE_ERR_NO_MEMORY;
    emit(&w, yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE),
         &event);
    for (size_t i = 0; i < groups->count; i++) {
        const ProtobufCBinaryData file = groups->list[i]->file;

        if (begins_namespace(groups, i)) {
            emit(&w,
                 yaml_scalar_event_initialize(&event, NULL, NULL, file.data, (int)file.len, 0, 1,
                                              YAML_DOUBLE_QUOTED_SCALAR_STYLE),
                 &event);
            emit(&w,
                 yaml_sequence_start_event_initialize(&event, NULL, NULL, 1,
                                                      YAML_BLOCK_SEQUENCE_STYLE),
                 &event);
        }
        copy_group(&w, groups->list[i]);
        if (i + 1 == groups->count || begins_namespace(groups, i + 1))
            emit(&w, yaml_sequence_end_event_initialize(&event), &event);
    }
    emit(&w, yaml_mapping_end_event_initialize(&event), &event);
    return end(&w, out);
}

enum tide_err tide__managed_yaml_write_group(const Ruler__Managed *group, struct tide_buf *out)
{
    struct writer w = {.failed = false};

    if (!begin(&w, out))
        return TIDE_ERR_NO_MEMORY;
    copy_group(&w, group);
    return end(&w, out);
}
