#include "base/resolver.h"

#include <errno.h>
#include <netdb.h>
#include <pthread.h>
#include <resolv.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/clock.h"
#include "base/thread.h"

struct resolver {
    char host[RESOLVER_HOST_MAX];
    char port[8];
    pthread_mutex_t lock; /* protects the following members */
    pthread_cond_t ended; /* signalled when a lookup has ended */
    unsigned holders;     /* reference count: the owner and the running thread */
    bool asking;
    char why[RESOLVER_WHY_MAX];
    unsigned count;
    unsigned preferred;
    struct sockaddr_storage at[RESOLVER_ADDRESSES_MAX];
};

/* --- Life ----------------------------------------------------------------------------- */

struct resolver *resolver_new(const char *host, uint16_t port)
{
    struct resolver *r;

    if (strlen(host) >= RESOLVER_HOST_MAX) {
        return NULL;
    }
    r = calloc(1, sizeof *r);
    if (r == NULL) {
        return NULL;
    }
    (void)snprintf(r->host, sizeof r->host, "%s", host);
    (void)snprintf(r->port, sizeof r->port, "%u", port);
    r->holders = 1;
    (void)pthread_mutex_init(&r->lock, NULL);
    thread_cond_init(&r->ended);
    return r;
}

/* Drops a reference, and frees `r` after the last one. The caller must hold r->lock, which this
 * function unlocks. */
static void release(struct resolver *r)
{
    bool last = --r->holders == 0;

    (void)pthread_mutex_unlock(&r->lock);
    if (last) {
        (void)pthread_cond_destroy(&r->ended);
        (void)pthread_mutex_destroy(&r->lock);
        free(r);
    }
}

void resolver_free(struct resolver *r)
{
    if (r != NULL) {
        (void)pthread_mutex_lock(&r->lock);
        release(r);
    }
}

/* --- Looking up ------------------------------------------------------------------------ */

static bool is_same(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
    return memcmp(a, b, sizeof *a) == 0;
}

/* Replaces the addresses. The preferred one stays preferred if it is still there. */
static void set_addresses(struct resolver *r, const struct addrinfo *found)
{
    struct sockaddr_storage preferred = r->at[r->preferred];

    r->count = r->preferred = 0;
    for (const struct addrinfo *a = found; a != NULL && r->count < RESOLVER_ADDRESSES_MAX;
         a = a->ai_next) {
        struct sockaddr_storage *at = &r->at[r->count];

        memset(at, 0, sizeof *at);
        memcpy(at, a->ai_addr, a->ai_addrlen);
        if (is_same(at, &preferred)) {
            r->preferred = r->count;
        }
        r->count++;
    }
}

/* By default, the second name server is queried after 5 s, when most callers have given up. This
 * sets the timeout to 1 s for the calling thread, and adds retries so that slow servers get the
 * same total time. It does nothing if the search list is full, because a thread with its own
 * settings uses only the first MAXDNSRCH domains. */
static void shorten_dns_timeout(void)
{
    if (res_init() == 0 && _res.retrans == RES_TIMEOUT && _res.dnsrch[MAXDNSRCH - 1] == NULL) {
        _res.retry *= _res.retrans;
        _res.retrans = 1;
    }
}

static void *look_up(void *data)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    struct resolver *r = data;
    int rv, error;

    shorten_dns_timeout();
    rv = getaddrinfo(r->host, r->port, &hints, &found);
    error = errno;
    (void)pthread_mutex_lock(&r->lock);
    r->why[0] = '\0';
    if (rv == 0) {
        set_addresses(r, found);
        freeaddrinfo(found);
    } else if (rv == EAI_SYSTEM) {
        (void)snprintf(r->why, sizeof r->why, "%s", strerror(error));
    } else {
        (void)snprintf(r->why, sizeof r->why, "%s", gai_strerror(rv));
    }
    r->asking = false;
    (void)pthread_cond_broadcast(&r->ended);
    release(r);
    return NULL;
}

static int start_thread(struct resolver *r)
{
    pthread_attr_t attributes;
    pthread_t thread;
    int rv;

    (void)pthread_attr_init(&attributes);
    (void)pthread_attr_setdetachstate(&attributes, PTHREAD_CREATE_DETACHED);
    rv = thread_create(&thread, &attributes, look_up, r);
    (void)pthread_attr_destroy(&attributes);
    return rv;
}

void resolver_ask(struct resolver *r)
{
    int rv;

    (void)pthread_mutex_lock(&r->lock);
    if (!r->asking) {
        r->asking = true;
        r->holders++;
        rv = start_thread(r);
        if (rv != 0) {
            r->asking = false;
            r->holders--;
            (void)snprintf(r->why, sizeof r->why, "%s", strerror(rv));
        }
    }
    (void)pthread_mutex_unlock(&r->lock);
}

bool resolver_wait(struct resolver *r, uint64_t timeout_ms)
{
    const struct timespec until = clock_deadline(timeout_ms * 1000);
    bool ended;
    int rv = 0;

    (void)pthread_mutex_lock(&r->lock);
    while (r->asking && timeout_ms > 0 && rv == 0) {
        rv = pthread_cond_timedwait(&r->ended, &r->lock, &until);
    }
    ended = !r->asking;
    (void)pthread_mutex_unlock(&r->lock);
    return ended;
}

void resolver_get_why(struct resolver *r, char ret_why[RESOLVER_WHY_MAX])
{
    (void)pthread_mutex_lock(&r->lock);
    memcpy(ret_why, r->why, sizeof r->why);
    (void)pthread_mutex_unlock(&r->lock);
}

/* --- Addresses -------------------------------------------------------------------------- */

unsigned resolver_count(struct resolver *r)
{
    unsigned count;

    (void)pthread_mutex_lock(&r->lock);
    count = r->count;
    (void)pthread_mutex_unlock(&r->lock);
    return count;
}

bool resolver_get(struct resolver *r, unsigned i, struct sockaddr_storage *ret_address)
{
    bool found;

    (void)pthread_mutex_lock(&r->lock);
    found = i < r->count;
    if (found) {
        *ret_address = r->at[(r->preferred + i) % r->count];
    }
    (void)pthread_mutex_unlock(&r->lock);
    return found;
}

unsigned resolver_get_all(struct resolver *r,
                          struct sockaddr_storage ret_all[RESOLVER_ADDRESSES_MAX])
{
    unsigned count;

    (void)pthread_mutex_lock(&r->lock);
    count = r->count;
    memcpy(ret_all, r->at, sizeof r->at);
    (void)pthread_mutex_unlock(&r->lock);
    return count;
}

void resolver_avoid(struct resolver *r, const struct sockaddr_storage *address)
{
    (void)pthread_mutex_lock(&r->lock);
    if (r->count > 0 && is_same(&r->at[r->preferred], address)) {
        r->preferred = (r->preferred + 1) % r->count;
    }
    (void)pthread_mutex_unlock(&r->lock);
}

void resolver_prefer(struct resolver *r, const struct sockaddr_storage *address)
{
    (void)pthread_mutex_lock(&r->lock);
    for (unsigned i = 0; i < r->count; i++) {
        if (is_same(&r->at[i], address)) {
            r->preferred = i;
        }
    }
    (void)pthread_mutex_unlock(&r->lock);
}

void resolver_remember(struct resolver *r, const struct sockaddr_storage *address)
{
    (void)pthread_mutex_lock(&r->lock);
    if (r->count == 0) {
        r->at[r->count++] = *address;
    }
    (void)pthread_mutex_unlock(&r->lock);
}
