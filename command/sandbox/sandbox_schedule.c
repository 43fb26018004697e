/*
 * The faults of `callsign sandbox run`: one at a time, each healed before the next. The seed
 * decides their kinds, targets and lengths. Which replica leads, and which nodes have leases,
 * depends on the run.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "command/sandbox/proxy.h"
#include "command/sandbox/sandbox.h"
#include "command/sandbox/sandbox_state.h"

enum {
    CALM_MIN_MS = 300,
    CALM_MAX_MS = 1000,
    FAULT_MIN_MS = 500,
    FAULT_MAX_MS = 3500, /* longer than a replica trusts its last confirmation */
    HARSH_MIN_MS = CALLSIGN_TIMEOUT_DEFAULT_MS + 2000, /* longer than a client retries */
    HARSH_MAX_MS = 13000,                              /* longer than the default lease */
    LATENCY_MIN_MS = 10,
    LATENCY_MAX_MS = 150,
    EXPIRE_TTL_MAX_MS = 15000, /* a longer lease would hold up the schedule */
    NODES_MAX = 64,
    LINE_BYTES = 128,
};

enum sandbox_kind {
    KILL,
    PAUSE,
    RESTART,
    WIPE,
    ISOLATE,
    CUT,
    LATENCY,
    LOSE_RESPONSE,
    EXPIRE,
    LOSE_QUORUM,
    /* The following are not part of "all", so that tests which pass with that still do. */
    EXPIRE_LONG,
    OUTAGE,
    DISCONNECT,
    DEAF,
    BLIND,
    KINDS
};

enum {
    MILD_KINDS = (1U << EXPIRE_LONG) - 1,
    LASTING_KINDS = 1U << OUTAGE | 1U << DISCONNECT | 1U << DEAF | 1U << BLIND,
    /* These read the requests, and have no effect unless a client sends one that fits. */
    REQUEST_KINDS = 1U << LOSE_RESPONSE | 1U << DEAF | 1U << BLIND,
};

const char *const sandbox_fault_names[KINDS + 1] = {
    "kill",        "pause",   "restart",       "wipe",   "isolate",
    "cut",         "latency", "lose-response", "expire", "lose-quorum",
    "expire-long", "outage",  "disconnect",    "deaf",   "blind"};

struct sandbox_nodes {
    uint32_t ttl_max_ms;
    uint32_t spared_ttl_ms;
    uint64_t ids[NODES_MAX];
    unsigned count;
};

/* Returns a pseudo-random number from `min` to `max`, inclusive. The generator is SplitMix64. */
static unsigned draw(struct sandbox_schedule *schedule, unsigned min, unsigned max)
{
    uint64_t z = schedule->random += UINT64_C(0x9e3779b97f4a7c15);

    z = (z ^ (z >> 30)) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ (z >> 27)) * UINT64_C(0x94d049bb133111eb);
    return min + (unsigned)((z ^ (z >> 31)) % (max - min + 1));
}

/* Returns the set of faults that work with the options. A wipe needs three replicas, because it
 * loses data unless two others have a copy. */
static unsigned possible_kinds(const struct sandbox_options *o)
{
    unsigned kinds = (1U << KINDS) - 1;

    if (o->secure) {
        kinds &= ~(unsigned)REQUEST_KINDS;
    }
    if (o->replicas < 3) {
        kinds &= ~(1U << WIPE);
    }
    if (o->replicas < 2) {
        kinds &= ~(1U << CUT | 1U << ISOLATE);
    }
    return kinds;
}

/* Returns the set of faults that the word names, or 0 if it names none. */
static unsigned kinds_of(const struct sandbox_options *o, const char *word, size_t len)
{
    for (unsigned kind = 0; kind < KINDS; kind++) {
        if (strlen(sandbox_fault_names[kind]) == len &&
            memcmp(sandbox_fault_names[kind], word, len) == 0) {
            return 1U << kind;
        }
    }
    if (len == strlen("all") && memcmp(word, "all", len) == 0) {
        return possible_kinds(o) & MILD_KINDS;
    }
    if (len == strlen("harsh") && memcmp(word, "harsh", len) == 0) {
        return possible_kinds(o);
    }
    return 0;
}

