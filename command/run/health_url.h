/*
 * health_url.h - the check of --health-url.
 *
 * It has no timeout of its own. It runs in a process that the checker (checker.h) kills, which also
 * ends the wait for a silent name server.
 *
 * Threads: one. Memory: a handle of libcurl, during each call.
 */
#ifndef CALLSIGN_COMMAND_RUN_HEALTH_URL_H
#define CALLSIGN_COMMAND_RUN_HEALTH_URL_H

#include <stdbool.h>

/* The result of a check, also of one with --health-cmd. */
enum health_outcome {
    HEALTH_PASSED,
    HEALTH_FAILED,     /* in a way that a slow start can explain */
    HEALTH_REDIRECTED, /* passed, with a status from 300 to 399 */
    HEALTH_TIMED_OUT,
    HEALTH_NOT_STARTED, /* its program is missing, or cannot be executed */
    HEALTH_UNTRUSTED,   /* the certificate of the service was refused */
    HEALTH_WRONG_URL,   /* the host, scheme or path is wrong, or needs a login */
};

/* Whether it is a well-formed URL that begins with http:// or https://. */
bool health_url_is_valid(const char *url);

/* Sends a GET request, without a proxy. Unless the status is from 200 to 399, prints the reason on
 * standard error, in one line. Up to its first colon, that has nothing from the URL or the body. */
enum health_outcome health_url_fetch(const char *url);

/* Classifies an error of libcurl, which is also the exit status of the program curl. */
enum health_outcome health_url_classify(int code);

#endif
