/* What the doctor finds in looks that no healthy daemon can be made to give. */
#include "command/doctor/doctor.h"
#include "raft_fsm/feature.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

enum { NOW_S = 1000000000, DAY_S = 86400 };

static struct doctor d;

/* Three voters that are well; the first leads. */
static void make_healthy(void)
{
    memset(&d, 0, sizeof(d));
    d.now_s = NOW_S;
    d.looks_count = d.asked = 3;
    for (unsigned i = 0; i < 3; i++) {
        struct doctor_look *l = &d.looks[i];
        struct callsign_cluster *c = &l->first.cluster;

        (void)snprintf(l->url, sizeof(l->url), "http://127.0.0.%u:8101", i + 1);
        (void)snprintf(l->version, sizeof(l->version), "0.1.0");
        (void)snprintf(l->first.digest, sizeof(l->first.digest), "abc");
        (void)snprintf(c->cluster_id, sizeof(c->cluster_id), "c1");
        (void)snprintf(c->state, sizeof(c->state), i == 0 ? "leader" : "follower");
        l->id = c->replica_id = i + 1;
        l->first.known = l->first.counted = c->ready = true;
        c->leader_id = 1;
        c->term = 5;
        c->applied_index = 70;
        c->members_count = 3;
        for (unsigned m = 0; m < 3; m++) {
            c->members[m].id = m + 1;
            c->members[m].connected = true;
            c->members[m].lag_known = i == 0;
            (void)snprintf(c->members[m].role, sizeof(c->members[m].role), "voter");
        }
        l->last = l->first;
    }
}

static const struct doctor_finding *judge(const char *code)
{
    const struct doctor_finding *found = NULL;

    doctor_judge(&d);
    for (unsigned i = 0; i < d.findings_count; i++) {
        if (strcmp(d.findings[i].code, code) == 0) {
            found = &d.findings[i];
        }
        assert_true(d.findings[i].what[0] != '\0' && d.findings[i].why[0] != '\0');
        assert_true(d.findings[i].advice[0] != '\0' && d.findings[i].command[0] != '\0');
    }
    return found;
}

/* That alone, which names `text` somewhere. */
static void expect(const char *code, enum doctor_severity severity, const char *text)
{
    const struct doctor_finding *f = judge(code);

    if (f == NULL || d.findings_count != 1) {
        fail_msg("%s: %u findings, the first %s", code, d.findings_count, d.findings[0].code);
    }
    assert_int_equal(f->severity, severity);
    if (strstr(f->what, text) == NULL && strstr(f->advice, text) == NULL &&
        strstr(f->command, text) == NULL) {
        fail_msg("%s does not name %s: %s; %s; %s", code, text, f->what, f->advice, f->command);
    }
    make_healthy();
}

static struct doctor_link read_link(const char *json)
{
    struct json_doc doc = {0};
    struct doctor_link link;

    assert_true(json_doc_read(&doc, json, strlen(json)));
    doctor_read_link(&doc, 0, &link);
    json_doc_fini(&doc);
    return link;
}

static struct doctor_link broken_link(enum link_fault fault)
{
    char json[256];

    (void)snprintf(json, sizeof(json), "{\"why\":\"a message\",\"code\":\"%s\"}",
                   link_fault_code(fault));
    return read_link(json);
}

static struct doctor_trouble read_trouble(const char *why, const char *more)
{
    struct json_doc doc = {0};
    struct doctor_trouble trouble;
    char json[256];

    (void)snprintf(json, sizeof(json), "{\"why\":\"%s\"%s}", why, more);
    assert_true(json_doc_read(&doc, json, strlen(json)));
    doctor_read_trouble(&doc, &trouble);
    json_doc_fini(&doc);
    return trouble;
}

static void prefers_codes_to_messages(void **state)
{
    struct doctor_trouble t;

    (void)state;
    assert_int_equal(read_link("{\"why\":\"too old\",\"code\":\"same_id\"}").fault,
                     LINK_FAULT_SAME_ID);
    assert_int_equal(read_link("{\"why\":\"too old\",\"code\":\"future\"}").fault,
                     LINK_FAULT_OTHER);
    t = read_trouble("callsignd recover on replica 2",
                     ",\"code\":\"data_lost\",\"details\":{\"recover_on\":3}");
    assert_int_equal(t.recover_on, 3);
    t = read_trouble("--confirm-bootstrap",
                     ",\"code\":\"cluster_unknown\",\"details\":{\"unconfirmed\":false}");
    assert_false(t.is_unconfirmed);
    t = read_trouble("member add 4 a:1 a:2",
                     ",\"code\":\"not_a_member\",\"details\":{\"peer_address\":\"b:1\"}");
    assert_string_equal(t.peer_address, "b:1");
}

static void the_healthy_have_nothing(void **state)
{
    (void)state;
    make_healthy();
    assert_null(judge(""));
    assert_int_equal(d.findings_count, 0);
}