bool sandbox_plan(const struct sandbox_options *o, struct sandbox_schedule *ret_schedule)
{
    struct sandbox_schedule schedule = {.random = o->seed, .next_ms = UINT64_MAX};

    for (const char *at = o->faults; at != NULL;) {
        const size_t len = strcspn(at, ",");
        const unsigned kinds = kinds_of(o, at, len);

        if (kinds == 0 || (kinds & ~possible_kinds(o)) != 0) {
            (void)fprintf(stderr, "callsign: '%.*s' is not a fault of this sandbox: use harsh, all",
                          (int)len, at);
            for (unsigned kind = 0; kind < KINDS; kind++) {
                if ((possible_kinds(o) & 1U << kind) != 0) {
                    (void)fprintf(stderr, ", %s", sandbox_fault_names[kind]);
                }
            }
            (void)fputc('\n', stderr);
            return false;
        }
        schedule.kinds |= kinds;
        schedule.is_faulty = true;
        schedule.next_ms = 0;
        if (at[len] == '\0') {
            break;
        }
        at += len + 1;
    }
    *ret_schedule = schedule;
    return true;
}

/* Collects the nodes whose expiry has an effect. */
static bool on_node(void *data, const struct callsign_node_info *node)
{
    struct sandbox_nodes *nodes = data;

    if (node->state != CALLSIGN_STATE_UP || node->names == 0) {
        return true;
    }
    if (node->ttl_ms <= nodes->ttl_max_ms) {
        nodes->ids[nodes->count++] = node->node_id;
    } else {
        nodes->spared_ttl_ms = MAX(nodes->spared_ttl_ms, node->ttl_ms);
    }
    return nodes->count < NODES_MAX;
}

/* Returns the id of a replica, or 0 for the leader. */
static unsigned draw_target(const struct sandbox *s, struct sandbox_schedule *schedule)
{
    if (draw(schedule, 0, 1) == 0) {
        return 0;
    }
    return draw(schedule, 1, s->count);
}

/* Without a harsh fault, a seed gives the same kinds as in earlier releases. */
static enum sandbox_kind draw_kind(struct sandbox_schedule *schedule)
{
    const unsigned last = schedule->kinds > MILD_KINDS ? KINDS - 1 : LOSE_QUORUM;
    unsigned kind;

    do {
        kind = draw(schedule, 0, last);
    } while ((schedule->kinds & 1U << kind) == 0);
    return (enum sandbox_kind)kind;
}

static void choose_expiry(struct sandbox *s, struct sandbox_schedule *schedule, uint32_t ttl_max_ms,
                          unsigned number, char *ret_line)
{
    struct sandbox_nodes nodes = {.ttl_max_ms = ttl_max_ms};
    struct callsign_answer answer;

    (void)callsign_node_list(s->client, on_node, &nodes, &answer);
    schedule->spared_ttl_ms = MAX(schedule->spared_ttl_ms, nodes.spared_ttl_ms);
    if (nodes.count > 0) {
        (void)snprintf(ret_line, LINE_BYTES, "expire %" PRIu64, nodes.ids[number % nodes.count]);
    }
}

/* Writes the command for the next fault, or "" if there is nothing to do. The state of the cluster
 * does not affect how many numbers are drawn, so later faults depend only on the seed. */
static enum sandbox_kind choose(struct sandbox *s, struct sandbox_schedule *schedule,
                                char *ret_line)
{
    const unsigned id = draw_target(s, schedule);
    const unsigned number = draw(schedule, LATENCY_MIN_MS, LATENCY_MAX_MS);
    const enum sandbox_kind kind = draw_kind(schedule);
    char target[LINE_BYTES / 4] = "leader", other[LINE_BYTES / 4] = "follower";

    if (id != 0) {
        (void)snprintf(target, sizeof(target), "%u", id);
        (void)snprintf(other, sizeof(other), "%u", id % s->count + 1);
    }
    ret_line[0] = '\0';
    switch (kind) {
    case KILL:
    case PAUSE:
    case RESTART:
    case WIPE:
    case ISOLATE:
        (void)snprintf(ret_line, LINE_BYTES, "%s %s", sandbox_fault_names[kind], target);
        break;
    case CUT:
        (void)snprintf(ret_line, LINE_BYTES, "cut %s %s%s", target, other,
                       number % 2 == 0 ? " --one-way" : "");
        break;
    case LATENCY:
        (void)snprintf(ret_line, LINE_BYTES, "latency %s %u", target, number);
        break;
    case EXPIRE:
        choose_expiry(s, schedule, EXPIRE_TTL_MAX_MS, number, ret_line);
        break;
    case EXPIRE_LONG:
        choose_expiry(s, schedule, CALLSIGN_TTL_MAX_MS, number, ret_line);
        break;
    case LOSE_QUORUM:
    case OUTAGE:
        (void)snprintf(ret_line, LINE_BYTES, "%s", sandbox_fault_names[LOSE_QUORUM]);
        break;
    case LOSE_RESPONSE:
    case DISCONNECT:
    case DEAF:
    case BLIND:
        (void)snprintf(ret_line, LINE_BYTES, "%s", sandbox_fault_names[kind]);
        break;
    case KINDS:
        break;
    }
    return kind;
}

