/* A new leader changes the configuration before it has committed an entry of its own term, and a
 * committed entry is lost. README.md has the report. */
#include "cluster.h"

int main(void)
{
    cluster_start("1234", "5");
    REQUIRE(cluster_elect(1, "1234"));
    cluster_connect("12345");
    REQUIRE(cluster_submit(1, "A") == 0);
    cluster_replicate(1);

    /* Server 1 promotes server 5. Only these two get the entry. */
    cluster_connect("15");
    REQUIRE(cluster_change(1, "12345", "") == 0);
    cluster_replicate(1);

    /* Server 2 is elected and removes server 1 at once, which it should refuse. Servers 2 and 3 are
     * a majority of the three voters that remain, so they commit the change and a command. */
    REQUIRE(cluster_elect(2, "234"));
    cluster_connect("23");
    if (cluster_change(2, "234", "5") != 0)
        return cluster_verdict(false);
    REQUIRE(cluster_submit(2, "B") == 0);
    cluster_replicate(2);

    /* Servers 1, 4 and 5 know nothing of that, and are a majority of the five voters. */
    if (!cluster_elect(1, "145"))
        return cluster_verdict(false);
    cluster_replicate(1);
    return cluster_verdict(cluster_diverged());
}
