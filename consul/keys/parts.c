/* Writes, reads and removes the parts of large values. An upload is one set of parts. Its marker is
 * a hidden value that exists until the upload is committed or discarded. */
#include "consul/keys/parts.h"

#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/decimal.h"
#include "base/hex.h"
#include "consul/store/cache.h"
#include "consul/store/pair.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

#define MARKERS PAIR_HIDDEN "upload/"

enum { PART_SIZE = CALLSIGN_VALUE_MAX, PARTS_PER_BATCH = 2 };

_Static_assert(PAIR_SIZE_MAX / PART_SIZE == PAIR_PARTS_MAX, "the parts hold the largest value");

static struct callsign_op *check_marker(struct plan_batch *plan, const struct parts_upload *upload)
{
    const char *key = task_format(plan->task, MARKERS "%016" PRIx64, upload->id);

    return plan_check(plan, key, upload->revision);
}

static bool send_step(struct plan_batch *plan)
{
    if (plan_send(plan) != PLAN_APPLIED) {
        return task_fail(plan->task, 500, "the upload was interrupted; nothing was changed");
    }
    task_extend(plan->task);
    return true;
}

/* Makes the client find the leader, because a follower would have to forward all the bytes. */
static void turn_to_leader(struct task *t)
{
    struct callsign_cluster *cluster = task_alloc(t, sizeof(*cluster));
    struct callsign_answer answer;

    if (store_enter(t) != 0) {
        (void)callsign_status(t->store->client, cluster, &answer);
        (void)store_leave(t, NULL);
    }
}

size_t parts_count(size_t size)
{
    return size > PART_SIZE ? howmany(size, PART_SIZE) : 0;
}

bool parts_write(struct task *t, struct pair *p, struct parts_upload *upload)
{
    struct plan_batch plan = {.task = t};

    if (upload->revision != 0) {
        p->upload = upload->id;
        return true;
    }
    if (p->parts > PARTS_PER_BATCH) {
        turn_to_leader(t);
    }
    upload->id = store_random_id();
    p->upload = upload->id;
    plan_write(check_marker(&plan, upload), p->key, strlen(p->key));
    if (!send_step(&plan)) {
        return false;
    }
    upload->revision = plan.revision;

    for (size_t first = 0; first < p->parts; first += PARTS_PER_BATCH) {
        plan = (struct plan_batch){.task = t};
        (void)check_marker(&plan, upload);
        for (size_t i = first; i < MIN(first + PARTS_PER_BATCH, p->parts); i++) {
            struct callsign_op *op = plan_add(&plan, CALLSIGN_OP_SET, pair_part_key(t, p, i));
            const size_t offset = i * PART_SIZE;

            plan_write(op, p->bytes + offset, MIN(PART_SIZE, p->size - offset));
        }
        if (!send_step(&plan)) {
            return false;
        }
        if (first == 0) {
            upload->first_revision = plan.revision;
        }
    }
    return true;
}

void parts_commit(struct plan_batch *plan, const struct parts_upload *upload)
{
    plan_write(check_marker(plan, upload), NULL, 0);
}

void parts_discard(const struct task *t, const char *key, const struct parts_upload *upload)
{
    const struct pair all = {.key = key, .upload = upload->id, .parts = PAIR_PARTS_MAX};
    struct task cleanup;
    struct plan_batch plan = {.task = &cleanup};

    if (upload->revision == 0) {
        return;
    }
    task_init(&cleanup, t->store);
    cleanup.deadline_ms = t->deadline_ms;
    plan_write(check_marker(&plan, upload), NULL, 0);
    plan_remove_parts(&plan, &all);
    (void)plan_send(&plan);
    task_fini(&cleanup);
}

void parts_sweep(struct task *t, uint64_t *revision)
{
    const char *prefix = MARKERS;
    const struct records_query query = {.kind = RECORDS_TREE, .keys = &prefix, .count = 1};
    struct records_list markers;

    if (!records_read(t, &query, &markers)) {
        return;
    }
    for (size_t i = 0; i < markers.count; i++) {
        const struct records_item *marker = &markers.items[i];
        const char *id = marker->key + strlen(prefix);
        struct parts_upload upload = {.revision = marker->revision};

        if (marker->revision <= *revision && hex_parse_u64(id, strlen(id), &upload.id)) {
            parts_discard(t, marker->bytes, &upload);
        }
    }
    *revision = markers.first_revision;
}

bool parts_parse_key(const char *key, uint64_t *ret_upload)
{
    const char *id = strchr(key, PAIR_NOTE[0]);
    const char *number;
    uint64_t upload, part;

    if (id == NULL) {
        return false;
    }
    id++;
    if (strspn(id, "0123456789abcdef") != HEX_U64_DIGITS || id[HEX_U64_DIGITS] != '/') {
        return false;
    }
    number = id + HEX_U64_DIGITS + 1;
    if (!decimal_parse(number, strlen(number), &part) || part >= PAIR_PARTS_MAX) {
        return false;
    }
    if (number[0] == '0' && number[1] != '\0') {
        return false;
    }
    /* The id of an upload is from store_random_id(). */
    if (!hex_parse_u64(id, HEX_U64_DIGITS, &upload) || upload >> 62 != 1) {
        return false;
    }
    *ret_upload = upload;
    return true;
}

void parts_remove_unused(struct task *t, const struct pair *p, uint64_t upload)
{
    const struct pair all = {.key = p->key, .upload = upload, .parts = PAIR_PARTS_MAX};
    const struct parts_upload ended = {.id = upload};
    struct plan_batch plan = {.task = t};

    (void)check_marker(&plan, &ended);
    (void)plan_check(&plan, pair_note_key(t, p->key), p->note_revision);
    plan_remove_parts(&plan, &all);
    (void)plan_send(&plan);
}

void parts_join(struct task *t, struct pair *p, const struct records_list *list)
{
    const struct records_item *parts[PAIR_PARTS_MAX];
    const size_t count = p->parts;
    uint8_t digest[PAIR_DIGEST_SIZE];
    size_t size = 0;
    char *bytes, *at;

    for (size_t i = 0; i < count; i++) {
        parts[i] = records_find(list, pair_part_key(t, p, i));
        if (parts[i] == NULL) {
            return;
        }
        size += parts[i]->size;
    }
    if (!task_has_memory(t, size)) {
        return;
    }
    bytes = task_alloc(t, size + 1);
    at = bytes;
    for (size_t i = 0; i < count; i++) {
        at = mempcpy(at, parts[i]->bytes, parts[i]->size);
    }
    cache_digest(bytes, size, digest);
    if (memcmp(digest, p->digest, sizeof(digest)) == 0) {
        p->bytes = bytes;
        p->size = size;
    }
}

bool parts_read(struct task *t, struct pair *p)
{
    /* One page of a list has all parts, whereas a lookup needs several. */
    const char *first = pair_part_key(t, p, 0);
    const char *prefix = task_copy(t, first, strlen(first) - strlen("0"));
    const struct records_query query = {.kind = RECORDS_TREE, .keys = &prefix, .count = 1};
    struct records_list list;

    if (records_read(t, &query, &list)) {
        parts_join(t, p, &list);
    }
    return !t->failed;
}
