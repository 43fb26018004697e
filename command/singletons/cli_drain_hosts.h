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
    DRAIN_HOST_ACCEPTED, /* by --any-host */
};

enum drain_host_verdict drain_hosts_judge(struct cli_state *r);

#endif
