/*
 * keys.h - the idempotency keys of the last ten minutes, each with the result of the request that
 * used it first.
 *
 * A key is unique in its scope: with FEATURE_KEY_SCOPES that is command_scope(), without it the
 * environment in the command. A key is kept for KEYS_TTL_MS of log time. If there are KEYS_MAX
 * keys, a new one replaces the oldest, with FEATURE_FAIR_SHARES the oldest of the scope that has
 * the most keys. With FEATURE_BOUNDED_KEYS, results have the short encoding, and together at most
 * KEYS_RESULT_BYTES_MAX. A new key replaces as many as necessary of the scope with the most bytes.
 *
 * Invariants
 *   1. Keys are in the order of their addition. That is also the order of their times, because log
 *      time never decreases.
 *   2. A key does not change until it is retired, and in each scope the oldest key is retired
 *      first. So a view consists of the first key of each scope and the number of its keys.
 *   3. Deterministic: the keys depend only on the applied commands and their times.
 *
 * Threads: one adds and finds; any other may walk a view at the same time.
 * Memory: about 180 bytes for a key with the result of a single write, up to 3.5 KiB with that of
 * a full batch; 1 MiB for the index, from the first key on; 16 bytes per scope for a view.
 */
#ifndef CALLSIGN_RAFT_FSM_KEYS_H
#define CALLSIGN_RAFT_FSM_KEYS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/shares.h"

struct findings;
struct key;
struct registry_heap;
struct verdict;

enum {
    KEYS_MAX = 100000,
    KEYS_TTL_MS = 600000,
    /* A snapshot holds another copy, and a replica that receives one has three. Older snapshots may
     * have more, until the next key is added. */
    KEYS_RESULT_BYTES_MAX = 112 << 20,
};

struct keys {
    struct registry_heap *heap; /* borrowed */
    uint8_t hash_key[16];
    struct key **buckets; /* owned; NULL until the first key */
    struct key *first;    /* the oldest key */
    struct key *last;
    struct shares shares;  /* the keys of each scope */
    struct shares weights; /* the bytes of each scope's results */
    uint64_t count;
    uint64_t result_bytes;
    uint64_t digest; /* the sum of the keys' hashes, modulo 2^64 */
    /* FEATURE_KEY_SCOPES is in use. The registry sets these three before each command. */
    bool scoped;
    bool fair;    /* FEATURE_FAIR_SHARES is in use */
    bool bounded; /* FEATURE_BOUNDED_KEYS is in use */
};

/* The keys of one scope: the oldest, and how many. */
struct keys_run {
    const struct key *first;
    uint64_t count;
};

/* The keys at one time. Valid while the pin of the heap is held. */
struct keys_view {
    const struct keys_run *runs; /* one run for each scope */
    size_t scopes;
    uint64_t count;
};

/* A key as snapshots contain it. All pointers are borrowed. */
struct keys_entry {
    uint64_t at_ms; /* log time at which the key was added */
    uint64_t scope;
    const char *key;
    size_t key_len;
    struct command_fingerprint print; /* fingerprint of the request */
    const uint8_t *verdict;           /* encoded (verdict.h) */
    size_t verdict_len;
};

/* `hash_key` is 16 random bytes of this process. It affects only the speed. */
void keys_init(struct keys *k, struct registry_heap *heap, const uint8_t hash_key[16]);
/* Frees the indexes. The keys themselves are freed with the heap. */
void keys_fini(struct keys *k);

/* A command with a key that is being applied. */
struct keys_use {
    const struct command *command;
    struct command_fingerprint print;
    uint64_t now_ms; /* log time */
};

enum keys_find { KEYS_NEW, KEYS_SAME, KEYS_OTHER };

/* Checks whether the key was used within the last KEYS_TTL_MS. Returns KEYS_SAME if the same
 * request used it. Then *ret_verdict is the result of that request, marked as replayed, and the
 * caller must clear it. Returns KEYS_OTHER if another request used the key. */
enum keys_find keys_find(const struct keys *k, const struct keys_use *use,
                         struct verdict *ret_verdict);

/* Adds the key, which keys_find() did not find, with the result of its command. `birth` is the
 * registry's revision. */
void keys_add(struct keys *k, const struct keys_use *use, const struct verdict *v, uint64_t birth);

/* Retires a few of the expired keys. */
void keys_expire(struct keys *k, uint64_t now_ms);

/* Returns the bytes of memory that a view needs. The memory must stay valid as long as the view. */
size_t keys_view_bytes(const struct keys *k);
void keys_view_init(const struct keys *k, struct keys_view *view, void *memory);

/* Return false to end the walk. `e` is valid during the call only. */
typedef bool (*keys_visit_cb)(void *data, const struct keys_entry *e);

/* Visits all keys, the oldest first. */
void keys_walk(const struct keys_view *v, keys_visit_cb visit, void *data);

/* Adds a key from a snapshot, in the order of keys_walk(). Returns ERR_MALFORMED if there are too
 * many keys, the order is wrong, or the key is not valid. */
enum err keys_load(struct keys *k, const struct keys_entry *e, uint64_t log_time_ms);

/* Compares all derived data with the keys, for invariants.h. */
void keys_verify(const struct keys *k, struct findings *f);

#endif
