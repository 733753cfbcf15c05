/* Lists that each process keeps for itself: running and costly queries, and senders. In a cluster,
 * a process that gets a request for one forwards it to the others. No thread waits for the
 * responses. */
#include "process.h"

#include "tide/base/mem.h"
#include "tide/cluster/broadcast.h"

static_assert(TIDE_QUERIER_LIST_BYTES_MAX <= TIDE_CLUSTER_RESPONSE_BYTES_MAX,
              "the responses are too large");

#define SENDERS "senders"

/* A request that waits for the other processes. */
struct request {
    struct tide_http_exchange *x;
    const char *about; /* A literal. */
    struct tide_buf item;
    struct tide_buf own;
};

static void answer(void *context, enum tide_err err, const struct tide_diag *diag,
                   const struct tide_cluster_responses *answers)
{
    struct request *request = context;
    struct tide_slice *arrays = tide_mem_array(answers->text_count + 1, sizeof(*arrays));
    struct tide_querier_lists lists = {.about = request->about,
                                       .item = tide_buf_view(&request->item),
                                       .arrays = arrays,
                                       .silent = answers->silent,
                                       .silent_count = answers->silent_count,
                                       .failure = err == TIDE_OK ? NULL : diag->text};

    if (arrays != NULL) {
        arrays[lists.array_count++] = tide_buf_view(&request->own);
        for (size_t i = 0; i < answers->text_count; i++)
            arrays[lists.array_count++] = answers->texts[i];
    } else {
        lists.failure = tide_err_text(TIDE_ERR_NO_MEMORY);
    }
    tide_querier_lists_respond(request->x, &lists);
    tide_mem_free(arrays);
    tide_buf_deinit(&request->item);
    tide_buf_deinit(&request->own);
    tide_mem_free(request);
}

/* Implements tide_querier_peers.answer. Without a cluster there are no others. */
static void request_from_peers(void *context, struct tide_http_exchange *x,
                               const struct tide_querier_list_request *broadcast_request,
                               struct tide_buf *own)
{
    const struct process *process = context;
    const bool about_senders = strcmp(broadcast_request->about, SENDERS) == 0;
    const struct tide_cluster_request asked = {.role = about_senders ? "distributor" : "querier",
                                               .about = broadcast_request->about,
                                               .tenant = broadcast_request->tenant,
                                               .item = broadcast_request->item};
    struct request *request = process->member == NULL ? NULL : tide_mem_new(sizeof(*request));

    if (request == NULL) {
        const struct tide_slice array = tide_buf_view(own);
        const char *failure = process->member == NULL ? NULL : tide_err_text(TIDE_ERR_NO_MEMORY);

        tide_querier_lists_respond(x,
                                   &(struct tide_querier_lists){.about = broadcast_request->about,
                                                                .item = broadcast_request->item,
                                                                .arrays = &array,
                                                                .array_count = 1,
                                                                .failure = failure});
        tide_buf_deinit(own);
        return;
    }
    *request = (struct request){.x = x, .about = broadcast_request->about, .own = *own};
    *own = (struct tide_buf){0};
    tide_buf_slice(&request->item, broadcast_request->item);
    tide_cluster_broadcast(member_view(process->member), &asked, answer, request);
}

static void write_senders(const struct process *process, struct tide_slice tenant,
                          struct tide_buf *out)
{
    struct tide_json json = tide_json(out);

    if (process->distributor != NULL)
        tide_distributor_senders_write_json(process->distributor, tenant, &json);
}

void process_handle_ha_status(void *context, struct tide_http_exchange *x)
{
    struct process *process = context;
    struct tide_querier_list_request broadcast_request = {.about = SENDERS};
    struct tide_buf own = {0};
    struct tide_diag diag = {{0}};
    const char *content_type;
    enum tide_err err = tide_tenant_of(x, &broadcast_request.tenant, &diag);

    if (err == TIDE_OK) {
        write_senders(process, broadcast_request.tenant, &own);
        err = tide_buf_ok(&own);
    }
    if (err != TIDE_OK) {
        tide_buf_deinit(&own);
        tide_http_api_error_body(tide_err_http_status(err),
                                 diag.text[0] != '\0' ? diag.text : tide_err_text(err), &own,
                                 &content_type);
        tide_http_respond(x, tide_err_http_status(err), content_type, &own);
    } else {
        request_from_peers(process, x, &broadcast_request, &own);
    }
}

/* Handles a request of another process, in a thread that receives messages. */
static void tell(void *context, const struct tide_cluster_request *asked, struct tide_buf *out)
{
    const struct process *process = context;
    const struct tide_querier_list_request broadcast_request = {
        .about = asked->about, .tenant = asked->tenant, .item = asked->item};
    struct tide_json json = tide_json(out);

    if (process->scraper != NULL && tide_scraper_respond(process->scraper, asked, out))
        return;
    if (process->prometheus_operator != NULL &&
        tide_operator_respond(process->prometheus_operator, asked, out))
        return;
    if (process->ruler != NULL && tide_ruler_respond(process->ruler, asked, out))
        return;
    if (strcmp(asked->about, PROCESS_ABOUT_DESCRIPTION) == 0)
        process_describe(process, &json);
    else if (strcmp(asked->about, SENDERS) == 0)
        write_senders(process, asked->tenant, out);
    else if (process->querier != NULL)
        tide_querier_list(process->querier, process->server, &broadcast_request, out);
}

const struct tide_querier_peers *process_peers(struct process *process)
{
    if (process->member == NULL)
        return NULL;
    process->others = (struct tide_querier_peers){
        .context = process,
        .process = tide_cluster_view_process_id(member_view(process->member)),
        .address = tide_cluster_view_process_address(member_view(process->member)),
        .response = request_from_peers};
    return &process->others;
}

void process_status_fanout_start(struct process *process)
{
    if (process->member != NULL)
        tide_cluster_set_request_handler(member_view(process->member), tell, process);
}

void process_status_fanout_stop(struct process *process)
{
    if (process->member != NULL)
        tide_cluster_set_request_handler(member_view(process->member), NULL, NULL);
}
