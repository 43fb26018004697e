/*
 * All numbers little-endian:
 *
 *   u8 phase, u64 step, u64 switch_s, then key and certificate of the signer and of the other CA,
 *   each as u16 length and PEM
 *
 * The value of a VAULT_CA_STEP begins with a u64 step (keyholders.c).
 */
#include "trust/ca.h"

#include <gnutls/crypto.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

enum { NAME_BYTES_MAX = 48, STEPS_OF_ROTATION = 3 };

_Static_assert(1 + 8 + 8 + 4 * (2 + CA_PEM_MAX) <= VAULT_VALUE_MAX, "a CA fits a record");

/* --- Keys and certificates in PEM ------------------------------------------------- */

static bool export_pair(const struct certify_identity *i, struct buf *key, struct buf *certificate)
{
    gnutls_datum_t key_pem = {NULL, 0}, certificate_pem = {NULL, 0};
    int rv;

    rv = gnutls_x509_privkey_export2_pkcs8(i->key, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN,
                                           &key_pem);
    if (rv == 0) {
        rv = gnutls_x509_crt_export2(i->certificate, GNUTLS_X509_FMT_PEM, &certificate_pem);
    }
    if (rv == 0) {
        buf_put(key, key_pem.data, key_pem.size);
        buf_put(certificate, certificate_pem.data, certificate_pem.size);
        gnutls_memset(key_pem.data, 0, key_pem.size);
    }
    gnutls_free(key_pem.data);
    gnutls_free(certificate_pem.data);
    return rv == 0 && !key->overflow && !certificate->overflow;
}

static gnutls_datum_t datum_of(const char *text)
{
    return (gnutls_datum_t){(unsigned char *)(uintptr_t)text, (unsigned)strlen(text)};
}

/* Parses a key and its certificate. The caller must call certify_fini(), even after a failure. */
static bool import_pair(const struct ca_pair *pair, struct certify_identity *ret)
{
    const gnutls_datum_t key = datum_of(pair->key), certificate = datum_of(pair->certificate);

    *ret = (struct certify_identity){0};
    if (gnutls_x509_privkey_init(&ret->key) != 0) {
        return false;
    }
    if (gnutls_x509_crt_init(&ret->certificate) != 0) {
        return false;
    }
    if (gnutls_x509_privkey_import2(ret->key, &key, GNUTLS_X509_FMT_PEM, NULL, 0) != 0) {
        return false;
    }
    return gnutls_x509_crt_import(ret->certificate, &certificate, GNUTLS_X509_FMT_PEM) == 0;
}

uint64_t ca_generation(uint64_t step)
{
    return (step + 1) / STEPS_OF_ROTATION + 1;
}

/* Creates the key and certificate of a CA. The two CAs of a rotation get different names, because
 * some clients try only the first CA whose name matches. A CA does not expire, because clients
 * cannot be relied on to fetch a new one. */
static void make_pair(const char *cluster, uint64_t step, struct ca_pair *ret_pair)
{
    char name[NAME_BYTES_MAX];
    const struct certify_subject subject = {cluster, name, CERTIFY_NEVER_S};
    struct certify_identity made;
    struct buf key, certificate;
    bool is_done;

    (void)snprintf(name, sizeof name, CERTIFY_CA_PREFIX "%" PRIu64, ca_generation(step));
    buf_init(&key, CA_PEM_MAX - 1);
    buf_init(&certificate, CA_PEM_MAX - 1);
    is_done = certify_init(&made, &subject);
    CHECK(is_done);
    is_done = certify_as_ca(&made);
    CHECK(is_done);
    is_done = export_pair(&made, &key, &certificate);
    CHECK(is_done);
    *ret_pair = (struct ca_pair){.key = ""};
    memcpy(ret_pair->key, key.data, key.len);
    memcpy(ret_pair->certificate, certificate.data, certificate.len);
    explicit_bzero(key.data, key.len);
    buf_fini(&key);
    buf_fini(&certificate);
    certify_fini(&made);
}

void ca_init(struct ca *ca, const char *cluster)
{
    *ca = (struct ca){.phase = CA_STEADY, .step = 1};
    make_pair(cluster, ca->step, &ca->signer);
}

