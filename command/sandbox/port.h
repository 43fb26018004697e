/*
 * port.h - non-blocking TCP sockets on ports of 127.0.0.1.
 *
 * After a failure, errno has the reason. Threads: any. Memory: none.
 */
#ifndef CALLSIGN_COMMAND_SANDBOX_PORT_H
#define CALLSIGN_COMMAND_SANDBOX_PORT_H

#include <stdbool.h>
#include <stdint.h>

/* Both functions return a socket, or -1 on failure. */
int port_new_socket(void);
int port_listen(uint16_t port);

/* Begins to connect a new socket. */
bool port_connect(int fd, uint16_t port);

/* Closes the descriptor unless it is -1, and returns -1. Keeps errno. */
int port_close(int fd);

/* Returns a free port, or 0 on failure. The port stays reserved for sockets with SO_REUSEADDR as
 * long as *ret_fd is open. */
uint16_t port_reserve(int *ret_fd);

#endif
