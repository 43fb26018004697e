/*
 * service.h - the port between the HTTP threads and the core thread.
 *
 * An HTTP thread attaches once and owns the service_port it gets. It fills
 * requests, submits them, flushes once per loop iteration (one wake-up of the core
 * for the whole batch) and, when its own wake callback was called, collects
 * the answered ones. The core answers every request exactly once.
 *
 *     HTTP thread                         core thread
 *     service_submit(port, request)
 *     service_flush(port)        ---->    service_take(service, list)
 *                                         ... service_answer(request)
 *     service_collect(port, list) <----   service_publish(service)
 *
 * Invariants
 *   1. From submit to collect the request and the name its command points to
 *      belong to the core; the HTTP thread does not touch them.
 *   2. Every submitted request is answered exactly once, also while stopping.
 *   3. err is ERR_OK, an outcome of class CALLER from the state machine, or
 *      one of NO_LEADER, OVERLOADED, SHUTTING_DOWN, NOT_CAUGHT_UP,
 *      UPGRADE_IN_PROGRESS, OUTCOME_UNKNOWN. For writes, a class DEFINITE error means: definitely
 *      not applied, now or later.
 *
 * Memory: requests belong to the caller; queues are intrusive lists. The
 * number of requests in the core is bounded by CORE_REQUESTS_MAX.
 */
#ifndef CALLSIGN_SERVICE_H
#define CALLSIGN_SERVICE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/histogram.h"
#include "base/link_fault.h"
#include "base/list.h"
#include "consensus/catchup_report.h"
#include "consensus/proposal.h"
#include "raft_fsm/commands/command.h"
#include "raft_fsm/locks/drains.h"
#include "raft_fsm/locks/hosts.h"
#include "raft_fsm/registry/registry.h"
#include "raft_fsm/registry/registry_environments.h"
#include "raft_fsm/registry/registry_locks.h"
#include "raft_fsm/registry/registry_nodes.h"
#include "raft_fsm/registry/registry_tenant.h"
#include "raft_fsm/registry/registry_usage.h"

/* The rules that a kind of request follows. */
enum service_class {
    SERVICE_CLASS_READ, /* is answered from the state that this replica has applied */
    /* A read that may wait long. It continues without its client, because it must report the
     * disconnection. */
    SERVICE_CLASS_POLL,
    SERVICE_CLASS_CHANGE,  /* changes the cluster, and has its own rules for a missing leader */
    SERVICE_CLASS_RENEWAL, /* goes to the leader, but not into the log */
    SERVICE_CLASS_REPORT,  /* is about this replica, has no deadline, and works in every state */
};

/*
 * The one table of request kinds: KIND(op, class, lane, serve, expire, bytes).
 *
 *   op      its value in enum service_op
 *   class   its enum service_class, without the prefix
 *   lane    chooses the lane in which a read or a poll is served; otherwise NULL (core_kinds.c)
 *   serve   does the work; for a read or a poll, once the state is new enough (core_kinds.c)
 *   expire  withdraws and answers a request whose time is over (core.c)
 *   bytes   returns the memory that the response may need (http/server/exchange_budget.c)
 *
 * Only the named file expands each column of functions, so the functions may be static there.
 */
