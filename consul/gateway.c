/* Checks the options, starts the modules of the gateway, and stops them after a signal.
 * docs/internals/gateway.md shows how they work together. */
#include "consul/gateway.h"

#include <arpa/inet.h>
#include <ifaddrs.h>
#include <net/if.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/utf8.h"
#include "client/c/cluster_switch.h"
#include "consul/agent/services.h"
#include "consul/agent/upkeep.h"
#include "consul/catalog/catalog.h"
#include "consul/config.h"
#include "consul/front/front.h"
#include "consul/front/front_secrets.h"
#include "consul/front/routes.h"
#include "consul/keys/changes.h"
#include "consul/sessions/session.h"
#include "consul/store/cache.h"
#include "consul/store/convoy.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/monitor.h"

enum { SESSION_SLOTS = 4096, TICK_NS = 250000000 };

_Static_assert((int)GATEWAY_TIMEOUT_MS == (int)TASK_TIMEOUT_MS,
               "some calls use that of the handle");

/* The first IPv4 address that other hosts may reach. */
static const char *find_own_address(struct task *t)
{
    char text[INET_ADDRSTRLEN] = "127.0.0.1";
    struct ifaddrs *all;

    if (getifaddrs(&all) == 0) {
        for (const struct ifaddrs *at = all; at != NULL; at = at->ifa_next) {
            const struct sockaddr_in *address = (const void *)at->ifa_addr;
            const bool is_outward = (at->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) == IFF_RUNNING;

            if (is_outward && address != NULL && address->sin_family == AF_INET) {
                (void)inet_ntop(AF_INET, &address->sin_addr, text, sizeof(text));
                break;
            }
        }
        freeifaddrs(all);
    }
    return task_copy(t, text, strlen(text));
}

static void check_word(struct task *t, const char *option, const char *value)
{
    const size_t len = strlen(value);
    const bool is_word =
        utf8_valid(value, len) && text_is_line(value) && strpbrk(value, " /") == NULL;

    if (len == 0 || len >= SESSION_TEXT_SIZE || !is_word) {
        (void)task_fail(t, 400, "%s must have 1 to %d bytes, without spaces and slashes", option,
                        SESSION_TEXT_SIZE - 1);
    }
}

/* These are the names that Consul accepts. */
static void check_datacenter(struct task *t, const char *name)
{
    check_word(t, "--datacenter", name);
    if (name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-_")] != '\0') {
        (void)task_fail(t, 400, "--datacenter must consist of lower-case letters, digits, - and _");
    }
}

static bool complete_config(struct task *t, struct consul_config *config)
{
    if (config->listen == NULL) {
        config->listen = "127.0.0.1:8500";
    }
    if (config->node_name == NULL) {
        char *name = task_alloc(t, SESSION_TEXT_SIZE);

        (void)gethostname(name, SESSION_TEXT_SIZE - 1);
        config->node_name = name;
    }
    if (config->advertise == NULL) {
        config->advertise = find_own_address(t);
    }
    if (config->datacenter == NULL) {
        config->datacenter = "dc1";
    }
    check_word(t, "--node-name", config->node_name);
    check_word(t, "--advertise", config->advertise);
    check_datacenter(t, config->datacenter);
    if (config->http_key != NULL && config->http_cert == NULL) {
        (void)task_fail(t, 400, "--http-key needs --http-cert");
    }
    if (config->http_names != NULL && strpbrk(config->http_names, "/*") != NULL) {
        (void)task_fail(t, 400, "--http-name takes host names, without a scheme or a wildcard");
    }
    return !t->failed;
}

/* Adds a signal to the set, and blocks the set. Threads that start later inherit the mask. */
static void block_signal(sigset_t *set, int number)
{
    (void)sigaddset(set, number);
    (void)pthread_sigmask(SIG_BLOCK, set, NULL);
}

void gateway_defer_reloads(void)
{
    sigset_t signals;

    (void)sigemptyset(&signals);
    block_signal(&signals, SIGHUP);
}