static void finds_what_differs(void **state)
{
    (void)state;
    make_healthy();
    (void)snprintf(d.looks[2].version, sizeof(d.looks[2].version), "0.2.0");
    expect("versions_differ", DOCTOR_NOTE, "0.2.0");
    (void)snprintf(d.looks[2].last.digest, sizeof(d.looks[2].last.digest), "xyz");
    expect("replicas_differ", DOCTOR_BROKEN, "replica 3 ");
    /* Not after the same entry: nothing can be said. */
    (void)snprintf(d.looks[2].last.digest, sizeof(d.looks[2].last.digest), "xyz");
    d.looks[2].last.cluster.applied_index++;
    assert_null(judge("replicas_differ"));
    make_healthy();
    d.looks[0].last.cluster.term = 6;
    expect("elections", DOCTOR_WARNING, "term 5 became 6");
}

/* Once for the cluster, although each replica tells the number. */
static void finds_names_without_a_lease(void **state)
{
    (void)state;
    make_healthy();
    d.looks[0].unleased = d.looks[1].unleased = d.looks[2].unleased = 12;
    expect("names_unleased", DOCTOR_NOTE, "if their node dies: 12");
    d.looks[0].unleased = 12;
    expect("names_unleased", DOCTOR_NOTE,
           "callsign list --unleased --endpoint http://127.0.0.1:8101");
}

static void set_clients(uint64_t streams, uint64_t others)
{
    make_healthy();
    for (unsigned i = 0; i < 3; i++) {
        uint64_t *m = d.looks[i].first.metrics;

        m[DOCTOR_STREAMS] = streams;
        m[DOCTOR_STREAMS_MAX] = 300;
        m[DOCTOR_CONNECTIONS] = streams + others;
        m[DOCTOR_CONNECTIONS_MAX] = 150;
    }
}

static void finds_too_many_clients_for_two_replicas(void **state)
{
    (void)state;
    set_clients(160, 80);
    assert_null(judge("capacity_short"));
    set_clients(161, 80);
    expect("capacity_short", DOCTOR_WARNING, "watch-streams");
    set_clients(160, 81);
    expect("capacity_short", DOCTOR_WARNING, "http-connections");
    set_clients(160, 80);
    d.looks[2].first.metrics[DOCTOR_STREAMS_MAX] = 299;
    expect("capacity_short", DOCTOR_WARNING, "the limit is 598");
}

static void finds_who_is_cut_off(void **state)
{
    (void)state;
    make_healthy();
    d.looks[2].reach = DOCTOR_SILENT;
    d.looks[2].first.known = false;
    (void)snprintf(d.looks[2].why, sizeof(d.looks[2].why), "refused");
    expect("replica_hidden", DOCTOR_WARNING, "replica 3 ");
    d.looks_count = d.asked = 1;
    d.looks[0].reach = DOCTOR_SILENT;
    d.looks[0].first.known = false;
    (void)snprintf(d.looks[0].url, sizeof(d.looks[0].url), "http://127.0.0.1");
    expect("replica_unreachable", DOCTOR_BROKEN,
           "callsign doctor --endpoint http://127.0.0.1:8101");
    d.looks[2].reach = DOCTOR_STUCK;
    d.looks[2].first.known = false;
    (void)snprintf(d.looks[2].why, sizeof(d.looks[2].why), "timed out");
    assert_non_null(judge("replica_stuck"));
    assert_non_null(judge("no_failure_left"));
    make_healthy();
    d.looks[0].first.cluster.members[2].connected = false;
    d.looks[0].last.cluster.members[2].connected = false;
    expect("link_down", DOCTOR_WARNING, "replica 3 ");
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].first.cluster.leader_id = 0;
    }
    expect("no_leader", DOCTOR_BROKEN,
           "callsign doctor --endpoint http://127.0.0.1:8101 --endpoint http://127.0.0.2:8101");
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].first.cluster.leader_id = 0;
        (void)snprintf(d.looks[i].first.cluster.why, sizeof(d.looks[i].first.cluster.why),
                       "what was committed cannot be told");
        (void)snprintf(d.looks[i].first.trouble.code, sizeof(d.looks[i].first.trouble.code),
                       "data_lost");
    }
    expect("cluster_in_doubt", DOCTOR_BROKEN, "--accept-data-loss");
    d.looks[1].first.cluster.ready = false;
    (void)snprintf(d.looks[1].first.cluster.state, sizeof(d.looks[1].first.cluster.state),
                   "without_a_past");
    expect("replica_in_doubt", DOCTOR_WARNING, "replica 2 ");
}

/* The level of the previous release, a later one, and one that is refused. */
enum { LAST = FEATURE_LEVEL_OLDEST, NEXT = LAST + 1, OLD = LAST - 1 };

/* What each of the three says of its own program and of the cluster; the leader knows them all. */
static void set_levels(const uint64_t own[3], uint64_t cluster)
{
    for (unsigned i = 0; i < 3; i++) {
        struct call_levels *levels = &d.looks[i].first.levels;

        levels->cluster = cluster;
        levels->members[i] = own[i];
        d.looks[0].first.levels.members[i] = own[i];
        if (cluster > 1) {
            (void)snprintf(levels->identity, sizeof(levels->identity), "1dea");
        }
        d.looks[i].last = d.looks[i].first;
    }
    d.looks[0].last = d.looks[0].first;
}

