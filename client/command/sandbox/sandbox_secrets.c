/*
 * The certificates and the token of a secure sandbox. The key of the CA is not stored: all
 * certificates are made together.
 */
#include <errno.h>
#include <fcntl.h>
#include <gnutls/crypto.h>
#include <gnutls/x509.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/hex.h"
#include "client/command/sandbox/sandbox_internal.h"

enum {
    VALID_S = 10 * 365 * 86400,
    EARLY_S = 3600, /* for clocks that are set back */
    NAME_MAX_BYTES = 64,
    SECRET_BYTES = 32,
};

struct sandbox_identity {
    gnutls_x509_privkey_t key;
    gnutls_x509_crt_t certificate;
};

static bool write_secret(struct sandbox *s, const char *name, const void *bytes, size_t n)
{
    char path[SANDBOX_PATH_MAX + NAME_MAX_BYTES];
    bool is_written;
    int fd;

    (void)snprintf(path, sizeof(path), "%s/%s", s->dir, name);
    fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    is_written = fd >= 0 && write(fd, bytes, n) == (ssize_t)n;
    if (!is_written) {
        (void)sandbox_fail(s, "%s: %s", path, strerror(errno));
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return is_written;
}

/* `exported` is what GnuTLS returned for `pem`, which is freed. */
static bool write_pem(struct sandbox *s, const char *name, const char *suffix, int exported,
                      gnutls_datum_t *pem)
{
    char file[NAME_MAX_BYTES];
    bool is_written;

    if (exported < 0) {
        return sandbox_fail(s, "cannot make a certificate: %s", gnutls_strerror(exported));
    }
    (void)snprintf(file, sizeof(file), "certs/%s.%s", name, suffix);
    is_written = write_secret(s, file, pem->data, pem->size);
    gnutls_free(pem->data);
    return is_written;
}

/* A key, and a certificate without purposes and signature. Always call fini_identity(). */
static bool init_identity(struct sandbox_identity *i, const char *name)
{
    const unsigned curve = GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1);
    uint8_t serial[16] = {1};

    *i = (struct sandbox_identity){0};
    return gnutls_x509_privkey_init(&i->key) == 0 && gnutls_x509_crt_init(&i->certificate) == 0 &&
           gnutls_x509_privkey_generate(i->key, GNUTLS_PK_ECDSA, curve, 0) == 0 &&
           gnutls_rnd(GNUTLS_RND_NONCE, serial + 1, sizeof(serial) - 1) == 0 &&
           gnutls_x509_crt_set_version(i->certificate, 3) == 0 &&
           gnutls_x509_crt_set_serial(i->certificate, serial, sizeof(serial)) == 0 &&
           gnutls_x509_crt_set_key(i->certificate, i->key) == 0 &&
           gnutls_x509_crt_set_dn_by_oid(i->certificate, GNUTLS_OID_X520_COMMON_NAME, 0, name,
                                         (unsigned)strlen(name)) == 0 &&
           gnutls_x509_crt_set_activation_time(i->certificate, time(NULL) - EARLY_S) == 0 &&
           gnutls_x509_crt_set_expiration_time(i->certificate, time(NULL) + VALID_S) == 0;
}

static void fini_identity(struct sandbox_identity *i)
{
    gnutls_x509_crt_deinit(i->certificate);
    gnutls_x509_privkey_deinit(i->key);
}

/* Strict clients, such as those of Python 3.13, require the key identifiers. */
static bool sign(gnutls_x509_crt_t certificate, const struct sandbox_identity *ca)
{
    uint8_t own[SECRET_BYTES], issuer[SECRET_BYTES];
    size_t own_size = sizeof(own), issuer_size = sizeof(issuer);

    return gnutls_x509_crt_get_key_id(certificate, 0, own, &own_size) == 0 &&
           gnutls_x509_crt_get_key_id(ca->certificate, 0, issuer, &issuer_size) == 0 &&
           gnutls_x509_crt_set_subject_key_id(certificate, own, own_size) == 0 &&
           gnutls_x509_crt_set_authority_key_id(certificate, issuer, issuer_size) == 0 &&
           gnutls_x509_crt_sign2(certificate, ca->certificate, ca->key, GNUTLS_DIG_SHA256, 0) == 0;
}

static bool add_name(gnutls_x509_crt_t certificate, gnutls_x509_subject_alt_name_t type,
                     const void *name, size_t size)
{
    return gnutls_x509_crt_set_subject_alt_name(certificate, type, name, (unsigned)size,
                                                GNUTLS_FSAN_APPEND) == 0;
}