#define SERVICE_KINDS(KIND)                                                                        \
    /* Applies `command` through the log. */                                                       \
    KIND(SERVICE_WRITE, CHANGE, NULL, core_write_begin, expire_write, write_bytes)                 \
    /* Looks up (command.env_id, command.name), or the names of `lookup`. */                       \
    KIND(SERVICE_READ, READ, lookup_lane, read_names, expire_read, read_bytes)                     \
    /* Returns a page of the names of command.env_id, as `list` says. */                           \
    KIND(SERVICE_LIST, READ, list_lane, read_list, expire_read, list_bytes)                        \
    /* Returns a page of the values of command.env_id, as `list` says. */                          \
    KIND(SERVICE_VALUES, READ, values_lane, read_values, expire_read, values_bytes)                \
    /* Begins a watch: returns a view of the registry, or only waits for a revision. */            \
    KIND(SERVICE_WATCH, READ, page_lane, read_view, expire_read, no_bytes)                         \
    /* Renews the lease of command.node_id. */                                                     \
    KIND(SERVICE_HEARTBEAT, RENEWAL, NULL, core_nodes_beat, expire_heartbeat, no_bytes)            \
    /* Returns a page of up to list.limit environments, beginning with command.env_id. */          \
    KIND(SERVICE_ENVS, READ, page_lane, read_environments, expire_read, environments_bytes)        \
    /* Returns node list.node_id or, without list.by_node, a page that begins with that node. */   \
    KIND(SERVICE_NODES, READ, nodes_lane, core_nodes_read, expire_nodes, nodes_bytes)              \
    /* Returns the state of the cluster as this replica sees it. */                                \
    KIND(SERVICE_CLUSTER, REPORT, NULL, core_status_cluster, expire_read, cluster_bytes)           \
    /* Returns the counters of the core. */                                                        \
    KIND(SERVICE_METRICS, REPORT, NULL, core_status_metrics, expire_read, metrics_bytes)           \
    /* Adds or removes a member, or changes the leader, as `members` says. */                      \
    KIND(SERVICE_MEMBERS, CHANGE, NULL, change_members, expire_members, no_bytes)                  \
    /* Looks up one name, even if its node is dead (registry_find_last()). */                      \
    KIND(SERVICE_HISTORY, READ, lookup_lane, read_history, expire_read, history_bytes)             \
    /* Reads nothing. Afterwards, service_vault() is as new as a read would be. */                 \
    KIND(SERVICE_CATCH_UP, READ, lookup_lane, read_nothing, expire_read, no_bytes)                 \
    /* Finds the holder and the standbys of each lock in `lock_metrics`. */                        \
    KIND(SERVICE_LOCK_METRICS, READ, scan_lane, read_lock_metrics, expire_read,                    \
         lock_metrics_bytes)                                                                       \
    /* Returns a page of singletons, as command.env_id and `list` say. */                          \
    KIND(SERVICE_SINGLETONS, READ, scan_lane, read_singletons, expire_read, singletons_bytes)      \
    /* Returns the known hosts, or only list.host. */                                              \
    KIND(SERVICE_HOSTS, READ, scan_lane, read_hosts, expire_read, hosts_bytes)                     \
    /* Returns the drains of list.host, or all. */                                                 \
    KIND(SERVICE_DRAINS, READ, page_lane, read_drains, expire_read, drains_bytes)                  \
    /* Returns a page of the tickets on command.name, or of command.node_id after locks_after. */  \
    KIND(SERVICE_LOCKS, READ, page_lane, core_locks_read, expire_read, locks_bytes)                \
    /* Waits up to wait_ms until the ticket of that name, node and process stops waiting. */       \
    /* Without a name, waits until a ticket of the node changes after version locks_after. */      \
    KIND(SERVICE_LOCKS_WAIT, POLL, lookup_lane, core_locks_read, expire_read, no_bytes)

enum service_op {
#define KIND(op, class, lane, serve, expire, bytes) op,
    SERVICE_KINDS(KIND)
#undef KIND
};

static inline enum service_class service_op_class(enum service_op op)
{
    static const enum service_class classes[] = {
#define KIND(op, class, lane, serve, expire, bytes) [op] = SERVICE_CLASS_##class,
        SERVICE_KINDS(KIND)
#undef KIND
    };

    return classes[op];
}

/* Whether the response comes from the state that this replica has applied. */
static inline bool service_op_reads(enum service_op op)
{
    return service_op_class(op) == SERVICE_CLASS_READ || service_op_class(op) == SERVICE_CLASS_POLL;
}

/* Whether the request is about this replica itself. */
static inline bool service_op_reports(enum service_op op)
{
    return service_op_class(op) == SERVICE_CLASS_REPORT;
}

/* The queue of the next step of a request on the core thread (core_lanes.h). */
enum core_lane {
    CORE_LANE_NONE,
    CORE_LANE_BEAT,   /* a heartbeat that is not begun yet */
    CORE_LANE_NEW,    /* any other request that is not begun yet */
    CORE_LANE_LOOKUP, /* the names of a lookup, or one node */
    CORE_LANE_PAGE,   /* a page of names or nodes, or a view for a watch */
    CORE_LANE_SCAN,   /* lock metrics, or a filtered page of up to SERVICE_PAGE_SCAN_MAX entries */
    CORE_LANES,
};

/* The leader adds this grace period to the TTL of a claim. A client that receives the response
 * within the grace period holds the claim for the full TTL. */
enum { SERVICE_CLAIM_GRACE_MS = 500 };

/* What a request for a claim waits for (core_claims.c). */
enum core_claim_state {
    CORE_CLAIM_NONE,
    CORE_CLAIM_CATCHING_UP,
    CORE_CLAIM_WAITING,
    CORE_CLAIM_TAKING,
    CORE_CLAIM_WITHDRAWING,
    CORE_CLAIM_SETTLING,
};

struct core_claim_wait {
    bool keyed;    /* the request has an idempotency key */
    bool replayed; /* the request was sent before, with the same key */
    uint64_t by;   /* identifies the request in claims_take(); 0 before its first attempt */
    uint64_t take_after_ms; /* earliest time to take the claim, on the core's clock */
};

/* What a SERVICE_LOCKS_WAIT does after the read gate (core_locks.c). */
enum core_lock_state {
    CORE_LOCK_NONE,
    CORE_LOCK_WAITING,
    CORE_LOCK_TELLING, /* the request has proposed to mark its client as away or as back */
};

/* A read that waits for the read gate (core/readgate.h). */
struct readgate_waiter {
    struct list link;
    uint64_t from;  /* the replica that asks; 0: this replica */
    uint64_t id;    /* id of that replica's request */
    uint64_t round; /* the first round that began after the read was submitted */
    uint64_t index; /* the read may be answered when this index is applied */
};

struct lease_ask;

/*
 * ERR_OK                 ttl_ms, left_ms, locks and revision are set
 * ERR_NODE_NOT_FOUND     the node has no lease
 * ERR_INCARNATION_ENDED  a later incarnation has begun
 * ERR_NO_LEADER, ERR_OVERLOADED   not known; a renewal may have been lost
 */
