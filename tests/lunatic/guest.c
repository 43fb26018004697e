/*
 * The guest of the tests with real lunatic nodes. The name of its file says what it does:
 *
 *   visit   spawns a process on each listed node every 500 ms, and prints "visited NODE" when that
 *           process has sent its message
 *   hold    registers itself, then waits
 *   seek    looks the name up every 100 ms, and prints "found NODE/PROCESS" or "absent" if that
 *           changed
 *   single  asks for a process by name every 500 ms, and prints "got NODE/PROCESS" if it is another
 *           one; that process prints "single NODE/PROCESS"
 *   measure looks the name up LOOKUPS times, and prints the microseconds of each as "hit US"
 *   time    prints the same for a missing name as "miss US", and for registering as "put US"
 *   renew   registers itself and another process in turn, and looks the name up each time; prints
 *           "stale" if it gets the other one, and "renewed" at the end
 *   lead    has two processes that want to lead; the one that does prints "leads TOKEN/MS", then
 *           "rules until MS" every 50 ms, with the time of day
 *   relay   has three processes that call lead twice, print "tokens FIRST/SECOND" and exit; also
 *           registers itself under another name, leads under that, and prints "leads TOKEN"
 *   compete is a candidate of tests/chaos: two processes at a time lead under random names, and
 *           print "works TOKEN NS NAME NODE", with the time of day
 *   meet    waits for the name, and prints "met NODE/PROCESS" and "at ADDRESS"
 *   crew    joins a group, and prints "crew N" when it has another number of members
 *   retire  removes both names of another process, and prints "kept N"
 *   probe   asks for its own name and group every 500 ms, each time in a new process, and prints
 *           "wait 0", "locate 0" and "members 1", or what else it was told
 *
 * All print "node NODE" first. No libc: clang --target=wasm32 -nostdlib -Wl,--no-entry.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define IMPORT(module, name) __attribute__((import_module(module), import_name(name)))
#define EXPORT(name)         __attribute__((export_name(name)))

enum {
    NODES_MAX = 64,
    LOOKUPS = 2000,
    RENEWALS = 100,   /* each one waits for the disks */
    PARAM_BYTES = 17, /* the type, and 16 bytes of value */
    PARAM_I64 = 0x7e,
    SAME = -1, /* the configuration or module of this process */
};

struct place {
    uint64_t node;
    uint64_t process;
};

struct piece {
    const void *data;
    uint32_t size;
};

IMPORT("lunatic::distributed", "get_nodes") uint32_t get_nodes(uint64_t *ids, uint32_t max);
IMPORT("lunatic::distributed", "node_id") uint64_t node_id(void);
IMPORT("lunatic::distributed", "module_id") uint64_t module_id(void);
IMPORT("lunatic::distributed", "spawn")
uint32_t spawn_on(uint64_t node, int64_t config, uint64_t module, const char *function,
                  uint32_t function_len, const uint8_t *params, uint32_t params_len, uint64_t *id);
IMPORT("lunatic::distributed", "send") uint32_t send_to(uint64_t node, uint64_t process);
IMPORT("lunatic::process", "spawn")
uint32_t spawn_here(int64_t link, int64_t config, int64_t module, const char *function,
                    uint32_t function_len, const uint8_t *params, uint32_t params_len,
                    uint64_t *id);
IMPORT("lunatic::process", "get_or_spawn")
uint32_t get_or_spawn(const char *name, uint32_t name_len, int64_t link, int64_t config,
                      int64_t module, const char *function, uint32_t function_len,
                      const uint8_t *params, uint32_t params_len, uint64_t *node, uint64_t *id);
IMPORT("lunatic::process", "process_id") uint64_t process_id(void);
IMPORT("lunatic::process", "exists") uint32_t process_exists(uint64_t id);
IMPORT("lunatic::process", "sleep_ms") void pause_ms(uint64_t ms);
IMPORT("lunatic::message", "create_data") void message_new(int64_t tag, uint64_t capacity);
IMPORT("lunatic::message", "receive")
uint32_t message_receive(const int64_t *tags, uint32_t count, uint64_t timeout_ms);
IMPORT("lunatic::registry", "put")
void registry_put(const char *name, uint32_t len, uint64_t node, uint64_t process);
IMPORT("lunatic::registry", "get")
uint32_t registry_get(const char *name, uint32_t len, uint64_t *node, uint64_t *process);
IMPORT("lunatic::registry", "wait")
uint32_t registry_wait(const char *name, uint32_t len, uint64_t *node, uint64_t *process,
                       uint64_t timeout_ms);
IMPORT("lunatic::registry", "locate")
uint32_t registry_locate(const char *name, uint32_t len, uint64_t *node, uint64_t *process,
                         char *address, uint32_t address_len);
