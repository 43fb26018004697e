#include "membership/consent.h"

#include "base/buf.h"
#include "base/check.h"
#include "consensus/consensus.h"
#include "peer/frame.h"
#include "peer/net.h"
#include "raft_fsm/feature.h"
#include "raft_fsm/registry/registry.h"

/* A leader ends a consent that it has not needed for this many retry intervals. */
enum { NEEDED_RETRIES = 8 };
enum { FRAME_BYTES_MAX = 16, WRITE_AGAIN_MS = 10000 };

static uint64_t now(const struct consent *x)
{
    return x->config.now_ms(x->config.data);
}

void consent_init(struct consent *x, const struct consent_config *config,
                  const struct consent_note *note)
{
    *x = (struct consent){.config = *config, .note = *note};
}

bool consent_applies(const struct consent *x)
{
    return registry_has(x->config.consensus->fsm.registry, FEATURE_TWO_VOTERS);
}

/* --- The note ------------------------------------------------------------------------- */

void consent_put_note(struct buf *out, const struct consent_note *n)
{
    buf_put_u64(out, n->configuration);
    buf_put_u8(out, n->agreed);
    buf_put_u64(out, n->term);
    buf_put_u64(out, n->round);
    buf_put_u64(out, n->since);
}

enum err consent_take_note(const void *bytes, size_t len, struct consent_note *ret)
{
    struct consent_note n = {.found = true};
    struct cursor c;

    cursor_init(&c, bytes, len);
    n.configuration = cursor_u64(&c);
    n.agreed = cursor_u8(&c) != 0;
    n.term = cursor_u64(&c);
    n.round = cursor_u64(&c);
    n.since = cursor_u64(&c);
    if (c.bad || cursor_left(&c) != 0) {
        return ERR_STORAGE;
    }
    *ret = n;
    return ERR_OK;
}

bool consent_is_whole(const struct consent *x)
{
    const struct consent_note *n = &x->note;

    return n->found && (!n->agreed || consensus_stored_term(x->config.consensus) > n->term);
}

static void note_configuration(struct consent *x)
{
    uint64_t index = consensus_committed_configuration_index(x->config.consensus);
    struct consent_note *n = &x->note;

    if (!consent_applies(x) || (n->found && index <= n->configuration)) {
        return;
    }
    n->found = true;
    n->configuration = index;
    n->agreed = n->agreed && index <= n->since;
    x->changed = true;
}

/* --- The voter that is asked ------------------------------------------------------------ */

static void send(const struct consent *x, uint64_t to, enum frame_type type, uint64_t round)
{
    struct frame f = {.type = type, .id = round};
    struct buf b;

    buf_init(&b, FRAME_BYTES_MAX);
    if (type == FRAME_CONSENT) {
        buf_put_u64(&b, x->term);
        buf_put_u8(&b, x->agrees);
    } else {
        buf_put_u64(&b, x->note.term);
    }
    f.payload = b.data;
    f.payload_len = b.len;
    /* If the frame cannot be sent, the leader asks again. */
    (void)x->config.net->send(x->config.net->impl, to, &f);
    buf_fini(&b);
}

/* Frames may arrive in a different order. A request that is older than the note is ignored. */
static void on_question(struct consent *x, uint64_t from, const struct consent_note *asked)
{
    struct consent_note *n = &x->note;

    if (asked->term < n->term || (asked->term == n->term && asked->round < n->round) ||
        asked->term < consensus_term(x->config.consensus)) {
        return;
    }
    if (asked->term != n->term || asked->round != n->round) {
        n->found = true;
        n->agreed = asked->agreed;
        n->term = asked->term;
        n->round = asked->round;
        n->since = consensus_configuration_index(x->config.consensus);
        x->changed = true;
    }
    x->asker = from;
    x->asker_round = asked->round;
}

enum err consent_on_frame(struct consent *x, uint64_t from, const struct frame *f)
{
    struct consent_note asked = {.round = f->id};
    struct cursor c;

    cursor_init(&c, f->payload, f->payload_len);
    asked.term = cursor_u64(&c);
    if (f->type == FRAME_CONSENT) {
        asked.agreed = cursor_u8(&c) != 0;
    }
    if (c.bad || cursor_left(&c) != 0) {
        return ERR_MALFORMED;
    }
    if (f->type == FRAME_CONSENT) {
        on_question(x, from, &asked);
    } else if (x->other == from && x->term == asked.term && x->round == asked.round) {
        x->answered = true;
    }
    return ERR_OK;
}

/* --- The leader ------------------------------------------------------------------------- */

static void ask(struct consent *x)
{
    x->asked_ms = now(x);
    send(x, x->other, FRAME_CONSENT, x->round);
}

static void ask_for(struct consent *x, bool agrees)
{
    x->agrees = agrees;
    x->answered = false;
    x->round++;
    ask(x);
}

bool consent_given(struct consent *x, uint64_t other)
{
    uint64_t configuration = consensus_configuration_index(x->config.consensus);
    uint64_t term = consensus_term(x->config.consensus);

    CHECK(other != x->config.id);
    if (!consent_applies(x)) {
        return true;
    }
    if (!consensus_may_change(x->config.consensus)) {
        return false; /* the other voter may not have the last change yet */
    }
    x->needed_ms = now(x);
    if (x->other != other || x->term != term || x->configuration != configuration || !x->agrees) {
        x->other = other;
        x->term = term;
        x->configuration = configuration;
        ask_for(x, true);
    }
    return x->answered;
}

/* Whether the other voter has everything that was committed, including the last change. */
static bool is_settled(const struct consent *x)
{
    const struct consensus *c = x->config.consensus;

    return consensus_may_change(c) &&
           consensus_match_index(c, x->other) >= consensus_commit_index(c);
}

static void lead(struct consent *x)
{
    const struct consensus *c = x->config.consensus;

    if (!consensus_leads_for_sure(c) || consensus_term(c) != x->term ||
        !consensus_is_voter(c, x->other) || (x->answered && !x->agrees)) {
        x->other = 0;
        return;
    }
    if (x->agrees && is_settled(x) &&
        now(x) - x->needed_ms >= (uint64_t)NEEDED_RETRIES * x->config.retry_ms) {
        ask_for(x, false);
    } else if (!x->answered && now(x) - x->asked_ms >= x->config.retry_ms) {
        ask(x);
    }
}

void consent_turn(struct consent *x)
{
    note_configuration(x);
    if (x->changed && now(x) >= x->write_ms) {
        if (x->config.write_note(x->config.data, &x->note) == ERR_OK) {
            x->changed = false;
            x->write_ms = 0;
        } else {
            x->write_ms = now(x) + WRITE_AGAIN_MS;
        }
    }
    if (x->asker != 0 && !x->changed) {
        send(x, x->asker, FRAME_CONSENT_RESULT, x->asker_round);
        x->asker = 0;
    }
    if (x->other != 0) {
        lead(x);
    }
}
