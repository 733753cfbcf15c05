/* A late message lowers the commit index of a follower. README.md has the report. */
#include "cluster.h"

int main(void)
{
    static const char *const commands[] = {"A", "B", "C", "D", "E"};
    struct packet *late;
    raft_index before;
    raft_index after;

    /* Server 3 falls behind by more than two messages. A small limit keeps the log short. */
    cluster_start("123", "");
    raft_set_max_inflight_entries(cluster_server(1), 2);
    REQUIRE(cluster_elect(1, "123"));
    cluster_replicate(1);
    cluster_connect("12");
    for (size_t i = 0; i < sizeof(commands) / sizeof(commands[0]); i++)
        REQUIRE(cluster_submit(1, commands[i]) == 0);
    cluster_replicate(1);

    /* The message with A and B is delayed. The leader repeats it, and goes on with C and D. */
    cluster_connect("123");
    cluster_timeout(1);
    late = cluster_intercept(1, 3, RAFT_APPEND_ENTRIES);
    cluster_timeout(1);
    cluster_deliver(cluster_intercept(1, 3, RAFT_APPEND_ENTRIES));
    cluster_deliver(cluster_intercept(1, 3, RAFT_APPEND_ENTRIES));
    before = raft_commit_index(cluster_server(3));
    REQUIRE(before == raft_commit_index(cluster_server(1)) - 1);

    cluster_deliver(late);
    after = raft_commit_index(cluster_server(3));
    printf("the commit index of server 3 was %llu, and is now %llu\n", before, after);
    return cluster_verdict(after < before);
}
