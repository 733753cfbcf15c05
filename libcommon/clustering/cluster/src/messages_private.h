/* Reads and checks the messages of proto/cluster.proto. */
#ifndef TIDE_CLUSTER_MESSAGES_PRIVATE_H
#define TIDE_CLUSTER_MESSAGES_PRIVATE_H

#include "tide/cluster/control.h"

#include "cluster.pb-c.h"

#define TIDE__CLUSTER_HELLO "/tide.Cluster/Hello"
#define TIDE__CLUSTER_BOOTSTRAP "/tide.Cluster/Bootstrap"
#define TIDE__CLUSTER_JOIN "/tide.Cluster/Join"
#define TIDE__CLUSTER_WATCH "/tide.Cluster/Watch"
#define TIDE__CLUSTER_REPORT "/tide.Cluster/Report"
#define TIDE__CLUSTER_STATUS "/tide.Cluster/Status"
#define TIDE__CLUSTER_ADMIN "/tide.Cluster/Admin"
#define TIDE__CLUSTER_RECOVER "/tide.Cluster/AdminRecover"
#define TIDE__CLUSTER_GATHER "/tide.Cluster/Gather"
#define TIDE__CLUSTER_ANSWER "/tide.Cluster/Answer"

/* The text with which an ingester refuses a watcher of another cluster. */
#define TIDE__OTHER_CLUSTER "this node belongs to another cluster"
/* A process names at most so many ingesters that it cannot reach. */
#define TIDE__UNREACHABLE_MAX 8u

/* The description that a process gives of itself. The texts of message point to the arrays below
 * it. */
struct tide__process {
    Cluster__Process message;
    char roles[64], address[TIDE_CLUSTER_ADDRESS_BYTES], program[TIDE_CLUSTER_PROGRAM_BYTES];
    Cluster__Unreachable unreachable[TIDE__UNREACHABLE_MAX],
        *unreachable_list[TIDE__UNREACHABLE_MAX];
};
/* Adds a copy of an item, if there is room. */
void tide__process_add_unreachable(struct tide__process *process, const Cluster__Unreachable *item);
/* Returns false if a text of from is too long, or not valid text. */
bool tide__process_copy(const Cluster__Process *from, struct tide__process *out);

/* Return whether a message that was read is within the bounds that proto/cluster.proto names. */
bool tide__hello_valid(const Cluster__Hello *hello);
bool tide__join_valid(const Cluster__JoinRequest *join);
TIDE_CHECK_RESULT enum tide_err tide__report_check(const Cluster__Report *report,
                                                   struct tide_diag *diag);

void tide__command_write(const struct tide_cluster_command *command, struct tide_buf *out);
/* Returns whether the command is valid. It borrows its settings from message. */
bool tide__command_read(const Cluster__Command *message, struct tide_cluster_command *out);
TIDE_CHECK_RESULT enum tide_err
tide__status_read(struct tide_slice bytes, struct tide_cluster_status *out, struct tide_diag *diag);

#endif
