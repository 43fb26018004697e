/*
 * task_fixture.h - a task without a store, as the state of a test.
 *
 * In the JSON that these functions take, ' stands for ".
 */
#ifndef CALLSIGN_TESTS_UNIT_CONSUL_TASK_FIXTURE_H
#define CALLSIGN_TESTS_UNIT_CONSUL_TASK_FIXTURE_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "consul/task/fields.h"
#include "consul/task/task.h"

#define TASK_TEST(f) cmocka_unit_test_setup_teardown(f, task_fixture_setup, task_fixture_teardown)
#define ROWS(table)  (sizeof(table) / sizeof((table)[0]))

struct task_refusal {
    const char *input;
    unsigned status;
    const char *words; /* a part of the message */
};

int task_fixture_setup(void **state);
int task_fixture_teardown(void **state);

const char *task_fixture_json(struct task *t, const char *json);
const char *task_fixture_repeat(struct task *t, const char *text, size_t count);

/* Makes the JSON the body of the task, and returns it parsed. */
struct fields task_fixture_body(struct task *t, const char *json);

/* Requires this failure, and begins a new task. */
void task_fixture_failed(struct task *t, unsigned status, const char *words);

/* Requires that the task has not failed. Returns its response, and empties that. */
const char *task_fixture_take(struct task *t);

#endif
