/*
 * write.h - common parts of the handlers that change something: body, conditions, idempotency key.
 *
 * The functions return false if they refused the request.
 *
 * Threads: the HTTP thread of the exchange.
 */
#ifndef CALLSIGN_HTTP_WRITE_H
#define CALLSIGN_HTTP_WRITE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"

struct command;
struct exchange;
struct json_result;
struct json_schema;

/* Copies Idempotency-Key into the command. */
bool write_take_key(struct exchange *x);

/* Copies If-Match into `c`. */
bool write_take_revision(struct exchange *x, struct command *c);

/* Makes `op`, which has the name of a lock, a guard with that fencing token. If the client is bound
 * to a node, the lock must be that node's.
 * The command of `x` gets the sequence number of the request, if that has one. */
void write_make_guard(struct exchange *x, uint64_t token, struct command *op);

/* Copies what the token is bound to into a command that ends a claim: only the state machine knows
 * who owns the claim. */
void write_take_binding(struct exchange *x);

/* Refuses If-Match and If-None-Match, for routes that do not support them. */
bool write_take_no_conditions(struct exchange *x);

/* Refuses conditions in headers that no write supports (head_unused_condition()). */
bool write_check_headers(struct exchange *x);

/* Copies incarnation= into the command. */
bool write_take_incarnation(struct exchange *x);

/* Copies the body's member "incarnation" into the command, like incarnation=. 0 means absent. */
bool write_add_incarnation(struct exchange *x, uint64_t incarnation);

/* Refuses a body that the route does not accept. */
void write_refuse_json(struct exchange *x, enum err err, const struct json_result *result);

/* An entry may be sent back as it was read, with its revision. With fewer members, "revision" is
 * probably a condition that lacks "if_". */
#define WRITE_LONE_REVISION                                                                        \
    "\"revision\" is not a condition here: the conditions are if_absent and if_revision; only an " \
    "entry sent as it was read has its revision"

/* For requests that grant access, once the body is known to be empty or a valid object. An ignored
 * limit would grant more than was meant. The first function refuses all members but those of the
 * schema and remarks; the second only those that look like a limit (condition.h). Returns false if
 * the request was refused. */
bool write_take_only(struct exchange *x, const struct json_schema *schema);
bool write_take_no_limits(struct exchange *x);

#endif
