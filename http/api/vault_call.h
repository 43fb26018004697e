/*
 * vault_call.h - the steps of a request that reads or changes the vault (raft_fsm/vault.h).
 *
 *     catch up -> ask for the members -> decide -> respond
 *        ^                                 |
 *        `-------------------------- change a record or a member
 *
 * `decide` sees x->host->vault and x->request.cluster, both at least as new as the request. It is
 * called again after each change, also if another client was faster, until it responds.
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

/* The first member of the state of a route. */
struct vault_call {
    void (*decide)(struct exchange *x);
    /* Called instead of `decide` once a record is changed; x->request.cluster is NULL. May be NULL.
     */
    void (*done)(struct exchange *x);
};

/* Reads the body, which may be empty. False: refused, also for a condition or unknown member. */
bool vault_call_read_body(struct exchange *x, const struct json_schema *schema, void *values,
                          uint32_t *ret_seen);

/* Copies the state of `size` bytes that begins with `call`; x->call->state points to the copy. */
void vault_call_begin(struct exchange *x, const struct vault_call *call, size_t size);

/* For `decide`. The texts of the record must be in the state, or in x->call->texts. */
void vault_call_change(struct exchange *x, const struct vault_record *change);
/* The same, but `decide` is called afterwards even if there is a `done`. */
void vault_call_prepare(struct exchange *x, const struct vault_record *change);
void vault_call_remove_member(struct exchange *x, uint64_t id);
void vault_call_change_members(struct exchange *x, const struct service_members *change);
/* False: there is no CA, and the request is refused. */
bool vault_call_find_ca(struct exchange *x, struct ca *ret_ca);
/* NULL: it is not a member. */
const struct service_member *vault_call_find_member(const struct exchange *x, uint64_t id);
/* False: the cluster is below the level at which it knows them. The result borrows `ca`. */
bool vault_call_get_keyholders(const struct exchange *x, const struct ca *ca,
                               struct keyholders *ret_keyholders);
/* Call it before a date is stored or judged. False: the clocks disagree, and the request is
 * refused. */
bool vault_call_check_time(struct exchange *x);

#endif
