/*
 * peer_hello.h - the payloads of the handshake.
 *
 *   HELLO    sent first, by the side that connects:
 *            8 magic "CALLSIGN", u16 lowest and u16 highest protocol version,
 *            u32 zero, 16 cluster id, u64 own id, u64 id expected at the other end,
 *            u64 index of the sender's committed configuration if the receiver is in it,
 *            else 0, u64 random number of the sender's process,
 *            u16 length and bytes of the sender's HTTP address, u16 length and bytes of
 *            the address at which the sender accepts peers
 *   IDENTITY sent by both sides, if both say a highest version above 1, which is the
 *            feature level of the program: u16 that level, u16 flags (1: has data),
 *            u32 zero, 16 identity or zeros; later versions may append fields
 *   WELCOME  u16 chosen protocol version, u16 length and bytes of the HTTP address
 *   REFUSED  u16 length and bytes of a reason as text, u64 index of the committed
 *            configuration that does not have the sender of HELLO; 0: another reason
 *
 * Threads: pure functions.
 */
#ifndef CALLSIGN_PEER_HELLO_H
#define CALLSIGN_PEER_HELLO_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "base/link_fault.h"
#include "peer/frame.h"
#include "peer/greeting.h"
#include "peer/peer.h"

struct buf;

enum { HELLO_VERSION = 1, HELLO_BYTES_MAX = 768, HELLO_REASON_MAX = 128 };

struct hello {
    uint16_t version_min, version_max;
    uint8_t cluster_id[16];
    uint64_t from, to;
    uint64_t member_at;
    uint64_t life;
    char http_address[PEER_ADDRESS_MAX];
    char peer_address[PEER_ADDRESS_MAX]; /* "" if unknown */
};

/* The reasons in REFUSED. The frame has no number for them, and released replicas accept no further
 * field, so these strings are constants of the protocol. Do not reword them. */
#define HELLO_MISSING          "the first frame is no HELLO"
#define HELLO_CERTIFICATE_ID   "your certificate is another replica's"
#define HELLO_NO_VERSION       "no common protocol version"
#define HELLO_OTHER_CLUSTER_ID "another cluster"
#define HELLO_OTHER_ID         "this replica has another id than you dialled"
#define HELLO_SAME_ID          "you claim the id of this replica"
#define HELLO_NOT_A_MEMBER     "you are not a member of this cluster"
#define HELLO_ID_IN_USE        "another process with your id is connected"

struct hello_refusal {
    char reason[HELLO_REASON_MAX];
    uint64_t not_member_at;
};

void hello_put(struct buf *out, const struct hello *h);
void hello_put_identity(struct buf *out, const struct greeting *g);
void hello_put_welcome(struct buf *out, const char *http_address);
void hello_put_refused(struct buf *out, const char *reason, uint64_t not_member_at);

/* These decode a payload, or return ERR_MALFORMED. Strings are NUL-terminated, and unprintable
 * bytes in them are replaced by '?'. */
enum err hello_get(const struct frame *f, struct hello *ret_hello);
enum err hello_get_identity(const struct frame *f, struct greeting *ret_greeting);
enum err hello_get_welcome(const struct frame *f, char ret_http_address[PEER_ADDRESS_MAX]);
enum err hello_get_refused(const struct frame *f, struct hello_refusal *ret_refusal);

/* Returns LINK_FAULT_NONE unless `reason` is one of the constants above, or in greeting.h. */
enum link_fault hello_fault_of(const char *reason);

#endif
