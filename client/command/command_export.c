/*
 * callsign value export and value import. The file has one JSON object in each line:
 *
 *     {"callsign_values":1,"env_id":1}      the version of the format, and the environment
 *     {"key":"shard/7","value":"MzAw"}      one line for each value, with its bytes in base64
 *     {"count":1,"revision":5}              the end, without which the file is truncated
 *
 * An export reads the beginning of a watch, because the pages of a list may differ in revision.
 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/plaintext.h"
#include "client/c/base64.h"
#include "client/c/call.h"
#include "client/command/command_input.h"
#include "client/command/command_state.h"

enum { FORMAT_VERSION = 1, PATH_BYTES_MAX = 8192 };

/* --- Export -------------------------------------------------------------------------- */

struct exported_change {
    char *key;   /* owned; the bytes follow its NUL */
    size_t size; /* of the bytes */
    size_t order;
    bool is_set;
};

/* Before `synced`, a watch may also report changes of values that it has sent. So the events are
 * collected, and the last one of each key counts. */
struct value_export {
    struct exported_change *changes;
    size_t changes_count;
    size_t changes_cap;
    bool lacks_memory;
    bool is_complete;
    uint64_t env_id;
    uint64_t revision;
    struct text_buf text;
    uint64_t count; /* of the values in `text` */
};

static void forget_changes(struct value_export *e)
{
    for (size_t i = 0; i < e->changes_count; i++) {
        free(e->changes[i].key);
    }
    e->changes_count = 0;
}

static bool keep_change(struct value_export *e, const struct callsign_event *event)
{
    const size_t key_size = strlen(event->entry.name) + 1;
    struct exported_change c = {.order = e->changes_count,
                                .is_set = event->kind == CALLSIGN_EVENT_SET};

    if (e->changes_count == e->changes_cap) {
        const size_t cap = 2 * e->changes_cap + 1;
        struct exported_change *changes = reallocarray(e->changes, cap, sizeof(c));

        if (changes == NULL) {
            return false;
        }
        e->changes = changes;
        e->changes_cap = cap;
    }
    if (c.is_set) {
        c.size = event->value_size;
    }
    c.key = malloc(key_size + c.size);
    if (c.key == NULL) {
        return false;
    }
    memcpy(c.key, event->entry.name, key_size);
    if (c.size > 0) {
        memcpy(c.key + key_size, event->value, c.size);
    }
    e->changes[e->changes_count++] = c;
    return true;
}

static bool on_exported(void *data, const struct callsign_event *event)
{
    struct value_export *e = data;

    if (event->kind == CALLSIGN_EVENT_RESET) {
        forget_changes(e);
    } else if (event->kind == CALLSIGN_EVENT_SET || event->kind == CALLSIGN_EVENT_UNSET) {
        e->lacks_memory = !keep_change(e, event);
    } else if (event->kind == CALLSIGN_EVENT_SYNCED) {
        e->is_complete = true;
        e->revision = event->revision;
    }
    return !e->is_complete && !e->lacks_memory && event->kind != CALLSIGN_EVENT_DISCONNECTED;
}

/* Sorts by key, and puts the last change of a key first. */
static int compare_changes(const void *left, const void *right)
{
    const struct exported_change *a = left, *b = right;
    const int by_key = strcmp(a->key, b->key);

    if (by_key != 0) {
        return by_key;
    }
    return (a->order < b->order) - (a->order > b->order);
}

static void format_export(struct value_export *e)
{
    const char *last_key = "";

    if (e->changes_count > 0) {
        qsort(e->changes, e->changes_count, sizeof(e->changes[0]), compare_changes);
    }
    call_put_number(&e->text, "{\"callsign_values\":", FORMAT_VERSION);
    call_put_number(&e->text, ",\"env_id\":", e->env_id);
    text_put_string(&e->text, "}\n");
    for (size_t i = 0; i < e->changes_count; i++) {
        const struct exported_change *c = &e->changes[i];

        if (c->is_set && strcmp(c->key, last_key) != 0) {
            e->count++;
            text_put_string(&e->text, "{\"key\":");
            text_put_json(&e->text, c->key);
            text_put_string(&e->text, ",\"value\":\"");
            base64_put(&e->text, c->key + strlen(c->key) + 1, c->size);
            text_put_string(&e->text, "\"}\n");
        }
        last_key = c->key;
    }
    call_put_number(&e->text, "{\"count\":", e->count);
    call_put_number(&e->text, ",\"revision\":", e->revision);
    text_put_string(&e->text, "}\n");
}

/* Unlike a watch, a list obeys --timeout, and does not wait for a better token. */
static bool check_access(struct command_state *r)
{
    struct command_body body;
    struct text_buf path;
    bool done;

    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/values?limit=1&keys_only=true&env_id=", r->o->env_id);
    call_put_text(&path, "&prefix=", r->o->name);
    done = command_fetch(r, text_string(&path), &body);
    command_free_body(&body);
    text_fini(&path);
    return done;
}

static bool fetch_export(struct command_state *r, struct value_export *e)
{
    const struct callsign_watch watch = {
        .env_id = e->env_id, .prefix = r->o->name, .with_values = true};

    if (!check_access(r)) {
        return false;
    }
    if (callsign_watch(r->c, &watch, on_exported, e, &r->answer) != CALLSIGN_DONE) {
        return false;
    }
    format_export(e);
    if (e->lacks_memory || e->text.failed) {
        (void)call_finish(&r->answer, CALLSIGN_FAILED, "file", "the export is too large");
    } else if (!e->is_complete) {
        (void)call_finish(&r->answer, CALLSIGN_UNAVAILABLE, "unreachable",
                          "no replica has sent all values");
    }
    return r->answer.result == CALLSIGN_DONE;
}