IMPORT("lunatic::registry", "join")
void registry_join(const char *group, uint32_t len, uint64_t node, uint64_t process);
IMPORT("lunatic::registry", "leave")
void registry_leave(const char *group, uint32_t len, uint64_t node, uint64_t process);
IMPORT("lunatic::registry", "members")
uint32_t registry_members(const char *group, uint32_t len, uint64_t (*members)[2], uint32_t max);
IMPORT("lunatic::registry", "remove_process")
void registry_remove_process(uint64_t node, uint64_t process);
IMPORT("lunatic::registry", "lead") uint64_t registry_lead(const char *name, uint32_t len);
IMPORT("wasi_snapshot_preview1", "fd_write")
int32_t fd_write(int32_t fd, const struct piece *pieces, uint32_t count, uint32_t *written);
IMPORT("wasi_snapshot_preview1", "args_sizes_get")
int32_t args_sizes(uint32_t *count, uint32_t *size);
IMPORT("wasi_snapshot_preview1", "args_get") int32_t args_get(char **list, char *text);
IMPORT("wasi_snapshot_preview1", "clock_time_get")
int32_t clock_time(int32_t clock, uint64_t precision, uint64_t *ns);

/* Names of lunatic-rs contain the types of the process. */
static const char name[] = "()/lunatic::serializer::bincode::Bincode/ProcessRef/the one";

/* --- Output --------------------------------------------------------------------- */

struct line {
    char text[128];
    uint32_t len;
};

static void add_text(struct line *line, const char *text)
{
    while (*text != '\0' && line->len < sizeof(line->text)) {
        line->text[line->len++] = *text++;
    }
}

static void add_number(struct line *line, uint64_t number)
{
    char digits[21];
    char *at = digits + sizeof(digits) - 1;

    *at = '\0';
    do {
        *--at = (char)('0' + number % 10);
        number /= 10;
    } while (number != 0);
    add_text(line, at);
}

/* With one call, because several processes print at the same time. */
static void print_line(struct line *line)
{
    uint32_t written;

    add_text(line, "\n");
    fd_write(1, &(struct piece){line->text, line->len}, 1, &written);
}

static void print_number(const char *what, uint64_t number)
{
    struct line line;

    line.len = 0; /* an initializer would need memset() */
    add_text(&line, what);
    add_number(&line, number);
    print_line(&line);
}

static void print_place(const char *what, struct place place)
{
    struct line line;

    line.len = 0;
    add_text(&line, what);
    add_number(&line, place.node);
    add_text(&line, "/");
    add_number(&line, place.process);
    print_line(&line);
}

/* --- Visits --------------------------------------------------------------------- */

static void set_param(uint8_t *param, uint64_t value)
{
    param[0] = PARAM_I64;
    for (int i = 1; i < PARAM_BYTES; i++) {
        param[i] = (uint8_t)value;
        value >>= 8;
    }
}

/* Runs on the visited node. */
EXPORT("answer") void answer(uint64_t node, uint64_t process)
{
    message_new(1, 0);
    send_to(node, process);
}

/* Each visit has its own process, because a spawn on a dead node waits for a long time. */
EXPORT("visit") void visit(uint64_t node)
{
    uint8_t params[2 * PARAM_BYTES];
    uint64_t id;

    set_param(params, node_id());
    set_param(params + PARAM_BYTES, process_id());
    if (spawn_on(node, SAME, module_id(), "answer", 6, params, sizeof(params), &id) == 0 &&
        message_receive(NULL, 0, UINT64_MAX) == 0) {
        print_number("visited ", node);
    }
}

static void visit_all(void)
{
    uint64_t nodes[NODES_MAX];
    uint8_t param[PARAM_BYTES];
    uint64_t id;

    for (;;) {
        uint32_t count = get_nodes(nodes, NODES_MAX);
        for (uint32_t i = 0; i < count; i++) {
            if (nodes[i] != node_id()) {
                set_param(param, nodes[i]);
                spawn_here(0, SAME, SAME, "visit", 5, param, sizeof(param), &id);
            }
        }
        pause_ms(500);
    }
}

/* --- Names ---------------------------------------------------------------------- */

static void hold(void)
{
    registry_put(name, sizeof(name) - 1, node_id(), process_id());
    print_place("holds ", (struct place){node_id(), process_id()});
    message_receive(NULL, 0, UINT64_MAX);
}

static void seek(void)
{
    struct place known = {0, 0};
    bool first = true;

    for (;; pause_ms(100)) {
        struct place now = {0, 0};
        bool found = registry_get(name, sizeof(name) - 1, &now.node, &now.process) == 0;
        if (first || now.node != known.node || now.process != known.process) {
            print_place(found ? "found " : "absent ", now);
        }
        known = now;
        first = false;
    }
}

