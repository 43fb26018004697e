/*
 * Fuzzes the gateway's parsers for keys and sessions. Each one gets the whole input. What they
 * accept must be within the limits that later code relies on.
 */
#include <stdint.h>
#include <string.h>

#include "base/check.h"
#include "consul/keys/txn.h"
#include "consul/sessions/session.h"
#include "consul/store/pair.h"
#include "consul/task/duration.h"
#include "consul/task/task.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void try_target(struct task *t)
{
    if (task_read_target(t, task_copy(t, t->body, t->body_size))) {
        CHECK(t->parameters_count <= TASK_PARAMETERS_MAX);
        CHECK(strlen(t->path) <= t->body_size);
        task_number(t, "cas");
        pair_check_key(t, t->path, false);
    }
}

static void try_words(struct task *t)
{
    const char *text = task_copy(t, t->body, t->body_size);
    uint64_t ns;

    if (duration_parse(text, &ns)) {
        CHECK(ns <= INT64_MAX);
    }
    if (session_nodes(text).own != 0) {
        CHECK(strlen(text) == SESSION_ID_SIZE - 1);
    }
}

static void try_transaction(struct task *t)
{
    struct txn txn;

    if (!txn_parse(t, &txn)) {
        CHECK(t->failed);
        return;
    }
    CHECK(txn.count <= TXN_OPS_MAX);
    for (size_t i = 0; i < txn.count; i++) {
        CHECK(strlen(txn.ops[i].key) <= PAIR_KEY_MAX);
        CHECK(strpbrk(txn.ops[i].key, PAIR_NOTE PAIR_HIDDEN) == NULL);
        CHECK(txn.ops[i].size <= PAIR_SIZE_MAX);
    }
}

static void try_session(struct task *t)
{
    struct session s;

    if (!session_parse(t, &s)) {
        CHECK(t->failed);
        return;
    }
    CHECK(!s.internal);
    CHECK(session_ttl_ms(&s) <= UINT64_C(24) * 3600 * 1000);
}

static void try_note(struct task *t)
{
    struct pair first = pair_absent("key"), second = pair_absent("key");
    const char *note;
    bool is_read;

    if (!pair_read_note(t, &first, t->body, t->body_size)) {
        return;
    }
    first.exists = true;
    note = pair_format_note(t, &first);
    if (note == NULL) {
        return;
    }
    is_read = pair_read_note(t, &second, note, strlen(note));
    CHECK(is_read);
    CHECK(first.flags == second.flags);
    CHECK(first.parts == second.parts);
    CHECK(strcmp(first.session, second.session) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void (*const parsers[])(struct task *) = {
        try_target, try_words, try_transaction, try_session, try_note,
    };

    for (size_t i = 0; i < sizeof parsers / sizeof *parsers; i++) {
        struct task t;

        task_init(&t, NULL);
        t.body = (const char *)data;
        t.body_size = size;
        parsers[i](&t);
        CHECK(t.failed == (t.status >= 400));
        task_fini(&t);
    }
    return 0;
}
