/*
 * Local mode without memory: malloc() and similar functions fail from some call on, once or several
 * times. Each call of the library either gives the same result as on a second handle that has
 * memory, or reports the failure and changes nothing.
 */
#include "client/c/local/local_state.h"

#include <inttypes.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "client/c/call.h"
#include "client/callsign.h"

enum { POINTS = 200, STEPS = 600, NAMES = 3000, NODES = 40, OPS = CALLSIGN_BATCH_MAX, CLAIMS = 64 };

/* --- Failing on demand (the linker's --wrap) --------------------------------------------- */

static bool is_failing;
static unsigned allowed; /* allocations before the first one that fails */
static size_t allocated; /* bytes */

static bool fails(size_t size)
{
    allocated += size;
    if (!is_failing) {
        return false;
    }
    if (allowed > 0) {
        allowed--;
        return false;
    }
    return true;
}

void *__real_malloc(size_t size);
void *__real_calloc(size_t count, size_t size);
void *__real_realloc(void *old, size_t size);
void *__wrap_malloc(size_t size);
void *__wrap_calloc(size_t count, size_t size);
void *__wrap_realloc(void *old, size_t size);

void *__wrap_malloc(size_t size)
{
    return fails(size) ? NULL : __real_malloc(size);
}

void *__wrap_calloc(size_t count, size_t size)
{
    return fails(count * size) ? NULL : __real_calloc(count, size);
}

void *__wrap_realloc(void *old, size_t size)
{
    return fails(size) ? NULL : __real_realloc(old, size);
}

/* --- Identical calls on two handles ------------------------------------------------------- */

static struct callsign *poor, *rich;
static uint64_t random_state;
static char names[NAMES][CALLSIGN_NAME_MAX + 1];
static struct callsign_claimed claims[CLAIMS];

/* Steele, Lea, Flood: Fast splittable pseudorandom number generators (2014), figure 14. */
static unsigned pick(unsigned n)
{
    uint64_t z = random_state += UINT64_C(0x9e3779b97f4a7c15);

    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb);
    return (unsigned)((z ^ z >> 31) % n);
}

/* Short ones and the longest, so that they need blocks of many sizes. */
static void make_names(void)
{
    for (unsigned i = 0; i < NAMES; i++) {
        int len = pick(3) == 0 ? (int)pick(CALLSIGN_NAME_MAX - 8) : (int)pick(40);

        (void)snprintf(names[i], sizeof(names[i]), "%0*u", len + 5, i);
    }
}

struct wanted {
    unsigned kind;
    struct callsign_op ops[OPS];
    size_t ops_count;
    struct callsign_claim claim;
    unsigned claim_at;
    uint64_t node_id;
};

struct outcome {
    struct callsign_answer answer;
    struct callsign_op_result *results; /* of OPS */
    struct callsign_claimed claimed;
    size_t refused_index;
    uint64_t removed;
};

static struct wanted want(void)
{
    struct wanted w = {.kind = pick(16), .node_id = pick(NODES), .claim_at = pick(CLAIMS)};

    w.ops_count = pick(4) == 0 ? OPS : 1 + pick(8);
    w.claim = (struct callsign_claim){.env_id = 1,
                                      .name = names[pick(NAMES)],
                                      .node_id = pick(NODES),
                                      .ttl_ms = CALLSIGN_TTL_MAX_MS};
    for (size_t i = 0; i < w.ops_count; i++) {
        w.ops[i] = (struct callsign_op){.kind = pick(3) == 0 ? CALLSIGN_OP_REMOVE : CALLSIGN_OP_PUT,
                                        .env_id = 1,
                                        .name = names[pick(NAMES)],
                                        .node_id = pick(NODES),
                                        .process_id = pick(3)};
        if (w.ops[i].kind == CALLSIGN_OP_REMOVE) {
            w.ops[i].node_id = w.ops[i].process_id = 0;
        }
    }
    return w;
}