typedef void (*lease_ask_cb)(struct lease_ask *a, enum err err);

/* A request to the leader about the lease of a node (core/leases.h). */
struct lease_ask {
    uint64_t node_id;
    uint64_t incarnation; /* the incarnation that sends the heartbeat; 0: any */
    bool renew;           /* true for a heartbeat; false only queries the remaining time */
    uint64_t arrived_ms;  /* when the request arrived, on the clock of this replica */
    lease_ask_cb done;
    uint64_t ttl_ms, left_ms; /* the response */
    struct lock_proof locks;  /* summary of the node's locks, in the response to a heartbeat */
    uint64_t names_changed;   /* there too: registry_nodes_names_changed() */
    uint64_t revision;        /* the leader's revision at the response; 0: none */

    /* For leases.c. */
    struct relay_item item; /* item.link: on its way to the leader, or in a queue there */
    bool remote;            /* the request is from another replica */
};

enum service_consistency {
    SERVICE_LINEARIZABLE, /* needs a quorum */
    SERVICE_AT_LEAST,     /* local, once `at_least` is applied */
    SERVICE_STALE,        /* local, immediately */
};

enum {
    SERVICE_MEMBERS_MAX = 16,
    SERVICE_ADDRESS_MAX = 256, /* bytes with NUL */
    SERVICE_TROUBLE_MAX = 128, /* bytes with NUL */
    SERVICE_WHY_MAX = 256,     /* bytes with NUL */
    SERVICE_MEMBERS_WHY_MAX = 256,
};

enum {
    SERVICE_PAGE_MAX = 1000,             /* entries on a page */
    SERVICE_PAGE_NAMES_MAX = 128 * 1024, /* bytes of all names and addresses on a page */
    SERVICE_PAGE_SCAN_MAX = 10000,       /* entries examined for a page */
    SERVICE_NODE_TEXT_MAX = COMMAND_ADDRESS_MAX + COMMAND_ATTRIBUTES_MAX,
};

/* Which names to list. Each text may be NULL with length 0: no condition. */
struct service_list {
    const char *prefix;
    size_t prefix_len;
    const char *after; /* only names after this one */
    size_t after_len;
    const char *separator; /* VALUES: only the first value of each folder */
    size_t separator_len;
    const char *linked; /* VALUES, without a separator: only linked values (values_link.h) */
    size_t linked_len;
    bool by_node; /* only the names that `node_id` holds */
    uint64_t node_id;
    bool unleased;        /* only names of nodes that never had a lease */
    bool with_addresses;  /* LIST: the page includes the address of each entry's node */
    bool with_attributes; /* LIST, with with_addresses: also its attributes */
    bool is_exact;        /* VALUES, SINGLETONS: only the key that equals `prefix` */
    bool keys_only;       /* VALUES: without their bytes */
    size_t bytes_max;     /* VALUES: limit on the keys and contents; enough for any one value */
    bool by_state;        /* NODES: only those in `state` */
    enum registry_node_state state;
    bool by_client;  /* NODES: only those whose lease `client` has begun */
    uint64_t client; /* shares_user_of() its name */
    unsigned limit;  /* 1 to SERVICE_PAGE_MAX */

    /* Only for SINGLETONS. */
    uint64_t after_env_id; /* the environment of `after` */
    const char *host;      /* of the last holder or of a waiter; also for DRAINS */
    size_t host_len;
    bool all_envs;  /* those of the request's tenant, instead of command.env_id */
    bool attention; /* only those whose last end was bad */
    bool changing;  /* only those whose holder starts or stops; with `attention`, both kinds */
    bool paused;    /* only those that have a pause */
};

enum {
    SERVICE_LOOKUP_MAX = 128,             /* names of one lookup */
    SERVICE_LOOKUP_NAMES_MAX = 32 * 1024, /* bytes of all these names */
};

/* Names to look up together. The core sets each owner; its revision is 0 if the name is free. */
struct service_lookup {
    unsigned count;
    size_t names_bytes;
    struct entry at[SERVICE_LOOKUP_MAX];
    char names[];
};

/* The address of a node and, if requested, its attributes; empty if it has none. */
struct service_address {
    const char *text; /* not NUL-terminated */
    size_t len;
    const char *attributes; /* as in struct command_node */
    size_t attributes_len;
};

/* A page, in one allocation. It may have fewer entries than the limit, or none, and still not be
 * the last one: see `more`. */
struct service_page {
    unsigned count;
    bool more;
    struct service_address *addresses; /* one for each entry; NULL without with_addresses */
    size_t next_len;
    char next[COMMAND_NAME_MAX]; /* the last name that was examined: the next page begins after
                                  * it */
    struct entry entries[];
};

/* Maximum size of all names and addresses on a page, in bytes. */
size_t service_page_texts_bytes(const struct service_list *list);

/* Size of a page's allocation, including the names and addresses at its end. */
size_t service_page_bytes(const struct service_list *list);

