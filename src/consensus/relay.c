#include "consensus/relay.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"
#include "consensus/consensus.h"
#include "peer/net.h"

enum {
    /* An idempotent request is sent again after this many retry_ms without a response. */
    ANSWER_RETRIES = 8,
};

/* A frame of this replica that has no response yet. */
struct flight {
    struct list link;
    struct list items; /* ordered by `place`; withdrawn requests are missing */
    uint64_t id;
    uint64_t to;
    uint64_t sent_ms;
    unsigned count;
};

/* --- Frames ---------------------------------------------------------------------- */

/* The table of outcomes ends with 0, which is ERR_OK. */
static uint8_t outcome_to_wire(const struct relay_kind *k, enum err e)
{
    unsigned i = 0;

    while (k->outcomes[i].err != e) {
        CHECK(k->outcomes[i].wire != 0);
        i++;
    }
    return k->outcomes[i].wire;
}

static enum err outcome_from_wire(const struct relay_kind *k, uint8_t wire)
{
    unsigned i = 0;

    while (k->outcomes[i].wire != wire && k->outcomes[i].wire != 0) {
        i++;
    }
    if (k->outcomes[i].wire == wire) {
        return k->outcomes[i].err;
    }
    return k->lost != NULL ? ERR_OUTCOME_UNKNOWN : ERR_NO_LEADER;
}

static void put_count(struct relay *r, unsigned count)
{
    if (!r->kind->single) {
        buf_put_u32(&r->frame, count);
        buf_put_u32(&r->frame, 0);
    }
}

/* Reads the number of requests in a frame. Returns 0 if it is malformed. */
static unsigned take_count(const struct relay *r, struct cursor *in)
{
    uint32_t count = 1, reserved = 0;

    if (!r->kind->single) {
        count = cursor_u32(in);
        reserved = cursor_u32(in);
    }
    if (in->bad || reserved != 0 || count > RELAY_COUNT_MAX) {
        return 0;
    }
    return count;
}

static enum err send_frame(struct relay *r, uint64_t to, enum frame_type type, uint64_t id)
{
    const struct frame f = {
        .type = type, .id = id, .payload = r->frame.data, .payload_len = r->frame.len};

    CHECK(!r->frame.overflow);
    return r->net->send(r->net->impl, to, &f);
}

/* --- Requests of others ------------------------------------------------------------ */

static struct relay_job *job_at(struct relay_batch *b, unsigned pos)
{
    return (struct relay_job *)(void *)((char *)b->jobs + pos * b->relay->kind->job_bytes);
}

static void free_batch(struct relay_batch *b)
{
    free(b->bytes);
    free(b);
}

/* Drops one reference to the batch. Each request holds one, and on_request() holds another. The
 * last release sends the response and frees the batch. */
static void release(struct relay_batch *b)
{
    struct relay *r = b->relay;

    b->left--;
    if (b->left > 0) {
        return;
    }
    buf_reset(&r->frame);
    put_count(r, b->count);
    for (unsigned i = 0; i < b->count; i++) {
        buf_put_u8(&r->frame, outcome_to_wire(r->kind, job_at(b, i)->err));
        r->kind->put_answer(r->owner, job_at(b, i), &r->frame);
    }
    /* If the response cannot be sent, the other replica notices that its link is gone. */
    (void)send_frame(r, b->from, r->kind->result, b->id);
    list_remove(&b->link);
    r->inbound_bytes -= b->memory;
    free_batch(b);
}

void relay_finish(struct relay_job *j, enum err err)
{
    j->err = err;
    release(j->batch);
}

/* Decodes a frame of requests into a new batch. Returns NULL if the frame is malformed. */
static struct relay_batch *decode(struct relay *r, uint64_t from, const struct frame *f)
{
    const struct relay_kind *k = r->kind;
    struct relay_batch *b;
    struct cursor in;
    uint64_t life = 0;
    unsigned count;
    bool valid = true;

    cursor_init(&in, f->payload, f->payload_len);
    if (k->has_life) {
        life = cursor_u64(&in);
    }
    count = take_count(r, &in);
    if (count == 0) {
        return NULL;
    }
    b = mem_zalloc(1, sizeof *b + count * k->job_bytes);
    *b = (struct relay_batch){.relay = r,
                              .from = from,
                              .id = f->id,
                              .life = life,
                              .memory = sizeof *b + count * k->job_bytes + cursor_left(&in),
                              .count = count,
                              .left = count + 1};
    b->bytes = mem_copy(in.at, cursor_left(&in));
    cursor_init(&in, b->bytes, cursor_left(&in));
    for (unsigned i = 0; i < count && valid; i++) {
        job_at(b, i)->batch = b;
        valid = k->take(r->owner, job_at(b, i), i, &in) && !in.bad;
    }
    if (!valid || cursor_left(&in) != 0) {
        free_batch(b);
        return NULL;
    }
    return b;
}

