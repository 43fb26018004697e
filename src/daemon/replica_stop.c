/*
 * Decides how long a replica keeps serving after SIGTERM. A second signal ends the delay.
 *
 * A replica that delays its stop sends STOP to the other voters on each beat. Their responses say
 * whether they serve, stop too, or are congested.
 *
 * A replica with many clients is first "leaving": it passes on its leadership, is not ready, and
 * serves until the front has sent its clients to the others. That needs a majority that serves
 * without it. The delay must not cause an outage that a prompt exit would have avoided, so without
 * that majority:
 *
 *   another voter got its signal later      exit, so that the restart begins
 *   another voter has delayed its stop      wait equally long: the exits are then as far apart as
 *                                           the signals were
 *   another voter fails during the leaving  keep the quorum until it is back
 *
 * With --stop-wait-s, a voter also waits, before and after that, while another voter is missing,
 * unless there is no quorum anyway or all voters are being stopped. It needs a response from each.
 * So of two voters that get the signal together, either both know of the other's signal and the
 * higher id goes first, or one is already leaving when it responds.
 */
#include <inttypes.h>
#include <sys/param.h>

#include "base/log.h"
#include "daemon/replica_internal.h"

enum {
    OUTAGE_MS = 3000, /* a shorter loss of the quorum does not end the wait */
    COMPLAIN_MS = 30000,
    DELAY_MAX_MS = 27000, /* without --stop-wait-s; the exit may take 8 s more */
    SILENCE_MS = 2000,    /* a voter without a response for this time takes no clients */
};

/* The payload of STOP: flags, and the time since the signal. */
enum { IS_RESPONSE = 1, VOTES = 2, SERVES = 4, STOPS = 8, IS_CONGESTED = 16 };
enum { DELAY_UNIT_MS = 200 };

/* What is known of the other voters. */
struct stop_tally {
    unsigned voting;  /* connected, and not on probation */
    unsigned staying; /* connected, and not being stopped */
    unsigned serving; /* those that can take clients */
    uint64_t awaited; /* one that is missing or stops first, or 0 */
    bool any_silent;  /* connected, but without a recent response */
    bool any_exiting; /* being stopped, and not held back by --stop-wait-s */
    bool any_congested;
    bool self_votes;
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
    if (r->state == RUNNING && r->front->is_congested(r->front->front)) {
        flags |= IS_CONGESTED;
    }
    return flags;
}

static uint64_t own_delay_ms(const struct replica *r)
{
    if (!r->stop.has_signal) {
        return 0;
    }
    return uv_now(&r->loop) - r->stop.signal_ms;
}

