/* Reads given keys, each from its value, its note (a value with its flags and holder) and its parts
 * (the pieces of large bytes). An "orphan" is a key whose note shows a session that no longer holds
 * it; to "settle" it is to release or delete it. */
#include <string.h>
#include <sys/param.h>

#include "consul/keys/holders.h"
#include "consul/keys/keys_internal.h"
#include "consul/keys/parts.h"
#include "consul/store/cache.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum { LOOKUP_PAIRS_MAX = CALLSIGN_BATCH_MAX / 2, SETTLE_ROUNDS_MAX = 100 };

/* Completes a pair that has its value. `note` is NULL if there is none. */
static void add_note(struct task *t, struct pair *p, const struct records_item *note)
{
    p->created = 0;
    p->note_revision = 0;
    p->note_size = 0;
    if (note != NULL) {
        p->note_revision = note->revision;
        p->note_size = note->size;
    }
    if (note != NULL && note->bytes != NULL) {
        p->has_own_note = pair_read_note(t, p, note->bytes, note->size) &&
                          pair_is_own_note(t, p, note->bytes, note->size);
    }
    if (p->value_revision == 0) {
        p->bytes = p->parts == 0 ? "" : NULL;
    }
    /* A key stays held if another client of callsign removes its value. */
    p->exists = p->value_revision != 0 || p->parts > 0 || pair_is_held(p);
    p->modified = MAX(p->value_revision, p->note_revision);
    if (p->created == 0) {
        p->created = note != NULL ? p->note_revision : p->value_revision;
    }
}

struct pair keys_assemble(struct task *t, const char *key, const struct records_list *list)
{
    const struct records_item *value = records_find(list, key);
    struct pair p = pair_absent(key);

    if (value != NULL) {
        p.value_revision = value->revision;
        p.value_cost = pair_value_cost(key, value->size);
    }
    if (value != NULL && value->bytes != NULL) {
        p.bytes = value->bytes;
        p.size = value->size;
    }
    add_note(t, &p, records_find(list, pair_note_key(t, key)));
    return p;
}

struct pair_selection keys_select_all(struct task *t, struct pair *pairs, size_t count)
{
    struct pair_selection all = {.count = 0};

    for (size_t i = 0; i < count; i++) {
        pair_select(t, &all, &pairs[i]);
    }
    return all;
}

bool keys_look_up_notes(struct task *t, struct pair_selection s)
{
    const char **keys = task_alloc(t, s.count * sizeof(*keys));
    const struct records_query query = {.kind = RECORDS_VALUES, .keys = keys, .count = s.count};
    struct records_list notes;

    for (size_t i = 0; i < s.count; i++) {
        keys[i] = pair_note_key(t, s.pairs[i]->key);
    }
    if (!records_read_all(t, &query, &notes)) {
        return false;
    }
    for (size_t i = 0; i < s.count; i++) {
        add_note(t, s.pairs[i], records_find(&notes, keys[i]));
    }
    return true;
}

/* Reads up to LOOKUP_PAIRS_MAX pairs, without parts. Lowers *revision to that of the read. */
static bool look_up_pairs(struct task *t, struct pair **pairs, size_t count, uint64_t *revision)
{
    const char *keys[CALLSIGN_BATCH_MAX];
    const struct records_query query = {.kind = RECORDS_VALUES, .keys = keys, .count = 2 * count};
    struct records_list list;
    bool is_consistent;

    for (size_t i = 0; i < count; i++) {
        keys[2 * i] = pairs[i]->key;
        keys[2 * i + 1] = pair_note_key(t, pairs[i]->key);
    }
    if (!records_read(t, &query, &list)) {
        return false;
    }
    *revision = MIN(*revision, list.first_revision);
    is_consistent = list.first_revision == list.last_revision;

    for (size_t i = 0; i < count; i++) {
        /* A value and its note alone always fit in one page. */
        const struct records_query alone = {
            .kind = RECORDS_VALUES, .keys = &keys[2 * i], .count = 2, .alone = true};
        struct pair *p = pairs[i];

        if (!is_consistent && !records_read(t, &alone, &list)) {
            return false;
        }
        *p = keys_assemble(t, p->key, &list);
        if (p->bytes != NULL) {
            cache_digest(p->bytes, p->size, p->digest);
        }
        if (!t->is_stale) {
            cache_put_pair(t->store->pairs, p);
        }
    }
    return true;
}

