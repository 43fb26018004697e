/*
 * The faults of `callsign sandbox run`: one at a time, each healed before the next. The seed
 * decides their kinds, targets and lengths. Which replica leads, and which nodes have leases,
 * depends on the run.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "command/sandbox/sandbox_internal.h"

enum {
    CALM_MIN_MS = 300,
    CALM_MAX_MS = 1000,
    FAULT_MIN_MS = 500,
    FAULT_MAX_MS = 3500, /* longer than a replica trusts its last confirmation */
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
    KINDS
};

static const char *const names[KINDS] = {"kill",    "pause",      "restart", "wipe",
                                         "isolate", "cut",        "latency", "lose-response",
                                         "expire",  "lose-quorum"};

struct sandbox_nodes {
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
        kinds &= ~(1U << LOSE_RESPONSE);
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
        if (strlen(names[kind]) == len && memcmp(names[kind], word, len) == 0) {
            return 1U << kind;
        }
    }
    if (len == strlen("all") && memcmp(word, "all", len) == 0) {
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
            (void)fprintf(stderr, "callsign: '%.*s' is not a fault of this sandbox: use all",
                          (int)len, at);
            for (unsigned kind = 0; kind < KINDS; kind++) {
                if ((possible_kinds(o) & 1U << kind) != 0) {
                    (void)fprintf(stderr, ", %s", names[kind]);
                }
            }
            (void)fputc('\n', stderr);
            return false;
        }
        schedule.kinds |= kinds;
        schedule.is_faulty = true; /* so that the first step begins a period without faults */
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

    if (node->state == CALLSIGN_STATE_UP && node->ttl_ms <= EXPIRE_TTL_MAX_MS && node->names > 0) {
        nodes->ids[nodes->count++] = node->node_id;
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

/* Writes the command for the next fault, or "" if there is nothing to do. The state of the cluster
 * does not affect how many numbers are drawn, so later faults depend only on the seed. */
static void choose(struct sandbox *s, struct sandbox_schedule *schedule, char *ret_line)
{
    const unsigned id = draw_target(s, schedule);
    const unsigned number = draw(schedule, LATENCY_MIN_MS, LATENCY_MAX_MS);
    struct sandbox_nodes nodes = {.count = 0};
    struct callsign_answer answer;
    char target[LINE_BYTES / 4] = "leader", other[LINE_BYTES / 4] = "follower";
    unsigned kind;

    do {
        kind = draw(schedule, 0, KINDS - 1);
    } while ((schedule->kinds & 1U << kind) == 0);
    if (id != 0) {
        (void)snprintf(target, sizeof(target), "%u", id);
        (void)snprintf(other, sizeof(other), "%u", id % s->count + 1);
    }
    ret_line[0] = '\0';
    if (kind == CUT) {
        (void)snprintf(ret_line, LINE_BYTES, "cut %s %s%s", target, other,
                       number % 2 == 0 ? " --one-way" : "");
    } else if (kind == LATENCY) {
        (void)snprintf(ret_line, LINE_BYTES, "latency %s %u", target, number);
    } else if (kind == LOSE_RESPONSE || kind == LOSE_QUORUM) {
        (void)snprintf(ret_line, LINE_BYTES, "%s", names[kind]);
    } else if (kind != EXPIRE) {
        (void)snprintf(ret_line, LINE_BYTES, "%s %s", names[kind], target);
    } else {
        (void)callsign_node_list(s->client, on_node, &nodes, &answer);
        if (nodes.count > 0) {
            (void)snprintf(ret_line, LINE_BYTES, "expire %" PRIu64,
                           nodes.ids[number % nodes.count]);
        }
    }
}

void sandbox_step(struct sandbox *s, struct sandbox_schedule *schedule)
{
    char line[LINE_BYTES];

    if (schedule->is_faulty) {
        /* Another fault on top of one that did not heal could lose data. */
        if (schedule->next_ms != 0 && !sandbox_do(s, "heal")) {
            schedule->next_ms = clock_now_ms() + FAULT_MAX_MS;
            return;
        }
        schedule->next_ms = clock_now_ms() + draw(schedule, CALM_MIN_MS, CALM_MAX_MS);
    } else {
        choose(s, schedule, line);
        if (line[0] != '\0') {
            (void)sandbox_do(s, line);
        }
        schedule->next_ms = clock_now_ms() + draw(schedule, FAULT_MIN_MS, FAULT_MAX_MS);
    }
    schedule->is_faulty = !schedule->is_faulty;
}
