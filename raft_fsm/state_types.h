/*
 * state_types.h - the types of the registry that commands, the history and snapshots use too.
 */
#ifndef CALLSIGN_RAFT_FSM_STATE_TYPES_H
#define CALLSIGN_RAFT_FSM_STATE_TYPES_H

#include <stddef.h>
#include <stdint.h>

/* The process that has a name. */
struct owner {
    uint64_t node_id;
    uint64_t process_id;
    uint64_t revision; /* revision of the last change of owner; a fencing token */
};

/* A registered name. `name` is borrowed. */
struct entry {
    uint64_t env_id;
    const char *name;
    size_t name_len;
    struct owner owner;
};

enum { VALUE_SIZE_MAX = 32 * 1024 };

/* A value. `key` and `bytes` are borrowed. */
struct value {
    uint64_t env_id;
    const char *key;
    size_t key_len;
    uint64_t revision; /* of its last write */
    const void *bytes;
    size_t size;
};

enum registry_node_state {
    REGISTRY_NODE_UP,       /* the node has a lease */
    REGISTRY_NODE_DOWN,     /* its lease has ended; it holds nothing and may not register */
    REGISTRY_NODE_UNLEASED, /* the node holds names, but has no known lease */
};

/* One node. The strings are borrowed. */
struct node_info {
    uint64_t node_id;
    enum registry_node_state state;
    /* The revision of the last change of the lease. It identifies the lease, and is 0 in the state
     * UNLEASED. */
    uint64_t revision;
    uint64_t incarnation; /* revision at which the incarnation began; 0 if there was none */
    uint32_t ttl_ms;      /* 0 if the node never had a lease */
    const char *address;  /* not NUL-terminated */
    size_t address_len;
    const void *attributes; /* as in struct command_node */
    size_t attributes_len;
    uint64_t names;     /* number of entries that it holds, in all environments */
    const char *client; /* who began the lease (struct command_context); empty if unknown */
    size_t client_len;
};

#endif
