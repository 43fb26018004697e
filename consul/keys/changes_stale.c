#include "consul/keys/changes_stale.h"

#include "base/clock.h"
#include "consul/store/records.h"
#include "consul/store/store.h"
#include "consul/task/task.h"

enum {
    CONSISTENT_MS = 1000, /* the time for the first attempt */
    CONTACT_MS = 400,     /* for this long, a majority's response also confirms cached results */
};

/* A result from a cache of the gateway does not show that the cluster still has a leader. */
static bool read_confirmed(struct task *t, void *data, struct changes_view *view,
                           changes_read_cb read)
{
    const uint64_t begun_ms = clock_now_ms();

    if (!read(t, data, view)) {
        return false;
    }
    if (records_contact_ms(t->store->records) + CONTACT_MS >= begun_ms) {
        return true;
    }
    t->deadline_ms = clock_now_ms() + CONSISTENT_MS;
    return records_probe(t);
}

/* Returns whether the attempt has decided the read. Otherwise the task is as it was before. */
static bool try_consistent(struct task *t, void *data, struct changes_view *view,
                           changes_read_cb read)
{
    const char *content_type = t->content_type;
    const struct task_block *mark = t->blocks;
    const uint64_t deadline_ms = t->deadline_ms;

    t->deadline_ms = clock_now_ms() + CONSISTENT_MS;
    if (read_confirmed(t, data, view, read) || t->status != 500) {
        task_extend(t);
        return true;
    }
    task_rewind(t, mark);
    text_clear(&t->out);
    t->failed = false;
    t->status = 200;
    t->content_type = content_type;

    /* A request that the read has shared may have used up all its time. */
    t->deadline_ms = deadline_ms;
    if (clock_now_ms() + CONSISTENT_MS > deadline_ms) {
        task_extend(t);
    }
    return false;
}

static bool read_with_fallback(struct task *t, void *data, struct changes_view *view,
                               changes_read_cb read)
{
    *view = (struct changes_view){.key = ""};
    t->is_stale = false;
    t->stale_ms = 0;
    if (!t->may_be_stale) {
        return read(t, data, view);
    }
    if (!records_lack_majority(t->store->records) && try_consistent(t, data, view, read)) {
        return !t->failed;
    }
    *view = (struct changes_view){.key = ""};
    t->is_stale = true;
    return read(t, data, view);
}

static bool is_index_of_former_cluster(const struct task *t, const struct changes_view *view)
{
    return t->switches > 0 && !t->is_stale && t->after > view->revision;
}

/* The client's index means nothing after a move to another cluster, so the read does not block. */
bool changes_stale_read(struct task *t, void *data, struct changes_view *view, changes_read_cb read)
{
    if (!t->has_read) {
        t->has_read = true;
        t->switches = t->store->switches;
    }
    if (!read_with_fallback(t, data, view, read)) {
        return false;
    }
    if (t->store->switches != t->switches || is_index_of_former_cluster(t, view)) {
        t->after = 0;
    }
    return true;
}
