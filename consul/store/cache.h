/*
 * cache.h - what the gateway has recently seen of keys and sessions.
 *
 * Entries may be outdated or missing. A write uses a cached key only to save a read: the replicas
 * refuse its batch if the key has changed.
 *
 * Threads: any. Memory: up to 18 MiB. A new entry replaces the oldest of four.
 */
#ifndef CALLSIGN_CONSUL_CACHE_H
#define CALLSIGN_CONSUL_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "consul/store/pair.h"

struct cache;

/* The lifetime of an entry is short because a rebuilt cluster uses its revisions again. */
enum { CACHE_LIFETIME_MS = 30000 };

/* A cache for objects of one size. An entry lasts for CACHE_LIFETIME_MS. */
struct cache *cache_new(size_t slots, size_t object_size);
void cache_free(struct cache *c);
void cache_put(struct cache *c, const char *key, const void *object);
void cache_put_for(struct cache *c, const char *key, const void *object, uint64_t lifetime_ms);
bool cache_get(struct cache *c, const char *key, void *ret_object);

/* Ends all entries of all caches in this process. */
void cache_forget_all(void);

/* A cache for pairs, with their digests instead of their bytes. */
struct cache *cache_new_for_pairs(void);
void cache_put_pair(struct cache *c, const struct pair *p);
/* Replaces `p` by the entry for its key, if there is one. */
bool cache_get_pair(struct cache *c, struct task *t, struct pair *p);

/* SHA-256. */
void cache_digest(const void *bytes, size_t size, uint8_t ret_digest[PAIR_DIGEST_SIZE]);

#endif
