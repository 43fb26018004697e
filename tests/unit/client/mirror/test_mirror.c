/*
 * Random histories of a cluster, seen through a late event stream and late probes. At each moment
 * the copy must have all that it promises: see callsign_mirror_get().
 */
#include "client/c/mirror/mirror.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "client/callsign.h"
#include "tests/unit/raft_fsm/testrandom.h"

enum {
    COPIED = 6, /* names of the mirror */
    NAMES = 12, /* the others have another prefix */
    NODES = 4,
    CHANGES_MAX = 4, /* of one revision */
    REVISIONS = 4000,
    STEPS = 300000,
};

/* The changes of one revision. */
struct revision {
    uint64_t ms;                          /* when it was acknowledged */
    struct mirror_owner owners[NAMES];    /* afterwards; of node 0: none */
    unsigned changed[CHANGES_MAX], count; /* names; count 0: `node_id` has ended */
    uint64_t node_id, removed;
};

struct world {
    struct testrandom random;
    uint64_t now_ms;
    struct revision log[REVISIONS];
    uint64_t last;     /* revision */
    uint64_t mark;     /* of the history */
    uint64_t began_ms; /* the history */
    uint64_t returned; /* by the handle, of this history */
    atomic_uint_fast64_t seen;
    struct mirror mirror;

    bool is_connected;
    uint64_t sent; /* the stream has sent all events up to this revision */
    unsigned part; /* and this many changes of the next one */

    struct mirror_probe probe;
    enum { IDLE, SENT, ANSWERED } probing;
};

static void name_of(unsigned i, char ret_name[32])
{
    (void)snprintf(ret_name, 32, "%s/%u", i < COPIED ? "copied" : "other", i);
}

/* --- The cluster ---------------------------------------------------------------------- */

static void end_node(struct world *w, struct revision *r, uint64_t node_id)
{
    r->node_id = node_id;
    for (unsigned i = 0; i < NAMES; i++) {
        if (r->owners[i].node_id == node_id) {
            r->owners[i] = (struct mirror_owner){.revision = w->last};
            r->removed++;
        }
    }
}

static void write_names(struct world *w)
{
    struct revision *r = &w->log[w->last + 1];

    if (w->last + 1 == REVISIONS) {
        return;
    }
    *r = (struct revision){.ms = w->now_ms};
    memcpy(r->owners, w->log[w->last].owners, sizeof(r->owners));
    w->last++;
    if (testrandom_below(&w->random, 8) == 0) {
        end_node(w, r, 1 + testrandom_below(&w->random, NODES));
        return;
    }
    r->count = 1 + (unsigned)testrandom_below(&w->random, CHANGES_MAX);
    for (unsigned n = 0; n < r->count; n++) {
        r->changed[n] = (unsigned)testrandom_below(&w->random, NAMES);
        r->owners[r->changed[n]] =
            (struct mirror_owner){.revision = w->last,
                                  .node_id = testrandom_below(&w->random, NODES + 1),
                                  .process_id = testrandom_next(&w->random)};
    }
}

/* All disks are lost. */
static void rebuild(struct world *w)
{
    w->last = 0;
    w->mark++;
    w->began_ms = w->now_ms;
    w->returned = 0;
    w->is_connected = false;
}

/* Another call of the handle: a linearizable read. */
static void call(struct world *w)
{
    w->returned = w->last;
    mirror_raise(&w->seen, w->last);
}

/* --- The stream ------------------------------------------------------------------------- */

static void tell(struct world *w, struct callsign_event *e)
{
    e->mark = w->mark;
    assert_true(mirror_on_event(&w->mirror, e));
}

static void tell_name(struct world *w, const struct revision *r, unsigned i, bool is_last)
{
    const struct mirror_owner *o = &r->owners[i];
    struct callsign_event e = {
        .kind = o->node_id != 0 ? CALLSIGN_EVENT_PUT : CALLSIGN_EVENT_REMOVE,
        .is_last = is_last,
        .revision = o->revision,
        .entry = {.revision = o->revision, .node_id = o->node_id, .process_id = o->process_id}};

    name_of(i, e.entry.name);
    tell(w, &e);
}

