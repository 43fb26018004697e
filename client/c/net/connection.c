#include "client/c/net/connection.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/sockios.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "client/c/net/attempt.h"
#include "client/c/net/host.h"
#include "client/c/net/loopback.h"

enum {
    CONNECT_TIMEOUT_MS = 1300,     /* for one address; a lost SYN is repeated after 1 s */
    TLS_CONNECT_TIMEOUT_MS = 3000, /* a busy server may need seconds for the handshake */
    HANDSHAKE_ATTEMPTS_N = 3,      /* if an alarm tries other connections meanwhile */
    HANDSHAKE_AGE_MAX_MS = 30000,  /* including the pauses between attempts */
    PATIENCE_MS = 300,             /* wait for a name server if the known addresses have failed */
    STEP_MS = 100,                 /* interval of checks for an interrupt while connecting */
    /* Firewalls and load balancers may silently drop a connection that is idle for longer. */
    REST_MAX_MS = 118000,
    RECORD_MAX = 16 << 10,   /* one TLS record per call, so a failed call has sent nothing */
    BLOCK_MIN_MS = 32,       /* shortest socket timeout; kernel ticks are up to 10 ms */
    MULTI_ATTEMPTS_MAX = 32, /* attempts to find the descriptors of a multi handle */
};

void connection_init(struct connection *c, const struct channel_config *config)
{
    *c = (struct connection){.config = config, .fd = -1};
    (void)pthread_mutex_init(&c->lock, NULL);
}

void connection_fini(struct connection *c)
{
    connection_close(c);
    host_release(c->target);
    free(c->last_certificate);
    (void)pthread_mutex_destroy(&c->lock);
}

void connection_close(struct connection *c)
{
    if (c->multi != NULL && c->curl != NULL) {
        (void)curl_multi_remove_handle(c->multi, c->curl);
    }
    curl_easy_cleanup(c->curl);
    (void)curl_multi_cleanup(c->multi);
    c->curl = NULL;
    c->multi = NULL;
    c->handshake_ms = 0;
    free(c->endpoint);
    c->endpoint = NULL;
}

/* --- Interrupts --------------------------------------------------------------------- */

/* shutdown() wakes the thread that waits for the socket. Only that thread closes it, because the
 * number of a closed descriptor may be in use again. */
void connection_interrupt(struct connection *c)
{
    (void)pthread_mutex_lock(&c->lock);
    c->interrupted = true;
    if (c->fd >= 0) {
        (void)shutdown(c->fd, SHUT_RDWR);
    }
    (void)pthread_mutex_unlock(&c->lock);
}

static bool is_interrupted(struct connection *c)
{
    bool interrupted;

    (void)pthread_mutex_lock(&c->lock);
    interrupted = c->interrupted;
    (void)pthread_mutex_unlock(&c->lock);
    return interrupted;
}

void connection_resume(struct connection *c)
{
    if (is_interrupted(c)) {
        connection_close(c);
        (void)pthread_mutex_lock(&c->lock);
        c->interrupted = false;
        (void)pthread_mutex_unlock(&c->lock);
    }
}

bool connection_ring(struct connection *c, uint64_t now_ms, uint64_t *wait_ms)
{
    struct channel_alarm *alarm = c->alarm;

    if (alarm == NULL) {
        return true;
    }
    if (now_ms >= alarm->at_ms) {
        alarm->at_ms = UINT64_MAX;
        *wait_ms = 0; /* the callback takes time, so now_ms is outdated */
        return alarm->ring(alarm->data);
    }
    *wait_ms = MIN(*wait_ms, alarm->at_ms - now_ms);
    return true;
}

/* Sets the socket for connection_interrupt(). Returns false if that was called before. */
static bool adopt(struct connection *c, int fd)
{
    bool interrupted;

    (void)pthread_mutex_lock(&c->lock);
    c->fd = fd;
    interrupted = c->interrupted;
    (void)pthread_mutex_unlock(&c->lock);
    return !interrupted;
}

