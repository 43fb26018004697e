#include "client/command/kubernetes/kube_secret.h"

#include <stdio.h>
#include <string.h>

#include "base/decimal.h"
#include "client/c/base64.h"
#include "client/c/call.h"

#define APPLY "Content-Type: application/apply-patch+yaml"
#define MERGE "Content-Type: application/merge-patch+json"

enum { VERSION_BYTES_MAX = 64 };

void kube_secret_init(struct kube_secret *s, const char *prefix, const char *suffix)
{
    char name[KUBE_API_NAME_MAX];

    (void)snprintf(name, sizeof(name), "%s-%s", prefix, suffix);
    kube_api_init(&s->object, "/api/v1", "secrets", name);
    text_init(&s->changes, KUBE_API_BYTES_MAX);
}

void kube_secret_fini(struct kube_secret *s)
{
    text_fini(&s->changes);
    kube_api_fini(&s->object);
}

bool kube_secret_load(struct kube_secret *s, struct callsign_answer *answer)
{
    char empty[2 * KUBE_API_NAME_MAX];

    text_clear(&s->changes);
    if (kube_api_get(&s->object, answer)) {
        return true;
    }
    if (answer->result != CALLSIGN_NOT_FOUND) {
        return false;
    }
    /* A Role cannot limit a POST to names. If the Secret exists by now, its data stays. */
    (void)snprintf(empty, sizeof(empty),
                   "{\"apiVersion\":\"v1\",\"kind\":\"Secret\",\"metadata\":{\"name\":\"%s\"}}",
                   s->object.name);
    return kube_api_patch(&s->object, APPLY, empty, answer);
}

static unsigned find_value(const struct kube_secret *s, const char *key)
{
    const unsigned data = json_doc_member(&s->object.doc, 0, "data");

    if (data == JSON_DOC_NONE) {
        return JSON_DOC_NONE;
    }
    return json_doc_member(&s->object.doc, data, key);
}

bool kube_secret_has(const struct kube_secret *s, const char *key)
{
    return find_value(s, key) != JSON_DOC_NONE;
}

uint64_t kube_secret_number(const struct kube_secret *s, const char *key)
{
    struct text_buf digits;
    uint64_t number = 0;

    text_init(&digits, KUBE_API_BYTES_MAX);
    if (base64_read(&s->object.doc, find_value(s, key), &digits)) {
        (void)decimal_parse(text_string(&digits), digits.len, &number);
    }
    text_fini(&digits);
    return number;
}

bool kube_secret_equals(const struct kube_secret *s, const char *key, const void *bytes, size_t n)
{
    const unsigned value = find_value(s, key);
    const struct json_text *stored;
    struct text_buf encoded;
    bool is_equal;

    if (value == JSON_DOC_NONE) {
        return false;
    }
    stored = &s->object.doc.nodes[value].text;
    text_init(&encoded, KUBE_API_BYTES_MAX);
    base64_put(&encoded, bytes, n);
    is_equal = encoded.len == stored->raw_len &&
               memcmp(text_string(&encoded), stored->raw, encoded.len) == 0;
    text_fini(&encoded);
    return is_equal;
}

static void begin_change(struct kube_secret *s, const char *key)
{
    if (s->changes.len > 0) {
        text_put_string(&s->changes, ",");
    }
    text_put_json(&s->changes, key);
    text_put_string(&s->changes, ":");
}

void kube_secret_set(struct kube_secret *s, const char *key, const void *bytes, size_t n)
{
    if (kube_secret_equals(s, key, bytes, n)) {
        return;
    }
    begin_change(s, key);
    text_put_string(&s->changes, "\"");
    base64_put(&s->changes, bytes, n);
    text_put_string(&s->changes, "\"");
}

void kube_secret_set_string(struct kube_secret *s, const char *key, const char *value)
{
    kube_secret_set(s, key, value, strlen(value));
}

void kube_secret_remove(struct kube_secret *s, const char *key)
{
    if (kube_secret_has(s, key)) {
        begin_change(s, key);
        text_put_string(&s->changes, "null");
    }
}

static bool put_patch(const struct kube_secret *s, struct text_buf *patch)
{
    const unsigned metadata = json_doc_member(&s->object.doc, 0, "metadata");
    char version[VERSION_BYTES_MAX];

    if (!json_doc_string(&s->object.doc, metadata, "resourceVersion", version, sizeof(version))) {
        return false;
    }
    text_put_string(patch, "{\"metadata\":{\"resourceVersion\":");
    text_put_json(patch, version);
    text_put_string(patch, "},\"data\":{");
    text_put_string(patch, text_string(&s->changes));
    text_put_string(patch, "}}");
    return !s->changes.failed && !patch->failed;
}

bool kube_secret_save(struct kube_secret *s, struct callsign_answer *answer)
{
    struct text_buf patch;
    bool is_saved = false;

    if (s->changes.len == 0 && !s->changes.failed) {
        return true;
    }
    text_init(&patch, KUBE_API_BYTES_MAX);
    if (put_patch(s, &patch)) {
        is_saved = kube_api_patch(&s->object, MERGE, text_string(&patch), answer);
    } else {
        (void)call_finish(answer, CALLSIGN_FAILED, "kubernetes",
                          "a Secret is too large, or has no version");
    }
    text_fini(&patch);
    text_clear(&s->changes);
    return is_saved;
}
