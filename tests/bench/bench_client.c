/*
 * bench_client - measures the CPU time that a call of libcallsign takes in its program:
 * tests/bench/bench_client URL [CALLS]
 *
 * Registers one name, and then looks it up repeatedly in one thread. Between these calls, a plain
 * loop sends the same request on its own socket and reads the answer without parsing it. No client
 * can be faster, so this shows the speed of the machine. CPU time is that of this process, user and
 * system; the replica and other threads of the kernel are not included. Exits with 1 if a get takes
 * more than 25 us and more than twice the time of the plain loop.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>

#include "client/c/net/channel.h"
#include "client/c/net/connection.h"
#include "client/callsign.h"

#define NAME "my_app::Counter/lunatic::serializer::bincode::Bincode/ProcessRef/hello"

enum { CALLS = 50000, TURNS = 10, GET_US_MAX = 25, GET_BARE_MAX = 2, CONNECT_MS = 1000 };

static double now_us(clockid_t clock)
{
    struct timespec ts;

    (void)clock_gettime(clock, &ts);
    return (double)ts.tv_sec * 1e6 + (double)ts.tv_nsec / 1e3;
}

static enum callsign_result put(struct callsign *c, unsigned i, struct callsign_answer *a)
{
    struct callsign_put p = {.env_id = 1, .name = NAME, .node_id = 3, .process_id = i};

    return callsign_put(c, &p, a);
}

static enum callsign_result get(struct callsign *c, unsigned i, struct callsign_answer *a)
{
    struct callsign_get g = {.env_id = 1, .name = NAME};

    (void)i;
    return callsign_get(c, &g, a);
}

/* Total cost of one kind of call. */
struct cost {
    const char *what;
    double cpu_us;
    double wall_us;
    unsigned calls;
};

static void begin(struct cost *cost)
{
    cost->cpu_us -= now_us(CLOCK_PROCESS_CPUTIME_ID);
    cost->wall_us -= now_us(CLOCK_MONOTONIC);
}

static void end(struct cost *cost, unsigned calls)
{
    cost->cpu_us += now_us(CLOCK_PROCESS_CPUTIME_ID);
    cost->wall_us += now_us(CLOCK_MONOTONIC);
    cost->calls += calls;
}

static double print(const struct cost *cost)
{
    double cpu = cost->cpu_us / cost->calls;

    (void)printf("%s: %.1f us CPU, %.1f us in all, of %u calls\n", cost->what, cpu,
                 cost->wall_us / cost->calls, cost->calls);
    return cpu;
}

static bool measure(struct cost *cost, struct callsign *c, unsigned calls,
                    enum callsign_result (*call)(struct callsign *, unsigned,
                                                 struct callsign_answer *))
{
    struct callsign_answer a;

    begin(cost);
    for (unsigned i = 0; i < calls; i++) {
        if (call(c, i, &a) != CALLSIGN_DONE) {
            (void)fprintf(stderr, "%s: %s: %s\n", cost->what, a.code, a.message);
            return false;
        }
    }
    end(cost, calls);
    return true;
}

/* An answer is short, and comes in one piece. */
static bool measure_bare(struct cost *cost, const struct connection *c, unsigned calls)
{
    static const char request[] = "GET /api/registry?name="
                                  "my_app%3A%3ACounter%2Flunatic%3A%3Aserializer%3A%3Abincode"
                                  "%3A%3ABincode%2FProcessRef%2Fhello&env_id=1 HTTP/1.1\r\n"
                                  "Host: localhost:8101\r\nUser-Agent: callsign/0.1.0\r\n\r\n";
    char answer[4096];

    begin(cost);
    for (unsigned i = 0; i < calls; i++) {
        if (send(c->fd, request, sizeof(request) - 1, MSG_NOSIGNAL) < 0 ||
            recv(c->fd, answer, sizeof(answer), 0) < 12 || memcmp(answer + 9, "200", 3) != 0) {
            (void)fprintf(stderr, "%s: no answer\n", cost->what);
            return false;
        }
    }
    end(cost, calls);
    return true;
}

/* The exit status. */
static int run(struct callsign *c, const struct connection *socket, unsigned calls)
{
    struct cost puts = {.what = "callsign_put"};
    struct cost gets = {.what = "callsign_get"};
    struct cost bare = {.what = "send and recv"};
    bool ok = measure(&puts, c, calls / TURNS + 1, put);
    double get_us;
    double bare_us;

    for (unsigned i = 0; ok && i < TURNS; i++) {
        ok = measure(&gets, c, calls / TURNS + 1, get) &&
             measure_bare(&bare, socket, calls / TURNS + 1);
    }
    if (!ok) {
        return 1;
    }
    (void)print(&puts);
    get_us = print(&gets);
    bare_us = print(&bare);
    (void)printf("a get costs %.2f bare ones\n", get_us / bare_us);
    return get_us > GET_US_MAX && get_us > GET_BARE_MAX * bare_us ? 1 : 0;
}

int main(int argc, char **argv)
{
    static const struct channel_config plain = {.token = NULL};
    const char *url = argc > 1 ? argv[1] : NULL;
    unsigned calls = argc > 2 ? (unsigned)strtoul(argv[2], NULL, 10) : CALLS;
    struct callsign_config config = {
        .size = sizeof(config), .endpoints = &url, .endpoints_count = 1};
    char why[CALLSIGN_MESSAGE_MAX];
    struct connection socket;
    struct callsign *c;
    int status = 2;

    if (url == NULL || callsign_new(&config, why, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "usage: bench_client http://host:port [CALLS]\n");
        return status;
    }
    connection_init(&socket, &plain);
    if (connection_open(&socket, url, CONNECT_MS)) {
        status = run(c, &socket, calls);
    } else {
        (void)fprintf(stderr, "%s\n", socket.error);
    }
    connection_fini(&socket);
    callsign_free(c);
    return status;
}
