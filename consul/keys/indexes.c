#include "consul/keys/indexes.h"

#include <inttypes.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "consul/store/cache.h"
#include "consul/task/task.h"

enum {
    SLOTS = 32768,
    LIFETIME_MS = 24 * 3600 * 1000,
    PROMPT_RESPONSES = 2,
};

/* What is known about a result. It is cached under its query, together with either an index that a
 * client has sent, or 0 for the latest result. */
struct indexes_entry {
    uint64_t fingerprint;
    bool is_confirmed;
    uint64_t index;    /* of the latest result */
    uint64_t first_ms; /* for indexes_pace() */
    uint64_t responses;
};

struct indexes {
    pthread_mutex_t lock; /* for changes of the latest results */
    struct cache *entries;
};

struct indexes *indexes_new(void)
{
    struct indexes *x = calloc(1, sizeof(*x));

    CHECK(x != NULL);
    (void)pthread_mutex_init(&x->lock, NULL);
    x->entries = cache_new(SLOTS, sizeof(struct indexes_entry));
    return x;
}

void indexes_free(struct indexes *x)
{
    cache_free(x->entries);
    free(x);
}

void indexes_mix(uint64_t *fingerprint, const char *key, uint64_t index)
{
    const uint64_t words[] = {crc32c(0, key, strlen(key)), index};

    for (size_t i = 0; i < sizeof(words) / sizeof(words[0]); i++) {
        *fingerprint += words[i] + 1;
        *fingerprint *= UINT64_C(0x9e3779b97f4a7c15); /* 2^64 divided by the golden ratio */
        *fingerprint ^= *fingerprint >> 32;
    }
}

static const char *key_of_entry(const struct indexes_result *r, uint64_t index)
{
    return task_format(r->task, "%" PRIu64 " %s", index, r->query);
}

static struct indexes_entry load_entry(struct indexes *x, const char *key)
{
    struct indexes_entry e = {.is_confirmed = false};

    (void)cache_get(x->entries, key, &e);
    return e;
}

static bool confirms(struct indexes_entry e, const struct indexes_result *r)
{
    return e.is_confirmed && e.fingerprint == r->fingerprint;
}

uint64_t indexes_assign(struct indexes *x, const struct indexes_result *r, uint64_t outdated)
{
    const char *key = key_of_entry(r, 0);
    struct indexes_entry latest;
    uint64_t index = r->revision;

    (void)pthread_mutex_lock(&x->lock);
    latest = load_entry(x, key);
    if (confirms(latest, r) && latest.index > outdated && latest.index >= r->modified) {
        index = latest.index;
    } else if (index > latest.index) {
        latest = (struct indexes_entry){
            .fingerprint = r->fingerprint, .is_confirmed = true, .index = index};
    } else if (index == latest.index && latest.fingerprint != r->fingerprint) {
        latest.is_confirmed = false; /* two reads began at this revision, and their pages differ */
    }
    if (index == latest.index) {
        cache_put_for(x->entries, key, &latest, LIFETIME_MS);
    }
    (void)pthread_mutex_unlock(&x->lock);
    return index;
}

bool indexes_is_current(struct indexes *x, const struct indexes_result *r, uint64_t index)
{
    const struct indexes_entry latest = load_entry(x, key_of_entry(r, 0));

    if (latest.index == index) {
        return confirms(latest, r);
    }
    return confirms(load_entry(x, key_of_entry(r, index)), r);
}

void indexes_confirm(struct indexes *x, const struct indexes_result *r, uint64_t index)
{
    const struct indexes_entry e = {.fingerprint = r->fingerprint, .is_confirmed = true};

    cache_put_for(x->entries, key_of_entry(r, index), &e, LIFETIME_MS);
}

uint64_t indexes_pace(struct indexes *x, const struct indexes_result *r, uint64_t now_ms)
{
    const char *key = key_of_entry(r, r->modified);
    struct indexes_entry e = load_entry(x, key);
    uint64_t delay_ms = INDEXES_DELAY_MIN_MS;

    if (e.responses == 0 || e.fingerprint != r->fingerprint) {
        e = (struct indexes_entry){.fingerprint = r->fingerprint, .first_ms = now_ms};
    }
    e.responses++;
    cache_put(x->entries, key, &e);
    if (e.responses <= PROMPT_RESPONSES) {
        return 0;
    }
    if (now_ms > e.first_ms + INDEXES_DELAY_MIN_MS) {
        delay_ms = now_ms - e.first_ms;
    }
    return MIN(delay_ms, INDEXES_DELAY_MAX_MS);
}
