/*
 * remote_work.h - recognizes commands such as `docker run`, whose work is done by processes that
 * are not their descendants. It decides only which messages `callsign run` prints.
 *
 * Threads: any.
 */
#ifndef CALLSIGN_COMMAND_RUN_REMOTE_WORK_H
#define CALLSIGN_COMMAND_RUN_REMOTE_WORK_H

/* Returns the name of such a program, if it is the command or follows a wrapper such as sudo or
 * `sh -c`. Otherwise returns NULL. `words` ends with NULL. */
const char *remote_work_find_client(char *const *words);

#endif
