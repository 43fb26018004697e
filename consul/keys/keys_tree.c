/* Reads a tree: all keys with a prefix. The replicas list its records in pages. The records of a
 * key are its value, its note (flags and holder) and its parts (the pieces of large bytes). */
#include <stdlib.h>
#include <string.h>

#include "consul/keys/holders.h"
#include "consul/keys/keys_internal.h"
#include "consul/keys/parts.h"
#include "consul/store/records.h"
#include "consul/task/task.h"

enum {
    PAGE_VALUES = 1000, /* a tree with up to this many values is read atomically */
    SCANS_MAX = 3,
};

/* One pass over the records of a prefix. */
struct keys_scan {
    const struct keys_query *query;
    struct records_list records;
    struct pair_selection noteless; /* these pairs may have a note that was not read */
    struct pair_selection doubtful; /* their value and note may be from different revisions */
};

/* Whether a page ends with this record, and the next one is from a later revision. */
static bool ends_page(const struct records_list *records, size_t i)
{
    if (i + 1 == records->count) {
        return records->items[i].as_of != records->last_revision;
    }
    return records->items[i].as_of != records->items[i + 1].as_of;
}

/* Returns the key of the pair that begins with this record, or NULL. */
static const char *key_of_record(struct task *t, const struct records_list *records, size_t i)
{
    const char *stored = records->items[i].key;
    const size_t len = strcspn(stored, PAIR_NOTE);
    const char *key;

    if (len == 0 || len > PAIR_KEY_MAX || strlen(stored) > len + 1) {
        return NULL;
    }
    if (stored[len] == '\0') {
        return stored;
    }
    key = task_copy(t, stored, len);
    return records_find(records, key) == NULL ? key : NULL;
}

/* Returns the length of the folder that the record stands for, or 0. */
static size_t measure_folder(const struct keys_query *q, const char *stored)
{
    const char *cut;
    size_t len;

    if (q->separator == NULL) {
        return 0;
    }
    cut = strstr(stored + strlen(q->key), q->separator);
    if (cut == NULL) {
        return 0;
    }
    len = (size_t)(cut - stored) + strlen(q->separator);
    return len <= strcspn(stored, PAIR_NOTE) ? len : 0;
}

static bool read_records(struct task *t, struct keys_scan *s)
{
    const struct keys_query *q = s->query;
    struct records_query query = {.kind = RECORDS_TREE,
                                  .keys = &q->key,
                                  .count = 1,
                                  .separator = q->separator,
                                  .limit = q->limit};

    if (q->scope == KEYS_OUTLINE) {
        query.kind = RECORDS_OUTLINE;
    }
    if (!records_read(t, &query, &s->records)) {
        return false;
    }
    task_extend(t);
    if (q->scope == KEYS_SNAPSHOT && s->records.first_revision != s->records.last_revision) {
        query.kind = RECORDS_SNAPSHOT;
        (void)records_read(t, &query, &s->records);
        task_extend(t);
    }
    return !t->failed;
}

static void add_record(struct task *t, struct keys_scan *s, size_t i)
{
    const struct keys_query *q = s->query;
    const char *stored = s->records.items[i].key;
    const size_t folder_len = measure_folder(q, stored);
    const char *key = key_of_record(t, &s->records, i);
    struct pair *p;

    if (!pair_is_below(stored, q->key) || (key == NULL && folder_len == 0)) {
        return;
    }
    p = &q->list->items[q->list->count++];
    if (key == NULL) {
        *p = pair_absent(task_copy(t, stored, folder_len));
        return;
    }
    *p = keys_assemble(t, key, &s->records);
    if (ends_page(&s->records, i) || i + 1 == q->limit) {
        pair_select(t, &s->doubtful, p);
    } else if (q->scope == KEYS_OUTLINE && (p->note_revision != 0 || folder_len > 0)) {
        pair_select(t, &s->noteless, p);
    } else if (q->scope != KEYS_OUTLINE && p->bytes == NULL) {
        parts_join(t, p, &s->records);
    }
}