/* libcurl calls this for each address of the endpoint until it is connected. */
static curl_socket_t on_open(void *data, curlsocktype purpose, struct curl_sockaddr *address)
{
    struct connection *c = data;
    int fd;

    (void)purpose;
    if (attempt_guards_token(c->config, c->endpoint) && !loopback_has_address(&address->addr)) {
        c->guarded = true;
        return CURL_SOCKET_BAD;
    }
    c->tried = true;
    fd = socket(address->family, address->socktype | SOCK_CLOEXEC, address->protocol);
    c->starved |= fd < 0 && (errno == EMFILE || errno == ENFILE);
    if (fd >= 0 && !adopt(data, fd)) {
        (void)adopt(data, -1);
        (void)close(fd);
        return CURL_SOCKET_BAD;
    }
    return fd;
}

static int on_close(void *data, curl_socket_t fd)
{
    struct connection *c = data;
    struct sockaddr_storage peer;
    socklen_t peer_len = sizeof(peer);
    int result;

    c->accepted |= getpeername(fd, (struct sockaddr *)&peer, &peer_len) == 0;
    (void)pthread_mutex_lock(&c->lock);
    if (c->fd == fd) {
        c->fd = -1;
    }
    result = close(fd);
    (void)pthread_mutex_unlock(&c->lock);
    return result;
}

/* --- Certificates --------------------------------------------------------------------- */

/* Parses an expiry date as libcurl formats it with GnuTLS or OpenSSL. Returns 0 on failure. */
static int64_t parse_end(const char *text)
{
    static const char *const formats[] = {"%Y-%m-%d %H:%M:%S GMT", "%b %d %H:%M:%S %Y GMT"};

    for (size_t i = 0; i < sizeof(formats) / sizeof(formats[0]); i++) {
        struct tm t = {.tm_isdst = 0};

        if (strptime(text, formats[i], &t) != NULL) {
            return (int64_t)timegm(&t);
        }
    }
    return 0;
}

static const char *find_field(const struct curl_slist *fields, const char *name)
{
    for (; fields != NULL; fields = fields->next) {
        if (strncasecmp(fields->data, name, strlen(name)) == 0) {
            return fields->data + strlen(name);
        }
    }
    return "";
}

static void read_certificates(struct connection *c)
{
    struct curl_certinfo *certs = NULL;

    c->certificate_end = 0;
    if (curl_easy_getinfo(c->curl, CURLINFO_CERTINFO, &certs) != CURLE_OK || certs == NULL) {
        return;
    }
    for (int i = 0; i < certs->num_of_certs; i++) {
        const int64_t end = parse_end(find_field(certs->certinfo[i], "Expire date:"));

        if (end != 0 && (c->certificate_end == 0 || end < c->certificate_end)) {
            c->certificate_end = end;
        }
        free(c->last_certificate);
        c->last_certificate = strdup(find_field(certs->certinfo[i], "Cert:"));
    }
}

/* Returns what is wrong with the period of the refused certificate, or NULL. libcurl reports the
 * result of its TLS library: a number of OpenSSL, or bits of GnuTLS. They do not overlap. */
static const char *find_period_fault(const struct connection *c)
{
    enum { OPENSSL_EARLY = 9, OPENSSL_LATE = 10, GNUTLS_EARLY = 1 << 9, GNUTLS_LATE = 1 << 10 };
    long result = 0;

    if (curl_easy_getinfo(c->curl, CURLINFO_SSL_VERIFYRESULT, &result) != CURLE_OK || result < 0) {
        return NULL;
    }
    if (result == OPENSSL_EARLY || (result & GNUTLS_EARLY) != 0) {
        return "is not yet valid";
    }
    if (result == OPENSSL_LATE || (result & GNUTLS_LATE) != 0) {
        return "has expired";
    }
    return NULL;
}

/* Names the clock if it may be the reason why a certificate was refused. */
static void explain_period(struct connection *c)
{
    const char *fault = find_period_fault(c);
    const time_t now = time(NULL);
    char text[32] = "";
    struct tm utc;

    if (fault == NULL || gmtime_r(&now, &utc) == NULL) {
        return;
    }
    (void)strftime(text, sizeof(text), "%Y-%m-%dT%H:%M:%SZ", &utc);
    (void)snprintf(c->error, sizeof(c->error),
                   "the certificate or its CA %s at %s, the time of this machine: " CHANNEL_CLOCKS,
                   fault, text);
}

