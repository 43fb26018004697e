/*
 * locks NODE_ID TTL_MS URL... - a keeper whose locks follow the lines of standard input.
 *
 *     lock NAME [WAIT_MS]    try NAME      print "granted NAME TOKEN" or "RESULT NAME CODE"
 *     cancel NAME                          the same, for a wait that another thread cancels
 *     request NAME [COUNT]                 the same later; with COUNT, for NAME0, NAME1, ...
 *     release NAME                         prints "released NAME RESULT"
 *     left NAME                            prints "left NAME MS"
 *     write NAME                           sets a value under it; prints "RESULT NAME CODE"
 *     mirror NAME                          looks it up in a mirror; prints "RESULT NAME"
 *     drop                                 releases all without waiting
 *     hammer NAME ROUNDS                   threads take turns; prints "hammered NAME TURNS"
 *     leave                                prints "RESULT leave CODE", and exits
 *
 * A loss prints "lost NAME". At the end of the input, the keeper is stopped. The keeper has an
 * incarnation unless NO_INCARNATION is set.
 */
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client/callsign.h"

enum { SLOTS_MAX = 20000, NAME_BYTES = 128, THREADS_N = 8, CANCEL_MS = 50 };

struct slot {
    char name[NAME_BYTES];
    struct callsign_lock *lock;
};

static struct callsign *handle;
static struct callsign_keeper *keeper;
static struct callsign_mirror *mirror;
static struct slot slots[SLOTS_MAX];
static size_t slots_count;

static void on_lost(void *data, struct callsign_lock *lock)
{
    const struct slot *s = data;

    (void)printf("%s %s\n", callsign_lock_left_ms(lock) == 0 ? "lost" : "wrong", s->name);
}

static void print_result(const char *name, const struct callsign_lock *lock,
                         const struct callsign_answer *a)
{
    if (a->result == CALLSIGN_DONE && a->entry.revision == callsign_lock_token(lock)) {
        (void)printf("granted %s %" PRIu64 "\n", name, callsign_lock_token(lock));
    } else {
        (void)printf("%s %s %s\n", callsign_result_name(a->result), name, a->code);
    }
}

static void on_grant(void *data, struct callsign_lock *lock, const struct callsign_answer *a)
{
    const struct slot *s = data;

    print_result(s->name, lock, a);
}

static struct callsign_locking new_locking(const char *name)
{
    struct slot *s = &slots[slots_count++];

    (void)snprintf(s->name, sizeof(s->name), "%s", name);
    return (struct callsign_locking){
        .env_id = CALLSIGN_ENV_DEFAULT, .name = s->name, .on_lost = on_lost, .data = s};
}

static struct slot *find_slot(const char *name)
{
    for (size_t i = 0; i < slots_count; i++) {
        if (slots[i].lock != NULL && strcmp(slots[i].name, name) == 0) {
            return &slots[i];
        }
    }
    abort();
}

static void *cancel_soon(void *branch)
{
    (void)poll(NULL, 0, CANCEL_MS);
    callsign_cancel(branch);
    return NULL;
}

static void take(const char *verb, const char *name, uint32_t wait_ms)
{
    struct callsign_locking locking = new_locking(name);
    struct slot *s = locking.data;
    struct callsign_answer a;
    pthread_t thread;

    locking.wait_ms = wait_ms;
    if (strcmp(verb, "try") == 0) {
        (void)callsign_keeper_try_lock(keeper, &locking, &s->lock, &a);
    } else if (strcmp(verb, "cancel") == 0) {
        (void)callsign_branch(handle, &locking.branch);
        (void)pthread_create(&thread, NULL, cancel_soon, locking.branch);
        (void)callsign_keeper_lock(keeper, &locking, &s->lock, &a);
        (void)pthread_join(thread, NULL);
        callsign_free(locking.branch);
    } else {
        (void)callsign_keeper_lock(keeper, &locking, &s->lock, &a);
    }
    print_result(name, s->lock, &a);
}

static void request(const char *name)
{
    const struct callsign_locking locking = new_locking(name);
    struct slot *s = locking.data;
    struct callsign_answer a;

    if (callsign_keeper_request_lock(keeper, &locking, on_grant, &s->lock, &a) != CALLSIGN_DONE) {
        print_result(name, NULL, &a);
    }
}

static void request_many(const char *prefix, unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        char name[NAME_BYTES];

        (void)snprintf(name, sizeof(name), "%.100s%u", prefix, i);
        request(name);
    }
}

static void drop_all(void)
{
    for (; slots_count > 0; slots_count--) {
        (void)callsign_lock_release(slots[slots_count - 1].lock, NULL);
        slots[slots_count - 1].lock = NULL;
    }
}

struct turns {
    const char *name;
    unsigned rounds;
    atomic_uint holders, count;
    _Atomic(uint64_t) token;
};

