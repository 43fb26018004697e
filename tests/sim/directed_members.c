/*
 * Changes of the configuration: the sequence of events that needs R10, with the rule and without,
 * and what replicas learn about the members of the cluster.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>
#include <string.h>

#include "directed.h"
#include "raft_fsm/feature.h"

static struct world world;
static struct world *const w = &world;

/* --- R10: the error of single-server changes ------------------------------------------- */

static void remove_4(struct node *n, void *arg)
{
    *(enum err *)arg = consensus_remove(&n->core->consensus, 4);
}

/*
 * There are four voters.
 * 1. Replica 4 led in term 1. It added replica 5 in its own log, and both were cut off.
 * 2. Replica 1 is elected in term 2 by 2 and 3, and removes replica 4 immediately. Only replica 2
 *    receives the following entries. Without R10 two of three voters are now a majority, and a
 *    write is acknowledged.
 * 3. Replica 4 is elected in term 3 by 3 and 5. With itself these are three of its five voters.
 *    Raft allows this, because its log has one entry more than theirs, and all these entries are of
 *    term 1.
 */
static bool change_too_early(uint32_t off, enum err *ret_change)
{
    static enum err outcome;
    static bool done;
    bool acknowledged;

    done = false;
    directed_begin_with(
        w, &(struct world_options){.seed = 1, .replicas = 4, .off = off, .puppets = 14});
    directed_elect(w);
    node_run(directed_node(w), remove_4, ret_change);
    clients_put(directed_node(w), "early", 3000, &done, &outcome);
    directed_settle(w);
    /* Replica 2 has stored the barrier, the change if there was one, and the write. */
    for (unsigned i = 0; i < 3; i++) {
        raft_index last = simdisk_last(&directed_node(w)->disk);

        directed_say_result(
            w, 2, &(struct raft_append_entries_result){.term = 2, .last_log_index = last});
        directed_settle(w);
    }
    acknowledged = done && outcome == ERR_OK;
    directed_append(
        w, &(struct directed_append){
               .from = 4, .term = 3, .prev_index = 1, .prev_term = 1, .count = 1, .terms = {3}});
    directed_settle(w);
    return acknowledged;
}

/* readgate.c, changes, second case: a leader makes no change before its barrier is applied. */
static void r10_on(void **state)
{
    enum err change;

    (void)state;
    assert_false(change_too_early(0, &change));
    assert_int_equal(change, ERR_AGAIN);
    assert_false(w->failed);
    directed_end(w);
}

static void r10_off_loses_an_acknowledged_write(void **state)
{
    enum err change;

    (void)state;
    assert_true(change_too_early(RULE(GUARD_BARRIER_BEFORE_CHANGE), &change));
    assert_int_equal(change, ERR_OK);
    assert_true(w->failed);
    directed_end(w);
}

/* --- R9: return to the previous configuration -------------------------------------------- */

/* In one message replica 1 learns that the configuration with four members is committed, and
 * receives the entry that adds the fifth. A new leader does not have this entry, so four members
 * remain. */
static void r9_knows_the_one_before(void **state)
{
    struct member_set set;

    (void)state;
    directed_begin(w, 0);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 1,
                                                 .prev_term = 1,
                                                 .commit = 1,
                                                 .count = 1,
                                                 .terms = {2},
                                                 .change = 4});
    directed_settle(w);
    directed_append(w, &(struct directed_append){.from = 2,
                                                 .term = 2,
                                                 .prev_index = 2,
                                                 .prev_term = 2,
                                                 .commit = 2,
                                                 .count = 1,
                                                 .terms = {2},
                                                 .change = 5});
    directed_settle(w);
    consensus_get_members(&directed_node(w)->core->consensus, &set);
    assert_int_equal(set.index, 3);
    assert_int_equal(set.count, 5);
    directed_append(w, &(struct directed_append){.from = 3,
                                                 .term = 3,
                                                 .prev_index = 2,
                                                 .prev_term = 2,
                                                 .commit = 2,
                                                 .count = 1,
                                                 .terms = {3}});
    directed_settle(w);
    consensus_get_members(&directed_node(w)->core->consensus, &set);
    assert_int_equal(set.index, 2);
    assert_int_equal(set.count, 4);
    assert_false(w->failed);
    directed_end(w);
}

