/*
 * The commands that a running sandbox accepts. Each returns when it has taken effect.
 */
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "base/clock.h"
#include "base/decimal.h"
#include "base/timespan.h"
#include "client/c/text.h"
#include "command/sandbox/proxy.h"
#include "command/sandbox/sandbox_state.h"

enum { LATENCY_MAX_MS = 60000, LINE_MAX_BYTES = 256 };

static bool read_number(const char *word, uint64_t *ret)
{
    return decimal_parse(word, strlen(word), ret);
}

static bool find_follower(struct sandbox *s, unsigned *ret_id)
{
    unsigned leader;

    if (!sandbox_leader(s, &leader)) {
        return false;
    }
    for (unsigned id = 1; id <= s->count; id++) {
        if (id != leader && s->replicas[id].pid != 0 && !s->replicas[id].paused) {
            *ret_id = id;
            return true;
        }
    }
    return sandbox_fail(s, "no follower runs");
}

/* Resolves an id, "leader" or "follower", and appends the id to the output. */
static bool find_replica(struct sandbox *s, const char *word, unsigned *ret_id)
{
    const size_t len = strlen(s->text);
    uint64_t id = 0;

    *ret_id = 0;
    if (read_number(word, &id) && id <= s->count) {
        *ret_id = (unsigned)id;
    }
    if (strcmp(word, "leader") == 0 && !sandbox_leader(s, ret_id)) {
        return false;
    }
    if (strcmp(word, "follower") == 0 && !find_follower(s, ret_id)) {
        return false;
    }
    if (*ret_id == 0) {
        return sandbox_fail(s, "'%s' is not a replica: use 1 to %u, leader or follower", word,
                            s->count);
    }
    (void)snprintf(s->text + len, sizeof(s->text) - len, "%s%u", len > 0 ? " " : "", *ret_id);
    return true;
}

/* --- Processes ---------------------------------------------------------------------- */

static bool do_kill(struct sandbox *s, char **words)
{
    unsigned id;

    if (!find_replica(s, words[0], &id)) {
        return false;
    }
    return sandbox_end(s, id, SIGKILL);
}

static bool set_paused(struct sandbox *s, unsigned id, bool paused)
{
    const uint64_t deadline_ms = sandbox_deadline(s);
    const struct sandbox_replica *r = &s->replicas[id];

    if (r->pid == 0) {
        return sandbox_fail(s, "replica %u is down", id);
    }
    (void)kill(r->pid, paused ? SIGSTOP : SIGCONT);
    while (r->pid != 0 && r->paused != paused) {
        if (!sandbox_wait(s, deadline_ms, "the replica ignores the signal")) {
            return false;
        }
    }
    return true;
}

static bool do_pause(struct sandbox *s, char **words)
{
    unsigned id;

    if (!find_replica(s, words[0], &id)) {
        return false;
    }
    return set_paused(s, id, true);
}

static bool do_resume(struct sandbox *s, char **words)
{
    unsigned id;

    if (!find_replica(s, words[0], &id)) {
        return false;
    }
    return set_paused(s, id, false);
}

static bool do_restart(struct sandbox *s, char **words)
{
    unsigned id;

    if (!find_replica(s, words[0], &id) || !sandbox_end(s, id, SIGTERM)) {
        return false;
    }
    return sandbox_start(s, id, true);
}

static bool do_wipe(struct sandbox *s, char **words)
{
    char path[SANDBOX_PATH_MAX];
    unsigned id;

    if (!find_replica(s, words[0], &id) || !sandbox_end(s, id, SIGKILL)) {
        return false;
    }
    sandbox_path(s, id, "", path);
    if (!sandbox_remove(s, path)) {
        return false;
    }
    return sandbox_start(s, id, true);
}

/* --- The network -------------------------------------------------------------------- */

static void cut_off(struct sandbox *s, unsigned id)
{
    for (unsigned other = 1; other <= s->count; other++) {
        s->cut[id][other] = s->cut[other][id] = other != id;
    }
}

