#include "http/control/sign.h"

#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "http/control/node_name.h"
#include "trust/certify.h"

#define DAY_S INT64_C(86400)

/* A node never renews its certificate, so this limits how long it can run. */
#define NODE_VALID_S (3653 * DAY_S)

enum { KEY_BITS = 256 };

/* The extension that lunatic nodes expect in each other's certificates. It allows all
 * environments. */
#define ENVIRONMENTS_OID "2.5.29.9"
#define ENVIRONMENTS     "{\"allowed_envs\":[],\"is_privileged\":true}"
/* A DER UTF8String: tag, length, text. */
#define ENVIRONMENTS_DER "\x0c\x28" ENVIRONMENTS
_Static_assert(sizeof(ENVIRONMENTS) - 1 == 0x28, "the length in ENVIRONMENTS_DER");

struct sign_authority {
    gnutls_x509_privkey_t key;
    gnutls_x509_crt_t cert;
    char *pem; /* `cert` in PEM */
    uint8_t fingerprint[SIGN_FINGERPRINT_BYTES];
};

/* --- The key ------------------------------------------------------------------ */

size_t sign_make_key(uint8_t ret_key[SIGN_KEY_MAX])
{
    size_t len = SIGN_KEY_MAX;
    gnutls_x509_privkey_t key;
    bool is_made;
    int rv;

    rv = gnutls_x509_privkey_init(&key);
    CHECK(rv == 0);
    is_made = certify_make_key(key);
    CHECK(is_made);
    rv = gnutls_x509_privkey_export_pkcs8(key, GNUTLS_X509_FMT_DER, NULL, GNUTLS_PKCS_PLAIN,
                                          ret_key, &len);
    CHECK(rv == 0);
    gnutls_x509_privkey_deinit(key);
    return len;
}

static bool is_p256(int algorithm, unsigned bits)
{
    return algorithm == GNUTLS_PK_ECDSA && bits == KEY_BITS;
}

static const char *import_key(struct sign_authority *a, const void *bytes, size_t len)
{
    static const char begin[] = "-----BEGIN ";
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)bytes, (unsigned)len};
    bool is_pem = memmem(bytes, len, begin, sizeof(begin) - 1) != NULL;
    size_t fingerprint_len = sizeof(a->fingerprint);
    unsigned bits = 0;
    int algorithm;
    int rv;

    if (gnutls_x509_privkey_import2(a->key, &in, is_pem ? GNUTLS_X509_FMT_PEM : GNUTLS_X509_FMT_DER,
                                    NULL, 0) != 0) {
        return "it is not a private key without a password";
    }
    algorithm = gnutls_x509_privkey_get_pk_algorithm2(a->key, &bits);
    if (!is_p256(algorithm, bits)) {
        return "it is not a P-256 key, which lunatic nodes need";
    }
    rv = gnutls_x509_privkey_get_key_id(a->key, GNUTLS_KEYID_USE_SHA256, a->fingerprint,
                                        &fingerprint_len);
    CHECK(rv == 0);
    return NULL;
}

/* --- Certificates --------------------------------------------------------------- */

/* Signs `cert`. Returns it in PEM, or NULL on failure. */
static char *sign_certificate(const struct sign_authority *a, gnutls_x509_crt_t cert)
{
    gnutls_datum_t out;
    char *pem;

    if (gnutls_x509_crt_sign2(cert, a->cert, a->key, GNUTLS_DIG_SHA256, 0) != 0 ||
        gnutls_x509_crt_export2(cert, GNUTLS_X509_FMT_PEM, &out) != 0) {
        return NULL;
    }
    pem = mem_zalloc(out.size + 1, 1);
    memcpy(pem, out.data, out.size);
    gnutls_free(out.data);
    return pem;
}

static bool set_ca_fields(struct sign_authority *a)
{
    static const char name[] = "callsign nodes"; /* the same on all replicas */

    if (!certify_set_period(a->cert, CERTIFY_NEVER_S)) {
        return false;
    }
    if (gnutls_x509_crt_set_dn_by_oid(a->cert, GNUTLS_OID_X520_COMMON_NAME, 0, name,
                                      sizeof(name) - 1) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_basic_constraints(a->cert, 1, 0) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_key_usage(a->cert, GNUTLS_KEY_KEY_CERT_SIGN | GNUTLS_KEY_CRL_SIGN) !=
        0) {
        return false;
    }
    if (gnutls_x509_crt_set_key(a->cert, a->key) != 0) {
        return false;
    }
    return gnutls_x509_crt_set_subject_key_id(a->cert, a->fingerprint, sizeof(a->fingerprint)) == 0;
}

/* Sets a->pem. Returns the reason for a failure, or NULL. */
static const char *make_ca_certificate(struct sign_authority *a)
{
    if (set_ca_fields(a)) {
        a->pem = sign_certificate(a, a->cert);
    }
    if (a->pem == NULL) {
        return "GnuTLS cannot sign with it";
    }
    return NULL;
}

