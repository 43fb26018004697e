#include "consul/config.h"
#include "consul/records.h"
#include "consul/routes.h"

/* Clients choose features by this version. */
#define CONSUL_VERSION "1.16.0"

/* Clients only test that there is a leader. */
static void get_leader(struct task *t, void *data)
{
    (void)data;
    if (records_probe(t)) {
        text_put_json(&t->out, "127.0.0.1:8300");
    }
}

static void get_self(struct task *t, void *data)
{
    const struct consul_config *config = data;

    task_put_string(t, "{\"Config\":{\"NodeName\":", config->node_name);
    task_put_string(t, ",\"Datacenter\":", TASK_DATACENTER);
    task_put_string(t, ",\"Version\":", CONSUL_VERSION);
    task_put_string(t, "},\"Member\":{\"Name\":", config->node_name);
    task_put_string(t, ",\"Addr\":", config->advertise);
    text_put_string(&t->out, "}}");
}

const struct task_route routes_of_agent[] = {
    {"GET", "status/leader", "", get_leader},
    {"GET", "agent/self", "", get_self},
    {.method = NULL},
};