static bool do_isolate(struct sandbox *s, char **words)
{
    unsigned id;

    if (!find_replica(s, words[0], &id)) {
        return false;
    }
    cut_off(s, id);
    return sandbox_route(s);
}

static bool do_cut(struct sandbox *s, char **words)
{
    unsigned from, to;

    if (!find_replica(s, words[0], &from) || !find_replica(s, words[1], &to)) {
        return false;
    }
    if (from == to || (words[2] != NULL && strcmp(words[2], "--one-way") != 0)) {
        return sandbox_fail(s, "cut takes two different replicas, and optionally --one-way");
    }
    s->cut[from][to] = true;
    if (words[2] == NULL) {
        s->cut[to][from] = true;
    }
    return sandbox_route(s);
}

static bool do_latency(struct sandbox *s, char **words)
{
    uint64_t ms = 0;
    unsigned id;

    if (!timespan_parse_ms(words[1], TIMESPAN_MS, &ms) || ms > LATENCY_MAX_MS) {
        return sandbox_fail(s, "the latency must be 0 to %d milliseconds", LATENCY_MAX_MS);
    }
    if (!find_replica(s, words[0], &id)) {
        return false;
    }
    s->replicas[id].delay_ms = (uint32_t)ms;
    return sandbox_route(s);
}

static bool do_lose_quorum(struct sandbox *s, char **words)
{
    (void)words;
    if (s->count == 1) {
        return set_paused(s, 1, true);
    }
    for (unsigned id = 1; id <= s->count; id++) {
        cut_off(s, id);
    }
    return sandbox_route(s);
}

static bool can_read_requests(struct sandbox *s)
{
    if (s->o->secure) {
        return sandbox_fail(s, "with --secure, the proxy cannot tell a write from a read");
    }
    return true;
}

static bool set_client_fault(struct sandbox *s, enum proxy_fault fault)
{
    if (fault != PROXY_CUT && !can_read_requests(s)) {
        return false;
    }
    proxy_set_fault(s->proxy, SANDBOX_GROUP_CLIENTS, fault);
    return true;
}

static bool do_disconnect(struct sandbox *s, char **words)
{
    (void)words;
    return set_client_fault(s, PROXY_CUT);
}

static bool do_deaf(struct sandbox *s, char **words)
{
    (void)words;
    return set_client_fault(s, PROXY_DEAF);
}

static bool do_blind(struct sandbox *s, char **words)
{
    (void)words;
    return set_client_fault(s, PROXY_BLIND);
}

static bool do_lose_response(struct sandbox *s, char **words)
{
    unsigned id = 0;

    if (!can_read_requests(s)) {
        return false;
    }
    if (words[0] != NULL && !find_replica(s, words[0], &id)) {
        return false;
    }
    /* The route from clients to a replica has the id of that replica as its index. */
    if (id != 0) {
        proxy_lose_response(s->proxy, UINT64_C(1) << id);
    } else {
        proxy_lose_response(s->proxy, (UINT64_C(2) << s->count) - 1);
    }
    return true;
}

/* Lets the lease expire by itself. Revoking it would not give its holder the time that the cluster
 * has promised. */
static bool do_expire(struct sandbox *s, char **words)
{
    struct callsign_node_info node;
    struct callsign_answer answer;
    uint64_t id = 0, deadline_ms;
    uint32_t ttl_ms;
    bool is_over = false;

    if (!read_number(words[0], &id)) {
        return sandbox_fail(s, "'%s' is not the id of a node", words[0]);
    }
    if (callsign_node_get(s->client, id, &node, &answer) != CALLSIGN_DONE) {
        return sandbox_fail(s, "node %" PRIu64 ": %s", id, answer.message);
    }
    if (node.state != CALLSIGN_STATE_UP) {
        return sandbox_fail(s, "node %" PRIu64 " has no lease", id);
    }
    deadline_ms = sandbox_deadline(s);
    ttl_ms = node.ttl_ms;
    s->has_muted_node = true;
    s->muted_node = id;
    (void)sandbox_route(s);
    while (!is_over && sandbox_wait(s, deadline_ms + ttl_ms, "the lease has not expired")) {
        if (callsign_node_get(s->client, id, &node, &answer) == CALLSIGN_DONE) {
            is_over = node.state != CALLSIGN_STATE_UP;
            /* A request that had passed the proxy may have replaced the lease by a longer one. */
            ttl_ms = MAX(ttl_ms, node.ttl_ms);
        }
    }
    s->has_muted_node = false;
    return sandbox_route(s) && is_over;
}

