/* The next membership change of a leader: members come before others go, never fewer voters than
 * the map wants, one change at a time, and no end before the group is as the map says. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "replica/replica_state_private.h"

#define R(node, number) TIDE_RAFT_REPLICA(node, number)
#define LAST_INDEX 100000u

/* A map of one shard on nodes 1 to 3, and a group that is as it says, led by node 1. */
struct scene {
    struct tide_cluster_map map;
    struct tide_cluster_shard shard;
    struct tide_raft_members members;
    uint64_t own;
};

static void scene_init(struct scene *s)
{
    *s = (struct scene){.own = R(1, 1)};
    s->map = (struct tide_cluster_map){.next_replica = 10, .shard_count = 1, .shards = &s->shard};
    s->members.settled = true;
    for (uint32_t node = 1; node <= 3; node++) {
        s->shard.replicas[s->shard.replica_count++] =
            (struct tide_cluster_replica){.id = R(node, node), .state = TIDE_REPLICA_INITIAL};
        s->members.list[s->members.count++] = (struct tide_raft_member){
            R(node, node), TIDE_RAFT_VOTER, LAST_INDEX, true, false, false};
    }
}

static void map_add(struct scene *s, uint64_t id, enum tide_replica_state state)
{
    s->shard.replicas[s->shard.replica_count++] =
        (struct tide_cluster_replica){.id = id, .state = state};
}

static void member_add(struct scene *s, uint64_t id, enum tide_raft_role role, uint64_t match)
{
    s->members.list[s->members.count++] =
        (struct tide_raft_member){id, role, match, true, false, false};
}

static struct membership_step step(const struct scene *s)
{
    return tide__membership_step(&s->map, 0, &s->members, s->own, LAST_INDEX);
}

static void expect(const struct scene *s, enum tide_raft_change change, uint64_t replica,
                   uint32_t voters_min)
{
    const struct membership_step next = step(s);

    assert_true(next.some);
    assert_int_equal(next.change, change);
    assert_int_equal(next.replica, replica);
    assert_int_equal(next.voters_min, voters_min);
}

static void expect_none(const struct scene *s, bool wait)
{
    const struct membership_step next = step(s);

    assert_false(next.some);
    assert_int_equal(next.wait, wait);
}

static void test_membership__nothing_is_done_when_all_is_well(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    expect_none(&s, false);
    s.shard.preferred = 1;
    expect_none(&s, false);
    s.members.settled = false; /* Another change is under way. */
    expect_none(&s, true);
}

static void test_membership__one_comes_before_another_goes(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.shard.replicas[2].state = TIDE_REPLICA_LEAVING;
    map_add(&s, R(4, 4), TIDE_REPLICA_JOINING);
    expect(&s, TIDE_RAFT_ADD, R(4, 4), 1);
    member_add(&s, R(4, 4), TIDE_RAFT_LEARNER, 10);
    expect_none(&s, true); /* It has to catch up first. */
    s.members.list[3].match_index = LAST_INDEX;
    s.members.list[3].recent = false;
    expect_none(&s, true);
    s.members.list[3].recent = true;
    expect(&s, TIDE_RAFT_PROMOTE, R(4, 4), 1);
    s.members.list[3].role = TIDE_RAFT_VOTER;
    expect(&s, TIDE_RAFT_REMOVE, R(3, 3), 3);
    s.members.list[2] = s.members.list[3];
    s.members.count = 3;
    expect_none(&s, false);
}

static void test_membership__a_state_that_only_a_newer_program_knows_is_left_alone(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    map_add(&s, R(4, 4), (enum tide_replica_state)17);
    expect_none(&s, false);
    member_add(&s, R(4, 4), TIDE_RAFT_LEARNER, LAST_INDEX);
    expect_none(&s, false);
}

static void test_membership__a_voter_stays_while_the_others_are_no_majority(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.shard.replicas[2].state = TIDE_REPLICA_LEAVING;
    map_add(&s, R(4, 4), TIDE_REPLICA_VOTER);
    member_add(&s, R(4, 4), TIDE_RAFT_VOTER, LAST_INDEX);
    s.members.list[1].recent = false;
    s.members.list[3].recent = false;
    expect_none(&s, true);
    s.members.list[3].recent = true;
    expect(&s, TIDE_RAFT_REMOVE, R(3, 3), 3);
}

