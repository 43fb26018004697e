#include "model_tree.h"

#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "model.h"
#include "model_values.h"
#include "world.h"

enum { VALUES_MAX = 32, TEXT_MAX = 32 }; /* more than the clients use */

struct model_text {
    char chars[TEXT_MAX];
};

struct model_leaf {
    struct model_text key;
    size_t name;
    uint64_t revision;
};

/* The values of an environment at one revision, by key. */
struct model_tree {
    struct model_leaf at[VALUES_MAX];
    unsigned count;
};

static struct model_text terminate_text(const char *chars, size_t len)
{
    struct model_text text = {""};

    CHECK(len < TEXT_MAX);
    if (len > 0) {
        memcpy(text.chars, chars, len);
    }
    return text;
}

static bool has_prefix(const char *key, const char *prefix)
{
    return strncmp(key, prefix, strlen(prefix)) == 0;
}

static int compare_leaves(const void *a, const void *b)
{
    const struct model_leaf *x = a, *y = b;

    return strcmp(x->key.chars, y->key.chars);
}

static struct model_tree collect_tree(struct history *h, uint64_t env_id, uint64_t revision)
{
    struct model_tree t = {.count = 0};

    for (size_t i = 0; i < h->names_count; i++) {
        const struct command name = model_name_command(h, i);
        struct history_change state;

        if (name.env_id != env_id) {
            continue;
        }
        state = model_state_at(h, &name, revision);
        if (state.held) {
            CHECK(t.count < VALUES_MAX);
            t.at[t.count++] = (struct model_leaf){terminate_text(name.name, name.name_len), i,
                                                  state.owner.revision};
        }
    }
    qsort(t.at, t.count, sizeof t.at[0], compare_leaves);
    return t;
}

static bool has_link(const struct model_tree *t, const char *key, const char *link)
{
    for (unsigned i = 0; i < t->count; i++) {
        const char *other = t->at[i].key.chars;

        if (has_prefix(other, key) && has_prefix(other + strlen(key), link)) {
            return true;
        }
    }
    return strstr(key, link) != NULL;
}

/* --- Batches ------------------------------------------------------------------------ */

static struct model_tree select_covered(struct world *w, const struct model_tree *all,
                                        const struct command *op)
{
    const struct model_text prefix = terminate_text(op->name, op->name_len);
    const struct model_text from = terminate_text(op->range.from, op->range.from_len);
    struct model_tree t = {.count = 0};

    for (unsigned i = 0; i < all->count; i++) {
        const char *key = all->at[i].key.chars;

        if (!has_prefix(key, prefix.chars) || strcmp(key, from.chars) < 0) {
            continue;
        }
        if (op->range.limit != 0 && t.count == op->range.limit) {
            w->seen[SEEN_PREFIX_LIMITED]++;
            break;
        }
        w->seen[SEEN_PREFIX_OWN] += all->at[i].revision > w->history.revision;
        t.at[t.count++] = all->at[i];
    }
    return t;
}

static enum err check_covered(struct world *w, const struct model_tree *t,
                              const struct command_range *range)
{
    if (t->count != range->count) {
        w->seen[SEEN_PREFIX_MISCOUNTED]++;
        return ERR_PRECONDITION_FAILED;
    }
    for (unsigned i = 0; i < t->count; i++) {
        if (t->at[i].revision > range->max_revision) {
            w->seen[SEEN_PREFIX_NEWER]++;
            return ERR_PRECONDITION_FAILED;
        }
    }
    w->seen[SEEN_PREFIX_CHECKED] += t->count > 0;
    return ERR_OK;
}

struct verdict model_tree_apply(struct history *h, const struct command *op)
{
    const struct model_tree all = collect_tree(h, op->env_id, UINT64_MAX);
    const struct model_tree covered = select_covered(h->world, &all, op);
    const struct model_text link = terminate_text(op->range.link, op->range.link_len);
    struct verdict v = {0};

    if (op->op == COMMAND_CHECK_PREFIX) {
        v.err = check_covered(h->world, &covered, &op->range);
        return v;
    }
    for (unsigned i = 0; i < covered.count; i++) {
        if (op->range.link_len > 0 && has_link(&all, covered.at[i].key.chars, link.chars)) {
            h->world->seen[SEEN_PREFIX_KEPT]++;
            continue;
        }
        model_change(h, covered.at[i].name, (struct history_change){.revision = h->revision + 1});
        v.changed = true;
        v.removed++;
    }
    h->world->seen[SEEN_PREFIX_UNSET] += v.removed > 1;
    return v;
}

/* --- Lists -------------------------------------------------------------------------- */

static bool shares_folder(const struct service_list *list, const char *key, const char *previous)
{
    const struct model_text separator = terminate_text(list->separator, list->separator_len);
    const char *found = strstr(key + list->prefix_len, separator.chars);

    if (list->separator_len == 0 || found == NULL) {
        return false;
    }
    return strncmp(key, previous, (size_t)(found - key) + list->separator_len) == 0;
}

/* Returns the values of this page and of all later ones. */
static struct model_tree select_listed(struct world *w, const struct model_tree *all,
                                       const struct service_list *list)
{
    const struct model_text prefix = terminate_text(list->prefix, list->prefix_len);
    const struct model_text link = terminate_text(list->linked, list->linked_len);
    struct model_text previous = terminate_text(list->after, list->after_len);
    struct model_tree t = {.count = 0};

    for (unsigned i = 0; i < all->count; i++) {
        const char *key = all->at[i].key.chars;

        if (!has_prefix(key, prefix.chars) || strcmp(key, previous.chars) <= 0) {
            continue;
        }
        if (shares_folder(list, key, previous.chars)) {
            w->seen[SEEN_LIST_FOLDED]++;
        } else if (list->linked_len > 0 && !has_link(all, key, link.chars)) {
            w->seen[SEEN_LIST_UNLINKED]++;
        } else {
            t.at[t.count++] = all->at[i];
        }
        previous = all->at[i].key;
    }
    return t;
}

void model_tree_judge_page(struct history *h, const struct service_request *r)
{
    const uint64_t env_id = model_values_shadow(r->command.env_id);
    const struct model_tree all = collect_tree(h, env_id, r->revision);
    const struct model_tree listed = select_listed(h->world, &all, &r->list);
    const bool more = listed.count > r->list.limit;
    const unsigned count = more ? r->list.limit : listed.count;

    if (r->values->count != count || r->values->more != more) {
        world_fail(h->world,
                   "a page at revision %" PRIu64 " has %u of %u values, and is %sthe last",
                   r->revision, r->values->count, listed.count, r->values->more ? "not " : "");
        return;
    }
    for (unsigned i = 0; i < count; i++) {
        const struct entry found = model_values_entry(&r->values->at[i]);
        const struct model_text key = terminate_text(found.name, found.name_len);
        const struct command name = model_name_command(h, listed.at[i].name);

        if (strcmp(key.chars, listed.at[i].key.chars) != 0) {
            world_fail(h->world, "a page has %s instead of %s", key.chars, listed.at[i].key.chars);
            return;
        }
        history_read(h, &name, &found.owner, r->revision);
    }
}
