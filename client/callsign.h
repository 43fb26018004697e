/*
 * callsign.h - the client of callsign, the registry of process names.
 *
 * Every call has one of three outcomes, which the caller must distinguish:
 *
 *     decided   DONE, NOT_FOUND, INVALID, REFUSED, UNCHANGED: a replica decided,
 *               and the result is final
 *     nothing   UNAVAILABLE, FAILED: nothing was changed; a retry is safe
 *     unknown   UNKNOWN: a write was sent and its outcome is not known; it may
 *               take effect even after the call returned. Read the name to
 *               find out. Only writes have this outcome.
 *
 * callsign_outcome() returns which of the three. An outage is never reported as
 * NOT_FOUND.
 *
 * All replicas need release 0.12.0 or later. If one does not know the route of a call,
 * or the cluster lacks the necessary feature level until the deadline, the result is
 * UNAVAILABLE "upgrade_in_progress". A write is UNKNOWN instead if an earlier attempt
 * got no response.
 *
 * Invariants
 *   1. Strings are NUL-terminated UTF-8; ids are exact over 0 to 2^64-1. An
 *      env_id of 0 is environment 0; CALLSIGN_ENV_DEFAULT is the default of the
 *      callsign command and the HTTP API.
 *   2. A call returns by its deadline: timeout_ms of the request or, if that is 0,
 *      of the handle. It covers all endpoints and all retries. If an endpoint is
 *      silent for about 200 ms, the next one is tried as well.
 *   3. A write is applied at most once. It is retried only if the first
 *      attempt had no effect, or with the same Idempotency-Key, which the
 *      cluster remembers.
 *   4. A field that has a flag is used only if the flag is set: if_revision
 *      needs has_if_revision. In reads, at_least is used only with
 *      CALLSIGN_AT_LEAST, and wait_ms of a get only with has_after or until_registered.
 *   5. A write of a name or value whose call has returned, even as UNKNOWN, never
 *      replaces a later change by the same handle or its branches. Concurrent calls
 *      have no order.
 *
 * Local mode: a handle without endpoints has its own registry in this process.
 * The calls for names, claims, nodes and watches work there too, and never return
 * UNAVAILABLE or UNKNOWN. The registry is freed with the handle.
 *
 * Threads: any number may share a handle, in all calls except callsign_free().
 * Each call in progress has its own connection, which is kept for later calls.
 * Threads of the library block all signals.
 * After fork() the child creates its own handle. With an inherited handle, keeper,
 * watcher or mirror, calls return INVALID "forked", leases have no time left,
 * and the functions that free or stop them do nothing.
 * Memory: arguments are borrowed for the call; results belong to the caller.
 * A handle takes about 100 KiB for each thread that calls at the same time, and
 * more while it holds a large response.
 * ABI: structs with a member `size` or `reserved` can get new members. Set `size`
 * to sizeof and `reserved` to zero, as initialisers do. The library refuses a struct
 * that is larger than its own, or has a value in `reserved`, with INVALID. Other
 * structs that the caller allocates, such as callsign_entry and callsign_op_result,
 * cannot grow.
 */
#ifndef CALLSIGN_H
#define CALLSIGN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif

enum {
    CALLSIGN_NAME_MAX = 1024,    /* bytes of a name without its NUL */
    CALLSIGN_VALUE_MAX = 32768,  /* bytes of a value */
    CALLSIGN_ENV_DEFAULT = 1,    /* the default environment */
    CALLSIGN_ENDPOINTS_MAX = 16, /* endpoints per handle */
    CALLSIGN_MEMBERS_MAX = 16,   /* members per cluster */
    CALLSIGN_ADDRESS_MAX = 256,  /* bytes with NUL */
    CALLSIGN_CODE_MAX = 64,      /* bytes with NUL */
    CALLSIGN_MESSAGE_MAX = 1280, /* bytes with NUL */
    CALLSIGN_TIMEOUT_DEFAULT_MS = 5000,
    CALLSIGN_TIMEOUT_MAX_MS = 3600000,
    CALLSIGN_REFRESH_DEFAULT_MS = 200, /* refresh interval of a mirror */
    CALLSIGN_BATCH_MAX = 128,          /* operations; also the names or keys of a lookup */
    CALLSIGN_PREFIX_MAX = 10000,       /* values that an operation on a prefix covers */
    CALLSIGN_SEPARATOR_MAX = 64,       /* bytes of `separator`, `linked` and `keep_linked` */
    CALLSIGN_CLAIM_ID_MAX = 64,        /* bytes with NUL */
    CALLSIGN_TTL_MIN_MS = 1000,        /* TTL of a lease or a claim */
    CALLSIGN_TTL_MAX_MS = 600000,
    CALLSIGN_LONG_TTL_MAX_MS = 172860000, /* only for callsign_node_register() */
    CALLSIGN_WAIT_MAX_MS = 30000,         /* wait for a claim or a name */
    CALLSIGN_ATTRIBUTES_MAX = 1032,       /* bytes in callsign_node_info */
};

/* As the value of callsign_node.incarnation, begins a new incarnation. */
#define CALLSIGN_INCARNATION_NEW UINT64_MAX

/* Also the exit status of the callsign command, whose help has the same texts. */
enum callsign_result {
    /* done */
    CALLSIGN_DONE = 0,
    /* not found: the name is not registered, or the object does not exist */
    CALLSIGN_NOT_FOUND = 1,
    /* invalid: the request or an option is wrong; a retry fails again */
    CALLSIGN_INVALID = 2,
    /* refused: a condition was not met; the response has any current entry */
    CALLSIGN_REFUSED = 3,
    /* unavailable: no replica could serve the request; nothing was changed */
    CALLSIGN_UNAVAILABLE = 4,
    /* unknown: the write may have taken effect, or may still; read the name to find out */
    CALLSIGN_UNKNOWN = 5,
    /* failed: no memory, an unusable file, or a server that is not callsign; nothing was changed */
    CALLSIGN_FAILED = 6,
    /* unchanged: nothing changed during the wait */
    CALLSIGN_UNCHANGED = 7,
};

/* The three outcomes of a call. */
enum callsign_outcome {
    CALLSIGN_OUTCOME_DECIDED,
    CALLSIGN_OUTCOME_NOTHING,
    CALLSIGN_OUTCOME_UNKNOWN,
};

enum callsign_outcome callsign_outcome(enum callsign_result result);

/* One word, such as "not_found"; static memory. */
const char *callsign_result_name(enum callsign_result result);

/* The version of the library, such as "0.1.0". It may be newer than this header. */
const char *callsign_version(void);

enum callsign_trouble_source {
    CALLSIGN_TROUBLE_KEEPER = 1,
    CALLSIGN_TROUBLE_WATCH = 2,
    CALLSIGN_TROUBLE_MIRROR = 3,
    CALLSIGN_TROUBLE_LEAD = 4, /* callsign_lead(), while it waits or leads */
    /* The endpoints lead to another cluster. The code is "wrong_cluster" if the handle stays in its
     * own, and "cluster_changed" if it has moved: its locks are lost, and its watches reset. */
    CALLSIGN_TROUBLE_CLUSTER = 5,
};

enum callsign_trouble_state {
    CALLSIGN_TROUBLE_FAILING = 1,   /* it cannot work, and keeps trying */
    CALLSIGN_TROUBLE_RECOVERED = 2, /* it works again */
    CALLSIGN_TROUBLE_ENDED = 3,     /* the thread of a watcher has given up */
    CALLSIGN_TROUBLE_WARNING = 4,   /* of the source CLUSTER; no RECOVERED follows */
};

