#include "usage_totals_private.h"

#include "shard_requests_private.h"

#include "tide/base/clock.h"
#include "tide/base/mem.h"
#include "tide/base/search.h"
#include "tide/proto/proto.h"

#include <pthread.h>
#include <string.h>

#define PROCESSES_MAX 1024u
/* A report of a process counts for this long. */
#define VALID_MS 10000
/* The refusals of a process are remembered for this long. */
#define FORGET_MS 3600000
/* Most different limits in a response about a tenant. */
#define REFUSALS_MAX 64u

/* The last report of a process. */
struct process_report {
    uint64_t process;
    int64_t at_ms;
    struct tide_arena *arena;
    Shard__Request *request; /* In arena. */
};

struct tide__usage_totals {
    pthread_mutex_t lock; /* Guards what follows; taken alone. */
    struct process_report list[PROCESSES_MAX];
    uint32_t count;
};

enum tide_err tide__usage_totals_new(struct tide__usage_totals **out)
{
    struct tide__usage_totals *usages = tide_mem_new(sizeof(*usages));

    if (usages == NULL)
        return TIDE_ERR_NO_MEMORY;
    pthread_mutex_init(&usages->lock, NULL);
    *out = usages;
    return TIDE_OK;
}

void tide__usage_totals_free(struct tide__usage_totals *usages)
{
    if (usages == NULL)
        return;
    for (uint32_t i = 0; i < usages->count; i++)
        tide_arena_free(usages->list[i].arena);
    pthread_mutex_destroy(&usages->lock);
    tide_mem_free(usages);
}

/* Keeps a copy of the report of a process. */
static enum tide_err store_report(struct tide__usage_totals *usages, const Shard__Request *request)
{
    struct process_report process_report = {.process = request->process,
                                            .at_ms = tide_clock_mono_ms()};
    struct tide_buf bytes = {0};
    enum tide_err err;
    uint32_t at = 0;

    tide_proto_write(request, &bytes);
    err = tide_buf_ok(&bytes);
    if (err == TIDE_OK)
        process_report.request = tide_proto_read_new(
            &shard__request__descriptor, tide_buf_view(&bytes), &process_report.arena, &err);
    tide_buf_deinit(&bytes);
    if (err != TIDE_OK) {
        tide_arena_free(process_report.arena);
        return err;
    }
    pthread_mutex_lock(&usages->lock);
    for (uint32_t i = 0; i < usages->count;) {
        if (process_report.at_ms - usages->list[i].at_ms < FORGET_MS) {
            i++;
            continue;
        }
        tide_arena_free(usages->list[i].arena);
        usages->list[i] = usages->list[--usages->count];
    }
    while (at < usages->count && usages->list[at].process != process_report.process)
        at++;
    if (at == PROCESSES_MAX)
        at--;
    if (at == usages->count)
        usages->list[usages->count++] = (struct process_report){.arena = NULL};
    tide_arena_free(usages->list[at].arena);
    usages->list[at] = process_report;
    pthread_mutex_unlock(&usages->lock);
    return TIDE_OK;
}

/* Returns what a process has reported about a tenant, or NULL. */
static const Shard__Usage *find(const struct process_report *process_report,
                                struct tide_slice tenant)
{
    size_t at;

    TIDE_FIND(at, process_report->request->n_usage,
              tide_slice_cmp(tide_proto_slice(process_report->request->usage[at]->tenant), tenant));
    return at == SIZE_MAX ? NULL : process_report->request->usage[at];
}

