/*
 * callsign group: several processes under one name.
 *
 * A group is a convention, and the registry does not know it: the members are the names that begin
 * with "GROUP/" (docs/api/). Those of `join` are GROUP/NODE_ID/PROCESS_ID, so that each process
 * has a name of its own, and joining twice is the same as joining once.
 */
#include <inttypes.h>
#include <string.h>

#include "client/c/call.h"
#include "command/cli_state.h"

enum {
    IDS_MAX = 2 * sizeof("18446744073709551615"),
    /* A group name that does not fit is too long for the registry anyway. */
    TEXT_MAX = CALLSIGN_NAME_MAX + IDS_MAX + 1,
};

/* Writes "GROUP/". Returns false if the group name is empty, and writes that error to r->answer. */
static bool put_prefix(struct cli_state *r, char ret_prefix[TEXT_MAX])
{
    const char *group = r->o->name;
    const size_t len = strlen(group);

    if (len == 0) {
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request",
                          "the group name must not be empty");
        return false;
    }
    (void)snprintf(ret_prefix, TEXT_MAX, "%s%s", group, group[len - 1] == '/' ? "" : "/");
    return true;
}

/* Replaces r->o by a copy that has this `name` and `prefix`. Both strings are borrowed. */
static void use_names(struct cli_state *r, const char *name, const char *prefix)
{
    static struct options one;

    one = *r->o;
    one.name = name;
    one.prefix = prefix;
    r->o = &one;
}

/* Writes the name of the member. Returns false if put_prefix() fails. */
static bool put_member(struct cli_state *r, char ret_name[TEXT_MAX])
{
    size_t len;

    if (!put_prefix(r, ret_name)) {
        return false;
    }
    len = strlen(ret_name);
    (void)snprintf(ret_name + len, TEXT_MAX - len, "%" PRIu64 "/%" PRIu64, r->o->node_id,
                   r->o->process_id);
    use_names(r, ret_name, NULL); /* error messages show this name */
    return true;
}

enum callsign_result cli_group_join(struct cli_state *r)
{
    char name[TEXT_MAX];
    const struct callsign_put p = {.env_id = r->o->env_id,
                                   .name = name,
                                   .node_id = r->o->node_id,
                                   .process_id = r->o->process_id,
                                   .incarnation = r->o->incarnation};

    if (put_member(r, name)) {
        (void)callsign_put(r->c, &p, &r->answer);
    }
    return cli_finish_entry(r, "joined");
}

enum callsign_result cli_group_leave(struct cli_state *r)
{
    char name[TEXT_MAX];
    const struct callsign_remove rem = {.env_id = r->o->env_id,
                                        .name = name,
                                        .has_if_owner = true,
                                        .if_node_id = r->o->node_id,
                                        .if_process_id = r->o->process_id,
                                        .incarnation = r->o->incarnation};

    if (put_member(r, name)) {
        (void)callsign_remove(r->c, &rem, &r->answer);
    }
    return cli_finish_entry(r, "left");
}

/* Runs a command for all names of the group. */
static enum callsign_result run_for_all(struct cli_state *r,
                                        enum callsign_result (*run)(struct cli_state *))
{
    char prefix[TEXT_MAX];

    if (!put_prefix(r, prefix)) {
        return cli_fail(r);
    }
    use_names(r, NULL, prefix);
    return run(r);
}

enum callsign_result cli_group_list(struct cli_state *r)
{
    return run_for_all(r, cli_list);
}

enum callsign_result cli_group_watch(struct cli_state *r)
{
    return run_for_all(r, cli_watch);
}