/* Valid during the callback. Later versions may add members, sources and states. */
struct callsign_trouble {
    enum callsign_trouble_source source;
    enum callsign_trouble_state state;
    /* The error code of the cause, such as "unauthorized" or "unreachable". "" with RECOVERED. */
    const char *code;
    const char *message; /* in English: the node or name, the state and the cause */
};

/* Called once when a keeper, watch, mirror or candidate begins to fail, and once when it recovers.
 * A thread of the handle makes these calls, in order, so a slow callback delays no heartbeat. It
 * must not use the handle; callsign_free() waits for it. */
typedef void (*callsign_trouble_cb)(void *data, const struct callsign_trouble *trouble);

struct callsign_config {
    size_t size; /* sizeof(struct callsign_config) */
    /* "https://host:port", tried in turn. The default scheme is https if one of the files below is
     * given, else http. */
    const char *const *endpoints;
    size_t endpoints_count; /* 0: local mode; up to CALLSIGN_ENDPOINTS_MAX */
    uint32_t timeout_ms;    /* call timeout; 0: CALLSIGN_TIMEOUT_DEFAULT_MS */
    const char *token;      /* bearer token; NULL: none, or that in `token_file` */
    /* These files must be readable when the handle is created. Each connection reads them again. A
     * call that fails within 5 s after one was changed is retried until its deadline. */
    const char *ca_file;   /* PEM, CAs to trust; NULL: the system's CAs */
    const char *cert_file; /* PEM, this client's certificate; NULL: none */
    const char *key_file;  /* PEM, its key; NULL: in cert_file */
    /* Also send the token over http to other machines. Anyone on the network can read it. */
    bool insecure_token;
    /* Its first line is the bearer token, and has precedence over `token`. It is read again for
     * each connection and when a replica refuses the token, so a token can be replaced while the
     * handle is in use. A watch or candidate whose token expires or is revoked waits for the next
     * one. NULL: none. */
    const char *token_file;
    /* NULL: each message is a line on standard error, which is dropped if the reader is stuck.
     * Nothing is written if `size` ends before this member. */
    callsign_trouble_cb on_trouble;
    void *trouble_data;
    /* A handle that was given a member's own address learns the other members, and uses them when
     * its endpoints fail. This switches that off, as CALLSIGN_FIXED_ENDPOINTS=1 in the environment
     * does. A value of that variable other than "", "0" and "1" is INVALID. */
    bool fixed_endpoints;
};

struct callsign_entry {
    uint64_t node_id;
    uint64_t process_id;
    uint64_t env_id;
    uint64_t revision; /* when the owner last changed; usable as a fencing token */
    char name[CALLSIGN_NAME_MAX + 1];
};

struct callsign_answer {
    enum callsign_result result;
    bool created; /* put: the name was free */
    /* `entry` is set. With REFUSED, it is the entry that caused the refusal. */
    bool has_entry;
    bool has_revision; /* `revision` is set */
    struct callsign_entry entry;
    uint64_t revision;
    uint64_t served_by;                  /* id of the replica that answered; 0: none did */
    char endpoint[CALLSIGN_ADDRESS_MAX]; /* the last endpoint that was tried, or "" */
    char code[CALLSIGN_CODE_MAX];        /* stable, such as "name_taken"; "" when done */
    char message[CALLSIGN_MESSAGE_MAX];  /* in English; "" when done */
    uint64_t mark;                       /* reads: history mark for `revision`; 0: none */
    /* Callsign_node_register() sets the current incarnation here, if the request named one. */
    uint64_t incarnation;
    uint64_t removed; /* batch: values that its CALLSIGN_OP_UNSET_PREFIX have removed */
    /* CALLSIGN_STALE: the time since that replica was up to date; UINT64_MAX: it never was. */
    uint64_t staleness_ms;
    uint64_t reserved[4];
};

struct callsign_put {
    uint64_t env_id;
    const char *name;
    uint64_t node_id;
    uint64_t process_id;
    uint64_t if_revision;
    bool if_absent;       /* only if the name is free; not with has_if_revision */
    bool has_if_revision; /* only if the entry has that revision */
    uint32_t timeout_ms;
    uint64_t incarnation; /* if not 0, it must be the node's current incarnation */
    uint64_t reserved[3];
};

enum callsign_consistency {
    CALLSIGN_LINEARIZABLE, /* includes every write acknowledged before the call */
    CALLSIGN_AT_LEAST,     /* from any replica, once it has applied `at_least` */
    CALLSIGN_STALE,        /* from any replica, immediately, even without a quorum */
};

struct callsign_get {
    uint64_t env_id;
    const char *name;
    enum callsign_consistency consistency;
    uint32_t timeout_ms;
    uint64_t at_least;
    /* Waits for the first change of the name after revision `after`, for up to wait_ms, which is
     * added to the timeout: DONE, NOT_FOUND or UNCHANGED. A replica waits for whole seconds, so up
     * to 1.5 s longer. */
    uint64_t after;
    bool has_after; /* not together with a consistency */
    uint32_t wait_ms;
    /* The history mark that came with the revision in `after` or `at_least`; 0: unknown. It
     * identifies the history up to that revision. If the cluster was rebuilt since, and its
     * revisions started again, the current state is returned without a wait. */
    uint64_t mark;
    /* Waits until the name is registered, for up to wait_ms as well: DONE or NOT_FOUND. Not with
     * has_after. */
    bool until_registered;
    uint64_t reserved[2];
};

struct callsign_list {
    uint64_t env_id;
    const char *prefix; /* only names that begin with it; NULL: all */
    enum callsign_consistency consistency;
    uint32_t timeout_ms; /* for each page of names */
    uint64_t at_least;
    uint64_t node_id;
    bool has_node; /* only the names of `node_id` */
    uint64_t reserved[4];
};

/* Returns false to stop the list. `entry` is valid only during the call. The
 * callback may use the handle. */
typedef bool (*callsign_entry_cb)(void *data, const struct callsign_entry *entry);

struct callsign_remove {
    uint64_t env_id;
    const char *name;
    uint64_t if_node_id;
    uint64_t if_process_id;
    uint64_t if_revision;
    bool has_if_owner;    /* only if this process has the name */
    bool has_if_revision; /* only the entry of that revision */
    uint32_t timeout_ms;
    uint64_t incarnation; /* if not 0, it must be the current one; needs has_if_owner */
    uint64_t reserved[3];
};

enum callsign_op_kind {
    CALLSIGN_OP_PUT = 1,
    CALLSIGN_OP_REMOVE = 2,
    CALLSIGN_OP_GET = 3,
    /* SET, UNSET and CHECK work on values, with the key in `name`. The entry of a result has the
     * key and the revision. Not in local mode. */
    CALLSIGN_OP_SET = 4,
    CALLSIGN_OP_UNSET = 5,
    CALLSIGN_OP_CHECK = 6,
    CALLSIGN_OP_GUARD = 7, /* the lock `name` must be held with the token in if_revision */
    /* For the values whose keys begin with `name`, which may be empty. With more than
     * CALLSIGN_PREFIX_MAX of them, the batch is refused with the reason "prefix_too_large". */
    CALLSIGN_OP_CHECK_PREFIX = 8,
    CALLSIGN_OP_UNSET_PREFIX = 9,
};

/* The details of an operation on a prefix. A value is linked by a string if its key contains that
 * string, or if another key begins with its key and that string. */
