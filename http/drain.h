/*
 * drain.h - drains as JSON and as metrics (docs/api/drains.md).
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_HTTP_DRAIN_H
#define CALLSIGN_HTTP_DRAIN_H

struct buf;
struct host_drain;
struct service_drains;

/* Its strings have no control characters, so an escape has two bytes. */
enum { DRAIN_JSON_BYTES_MAX = 768 };

/* Append a JSON object and a JSON array. */
void drain_put(struct buf *out, const struct host_drain *d);
void drain_put_all(struct buf *out, const struct service_drains *drains);

/* `latest` has one drain for each host. */
void drain_put_metrics(struct buf *out, const struct service_drains *latest);

#endif
