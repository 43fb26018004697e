#include "http/control/step_call.h"

#include <stdlib.h>

#include "http/control/nodelist.h"
#include "runtime_list.h"

void step_call_free(struct step_call *c)
{
    if (c == NULL) {
        return;
    }
    if (c->registration != NULL) {
        free(c->registration->certificate);
        free(c->registration->ca_certificate);
        free(c->registration);
    }
    free(c->state);
    buf_fini(&c->texts);
    runtime_list_release(c->runtime_list);
    nodelist_release(c->list);
    free(c);
}

uint32_t step_call_left_ms(const struct step_call *c, uint64_t now_ms)
{
    if (now_ms >= c->end_ms) {
        return 1;
    }
    return (uint32_t)(c->end_ms - now_ms);
}