/* --- Descriptors of libcurl ----------------------------------------------------------- */

/* Whether this end of a pipe or socket pair has received or sent bytes that are not read yet. */
static bool has_unread_bytes(int fd)
{
    int received = 0, sent = 0;

    (void)ioctl(fd, FIONREAD, &received);
    (void)ioctl(fd, SIOCOUTQ, &sent);
    return received > 0 || sent > 0;
}

/* Sets FD_CLOEXEC for the descriptors that wake `multi`. Returns false if they are not `ends`. A
 * wakeup shows that, so that no descriptor of the program is changed. */
static bool protect_wakeup(CURLM *multi, const int ends[2])
{
    struct pollfd reader = {.fd = ends[0], .events = POLLIN};
    const bool was_readable = poll(&reader, 1, 0) != 0;
    const bool was_written = has_unread_bytes(ends[1]);

    if (curl_multi_wakeup(multi) != CURLM_OK) {
        return true; /* it has none */
    }
    if (was_readable || poll(&reader, 1, 0) != 1 || reader.revents != POLLIN) {
        return false;
    }
    if (fcntl(ends[0], F_GETFD) == FD_CLOEXEC) {
        return true; /* this version of libcurl sets it */
    }
    if (was_written || !has_unread_bytes(ends[1])) {
        return false;
    }
    (void)fcntl(ends[0], F_SETFD, FD_CLOEXEC);
    (void)fcntl(ends[1], F_SETFD, FD_CLOEXEC);
    return true;
}

/* As curl_multi_init(). libcurl 7.88 opens a socket pair there without FD_CLOEXEC, and has no call
 * that returns it. The pair gets the two lowest free numbers, unless another thread interferes. */
static CURLM *new_multi(void)
{
    for (unsigned i = 0; i < MULTI_ATTEMPTS_MAX; i++) {
        CURLM *multi;
        int ends[2];

        if (pipe2(ends, O_CLOEXEC) != 0) {
            break;
        }
        (void)close(ends[0]);
        (void)close(ends[1]);
        multi = curl_multi_init();
        if (multi == NULL || protect_wakeup(multi, ends)) {
            return multi;
        }
        (void)curl_multi_cleanup(multi);
    }
    return curl_multi_init();
}

/* --- Connecting ----------------------------------------------------------------------- */

static bool set_path(CURL *curl, CURLoption option, const char *path)
{
    return path == NULL || curl_easy_setopt(curl, option, path) == CURLE_OK;
}

static bool set_options(struct connection *c, const char *endpoint, uint64_t timeout_ms)
{
    CURL *curl = c->curl;
    uint64_t most_ms = MIN(timeout_ms, CONNECT_TIMEOUT_MS);

    if (c->is_tls) {
        most_ms = HANDSHAKE_AGE_MAX_MS; /* perform() keeps the timeout */
    }
    (void)curl_easy_setopt(curl, CURLOPT_CONNECT_ONLY, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT_MS, (long)most_ms);
    (void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    (void)curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    (void)curl_easy_setopt(curl, CURLOPT_CERTINFO, c->keeps_certificate ? 1L : 0L);
    (void)curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, c->error);
    (void)curl_easy_setopt(curl, CURLOPT_OPENSOCKETFUNCTION, on_open);
    (void)curl_easy_setopt(curl, CURLOPT_OPENSOCKETDATA, c);
    (void)curl_easy_setopt(curl, CURLOPT_CLOSESOCKETFUNCTION, on_close);
    (void)curl_easy_setopt(curl, CURLOPT_CLOSESOCKETDATA, c);
    if (c->config->ca_file != NULL) {
        /* With the default path, the system's CAs are trusted as well, and some TLS libraries read
         * all of them for each connection. */
        (void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    }
    return curl_easy_setopt(curl, CURLOPT_URL, endpoint) == CURLE_OK &&
           curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, "http,https") == CURLE_OK &&
           curl_easy_setopt(curl, CURLOPT_PROXY, "") == CURLE_OK &&
           set_path(curl, CURLOPT_CAINFO, c->config->ca_file) &&
           set_path(curl, CURLOPT_SSLCERT, c->config->cert_file) &&
           set_path(curl, CURLOPT_SSLKEY, c->config->key_file);
}

