/* Watches whose objects are kept as JSON. Such a provider's group is the text of one object. */
#include "tide/discovery/kubernetes.h"

#include "kubernetes_private.h"

#include "tide/base/text.h"
#include "tide/codec/json.h"

/* ---- Writing objects ---- */

/* Writes a value. What is nested too deeply for the writer becomes null. */
static void write_value(struct tide_json *json, const struct tide_json_value *value)
{
    const bool has_room = json->depth + 1 < TIDE_JSON_DEPTH_MAX;

    if (value->type == TIDE_JSON_OBJECT && has_room) {
        tide_json_object_begin(json);
        TIDE_JSON_EACH_KEY (key, value) {
            tide_json_key(json, key->as.text);
            write_value(json, key + 1);
        }
        tide_json_object_end(json);
    } else if (value->type == TIDE_JSON_ARRAY && has_room) {
        tide_json_array_begin(json);
        TIDE_JSON_EACH_ITEM (item, value)
            write_value(json, item);
        tide_json_array_end(json);
    } else if (value->type == TIDE_JSON_STRING) {
        tide_json_string(json, value->as.text);
    } else if (value->type == TIDE_JSON_INTEGER) {
        tide_json_i64(json, value->as.integer);
    } else if (value->type == TIDE_JSON_REAL) {
        tide_json_number(json, value->as.real);
    } else if (value->type == TIDE_JSON_BOOL) {
        tide_json_bool(json, value->as.boolean);
    } else {
        tide_json_null(json);
    }
}

/* Writes the members of an object, except those in a list such as "a,b". */
static void write_members(struct tide_json *json, const struct tide_json_value *object,
                          struct tide_slice omitted)
{
    TIDE_JSON_EACH_KEY (key, object) {
        if (key->as.text.len > 0 && tide_comma_list_has(omitted, key->as.text))
            continue;
        tide_json_key(json, key->as.text);
        write_value(json, key + 1);
    }
}

void tide__object_write_json(struct tide__provider *p, const struct tide_json_value *object)
{
    struct tide_json json = tide_json(&p->group);

    tide_json_object_begin(&json);
    tide_json_field_object(&json, "metadata");
    write_members(&json, tide__json_at(object, "metadata", TIDE_JSON_OBJECT),
                  TIDE_SLICE("resourceVersion,managedFields"));
    tide_json_object_end(&json);
    write_members(&json, tide__json_at(object, "", TIDE_JSON_OBJECT),
                  TIDE_SLICE("metadata,status,kind,apiVersion"));
    tide_json_object_end(&json);
}

/* ---- Watches ---- */

static struct tide_sd_config config_of(const struct tide_kubernetes_watch *watch)
{
    struct tide__provider_spec spec = {.refresh = tide__kubernetes_refresh,
                                       .location = watch->api_server,
                                       .api = watch->api,
                                       .plural = watch->plural,
                                       .namespace = watch->namespace,
                                       .label_selector = watch->label_selector,
                                       .field_selector = watch->field_selector,
                                       .http = watch->http != NULL ? *watch->http
                                                                   : tide_http_yaml_defaults};

    spec.location.len -= tide_slice_ends(spec.location, TIDE_SLICE("/"));
    return (struct tide_sd_config){.specs[TIDE__TARGETS] = spec};
}

enum tide_err tide_kubernetes_require(struct tide_discovery *discovery,
                                      const struct tide_kubernetes_watch *watch)
{
    struct tide_sd_config config = config_of(watch);

    return tide_discovery_require(discovery, &(struct tide_sd_configs){.first = &config});
}

struct tide_discovery_status tide_kubernetes_status(struct tide_discovery *discovery,
                                                    const struct tide_kubernetes_watch *watch)
{
    struct tide_sd_config config = config_of(watch);

    return tide_discovery_status(discovery, &(struct tide_sd_configs){.first = &config});
}

struct reading {
    tide_kubernetes_visitor visit;
    void *context;
};

static enum tide_err visit_object(void *context, const struct tide__group *group)
{
    const struct reading *reading = context;
    struct tide_kubernetes_object object = {.name = group->node.key, .json = group->packed};

    object.namespace = tide_slice_split(&object.name, '/');
    return reading->visit(reading->context, &object);
}

enum tide_err tide_kubernetes_objects(struct tide_discovery *discovery,
                                      const struct tide_kubernetes_watch *watch,
                                      tide_kubernetes_visitor visit, void *context)
{
    const struct tide_sd_config config = config_of(watch);

    return tide__provider_groups(discovery, &config.specs[TIDE__TARGETS], visit_object,
                                 &(struct reading){visit, context});
}
