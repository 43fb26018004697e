#include "raft_fsm/state/marks.h"

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "raft_fsm/table/siphash.h"

static const uint8_t digest_key[16] = "callsign marks";

void marks_init(struct marks *m)
{
    *m = (struct marks){.count = 1};
}

static void append(struct marks *m, const struct marks_span *s)
{
    if (m->count == MARKS_MAX) {
        m->count--;
        memmove(m->spans, m->spans + 1, m->count * sizeof m->spans[0]);
    }
    m->spans[m->count++] = *s;
}

void marks_begin(struct marks *m, uint64_t mark, uint64_t revision)
{
    struct marks_span *last = &m->spans[m->count - 1];

    CHECK(mark != 0 && revision >= last->after);
    if (last->after == revision) {
        last->mark = mark;
    } else {
        append(m, &(struct marks_span){mark, revision});
    }
}

/* Returns the index of the span that contains `revision`: the last span or the one before it. */
static unsigned current(const struct marks *m, uint64_t revision)
{
    unsigned last = m->count - 1;

    CHECK(revision >= m->spans[last].after);
    if (revision == m->spans[last].after && last > 0) {
        return last - 1;
    }
    return last;
}

uint64_t marks_current(const struct marks *m, uint64_t revision)
{
    return m->spans[current(m, revision)].mark;
}

bool marks_any(const struct marks *m)
{
    return m->spans[m->count - 1].mark != 0;
}

bool marks_cover(const struct marks *m, uint64_t present, uint64_t mark, uint64_t revision)
{
    uint64_t end = present;

    if (revision == 0 || mark == 0) {
        return true;
    }
    for (unsigned i = m->count; i > 0; i--) {
        const struct marks_span *span = &m->spans[i - 1];

        if (span->mark == mark) {
            return revision <= end;
        }
        end = span->after;
    }
    return false;
}

/* --- What is replicated ------------------------------------------------------- */

void marks_keep(const struct marks *m, uint64_t revision, struct marks_kept *ret_kept)
{
    const unsigned at = current(m, revision);

    *ret_kept = (struct marks_kept){.current = m->spans[at]};
    if (at + 1 < m->count) {
        ret_kept->next = m->spans[at + 1];
    }
}

bool marks_kept_any(const struct marks_kept *k)
{
    return k->current.mark != 0 || k->next.mark != 0;
}

uint64_t marks_digest(const struct marks *m, uint64_t revision)
{
    struct marks_kept k;
    uint64_t words[4];

    marks_keep(m, revision, &k);
    words[0] = k.current.mark;
    words[1] = k.current.after;
    words[2] = k.next.mark;
    words[3] = k.next.after;
    if (!marks_kept_any(&k)) {
        return 0;
    }
    return siphash_1_3(digest_key, words, 4, "", 0);
}

void marks_write(const struct marks_kept *k, struct buf *out)
{
    buf_put_u64(out, k->current.mark);
    buf_put_u64(out, k->current.after);
    buf_put_u64(out, k->next.mark);
    buf_put_u64(out, k->next.after);
}

static bool is_valid(const struct marks_kept *k, uint64_t revision)
{
    if (!marks_kept_any(k) || (k->current.mark == 0 && k->current.after != 0)) {
        return false;
    }
    if (k->next.mark == 0) {
        return k->next.after == 0 && k->current.after <= revision;
    }
    return k->next.after == revision && k->current.after < revision;
}

enum err marks_read(struct cursor *in, uint64_t revision, struct marks *ret_marks)
{
    struct marks_kept k = {0};

    k.current.mark = cursor_u64(in);
    k.current.after = cursor_u64(in);
    k.next.mark = cursor_u64(in);
    k.next.after = cursor_u64(in);
    if (in->bad || !is_valid(&k, revision)) {
        return ERR_MALFORMED;
    }
    *ret_marks = (struct marks){.count = 1, .spans = {k.current}};
    if (k.next.mark != 0) {
        append(ret_marks, &k.next);
    }
    return ERR_OK;
}