struct callsign_range {
    const char *from; /* only keys that are not below this one; NULL: all */
    /* check: there must be exactly this many values, and none with a higher revision. */
    uint64_t count;
    uint64_t max_revision;
    const char *keep_linked; /* unset: values that are linked by it stay; NULL: none */
    uint64_t limit; /* unset: examines only this many values, up to CALLSIGN_PREFIX_MAX; 0: all */
    uint64_t reserved[3];
};

/* One operation of a batch, with its conditions. */
struct callsign_op {
    enum callsign_op_kind kind;
    bool if_absent;       /* put, set, check: only if the name or key is free */
    bool has_if_revision; /* only the entry of that revision */
    bool has_if_owner;    /* remove, get: only if this process has the name */
    uint64_t env_id;
    const char *name;
    uint64_t node_id; /* put: the new owner; has_if_owner: the expected one */
    uint64_t process_id;
    uint64_t if_revision;
    const void *value; /* set: the bytes, up to 64 KiB in a batch */
    uint64_t value_size;
    const struct callsign_range *range; /* prefixes; NULL is like a struct of zeros */
    uint64_t reserved[1];
};

struct callsign_batch {
    const struct callsign_op *ops;
    size_t ops_count; /* 1 to CALLSIGN_BATCH_MAX, not counting a guard that comes first */
    uint32_t timeout_ms;
    /* Applies the batch only if this is the current incarnation of the node of every operation; 0:
     * no such condition. Each remove and get then needs has_if_owner. */
    uint64_t incarnation;
    uint64_t reserved[3];
};

/* The result is DONE, or NOT_FOUND for an unconditional remove or get of a free name. A check with
 * if_absent is DONE without an entry. */
struct callsign_op_result {
    enum callsign_result result;
    bool created;
    bool has_entry; /* `entry` has the new state or, after a remove, the old one */
    struct callsign_entry entry;
};

/* A node. Its names are removed when its lease expires or is revoked. */
struct callsign_node {
    uint64_t node_id;
    uint32_t ttl_ms; /* lease TTL: CALLSIGN_TTL_MIN_MS to CALLSIGN_TTL_MAX_MS */
    uint32_t timeout_ms;
    const char *address; /* node address, shown to other clients; NULL: none */
    uint64_t last_event; /* keepers: the last event that the callback knows, such as
                          * CALLSIGN_NODE_REFUSED; 0: CALLSIGN_NODE_HEARD */
    /* The run of a node that keeps its id when it restarts. CALLSIGN_INCARNATION_NEW begins one:
     * the node's names and claims are removed, its lease is revoked, and late requests of its
     * previous run are refused. A number renews the lease only if it is the current incarnation.
     * 0: no incarnations. */
    uint64_t incarnation;
    /* Shown to other clients: pairs of name and value, then NULL. Up to 16, with names of up to
     * 64 and values of up to 256 bytes, about 1000 bytes in all. NULL: none */
    const char *const *attributes;
    uint64_t reserved[1];
};

enum callsign_node_state {
    CALLSIGN_STATE_UP = 1,       /* it has a lease */
    CALLSIGN_STATE_DOWN = 2,     /* its lease expired or was revoked; it has no names */
    CALLSIGN_STATE_UNLEASED = 3, /* it never had a lease: its names remain when it dies */
};

/* What the cluster knows about a node. */
struct callsign_node_info {
    uint64_t node_id;
    enum callsign_node_state state;
    bool has_lease_left; /* lease_left_ms is known */
    uint32_t ttl_ms;     /* TTL of its last lease; 0: it never had one */
    uint64_t lease_left_ms;
    uint64_t names;                     /* number of its names in all environments */
    uint64_t revision;                  /* when its lease last changed; 0: it never had one */
    uint64_t incarnation;               /* its current incarnation, or 0 if it never began one */
    char address[CALLSIGN_ADDRESS_MAX]; /* "": none */
    /* A name, NUL, a value, NUL, and so on, with an empty name at the end. */
    char attributes[CALLSIGN_ATTRIBUTES_MAX];
    uint64_t reserved[4];
};

struct callsign_claim {
    uint64_t env_id;
    const char *name;
    uint64_t node_id; /* the node that will start the process */
    uint32_t ttl_ms;  /* claim TTL */
    /* How long to wait for another caller's claim to end. It is added to the timeout. */
    uint32_t wait_ms;
    uint32_t timeout_ms;
    uint64_t incarnation; /* if not 0, it must be the node's current incarnation */
    uint64_t reserved[3];
};

struct callsign_claimed {
    char id[CALLSIGN_CLAIM_ID_MAX];
    uint64_t expires_in_ms;
};

struct callsign_member {
    uint64_t id;
    char role[16];
    bool leader;
    bool connected;
    bool lag_known;
    bool last_contact_known;
    char peer_address[CALLSIGN_ADDRESS_MAX];
    char http_address[CALLSIGN_ADDRESS_MAX];
    uint64_t lag; /* log entries behind the leader */
    uint64_t last_contact_ms;
};

/* The cluster as the replica that answered sees it. */
struct callsign_cluster {
    uint64_t replica_id;
    char cluster_id[64];
    char state[32];
    char health[16];
    char why[256];
    uint64_t leader_id; /* 0: not known */
    uint64_t term;
    uint64_t commit_index;
    uint64_t applied_index;
    uint64_t revision;
    uint64_t names;
    bool ready;
    unsigned members_count;
    struct callsign_member members[CALLSIGN_MEMBERS_MAX];
};

struct callsign;

/*
 * Creates a handle. Does not connect.
 *
 * Unless `insecure_token` is set, a token is sent over https, or over http to a loopback address.
 * An http endpoint with another IP address is INVALID here. The addresses of a host name are
 * checked when they are used; if no endpoint may receive the token, the call returns INVALID
 * "insecure_token". Programs that were built with version 0.1 send the token as before.
 *
 * With CALLSIGN_INVALID or CALLSIGN_FAILED *ret_handle is unchanged, and the reason is in `ret_why`
 * (CALLSIGN_MESSAGE_MAX bytes, or NULL).
 */
enum callsign_result callsign_new(const struct callsign_config *config, char *ret_why,
                                  struct callsign **ret_handle);

/*
 * Makes a handle like callsign_new(), from the variables CALLSIGN_ENDPOINTS, CALLSIGN_TOKEN_FILE,
 * CALLSIGN_CA, CALLSIGN_CERT, CALLSIGN_KEY and CALLSIGN_INSECURE_TOKEN. `base` is NULL, or has
 * further settings without endpoints; a variable that is not empty replaces its member.
 *
 * INVALID without CALLSIGN_ENDPOINTS, so the handle is never in local mode. It reads no profiles,
 * so CALLSIGN_PROFILE is INVALID too, and it does not see the options of `callsign run`.
 */
enum callsign_result callsign_new_from_env(const struct callsign_config *base, char *ret_why,
                                           struct callsign **ret_handle);

/* NULL-safe. No call may be in progress, and none may follow. */
void callsign_free(struct callsign *c);

/*
 * Cancels all calls of the handle and of its branches: those in progress, and all later ones. They
 * return UNAVAILABLE "cancelled", or UNKNOWN if a write was sent. Any thread may call it, but not a
 * signal handler.
 *
 * The threads of keepers, watchers and mirrors continue until they are stopped, and so does a
 * leadership whose work has begun. callsign_keeper_leave() still works.
 */
void callsign_cancel(struct callsign *c);

/* Creates a handle for the same registry and connections, which can be cancelled without `c`. Free
 * it with callsign_free(), before `c`. DONE INVALID FAILED */
enum callsign_result callsign_branch(struct callsign *c, struct callsign **ret_branch);

