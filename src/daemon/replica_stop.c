/*
 * Decides how long a replica keeps serving after SIGTERM. A second signal ends the delay.
 *
 * A replica with many clients is first "leaving": it passes on its leadership, is not ready, and
 * serves until the front has sent its clients to the others.
 *
 * With --stop-wait-s, a voter also waits, before and after that, while another voter is missing,
 * unless there is no quorum anyway or all voters are being stopped. It sends STOP to the others on
 * each beat, and needs a response from each. So of two voters that get the signal together, either
 * both know of the other's signal and the higher id goes first, or one is already leaving when it
 * responds.
 */
#include <inttypes.h>

#include "base/log.h"
#include "daemon/replica_internal.h"

enum {
    STOP_LEVEL = 10,  /* a program of a lower feature level logs STOP as an error */
    OUTAGE_MS = 3000, /* a shorter loss of the quorum does not end the wait */
    COMPLAIN_MS = 30000,
};

/* The payload of STOP. */
enum { IS_RESPONSE = 1, VOTES = 2, SERVES = 4, STOPS = 8 };

/* What is known of the other voters. */
struct stop_tally {
    unsigned voting;  /* connected, and not on probation */
    unsigned staying; /* connected, and not being stopped */
    uint64_t awaited; /* one that is missing or stops first, or 0 */
};

/* --- Reports ------------------------------------------------------------------------- */

static uint8_t own_flags(struct replica *r)
{
    const bool has_signal = r->stop.has_signal;
    const bool is_leaving =
        r->state != RUNNING || r->core.is_leaving || (has_signal && r->config->stop_wait_s == 0);
    uint8_t flags = 0;

    if (probation_over(&r->core.probation)) {
        flags |= VOTES;
    }
    if (r->was_ready && !is_leaving) {
        flags |= SERVES;
    }
    if (has_signal) {
        flags |= STOPS;
    }
    return flags;
}

static void send_flags(struct replica *r, uint64_t to, uint8_t flags)
{
    const struct frame f = {.type = FRAME_STOP, .payload = &flags, .payload_len = sizeof flags};

    (void)peers_send(r->peers, to, &f); /* the request is sent again on the next beat */
}

static struct replica_report *find_report(struct replica *r, uint64_t id)
{
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        if (r->stop.reports[i].id == id) {
            return &r->stop.reports[i];
        }
    }
    return NULL;
}

void replica_forget_report(struct replica *r, uint64_t id)
{
    struct replica_report *report = find_report(r, id);

    if (report != NULL) {
        report->id = 0;
    }
}

enum err replica_on_stop(struct replica *r, uint64_t from, const struct frame *f)
{
    struct replica_report *report = find_report(r, from);

    if (f->payload_len == 0) {
        return ERR_MALFORMED;
    }
    if ((f->payload[0] & IS_RESPONSE) == 0) {
        send_flags(r, from, own_flags(r) | IS_RESPONSE);
    } else if (report == NULL) {
        /* Only a response shows that the sender knows of this replica's signal. */
        report = find_report(r, 0);
    }
    if (report != NULL) {
        *report = (struct replica_report){.id = from, .flags = f->payload[0]};
    }
    return ERR_OK;
}

/* Asks the connected voter `id` for its flags, and returns those that are known so far. */
static uint8_t poll_voter(struct replica *r, uint64_t id)
{
    const struct greeting *g = preamble_find(&r->core.preamble, id);
    const struct replica_report *report = find_report(r, id);

    if (g == NULL || g->level < STOP_LEVEL) {
        return VOTES | SERVES;
    }
    send_flags(r, id, own_flags(r));
    if (report == NULL) {
        return VOTES;
    }
    return report->flags;
}

/* --- Waiting ------------------------------------------------------------------------- */

