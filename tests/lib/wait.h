/* How long unit tests wait for an event before they fail. */
#ifndef CALLSIGN_TESTS_WAIT_H
#define CALLSIGN_TESTS_WAIT_H

/* For events that take milliseconds on an idle machine. It is below the default timeouts of the
 * HTTP server, which must not satisfy a wait for the end of a connection. */
enum { WAIT_MS = 9000 };

#endif
