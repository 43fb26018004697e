#include "command/member_sharing.h"

#include <string.h>

#include "base/thread.h"
#include "client/c/net/members/endpoints.h"
#include "client/c/net/transport.h"
#include "command/cli_state.h"
#include "command/options/options.h"
#include "command/run/job_members.h"
#include "command/run/job_variables.h"

static void warn_of_former_members(const struct learning_list *list)
{
    struct text_buf members;

    text_init(&members, LEARNING_SAVED_MAX);
    for (size_t i = 0; i < list->count; i++) {
        if (i > 0) {
            text_put_string(&members, ", ");
        }
        text_put_string(&members, list->addresses[i]);
    }
    cli_warn("warning: none of the given endpoints is a member of the cluster any longer; "
             "change the settings to its members",
             text_string(&members));
    text_fini(&members);
}

static void update_cache(struct member_sharing *m, const struct learning *l)
{
    struct text_buf text;

    text_init(&text, LEARNING_SAVED_MAX - 1);
    if (learning_has_direct(l)) {
        learning_save(l, &text);
    }
    if (!text.failed && strcmp(text_string(&text), m->saved) != 0) {
        (void)text_copy(m->saved, sizeof(m->saved), text_string(&text), text.len);
        member_cache_store(&m->cache, m->saved);
    }
    text_fini(&text);
}

static void remember_members(struct member_sharing *m)
{
    struct endpoints *set = transport_endpoints(m->transport);

    job_members_update(m->transport);
    if (!m->is_job && !transport_is_disputed(m->transport)) {
        update_cache(m, &set->learning);
    }
    if (m->may_warn && set->counts[ENDPOINT_GIVEN] == 0) {
        m->may_warn = false;
        warn_of_former_members(&set->learning.list);
    }
    endpoints_release(set);
}

/* Returns false if there is no change left, and the thread has to stop. */
static bool await_members(struct member_sharing *m)
{
    bool has_changed;

    (void)pthread_mutex_lock(&m->lock);
    while (!m->has_changed && !m->is_stopped) {
        (void)pthread_cond_wait(&m->wake, &m->lock);
    }
    has_changed = m->has_changed;
    m->has_changed = false;
    (void)pthread_mutex_unlock(&m->lock);
    return has_changed;
}

static void *run_member_sharing(void *data)
{
    while (await_members(data)) {
        remember_members(data);
    }
    return NULL;
}

static void on_members(void *data)
{
    struct member_sharing *m = data;

    (void)pthread_mutex_lock(&m->lock);
    m->has_changed = true;
    if (!m->has_thread) {
        m->has_thread = thread_create(&m->thread, NULL, run_member_sharing, m) == 0;
    }
    (void)pthread_cond_signal(&m->wake);
    (void)pthread_mutex_unlock(&m->lock);
}

static void load_members(struct member_sharing *m)
{
    m->is_job = transport_bind(m->transport, m->saved);
    if (m->is_job) {
        return;
    }
    member_cache_load(&m->cache, m->saved);
    if (!transport_offer_cache(m->transport, m->saved)) {
        m->saved[0] = '\0';
    }
}

void member_sharing_init(struct member_sharing *m, struct transport *t, const struct options *o)
{
    memset(m, 0, sizeof(*m));
    if (t == NULL || !transport_learns(t)) {
        return;
    }
    m->transport = t;
    m->may_warn = o->command == OPTIONS_RUN_JOB || o->command == OPTIONS_GATEWAY;
    (void)pthread_mutex_init(&m->lock, NULL);
    thread_cond_init(&m->wake);

    job_variables_read_members(m->saved, sizeof(m->saved));
    if (o->command == OPTIONS_RUN_JOB) {
        job_variables_export_members();
    }
}

void member_sharing_start(struct member_sharing *m)
{
    struct transport *t = m->transport;
    struct endpoints *set;

    if (t == NULL) {
        return;
    }
    set = transport_endpoints(t);
    member_cache_init(&m->cache, &set->learning);
    for (size_t i = 1; i < set->count; i++) {
        host_ask_unknown(set->at[i].host); /* the cache needs the addresses of unused names too */
    }
    endpoints_release(set);

    load_members(m);
    if (m->is_job) {
        remember_members(m);
    }
    transport_observe(t, on_members, m);
}

void member_sharing_fini(struct member_sharing *m)
{
    if (m->transport == NULL) {
        return;
    }
    transport_observe(m->transport, NULL, NULL);
    (void)pthread_mutex_lock(&m->lock);
    m->is_stopped = true;
    (void)pthread_cond_signal(&m->wake);
    (void)pthread_mutex_unlock(&m->lock);
    if (m->has_thread) {
        (void)pthread_join(m->thread, NULL);
    }
    (void)pthread_cond_destroy(&m->wake);
    (void)pthread_mutex_destroy(&m->lock);
}
