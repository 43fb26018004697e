#include "cursor.h"

#include <stdlib.h>

#include "../../raft_fsm/state/history.h"
#include "base/mem.h"
#include "model_values.h"

struct sim_cursor {
    struct history *history;
    struct history_cursor at;
};

struct sim_cursor *sim_cursor_open(void *history, uint64_t after)
{
    struct sim_cursor *c = mem_zalloc(1, sizeof *c);

    c->history = history;
    if (!history_seek(history, after, &c->at)) {
        free(c);
        return NULL;
    }
    return c;
}

/* Describes the change as that of the entry which stands for the value in the model. */
static enum cursor_next read_value(struct sim_cursor *c, const struct history_change *change,
                                   struct cursor_change *ret)
{
    static uint8_t bytes[VALUE_SIZE_MAX];
    const struct entry *e = &change->entry;
    struct value v = {e->env_id, e->name, e->name_len, change->revision, bytes, 0};

    if (change->kind == HISTORY_SET) {
        if (!history_copy_value(c->history, change, bytes)) {
            return CURSOR_GONE;
        }
        v.size = change->value_size;
        ret->put = true;
    }
    ret->entry = model_values_entry(&v);
    return CURSOR_CHANGE;
}

enum cursor_next sim_cursor_next(struct sim_cursor *c, struct cursor_change *ret)
{
    struct history_change change;

    switch (history_next(&c->at, &change)) {
    case HISTORY_END:
        return CURSOR_END;
    case HISTORY_GONE:
        return CURSOR_GONE;
    case HISTORY_CHANGE:
        break;
    }
    *ret = (struct cursor_change){
        .put = change.kind == HISTORY_PUT,
        .node_down = change.kind == HISTORY_NODE_DOWN,
        .node_up = change.kind == HISTORY_NODE_UP || change.kind == HISTORY_NODE_CHANGED,
        .last = change.last,
        .has_previous = change.has_previous,
        .revision = change.revision,
        .entry = change.entry,
        .previous = change.previous,
        .node_id = change.node_id,
        .names_removed = change.names_removed,
    };
    return history_is_of_value(&change) ? read_value(c, &change, ret) : CURSOR_CHANGE;
}

uint64_t sim_cursor_mark(void *history)
{
    return history_mark(history);
}

void sim_cursor_close(struct sim_cursor *c)
{
    history_close(&c->at);
    free(c);
}