enum {
    SERVICE_VALUE_BYTES_MAX = COMMAND_NAME_MAX + VALUE_SIZE_MAX, /* one value with its key */
    SERVICE_VALUES_BYTES_MAX = 1 << 20,                          /* those of a page */
    SERVICE_VALUES_EXAMINED_MAX = 10000,                         /* values examined for a page */
};

/* Returns the length of the key's folder, which ends with the first separator after the prefix.
 * Returns 0 if the key is in no folder of that list. */
size_t service_folder_len(const struct service_list *list, const char *key, size_t key_len);

/* A page of values, in one allocation. Without `linked`, only the last page can be empty. */
struct service_values {
    unsigned count;
    bool more;
    const char *last; /* the last key that was listed or left out; the next page begins after it */
    size_t last_len;
    struct value at[];
};

/* One node of a page. */
struct service_node {
    struct node_info info;
    bool left_known; /* whether left_ms is set; only the leader knows it */
    uint64_t left_ms;
    struct lease_ask ask;       /* for the core */
    struct service_nodes *page; /* for the core */
};

/* A page of nodes, in one allocation with their strings. It may have fewer nodes than the limit and
 * still not be the last page: see `more`. */
struct service_nodes {
    unsigned count;
    bool more;
    uint64_t next; /* first node of the next page, if `more` is true */
    unsigned open; /* for the core: requests to the leader without a response */
    struct service_request *request;
    struct service_node at[];
};

enum { SERVICE_LOCKS_NAMES_MAX = 32 * 1024 }; /* bytes of the names on a page of tickets */

/* A page of up to SERVICE_PAGE_MAX tickets, in one allocation with their names. */
struct service_locks {
    unsigned count;
    bool more;
    uint64_t after; /* the next page of a node's tickets has the changes after this version */
    struct lock_proof summary; /* on the last page of a node: registry_tenant_proof() */
    struct lock_info at[];
};

/* The results of core/appraisal.h. docs/api/singletons.md explains them. */
enum service_work {
    SERVICE_WORK_UNKNOWN,
    SERVICE_WORK_PENDING,
    SERVICE_WORK_WORKED,
    SERVICE_WORK_NONE,
};

enum service_condition {
    SERVICE_CONDITION_FREE,
    SERVICE_CONDITION_DOWN,
    SERVICE_CONDITION_STARTING,
    SERVICE_CONDITION_RUNNING,
    SERVICE_CONDITION_HOLDING,
    SERVICE_CONDITION_STOPPING,
    SERVICE_CONDITION_PAUSED,
    SERVICE_CONDITION_REGISTERED,
};

/* The caller sets the name and clears the rest, which the core fills in. */
struct service_lock_count {
    struct entry name;
    bool is_held;
    bool has_record;
    enum service_condition condition;
    bool is_plain;     /* the holder has registered the name without a lock */
    uint64_t holder;   /* changes with the holder; below 2^53 */
    uint64_t moved;    /* the token of the last recorded holder that has left for a move, or 0 */
    unsigned standbys; /* waiters that are connected, and not drained */
    uint64_t last_success_ms, last_failure_ms; /* as in struct singleton_head */
};

/* Up to SERVICE_LOOKUP_MAX locks to examine together. */
struct service_lock_metrics {
    bool is_frozen; /* the cluster cannot commit, so a holder may be dead */
    unsigned count;
    struct service_lock_count at[];
};

enum {
    SERVICE_STANDBYS_MAX = 8,
    /* The space on a page for a singleton with its holders, standbys and strings. */
    SERVICE_SINGLETON_BYTES_USUAL = 1024,
    SERVICE_SINGLETON_BYTES_MAX = 20 * 1024,
};

struct service_standby {
    uint64_t node_id;
    struct singleton_text host, pid;
    bool is_away;
    bool is_drained;
};

/* The time without work before a holder. */
struct service_gap {
    bool is_known;
    uint64_t ms;
};

struct service_appraisal {
    enum service_work work;
    bool is_bad;
};

struct service_singleton {
    struct singleton_head head;
    const struct singleton_holder *holders;        /* the last holders_count, the oldest first */
    const struct service_gap *gaps;                /* one for each of them */
    const struct service_appraisal *appraisals;    /* likewise */
    const struct service_standby *standbys;        /* only the first SERVICE_STANDBYS_MAX */
    const struct service_standby *chosen;          /* the waiter that a move has chosen, or NULL */
    const struct singleton_operation *pause;       /* NULL if the name is not paused */
    const struct singleton_operations *operations; /* only for SERVICE_HISTORY */
    unsigned holders_count;
    unsigned standbys_count;
    unsigned drained_count;           /* of these */
    uint32_t ttl_ms;                  /* in a list: that of the present holder, or 0 */
    enum service_condition condition; /* only in a list */
    bool is_unrecorded; /* its one holder has only what the ticket and the lease show */
    bool is_nested;     /* in a list: the present holder is part of a job */
};

/* A page of singletons, in one allocation. Even an empty one may not be the last: see `more`. */
struct service_singletons {
    bool more;
    unsigned count;
    uint64_t last_env_id; /* with `more`: the next page begins after this environment and name */
    size_t last_len;
    char last[COMMAND_NAME_MAX];
    struct service_singleton at[];
};

