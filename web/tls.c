/* The command links this file too, so it cannot use mem.h: there, that belongs to local mode. */
#include "web/tls.h"

#include <gnutls/crypto.h>
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <time.h>

#include "base/check.h"
#include "base/file.h"

enum { TICKET_KEY_BYTES = 64, TICKET_LIFE_S = 3600 };

struct tls_identity {
    struct tls_identity *next; /* the identity that was retired before this one */
    uint64_t retired_ms;
    int64_t not_before, not_after; /* the validity period of the first certificate */
    int64_t chain_end;
    bool is_weak; /* signed with an algorithm that clients refuse */
    gnutls_privkey_t key;
    unsigned char ticket_key[TICKET_KEY_BYTES];
    unsigned chain_len;
    gnutls_pcert_st chain[TLS_CHAIN_MAX];
};

/* The store of this thread. It is thread-local because libmicrohttpd passes no user data to the
 * certificate callback. */
static _Thread_local struct tls_store *entered;

static enum err fail(const char *path, const char *what, int rv, char *errmsg, size_t errmsg_len)
{
    (void)snprintf(errmsg, errmsg_len, "%s: %s: %s", path, what, gnutls_strerror(rv));
    return ERR_CONFIG;
}

/* --- Loading ---------------------------------------------------------------- */

static gnutls_datum_t datum(const struct file_content *f)
{
    return (gnutls_datum_t){(unsigned char *)f->bytes, (unsigned)f->len};
}

/* Whether clients refuse the signature algorithm of the certificate. They do not check the
 * signature of a self-signed certificate. */
static bool is_weak(gnutls_x509_crt_t cert)
{
    int algorithm = gnutls_x509_crt_get_signature_algorithm(cert);

    return algorithm >= 0 && gnutls_x509_crt_check_issuer(cert, cert) == 0 &&
           gnutls_sign_is_secure2((gnutls_sign_algorithm_t)algorithm,
                                  GNUTLS_SIGN_FLAG_SECURE_FOR_CERTS) == 0;
}

static enum err load_chain(struct tls_identity *id, const char *path, char *errmsg,
                           size_t errmsg_len)
{
    gnutls_x509_crt_t certs[TLS_CHAIN_MAX];
    unsigned count = TLS_CHAIN_MAX;
    struct file_content f;
    enum err err = file_read(path, false, &f, errmsg, errmsg_len);
    gnutls_datum_t pem = {NULL, 0};
    int rv;

    if (err != ERR_OK) {
        return err;
    }
    pem = datum(&f);
    rv = gnutls_x509_crt_list_import(certs, &count, &pem, GNUTLS_X509_FMT_PEM,
                                     GNUTLS_X509_CRT_LIST_IMPORT_FAIL_IF_EXCEED);
    file_free(&f);
    if (rv < 0) {
        return fail(path, "no certificate", rv, errmsg, errmsg_len);
    }
    id->not_before = gnutls_x509_crt_get_activation_time(certs[0]);
    id->not_after = gnutls_x509_crt_get_expiration_time(certs[0]);
    id->is_weak = is_weak(certs[0]);
    id->chain_end = id->not_after;
    for (unsigned i = 0; i < count; i++) {
        const int64_t end = gnutls_x509_crt_get_expiration_time(certs[i]);

        id->chain_end = MIN(end, id->chain_end);
        if (rv >= 0) {
            rv = gnutls_pcert_import_x509(&id->chain[i], certs[i], 0);
        }
        if (rv >= 0) {
            id->chain_len++;
        }
        gnutls_x509_crt_deinit(certs[i]);
    }
    if (rv < 0) {
        return fail(path, "no certificate", rv, errmsg, errmsg_len);
    }
    return ERR_OK;
}

