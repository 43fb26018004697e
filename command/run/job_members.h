/*
 * job_members.h - keeps the commands of a job in the cluster of its lock, also while `callsign run`
 * stops it after a move. They get that cluster and its members through job_variables.h.
 *
 * Threads: any. Memory: static; a process has one job at a time.
 */
#ifndef CALLSIGN_COMMAND_RUN_JOB_MEMBERS_H
#define CALLSIGN_COMMAND_RUN_JOB_MEMBERS_H

struct callsign_leadership;
struct transport;

/* Call it before each start of the job. */
void job_members_begin(const struct callsign_leadership *leadership);

/* Passes on the current members, unless they are of another cluster. */
void job_members_update(struct transport *t);

#endif
