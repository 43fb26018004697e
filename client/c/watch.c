/*
 * Reads the event stream of a replica, and of the next one if that fails.
 *
 *     connecting -> following   the first event -> on_event
 *     following  -> connecting  the stream ends, sends no event for too long, or sends
 *                               an invalid one
 *     connecting -> connecting  no endpoint answers: pauses, and reports it once
 *     connecting -> over        no endpoint can serve the watch
 *
 * A replica ends its streams if it is not up to date, and sends a ping every second otherwise. So a
 * stream that is silent for 3 s is left (channel.h). The next replica gets only a short time to
 * begin, which doubles after each pass over all addresses. Learned endpoints and former members
 * are tried during the pauses, as soon as a scout has reached them (tour.h).
 *
 * `place` is the id of the last event that had one, until a reset. Without a place, a new
 * stream begins with all current names again, after a reset. Changes are reported in the
 * order of their revisions: a change that is not after `place` is an error of the server.
 *
 * Only the last event of a revision has an id. So if a stream ends before it, the next one begins
 * with the events of that revision that were reported already, and they are skipped. All replicas
 * have the same history, so these are the same events in the same order.
 */
#include "client/c/watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/thread.h"
#include "client/c/base64.h"
#include "client/c/call.h"
#include "client/c/cluster_switch.h"
#include "client/c/local/local.h"
#include "client/c/mark.h"
#include "client/c/mirror/mirror.h"
#include "client/c/net/members/scouts.h"
#include "client/c/net/members/tour.h"
#include "client/c/net/sse.h"

enum {
    IDLE_MS = 15000,     /* replicas send a bookmark every 5 s */
    BEGIN_MAX_MS = 4000, /* a replica begins a stream, or refuses it, within 3 s by default */
    YIELD_MAX_MS = 200,  /* after a stream has broken, heartbeats reconnect first */
};

struct event_stream {
    struct watch *watch;
    struct tour tour;
    size_t index;       /* the endpoint of the last attempt */
    unsigned switches;  /* those of the handle before `place` */
    bool is_foreign;    /* this stream has turned out to be of another cluster */
    uint64_t resume_ms; /* the end of the pause before the next attempt */
    uint64_t broken_ms; /* when the last stream ended, or the watch began */
    bool has_bytes;     /* the body of this response has begun */
    struct sse sse;
    struct callsign_event event; /* the event that is being processed */
    struct json_doc doc;
    struct text_buf value; /* the bytes of `event` */
    bool has_place;
    uint64_t place;    /* revision to continue after */
    uint64_t mark;     /* history mark of `place`; 0: not known */
    uint64_t part;     /* the revision of the last event */
    size_t part_sent;  /* events of revision `part` received on this connection */
    size_t part_told;  /* events of `part` reported; both are 0 after its last event */
    uint64_t event_ms; /* when the last event arrived, or connecting began */
    bool listing;      /* current names are sent, until SYNCED */
    bool told;         /* events were reported on this connection */
    bool ended;        /* the callback ended the watch */
    bool malformed;    /* the stream had an invalid event */
    bool connected;    /* this connection sent an event */
    bool loss_told;
    bool was_admitted; /* a replica has accepted a token of this watch */
    size_t failures;   /* successive attempts without an event */
    size_t denials;    /* failures since a 401 or 403; 0 once the token is accepted */
    struct callsign_answer denial;
    size_t lost;    /* successive addresses without an event */
    size_t strange; /* successive endpoints that are not replicas */
    size_t guarded; /* successive endpoints that may not receive the token */
};

void watch_init(struct watch *w, struct callsign *c, const struct callsign_watch *wanted,
                struct callsign_answer *answer)
{
    *w = (struct watch){.c = c, .wanted = wanted, .answer = answer, .idle_ms = IDLE_MS};
    w->trouble = &w->own_trouble;
    (void)pthread_mutex_init(&w->lock, NULL);
    thread_cond_init(&w->wake);
}

void watch_fini(struct watch *w)
{
    (void)pthread_cond_destroy(&w->wake);
    (void)pthread_mutex_destroy(&w->lock);
}

