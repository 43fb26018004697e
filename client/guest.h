/*
 * guest.h - the registry for WebAssembly guests: the host functions of the lunatic
 * module "lunatic::registry", for any engine.
 *
 *     put(name_ptr i32, name_len i32, node_id i64, process_id i64)
 *     get(name_ptr i32, name_len i32, node_id_ptr i32, process_id_ptr i32) -> i32
 *     remove(name_ptr i32, name_len i32)
 *
 * The additional functions of callsign's lunatic crate (docs/lunatic.md) are not included.
 *
 * Each takes the context of the guest, its linear memory and the arguments of the
 * guest. The engine must turn every result except CALLSIGN_TRAP_NONE into a trap;
 * callsign_trap_text() and `answer` in the context have the reason.
 *
 * Invariants
 *   1. Memory outside the guest is never read or written: sums of its arguments are
 *      computed in 64 bits and compared with `memory_bytes`.
 *   2. get writes two little-endian u64, that of the node first, and only with
 *      result 0. Both pointers are checked before the registry is asked, so that
 *      a wrong one always traps. They need no alignment.
 *   3. A registry that cannot be reached is a trap, never "not found": after "not
 *      found" a guest would start a second singleton.
 *
 * Threads: a context is used by one guest at a time; the handle is shared.
 * Calls block for up to `timeout_ms`. Memory: nothing is allocated. The memory of
 * the guest must not move during a call; it may grow and move between calls.
 */
#ifndef CALLSIGN_GUEST_H
#define CALLSIGN_GUEST_H

#include <stddef.h>
#include <stdint.h>

#include "callsign.h"

#ifdef __cplusplus
extern "C" {
#endif

enum callsign_trap {
    CALLSIGN_TRAP_NONE = 0,
    CALLSIGN_TRAP_MEMORY = 1,      /* a pointer or length is outside the memory of the guest */
    CALLSIGN_TRAP_UTF8 = 2,        /* the name is not UTF-8 */
    CALLSIGN_TRAP_NAME = 3,        /* the name is empty, exceeds CALLSIGN_NAME_MAX, or has a NUL */
    CALLSIGN_TRAP_REFUSED = 4,     /* for example, the lease of the node has expired */
    CALLSIGN_TRAP_UNAVAILABLE = 5, /* the registry cannot be reached; nothing was changed */
    CALLSIGN_TRAP_UNKNOWN = 6,     /* the write may have been applied, or may still be */
};

/* Describes the trap in one sentence. The string is static. */
const char *callsign_trap_text(enum callsign_trap trap);

struct callsign_guest {
    struct callsign *registry;     /* borrowed */
    uint64_t env_id;               /* the environment of the guest */
    uint32_t timeout_ms;           /* call timeout; 0: that of the handle */
    struct callsign_answer answer; /* result of the last call to the registry */
};

/* Registers a name. Possible traps: MEMORY UTF8 NAME REFUSED UNAVAILABLE UNKNOWN */
enum callsign_trap callsign_guest_put(struct callsign_guest *g, const uint8_t *memory,
                                      uint64_t memory_bytes, uint32_t name_ptr, uint32_t name_len,
                                      uint64_t node_id, uint64_t process_id);

/* Sets *ret_result to 0 and writes both ids if the name is registered. Otherwise sets it to 1 and
 * writes nothing. Possible traps: MEMORY UTF8 NAME REFUSED UNAVAILABLE */
enum callsign_trap callsign_guest_get(struct callsign_guest *g, uint8_t *memory,
                                      uint64_t memory_bytes, uint32_t name_ptr, uint32_t name_len,
                                      uint32_t node_id_ptr, uint32_t process_id_ptr,
                                      uint32_t *ret_result);

struct callsign_guest_look_up {
    uint32_t name_ptr; /* arguments of the guest */
    uint32_t name_len;
    uint32_t node_id_ptr;
    uint32_t process_id_ptr;
    /* Mirrors the guest's environment. A mirror on a handle other than `registry` may not yet have
     * what the guest has just changed. */
    struct callsign_mirror *mirror;
    uint32_t age_max_ms; /* see callsign_mirror_get() */
};

/* Looks up a name like callsign_guest_get(), but uses the mirror if it has the name and is fresh
 * enough. In that case `answer` in the context is unchanged. A request has the timeout of the
 * mirror. */
enum callsign_trap callsign_guest_mirror_get(struct callsign_guest *g, uint8_t *memory,
                                             uint64_t memory_bytes,
                                             const struct callsign_guest_look_up *l,
                                             uint32_t *ret_result);

/* It is not an error if the name is not registered. MEMORY UTF8 NAME REFUSED
 * UNAVAILABLE UNKNOWN */
enum callsign_trap callsign_guest_remove(struct callsign_guest *g, const uint8_t *memory,
                                         uint64_t memory_bytes, uint32_t name_ptr,
                                         uint32_t name_len);

/*
 * The part of lunatic::process.get_or_spawn that uses the registry. The runtime calls
 * callsign_guest_spawn_begin(). If *ret_result is 0, it starts the process, and confirms
 * or aborts within `ttl_ms`. Ids are written to the guest as by get.
 */
struct callsign_guest_spawn {
    uint32_t name_ptr; /* arguments of the guest */
    uint32_t name_len;
    uint32_t node_id_ptr;
    uint32_t process_id_ptr;
    uint64_t node_id; /* the runtime's node */
    uint32_t ttl_ms;  /* time to start the process */
    uint32_t wait_ms; /* wait for another runtime's claim; up to CALLSIGN_WAIT_MAX_MS */
    struct callsign_claimed claimed;
};

/* Sets *ret_result to 2 and writes the ids if a process is registered, or to 0 if the caller must
 * start it. REFUSED means that another runtime still has the claim after wait_ms. A claim that was
 * made before a trap expires. Possible traps: MEMORY UTF8 NAME REFUSED UNAVAILABLE UNKNOWN */
enum callsign_trap callsign_guest_spawn_begin(struct callsign_guest *g, uint8_t *memory,
                                              uint64_t memory_bytes, struct callsign_guest_spawn *s,
                                              uint32_t *ret_result);

/* Registers the process, writes its ids and sets *ret_result to 0. If the claim has expired and
 * another process is registered, writes the ids of that process and sets *ret_result to 2. Kill the
 * new process in that case, and after a trap. Possible traps: MEMORY REFUSED UNAVAILABLE UNKNOWN */
enum callsign_trap callsign_guest_spawn_confirm(struct callsign_guest *g, uint8_t *memory,
                                                uint64_t memory_bytes,
                                                const struct callsign_guest_spawn *s,
                                                uint64_t process_id, uint32_t *ret_result);

/* Gives up the claim, because the process could not be started. The result for the
 * guest is 1. UNAVAILABLE UNKNOWN: the claim expires. */
enum callsign_trap callsign_guest_spawn_abort(struct callsign_guest *g,
                                              const struct callsign_guest_spawn *s);

#ifdef __cplusplus
}
#endif

#endif
