/* Certificates for lunatic nodes, and requests that get none. */
#include <gnutls/gnutls.h>
#include <gnutls/x509.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "http/control/bodies.h"
#include "http/control/sign.h"
#include "tests/lib/lunatic_wire.h"

#define NAME     "e66e7230-3dfa-4b72-b6f8-cadaae093c9d"
#define OK(call) assert_int_equal(call, 0)

enum { DER_MAX = 4096 };

static const int64_t now_s = 1800000000, year_s = INT64_C(365) * 86400;

static uint8_t key[SIGN_KEY_MAX];
static size_t key_len;
static struct sign_authority *authority;

static struct sign_authority *new_authority(const void *bytes, size_t len)
{
    struct sign_authority *a = NULL;
    const char *why = "";

    assert_int_equal(sign_authority_new(bytes, len, &a, &why), ERR_OK);
    return a;
}

static int set_up(void **state)
{
    (void)state;
    key_len = sign_make_key(key);
    authority = new_authority(key, key_len);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    sign_authority_free(authority);
    return 0;
}

/* --- Certificates --------------------------------------------------------------- */

static gnutls_x509_crt_t import(const char *pem)
{
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)pem, (unsigned)strlen(pem)};
    gnutls_x509_crt_t cert;

    OK(gnutls_x509_crt_init(&cert));
    OK(gnutls_x509_crt_import(cert, &in, GNUTLS_X509_FMT_PEM));
    return cert;
}

/* Whether a node that got the CA certificate of `a` accepts this certificate. */
static bool is_accepted(gnutls_x509_crt_t cert, const struct sign_authority *a)
{
    gnutls_x509_crt_t ca = import(sign_ca_certificate(a));
    unsigned status = 0;

    OK(gnutls_x509_crt_list_verify(&cert, 1, &ca, 1, NULL, 0, GNUTLS_VERIFY_DISABLE_TIME_CHECKS,
                                   &status));
    gnutls_x509_crt_deinit(ca);
    return status == 0;
}

static void expect_environments(gnutls_x509_crt_t cert)
{
    static const char der[] = "\x0c\x28{\"allowed_envs\":[],\"is_privileged\":true}";
    char value[64];
    size_t len = sizeof(value);
    unsigned critical = 1;

    OK(gnutls_x509_crt_get_extension_by_oid(cert, "2.5.29.9", 0, value, &len, &critical));
    assert_int_equal(critical, 0);
    assert_int_equal(len, sizeof(der) - 1);
    assert_memory_equal(value, der, len);
}

/* The certificate is for this name only, is no authority, and lasts for ten years. */
static void expect_certificate(const char *pem, const char *name)
{
    gnutls_x509_crt_t cert = import(pem);
    char found[64];
    size_t len = sizeof(found);
    unsigned critical;

    assert_true(is_accepted(cert, authority));
    assert_true(gnutls_x509_crt_get_subject_alt_name(cert, 0, found, &len, &critical) ==
                GNUTLS_SAN_DNSNAME);
    assert_int_equal(len, strlen(name));
    assert_memory_equal(found, name, len);
    len = sizeof(found);
    assert_int_equal(gnutls_x509_crt_get_subject_alt_name(cert, 1, found, &len, &critical),
                     GNUTLS_E_REQUESTED_DATA_NOT_AVAILABLE);
    assert_true(gnutls_x509_crt_get_ca_status(cert, &critical) <= 0);
    assert_int_equal(gnutls_x509_crt_get_version(cert), 3);
    assert_true(gnutls_x509_crt_get_activation_time(cert) < now_s);
    assert_true(gnutls_x509_crt_get_expiration_time(cert) >= now_s + 10 * year_s);
    assert_true(gnutls_x509_crt_get_expiration_time(cert) < now_s + 11 * year_s);
    expect_environments(cert);
    gnutls_x509_crt_deinit(cert);
}

static void test_requests_of_real_nodes(void **state)
{
    static const char *const bodies[] = {LUNATIC_REGISTRATION, LUNATIC_REGISTRATION_OTHER};
    struct bodies_registration r;
    struct json_result result;
    const char *why = NULL;
    char *pem;

    (void)state;
    for (size_t i = 0; i < 2; i++) {
        OK(bodies_read_registration(bodies[i], strlen(bodies[i]), &r, &result));
        OK(sign_node(authority, &(struct sign_request){r.name_text, r.csr_pem, now_s}, &pem, &why));
        expect_certificate(pem, r.name_text);
        free(pem);
    }
}

/* --- Made requests ------------------------------------------------------------- */

struct spec {
    gnutls_pk_algorithm_t algorithm;
    unsigned bits;
    gnutls_x509_subject_alt_name_t name_type;
    const char *name; /* NULL: none */
    bool greedy;      /* it also asks for another name, and to be an authority */
};

static const struct spec good = {GNUTLS_PK_ECDSA, GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP256R1),
                                 GNUTLS_SAN_DNSNAME, NAME, false};

