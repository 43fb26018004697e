#include "consul/front/routes.h"

#include <string.h>

#include "consul/store/store.h"
#include "consul/task/fields.h"

/* Returns the rest of the path, or NULL if it does not match. */
static const char *match_path(const char *path, const char *pattern)
{
    static const char root[] = "/v1/";
    const size_t len = strlen(pattern);

    if (strncmp(path, root, strlen(root)) != 0) {
        return NULL;
    }
    path += strlen(root);
    if (strncmp(path, pattern, len) != 0) {
        return NULL;
    }
    if (path[len] != '\0' && pattern[len - 1] != '/') {
        return NULL;
    }
    return path + len;
}

static bool check_parameters(struct task *t, const struct task_route *route)
{
    static const char common[] = "dc token stale consistent cached pretty index wait";
    const char *datacenter = task_parameter(t, "dc");

    for (size_t i = 0; i < t->parameters_count; i++) {
        const struct task_parameter *p = &t->parameters[i];

        if (fields_is_listed(common, p->name) || fields_is_listed(route->parameters, p->name)) {
            continue;
        }
        if (p->value[0] != '\0' || !fields_is_listed("filter ns partition peer", p->name)) {
            return task_fail(t, 400, "callsign does not support the parameter \"%s\"", p->name);
        }
    }
    if (datacenter != NULL && datacenter[0] != '\0' &&
        strcmp(datacenter, t->store->datacenter) != 0) {
        return task_fail(t, 500, "No path to datacenter \"%s\"", datacenter);
    }
    return true;
}

static bool accepts_stale(const struct task *t, const char *method)
{
    if (strcmp(method, "GET") != 0 || task_parameter(t, "consistent") != NULL) {
        return false;
    }
    return task_parameter(t, "stale") != NULL || task_parameter(t, "cached") != NULL;
}

void routes_dispatch(const struct routes_table *tables, struct task *t, const char *method)
{
    bool has_path = false;

    t->may_be_stale = accepts_stale(t, method);
    for (const struct routes_table *table = tables; table->rows != NULL; table++) {
        for (const struct task_route *route = table->rows; route->method != NULL; route++) {
            const char *rest = match_path(t->path, route->pattern);

            has_path |= rest != NULL;
            if (rest == NULL || strcmp(route->method, method) != 0) {
                continue;
            }
            t->rest = rest;
            if (check_parameters(t, route)) {
                route->handle(t, table->data);
            }
            return;
        }
    }
    if (has_path) {
        (void)task_fail(t, 405, "method %s not allowed", method);
    } else {
        (void)task_fail(t, 501, "callsign does not support the route %s", t->path);
    }
}