static enum err admit(struct relay *r, const struct relay_batch *b)
{
    if (r->kind->admit != NULL) {
        const enum err e = r->kind->admit(r->owner, b);

        if (e != ERR_OK) {
            return e;
        }
    }
    if (r->inbound_bytes + b->memory > RELAY_INBOUND_BYTES_MAX) {
        return ERR_OVERLOADED;
    }
    if (!consensus_leads(r->consensus)) {
        return ERR_NO_LEADER;
    }
    return ERR_OK;
}

static enum err on_request(struct relay *r, uint64_t from, const struct frame *f)
{
    struct relay_batch *b = decode(r, from, f);
    enum err e;

    if (b == NULL) {
        return ERR_MALFORMED;
    }
    e = admit(r, b);
    if (e == ERR_AGAIN) {
        free_batch(b);
        return ERR_OK;
    }
    list_push_back(&r->inbound, &b->link);
    r->inbound_bytes += b->memory;
    for (unsigned i = 0; i < b->count; i++) {
        if (e == ERR_OK) {
            r->kind->begin(r->owner, job_at(b, i));
        } else {
            relay_finish(job_at(b, i), e);
        }
    }
    release(b);
    return ERR_OK;
}

/* --- Requests of this replica --------------------------------------------------------- */

void relay_submit(struct relay *r, struct relay_item *i)
{
    i->place = 0;
    list_push_back(&r->queue, &i->link);
}

bool relay_take_back(struct relay_item *i)
{
    CHECK(list_linked(&i->link));
    list_remove(&i->link);
    return i->place == 0;
}

/* Writes the first requests of the queue into r->frame, and returns their number. */
static unsigned gather(struct relay *r)
{
    const struct relay_kind *k = r->kind;
    unsigned count = 0, count_max = k->single ? 1 : RELAY_COUNT_MAX;

    buf_reset(&r->frame);
    if (k->has_life) {
        buf_put_u64(&r->frame, r->consensus->life);
    }
    put_count(r, 0);
    for (const struct list *link = r->queue.next; link != &r->queue && count < count_max;
         link = link->next) {
        size_t len = r->frame.len;

        if (!k->put(r->owner, LIST_ENTRY(link, struct relay_item, link), count, &r->frame) ||
            r->frame.len > RELAY_BYTES_MAX) {
            r->frame.len = len;
            break;
        }
        count++;
    }
    if (!k->single) {
        buf_patch_u32(&r->frame, k->has_life ? 8 : 0, count);
    }
    CHECK(count > 0);
    return count;
}

/* Sends one frame. Returns false if the frame was definitely not sent. All requests then stay in
 * the queue. */
static bool send_requests(struct relay *r, uint64_t leader)
{
    unsigned count = gather(r);
    struct flight *t;

    if (send_frame(r, leader, r->kind->request, r->last_id + 1) != ERR_OK) {
        return false;
    }
    t = mem_alloc(sizeof *t);
    r->last_id++;
    *t = (struct flight){.id = r->last_id, .to = leader, .sent_ms = r->turn_ms, .count = count};
    list_init(&t->items);
    for (unsigned place = 1; place <= count; place++) {
        struct list *link = list_pop_front(&r->queue);

        LIST_ENTRY(link, struct relay_item, link)->place = place;
        list_push_back(&t->items, link);
    }
    list_push_back(&r->flights, &t->link);
    r->sent += count;
    return true;
}

/* Frees the flight. Its remaining requests are reported as lost, or queued again if idempotent. */
static void end_flight(struct relay *r, struct flight *t)
{
    list_remove(&t->link);
    while (!list_empty(&t->items)) {
        struct list *link = list_pop_front(&t->items);
        struct relay_item *i = LIST_ENTRY(link, struct relay_item, link);

        if (r->kind->lost != NULL) {
            r->kind->lost(r->owner, i);
        } else {
            relay_submit(r, i);
        }
    }
    free(t);
}

/* A flight is abandoned when no caller waits for it (invariant 3). A flight of idempotent requests
 * is also abandoned when the leader has changed or the response is late. */
static bool should_abandon(const struct relay *r, const struct flight *t, uint64_t leader)
{
    bool late = r->turn_ms - t->sent_ms >= (uint64_t)ANSWER_RETRIES * r->retry_ms;

    return list_empty(&t->items) || (r->kind->lost == NULL && (t->to != leader || late));
}

