/*
 * records_snapshot.h - reads a tree of any size at one revision, from the beginning of a watch.
 *
 * Threads: that of the task. Memory: that of the task.
 */
#ifndef CALLSIGN_CONSUL_RECORDS_SNAPSHOT_H
#define CALLSIGN_CONSUL_RECORDS_SNAPSHOT_H

struct records_list;
struct task;

/* Sets *ret_list, or fails the task. */
void records_snapshot(struct task *t, const char *prefix, struct records_list *ret_list);

#endif