/* --- Names ------------------------------------------------------------------- */

/*
 * Each call always sets *ret_answer, and returns its result.
 * put     DONE INVALID REFUSED UNAVAILABLE UNKNOWN FAILED
 * get     DONE NOT_FOUND UNCHANGED INVALID UNAVAILABLE FAILED
 * remove  DONE NOT_FOUND INVALID REFUSED UNAVAILABLE UNKNOWN FAILED; the entry
 *         is the removed one
 */
enum callsign_result callsign_put(struct callsign *c, const struct callsign_put *put,
                                  struct callsign_answer *ret_answer);
enum callsign_result callsign_get(struct callsign *c, const struct callsign_get *get,
                                  struct callsign_answer *ret_answer);
/* As callsign_get(), and returns the node that has the name, with its address, as of the same
 * moment. *ret_node is set only with DONE; its lease_left_ms is not known. */
enum callsign_result callsign_locate(struct callsign *c, const struct callsign_get *get,
                                     struct callsign_node_info *ret_node,
                                     struct callsign_answer *ret_answer);
enum callsign_result callsign_remove(struct callsign *c, const struct callsign_remove *remove,
                                     struct callsign_answer *ret_answer);

/*
 * Visits the names in the order of their bytes. They are read in pages, and each
 * page is consistent. A name that stays registered meanwhile is visited once.
 * DONE INVALID UNAVAILABLE FAILED; the list is complete only with DONE.
 */
enum callsign_result callsign_list(struct callsign *c, const struct callsign_list *list,
                                   callsign_entry_cb visit, void *data,
                                   struct callsign_answer *ret_answer);

/* As callsign_entry_cb, with the node that has the name. */
typedef bool (*callsign_located_cb)(void *data, const struct callsign_entry *entry,
                                    const struct callsign_node_info *node);

/* As callsign_list(), with node_id, address and attributes of each node; its other members are 0.
 * INVALID in local mode. */
enum callsign_result callsign_locate_all(struct callsign *c, const struct callsign_list *list,
                                         callsign_located_cb visit, void *data,
                                         struct callsign_answer *ret_answer);

struct callsign_lookup {
    uint64_t env_id;
    const char *const *names; /* names with up to 32 KiB in all, or any keys of values */
    size_t names_count;       /* 1 to CALLSIGN_BATCH_MAX */
    enum callsign_consistency consistency;
    uint32_t timeout_ms; /* for each request */
    uint64_t at_least;
    uint64_t reserved[4];
};

/* Visits those of the names that are registered, in the order of the request, and all as of
 * ret_answer->revision. DONE INVALID UNAVAILABLE FAILED; INVALID in local mode. */
enum callsign_result callsign_lookup(struct callsign *c, const struct callsign_lookup *lookup,
                                     callsign_entry_cb visit, void *data,
                                     struct callsign_answer *ret_answer);

/*
 * Applies all operations or none, at one revision. ret_results has ops_count elements,
 * which are set only with DONE; NULL: they are not needed. REFUSED: a condition of operation
 * *ret_refused_index was not met; nothing was changed, and *ret_answer says why.
 * DONE INVALID REFUSED UNAVAILABLE UNKNOWN FAILED
 */
enum callsign_result callsign_batch(struct callsign *c, const struct callsign_batch *batch,
                                    struct callsign_op_result *ret_results,
                                    size_t *ret_refused_index, struct callsign_answer *ret_answer);

/* --- Values: state that outlives its holder ----------------------------------- */

/* Keys follow the rules for names, but are separate from them. Local mode has no values. */
struct callsign_value_get {
    uint64_t env_id;
    const char *key;
    enum callsign_consistency consistency;
    uint32_t timeout_ms;
    uint64_t at_least;
    uint64_t mark; /* as in struct callsign_get */
    uint64_t reserved[4];
};

struct callsign_value {
    uint64_t revision; /* of its last write */
    size_t size;
    char bytes[CALLSIGN_VALUE_MAX + 1]; /* a NUL follows them */
};

struct callsign_value_change {
    uint64_t env_id;
    const char *key;
    const void *bytes; /* only for a set */
    size_t size;
    /* Only if this lock, in the same environment, is still held with this fencing token. Otherwise
     * the result is REFUSED "lock_not_held". NULL and 0: no guard. A guarded change that has
     * returned, even as UNKNOWN, is never applied after a later one is DONE. */
    const char *lock;
    uint64_t token;
    uint64_t if_revision;
    bool if_absent;       /* set: only if the key has no value; not with has_if_revision */
    bool has_if_revision; /* only if the value has that revision */
    uint32_t timeout_ms;
    uint64_t reserved[4];
};

/*
 * get     DONE NOT_FOUND INVALID UNAVAILABLE FAILED; *ret_value is set only with DONE
 * set     DONE INVALID REFUSED UNAVAILABLE UNKNOWN FAILED; with DONE, ret_answer->revision is
 *         that of the value
 * remove  DONE NOT_FOUND INVALID REFUSED UNAVAILABLE UNKNOWN FAILED
 */
enum callsign_result callsign_value_get(struct callsign *c, const struct callsign_value_get *get,
                                        struct callsign_value *ret_value,
                                        struct callsign_answer *ret_answer);
enum callsign_result callsign_value_set(struct callsign *c,
                                        const struct callsign_value_change *change,
                                        struct callsign_answer *ret_answer);
enum callsign_result callsign_value_remove(struct callsign *c,
                                           const struct callsign_value_change *change,
                                           struct callsign_answer *ret_answer);

/* Valid during the callback. Later versions may add members. */
struct callsign_value_item {
    const char *key;
    const char *bytes; /* a NUL follows them; NULL with `keys_only` */
    size_t size;
    uint64_t revision; /* of its last write */
    uint64_t as_of;    /* the revision of the registry at which its page was read */
};

/* Returns false to stop. The callback may use the handle. */
typedef bool (*callsign_value_cb)(void *data, const struct callsign_value_item *item);

struct callsign_value_list {
    uint64_t env_id;
    const char *prefix; /* only keys that begin with it; NULL: all */
    enum callsign_consistency consistency;
    uint32_t timeout_ms; /* for each page */
    uint64_t at_least;
    bool keys_only; /* do not read the bytes */
    /* Keys that are equal up to the first separator after the prefix form a folder. Only the first
     * value of each folder is visited. 1 to 64 bytes, and not together with `linked`; NULL: none */
    const char *separator;
    const char *linked; /* only values that are linked by it (struct callsign_range); NULL: all */
    uint64_t reserved[2];
};

/*
 * lookup  visits those of the keys that have a value, in the order of the request; a page has about
 *         128 KiB
 * list    visits the values in the order of their keys' bytes; a page has up to 1000 values
 *         and 1 MiB
 *
 * Each page is consistent, and ret_answer->revision is that of the last one. So the whole result is
 * consistent if each `as_of` equals it.
 * DONE INVALID UNAVAILABLE FAILED; the result is complete only with DONE.
 */
enum callsign_result callsign_value_lookup(struct callsign *c, const struct callsign_lookup *lookup,
                                           callsign_value_cb visit, void *data,
                                           struct callsign_answer *ret_answer);
enum callsign_result callsign_value_list(struct callsign *c, const struct callsign_value_list *list,
                                         callsign_value_cb visit, void *data,
                                         struct callsign_answer *ret_answer);

/* --- Claims: which client starts a process ------------------------------------ */