static void finds_who_holds_the_level(void **state)
{
    (void)state;
    make_healthy();
    set_levels((uint64_t[]){NEXT, NEXT, NEXT}, NEXT);
    assert_null(judge(""));
    assert_int_equal(d.findings_count, 0);

    set_levels((uint64_t[]){NEXT, LAST, NEXT}, LAST);
    assert_non_null(judge("level_held"));
    assert_non_null(strstr(d.findings[0].why, "too old and understands level 19"));
    expect("level_held", DOCTOR_NOTE, "replica 2 keeps the cluster at feature level 19");

    /* It runs, but the leader has no word of it. */
    set_levels((uint64_t[]){NEXT, NEXT, NEXT}, 2);
    d.looks[0].last.levels.members[2] = 0;
    assert_non_null(judge("level_held"));
    assert_non_null(strstr(d.findings[0].why, "has not heard from it"));
    expect("level_held", DOCTOR_NOTE, "callsign member remove 3");

    set_levels((uint64_t[]){NEXT, NEXT, NEXT}, 2);
    d.looks[1].last.levels.identity[0] = '\0';
    assert_non_null(judge("level_held"));
    assert_non_null(strstr(d.findings[0].why, "does not have the identity"));
    expect("level_held", DOCTOR_NOTE, "replica 2 ");

    /* Nobody is to blame: it is about to be raised. */
    set_levels((uint64_t[]){NEXT, NEXT, NEXT}, 2);
    assert_null(judge("level_held"));
    make_healthy();
}

static void tells_an_older_cluster_how_to_upgrade(void **state)
{
    (void)state;
    make_healthy();
    set_levels((uint64_t[]){1, 1, 1}, 1);
    expect("release_too_old", DOCTOR_WARNING, "replicas 1, 2, 3 run a release before 0.12.0");
    set_levels((uint64_t[]){LAST, LAST, OLD}, OLD);
    expect("release_too_old", DOCTOR_WARNING, "replica 3 runs a release before 0.12.0");
    set_levels((uint64_t[]){OLD, OLD, OLD}, OLD);
    expect("release_too_old", DOCTOR_WARNING, "one replica at a time to 0.12.0");
    set_levels((uint64_t[]){1, 1, 1}, 1);
    expect("release_too_old", DOCTOR_WARNING, "from before 0.11.0, first to that");
    set_levels((uint64_t[]){LAST, LAST, LAST}, LAST);
    assert_null(judge(""));
    make_healthy();
}

static void refuse_third(void)
{
    d.looks[0].first.cluster.members[2].connected = false;
    d.looks[0].first.links[2].fault = LINK_FAULT_TOO_OLD;
    d.looks[0].last = d.looks[0].first;
}

/* The release that refuses may have a new level or none. */
static void a_refused_release_explains_the_missing_links(void **state)
{
    (void)state;
    for (uint64_t level = LAST; level <= NEXT; level++) {
        make_healthy();
        set_levels((uint64_t[]){OLD, OLD, level}, OLD);
        refuse_third();
        expect("release_too_old", DOCTOR_WARNING, "install this release on all replicas");

        /* Only the refusal shows the release of a replica that doctor cannot reach. */
        set_levels((uint64_t[]){level, level, 0}, LAST);
        refuse_third();
        d.looks_count = 2;
        expect("release_too_old", DOCTOR_WARNING, "replica 3 runs a release before 0.12.0");
    }
}

static void tells_clusters_apart(void **state)
{
    struct call_levels *levels = &d.looks[2].first.levels;

    (void)state;
    make_healthy();
    set_levels((uint64_t[]){3, 3, 3}, 3);
    (void)snprintf(levels->identity, sizeof(levels->identity), "0ther");
    assert_non_null(strstr(judge("two_clusters")->why, "1dea and 0ther"));
    /* One without an identity, in the cluster whose addresses it has. */
    (void)snprintf(d.looks[2].first.cluster.members[0].peer_address, 16, "10.0.0.9:7101");
    (void)snprintf(d.looks[0].first.cluster.members[0].peer_address, 16, "10.0.0.1:7101");
    (void)snprintf(d.looks[1].first.cluster.members[0].peer_address, 16, "10.0.0.9:7101");
    d.looks[1].first.levels.identity[0] = '\0';
    assert_true(doctor_same_cluster(&d, &d.looks[1], &d.looks[2]));
    assert_false(doctor_same_cluster(&d, &d.looks[1], &d.looks[0]));
    assert_false(doctor_same_cluster(&d, &d.looks[2], &d.looks[0]));
    make_healthy();
}

static void counts_voters(void **state)
{
    (void)state;
    make_healthy();
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].first.cluster.members_count = 2;
    }
    d.looks_count = 2;
    expect("even_voters", DOCTOR_NOTE, "stops if 1 of its 2 voters fails");
    for (unsigned i = 0; i < 3; i++) {
        (void)snprintf(d.looks[i].first.cluster.members[2].role, 16, "standby");
        d.looks[i].first.cluster.members[2].lag = 9;
    }
    assert_non_null(judge("not_a_voter"));
    assert_non_null(judge("even_voters"));
    assert_int_equal(d.findings_count, 2);
}

