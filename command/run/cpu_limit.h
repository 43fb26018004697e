/*
 * cpu_limit.h - finds the CPU quota of this process in /sys/fs/cgroup, and lessens its delays.
 *
 * Threads: any. Memory: only during the call.
 */
#ifndef CALLSIGN_COMMAND_RUN_CPU_LIMIT_H
#define CALLSIGN_COMMAND_RUN_CPU_LIMIT_H

/* Returns the lowest quota of its cgroup and the visible ancestors, in CPUs. Returns INFINITY if
 * there is none, or if none can be read. */
double cpu_limit_find(void);

/* Asks the scheduler for short time slices, for the calling thread and what it starts later. It
 * gets no more CPU time, but runs sooner after a wakeup. Has no effect before Linux 6.12, or in a
 * unit of systemd that filters system calls. */
void cpu_limit_shorten_slice(void);

#endif