/*
 * DONE with an entry: a process is registered. DONE without an entry: the caller
 * has the claim and starts the process; *ret_claimed is set. It calls
 * callsign_claim_confirm() or callsign_claim_abort() before the claim expires.
 * REFUSED name_claimed: another caller still has the claim after wait_ms.
 * DONE INVALID REFUSED UNAVAILABLE UNKNOWN FAILED; if the response was lost, the
 * claim expires.
 */
enum callsign_result callsign_claim(struct callsign *c, const struct callsign_claim *claim,
                                    struct callsign_claimed *ret_claimed,
                                    struct callsign_answer *ret_answer);

/* Registers the process under the claimed name. NOT_FOUND: the claim has ended,
 * and the process was not registered. The other results are those of
 * callsign_put(). */
enum callsign_result callsign_claim_confirm(struct callsign *c,
                                            const struct callsign_claimed *claimed,
                                            uint64_t process_id,
                                            struct callsign_answer *ret_answer);

/* Gives the claim to the next caller that waits, because the process could not be started.
 * NOT_FOUND: the claim has already ended. */
enum callsign_result callsign_claim_abort(struct callsign *c,
                                          const struct callsign_claimed *claimed,
                                          struct callsign_answer *ret_answer);

/* --- Nodes ------------------------------------------------------------------- */

/* Takes or renews the lease. With an incarnation, its number is in *ret_answer, and REFUSED says
 * that it has ended. ttl_ms may be up to CALLSIGN_LONG_TTL_MAX_MS.
 * DONE INVALID REFUSED UNAVAILABLE UNKNOWN FAILED */
enum callsign_result callsign_node_register(struct callsign *c, const struct callsign_node *node,
                                            struct callsign_answer *ret_answer);

/* NOT_FOUND: the lease expired or was revoked, and the node's names were removed. */
enum callsign_result callsign_node_heartbeat(struct callsign *c, uint64_t node_id,
                                             struct callsign_answer *ret_answer);

/* Revokes the lease of the node, and removes its claims and all its names.
 * *ret_removed: the number of names. NOT_FOUND: it never had a lease, and has no names. */
enum callsign_result callsign_node_remove(struct callsign *c, uint64_t node_id,
                                          uint64_t *ret_removed,
                                          struct callsign_answer *ret_answer);

/* NOT_FOUND: it never had a lease, and has no names. *ret_info is set only with DONE.
 * DONE NOT_FOUND INVALID UNAVAILABLE FAILED */
enum callsign_result callsign_node_get(struct callsign *c, uint64_t node_id,
                                       struct callsign_node_info *ret_info,
                                       struct callsign_answer *ret_answer);

/* Returns false to stop the list. `info` is valid only during the call. The callback may use the
 * handle. */
typedef bool (*callsign_node_info_cb)(void *data, const struct callsign_node_info *info);

/* Visits the nodes that have or had a lease, by ascending id. DONE INVALID UNAVAILABLE FAILED; the
 * list is complete only with DONE. */
enum callsign_result callsign_node_list(struct callsign *c, callsign_node_info_cb visit, void *data,
                                        struct callsign_answer *ret_answer);

/* The value of an attribute; NULL: the node does not have it. */
const char *callsign_node_attribute(const struct callsign_node_info *info, const char *name);

/* --- The keeper of a node ------------------------------------------------------ */

enum callsign_node_event {
    CALLSIGN_NODE_LOST = 1,     /* the lease expired or was revoked; the names are removed */
    CALLSIGN_NODE_RESTORED = 2, /* there is a new lease, and the names of the keeper are registered
                                 * again; register other names again */
    CALLSIGN_NODE_SILENT = 3,   /* no heartbeat was answered for half of the lease */
    CALLSIGN_NODE_HEARD = 4,    /* a heartbeat was answered again: the names are still registered */
    /* Only with `last_event`: */
    CALLSIGN_NODE_EXPIRED = 5, /* no heartbeat was answered for the whole lease: from now on, other
                                * nodes may get the names */
    CALLSIGN_NODE_REFUSED = 6, /* heartbeats are refused, for example because the token was revoked:
                                * unless that changes, the lease will expire */
    /* Only with `incarnation`: */
    CALLSIGN_NODE_REPLACED = 7, /* a later run of this node has begun, and all names of this one
                                 * were removed: stop all processes, and exit. The keeper does
                                 * nothing more */
    /* Only after callsign_keeper_put(): */
    CALLSIGN_NODE_NAME_TAKEN = 8, /* the process has lost a name: another client has replaced or
                                   * removed it, or it could not be registered again after LOST or
                                   * a restored backup. callsign_keeper_answer() has the reason, and
                                   * its entry has the name; with has_entry, also the new owner.
                                   * The keeper has forgotten the name */
};

/* Called by the keeper's thread. It may use the handle, but must not stop the keeper. While it
 * runs, no heartbeat is sent. */
typedef void (*callsign_node_cb)(void *data, enum callsign_node_event event);

struct callsign_keeper;

/*
 * Registers the node as callsign_node_register() does, and starts a thread that
 * sends three heartbeats per lease, and four or more with locks. With DONE *ret_keeper is set,
 * before the first event. `on_event` may be NULL.
 *
 * When to stop working: a lease lasts at least ttl_ms after its last heartbeat was
 * sent, if that was answered. So SILENT comes at least a third of ttl_ms before another
 * node can get a name, and EXPIRED when that becomes possible, also if no replica can
 * be reached. LOST comes once a replica answers again, which may be much later. A
 * process that must not run twice has to be stopped between SILENT and EXPIRED. The
 * events come on time by a clock that continues while the machine is suspended; after
 * a suspension, they come as soon as the machine runs again. In a paused virtual machine,
 * that clock may stand still, and then they come late.
 *
 * A node has one keeper: another one would not notice that the lease was lost and taken again.
 * If an earlier run of the node holds or waits for locks, the keeper ends that run as
 * CALLSIGN_INCARNATION_NEW does, even without `incarnation`, and then reports RESTORED.
 *
 * `incarnation` must be 0 or CALLSIGN_INCARNATION_NEW. The keeper begins another one when the lease
 * is lost, but never after REPLACED: two programs with one id would replace each other forever.
 */
enum callsign_result callsign_keeper_start(struct callsign *c, const struct callsign_node *node,
                                           callsign_node_cb on_event, void *data,
                                           struct callsign_keeper **ret_keeper);

/* For the callback: the reason for SILENT, REFUSED and NAME_TAKEN. Otherwise it is the response to
 * the keeper's last request. */
void callsign_keeper_answer(const struct callsign_keeper *k, struct callsign_answer *ret_answer);

/* Minimum time left on the lease, by this machine's clock; 0: it may have expired. Thread-safe. */
uint64_t callsign_keeper_left_ms(const struct callsign_keeper *k);

/* The current incarnation, for other requests; 0: none. Thread-safe. */
uint64_t callsign_keeper_incarnation(const struct callsign_keeper *k);

/*
 * Names that the keeper remembers: when the lease was lost, and there is a new one, it registers
 * those that are still free. Any thread may call these functions, also the callback.
 *
 * callsign_keeper_put() and callsign_keeper_remove() do the same as callsign_put() and
 * callsign_remove(), with the node and incarnation of the keeper; node_id, if_node_id and
 * incarnation are not used. A name is remembered once the response shows that the process has it,
 * until it is removed. So a name that was registered by a claim is remembered after a put of the
 * same process. After UNKNOWN the name is not registered again.
 *
 * If another client replaces or removes a remembered name, the keeper reports NAME_TAKEN within
 * ttl_ms, and does not take it back. This does not apply in local mode. To find such names, the
 * keeper looks up all of its own. It also does so after it has itself removed one without
 * has_if_owner.
 */
