/*
 * Reads the wall clocks of the other members, and gives the time of the cluster (trust/clocks.h) to
 * the HTTP threads.
 *
 *   CLOCK          id: when it was sent, on the clock of base/clock.h; no payload
 *   CLOCK_RESULT   the same id; u64 milliseconds since 1970
 *
 * A reading is kept relative to this replica's clock of base/clock.h. So a jump of the wall clock
 * here does not change what is known of the others.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "base/log.h"
#include "daemon/replica_internal.h"
#include "peer/frame.h"

enum {
    ASK_MS = 1000,
    ROUND_TRIP_MAX_MS = 4000, /* a reading is wrong by up to half of its round trip */
    READING_LIFE_MS = 30000,
    DIFFERS_MS = 10000, /* a clock offset this large is logged */
    COMPLAIN_MS = 60000,
};

/* Limit for a reported time, after the year 9999. It keeps all differences within int64_t. */
#define WALL_MAX_MS (UINT64_C(1) << 48)

_Static_assert((int)CONSENSUS_MEMBERS_MAX <= (int)CLOCKS_MAX, "each voter has a reading");

static int64_t own_base_ms(void)
{
    return (int64_t)clock_wall_ms() - (int64_t)clock_now_ms();
}

bool replica_can_tell(const struct replica *r, uint64_t id)
{
    return id != r->config->id && peers_connected(r->peers, id);
}

/* Returns the clock reading of member `id`, or NULL if it is missing or too old. */
static const struct replica_reading *find_reading(const struct replica *r, uint64_t id)
{
    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        const struct replica_reading *reading = &r->clocks.readings[i];

        if (reading->id == id && clock_now_ms() - reading->taken_ms < READING_LIFE_MS) {
            return reading;
        }
    }
    return NULL;
}

/* Returns the slot for a new reading of `id`: its previous slot, or else the oldest one. */
static struct replica_reading *choose_slot(struct replica *r, uint64_t id)
{
    struct replica_reading *oldest = &r->clocks.readings[0];

    for (unsigned i = 0; i < CONSENSUS_MEMBERS_MAX; i++) {
        struct replica_reading *reading = &r->clocks.readings[i];

        if (reading->id == id) {
            return reading;
        }
        if (reading->taken_ms < oldest->taken_ms) {
            oldest = reading;
        }
    }
    return oldest;
}

/* --- The time of the cluster --------------------------------------------------------- */

/* Collects the clock readings of the voters. */
static void collect_readings(const struct replica *r, struct clocks_readings *ret_readings)
{
    const struct consensus *c = &r->core.consensus;

    *ret_readings = (struct clocks_readings){.own_ms = own_base_ms()};
    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);
        const struct replica_reading *reading = find_reading(r, id);

        if (role != RAFT_VOTER) {
            continue;
        }
        ret_readings->voters++;
        if (reading != NULL) {
            ret_readings->bases_ms[ret_readings->count++] = reading->base_ms;
        } else if (id == r->config->id) {
            ret_readings->bases_ms[ret_readings->count++] = ret_readings->own_ms;
        }
    }
}

void replica_update_time(struct replica *r)
{
    struct clocks *time = &r->clocks.time;
    struct clocks_readings readings;
    int64_t ahead_ms;

    collect_readings(r, &readings);
    clocks_update(time, &readings, clock_now_ms());
    service_set_time(r->service, time->base_ms, time->is_agreed);
    ahead_ms = readings.own_ms - time->base_ms;
    if (llabs(ahead_ms) >= DIFFERS_MS &&
        log_due(&r->clocks.logged_ms, uv_now(&r->loop), COMPLAIN_MS)) {
        log_event(LOG_WARN, "clock_differs", "ahead_s=%" PRId64 " action=%s", ahead_ms / 1000,
                  LOG_Q("set the clock of this machine; until then, this replica uses the time of "
                        "the other replicas"));
    }
}

uint64_t replica_time_s(const struct replica *r)
{
    return clocks_time_s(&r->clocks.time, clock_now_ms());
}

bool replica_clock_offset(const struct replica *r, uint64_t id, int64_t *ret_offset_ms)
{
    const struct replica_reading *reading = find_reading(r, id);

    if (reading == NULL) {
        return false;
    }
    *ret_offset_ms = reading->base_ms - own_base_ms();
    return true;
}

/* --- Frames -------------------------------------------------------------------------- */

static void send_time(struct replica *r, uint64_t to, uint64_t id)
{
    struct buf payload;
    struct frame f = {.type = FRAME_CLOCK_RESULT, .id = id};

    buf_init(&payload, sizeof(uint64_t));
    buf_put_u64(&payload, clock_wall_ms());
    f.payload = payload.data;
    f.payload_len = payload.len;
    (void)peers_send(r->peers, to, &f); /* if this fails, the peer retries */
    buf_fini(&payload);
}

static enum err take_reading(struct replica *r, uint64_t from, const struct frame *f)
{
    const uint64_t now_ms = clock_now_ms();
    struct cursor in;
    uint64_t wall_ms, middle_ms;

    cursor_init(&in, f->payload, f->payload_len);
    wall_ms = cursor_u64(&in);
    if (in.bad || wall_ms > WALL_MAX_MS) {
        return ERR_MALFORMED;
    }
    if (f->id > now_ms || now_ms - f->id > ROUND_TRIP_MAX_MS) {
        return ERR_OK;
    }
    middle_ms = f->id + (now_ms - f->id) / 2;
    *choose_slot(r, from) = (struct replica_reading){
        .id = from, .base_ms = (int64_t)wall_ms - (int64_t)middle_ms, .taken_ms = now_ms};
    replica_update_time(r);
    return ERR_OK;
}

enum err replica_on_clock(struct replica *r, uint64_t from, const struct frame *f)
{
    if (r->state != RUNNING) {
        return ERR_OK;
    }
    if (f->type == FRAME_CLOCK_RESULT) {
        return take_reading(r, from, f);
    }
    send_time(r, from, f->id);
    return ERR_OK;
}

/* A member without a reading is asked on each beat, because requests may wait for its time. */
void replica_clocks_beat(struct replica *r)
{
    const struct consensus *c = &r->core.consensus;
    const struct frame request = {.type = FRAME_CLOCK, .id = clock_now_ms()};
    const bool is_due = request.id - r->clocks.asked_ms >= ASK_MS;

    if (r->state != RUNNING) {
        return;
    }
    if (is_due) {
        r->clocks.asked_ms = request.id;
    }
    for (unsigned i = 0; i < consensus_members(c); i++) {
        int role;
        const uint64_t id = consensus_member(c, i, &role);

        if (!replica_can_tell(r, id)) {
            continue;
        }
        if (is_due || find_reading(r, id) == NULL) {
            (void)peers_send(r->peers, id, &request);
        }
    }
    replica_update_time(r);
}
