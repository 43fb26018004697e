/* Reads keys for `callsign value`. It tells plain values from those that a gateway has added to a
 * key: its note (flags and holder) and its parts (the pieces of large bytes). */
#include "consul/keys/whole.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>

#include "consul/keys/parts.h"
#include "consul/store/cache.h"

enum { WAITING_MAX = CALLSIGN_BATCH_MAX /* listed values that are assembled together */ };

/* Values that were read, and not yet assembled. */
struct whole_reading {
    struct whole *w;
    struct records_list list;
    const struct task_block *mark; /* where the memory of the list begins */
    whole_visit_cb visit;
    void *data;
    bool has_stopped;
};

void whole_init(struct whole *w, struct callsign *c, const struct callsign_value_list *query,
                struct callsign_answer *answer)
{
    *w = (struct whole){
        .store = {.client = c, .env_id = query->env_id}, .answer = answer, .query = *query};
    if (query->prefix == NULL) {
        w->query.prefix = "";
    }
    store_init(&w->store);
    task_init(&w->task, &w->store);
}

void whole_fini(struct whole *w)
{
    task_fini(&w->task);
}

bool whole_fail(struct whole *w, enum callsign_result result, const char *code, const char *why)
{
    w->answer->result = result;
    (void)snprintf(w->answer->code, sizeof(w->answer->code), "%s", code);
    (void)snprintf(w->answer->message, sizeof(w->answer->message), "%s", why);
    return false;
}

/* --- What a value is ----------------------------------------------------------- */

bool whole_is_internal(const char *key)
{
    return pair_is_below(key, CATALOG_PREFIX) || pair_is_below(key, CATALOG_NODE_PREFIX) ||
           pair_is_below(key, CATALOG_KEPT_PREFIX) || pair_is_below(key, PAIR_HIDDEN "upload/");
}

bool whole_may_have_note(const char *key)
{
    if (key[0] == '\0' || strlen(key) > PAIR_KEY_MAX) {
        return false;
    }
    return text_is_line(whole_is_internal(key) ? key + 1 : key);
}

size_t whole_folder_len(const struct whole *w, const char *key)
{
    const char *found;

    if (w->query.separator == NULL) {
        return 0;
    }
    found = strstr(key + strlen(w->query.prefix), w->query.separator);
    if (found == NULL) {
        return 0;
    }
    return (size_t)(found - key) + strlen(w->query.separator);
}

/* Returns what precedes PAIR_NOTE in a stored key, if the query selects such a pair, or NULL. */
static const char *find_owner(struct whole *w, const char *stored)
{
    const size_t len = strcspn(stored, PAIR_NOTE);
    const char *key = stored;

    if (stored[len] != '\0') {
        key = task_copy(&w->task, stored, len);
    }
    if (len < strlen(w->query.prefix) || !whole_may_have_note(key)) {
        return NULL;
    }
    return whole_folder_len(w, key) == 0 ? key : NULL;
}

/* Leaves `p` unchanged unless a gateway would write these bytes. */
static void read_exact_note(struct task *t, struct pair *p, const struct records_item *note)
{
    struct pair read = *p;

    if (note->bytes == NULL || !pair_read_note(t, &read, note->bytes, note->size)) {
        return;
    }
    if (pair_is_own_note(t, &read, note->bytes, note->size)) {
        *p = read;
        p->note_revision = note->revision;
    }
}

/* Sets the size if all parts are there, and the bytes if they also match the note. */
static void join_parts(struct task *t, struct pair *p, const struct records_list *list)
{
    char *bytes = task_alloc(t, p->parts * CALLSIGN_VALUE_MAX);
    uint8_t digest[PAIR_DIGEST_SIZE];
    bool has_bytes = false;
    size_t size = 0;

    for (size_t i = 0; i < p->parts; i++) {
        const struct records_item *part = records_find(list, pair_part_key(t, p, i));

        if (part == NULL || part->size > CALLSIGN_VALUE_MAX) {
            return;
        }
        if (part->bytes != NULL) {
            memcpy(bytes + size, part->bytes, part->size);
            has_bytes = true;
        }
        size += part->size;
    }
    p->size = size;
    if (!has_bytes) {
        return;
    }
    cache_digest(bytes, size, digest);
    if (memcmp(digest, p->digest, sizeof(digest)) == 0) {
        p->bytes = bytes;
    }
}