/* Returns the length of the request in DER. */
static size_t make_request(const struct spec *spec, uint8_t ret_der[DER_MAX])
{
    size_t len = DER_MAX;
    gnutls_x509_privkey_t own_key;
    gnutls_x509_crq_t request;

    OK(gnutls_x509_privkey_init(&own_key));
    OK(gnutls_x509_privkey_generate(own_key, spec->algorithm, spec->bits, 0));
    OK(gnutls_x509_crq_init(&request));
    OK(gnutls_x509_crq_set_version(request, 1));
    OK(gnutls_x509_crq_set_key(request, own_key));
    OK(gnutls_x509_crq_set_dn_by_oid(request, GNUTLS_OID_X520_COMMON_NAME, 0, "Node", 4));
    if (spec->name != NULL) {
        OK(gnutls_x509_crq_set_subject_alt_name(request, spec->name_type, spec->name,
                                                (unsigned)strlen(spec->name), GNUTLS_FSAN_SET));
    }
    if (spec->greedy) {
        OK(gnutls_x509_crq_set_subject_alt_name(request, GNUTLS_SAN_DNSNAME, "other", 5,
                                                GNUTLS_FSAN_APPEND));
        OK(gnutls_x509_crq_set_basic_constraints(request, 1, -1));
        OK(gnutls_x509_crq_set_key_usage(request, GNUTLS_KEY_KEY_CERT_SIGN));
    }
    OK(gnutls_x509_crq_sign2(request, own_key, GNUTLS_DIG_SHA256, 0));
    OK(gnutls_x509_crq_export(request, GNUTLS_X509_FMT_DER, ret_der, &len));
    gnutls_x509_crq_deinit(request);
    gnutls_x509_privkey_deinit(own_key);
    return len;
}

/* Why the request gets no certificate, or NULL. If it gets one, that is checked. */
static const char *refusal(const uint8_t *der, size_t len)
{
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)der, (unsigned)len};
    gnutls_datum_t text;
    struct sign_request r = {NAME, NULL, now_s};
    const char *why = NULL;
    char *pem = NULL;
    enum err err;

    OK(gnutls_pem_base64_encode2("CERTIFICATE REQUEST", &in, &text));
    r.pem = strndup((const char *)text.data, text.size);
    gnutls_free(text.data);
    err = sign_node(authority, &r, &pem, &why);
    free((void *)(uintptr_t)r.pem);
    if (err == ERR_OK) {
        expect_certificate(pem, NAME);
        free(pem);
        return NULL;
    }
    assert_int_equal(err, ERR_BAD_REQUEST);
    assert_null(pem);
    assert_non_null(why);
    return why;
}

static void expect_refusal(const struct spec *spec, const char *says)
{
    uint8_t der[DER_MAX];
    size_t len = make_request(spec, der);
    const char *why = refusal(der, len);

    assert_non_null(why);
    if (strstr(why, says) == NULL) {
        fail_msg("\"%s\" does not say \"%s\"", why, says);
    }
}

static void test_refused_requests(void **state)
{
    struct spec spec = good;

    (void)state;
    spec.name = "f511733a-59c9-47a7-af1a-efad72bc21a1";
    expect_refusal(&spec, "node_name");
    spec.name = NAME ".example";
    expect_refusal(&spec, "node_name");
    spec.name = NULL;
    expect_refusal(&spec, "node_name");
    spec = good;
    spec.name_type = GNUTLS_SAN_URI;
    expect_refusal(&spec, "node_name");
    spec = good;
    spec.bits = GNUTLS_CURVE_TO_BITS(GNUTLS_ECC_CURVE_SECP384R1);
    expect_refusal(&spec, "P-256");
    spec.algorithm = GNUTLS_PK_RSA;
    spec.bits = 2048;
    expect_refusal(&spec, "P-256");
}

static void test_nothing_else_gets_into_a_certificate(void **state)
{
    struct spec greedy = good;
    uint8_t der[DER_MAX];

    (void)state;
    greedy.greedy = true;
    assert_null(refusal(der, make_request(&greedy, der)));
}

/* Some changes may leave a valid request, such as another encoding of the same signature. */
static void test_damaged_requests(void **state)
{
    uint8_t der[DER_MAX];
    size_t len = make_request(&good, der);

    (void)state;
    assert_null(refusal(der, len));
    for (size_t i = 1; i < len; i++) {
        assert_non_null(refusal(der, i));
        for (unsigned bit = 0; bit < 8; bit += 7) {
            der[i] = (uint8_t)(der[i] ^ 1U << bit);
            refusal(der, len);
            der[i] = (uint8_t)(der[i] ^ 1U << bit);
        }
    }
    der[len - 1] ^= 1;
    assert_non_null(strstr(refusal(der, len), "not signed"));
}

