#include "arguments_private.h"

#include "tide/base/number.h"
#include "tide/cluster/placement.h"
#include "tide/command/options.h"

#include <math.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define HOUR_MS INT64_C(3600000)
#define STEP_MS_DEFAULT 60000
#define STEP_MS_MIN 100
#define STEP_MS_MAX (HOUR_MS / 6)
#define MULTIPLE_MAX 1e9
#define VIEWERS_MAX 1000
#define ZONES_MAX TIDE_CLUSTER_NODES_MAX
/* The configuration refuses to keep downsampled data longer than samples that are kept for less. */
#define DOWNSAMPLED_AFTER_S (30 * DAY_S)

static const char usage[] =
    "Usage: tidemark capacity --recording FILE [--multiple FACTOR] [options]\n"
    "       tidemark capacity --measurements FILE [--multiple FACTOR] [options]\n"
    "       tidemark capacity [--series N] [--logs SIZE] [--spans N] [options]\n"
    "\n"
    "Says how many machines a workload needs, with their cores, memory, disk and network.\n"
    "\n"
    "With a recording, it runs Tidemark on this machine at three sizes, which takes about five\n"
    "minutes, and extrapolates. Otherwise it answers at once, from saved measurements or from\n"
    "those of a Kubernetes fleet. docs/tutorials/capacity-planning.md is the guide.\n";

/* The options that need more than to be stored. 0 and NULL mean that they were not given. */
struct given {
    const char *retention, *downsampled_retentions[RESOLUTION_COUNT], *tiering_after;
    const char *signal_retentions[SIGNAL_COUNT];
    const char *store, *topology;
    struct tide_option_texts sizes;
    uint64_t memory_bytes, disk_bytes, log_bytes_per_day;
    uint32_t series, spans_per_s;
    bool downsample, hourly_only;
};

static enum tide_err invalid(struct tide_diag *diag, const char *text)
{
    return tide_diag_err(diag, TIDE_ERR_INVALID, "%s", text);
}