void ca_fini(struct ca *ca)
{
    explicit_bzero(ca, sizeof *ca);
}

/* --- The record ------------------------------------------------------------------- */

void ca_encode(const struct ca *ca, struct buf *out)
{
    buf_put_u8(out, (uint8_t)ca->phase);
    buf_put_u64(out, ca->step);
    buf_put_u64(out, ca->switch_s);
    buf_put_text(out, ca->signer.key);
    buf_put_text(out, ca->signer.certificate);
    buf_put_text(out, ca->other.key);
    buf_put_text(out, ca->other.certificate);
}

/* Reads a PEM string. Returns false if it is empty, too long or not ASCII. */
static bool take_pem(struct cursor *in, char ret_pem[CA_PEM_MAX])
{
    const size_t len = cursor_u16(in);
    const uint8_t *bytes = cursor_bytes(in, len);

    in->bad = in->bad || len >= CA_PEM_MAX;
    for (size_t i = 0; !in->bad && i < len; i++) {
        in->bad = bytes[i] == 0 || bytes[i] > '~';
        ret_pem[i] = (char)bytes[i];
    }
    return !in->bad && len > 0;
}

bool ca_decode(const void *bytes, size_t n, struct ca *ret_ca)
{
    struct cursor in;
    unsigned phase;
    bool is_rotating;

    cursor_init(&in, bytes, n);
    phase = cursor_u8(&in);
    *ret_ca = (struct ca){.phase = (enum ca_phase)phase};
    ret_ca->step = cursor_u64(&in);
    ret_ca->switch_s = cursor_u64(&in);
    if (phase > CA_SWITCHING) {
        return false;
    }
    if (!take_pem(&in, ret_ca->signer.key)) {
        return false;
    }
    if (!take_pem(&in, ret_ca->signer.certificate)) {
        return false;
    }
    /* The other CA must be present during a rotation, and absent otherwise. */
    is_rotating = phase != CA_STEADY;
    if (take_pem(&in, ret_ca->other.key) != is_rotating) {
        return false;
    }
    if (take_pem(&in, ret_ca->other.certificate) != is_rotating) {
        return false;
    }
    return !in.bad && cursor_left(&in) == 0;
}

bool ca_find(const struct vault *v, struct ca *ret_ca)
{
    struct vault_record record = {.kind = VAULT_CA};

    if (!vault_find(v, &record) || !ca_decode(record.value, record.value_len, ret_ca)) {
        return false;
    }
    ret_ca->version = record.version;
    return true;
}

struct vault_record ca_change(const struct ca *ca, struct buf *value)
{
    buf_reset(value);
    ca_encode(ca, value);
    CHECK(!value->overflow);
    return (struct vault_record){
        .kind = VAULT_CA, .value = value->data, .value_len = value->len, .version = ca->version};
}

/* --- Rotating --------------------------------------------------------------------- */

bool ca_rotate(struct ca *ca)
{
    char cluster[CERTIFY_CLUSTER_MAX];

    CHECK(ca->phase != CA_SWITCHING);
    if (!ca_get_cluster(ca, cluster)) {
        return false;
    }
    ca->step += ca->phase == CA_STEADY ? 1 : STEPS_OF_ROTATION;
    ca->phase = CA_TRUSTING;
    make_pair(cluster, ca->step, &ca->other);
    return true;
}

void ca_advance(struct ca *ca)
{
    struct ca_pair old = ca->signer;

    CHECK(ca->phase != CA_STEADY);
    if (ca->phase == CA_TRUSTING) {
        ca->signer = ca->other;
        ca->other = old;
        ca->phase = CA_SWITCHING;
    } else {
        ca->other = (struct ca_pair){.key = ""};
        ca->phase = CA_STEADY;
    }
    ca->switch_s = 0;
    ca->step++;
    explicit_bzero(&old, sizeof old);
}

bool ca_is_installed(const struct ca *ca, const struct vault *v, uint64_t id)
{
    uint8_t key[VAULT_ID_BYTES];
    struct vault_record record = {.kind = VAULT_CA_STEP, .key = key, .key_len = sizeof key};
    struct cursor in;

    vault_put_id(id, key);
    if (!vault_find(v, &record)) {
        return false;
    }
    cursor_init(&in, record.value, record.value_len);
    return cursor_u64(&in) == ca->step;
}