/* The key belongs to the first certificate if they have the same key id. */
static enum err check_pair(const struct tls_identity *id, const char *path, char *errmsg,
                           size_t errmsg_len)
{
    unsigned char of_cert[64], of_key[64];
    size_t cert_len = sizeof of_cert, key_len = sizeof of_key;
    gnutls_pubkey_t public;
    int rv;

    rv = gnutls_pubkey_init(&public);
    CHECK(rv == 0);
    rv = gnutls_pubkey_import_privkey(public, id->key, 0, 0);
    if (rv == 0) {
        rv = gnutls_pubkey_get_key_id(public, GNUTLS_KEYID_USE_SHA256, of_key, &key_len);
    }
    if (rv == 0) {
        rv = gnutls_pubkey_get_key_id(id->chain[0].pubkey, GNUTLS_KEYID_USE_SHA256, of_cert,
                                      &cert_len);
    }
    gnutls_pubkey_deinit(public);
    if (rv == 0 && (cert_len != key_len || gnutls_memcmp(of_cert, of_key, key_len) != 0)) {
        rv = GNUTLS_E_CERTIFICATE_KEY_MISMATCH;
    }
    if (rv < 0) {
        return fail(path, "the key", rv, errmsg, errmsg_len);
    }
    return ERR_OK;
}

static enum err load_key(struct tls_identity *id, const char *path, char *errmsg, size_t errmsg_len)
{
    struct file_content f;
    enum err err = file_read(path, true, &f, errmsg, errmsg_len);
    gnutls_datum_t pem = {NULL, 0};
    int rv;

    if (err != ERR_OK) {
        return err;
    }
    pem = datum(&f);
    rv = gnutls_privkey_init(&id->key);
    CHECK(rv == 0);
    rv = gnutls_privkey_import_x509_raw(id->key, &pem, GNUTLS_X509_FMT_PEM, NULL, 0);
    file_free(&f);
    if (rv < 0) {
        return fail(path, "no private key", rv, errmsg, errmsg_len);
    }
    return check_pair(id, path, errmsg, errmsg_len);
}

static unsigned char ticket_secret[TICKET_KEY_BYTES];

static void draw_ticket_secret(void)
{
    const int rv = gnutls_rnd(GNUTLS_RND_KEY, ticket_secret, sizeof ticket_secret);

    CHECK(rv == 0);
}

/* Derives the key for session tickets. All threads get the same key for a certificate, and no other
 * process does. */
static void derive_ticket_key(struct tls_identity *id)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;
    int rv;

    rv = pthread_once(&once, draw_ticket_secret);
    CHECK(rv == 0);
    rv = gnutls_hmac_fast(GNUTLS_MAC_SHA512, ticket_secret, sizeof ticket_secret,
                          id->chain[0].cert.data, id->chain[0].cert.size, id->ticket_key);
    CHECK(rv == 0);
}

/* Explains why the certificate file was read as a secret key file. */
static void explain_one_file(char *errmsg, size_t errmsg_len)
{
    size_t len = strlen(errmsg);

    (void)snprintf(errmsg + len, errmsg_len - len,
                   "; without --http-key, this file must also contain the private key");
}

enum err tls_load(const char *cert_file, const char *key_file, char *errmsg, size_t errmsg_len,
                  struct tls_identity **ret_identity)
{
    struct tls_identity *id = calloc(1, sizeof *id);
    enum err err;

    CHECK(id != NULL);
    err = load_chain(id, cert_file, errmsg, errmsg_len);
    if (err == ERR_OK) {
        err = load_key(id, key_file != NULL ? key_file : cert_file, errmsg, errmsg_len);
        if (err != ERR_OK && key_file == NULL) {
            explain_one_file(errmsg, errmsg_len);
        }
    }
    if (err != ERR_OK) {
        tls_free(id);
        return err;
    }
    derive_ticket_key(id);
    *ret_identity = id;
    return ERR_OK;
}

void tls_free(struct tls_identity *identity)
{
    if (identity == NULL) {
        return;
    }
    for (unsigned i = 0; i < identity->chain_len; i++) {
        gnutls_pcert_deinit(&identity->chain[i]);
    }
    if (identity->key != NULL) {
        gnutls_privkey_deinit(identity->key);
    }
    gnutls_memset(identity->ticket_key, 0, sizeof identity->ticket_key);
    free(identity);
}