/* How many of the first pairs fit in one lookup, with their notes. */
static size_t count_fitting(struct pair_selection s)
{
    size_t count, key_bytes = 0;

    for (count = 0; count < MIN(s.count, LOOKUP_PAIRS_MAX); count++) {
        key_bytes += 2 * strlen(s.pairs[count]->key) + strlen(PAIR_NOTE);
        if (key_bytes > RECORDS_KEY_BYTES_MAX) {
            break;
        }
    }
    return count;
}

bool keys_look_up(struct task *t, struct pair_selection s, uint64_t *revision)
{
    while (s.count > 0) {
        const size_t count = count_fitting(s);

        if (!look_up_pairs(t, s.pairs, count, revision)) {
            return false;
        }
        s.pairs += count;
        s.count -= count;
        if (s.count > 0) {
            task_extend(t);
        }
    }
    return true;
}

/* Reads the parts of a large value. If a write has replaced them, continues with the new value. */
static bool complete_bytes(struct task *t, struct pair *p)
{
    uint64_t revision = UINT64_MAX;

    while (p->bytes == NULL) {
        const uint64_t modified = p->modified;

        if (!parts_read(t, p)) {
            return false;
        }
        if (p->bytes != NULL) {
            task_extend(t);
            break;
        }
        if (!look_up_pairs(t, &p, 1, &revision)) {
            return false;
        }
        if (p->modified == modified) {
            return task_fail(
                t, 500,
                "a part of the key \"%s\" was removed or overwritten: set or delete the key",
                p->key);
        }
    }
    return true;
}

bool keys_complete_bytes(struct task *t, struct pair_selection s)
{
    for (size_t i = 0; i < s.count; i++) {
        if (!complete_bytes(t, s.pairs[i])) {
            return false;
        }
    }
    return true;
}

/* A stale read cannot write, so it only reports the keys as released or deleted. */
static void show_as_settled(struct pair_selection orphans)
{
    for (size_t i = 0; i < orphans.count; i++) {
        orphans.pairs[i]->session = "";
        orphans.pairs[i]->exists = !orphans.pairs[i]->ephemeral;
    }
}

/* A note that has changed needs no further check, because its writer has required the session to
 * be live. So each round leaves fewer pairs, however often their locks change. */
bool keys_settle(struct task *t, struct pair_selection orphans)
{
    uint64_t *noted = task_alloc(t, orphans.count * sizeof(*noted));
    uint64_t revision = UINT64_MAX;

    for (unsigned round = 0; orphans.count > 0; round++) {
        const size_t count = orphans.count;

        if (round == SETTLE_ROUNDS_MAX) {
            return task_fail(t, 500,
                             "the key \"%s\" cannot be released while another client overwrites it",
                             orphans.pairs[0]->key);
        }
        for (size_t i = 0; i < count; i++) {
            noted[i] = orphans.pairs[i]->note_revision;
        }
        if (!t->is_stale) {
            holders_settle(t, orphans);
        }
        if (!keys_look_up(t, orphans, &revision)) {
            return false;
        }
        orphans.count = 0;
        for (size_t i = 0; i < count; i++) {
            if (orphans.pairs[i]->note_revision == noted[i]) {
                orphans.pairs[orphans.count++] = orphans.pairs[i];
            }
        }
        if (t->is_stale) {
            show_as_settled(orphans);
            break;
        }
    }
    return !t->failed;
}
