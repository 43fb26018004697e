#include "command/kubernetes/kube_secret.h"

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
    s->exists = false;
    text_init(&s->changes, KUBE_API_BYTES_MAX);
}

void kube_secret_fini(struct kube_secret *s)
{
    text_fini(&s->changes);
    kube_api_fini(&s->object);
}

bool kube_secret_read(struct kube_secret *s, struct callsign_answer *answer)
{
    text_clear(&s->changes);
    s->exists = kube_api_get(&s->object, answer);
    return s->exists || answer->result == CALLSIGN_NOT_FOUND;
}

bool kube_secret_load(struct kube_secret *s, struct callsign_answer *answer)
{
    if (!kube_secret_read(s, answer)) {
        return false;
    }
    return kube_secret_save(s, answer); /* if the Secret exists by now, its data stays */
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

void kube_secret_get(const struct kube_secret *s, const char *key, struct text_buf *ret_bytes)
{
    text_clear(ret_bytes);
    (void)base64_read(&s->object.doc, find_value(s, key), ret_bytes);
}

void kube_secret_text(const struct kube_secret *s, const char *key, char *ret, size_t size)
{
    struct text_buf text;

    text_init(&text, KUBE_API_BYTES_MAX);
    kube_secret_get(s, key, &text);
    if (!text_copy(ret, size, text_string(&text), text.len)) {
        ret[0] = '\0';
    }
    text_fini(&text);
}

uint64_t kube_secret_number(const struct kube_secret *s, const char *key)
{
    char digits[DECIMAL_MAX];
    uint64_t number = 0;

    kube_secret_text(s, key, digits, sizeof(digits));
    (void)decimal_parse(digits, strlen(digits), &number);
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

    if (!s->exists) {
        text_put_string(patch,
                        "{\"apiVersion\":\"v1\",\"kind\":\"Secret\",\"metadata\":{\"name\":");
        text_put_json(patch, s->object.name);
    } else if (json_doc_string(&s->object.doc, metadata, "resourceVersion", version,
                               sizeof(version))) {
        text_put_string(patch, "{\"metadata\":{\"resourceVersion\":");
        text_put_json(patch, version);
    } else {
        return false;
    }
    if (s->changes.len > 0) {
        text_put_string(patch, "},\"data\":{");
        text_put_string(patch, text_string(&s->changes));
    }
    text_put_string(patch, "}}");
    return !s->changes.failed && !patch->failed;
}

bool kube_secret_save(struct kube_secret *s, struct callsign_answer *answer)
{
    const char *type = s->exists ? MERGE : APPLY; /* a Role cannot limit a POST to names */
    struct text_buf patch;
    bool is_saved = false;

    if (s->exists && s->changes.len == 0 && !s->changes.failed) {
        return true;
    }
    text_init(&patch, KUBE_API_BYTES_MAX);
    if (put_patch(s, &patch)) {
        is_saved = kube_api_patch(&s->object, type, text_string(&patch), answer);
        s->exists = s->exists || is_saved;
    } else {
        (void)call_finish(answer, CALLSIGN_FAILED, "kubernetes",
                          "a Secret is too large, or has no version");
    }
    text_fini(&patch);
    text_clear(&s->changes);
    return is_saved;
}

bool kube_secret_label(struct kube_secret *s, const char *patch, struct callsign_answer *answer)
{
    const struct json_doc *doc = &s->object.doc;
    const unsigned metadata = json_doc_member(doc, 0, "metadata");
    const unsigned labels = json_doc_member(doc, metadata, "labels");

    if (json_doc_member(doc, labels, "app.kubernetes.io/instance") != JSON_DOC_NONE) {
        return true;
    }
    return kube_api_patch(&s->object, MERGE, patch, answer);
}
