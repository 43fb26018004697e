/*
 * consent.h - asks one of two voters to agree before entries can be committed without it.
 *
 * While a cluster has two voters, a majority is both of them. So each holds everything that was
 * ever committed, and if one loses its disk, the other one is enough to continue (probation.c). Two
 * changes of the members end this: adding a third voter, and removing one of the two. After such a
 * change the leader could commit entries alone or with the third voter, and lose its disk before
 * the other voter learns of the change. So before the change the leader asks the other voter, which
 * notes on its disk that it may lack entries from now on.
 *
 *   leader          consent_given() --CONSENT--> the other voter writes its note --> CONSENT_RESULT
 *   end of consent  the same frames with `agrees` 0, after the other voter has everything committed
 *
 * The consent in the note also ends when the other voter
 *   - knows that a later configuration is committed, or
 *   - has an entry of a later term in its log.
 * In both cases it also has everything that was committed before.
 *
 * The note also holds the newest configuration that this replica knew to be committed. After a
 * restart the log alone proves this only for the configuration before its newest one
 * (guard_after_start).
 *
 * If a note cannot be written, the request is not answered. The note in memory is then newer than
 * the one on the disk, and is used as long as the process runs.
 *
 * Before the cluster has FEATURE_TWO_VOTERS, nothing is asked or noted. Changes made without
 * consent are older than every note.
 *
 * Threads: the core thread.
 */
#ifndef CALLSIGN_CONSENT_H
#define CALLSIGN_CONSENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"

struct buf;
struct consensus;
struct frame;
struct net;

/* The note on the disk. */
struct consent_note {
    bool found;
    uint64_t configuration; /* index of the newest configuration known to be committed */
    bool agreed;            /* this replica agreed that it may lack entries */
    uint64_t term, round;   /* term and round of the leader's last request */
    uint64_t since;         /* index of the newest configuration in the log at that request */
};

enum { CONSENT_NOTE_BYTES = 33 };

void consent_put_note(struct buf *out, const struct consent_note *n);
/* Decodes a note. Returns ERR_STORAGE if the bytes are malformed. */
enum err consent_take_note(const void *bytes, size_t len, struct consent_note *ret);

struct consent_config {
    struct consensus *consensus;
    const struct net *net;
    uint64_t id;
    unsigned retry_ms;
    uint64_t (*now_ms)(void *data);
    /* Makes the note durable. The callback logs its errors, such as a full disk. The note is then
     * written again later. */
    enum err (*write_note)(void *data, const struct consent_note *n);
    void *data;
};

struct consent {
    struct consent_config config;
    struct consent_note note;
    bool changed;      /* the note is newer than the one on the disk */
    uint64_t write_ms; /* after an error: earliest time of the next attempt */
    /* The replica to answer after the note is written; 0: none. */
    uint64_t asker, asker_round;

    /* Only the leader uses the fields below. */
    uint64_t other; /* the replica that was asked; 0: none */
    uint64_t term, round;
    uint64_t configuration; /* index of the only configuration that the consent is valid for */
    bool agrees;            /* the last request asks for consent; false: it ends the consent */
    bool answered;          /* `other` has answered the last request */
    uint64_t asked_ms, needed_ms;
};

void consent_init(struct consent *x, const struct consent_config *config,
                  const struct consent_note *note);

/* As the leader: whether entries may be committed without `other`, one of two voters. If not, asks
 * `other`; call this function again in the next iterations. */
bool consent_given(struct consent *x, uint64_t other);
/* Whether the cluster has FEATURE_TWO_VOTERS, so that consent is necessary. */
bool consent_applies(const struct consent *x);

/* Whether this replica holds everything that was committed while it was one of two voters. */
bool consent_is_whole(const struct consent *x);

enum err consent_on_frame(struct consent *x, uint64_t from, const struct frame *f);
/* Writes the note, and sends requests and answers. Call it once per loop iteration. */
void consent_turn(struct consent *x);

#endif