enum callsign_result callsign_keeper_put(struct callsign_keeper *k, const struct callsign_put *put,
                                         struct callsign_answer *ret_answer);
enum callsign_result callsign_keeper_remove(struct callsign_keeper *k,
                                            const struct callsign_remove *remove,
                                            struct callsign_answer *ret_answer);

/*
 * Removes all names of a process that has exited, if it still holds them. *ret_removed: how
 * many it had. If the result is not DONE, the keeper removes the others as soon as it can. Either
 * way, none of them is registered again. DONE UNAVAILABLE UNKNOWN FAILED
 */
enum callsign_result callsign_keeper_end_process(struct callsign_keeper *k, uint64_t process_id,
                                                 uint64_t *ret_removed,
                                                 struct callsign_answer *ret_answer);

/* Stops the threads, and waits for a request in progress. The lease stays until it
 * expires; to revoke it immediately, call callsign_keeper_leave() instead. Locks that are not
 * released are lost, and requests for locks fail. NULL-safe. Call it before callsign_free(). */
void callsign_keeper_stop(struct callsign_keeper *k);

/* Stops the keeper, revokes the lease and removes all names of the node as callsign_node_remove()
 * does, unless a later incarnation has begun (REFUSED). REFUSED "locks_held": a lock is not
 * released, even by its on_lost, or another program uses locks with this node id. Work may still
 * run, so the lease is left to expire. `k` is freed in every case. */
enum callsign_result callsign_keeper_leave(struct callsign_keeper *k, uint64_t *ret_removed,
                                           struct callsign_answer *ret_answer);

/* --- Locks: one holder of a name --------------------------------------------- */

/*
 * A lock is a name of the keeper's node that no other client can lock before this one has released
 * it, or its time has run out. That also holds if the name is removed or replaced, or a backup is
 * restored; only revoking the lease counts as a release. Waiters are served in order.
 *
 * All locks of a keeper share its lease, three threads and two connections. Any thread may call
 * these functions, but not after the keeper has begun to stop; a lock can be used and released even
 * then. In local mode they return INVALID.
 *
 * Callbacks are called one at a time by a thread of the keeper, so they should not wait for long.
 * They may take and release locks, but must not stop the keeper. They delay no heartbeat.
 */
struct callsign_lock;

/* Why a lock or a leadership was lost. */
enum callsign_loss {
    CALLSIGN_LOSS_NONE = 0,        /* it is not lost */
    CALLSIGN_LOSS_REMOVED = 1,     /* the name was removed or replaced, also by a restore */
    CALLSIGN_LOSS_LEASE_ENDED = 2, /* the lease expired, was revoked, or was replaced */
    CALLSIGN_LOSS_NO_PROOF = 3,    /* the cluster did not confirm it in time */
    CALLSIGN_LOSS_STOPPED = 4,     /* the program has stopped the keeper */
};

typedef void (*callsign_lock_cb)(void *data, struct callsign_lock *lock);

/* `answer` is what callsign_keeper_lock() would return. Release the lock also if it is not DONE. */
typedef void (*callsign_grant_cb)(void *data, struct callsign_lock *lock,
                                  const struct callsign_answer *answer);

struct callsign_locking {
    uint64_t env_id;
    const char *name;
    /* How long callsign_keeper_lock() waits for the lock, or 0 for no limit. The first request is
     * always completed. */
    uint32_t wait_ms;
    /* A branch of the keeper's handle, whose callsign_cancel() ends only this call; NULL: none */
    struct callsign *branch;
    /* Called once if the lock is lost before it is released. Stop the work, then release the lock.
     * If the cluster cannot be reached, the next holder may begin a tenth of the lease later.
     * NULL: no callback */
    callsign_lock_cb on_lost;
    void *data; /* for the callbacks */
    uint64_t reserved[4];
};

/*
 * Waits for the lock. An outage prolongs the wait. If the lease is lost meanwhile, the call queues
 * again with the next one. With DONE *ret_lock is set, before on_lost is called; the response has
 * the entry, and at least half of the lease is left.
 *
 * With its first request for a lock, the keeper adds callsign.host and callsign.pid to the
 * attributes of its node. libcallsign(3) has the exceptions.
 *
 * REFUSED: "name_taken" or "name_claimed" after wait_ms; "too_many_locks"; "incarnation_ended".
 * UNAVAILABLE, UNKNOWN: wait_ms has passed during an outage, or the call was cancelled. INVALID
 * FAILED. After all of these the keeper releases a grant that comes late.
 */
enum callsign_result callsign_keeper_lock(struct callsign_keeper *k,
                                          const struct callsign_locking *locking,
                                          struct callsign_lock **ret_lock,
                                          struct callsign_answer *ret_answer);

/* Takes the lock like callsign_keeper_lock(), but without queueing, and within the timeout of the
 * handle. REFUSED "name_taken" has the entry of the holder; "name_claimed": the last holder may
 * still work. */
enum callsign_result callsign_keeper_try_lock(struct callsign_keeper *k,
                                              const struct callsign_locking *locking,
                                              struct callsign_lock **ret_lock,
                                              struct callsign_answer *ret_answer);

/* Queues for the lock and returns immediately, so one thread can wait for thousands. With DONE
 * *ret_lock is set, and then `on_grant` is called once, unless the lock is released before; that
 * ends the wait. `wait_ms` and `branch` must be zero. DONE INVALID REFUSED UNAVAILABLE FAILED */
enum callsign_result callsign_keeper_request_lock(struct callsign_keeper *k,
                                                  const struct callsign_locking *locking,
                                                  callsign_grant_cb on_grant,
                                                  struct callsign_lock **ret_lock,
                                                  struct callsign_answer *ret_answer);

/* Minimum time left as holder, by this machine's clock. Grows each time that the cluster confirms
 * the lock. 0: it is not granted yet, or it is lost; then it stays 0. A lock is lost when only a
 * tenth of the lease is left, so that its work has time to stop. It is also lost if the wall clock
 * jumps past that time, as after a pause of a virtual machine, and no proof comes in 3 s. */
uint64_t callsign_lock_left_ms(const struct callsign_lock *lock);

/* Why the lock was lost. The first cause stays. */
enum callsign_loss callsign_lock_loss(const struct callsign_lock *lock);

/* The fencing token: the revision of the entry. Later holders have higher ones. 0: not granted. */
uint64_t callsign_lock_token(const struct callsign_lock *lock);

/*
 * States that the work of the lock has ended, and frees it in every case. Waits for its callback,
 * unless that is the caller. NULL-safe.
 *
 * Waits until the cluster has released the name, for up to the timeout of the handle; with
 * `ret_answer` NULL it does not. After UNKNOWN the keeper continues to try. UNAVAILABLE: the keeper
 * was stopped, so the lock ends with the lease. DONE INVALID UNAVAILABLE UNKNOWN FAILED
 */
enum callsign_result callsign_lock_release(struct callsign_lock *lock,
                                           struct callsign_answer *ret_answer);

/* --- Leaders: one at a time --------------------------------------------------- */

struct callsign_leadership;

/* What the cluster expects of a leader. */
enum callsign_role {
    /* The name keeps the role of its last leader, but a drain treats this one as a service. */
    CALLSIGN_ROLE_UNSPECIFIED = 0,
    /* The name should always have a leader, and counts as down without one. A drain moves it. */
    CALLSIGN_ROLE_SERVICE = 1,
    /* The work ends by itself, and the name is free between two runs. A drain waits for it. */
    CALLSIGN_ROLE_JOB = 2,
};