static inline size_t service_singletons_bytes(unsigned limit)
{
    return sizeof(struct service_singletons) + limit * (size_t)SERVICE_SINGLETON_BYTES_USUAL +
           SERVICE_SINGLETON_BYTES_MAX;
}

enum {
    SERVICE_PAGE_DRAINS_MAX = 32,    /* drains on a page of singletons */
    SERVICE_METRICS_HOSTS_MAX = 128, /* drained hosts in the metrics */
};

/* Copies of some drains, in one allocation. */
struct service_drains {
    unsigned total; /* also those that were left out */
    unsigned count;
    struct host_drain at[];
};

static inline size_t service_drains_bytes(unsigned count)
{
    return sizeof(struct service_drains) + count * sizeof(struct host_drain);
}

enum service_health { SERVICE_OK, SERVICE_DEGRADED, SERVICE_NO_QUORUM };

/* The kind of a problem, for programs; http/api/api_cluster.c has the stable names. */
enum service_trouble {
    SERVICE_NO_TROUBLE,
    SERVICE_STOPPING,
    SERVICE_NO_LEADER,
    SERVICE_NOT_A_MEMBER,
    SERVICE_MEMBER_UNREACHABLE,
    SERVICE_SHORT_OF_SPACE,
    SERVICE_CATCHING_UP,
    /* This replica lost its data, and must reach all others before it may vote. */
    SERVICE_WAITS_FOR_REPLICAS,
    SERVICE_CLUSTER_UNKNOWN, /* no replica that was asked belongs to a cluster */
    SERVICE_DATA_LOST,       /* too many replicas lost data: an operator has to decide */
    SERVICE_SECOND_CLUSTER,  /* another cluster may own this replica: an operator has to decide */
    SERVICE_STALE_STATE,     /* this replica knows a leader, but not whether it is up to date */
    SERVICE_RESTORE_DUE, /* this replica has a lost cluster's credentials, but not yet its names */
    SERVICE_MEMBER_TOO_SLOW, /* a member cannot catch up with this leader */
    SERVICE_CANNOT_COMMIT,   /* there is a leader, but no write succeeds */
    SERVICE_LEVEL_TOO_LOW,   /* the cluster has not reached FEATURE_LEVEL_OLDEST */
    SERVICE_TROUBLES
};

enum service_role { SERVICE_ROLE_VOTER, SERVICE_ROLE_STANDBY, SERVICE_ROLE_SPARE };

struct service_member {
    uint64_t id;
    enum service_role role;
    char peer_address[SERVICE_ADDRESS_MAX];
    char http_address[SERVICE_ADDRESS_MAX]; /* "" if there was never contact with the member */
    char host[SINGLETON_HOST_MAX + 1];      /* "" if it is unknown */
    bool connected;                         /* there are links in both directions */
    char why[SERVICE_TROUBLE_MAX];          /* why the member is unreachable, or "" */
    enum link_fault fault;                  /* the kind of `why` */
    bool lag_known;                         /* whether `lag` is set; only the leader knows it */
    uint64_t lag;                           /* log entries behind the leader */
    uint64_t last_contact_ms; /* time since the member's last message; UINT64_MAX: never */
    unsigned level; /* feature level that the member supports, or 0 if it is not known yet */
    bool clock_known;
    int64_t clock_offset_ms; /* by how much its wall clock is ahead of this replica's */
};

struct service_catchup {
    uint64_t id; /* the replica that receives */
    struct catchup_report report;
};

/* The transfers that a leader sends, or the one that another replica receives. */
struct service_catchups {
    unsigned count;
    struct service_catchup at[SERVICE_MEMBERS_MAX];
};

/* Returns the name of a phase in the API and the log, as a static string. */
const char *service_catchup_phase(enum catchup_phase phase);

/* What operators are told if a replica cannot catch up. */
struct service_catchup_cause {
    const char *code;  /* in the API */
    const char *event; /* in the log */
    const char *why;
    const char *action;
};

/* Returns static data. */
const struct service_catchup_cause *service_catchup_cause(enum catchup_cause cause);

/* The facts in the description of a problem. Each is valid only with the problem that it names. */
struct service_details {
    bool is_unconfirmed; /* CLUSTER_UNKNOWN: the operator has to confirm the bootstrap */
    uint64_t recover_on; /* DATA_LOST: the replica with the most data, or 0 */
    /* NOT_A_MEMBER: the addresses with which to add this replica. */
    char peer_address[SERVICE_ADDRESS_MAX];
    char http_address[SERVICE_ADDRESS_MAX];
};

/* Where clients reach the members. Unused bytes are zero. */
struct service_addresses {
    uint64_t version;  /* a hash of `identity` and `at`; 0: there is no list yet */
    char identity[33]; /* as in struct service_cluster */
    unsigned count;
    char at[SERVICE_MEMBERS_MAX][SERVICE_ADDRESS_MAX];
    char own[SERVICE_ADDRESS_MAX]; /* "" if this replica is not among them */
};