static bool scan_tree(struct task *t, struct keys_scan *s)
{
    struct pair_list *list = s->query->list;

    if (!read_records(t, s) || !task_has_memory(t, s->records.count * sizeof(*list->items))) {
        return false;
    }
    *list = (struct pair_list){.revision = s->records.first_revision};
    list->items = task_alloc(t, s->records.count * sizeof(*list->items));
    for (size_t i = 0; i < s->records.count; i++) {
        add_record(t, s, i);
    }
    task_extend(t);
    if (!keys_look_up_notes(t, s->noteless)) {
        return false;
    }
    for (size_t i = 0; i < s->noteless.count; i++) {
        struct pair *p = s->noteless.pairs[i];
        const bool has_lost_note = !p->exists && p->note_revision == 0;

        if (has_lost_note || p->modified > list->revision) {
            pair_select(t, &s->doubtful, p);
        }
    }
    return keys_look_up(t, s->doubtful, &list->revision);
}

static int compare_with_pair(const void *key, const void *pair)
{
    const struct pair *p = pair;

    return strcmp(key, p->key);
}

/* Sets what a transaction must know to check or remove the whole tree. */
static void describe_storage(struct task *t, const struct records_list *records,
                             struct pair_list *list)
{
    for (size_t i = 0; i < records->count; i++) {
        const char *stored = records->items[i].key;
        const size_t len = strcspn(stored, PAIR_NOTE);
        uint64_t upload = 0;
        struct pair *p;

        if (strcmp(stored, PAIR_LOWEST) < 0) {
            continue;
        }
        list->stored_count++;
        if (stored[len] == '\0') {
            continue;
        }
        p = bsearch(task_copy(t, stored, len), list->items, list->count, sizeof(*p),
                    compare_with_pair);
        if (p != NULL) {
            p->is_linked = true;
        }
        if (stored[len + 1] == '\0') {
            continue;
        }
        if (p == NULL || !parts_parse_key(stored, &upload) || upload != p->upload) {
            list->has_upload = true;
        }
    }
}

/* Reads the tree, and releases or deletes ("settles") the keys of ended sessions ("orphans"). Only
 * a new scan is atomic after that. The last scan is valid anyway: each holder in it was live during
 * this request. In a tree of several pages, only the settled keys are read again. */
static bool read_settled_tree(struct task *t, const struct keys_query *q)
{
    const struct task_block *mark = t->blocks;
    struct pair_selection all;
    struct keys_scan s;

    for (unsigned scans = 1;; scans++) {
        struct pair_selection orphans;

        task_rewind(t, mark);
        s = (struct keys_scan){.query = q};
        if (!scan_tree(t, &s)) {
            return false;
        }
        all = keys_select_all(t, q->list->items, q->list->count);
        orphans = holders_find_orphans(t, all);
        if (scans == SCANS_MAX) {
            /* The result keeps them. This write ends a wait that would miss their end otherwise. */
            holders_settle(t, orphans);
            break;
        }
        if (!keys_settle(t, orphans)) {
            return false;
        }
        if (orphans.count == 0 || t->is_stale) {
            break;
        }
        if (q->scope != KEYS_SNAPSHOT && s.records.count > PAGE_VALUES) {
            break;
        }
    }
    if (q->scope != KEYS_OUTLINE && !keys_complete_bytes(t, all)) {
        return false;
    }
    describe_storage(t, &s.records, q->list);
    return !t->failed;
}

/* Replaces `p` by the first key of the folder, if it has one. */
static bool find_key_in_folder(struct task *t, const char *folder, struct pair *p)
{
    struct pair_list list;
    struct keys_query q = {
        .key = folder, .scope = KEYS_OUTLINE, .limit = PAGE_VALUES, .list = &list};

    while (read_settled_tree(t, &q)) {
        for (size_t i = 0; i < list.count; i++) {
            if (list.items[i].exists) {
                *p = list.items[i];
                return true;
            }
        }
        if (list.stored_count < q.limit) {
            return true;
        }
        q.limit *= 4;
    }
    return false;
}

bool keys_read_tree(struct task *t, const struct keys_query *q)
{
    if (!read_settled_tree(t, q)) {
        return false;
    }
    /* The first record of a folder may belong to a deleted key, or to an unfinished upload. */
    for (size_t i = 0; i < q->list->count; i++) {
        struct pair *p = &q->list->items[i];
        const size_t len = measure_folder(q, p->key);

        if (!p->exists && len > 0 && !find_key_in_folder(t, task_copy(t, p->key, len), p)) {
            return false;
        }
    }
    return true;
}
