#include "peer/peer_tls.h"

#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/check.h"
#include "base/decimal.h"
#include "base/file.h"
#include "base/issuer.h"
#include "base/mem.h"
#include "peer/peer_tls_internal.h"

enum { CHAIN_MAX = 8 }; /* certificates in a chain */

/* The fastest secure cipher comes first, because replicas usually share a data centre. */
#define PRIORITIES                                                                                 \
    "NORMAL:-VERS-ALL:+VERS-TLS1.3:-CIPHER-ALL:+AES-128-GCM:+AES-256-GCM:+CHACHA20-POLY1305"

/* --- Certificates ------------------------------------------------------------ */

static void make_prefix(const char *cluster_name, char ret_prefix[URI_MAX])
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._~";
    struct buf b;

    buf_init(&b, URI_MAX - 1);
    buf_put_string(&b, "spiffe://callsign/");
    for (const char *at = cluster_name; *at != '\0'; at++) {
        if (strchr(plain, *at) != NULL) {
            buf_put_char(&b, *at);
        } else {
            buf_printf(&b, "%%%02X", (unsigned char)*at);
        }
    }
    buf_put_string(&b, "/replica/");
    CHECK(!b.overflow);
    memcpy(ret_prefix, b.data, b.len);
    ret_prefix[b.len] = '\0';
    buf_fini(&b);
}

/* The id after the prefix; 0 if the URI is not one of this cluster. */
static uint64_t id_in(const struct peertls *t, const char *uri)
{
    size_t len = strlen(t->prefix);
    uint64_t id = 0;

    if (strncmp(uri, t->prefix, len) != 0 || !decimal_parse(uri + len, strlen(uri + len), &id)) {
        return 0;
    }
    return id;
}

/* The replica that a certificate names; 0 if it names none or several. */
static uint64_t named_by(const struct peertls *t, gnutls_x509_crt_t cert)
{
    uint64_t id = 0;
    int type = 0;

    for (unsigned i = 0; type != GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE; i++) {
        char uri[URI_MAX];
        size_t size = sizeof uri;

        type = gnutls_x509_crt_get_subject_alt_name(cert, i, uri, &size, NULL);
        if (type < 0 && type != GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE) {
            return 0; /* the name is too long or damaged */
        }
        if (type != GNUTLS_SAN_URI) {
            continue;
        }
        if (id != 0 || size >= sizeof uri || strlen(uri) != size) {
            return 0;
        }
        id = id_in(t, uri);
        if (id == 0) {
            return 0;
        }
    }
    return id;
}

const char peertls_wrong_dates[] =
    "the certificate is not valid at this time: check its dates, and the clocks";

/* The first fault in `status`. The signer comes first, because the other faults do not matter if it
 * is unknown. Another CA of the same name gives SIGNATURE_FAILURE. */
static const char *fault_in(unsigned status)
{
    static const struct {
        unsigned bits;
        const char *text;
    } faults[] = {
        {GNUTLS_CERT_SIGNER_NOT_FOUND | GNUTLS_CERT_SIGNATURE_FAILURE,
         "the certificate is not signed by a CA in --peer-ca"},
        {GNUTLS_CERT_SIGNER_NOT_CA | GNUTLS_CERT_SIGNER_CONSTRAINTS_FAILURE,
         "the certificate is signed by an issuer that may not sign it"},
        {GNUTLS_CERT_INSECURE_ALGORITHM,
         "the certificate or a CA has a weak signature or key, such as SHA-1"},
        {GNUTLS_CERT_EXPIRED | GNUTLS_CERT_NOT_ACTIVATED, peertls_wrong_dates},
        {GNUTLS_CERT_PURPOSE_MISMATCH, "the certificate is not valid for this purpose"},
    };

    for (unsigned i = 0; i < sizeof faults / sizeof faults[0]; i++) {
        if ((status & faults[i].bits) != 0) {
            return faults[i].text;
        }
    }
    return "the certificate is not valid";
}

