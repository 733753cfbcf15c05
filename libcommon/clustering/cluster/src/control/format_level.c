/* Decides when the cluster's next format level begins (tide/base/format.h). The control leader
 * measures the time and keeps it in the map, so that neither a clock nor a restart cuts it short.
 */
#include "control_private.h"

#include "tide/base/clock.h"
#include "tide/base/log.h"
#include "tide/base/number.h"

#include <stdio.h>

#define AFTER_MS_DEFAULT INT64_C(86400000)

static int64_t after_ms(const struct tide_cluster_map *map)
{
    const struct tide_slice text =
        tide_settings_get(tide_buf_view(&map->settings), TIDE_SLICE("format_upgrade_delay"));
    int64_t ms;

    /* A cold store has no WAL archive until the level allows its migration. */
    if (map->has_cold_store && map->format.level < TIDE_FORMAT_0_5)
        return 0;
    return text.len > 0 && tide_duration_parse(text, &ms) ? ms : AFTER_MS_DEFAULT;
}

uint32_t tide__format_read_by_all(struct tide_control *control, const struct tide_cluster_map *map)
{
    uint32_t lowest = tide_format_supported();

    for (uint32_t i = 0; i < map->node_count; i++)
        if (map->nodes[i].state != TIDE_NODE_REMOVED && map->nodes[i].level < lowest)
            lowest = map->nodes[i].level;
    pthread_mutex_lock(&control->watch_lock);
    for (const struct tide__watcher *w = control->watchers; w != NULL; w = w->next)
        if (w->process.message.id != 0 && w->process.message.level < lowest)
            lowest = w->process.message.level;
    pthread_mutex_unlock(&control->watch_lock);
    return lowest > TIDE_FORMAT_FIRST ? lowest : TIDE_FORMAT_FIRST;
}

void tide__format_begin(struct tide_cluster_map *map, struct tide_format_state format)
{
    map->format = format;
    snprintf(map->format_program, sizeof(map->format_program), "%s", tide_format_program_version());
}

/* Returns how long the next level has waited since that was last noted in the map. Returns -1 if
 * this node has just begun to lead and does not know all processes yet. */
static int64_t waited_ms(struct tide_control *control)
{
    const int64_t now_ms = tide_clock_mono_ms();
    int64_t leading_ms, told_ms;

    pthread_mutex_lock(&control->lock);
    leading_ms = control->leading_since_ms == 0 ? 0 : now_ms - control->leading_since_ms;
    told_ms = now_ms - control->format_ms;
    pthread_mutex_unlock(&control->lock);
    if (leading_ms < TIDE__FORGET_MS)
        return -1;
    return told_ms < leading_ms ? told_ms : leading_ms;
}

int64_t tide__format_left_ms(struct tide_control *control, const struct tide_cluster_map *map)
{
    const int64_t more_ms = waited_ms(control);
    const int64_t left_ms = after_ms(map) - map->format.waited_ms - (more_ms > 0 ? more_ms : 0);

    return map->format.next == 0 || left_ms < 0 ? 0 : left_ms;
}

enum tide_err tide__format_decide(struct tide_control *control, const struct tide_cluster_map *map,
                                  struct tide_cluster_map **out)
{
    struct tide_format_state format = map->format;
    const int64_t more_ms = waited_ms(control);
    enum tide_err err;

    if (more_ms < 0 ||
        !tide_format_step(&format, tide__format_read_by_all(control, map), more_ms, after_ms(map)))
        return TIDE_OK;
    err = tide_cluster_map_copy(map, out);
    if (err != TIDE_OK)
        return err;
    (*out)->version++;
    if (format.level != map->format.level)
        tide__format_begin(*out, format);
    else
        (*out)->format = format;
    return TIDE_OK;
}

void tide__format_decided(struct tide_control *control, const struct tide_cluster_map *before,
                          const struct tide_cluster_map *now)
{
    if (now->format.level == before->format.level && now->format.next == before->format.next &&
        now->format.waited_ms == before->format.waited_ms)
        return;
    pthread_mutex_lock(&control->lock);
    control->format_ms = tide_clock_mono_ms();
    pthread_mutex_unlock(&control->lock);
    if (now->format.level != before->format.level)
        tide_log(TIDE_LOG_INFO, "cluster",
                 "upgraded the format level; older versions can no longer join the cluster",
                 "level=%u", now->format.level);
}
