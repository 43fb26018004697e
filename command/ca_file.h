/*
 * ca_file.h - keeps a client's file of CA certificates current, for a managed cluster.
 *
 * Such a file may also have the certificates of other clusters, and text between them. Both stay.
 *
 * Threads: any number in ca_file_follow_replica().
 * Memory: a few times the size of the file, during a call.
 */
#ifndef CALLSIGN_COMMAND_CA_FILE_H
#define CALLSIGN_COMMAND_CA_FILE_H

/* Replaces the certificates of the cluster that `pem` belongs to. A link is followed; owner and
 * permissions stay. Returns an error message, or NULL. */
const char *ca_file_update(const char *path, const char *pem);

/* If `callsignd init` has written the file, and the replica on this host has newer CAs, copies
 * them. So the profile of `init` follows a rotation that was made on another machine. Failures
 * leave the file as it is. */
void ca_file_follow_replica(const char *path);

#endif