/* The leader holds a lock for a new node, whose lease is revoked afterwards. The node has the
 * attributes callsign.host and callsign.pid. */
struct callsign_lead {
    uint64_t env_id;
    const char *name;
    uint32_t ttl_ms; /* lease TTL: time without a leader after a crash; CALLSIGN_TTL_MIN_MS
                          * to CALLSIGN_TTL_MAX_MS */
    /* How long to wait for the name, or 0 for no limit. The first attempt is always completed, so 1
     * tries once. */
    uint32_t wait_ms;
    uint32_t timeout_ms; /* timeout of each request */
    const char *address; /* shown to other clients; NULL: none */
    /* Called once, by another thread, if the leadership is lost while `work` runs; NULL: no
     * callback. Gets the `data` of `work`. */
    void (*on_lost)(void *data);
    /* 1: the leader counts as starting until callsign_lead_report_start(), and a move waits for
     * that. Otherwise 0. */
    uint64_t reports_start;
    uint64_t role; /* an enum callsign_role; it has no effect in local mode */
    uint64_t reserved[2];
};

/* The leader's work. Must return within a tenth of the lease after the leadership is lost. */
typedef void (*callsign_work_cb)(void *data, const struct callsign_leadership *l);

/*
 * Waits for the lock on the name, calls `work`, and releases the lock.
 * An outage of the cluster prolongs the wait, and does not end it. If the release fails, a thread
 * retries it until callsign_free().
 * DONE: `work` has returned. REFUSED, UNAVAILABLE, UNKNOWN: wait_ms has passed, and *ret_answer
 * says why; after UNKNOWN the name may be registered until the lease expires. INVALID FAILED
 *
 * Candidates are served in order. The next one begins when `work` has returned or the leader's time
 * has run out, also if a client takes the name away; revoking the lease counts as a release. In
 * local mode there is no order, and a candidate waits only for leaders that it has seen. After a
 * suspension of the machine, `work` continues briefly until it notices. So what must never be done
 * twice also needs the fencing token.
 */
enum callsign_result callsign_lead(struct callsign *c, const struct callsign_lead *lead,
                                   callsign_work_cb work, void *data,
                                   struct callsign_answer *ret_answer);

/* Minimum time left as leader, by this machine's clock. Grows each time that both
 * its lease and its name are confirmed. 0: the leadership is lost, at the latest when a tenth of
 * the lease is left; it stays 0. Thread-safe. */
uint64_t callsign_lead_left_ms(const struct callsign_leadership *l);

/* Why the leadership was lost. Thread-safe. */
enum callsign_loss callsign_lead_loss(const struct callsign_leadership *l);

/* The fencing token: the revision of the registration. Later leaders have higher ones. */
uint64_t callsign_lead_token(const struct callsign_leadership *l);

/* Tells the cluster that the work has started. It never waits: a thread sends the report, and
 * retries it until `work` returns. Any thread may call it until then, also repeatedly. It has no
 * effect without `reports_start`, or in local mode. */
void callsign_lead_report_start(const struct callsign_leadership *l);

/* Makes the history of the name show this work as failed; otherwise it is stopped, unless its lease
 * was not renewed. Call it in `work`, one thread at a time. It sends nothing and does not end the
 * leadership. The first call counts. `reason` is copied and may be NULL. All readers of the name
 * see it, so it must have no secrets. It is cut to 120 bytes; those that are not printable ASCII
 * become '?'. */
void callsign_lead_fail(const struct callsign_leadership *l, const char *reason);

/* --- Watches ----------------------------------------------------------------- */

enum callsign_event_kind {
    CALLSIGN_EVENT_PUT = 1,
    CALLSIGN_EVENT_REMOVE = 2,
    CALLSIGN_EVENT_NODE_DOWN = 3,    /* all names of node_id were removed, in all environments */
    CALLSIGN_EVENT_BOOKMARK = 4,     /* no other changes up to `revision` */
    CALLSIGN_EVENT_RESET = 5,        /* forget all names: the current ones follow, then SYNCED */
    CALLSIGN_EVENT_SYNCED = 6,       /* all current names were reported, as of `revision` */
    CALLSIGN_EVENT_DISCONNECTED = 7, /* no replica answers; the watch will continue */
    /* Only with `last_event`: */
    CALLSIGN_EVENT_NODE_UP =
        8, /* node_id has a new lease, and none of the names that it had before */
    CALLSIGN_EVENT_NODE_CHANGED = 9, /* node_id has another address or other attributes */
    /* Only with `with_values`. The entry has the key and the revision. */
    CALLSIGN_EVENT_SET = 10,
    CALLSIGN_EVENT_UNSET = 11,
};

/* Valid during the callback. */
struct callsign_event {
    enum callsign_event_kind kind;
    bool has_previous;           /* PUT, REMOVE: the name had an owner before */
    bool is_last;                /* after SYNCED: no other event of this revision follows */
    uint64_t revision;           /* resume after this revision */
    struct callsign_entry entry; /* set for PUT, and without an owner for REMOVE */
    uint64_t previous_node_id;
    uint64_t previous_process_id;
    uint64_t previous_revision;
    uint64_t node_id;                   /* NODE_DOWN, NODE_UP, NODE_CHANGED */
    uint64_t removed;                   /* NODE_DOWN: how many names */
    uint64_t mark;                      /* history mark for `revision`; 0: none */
    char address[CALLSIGN_ADDRESS_MAX]; /* NODE_CHANGED: the current address, or "" */
    /* When, why and by which client the change was made; "" if the cluster does not report it. */
    char time[32];     /* as in 2026-12-17T20:00:00.000Z */
    char cause[32];    /* request, lease_expired, new_incarnation or environment_removed */
    char by[72];       /* the name of the token */
    const char *value; /* SET: the bytes, which a NUL follows */
    size_t value_size;
};

struct callsign_watch {
    uint64_t env_id;
    const char *name;   /* the name to watch, or NULL to watch `prefix` */
    const char *prefix; /* NULL: all names */
    uint64_t node_id;
    uint64_t after;
    bool has_node;  /* only names that node_id gets, has or loses */
    bool has_after; /* continues after that revision; otherwise it begins with the current names */
    /* The history mark that came with the revision in `after`; 0: unknown. If the cluster was
     * rebuilt since, and its revisions started again, the watch begins with RESET. */
    uint64_t mark;
    uint64_t last_event; /* the last event that the callback knows, such as CALLSIGN_EVENT_NODE_UP;
                          * 0: CALLSIGN_EVENT_DISCONNECTED */
    bool with_values;    /* also the values whose keys match; RESET and SYNCED include them */
    uint64_t reserved[1];
};

/* Returns false to stop the watch. */
typedef bool (*callsign_event_cb)(void *data, const struct callsign_event *event);

/*
 * Reports every change, once and in order, even if replicas and connections are
 * lost; within 5 s if a majority of them works and can be reached. Blocks until the
 * callback returns false (DONE), the replicas refuse the watch (INVALID), no endpoint
 * is a replica of callsign (FAILED), or the handle is cancelled (UNAVAILABLE).
 * on_trouble of the handle gets the cause of DISCONNECTED.
 */
enum callsign_result callsign_watch(struct callsign *c, const struct callsign_watch *watch,
                                    callsign_event_cb on_event, void *data,
                                    struct callsign_answer *ret_answer);

/* Watches like callsign_watch(), but the contents of values are not transferred: `value` of an
 * event is NULL. */