static struct pair with_value(struct pair p, const struct records_item *value)
{
    p.exists = true;
    p.bytes = value->bytes;
    p.size = value->size;
    p.value_revision = value->revision;
    p.modified = value->revision;
    return p;
}

static struct pair assemble_key(struct task *t, const char *key, const struct records_list *list)
{
    const struct records_item *value = records_find(list, key);
    const struct records_item *note = records_find(list, pair_note_key(t, key));
    struct pair p = pair_absent(key);

    if (note != NULL) {
        read_exact_note(t, &p, note);
    }
    if (value != NULL) {
        return with_value(p, value);
    }
    p.exists = p.parts > 0 || pair_is_held(&p);
    p.modified = p.note_revision;
    if (p.parts > 0) {
        join_parts(t, &p, list);
    } else {
        p.bytes = "";
    }
    return p;
}

struct pair whole_assemble(struct whole *w, const struct records_list *list,
                           const struct records_item *item)
{
    const struct pair plain = with_value(pair_absent(item->key), item);
    const char *owner = find_owner(w, item->key);
    const char *suffix;
    uint64_t upload;
    struct pair p;

    if (owner == NULL) {
        return plain;
    }
    suffix = item->key + strlen(owner);
    if (strlen(suffix) > 1) {
        return parts_parse_key(item->key, &upload) ? pair_absent(NULL) : plain;
    }
    p = assemble_key(&w->task, owner, list);
    if (p.note_revision == 0) {
        return plain;
    }
    if (suffix[0] == '\0') {
        return with_value(p, item);
    }
    return p.value_revision == 0 ? p : pair_absent(NULL);
}

bool whole_check_bytes(struct whole *w, const struct pair *p)
{
    if (p->bytes != NULL) {
        return true;
    }
    return whole_fail(w, CALLSIGN_FAILED, "value_damaged",
                      task_format(&w->task,
                                  "a part of the gateway's key \"%.800s\" is missing or was "
                                  "changed: set or remove the key",
                                  p->key));
}

/* --- One key ------------------------------------------------------------------- */

void whole_append(struct whole *w, struct records_list *list, struct records_item item)
{
    list->items = task_grow(&w->task, list->items, list->count, sizeof(item));
    list->items[list->count++] = item;
}

static bool keep_value(void *data, const struct callsign_value_item *item)
{
    struct whole_reading *r = data;
    struct records_item copy = {.size = item->size, .revision = item->revision};

    copy.key = task_copy(&r->w->task, item->key, strlen(item->key));
    if (item->bytes != NULL) {
        copy.bytes = task_copy(&r->w->task, item->bytes, item->size);
    }
    whole_append(r->w, &r->list, copy);
    return true;
}

static bool look_up_values(struct whole_reading *r, const char *const *keys, size_t count)
{
    struct whole *w = r->w;

    for (size_t i = 0; i < count; i += CALLSIGN_BATCH_MAX) {
        const struct callsign_lookup lookup = {.env_id = w->query.env_id,
                                               .names = keys + i,
                                               .names_count = MIN(count - i, CALLSIGN_BATCH_MAX),
                                               .consistency = w->query.consistency,
                                               .at_least = w->query.at_least};

        (void)callsign_value_lookup(w->store.client, &lookup, keep_value, r, w->answer);
        if (w->answer->result != CALLSIGN_DONE) {
            return false;
        }
    }
    return true;
}

bool whole_look_up(struct whole *w, struct pair *p, bool *ret_has_note)
{
    const char *const keys[] = {p->key, pair_note_key(&w->task, p->key)};
    struct whole_reading r = {.w = w};
    const struct records_item *note;

    if (!look_up_values(&r, keys, 2)) {
        return false;
    }
    *p = assemble_key(&w->task, p->key, &r.list);
    *ret_has_note = p->note_revision != 0;
    note = records_find(&r.list, keys[1]);
    if (note != NULL) {
        p->note_revision = note->revision;
    }
    return true;
}

