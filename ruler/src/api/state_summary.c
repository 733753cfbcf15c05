/* Shortens the stored state of a group for a list without alerts. During an outage they are nearly
 * all of it, and decoding them would take most of the time. */
#include "api_private.h"

#include "tide/base/integer.h"
#include "tide/codec/protobuf.h"
#include "tide/codec/protobuf_writer.h"

/* The numbers of these fields in ruler.proto. */
enum { GROUP_RULES = 7, RULE_ALERTS = 5, ALERT_STATE = 1 };

/* Copies the fields of a message up to the next one with this number, and gets the content of that.
 * Returns false at the end, or after an error. */
static bool copy_until(struct tide_wire *w, uint32_t field, struct tide_buf *out,
                       struct tide_slice *content)
{
    while (w->at < w->end) {
        const uint8_t *start = w->at;
        uint32_t tag;

        if (!tide_wire_tag(w, &tag))
            return false;
        if (tag == TIDE_WIRE_TAG(field, TIDE_WIRE_BYTES))
            return tide_wire_bytes(w, content);
        if (!tide_wire_skip(w, tag))
            return false;
        tide_buf_add(out, start, (size_t)(w->at - start));
    }
    return false;
}

static uint64_t state_of(struct tide_slice alert)
{
    struct tide_wire w = tide_wire_of(alert);
    uint64_t state = 0;
    uint32_t tag;

    while (w.at < w.end && tide_wire_tag(&w, &tag)) {
        if (tag == TIDE_WIRE_TAG(ALERT_STATE, TIDE_WIRE_VARINT))
            return tide_wire_uvarint(&w, &state) ? state : 0;
        if (!tide_wire_skip(&w, tag))
            break;
    }
    return 0;
}

static bool summarize_rule(struct tide_slice rule, struct tide_buf *out)
{
    const size_t rule_begin = tide_protobuf_begin(out, GROUP_RULES);
    struct tide_wire w = tide_wire_of(rule);
    struct tide_slice alert;
    uint64_t worst = 0;

    while (copy_until(&w, RULE_ALERTS, out, &alert))
        worst = tide_max_u64(worst, state_of(alert));
    const size_t alert_begin = tide_protobuf_begin(out, RULE_ALERTS);

    tide_protobuf_uvarint(out, ALERT_STATE, worst);
    tide_protobuf_end(out, alert_begin);
    tide_protobuf_end(out, rule_begin);
    return w.why == NULL;
}

enum tide_err tide__state_summarize(struct tide_slice state, struct tide_buf *out)
{
    struct tide_wire w = tide_wire_of(state);
    struct tide_slice rule;

    while (copy_until(&w, GROUP_RULES, out, &rule))
        if (!summarize_rule(rule, out))
            return TIDE_ERR_CORRUPT;
    return w.why == NULL ? tide_buf_ok(out) : TIDE_ERR_CORRUPT;
}
