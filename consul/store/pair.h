/*
 * pair.h - a pair is one of Consul's keys with its bytes, flags and holder.
 *
 * A value of callsign has only bytes and a revision, and is smaller than Consul allows. So a pair
 * is stored as several records. N is the byte PAIR_NOTE.
 *
 *   value KEY             the bytes, if they fit in one value
 *   value KEY N           the "note": JSON with the flags, the count of locks, the holding session
 *                         and the id of the upload; absent if the pair has none of these
 *   value KEY N UPLOAD/I  "part" number I of larger bytes. An "upload" is one set of parts. If the
 *                         value KEY exists too, another client has set it, and it wins
 *   name  KEY             while a session holds the key, and during the lock delay
 *
 * The note of a lock ends in spaces, which reserve quota for the next holder. If the end of a
 * session deletes a key, an empty note with such spaces stays for a while.
 *
 * A "tree" is all keys with one prefix.
 *
 * Threads: pure functions. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_PAIR_H
#define CALLSIGN_CONSUL_PAIR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PAIR_NOTE   "\x1f"
#define PAIR_HIDDEN "\x1e" /* the gateway's own keys and names begin with it */
#define PAIR_LOWEST " "    /* no key of a client is below it */

/* The shortest note of a deleted lock. A plain "{}" may be the value of another client. */
#define PAIR_EMPTY_NOTE "{}  "

/* The keys of the catalog. A live entry, of an instance or a node, ends with its gateway's session.
 * Its "kept copy" stays, so that it can be reported as dead. */
#define CATALOG_ROOT        PAIR_HIDDEN "service" /* all live entries begin with it */
#define CATALOG_PREFIX      CATALOG_ROOT "/"
#define CATALOG_NODE_PREFIX CATALOG_ROOT "-node/"
#define CATALOG_KEPT_PREFIX PAIR_HIDDEN "kept/" /* replaces the first byte of the live key */

enum {
    PAIR_KEY_MAX = 1000,
    PAIR_SIZE_MAX = 512 << 10,
    PAIR_PARTS_MAX = 16,
    PAIR_DIGEST_SIZE = 32,
    PAIR_SESSION_SIZE = 37, /* a UUID with NUL */
};

struct task;

struct pair {
    const char *key;
    bool exists;
    const char *bytes; /* NULL: they were not read */
    size_t size;
    uint8_t digest[PAIR_DIGEST_SIZE]; /* shows whether a write changes the bytes; not in trees */
    uint64_t flags;
    uint64_t lock_index;
    const char *session; /* the holder; "": none */
    bool ephemeral;      /* it is deleted when the session ends */
    uint64_t created;    /* CreateIndex; 0: that of the write in progress */
    uint64_t modified;   /* ModifyIndex; likewise */

    /* What is stored. A revision of 0 means that the value is absent. */
    uint64_t value_revision;
    uint64_t note_revision;
    uint64_t upload;
    size_t parts; /* 0: the note names no upload */
    size_t note_size;
    bool has_own_note; /* see pair_is_own_note() */
    size_t value_cost; /* what the value KEY takes of the quota */
    bool is_linked; /* in trees: a note or any part is stored, even one of an unfinished upload */
};

/* Pairs that exist, in the order of their keys. */
struct pair_list {
    struct pair *items;
    size_t count;
    uint64_t revision;   /* they include all changes up to this one */
    size_t stored_count; /* in trees: values, notes and parts, from PAIR_LOWEST on */
    bool has_upload;     /* in trees: a part belongs to no note yet */
};

/* Pointers to some pairs of a list, such as those that must be read again. */
struct pair_selection {
    struct pair **pairs;
    size_t count;
};

void pair_select(struct task *t, struct pair_selection *s, struct pair *p);

struct pair pair_absent(const char *key);

bool pair_is_held(const struct pair *p);

/* Checks a key or a prefix that a client has sent. Fails with 400. */
bool pair_check_key(struct task *t, const char *key, bool is_prefix);

/* Whether `key` is in the tree. Hidden keys are only in the trees of hidden prefixes. */
bool pair_is_below(const char *key, const char *prefix);

const char *pair_note_key(struct task *t, const char *key);
const char *pair_part_key(struct task *t, const struct pair *p, size_t part);

/* Returns the note, or NULL if the pair needs none. */
const char *pair_format_note(struct task *t, const struct pair *p);

/* What a value with this key and size takes of the quota. */
size_t pair_value_cost(const char *key, size_t size);

/* Returns the note of `after`, or NULL. If one of the pairs is held, spaces follow it, so that
 * `after` takes as much of the quota as `before`; and at least `spare` of them. */
const char *pair_pad_note(struct task *t, const struct pair *before, const struct pair *after,
                          size_t spare);

/* Whether the note, which was read into `p`, is exactly what a gateway writes. Other programs may
 * use such keys for their own data. */
bool pair_is_own_note(struct task *t, const struct pair *p, const char *note, size_t size);

/* Sets the members that a note has. Returns false, and changes nothing, if it is malformed. */
bool pair_read_note(struct task *t, struct pair *p, const char *note, size_t size);

/* Appends the pair to the response. */
void pair_put(struct task *t, const struct pair *p);

#endif
