#include "consul/store/cache.h"

#include <gnutls/crypto.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "consul/task/task.h"

enum {
    PAIR_SLOTS = 65536,
    WAYS = 4, /* the slots in which a key may be */
};

struct cache_slot {
    uint8_t key_digest[PAIR_DIGEST_SIZE];
    uint64_t expires_ms;
    unsigned generation;
};

struct cache {
    pthread_mutex_t lock;
    size_t count;
    size_t object_size;
    char *objects;
    struct cache_slot slots[];
};

struct cached_pair {
    struct pair pair; /* its pointers are invalid */
    char session[PAIR_SESSION_SIZE];
};

static atomic_uint generation; /* only its entries count */

void cache_forget_all(void)
{
    generation++;
}

void cache_digest(const void *bytes, size_t size, uint8_t ret_digest[PAIR_DIGEST_SIZE])
{
    const int rv = gnutls_hash_fast(GNUTLS_DIG_SHA256, bytes, size, ret_digest);

    CHECK(rv == 0);
}

/* Returns the slot of the key, or else the one that it would replace. Needs the lock. */
static size_t find_slot(const struct cache *c, const uint8_t digest[PAIR_DIGEST_SIZE])
{
    size_t first, oldest;

    memcpy(&first, digest, sizeof(first));
    first %= c->count;
    oldest = first;
    for (size_t way = 0; way < WAYS; way++) {
        const size_t i = (first + way) % c->count;

        if (memcmp(c->slots[i].key_digest, digest, PAIR_DIGEST_SIZE) == 0) {
            return i;
        }
        if (c->slots[i].expires_ms < c->slots[oldest].expires_ms) {
            oldest = i;
        }
    }
    return oldest;
}

struct cache *cache_new(size_t slots, size_t object_size)
{
    struct cache *c = calloc(1, sizeof(*c) + slots * (sizeof(c->slots[0]) + object_size));

    CHECK(c != NULL);
    (void)pthread_mutex_init(&c->lock, NULL);
    c->count = slots;
    c->object_size = object_size;
    c->objects = (char *)&c->slots[slots];
    return c;
}

void cache_free(struct cache *c)
{
    free(c);
}

void cache_put(struct cache *c, const char *key, const void *object)
{
    cache_put_for(c, key, object, CACHE_LIFETIME_MS);
}

void cache_put_for(struct cache *c, const char *key, const void *object, uint64_t lifetime_ms)
{
    struct cache_slot slot = {.expires_ms = clock_now_ms() + lifetime_ms, .generation = generation};
    size_t i;

    cache_digest(key, strlen(key), slot.key_digest);
    (void)pthread_mutex_lock(&c->lock);
    i = find_slot(c, slot.key_digest);
    c->slots[i] = slot;
    memcpy(c->objects + i * c->object_size, object, c->object_size);
    (void)pthread_mutex_unlock(&c->lock);
}

bool cache_get(struct cache *c, const char *key, void *ret_object)
{
    uint8_t digest[PAIR_DIGEST_SIZE];
    const uint64_t now_ms = clock_now_ms();
    const struct cache_slot *slot;
    bool found;
    size_t i;

    cache_digest(key, strlen(key), digest);
    (void)pthread_mutex_lock(&c->lock);
    i = find_slot(c, digest);
    slot = &c->slots[i];
    found = slot->generation == generation && now_ms < slot->expires_ms &&
            memcmp(slot->key_digest, digest, sizeof(digest)) == 0;
    if (found) {
        memcpy(ret_object, c->objects + i * c->object_size, c->object_size);
    }
    (void)pthread_mutex_unlock(&c->lock);
    return found;
}

struct cache *cache_new_for_pairs(void)
{
    return cache_new(PAIR_SLOTS, sizeof(struct cached_pair));
}

void cache_put_pair(struct cache *c, const struct pair *p)
{
    struct cached_pair entry = {.pair = *p};

    (void)text_copy(entry.session, sizeof(entry.session), p->session, strlen(p->session));
    cache_put(c, p->key, &entry);
}

bool cache_get_pair(struct cache *c, struct task *t, struct pair *p)
{
    struct cached_pair entry;

    if (!cache_get(c, p->key, &entry)) {
        return false;
    }
    entry.pair.key = p->key;
    entry.pair.bytes = NULL;
    entry.pair.size = 0;
    entry.pair.session = task_copy(t, entry.session, strlen(entry.session));
    *p = entry.pair;
    return true;
}
