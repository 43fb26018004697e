#include "consul/task/task.h"

#include <stdarg.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/decimal.h"
#include "base/utf8.h"
#include "consul/task/duration.h"
#include "web/uri.h"

enum {
    BUDGET_BYTES = 256 << 20,
    SMALL_BYTES = 16 << 10, /* locks and renewals work even if the budget is used up */
    MESSAGE_MAX = 2048,
    WAIT_DEFAULT_MS = 300000,
    WAIT_MAX_MS = 600000,
};

struct task_block {
    struct task_block *next;
    size_t size;
    max_align_t bytes[];
};

static atomic_size_t budget_used;

void task_init(struct task *t, struct store *store)
{
    *t = (struct task){.store = store,
                       .client_fd = -1,
                       .literal_path = "",
                       .path = "",
                       .rest = "",
                       .body = "",
                       .status = 200,
                       .content_type = "application/json"};
    text_init(&t->out, TASK_RESPONSE_MAX);
    task_extend(t);
}

void task_fini(struct task *t)
{
    task_rewind(t, NULL);
    budget_used -= t->charged;
    text_fini(&t->out);
}

void task_extend(struct task *t)
{
    t->deadline_ms = clock_now_ms() + TASK_TIMEOUT_MS;
}

bool task_fail(struct task *t, unsigned status, const char *format, ...)
{
    char message[MESSAGE_MAX];
    va_list arguments;

    if (t->failed) {
        return false;
    }
    va_start(arguments, format);
    (void)vsnprintf(message, sizeof(message), format, arguments);
    va_end(arguments);

    t->failed = true;
    t->status = status;
    t->content_type = "text/plain; charset=utf-8";
    text_fini(&t->out);
    text_put_string(&t->out, message);
    t->out.failed = true; /* drops all later output */
    return false;
}

bool task_fail_as(struct task *t, const struct task *other)
{
    return task_fail(t, other->status, "%s", text_string(&other->out));
}

/* --- Memory ------------------------------------------------------------------- */

void *task_alloc(struct task *t, size_t size)
{
    struct task_block *block = calloc(1, sizeof(*block) + size);

    CHECK(block != NULL);
    block->size = sizeof(*block) + size;
    block->next = t->blocks;
    t->blocks = block;
    t->charged += block->size;
    budget_used += block->size;
    return block->bytes;
}

char *task_copy(struct task *t, const void *bytes, size_t size)
{
    char *copy = task_alloc(t, size + 1);

    if (size > 0) {
        memcpy(copy, bytes, size);
    }
    return copy;
}

char *task_format(struct task *t, const char *format, ...)
{
    va_list arguments;
    char *text, *copy;
    int len;

    va_start(arguments, format);
    len = vasprintf(&text, format, arguments);
    va_end(arguments);
    CHECK(len >= 0);
    copy = task_copy(t, text, (size_t)len);
    free(text);
    return copy;
}

void *task_grow(struct task *t, void *array, size_t count, size_t element_size)
{
    if (count == 0) {
        return task_alloc(t, element_size);
    }
    if (!powerof2(count)) {
        return array;
    }
    return memcpy(task_alloc(t, 2 * count * element_size), array, count * element_size);
}

void task_rewind(struct task *t, const struct task_block *mark)
{
    while (t->blocks != mark) {
        struct task_block *block = t->blocks;

        t->blocks = block->next;
        t->charged -= block->size;
        budget_used -= block->size;
        free(block);
    }
}

bool task_has_memory(struct task *t, size_t size)
{
    if (t->charged + size > SMALL_BYTES && budget_used + size > BUDGET_BYTES) {
        return task_fail(t, 429, "the requests in progress need more than %d MiB of memory",
                         BUDGET_BYTES >> 20);
    }
    return true;
}

bool task_charge(struct task *t, size_t size)
{
    if (!task_has_memory(t, size)) {
        return false;
    }
    t->charged += size;
    budget_used += size;
    return true;
}

/* --- The request -------------------------------------------------------------- */