void watch_stop(void *data)
{
    struct watch *w = data;

    atomic_store(&w->stopping, true);
    (void)pthread_mutex_lock(&w->lock);
    if (w->channel != NULL) {
        channel_interrupt(w->channel);
    }
    (void)pthread_cond_broadcast(&w->wake);
    (void)pthread_mutex_unlock(&w->lock);
    if (w->c->local != NULL) {
        local_wake(w->c->local);
    }
}

/* --- Events ------------------------------------------------------------------- */

bool watch_tell(const struct watch *w, const struct callsign_event *event)
{
    const struct callsign *c = w->c;

    /* Mirrors must not lag behind this event. RESET and DISCONNECTED repeat an old revision. */
    if (!c->is_inner && event->kind != CALLSIGN_EVENT_RESET &&
        event->kind != CALLSIGN_EVENT_DISCONNECTED) {
        mirror_raise(call_seen(c), event->revision);
    }
    return w->on_event(w->data, event);
}

static bool tell(struct event_stream *s)
{
    bool continues = watch_tell(s->watch, &s->event);

    s->ended = !continues;
    return continues;
}

/* Reports an event that has no details. */
static bool tell_kind(struct event_stream *s, enum callsign_event_kind kind)
{
    s->event.kind = kind;
    s->event.has_previous = false;
    s->event.is_last = false;
    s->event.revision = s->place;
    s->event.mark = s->mark;
    return tell(s);
}

static enum callsign_event_kind kind_of(const char *type)
{
    static const struct {
        const char *type;
        enum callsign_event_kind kind;
    } table[] = {
        {"put", CALLSIGN_EVENT_PUT},
        {"remove", CALLSIGN_EVENT_REMOVE},
        {"node_down", CALLSIGN_EVENT_NODE_DOWN},
        {"node_up", CALLSIGN_EVENT_NODE_UP},
        {"node_changed", CALLSIGN_EVENT_NODE_CHANGED},
        {"set", CALLSIGN_EVENT_SET},
        {"unset", CALLSIGN_EVENT_UNSET},
        {"bookmark", CALLSIGN_EVENT_BOOKMARK},
        {"reset", CALLSIGN_EVENT_RESET},
        {"synced", CALLSIGN_EVENT_SYNCED},
    };

    for (size_t i = 0; i < sizeof(table) / sizeof(table[0]); i++) {
        if (strcmp(type, table[i].type) == 0) {
            return table[i].kind;
        }
    }
    return (enum callsign_event_kind)0;
}

/* Old replicas send no mark. */
static uint64_t parse_mark(const struct json_doc *doc)
{
    char text[MARK_MAX];
    uint64_t mark = 0;

    if (json_doc_string(doc, 0, "mark", text, sizeof(text))) {
        (void)mark_parse(text, strlen(text), &mark);
    }
    return mark;
}

static bool parse_contents(struct event_stream *s)
{
    struct callsign_event *e = &s->event;

    text_clear(&s->value);
    if (e->kind == CALLSIGN_EVENT_SET &&
        !base64_read(&s->doc, json_doc_member(&s->doc, 0, "value"), &s->value)) {
        return false;
    }
    e->value = text_string(&s->value);
    e->value_size = s->value.len;
    return true;
}

static bool parse_value_event(struct event_stream *s)
{
    struct callsign_event *e = &s->event;

    if (!s->watch->keys_only && !parse_contents(s)) {
        return false;
    }
    e->entry = (struct callsign_entry){.revision = e->revision};
    return json_doc_u64(&s->doc, 0, "env_id", &e->entry.env_id) &&
           json_doc_string(&s->doc, 0, "key", e->entry.name, sizeof(e->entry.name));
}

