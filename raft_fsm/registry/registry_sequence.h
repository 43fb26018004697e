/*
 * registry_sequence.h - reads the sequence numbers of the locks that guard a command.
 *
 * Threads: that of the registry. Memory: none.
 */
#ifndef CALLSIGN_REGISTRY_SEQUENCE_H
#define CALLSIGN_REGISTRY_SEQUENCE_H

#include <stdint.h>

struct command;
struct registry;

/* Returns the lowest number that `op` accepts, which is an operation of a COMMAND_VALUES. Returns 0
 * if it is no guard of a held lock, or if that lock has no number yet. */
uint64_t registry_sequence_least(const struct registry *r, const struct command *op);

#endif
