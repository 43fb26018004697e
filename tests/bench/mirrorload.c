/*
 * mirrorload - look-ups in a mirror of libcallsign, and in a hash table with a lock:
 * mirrorload URL NAMES SECONDS
 *
 * Registers the names, loads them into a mirror, and looks them up in random order: first while
 * nothing changes, then while CHANGES names change each second. Prints one line of JSON.
 */
#include <inttypes.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "client/callsign.h"

enum {
    NAME_BYTES = 40,
    CHANGES = 10000, /* a second */
    CHANGES_AT_ONCE = 100,
    SAMPLES_MAX = 1 << 20,
    BATCHES_MAX = 1 << 16, /* more are not measured */
    AGE_MS = 2000,
    LOAD_MS = 600000,
    LOOKUPS = 1000, /* between two looks at the clock */
};

static char (*names)[NAME_BYTES]; /* in random order */
static size_t names_count;
static const char *url;
static atomic_bool stopping;

static uint64_t now_ns(void)
{
    struct timespec ts;

    (void)clock_gettime(CLOCK_MONOTONIC, &ts);
    return (uint64_t)ts.tv_sec * 1000000000 + (uint64_t)ts.tv_nsec;
}

__attribute__((noreturn)) static void fail(const char *what)
{
    (void)fprintf(stderr, "mirrorload: %s\n", what);
    exit(1);
}

static struct callsign *open_handle(void)
{
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = &url,
                                           .endpoints_count = 1,
                                           .timeout_ms = 30000,
                                           .fixed_endpoints = true};
    struct callsign *c;

    if (callsign_new(&config, NULL, &c) != CALLSIGN_DONE) {
        fail("cannot make a handle");
    }
    return c;
}

static uint64_t resident_bytes(void)
{
    FILE *f = fopen("/proc/self/statm", "r");
    unsigned long size = 0, resident = 0;

    if (f == NULL || fscanf(f, "%lu %lu", &size, &resident) != 2) {
        fail("cannot read /proc/self/statm");
    }
    (void)fclose(f);
    return (uint64_t)resident * 4096;
}

/* --- Samples ------------------------------------------------------------------------------ */

struct samples {
    uint32_t ns[SAMPLES_MAX];
    size_t count; /* more than SAMPLES_MAX: the oldest were replaced */
};

static void add_sample(struct samples *s, uint64_t ns)
{
    s->ns[s->count++ % SAMPLES_MAX] = ns < UINT32_MAX ? (uint32_t)ns : UINT32_MAX;
}

static int by_size(const void *a, const void *b)
{
    const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;

    return (x > y) - (x < y);
}

/* Sorts the samples. */
static double percentile_us(struct samples *s, unsigned percent)
{
    const size_t count = s->count < SAMPLES_MAX ? s->count : SAMPLES_MAX;

    if (count == 0) {
        fail("nothing was measured");
    }
    qsort(s->ns, count, sizeof(s->ns[0]), by_size);
    return s->ns[count * percent / 100] / 1e3;
}

/* --- A hash table with a lock -------------------------------------------------------------- */

struct item {
    struct item *next;
    const char *name;
    uint64_t node_id, process_id;
};

static struct {
    pthread_rwlock_t lock;
    struct item *items;
    struct item **buckets;
    size_t buckets_count;
} table = {.lock = PTHREAD_RWLOCK_INITIALIZER};

/* FNV-1a. */
static struct item **bucket_of(const char *name)
{
    uint64_t hash = 0xcbf29ce484222325u;

    for (; *name != '\0'; name++) {
        hash = (hash ^ (uint8_t)*name) * 0x100000001b3u;
    }
    return &table.buckets[hash % table.buckets_count];
}

static void fill_table(void)
{
    table.buckets_count = names_count;
    table.buckets = calloc(names_count, sizeof(*table.buckets));
    table.items = calloc(names_count, sizeof(*table.items));
    if (table.buckets == NULL || table.items == NULL) {
        fail("out of memory");
    }
    for (size_t i = 0; i < names_count; i++) {
        struct item **bucket = bucket_of(names[i]);

        table.items[i] = (struct item){.next = *bucket, .name = names[i], .node_id = 3};
        *bucket = &table.items[i];
    }
}

static struct item *seek_item(const char *name)
{
    struct item *i = *bucket_of(name);

    while (i != NULL && strcmp(i->name, name) != 0) {
        i = i->next;
    }
    return i;
}