struct service_cluster {
    char cluster_id[33]; /* 32 hex digits */
    char identity[33];   /* 32 random hex digits, chosen at bootstrap; "": none */
    unsigned level;      /* feature level of the cluster at `applied_index` */
    uint64_t replica_id;
    uint64_t leader_id; /* 0: unknown */
    const char *state;  /* static string, such as "leader", "follower" or "candidate" */
    uint64_t term;
    uint64_t commit_index;
    uint64_t applied_index;
    uint64_t revision;
    uint64_t names;
    uint64_t values;
    uint64_t digest; /* digest of the registry, at `applied_index` */
    bool ready;      /* caught up and knows a leader */
    enum service_health health;
    enum service_trouble trouble;
    char why[SERVICE_WHY_MAX]; /* `trouble` in words; "" if there is none */
    struct service_details details;
    /* SERVICE_CANNOT_COMMIT in words, or "". It hides `trouble`, except in /readyz. */
    char why_blocked[SERVICE_WHY_MAX];
    unsigned members_count;
    struct service_member members[SERVICE_MEMBERS_MAX];
    struct service_catchups catchups;
};

enum service_members_op { SERVICE_MEMBERS_ADD, SERVICE_MEMBERS_REMOVE, SERVICE_MEMBERS_TRANSFER };

/* Progress of a change of the members (members.c). */
enum members_step { MEMBERS_WAITING, MEMBERS_ASKING, MEMBERS_CHANGING, MEMBERS_HANDING_OVER };

/* A change of the members that a client requests. */
struct service_members {
    enum service_members_op op;
    uint64_t id;                            /* TRANSFER: the new leader */
    char peer_address[SERVICE_ADDRESS_MAX]; /* used only by ADD */
    char http_address[SERVICE_ADDRESS_MAX]; /* used only by ADD */
    char why[SERVICE_MEMBERS_WHY_MAX];      /* set with the response: why the change was refused, or
                                             * "" */

    /* For members.c. */
    struct list link;
    enum members_step step;
    struct service_request *request; /* NULL: the request is from another replica */
    struct relay_item item;
    uint64_t until_ms; /* deadline of a request from another replica */
    /* When the leader began to wait for lagging members, or 0, and the entry they need. */
    uint64_t awaited_ms;
    uint64_t awaited_index;
};

/* By how much the wall clock of another member is ahead of this replica's. */
struct service_clock {
    uint64_t id;
    int64_t offset_ms;
};

/* Counters of the core since it started; see http/metrics.c for the names. */
struct service_metrics {
    uint64_t term, commit_index, applied_index, revision, names;
    uint64_t names_bytes, names_bytes_max;
    uint64_t values, values_bytes, values_bytes_max;
    uint64_t keys, claims, claims_expired;
    uint64_t is_leader, has_leader, is_stale, cannot_commit, leader_changes, elections;
    uint64_t voters, is_voter;
    uint64_t commands_applied, entries_proposed, commands_proposed, commands_forwarded;
    uint64_t reads_linearizable, reads_local, read_confirmations;
    uint64_t outcomes_unknown, refused_no_leader, refused_overloaded;
    uint64_t snapshots_taken, snapshots_restored, snapshot_bytes, snapshot_index;
    uint64_t snapshots_sent, catchup_bytes;
    struct service_catchups catchups;
    uint64_t history_changes, history_begin;
    uint64_t restoring, backups_restored;
    uint64_t guard_hits[19];      /* by enum guard_rule; [0] is unused */
    uint64_t peer_cert_not_after; /* seconds since 1970; 0: links without TLS */
    uint64_t peer_reload_failed;
    uint64_t peers_connected, peer_bytes_in, peer_bytes_out, peer_frames_dropped;
    uint64_t loop_stall_max_us; /* longest iteration of the core loop */
    uint64_t loop_cpu_max_us;   /* most CPU time of one iteration */
    uint64_t requests_waiting;
    uint64_t storage_records, storage_bytes, storage_log_bytes, storage_segments, storage_space;
    struct histogram commit, apply, snapshots, storage_write;
    uint64_t locks_held, locks_waiting, locks_blocking, locks_granted, locks_lost;
    struct histogram lock_handover;
    uint64_t nodes_up, nodes_known, names_gone;
    uint64_t modules, modules_bytes, modules_missing, modules_fetched, modules_damaged;
    uint64_t leases_renewed, leases_not_found, leases_expired, leases_asked, leases_deaf;
    unsigned clocks_count;
    struct service_clock clocks[SERVICE_MEMBERS_MAX];
    unsigned members_count;
    struct registry_usage usage;
};

/* Whether the fields are valid; they come from clients and other replicas. */
bool service_members_valid(const struct service_members *m);

struct core;
struct history;
struct runtime_list;
struct service_port;

/* In the comments of this struct, a word like READ names a kind that uses the member
 * (SERVICE_READ). "Reads" are the kinds for which service_op_reads() is true. */
struct service_request {
    /* --- Arguments: the caller sets them before it submits the request. --- */

