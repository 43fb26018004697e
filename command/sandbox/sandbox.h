/*
 * sandbox.h - `callsign sandbox`: a cluster on loopback for tests, with faults on command.
 *
 *     callsign sandbox start|run --fork--> supervisor --fork--> replicas, and the command of `run`
 *     callsign sandbox FAULT --DIR/control--> supervisor
 *
 * The supervisor has its own process group. It kills all its descendants and removes temporary data
 * when the first process ends, however that ends. If the supervisor itself is killed, the kernel
 * kills its children.
 *
 * The commands also work on a cluster of deploy/local-cluster, which has no supervisor.
 */
#ifndef CALLSIGN_COMMAND_SANDBOX_SANDBOX_H
#define CALLSIGN_COMMAND_SANDBOX_SANDBOX_H

#include <getopt.h>
#include <stdbool.h>
#include <stdio.h>

/* For the parser and the completions. The name of the last entry is NULL. */
extern const struct option sandbox_flags[];
/* The faults of --faults, followed by NULL. */
extern const char *const sandbox_fault_names[];

/* Whether a command, such as "start", takes this one of sandbox_flags. */
bool sandbox_takes(const char *command, const struct option *flag);

/* argv[0] is "sandbox". The process must have one thread. Returns the exit status. */
int sandbox_main(int argc, char **argv);

void sandbox_help(FILE *out);

/* Closes all files except the standard ones. Processes that outlive their caller would otherwise
 * keep its files open and locked. */
void sandbox_close_inherited(void);

#endif
