#include "client/c/mirror/mirror_probe.h"

#include "client/c/call.h"
#include "client/c/local/local_mirror.h"
#include "client/c/mirror/mirror.h"

static void put_target(struct text_buf *target, const struct callsign_watch *watch,
                       const struct mirror_probe *p)
{
    call_put_number(target, "/api/registry?limit=1&env_id=", watch->env_id);
    if (watch->prefix != NULL && watch->prefix[0] != '\0') {
        call_put_text(target, "&prefix=", watch->prefix);
    }
    if (p->has_copy) {
        if (watch->has_node) {
            call_put_number(target, "&node_id=", watch->node_id);
        }
        call_put_number(target, "&after=", p->after);
    }
}

bool mirror_probe_ask(struct callsign *c, const struct callsign_watch *watch,
                      struct mirror_probe *p)
{
    struct callsign_answer a;
    struct call call;

    if (c->local != NULL) {
        p->unchanged = local_is_unchanged(c->local, watch, p->after, &p->revision);
        return true;
    }
    (void)call_check(c, &a, NULL, 0);
    if (!call_begin(&call, c, 0, &a)) {
        return false;
    }
    put_target(call.target, watch, p);
    if (p->has_copy) {
        call_put_mark(&call, p->after_mark);
    }
    call.may_wait = p->has_copy;
    (void)call_send(&call, "GET", TRANSPORT_READ, NULL, NULL);
    p->unchanged = a.result == CALLSIGN_UNCHANGED;
    p->revision = a.revision;
    p->mark = a.mark;
    (void)call_end(&call);
    return a.has_revision && (a.result == CALLSIGN_DONE || p->unchanged);
}
