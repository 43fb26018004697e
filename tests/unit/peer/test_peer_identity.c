/* Replicas of different clusters that meet at an address. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "raft_fsm/feature.h"
#include "tests/unit/peer/peer_fixture.h"

enum { FOUNDED = 2, SEALED = 3 };

static struct greeting greeting(const char *cluster, bool has_data)
{
    struct greeting g = {.level = FEATURE_LEVEL_MAX, .has_data = has_data};

    if (cluster != NULL) {
        g.founded = true;
        memcpy(g.identity, cluster, strlen(cluster));
    }
    return g;
}

static void introduce(struct rig *r, unsigned i, const char *cluster, bool has_data)
{
    const struct greeting g = greeting(cluster, has_data);

    peers_introduce(r->ends[i].peers, &g, cluster != NULL ? FOUNDED : FEATURE_LEVEL_RELEASED);
}

static void name(struct rig *r, unsigned i, unsigned other)
{
    assert_int_equal(peers_add(r->ends[i].peers, other + 1, rig_address(other + 1)), ERR_OK);
}

static uint64_t refused(const struct rig_end *e)
{
    struct peers_stats stats;

    peers_get_stats(e->peers, &stats);
    return stats.refused;
}

static bool adopted(const struct rig_end *e, const char *cluster)
{
    uint8_t identity[COMMAND_IDENTITY_BYTES];

    return peers_adopted(e->peers, identity) && memcmp(identity, cluster, strlen(cluster)) == 0;
}

static void test_clusters_refuse_each_other(void **state)
{
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    rig_start(&r, 1);
    introduce(&r, 0, "a", true);
    introduce(&r, 1, "b", true);
    name(&r, 0, 1);
    name(&r, 1, 0);
    RIG_WAIT(&r, refused(&r.ends[0]) >= 2 && refused(&r.ends[1]) >= 2);
    assert_int_equal(r.ends[0].links[2] + r.ends[0].inbounds[2], 0);
    assert_int_equal(r.ends[1].links[1] + r.ends[1].inbounds[1], 0);
    rig_fini(&r);
}

/* Two that know nothing yet are let in, and told apart when they know. */
static void test_links_end_when_identities_differ(void **state)
{
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    rig_start(&r, 1);
    introduce(&r, 0, NULL, true);
    introduce(&r, 1, NULL, true);
    name(&r, 0, 1);
    name(&r, 1, 0);
    RIG_WAIT(&r, peers_connected(r.ends[0].peers, 2) && peers_connected(r.ends[1].peers, 1));
    introduce(&r, 0, "a", true);
    introduce(&r, 1, "a", true);
    rig_run_ms(&r, 200);
    assert_int_equal(r.ends[0].links[2], 1);
    assert_true(peers_connected(r.ends[0].peers, 2));
    introduce(&r, 1, "b", true);
    RIG_WAIT(&r, !r.ends[0].inbound[2] && !r.ends[1].inbound[1] && !r.ends[0].link[2]);
    rig_fini(&r);
}

/* End 2 begins with nothing and is configured with end 1, of cluster a. End 3, of cluster b, dials
 * it first. */
static void test_a_new_replica_believes_its_configuration(void **state)
{
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 1);
    introduce(&r, 1, NULL, false);
    rig_start(&r, 2);
    introduce(&r, 2, "b", true);
    name(&r, 2, 1);
    RIG_WAIT(&r, refused(&r.ends[1]) > 0); /* it waited for its time */
    assert_false(adopted(&r.ends[1], "b"));
    rig_start(&r, 0);
    introduce(&r, 0, "a", true);
    name(&r, 0, 1);
    name(&r, 1, 0);
    RIG_WAIT(&r, peers_connected(r.ends[1].peers, 1));
    assert_true(adopted(&r.ends[1], "a"));
    assert_int_equal(r.ends[2].links[2] + r.ends[1].inbounds[3], 0);
    /* That replica is gone for good: another one may be right. */
    rig_stop(&r, 0);
    RIG_WAIT(&r, !adopted(&r.ends[1], "a"));
    rig_fini(&r);
}

/* Ends 2 and 3 have lost their disks, and then end 1 is lost too. */
static void test_an_identity_does_not_outlive_its_data(void **state)
{
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    introduce(&r, 0, "a", true);
    for (unsigned i = 1; i <= 2; i++) {
        rig_start(&r, i);
        introduce(&r, i, NULL, false);
        name(&r, 0, i);
        name(&r, i, 0);
        RIG_WAIT(&r, adopted(&r.ends[i], "a"));
    }
    name(&r, 1, 2);
    name(&r, 2, 1);
    RIG_WAIT(&r, peers_connected(r.ends[1].peers, 3) && peers_connected(r.ends[2].peers, 2));
    rig_stop(&r, 0);
    RIG_WAIT(&r, !adopted(&r.ends[1], "a") && !adopted(&r.ends[2], "a"));
    rig_fini(&r);
}

/* End 3 does not reach end 1, from which end 2 has adopted the identity. */
static void test_empty_replicas_connect_whatever_they_have_adopted(void **state)
{
    struct rig r;

    (void)state;
    rig_init(&r);
    for (unsigned i = 0; i <= 2; i++) {
        rig_start(&r, i);
        introduce(&r, i, NULL, false);
    }
    introduce(&r, 0, "a", true);
    name(&r, 0, 1);
    name(&r, 1, 0);
    RIG_WAIT(&r, adopted(&r.ends[1], "a"));
    name(&r, 1, 2);
    name(&r, 2, 1);
    RIG_WAIT(&r, peers_connected(r.ends[1].peers, 3) && peers_connected(r.ends[2].peers, 2));
    assert_false(adopted(&r.ends[2], "a"));
    introduce(&r, 1, "a", true);
    RIG_WAIT(&r, adopted(&r.ends[2], "a"));
    rig_fini(&r);
}

