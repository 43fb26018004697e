/*
 * Decides how long a replica keeps serving after SIGTERM. A second signal ends the delay.
 *
 * In a rolling restart, the clients of the previous replica may still be moving: first their leases
 * and then their watches. The replica waits until they are done.
 *
 * With --stop-wait-s, a voter also waits while another voter is missing, unless there is no quorum
 * anyway or all voters are being stopped. It sends STOP to the others on each beat, and needs a
 * response from each. So of two voters that get the signal together, either both know of the
 * other's signal and the higher id goes first, or one is already draining when it responds.
 */
#include <inttypes.h>
#include <sys/param.h>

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
    const bool has_signal = r->stop.earliest_ms != 0;
    const bool is_leaving = r->state != RUNNING || (has_signal && r->config->stop_wait_s == 0);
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

bool replica_delay_stop(struct replica *r)
{
    const uint64_t now_ms = uv_now(&r->loop);
    const uint64_t moved_ms = r->link_lost_ms + 2 * (uint64_t)core_spread_ms(&r->core);

    if (r->stop.earliest_ms != 0) {
        return false;
    }
    r->stop.earliest_ms = MAX(now_ms, 1);
    r->stop.latest_ms = now_ms + (uint64_t)r->config->stop_wait_s * 1000;
    if (r->link_lost_ms != 0 && moved_ms > now_ms) {
        r->stop.earliest_ms = moved_ms;
        log_event(LOG_INFO, "stop_delayed", "delay_ms=%" PRIu64 " why=%s", moved_ms - now_ms,
                  LOG_Q("the clients of another replica are still moving"));
        return true;
    }
    if (r->config->stop_wait_s == 0) {
        return false;
    }
    return poll_voters(r) != 0;
}

bool replica_stop_beat(struct replica *r)
{
    const uint64_t now_ms = uv_now(&r->loop);
    uint64_t awaited = 0;

    if (r->stop.earliest_ms == 0) {
        return false;
    }
    if (r->config->stop_wait_s != 0) {
        awaited = poll_voters(r);
    }
    if (now_ms < r->stop.earliest_ms) {
        return false;
    }
    if (awaited == 0) {
        return true;
    }
    if (now_ms >= r->stop.latest_ms) {
        log_event(LOG_WARN, "stop_wait_expired", "peer=%" PRIu64 " action=%s", awaited,
                  LOG_Q("start both replicas; the cluster may have no quorum until then"));
        return true;
    }
    if (log_due(&r->stop.logged_ms, now_ms, COMPLAIN_MS)) {
        log_event(LOG_INFO, "stop_waits", "peer=%" PRIu64 " left_ms=%" PRIu64 " why=%s", awaited,
                  r->stop.latest_ms - now_ms,
                  LOG_Q("that voter is not ready, or stops first; a second signal ends the wait"));
    }
    return false;
}