    /* Every kind has these arguments. */
    enum service_op op;
    uint32_t timeout_ms; /* time limit for the response, from submit on */
    /* When the timeout began, in the time of clock.h; 0: when the core receives the request. */
    uint64_t since_ms;
    void *owner; /* the caller's own pointer */

    /* These arguments say what to change or to read. The caller owns what they point to. */
    struct command command; /* must be valid; READ uses env_id, name and name_len */
    /* LIST, NODES: selects the names of command.env_id, or the nodes. READ: if by_node is set, the
     * response includes the node that has the name. */
    struct service_list list;
    struct service_lookup *lookup;             /* READ: NULL for one name; the core fills it in */
    struct service_lock_metrics *lock_metrics; /* LOCK_METRICS; the core fills it in */
    struct service_members *members;           /* MEMBERS; the core sets its `why` */
    uint64_t locks_after; /* LOCKS, LOCKS_WAIT: only changes after this registry_locks_version() */

    /* These arguments are the limits of the client's token. */
    uint64_t names_max;   /* WRITE: approximate quota of names per environment; 0: unlimited */
    struct tenant tenant; /* limits summaries of tickets; a WRITE may get ERR_FORBIDDEN */

    /* These arguments say how new the state of a read must be. */
    uint64_t at_least; /* the response reflects at least this revision; not with SERVICE_STALE */
    uint64_t mark;     /* the history that `at_least` belongs to (marks.h); 0: unknown */
    enum service_consistency consistency;
    bool fresh;   /* WATCH: the view includes everything that is committed now */
    bool resumes; /* WATCH: continues after `at_least` if the history still has the changes */

    /* These arguments end a wait. */
    uint32_t wait_ms; /* how long a claim's WRITE or a LOCKS_WAIT may wait */
    atomic_bool gone; /* claims, reads: the client has gone; may be set after submit */
    /* LOCKS_WAIT: a poll ends early if the addresses of the members have another version. */
    bool learns_members;
    uint64_t members_version;

    /* --- The result: the caller reads it after it has collected the request. --- */

    enum err err;
    /* Reads: at_least belongs to the history of another cluster. The response is then as recent as
     * a linearizable one. */
    bool is_foreign;
    uint64_t revision;  /* the revision that the response reflects; 0: none */
    uint64_t leader_id; /* the leader that this replica knows; 0: none */
    /* Reads: how old the state may be (core_staleness_ms()); UINT64_MAX: unknown. */
    uint64_t staleness_ms;
    /* WRITE: earliest time (clock.h) at which the command can have been applied; 0: unknown. */
    uint64_t proposed_ms;
    struct owner found; /* READ, HISTORY: the owner of the name, if err is ERR_OK */
    bool is_ordered;    /* WRITE: the command was proposed with its writer */
    uint32_t spread_ms; /* HEARTBEAT: core_spread_ms(); the rest of its result is in `ask` */

    /* The caller frees these results with service_request_drop_results(). */
    struct verdict verdict;                     /* WRITE, if err comes from the state machine */
    struct service_page *page;                  /* a successful LIST */
    struct service_values *values;              /* a successful VALUES */
    struct service_nodes *nodes;                /* a successful NODES, or READ with by_node */
    struct registry_environments *environments; /* a successful ENVS */
    struct service_singletons *singletons; /* a successful SINGLETONS, or HISTORY for a singleton */
    struct service_drains *drains;         /* a successful DRAINS, SINGLETONS or METRICS */
    struct hosts hosts;                    /* a successful HOSTS */
    struct service_cluster *cluster;       /* CLUSTER */
    struct service_metrics *metrics;       /* METRICS */
    struct registry_view *view; /* a successful WATCH; NULL if it can continue from the history */
    /* A successful LOCKS, or LOCKS_WAIT with a name. After a wait, the page has the awaited ticket
     * if that still exists. A wait without a name has a page only if that is empty. */
    struct service_locks *locks;

    /* --- The state of the service and the core. --- */

    struct list link;
    struct service_port *port;
    struct core *core;
    struct proposal proposal;      /* WRITE */
    struct readgate_waiter waiter; /* the place at the read gate, in a lane, or in another wait */
    struct lease_ask ask;          /* HEARTBEAT; its ttl_ms and left_ms are the response */
    bool checks_client;            /* HEARTBEAT: it passes the read gate before `ask` is sent */
    enum core_lane lane;           /* the lane in which the request waits, linked by waiter.link */
    uint64_t deadline_ms;          /* when timeout_ms is over, on the core's clock */
    uint64_t wait_end_ms;          /* when wait_ms or yielding is over, on the core's clock */
    enum core_claim_state claim_state;
    struct core_claim_wait claim_wait;
    enum core_lock_state lock_state;
    uint64_t locks_look_ms; /* LOCKS_WAIT: when it next looks for new tickets */
};

/* Frees the verdict and the allocated results, and clears them. The request must not be in the
 * core. To keep a result, take its pointer and set the member to NULL first. */
void service_request_drop_results(struct service_request *r);

struct modstore;
struct service;
struct usage_board;

/* Wakes the thread that reads a queue. Called by both sides, any number of times. It must be safe
 * in any thread, as wakeup_send() is, and must not call functions of the service. */
