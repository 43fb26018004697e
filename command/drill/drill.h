/*
 * drill.h - `callsign sandbox drill`: runs two instances of a program through a list of failures,
 * and judges their output and the registry.
 *
 *     supervisor (sandbox.h) --fork--> replicas
 *                            --fork--> a warden for each instance --> the command
 *
 * Each instance has its own group of routes in the proxy.
 */
#ifndef CALLSIGN_COMMAND_DRILL_DRILL_H
#define CALLSIGN_COMMAND_DRILL_DRILL_H

#include <getopt.h>

/* For the parser and the completions. The name of the last entry is NULL. */
extern const struct option drill_flags[];

/* argv[0] is "drill". The process must have one thread. Returns the exit status. */
int drill_main(int argc, char **argv);

#endif