static bool parse_event(struct event_stream *s)
{
    struct callsign_event *e = &s->event;
    unsigned previous = json_doc_member(&s->doc, 0, "previous");

    e->has_previous = previous != JSON_DOC_NONE;
    e->mark = parse_mark(&s->doc);
    e->time[0] = e->cause[0] = e->by[0] = '\0';
    (void)json_doc_string(&s->doc, 0, "time", e->time, sizeof(e->time));
    (void)json_doc_string(&s->doc, 0, "cause", e->cause, sizeof(e->cause));
    (void)json_doc_string(&s->doc, 0, "by", e->by, sizeof(e->by));
    if (!json_doc_u64(&s->doc, 0, "revision", &e->revision) ||
        (e->has_previous &&
         (!json_doc_u64(&s->doc, previous, "node_id", &e->previous_node_id) ||
          !json_doc_u64(&s->doc, previous, "process_id", &e->previous_process_id) ||
          !json_doc_u64(&s->doc, previous, "revision", &e->previous_revision)))) {
        return false;
    }
    switch (e->kind) {
    case CALLSIGN_EVENT_PUT:
        return call_parse_entry(&s->doc, 0, &e->entry);
    case CALLSIGN_EVENT_REMOVE:
        e->entry.node_id = 0;
        e->entry.process_id = 0;
        e->entry.revision = e->revision;
        return json_doc_u64(&s->doc, 0, "env_id", &e->entry.env_id) &&
               json_doc_string(&s->doc, 0, "name", e->entry.name, sizeof(e->entry.name));
    case CALLSIGN_EVENT_SET:
    case CALLSIGN_EVENT_UNSET:
        return parse_value_event(s);
    case CALLSIGN_EVENT_NODE_DOWN:
        return json_doc_u64(&s->doc, 0, "node_id", &e->node_id) &&
               json_doc_u64(&s->doc, 0, "removed", &e->removed);
    case CALLSIGN_EVENT_NODE_UP:
        e->removed = 0;
        return json_doc_u64(&s->doc, 0, "node_id", &e->node_id);
    case CALLSIGN_EVENT_NODE_CHANGED:
        e->removed = 0;
        return json_doc_u64(&s->doc, 0, "node_id", &e->node_id) &&
               json_doc_string(&s->doc, 0, "address", e->address, sizeof(e->address));
    default:
        return true;
    }
}

/* Whether the event is valid here: its name matches the watch, its id is its revision, and it is
 * newer than the revision that the watch has reached. */
static bool belongs(const struct event_stream *s, const char *id)
{
    const struct callsign_event *e = &s->event;
    uint64_t revision;

    if ((e->kind == CALLSIGN_EVENT_PUT || e->kind == CALLSIGN_EVENT_REMOVE) &&
        !watch_accepts_name(s->watch->wanted, e->entry.env_id, e->entry.name)) {
        return false;
    }
    if (id != NULL && (!decimal_parse(id, strlen(id), &revision) || revision != e->revision)) {
        return false;
    }
    if (s->listing || e->kind == CALLSIGN_EVENT_RESET) {
        return true;
    }
    if (e->kind == CALLSIGN_EVENT_BOOKMARK) {
        return e->revision >= s->place;
    }
    return e->revision > s->place;
}

/* Whether the event was reported already, over a connection that ended before the last event of the
 * revision. */
static bool is_repeated(struct event_stream *s, bool is_last)
{
    bool repeated;

    if (s->listing || s->event.revision != s->part) {
        s->part = s->event.revision;
        s->part_sent = 0;
        s->part_told = 0;
    }
    s->part_sent++;
    repeated = s->part_sent <= s->part_told;
    if (!repeated) {
        s->part_told++;
    }
    if (is_last) {
        s->part_sent = 0;
        s->part_told = 0;
    }
    return repeated;
}

/* The next stream begins with the whole state, after a reset. */
static void forget_place(struct event_stream *s)
{
    s->told |= s->has_place;
    s->has_place = false;
    s->place = 0;
    s->mark = 0;
}

/* Takes a list of members, which may be "". Returns false if the stream does not count. */
static bool admit_stream(struct event_stream *s, const char *members)
{
    struct transport *t = s->watch->c->transport;

    s->is_foreign = !transport_admits(t, s->tour.set, members);
    if (!s->is_foreign) {
        transport_learn(t, s->tour.set, s->index, members);
    } else if (s->told) {
        forget_place(s);
    }
    return !s->is_foreign;
}