bool ca_has_changed_since(const struct ca *ca, uint64_t step)
{
    const bool only_dropped_old = ca->phase == CA_STEADY && ca->step == step + 1;

    return ca->step != step && !only_dropped_old;
}

bool ca_newest_is_valid(const struct ca *ca, int64_t now_s)
{
    const struct ca_pair *pair = ca->phase == CA_TRUSTING ? &ca->other : &ca->signer;
    struct certify_identity newest;
    bool is_valid = import_pair(pair, &newest);

    if (is_valid) {
        is_valid = gnutls_x509_crt_get_activation_time(newest.certificate) <= now_s &&
                   now_s < gnutls_x509_crt_get_expiration_time(newest.certificate);
    }
    certify_fini(&newest);
    return is_valid;
}

/* --- Using it --------------------------------------------------------------------- */

void ca_put_trusted(const struct ca *ca, struct buf *out)
{
    buf_put_string(out, ca->signer.certificate);
    buf_put_string(out, ca->other.certificate);
}

bool ca_get_cluster(const struct ca *ca, char ret_cluster[CERTIFY_CLUSTER_MAX])
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyz0123456789-";
    struct certify_identity signer;
    bool is_done = import_pair(&ca->signer, &signer);

    if (is_done) {
        is_done = certify_get_cluster(signer.certificate, ret_cluster);
    }
    certify_fini(&signer);
    /* The name is used without escapes in URIs and in the configuration. */
    return is_done && ret_cluster[0] != '\0' && ret_cluster[strspn(ret_cluster, plain)] == '\0';
}

bool ca_pin_of(gnutls_x509_crt_t certificate, uint8_t ret_pin[CA_PIN_BYTES])
{
    size_t size = CA_PIN_BYTES;

    return gnutls_x509_crt_get_key_id(certificate, GNUTLS_KEYID_USE_SHA256, ret_pin, &size) == 0;
}

bool ca_get_pin(const struct ca *ca, uint8_t ret_pin[CA_PIN_BYTES])
{
    struct certify_identity signer;
    bool is_done = import_pair(&ca->signer, &signer);

    if (is_done) {
        is_done = ca_pin_of(signer.certificate, ret_pin);
    }
    certify_fini(&signer);
    return is_done;
}

static bool add_hosts(gnutls_x509_crt_t certificate, const char *hosts)
{
    char *list = mem_string(hosts), *rest = NULL;
    bool is_done = true;

    for (const char *host = strtok_r(list, ",", &rest); host != NULL && is_done;
         host = strtok_r(NULL, ",", &rest)) {
        is_done = certify_add_host(certificate, host);
    }
    free(list);
    return is_done;
}

/* Makes a replica's key and signed certificate. The caller always frees both identities. */
static bool issue_identity(const struct ca *ca, const struct ca_replica *replica,
                           struct certify_identity *signer, struct certify_identity *made)
{
    char cluster[CERTIFY_CLUSTER_MAX], name[NAME_BYTES_MAX];
    const struct certify_subject subject = {cluster, name, replica->now_s + replica->valid_s};

    (void)snprintf(name, sizeof name, "replica %" PRIu64, replica->id);
    if (!ca_get_cluster(ca, cluster)) {
        return false;
    }
    if (!import_pair(&ca->signer, signer)) {
        return false;
    }
    if (!certify_init(made, &subject)) {
        return false;
    }
    if (!certify_as_server(made->certificate)) {
        return false;
    }
    if (!certify_add_replica(made->certificate, cluster, replica->id)) {
        return false;
    }
    if (!add_hosts(made->certificate, replica->hosts)) {
        return false;
    }
    return certify_sign(made->certificate, signer);
}

bool ca_issue(const struct ca *ca, const struct ca_replica *replica, struct buf *out)
{
    struct certify_identity signer = {0}, made = {0};
    bool is_done = issue_identity(ca, replica, &signer, &made);

    if (is_done) {
        is_done = export_pair(&made, out, out);
    }
    /* Include the CA's certificate, because a joining host knows only the hash of its key. */
    buf_put_string(out, ca->signer.certificate);
    certify_fini(&made);
    certify_fini(&signer);
    return is_done && !out->overflow;
}