static enum tide_err read_options(int argc, char **argv, struct capacity_arguments *a,
                                  struct given *g, struct tide_diag *diag)
{
    const struct tide_option_row rows[] = {
        TIDE_OPTION_SECTION("Workload"),
        {"--recording FILE", TIDE_OPTION_TEXT, &a->recording,
         "Measure a recording of `tidemark record`."},
        {"--measurements FILE", TIDE_OPTION_TEXT, &a->measurements,
         "Use what an earlier --save has measured."},
        {"--multiple FACTOR", TIDE_OPTION_NUMBER, &a->multiple,
         "Plan for so many times the targets of the recorded source (default: 1)."},
        {"--series N", TIDE_OPTION_COUNT, &g->series,
         "Instead of --multiple: plan for so many active series, such as 100k or 2M."},
        {"--retention DURATION", TIDE_OPTION_TEXT, &g->retention,
         "Retention of samples (default: 1y)."},
        {"--logs SIZE", TIDE_OPTION_BYTES, &g->log_bytes_per_day,
         "Bytes of log lines in a day (default: those of the recording, times the multiple)."},
        {"--logs-retention DURATION", TIDE_OPTION_TEXT, &g->signal_retentions[SIGNAL_LOGS],
         "Their retention (default: 30d)."},
        {"--spans N", TIDE_OPTION_COUNT, &g->spans_per_s,
         "Spans in a second (default: those of the recording, times the multiple)."},
        {"--traces-retention DURATION", TIDE_OPTION_TEXT, &g->signal_retentions[SIGNAL_SPANS],
         "Their retention (default: 14d)."},
        TIDE_OPTION_SECTION("Blocks"),
        {"--store disk|s3", TIDE_OPTION_TEXT, &g->store,
         "On the disks of the replicas, or once in S3 (default: disk)."},
        {"--tiering-after DURATION", TIDE_OPTION_TEXT, &g->tiering_after,
         "Store the blocks in S3, and keep those of this time on the disks, too."},
        {"--downsample", TIDE_OPTION_FLAG, &g->downsample,
         "Add data downsampled to 5 minutes and 1 hour."},
        {"--hourly-only", TIDE_OPTION_FLAG, &g->hourly_only, "Leave out the first of these."},
        {"--retention-5m DURATION", TIDE_OPTION_TEXT, &g->downsampled_retentions[RESOLUTION_5M],
         "Retention of the first (default: as samples)."},
        {"--retention-1h DURATION", TIDE_OPTION_TEXT, &g->downsampled_retentions[RESOLUTION_1H],
         "Retention of the second (default: as samples)."},
        TIDE_OPTION_SECTION("Machines"),
        {"--replicas N", TIDE_OPTION_COUNT, &a->load.replicas,
         "Replication factor: 1, 3 or 5 (default: 3). With 1, a small load needs one process."},
        {"--nodes N", TIDE_OPTION_COUNT, &a->load.nodes_min,
         "At least so many nodes (default: as few as needed)."},
        {"--zones N", TIDE_OPTION_COUNT, &a->load.zones,
         "Tolerate the loss of one of N zones, not only of one node."},
        {"--cores N", TIDE_OPTION_NUMBER, &a->machine.cores, "Cores of a machine (default: 4)."},
        {"--memory SIZE", TIDE_OPTION_BYTES, &g->memory_bytes, "Its memory (default: 16GiB)."},
        {"--disk SIZE", TIDE_OPTION_BYTES, &g->disk_bytes,
         "Its disk (default: as much as needed)."},
        TIDE_OPTION_SECTION("Measuring a recording"),
        {"--save FILE", TIDE_OPTION_TEXT, &a->save, "Save the measurements, for --measurements."},
        {"--viewers N", TIDE_OPTION_NUMBER, &a->measure.viewers,
         "People who watch each recorded dashboard (default: 1)."},
        {"--interval DURATION", TIDE_OPTION_DURATION, &a->measure.interval_ms,
         "Another scrape interval for all targets (default: as recorded)."},
        {"--size N", TIDE_OPTION_TEXTS, &g->sizes,
         "Series of one run. Repeat it for each size (default: three that take five minutes). A "
         "single size is only measured and saved."},
        {"--topology single|cluster", TIDE_OPTION_TEXT, &g->topology,
         "Measure only one process, or only three nodes (default: both)."},
        {"--fill DURATION", TIDE_OPTION_DURATION, &a->measure.head_ms,
         "How much of the past the heads get (default: 3h, as before a flush)."},
        {"--step DURATION", TIDE_OPTION_DURATION, &a->measure.step_ms,
         "How long writes and queries are measured (default: 1m)."},
        {"--work-dir DIR", TIDE_OPTION_TEXT, &a->measure.work_dir,
         "Where the temporary data goes (default: TMPDIR, or /var/tmp)."},
        TIDE_OPTION_SECTION("Output"),
        {"--helm", TIDE_OPTION_FLAG, &a->helm, "Print values for the Helm chart."},
        {"--s3-bucket NAME", TIDE_OPTION_TEXT, &a->bucket, "For --helm: the bucket of the blocks."},
        {"--json", TIDE_OPTION_FLAG, &a->json, "Print JSON."},
        {"--report FILE", TIDE_OPTION_TEXT, &a->report,
         "Also write the plan as a self-contained HTML page, with plots of the fits."},

    };

    return tide_options_read(TIDE_OPTIONS(usage, rows), argc, argv, NULL, diag);
}

/* ---- The workload ---- */

static enum tide_err read_workload(const struct given *g, struct capacity_arguments *a,
                                   struct tide_diag *diag)
{
    const bool has_own_workload = a->recording != NULL || a->measurements != NULL;

