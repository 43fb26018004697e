/* The tables are written as responses, with ' for ", so they also test move_facts.c. */
#include "command/singletons/move_judge.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { TEXT_BYTES = 1024 };

/* It is now 12:00:10. */
#define AT(seconds)            "'2027-01-01T12:00:" seconds "Z'"
#define CHECKED                "'checked':true,'start':" AT("01.000")
#define REPORTED_AT(seconds)   CHECKED ",'work':'worked','working_since':" AT(seconds)
#define REPORTED               REPORTED_AT("09.900")
#define AWAITED                "'awaited':true,'start':" AT("01.000")
#define HEARD_AT(seconds)      AWAITED ",'work':'unknown','working_since':" AT(seconds)
#define RELEASED(outcome)      ",'cause':'released','outcome':'" outcome "'"
#define SUCCEEDED              AWAITED ",'work':'worked'" RELEASED("succeeded")
#define SERVICE                "'kind':'service'"
#define LEASE(ttl_ms, left_ms) "'state':'up','ttl_ms':" #ttl_ms ",'lease_left_ms':" #left_ms
#define FRESH                  LEASE(9000, 9000)
#define OF_LEADER              FRESH ",'attributes':{'callsign.lead':'a'}"
#define OF_SERVICE             FRESH ",'attributes':{'callsign.role':'service'}"

static void parse(struct json_doc *ret_doc, char text[TEXT_BYTES])
{
    for (char *at = strchr(text, '\''); at != NULL; at = strchr(at, '\'')) {
        *at = '"';
    }
    if (!json_doc_read(ret_doc, text, strlen(text))) {
        fail_msg("invalid JSON: %s", text);
    }
}

static void read_item(const char *members, struct move_item *ret_item)
{
    char text[TEXT_BYTES];
    struct json_doc doc = {.count = 0};

    (void)snprintf(text, sizeof(text), "{'now':" AT("10.000") ",'item':{%s}}", members);
    parse(&doc, text);
    move_facts_read_item(&doc, json_doc_member(&doc, 0, "item"), ret_item);
    json_doc_fini(&doc);
}

/* The former holder has the token 5, and the successor 6. */
static void read_successor(const char *members, struct move_holder *ret_successor)
{
    char text[TEXT_BYTES];
    struct json_doc doc = {.count = 0};

    (void)snprintf(text, sizeof(text), "{'holders':[{'token':5},{'token':6,%s},{'token':7}]}",
                   members);
    parse(&doc, text);
    assert_true(move_facts_find_row(&doc, 6, ret_successor));
    json_doc_fini(&doc);
}

/* NULL stands for a lease that the token cannot read. */
static struct move_lease read_lease(const char *members)
{
    struct move_lease lease = {.state = MOVE_LEASE_FORBIDDEN};
    char text[TEXT_BYTES];
    struct json_doc doc = {.count = 0};

    if (members == NULL) {
        return lease;
    }
    (void)snprintf(text, sizeof(text), "{%s}", members);
    parse(&doc, text);
    move_facts_update_lease(&lease, &doc);
    json_doc_fini(&doc);
    return lease;
}

