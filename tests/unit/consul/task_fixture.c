#include "tests/unit/consul/task_fixture.h"

#include <string.h>

int task_fixture_setup(void **state)
{
    static struct task task;

    task_init(&task, NULL);
    *state = &task;
    return 0;
}

int task_fixture_teardown(void **state)
{
    task_fini(*state);
    return 0;
}

const char *task_fixture_json(struct task *t, const char *json)
{
    char *copy = task_copy(t, json, strlen(json));

    for (char *at = strchr(copy, '\''); at != NULL; at = strchr(at, '\'')) {
        *at = '"';
    }
    return copy;
}

const char *task_fixture_repeat(struct task *t, const char *text, size_t count)
{
    char *all = task_alloc(t, count * strlen(text) + 1);
    char *at = all;

    for (size_t i = 0; i < count; i++) {
        at = mempcpy(at, text, strlen(text));
    }
    return all;
}

struct fields task_fixture_body(struct task *t, const char *json)
{
    t->body = task_fixture_json(t, json);
    t->body_size = strlen(json);
    return fields_parse(t, t->body, t->body_size);
}

void task_fixture_failed(struct task *t, unsigned status, const char *words)
{
    const char *message = text_string(&t->out);

    if (!t->failed || t->status != status || strstr(message, words) == NULL) {
        fail_msg("expected %u \"%s\", got %u \"%s\"", status, words, t->status, message);
    }
    task_fini(t);
    task_init(t, NULL);
}

const char *task_fixture_take(struct task *t)
{
    const char *response = task_copy(t, text_string(&t->out), t->out.len);

    if (t->failed) {
        fail_msg("the task has failed: %s", response);
    }
    text_clear(&t->out);
    return response;
}