void relay_flush(struct relay *r, uint64_t leader, uint64_t now_ms)
{
    struct list *link = r->flights.next;
    unsigned unanswered = 0;

    r->turn_ms = now_ms;
    while (link != &r->flights) {
        struct flight *t = LIST_ENTRY(link, struct flight, link);

        link = link->next;
        if (should_abandon(r, t, leader)) {
            end_flight(r, t);
        } else if (t->to == leader) {
            unanswered++;
        }
    }
    if (leader == 0 || (leader == r->refused_by && now_ms - r->refused_ms < r->retry_ms)) {
        return;
    }
    while (!list_empty(&r->queue) && unanswered < RELAY_WINDOW) {
        if (!send_requests(r, leader)) {
            break;
        }
        unanswered++;
    }
}

/* Removes the request at `place` from the flight and returns it. Returns NULL if the request was
 * withdrawn. */
static struct relay_item *take_item(struct flight *t, unsigned place)
{
    struct relay_item *i;

    if (t == NULL || list_empty(&t->items)) {
        return NULL;
    }
    i = LIST_ENTRY(t->items.next, struct relay_item, link);
    if (i->place != place) {
        return NULL;
    }
    list_remove(&i->link);
    return i;
}

/* Reads the response to one request. If it is malformed, returns false and leaves the request
 * in the flight. */
static bool take_answer(struct relay *r, struct flight *t, unsigned place, struct cursor *in)
{
    enum err e = outcome_from_wire(r->kind, cursor_u8(in));
    struct relay_item *i = take_item(t, place);
    bool refused = i != NULL && e == ERR_NO_LEADER;

    if (in->bad || !r->kind->answered(r->owner, refused ? NULL : i, e, in)) {
        if (i != NULL) {
            list_push_front(&t->items, &i->link);
        }
        return false;
    }
    if (refused) {
        r->refused_by = t->to;
        r->refused_ms = r->turn_ms;
        relay_submit(r, i);
    }
    return true;
}

static enum err on_result(struct relay *r, uint64_t from, const struct frame *f)
{
    struct flight *t = NULL; /* stays NULL if the flight was abandoned */
    struct cursor in;
    unsigned count;
    bool valid = true;

    cursor_init(&in, f->payload, f->payload_len);
    count = take_count(r, &in);
    for (struct list *link = r->flights.next; link != &r->flights; link = link->next) {
        struct flight *candidate = LIST_ENTRY(link, struct flight, link);

        if (candidate->id == f->id && candidate->to == from) {
            t = candidate;
        }
    }
    if (count == 0 || (t != NULL && count != t->count)) {
        return ERR_MALFORMED;
    }
    for (unsigned place = 1; place <= count && valid; place++) {
        valid = take_answer(r, t, place, &in);
    }
    if (t != NULL) {
        end_flight(r, t);
    }
    if (!valid || cursor_left(&in) != 0) {
        return ERR_MALFORMED;
    }
    return ERR_OK;
}

void relay_link_down(struct relay *r, uint64_t id)
{
    struct list *link = r->flights.next;

    while (link != &r->flights) {
        struct flight *t = LIST_ENTRY(link, struct flight, link);

        link = link->next;
        if (t->to == id) {
            end_flight(r, t);
        }
    }
}

enum err relay_on_frame(struct relay *r, uint64_t from, const struct frame *f)
{
    if (f->type == r->kind->request) {
        return on_request(r, from, f);
    }
    return on_result(r, from, f);
}

/* --- Lifecycle ------------------------------------------------------------------------- */

void relay_init(struct relay *r, const struct relay_kind *kind, void *owner,
                const struct consensus *consensus, const struct net *net)
{
    /* Frame ids begin at random: answers to frames from before the last restart must not match new
     * ones. */
    *r = (struct relay){.kind = kind,
                        .owner = owner,
                        .consensus = consensus,
                        .net = net,
                        .last_id = consensus->life >> 1};
    list_init(&r->queue);
    list_init(&r->flights);
    list_init(&r->inbound);
    buf_init(&r->frame, FRAME_PAYLOAD_MAX);
}

void relay_fini(struct relay *r)
{
    while (!list_empty(&r->flights)) {
        struct list *link = list_pop_front(&r->flights);

        free(LIST_ENTRY(link, struct flight, link));
    }
    while (!list_empty(&r->inbound)) {
        struct list *link = list_pop_front(&r->inbound);

        free_batch(LIST_ENTRY(link, struct relay_batch, link));
    }
    buf_fini(&r->frame);
}
