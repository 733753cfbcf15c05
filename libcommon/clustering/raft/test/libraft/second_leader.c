/* A leader handles AppendEntries of its own term as if it were a follower, which corrupts its
 * state. README.md has the report. */
#include "cluster.h"

int main(void)
{
    raft_index before;
    raft_index after;
    int result;

    /* Server 2 votes twice in one term, because its disk is replaced with an older copy. Raft does
     * not tolerate that, so the two leaders are not the fault of libraft. */
    cluster_start("123", "");
    REQUIRE(cluster_elect(1, "12"));
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);
    cluster_restore(2);
    REQUIRE(cluster_elect(3, "23"));
    REQUIRE(raft_current_term(cluster_server(3)) == raft_current_term(cluster_server(1)));

    /* Server 3 sends its longer log to server 1. */
    cluster_connect("");
    REQUIRE(cluster_submit(3, "A") == 0);
    REQUIRE(cluster_submit(3, "B") == 0);
    before = raft_last_index(cluster_server(1));
    cluster_connect("13");
    cluster_timeout(3);
    cluster_deliver(cluster_intercept(3, 1, RAFT_APPEND_ENTRIES));
    if (raft_state(cluster_server(1)) != RAFT_LEADER)
        return cluster_verdict(false);
    after = raft_last_index(cluster_server(1));
    printf("server 1 still leads; its log ended at index %llu, and now ends at %llu\n", before,
           after);

    /* The address of the sender has overwritten the id of the server that is being promoted. So
     * server 1 refuses a change, although no other is in progress. */
    result = cluster_change(1, "12", "3");
    return cluster_verdict(after > before || result == RAFT_CANTCHANGE);
}
