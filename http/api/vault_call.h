/*
 * vault_call.h - the steps of a request that reads or changes the vault (raft_fsm/vault.h).
 *
 *     catch up -> ask for the members -> decide -> respond
 *        ^                                 |
 *        `-------------------------- change a record or a member
 *
 * `decide` sees x->host->vault and x->request.cluster, both at least as new as the request. It is
 * called again after each change, even one that failed because of a concurrent change, until it
 * responds.
 *
 * Threads: the HTTP thread of the exchange. Memory: the state of the route.
 */
#ifndef CALLSIGN_HTTP_API_VAULT_CALL_H
#define CALLSIGN_HTTP_API_VAULT_CALL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct ca;
struct exchange;
struct json_schema;
struct keyholders;
struct service_member;
struct service_members;
struct vault_record;

/* The common part of a route's state. It must be the first member of that state's struct. */
struct vault_call {
    void (*decide)(struct exchange *x);
    /* Called instead of `decide` once a record is changed; x->request.cluster is NULL. May be NULL.
     */
    void (*done)(struct exchange *x);
};

/* Reads the body, which may be empty. Returns false if the request was refused, which also happens
 * if it has a condition or an unknown member. */
bool vault_call_read_body(struct exchange *x, const struct json_schema *schema, void *values,
                          uint32_t *ret_seen);

/* Copies the state of `size` bytes that begins with `call`; x->call->state points to the copy. */
void vault_call_begin(struct exchange *x, const struct vault_call *call, size_t size);

/* Stores a record; call it from `decide`. The key and the value must be in x->call->state or
 * x->call->texts. */
void vault_call_change(struct exchange *x, const struct vault_record *change);
/* Like vault_call_change(), but calls `decide` afterwards even if `done` is set. */
void vault_call_prepare(struct exchange *x, const struct vault_record *change);
void vault_call_remove_member(struct exchange *x, uint64_t id);
void vault_call_change_members(struct exchange *x, const struct service_members *change);
/* Reads the CA from the vault. If there is none, refuses the request and returns false. */
bool vault_call_find_ca(struct exchange *x, struct ca *ret_ca);
/* Returns the member with this id, or NULL. */
const struct service_member *vault_call_find_member(const struct exchange *x, uint64_t id);
/* Describes which members hold the key of the CA. The result borrows `ca`. */
void vault_call_get_keyholders(const struct exchange *x, const struct ca *ca,
                               struct keyholders *ret_keyholders);
/* Call it before a date is stored or compared. Returns false if the clocks disagree, and the
 * request is refused. */
bool vault_call_check_time(struct exchange *x);

#endif