static const char *decode_part(struct task *t, const char *text, size_t len,
                               bool (*decode)(char *, size_t, size_t *))
{
    char *copy = task_copy(t, text, len);

    if (!decode(copy, len, &len)) {
        (void)task_fail(t, 400, "the URL has a malformed escape");
        return "";
    }
    copy[len] = '\0';
    if (strlen(copy) != len || !utf8_valid(copy, len)) {
        (void)task_fail(t, 400, "the URL must be UTF-8 without NUL");
        return "";
    }
    return copy;
}

/* At a series of "//" and "/./", returns its last slash. Otherwise returns `at`. */
static const char *skip_empty_segments(const char *at)
{
    while (strncmp(at, "//", 2) == 0 || strncmp(at, "/./", 3) == 0) {
        at = strchr(at + 1, '/');
    }
    return at;
}

/* ".." stays, so that no key or ID can lead to another route. */
static const char *simplify_path(struct task *t, const char *literal)
{
    char *path = task_alloc(t, strlen(literal) + 1);
    size_t len = 0;

    for (const char *at = literal; *at != '\0'; at++) {
        at = skip_empty_segments(at);
        path[len++] = *at;
    }
    return path;
}

const char *task_literal_rest(const struct task *t)
{
    const char *last_slash = t->rest - 1; /* of the pattern */
    const char *literal = t->literal_path;

    for (const char *at = t->path; at < last_slash; at++) {
        literal = skip_empty_segments(literal) + 1;
    }
    return literal + 1;
}

bool task_require_rest(struct task *t, const char *what)
{
    if (t->rest[0] == '\0') {
        return task_fail(t, 400, "Missing %s", what);
    }
    return true;
}

static void read_blocking(struct task *t)
{
    const char *index = task_parameter(t, "index");
    const char *wait = task_parameter(t, "wait");
    uint64_t wait_ns = 0;

    if (index != NULL && index[0] != '\0') {
        t->after = task_number(t, "index");
    }
    if (wait != NULL && wait[0] != '\0' && !duration_parse(wait, &wait_ns)) {
        (void)task_fail(t, 400, "Invalid wait time");
    }
    t->wait_ms = MIN(wait_ns / DURATION_MS, WAIT_MAX_MS);
    if (wait_ns == 0) {
        t->wait_ms = WAIT_DEFAULT_MS;
    }
}

bool task_read_target(struct task *t, const char *target)
{
    const size_t len = strlen(target);
    struct uri_pair pair;
    struct uri uri;

    if (!uri_split(task_copy(t, target, len), len, &uri)) {
        return task_fail(t, 400, "the URL is malformed");
    }
    t->literal_path = decode_part(t, uri.path, uri.path_len, uri_decode_path);
    t->path = simplify_path(t, t->literal_path);
    while (uri_query_next(&uri, &pair)) {
        struct task_parameter *parameter;

        if (t->parameters_count == TASK_PARAMETERS_MAX) {
            return task_fail(t, 400, "a request has up to %d parameters", TASK_PARAMETERS_MAX);
        }
        parameter = &t->parameters[t->parameters_count++];
        parameter->name = decode_part(t, pair.key, pair.key_len, uri_decode_query);
        parameter->value = decode_part(t, pair.value, pair.value_len, uri_decode_query);
    }
    read_blocking(t);
    return !t->failed;
}

const char *task_parameter(const struct task *t, const char *name)
{
    for (size_t i = 0; i < t->parameters_count; i++) {
        if (strcasecmp(t->parameters[i].name, name) == 0) {
            return t->parameters[i].value;
        }
    }
    return NULL;
}

uint64_t task_number(struct task *t, const char *name)
{
    const char *text = task_parameter(t, name);
    uint64_t value = 0;

    if (text != NULL && !decimal_parse(text, strlen(text), &value)) {
        (void)task_fail(t, 400, "Invalid %s: it must be a number from 0 to 2^64-1", name);
    }
    return value;
}

/* --- The response ------------------------------------------------------------- */

void task_put_string(struct task *t, const char *before, const char *value)
{
    text_put_string(&t->out, before);
    text_put_json(&t->out, value);
}

void task_put_number(struct task *t, const char *before, uint64_t value)
{
    text_put_string(&t->out, before);
    text_put_u64(&t->out, value);
}

void task_put_comma(struct task *t)
{
    if (t->out.len > 0 && strchr("[{", t->out.data[t->out.len - 1]) == NULL) {
        text_put_string(&t->out, ",");
    }
}