    if (a->recording != NULL && a->measurements != NULL)
        return invalid(diag, "give either --recording or --measurements");
    if (!isnan(a->multiple) && g->series > 0)
        return invalid(diag, "give either --multiple or --series");
    if (!has_own_workload && g->series == 0 && g->log_bytes_per_day == 0 && g->spans_per_s == 0)
        return invalid(
            diag, "say what the load is: --recording, --measurements, --series, --logs or --spans");
    if (!has_own_workload && !isnan(a->multiple))
        return invalid(diag, "--multiple needs --recording or --measurements");
    if (a->multiple == 0 || a->multiple > MULTIPLE_MAX)
        return invalid(diag, "--multiple: must be above 0, and at most 1e9");
    if (isnan(a->multiple))
        a->multiple = 1;
    a->load.series = g->series;
    return TIDE_OK;
}

/* text: NULL if the option was not given. *seconds then stays as it is. */
static enum tide_err read_retention(const char *name, const char *text, double *seconds,
                                    struct tide_diag *diag)
{
    int64_t ms = 0;

    if (text == NULL)
        return TIDE_OK;
    if (tide_duration_is_minutes(tide_slice_str(text)))
        return tide_diag_err(diag, TIDE_ERR_INVALID, TIDE_RETENTION_IN_MINUTES, name, text, text,
                             text);
    if (!tide_duration_parse_months(tide_slice_str(text), &ms) || ms == 0)
        return tide_diag_err(diag, TIDE_ERR_INVALID,
                             "%s: \"%s\" is not a duration, such as 90d or 13mo", name, text);
    *seconds = (double)ms / 1000;
    return TIDE_OK;
}

static enum tide_err read_signals(const struct given *g, struct capacity_arguments *a,
                                  struct tide_diag *diag)
{
    static const char *const names[SIGNAL_COUNT] = {"--logs-retention", "--traces-retention"};
    struct signal_load *signals = a->load.signals;
    enum tide_err err = TIDE_OK;

    signals[SIGNAL_LOGS] = (struct signal_load){(double)g->log_bytes_per_day / DAY_S, 30 * DAY_S};
    signals[SIGNAL_SPANS] = (struct signal_load){g->spans_per_s, 14 * DAY_S};
    for (int i = 0; err == TIDE_OK && i < SIGNAL_COUNT; i++) {
        a->measure.wants_signals[i] = signals[i].per_s > 0;
        err = read_retention(names[i], g->signal_retentions[i], &signals[i].retention_s, diag);
    }
    return err;
}

static enum tide_err read_downsampling(const struct given *g, struct capacity_load *load,
                                       struct tide_diag *diag)
{
    static const char *const names[RESOLUTION_COUNT] = {"--retention-5m", "--retention-1h"};
    const char *const *texts = g->downsampled_retentions;
    enum tide_err err = TIDE_OK;

    if (!g->downsample && (texts[RESOLUTION_5M] != NULL || texts[RESOLUTION_1H] != NULL))
        return invalid(diag, "--retention-5m and --retention-1h need --downsample");
    if (g->hourly_only && (!g->downsample || texts[RESOLUTION_5M] != NULL))
        return invalid(diag, "--hourly-only needs --downsample, and excludes --retention-5m");
    for (int i = 0; err == TIDE_OK && g->downsample && i < RESOLUTION_COUNT; i++) {
        if (i == RESOLUTION_5M && g->hourly_only)
            continue;
        load->downsampled_retention_s[i] = load->retention_s;
        err = read_retention(names[i], texts[i], &load->downsampled_retention_s[i], diag);
        if (load->retention_s < DOWNSAMPLED_AFTER_S &&
            load->downsampled_retention_s[i] > load->retention_s)
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "--retention: must be 30d at least if %s is longer, because "
                                 "samples are downsampled when they are some weeks old",
                                 names[i]);
    }
    return err;
}

static enum tide_err read_blocks(const struct given *g, struct capacity_load *load,
                                 struct tide_diag *diag)
{
    enum tide_err err;

