/*
 * testsnapshot.h - snapshots in memory, for tests of what is in them.
 */
#ifndef CALLSIGN_TESTS_UNIT_RAFT_FSM_TESTSNAPSHOT_H
#define CALLSIGN_TESTS_UNIT_RAFT_FSM_TESTSNAPSHOT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "raft_fsm/registry/invariants.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/snapshots/snapshot.h"

static inline enum err testsnapshot_collect(void *data, const void *bytes, size_t n)
{
    assert_true(n <= SNAPSHOT_PIECE_MAX);
    buf_put(data, bytes, n);
    return ERR_OK;
}

/* The caller ends ret_bytes with buf_fini(). */
static inline void testsnapshot_of_view(const struct registry_view *v, struct buf *ret_bytes)
{
    buf_init(ret_bytes, (size_t)1 << 30);
    assert_int_equal(snapshot_write(v, testsnapshot_collect, ret_bytes), ERR_OK);
}

static inline void testsnapshot_assert_invariants(const struct registry *r)
{
    const char *broken = invariants_find_broken(r);

    if (broken != NULL) {
        fail_msg("broken invariant: %s", broken);
    }
}

/* Also checks the invariants of `r`. */
static inline void testsnapshot_of(struct registry *r, struct buf *ret_bytes)
{
    struct registry_view *v = registry_view_new(r);

    testsnapshot_assert_invariants(r);
    testsnapshot_of_view(v, ret_bytes);
    registry_view_free(v);
}

#endif
