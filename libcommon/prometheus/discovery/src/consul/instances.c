/* The labels of a service's instances. */
#include "consul_private.h"

#include "tide/base/assert.h"

#define META "__meta_consul_"

/* Returns the worst status of an instance's checks. */
static struct tide_slice health_of(struct tide_label_builder *b,
                                   const struct tide_json_value *instance)
{
    enum { PASSING, WARNING, CRITICAL, MAINTENANCE };
    static const char *const names[] = {"passing", "warning", "critical", "maintenance"};
    const struct tide_json_value *checks = tide__json_at(instance, "Checks", TIDE_JSON_ARRAY);
    size_t worst = PASSING;

    TIDE_JSON_EACH_ITEM (check, checks) {
        const struct tide_slice id = tide__json_text(b, check, "CheckID");
        const struct tide_slice status = tide__json_text(b, check, "Status");
        size_t rank = PASSING;

        if (tide_slice_eq(id, TIDE_SLICE("_node_maintenance")) ||
            tide_slice_starts(id, TIDE_SLICE("_service_maintenance:")))
            rank = MAINTENANCE;
        else if (tide_slice_eq(status, TIDE_SLICE("critical")))
            rank = CRITICAL;
        else if (tide_slice_eq(status, TIDE_SLICE("warning")))
            rank = WARNING;
        else if (!tide_slice_eq(status, TIDE_SLICE("passing")))
            return TIDE_SLICE("");
        worst = rank > worst ? rank : worst;
    }
    return tide_slice_str(names[worst]);
}

/* Writes the tags with the separator between them and at both ends, so that a regular expression
 * finds a tag at any place in the same way. */
static void write_tags(struct tide__provider *p, const struct tide_json_value *instance,
                       struct tide_buf *out)
{
    const struct tide_json_value *tags = tide__json_at(instance, "Service.Tags", TIDE_JSON_ARRAY);

    tide_buf_slice(out, p->spec.tag_separator);
    TIDE_JSON_EACH_ITEM (tag, tags) {
        if (tag != tags + 1)
            tide_buf_slice(out, p->spec.tag_separator);
        tide_buf_slice(out, tide__json_text(&p->labels, tag, ""));
    }
    tide_buf_slice(out, p->spec.tag_separator);
}

static void write_instance(struct tide__provider *p, const struct tide_json_value *instance)
{
    struct tide_label_builder *b = &p->labels;
    struct tide_slice host = tide__json_text(b, instance, "Service.Address");
    struct tide_slice port = tide__json_text(b, instance, "Service.Port");
    struct tide_buf tags = {0};

    if (host.len == 0) /* Only a service that runs elsewhere than on its node has an address. */
        host = tide__json_text(b, instance, "Node.Address");
    if (port.len == 0)
        port = TIDE_SLICE("0");
    tide__set_address(b, host, port);
    tide_label_builder_set(b, TIDE_SLICE(META "service_port"), port);
    tide_label_builder_set(b, TIDE_SLICE(META "health"), health_of(b, instance));
    tide__json_label(b, META "address", instance, "Node.Address");
    tide__json_label(b, META "node", instance, "Node.Node");
    tide__json_label(b, META "namespace", instance, "Service.Namespace");
    tide__json_label(b, META "partition", instance, "Service.Partition");
    tide__json_label(b, META "service_address", instance, "Service.Address");
    tide__json_label(b, META "service_id", instance, "Service.ID");
    write_tags(p, instance, &tags);
    tide_label_builder_set(b, TIDE_SLICE(META "tags"), tide_buf_view(&tags));
    b->failed |= tags.failed;
    tide__json_map_labels(b, TIDE_SLICE(META "metadata_"), instance, "Node.Meta", NULL);
    tide__json_map_labels(b, TIDE_SLICE(META "service_metadata_"), instance, "Service.Meta", NULL);
    tide__json_map_labels(b, TIDE_SLICE(META "tagged_address_"), instance, "Node.TaggedAddresses",
                          NULL);
    tide__provider_end_labels(p);
    tide_buf_deinit(&tags);
}

void tide__consul_write_service(struct tide__provider *p, struct tide_slice datacenter,
                                struct tide_slice name, const struct tide_json_value *instances)
{
    TIDE_ASSERT(p->group.len == 0); /* The common labels come first. */
    tide_label_builder_set(&p->labels, TIDE_SLICE(META "service"), name);
    tide_label_builder_set(&p->labels, TIDE_SLICE(META "dc"), datacenter);
    tide__provider_end_labels(p);
    TIDE_JSON_EACH_ITEM (instance, instances)
        if (instance->type == TIDE_JSON_OBJECT)
            write_instance(p, instance);
}