enum callsign_result callsign_watch_keys(struct callsign *c, const struct callsign_watch *watch,
                                         callsign_event_cb on_event, void *data,
                                         struct callsign_answer *ret_answer);

struct callsign_watcher;

/* Runs callsign_watch() in a new thread. After INVALID or FAILED there is no watcher. The callback
 * may use the handle, but must not stop the watcher. */
enum callsign_result callsign_watcher_start(struct callsign *c, const struct callsign_watch *watch,
                                            callsign_event_cb on_event, void *data,
                                            struct callsign_watcher **ret_watcher);

/* Stops the watch if it is still running, waits for the callback, and returns the result of
 * the watch. NULL-safe (DONE). Call it before callsign_free(). */
enum callsign_result callsign_watcher_stop(struct callsign_watcher *w);

/* --- Mirrors: lookups from memory ---------------------------------------------- */

struct callsign_mirror;

/* Which names are copied: those of an environment, of a prefix, or of a node. */
struct callsign_mirroring {
    uint64_t env_id;
    const char *prefix; /* NULL: all names */
    uint64_t node_id;
    bool has_node;       /* only the names of `node_id` */
    uint32_t refresh_ms; /* how often a mirror that is used checks that it is fresh; 0:
                          * CALLSIGN_REFRESH_DEFAULT_MS */
    uint32_t timeout_ms; /* timeout of each request */
    uint64_t reserved[4];
};

struct callsign_found {
    uint64_t node_id;
    uint64_t process_id;
    uint64_t revision; /* entry revision; usable as a fencing token */
    uint64_t as_of;    /* revision of the registry that the result is from */
    uint64_t age_ms;   /* 0: the cluster was asked; UINT64_MAX: not known yet */
};

/* Called by a thread of the mirror, in the order of the revisions. A change is in the mirror when
 * its event is reported or, of several with one revision, the last one. May use the handle and the
 * mirror, but must not stop the mirror. */
typedef void (*callsign_change_cb)(void *data, const struct callsign_event *event);

/*
 * Copies the names to memory and keeps the copy up to date. Returns immediately; while the names
 * are read, lookups ask the cluster. `on_change` may be NULL. With DONE *ret_mirror is set, before
 * the first event. INVALID FAILED: there is no mirror.
 *
 * A mirror has two threads and needs up to 150 bytes for each name, whatever its length; twice as
 * much while all names are read again. Without memory it asks the cluster.
 */
enum callsign_result callsign_mirror_start(struct callsign *c,
                                           const struct callsign_mirroring *mirroring,
                                           callsign_change_cb on_change, void *data,
                                           struct callsign_mirror **ret_mirror);

/*
 * Looks a name up. Any thread may call it.
 *
 * DONE from memory reflects every write that was acknowledged more than `age_ms` before the call,
 * and everything that this mirror, and the other calls and watches of its handle, have reported
 * before. (Results from the memory of other mirrors, and their events, do not count.) It is not a
 * lock: the holder may have changed since. If the copy is older than age_max_ms, the cluster is
 * asked; UINT32_MAX: any age is accepted, also while no replica can be reached. An age_max_ms of
 * twice refresh_ms is usually met.
 *
 * Soon after another call of the handle has returned, or a watch has reported an event, a lookup
 * may wait for a few milliseconds until the mirror has the same revision. A mirror with a handle of
 * its own does not.
 *
 * NOT_FOUND always comes from a linearizable read. So do names that are not in the mirror.
 *
 * From memory there are no locks, system calls or allocations. (Some virtual machines have a clock
 * that needs a system call.)
 *
 * DONE NOT_FOUND INVALID UNAVAILABLE FAILED. *ret_found is set only with DONE; *ret_answer only if
 * the cluster was asked; it may be NULL.
 */
enum callsign_result callsign_mirror_get(struct callsign_mirror *m, const char *name,
                                         uint32_t age_max_ms, struct callsign_found *ret_found,
                                         struct callsign_answer *ret_answer);

/* Waits until the mirror has all names as of `revision`, or later ones. 0: until it can be used.
 * DONE; UNAVAILABLE: not within timeout_ms. */
enum callsign_result callsign_mirror_wait(struct callsign_mirror *m, uint64_t revision,
                                          uint32_t timeout_ms);

/* Waits for a callback in progress. No lookup may be in progress. NULL-safe. Call it
 * before callsign_free(). */
void callsign_mirror_stop(struct callsign_mirror *m);

/* --- The cluster ------------------------------------------------------------- */

/* DONE, UNAVAILABLE or FAILED; *ret_cluster is set only with DONE. In local mode it
 * has no members, and its state is "local". Later calls begin with the leader, if it is one of the
 * given endpoints. */
enum callsign_result callsign_status(struct callsign *c, struct callsign_cluster *ret_cluster,
                                     struct callsign_answer *ret_answer);

/* A replica to be added. */
struct callsign_new_member {
    uint64_t id;
    const char *peer_address; /* "host:port" */
    const char *http_address;
    uint32_t timeout_ms;
    uint64_t reserved[4];
};

/* Change the cluster. Each request is sent once. A new member first catches up and then
 * becomes a voter automatically (see callsign_status()). A transfer is DONE when `to`, which
 * must be a voter, is the leader. DONE NOT_FOUND INVALID REFUSED UNAVAILABLE
 * UNKNOWN FAILED; INVALID in local mode. */
enum callsign_result callsign_member_add(struct callsign *c,
                                         const struct callsign_new_member *member,
                                         struct callsign_answer *ret_answer);
enum callsign_result callsign_member_remove(struct callsign *c, uint64_t id,
                                            struct callsign_answer *ret_answer);
enum callsign_result callsign_transfer_leader(struct callsign *c, uint64_t to,
                                              struct callsign_answer *ret_answer);

/* Receives the bytes of a response, in chunks. Each attempt at an endpoint begins with a call
 * with NULL and 0. Returns false to stop the transfer. */
typedef bool (*callsign_bytes_cb)(void *data, const char *bytes, size_t n);

/*
 * Sends a GET of `path`, which begins with "/" and is encoded, for routes that have
 * no other function here, such as "/metrics". DONE: `sink` got all of it. NOT_FOUND:
 * the object does not exist. INVALID REFUSED UNAVAILABLE FAILED: as for other reads;
 * INVALID in local mode.
 */
enum callsign_result callsign_fetch(struct callsign *c, const char *path, callsign_bytes_cb sink,
                                    void *data, struct callsign_answer *ret_answer);

/* Supplies the bytes of a request, in chunks: writes up to n of them to `bytes` and returns how
 * many, or SIZE_MAX if they cannot be read. Each attempt at an endpoint begins with a call with
 * NULL and 0. */
typedef size_t (*callsign_source_cb)(void *data, char *bytes, size_t n);

struct callsign_restore {
    callsign_source_cb source; /* the backup, as GET /api/snapshot gave it */
    void *data;
    uint64_t bytes;
    bool replace; /* restore even if names are registered, and remove them */
};

/*
 * Restores a backup, completely or not at all. Afterwards exactly its names are registered, all
 * with the revision of the response.
 * DONE. REFUSED: "not_empty" without `replace`; "restore_ended": another restore began. If the
 * response is lost, the request is retried and gets the outcome of the first one. UNKNOWN: it may
 * have been restored, or may still be. INVALID UNAVAILABLE FAILED: nothing was changed; INVALID for
 * "bad_backup", and in local mode.
 */
enum callsign_result callsign_restore(struct callsign *c, const struct callsign_restore *r,
                                      struct callsign_answer *ret_answer);

#ifdef __cplusplus
}
#endif

#endif
