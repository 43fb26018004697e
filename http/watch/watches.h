/*
 * watches.h - runs the event streams and long polls of one HTTP thread: follows the history, and
 * hands each change to the watchers that it concerns.
 *
 *     history --> watches_turn --> watchset_match --> on_change of each watcher   queues the event
 *                      |      `--- end of a revision: on_revision                 wakes the stream
 *                      `---------- end of the turn:   stream_flush                writes them
 *
 * Invariants
 *   1. A watcher gets every change that its filter accepts after the revision at which it began,
 *      in order and once, or begins again with `reset`.
 *   2. A LIVE watcher has got all changes that concern it up to hub->seen.
 *   3. A bookmark is sent only after a confirmation that was requested when it was due, or later.
 *
 * Threads: the HTTP thread of the hub's host. Memory: a watcher for each place, and what streams
 * hold (stream.h).
 */
#ifndef CALLSIGN_HTTP_WATCHES_H
#define CALLSIGN_HTTP_WATCHES_H

#include <stdbool.h>

struct hub;

/* Delivers a limited number of changes, and lets watchers that are behind continue reading. Returns
 * true if there is more to do. */
bool watches_turn(struct hub *h);

/* Whether a watcher continues reading in the next iteration. */
bool watches_have_work(const struct hub *h);

/* Sends bookmarks, disconnects clients that do not read, and ends polls that have timed out. Ends
 * the watches of removed lunatic nodes. If this replica is stale, also ends the watches that do not
 * accept stale data. */
void watches_sweep(struct hub *h);

/* Call when hub->gone_fd is readable. Closes the streams of disconnected clients. */
void watches_on_gone(struct hub *h);

/* Call when the core has responded to hub->request. */
void watches_on_view(struct hub *h);

/* Call after the tokens were replaced, and before the old ones are freed. Ends the streams and
 * polls whose token does not permit them any more, and returns their number. */
unsigned watches_renew(struct hub *h);

/* Ends up to `count` streams and polls whose connections must leave (dismissal.h). Returns the
 * unused part of `count`. */
unsigned watches_dismiss(struct hub *h, unsigned count);
/* Ends all streams with a hint to reconnect, and answers all polls. With `as_outage`, the streams
 * also get the event `unavailable`. */
void watches_drain(struct hub *h, bool as_outage);
/* Closes the connections of the remaining streams. */
void watches_cut(struct hub *h);

#endif
