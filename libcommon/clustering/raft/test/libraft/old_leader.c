/* A leader takes an uninitialized number for an acknowledgement, and a committed entry is lost.
 * README.md has the report. */
#include "cluster.h"

int main(void)
{
    struct packet *late;

    cluster_start("123", "");
    /* The default tracer would overwrite the ones that cluster.c leaves on the stack, with values
     * that depend on the C library. */
    cluster_server(3)->tracer = NULL;
    REQUIRE(cluster_elect(1, "123"));
    cluster_replicate(1);

    /* Server 3 falls behind and needs a snapshot. The message with the snapshot is delayed. */
    cluster_connect("12");
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);
    cluster_snapshot(1);
    cluster_connect("123");
    cluster_timeout(1);
    late = cluster_intercept(1, 3, RAFT_INSTALL_SNAPSHOT);

    /* Server 1 is elected again in a later term, and accepts a command that nobody else gets. */
    REQUIRE(cluster_elect(1, "13"));
    cluster_connect("");
    REQUIRE(cluster_submit(1, "B") == 0);

    /* Server 3 refuses the snapshot of the earlier term. Its response has the current term. */
    cluster_connect("13");
    cluster_deliver(late);
    cluster_deliver(cluster_intercept(3, 1, RAFT_APPEND_ENTRIES_RESULT));

    /* The other two go on without the command. */
    REQUIRE(cluster_elect(2, "23"));
    REQUIRE(cluster_submit(2, "C") == 0);
    cluster_replicate(2);
    REQUIRE(raft_commit_index(cluster_server(2)) == raft_last_index(cluster_server(2)));
    return cluster_verdict(cluster_diverged());
}