static bool is_trouble_with_tls(CURLcode code)
{
    return code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CONNECT_ERROR ||
           code == CURLE_SSL_CACERT_BADFILE || code == CURLE_SSL_CERTPROBLEM;
}

/* Adopts the socket that libcurl connected. It may have tried several addresses in parallel. */
static CURLcode take_socket(struct connection *c)
{
    curl_socket_t fd = CURL_SOCKET_BAD;
    CURLcode code = curl_easy_getinfo(c->curl, CURLINFO_ACTIVESOCKET, &fd);

    if (code != CURLE_OK) {
        return code;
    }
    if (!adopt(c, fd) || (!c->is_tls && fcntl(fd, F_SETFL, O_RDWR) != 0)) {
        return CURLE_ABORTED_BY_CALLBACK;
    }
    return CURLE_OK;
}

/* Makes libcurl connect to c->to instead of the host in the URL, which is still the name in
 * certificates. The caller frees the list. */
static struct curl_slist *redirect(const struct connection *c)
{
    bool v6 = c->to.ss_family == AF_INET6;
    char host[NI_MAXHOST], port[NI_MAXSERV], text[NI_MAXHOST + NI_MAXSERV + 8];

    if (getnameinfo((const struct sockaddr *)&c->to,
                    v6 ? sizeof(struct sockaddr_in6) : sizeof(struct sockaddr_in), host,
                    sizeof(host), port, sizeof(port), NI_NUMERICHOST | NI_NUMERICSERV) != 0) {
        return NULL;
    }
    (void)snprintf(text, sizeof(text), v6 ? "::[%s]:%s" : "::%s:%s", host, port);
    return curl_slist_append(NULL, text);
}

static bool is_accepted(const struct connection *c)
{
    struct sockaddr_storage peer;
    socklen_t peer_len = sizeof(peer);

    return c->fd >= 0 && getpeername(c->fd, (struct sockaddr *)&peer, &peer_len) == 0;
}

/* As curl_easy_perform(), but the alarm can ring meanwhile. With TLS, it returns CURLE_AGAIN at
 * until_ms. */
static CURLcode perform(struct connection *c, uint64_t until_ms)
{
    const CURLMsg *done;
    int running = 1;

    while (curl_multi_perform(c->multi, &running) == CURLM_OK && running > 0) {
        const uint64_t now_ms = clock_now_ms();
        uint64_t wait_ms = STEP_MS;

        if (now_ms < until_ms) {
            wait_ms = MIN(wait_ms, until_ms - now_ms);
        } else if (c->is_tls) {
            return CURLE_AGAIN;
        }
        if (is_interrupted(c)) {
            return CURLE_ABORTED_BY_CALLBACK;
        }
        if (!connection_ring(c, now_ms, &wait_ms)) {
            return CURLE_OPERATION_TIMEDOUT;
        }
        (void)curl_multi_poll(c->multi, NULL, 0, (int)wait_ms, NULL);
    }
    done = curl_multi_info_read(c->multi, &running);
    if (done == NULL) {
        return CURLE_OUT_OF_MEMORY;
    }
    return done->data.result;
}

/* Waits for up to timeout_ms of the handshake_ms that a TLS connection may still take. */
static CURLcode finish_connecting(struct connection *c, uint64_t timeout_ms, uint64_t handshake_ms)
{
    const uint64_t most_ms = MIN(handshake_ms, TLS_CONNECT_TIMEOUT_MS);
    const uint64_t wait_ms = MIN(timeout_ms, most_ms);
    const CURLcode code = perform(c, clock_now_ms() + wait_ms);

    c->handshake_ms = 0;
    if (c->keeps_certificate) {
        read_certificates(c);
    }
    if (code == CURLE_AGAIN) {
        if (is_accepted(c)) {
            c->accepted = true;
            c->handshake_ms = handshake_ms - wait_ms;
        }
        (void)snprintf(c->error, sizeof(c->error), "connection timeout");
        return CURLE_OPERATION_TIMEDOUT;
    }
    if (code == CURLE_PEER_FAILED_VERIFICATION) {
        explain_period(c);
    }
    if (code != CURLE_OK) {
        return code;
    }
    return take_socket(c);
}