static void the_grant_follows_the_table(void **state)
{
    enum request { NAMED, CHOSEN, FROM };
    static const struct {
        enum move_state wanted;
        enum request request;
        const char *item;
    } rows[] = {
        {MOVE_STOPPING, CHOSEN, "'condition':'stopping','holder':{'token':5}"},
        {MOVE_STOPPING, CHOSEN, "'condition':'free','last_end':{'token':5},'standby_count':1"},
        {MOVE_VACANT, CHOSEN, "'condition':'down','last_end':{'token':5}"},
        {MOVE_PAUSED, CHOSEN, "'condition':'stopping','holder':{'token':5},'pause':{}"},
        {MOVE_GRANTED, CHOSEN, "'condition':'starting','holder':{'token':6}"},
        {MOVE_GRANTED, CHOSEN, "'condition':'free','last_end':{'token':6}"},
        {MOVE_GRANTED, NAMED, "'condition':'running','holder':{'token':5}"},
        {MOVE_MISSED, NAMED, "'holder':{'token':6,'node_id':1,'passes':1}"},
        {MOVE_GRANTED, CHOSEN, "'holder':{'token':6,'node_id':1,'passes':1}"},
        {MOVE_MISSED, FROM, "'holder':{'token':6,'node_id':2,'host':'a'}"},
        {MOVE_GRANTED, FROM, "'holder':{'token':6,'node_id':2,'host':'b'}"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        const struct move_former former = {.token = 5,
                                           .node_id = 1,
                                           .host = "a",
                                           .must_leave_host = rows[i].request == FROM,
                                           .has_successor = rows[i].request == CHOSEN};
        struct move_item item;
        enum move_state found;

        read_item(rows[i].item, &item);
        found = move_judge_grant(&former, &item);
        if (found != rows[i].wanted) {
            fail_msg("row %zu gives the state %d: %s", i, (int)found, rows[i].item);
        }
    }
}

struct start_row {
    enum move_state wanted;
    const char *item, *successor, *lease;
};

static void check_starts(const struct start_row *rows, size_t count, bool is_unchanged)
{
    for (size_t i = 0; i < count; i++) {
        const struct move_lease lease = read_lease(rows[i].lease);
        struct move_item item;
        struct move_holder successor;
        const struct move_evidence evidence = {&item, &successor, &lease, is_unchanged};
        enum move_state found;

        read_item(rows[i].item, &item);
        read_successor(rows[i].successor, &successor);
        found = move_judge_start(&evidence);
        if (found != rows[i].wanted) {
            fail_msg("row %zu gives the state %d: %s", i, (int)found, rows[i].successor);
        }
    }
}

static void a_reporting_successor_has_started_when_it_says_so(void **state)
{
    static const struct start_row rows[] = {
        {MOVE_AWAITS_REPORT, "", CHECKED ",'work':'pending'", FRESH},
        {MOVE_WORKED, "", REPORTED, OF_LEADER},
        {MOVE_WORKED, SERVICE, REPORTED ",'cause':'moved'", OF_SERVICE},
        {MOVE_FAILED, "", CHECKED ",'work':'none'" RELEASED("stopped"), FRESH},
        {MOVE_FAILED, "", REPORTED ",'bad':true", FRESH},
        /* An actor, whose lease is shared, also needs a heartbeat after a second. */
        {MOVE_AWAITS_HEARTBEAT, SERVICE, REPORTED_AT("09.001"), FRESH},
        {MOVE_AWAITS_HEARTBEAT, SERVICE, REPORTED_AT("08.000"), LEASE(9000, 8000)},
        {MOVE_WORKED, SERVICE, REPORTED_AT("08.000"), LEASE(9000, 8001)},
        {MOVE_WORKED, SERVICE, REPORTED_AT("08.000"), LEASE(30000, 25001)},
    };

    (void)state;
    check_starts(rows, sizeof(rows) / sizeof(rows[0]), false);
}

static void another_successor_needs_a_heartbeat_after_a_second(void **state)
{
    static const struct start_row rows[] = {
        {MOVE_AWAITS_SIGN, "", AWAITED ",'work':'pending'", FRESH},
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("09.001"), FRESH},
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("08.000"), LEASE(9000, 8000)},
        {MOVE_ALIVE, "", HEARD_AT("08.000"), LEASE(9000, 8001)},
        /* The heartbeat is due in 5 s, later, or overdue. */
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("08.000"), LEASE(30000, 25000)},
        {MOVE_NOT_DUE, "", HEARD_AT("08.000"), LEASE(30000, 25001)},
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("09.500"), LEASE(30000, 25001)},
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("02.000"), LEASE(9000, 5999)},
        /* Nothing is known of its heartbeats. */
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("08.000"), "'state':'up','ttl_ms':9000"},
        {MOVE_AWAITS_HEARTBEAT, "", HEARD_AT("08.000"), "'state':'down'"},
        {MOVE_UNREADABLE, "", HEARD_AT("08.000"), NULL},
        {MOVE_UNRECORDED, "'unrecorded':true", "'work':'unknown'", FRESH},
        /* The clock has stepped back. */
        {MOVE_ALIVE, "", HEARD_AT("50.000"), FRESH},
    };

    (void)state;
    check_starts(rows, sizeof(rows) / sizeof(rows[0]), false);
}

