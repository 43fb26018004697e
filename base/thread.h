/*
 * thread.h - starts threads, and conditions that they wait for.
 */
#ifndef CALLSIGN_BASE_THREAD_H
#define CALLSIGN_BASE_THREAD_H

#include <pthread.h>
#include <signal.h>
#include <time.h>

/* Like pthread_create(), but the new thread blocks all signals, so that the application's own
 * threads receive them. */
static inline int thread_create(pthread_t *ret_thread, const pthread_attr_t *attributes,
                                void *(*run)(void *data), void *data)
{
    sigset_t all, before;
    int rv;

    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    rv = pthread_create(ret_thread, attributes, run, data);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rv;
}

/* Like thread_create(), but aborts on failure. */
void thread_start(pthread_t *ret_thread, void *(*run)(void *data), void *data);

/* Initializes a condition variable that uses CLOCK_MONOTONIC, which cannot fail. It is inline
 * because libcallsign does not contain thread.c. */
static inline void thread_cond_init(pthread_cond_t *ret_cond)
{
    pthread_condattr_t attributes;

    (void)pthread_condattr_init(&attributes);
    (void)pthread_condattr_setclock(&attributes, CLOCK_MONOTONIC);
    (void)pthread_cond_init(ret_cond, &attributes);
    (void)pthread_condattr_destroy(&attributes);
}

#endif