typedef void (*service_wake_cb)(void *data);

/* wake_core wakes the core thread. */
struct service *service_new(uint64_t replica_id, service_wake_cb wake_core, void *data);
/* All ports have to be detached before. */
void service_free(struct service *s);

/* --- The HTTP thread's side ------------------------------------------- */

struct service_port *service_attach(struct service *s, service_wake_cb wake, void *data);
/* All submitted requests have to be collected before. After this call `wake` is not called any
 * more. */
void service_detach(struct service_port *p);

void service_submit(struct service_port *p, struct service_request *r);
void service_flush(struct service_port *p);
/* Moves all answered requests (linked by `link`) to the end of `ret_answered`. */
void service_collect(struct service_port *p, struct list *ret_answered);

/* Whether to wake the port's thread for every new change in the history (service_history()).
 * Earlier changes can be read when this returns. */
void service_follow(struct service_port *p, bool on);

/* May be called by any thread. */
uint64_t service_replica_id(const struct service *s);
/* When the core loop began its last iteration, in ms of CLOCK_MONOTONIC. For /livez. */
uint64_t service_core_beat_ms(const struct service *s);
/* Returns a time (clock.h) such that the history has every change that was committed before it.
 * Returns 0 if no such time is known. */
uint64_t service_confirmed_ms(const struct service *s);
/* Returns the time from which the replica cannot know whether it is up to date. */
uint64_t service_stale_from_ms(const struct service *s);
/* The time of the cluster (trust/clocks.h), in seconds since 1970. Before service_set_time(), and
 * if `s` is NULL, it is that of this machine. */
uint64_t service_time_s(const struct service *s);
uint64_t service_time_ms(const struct service *s);
/* Whether the clocks of a majority of the voters confirm that time. */
bool service_time_is_agreed(const struct service *s);
/* Whether the replica is stopping. New reads and writes are then answered with ERR_SHUTTING_DOWN;
 * CLUSTER and METRICS still work. */
bool service_draining(const struct service *s);
/* The last changes of the registry, as given to service_set_history(). Valid until the port is
 * detached. */
struct history *service_history(const struct service *s);
/* The modules of lunatic nodes, as given to service_set_modules(). */
struct modstore *service_modules(const struct service *s);
/* What the clients use at each replica (usage.h). */
struct usage_board *service_usage(const struct service *s);

/* What is known of lunatic nodes (runtime_list.h); never NULL. The caller releases it. */
struct runtime_list *service_runtime_list(const struct service_port *p);

/* Counts the changes of the members' addresses. */
uint64_t service_addresses_changes(const struct service *s);
/* Copies the addresses, and returns their service_addresses_changes(). */
uint64_t service_get_addresses(struct service *s, struct service_addresses *ret_addresses);

/* Counts the calls of service_set_vault(). */
uint64_t service_vault_changes(const struct service *s);
/* Copies this replica's newest vault. Returns the value of service_vault_changes() for that
 * copy. */
uint64_t service_vault(struct service *s, struct vault *ret_vault);

/* --- Claims, after the request was collected --------------------------- */

/* Whether the response tells the client to start its process. */
bool service_claim_granted(const struct service_request *r);
/* Returns the minimum remaining time of the claim at now_ms (clock.h). This is less than the
 * TTL if the response was delayed, for example because this replica was suspended. */
uint64_t service_claim_left_ms(const struct service_request *r, uint64_t now_ms);
/* Call it if the client will not receive the response. If it returns true, r->command now
 * releases the claim, and the caller must submit the request again. */
bool service_claim_return(struct service_request *r);

/* --- The core thread's side ------------------------------------------- */

/* Moves all flushed requests to the end of `ret_requests`. */
void service_take(struct service *s, struct list *ret_requests);
/* Queues the response. After service_publish() the request belongs to its caller again. */
void service_answer(struct service_request *r);
/* Delivers all answers since the last call, with one wake-up for each port. */
void service_publish(struct service *s);
void service_beat(struct service *s, uint64_t now_ms);
/* Sets the time of the cluster to clock_now_ms() + base_ms. */
void service_set_time(struct service *s, int64_t base_ms, bool is_agreed);
void service_confirm(struct service *s, uint64_t confirmed_ms, uint64_t stale_from_ms);
/* To be called before a port follows the history. The history is borrowed until the last port is
 * detached. */
void service_set_history(struct service *s, struct history *h);
/* To be called before a port for HTTP is attached. The modules are borrowed until the last port is
 * detached. */
void service_set_modules(struct service *s, struct modstore *modules);
/* The history has new changes: wakes the ports that follow it. */
void service_changed(struct service *s);
void service_set_draining(struct service *s);
/* Takes over the caller's reference and wakes all ports. */
void service_set_runtime_list(struct service *s, struct runtime_list *runtime_list);
/* Copies the addresses, unless their version and identity are unchanged. */
void service_set_addresses(struct service *s, const struct service_addresses *addresses);
/* Copies the vault and wakes all ports. */
void service_set_vault(struct service *s, const struct vault *vault);

#endif