static void a_success_is_work_unless_the_holder_says_service(void **state)
{
    static const struct start_row rows[] = {
        {MOVE_WORKED, "", SUCCEEDED, FRESH},
        {MOVE_WORKED, SERVICE, SUCCEEDED, FRESH},
        {MOVE_WORKED, SERVICE, SUCCEEDED, "'state':'down'"},
        {MOVE_WORKED, SERVICE, SUCCEEDED, NULL},
        {MOVE_FAILED, SERVICE, SUCCEEDED, OF_SERVICE},
        {MOVE_FAILED, SERVICE, REPORTED RELEASED("succeeded"), FRESH},
        {MOVE_WORKED, "'kind':'job'", REPORTED RELEASED("succeeded"), FRESH},
        {MOVE_WORKED, SERVICE, REPORTED RELEASED("succeeded"), OF_LEADER},
        {MOVE_FAILED, SERVICE, HEARD_AT("08.000") RELEASED("stopped"), FRESH},
        {MOVE_ENDED, "", HEARD_AT("08.000") RELEASED("stopped"), FRESH},
        {MOVE_ENDED, SERVICE, HEARD_AT("08.000") ",'cause':'paused'", OF_SERVICE},
    };

    (void)state;
    check_starts(rows, sizeof(rows) / sizeof(rows[0]), false);
}

static void a_holder_on_the_wanted_host_must_be_alive(void **state)
{
    static const struct start_row rows[] = {
        {MOVE_WORKED, "", REPORTED, OF_LEADER},
        {MOVE_WORKED, "", REPORTED, NULL},
        {MOVE_AWAITS_HEARTBEAT, "", REPORTED, LEASE(9000, 5999)},
        {MOVE_ALIVE, "", "'work':'unknown','start':" AT("01.000"), LEASE(9000, 7000)},
        {MOVE_AWAITS_HEARTBEAT, "", "'work':'unknown','start':" AT("08.000"), LEASE(9000, 7000)},
    };

    (void)state;
    check_starts(rows, sizeof(rows) / sizeof(rows[0]), true);
}

static void a_late_failure_follows_the_table(void **state)
{
    static const struct {
        bool has_failed;
        bool is_service;
        const char *item;
    } rows[] = {
        {false, true, SERVICE ",'holder':{'token':6},'last_end':{'token':5,'bad':true}"},
        {true, false, "'last_end':{'token':6,'bad':true}"},
        {true, false, "'holder':{'token':6,'bad':true},'last_end':{'token':5}"},
        {false, false, "'last_end':{'token':6}"},
        {true, false, SERVICE ",'last_end':{'token':6}"},
        {false, true, SERVICE ",'last_end':{'token':6},'pause':{}"},
        {false, false, SERVICE ",'last_end':{'token':6,'outcome':'succeeded'}"},
        {true, true, SERVICE ",'last_end':{'token':6,'outcome':'succeeded'}"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct move_item item;
        const struct move_holder *failed;

        read_item(rows[i].item, &item);
        failed = move_judge_find_late_failure(&item, 6, rows[i].is_service);
        if ((failed != NULL) != rows[i].has_failed) {
            fail_msg("row %zu: %s", i, rows[i].item);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_grant_follows_the_table),
        cmocka_unit_test(a_reporting_successor_has_started_when_it_says_so),
        cmocka_unit_test(another_successor_needs_a_heartbeat_after_a_second),
        cmocka_unit_test(a_success_is_work_unless_the_holder_says_service),
        cmocka_unit_test(a_holder_on_the_wanted_host_must_be_alive),
        cmocka_unit_test(a_late_failure_follows_the_table),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
