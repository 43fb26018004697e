#include "consul/front/front_secrets.h"

#include <libgen.h>
#include <limits.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "client/c/token_file.h"
#include "consul/config.h"
#include "consul/store/cache.h"
#include "consul/store/pair.h"
#include "consul/task/monitor.h"
#include "consul/task/task.h"
#include "web/tls.h"

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static bool has_secret;
static uint8_t secret_digest[PAIR_DIGEST_SIZE];
static struct tls_store certificates;

static void load_secret(struct task *t, const char *path)
{
    char secret[TOKEN_FILE_MAX];
    struct stat status;
    const char *why;

    /* A pipe has its secret only once, and a second read could block forever. */
    if (has_secret && stat(path, &status) == 0 && !S_ISREG(status.st_mode)) {
        return;
    }
    why = token_file_read(path, secret);
    if (why != NULL) {
        (void)task_fail(t, 400, "--secret-file %s: %s", path, why);
        return;
    }
    has_secret = true;
    (void)pthread_mutex_lock(&lock);
    cache_digest(secret, strlen(secret), secret_digest);
    (void)pthread_mutex_unlock(&lock);
}

static void load_certificate(struct task *t, const struct consul_config *config)
{
    struct tls_identity *identity = NULL;
    char why[LOG_LINE_MAX];
    enum err err = tls_check_policy(why, sizeof(why));

    if (err == ERR_OK) {
        err = tls_load(config->http_cert, config->http_key, why, sizeof(why), &identity);
    }
    if (err == ERR_OK) {
        err = tls_store_judge(&certificates, identity, why, sizeof(why));
    }
    if (err != ERR_OK) {
        tls_free(identity);
        (void)task_fail(t, 400, "--http-cert: %s", why);
        return;
    }
    if (tls_fault(identity) != NULL) {
        log_event(LOG_WARN, "https_certificate", "why=%s", LOG_Q(tls_fault(identity)));
    }
    monitor_set(MONITOR_CERTIFICATE_EXPIRY, (uint64_t)tls_not_after(identity));
    (void)pthread_mutex_lock(&lock);
    tls_store_replace(&certificates, identity, 0);
    (void)pthread_mutex_unlock(&lock);
}

bool front_secrets_load(struct task *t, const struct consul_config *config)
{
    if (config->secret_file != NULL) {
        load_secret(t, config->secret_file);
    }
    if (config->http_cert != NULL) {
        load_certificate(t, config);
    }
    return !t->failed;
}

static bool is_credential(const char *path)
{
    const char *credentials = getenv("CREDENTIALS_DIRECTORY");
    char resolved[PATH_MAX];

    if (path == NULL || credentials == NULL || realpath(path, resolved) == NULL) {
        return false;
    }
    return strcmp(dirname(resolved), credentials) == 0;
}

const char *front_secrets_find_copy(const struct consul_config *config)
{
    const char *const paths[] = {config->secret_file, config->http_cert, config->http_key};

    for (size_t i = 0; i < sizeof(paths) / sizeof(paths[0]); i++) {
        if (is_credential(paths[i])) {
            return paths[i];
        }
    }
    return NULL;
}

void front_secrets_fini(void)
{
    tls_store_fini(&certificates);
}

/* Compares digests, so that the time reveals nothing about the secret. */
bool front_secrets_match(const char *token)
{
    uint8_t digest[PAIR_DIGEST_SIZE];
    bool matches;

    if (token == NULL) {
        return false;
    }
    cache_digest(token, strlen(token), digest);
    (void)pthread_mutex_lock(&lock);
    matches = memcmp(digest, secret_digest, sizeof(digest)) == 0;
    (void)pthread_mutex_unlock(&lock);
    return matches;
}

int front_secrets_on_certificate(gnutls_session_t session, const gnutls_datum_t *issuers,
                                 int issuers_count, const gnutls_pk_algorithm_t *algorithms,
                                 int algorithms_count, gnutls_pcert_st **ret_chain,
                                 unsigned *ret_chain_len, gnutls_privkey_t *ret_key)
{
    int rv;

    (void)pthread_mutex_lock(&lock);
    tls_store_enter(&certificates);
    rv = tls_on_certificate(session, issuers, issuers_count, algorithms, algorithms_count,
                            ret_chain, ret_chain_len, ret_key);
    (void)pthread_mutex_unlock(&lock);
    return rv;
}