static void reads_the_numbers(void **state)
{
    uint64_t *m = d.looks[1].first.metrics;

    (void)state;
    make_healthy();
    m[DOCTOR_STORAGE_SPACE] = 2;
    expect("disk_full", DOCTOR_WARNING, "df -h");
    m[DOCTOR_WRITES] = 1000;
    m[DOCTOR_WRITES_FAST] = 989;
    expect("disk_slow", DOCTOR_WARNING, "/proc/pressure");
    m[DOCTOR_WRITES] = 1000;
    m[DOCTOR_WRITES_FAST] = 990;
    assert_null(judge("disk_slow"));
    make_healthy();
    m[DOCTOR_APPLIED] = 200001;
    expect("snapshot_overdue", DOCTOR_NOTE, "200001");
    m[DOCTOR_SNAPSHOT_BYTES] = 900000000;
    assert_null(judge("snapshot_overdue"));
    m[DOCTOR_OPEN_FILES] = 81;
    m[DOCTOR_MAX_FILES] = 100;
    expect("files_short", DOCTOR_WARNING, "LimitNOFILE");
    d.looks[1].last.metrics[DOCTOR_OVERLOADED] = 3;
    expect("overloaded", DOCTOR_WARNING, "replica 2 ");
    d.looks[1].last.metrics[DOCTOR_LINES_DROPPED] = 1;
    expect("log_lost", DOCTOR_WARNING, "replica 2 ");
    m[DOCTOR_PEER_CERTIFICATE] = NOW_S + 3 * DAY_S + 1;
    expect("certificate_ends", DOCTOR_WARNING, "expires in 3 days");
    d.looks[1].certificate_end = NOW_S - 1;
    expect("certificate_ended", DOCTOR_BROKEN, "systemctl reload callsignd");
    d.looks[1].certificate_end = NOW_S + 15 * DAY_S;
    assert_null(judge("certificate_ends"));
}

static void knows_what_is_open(void **state)
{
    (void)state;
    make_healthy();
    d.looks[1].open = true; /* on loopback that is nothing */
    assert_null(judge("insecure"));
    (void)snprintf(d.looks[1].url, sizeof(d.looks[1].url), "https://10.0.0.2:8101");
    expect("insecure", DOCTOR_WARNING, "without tokens: https://10.0.0.2:8101");
    (void)snprintf(d.looks[1].url, sizeof(d.looks[1].url), "http://10.0.0.2:8101");
    expect("insecure", DOCTOR_WARNING, "without TLS");
    for (unsigned i = 0; i < 3; i++) {
        (void)snprintf(d.looks[i].url, sizeof(d.looks[i].url), "http://10.0.0.%u:8101", i + 1);
        d.looks[i].open = true;
    }
    expect("insecure", DOCTOR_WARNING, "http 10.0.0.1 10.0.0.2 10.0.0.3"); /* told once */
    (void)snprintf(d.looks[1].url, sizeof(d.looks[1].url), "https://10.0.0.2:8101");
    assert_null(judge("insecure"));
}

static void reads_a_page_of_metrics(void **state)
{
    uint64_t m[DOCTOR_METRICS_N];

    (void)state;
    doctor_read_metrics("# HELP callsign_storage_space Room\ncallsign_storage_space 2\n"
                        "callsign_storage_space_x 9\nprocess_open_fds 7\n"
                        "callsign_storage_write_duration_seconds_bucket{le=\"0.05\"} 11\n"
                        "callsign_storage_write_duration_seconds_bucket{le=\"0.5\"} 12\n"
                        "process_max_fds nonsense\ncallsign_applied_index 18446744073709551615",
                        m);
    assert_int_equal(m[DOCTOR_STORAGE_SPACE], 2);
    assert_int_equal(m[DOCTOR_OPEN_FILES], 7);
    assert_int_equal(m[DOCTOR_WRITES_FAST], 11);
    assert_int_equal(m[DOCTOR_MAX_FILES], 0);
    assert_true(m[DOCTOR_APPLIED] == UINT64_MAX);
}

static void finds_the_address_of_a_member(void **state)
{
    static const struct {
        const char *peer, *http, *via, *url; /* NULL: there is none */
    } rows[] = {
        {"10.0.0.1:7101", "10.0.0.1:8101", "https://a:1", "https://10.0.0.1:8101"},
        {"10.0.0.1:7101", "0.0.0.0:8101", "http://a:1", "http://10.0.0.1:8101"},
        {"[fe80::1]:7101", "[::]:8101", "http://a:1", "http://[fe80::1]:8101"},
        {"", "0.0.0.0:8101", "http://a:1", NULL},
        {"0.0.0.0:7101", "0.0.0.0:8101", "http://a:1", NULL},
        {"10.0.0.1:7101", "", "http://a:1", NULL},
    };

    (void)state;
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct callsign_member m = {.id = 1};
        char url[DOCTOR_URL_MAX] = "";

        (void)snprintf(m.peer_address, sizeof(m.peer_address), "%s", rows[i].peer);
        (void)snprintf(m.http_address, sizeof(m.http_address), "%s", rows[i].http);
        assert_int_equal(doctor_member_url(&m, rows[i].via, url), rows[i].url != NULL);
        assert_string_equal(url, rows[i].url != NULL ? rows[i].url : "");
    }
}

