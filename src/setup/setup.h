/*
 * setup.h - `callsignd init` and `callsignd join`: prepare the data directory and the configuration
 * of a managed replica. Neither starts it.
 *
 * The first file that they write is a random seed. All that must not change between two attempts is
 * derived from it, each further step can be repeated, and the last one removes the seed. So an
 * interrupted command is simply run again. On a host that has a replica, they only apply changed
 * options. A directory with other data or keys is refused.
 *
 * Threads: one, which blocks.
 */
#ifndef CALLSIGN_SETUP_SETUP_H
#define CALLSIGN_SETUP_SETUP_H

/* argv[0] is "init" or "join". Returns the exit status. */
int setup_main(int argc, char **argv);

#endif
