/*
 * model_writers.h - a second implementation of the floors of writers. There are so few that none is
 * evicted.
 */
#ifndef CALLSIGN_TESTS_SIM_MODEL_WRITERS_H
#define CALLSIGN_TESTS_SIM_MODEL_WRITERS_H

#include <stdbool.h>
#include <stdint.h>

struct command;

enum { MODEL_WRITERS = 3 }; /* their ids are 1 to this number */

struct model_writers {
    struct {
        uint64_t floor;
        uint64_t used_ms;
    } rows[MODEL_WRITERS];
};

/* Notes the floor of `c`. Returns true if `c` has a key, and is below that of its writer. */
bool model_writers_supersede(struct model_writers *m, const struct command *c, uint64_t now_ms);

#endif
