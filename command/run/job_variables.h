/*
 * job_variables.h - passes the cluster of `callsign run` and its credentials to the job.
 *
 * For each variable CALLSIGN_X of settings.h, the job gets
 *
 *     CALLSIGN_LOCK_X     the setting that `run` uses, wherever it came from
 *     CALLSIGN_OUTER_X    a copy of CALLSIGN_X, which shows whether the job has changed that
 *
 * CALLSIGN_X itself stays as it is. So a job that names another cluster never sends the credentials
 * of the lock there, even with a client that does not know these variables.
 *
 * CALLSIGN_OUTER_CONFIG is the path of the configuration file of `run`, which need not exist. It
 * shows whether the job has another one.
 *
 * CALLSIGN_LOCK_MEMBERS is the path of a file in the memory of `run`, with the lock's cluster.
 * With --fixed-endpoints, the job gets CALLSIGN_FIXED_ENDPOINTS=1 instead.
 *
 * All names in this interface are the X. An empty variable counts as unset.
 *
 * Threads: one. Memory: static, and a copy of each file that can be read only once.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_VARIABLES_H
#define CALLSIGN_COMMAND_RUN_JOB_VARIABLES_H

#include <stdbool.h>
#include <stddef.h>

struct options;

/* Sets the variables for the job. Call it before the files in `o` are read: it replaces a pipe by a
 * copy that the job can read too. On failure, returns false and sets errno. */
bool job_variables_export(struct options *o, const char *config_path);

/* Creates the file of members, before the job starts. If that fails, the job has only the cache. */
void job_variables_export_members(void);
/* Replaces its content atomically, if this process has created it. Any thread may call it. */
void job_variables_share_members(const char *text);
/* In the job: copies its content, or "". */
void job_variables_read_members(char *ret_text, size_t size);

/* Whether this process is a job, and has not chosen a cluster with a variable of its own. */
bool job_variables_apply(void);

/* Whether `path` exists, and is not the configuration file of `run`. False if `run` has named no
 * file. */
bool job_variables_is_other_config(const char *path);

/* Returns the setting of the lock, or "". */
const char *job_variables_of_lock(const char *name);

/* Returns CALLSIGN_X if the job has changed it, and otherwise the setting of the lock, or "". */
const char *job_variables_get(const char *name);

/* Whether this process is a job, and `o` has one of the endpoints of its lock. */
bool job_variables_share_endpoint(const struct options *o);

#endif
