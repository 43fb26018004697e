#include "consul/store/records_snapshot.h"

#include <stdlib.h>
#include <string.h>

#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

/* Before `synced`, a watch also reports changes of the values that it has sent. In the list, a
 * removal has no bytes, and `as_of` is the position of the event. */
struct records_events {
    struct task *task;
    struct records_list list;
};

static bool on_snapshot_event(void *data, const struct callsign_event *event)
{
    struct records_events *e = data;
    struct records_item item = {.key = event->entry.name, .as_of = e->list.count};

    if (event->kind == CALLSIGN_EVENT_SET) {
        item.bytes = event->value;
        item.size = event->value_size;
        item.revision = event->entry.revision;
    }
    if (event->kind == CALLSIGN_EVENT_SET || event->kind == CALLSIGN_EVENT_UNSET) {
        return records_append(e->task, &e->list, item);
    }
    if (event->kind == CALLSIGN_EVENT_DISCONNECTED) {
        return store_time_out(e->task);
    }
    if (event->kind == CALLSIGN_EVENT_RESET) {
        e->list.count = 0;
    }
    e->list.last_revision = event->revision;
    return event->kind != CALLSIGN_EVENT_SYNCED;
}

static int compare_events(const void *a, const void *b)
{
    const struct records_item *left = a, *right = b;

    if (strcmp(left->key, right->key) == 0) {
        return left->as_of < right->as_of ? -1 : 1;
    }
    return strcmp(left->key, right->key);
}

static void keep_last_events(struct records_list *list)
{
    const size_t count = list->count;

    if (count > 1) {
        qsort(list->items, count, sizeof(*list->items), compare_events);
    }
    list->count = 0;
    list->first_revision = list->last_revision;
    for (size_t i = 0; i < count; i++) {
        struct records_item item = list->items[i];
        const bool is_last = i + 1 == count || strcmp(item.key, list->items[i + 1].key) != 0;

        if (is_last && item.bytes != NULL) {
            item.as_of = list->last_revision;
            list->items[list->count++] = item;
        }
    }
}

void records_snapshot(struct task *t, const char *prefix, struct records_list *ret_list)
{
    const struct callsign_watch watch = {
        .env_id = t->store->env_id, .prefix = prefix, .with_values = true};
    struct records_events events = {.task = t};
    struct callsign_answer answer;

    if (store_enter(t) == 0) {
        return;
    }
    (void)callsign_watch(t->store->client, &watch, on_snapshot_event, &events, &answer);
    if (store_leave(t, &answer)) {
        keep_last_events(&events.list);
        *ret_list = events.list;
    }
}