/* All replicas are on other machines, with TLS and tokens. */
static void make_remote(void)
{
    make_healthy();
    d.access = (struct doctor_access){.ca_file = "my certs/ca.crt", .token_file = "it's"};
    for (unsigned i = 0; i < 3; i++) {
        (void)snprintf(d.looks[i].url, sizeof(d.looks[i].url), "https://10.0.0.%u:8101", i + 1);
    }
}

static void expect_command(const char *code, const char *command)
{
    const struct doctor_finding *f = judge(code);

    assert_non_null(f);
    assert_string_equal(f->command, command);
}

#define ACCESS " --ca 'my certs/ca.crt' --token-file 'it'\\''s'"

/* Those for replicas on loopback are pasted by test_doctor_faults.py. */
static void writes_commands_for_other_machines(void **state)
{
    (void)state;
    make_remote();
    d.looks[2].reach = DOCTOR_STUCK;
    (void)snprintf(d.looks[2].why, sizeof(d.looks[2].why), "no answer");
    expect_command("replica_stuck",
                   "ssh root@10.0.0.3 'systemctl restart callsignd || journalctl -u callsignd -n 5 "
                   "--no-pager'");
    (void)snprintf(d.looks[2].url, sizeof(d.looks[2].url), "https://[fd00::3]:8101");
    assert_non_null(strstr(judge("replica_stuck")->command, "ssh root@fd00::3 'systemctl"));
    /* A replica can send any text as an address. */
    (void)snprintf(d.looks[2].url, sizeof(d.looks[2].url), "https://x;$(reboot)'&:8101");
    assert_non_null(
        strstr(judge("replica_stuck")->command, "ssh 'root@x;$(reboot)'\\''&' 'systemctl"));

    make_remote();
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].first.cluster.members_count = 2;
    }
    d.looks_count = 2;
    expect_command("even_voters", "callsign member list --endpoint https://10.0.0.1:8101" ACCESS);

    make_remote();
    d.looks_count = d.asked = 2;
    for (unsigned i = 0; i < 2; i++) {
        d.looks[i].first.known = false;
        (void)snprintf(d.looks[i].refused, sizeof(d.looks[i].refused), "unauthorized");
    }
    expect_command(
        "token_refused",
        "install -m 600 /dev/null doctor.token && ssh root@10.0.0.1 'callsignd token new "
        "/etc/callsignd/tokens doctor read && systemctl reload callsignd' >doctor.token "
        "&& ssh root@10.0.0.1 'cat /etc/callsignd/tokens' | ssh root@10.0.0.2 'cat "
        ">/etc/callsignd/tokens && systemctl reload callsignd' && sleep 1 && callsign "
        "doctor --endpoint https://10.0.0.1:8101 --endpoint https://10.0.0.2:8101 --ca "
        "'my certs/ca.crt' --token-file doctor.token");
}

/* The replica is a service on this machine, as the package installs it. */
static void writes_commands_for_this_machine(void **state)
{
    (void)state;
    for (unsigned sudo = 0; sudo < 2; sudo++) {
        make_remote();
        d.sudo = sudo == 1;
        d.looks_count = d.asked = 1;
        d.looks[0].first.known = false;
        (void)snprintf(d.looks[0].url, sizeof(d.looks[0].url), "https://127.0.0.1:8101");
        (void)snprintf(d.looks[0].refused, sizeof(d.looks[0].refused), "unauthorized");
        assert_non_null(strstr(judge("token_refused")->command,
                               d.sudo
                                   ? "&& sudo sh -c 'callsignd token new /etc/callsignd/tokens "
                                     "doctor read && systemctl reload callsignd' >doctor.token "
                                   : "&& { callsignd token new /etc/callsignd/tokens doctor read "
                                     "&& systemctl reload callsignd; } >doctor.token "));
    }
    d.sudo = false;
    make_healthy();
}

/* The first start, with the configuration of replica 1 also on the machine of replica 2. */
static void names_the_replica_with_the_id_of_another(void **state)
{
    (void)state;
    make_healthy();
    for (unsigned i = 0; i < 3; i++) {
        struct doctor_state *s = &d.looks[i].first;

        s->cluster.leader_id = 0;
        s->cluster.commit_index = 1;
        s->cluster.members[1].connected = false;
        (void)snprintf(s->cluster.members[1].peer_address, CALLSIGN_ADDRESS_MAX, "10.0.0.2:7101");
        s->links[1] = broken_link(LINK_FAULT_OTHER_ID);
        s->cluster.members[2].connected = i == 2;
        s->links[2] = broken_link(LINK_FAULT_ID_IN_USE);
    }
    d.looks[1].id = d.looks[1].first.cluster.replica_id = 1;
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].last = d.looks[i].first;
    }
    assert_non_null(strstr(judge("link_down")->what, "replica 2 at 10.0.0.2:7101 runs"));
    assert_non_null(strstr(judge("link_down")->advice, "set id = 2 in its configuration"));
    assert_int_equal(d.findings_count, 1);
    assert_non_null(strstr(judge("link_down")->command, "ssh root@10.0.0.2 'systemctl stop"));
    /* And also on that of replica 3. */
    d.looks[2].id = d.looks[2].first.cluster.replica_id = 1;
    for (unsigned i = 0; i < 3; i++) {
        d.looks[i].first.links[2] = d.looks[i].first.links[1];
        d.looks[i].first.cluster.members[2].connected = false;
        d.looks[i].last = d.looks[i].first;
    }
    assert_non_null(strstr(judge("link_down")->advice, "set id = 2 in its configuration"));
    assert_int_equal(d.findings_count, 2);
    assert_non_null(strstr(d.findings[0].advice, "set id = 3 in its configuration"));
    make_healthy();
}

