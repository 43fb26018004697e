#include "trust/certify.h"

#include <arpa/inet.h>
#include <gnutls/crypto.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>

enum { BEGIN_S = 86400, SERIAL_BYTES = 16, KEY_ID_MAX = 32, URI_MAX = 128 };

bool certify_make_key(gnutls_x509_privkey_t key)
{
    return gnutls_x509_privkey_generate(key, GNUTLS_PK_ECDSA,
                                        GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1), 0) == 0;
}

bool certify_set_period(gnutls_x509_crt_t certificate, int64_t expires_s)
{
    const int64_t latest_s = sizeof(time_t) < sizeof(int64_t) ? INT32_MAX : CERTIFY_NEVER_S;
    const time_t end = (time_t)MIN(expires_s, latest_s);
    uint8_t serial[SERIAL_BYTES];

    if (gnutls_rnd(GNUTLS_RND_NONCE, serial, sizeof(serial)) != 0) {
        return false;
    }
    serial[0] = (serial[0] & 0x3f) | 0x40; /* make the number positive, without a leading zero */
    if (gnutls_x509_crt_set_version(certificate, 3) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_serial(certificate, serial, sizeof(serial)) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_activation_time(certificate, BEGIN_S) != 0) {
        return false;
    }
    return gnutls_x509_crt_set_expiration_time(certificate, end) == 0;
}

static bool set_name(gnutls_x509_crt_t certificate, const char *oid, const char *text)
{
    return gnutls_x509_crt_set_dn_by_oid(certificate, oid, 0, text, (unsigned)strlen(text)) == 0;
}

bool certify_init(struct certify_identity *i, const struct certify_subject *subject)
{
    *i = (struct certify_identity){0};
    if (gnutls_x509_privkey_init(&i->key) != 0) {
        return false;
    }
    if (gnutls_x509_crt_init(&i->certificate) != 0) {
        return false;
    }
    if (!certify_make_key(i->key)) {
        return false;
    }
    if (gnutls_x509_crt_set_key(i->certificate, i->key) != 0) {
        return false;
    }
    if (!certify_set_period(i->certificate, subject->expires_s)) {
        return false;
    }
    if (!set_name(i->certificate, GNUTLS_OID_X520_ORGANIZATION_NAME, subject->cluster)) {
        return false;
    }
    return set_name(i->certificate, GNUTLS_OID_X520_COMMON_NAME, subject->name);
}

void certify_fini(struct certify_identity *i)
{
    gnutls_x509_crt_deinit(i->certificate);
    gnutls_x509_privkey_deinit(i->key);
    *i = (struct certify_identity){0};
}

bool certify_as_ca(const struct certify_identity *ca)
{
    if (gnutls_x509_crt_set_basic_constraints(ca->certificate, 1, 0) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_key_usage(ca->certificate, GNUTLS_KEY_KEY_CERT_SIGN) != 0) {
        return false;
    }
    return certify_sign(ca->certificate, ca);
}

bool certify_as_server(gnutls_x509_crt_t certificate)
{
    if (gnutls_x509_crt_set_basic_constraints(certificate, 0, -1) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_key_usage(certificate, GNUTLS_KEY_DIGITAL_SIGNATURE) != 0) {
        return false;
    }
    return gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_SERVER, 0) == 0;
}

static bool add_name(gnutls_x509_crt_t certificate, gnutls_x509_subject_alt_name_t type,
                     const void *name, size_t size)
{
    return gnutls_x509_crt_set_subject_alt_name(certificate, type, name, (unsigned)size,
                                                GNUTLS_FSAN_APPEND) == 0;
}

bool certify_add_host(gnutls_x509_crt_t certificate, const char *host)
{
    struct in6_addr v6;
    struct in_addr v4;

    if (inet_pton(AF_INET, host, &v4) == 1) {
        return add_name(certificate, GNUTLS_SAN_IPADDRESS, &v4, sizeof(v4));
    }
    if (inet_pton(AF_INET6, host, &v6) == 1) {
        return add_name(certificate, GNUTLS_SAN_IPADDRESS, &v6, sizeof(v6));
    }
    return add_name(certificate, GNUTLS_SAN_DNSNAME, host, strlen(host));
}

bool certify_add_replica(gnutls_x509_crt_t certificate, const char *cluster, uint64_t id)
{
    char uri[URI_MAX];
    const int len =
        snprintf(uri, sizeof(uri), "spiffe://callsign/%s/replica/%" PRIu64, cluster, id);

    if ((size_t)len >= sizeof(uri)) {
        return false;
    }
    if (gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_CLIENT, 0) != 0) {
        return false;
    }
    return add_name(certificate, GNUTLS_SAN_URI, uri, (size_t)len);
}

/* Strict clients, such as those of Python 3.13, require the key identifiers. */
bool certify_sign(gnutls_x509_crt_t certificate, const struct certify_identity *ca)
{
    uint8_t own[KEY_ID_MAX], issuer[KEY_ID_MAX];
    size_t own_size = sizeof(own), issuer_size = sizeof(issuer);

    if (gnutls_x509_crt_get_key_id(certificate, 0, own, &own_size) != 0) {
        return false;
    }
    if (gnutls_x509_crt_get_key_id(ca->certificate, 0, issuer, &issuer_size) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_subject_key_id(certificate, own, own_size) != 0) {
        return false;
    }
    if (gnutls_x509_crt_set_authority_key_id(certificate, issuer, issuer_size) != 0) {
        return false;
    }
    return gnutls_x509_crt_sign2(certificate, ca->certificate, ca->key, GNUTLS_DIG_SHA256, 0) == 0;
}

bool certify_get_cluster(gnutls_x509_crt_t certificate, char ret_cluster[CERTIFY_CLUSTER_MAX])
{
    size_t size = CERTIFY_CLUSTER_MAX;

    return gnutls_x509_crt_get_dn_by_oid(certificate, GNUTLS_OID_X520_ORGANIZATION_NAME, 0, 0,
                                         ret_cluster, &size) == 0;
}
