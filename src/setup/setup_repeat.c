/*
 * What keeps a repeated `init` or `join` from doing harm: the checks for an existing cluster, and
 * the command on a host that already has a replica.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "daemon/replica.h"
#include "setup/setup_backup.h"
#include "setup/setup_internal.h"

/* --- Before a bootstrap -------------------------------------------------------------- */

enum setup_presence { PRESENCE_NONE, PRESENCE_UNKNOWN, PRESENCE_REPLICA };

/* Sets `why` if the result is PRESENCE_UNKNOWN. */
static enum setup_presence find_replica(struct setup *s, const char *address)
{
    switch (setup_probe(s, address, NULL)) {
    case SETUP_CLOSED:
        return PRESENCE_NONE;
    case SETUP_RESPONDED:
        return PRESENCE_REPLICA;
    case SETUP_UNREACHABLE:
    case SETUP_NO_TLS:
    case SETUP_OTHER_CA:
    case SETUP_LOST:
        break;
    }
    return PRESENCE_UNKNOWN;
}

static bool check_hosts(struct setup *s)
{
    char doubt[SETUP_WHY_MAX] = "";

    for (unsigned i = 0; i < s->others_count; i++) {
        switch (find_replica(s, s->others[i])) {
        case PRESENCE_REPLICA:
            return setup_fail(s,
                              "a cluster already exists at %s, and nothing was changed: add this "
                              "host with `callsign member invite` (and --replace ID if it was a "
                              "member) and `callsignd join`",
                              s->others[i]);
        case PRESENCE_UNKNOWN:
            memcpy(doubt, s->why, sizeof doubt);
            break;
        case PRESENCE_NONE:
            break;
        }
    }
    if (doubt[0] != '\0') {
        s->status = REPLICA_EXIT_BROKEN;
        return setup_fail(s, "cannot know whether a cluster exists, and nothing was changed: %s",
                          doubt);
    }
    return true;
}

bool setup_check_bootstrap(struct setup *s)
{
    const struct config *c = &s->existing;
    const bool was_member = c->managed && strncmp(c->cluster_name, SETUP_CLUSTER_PREFIX,
                                                  strlen(SETUP_CLUSTER_PREFIX)) == 0;

    if (was_member && !s->has_vault && s->backup == NULL) {
        return setup_fail(s,
                          "%s describes replica %" PRIu64 " of the cluster %s, but %s lacks its "
                          "data, and nothing was changed: mount the disk, or use `callsign member "
                          "invite --replace %" PRIu64 "` and `callsignd join`. Only if the whole "
                          "cluster is lost, use --from-backup, or remove the line cluster-name",
                          s->config_path, c->id, c->cluster_name, s->data_dir, c->id);
    }
    return check_hosts(s);
}

/* --- The cluster of an invitation ---------------------------------------------------- */

/* Gets the pins of the CAs that this replica trusts, and returns their number. */
static unsigned list_pins(const struct setup *s, uint8_t ret_pins[2][CA_PIN_BYTES])
{
    struct ca ca = s->welcome.ca;
    unsigned count = 0;

    if (ca_get_pin(&ca, ret_pins[count])) {
        count++;
    }
    ca.signer = ca.other;
    if (ca.phase != CA_STEADY && ca_get_pin(&ca, ret_pins[count])) {
        count++;
    }
    ca_fini(&ca);
    return count;
}

/* Whether one of the servers in the invitation has a certificate of this CA. */
static bool has_inviter_with(struct setup *s, const uint8_t pin[CA_PIN_BYTES])
{
    for (unsigned i = 0; i < s->invitation.count; i++) {
        if (setup_probe(s, s->invitation.addresses[i], pin) == SETUP_RESPONDED) {
            return true;
        }
    }
    return false;
}

/* Whether the invitation has the id of this replica, and a host that it was given as a contact. */
static bool has_joined_with_invitation(const struct setup *s)
{
    const struct config_members *contacts = &s->existing.join;
    struct address inviter, contact;

    if (s->invitation.id != s->existing.id) {
        return false;
    }
    if (!address_parse(s->invitation.addresses[0], &inviter)) {
        return false;
    }
    for (unsigned i = 0; i < contacts->count; i++) {
        if (address_parse(contacts->at[i].address, &contact) &&
            strcmp(contact.host, inviter.host) == 0) {
            return true;
        }
    }
    return false;
}