/* Three machines with the package, and with options as it wrote them. */
static void explains_clusters_of_one_replica(void **state)
{
    (void)state;
    make_healthy();
    d.looks_count = d.asked = 2;
    for (unsigned i = 0; i < 2; i++) {
        d.looks[i].first.cluster.members_count = 1;
        (void)snprintf(d.looks[i].first.levels.identity, 8, "id%u", i);
    }
    assert_non_null(strstr(judge("two_clusters")->why, "a first start without initial-cluster"));
    assert_non_null(strstr(judge("two_clusters")->advice, "set the same initial-cluster on both"));
    make_healthy();
}

/* Two clusters of release 0.1.0 with the same id. */
static void knows_clusters_by_their_addresses(void **state)
{
    (void)state;
    make_healthy();
    for (unsigned i = 0; i < 3; i++) {
        for (unsigned m = 0; m < 3; m++) {
            (void)snprintf(d.looks[i].first.cluster.members[m].peer_address, 16, "10.0.%u.%u:7101",
                           i / 2, m);
        }
    }
    (void)snprintf(d.looks[2].first.digest, sizeof(d.looks[2].first.digest), "xyz");
    assert_null(judge("replicas_differ"));
    assert_non_null(strstr(judge("two_clusters")->why, "10.0.0.0:7101 and 10.0.1.0:7101"));
    /* One of them is new, and has no identity yet. */
    for (unsigned i = 0; i < 2; i++) {
        (void)snprintf(d.looks[i].first.levels.identity, 8, "1dea");
    }
    assert_null(judge("replicas_differ"));
    assert_non_null(strstr(judge("two_clusters")->why, "1dea and 10.0.1.0:7101"));
    make_healthy();
}

static void set_clocks(int64_t first_s, int64_t second_s, int64_t third_s)
{
    d.looks[0].clock = (struct doctor_offset){true, first_s};
    d.looks[1].clock = (struct doctor_offset){true, second_s};
    d.looks[2].clock = (struct doctor_offset){true, third_s};
}

static void names_the_clock_that_differs(void **state)
{
    (void)state;
    make_healthy();
    set_clocks(2, -3, 0);
    assert_null(judge("clock_differs"));
    set_clocks(-30, 0, 1);
    expect("clock_differs", DOCTOR_WARNING,
           "replica 1 (http://127.0.0.1:8101) is 30 seconds behind those of replicas 2, 3");
    set_clocks(600, 601, 600);
    expect("own_clock_differs", DOCTOR_NOTE, "10 minutes behind those of replicas 1, 2, 3");

    /* The majority counts, even if this machine agrees with the other replica. */
    set_clocks(0, 600, 600);
    assert_non_null(strstr(judge("clock_differs")->what, "the clock of replica 1 "));
    assert_non_null(judge("own_clock_differs"));

    /* Without a majority, this machine decides. */
    set_clocks(600, 0, 0);
    d.looks[2].clock.known = false;
    expect("clock_differs", DOCTOR_WARNING, "10 minutes ahead of that of replica 2");

    /* Only its peers know the clock of replica 3. */
    set_clocks(0, 0, 0);
    d.looks[2].clock.known = false;
    d.looks[0].first.clocks[2] = (struct doctor_offset){true, (int64_t)-3 * DAY_S};
    expect("clock_differs", DOCTOR_WARNING, "3 days behind those of replicas 1, 2");
}

static void finds_keys_of_former_members(void **state)
{
    (void)state;
    make_healthy();
    d.looks[0].ca = (struct doctor_ca){.former = {2, {4, 5}}};
    assert_non_null(strstr(judge("former_member_trusted")->what, "replicas 4, 5"));
    expect("former_member_trusted", DOCTOR_WARNING, "callsign ca rotate ");
    /* A member that is connected does not hold the rotation. */
    d.looks[0].ca =
        (struct doctor_ca){.is_rotating = true, .waits_for = {1, {2}}, .former = {1, {4}}};
    expect("former_member_trusted", DOCTOR_WARNING, "finish the rotation");
}

