#define _GNU_SOURCE /* For strptime() and timegm(). */
#include "alertmanager.h"

#include <math.h>
#include <time.h>

static void (*receive_alert)(const json_t *alert, bool is_firing);

int64_t alertmanager_time_ms(const json_t *time)
{
    struct tm parts = {0};
    const char *fraction = strptime(json_text(time), "%Y-%m-%dT%H:%M:%S", &parts);

    if (fraction == NULL)
        sim_fail("the Alertmanager gets the time \"%s\"", json_text(time));
    return timegm(&parts) * 1000 + llround(atof(fraction) * 1000);
}

static void append_json(const json_t *value, struct tide_buf *out)
{
    char *text = json_dumps(value, 0);

    tide_buf_str(out, text);
    free(text);
}

/* It has room for one silence, whose ID is "1". */
static int respond_about_silence(const struct sim_service_request *request, struct tide_buf *out)
{
    static json_t *silence;

    if (strcmp(request->method, "POST") == 0) {
        silence = json_loadb((const char *)request->body.ptr, request->body.len, 0, NULL);
        json_object_set_new(silence, "id", json_string("1"));
        json_object_set_new(silence, "status", json_pack("{s:s}", "state", "active"));
        tide_buf_str(out, "{\"silenceID\": \"1\"}");
    } else if (strcmp(request->method, "DELETE") == 0) {
        json_object_set_new(silence, "status", json_pack("{s:s}", "state", "expired"));
    } else {
        tide_buf_str(out, "[");
        if (silence != NULL)
            append_json(silence, out);
        tide_buf_str(out, "]");
    }
    return 200;
}

static int receive_alerts(const struct sim_service_request *request)
{
    const int64_t sender_ms = (sim_wall() + request->sender->clock_offset_us) / SIM_MS;
    json_t *alerts;

    if (sim_one_in(10))
        return sim_one_in(2) ? 503 : 0;
    if (request->sender->network != NETWORK_ORIGINAL)
        return 200;
    alerts = json_loadb((const char *)request->body.ptr, request->body.len, 0, NULL);
    if (strcmp(request->path, "/api/v2/alerts") != 0 || !json_is_array(alerts))
        sim_fail("the Alertmanager cannot read %s %s", request->method, request->path);
    EACH_ELEMENT (alert, alerts)
        receive_alert(alert, alertmanager_time_ms(json_at(alert, "endsAt")) > sender_ms);
    json_decref(alerts);
    return 200;
}

static int respond(const struct sim_service_request *request, struct tide_buf *out)
{
    if (strstr(request->path, "/silence") != NULL)
        return respond_about_silence(request, out);
    if (strcmp(request->method, "POST") == 0)
        return receive_alerts(request);
    tide_buf_str(out, "[]"); /* It keeps no alerts. */
    return 200;
}

void alertmanager_start(void (*receive)(const json_t *alert, bool is_firing))
{
    static const struct sim_service service = {"alertmanager", "application/json", respond};

    receive_alert = receive;
    sim_serve(&service);
}