static bool on_sse(void *data, const struct sse_event *event)
{
    struct event_stream *s = data;
    bool continues = true;

    if (strcmp(event->type, "members") == 0) {
        return admit_stream(s, event->data);
    }
    if (!admit_stream(s, "")) {
        return false;
    }
    s->event.kind = kind_of(event->type);
    if (s->event.kind == 0) {
        return true; /* an event of a later version */
    }
    if (!json_doc_read(&s->doc, event->data, strlen(event->data)) || !parse_event(s) ||
        !belongs(s, event->id)) {
        s->malformed = true;
        return false;
    }
    s->connected = true;
    s->loss_told = false;
    s->was_admitted = true;
    trouble_recover(s->watch->trouble);
    s->told = true;
    s->event.is_last = event->id != NULL;
    if (s->event.kind == CALLSIGN_EVENT_RESET) {
        s->listing = true;
        s->has_place = false; /* the current names must be read again */
    } else if (s->event.kind == CALLSIGN_EVENT_SYNCED) {
        s->listing = false;
    }
    if (event->id != NULL) {
        s->place = s->event.revision;
        s->mark = s->event.mark;
        s->has_place = true;
    }
    if (!is_repeated(s, event->id != NULL) && watch_knows(s->watch->wanted, s->event.kind)) {
        continues = tell(s);
    }
    s->event_ms = clock_now_ms(); /* the callback may have taken long */
    return continues;
}

/* --- Connections -------------------------------------------------------------- */

static bool admit_header(struct event_stream *s)
{
    const struct channel_answer *from = channel_answer(s->watch->channel);

    return admit_stream(s, text_string(&from->members));
}

/* Begins another tour, at the endpoint of the last attempt. Returns false if that was dropped. */
static bool renew_tour(struct event_stream *s)
{
    struct endpoints *before = s->tour.set;
    size_t index;

    transport_begin_tour(s->watch->c->transport, &s->tour);
    index = endpoints_find(s->tour.set, &before->at[s->index]);
    endpoints_release(before);
    s->tour.trusted = 0;
    if (index != ENDPOINTS_NONE) {
        s->tour.first = index;
    }
    s->index = s->tour.first;
    return index != ENDPOINTS_NONE;
}

/* Whether the endpoint of the stream was learned, and is not on the current list. */
static bool is_dropped(const struct event_stream *s)
{
    const struct endpoint *e = &s->tour.set->at[s->index];
    struct endpoints *current;
    size_t index;

    if (e->kind != ENDPOINT_LEARNED || !atomic_load(&s->tour.set->is_replaced)) {
        return false;
    }
    current = transport_endpoints(s->watch->c->transport);
    index = endpoints_find(current, e);
    endpoints_release(current);
    return index == ENDPOINTS_NONE;
}

static bool on_bytes(void *data, const char *bytes, size_t n)
{
    struct event_stream *s = data;

    if (bytes == NULL) {
        sse_restart(&s->sse);
        return true;
    }
    if (!s->has_bytes) {
        s->has_bytes = true;
        if (!admit_header(s)) {
            return false;
        }
    }
    transport_note_heard(s->watch->c->transport, clock_now_ms());
    if (is_dropped(s)) {
        return false;
    }
    if (!sse_feed(&s->sse, bytes, n)) {
        s->malformed = !s->ended && !s->is_foreign;
        return false;
    }
    /* Only events count against the idle timeout; other bytes do not. */
    return clock_now_ms() - s->event_ms <= s->watch->idle_ms;
}