static void send_flags(struct replica *r, uint64_t to, uint8_t flags)
{
    const uint64_t delay_ms = MIN(own_delay_ms(r), DELAY_MAX_MS);
    const uint8_t payload[] = {flags, (uint8_t)(delay_ms / DELAY_UNIT_MS)};
    const struct frame f = {.type = FRAME_STOP, .payload = payload, .payload_len = sizeof payload};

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

/* Returns the longest time by which another replica has recently delayed its stop. */
static uint64_t peer_delay_ms(const struct replica *r)
{
    if (uv_now(&r->loop) >= r->stop.peer_delay_expiry_ms) {
        return 0;
    }
    return r->stop.peer_delay_ms;
}

static void note_peer_delay(struct replica *r, uint64_t delay_ms)
{
    r->stop.peer_delay_ms = MAX(peer_delay_ms(r), delay_ms);
    r->stop.peer_delay_expiry_ms = uv_now(&r->loop) + DELAY_MAX_MS;
}

enum err replica_on_stop(struct replica *r, uint64_t from, const struct frame *f)
{
    struct replica_report *report = find_report(r, from);

    if (f->payload_len < 2) {
        return ERR_MALFORMED;
    }
    if (f->payload[1] != 0) {
        note_peer_delay(r, (uint64_t)f->payload[1] * DELAY_UNIT_MS);
    }
    if ((f->payload[0] & IS_RESPONSE) == 0) {
        send_flags(r, from, own_flags(r) | IS_RESPONSE);
    } else if (report == NULL) {
        /* Only a response shows that the sender knows of this replica's signal. */
        report = find_report(r, 0);
    }
    if (report != NULL) {
        report->id = from;
        report->flags = f->payload[0];
        report->expiry_ms = uv_now(&r->loop) + SILENCE_MS;
    }
    return ERR_OK;
}

/* Asks the connected voter `id` for its report, and returns what is known so far. */
static struct replica_report poll_voter(struct replica *r, uint64_t id)
{
    const struct replica_report *report = find_report(r, id);

    send_flags(r, id, own_flags(r));
    if (report == NULL) {
        return (struct replica_report){.flags = VOTES};
    }
    return *report;
}

static void count_for_leaving(const struct replica *r, const struct replica_report *report,
                              struct stop_tally *tally)
{
    if (uv_now(&r->loop) >= report->expiry_ms) {
        tally->any_silent = true;
    } else if ((report->flags & SERVES) != 0) {
        tally->serving++;
        if ((report->flags & IS_CONGESTED) != 0) {
            tally->any_congested = true;
        }
    } else if ((report->flags & STOPS) != 0) {
        tally->any_exiting = true;
    }
}

static void count_for_waiting(const struct replica *r, uint64_t id, uint8_t flags,
                              struct stop_tally *tally)
{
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

static struct stop_tally poll_voters(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    struct stop_tally tally = {0};

    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (role != RAFT_VOTER) {
            continue;
        }
        if (id == r->config->id) {
            tally.self_votes = probation_over(&r->core.probation);
        } else if (peers_connected(r->peers, id)) {
            const struct replica_report report = poll_voter(r, id);

            count_for_leaving(r, &report, &tally);
            count_for_waiting(r, id, report.flags, &tally);
        } else {
            tally.awaited = id;
        }
    }
    return tally;
}

static bool is_majority(const struct replica *r, unsigned voters)
{
    return voters > consensus_voters(&r->core.consensus) / 2;
}

/* --- Waiting ------------------------------------------------------------------------- */

/* Returns a voter for which this replica has to wait with --stop-wait-s, or 0. */
static uint64_t choose_awaited(struct replica *r, const struct stop_tally *tally)
{
    const uint64_t now_ms = uv_now(&r->loop);

    if (!r->stop.waits_for_voters || !tally->self_votes) {
        return 0;
    }
    if (!is_majority(r, tally->voting + 1)) {
        const bool is_recent = r->stop.needed_ms != 0 && now_ms - r->stop.needed_ms < OUTAGE_MS;

        return is_recent ? tally->awaited : 0;
    }
    if (tally->staying == 0) {
        return 0;
    }
    r->stop.needed_ms = now_ms;
    return tally->awaited;
}

static void log_wait(struct replica *r, uint64_t awaited, uint64_t until_ms)
{
    const uint64_t now_ms = uv_now(&r->loop);

    if (log_due(&r->stop.logged_ms, now_ms, COMPLAIN_MS)) {
        log_event(LOG_INFO, "stop_waits", "peer=%" PRIu64 " left_ms=%" PRIu64 " why=%s", awaited,
                  until_ms - now_ms,
                  LOG_Q("that voter is not ready, or stops first; a second signal ends the wait"));
    }
}

/* Whether --stop-wait-s lets this replica wait for the voter `awaited`. */
static bool may_wait(struct replica *r, uint64_t awaited)
{
    const uint64_t latest_ms = r->stop.signal_ms + (uint64_t)r->config->stop_wait_s * 1000;

    if (uv_now(&r->loop) >= latest_ms) {
        log_event(LOG_WARN, "stop_wait_expired", "peer=%" PRIu64 " action=%s", awaited,
                  LOG_Q("start both replicas; the cluster may have no quorum until then"));
        return false;
    }
    log_wait(r, awaited, latest_ms);
    return true;
}

/* --- Leaving ------------------------------------------------------------------------- */

/* Sends the clients away. Returns true while that lasts. */
static bool move_clients(struct replica *r)
{
    const struct replica_front *f = r->front;

    if (r->core.is_leaving) {
        return !f->has_dismissed(f->front);
    }
    if (!f->has_crowd(f->front)) {
        return false;
    }
    core_leave(&r->core);
    f->dismiss(f->front);
    return true;
}

/* Whether an exit would end the quorum because a stop was delayed: see the table above. */
static bool must_keep_quorum(const struct replica *r, const struct stop_tally *tally)
{
    if (!tally->self_votes || !is_majority(r, tally->voting + 1)) {
        return false;
    }
    if (own_delay_ms(r) < peer_delay_ms(r)) {
        return true;
    }
    return r->core.is_leaving && !tally->any_exiting;
}

/* Returns true while the replica keeps serving for another reason than --stop-wait-s. */
static bool continue_delay(struct replica *r, const struct stop_tally *tally)
{
    if (uv_now(&r->loop) >= r->stop.exit_ms || core_confirm_expired(&r->core)) {
        return false;
    }
    if (is_majority(r, tally->serving)) {
        return move_clients(r);
    }
    if (must_keep_quorum(r, tally)) {
        if (tally->awaited != 0 && !tally->any_silent) {
            log_wait(r, tally->awaited, r->stop.exit_ms);
        }
        return true;
    }
    if (tally->any_silent && own_delay_ms(r) < SILENCE_MS) {
        return r->front->has_crowd(r->front->front); /* the first responses decide */
    }
    return false;
}

bool replica_delay_stop(struct replica *r)
{
    struct stop_tally tally;

    if (r->stop.has_signal) {
        return false;
    }
    r->stop.has_signal = true;
    r->core.has_stop_signal = true;
    r->stop.signal_ms = uv_now(&r->loop);
    r->stop.exit_ms = r->stop.signal_ms + DELAY_MAX_MS;
    r->stop.waits_for_voters = r->config->stop_wait_s != 0;
    tally = poll_voters(r);
    if (choose_awaited(r, &tally) != 0) {
        return true;
    }
    return continue_delay(r, &tally);
}

bool replica_stop_beat(struct replica *r)
{
    struct stop_tally tally;
    uint64_t awaited;

    if (!r->stop.has_signal) {
        return false;
    }
    tally = poll_voters(r);
    r->front->throttle(r->front->front, tally.any_congested || !is_majority(r, tally.serving));
    awaited = choose_awaited(r, &tally);
    if (awaited != 0) {
        r->stop.waits_for_voters = may_wait(r, awaited);
        r->stop.exit_ms = uv_now(&r->loop) + DELAY_MAX_MS;
        return false;
    }
    return !continue_delay(r, &tally);
}