static void tell_place(struct world *w, enum callsign_event_kind kind, uint64_t revision)
{
    struct callsign_event e = {
        .kind = kind, .revision = revision, .is_last = kind == CALLSIGN_EVENT_SYNCED};

    tell(w, &e);
}

/* All names, as of revision `from`: that of a replica that is late, unless it must be as new as a
 * read. */
static void send_all(struct world *w, uint64_t from)
{
    for (unsigned i = 0; i < COPIED; i++) {
        if (w->log[from].owners[i].node_id != 0) {
            tell_name(w, &w->log[from], i, false);
        }
    }
    tell_place(w, CALLSIGN_EVENT_SYNCED, from);
    w->is_connected = true;
    w->sent = from;
    w->part = 0;
}

static void connect_stream(struct world *w)
{
    tell_place(w, CALLSIGN_EVENT_RESET, 0);
    send_all(w, w->last - testrandom_below(&w->random, w->last / 32 + 1));
}

static bool is_sent(const struct revision *r)
{
    bool has_copied = r->count == 0;

    for (unsigned n = 0; n < r->count; n++) {
        has_copied = has_copied || r->changed[n] < COPIED;
    }
    return has_copied;
}

/* Sends one event of the next revision. It has the state after the revision, which is the same for
 * readers. */
static void send_event(struct world *w)
{
    const struct revision *r = &w->log[w->sent + 1];
    unsigned last = 0;

    if (r->count == 0) {
        struct callsign_event e = {.kind = CALLSIGN_EVENT_NODE_DOWN,
                                   .is_last = true,
                                   .revision = w->sent + 1,
                                   .node_id = r->node_id,
                                   .removed = r->removed};

        tell(w, &e);
        w->sent++;
        return;
    }
    for (unsigned n = 0; n < r->count; n++) {
        last = r->changed[n] < COPIED ? n : last;
    }
    if (is_sent(r) && r->changed[w->part] < COPIED) {
        tell_name(w, r, r->changed[w->part], w->part == last);
    }
    if (++w->part == r->count) {
        w->part = 0;
        w->sent++;
    }
}

static void move_stream(struct world *w)
{
    if (testrandom_below(&w->random, w->is_connected ? 3000 : 20) == 0) {
        connect_stream(w);
    } else if (!w->is_connected) {
        return;
    } else if (w->sent < w->last) {
        send_event(w);
    } else if (testrandom_below(&w->random, 30) == 0) {
        tell_place(w, CALLSIGN_EVENT_BOOKMARK, w->sent);
    }
}

/* --- Probes ------------------------------------------------------------------------------- */

static bool is_unchanged(const struct world *w, const struct mirror_probe *p)
{
    if (!p->has_copy || p->after_mark != w->mark || p->after > w->last) {
        return false;
    }
    for (uint64_t r = p->after + 1; r <= w->last; r++) {
        if (w->log[r].count == 0 ? w->log[r].removed > 0 : is_sent(&w->log[r])) {
            return false;
        }
    }
    return true;
}

static void move_probe(struct world *w)
{
    struct mirror_probe *p = &w->probe;

    switch (w->probing) {
    case IDLE:
        mirror_begin_probe(&w->mirror, w->now_ms, p);
        w->probing = SENT;
        break;
    case SENT:
        p->revision = w->last;
        p->mark = w->mark;
        p->unchanged = is_unchanged(w, p);
        w->probing = ANSWERED;
        break;
    case ANSWERED:
        if (!mirror_end_probe(&w->mirror, p)) {
            assert_true(mirror_begin(&w->mirror));
            send_all(w, w->last);
        }
        w->probing = IDLE;
        break;
    }
}

/* --- What is promised ------------------------------------------------------------------------ */