static void put_target(const struct event_stream *s, struct text_buf *target)
{
    const struct callsign_watch *wanted = s->watch->wanted;

    text_clear(target);
    call_put_number(target, "/api/watch?env_id=", wanted->env_id);
    if (wanted->name != NULL) {
        call_put_text(target, "&name=", wanted->name);
    } else if (wanted->prefix != NULL && wanted->prefix[0] != '\0') {
        call_put_text(target, "&prefix=", wanted->prefix);
    }
    if (wanted->has_node) {
        call_put_number(target, "&node_id=", wanted->node_id);
    }
    if (wanted->with_values) {
        text_put_string(target, "&values=true");
    }
    if (s->has_place) {
        call_put_number(target, "&after=", s->place);
    }
}

/* Returns false if the watch has to stop. */
static bool pause_until(struct watch *w, uint64_t until_ms)
{
    (void)pthread_mutex_lock(&w->lock);
    while (!atomic_load(&w->stopping) && transport_wait(&w->wake, &w->lock, until_ms)) {
    }
    (void)pthread_mutex_unlock(&w->lock);
    return !atomic_load(&w->stopping);
}

/* Whether a replica has refused the watch. */
static bool is_refusal(const struct channel_answer *from)
{
    return from->status >= 400 && from->code[0] != '\0';
}

static enum callsign_result refuse(const struct watch *w, struct callsign_answer *a,
                                   const struct channel_answer *from)
{
    char message[CALLSIGN_MESSAGE_MAX] = "";

    if (call_lacks_route(from)) {
        return call_finish_unsupported(a);
    }
    if (!call_read_message(w->c, from, message)) {
        (void)snprintf(message, sizeof(message), "the replica answered with status %ld",
                       from->status);
    }
    return call_finish(a, CALLSIGN_INVALID, from->code, message);
}

/* Counts the addresses that each pass tries, but at least 1. A host name may have one address for
 * each replica. Also starts the lookups that a failover needs. */
static size_t count_addresses(const struct endpoints *set, struct channel *ch)
{
    size_t all = 0;

    for (size_t i = 0; i < set->count; i++) {
        const size_t count = channel_addresses(ch, set->at[i].host, 0);

        if (set->at[i].kind == ENDPOINT_GIVEN) {
            all += count;
        }
    }
    return MAX(all, 1);
}

/* How long the next replica may take to begin its stream. */
static uint64_t plan_begin(const struct event_stream *s, size_t addresses)
{
    const bool has_others = addresses > 1 || s->tour.set->count > 1;
    uint64_t ms = 2 * transport_patience_ms(s->watch->c->transport);

    for (size_t passes = s->failures / addresses; passes > 0 && ms < BEGIN_MAX_MS; passes--) {
        ms *= 2;
    }
    return has_others && ms < BEGIN_MAX_MS ? ms : BEGIN_MAX_MS;
}

static void take_scouted_connection(struct watch *w, struct endpoint *e)
{
    (void)pthread_mutex_lock(&w->lock);
    if (!atomic_load(&w->stopping)) {
        scouts_pass_connection(e, w->channel);
    }
    (void)pthread_mutex_unlock(&w->lock);
}

/* Reads the stream of one connection until it ends. */
static enum channel_attempt follow_one(struct event_stream *s, struct channel *ch,
                                       uint64_t begin_ms, char *why)
{
    struct endpoint *e = &s->tour.set->at[s->index];
    char header[MARK_HEADER_MAX];
    struct channel_request request = {.method = "GET",
                                      .target = text_string(channel_target(ch)),
                                      .condition = s->has_place && s->mark != 0 ? header : NULL,
                                      .keys_only = s->watch->keys_only,
                                      .sink = on_bytes,
                                      .data = s,
                                      .idle_ms = s->watch->idle_ms};
    enum channel_attempt attempt;

    mark_format_header(s->mark, header);
    s->told = false;
    s->connected = false;
    s->malformed = false;
    s->listing = !s->has_place;
    s->part_sent = 0;
    s->event_ms = clock_now_ms();
    s->has_bytes = false;
    endpoints_address(e, &request);
    take_scouted_connection(s->watch, e);
    attempt = channel_try(ch, e->url, &request, begin_ms, why);
    if (!s->has_bytes && !admit_header(s)) {
        channel_reject_answer(ch);
        return CHANNEL_UNREACHABLE;
    }
    if (attempt == CHANNEL_ANSWERED && !channel_is_type(ch, "text/event-stream") &&
        !channel_answer(ch)->denied) {
        s->malformed = true;
    }
    return attempt;
}