static bool start_or_resume(struct sandbox *s, unsigned id)
{
    if (s->replicas[id].pid == 0) {
        return sandbox_start(s, id, true);
    }
    return set_paused(s, id, false);
}

static bool do_heal(struct sandbox *s, char **words)
{
    (void)words;
    memset(s->cut, 0, sizeof(s->cut));
    if (!s->is_local) {
        proxy_lose_response(s->proxy, 0);
        proxy_set_fault(s->proxy, SANDBOX_GROUP_CLIENTS, PROXY_HEALTHY);
    }
    for (unsigned id = 1; id <= s->count; id++) {
        s->replicas[id].delay_ms = 0;
        if (!start_or_resume(s, id)) {
            return false;
        }
    }
    if (!sandbox_route(s)) {
        return false;
    }
    return sandbox_ready(s);
}

/* --- Others ------------------------------------------------------------------------- */

static bool do_leader(struct sandbox *s, char **words)
{
    unsigned id;

    (void)words;
    return find_replica(s, "leader", &id);
}

static bool do_status(struct sandbox *s, char **words)
{
    (void)words;
    for (unsigned id = 1; id <= s->count; id++) {
        const struct sandbox_replica *r = &s->replicas[id];
        const size_t len = strlen(s->text);
        struct callsign_cluster view = {.state = "silent"};
        const char *state = view.state;
        char url[SANDBOX_URL_MAX];

        (void)sandbox_ask(s, id, &view);
        if (r->pid == 0) {
            state = "down";
        } else if (r->paused) {
            state = "paused";
        }
        sandbox_endpoint(s, id, url);
        (void)snprintf(s->text + len, sizeof(s->text) - len, "%s%u\t%s\t%ld\t%s\t%s\t%" PRIu64,
                       id > 1 ? "\n" : "", id, url, (long)r->pid, state,
                       view.ready ? "ready" : "not-ready", view.leader_id);
    }
    return true;
}

static bool do_wait(struct sandbox *s, char **words)
{
    const uint64_t deadline_ms = sandbox_deadline(s);
    char what[CALLSIGN_MESSAGE_MAX];
    uint64_t wanted = s->count;
    unsigned ready;

    if (words[0] != NULL && (!read_number(words[0], &wanted) || wanted > s->count)) {
        return sandbox_fail(s, "wait takes a number up to %u", s->count);
    }
    do {
        ready = 0;
        for (unsigned id = 1; id <= s->count; id++) {
            struct callsign_cluster view;

            if (sandbox_ask(s, id, &view) && view.ready) {
                ready++;
            }
        }
        (void)snprintf(what, sizeof(what), "%u of %u replicas are ready", ready, (unsigned)wanted);
    } while (ready < wanted && sandbox_wait(s, deadline_ms, what));
    return ready >= wanted;
}

static bool do_stop(struct sandbox *s, char **words)
{
    (void)words;
    s->ends = true;
    return true;
}