enum err sign_authority_new(const void *key, size_t key_len, struct sign_authority **ret_authority,
                            const char **ret_why)
{
    struct sign_authority *a = mem_zalloc(1, sizeof(*a));
    const char *why;
    int rv;

    rv = gnutls_x509_privkey_init(&a->key);
    CHECK(rv == 0);
    rv = gnutls_x509_crt_init(&a->cert);
    CHECK(rv == 0);
    why = import_key(a, key, key_len);
    if (why == NULL) {
        why = make_ca_certificate(a);
    }
    if (why != NULL) {
        sign_authority_free(a);
        *ret_why = why;
        return ERR_CONFIG;
    }
    *ret_authority = a;
    return ERR_OK;
}

void sign_authority_free(struct sign_authority *a)
{
    if (a == NULL) {
        return;
    }
    gnutls_x509_crt_deinit(a->cert);
    gnutls_x509_privkey_deinit(a->key);
    free(a->pem);
    free(a);
}

const uint8_t *sign_fingerprint(const struct sign_authority *a)
{
    return a->fingerprint;
}

const char *sign_ca_certificate(const struct sign_authority *a)
{
    return a->pem;
}

/* --- Requests of nodes ------------------------------------------------------------ */

/* Whether the first name in the request is that of the node. Others are ignored. */
static bool has_name(gnutls_x509_crq_t request, const char *node_name)
{
    char name[NODE_NAME_DIGITS + 1];
    size_t len = sizeof(name);
    unsigned type = 0;

    return gnutls_x509_crq_get_subject_alt_name(request, 0, name, &len, &type, NULL) >= 0 &&
           type == GNUTLS_SAN_DNSNAME && len == strlen(node_name) &&
           memcmp(name, node_name, len) == 0;
}

/* Returns what is wrong with a request, or NULL. */
static const char *check_request(gnutls_x509_crq_t request, const struct sign_request *r)
{
    const gnutls_datum_t pem = {(unsigned char *)(uintptr_t)r->pem, (unsigned)strlen(r->pem)};
    unsigned bits = 0;
    int algorithm;

    if (gnutls_x509_crq_import(request, &pem, GNUTLS_X509_FMT_PEM) != 0) {
        return "csr_pem: not a certificate request in PEM";
    }
    /* Check the key type first, because verifying a signature of a huge RSA key is slow. */
    algorithm = gnutls_x509_crq_get_pk_algorithm(request, &bits);
    if (!is_p256(algorithm, bits)) {
        return "csr_pem: the key is not a P-256 key";
    }
    if (gnutls_x509_crq_verify(request, 0) != 0) {
        return "csr_pem: not signed with the key that it contains";
    }
    if (!has_name(request, r->node_name)) {
        return "csr_pem: not for the DNS name in node_name";
    }
    return NULL;
}

static bool set_node_fields(gnutls_x509_crt_t cert, gnutls_x509_crq_t request,
                            const struct sign_request *r)
{
    static const char environments[] = ENVIRONMENTS_DER;

    /* The request gives its subject and public key, but no extensions. */
    if (gnutls_x509_crt_set_crq(cert, request) != 0) {
        return false;
    }
    if (!certify_set_period(cert, r->now_s + NODE_VALID_S)) {
        return false;
    }
    if (gnutls_x509_crt_set_subject_alt_name(cert, GNUTLS_SAN_DNSNAME, r->node_name,
                                             (unsigned)strlen(r->node_name),
                                             GNUTLS_FSAN_SET) != 0) {
        return false;
    }
    return gnutls_x509_crt_set_extension_by_oid(cert, ENVIRONMENTS_OID, environments,
                                                sizeof(environments) - 1, 0) == 0;
}

static char *make_certificate(const struct sign_authority *a, gnutls_x509_crq_t request,
                              const struct sign_request *r)
{
    gnutls_x509_crt_t cert;
    char *pem = NULL;
    int rv;

    rv = gnutls_x509_crt_init(&cert);
    CHECK(rv == 0);
    if (set_node_fields(cert, request, r)) {
        pem = sign_certificate(a, cert);
    }
    gnutls_x509_crt_deinit(cert);
    return pem;
}

enum err sign_node(const struct sign_authority *a, const struct sign_request *r, char **ret_pem,
                   const char **ret_why)
{
    gnutls_x509_crq_t request;
    const char *why;
    char *pem = NULL;
    int rv;

    rv = gnutls_x509_crq_init(&request);
    CHECK(rv == 0);
    why = check_request(request, r);
    if (why == NULL) {
        pem = make_certificate(a, request, r);
        if (pem == NULL) {
            why = "csr_pem: no certificate can be made of this request";
        }
    }
    gnutls_x509_crq_deinit(request);
    if (why != NULL) {
        *ret_why = why;
        return ERR_BAD_REQUEST;
    }
    *ret_pem = pem;
    return ERR_OK;
}