/* Whether no endpoint can serve the watch; then the response is filled in. */
static bool no_endpoint_can_serve(struct event_stream *s, const struct channel *ch, const char *why)
{
    const size_t endpoints = s->tour.set->count;

    if (s->tour.set->counts[ENDPOINT_LEARNED] > 0) {
        return false; /* these were replicas, and may return */
    }
    s->strange = s->malformed && !s->connected ? s->strange + 1 : 0;
    s->guarded = channel_answer(ch)->guarded ? s->guarded + 1 : 0;
    if (s->strange == endpoints) {
        (void)call_finish(s->watch->answer, CALLSIGN_FAILED, "bad_answer",
                          "the endpoints are not replicas of callsign");
    } else if (s->guarded == endpoints) {
        (void)call_finish(s->watch->answer, CALLSIGN_INVALID, "insecure_token", why);
    }
    return s->strange == endpoints || s->guarded == endpoints;
}

/* Whether the token has expired or was revoked, and its file may get another one. A token that has
 * never worked is a mistake, which ends the watch, except that of a mirror. */
static bool awaits_token(const struct event_stream *s, const struct channel *ch)
{
    const struct callsign *c = s->watch->c;
    const bool may_wait = c->is_inner || s->was_admitted;

    if (transport_awaits_files(c->transport, ch)) {
        return true;
    }
    return may_wait && transport_follows_token(c->transport) &&
           strcmp(s->denial.code, "unauthorized") == 0;
}

/* Whether the watch is refused; then the response is filled in. Replicas may have different tokens,
 * so a 401 or 403 counts when all addresses were tried, and none has accepted the token. */
static bool is_refused(struct event_stream *s, const struct channel *ch,
                       enum channel_attempt attempt, size_t addresses)
{
    const struct channel_answer *from = channel_answer(ch);

    if (from->denied) {
        (void)refuse(s->watch, &s->denial, from);
    } else if (attempt == CHANNEL_ANSWERED && is_refusal(from)) {
        (void)refuse(s->watch, s->watch->answer, from);
        return true;
    }
    if (from->denied || (s->denials > 0 && !s->connected && from->served_by == 0)) {
        s->denials++;
    } else {
        s->denials = 0;
    }
    if (s->denials < addresses || endpoints_have_hope(s->tour.set, s->broken_ms) ||
        awaits_token(s, ch)) {
        return false;
    }
    *s->watch->answer = s->denial;
    return true;
}

/* Reports the cause: a refused token if there was one, otherwise `why` of the last attempt. */
static void report_loss(const struct event_stream *s, const struct channel *ch, const char *why)
{
    const char *code = channel_answer(ch)->code;

    if (s->denials > 0) {
        trouble_fail(s->watch->trouble, s->denial.code, s->denial.message);
        return;
    }
    trouble_fail(s->watch->trouble, code[0] != '\0' ? code : "unreachable",
                 why[0] != '\0' ? why : "the stream ended without an event");
}

/* Reports DISCONNECTED once all addresses have failed. Returns false if the callback has ended the
 * watch. */
static bool tell_loss(struct event_stream *s, const struct channel *ch, size_t addresses, char *why)
{
    const bool is_lost = s->lost >= addresses && !endpoints_have_hope(s->tour.set, s->broken_ms);

    if (is_lost && !s->loss_told) {
        s->loss_told = true;
        if (!tell_kind(s, CALLSIGN_EVENT_DISCONNECTED)) {
            return false;
        }
    }
    if (s->loss_told) {
        tour_explain(&s->tour, why);
        report_loss(s, ch, why);
    }
    return true;
}

/* Returns the pause before the next attempt. It grows with each pass over all addresses. */
static uint64_t plan_pause(const struct event_stream *s, const struct channel *ch, size_t addresses)
{
    const uint64_t ms = transport_pause_ms(s->failures / addresses);
    const uint64_t wanted_ms = channel_answer(ch)->retry_after_ms;

    return addresses == 1 && wanted_ms > ms ? wanted_ms : ms / addresses;
}

