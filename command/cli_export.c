/*
 * callsign value export and value import. The file has one JSON object in each line:
 *
 *     {"callsign_values":1,"env_id":1}      the version of the format, and the environment
 *     {"key":"shard/7","value":"MzAw"}      one line for each value, with its bytes in base64
 *     {"count":1,"revision":5}              the end, without which the file is truncated
 *
 * A key that has a note of the gateway is one line, which also has "flags", and may be large. Files
 * of release 0.6.0 have a line for each note and part instead.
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
#include "command/cli_input.h"
#include "command/cli_state.h"
#include "consul/keys/whole.h"

enum { FORMAT_VERSION = 1, PATH_BYTES_MAX = 8192 };
enum { SOME_REVISION = 1 }; /* files have no revisions, and 0 means that a value is absent */

/* Services and uploads belong to running gateways. */
static bool is_transferred(const struct pair *p)
{
    return p->exists && !whole_is_internal(p->key);
}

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
    struct whole whole;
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

static struct records_list list_last_states(struct value_export *e)
{
    struct records_list list = {.count = 0};
    const char *last_key = "";

    if (e->changes_count > 0) {
        qsort(e->changes, e->changes_count, sizeof(e->changes[0]), compare_changes);
    }
    for (size_t i = 0; i < e->changes_count; i++) {
        const struct exported_change *c = &e->changes[i];
        const struct records_item item = {.key = c->key,
                                          .bytes = c->key + strlen(c->key) + 1,
                                          .size = c->size,
                                          .revision = SOME_REVISION};

        if (c->is_set && strcmp(c->key, last_key) != 0) {
            whole_append(&e->whole, &list, item);
        }
        last_key = c->key;
    }
    return list;
}

static void put_value_line(struct text_buf *text, const struct pair *p)
{
    text_put_string(text, "{\"key\":");
    text_put_json(text, p->key);
    if (p->note_revision != 0) {
        call_put_number(text, ",\"flags\":", p->flags);
    }
    text_put_string(text, ",\"value\":\"");
    base64_put(text, p->bytes, p->size);
    text_put_string(text, "\"}\n");
}

/* Sets the answer if a key is damaged. */
static void format_export(struct value_export *e)
{
    const struct records_list list = list_last_states(e);
    const struct task_block *mark = e->whole.task.blocks;

    call_put_number(&e->text, "{\"callsign_values\":", FORMAT_VERSION);
    call_put_number(&e->text, ",\"env_id\":", e->env_id);
    text_put_string(&e->text, "}\n");
    for (size_t i = 0; i < list.count; i++) {
        const struct pair p = whole_assemble(&e->whole, &list, &list.items[i]);

        if (is_transferred(&p)) {
            if (!whole_check_bytes(&e->whole, &p)) {
                return;
            }
            put_value_line(&e->text, &p);
            e->count++;
        }
        task_rewind(&e->whole.task, mark);
    }
    call_put_number(&e->text, "{\"count\":", e->count);
    call_put_number(&e->text, ",\"revision\":", e->revision);
    text_put_string(&e->text, "}\n");
}

/* Unlike a watch, a list obeys --timeout, and does not wait for a better token. */
static bool check_access(struct cli_state *r)
{
    struct cli_body body;
    struct text_buf path;
    bool done;

    text_init(&path, PATH_BYTES_MAX);
    call_put_number(&path, "/api/values?limit=1&keys_only=true&env_id=", r->o->env_id);
    call_put_text(&path, "&prefix=", r->o->name);
    done = cli_fetch(r, text_string(&path), &body);
    cli_free_body(&body);
    text_fini(&path);
    return done;
}

static bool fetch_export(struct cli_state *r, struct value_export *e)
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

enum callsign_result cli_value_export(struct cli_state *r)
{
    const char *path = r->o->names[1];
    struct value_export e = {.env_id = r->o->env_id};