EXPORT("single") void run_single(void)
{
    print_place("single ", (struct place){node_id(), process_id()});
    message_receive(NULL, 0, UINT64_MAX);
}

static void ask_for_single(void)
{
    struct place known = {0, 0};

    for (;; pause_ms(500)) {
        struct place now;
        uint32_t result = get_or_spawn(name, sizeof(name) - 1, 0, SAME, SAME, "single", 6, NULL, 0,
                                       &now.node, &now.process);
        if (result == 1) {
            print_number("failed ", now.process);
        } else if (now.node != known.node || now.process != known.process) {
            print_place("got ", now);
            known = now;
        }
    }
}

enum { CLOCK_DAY = 0, CLOCK_STEADY = 1 };

static uint64_t now_us(int32_t clock)
{
    uint64_t ns = 0;

    clock_time(clock, 1, &ns);
    return ns / 1000;
}

static void measure(void)
{
    struct place place;

    registry_put(name, sizeof(name) - 1, node_id(), process_id());
    for (int i = 0; i < LOOKUPS; i++) {
        uint64_t began = now_us(CLOCK_STEADY);
        registry_get(name, sizeof(name) - 1, &place.node, &place.process);
        print_number("hit ", now_us(CLOCK_STEADY) - began);
    }
    print_number("measured ", LOOKUPS);
}

static void time_others(void)
{
    struct place place;

    for (int i = 0; i < LOOKUPS; i++) {
        uint64_t began = now_us(CLOCK_STEADY);
        registry_get("missing", sizeof("missing") - 1, &place.node, &place.process);
        print_number("miss ", now_us(CLOCK_STEADY) - began);
    }
    for (uint64_t i = 0; i < LOOKUPS; i++) {
        uint64_t began = now_us(CLOCK_STEADY);
        registry_put(name, sizeof(name) - 1, node_id(), process_id() + i % 2);
        print_number("put ", now_us(CLOCK_STEADY) - began);
    }
    print_number("measured ", LOOKUPS);
}

static void renew(void)
{
    struct place place;

    for (uint64_t i = 0; i < RENEWALS; i++) {
        registry_put(name, sizeof(name) - 1, node_id(), process_id() + i % 2);
        if (registry_get(name, sizeof(name) - 1, &place.node, &place.process) != 0 ||
            place.process != process_id() + i % 2) {
            print_number("stale ", i);
        }
    }
    print_number("renewed ", RENEWALS);
}

/* --- Building blocks ------------------------------------------------------------ */

static uint64_t run_beside(const char *function, uint32_t len)
{
    uint64_t id;

    if (spawn_here(0, SAME, SAME, function, len, NULL, 0, &id) != 0) {
        __builtin_trap();
    }
    return id;
}

EXPORT("rule") void rule(void)
{
    uint64_t token = registry_lead("leader", 6);

    print_place("leads ", (struct place){token, now_us(CLOCK_DAY) / 1000});
    for (;; pause_ms(50)) {
        print_number("rules until ", now_us(CLOCK_DAY) / 1000);
    }
}

static void lead(void)
{
    run_beside("rule", 4);
    run_beside("rule", 4);
    message_receive(NULL, 0, UINT64_MAX); /* `lunatic run` ends with its first process */
}

EXPORT("take_turn") void take_turn(void)
{
    uint64_t first = registry_lead("leader", 6);
    uint64_t second = registry_lead("leader", 6);

    print_place("tokens ", (struct place){first, second});
}

static void relay(void)
{
    run_beside("take_turn", 9);
    run_beside("take_turn", 9);
    run_beside("take_turn", 9);
    registry_put("own", 3, node_id(), process_id());
    print_number("leads ", registry_lead("own", 3));
    for (;;) {
        pause_ms(1000);
    }
}

static void meet(void)
{
    struct place place;
    struct line line;
    char address[64];

    if (registry_wait(name, sizeof(name) - 1, &place.node, &place.process, UINT64_MAX) != 0 ||
        registry_locate(name, sizeof(name) - 1, &place.node, &place.process, address,
                        sizeof(address)) != 0) {
        __builtin_trap();
    }
    print_place("met ", place);
    line.len = 0;
    add_text(&line, "at ");
    add_text(&line, address);
    print_line(&line);
}

static void crew(void)
{
    uint32_t known = 0;

    registry_join("crew", 4, node_id(), 0);
    registry_join("crew", 4, node_id(), process_id());
    registry_leave("crew", 4, node_id(), 0);
    for (;; pause_ms(100)) {
        uint64_t members[NODES_MAX][2];
        uint32_t count = registry_members("crew", 4, members, NODES_MAX);
        if (count != known) {
            print_number("crew ", count);
        }
        known = count;
    }
}

EXPORT("work") void work(void)
{
    registry_put("worker/1", 8, node_id(), process_id());
    registry_put("worker/2", 8, node_id(), process_id());
    message_receive(NULL, 0, UINT64_MAX);
}

