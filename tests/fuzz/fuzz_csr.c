/*
 * fuzz_csr.c - registrations of lunatic nodes: the JSON, and the certificate request in it.
 *
 * If the first byte is '{', the input is the body of a POST /. Otherwise it is a certificate
 * request in DER, for which most changes would be lost in the checks of JSON and PEM.
 */
#include <gnutls/x509.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "http/control/bodies.h"
#include "http/control/sign.h"

/* Of the request in the corpus. */
#define NODE_NAME "e66e7230-3dfa-4b72-b6f8-cadaae093c9d"

enum { NOW_S = 1766500000 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* A certificate is for the node and never for an authority. */
static void check_certificate(const char *pem, const char *node_name)
{
    const gnutls_datum_t text = {(unsigned char *)(uintptr_t)pem, (unsigned)strlen(pem)};
    gnutls_x509_crt_t cert;

    CHECK(gnutls_x509_crt_init(&cert) == 0);
    CHECK(gnutls_x509_crt_import(cert, &text, GNUTLS_X509_FMT_PEM) == 0);
    CHECK(gnutls_x509_crt_check_hostname(cert, node_name) != 0);
    CHECK(gnutls_x509_crt_get_ca_status(cert, NULL) <= 0);
    gnutls_x509_crt_deinit(cert);
}

static void try_to_sign(const char *pem, const char *node_name)
{
    static struct sign_authority *authority; /* for all inputs */
    const struct sign_request request = {.node_name = node_name, .pem = pem, .now_s = NOW_S};
    const char *why = NULL;
    char *certificate = NULL;
    enum err err;

    if (authority == NULL) {
        uint8_t key[SIGN_KEY_MAX];
        size_t len = sign_make_key(key);

        CHECK(sign_authority_new(key, len, &authority, &why) == ERR_OK);
    }
    err = sign_node(authority, &request, &certificate, &why);
    CHECK((err == ERR_OK) == (certificate != NULL) && (err == ERR_OK) == (why == NULL));
    if (err == ERR_OK) {
        check_certificate(certificate, node_name);
    }
    free(certificate);
}

static void try_body(const char *body, size_t len)
{
    struct bodies_registration registration;
    struct json_result result;

    if (bodies_read_registration(body, len, &registration, &result) == ERR_OK) {
        try_to_sign(registration.csr_pem, registration.name_text);
    } else {
        CHECK(result.why != NULL);
    }
}

static void try_der(const uint8_t *der, size_t len)
{
    const gnutls_datum_t in = {(unsigned char *)(uintptr_t)der, (unsigned)len};
    gnutls_datum_t pem;

    if (gnutls_pem_base64_encode2("CERTIFICATE REQUEST", &in, &pem) == 0) {
        try_to_sign((const char *)pem.data, NODE_NAME);
        gnutls_free(pem.data);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size > 0 && data[0] == '{') {
        try_body((const char *)data, size);
    } else {
        try_der(data, size);
    }
    return 0;
}