    cli_init_whole(r, r->o->name, &e.whole);
    text_init(&e.text, CLI_INPUT_BYTES_MAX);
    if (!fetch_export(r, &e)) {
        (void)cli_fail(r);
    } else if (strcmp(path, "-") == 0 || strcmp(path, "/dev/stdout") == 0) {
        (void)fputs(text_string(&e.text), stdout);
        /* main() reports a failure of the flush. */
        if (fflush(stdout) == 0 && !file_commit(STDOUT_FILENO)) {
            (void)cli_fail_here(r, path, strerror(errno));
        }
    } else if (!write_export(path, &e.text)) {
        (void)cli_fail_here(r, path, strerror(errno));
    } else {
        cli_print_value_count(r, "exported", e.count);
    }
    if (r->answer.result == CALLSIGN_DONE && e.count == 0) {
        cli_warn_of_hidden_prefix(r, r->o->name);
    }
    text_fini(&e.text);
    whole_fini(&e.whole);
    forget_changes(&e);
    free(e.changes);
    return r->answer.result;
}

/* --- Import -------------------------------------------------------------------------- */

struct value_import {
    struct cli_state *r;
    struct cli_input file;
    struct whole whole;
    struct records_list noted; /* the keys that may have a note in the cluster */
    unsigned line;
    struct json_doc doc;   /* the current line */
    struct text_buf bytes; /* its value */
    bool has_begun;
    bool has_ended;
};

