#include "model_writers.h"

#include <sys/param.h>

#include "raft_fsm/commands/command.h"

enum { LIFETIME_MS = 10 * 60 * 1000 };

bool model_writers_supersede(struct model_writers *m, const struct command *c, uint64_t now_ms)
{
    const struct command_writer *w = &c->context.writer;
    uint64_t at;

    if (!command_has_writer(c)) {
        return false;
    }
    at = w->id - 1;
    if (now_ms - m->rows[at].used_ms >= LIFETIME_MS) {
        m->rows[at].floor = 0;
    }
    if (w->floor != 0) {
        m->rows[at].floor = MAX(m->rows[at].floor, w->floor);
        m->rows[at].used_ms = now_ms;
    }
    return (c->flags & COMMAND_KEYED) != 0 && w->number < m->rows[at].floor;
}
