/*
 * pod.h - `callsignd pod`: one of a numbered set of managed replicas that share a secret, such as
 * the pods of a StatefulSet. docs/internals/pods.md describes its files.
 *
 * Invariants
 *   1. Only pod 0 bootstraps, and only with a permission on its own volume, which it uses up.
 *      Each other pod must have said that it is empty.
 *   2. Each bootstrap and each recovery raises the revision, and makes a cluster id that is greater
 *      than the earlier ones. A pod never moves to a cluster with a lower id.
 *   3. A data directory appears complete, by one rename. It is never deleted, only set aside.
 *   4. An instance that was removed from a cluster does not add itself to that cluster again.
 *
 * Threads: one, which blocks, and those of http/server/notice.h while the pod waits. A child
 * process watches the set while the replica runs.
 */
#ifndef CALLSIGN_SETUP_POD_H
#define CALLSIGN_SETUP_POD_H

#include <stddef.h>

#include "daemon/config.h"

/* Takes the place of config_parse(); argv[0] is "pod". Waits until the volume has a replica that
 * may run, and returns its configuration. This process later gets SIGTERM if the replica must not
 * continue; its supervisor has to start it again. */
enum config_action pod_prepare(char **argv, char **envp, struct config *ret, char *errmsg,
                               size_t errmsg_len);

/* Writes the credentials of a new set into `dir`, unless it has them. Returns the exit status. */
int pod_secret_make(const char *dir);

#endif