uint64_t peertls_verify(const struct peertls *t, const gnutls_datum_t *raw, unsigned count,
                        const char *purpose, const char **ret_why)
{
    gnutls_typed_vdata_st data = {.type = GNUTLS_DT_KEY_PURPOSE_OID};
    gnutls_x509_crt_t certs[CHAIN_MAX];
    unsigned imported = 0, status = 0;
    uint64_t id = 0;
    int rv;

    *ret_why = "the certificate is malformed";
    data.data = (unsigned char *)(uintptr_t)purpose;
    for (; imported < count && imported < CHAIN_MAX; imported++) {
        rv = gnutls_x509_crt_init(&certs[imported]);
        CHECK(rv == 0);
        if (gnutls_x509_crt_import(certs[imported], &raw[imported], GNUTLS_X509_FMT_DER) < 0) {
            gnutls_x509_crt_deinit(certs[imported]);
            break;
        }
    }
    if (count > 0 && imported == count &&
        gnutls_x509_trust_list_verify_crt2(t->trusted, certs, count, &data, 1, t->verify_flags,
                                           &status, NULL) == 0) {
        if (status != 0) {
            *ret_why = fault_in(status);
        } else {
            id = named_by(t, certs[0]);
            *ret_why = "the certificate names no replica of this cluster";
        }
    }
    while (imported > 0) {
        gnutls_x509_crt_deinit(certs[--imported]);
    }
    return id;
}

/* --- Loading ------------------------------------------------------------------ */

static enum err fail(const char *path, const char *why, char *errmsg, size_t errmsg_len)
{
    (void)snprintf(errmsg, errmsg_len, "%s: %s", path, why);
    return ERR_CONFIG;
}

static gnutls_datum_t datum(const struct file_content *f)
{
    return (gnutls_datum_t){(unsigned char *)f->bytes, (unsigned)f->len};
}

/* Appends to the error message why the certificate file is treated as a secret. */
static void explain_one_file(char *errmsg, size_t errmsg_len)
{
    size_t len = strlen(errmsg);

    (void)snprintf(errmsg + len, errmsg_len - len,
                   "; without --peer-key, this file must also contain the private key");
}

static enum err load_pair(struct peertls *t, const struct peertls_files *files, char *errmsg,
                          size_t errmsg_len)
{
    const char *key_path = files->key != NULL ? files->key : files->cert;
    struct file_content cert, key;
    enum err e = file_read(files->cert, false, &cert, errmsg, errmsg_len);

    if (e != ERR_OK) {
        return e;
    }
    e = file_read(key_path, true, &key, errmsg, errmsg_len);
    if (e == ERR_OK) {
        gnutls_datum_t cert_pem = datum(&cert), key_pem = datum(&key);
        int rv = gnutls_certificate_set_x509_key_mem(t->credentials, &cert_pem, &key_pem,
                                                     GNUTLS_X509_FMT_PEM);

        if (rv < 0) {
            (void)snprintf(errmsg, errmsg_len, "%s, %s: %s", files->cert, key_path,
                           gnutls_strerror(rv));
            e = ERR_CONFIG;
        }
        file_free(&key);
    }
    if (e != ERR_OK && files->key == NULL) {
        explain_one_file(errmsg, errmsg_len);
    }
    file_free(&cert);
    return e;
}

static enum err load_ca(struct peertls *t, const char *path, char *errmsg, size_t errmsg_len)
{
    struct file_content f;
    gnutls_datum_t pem;
    enum err e = file_read(path, false, &f, errmsg, errmsg_len);
    int rv;

    if (e != ERR_OK) {
        return e;
    }
    pem = datum(&f);
    rv = gnutls_x509_trust_list_add_trust_mem(t->trusted, &pem, NULL, GNUTLS_X509_FMT_PEM, 0, 0);
    file_free(&f);
    if (rv <= 0) {
        return fail(path, "holds no CA certificate", errmsg, errmsg_len);
    }
    return ERR_OK;
}

/* Returns when the chain expires: when any of its certificates does, or the last trusted CA that
 * signs it, whichever is earlier. */
static int64_t find_chain_end(const struct peertls *t, const gnutls_x509_crt_t *chain,
                              unsigned count)
{
    int64_t end = issuer_expiry(t->trusted, chain[count - 1]);

    for (unsigned i = 0; i < count; i++) {
        const int64_t own = gnutls_x509_crt_get_expiration_time(chain[i]);

        if (end == 0 || own < end) {
            end = own;
        }
    }
    return end;
}

/* Checks this replica's certificate in the same way as the other replicas will. One that is not
 * valid yet is accepted: the clock may not be set yet, see peertls_is_early(). */
