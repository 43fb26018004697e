/*
 * A row in a snapshot, all numbers little-endian: u64 id, u64 floor, u64 scope, u64 at_ms.
 */
#include "raft_fsm/state/writers.h"

#include <stdlib.h>
#include <sys/param.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/list.h"
#include "base/mem.h"
#include "raft_fsm/findings.h"
#include "raft_fsm/shares.h"
#include "raft_fsm/table/siphash.h"

enum { EXPIRE_MAX = 8 }; /* rows that one command removes */

struct writers_entry {
    struct writers_row row;
    uint64_t use;     /* rises with each use of a row */
    struct list link; /* in writers.all */
    struct list ring; /* the rows of its scope; their share points to the oldest */
};

struct writers {
    struct list all;      /* the oldest first */
    struct shares by_id;  /* only an index: `first` is the writer */
    struct shares scopes; /* the rows of each scope */
    uint64_t uses;
    uint64_t digest; /* the sum of the rows' hashes, modulo 2^64 */
};

/* This hash key is not secret. It is part of the format and must not change. */
static const uint8_t digest_key[16] = "callsign writer";

static uint64_t mix_row(const struct writers_row *row)
{
    const uint64_t words[] = {row->id, row->floor, row->scope, row->at_ms};

    return siphash_1_3(digest_key, words, sizeof words / sizeof words[0], "", 0);
}

static struct writers_entry *writer_of(const struct list *link)
{
    return LIST_ENTRY(link, struct writers_entry, link);
}

struct writers *writers_new(const uint8_t hash_key[16])
{
    struct writers *t = mem_zalloc(1, sizeof *t);

    list_init(&t->all);
    shares_init(&t->by_id, hash_key);
    shares_init(&t->scopes, hash_key);
    return t;
}

void writers_free(struct writers *t)
{
    if (t == NULL) {
        return;
    }
    while (!list_empty(&t->all)) {
        free(writer_of(list_pop_front(&t->all)));
    }
    shares_fini(&t->by_id);
    shares_fini(&t->scopes);
    free(t);
}

size_t writers_count(const struct writers *t)
{
    return t->by_id.count;
}

uint64_t writers_digest(const struct writers *t)
{
    return t->digest;
}

uint64_t writers_floor(const struct writers *t, uint64_t id)
{
    const struct writers_entry *w = shares_of(&t->by_id, id).first;

    return w != NULL ? w->row.floor : 0;
}

/* --- Adding and removing ------------------------------------------------------ */

/* Makes `w` the newest row. */
static void link_writer(struct writers *t, struct writers_entry *w)
{
    struct share scope = shares_of(&t->scopes, w->row.scope);

    w->use = ++t->uses;
    list_init(&w->ring);
    if (scope.count == 0) {
        scope.first = w;
        scope.oldest = w->use;
    } else {
        list_push_back(&((struct writers_entry *)scope.first)->ring, &w->ring);
    }
    scope.count++;
    shares_set(&t->scopes, &scope);
    list_push_back(&t->all, &w->link);
    t->digest += mix_row(&w->row);
}

static void unlink_writer(struct writers *t, struct writers_entry *w)
{
    struct share scope = shares_of(&t->scopes, w->row.scope);

    CHECK(scope.count > 0);
    scope.count--;
    if (scope.first == w) {
        struct writers_entry *next = LIST_ENTRY(w->ring.next, struct writers_entry, ring);

        scope.first = next;
        scope.oldest = next->use;
    }
    shares_set(&t->scopes, &scope);
    list_remove(&w->ring);
    list_remove(&w->link);
    t->digest -= mix_row(&w->row);
}

static void add_writer(struct writers *t, const struct writers_row *row)
{
    struct writers_entry *w = mem_zalloc(1, sizeof *w);

    w->row = *row;
    list_init(&w->link);
    shares_set(&t->by_id, &(struct share){.user = row->id, .count = 1, .first = w});
    link_writer(t, w);
}