/* Connects to one address. */
static CURLcode connect_once(struct connection *c, const char *endpoint, uint64_t timeout_ms)
{
    struct curl_slist *address = NULL;
    CURLcode code = CURLE_OUT_OF_MEMORY;

    if (c->host != NULL) {
        address = redirect(c);
    }
    connection_close(c);
    c->error[0] = '\0';
    c->endpoint = strdup(endpoint);
    c->curl = curl_easy_init();
    if (c->endpoint != NULL && c->curl != NULL && (c->host == NULL || address != NULL) &&
        curl_easy_setopt(c->curl, CURLOPT_CONNECT_TO, address) == CURLE_OK &&
        set_options(c, endpoint, timeout_ms)) {
        c->multi = new_multi();
    }
    if (c->multi != NULL && curl_multi_add_handle(c->multi, c->curl) == CURLM_OK) {
        const uint64_t attempts = c->alarm != NULL ? HANDSHAKE_ATTEMPTS_N : 1;

        code = finish_connecting(c, timeout_ms, attempts * TLS_CONNECT_TIMEOUT_MS);
    }
    if (c->curl != NULL) {
        (void)curl_easy_setopt(c->curl, CURLOPT_CONNECT_TO, NULL);
    }
    curl_slist_free_all(address);
    return code;
}

/* Takes the reference to `host`, which may be NULL. */
static void set_target(struct connection *c, struct host *host)
{
    host_release(c->target);
    c->target = host;
    c->host = host != NULL ? host->resolver : NULL;
}

void connection_share_host(struct connection *c, struct host *host)
{
    if (host != c->target) {
        set_target(c, host_retain(host));
    }
}

/* Waits for the running lookup, but only for a moment if there are addresses from earlier. Returns
 * the number of known addresses. */
static unsigned await_lookup(struct connection *c, struct resolver *host, uint64_t timeout_ms)
{
    uint64_t now_ms = clock_now_ms();
    uint64_t until_ms = now_ms + timeout_ms;

    if (resolver_count(host) > 0) {
        until_ms = now_ms + MIN(timeout_ms, PATIENCE_MS);
    }
    while (!resolver_wait(host, MIN(until_ms - now_ms, STEP_MS)) && !is_interrupted(c)) {
        now_ms = clock_now_ms();
        if (now_ms >= until_ms) {
            break;
        }
    }
    return resolver_count(host);
}

static CURLcode explain_host(struct connection *c)
{
    char why[RESOLVER_WHY_MAX];

    resolver_get_why(c->host, why);
    (void)snprintf(c->error, sizeof(c->error), "the host name is not resolved: %s",
                   why[0] != '\0' ? why : "no name server answered in time");
    return CURLE_COULDNT_RESOLVE_HOST;
}

/* The addresses for one connection. They are copies, because other threads change their order. */
struct dial {
    struct sockaddr_storage at[2 * RESOLVER_ADDRESSES_MAX]; /* from before and after a lookup */
    unsigned count, tried;
    uint64_t until_ms;
    CURLcode code; /* the result of the last address */
};

/* Returns the index of the address, or `count` if it is missing. */
static unsigned find_address(const struct sockaddr_storage *all, unsigned count,
                             const struct sockaddr_storage *address)
{
    unsigned i = 0;

    while (i < count && memcmp(&all[i], address, sizeof(*address)) != 0) {
        i++;
    }
    return i;
}

/* Adds the known addresses that `d` lacks, beginning where the hint says. */
static void add_addresses(struct connection *c, struct dial *d)
{
    struct sockaddr_storage known[RESOLVER_ADDRESSES_MAX];
    unsigned count = 0;
    unsigned first;

    while (count < RESOLVER_ADDRESSES_MAX && resolver_get(c->host, count, &known[count])) {
        count++;
    }
    first = find_address(known, count, &c->hint);
    if (first < count && c->skips_hint) {
        first++;
    }
    c->hint.ss_family = 0;
    for (unsigned i = 0; i < count; i++) {
        const struct sockaddr_storage *address = &known[(first + i) % count];

        if (find_address(d->at, d->count, address) == d->count) {
            d->at[d->count++] = *address;
        }
    }
}

