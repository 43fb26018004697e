#include "http/control/bodies.h"

#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "web/head.h"

/* Characters allowed in host names, IPv4 and IPv6 addresses and ports. */
#define HOST_LETTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_.:[]"

/* Records an error in a member that json_read() has accepted. Returns ERR_BAD_JSON. */
static enum err refuse_member(struct json_result *result, const char *key, const char *why)
{
    result->err = ERR_BAD_JSON;
    result->key = key;
    result->why = why;
    return ERR_BAD_JSON;
}

/* Copies a string of the body, with a NUL. Returns false if it does not fit or contains a NUL. */
static bool copy_text(const struct json_text *text, char *to, size_t to_bytes)
{
    size_t len;

    if (!json_text_copy(text, to, to_bytes - 1, &len)) {
        return false;
    }
    to[len] = '\0';
    return strlen(to) == len;
}

/* --- POST / --------------------------------------------------------------------- */

struct registration_texts {
    struct json_text node_name;
    struct json_text csr_pem;
};

static const struct json_member registration_members[] = {
    {"node_name", JSON_TEXT, offsetof(struct registration_texts, node_name)},
    {"csr_pem", JSON_TEXT, offsetof(struct registration_texts, csr_pem)},
};

static const struct json_schema registration_schema = {registration_members, 2};

enum err bodies_read_registration(const char *body, size_t len, struct bodies_registration *ret,
                                  struct json_result *ret_result)
{
    struct registration_texts texts = {0};
    enum err err = json_read(body, len, &registration_schema, &texts, ret_result);

    if (err != ERR_OK) {
        return err;
    }
    if (texts.node_name.raw == NULL ||
        !copy_text(&texts.node_name, ret->name_text, sizeof(ret->name_text)) ||
        !node_name_parse(ret->name_text, strlen(ret->name_text), ret->name)) {
        return refuse_member(ret_result, "node_name", "not a UUID with hyphens, in lower case");
    }
    if (texts.csr_pem.raw == NULL ||
        !copy_text(&texts.csr_pem, ret->csr_pem, sizeof(ret->csr_pem))) {
        return refuse_member(ret_result, "csr_pem", "not a string of up to 4095 bytes without NUL");
    }
    return ERR_OK;
}

bool bodies_base_url(const struct bodies_contact *c, char ret_url[BODIES_URL_MAX])
{
    size_t len;
    int n;

    if (c->advertised != NULL) {
        const char *slash = "/";

        len = strlen(c->advertised);
        if (len > 0 && c->advertised[len - 1] == '/') {
            slash = "";
        }
        n = snprintf(ret_url, BODIES_URL_MAX, "%s%s", c->advertised, slash);
        return n < BODIES_URL_MAX;
    }
    if (c->host == NULL) {
        return false;
    }
    len = head_value_len(c->host);
    if (len == 0 || len >= ADDRESS_TEXT_MAX || strspn(c->host, HOST_LETTERS) < len) {
        return false;
    }
    n = snprintf(ret_url, BODIES_URL_MAX, "%s://%.*s/", c->tls ? "https" : "http", (int)len,
                 c->host);
    return n < BODIES_URL_MAX;
}

static void put_member(struct buf *out, const char *name, const char *value)
{
    json_put_string(out, name);
    buf_put_char(out, ':');
    json_put_string(out, value);
}

static void put_urls(struct buf *out, const char *base_url)
{
    static const char *const urls[][2] = {
        /* Nodes do not use api_base. Its suffix /api/ tells programs that names are shared. */
        {"api_base", "api/"},          {"nodes", "nodes"},          {"get_nodes", "nodes"},
        {"node_started", "started"},   {"node_stopped", "stopped"}, {"add_module", "module"},
        {"get_module", "module/{id}"},
    };
    char url[BODIES_URL_MAX + 16];

    buf_put_char(out, '{');
    for (size_t i = 0; i < sizeof(urls) / sizeof(urls[0]); i++) {
        snprintf(url, sizeof(url), "%s%s", base_url, urls[i][1]);
        if (i > 0) {
            buf_put_char(out, ',');
        }
        put_member(out, urls[i][0], url);
    }
    buf_put_char(out, '}');
}

void bodies_put_registered(struct buf *out, const struct bodies_registered *r)
{
    buf_put_char(out, '{');
    put_member(out, "node_name", r->name_text);
    buf_put_string(out, ",\"cert_pem_chain\":[");
    json_put_string(out, r->certificate);
    buf_put_string(out, "],");
    put_member(out, "authentication_token", r->token);
    buf_put_char(out, ',');
    put_member(out, "root_cert", r->ca_certificate);
    buf_put_string(out, ",\"urls\":");
    put_urls(out, r->base_url);
    buf_put_string(out, ",\"envs\":[],\"is_privileged\":true}");
}

/* --- POST /started -------------------------------------------------------------- */

struct start_values {
    struct json_text node_address;
    struct json_map attributes;
};

static const struct json_member start_members[] = {
    {"node_address", JSON_TEXT, offsetof(struct start_values, node_address)},
    {"attributes", JSON_MAP, offsetof(struct start_values, attributes)},
};

static const struct json_schema start_schema = {start_members, 2};

enum err bodies_read_start(const char *body, size_t len, struct bodies_start *ret,
                           struct json_result *ret_result)
{
    struct start_values values = {0};
    struct address address;
    enum err err = json_read(body, len, &start_schema, &values, ret_result);

    if (err != ERR_OK) {
        return err;
    }
    if (values.node_address.raw == NULL ||
        !copy_text(&values.node_address, ret->address, sizeof(ret->address)) ||
        !address_parse(ret->address, &address) || !address_is_numeric(&address)) {
        return refuse_member(ret_result, "node_address", "not an IP address with a port");
    }
    if (values.attributes.raw == NULL) {
        return refuse_member(ret_result, "attributes", "missing");
    }
    ret->attributes = values.attributes;
    return ERR_OK;
}

void bodies_put_started(struct buf *out, uint64_t node_id)
{
    buf_put_string(out, "{\"node_id\":");
    buf_put_decimal(out, node_id);
    buf_put_char(out, '}');
}