static void remove_writer(struct writers *t, struct writers_entry *w)
{
    unlink_writer(t, w);
    shares_set(&t->by_id, &(struct share){.user = w->row.id, .count = 0});
    free(w);
}

void writers_raise(struct writers *t, const struct writers_row *row)
{
    struct writers_entry *w = shares_of(&t->by_id, row->id).first;

    CHECK(row->id != 0 && row->floor != 0);
    if (w != NULL) {
        const uint64_t floor = MAX(w->row.floor, row->floor);

        unlink_writer(t, w);
        w->row = *row;
        w->row.floor = floor;
        link_writer(t, w);
        return;
    }
    if (writers_count(t) == WRITERS_MAX) {
        remove_writer(t, t->scopes.rows[0].first);
    }
    add_writer(t, row);
}

void writers_expire(struct writers *t, uint64_t now_ms)
{
    for (unsigned i = 0; i < EXPIRE_MAX && !list_empty(&t->all); i++) {
        struct writers_entry *oldest = writer_of(t->all.next);

        if (now_ms - oldest->row.at_ms < WRITERS_TTL_MS) {
            return;
        }
        remove_writer(t, oldest);
    }
}

/* --- Views and snapshots ------------------------------------------------------------- */

void writers_view_init(const struct writers *t, struct writers_view *view, void *memory)
{
    struct writers_row *rows = memory;

    *view = (struct writers_view){.rows = rows, .digest = t->digest};
    for (const struct list *l = t->all.next; l != &t->all; l = l->next) {
        rows[view->count++] = writer_of(l)->row;
    }
}

void writers_write(const struct writers_row *row, struct buf *out)
{
    buf_put_u64(out, row->id);
    buf_put_u64(out, row->floor);
    buf_put_u64(out, row->scope);
    buf_put_u64(out, row->at_ms);
}

enum err writers_read(struct writers *t, struct cursor *in, uint64_t log_time_ms)
{
    const uint64_t last_ms = list_empty(&t->all) ? 0 : writer_of(t->all.prev)->row.at_ms;
    struct writers_row row;

    row.id = cursor_u64(in);
    row.floor = cursor_u64(in);
    row.scope = cursor_u64(in);
    row.at_ms = cursor_u64(in);
    if (in->bad || row.id == 0 || row.floor == 0 || writers_floor(t, row.id) != 0) {
        return ERR_MALFORMED;
    }
    if (row.at_ms < last_ms || row.at_ms > log_time_ms || writers_count(t) == WRITERS_MAX) {
        return ERR_MALFORMED;
    }
    add_writer(t, &row);
    return ERR_OK;
}

/* --- Invariants ---------------------------------------------------------------- */

void writers_verify(const struct writers *t, struct findings *f)
{
    uint64_t count = 0, digest = 0, last_ms = 0;
    struct shares scopes;

    shares_init(&scopes, t->scopes.hash_key);
    for (const struct list *l = t->all.next; l != &t->all; l = l->next) {
        const struct writers_entry *w = writer_of(l);
        const struct share scope = shares_of(&t->scopes, w->row.scope);
        const bool is_oldest = shares_of(&scopes, w->row.scope).count == 0;

        findings_expect(f, w->row.at_ms >= last_ms, "writers: the list is in order of time");
        findings_expect(f, shares_of(&t->by_id, w->row.id).first == w,
                        "writers: each row is in the index");
        findings_expect(f, !is_oldest || (scope.first == w && scope.oldest == w->use),
                        "writers: a scope knows its oldest row");
        shares_add(&scopes, w->row.scope, 1);
        last_ms = w->row.at_ms;
        digest += mix_row(&w->row);
        count++;
    }
    findings_expect(f, count == writers_count(t) && digest == t->digest,
                    "writers: count and digest match the rows");
    findings_expect(f, shares_match(&t->scopes, &scopes),
                    "writers: each scope is charged for its rows");
    shares_fini(&scopes);
}