/* Tries the known addresses that `d` has not tried. Each gets its part of the time. Returns false
 * if all have failed. */
static bool try_addresses(struct connection *c, const char *endpoint, struct dial *d)
{
    add_addresses(c, d);
    for (; d->tried < d->count; d->tried++) {
        const uint64_t now_ms = clock_now_ms();

        if (now_ms >= d->until_ms) {
            return false;
        }
        c->to = d->at[d->tried];
        d->code = connect_once(c, endpoint, (d->until_ms - now_ms) / (d->count - d->tried) + 1);
        if (d->code == CURLE_OK) {
            return true;
        }
        resolver_avoid(c->host, &c->to);
        if (d->code == CURLE_ABORTED_BY_CALLBACK) {
            return false;
        }
    }
    return false;
}

/* Looks the host up while it tries the known addresses. If they fail, the host may have moved. */
static CURLcode connect_any(struct connection *c, const char *endpoint, uint64_t timeout_ms)
{
    struct dial d = {.until_ms = clock_now_ms() + timeout_ms, .code = CURLE_OPERATION_TIMEDOUT};
    uint64_t now_ms;

    resolver_ask(c->host);
    if (try_addresses(c, endpoint, &d) || d.code == CURLE_ABORTED_BY_CALLBACK) {
        return d.code;
    }
    now_ms = clock_now_ms();
    if (await_lookup(c, c->host, d.until_ms - MIN(now_ms, d.until_ms)) == 0) {
        return explain_host(c);
    }
    (void)try_addresses(c, endpoint, &d);
    return d.code;
}

static CURLcode connect_endpoint(struct connection *c, const char *endpoint, uint64_t timeout_ms)
{
    if (c->handshake_ms != 0 && strcmp(c->endpoint, endpoint) == 0) {
        const uint64_t begun_ms = clock_now_ms();
        const CURLcode code = finish_connecting(c, timeout_ms, c->handshake_ms);
        const uint64_t spent_ms = clock_now_ms() - begun_ms;

        if (code == CURLE_OK || c->handshake_ms != 0 || spent_ms >= timeout_ms) {
            return code;
        }
        timeout_ms -= spent_ms;
    }
    connection_close(c);
    c->accepted = false;
    if (c->host != NULL) {
        return connect_any(c, endpoint, timeout_ms);
    }
    return connect_once(c, endpoint, timeout_ms);
}

bool connection_open(struct connection *c, const char *endpoint, uint64_t timeout_ms)
{
    CURLcode code;

    c->error[0] = '\0';
    c->guarded = false;
    c->tried = false;
    c->starved = false;
    c->accepted = false;
    c->certificate_end = 0;
    c->block_ms = 0;
    c->is_tls = strncmp(endpoint, "https:", 6) == 0;
    if (c->target == NULL || strcmp(c->target->url, endpoint) != 0) {
        set_target(c, host_new(endpoint));
    }
    code = connect_endpoint(c, endpoint, timeout_ms);
    c->untrusted = is_trouble_with_tls(code);
    c->guarded = c->guarded && !c->tried;
    if (code != CURLE_OK) {
        if (c->guarded) {
            (void)snprintf(c->error, sizeof(c->error), "%s", CHANNEL_GUARDED);
        } else if (c->error[0] == '\0') {
            (void)snprintf(c->error, sizeof(c->error), "%s", curl_easy_strerror(code));
        }
        if (c->handshake_ms == 0) {
            connection_close(c);
        }
    }
    c->starved |= code == CURLE_OUT_OF_MEMORY;
    /* libcurl does not tell whether it lacked a descriptor for these files. */
    c->starved |= code == CURLE_SSL_CACERT_BADFILE || code == CURLE_SSL_CERTPROBLEM;
    c->unresolved = code == CURLE_COULDNT_RESOLVE_HOST;
    c->stalled = code == CURLE_OPERATION_TIMEDOUT && c->accepted;
    return code == CURLE_OK;
}

void connection_avoid(struct connection *c)
{
    if (c->host != NULL && resolver_count(c->host) > 1) {
        resolver_avoid(c->host, &c->to);
        connection_close(c);
    }
}