/* --- Returning without a past ------------------------------------------------------------ */

static void begin_wiped(void)
{
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 3, .puppets = 6});
    directed_wipe(directed_node(w));
    directed_settle(w);
}

static void tell(uint64_t from, uint64_t term, const struct directed_conf *newest,
                 const struct directed_conf *committed)
{
    const struct directed_report r = {.flags = from == 3 ? REPORT_LEADS : 0,
                                      .term = term,
                                      .last.index = 50,
                                      .newest = newest,
                                      .committed = committed};

    directed_say_report(w, from, &r);
}

static const char *why(void)
{
    static char text[PROBATION_WHY_MAX];

    probation_why(&directed_node(w)->core->probation, text, sizeof text);
    return text;
}

/*
 * probation.c, section 3: every configuration that may be committed counts. There are four voters.
 * 1. Replica 2 led in term 3. It removed replica 4 only in its own log, and was cut off.
 * 2. Replica 3 led in term 4, and added replica 5.
 * 3. Replicas 4 and 5 elected a leader in term 6 with the vote of replica 1. Replicas 2 and 3 do
 *    not know this term.
 * 4. Replica 1 lost its disk.
 * If replica 1 used only the configuration with the highest index, it would ask only 2 and 3, and
 * follow replica 3. Then entries that were committed in term 6 would be overwritten.
 */
static void an_uncommitted_removal_hides_no_member(void **state)
{
    static const struct directed_conf four = {.index = 5, .voters = {1, 2, 3, 4}};
    static const struct directed_conf removed = {.index = 40, .voters = {1, 2, 3}};
    static const struct directed_conf five = {.index = 20, .voters = {1, 2, 3, 4, 5}};
    const struct probation *p;

    (void)state;
    begin_wiped();
    p = &directed_node(w)->core->probation;
    tell(2, 3, &removed, &four);
    tell(3, 4, &five, &five);
    assert_int_equal(p->state, PROBATION_FORMING);
    assert_string_equal(why(),
                        "this replica has no persistent state; waiting once for replica 4 5");
    tell(4, 6, &five, &five);
    assert_int_equal(p->state, PROBATION_FORMING);
    tell(5, 6, &five, &five);
    assert_int_equal(p->state, PROBATION_REJOINING);
    assert_int_equal(p->floor, 6);
    directed_end(w);
}

/* probation.c, section 3: the standby is asked too. It may be a voter in its own log, and have
 * received a vote as a candidate. */
static void a_standby_is_asked_too(void **state)
{
    static const struct directed_conf three = {.index = 5, .voters = {1, 2, 3}, .standby = 4};
    static const struct directed_conf four = {.index = 9, .voters = {1, 2, 3, 4}};
    const struct probation *p;

    (void)state;
    begin_wiped();
    p = &directed_node(w)->core->probation;
    tell(2, 3, &three, &three);
    tell(3, 3, &three, &three);
    assert_int_equal(p->state, PROBATION_FORMING);
    tell(4, 8, &four, &three);
    assert_int_equal(p->state, PROBATION_REJOINING);
    assert_int_equal(p->floor, 8);
    directed_end(w);
}

/* --- The level of features --------------------------------------------------------------- */