static void retire(void)
{
    uint64_t id = run_beside("work", 4);
    struct place place;

    registry_wait("worker/2", 8, &place.node, &place.process, UINT64_MAX);
    registry_remove_process(node_id(), id);
    print_number("kept ", (registry_get("worker/1", 8, &place.node, &place.process) == 0) +
                              (registry_get("worker/2", 8, &place.node, &place.process) == 0));
}

EXPORT("probe_wait") void probe_wait(void)
{
    struct place place;

    print_number("wait ", registry_wait("probe/1", 7, &place.node, &place.process, 100));
}

EXPORT("probe_locate") void probe_locate(void)
{
    struct place place;
    char address[64];

    print_number("locate ", registry_locate("probe/1", 7, &place.node, &place.process, address,
                                            sizeof(address)));
}

EXPORT("probe_members") void probe_members(void)
{
    print_number("members ", registry_members("probe", 5, NULL, 0));
}

static void probe(void)
{
    registry_put("probe/1", 7, node_id(), process_id());
    for (;; pause_ms(500)) {
        run_beside("probe_wait", 10);
        run_beside("probe_locate", 12);
        run_beside("probe_members", 13);
    }
}

/* --- A candidate of tests/chaos ------------------------------------------------- */

/* As in tests/chaos/candidate/main.go. */
enum { STEP_MS = 20, SHORT_STEPS = 5, LONG_STEPS = 300, LONG_PERCENT = 40, REST_MS_MAX = 1500 };

/* A guest cannot check its lock, and runs for a moment when its node resumes. So after a gap that
 * could use up the node's margin, a tenth of the lease, the node gets some time to kill it. */
enum { GAP_US = 200000, KILL_MS = 500 };

static uint64_t random_below(uint64_t limit)
{
    return now_us(CLOCK_DAY) % limit;
}

static void print_work(uint64_t token, uint64_t time_us, const char *lock)
{
    struct line line;

    line.len = 0;
    add_text(&line, "works ");
    add_number(&line, token);
    add_text(&line, " ");
    add_number(&line, time_us * 1000);
    add_text(&line, " ");
    add_text(&line, lock);
    add_text(&line, " ");
    add_number(&line, node_id());
    print_line(&line);
}

EXPORT("candidate") void run_candidate(void)
{
    static const char locks[][7] = {"leader", "lock/1", "lock/2"};
    const char *lock = locks[random_below(3)];
    const int steps = random_below(100) < LONG_PERCENT ? LONG_STEPS : SHORT_STEPS;
    const uint64_t token = registry_lead(lock, sizeof(locks[0]) - 1);
    uint64_t last_us = now_us(CLOCK_DAY);

    for (int i = 0; i < steps; i++) {
        const uint64_t time_us = now_us(CLOCK_DAY);
        const uint64_t wait_ms = time_us - last_us > GAP_US ? KILL_MS : STEP_MS;

        pause_ms(wait_ms);
        print_work(token, time_us, lock);
        last_us = time_us + wait_ms * 1000;
    }
}

EXPORT("candidates") void run_candidates(void)
{
    for (;; pause_ms(random_below(REST_MS_MAX))) {
        const uint64_t id = run_beside("candidate", 9);

        while (process_exists(id)) {
            pause_ms(STEP_MS);
        }
    }
}

static void compete(void)
{
    run_beside("candidates", 10);
    run_candidates();
}

/* --- Start ---------------------------------------------------------------------- */

static const struct role {
    const char *file;
    void (*run)(void);
} roles[] = {
    {"visit.wasm", visit_all}, {"hold.wasm", hold},
    {"seek.wasm", seek},       {"single.wasm", ask_for_single},
    {"measure.wasm", measure}, {"renew.wasm", renew},
    {"lead.wasm", lead},       {"meet.wasm", meet},
    {"crew.wasm", crew},       {"retire.wasm", retire},
    {"probe.wasm", probe},     {"time.wasm", time_others},
    {"relay.wasm", relay},     {"compete.wasm", compete},
};

static bool is_same(const char *a, const char *b)
{
    while (*a != '\0' && *a == *b) {
        a++;
        b++;
    }
    return *a == *b;
}

EXPORT("_start") void start(void)
{
    static char text[256];
    char *list[1];
    uint32_t count;
    uint32_t size;

    print_number("node ", node_id());
    if (args_sizes(&count, &size) != 0 || count != 1 || size > sizeof(text) ||
        args_get(list, text) != 0) {
        __builtin_trap();
    }
    for (uint32_t i = 0; i < sizeof(roles) / sizeof(roles[0]); i++) {
        if (is_same(list[0], roles[i].file)) {
            roles[i].run();
        }
    }
}
