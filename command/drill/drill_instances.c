/*
 * The two instances of a drill: their processes and their output.
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/c/text.h"
#include "command/drill/drill_internal.h"

enum {
    /* More than a pseudoterminal holds, so a round gets all that was printed before it began. */
    ROUND_BYTES_MAX = 128 << 10,
    READ_BYTES = 4096,
    RESTART_MS = 1000,    /* the least time between two starts */
    PORT_ERROR_MS = 5000, /* for how long an error about a port explains a failure */
};

_Static_assert(SANDBOX_GROUP_INSTANCES + DRILL_INSTANCES <= PROXY_GROUPS, "a group for each");

struct proxy_group drill_group(const struct drill *d, unsigned instance)
{
    return proxy_get_group(d->s->proxy, SANDBOX_GROUP_INSTANCES + instance);
}

/* --- Output ------------------------------------------------------------------------- */

/* Removes the sequences with which loggers colour their lines on a terminal. */
static void remove_colours(char *text)
{
    char *to = text;

    while (*text != '\0') {
        if (text[0] != '\033' || text[1] != '[') {
            *to++ = *text++;
            continue;
        }
        text += 2 + strspn(text + 2, "0123456789;:");
        if (*text != '\0') {
            text++;
        }
    }
    *to = '\0';
}

/* EADDRINUSE in the words of glibc, musl, Node.js and Erlang, and gunicorn. */
static bool is_port_error(const char *line)
{
    static const char *const phrases[] = {"address already in use", "address in use", "EADDRINUSE",
                                          "connection in use"};

    for (size_t i = 0; i < sizeof(phrases) / sizeof(phrases[0]); i++) {
        if (strcasestr(line, phrases[i]) != NULL) {
            return true;
        }
    }
    return false;
}

void drill_check_ports(struct drill *d, uint64_t since_ms)
{
    for (unsigned i = 0; i < DRILL_INSTANCES; i++) {
        const uint64_t error_ms = d->instances[i].port_error_ms;

        if (error_ms != 0 && error_ms + PORT_ERROR_MS >= since_ms) {
            drill_give_up(d,
                          "%s found its port in use. Both instances share one network, so let "
                          "each choose its own port by CALLSIGN_INSTANCE, which is 1 or 2",
                          judge_instance_name(i));
        }
    }
}

static void take_line(struct drill *d, unsigned instance)
{
    struct drill_instance *in = &d->instances[instance];
    struct judge_line line = {.instance = instance,
                              .round = d->round,
                              .at_ms = d->round_ms,
                              .after_ms = in->read_ms,
                              .blocked_round = in->blocked_round,
                              .lossy_round = d->lossy_round};
    struct drill_name *name;
    const char *word;

    in->line[in->line_len] = '\0';
    in->line_len = 0;
    remove_colours(in->line);
    if (in->line[0] == '\0') {
        return;
    }
    (void)text_copy(in->tail[in->lines % DRILL_TAIL_LINES], DRILL_TEXT_MAX, in->line,
                    strnlen(in->line, DRILL_TEXT_MAX - 1));
    in->lines++;
    if (is_port_error(in->line)) {
        in->port_error_ms = d->round_ms;
    }
    word = judge_parse(in->line, &line);
    if (word == NULL) {
        return;
    }
    memcpy(line.write_rounds, d->write_rounds, sizeof(line.write_rounds));
    if (line.verb == JUDGE_WORK) {
        in->port_error_ms = 0;
    }
    name = drill_enter_name(d, word);
    if (name == NULL) {
        return;
    }
    name->needs_lookup = !name->is_registered;
    if (line.verb == JUDGE_SEES) {
        name->sees[instance] = line;
    } else {
        judge_take(&name->judge, &line);
    }
}

static void take_byte(struct drill *d, unsigned instance, char byte)
{
    struct drill_instance *in = &d->instances[instance];

    if (byte == '\n' || byte == '\r' || byte == '\0') {
        take_line(d, instance);
        return;
    }
    if (in->line_len == DRILL_LINE_MAX) {
        in->line_len = DRILL_LINE_MAX / 2;
        memcpy(in->line, in->line + in->line_len, in->line_len);
    }
    in->line[in->line_len++] = byte;
}

static void read_output(struct drill *d, unsigned instance)
{
    const uint64_t begin_ms = clock_now_ms();

    for (ssize_t total = 0; total < ROUND_BYTES_MAX;) {
        char bytes[READ_BYTES];
        const ssize_t n = read(d->instances[instance].warden.output, bytes, sizeof(bytes));

        if (n <= 0) {
            break;
        }
        for (ssize_t i = 0; i < n; i++) {
            take_byte(d, instance, bytes[i]);
        }
        total += n;
    }
    d->instances[instance].read_ms = begin_ms;
}