unsigned connection_addresses(struct connection *c, const struct host *host, uint64_t timeout_ms)
{
    if (host->resolver != NULL && resolver_count(host->resolver) == 0) {
        resolver_ask(host->resolver);
        (void)await_lookup(c, host->resolver, timeout_ms);
    }
    return host_addresses(host);
}

/* --- Bytes ------------------------------------------------------------------------------ */

static ssize_t judge(CURLcode code, size_t n)
{
    if (code == CURLE_OK) {
        return (ssize_t)n;
    }
    return code == CURLE_AGAIN ? CONNECTION_LATER : CONNECTION_BROKEN;
}

static ssize_t judge_plain(ssize_t n)
{
    if (n >= 0) {
        return n;
    }
    if (errno == EAGAIN || errno == EINTR) {
        return CONNECTION_LATER;
    }
    return CONNECTION_BROKEN;
}

ssize_t connection_send(struct connection *c, const char *bytes, size_t n)
{
    size_t sent = 0;
    CURLcode code;

    if (!c->is_tls) {
        return judge_plain(send(c->fd, bytes, n, MSG_DONTWAIT | MSG_NOSIGNAL));
    }
    code = curl_easy_send(c->curl, bytes, MIN(n, RECORD_MAX), &sent);
    return judge(code, sent);
}

static ssize_t receive_now(struct connection *c, char *ret_bytes, size_t size)
{
    size_t n = 0;
    CURLcode code;

    if (!c->is_tls) {
        return judge_plain(recv(c->fd, ret_bytes, size, MSG_DONTWAIT));
    }
    code = curl_easy_recv(c->curl, ret_bytes, size, &n);
    return judge(code, n);
}

/*
 * Waits with the timeout of the socket, because poll() takes a tenth of the time of a short
 * request. This timeout may be late by an eighth, and changing it takes a system call. So it is a
 * power of two, which rarely changes, and at most half of timeout_ms; the caller waits again for
 * the rest.
 */
static ssize_t receive_blocking(struct connection *c, char *ret_bytes, size_t size,
                                uint64_t timeout_ms)
{
    uint64_t ms = BLOCK_MIN_MS;

    while (ms * 4 <= timeout_ms) {
        ms *= 2;
    }
    if (ms != c->block_ms) {
        struct timeval t = {.tv_sec = (time_t)(ms / 1000),
                            .tv_usec = (suseconds_t)(ms % 1000 * 1000)};

        if (setsockopt(c->fd, SOL_SOCKET, SO_RCVTIMEO, &t, sizeof(t)) != 0) {
            return CONNECTION_BROKEN;
        }
        c->block_ms = ms;
    }
    return judge_plain(recv(c->fd, ret_bytes, size, 0));
}

static void wait_for(const struct connection *c, short events, uint64_t timeout_ms)
{
    struct pollfd wanted = {.fd = c->fd, .events = events};

    (void)poll(&wanted, 1, (int)MIN(timeout_ms, INT_MAX));
}

ssize_t connection_receive(struct connection *c, char *ret_bytes, size_t size, uint64_t timeout_ms)
{
    ssize_t n;

    if (!c->is_tls && timeout_ms >= 2 * BLOCK_MIN_MS) {
        return receive_blocking(c, ret_bytes, size, timeout_ms);
    }
    n = receive_now(c, ret_bytes, size);
    if (n == CONNECTION_LATER && timeout_ms > 0) {
        wait_for(c, POLLIN, timeout_ms);
        n = receive_now(c, ret_bytes, size);
    }
    return n;
}

void connection_wait(const struct connection *c, uint64_t timeout_ms)
{
    wait_for(c, POLLIN | POLLOUT, timeout_ms);
}

bool connection_is_idle(struct connection *c, const char *endpoint, uint64_t now_ms)
{
    uint64_t rest_ms = now_ms - c->used_ms;
    char byte;

    c->used_ms = now_ms;
    if (c->handshake_ms != 0) {
        return false;
    }
    return c->curl != NULL && strcmp(c->endpoint, endpoint) == 0 && rest_ms < REST_MAX_MS &&
           receive_now(c, &byte, 1) == CONNECTION_LATER;
}