/* After a stream that has worked, a new tour begins. If its end was orderly, the same endpoint gets
 * the next attempt. Returns false if the watch has to stop. */
static bool end_stream(struct event_stream *s, enum channel_attempt attempt)
{
    const bool remains = renew_tour(s);
    struct endpoint *e = &s->tour.set->at[s->index];

    s->failures = 0;
    s->lost = 0;
    s->broken_ms = clock_now_ms();
    s->resume_ms = s->broken_ms;
    if (remains && attempt != CHANNEL_ANSWERED) {
        endpoints_note(e, false);
        tour_visit(&s->tour, s->index);
    } else if (remains && e->kind == ENDPOINT_LEARNED) {
        tour_trust(&s->tour, s->index);
    }
    if (attempt != CHANNEL_LOST) {
        return true;
    }
    s->resume_ms += transport_jitter_ms(YIELD_MAX_MS);
    (void)tour_next(&s->tour); /* the scouts use that pause */
    return pause_until(s->watch, s->resume_ms);
}

/* Makes an attempt at endpoint s->index. Returns false if the watch ends. */
static bool try_endpoint(struct event_stream *s, struct channel *ch)
{
    struct endpoint *e = &s->tour.set->at[s->index];
    const uint64_t begun_ms = clock_now_ms();
    const uint64_t begin_ms = plan_begin(s, count_addresses(s->tour.set, ch));
    char why[CHANNEL_WHY_MAX] = "";
    enum channel_attempt attempt;
    size_t addresses, failed = 1;

    if (!s->has_place && s->told && !tell_kind(s, CALLSIGN_EVENT_RESET)) {
        return false;
    }
    put_target(s, channel_target(ch));
    tour_visit(&s->tour, s->index);
    attempt = follow_one(s, ch, begin_ms, why);
    addresses = count_addresses(s->tour.set, ch);
    if (s->ended || atomic_load(&s->watch->stopping) || is_refused(s, ch, attempt, addresses) ||
        no_endpoint_can_serve(s, ch, why)) {
        return false;
    }
    if (s->connected && !s->malformed) {
        return end_stream(s, attempt);
    }
    endpoints_note(e, false);
    if (e->kind != ENDPOINT_GIVEN) {
        return true;
    }
    if (attempt == CHANNEL_UNREACHABLE) {
        failed = channel_addresses(ch, e->host, 0);
    }
    if (s->failures < addresses && begin_ms < BEGIN_MAX_MS &&
        clock_now_ms() - begun_ms >= begin_ms) {
        failed = 0; /* the replica may only be slow */
    }
    s->failures++;
    s->lost += failed;
    s->resume_ms = clock_now_ms() + plan_pause(s, ch, addresses);
    return tell_loss(s, ch, addresses, why);
}

/* Waits for the end of the pause, and begins the next pass. Without a given member, whole passes
 * count as failures. Returns false if the watch ends. */
static bool begin_pass(struct event_stream *s, const struct channel *ch)
{
    const uint64_t until_ms = s->resume_ms;

    if (s->tour.set->counts[ENDPOINT_GIVEN] == 0) {
        char why[CHANNEL_WHY_MAX] = "";
        const uint64_t now_ms = clock_now_ms();

        s->resume_ms = MAX(now_ms, until_ms) + transport_pause_ms(s->failures);
        s->failures++;
        s->lost++;
        if (!tell_loss(s, ch, 1, why)) {
            return false;
        }
    }
    if (!pause_until(s->watch, until_ms)) {
        return false;
    }
    s->index = s->tour.first;
    (void)renew_tour(s);
    return true;
}

