/*
 * entry.h - the one JSON form of a registry entry.
 */
#ifndef CALLSIGN_HTTP_ENTRY_H
#define CALLSIGN_HTTP_ENTRY_H

struct buf;
struct entry;

enum {
    ENTRY_BYTES_MAX = 160, /* maximum output of entry_put(), without the name */
    /* Limits the Location header, which shares the connection's memory with the request. */
    ENTRY_TARGET_MAX = 1024,
};

/* Appends {"node_id":3,"process_id":42,"name":"worker/7","env_id":1,"revision":1042}. Clients that
 * read only the first two members need this order. */
void entry_put(struct buf *out, const struct entry *e);

/* Like entry_put(), but omits the closing brace, so that the caller can add members. */
void entry_put_fields(struct buf *out, const struct entry *e);

/* Returns the target of a GET for the entry, on the heap; NULL if it is longer than
 * ENTRY_TARGET_MAX. The name is in the query, because clients change "//" and "/../" in a path. */
char *entry_target(const struct entry *e);

#endif