/* Adds the refusals of a process to those in sum, which has room for REFUSALS_MAX. */
static enum tide_err add_refusals(const struct process_report *process_report,
                                  const Shard__Usage *usage, struct tide_arena *arena,
                                  Shard__Usage *sum)
{
    const uint64_t report_age_ms = (uint64_t)(tide_clock_mono_ms() - process_report->at_ms);

    for (size_t i = 0; i < usage->n_refusals; i++) {
        const Shard__Refusals *from = usage->refusals[i];
        const uint64_t age_ms = from->age_ms + report_age_ms;
        Shard__Refusals *to;
        size_t at = 0;

        while (at < sum->n_refusals && strcmp(sum->refusals[at]->limit, from->limit) != 0)
            at++;
        if (at == REFUSALS_MAX)
            continue;
        if (at == sum->n_refusals) {
            sum->refusals[at] = tide_arena_alloc(arena, sizeof(*to));
            if (sum->refusals[at] == NULL)
                return TIDE_ERR_NO_MEMORY;
            shard__refusals__init(sum->refusals[at]);
            sum->refusals[at]->limit = tide_arena_printf(arena, "%s", from->limit);
            sum->refusals[at]->age_ms = UINT64_MAX;
            sum->n_refusals++;
        }
        to = sum->refusals[at];
        to->count += from->count;
        if (age_ms < to->age_ms) {
            to->age_ms = age_ms;
            to->text = tide_arena_printf(arena, "%s", from->text);
        }
        if (to->limit == NULL || to->text == NULL)
            return TIDE_ERR_NO_MEMORY;
    }
    return TIDE_OK;
}

static int compare_demands(const void *a, const void *b)
{
    const Shard__OwnerDemand *x = a, *y = b;

    if (x->rate != y->rate)
        return x->rate < y->rate ? -1 : 1;
    if (x->minute != y->minute)
        return x->minute < y->minute ? -1 : 1;
    return (x->owner > y->owner) - (x->owner < y->owner);
}

/* Gives `out` one demand for each owner, rate and minute, with the sum of those in a list. */
static enum tide_err merge_demands(Shard__OwnerDemand *list, size_t count, struct tide_arena *arena,
                                   Shard__Usage *out)
{
    Shard__OwnerDemand *sum = NULL;

    out->owner_demands = tide_arena_new_array(arena, count + 1, sizeof(Shard__OwnerDemand *));
    if (out->owner_demands == NULL)
        return TIDE_ERR_NO_MEMORY;
    tide_sort(list, count, sizeof(*list), compare_demands);
    for (size_t i = 0; i < count; i++) {
        if (sum == NULL || compare_demands(sum, &list[i]) != 0) {
            sum = tide_arena_alloc(arena, sizeof(*sum));
            if (sum == NULL)
                return TIDE_ERR_NO_MEMORY;
            shard__owner_demand__init(sum);
            sum->rate = list[i].rate;
            sum->minute = list[i].minute;
            sum->owner = list[i].owner;
            out->owner_demands[out->n_owner_demands++] = sum;
        }
        sum->amount += list[i].amount;
    }
    return TIDE_OK;
}

/* Adds up the demands that the owners of a tenant have in all processes but one. */
static enum tide_err sum_up_demands(const struct tide__usage_totals *usages, uint64_t process,
                                    struct tide_arena *arena, Shard__Usage *out)
{
    const int64_t now_ms = tide_clock_mono_ms();
    struct tide_buf list = {0};
    enum tide_err err;

    for (uint32_t i = 0; i < usages->count; i++) {
        const struct process_report *report = &usages->list[i];
        const Shard__Usage *usage = find(report, tide_proto_slice(out->tenant));

        if (usage == NULL || report->process == process || now_ms - report->at_ms >= VALID_MS)
            continue;
        for (size_t k = 0; k < usage->n_owner_demands; k++)
            tide_buf_add(&list, usage->owner_demands[k], sizeof(Shard__OwnerDemand));
    }
    err = tide_buf_ok(&list);
    if (err == TIDE_OK && list.len > 0)
        err = merge_demands((Shard__OwnerDemand *)(void *)list.ptr,
                            list.len / sizeof(Shard__OwnerDemand), arena, out);
    tide_buf_deinit(&list);
    return err;
}

/* Returns a copy whose age includes that of its report, or NULL if there is no memory. */
static Shard__OwnerRefusals *copy_owner_refusals(const struct process_report *report,
                                                 const Shard__OwnerRefusals *from,
                                                 struct tide_arena *arena)
{
    Shard__OwnerRefusals *to = tide_arena_alloc(arena, sizeof(*to));

    if (to == NULL)
        return NULL;
    shard__owner_refusals__init(to);
    to->owner = tide_proto_bytes(tide_arena_copy(arena, tide_proto_slice(from->owner)));
    to->counts = tide_arena_new_array(arena, from->n_counts + 1, sizeof(*to->counts));
    if (to->owner.data == NULL || to->counts == NULL)
        return NULL;
    to->n_counts = from->n_counts;
    tide_copy(to->counts, from->counts, from->n_counts * sizeof(*to->counts));
    to->age_ms = from->age_ms + (uint64_t)(tide_clock_mono_ms() - report->at_ms);
    return to;
}