static void call(struct callsign *c, const struct wanted *w, struct outcome *o)
{
    const struct callsign_op *op = &w->ops[0];
    const struct callsign_put put = {
        .env_id = 1, .name = op->name, .node_id = op->node_id, .process_id = op->process_id};
    const struct callsign_remove remove = {.env_id = 1, .name = op->name};
    const struct callsign_batch batch = {.ops = w->ops, .ops_count = w->ops_count};
    const struct callsign_node node = {.node_id = w->node_id, .ttl_ms = CALLSIGN_TTL_MAX_MS};

    *o = (struct outcome){.results = o->results};
    switch (w->kind) {
    case 0:
    case 1:
        (void)callsign_batch(c, &batch, o->results, &o->refused_index, &o->answer);
        break;
    case 2:
        (void)callsign_node_remove(c, w->node_id, &o->removed, &o->answer);
        break;
    case 3:
    case 4:
        (void)callsign_node_register(c, &node, &o->answer);
        break;
    case 5:
    case 6:
        (void)callsign_claim(c, &w->claim, &o->claimed, &o->answer);
        break;
    case 7:
        (void)callsign_claim_confirm(c, &claims[w->claim_at], 9, &o->answer);
        break;
    case 8:
        (void)callsign_claim_abort(c, &claims[w->claim_at], &o->answer);
        break;
    case 9:
    case 10:
    case 11:
        (void)callsign_remove(c, &remove, &o->answer);
        break;
    default:
        (void)callsign_put(c, &put, &o->answer);
        break;
    }
}

struct digest {
    uint64_t sum;
    unsigned count;
};

static bool on_entry(void *data, const struct callsign_entry *e)
{
    struct digest *d = data;

    d->count++;
    d->sum = (d->sum ^ e->node_id ^ e->process_id << 8 ^ e->revision << 16 ^ strlen(e->name)) *
             UINT64_C(0x9e3779b97f4a7c15);
    return true;
}

static struct digest digest_of(struct callsign *c)
{
    const struct callsign_list all = {.env_id = 1};
    struct callsign_answer a;
    struct digest d = {0};

    assert_int_equal(callsign_list(c, &all, on_entry, &d, &a), CALLSIGN_DONE);
    return d;
}

static void assert_same(void)
{
    const struct digest a = digest_of(poor), b = digest_of(rich);

    assert_int_equal(a.count, b.count);
    assert_int_equal(a.sum, b.sum);
}

static int open_both(void **state)
{
    const struct callsign_config config = {.size = sizeof(config)};

    (void)state;
    memset(claims, 0, sizeof(claims));
    return callsign_new(&config, NULL, &poor) != CALLSIGN_DONE ||
           callsign_new(&config, NULL, &rich) != CALLSIGN_DONE;
}

static int close_both(void **state)
{
    (void)state;
    callsign_free(poor);
    callsign_free(rich);
    return 0;
}

static void assert_alike(const struct wanted *w, const struct outcome *a, const struct outcome *b)
{
    assert_memory_equal(&a->answer, &b->answer, sizeof(a->answer));
    assert_string_equal(a->claimed.id, b->claimed.id);
    assert_int_equal(a->refused_index, b->refused_index);
    assert_int_equal(a->removed, b->removed);
    if (w->kind <= 1 && a->answer.result == CALLSIGN_DONE) {
        assert_memory_equal(a->results, b->results, w->ops_count * sizeof(a->results[0]));
    }
}

/* Whether the first handle had the memory for one more call. */
static bool step(struct outcome *at_poor, struct outcome *at_rich)
{
    const struct wanted w = want();

    call(poor, &w, at_poor);
    assert_true(poor->local->heap.taken <= poor->local->heap.reserved);
    if (strcmp(at_poor->answer.code, "no_memory") == 0) {
        assert_int_equal(at_poor->answer.result, CALLSIGN_FAILED);
        assert_int_equal(at_poor->answer.revision, at_rich->answer.revision);
        return false;
    }
    is_failing = false;
    call(rich, &w, at_rich);
    assert_alike(&w, at_poor, at_rich);
    if (at_rich->claimed.id[0] != '\0') {
        claims[w.claim_at] = at_rich->claimed;
    }
    return true;
}