/* `id` 0: the certificate for HTTPS. */
static bool describe(gnutls_x509_crt_t certificate, unsigned id)
{
    static const uint8_t loopback[] = {127, 0, 0, 1};
    char uri[NAME_MAX_BYTES];

    if (gnutls_x509_crt_set_basic_constraints(certificate, 0, -1) != 0 ||
        gnutls_x509_crt_set_key_usage(certificate, GNUTLS_KEY_DIGITAL_SIGNATURE) != 0 ||
        gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_SERVER, 0) != 0) {
        return false;
    }
    if (id == 0) {
        return add_name(certificate, GNUTLS_SAN_DNSNAME, "localhost", strlen("localhost")) &&
               add_name(certificate, GNUTLS_SAN_IPADDRESS, loopback, sizeof(loopback));
    }
    (void)snprintf(uri, sizeof(uri), "spiffe://callsign/callsign/replica/%u", id);
    return gnutls_x509_crt_set_key_purpose_oid(certificate, GNUTLS_KP_TLS_WWW_CLIENT, 0) == 0 &&
           add_name(certificate, GNUTLS_SAN_URI, uri, strlen(uri));
}

static bool make_leaf(struct sandbox *s, const struct sandbox_identity *ca, unsigned id)
{
    char name[NAME_MAX_BYTES / 2] = "http";
    struct sandbox_identity leaf;
    gnutls_datum_t pem;
    bool is_made;

    if (id != 0) {
        (void)snprintf(name, sizeof(name), "replica-%u", id);
    }
    is_made = init_identity(&leaf, name) && describe(leaf.certificate, id) &&
              sign(leaf.certificate, ca) &&
              write_pem(s, name, "key",
                        gnutls_x509_privkey_export2(leaf.key, GNUTLS_X509_FMT_PEM, &pem), &pem) &&
              write_pem(s, name, "crt",
                        gnutls_x509_crt_export2(leaf.certificate, GNUTLS_X509_FMT_PEM, &pem), &pem);
    fini_identity(&leaf);
    return is_made;
}

/* ca.crt is written last, and shows that the others are complete. */
static bool make_certificates(struct sandbox *s)
{
    struct sandbox_identity ca;
    gnutls_datum_t pem;
    bool is_made = init_identity(&ca, "callsign sandbox") &&
                   gnutls_x509_crt_set_basic_constraints(ca.certificate, 1, 0) == 0 &&
                   gnutls_x509_crt_set_key_usage(ca.certificate, GNUTLS_KEY_KEY_CERT_SIGN) == 0 &&
                   sign(ca.certificate, &ca);

    for (unsigned id = 0; is_made && id <= s->count; id++) {
        is_made = make_leaf(s, &ca, id);
    }
    is_made = is_made &&
              write_pem(s, "ca", "crt",
                        gnutls_x509_crt_export2(ca.certificate, GNUTLS_X509_FMT_PEM, &pem), &pem);
    fini_identity(&ca);
    return is_made;
}

static bool make_token(struct sandbox *s)
{
    char digits[2 * SECRET_BYTES + 1], token[2 * sizeof(digits)], line[2 * sizeof(digits)];
    uint8_t bytes[SECRET_BYTES];

    if (gnutls_rnd(GNUTLS_RND_KEY, bytes, sizeof(bytes)) != 0) {
        return false;
    }
    hex_format(bytes, sizeof(bytes), digits);
    (void)snprintf(token, sizeof(token), "callsign_%s\n", digits);
    if (gnutls_hash_fast(GNUTLS_DIG_SHA256, token, strlen(token) - 1, bytes) != 0) {
        return false;
    }
    hex_format(bytes, sizeof(bytes), digits);
    (void)snprintf(line, sizeof(line), "sandbox admin %s\n", digits);
    return write_secret(s, "tokens", line, strlen(line)) &&
           write_secret(s, "admin.token", token, strlen(token));
}

bool sandbox_make_secrets(struct sandbox *s)
{
    char certs[SANDBOX_PATH_MAX];

    (void)snprintf(certs, sizeof(certs), "%s/certs", s->dir);
    if (mkdir(certs, 0700) != 0 && errno != EEXIST) {
        return sandbox_fail(s, "%s: %s", certs, strerror(errno));
    }
    (void)sandbox_fail(s, "GnuTLS cannot make keys"); /* unless there is a better reason */
    return (access(s->ca_file, F_OK) == 0 || make_certificates(s)) &&
           (access(s->token_file, F_OK) == 0 || make_token(s));
}
