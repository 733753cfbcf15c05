/* The only voter elects itself in the term of the previous leader, and two servers commit different
 * commands with the same index and term. README.md has the report. */
#include "cluster.h"

int main(void)
{
    struct packet *late;

    cluster_start("12", "");
    REQUIRE(cluster_elect(1, "12"));
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);

    /* Server 1 demotes itself, and leads until that is committed. The acknowledgement is delayed.
     * Meanwhile server 1 accepts a command, which server 2 does not get. */
    REQUIRE(cluster_change(1, "2", "1") == 0);
    late = cluster_intercept(2, 1, RAFT_APPEND_ENTRIES_RESULT);
    cluster_connect("");
    REQUIRE(cluster_submit(1, "B") == 0);

    /* Server 2 is the only voter now. It elects itself, and commits another command. */
    cluster_timeout(2);
    REQUIRE(cluster_submit(2, "C") == 0);

    /* Server 1 steps down and follows server 2. If the terms are equal, it takes B for C. */
    cluster_deliver(late);
    REQUIRE(raft_state(cluster_server(1)) == RAFT_FOLLOWER);
    cluster_connect("12");
    cluster_replicate(2);
    REQUIRE(raft_commit_index(cluster_server(1)) == raft_last_index(cluster_server(2)));
    return cluster_verdict(cluster_diverged());
}