    load->has_bucket = strcmp(g->store, "s3") == 0;
    if (!load->has_bucket && strcmp(g->store, "disk") != 0)
        return invalid(diag, "--store: must be disk or s3");
    if (load->has_bucket && g->tiering_after != NULL)
        return invalid(diag, "--tiering-after needs --store disk");
    err = read_retention("--retention", g->retention, &load->retention_s, diag);
    if (err == TIDE_OK)
        err = read_retention("--tiering-after", g->tiering_after, &load->cached_s, diag);
    return err == TIDE_OK ? read_downsampling(g, load, diag) : err;
}

static enum tide_err read_machines(const struct given *g, struct capacity_arguments *a,
                                   struct tide_diag *diag)
{
    const struct capacity_load *load = &a->load;

    if (load->nodes_min > TIDE_CLUSTER_NODES_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--nodes: a cluster has at most %d",
                             TIDE_CLUSTER_NODES_MAX);
    if (load->replicas > 5 || load->replicas % 2 == 0)
        return invalid(diag, "--replicas: must be 1, 3 or 5");
    if (load->zones > 0 && load->zones < 3)
        return invalid(diag, "--zones: with fewer than 3, a majority of the replicas may fail");
    if (load->zones > ZONES_MAX)
        return invalid(diag, "--zones: are more than a cluster can have nodes");
    if (load->zones > 0 && load->replicas == 1)
        return invalid(diag, "--zones: a zone may only fail if there are 3 or 5 replicas");
    if (a->machine.cores <= 0 || !isfinite(a->machine.cores))
        return invalid(diag, "--cores: must be positive");
    a->machine.memory_bytes = g->memory_bytes > 0 ? (double)g->memory_bytes : 16 * GIB;
    a->machine.disk_bytes = (double)g->disk_bytes;
    return TIDE_OK;
}

/* ---- Measuring and output ---- */

static enum tide_err read_sizes(const struct tide_option_texts *texts, struct sizes *out,
                                struct tide_diag *diag)
{
    if (texts->count > POINTS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--size: give at most %d", POINTS_MAX);
    for (size_t i = 0; i < texts->count; i++) {
        if (!tide_options_count(texts->items[i], &out->series[i]))
            return tide_diag_err(diag, TIDE_ERR_INVALID,
                                 "--size: \"%s\" is not a number of series, such as 50k",
                                 texts->items[i]);
        if (i > 0 && out->series[i] <= out->series[i - 1])
            return invalid(diag, "--size: each must be larger than the one before it");
    }
    out->count = texts->count;
    return TIDE_OK;
}

/* /tmp is often a tmpfs, where Tidemark has no head chunk file and an fsync costs nothing. */
static const char *default_work_dir(void)
{
    const char *dir = getenv("TMPDIR");

    if (dir != NULL && dir[0] != '\0')
        return dir;
    return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
}

static bool has_measuring_options(const struct given *g, const struct capacity_arguments *a)
{
    const struct measure_options *m = &a->measure;

    return a->save != NULL || g->sizes.count > 0 || g->topology != NULL || m->head_ms > 0 ||
           m->step_ms > 0 || m->interval_ms > 0 || m->work_dir != NULL || !isnan(m->viewers);
}

static enum tide_err read_measuring(const struct given *g, struct capacity_arguments *a,
                                    struct tide_diag *diag)
{
    struct measure_options *m = &a->measure;
    const int64_t full_head_ms = (int64_t)FULL_HEAD_S * 1000;
    const bool may_plan_one_process =
        a->load.replicas == 1 && a->load.nodes_min <= 1 && g->sizes.count != 1;

    if (a->recording == NULL && has_measuring_options(g, a))
        return invalid(diag,
                       "--save, --viewers, --interval, --size, --topology, --fill, --step and "
                       "--work-dir need --recording");
    m->head_ms = m->head_ms > 0 ? m->head_ms : full_head_ms;
    m->step_ms = m->step_ms > 0 ? m->step_ms : STEP_MS_DEFAULT;
    m->viewers = isnan(m->viewers) ? 1 : m->viewers;
    m->work_dir = m->work_dir != NULL ? m->work_dir : default_work_dir();
    for (int i = 0; i < TOPOLOGY_COUNT; i++)
        m->measures[i] = g->topology == NULL || strcmp(g->topology, tide__topologies[i]) == 0;