/* Lists what each process has refused the owners of a tenant. */
static enum tide_err list_owner_refusals(const struct tide__usage_totals *usages,
                                         struct tide_arena *arena, Shard__Usage *out)
{
    const struct tide_slice tenant = tide_proto_slice(out->tenant);
    size_t count = 0;

    for (uint32_t i = 0; i < usages->count; i++) {
        const Shard__Usage *usage = find(&usages->list[i], tenant);

        count += usage != NULL ? usage->n_owner_refusals : 0;
    }
    out->owner_refusals = tide_arena_new_array(arena, count + 1, sizeof(Shard__OwnerRefusals *));
    if (out->owner_refusals == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; i < usages->count; i++) {
        const Shard__Usage *usage = find(&usages->list[i], tenant);

        for (size_t k = 0; usage != NULL && k < usage->n_owner_refusals; k++) {
            Shard__OwnerRefusals *copy =
                copy_owner_refusals(&usages->list[i], usage->owner_refusals[k], arena);

            if (copy == NULL)
                return TIDE_ERR_NO_MEMORY;
            out->owner_refusals[out->n_owner_refusals++] = copy;
        }
    }
    return TIDE_OK;
}

/* Adds up what all processes have reported about a tenant. The name of out is borrowed. */
static enum tide_err sum_up(const struct tide__usage_totals *usages, struct tide_arena *arena,
                            Shard__Usage *out)
{
    const int64_t now_ms = tide_clock_mono_ms();
    enum tide_err err = TIDE_OK;

    out->refusals = tide_arena_new_array(arena, REFUSALS_MAX, sizeof(Shard__Refusals *));
    if (out->refusals == NULL)
        return TIDE_ERR_NO_MEMORY;
    for (uint32_t i = 0; err == TIDE_OK && i < usages->count; i++) {
        const struct process_report *process_report = &usages->list[i];
        const Shard__Usage *usage = find(process_report, tide_proto_slice(out->tenant));

        if (usage == NULL)
            continue;
        if (now_ms - process_report->at_ms < VALID_MS) {
            out->samples_per_s += usage->samples_per_s;
            out->bytes_per_s += usage->bytes_per_s;
            out->log_bytes_per_s += usage->log_bytes_per_s;
            out->log_body_bytes_per_s += usage->log_body_bytes_per_s;
            out->trace_bytes_per_s += usage->trace_bytes_per_s;
            out->trace_body_bytes_per_s += usage->trace_body_bytes_per_s;
        }
        err = add_refusals(process_report, usage, arena, out);
    }
    return err;
}

enum tide_err tide__handle_usage(struct request_call *call)
{
    struct tide__usage_totals *usages = call->rpc->usages;
    const Shard__Request *request = call->request;
    Shard__Response *response = call->response;
    enum tide_err err = request->process == 0 ? TIDE_OK : store_report(usages, request);

    response->usage =
        tide_arena_new_array(call->arena, request->n_usage + 1, sizeof(Shard__Usage *));
    if (response->usage == NULL)
        err = TIDE_ERR_NO_MEMORY;
    pthread_mutex_lock(&usages->lock);
    for (size_t i = 0; err == TIDE_OK && i < request->n_usage; i++) {
        Shard__Usage *sum = tide_arena_alloc(call->arena, sizeof(*sum));

        if (sum == NULL) {
            err = TIDE_ERR_NO_MEMORY;
            break;
        }
        shard__usage__init(sum);
        sum->tenant = request->usage[i]->tenant;
        response->usage[response->n_usage++] = sum;
        err = sum_up(usages, call->arena, sum);
        if (err == TIDE_OK && request->process == 0)
            err = list_owner_refusals(usages, call->arena, sum);
        else if (err == TIDE_OK && request->usage[i]->n_owner_demands > 0)
            err = sum_up_demands(usages, request->process, call->arena, sum);
    }
    pthread_mutex_unlock(&usages->lock);
    return err;
}