static void advises_a_managed_cluster(void **state)
{
    static const enum link_fault reasons[] = {
        LINK_FAULT_OTHER_CLUSTER_ID, LINK_FAULT_OTHER_IDENTITY,     LINK_FAULT_OTHER_ID,
        LINK_FAULT_SAME_ID,          LINK_FAULT_CERTIFICATE_ID,     LINK_FAULT_NOT_A_MEMBER,
        LINK_FAULT_TLS_MISMATCH,     LINK_FAULT_CERTIFICATE_REFUSED};
    const struct doctor_rejoin rejoin = {"10.0.0.3:7101", "https://10.0.0.3:9000", NULL, 3};
    char command[DOCTOR_TEXT_MAX] = "";

    (void)state;
    make_healthy();
    for (size_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++) {
        struct doctor_look *leader = &d.looks[0];

        d.looks[1].managed = true;
        leader->first.cluster.members[2].connected = false;
        leader->first.links[2] = broken_link(reasons[i]);
        leader->last = leader->first;
        expect("link_down", DOCTOR_WARNING, "callsign member invite --replace 3 ");
    }
    d.looks[1].managed = true;
    d.looks[1].certificate_end = NOW_S + DAY_S;
    expect("certificate_ends", DOCTOR_WARNING, "it renews its certificate");

    doctor_add_rejoin(&d, command, &rejoin);
    assert_string_equal(
        command, "invitation=$(callsign member invite --replace 3) && echo \"$invitation\" | "
                 "ssh root@10.0.0.3 'systemctl stop callsignd && mv --backup=t -T "
                 "/var/lib/callsignd /var/lib/callsignd.old && callsignd join - --address "
                 "10.0.0.3 --http-port 9000 && systemctl start callsignd'");
}

/* The first pod is reached through a forwarded port. */
static void make_pods(bool is_chart)
{
    make_healthy();
    for (unsigned i = 0; i < 3; i++) {
        struct doctor_look *l = &d.looks[i];

        l->managed = is_chart;
        if (i > 0) {
            (void)snprintf(l->url, sizeof(l->url), "https://cs-%u.cs-peers.shop.svc:8101", i);
        }
        for (unsigned m = 0; m < 3; m++) {
            (void)snprintf(l->first.cluster.members[m].peer_address, CALLSIGN_ADDRESS_MAX,
                           "cs-%u.cs-peers.shop.svc:7101", m);
        }
    }
}

static void writes_commands_for_pods(void **state)
{
    static const char *const logs[][2] = {
        {"http://127.0.0.1:8101", "kubectl -n shop logs --tail 20 cs-0"},
        {"callsign-2.callsign-peers:7101", "kubectl logs --tail 20 callsign-2"},
        {"a-10.b.c.svc.cluster.local:7101", "kubectl -n c logs --tail 20 a-10"},
        {"https://cs.shop.svc:8101", "kubectl -n shop logs --tail 20 service/cs"},
    };
    const struct doctor_rejoin rejoin = {"cs-1.cs-peers:7101", "cs-1.cs-peers:8101", NULL, 2};
    char command[DOCTOR_TEXT_MAX] = "";

    (void)state;
    make_pods(true);
    doctor_add_rejoin(&d, command, &rejoin);
    assert_ptr_equal(strstr(command, "kubectl exec cs-1 "), command);
    for (size_t i = 0; i < sizeof(logs) / sizeof(logs[0]); i++) {
        for (enum doctor_job job = DOCTOR_START; job < DOCTOR_JOBS_N; job++) {
            command[0] = '\0';
            doctor_add_job(&d, command, job, logs[i][0]);
            assert_non_null(strstr(command, "kubectl "));
            assert_null(strstr(command, "ssh"));
            assert_null(strstr(command, "systemctl"));
            if (job == DOCTOR_LOG) {
                assert_string_equal(command, logs[i][1]);
            }
        }
    }
    assert_false(doctor_is_pod(&d, "db-1.prod.svc.example.com:7101"));
    assert_false(doctor_is_pod(&d, "https://cs:8101"));
    d.is_in_kubernetes = true;
    assert_true(doctor_is_pod(&d, "https://cs:8101"));
    assert_false(doctor_is_pod(&d, "https://localhost:8101"));
    d.own_pod = "cs-1";
    assert_true(doctor_is_pod(&d, "https://localhost:8101"));
    d.looks[1].first.metrics[DOCTOR_OPEN_FILES] = d.looks[1].first.metrics[DOCTOR_MAX_FILES] = 9;
    expect("files_short", DOCTOR_WARNING, "container runtime");
}

static void writes_commands_for_compose(void **state)
{
    char command[DOCTOR_TEXT_MAX] = "";

    (void)state;
    make_healthy();
    doctor_add_job(&d, command, DOCTOR_LOG, "callsign-2:7101");
    assert_non_null(strstr(command, "ssh root@callsign-2 "));

    d.is_in_compose = true;
    for (enum doctor_job job = DOCTOR_START; job < DOCTOR_JOBS_N; job++) {
        command[0] = '\0';
        doctor_add_job(&d, command, job, "https://callsign-2:8101");
        assert_null(strstr(command, "ssh"));
        assert_null(strstr(command, "systemctl"));
        if (job == DOCTOR_LOG) {
            assert_string_equal(command, "docker compose logs --tail 20 callsign-2");
        }
    }
    assert_int_equal(doctor_find_compose_id(&d, "callsign-2.example.com:7101"), 0);
    assert_int_equal(doctor_find_compose_id(&d, "10.0.0.2:7101"), 0);
}

