/*
 * health_url.h - the check of --health-url.
 *
 * It has no timeout of its own. It runs in a process that the checker (checker.h) kills, which also
 * ends the wait for a silent name server.
 *
 * Threads: one. Memory: a handle of libcurl, during each call.
 */
#ifndef CALLSIGN_CLIENT_HEALTH_URL_H
#define CALLSIGN_CLIENT_HEALTH_URL_H

#include <stdbool.h>

#include "command/run/checker.h"

/* Whether it is a well-formed URL that begins with http:// or https://. */
bool health_url_is_valid(const char *url);

/* Sends a GET request, without a proxy. Unless the status is from 200 to 399, prints the reason on
 * standard error, in one line. */
enum checker_outcome health_url_fetch(const char *url);

/* Classifies an error of libcurl, which is also the exit status of the program curl. */
enum checker_outcome health_url_classify(int code);

#endif