int64_t tls_not_after(const struct tls_identity *identity)
{
    return identity->chain_end;
}

const char *tls_fault(const struct tls_identity *identity)
{
    int64_t now_s = time(NULL);

    if (identity == NULL) {
        return NULL;
    }
    if (now_s < identity->not_before || identity->not_after < now_s) {
        return "the certificate for HTTPS is not valid at this time: check its dates, and the "
               "clock";
    }
    if (identity->is_weak) {
        return "the certificate for HTTPS has a weak signature, such as SHA-1";
    }
    return NULL;
}

enum err tls_check_policy(char *errmsg, size_t errmsg_len)
{
    gnutls_priority_t priorities;

    if (gnutls_priority_init(&priorities, TLS_PRIORITIES, NULL) != 0) {
        (void)snprintf(errmsg, errmsg_len,
                       "HTTPS needs TLS 1.3 or 1.2, and the system's policy for GnuTLS permits "
                       "neither; see /etc/gnutls/config and GNUTLS_SYSTEM_PRIORITY_FILE");
        return ERR_CONFIG;
    }
    gnutls_priority_deinit(priorities);
    return ERR_OK;
}

/* --- Presenting the certificate --------------------------------------------- */

enum err tls_store_judge(const struct tls_store *s, const struct tls_identity *identity,
                         char *errmsg, size_t errmsg_len)
{
    const char *fault = tls_fault(identity);

    if (fault == NULL || s->current == NULL || tls_fault(s->current) != NULL) {
        return ERR_OK;
    }
    (void)snprintf(errmsg, errmsg_len, "%s", fault);
    return ERR_CONFIG;
}

void tls_store_replace(struct tls_store *s, struct tls_identity *identity, uint64_t now_ms)
{
    if (s->current != NULL) {
        s->current->retired_ms = now_ms;
        s->current->next = s->retired;
        s->retired = s->current;
    }
    s->current = identity;
}

void tls_store_sweep(struct tls_store *s, uint64_t now_ms)
{
    struct tls_identity **at = &s->retired;

    while (*at != NULL) {
        struct tls_identity *old = *at;

        if (now_ms - old->retired_ms > TLS_RETIRED_MS) {
            *at = old->next;
            tls_free(old);
        } else {
            at = &old->next;
        }
    }
}

void tls_store_fini(struct tls_store *s)
{
    while (s->retired != NULL) {
        struct tls_identity *old = s->retired;

        s->retired = old->next;
        tls_free(old);
    }
    tls_free(s->current);
    s->current = NULL;
}

void tls_store_enter(struct tls_store *s)
{
    entered = s;
}

void tls_allow_resumption(gnutls_session_t session)
{
    /* A client would not notice in a resumed session that the certificate has expired. */
    if (entered != NULL && entered->current != NULL && time(NULL) < entered->current->chain_end) {
        gnutls_db_set_cache_expiration(session, TICKET_LIFE_S);
        (void)gnutls_session_ticket_enable_server(
            session, &(gnutls_datum_t){entered->current->ticket_key, TICKET_KEY_BYTES});
    }
}

int tls_on_certificate(gnutls_session_t session, const gnutls_datum_t *issuers, int issuers_count,
                       const gnutls_pk_algorithm_t *algorithms, int algorithms_count,
                       gnutls_pcert_st **ret_chain, unsigned *ret_chain_len,
                       gnutls_privkey_t *ret_key)
{
    (void)session;
    (void)issuers;
    (void)issuers_count;
    (void)algorithms;
    (void)algorithms_count;
    if (entered == NULL || entered->current == NULL) {
        return -1;
    }
    *ret_chain = entered->current->chain;
    *ret_chain_len = entered->current->chain_len;
    *ret_key = entered->current->key;
    return 0;
}