static bool find_in_table(void *data, const char *name)
{
    const struct item *i;
    uint64_t process_id = 0;

    (void)data;
    (void)pthread_rwlock_rdlock(&table.lock);
    i = seek_item(name);
    process_id = i != NULL ? i->process_id : 0;
    (void)pthread_rwlock_unlock(&table.lock);
    return i != NULL && process_id < UINT64_MAX;
}

static bool find_in_mirror(void *data, const char *name)
{
    struct callsign_found f;

    return callsign_mirror_get(data, name, AGE_MS, &f, NULL) == CALLSIGN_DONE;
}

/* --- Changes --------------------------------------------------------------------------------- */

/* Waits until `count` changes are due. */
static void keep_rate(uint64_t began_ns, uint64_t count)
{
    const uint64_t due_ns = began_ns + count * (1000000000 / CHANGES);
    const struct timespec due = {.tv_sec = (time_t)(due_ns / 1000000000),
                                 .tv_nsec = (long)(due_ns % 1000000000)};

    (void)clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
}

static void *change_table(void *data)
{
    const uint64_t began_ns = now_ns();

    (void)data;
    for (uint64_t n = 0; !atomic_load(&stopping); n++) {
        (void)pthread_rwlock_wrlock(&table.lock);
        seek_item(names[n % names_count])->process_id = n;
        (void)pthread_rwlock_unlock(&table.lock);
        if (n % CHANGES_AT_ONCE == 0) {
            keep_rate(began_ns, n);
        }
    }
    return NULL;
}

/* Batches of changes, in the order of their revisions. */
struct moments {
    struct moment {
        uint64_t revision;
        uint64_t ns;
    } all[BATCHES_MAX];
    size_t count;
};

static void add_moment(struct moments *m, uint64_t revision)
{
    if (m->count < BATCHES_MAX) {
        m->all[m->count++] = (struct moment){.revision = revision, .ns = now_ns()};
    }
}

static struct moments sent, answered, seen;

/* Returns its revision. */
static uint64_t put_batch(struct callsign *c, size_t first, size_t count)
{
    struct callsign_op ops[CHANGES_AT_ONCE] = {{.kind = CALLSIGN_OP_PUT}};
    static __thread struct callsign_op_result results[CHANGES_AT_ONCE];
    const struct callsign_batch batch = {.ops = ops, .ops_count = count};
    struct callsign_answer a;
    size_t refused;

    for (size_t i = 0; i < count; i++) {
        ops[i] = (struct callsign_op){.kind = CALLSIGN_OP_PUT,
                                      .env_id = 1,
                                      .name = names[(first + i) % names_count],
                                      .node_id = 3,
                                      .process_id = now_ns()}; /* new, so that it is a change */
    }
    if (callsign_batch(c, &batch, results, &refused, &a) != CALLSIGN_DONE) {
        fail(a.message);
    }
    return a.revision;
}

static void *change_names(void *data)
{
    struct callsign *c = open_handle();
    const uint64_t began_ns = now_ns();

    (void)data;
    for (uint64_t n = 0; !atomic_load(&stopping); n += CHANGES_AT_ONCE) {
        uint64_t revision;

        keep_rate(began_ns, n);
        add_moment(&sent, 0);
        revision = put_batch(c, n, CHANGES_AT_ONCE);
        sent.all[sent.count - 1].revision = revision;
        add_moment(&answered, revision);
    }
    callsign_free(c);
    return NULL;
}

static void on_change(void *data, const struct callsign_event *e)
{
    const atomic_bool *measures = data;

    if (e->is_last && e->kind == CALLSIGN_EVENT_PUT && atomic_load(measures)) {
        add_moment(&seen, e->revision);
    }
}

/* How long after `from` the mirror had the changes: 0 if it had them before. */
static double visible_us(const struct moments *from, unsigned percent)
{
    static struct samples delays;
    size_t i = 0;

    delays.count = 0;
    for (size_t n = 0; n < from->count; n++) {
        const struct moment *m = &from->all[n];

        while (i < seen.count && seen.all[i].revision < m->revision) {
            i++;
        }
        if (i < seen.count) {
            add_sample(&delays, seen.all[i].ns > m->ns ? seen.all[i].ns - m->ns : 0);
        }
    }
    return percentile_us(&delays, percent);
}

/* --- Measurements ---------------------------------------------------------------- */

typedef bool (*find_cb)(void *data, const char *name);

