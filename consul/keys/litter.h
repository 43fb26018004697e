/*
 * litter.h - releases or deletes the keys of ended sessions, and removes litter.
 *
 * Litter is a note (the value with a key's flags and holder) or a part (a piece of a large value)
 * that belongs to no key any more. A sweep lists only the keys that have a note or a part, and
 * reads only notes. Each change is a batch that checks what was read.
 *
 * Threads: any. Memory: that of the task, for about a thousand keys at a time.
 */
#ifndef CALLSIGN_CONSUL_LITTER_H
#define CALLSIGN_CONSUL_LITTER_H

#include "consul/store/records.h"

struct litter_sweep {
    struct task *task;
    uint64_t old_revision; /* newer notes and parts stay */

    /* Set by litter_remove(). */
    bool has_found;              /* there may be work for the next sweep, even if nothing changes */
    struct records_list pending; /* listed, and not examined yet */
    const struct task_block *mark;
};

void litter_remove(struct litter_sweep *s);

#endif