/* --- Processes ---------------------------------------------------------------------- */

static void lose_control(struct drill *d, unsigned instance)
{
    drill_give_up(d, "cannot control the processes of %s: %s", judge_instance_name(instance),
                  strerror(errno));
}

void drill_signal(struct drill *d, unsigned instance, int number)
{
    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    if (number == SIGTERM || number == SIGKILL) {
        d->instances[instance].is_wanted = false;
    }
    d->instances[instance].is_frozen = number == SIGSTOP;
    if (!warden_signal(&d->instances[instance].warden, number)) {
        lose_control(d, instance);
    }
}

void drill_freeze_others(struct drill *d, unsigned instance)
{
    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    d->instances[instance].is_wanted = false;
    d->instances[instance].is_frozen = true;
    d->instances[instance].may_lose_lines = true;
    if (!warden_freeze_others(&d->instances[instance].warden)) {
        lose_control(d, instance);
    }
}

void drill_kill_first(struct drill *d, unsigned instance)
{
    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    d->instances[instance].is_wanted = false;
    if (!warden_kill_first(&d->instances[instance].warden)) {
        lose_control(d, instance);
    }
    drill_signal(d, instance, SIGCONT);
}

void drill_start(struct drill *d, unsigned instance)
{
    const uint16_t *ports = d->s->routes[sandbox_party_of(d->s, instance)];
    struct drill_instance *in = &d->instances[instance];
    char endpoints[DRILL_REPLICAS * SANDBOX_URL_MAX];

    drill_signal(d, instance, SIGKILL);
    if (d->verdict != DRILL_RUNNING) {
        return;
    }
    read_output(d, instance);
    in->line_len = 0; /* an unfinished line may have half of a number */
    for (unsigned i = 0; i < d->names_count; i++) {
        d->names[i]->sees[instance].verb = JUDGE_NO_LINE;
    }
    in->is_wanted = true;
    in->may_lose_lines = false;
    in->started_ms = clock_now_ms();
    in->connections = drill_group(d, instance).connections;
    (void)snprintf(endpoints, sizeof(endpoints),
                   "http://127.0.0.1:%u,http://127.0.0.1:%u,http://127.0.0.1:%u", ports[1],
                   ports[2], ports[3]);
    if (!warden_start(&in->warden, endpoints, d->s->dir)) {
        drill_give_up(d, "cannot start %s: %s", d->o.sandbox.rest[0], strerror(errno));
    }
    drill_note(d, instance, "starts");
}

/* Records whether the instance may be unable to report a step that has taken effect. */
static void track_blocking(struct drill *d, unsigned instance)
{
    struct drill_instance *in = &d->instances[instance];
    const struct proxy_group group = drill_group(d, instance);
    const bool has_lost_write = group.lost_writes != in->lost_writes;

    if (in->is_frozen || has_lost_write || d->is_round_slow) {
        in->blocked_round = d->round;
    }
    if (in->may_lose_lines) {
        d->lossy_round = d->round;
    }
    in->lost_writes = group.lost_writes;
}

/* A line of either instance records the open writes of both. */
static void track_writes(struct drill *d)
{
    for (unsigned i = 0; i < DRILL_INSTANCES; i++) {
        if (drill_group(d, i).open_writes > 0) {
            d->write_rounds[i] = d->round;
        }
    }
}

void drill_follow(struct drill *d, unsigned instance)
{
    struct drill_instance *in = &d->instances[instance];
    const bool ran = in->warden.runs;

    if (!warden_poll(&in->warden)) {
        lose_control(d, instance);
    }
    track_blocking(d, instance);
    track_writes(d);
    read_output(d, instance);
    if (ran && !in->warden.runs) {
        drill_note(d, instance, "exits with status %d", in->warden.status);
    }
    if (in->warden.runs || !in->is_wanted) {
        return;
    }
    /* A restart does not help while a frozen instance has the port. */
    if (!d->o.restarts || d->instances[1 - instance].is_frozen) {
        drill_check_ports(d, d->round_ms);
    }
    if (!d->o.restarts && drill_group(d, instance).connections == 0) {
        drill_give_up(d, "%s has exited with status %d before it connected to CALLSIGN_ENDPOINTS",
                      judge_instance_name(instance), in->warden.status);
    } else if (!d->o.restarts) {
        drill_fail(d, JUDGE_EXIT, "%s has exited with status %d", judge_instance_name(instance),
                   in->warden.status);
    } else if (d->round_ms >= in->started_ms + RESTART_MS) {
        drill_start(d, instance);
    }
}
