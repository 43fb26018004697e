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
#include "command/sandbox/sandbox_state.h"
#include "trust/certify.h"

enum {
    VALID_S = 10 * 365 * 86400,
    NAME_MAX_BYTES = 64,
    SECRET_BYTES = 32,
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

/* Writes `pem` to a file, and frees it. `exported` is the result of the GnuTLS call that made
 * it. */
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

static bool init_identity(struct certify_identity *i, const char *name)
{
    return certify_init(i, &(struct certify_subject){"callsign", name, time(NULL) + VALID_S});
}

/* Adds the names of replica `id` to the certificate, or those for HTTPS if `id` is 0. */
static bool describe(gnutls_x509_crt_t certificate, unsigned id)
{
    if (!certify_as_server(certificate)) {
        return false;
    }
    if (id != 0) {
        return certify_add_replica(certificate, "callsign", id);
    }
    if (!certify_add_host(certificate, "localhost")) {
        return false;
    }
    return certify_add_host(certificate, "127.0.0.1");
}

static bool write_certificate(struct sandbox *s, const char *name, gnutls_x509_crt_t certificate)
{
    gnutls_datum_t pem;
    const int exported = gnutls_x509_crt_export2(certificate, GNUTLS_X509_FMT_PEM, &pem);

    return write_pem(s, name, "crt", exported, &pem);
}

static bool make_leaf(struct sandbox *s, const struct certify_identity *ca, unsigned id)
{
    char name[NAME_MAX_BYTES / 2] = "http";
    struct certify_identity leaf;
    gnutls_datum_t pem;
    bool is_made = false;
    int exported;

    if (id != 0) {
        (void)snprintf(name, sizeof(name), "replica-%u", id);
    }
    if (!init_identity(&leaf, name) || !describe(leaf.certificate, id)) {
        goto free_leaf;
    }
    if (!certify_sign(leaf.certificate, ca)) {
        goto free_leaf;
    }
    exported = gnutls_x509_privkey_export2(leaf.key, GNUTLS_X509_FMT_PEM, &pem);
    if (write_pem(s, name, "key", exported, &pem)) {
        is_made = write_certificate(s, name, leaf.certificate);
    }
free_leaf:
    certify_fini(&leaf);
    return is_made;
}

/* ca.crt is written last, and shows that the others are complete. */
static bool make_certificates(struct sandbox *s)
{
    struct certify_identity ca;
    bool is_made = init_identity(&ca, "callsign sandbox");

    if (is_made) {
        is_made = certify_as_ca(&ca);
    }
    for (unsigned id = 0; is_made && id <= s->count; id++) {
        is_made = make_leaf(s, &ca, id);
    }
    if (is_made) {
        is_made = write_certificate(s, "ca", ca.certificate);
    }
    certify_fini(&ca);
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
    if (!write_secret(s, "tokens", line, strlen(line))) {
        return false;
    }
    return write_secret(s, "admin.token", token, strlen(token));
}

bool sandbox_make_secrets(struct sandbox *s)
{
    char certs[SANDBOX_PATH_MAX];

    (void)snprintf(certs, sizeof(certs), "%s/certs", s->dir);
    if (mkdir(certs, 0700) != 0 && errno != EEXIST) {
        return sandbox_fail(s, "%s: %s", certs, strerror(errno));
    }
    (void)sandbox_fail(s, "GnuTLS cannot make keys"); /* the default reason for a failure below */
    if (access(s->ca_file, F_OK) != 0 && !make_certificates(s)) {
        return false;
    }
    if (access(s->token_file, F_OK) != 0) {
        return make_token(s);
    }
    return true;
}