static bool refuse_line(const struct value_import *in, const char *why)
{
    (void)snprintf(in->r->answer.code, sizeof(in->r->answer.code), "bad_request");
    return cli_input_refuse(in->r, CALLSIGN_INVALID, in->line, why);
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

static const uint64_t *keep_flags(struct value_import *in, uint64_t flags)
{
    uint64_t *kept = task_alloc(&in->whole.task, sizeof(flags));

    *kept = flags;
    return kept;
}

/* Sets the flags of the operation that is added next. */
static bool read_flags(struct value_import *in, const char *key)
{
    struct cli_input *f = &in->file;
    uint64_t flags;

    f->flags = task_grow(&in->whole.task, f->flags, f->count, sizeof(*f->flags));
    f->flags[f->count] = NULL;
    if (json_doc_member(&in->doc, 0, "flags") == JSON_DOC_NONE) {
        return true;
    }
    if (!json_doc_u64(&in->doc, 0, "flags", &flags) || !whole_may_have_note(key)) {
        return refuse_line(in,
                           "\"flags\" must be a number, and needs a key that the gateway takes");
    }
    f->flags[f->count] = keep_flags(in, flags);
    return true;
}

static bool read_bytes(struct value_import *in)
{
    const bool is_valid = base64_read(&in->doc, json_doc_member(&in->doc, 0, "value"), &in->bytes);
    const bool is_plain = in->file.flags[in->file.count] == NULL;

    if (is_plain && (!is_valid || in->bytes.len > CALLSIGN_VALUE_MAX)) {
        return refuse_line(in, "\"value\" must be up to 32768 bytes in base64, without escapes");
    }
    if (!is_valid) {
        return refuse_line(in, "\"value\" must be up to 512 KiB in base64, without escapes");
    }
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
    if (!read_flags(in, key) || !read_bytes(in)) {
        return false;
    }
    key_size = strlen(key) + 1;
    memcpy(text, key, key_size);
    memcpy(text + key_size, text_string(&in->bytes), in->bytes.len);
    op.name = text;
    op.value = text + key_size;
    op.value_size = in->bytes.len;
    return cli_input_add(in->r, &in->file, &op, in->line);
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

    if (!cli_input_read(in->r, &in->file, "Enter the lines of an export")) {
        return false;
    }
    in->file.whole = &in->whole;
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

static int compare_record_keys(const void *left, const void *right)
{
    const struct records_item *a = left, *b = right;

    return strcmp(a->key, b->key);
}

static struct records_item record_of(const struct callsign_op *op)
{
    return (struct records_item){
        .key = op->name, .bytes = op->value, .size = op->value_size, .revision = SOME_REVISION};
}

/* Replaces the lines of notes and parts by their keys, without the holders. */
static bool join_lines(struct value_import *in)
{
    struct cli_input *f = &in->file;
    struct records_list list = {.count = 0};

    for (size_t i = 0; i < f->count; i++) {
        whole_append(&in->whole, &list, record_of(&f->ops[i]));
    }
    if (list.count > 0) {
        qsort(list.items, list.count, sizeof(*list.items), compare_record_keys);
    }
    f->count = 0;
    for (size_t i = 0; i < list.count; i++) {
        const struct records_item item = record_of(&f->ops[i]);
        const struct pair p = whole_assemble(&in->whole, &list, &item);
        struct callsign_op *op = &f->ops[f->count];

        if (!is_transferred(&p)) {
            continue;
        }
        if (p.bytes == NULL) {
            in->line = f->numbers[i];
            return refuse_line(in, "a part of this key of the gateway is missing or was changed");
        }
        if (p.note_revision != 0) {
            f->flags[i] = keep_flags(in, p.flags);
        }
        op->name = p.key;
        op->value = p.bytes;
        op->value_size = p.size;
        f->flags[f->count] = f->flags[i];
        f->numbers[f->count++] = f->numbers[i];
    }
    return true;
}

static const char *find_common_prefix(struct value_import *in)
{
    const char *first = in->file.ops[0].name;
    size_t len = strlen(first);

    for (size_t i = 1; i < in->file.count; i++) {
        while (strncmp(first, in->file.ops[i].name, len) != 0) {
            len--;
        }
    }
    /* A prefix must not end inside of a character. */
    while (len > 0 && ((unsigned char)first[len] & 0xc0) == 0x80) {
        len--;
    }
    return task_copy(&in->whole.task, first, len);
}

static bool keep_noted_key(void *data, const struct callsign_value_item *item)
{
    struct value_import *in = data;
    const size_t len = strlen(item->key) - 1;

    if (item->key[len] == PAIR_NOTE[0]) {
        const struct records_item noted = {.key = task_copy(&in->whole.task, item->key, len)};

        if (whole_may_have_note(noted.key)) {
            whole_append(&in->whole, &in->noted, noted);
        }
    }
    return true;
}

/* A plain line also replaces the flags and parts that its key has in the cluster. */
static bool mark_noted_keys(struct value_import *in)
{
    struct callsign_value_list list = {
        .env_id = in->r->o->env_id, .keys_only = true, .linked = PAIR_NOTE};
    struct cli_input *f = &in->file;

    if (f->count == 0) {
        return true;
    }
    list.prefix = find_common_prefix(in);
    if (callsign_value_list(in->r->c, &list, keep_noted_key, in, &in->r->answer) != CALLSIGN_DONE) {
        return false;
    }
    for (size_t i = 0; i < f->count; i++) {
        if (f->flags[i] == NULL && records_find(&in->noted, f->ops[i].name) != NULL) {
            f->flags[i] = keep_flags(in, 0);
        }
    }
    return true;
}

static bool prepare_import(struct value_import *in)
{
    if (!read_import(in)) {
        return false;
    }
    if (!join_lines(in)) {
        return false;
    }
    return mark_noted_keys(in);
}

enum callsign_result cli_value_import(struct cli_state *r)
{
    struct value_import in = {.r = r};
    enum callsign_result result;

    cli_init_whole(r, NULL, &in.whole);
    text_init(&in.bytes, PAIR_SIZE_MAX);
    if (prepare_import(&in)) {
        result = cli_input_apply(r, &in.file);
    } else {
        result = cli_fail(r);
    }
    if (result == CALLSIGN_DONE) {
        cli_print_value_count(r, "imported", in.file.count);
    }
    cli_input_fini(&in.file);
    json_doc_fini(&in.doc);
    text_fini(&in.bytes);
    whole_fini(&in.whole);
    return result;
}