static void refuses_or_does_all(void **state)
{
    static struct callsign_op_result results[2][OPS];
    const char *seed = getenv("CALLSIGN_SEED");
    unsigned refused = 0, done = 0;

    random_state = seed != NULL ? strtoull(seed, NULL, 10) : 1;
    print_message("seed %" PRIu64 "\n", random_state);
    make_names();
    for (unsigned point = 0; point < POINTS; point++) {
        struct outcome at_poor = {.results = results[0]}, at_rich = {.results = results[1]};

        assert_int_equal(open_both(state), 0);
        allowed = point % 8;
        for (unsigned i = 0; i < STEPS; i++) {
            bool was_done;

            is_failing = i < STEPS * 3 / 4; /* then there is memory again */
            was_done = step(&at_poor, &at_rich);
            assert_true(was_done || is_failing);
            done += was_done;
            refused += !was_done;
        }
        is_failing = false;
        assert_same();
        (void)close_both(state);
    }
    print_message("%u calls done, %u refused\n", done, refused);
    assert_true(done > POINTS * STEPS / 4 && refused > POINTS * STEPS / 100);
}

/* The memory that is reserved for a command grows with the tables. */
static void reserves_enough_when_large(void **state)
{
    const struct local_heap *heap = &poor->local->heap;
    char name[32];

    (void)state;
    for (unsigned i = 0; i < 200000; i++) {
        const struct callsign_put put = {.env_id = i % 3, .name = name, .node_id = i};
        struct callsign_answer a;

        (void)snprintf(name, sizeof(name), "%u", i * 2654435761U);
        assert_int_equal(callsign_put(poor, &put, &a), CALLSIGN_DONE);
        assert_true(heap->taken <= heap->reserved);
    }
}

static bool on_event(void *data, const struct callsign_event *event)
{
    (void)data;
    return event->kind != CALLSIGN_EVENT_SYNCED;
}

enum { MANY = 20000 };

static void put_many(uint64_t node_id)
{
    char name[32];

    for (unsigned i = 0; i < MANY; i++) {
        const struct callsign_put put = {.env_id = 1, .name = name, .node_id = node_id};
        struct callsign_answer a;

        (void)snprintf(name, sizeof(name), "%u", i);
        assert_int_equal(callsign_put(poor, &put, &a), CALLSIGN_DONE);
        assert_true(poor->local->heap.taken <= poor->local->heap.reserved);
    }
}

/* Changes all names as soon as the first one is reported. */
static bool change_and_count(void *data, const struct callsign_event *event)
{
    unsigned *count = data;

    if (event->kind == CALLSIGN_EVENT_SYNCED) {
        return false;
    }
    if (*count == 0) {
        put_many(2);
    }
    ++*count;
    assert_int_equal(event->entry.node_id, 1);
    return true;
}

static void begins_a_watch_without_a_copy(void **state)
{
    const struct callsign_watch watch = {.env_id = 1};
    struct callsign_answer a;
    unsigned count = 0;

    (void)state;
    put_many(1);
    allocated = 0;
    assert_int_equal(callsign_watch(poor, &watch, on_event, NULL, &a), CALLSIGN_DONE);
    assert_true(allocated < MANY);
    assert_int_equal(callsign_watch(poor, &watch, change_and_count, &count, &a), CALLSIGN_DONE);
    assert_int_equal(count, MANY);
}

/* Whatever allocation fails, what begins is begun or refused. */
static void begins_or_not(void **state)
{
    const struct callsign_config config = {.size = sizeof(config)};
    const struct callsign_put put = {.env_id = 1, .name = "a"};
    const struct callsign_watch watch = {.env_id = 1};
    enum callsign_result result = CALLSIGN_FAILED;
    struct callsign_answer a;
    struct callsign *c;

    (void)state;
    assert_int_equal(callsign_put(rich, &put, &a), CALLSIGN_DONE);
    for (unsigned i = 0; result != CALLSIGN_DONE; i++) {
        allowed = i;
        is_failing = true;
        result = callsign_new(&config, NULL, &c);
        is_failing = false;
        assert_true(result == CALLSIGN_DONE ? i > 0 : result == CALLSIGN_FAILED);
    }
    callsign_free(c);
    for (unsigned i = 0; i == 0 || result != CALLSIGN_DONE; i++) {
        allowed = i;
        is_failing = true;
        result = callsign_watch(rich, &watch, on_event, NULL, &a);
        is_failing = false;
        assert_true(result == CALLSIGN_DONE ? i > 0 : strcmp(a.code, "no_memory") == 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(refuses_or_does_all),
        cmocka_unit_test_setup_teardown(reserves_enough_when_large, open_both, close_both),
        cmocka_unit_test_setup_teardown(begins_a_watch_without_a_copy, open_both, close_both),
        cmocka_unit_test_setup_teardown(begins_or_not, open_both, close_both),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