static void begin_fault(struct sandbox *s, struct sandbox_schedule *schedule)
{
    char line[LINE_BYTES];

    schedule->last = 1U << choose(s, schedule, line);
    if (line[0] != '\0') {
        const bool is_done = sandbox_do(s, line);

        if (is_done || s->ends) {
            schedule->caused |= schedule->last & ~(unsigned)REQUEST_KINDS;
        }
    }
    if ((schedule->last & LASTING_KINDS) != 0) {
        schedule->next_ms = clock_now_ms() + draw(schedule, HARSH_MIN_MS, HARSH_MAX_MS);
    } else {
        schedule->next_ms = clock_now_ms() + draw(schedule, FAULT_MIN_MS, FAULT_MAX_MS);
    }
    schedule->is_faulty = true;
}

/* Notes the faults that a request has met. */
static void count_hits(struct sandbox *s, struct sandbox_schedule *schedule)
{
    if (proxy_count_lost(s->proxy) > 0) {
        schedule->caused |= 1U << LOSE_RESPONSE;
    }
    if (proxy_get_group(s->proxy, SANDBOX_GROUP_CLIENTS).hits > 0) {
        schedule->caused |= schedule->last;
    }
}

void sandbox_step(struct sandbox *s, struct sandbox_schedule *schedule)
{
    if (!schedule->is_faulty) {
        begin_fault(s, schedule);
        return;
    }
    count_hits(s, schedule);
    /* Another fault on top of one that did not heal could lose data. */
    if (schedule->last != 0 && !sandbox_do(s, "heal")) {
        schedule->next_ms = clock_now_ms() + FAULT_MAX_MS;
        return;
    }
    schedule->next_ms = clock_now_ms() + draw(schedule, CALM_MIN_MS, CALM_MAX_MS);
    schedule->is_faulty = false;
}

static void warn_of_long_lease(const struct sandbox_schedule *schedule)
{
    const bool expires_long = (schedule->kinds & 1U << EXPIRE_LONG) != 0;
    const uint32_t limit_ms = expires_long ? CALLSIGN_TTL_MAX_MS : EXPIRE_TTL_MAX_MS;

    if (schedule->spared_ttl_ms > limit_ms) {
        (void)fprintf(
            stderr,
            "callsign: warning: a lease of %g s was left alone: expire takes leases of up "
            "to %d s, and expire-long of up to %d s\n",
            schedule->spared_ttl_ms / 1000.0, EXPIRE_TTL_MAX_MS / 1000, CALLSIGN_TTL_MAX_MS / 1000);
    }
}

void sandbox_warn(struct sandbox *s, struct sandbox_schedule *schedule)
{
    const char *before = "callsign: warning: these faults were not tested: ";

    if (schedule->kinds == 0) {
        return;
    }
    if (proxy_get_group(s->proxy, SANDBOX_GROUP_CLIENTS).connections == 0) {
        (void)fputs("callsign: warning: nothing was tested: no client has connected to "
                    "CALLSIGN_ENDPOINTS. Faults do not reach a test that starts its own sandbox\n",
                    stderr);
        return;
    }
    warn_of_long_lease(schedule);
    count_hits(s, schedule);
    if (schedule->caused == 0) {
        (void)fputs("callsign: warning: nothing was tested: no fault has had an effect\n", stderr);
        return;
    }
    if ((schedule->kinds & ~schedule->caused) == 0) {
        return;
    }
    for (unsigned kind = 0; kind < KINDS; kind++) {
        if ((schedule->kinds & ~schedule->caused & 1U << kind) != 0) {
            (void)fprintf(stderr, "%s%s", before, sandbox_fault_names[kind]);
            before = ", ";
        }
    }
    (void)fputc('\n', stderr);
}