/* Checks all names. Returns whether the copy can be used. */
static bool check(struct world *w)
{
    struct mirror_found f;

    for (unsigned i = 0; i < COPIED; i++) {
        const struct mirror_owner *expected;
        enum mirror_look look;
        char name[32];

        name_of(i, name);
        look = mirror_store_find(&w->mirror.store, name, &f);
        if (look == MIRROR_NONE || f.revision < atomic_load(&w->seen) || f.fresh_ms == 0) {
            return false;
        }
        if (w->mirror.mark != w->mark) {
            assert_true(f.fresh_ms <= w->began_ms);
            return false;
        }
        /* Everything that the handle has returned, and all that was acknowledged before. */
        assert_true(f.revision >= w->returned);
        assert_true(f.revision == w->last || w->log[f.revision + 1].ms >= f.fresh_ms);
        expected = &w->log[f.revision].owners[i];
        assert_int_equal(look, expected->node_id != 0 ? MIRROR_HIT : MIRROR_MISS);
        if (look == MIRROR_HIT) {
            assert_memory_equal(&f.owner, expected, sizeof(f.owner));
        }
    }
    return true;
}

static void keeps_its_promises(void **state)
{
    static struct world w;
    unsigned used = 0;

    (void)state;
    testrandom_init(&w.random);
    w.now_ms = w.mark = 1;
    mirror_init(&w.mirror, &w.seen);
    assert_true(mirror_begin(&w.mirror));
    for (unsigned n = 0; n < STEPS; n++) {
        const uint64_t what = testrandom_below(&w.random, 100);

        w.now_ms++;
        if (what < 10) {
            write_names(&w);
        } else if (what < 12) {
            call(&w);
        } else if (what < 40) {
            move_probe(&w);
        } else if (testrandom_below(&w.random, 20000) == 0 || w.last + 1 == REVISIONS) {
            rebuild(&w);
        } else {
            move_stream(&w);
        }
        used += check(&w);
    }
    assert_true(used > STEPS / 4);
    mirror_fini(&w.mirror);
}

/* --- One after the other ------------------------------------------------------------------ */

static void probe(struct mirror *m, uint64_t now_ms, uint64_t revision, bool unchanged)
{
    struct mirror_probe p;

    mirror_begin_probe(m, now_ms, &p);
    p.revision = revision;
    p.unchanged = unchanged;
    assert_true(mirror_end_probe(m, &p));
}

static void place(struct mirror *m, enum callsign_event_kind kind, uint64_t revision)
{
    const struct callsign_event e = {.kind = kind, .revision = revision};

    assert_true(mirror_on_event(m, &e));
}

/* A replica that has lost the others sends bookmarks, too. */
static void an_open_stream_proves_nothing(void **state)
{
    atomic_uint_fast64_t seen = 0;
    struct mirror m;

    (void)state;
    mirror_init(&m, &seen);
    assert_true(mirror_begin(&m));
    place(&m, CALLSIGN_EVENT_SYNCED, 5);
    assert_int_equal(mirror_store_fresh_ms(&m.store), 0);
    probe(&m, 100, 5, false);
    assert_int_equal(mirror_store_fresh_ms(&m.store), 100);
    place(&m, CALLSIGN_EVENT_BOOKMARK, 5);
    probe(&m, 200, 8, false);
    place(&m, CALLSIGN_EVENT_BOOKMARK, 7);
    assert_int_equal(mirror_store_fresh_ms(&m.store), 100);
    place(&m, CALLSIGN_EVENT_BOOKMARK, 8);
    assert_int_equal(mirror_store_fresh_ms(&m.store), 200);
    /* Other names have changed. */
    probe(&m, 300, 12, true);
    assert_int_equal(mirror_store_fresh_ms(&m.store), 300);
    assert_int_equal(mirror_store_revision(&m.store), 12);
    mirror_fini(&m);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_open_stream_proves_nothing),
        cmocka_unit_test(keeps_its_promises),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
