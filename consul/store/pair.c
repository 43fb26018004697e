/* Formats and parses a key's note: the second value, in JSON, that has its flags and holder. Also
 * checks keys, and writes them to responses. */
#include "consul/store/pair.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/hex.h"
#include "client/c/base64.h"
#include "consul/task/fields.h"
#include "consul/task/task.h"

enum {
    JSON_OVERHEAD = 200,  /* bytes of a pair without key and value */
    QUOTA_OVERHEAD = 128, /* the replicas count this for each value */
    PADDING_MAX = 4096,
};

void pair_select(struct task *t, struct pair_selection *s, struct pair *p)
{
    s->pairs = task_grow(t, s->pairs, s->count, sizeof(struct pair *));
    s->pairs[s->count++] = p;
}

struct pair pair_absent(const char *key)
{
    return (struct pair){.key = key, .session = ""};
}

bool pair_is_held(const struct pair *p)
{
    return p->session[0] != '\0';
}

bool pair_check_key(struct task *t, const char *key, bool is_prefix)
{
    if (key[0] == '\0' && !is_prefix) {
        return task_fail(t, 400, "Missing key name");
    }
    if (strlen(key) > PAIR_KEY_MAX || !text_is_line(key)) {
        return task_fail(t, 400, "a key has up to %d bytes, and no control characters",
                         PAIR_KEY_MAX);
    }
    return true;
}

bool pair_is_below(const char *key, const char *prefix)
{
    if (prefix[0] == '\0') {
        return key[0] != PAIR_HIDDEN[0];
    }
    return strncmp(key, prefix, strlen(prefix)) == 0;
}

const char *pair_note_key(struct task *t, const char *key)
{
    const size_t len = strlen(key);
    char *note_key = task_copy(t, key, len + 1);

    note_key[len] = PAIR_NOTE[0];
    return note_key;
}

const char *pair_part_key(struct task *t, const struct pair *p, size_t part)
{
    return task_format(t, "%s" PAIR_NOTE "%016" PRIx64 "/%zu", p->key, p->upload, part);
}

const char *pair_format_note(struct task *t, const struct pair *p)
{
    const char *holder = "";
    const char *upload = "";

    if (p->flags == 0 && p->lock_index == 0 && !pair_is_held(p) && p->parts == 0) {
        return NULL;
    }
    if (pair_is_held(p)) {
        holder = task_format(t, ",\"session\":\"%s\",\"ephemeral\":%s", p->session,
                             p->ephemeral ? "true" : "false");
    }
    if (p->parts > 0) {
        char digest[2 * PAIR_DIGEST_SIZE + 1];

        hex_format(p->digest, PAIR_DIGEST_SIZE, digest);
        upload = task_format(t, ",\"upload\":%" PRIu64 ",\"parts\":%zu,\"sha256\":\"%s\"",
                             p->upload, p->parts, digest);
    }
    return task_format(t,
                       "{\"flags\":%" PRIu64 ",\"locks\":%" PRIu64 ",\"created\":%" PRIu64 "%s%s}",
                       p->flags, p->lock_index, p->created, holder, upload);
}

size_t pair_value_cost(const char *key, size_t size)
{
    return QUOTA_OVERHEAD + strlen(key) + size;
}

const char *pair_pad_note(struct task *t, const struct pair *before, const struct pair *after,
                          size_t spare)
{
    const bool is_lock = pair_is_held(before) || pair_is_held(after);
    const size_t had = before->value_cost + before->note_size;
    const char *note = pair_format_note(t, after);
    size_t needed, padding = spare;

    if (!is_lock || after->key[0] == PAIR_HIDDEN[0]) {
        return note;
    }
    if (note == NULL) {
        note = "{}";
    }
    needed = after->value_cost + strlen(note);
    if (had > needed + spare) {
        padding = MIN(had - needed, PADDING_MAX);
    }
    return task_format(t, "%s%*s", note, (int)padding, "");
}

bool pair_is_own_note(struct task *t, const struct pair *p, const char *note, size_t size)
{
    const char *exact = pair_format_note(t, p);
    const size_t padded_size = size;

    while (size > 0 && note[size - 1] == ' ') {
        size--;
    }
    if (exact == NULL && padded_size < strlen(PAIR_EMPTY_NOTE)) {
        return false;
    }
    if (exact == NULL) {
        exact = "{}";
    }
    return size == strlen(exact) && memcmp(exact, note, size) == 0;
}

static bool read_members(struct fields note, struct pair *p)
{
    const uint64_t parts = fields_number(fields_get(note, "parts"));
    const char *digest = fields_string(fields_get(note, "sha256"));
    size_t session_len;

    p->flags = fields_number(fields_get(note, "flags"));
    p->lock_index = fields_number(fields_get(note, "locks"));
    p->created = fields_number(fields_get(note, "created"));
    p->session = fields_string(fields_get(note, "session"));
    p->ephemeral = fields_bool(fields_get(note, "ephemeral"));
    p->upload = fields_number(fields_get(note, "upload"));
    p->parts = (size_t)parts;

    session_len = strspn(p->session, "0123456789abcdef-");
    if (session_len >= PAIR_SESSION_SIZE || p->session[session_len] != '\0') {
        return false;
    }
    if (parts > 0 && !hex_parse(digest, PAIR_DIGEST_SIZE, p->digest)) {
        return false;
    }
    return parts <= PAIR_PARTS_MAX && !note.task->failed;
}

bool pair_read_note(struct task *t, struct pair *p, const char *note, size_t size)
{
    struct pair read = *p;
    struct task parser; /* a malformed note is not an error of the request */
    bool valid;

    task_init(&parser, NULL);
    valid = read_members(fields_parse(&parser, note, size), &read);
    if (valid) {
        *p = read;
        p->session = task_copy(t, read.session, strlen(read.session));
    }
    task_fini(&parser);
    return valid;
}

void pair_put(struct task *t, const struct pair *p)
{
    if (!task_has_memory(t, t->out.len + JSON_OVERHEAD + p->size / 3 * 4)) {
        return;
    }
    task_put_number(t, "{\"LockIndex\":", p->lock_index);
    task_put_string(t, ",\"Key\":", p->key);
    task_put_number(t, ",\"Flags\":", p->flags);
    if (p->size == 0) {
        text_put_string(&t->out, ",\"Value\":null");
    } else {
        text_put_string(&t->out, ",\"Value\":\"");
        base64_put(&t->out, p->bytes, p->size);
        text_put_string(&t->out, "\"");
    }
    if (pair_is_held(p)) {
        task_put_string(t, ",\"Session\":", p->session);
    }
    task_put_number(t, ",\"CreateIndex\":", p->created);
    task_put_number(t, ",\"ModifyIndex\":", p->modified);
    text_put_string(&t->out, "}");
}
