/* Votes for reads: see tide/raft/read_vote.h. A leader L of term T is asked for its state, and a
 * majority of its members has no higher term. Suppose that a leader of a higher term had
 * acknowledged an entry before. The first such leader was elected by a majority of its members,
 * which differ from L's by one at most, so one of those that were asked has voted for it and has
 * its term. Earlier leaders acknowledged only what comes before the first entry of term T, which L
 * has applied; and L itself acknowledges only what it has applied.
 *
 * This needs the current members and term. Therefore they are published before any message leaves
 * that depends on them. */
#include "tide/raft/read_vote.h"

#include "node_private.h"

bool tide_raft_read_votes_confirm_leader(const struct tide_raft_read_vote *votes, size_t count,
                                         const struct tide_raft_read_vote *leader)
{
    uint32_t agree = 0;

    for (uint32_t v = 0; leader->leads && v < leader->voter_count; v++) {
        bool agrees = false;

        for (size_t i = 0; i < count; i++)
            if (votes[i].group == leader->group && votes[i].replica == leader->voters[v]) {
                agrees = votes[i].term <= leader->term;
                break;
            }
        agree += agrees;
    }
    return agree > leader->voter_count / 2;
}

void tide__read_vote_publish(struct tide_raft_group *group)
{
    struct tide_raft_read_vote vote = {.replica = group->replica};

    if (group->core != NULL)
        tide__group_read_vote(group->core, &vote);
    if (vote.term == group->vote.term && vote.leads == group->vote.leads &&
        vote.voter_count == group->vote.voter_count &&
        memcmp(vote.voters, group->vote.voters, vote.voter_count * sizeof(vote.voters[0])) == 0)
        return; /* Only this thread writes it. */
    pthread_mutex_lock(&group->lock);
    group->vote = vote;
    pthread_mutex_unlock(&group->lock);
}

bool tide_raft_group_read_vote(struct tide_raft_group *group, struct tide_raft_read_vote *out)
{
    pthread_mutex_lock(&group->lock);
    *out = group->vote;
    pthread_mutex_unlock(&group->lock);
    return out->term != 0;
}
