/*
 * members.h - the members of the cluster, and changes of them.
 *
 * The newest configuration in the log lists the members. The leader changes it by one member at a
 * time, and only under these rules:
 *
 *   R10  Every change: the leader has applied the barrier of its own term, and no other change is
 *        under way (GUARD_BARRIER_BEFORE_CHANGE, consensus.h).
 *   H1   Removal of a voter: a majority of the remaining voters answers and keeps up. A voter
 *        keeps up if it stores, within a few seconds, an entry that was not committed when the
 *        request arrived. One that reports a full disk does not count, unless the voter to remove
 *        is silent or full too. Nor does one that may be on a drained host, unless the voter to
 *        remove is silent or drained. The target of a transfer of leadership must have what was
 *        committed.
 *   H2   Promotion to voter: all voters answer, the new one answers too, it has caught up, and its
 *        probation is over. Voters on probation could not help to elect the next leader.
 *   H3   Removal of one of two voters, or promotion of a third one: the voter that does not lead
 *        agrees (consent.h).
 *   H4   Removal of a voter that has the space to lead, and keeps up: another one has it too.
 *
 * A new member must not have an address of another member. It begins as a spare. The leader
 * promotes it to standby immediately, so that it receives the log, and to voter under H2. A leader
 * is not removed directly: it transfers leadership first, and its successor removes it.
 *
 * Addresses in a configuration:
 *   "replica-N"    in the first configuration; each replica looks the address up in its own
 *                  --initial-cluster or --join
 *   "PEER HTTP"    for members added later: both addresses, separated by a space
 *
 * A follower sends requests to the leader (relay.h).
 *
 * Invariants
 *   1. Every request is answered once. After an error of the class DEFINITE the request had no
 *      effect. After ERR_OUTCOME_UNKNOWN it may have had one.
 *   2. `removed` is true only if both hold:
 *      - another replica of this cluster has a committed configuration that does not contain this
 *        replica, and that is newer than any configuration in this replica's log;
 *      - no leader has contacted this replica for ten election timeouts since it learned this.
 *
 * Threads: the core thread. Memory: MEMBERS_WAITING_MAX requests.
 */
#ifndef CALLSIGN_MEMBERS_H
#define CALLSIGN_MEMBERS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/err.h"
#include "base/list.h"
#include "consensus/consensus.h"
#include "consensus/relay.h"
#include "service.h"

struct consent;
struct members_places;
struct net;
struct probation;

enum { MEMBERS_WAITING_MAX = 64, MEMBERS_KNOWN_MAX = 32 };

struct members_known {
    unsigned count;
    struct member at[MEMBERS_KNOWN_MAX];
};

/* Returns when the last message of a member arrived, on the clock now_ms. Returns 0 if none has
 * arrived, or the connection has ended since. */
typedef uint64_t (*members_heard_cb)(void *data, uint64_t id);

/* The free space on the disk of a member, in rising order. */
enum members_space {
    MEMBERS_DISK_FULL,      /* its log may grow only into space that it has reserved */
    MEMBERS_SHORT_OF_SPACE, /* as the leader, it refuses all writes */
    MEMBERS_HAS_SPACE,      /* also if that is unknown */
};

/* Whether the host of a member is drained, and so may be switched off at any moment. */
enum members_drain {
    MEMBERS_UNDRAINED,
    MEMBERS_MAYBE_DRAINED, /* its host is unknown, and some host is drained */
    MEMBERS_DRAINED,
};

/* Adds the addresses of member `id` that the owner knows (members_address.h). */
typedef void (*members_places_cb)(void *data, uint64_t id, struct members_places *ret);

struct members_config {
    struct consensus *consensus;
    const struct net *net;
    uint64_t id;
    unsigned election_timeout_ms;
    uint64_t (*now_ms)(void *data);
    void *clock; /* argument for now_ms() */
    members_heard_cb heard;
    enum members_space (*space_of)(void *data, uint64_t id);
    enum members_drain (*drain_of)(void *data, uint64_t id);
    struct consent *consent;
    const struct probation *probation;
    members_places_cb places; /* NULL: only the addresses in the configuration are known */
    void *places_data;
    /* Called when a request is answered; r->err is set. The callback may only queue the
     * response. */
    void (*answer)(void *data, struct service_request *r);
    void *data; /* argument for heard(), space_of(), drain_of() and answer() */
};

struct members {
    struct members_config config;
    struct relay relay;
    struct list waiting; /* requests, of this replica and of others */
    unsigned waiting_count;
    bool was_changing;
    uint64_t leads_since_ms; /* when consensus_leads_for_sure() became true; 0 while it is false */
    uint64_t promote_at_ms;  /* earliest time of the next promotion */

    /* The replicas that this one keeps links with:
     *   - all members of the newest and of the committed configuration;
     *   - without a configuration or a leader, also those that the operator named and those that
     *     connect (`admitted`), because the log may be outdated;
     *   - during the probation, also those that the other replicas name as members. */
    struct members_known known;
    uint64_t version; /* counts the changes of `known`, beginning at 0 */
    uint64_t seen_newest, seen_committed, seen_learned;
    bool learning, seen_learning;
    bool alone, seen_alone; /* there has been no leader for a while */
    uint64_t leader_ms;     /* last time at which a leader was known */
    struct member_set named;
    struct member_set learned;
    struct member_set admitted;

    uint64_t refused_at; /* index of a committed configuration without this replica, or 0 */
    uint64_t refused_ms; /* when this replica first learned of such a configuration */
    bool removed;
};

void members_init(struct members *m, const struct members_config *config);
void members_fini(struct members *m);

/* Sets the members that the operator named. The list may contain this replica. */
void members_name(struct members *m, const uint64_t *ids, unsigned count);
/* During the probation: sets the members that other replicas named. The index of `set` has to
 * change with its content. Pass NULL when the probation is over. */
void members_learn(struct members *m, const struct member_set *set);

/* Submits a request with op SERVICE_MEMBERS. config.answer is called with the result. */
void members_submit(struct members *m, struct service_request *r);
/* Cancels a request that has timed out. Returns true if it had no effect. */
bool members_take_back(struct members *m, struct service_request *r);

/* Another replica reports that its committed configuration, at log index `index`, does not contain
 * this replica. */
void members_on_refused(struct members *m, uint64_t index);

/* Restarts the timers that detect silent members. Call it after a process pause of an election
 * timeout or longer, because the messages from that time have not been read yet. */
void members_after_pause(struct members *m);

/* Continues all requests and promotes members. Call it once per loop iteration. */
void members_turn(struct members *m);

/* As the leader: the other voter that answers and is best suited to lead, or 0 if none answers. One
 * that is up to date comes first, then free space counts, and then the length of the log. */
uint64_t members_best_successor(const struct members *m);

/* Decides whether to accept a connection from replica `id`. `address` is its peer address, or "" if
 * unknown. Returns true if links with `id` are kept, because it was known or is admitted now. */
bool members_admit(struct members *m, uint64_t id, const char *address);
/* Whether links with `id` are kept. */
bool members_knows(const struct members *m, uint64_t id);

/* Splits "PEER HTTP" into its two addresses. Both are "" for an address like "replica-N". Both
 * buffers have SERVICE_ADDRESS_MAX bytes. */
void members_split_address(const char *address, char *ret_peer, char *ret_http);

#endif
