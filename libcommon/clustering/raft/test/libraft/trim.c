/* A follower appends entries that its snapshot covers to the end of its log. README.md has the
 * report. */
#include "cluster.h"

int main(void)
{
    raft_index leader_index;
    raft_index follower_index;

    cluster_start("12", "");
    REQUIRE(cluster_elect(1, "12"));
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);
    REQUIRE(cluster_change(1, "12", "3") == 0);
    cluster_replicate(1);

    /* The new server rejects a heartbeat, and then gets the whole log. Its response is lost. */
    cluster_start_empty(3);
    cluster_timeout(1);
    cluster_deliver(cluster_intercept(3, 1, RAFT_APPEND_ENTRIES_RESULT));
    cluster_intercept(3, 1, RAFT_APPEND_ENTRIES_RESULT);
    leader_index = raft_last_index(cluster_server(1));
    REQUIRE(raft_commit_index(cluster_server(3)) == leader_index);
    cluster_snapshot(3);

    /* The leader repeats its message, whose prev_log_index is 0. */
    cluster_timeout(1);
    cluster_deliver(cluster_intercept(1, 3, RAFT_APPEND_ENTRIES));
    follower_index = raft_last_index(cluster_server(3));
    printf("the log ends at index %llu on the leader, and at %llu on server 3\n", leader_index,
           follower_index);
    return cluster_verdict(follower_index > leader_index);
}