static bool check_membership(struct setup *s)
{
    if (!setup_is_dismissed(s)) {
        return true;
    }
    return setup_fail(s,
                      "%s has the data of replica %" PRIu64 ", which the cluster has removed or "
                      "this invitation replaces, and nothing was changed: stop the replica, move "
                      "the directory aside, and repeat the command",
                      s->data_dir, s->existing.id);
}

static bool check_invitation(struct setup *s)
{
    uint8_t pins[2][CA_PIN_BYTES];
    const unsigned count = list_pins(s, pins);

    for (unsigned i = 0; i < count; i++) {
        if (memcmp(pins[i], s->invitation.pin, CA_PIN_BYTES) == 0) {
            return check_membership(s);
        }
    }
    /* The invitation may be older than a rotation. Then its servers have the present CA. */
    for (unsigned i = 0; i < count; i++) {
        if (has_inviter_with(s, pins[i])) {
            return true;
        }
    }
    if (has_inviter_with(s, s->invitation.pin)) {
        return setup_fail(s,
                          "%s has replica %" PRIu64 " of the cluster %s, and nothing was changed: "
                          "the invitation is for another cluster, or this replica was removed "
                          "before a rotation of the CA",
                          s->data_dir, s->existing.id, s->cluster);
    }
    if (has_joined_with_invitation(s)) {
        return true;
    }
    s->status = REPLICA_EXIT_BROKEN;
    return setup_fail(s,
                      "cannot know whether the invitation is for the cluster %s of this host, and "
                      "nothing was changed: it has another CA, and none of its members responds",
                      s->cluster);
}

/* --- Changed options ----------------------------------------------------------------- */

static bool check_address(struct setup *s, const char *present, const char *wanted)
{
    struct address a, b;

    if (address_parse(present, &a) && address_parse(wanted, &b) && address_equal(&a, &b)) {
        return true;
    }
    return setup_fail(s,
                      "%s has the address %s, not %s, and nothing was changed: correct the "
                      "options, or see \"Move a replica to another address\" in "
                      "docs/operations/members.md",
                      s->config_path, present, wanted);
}

/* A wildcard in the configuration has no host to compare, but a port. */
static bool check_advertised(struct setup *s, const char *present, const char *wanted)
{
    const char *port = strrchr(present, ':'), *wanted_port = strrchr(wanted, ':');

    if (config_is_wildcard(present) && strcmp(port, wanted_port) == 0) {
        return true;
    }
    return check_address(s, present, wanted);
}

static bool check_addresses(struct setup *s)
{
    const struct config *c = &s->existing;

    if (!check_advertised(s, config_find_member(&c->members, c->id)->address, s->peer)) {
        return false;
    }
    if (!check_advertised(s, config_http_address(c), s->http)) {
        return false;
    }
    if (!s->has_listen_host && !s->has_listen_port) {
        return true;
    }
    if (!check_address(s, c->peer, s->listen_peer)) {
        return false;
    }
    return check_address(s, c->http, s->listen_http);
}

/* Writes the options that differ. The replica makes a new certificate at its next start. */
static bool apply_options(struct setup *s)
{
    if (!setup_check_settings(s)) {
        return false;
    }
    if (strcmp(s->config.http_names, s->existing.http_names) == 0) {
        s->names = NULL;
    }
    if (s->config.certificate_lifetime_s == s->existing.certificate_lifetime_s) {
        s->lifetime = NULL;
    }
    if (s->names == NULL && s->lifetime == NULL) {
        return true;
    }
    return setup_write_config(s);
}

bool setup_repeat(struct setup *s)
{
    const bool will_bootstrap = !s->has_run && s->existing.join.count == 0;

    if (!check_addresses(s)) {
        return false;
    }
    if (s->joins && !check_invitation(s)) {
        return false;
    }
    if (s->backup != NULL && !setup_backup_check_prepared(s)) {
        return false;
    }
    if (will_bootstrap && !check_hosts(s)) {
        return false;
    }
    return apply_options(s);
}