    if (!m->measures[TOPOLOGY_SINGLE] && !m->measures[TOPOLOGY_CLUSTER])
        return invalid(diag, "--topology: must be single or cluster");
    if (!m->measures[TOPOLOGY_CLUSTER] && a->load.replicas > 1)
        return invalid(diag, "--topology single needs --replicas 1");
    if (!m->measures[TOPOLOGY_SINGLE] && may_plan_one_process)
        return invalid(diag, "--topology cluster needs --replicas or --nodes above 1");
    if (m->head_ms > full_head_ms)
        return invalid(diag, "--fill: a head has at most 3h");
    if (m->step_ms < STEP_MS_MIN || m->step_ms > STEP_MS_MAX)
        return invalid(diag, "--step: must be from 100ms to 10m");
    if (m->interval_ms > m->head_ms / 2)
        return invalid(diag, "--interval: must be at most half of --fill");
    if (m->viewers > VIEWERS_MAX)
        return tide_diag_err(diag, TIDE_ERR_INVALID, "--viewers: must be at most %d", VIEWERS_MAX);
    if (g->sizes.count == 1 && a->save == NULL)
        return invalid(diag, "a plan needs two sizes or more, so a single --size needs --save");
    return read_sizes(&g->sizes, &m->sizes, diag);
}

/* Either path may be NULL. */
static bool is_same_file(const char *path, const char *other_path)
{
    struct stat file, other;

    return path != NULL && other_path != NULL && stat(path, &file) == 0 &&
           stat(other_path, &other) == 0 && S_ISREG(file.st_mode) && file.st_dev == other.st_dev &&
           file.st_ino == other.st_ino;
}

static enum tide_err check_output(const struct capacity_arguments *a, struct tide_diag *diag)
{
    const bool needs_bucket = a->helm && (a->load.cached_s > 0 || a->load.has_bucket);
    const char *const name = a->bucket;
    const char *const input = a->recording != NULL ? a->recording : a->measurements;

    if (is_same_file(a->save, input) || is_same_file(a->report, input))
        return tide_diag_err(diag, TIDE_ERR_INVALID, "%s is the input, and would be overwritten",
                             input);
    if (a->report != NULL && a->measure.sizes.count == 1)
        return invalid(diag, "--report needs a plan, and so two sizes or more");
    if (a->helm && a->json)
        return invalid(diag, "give either --helm or --json");
    if (needs_bucket != (name != NULL))
        return invalid(diag,
                       "--s3-bucket and --helm go together if blocks are in S3, and only then");
    if (name != NULL &&
        (name[0] == '\0' || name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789.-_")] != '\0'))
        return invalid(diag, "--s3-bucket: is not the name of a bucket");
    return TIDE_OK;
}

enum tide_err tide__capacity_arguments_read(int argc, char **argv, struct capacity_arguments *out,
                                            struct tide_diag *diag)
{
    struct given given = {.store = "disk"};
    enum tide_err err;

    *out = (struct capacity_arguments){.multiple = NAN,
                                       .measure = {.viewers = NAN},
                                       .load = {.retention_s = 365 * DAY_S, .replicas = 3},
                                       .machine = {.cores = 4}};
    err = read_options(argc, argv, out, &given, diag);
    if (err == TIDE_OK)
        err = read_workload(&given, out, diag);
    if (err == TIDE_OK)
        err = read_blocks(&given, &out->load, diag);
    if (err == TIDE_OK)
        err = read_signals(&given, out, diag);
    if (err == TIDE_OK)
        err = read_machines(&given, out, diag);
    if (err == TIDE_OK)
        err = read_measuring(&given, out, diag);
    return err == TIDE_OK ? check_output(out, diag) : err;
}
