/* The routes with which clients examine their agent: /v1/status/ and /v1/agent/self. */
#include "consul/catalog/catalog.h"
#include "consul/config.h"
#include "consul/front/routes.h"
#include "consul/store/records.h"

/* Clients choose features by this version. */
#define CONSUL_VERSION "1.16.0"

/* Clients only test that there is a server; they never connect to it. */
#define SERVER_ADDRESS "127.0.0.1:8300"

static void get_leader(struct task *t, void *data)
{
    (void)data;
    if (records_probe(t)) {
        text_put_json(&t->out, SERVER_ADDRESS);
    }
}

static void get_peers(struct task *t, void *data)
{
    (void)data;
    if (records_probe(t)) {
        text_put_string(&t->out, "[\"" SERVER_ADDRESS "\"]");
    }
}

/* Describes a client agent without ACLs, Connect, gRPC and DNS. The port -1 means "disabled". */
static void get_self(struct task *t, void *data)
{
    const struct consul_config *config = data;

    task_put_string(t, "{\"Config\":{\"NodeName\":", config->node_name);
    task_put_string(t, ",\"Datacenter\":", config->datacenter);
    task_put_string(t, ",\"PrimaryDatacenter\":", config->datacenter);
    task_put_string(t, ",\"Version\":", CONSUL_VERSION);
    text_put_string(&t->out, ",\"NodeID\":\"\",\"Revision\":\"callsign\",\"Server\":false}");

    task_put_string(t, ",\"DebugConfig\":{\"NodeName\":", config->node_name);
    task_put_string(t, ",\"Datacenter\":", config->datacenter);
    task_put_string(t, ",\"AdvertiseAddrLAN\":", config->advertise);
    text_put_string(&t->out, ",\"ACLsEnabled\":false,\"ConnectEnabled\":false,\"GRPCPort\":-1,"
                             "\"GRPCTLSPort\":-1,\"DNSPort\":-1,\"DNSAddrs\":[]}");

    text_put_string(&t->out, ",\"Member\":");
    catalog_put_member(t, config->node_name, config->advertise, true);
    text_put_string(&t->out, ",\"Stats\":{},\"Meta\":{}}");
}

const struct task_route routes_of_agent[] = {
    {"GET", "status/leader", "", get_leader},
    {"GET", "status/peers", "", get_peers},
    {"GET", "agent/self", "", get_self},
    {.method = NULL},
};