/* preamble.h, rule 2. Replica 4 has an older program, and stays a member if its removal is lost. */
static void the_level_waits_for_the_commit_of_a_removal(void **state)
{
    const struct greeting newest = {.level = FEATURE_LEVEL_MAX, .founded = true, .identity = {1}};
    struct core *leader;
    enum err change;

    (void)state;
    directed_begin_with(w, &(struct world_options){.seed = 1, .replicas = 4, .puppets = 14});
    directed_elect(w);
    directed_settle(w);
    directed_acknowledge(w, 2);
    directed_acknowledge(w, 3);
    leader = directed_node(w)->core;
    for (uint64_t id = 1; id <= 3; id++) {
        core_on_greeting(leader, id, &newest);
    }
    node_run(directed_node(w), remove_4, &change);
    assert_int_equal(change, ERR_OK);
    directed_settle(w);
    assert_int_equal(consensus_members(&leader->consensus), 3);
    assert_int_equal(preamble_level(&leader->preamble), FEATURE_LEVEL_OLDEST);
    directed_acknowledge(w, 2);
    assert_int_equal(preamble_level(&leader->preamble), FEATURE_LEVEL_MAX);
    directed_end_checked(w);
}

/* --- Removed replicas ------------------------------------------------------------------ */

static void refuse(struct node *n, void *arg)
{
    core_on_refused(n->core, *(uint64_t *)arg);
}

/* Whether replica 1 stops after the report that a configuration at `index` does not contain it. It
 * knows only the configuration in entry 1. `led`: a leader contacts it afterwards. */
static bool ends_when_refused(uint64_t index, bool led)
{
    bool removed;

    directed_begin(w, 0);
    directed_append(
        w, &(struct directed_append){.from = 2, .term = 2, .prev_index = 1, .prev_term = 1});
    world_pass(w, MS(1000)); /* longer than an election timeout */
    node_run(directed_node(w), refuse, &index);
    for (unsigned i = 0; i < 50; i++) {
        world_pass(w, MS(100));
        if (led && directed_node(w)->up) {
            directed_append(w, &(struct directed_append){
                                   .from = 2, .term = 20, .prev_index = 1, .prev_term = 1});
        }
    }
    removed = !directed_node(w)->exists;
    directed_end(w);
    return removed;
}

static void ends_when_it_was_removed(void **state)
{
    (void)state;
    assert_true(ends_when_refused(5, false));
}

static void continues_when_it_knows_a_newer_configuration(void **state)
{
    (void)state;
    assert_false(ends_when_refused(1, false));
}

static void continues_when_a_leader_contacts_it(void **state)
{
    (void)state;
    assert_false(ends_when_refused(5, true));
}

/* --- Pauses ------------------------------------------------------------------------------- */

/* After a pause the leader has not read yet what the members sent. They do not count as silent. */
static void a_pause_makes_no_member_silent(void **state)
{
    (void)state;
    directed_begin_real(w, 3);
    for (unsigned i = 0; i < 6; i++) {
        struct node *leader = world_leader(w), *next = &w->nodes[(leader->index + 1) % 3];
        const struct service_members ask = {.op = SERVICE_MEMBERS_TRANSFER, .id = next->id};

        for (unsigned k = 0; k < 3; k++) {
            node_pause(&w->nodes[k], SECONDS(10));
        }
        world_pass(w, SECONDS(10) - MS(1));
        clients_ask(leader, &ask, 15000);
        world_pass(w, SECONDS(5));
        assert_ptr_equal(world_leader(w), next);
    }
    assert_false(w->failed);
    world_fini(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(r10_on),
        cmocka_unit_test(r10_off_loses_an_acknowledged_write),
        cmocka_unit_test(r9_knows_the_one_before),
        cmocka_unit_test(an_uncommitted_removal_hides_no_member),
        cmocka_unit_test(a_standby_is_asked_too),
        cmocka_unit_test(the_level_waits_for_the_commit_of_a_removal),
        cmocka_unit_test(ends_when_it_was_removed),
        cmocka_unit_test(continues_when_it_knows_a_newer_configuration),
        cmocka_unit_test(continues_when_a_leader_contacts_it),
        cmocka_unit_test(a_pause_makes_no_member_silent),
    };

    return cmocka_run_group_tests_name("members, directed", tests, NULL, NULL);
}
