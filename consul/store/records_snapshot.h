/*
 * records_snapshot.h - reads all values with a prefix at one revision, however many there are. It
 * starts a watch, which first sends the current state.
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
