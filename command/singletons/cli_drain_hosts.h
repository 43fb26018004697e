/*
 * cli_drain_hosts.h - refuses to drain a host that the cluster does not know. After a typing error,
 * a script would switch off a host that still works.
 *
 * A host is known if it has a replica or a drain, is in /api/hosts, or is named by the record of a
 * singleton.
 *
 * Threads: one. Memory: that of a response.
 */
#ifndef CALLSIGN_COMMAND_SINGLETONS_CLI_DRAIN_HOSTS_H
#define CALLSIGN_COMMAND_SINGLETONS_CLI_DRAIN_HOSTS_H

#include "command/singletons/cli_handover.h"

enum drain_host_verdict {
    DRAIN_HOST_FAILED, /* r->answer has the reason */
    DRAIN_HOST_KNOWN,
    DRAIN_HOST_ACCEPTED,  /* by --any-host */
    DRAIN_HOST_UNCHECKED, /* the cluster has the feature level of release 0.11.0 */
};

enum drain_host_verdict drain_hosts_judge(struct cli_state *r);
/* Stands in for the cluster's check of its majority after DRAIN_HOST_UNCHECKED. Returns false and
 * sets r->answer if the cluster is not healthy, or could not spare a voter on this host and on each
 * drained one. */
bool drain_hosts_check_majority(struct cli_state *r);

#endif