static void lose_two_volumes(bool is_chart)
{
    make_pods(is_chart);
    for (unsigned i = 0; i < 3; i++) {
        struct callsign_cluster *c = &d.looks[i].first.cluster;

        c->leader_id = 0;
        if (i > 0) {
            (void)snprintf(c->why, sizeof(c->why), "callsignd recover on replica 1 continues");
            d.looks[i].first.trouble =
                read_trouble(c->why, ",\"code\":\"data_lost\",\"details\":{\"recover_on\":1}");
        }
    }
}

static void advises_pods_that_lost_their_volumes(void **state)
{
    (void)state;
    lose_two_volumes(true);
    expect("majority_lost", DOCTOR_BROKEN,
           "--wait --set-string recover.survivor=0,recover.clusterId=c1");
    lose_two_volumes(false);
    expect("majority_lost", DOCTOR_BROKEN, "kubectl -n shop exec cs-0 -- callsignd inspect");
}

/* The leader has no connection to the third pod. */
static void cut_third_pod(enum link_fault fault)
{
    struct doctor_state *s = &d.looks[0].first;

    make_pods(true);
    s->cluster.members[2].connected = false;
    s->links[2] = broken_link(fault);
    d.looks[0].last = *s;
}

static void hide_third_replica(enum doctor_reach reach, const char *why)
{
    struct doctor_look *l = &d.looks[2];

    l->reach = reach;
    l->first.known = l->last.known = false;
    (void)snprintf(l->why, sizeof(l->why), "%s", why);
}

static void distinguishes_dns_from_the_firewall(void **state)
{
    (void)state;
    cut_third_pod(LINK_FAULT_UNRESOLVED);
    expect("link_down", DOCTOR_WARNING, "headless Service");
    cut_third_pod(LINK_FAULT_OTHER);
    expect("link_down", DOCTOR_WARNING, "cache of DNS");
    make_pods(true);
    hide_third_replica(DOCTOR_SILENT, "the host name is not resolved: Try again");
    d.looks[2].is_unresolved = true;
    expect("replica_hidden", DOCTOR_WARNING, "cache of DNS");
    hide_third_replica(DOCTOR_SILENT, "the host name is not resolved: Try again");
    d.looks[2].is_unresolved = true;
    expect("replica_hidden", DOCTOR_WARNING, "to DNS");
    hide_third_replica(DOCTOR_SILENT, "Connection refused");
    d.looks[2].is_unresolved = false;
    expect("replica_hidden", DOCTOR_WARNING, "firewall");
}

static void keeps_volumes_that_may_be_the_only_copy(void **state)
{
    (void)state;
    cut_third_pod(LINK_FAULT_FOREIGN_DATA);
    expect("link_down", DOCTOR_WARNING, "keep its data");
    cut_third_pod(LINK_FAULT_OTHER);
    hide_third_replica(DOCTOR_WAITING, "");
    assert_non_null(judge("pod_waits"));
    assert_null(judge("link_down"));
    for (unsigned i = 0; i < d.findings_count; i++) {
        assert_null(strstr(d.findings[i].advice, DOCTOR_NEW_VOLUME));
    }
}

static void ties_a_restore_to_the_cluster(void **state)
{
    (void)state;
    make_pods(true);
    (void)snprintf(d.looks[0].first.trouble.code, sizeof(d.looks[0].first.trouble.code),
                   "restore_due");
    (void)snprintf(d.looks[0].first.cluster.why, sizeof(d.looks[0].first.cluster.why), "it waits");
    expect("restore_due", DOCTOR_BROKEN, "restore.clusterId=c1");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_healthy_have_nothing),
        cmocka_unit_test(finds_what_differs),
        cmocka_unit_test(finds_names_without_a_lease),
        cmocka_unit_test(finds_too_many_clients_for_two_replicas),
        cmocka_unit_test(finds_who_is_cut_off),
        cmocka_unit_test(counts_voters),
        cmocka_unit_test(reads_the_numbers),
        cmocka_unit_test(knows_what_is_open),
        cmocka_unit_test(finds_who_holds_the_level),
        cmocka_unit_test(tells_an_older_cluster_how_to_upgrade),
        cmocka_unit_test(a_refused_release_explains_the_missing_links),
        cmocka_unit_test(tells_clusters_apart),
        cmocka_unit_test(writes_commands_for_other_machines),
        cmocka_unit_test(writes_commands_for_this_machine),
        cmocka_unit_test(names_the_replica_with_the_id_of_another),
        cmocka_unit_test(explains_clusters_of_one_replica),
        cmocka_unit_test(knows_clusters_by_their_addresses),
        cmocka_unit_test(names_the_clock_that_differs),
        cmocka_unit_test(finds_keys_of_former_members),
        cmocka_unit_test(advises_a_managed_cluster),
        cmocka_unit_test(writes_commands_for_pods),
        cmocka_unit_test(writes_commands_for_compose),
        cmocka_unit_test(advises_pods_that_lost_their_volumes),
        cmocka_unit_test(distinguishes_dns_from_the_firewall),
        cmocka_unit_test(keeps_volumes_that_may_be_the_only_copy),
        cmocka_unit_test(ties_a_restore_to_the_cluster),
        cmocka_unit_test(prefers_codes_to_messages),
        cmocka_unit_test(reads_a_page_of_metrics),
        cmocka_unit_test(finds_the_address_of_a_member),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