const struct sandbox_command sandbox_commands[] = {
    {"kill", "REPLICA", 1, 1, do_kill, "SIGKILL", false},
    {"pause", "REPLICA", 1, 1, do_pause, "SIGSTOP: it accepts connections, and stays silent",
     false},
    {"resume", "REPLICA", 1, 1, do_resume, "SIGCONT", false},
    {"restart", "REPLICA", 1, 1, do_restart, "SIGTERM if it runs, then start it", false},
    {"wipe", "REPLICA", 1, 1, do_wipe, "kill it, delete its data, and start it", false},
    {"isolate", "REPLICA", 1, 1, do_isolate, "cut it from the others; clients still reach it",
     true},
    {"cut", "FROM TO [--one-way]", 2, 3, do_cut, "cut the link between two replicas", true},
    {"latency", "REPLICA MS", 2, 2, do_latency, "delay everything to and from it: 200, or 0.2s",
     true},
    {"lose-response", "[REPLICA]", 0, 1, do_lose_response, "drop the response to the next write",
     true},
    {"expire", "NODE_ID", 1, 1, do_expire, "drop its heartbeats until its lease expires", true},
    {"lose-quorum", "", 0, 0, do_lose_quorum, "cut all links between replicas", true},
    {"disconnect", "", 0, 0, do_disconnect, "cut all clients off; their writes arrive late", true},
    {"deaf", "", 0, 0, do_deaf, "drop the responses to writes of names and values", true},
    {"blind", "", 0, 0, do_blind, "fail reads and writes of names and values", true},
    {"heal", "", 0, 0, do_heal, "undo all faults, and wait until all are ready", false},
    {"leader", "", 0, 0, do_leader, "print the id of the leader", false},
    {"status", "", 0, 0, do_status, "print id, endpoint, process, state and leader of each", false},
    {"wait", "[N]", 0, 1, do_wait, "wait until N replicas are ready (default: all)", false},
    {"stop", "", 0, 0, do_stop, "end the sandbox", false},
    {NULL},
};

const struct sandbox_command *sandbox_find_command(const char *name)
{
    for (const struct sandbox_command *c = sandbox_commands; c->name != NULL; c++) {
        if (strcmp(c->name, name) == 0) {
            return c;
        }
    }
    return NULL;
}

/* Adds a command that has just returned to the timeline. */
static void note_fault(struct sandbox *s, const char *line, uint64_t began_ms, bool is_done)
{
    const bool has_role = strstr(line, "leader") != NULL || strstr(line, "follower") != NULL;

    if (!is_done && s->ends) {
        sandbox_note(s, began_ms, "fault", "%s, until the end", line);
    } else if (!is_done) {
        sandbox_note(s, began_ms, "fault", "%s: failed: %s", line, s->text);
    } else if (has_role) {
        sandbox_note(s, began_ms, "fault", "%s (%s)", line, s->text);
    } else {
        sandbox_note(s, began_ms, "fault", "%s", line);
    }
}

bool sandbox_do(struct sandbox *s, const char *line)
{
    char copy[LINE_MAX_BYTES] = "", *words[SANDBOX_WORDS_MAX + 1] = {NULL}, *rest = NULL;
    const uint64_t began_ms = clock_now_ms();
    const struct sandbox_command *c = NULL;
    bool is_done;
    char *word;
    int count = 0;

    (void)text_copy(copy, sizeof(copy), line, strlen(line));
    word = strtok_r(copy, " ", &rest);
    while (word != NULL && count < SANDBOX_WORDS_MAX) {
        words[count++] = word;
        word = strtok_r(NULL, " ", &rest);
    }
    if (count > 0) {
        c = sandbox_find_command(words[0]);
    }
    if (c == NULL || count - 1 < c->count_min || count - 1 > c->count_max) {
        return sandbox_fail(s, "'%.100s' is not a command of this sandbox", line);
    }
    if (c->needs_proxy && s->is_local) {
        return sandbox_fail(s, "%s needs the proxy of 'callsign sandbox start'", c->name);
    }
    s->text[0] = '\0';
    is_done = c->run(s, words + 1);
    if (c->run != do_leader && c->run != do_status && c->run != do_wait && c->run != do_stop) {
        note_fault(s, line, began_ms, is_done);
    }
    return is_done;
}