/* Look-ups a second by one thread. */
static double measure_rate(find_cb find, void *data, unsigned seconds)
{
    const uint64_t began_ns = now_ns();
    uint64_t count = 0, took_ns;

    do {
        for (unsigned i = 0; i < LOOKUPS; i++) {
            if (!find(data, names[count++ % names_count])) {
                fail("a name was not found");
            }
        }
        took_ns = now_ns() - began_ns;
    } while (took_ns < (uint64_t)seconds * 1000000000);
    return (double)count * 1e9 / (double)took_ns;
}

/* The 99th percentile while another thread changes names. */
static double measure_p99_us(find_cb find, void *data, void *(*change)(void *), unsigned seconds)
{
    static struct samples lookups;
    const uint64_t end_ns = now_ns() + (uint64_t)seconds * 1000000000;
    pthread_t thread;

    lookups.count = 0;
    atomic_store(&stopping, false);
    if (pthread_create(&thread, NULL, change, NULL) != 0) {
        fail("cannot start a thread");
    }
    for (uint64_t now = now_ns(), n = 0; now < end_ns; n++) {
        const uint64_t began_ns = now;

        if (!find(data, names[n % names_count])) {
            fail("a name was not found");
        }
        now = now_ns();
        add_sample(&lookups, now - began_ns);
    }
    atomic_store(&stopping, true);
    (void)pthread_join(thread, NULL);
    return percentile_us(&lookups, 99);
}

static void make_names(void)
{
    uint64_t random = 1;

    names = calloc(names_count, sizeof(*names));
    if (names == NULL) {
        fail("out of memory");
    }
    for (size_t i = 0; i < names_count; i++) {
        size_t other;

        random = random * 6364136223846793005u + 1442695040888963407u;
        other = (size_t)((random >> 33) % (i + 1));
        memcpy(names[i], names[other], NAME_BYTES);
        (void)snprintf(names[other], NAME_BYTES, "my_app::Counter/session/%012u", (unsigned)i);
    }
}

static void measure(struct callsign *c, unsigned seconds)
{
    static atomic_bool measures = false;
    const struct callsign_mirroring all = {.env_id = 1};
    const uint64_t resident = resident_bytes(), began_ns = now_ns();
    struct callsign_mirror *m;
    double load_s, bytes;

    if (callsign_mirror_start(c, &all, on_change, &measures, &m) != CALLSIGN_DONE ||
        callsign_mirror_wait(m, 0, LOAD_MS) != CALLSIGN_DONE) {
        fail("the mirror was not loaded");
    }
    load_s = (double)(now_ns() - began_ns) / 1e9;
    bytes = (double)(resident_bytes() - resident) / (double)names_count;
    (void)printf("{\"names\":%zu,\"load_s\":%.3f,\"bytes_per_name\":%.1f", names_count, load_s,
                 bytes);
    (void)printf(",\"mirror_rate\":%.0f", measure_rate(find_in_mirror, m, seconds));
    atomic_store(&measures, true);
    (void)printf(",\"mirror_p99_us\":%.3f",
                 measure_p99_us(find_in_mirror, m, change_names, seconds));
    atomic_store(&measures, false);
    callsign_mirror_stop(m);
    (void)printf(",\"sent_p50_us\":%.0f,\"sent_p99_us\":%.0f", visible_us(&sent, 50),
                 visible_us(&sent, 99));
    (void)printf(",\"answered_p50_us\":%.0f,\"answered_p99_us\":%.0f", visible_us(&answered, 50),
                 visible_us(&answered, 99));
    fill_table();
    (void)printf(",\"table_rate\":%.0f", measure_rate(find_in_table, NULL, seconds));
    (void)printf(",\"table_p99_us\":%.3f}\n",
                 measure_p99_us(find_in_table, NULL, change_table, seconds));
}

int main(int argc, char **argv)
{
    struct callsign *c;

    if (argc != 4) {
        fail("usage: mirrorload URL NAMES SECONDS");
    }
    url = argv[1];
    names_count = strtoul(argv[2], NULL, 10);
    if (names_count < CHANGES_AT_ONCE) {
        fail("at least 100 names");
    }
    make_names();
    c = open_handle();
    for (size_t i = 0; i < names_count; i += CHANGES_AT_ONCE) {
        put_batch(c, i, CHANGES_AT_ONCE);
    }
    measure(c, (unsigned)strtoul(argv[3], NULL, 10));
    callsign_free(c);
    return 0;
}