static void test_texts_that_are_no_requests(void **state)
{
    const char *const texts[] = {
        "",
        "x",
        "-----BEGIN CERTIFICATE REQUEST-----",
        "-----BEGIN CERTIFICATE REQUEST-----\n-----END CERTIFICATE REQUEST-----\n",
        "-----BEGIN CERTIFICATE REQUEST-----\n!!!!\n-----END CERTIFICATE REQUEST-----\n",
        sign_ca_certificate(authority),
    };

    (void)state;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const char *why = NULL;
        char *pem = NULL;

        assert_int_equal(
            sign_node(authority, &(struct sign_request){NAME, texts[i], now_s}, &pem, &why),
            ERR_BAD_REQUEST);
        assert_null(pem);
        assert_non_null(strstr(why, "not a certificate request"));
    }
}

/* --- Keys ----------------------------------------------------------------------- */

static void test_replicas_share_only_the_key(void **state)
{
    struct sign_authority *same = new_authority(key, key_len), *other;
    uint8_t other_key[SIGN_KEY_MAX], der[DER_MAX];
    const gnutls_datum_t in = {der, (unsigned)make_request(&good, der)};
    const char *why = NULL;
    gnutls_datum_t request;
    gnutls_x509_crt_t cert;
    char *pem = NULL;

    (void)state;
    other = new_authority(other_key, sign_make_key(other_key));
    OK(gnutls_pem_base64_encode2("CERTIFICATE REQUEST", &in, &request));
    OK(sign_node(same, &(struct sign_request){NAME, (const char *)request.data, now_s}, &pem,
                 &why));
    cert = import(pem);
    assert_true(is_accepted(cert, same));
    assert_true(is_accepted(cert, authority));
    assert_false(is_accepted(cert, other));
    assert_memory_equal(sign_fingerprint(same), sign_fingerprint(authority),
                        SIGN_FINGERPRINT_BYTES);
    assert_memory_not_equal(sign_fingerprint(other), sign_fingerprint(authority),
                            SIGN_FINGERPRINT_BYTES);
    gnutls_x509_crt_deinit(cert);
    gnutls_free(request.data);
    free(pem);
    sign_authority_free(same);
    sign_authority_free(other);
}

static void expect_no_key(const void *bytes, size_t len, const char *says)
{
    struct sign_authority *a = NULL;
    const char *why = NULL;

    assert_int_equal(sign_authority_new(bytes, len, &a, &why), ERR_CONFIG);
    assert_null(a);
    assert_non_null(strstr(why, says));
}

static void test_keys_in_pem(void **state)
{
    const gnutls_datum_t in = {key, (unsigned)key_len};
    struct sign_authority *a;
    gnutls_x509_privkey_t same;
    gnutls_datum_t pem;

    (void)state;
    OK(gnutls_x509_privkey_init(&same));
    OK(gnutls_x509_privkey_import_pkcs8(same, &in, GNUTLS_X509_FMT_DER, NULL, GNUTLS_PKCS_PLAIN));

    OK(gnutls_x509_privkey_export2(same, GNUTLS_X509_FMT_PEM, &pem)); /* EC PRIVATE KEY */
    a = new_authority(pem.data, pem.size);
    assert_memory_equal(sign_fingerprint(a), sign_fingerprint(authority), SIGN_FINGERPRINT_BYTES);
    sign_authority_free(a);
    gnutls_free(pem.data);

    OK(gnutls_x509_privkey_export2_pkcs8(same, GNUTLS_X509_FMT_PEM, NULL, GNUTLS_PKCS_PLAIN, &pem));
    a = new_authority(pem.data, pem.size);
    assert_memory_equal(sign_fingerprint(a), sign_fingerprint(authority), SIGN_FINGERPRINT_BYTES);
    sign_authority_free(a);
    gnutls_free(pem.data);

    OK(gnutls_x509_privkey_export2_pkcs8(same, GNUTLS_X509_FMT_PEM, "secret",
                                         GNUTLS_PKCS_PBES2_AES_256, &pem));
    expect_no_key(pem.data, pem.size, "password");
    gnutls_free(pem.data);
    gnutls_x509_privkey_deinit(same);
}

static void test_unusable_keys(void **state)
{
    gnutls_x509_privkey_t rsa;
    gnutls_datum_t pem;

    (void)state;
    for (size_t len = 0; len < key_len; len++) {
        expect_no_key(key, len, "it is not");
    }
    expect_no_key(sign_ca_certificate(authority), strlen(sign_ca_certificate(authority)),
                  "not a private key");
    OK(gnutls_x509_privkey_init(&rsa));
    OK(gnutls_x509_privkey_generate(rsa, GNUTLS_PK_RSA, 2048, 0));
    OK(gnutls_x509_privkey_export2(rsa, GNUTLS_X509_FMT_PEM, &pem));
    expect_no_key(pem.data, pem.size, "P-256");
    gnutls_free(pem.data);
    gnutls_x509_privkey_deinit(rsa);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_requests_of_real_nodes),
        cmocka_unit_test(test_refused_requests),
        cmocka_unit_test(test_nothing_else_gets_into_a_certificate),
        cmocka_unit_test(test_damaged_requests),
        cmocka_unit_test(test_texts_that_are_no_requests),
        cmocka_unit_test(test_replicas_share_only_the_key),
        cmocka_unit_test(test_keys_in_pem),
        cmocka_unit_test(test_unusable_keys),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