static bool write_in_place(const char *path, const struct text_buf *text)
{
    FILE *file = fopen(path, "we");
    size_t written;

    if (file == NULL) {
        return false;
    }
    written = fwrite(text->data, 1, text->len, file);
    if (fclose(file) != 0) {
        return false;
    }
    return written == text->len;
}

/* Replaces a regular file atomically. On failure, returns false and sets errno. */
static bool write_export(const char *path, const struct text_buf *text)
{
    struct stat status;
    const char *name;
    int dir_fd;
    bool done;

    if (lstat(path, &status) == 0 && !S_ISREG(status.st_mode)) {
        return write_in_place(path, text);
    }
    dir_fd = file_open_parent(path, &name);
    if (dir_fd < 0) {
        return false;
    }
    done = file_replace(dir_fd, name, text->data, text->len, 0600);
    (void)close(dir_fd);
    return done;
}

enum callsign_result command_value_export(struct command_state *r)
{
    const char *path = r->o->names[1];
    struct value_export e = {.env_id = r->o->env_id};

    text_init(&e.text, COMMAND_INPUT_BYTES_MAX);
    if (!fetch_export(r, &e)) {
        (void)command_fail(r);
    } else if (strcmp(path, "-") == 0 || strcmp(path, "/dev/stdout") == 0) {
        (void)fputs(text_string(&e.text), stdout);
    } else if (!write_export(path, &e.text)) {
        (void)command_fail_here(r, path, strerror(errno));
    } else {
        command_print_value_count(r, "exported", e.count);
    }
    if (r->answer.result == CALLSIGN_DONE && e.count == 0) {
        command_warn_of_hidden_prefix(r, r->o->name);
    }
    text_fini(&e.text);
    forget_changes(&e);
    free(e.changes);
    return r->answer.result;
}

/* --- Import -------------------------------------------------------------------------- */

struct value_import {
    struct command_state *r;
    struct command_input file;
    unsigned line;
    struct json_doc doc;   /* the current line */
    struct text_buf bytes; /* its value */
    bool has_begun;
    bool has_ended;
};

static bool refuse_line(const struct value_import *in, const char *why)
{
    (void)snprintf(in->r->answer.code, sizeof(in->r->answer.code), "bad_request");
    return command_input_refuse(in->r, CALLSIGN_INVALID, in->line, why);
}

static bool read_first_line(struct value_import *in)
{
    uint64_t version = 0;
    uint64_t env_id = in->r->o->env_id;

    (void)json_doc_u64(&in->doc, 0, "callsign_values", &version);
    if (version != FORMAT_VERSION) {
        return refuse_line(in, "the file is not from 'callsign value export' of this version");
    }
    (void)json_doc_u64(&in->doc, 0, "env_id", &env_id);
    if (env_id != in->r->o->env_id && !in->r->o->has_env) {
        return refuse_line(in, "the values are from another environment: choose one with --env");
    }
    in->has_begun = true;
    return true;
}

/* The key and the bytes replace the text of their line, which is longer than both. */
static bool read_value_line(struct value_import *in, char *text)
{
    struct callsign_op op = {.kind = CALLSIGN_OP_SET, .env_id = in->r->o->env_id};
    char key[CALLSIGN_NAME_MAX + 1];
    size_t key_size;

    if (!json_doc_string(&in->doc, 0, "key", key, sizeof(key))) {
        return refuse_line(in, "\"key\" must be a string of 1 to 1024 bytes without NUL");
    }
    if (!base64_read(&in->doc, json_doc_member(&in->doc, 0, "value"), &in->bytes)) {
        return refuse_line(in, "\"value\" must be up to 32768 bytes in base64, without escapes");
    }
    key_size = strlen(key) + 1;
    memcpy(text, key, key_size);
    memcpy(text + key_size, text_string(&in->bytes), in->bytes.len);
    op.name = text;
    op.value = text + key_size;
    op.value_size = in->bytes.len;
    return command_input_add(in->r, &in->file, &op, in->line);
}

static bool read_import_line(struct value_import *in, char *text)
{
    uint64_t count;

    if (in->has_ended) {
        return refuse_line(in, "nothing may follow the line with \"count\"");
    }
    if (!json_doc_read(&in->doc, text, strlen(text))) {
        return refuse_line(in, "each line must be a complete JSON object in UTF-8");
    }
    if (!in->has_begun) {
        return read_first_line(in);
    }
    if (!json_doc_u64(&in->doc, 0, "count", &count)) {
        return read_value_line(in, text);
    }
    if (count != in->file.count) {
        return refuse_line(in, "\"count\" must be the number of values: lines were lost or added");
    }
    in->has_ended = true;
    return true;
}

static bool read_import(struct value_import *in)
{
    char *rest;

    if (!command_input_read(in->r, &in->file, "Enter the lines of an export")) {
        return false;
    }
    rest = in->file.text.data;
    while (rest != NULL) {
        char *text = plaintext_trim(strsep(&rest, "\n"));

        in->line++;
        if (text[0] != '\0' && !read_import_line(in, text)) {
            return false;
        }
    }
    if (!in->has_ended) {
        return refuse_line(in, "the file is truncated: its last line must have \"count\"");
    }
    return true;
}

enum callsign_result command_value_import(struct command_state *r)
{
    struct value_import in = {.r = r};
    enum callsign_result result;

    text_init(&in.bytes, CALLSIGN_VALUE_MAX);
    if (read_import(&in)) {
        result = command_input_apply(r, &in.file);
    } else {
        result = command_fail(r);
    }
    if (result == CALLSIGN_DONE) {
        command_print_value_count(r, "imported", in.file.count);
    }
    command_input_fini(&in.file);
    json_doc_fini(&in.doc);
    text_fini(&in.bytes);
    return result;
}