void gateway_on_trouble(void *data, const struct callsign_trouble *trouble)
{
    enum monitor_event event = MONITOR_WATCH_CHANGED;

    (void)data;
    if (trouble->source == CALLSIGN_TROUBLE_CLUSTER) {
        const bool has_moved = strcmp(trouble->code, "cluster_changed") == 0;

        event = has_moved ? MONITOR_CLUSTER_CHANGED : MONITOR_WRONG_CLUSTER;
    }
    monitor_note(event, "why=%s", LOG_Q(trouble->message));
}

/* The watch gets a reset, which wakes the blocked reads, and outdates the copies of the catalog. */
static void on_gateway_switch(void *data)
{
    struct store *store = data;

    cache_forget_all();
    store->has_revision = false;
    store->revision = 0;
    store->switches++;
}

static void tick_until_stopped(struct front_server *front, const sigset_t *signals)
{
    const struct timespec tick = {.tv_nsec = TICK_NS};
    int number = 0;

    while (number != SIGTERM && number != SIGINT) {
        number = sigtimedwait(signals, NULL, &tick);
        if (number == SIGHUP) {
            front_reload(front);
        }
        front_tick(front);
        monitor_tick();
    }
    log_event(LOG_INFO, "stopping", "signal=%d", number);
}

/* Serves until SIGTERM or SIGINT, and closes the HTTP server. */
static void serve_clients(struct task *t, struct front_server *front, struct consul_config *config,
                          struct upkeep *upkeep)
{
    struct services *services = services_start(t, config);
    const struct routes_table tables[] = {
        {routes_of_keys, NULL},
        {routes_of_sessions, upkeep},
        {routes_of_agent, config},
        {services_routes, services},
        {catalog_routes, services_catalog(services)},
        {NULL, NULL},
    };
    const int host_len = (int)(strrchr(config->listen, ':') - config->listen);
    sigset_t signals;

    (void)sigemptyset(&signals);
    block_signal(&signals, SIGTERM);
    block_signal(&signals, SIGINT);
    block_signal(&signals, SIGHUP);
    if (services != NULL && front_serve(front, t, tables)) {
        /* Scripts wait for this line, so it does not have the format of the log. */
        (void)fprintf(stderr, "callsign: the gateway of node %s listens on %.*s:%u\n",
                      config->node_name, host_len, config->listen, listen_port(&front->listen));
        tick_until_stopped(front, &signals);
    }
    front_close(front);
    services_stop(services);
}

static void run_parts(struct task *t, struct front_server *front, struct consul_config *config)
{
    /* Blocked reads leave some connections for renewals and writes. */
    const unsigned waiters_max = front->lobby.connections_max / 4 * 3;
    struct store *store = t->store;
    struct switch_listener listener = {.on_switch = on_gateway_switch, .data = store};
    struct upkeep *upkeep;

    store_init(store);
    cluster_switch_add_listener(store->client, &listener);
    store->node_name = config->node_name;
    store->datacenter = config->datacenter;
    store->pairs = cache_new_for_pairs();
    store->sessions = cache_new(SESSION_SLOTS, sizeof(struct session));
    store->records = records_new();
    store->convoy = convoy_new();
    store->changes = changes_start(store, waiters_max);
    upkeep = upkeep_start(store);

    serve_clients(t, front, config, upkeep);

    /* The sessions of clients are not destroyed, because those clients may still use their
     * locks. */
    callsign_cancel(store->client);
    upkeep_stop(upkeep);
    changes_stop(store->changes);
    cluster_switch_remove_listener(store->client, &listener);
    convoy_free(store->convoy);
    records_free(store->records);
    cache_free(store->sessions);
    cache_free(store->pairs);
}

enum callsign_result gateway_run(struct callsign *client, uint64_t env_id,
                                 const struct consul_config *config)
{
    struct store store = {.client = client, .env_id = env_id};
    struct consul_config completed = *config;
    enum callsign_result result = CALLSIGN_DONE;
    struct front_server front;
    struct task t;

    task_init(&t, &store);
    if (complete_config(&t, &completed) && front_open(&front, &t, &completed)) {
        log_start();
        run_parts(&t, &front, &completed);
        log_stop();
    }
    front_secrets_fini();
    if (t.failed) {
        (void)fprintf(stderr, "callsign: %s\n", text_string(&t.out));
        result = t.status == 400 ? CALLSIGN_INVALID : CALLSIGN_FAILED;
    }
    task_fini(&t);
    return result;
}