/* Makes the next attempt, or waits for it. Returns false if the watch ends. */
static bool advance_watch(struct event_stream *s, struct channel *ch)
{
    const size_t index = tour_next(&s->tour);

    if (index == ENDPOINTS_NONE) {
        const uint64_t wait_ms = tour_wait_ms(&s->tour);
        const uint64_t now_ms = clock_now_ms();

        if (wait_ms != 0 && now_ms < s->resume_ms) {
            return pause_until(s->watch, MIN(now_ms + wait_ms, s->resume_ms));
        }
        return begin_pass(s, ch);
    }
    if (s->tour.set->at[index].kind == ENDPOINT_GIVEN && !pause_until(s->watch, s->resume_ms)) {
        return false;
    }
    s->index = index;
    return try_endpoint(s, ch);
}

static void on_watch_switch(void *data)
{
    struct watch *w = data;

    (void)pthread_mutex_lock(&w->lock);
    channel_interrupt(w->channel);
    (void)pthread_mutex_unlock(&w->lock);
}

/* Begins with the present cluster of the handle. */
static void begin_in_cluster(struct event_stream *s, struct channel *ch)
{
    struct watch *w = s->watch;

    endpoints_release(s->tour.set);
    transport_begin_tour(w->c->transport, &s->tour);
    if (s->switches != s->tour.set->switches) {
        s->switches = s->tour.set->switches;
        forget_place(s);
    }
    s->broken_ms = clock_now_ms();
    s->failures = 0;
    s->lost = 0;
    s->denials = 0;
    (void)pthread_mutex_lock(&w->lock);
    if (!atomic_load(&w->stopping)) {
        channel_resume(ch);
    }
    (void)pthread_mutex_unlock(&w->lock);
}

/* Reads one stream after the other until the watch ends. */
static void follow(struct event_stream *s, struct channel *ch)
{
    const struct callsign *c = s->watch->c;
    const uint64_t deadline_ms = clock_now_ms() + c->timeout_ms;
    struct switch_listener listener = {.on_switch = on_watch_switch, .data = s->watch};

    s->switches = cluster_switch_count(c);
    transport_await_cache_check(c->transport, c->cancel, deadline_ms);
    transport_catch_up(c->transport, c->cancel, deadline_ms);
    cluster_switch_add_listener(c, &listener);
    begin_in_cluster(s, ch);
    while (advance_watch(s, ch)) {
        if (s->switches != cluster_switch_count(c)) {
            begin_in_cluster(s, ch);
        }
    }
    cluster_switch_remove_listener(c, &listener);
    endpoints_release(s->tour.set);
}

static void set_channel(struct watch *w, struct channel *ch)
{
    (void)pthread_mutex_lock(&w->lock);
    w->channel = ch;
    if (ch != NULL && atomic_load(&w->stopping)) {
        channel_interrupt(ch);
    }
    (void)pthread_mutex_unlock(&w->lock);
}

enum callsign_result watch_run(struct watch *w)
{
    struct event_stream s = {.watch = w,
                             .has_place = w->wanted->has_after,
                             .place = w->wanted->after,
                             .mark = w->wanted->mark};
    struct channel *ch;
    const char *text;

    if (w->c->local != NULL) {
        return local_watch(w->c->local, w);
    }
    /* Not from transport_take(): the channel cannot be used again after a stream. */
    ch = transport_new_channel(w->c->transport);
    if (ch == NULL) {
        return call_finish(w->answer, CALLSIGN_FAILED, "no_memory", "out of memory");
    }
    text = w->wanted->name != NULL ? w->wanted->name : w->wanted->prefix;
    trouble_init(&w->own_trouble, w->c->troubles, CALLSIGN_TROUBLE_WATCH,
                 "the watch of '%.80s%s' in environment %" PRIu64, text != NULL ? text : "",
                 w->wanted->name != NULL ? "" : "*", w->wanted->env_id);
    text_init(&s.value, CALLSIGN_VALUE_MAX + 1);
    sse_init(&s.sse, on_sse, &s);
    set_channel(w, ch);
    follow(&s, ch);
    set_channel(w, NULL);
    channel_free(ch);
    text_fini(&s.value);
    sse_fini(&s.sse);
    json_doc_fini(&s.doc);
    return w->answer->result;
}
