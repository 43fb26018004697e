/* Commands for the state of the cluster and its members. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "client/c/call.h"
#include "command/cli_state.h"

/* Prints the JSON of the replica unchanged. */
static enum callsign_result print_route(struct cli_state *r, const char *path)
{
    struct cli_body body;

    if (cli_fetch(r, path, &body)) {
        print_foreign_json(stdout, text_string(&body.text));
    }
    cli_free_body(&body);
    return cli_finish_quietly(r);
}

static enum callsign_result show_cluster(struct cli_state *r,
                                         void (*print)(FILE *, enum print_form,
                                                       const struct callsign_cluster *,
                                                       const struct call_levels *))
{
    static struct callsign_cluster cluster;
    struct call_levels levels;

    if (r->form == PRINT_JSON) {
        return print_route(r, "/api/cluster");
    }
    if (call_status(r->c, &cluster, &levels, &r->answer) != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    print(stdout, r->form, &cluster, &levels);
    return CALLSIGN_DONE;
}

enum callsign_result cli_status(struct cli_state *r)
{
    return show_cluster(r, print_cluster);
}

enum callsign_result cli_member_list(struct cli_state *r)
{
    return show_cluster(r, print_members);
}

/* A "degraded" cluster works; without a quorum no write does. */
enum callsign_result cli_health(struct cli_state *r)
{
    static struct callsign_cluster cluster;

    if (r->o->lock != NULL) {
        return cli_lock_health(r);
    }
    if (callsign_status(r->c, &cluster, &r->answer) != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    if (r->form == PRINT_JSON) {
        (void)printf("{\"health\":\"%s\"}\n", cluster.health);
    } else {
        print_health(stdout, cluster.health, cluster.why);
    }
    if (r->o->has_leader && cluster.leader_id != 0) {
        return CALLSIGN_DONE;
    }
    if (strcmp(cluster.health, "no_quorum") == 0) {
        return CALLSIGN_UNAVAILABLE;
    }
    return CALLSIGN_DONE;
}

enum callsign_result cli_version(struct cli_state *r)
{
    if (r->form == PRINT_JSON) {
        return print_route(r, "/version");
    }
    (void)printf("callsign %s\n", callsign_version());
    return print_route(r, "/version");
}

enum callsign_result cli_member_add(struct cli_state *r)
{
    const struct callsign_new_member member = {.id = r->o->node_id,
                                               .peer_address = r->o->peer_address,
                                               .http_address = r->o->http_address};

    (void)callsign_member_add(r->c, &member, &r->answer);
    return cli_finish(r,
                      "replica %" PRIu64 " is a member: start it, and 'callsign member list' "
                      "shows when it votes",
                      member.id);
}

enum callsign_result cli_member_remove(struct cli_state *r)
{
    (void)callsign_member_remove(r->c, r->o->node_id, &r->answer);
    return cli_finish(r, "replica %" PRIu64 " is no longer a member", r->o->node_id);
}

enum callsign_result cli_member_lead(struct cli_state *r)
{
    (void)callsign_transfer_leader(r->c, r->o->node_id, &r->answer);
    return cli_finish(r, "replica %" PRIu64 " is the leader", r->o->node_id);
}