static bool read_parts_of(struct whole *w, struct pair *p)
{
    const char *first = pair_part_key(&w->task, p, 0);
    struct callsign_value_list query = w->query;
    struct whole_reading r = {.w = w};

    query.prefix = task_copy(&w->task, first, strlen(first) - strlen("0"));
    query.separator = NULL;
    if (query.consistency != CALLSIGN_LINEARIZABLE) {
        /* Another replica may respond, which must have the upload too. */
        query.consistency = CALLSIGN_AT_LEAST;
        query.at_least = p->note_revision;
    }
    if (callsign_value_list(w->store.client, &query, keep_value, &r, w->answer) != CALLSIGN_DONE) {
        return false;
    }
    join_parts(&w->task, p, &r.list);
    return true;
}

static bool lacks_parts(const struct whole *w, const struct pair *p)
{
    if (p->parts == 0 || p->value_revision != 0) {
        return false;
    }
    return w->query.keys_only ? p->size == 0 : p->bytes == NULL;
}

bool whole_read(struct whole *w, struct pair *p)
{
    const struct task_block *mark = w->task.blocks;
    uint64_t tried = 0;
    bool has_note;

    /* If a write has replaced the parts, this continues with the new ones. */
    do {
        task_rewind(&w->task, mark);
        if (!whole_look_up(w, p, &has_note)) {
            return false;
        }
        if (!lacks_parts(w, p) || p->modified == tried) {
            break;
        }
        tried = p->modified;
        if (!read_parts_of(w, p)) {
            return false;
        }
    } while (lacks_parts(w, p));
    return true;
}

/* --- Lists --------------------------------------------------------------------- */

/* Reads what may be notes into a list without bytes. One that is gone becomes an empty note. */
static bool fill_notes(struct whole *w, struct records_list *list)
{
    const char **keys = task_alloc(&w->task, list->count * sizeof(*keys));
    size_t *places = task_alloc(&w->task, list->count * sizeof(*places));
    struct whole_reading notes = {.w = w};
    size_t count = 0;

    for (size_t i = 0; i < list->count; i++) {
        const char *key = list->items[i].key;
        const char *owner = find_owner(w, key);

        if (owner != NULL && strlen(key) == strlen(owner) + 1) {
            places[count] = i;
            keys[count++] = key;
        }
    }
    if (!look_up_values(&notes, keys, count)) {
        return false;
    }
    for (size_t i = 0; i < count; i++) {
        const struct records_item *note = records_find(&notes.list, keys[i]);
        struct records_item *item = &list->items[places[i]];

        if (note != NULL) {
            *item = *note;
        } else {
            item->bytes = PAIR_EMPTY_NOTE;
            item->size = strlen(item->bytes);
        }
    }
    return true;
}

static bool visit_waiting(struct whole_reading *r)
{
    struct whole *w = r->w;

    if (w->query.keys_only && !fill_notes(w, &r->list)) {
        return false;
    }
    for (size_t i = 0; i < r->list.count; i++) {
        struct pair p = whole_assemble(w, &r->list, &r->list.items[i]);

        if (p.key == NULL) {
            continue;
        }
        /* A separator has skipped parts, or the key has changed between two requests. */
        if ((lacks_parts(w, &p) || !p.exists) && !whole_read(w, &p)) {
            return false;
        }
        if (!r->visit(r->data, &p)) {
            return false;
        }
    }
    task_rewind(&w->task, r->mark);
    r->list = (struct records_list){.count = 0};
    return true;
}

static bool on_listed_value(void *data, const struct callsign_value_item *item)
{
    struct whole_reading *r = data;

    /* A key without control characters never stands between a value and its note or parts. */
    if (r->list.count >= WAITING_MAX && text_is_line(item->key) && !visit_waiting(r)) {
        r->has_stopped = true;
        return false;
    }
    return keep_value(r, item);
}

bool whole_list(struct whole *w, whole_visit_cb visit, void *data)
{
    struct whole_reading r = {.w = w, .mark = w->task.blocks, .visit = visit, .data = data};
    struct callsign_answer listed;

    w->answer->result = CALLSIGN_DONE;
    (void)callsign_value_list(w->store.client, &w->query, on_listed_value, &r, &listed);
    if (listed.result != CALLSIGN_DONE) {
        *w->answer = listed;
    } else if (!r.has_stopped) {
        (void)visit_waiting(&r);
    }
    return w->answer->result == CALLSIGN_DONE;
}
