/*
 * net.h - the network as the core sees it: real connections (peer.h) in the daemon, a
 * simulated network in tests/sim.
 *
 * Frames to one peer arrive in the order sent or not at all. Nothing else is assumed.
 * Threads: the core thread.
 */
#ifndef CALLSIGN_NET_H
#define CALLSIGN_NET_H

#include <stddef.h>
#include <stdint.h>

#include "base/err.h"
#include "peer/frame.h"

struct net {
    void *impl;
    /* Copies and queues a frame, without calling any callback. After an error the frame is
     * definitely not sent. */
    enum err (*send)(void *impl, uint64_t to, const struct frame *f);
    /* Returns the number of bytes that are queued for peer `to`. */
    size_t (*queued)(void *impl, uint64_t to);
};

#endif