static void count_voter(struct replica *r, uint64_t id, struct stop_tally *tally)
{
    uint8_t flags;

    if (!peers_connected(r->peers, id)) {
        tally->awaited = id;
        return;
    }
    flags = poll_voter(r, id);
    if ((flags & VOTES) != 0) {
        tally->voting++;
    }
    if (r->core.is_leaving && (flags & STOPS) != 0) {
        return; /* two that are leaving would wait for each other */
    }
    if ((flags & SERVES) == 0) {
        tally->awaited = id;
    }
    if ((flags & STOPS) == 0) {
        tally->staying++;
    } else if (id > r->config->id && r->was_ready) {
        tally->awaited = id; /* if this replica is not ready, the other one waits for it */
    }
}

/* Asks the other voters. Returns one for which this replica has to wait, or 0. */
static uint64_t poll_voters(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    const uint64_t now_ms = uv_now(&r->loop);
    struct stop_tally tally = {0};
    bool votes = false;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (role == RAFT_VOTER && id == r->config->id) {
            votes = probation_over(&r->core.probation);
        } else if (role == RAFT_VOTER) {
            count_voter(r, id, &tally);
        }
    }
    if (!votes) {
        return 0;
    }
    if (tally.voting + 1 <= consensus_voters(c) / 2) {
        const bool is_recent = r->stop.needed_ms != 0 && now_ms - r->stop.needed_ms < OUTAGE_MS;

        return is_recent ? tally.awaited : 0;
    }
    if (tally.staying == 0) {
        return 0;
    }
    r->stop.needed_ms = now_ms;
    return tally.awaited;
}

/* Whether --stop-wait-s lets this replica wait for the voter `awaited`. */
static bool may_wait(struct replica *r, uint64_t awaited)
{
    const uint64_t now_ms = uv_now(&r->loop);

    if (now_ms >= r->stop.latest_ms) {
        log_event(LOG_WARN, "stop_wait_expired", "peer=%" PRIu64 " action=%s", awaited,
                  LOG_Q("start both replicas; the cluster may have no quorum until then"));
        return false;
    }
    if (log_due(&r->stop.logged_ms, now_ms, COMPLAIN_MS)) {
        log_event(LOG_INFO, "stop_waits", "peer=%" PRIu64 " left_ms=%" PRIu64 " why=%s", awaited,
                  r->stop.latest_ms - now_ms,
                  LOG_Q("that voter is not ready, or stops first; a second signal ends the wait"));
    }
    return true;
}

/* --- Leaving ------------------------------------------------------------------------- */

/* Whether this replica can still serve, and the others can do so without it. */
static bool can_clients_move(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    unsigned others = 0;

    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (role == RAFT_VOTER && id != r->config->id && peers_connected(r->peers, id)) {
            others++;
        }
    }
    return others > consensus_voters(c) / 2 && !core_confirm_expired(&r->core);
}

/* Sends the clients away. Returns true while that lasts. */
static bool move_clients(struct replica *r)
{
    const struct replica_front *f = r->front;

    if (!can_clients_move(r)) {
        return false;
    }
    if (r->core.is_leaving) {
        return !f->has_dismissed(f->front);
    }
    if (!f->dismiss(f->front)) {
        return false;
    }
    core_leave(&r->core);
    return true;
}

bool replica_delay_stop(struct replica *r)
{
    if (r->stop.has_signal) {
        return false;
    }
    r->stop.has_signal = true;
    r->stop.latest_ms = uv_now(&r->loop) + (uint64_t)r->config->stop_wait_s * 1000;
    r->stop.waits_for_voters = r->config->stop_wait_s != 0;
    if (r->stop.waits_for_voters && poll_voters(r) != 0) {
        return true;
    }
    return move_clients(r);
}

bool replica_stop_beat(struct replica *r)
{
    uint64_t awaited = 0;

    if (!r->stop.has_signal) {
        return false;
    }
    if (r->stop.waits_for_voters) {
        awaited = poll_voters(r);
    }
    if (awaited != 0) {
        r->stop.waits_for_voters = may_wait(r, awaited);
        return false;
    }
    return !move_clients(r);
}
