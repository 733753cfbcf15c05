/* A follower keeps a configuration whose entry was overwritten, and a committed entry is lost.
 * README.md has the report. */
#include "cluster.h"

int main(void)
{
    cluster_start("1234", "5");
    REQUIRE(cluster_elect(1, "1234"));
    cluster_connect("12345");
    cluster_replicate(1);

    /* Server 5 misses a command. So it gets the command and its own promotion in one message. No
     * other follower gets the promotion. */
    cluster_connect("1234");
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);
    cluster_connect("15");
    REQUIRE(cluster_change(1, "12345", "") == 0);
    cluster_replicate(1);
    REQUIRE(raft_role(cluster_server(5)) == RAFT_VOTER);

    /* The next leader overwrites the promotion everywhere. Server 5 should be a standby again. */
    REQUIRE(cluster_elect(2, "234"));
    cluster_connect("12345");
    REQUIRE(cluster_submit(2, "B") == 0);
    cluster_replicate(2);
    REQUIRE(raft_commit_index(cluster_server(5)) == raft_last_index(cluster_server(2)));
    printf("server 5 is a %s\n", raft_role_name(raft_role(cluster_server(5))));

    /* Server 2 has committed an entry of its term, so it may remove server 1. Servers 2 and 3 are a
     * majority of the three voters that remain. */
    cluster_connect("23");
    REQUIRE(cluster_change(2, "234", "5") == 0);
    REQUIRE(cluster_submit(2, "C") == 0);
    cluster_replicate(2);

    /* Server 5 counts three of five votes, in a configuration that is in nobody's log. */
    if (!cluster_elect(5, "145"))
        return cluster_verdict(false);
    REQUIRE(cluster_submit(5, "D") == 0);
    REQUIRE(cluster_submit(5, "E") == 0);
    cluster_replicate(5);
    return cluster_verdict(cluster_diverged());
}
