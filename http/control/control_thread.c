#include "http/control/control_thread.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "http/control/nodelist.h"
#include "http/control/sign.h"
#include "runtime_list.h"
#include "service.h"

_Static_assert((int)SIGN_FINGERPRINT_BYTES == (int)AUTHORITY_FINGERPRINT_BYTES, "fingerprints");

void control_thread_init(struct control_thread *t)
{
    memset(t, 0, sizeof(*t));
    list_init(&t->asking);
    list_init(&t->waiting);
}

void control_thread_fini(struct control_thread *t)
{
    CHECK(list_empty(&t->asking) && list_empty(&t->waiting));
    runtime_list_release(t->runtime_list);
    nodelist_release(t->list);
    sign_authority_free(t->authority);
    sign_authority_free(t->file);
}

bool control_thread_refresh(struct control_thread *t, const struct service_port *port)
{
    struct runtime_list *now = service_runtime_list(port);

    if (now == t->runtime_list) {
        runtime_list_release(now);
        return false;
    }
    runtime_list_release(t->runtime_list);
    t->runtime_list = now;
    nodelist_release(t->list);
    t->list = NULL;
    return true;
}

struct nodelist *control_thread_list(struct control_thread *t)
{
    if (t->list == NULL) {
        t->list = nodelist_new(t->runtime_list);
    }
    return nodelist_hold(t->list);
}

bool control_thread_count_poll(struct control_thread *t, uint64_t node_id, uint64_t now_ms)
{
    struct control_poller *p = &t->pollers[node_id % CONTROL_POLLERS];

    if (p->node_id != node_id || now_ms - p->first_ms >= 1000) {
        *p = (struct control_poller){.node_id = node_id, .first_ms = now_ms};
    }
    p->count++;
    return p->count > CONTROL_POLLS_MAX;
}

enum err control_thread_load(const char *path, char *errmsg, size_t errmsg_len,
                             struct sign_authority **ret_authority)
{
    struct file_content f;
    const char *why;
    enum err err = file_read(path, true, &f, errmsg, errmsg_len);

    if (err != ERR_OK) {
        return err;
    }
    err = sign_authority_new(f.bytes, f.len, ret_authority, &why);
    file_free(&f);
    if (err != ERR_OK) {
        (void)snprintf(errmsg, errmsg_len, "%s: %s", path, why);
    }
    return err;
}

/* The replicated key never changes once it is set. If a backup contained an unusable key,
 * t->authority stays NULL. */
static void make_authority(struct control_thread *t)
{
    const struct authority_record *record = &t->runtime_list->authority;
    const char *why;

    if (t->authority == NULL && record->kind == AUTHORITY_KEY) {
        (void)sign_authority_new(record->key, record->key_len, &t->authority, &why);
    }
}

enum err control_thread_authority(struct control_thread *t,
                                  const struct sign_authority **ret_authority)
{
    const struct authority_record *record = &t->runtime_list->authority;
    const uint8_t *wanted = record->key;

    make_authority(t);
    if (t->authority != NULL) {
        wanted = sign_fingerprint(t->authority);
    }
    if (t->file != NULL && memcmp(sign_fingerprint(t->file), wanted, SIGN_FINGERPRINT_BYTES) != 0) {
        return ERR_WRONG_AUTHORITY;
    }
    if (t->file == NULL && t->authority == NULL) {
        return ERR_WRONG_AUTHORITY;
    }
    *ret_authority = t->file != NULL ? t->file : t->authority;
    return ERR_OK;
}
