/* A cluster of libraft servers in one process, which a script drives through raft_step().
 *
 * libraft produces every message. The script only decides whose timer fires, and which messages are
 * lost or late. Disks are instant. The cluster prints what the servers do, and checks that they all
 * commit the same entry at each index.
 *
 * Servers have the ids 1 to 5. A set of servers is a string of their ids, such as "135". */
#ifndef CLUSTER_H
#define CLUSTER_H

#include <raft.h>

struct packet; /* A message on its way. */

/* Starts the servers in term 1, with one configuration entry in their logs. All are connected. */
void cluster_start(const char *voters, const char *standbys);
/* Starts a server with an empty disk, so that a leader can add it. */
void cluster_start_empty(raft_id id);
/* Restarts a server with the disk that it had after cluster_start(). */
void cluster_restore(raft_id id);
/* Returns a server, for the public functions of libraft. */
struct raft *cluster_server(raft_id id);

/* Connects these servers, and isolates all others. Their messages are lost, even those that are
 * already on their way. */
void cluster_connect(const char *ids);
/* Advances the clock to the next timeout of a server, and fires it. Delivers nothing. */
void cluster_timeout(raft_id id);
/* Lets the given servers lose contact with their leader, connects them, and lets one of them
 * campaign. Returns whether it wins. Its first messages as leader are not yet delivered. */
bool cluster_elect(raft_id id, const char *ids);
/* Delivers all messages during a few heartbeats of a leader. */
void cluster_replicate(raft_id leader);
/* Delivers messages until one of this kind is next, and returns that one undelivered. */
struct packet *cluster_intercept(raft_id from, raft_id to, enum raft_message_type type);
/* Delivers an intercepted message. */
void cluster_deliver(struct packet *packet);

/* These submit a command or a configuration, and return the result of raft_step(). */
int cluster_submit(raft_id leader, const char *command);
int cluster_change(raft_id leader, const char *voters, const char *standbys);
/* Takes a snapshot at the commit index of a server, and keeps no entries before it. */
void cluster_snapshot(raft_id id);

/* Returns whether two servers have committed different entries at the same index. */
bool cluster_diverged(void);
/* Prints the verdict and returns the exit status: 0 if the defect was reproduced, otherwise 1. */
int cluster_verdict(bool is_reproduced);

/* Exits with status 2 if a step fails that has nothing to do with the defect. */
#define REQUIRE(condition) cluster_require(condition, #condition, __FILE__, __LINE__)
void cluster_require(bool holds, const char *condition, const char *file, int line);

#endif