static void test_membership__a_learner_that_is_not_wanted_goes_first(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    map_add(&s, R(5, 5), TIDE_REPLICA_JOINING);
    member_add(&s, R(4, 4), TIDE_RAFT_LEARNER, 0);
    expect(&s, TIDE_RAFT_REMOVE, R(4, 4), 1);
}

static void test_membership__one_that_only_a_newer_map_knows_stays(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    member_add(&s, R(4, 10), TIDE_RAFT_LEARNER, 0);
    expect_none(&s, false);
    s.members.list[3].role = TIDE_RAFT_VOTER;
    expect_none(&s, false);
}

static void test_membership__the_leader_hands_on_before_it_goes(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.shard.replicas[0].state = TIDE_REPLICA_LEAVING;
    s.shard.preferred = 2;
    s.members.list[1].match_index = LAST_INDEX - 5;
    expect(&s, TIDE_RAFT_TRANSFER, R(2, 2), 1);
    assert_false(step(&s).by_preference);
    s.members.list[1].recent = false; /* Then to another one. */
    expect(&s, TIDE_RAFT_TRANSFER, R(3, 3), 1);
    s.members.list[2].match_index = 1; /* To none that would have to catch up. */
    expect_none(&s, true);
}

static void test_membership__leadership_goes_to_the_preferred_node_when_it_can(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.shard.preferred = 3;
    expect(&s, TIDE_RAFT_TRANSFER, R(3, 3), 1);
    assert_true(step(&s).by_preference);
    s.members.list[2].lagging = true;
    expect_none(&s, true);
    s.members.list[2].lagging = false;
    s.members.list[2].recent = false;
    expect_none(&s, true);
    s.members.list[2].recent = true;
    s.members.list[2].role = TIDE_RAFT_LEARNER;
    expect(&s, TIDE_RAFT_PROMOTE, R(3, 3), 1);
    s.shard.preferred = 9; /* A node that has none. */
    s.members.list[2].role = TIDE_RAFT_VOTER;
    expect_none(&s, true);
}

static void test_membership__a_single_replica_moves_too(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.shard.replica_count = 1;
    s.shard.replicas[0].state = TIDE_REPLICA_LEAVING;
    s.members.count = 1;
    map_add(&s, R(2, 2), TIDE_REPLICA_JOINING);
    expect(&s, TIDE_RAFT_ADD, R(2, 2), 1);
    member_add(&s, R(2, 2), TIDE_RAFT_LEARNER, LAST_INDEX);
    expect(&s, TIDE_RAFT_PROMOTE, R(2, 2), 1);
    s.members.list[1].role = TIDE_RAFT_VOTER;
    expect(&s, TIDE_RAFT_TRANSFER, R(2, 2), 1);
    s.own = R(2, 2);
    expect(&s, TIDE_RAFT_REMOVE, R(1, 1), 1);
}

/* A node that is gone and has no successor: the map wants fewer. */
static void test_membership__fewer_voters_only_when_the_map_wants_fewer(void **state)
{
    struct scene s;

    (void)state;
    scene_init(&s);
    s.members.list[2].recent = false;
    s.shard.replicas[2].state = TIDE_REPLICA_LEAVING;
    expect(&s, TIDE_RAFT_REMOVE, R(3, 3), 2);
    map_add(&s, R(4, 4), TIDE_REPLICA_JOINING);
    expect(&s, TIDE_RAFT_ADD, R(4, 4), 1);
    member_add(&s, R(4, 4), TIDE_RAFT_LEARNER, 0);
    expect_none(&s, true);
}

#define TEST(name) cmocka_unit_test(test_membership__##name)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(nothing_is_done_when_all_is_well),
                                       TEST(one_comes_before_another_goes),
                                       TEST(a_state_that_only_a_newer_program_knows_is_left_alone),
                                       TEST(a_voter_stays_while_the_others_are_no_majority),
                                       TEST(a_learner_that_is_not_wanted_goes_first),
                                       TEST(one_that_only_a_newer_map_knows_stays),
                                       TEST(the_leader_hands_on_before_it_goes),
                                       TEST(leadership_goes_to_the_preferred_node_when_it_can),
                                       TEST(a_single_replica_moves_too),
                                       TEST(fewer_voters_only_when_the_map_wants_fewer)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