static enum err check_own(struct peertls *t, const char *path, char *errmsg, size_t errmsg_len)
{
    const unsigned verify_flags = t->verify_flags;
    gnutls_x509_crt_t *chain = NULL;
    gnutls_datum_t raw[CHAIN_MAX] = {{NULL, 0}};
    unsigned count = 0;
    const char *why = "holds too many certificates";
    uint64_t as_client = 0, as_server = 0;
    int rv;

    rv = gnutls_certificate_get_x509_crt(t->credentials, 0, &chain, &count);
    CHECK(rv == 0);
    if (count <= CHAIN_MAX) {
        for (unsigned i = 0; i < count; i++) {
            rv = gnutls_x509_crt_export2(chain[i], GNUTLS_X509_FMT_DER, &raw[i]);
            CHECK(rv == 0);
        }
        t->not_before = gnutls_x509_crt_get_activation_time(chain[0]);
        t->not_after = find_chain_end(t, chain, count);
        if (peertls_is_early(t)) {
            t->verify_flags |= GNUTLS_VERIFY_DISABLE_TIME_CHECKS;
        }
        as_client = peertls_verify(t, raw, count, GNUTLS_KP_TLS_WWW_CLIENT, &why);
        if (as_client != 0) {
            as_server = peertls_verify(t, raw, count, GNUTLS_KP_TLS_WWW_SERVER, &why);
        }
    }
    t->verify_flags = verify_flags;
    for (unsigned i = 0; i < count; i++) {
        if (i < CHAIN_MAX) {
            gnutls_free(raw[i].data);
        }
        gnutls_x509_crt_deinit(chain[i]);
    }
    gnutls_free(chain);
    if (as_client == t->id && as_server == t->id) {
        return ERR_OK;
    }
    if (as_server != 0) {
        why = "the certificate is another replica's";
    }
    (void)snprintf(errmsg, errmsg_len,
                   "%s: %s; this replica needs a certificate that says URI:%s%" PRIu64, path, why,
                   t->prefix, t->id);
    return ERR_CONFIG;
}

enum err peertls_load(const struct peertls_files *files, char *errmsg, size_t errmsg_len,
                      struct peertls **ret_tls)
{
    struct peertls *t = mem_zalloc(1, sizeof *t);
    enum err e;
    int rv;

    if (gnutls_priority_init(&t->priorities, PRIORITIES, NULL) != 0) {
        free(t);
        return fail("TLS 1.3, which the links need",
                    "the system's policy for GnuTLS does not permit it; see "
                    "/etc/gnutls/config and GNUTLS_SYSTEM_PRIORITY_FILE",
                    errmsg, errmsg_len);
    }
    t->holders = 1;
    t->id = files->id;
    t->verify_flags = files->ignores_dates ? GNUTLS_VERIFY_DISABLE_TIME_CHECKS : 0;
    make_prefix(files->cluster_name, t->prefix);
    rv = gnutls_certificate_allocate_credentials(&t->credentials);
    CHECK(rv == 0);
    rv = gnutls_x509_trust_list_init(&t->trusted, 0);
    CHECK(rv == 0);
    gnutls_certificate_set_flags(t->credentials, GNUTLS_CERTIFICATE_API_V2);
    e = load_pair(t, files, errmsg, errmsg_len);
    if (e == ERR_OK) {
        e = load_ca(t, files->ca, errmsg, errmsg_len);
    }
    if (e == ERR_OK) {
        e = check_own(t, files->cert, errmsg, errmsg_len);
    }
    if (e != ERR_OK) {
        peertls_release(t);
        return e;
    }
    *ret_tls = t;
    return ERR_OK;
}

struct peertls *peertls_hold(struct peertls *t)
{
    if (t != NULL) {
        t->holders++;
    }
    return t;
}

void peertls_release(struct peertls *t)
{
    if (t == NULL) {
        return;
    }
    t->holders--;
    if (t->holders > 0) {
        return;
    }
    gnutls_x509_trust_list_deinit(t->trusted, 1);
    gnutls_certificate_free_credentials(t->credentials);
    gnutls_priority_deinit(t->priorities);
    free(t);
}

int64_t peertls_not_after(const struct peertls *t)
{
    return t->not_after;
}

bool peertls_is_early(const struct peertls *t)
{
    return t->not_before > time(NULL);
}