static struct greeting receive_identity(struct raw *w)
{
    struct greeting g;
    struct frame f;

    assert_true(raw_receive(w, &f));
    assert_int_equal(f.type, FRAME_IDENTITY);
    assert_int_equal(hello_get_identity(&f, &g), ERR_OK);
    return g;
}

static void test_a_change_during_the_handshake_is_announced(void **state)
{
    const struct greeting empty = greeting(NULL, false);
    struct hello h = raw_hello(2, 1);
    struct frame f;
    struct raw w;
    struct rig r;
    struct buf b;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    introduce(&r, 0, NULL, false);
    name(&r, 0, 1);
    h.version_max = FEATURE_LEVEL_MAX;
    raw_dial(&w, &r, rig_address(1));
    raw_send_hello(&w, &h);
    assert_false(receive_identity(&w).founded);
    introduce(&r, 0, "a", true);
    buf_init(&b, HELLO_BYTES_MAX);
    hello_put_identity(&b, &empty);
    raw_send_frame(&w, FRAME_IDENTITY, 0, b.data, b.len);
    assert_true(raw_receive(&w, &f));
    assert_int_equal(f.type, FRAME_WELCOME);
    assert_true(receive_identity(&w).founded);
    buf_fini(&b);
    raw_close(&w);
    rig_fini(&r);
}

/* What a program of release 0.1.0 does is what a plain socket does here. */
static void test_an_older_program(void **state)
{
    const struct hello hello = raw_hello(2, 1);
    struct hello_refusal refusal;
    struct frame f;
    struct raw w;
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    introduce(&r, 0, NULL, true);
    name(&r, 0, 1);
    raw_dial(&w, &r, rig_address(1));
    raw_send_hello(&w, &hello);
    assert_true(raw_receive(&w, &f));
    assert_int_equal(f.type, FRAME_REFUSED);
    assert_int_equal(hello_get_refused(&f, &refusal), ERR_OK);
    assert_string_equal(refusal.reason, GREETING_TOO_OLD);
    assert_int_equal(refusal.not_member_at, 0);
    raw_close(&w);
    rig_fini(&r);
}

/* What listens at the address of replica 2 says that replica 1 is no member. */
static void refuse(struct rig *r, int listener, const char *cluster)
{
    const struct greeting g = greeting(cluster, true);
    struct frame f;
    struct raw w;
    struct buf b;

    buf_init(&b, HELLO_BYTES_MAX);
    raw_accept(&w, r, listener);
    assert_true(raw_receive(&w, &f));
    assert_int_equal(f.type, FRAME_HELLO);
    hello_put_identity(&b, &g);
    raw_send_frame(&w, FRAME_IDENTITY, 0, b.data, b.len);
    assert_true(raw_receive(&w, &f));
    assert_int_equal(f.type, FRAME_IDENTITY);
    buf_reset(&b);
    hello_put_refused(&b, "you are not a member of this cluster", 7);
    raw_send_frame(&w, FRAME_REFUSED, 0, b.data, b.len);
    raw_expect_end(&w);
    raw_close(&w);
    buf_fini(&b);
}

static void test_a_refusal_by_another_cluster_is_none(void **state)
{
    struct rig r;
    int listener;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    introduce(&r, 0, "a", true);
    listener = raw_listen(rig_address(2));
    name(&r, 0, 1);
    refuse(&r, listener, "b");
    refuse(&r, listener, "b");
    assert_int_equal(r.ends[0].strangers[2], 0);
    refuse(&r, listener, "a");
    RIG_WAIT(&r, r.ends[0].strangers[2] == 1);
    assert_int_equal(close(listener), 0);
    rig_fini(&r);
}

static void test_malformed(void **state)
{
    static const uint8_t bytes[24] = {1}; /* level 1 has no IDENTITY */
    struct hello h = raw_hello(2, 1);
    struct frame f;
    struct raw w;
    struct rig r;

    (void)state;
    rig_init(&r);
    rig_start(&r, 0);
    introduce(&r, 0, "a", true);
    name(&r, 0, 1);
    h.version_max = FEATURE_LEVEL_MAX;
    for (size_t n = 0; n <= sizeof bytes; n += sizeof bytes / 2) {
        raw_dial(&w, &r, rig_address(1));
        raw_send_hello(&w, &h);
        assert_true(raw_receive(&w, &f));
        assert_int_equal(f.type, FRAME_IDENTITY);
        raw_send_frame(&w, FRAME_IDENTITY, 0, bytes, n);
        assert_true(raw_receive(&w, &f));
        assert_int_equal(f.type, FRAME_REFUSED);
        raw_close(&w);
    }
    assert_int_equal(r.ends[0].inbounds[2], 0);
    rig_fini(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_clusters_refuse_each_other),
        cmocka_unit_test(test_links_end_when_identities_differ),
        cmocka_unit_test(test_a_new_replica_believes_its_configuration),
        cmocka_unit_test(test_an_identity_does_not_outlive_its_data),
        cmocka_unit_test(test_empty_replicas_connect_whatever_they_have_adopted),
        cmocka_unit_test(test_a_change_during_the_handshake_is_announced),
        cmocka_unit_test(test_an_older_program),
        cmocka_unit_test(test_a_refusal_by_another_cluster_is_none),
        cmocka_unit_test(test_malformed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