/* Every third wait is so short that it races with its grant. */
static void *take_turns(void *data)
{
    struct turns *t = data;

    for (unsigned i = 0; i < t->rounds; i++) {
        const struct callsign_locking locking = {
            .env_id = CALLSIGN_ENV_DEFAULT, .name = t->name, .wait_ms = i % 3 == 2 ? 3 : 0};
        struct callsign_answer a;
        struct callsign_lock *lock;

        if (callsign_keeper_lock(keeper, &locking, &lock, &a) != CALLSIGN_DONE) {
            continue;
        }
        if (atomic_fetch_add(&t->holders, 1) != 0 || callsign_lock_left_ms(lock) == 0 ||
            atomic_exchange(&t->token, callsign_lock_token(lock)) >= callsign_lock_token(lock)) {
            abort();
        }
        atomic_fetch_add(&t->count, locking.wait_ms == 0);
        (void)poll(NULL, 0, 1);
        atomic_fetch_sub(&t->holders, 1);
        (void)callsign_lock_release(lock, i % 2 == 0 ? &a : NULL);
    }
    return NULL;
}

static void hammer(const char *name, unsigned rounds)
{
    struct turns t = {.name = name, .rounds = rounds};
    pthread_t threads[THREADS_N];

    for (size_t i = 0; i < THREADS_N; i++) {
        (void)pthread_create(&threads[i], NULL, take_turns, &t);
    }
    for (size_t i = 0; i < THREADS_N; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    (void)printf("hammered %s %u\n", name, atomic_load(&t.count));
}

static void write_guarded(const char *name)
{
    const struct callsign_value_change change = {.env_id = CALLSIGN_ENV_DEFAULT,
                                                 .key = name,
                                                 .lock = name,
                                                 .token =
                                                     callsign_lock_token(find_slot(name)->lock)};
    struct callsign_answer a;

    (void)callsign_value_set(handle, &change, &a);
    (void)printf("%s %s %s\n", callsign_result_name(a.result), name, a.code);
}

/* Accepts a copy of any age. */
static void look_up_in_mirror(const char *name)
{
    const struct callsign_mirroring all = {.env_id = CALLSIGN_ENV_DEFAULT};
    struct callsign_found found;
    enum callsign_result result;

    if (mirror == NULL &&
        callsign_mirror_start(handle, &all, NULL, NULL, &mirror) != CALLSIGN_DONE) {
        abort();
    }
    result = callsign_mirror_wait(mirror, 0, CALLSIGN_WAIT_MAX_MS);
    if (result == CALLSIGN_DONE) {
        result = callsign_mirror_get(mirror, name, UINT32_MAX, &found, NULL);
    }
    (void)printf("%s %s\n", callsign_result_name(result), name);
}

static void carry_out(const char *verb, const char *name, unsigned number)
{
    struct callsign_answer a;
    uint64_t removed;

    if (strcmp(verb, "request") == 0 && number > 0) {
        request_many(name, number);
    } else if (strcmp(verb, "request") == 0) {
        request(name);
    } else if (strcmp(verb, "release") == 0) {
        struct slot *s = find_slot(name);

        (void)callsign_lock_release(s->lock, &a);
        s->lock = NULL;
        (void)printf("released %s %s\n", name, callsign_result_name(a.result));
    } else if (strcmp(verb, "left") == 0) {
        (void)printf("left %s %" PRIu64 "\n", name, callsign_lock_left_ms(find_slot(name)->lock));
    } else if (strcmp(verb, "write") == 0) {
        write_guarded(name);
    } else if (strcmp(verb, "mirror") == 0) {
        look_up_in_mirror(name);
    } else if (strcmp(verb, "drop") == 0) {
        drop_all();
    } else if (strcmp(verb, "hammer") == 0) {
        hammer(name, number);
    } else if (strcmp(verb, "leave") == 0) {
        (void)callsign_keeper_leave(keeper, &removed, &a);
        keeper = NULL;
        (void)printf("%s leave %s\n", callsign_result_name(a.result), a.code);
    } else {
        take(verb, name, number);
    }
}

int main(int argc, char **argv)
{
    static const char *const attributes[] = {"zone", "a", NULL};
    struct callsign_config config = {.size = sizeof(config),
                                     .ca_file = getenv("CALLSIGN_CA"),
                                     .token_file = getenv("CALLSIGN_TOKEN_FILE")};
    struct callsign_node node = {.incarnation = CALLSIGN_INCARNATION_NEW, .attributes = attributes};
    char line[2 * NAME_BYTES];

    if (argc < 3) {
        return 2;
    }
    if (getenv("NO_INCARNATION") != NULL) {
        node.incarnation = 0;
    }
    node.node_id = strtoull(argv[1], NULL, 10);
    node.ttl_ms = (uint32_t)strtoul(argv[2], NULL, 10);
    config.endpoints = (const char *const *)argv + 3;
    config.endpoints_count = (size_t)argc - 3;
    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    if (callsign_new(&config, NULL, &handle) != CALLSIGN_DONE ||
        callsign_keeper_start(handle, &node, NULL, NULL, &keeper) != CALLSIGN_DONE) {
        return 1;
    }
    (void)puts("started");
    while (keeper != NULL && fgets(line, sizeof(line), stdin) != NULL) {
        char *rest = line;
        const char *verb = strsep(&rest, " \n");
        const char *name = strsep(&rest, " \n");

        carry_out(verb, name, rest != NULL ? (unsigned)strtoul(rest, NULL, 10) : 0);
    }
    callsign_mirror_stop(mirror);
    callsign_keeper_stop(keeper);
    callsign_free(handle);
    drop_all(); /* locks outlive both */
    return 0;
}
