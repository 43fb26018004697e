/*
 * Runs many operations at once, from lines such as
 *
 *     # replace the old worker by a new one
 *     remove worker/7 --if-owner 3:42
 *     put 'worker 8' 3 43 --if-absent
 *     get leader --env 2
 *     value set owner/7 'worker 8'
 *
 * A line has the same form as the command line of a single operation, without "callsign".
 * Words are quoted as in a shell. All lines are checked before the first is sent.
 */
#include <stdio.h>
#include <string.h>

#include "command/cli_input.h"
#include "command/cli_state.h"
#include "command/words.h"

static struct callsign_op make_op(const struct options *o)
{
    struct callsign_op op = {
        .kind = CALLSIGN_OP_REMOVE,
        .if_absent = o->if_absent,
        .has_if_revision = o->has_if_revision,
        .has_if_owner = o->has_if_owner,
        .env_id = o->env_id,
        .name = o->name,
        .node_id = o->if_node_id,
        .process_id = o->if_process_id,
        .if_revision = o->if_revision,
    };

    if (o->command == OPTIONS_PUT) {
        op.kind = CALLSIGN_OP_PUT;
        op.node_id = o->node_id;
        op.process_id = o->process_id;
    } else if (o->command == OPTIONS_GET) {
        op.kind = CALLSIGN_OP_GET;
    } else if (o->command == OPTIONS_VALUE_SET) {
        op.kind = CALLSIGN_OP_SET;
        op.value = o->names[1];
        op.value_size = strlen(o->names[1]);
    } else if (o->command == OPTIONS_VALUE_REMOVE) {
        op.kind = CALLSIGN_OP_UNSET;
    } else if (o->command == OPTIONS_VALUE_GET) {
        op.kind = CALLSIGN_OP_CHECK;
    }
    return op;
}

/* Parses the words of an operation. Returns NULL or an error message. */
static const char *parse_op(const struct options *batch, char *const *words, int count,
                            struct callsign_op *ret_op)
{
    static char why[OPTIONS_WHY_MAX];
    static char program[] = "callsign";
    char *argv[WORDS_MAX + 2] = {program};
    struct options o;

    memcpy(argv + 1, words, (size_t)count * sizeof(words[0]));
    if (options_parse_op(count + 1, argv, batch->env_id, &o, why) != OPTIONS_RUN) {
        return why;
    }
    if (batch->incarnation != 0 && o.command != OPTIONS_PUT && !o.has_if_owner) {
        return "with --incarnation, this operation needs --if-owner, which names the node";
    }
    if (!o.has_env && options_is_of_values(&o)) {
        o.env_id = batch->values_env_id;
    }
    *ret_op = make_op(&o);
    return NULL;
}

/* Adds the operation of the next line, unless that is empty or a comment. */
static bool add_line(struct cli_state *r, struct cli_input *f, struct words_input *in)
{
    const unsigned line = in->line;
    struct callsign_op op;
    struct words words;
    const char *wrong = words_split(in, &words);
    int first = 0;

    if (wrong != NULL) {
        return cli_input_refuse(r, CALLSIGN_INVALID, line, wrong);
    }
    if (words.before_comment > 0 && strcmp(words.at[0], "callsign") == 0) {
        first = 1;
    }
    if (words.before_comment == first) {
        return true;
    }
    wrong = parse_op(r->o, words.at + first, words.count - first, &op);
    /* A name may begin with #, so # starts a comment only if the whole line does not parse. */
    if (wrong != NULL && words.before_comment < words.count) {
        wrong = parse_op(r->o, words.at + first, words.before_comment - first, &op);
    }
    if (wrong != NULL) {
        return cli_input_refuse(r, CALLSIGN_INVALID, line, wrong);
    }
    return cli_input_add(r, f, &op, line);
}

static bool read_lines(struct cli_state *r, struct cli_input *f)
{
    struct words_input in = {.line = 1};

    if (!cli_input_read(r, f, "Enter lines such as 'put NAME 3 42'")) {
        return false;
    }
    in.rest = f->text.data;
    while (in.rest != NULL) {
        if (!add_line(r, f, &in)) {
            return false;
        }
    }
    if (f->count == 0) {
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "bad_request");
        return cli_input_refuse(r, CALLSIGN_INVALID, 0, "a batch must have 1 to 128 operations");
    }
    return true;
}

enum callsign_result cli_batch(struct cli_state *r)
{
    enum callsign_result result;
    struct cli_input f;

    if (read_lines(r, &f)) {
        result = cli_input_apply(r, &f);
    } else {
        result = cli_fail(r);
    }
    if (result == CALLSIGN_DONE && r->form == PRINT_TABLE) {
        (void)printf("%zu operations applied\n", f.count);
    }
    cli_input_fini(&f);
    return result;
}

/* --- remove with several names ---------------------------------------------------------------- */

enum callsign_result cli_remove_names(struct cli_state *r)
{
    static struct callsign_op ops[CALLSIGN_BATCH_MAX];
    static struct callsign_op_result results[CALLSIGN_BATCH_MAX];
    static struct options one; /* static, because r->o keeps pointing to it */
    const struct callsign_batch batch = {
        .ops = ops, .ops_count = (size_t)r->o->names_count, .incarnation = r->o->incarnation};
    enum callsign_result result = CALLSIGN_DONE;
    size_t refused = 0;

    one = *r->o;
    for (int i = 0; i < one.names_count; i++) {
        one.name = one.names[i];
        ops[i] = make_op(&one);
    }
    r->o = &one;
    if (callsign_batch(r->c, &batch, results, &refused, &r->answer) != CALLSIGN_DONE) {
        return cli_fail(r);
    }
    for (int i = 0; i < one.names_count; i++) {
        one.name = one.names[i];
        if (results[i].has_entry) {
            print_entry_row(stdout, r->form, &r->rows, &results[i].entry);
            continue;
        }
        (void)cli_input_refuse(r, CALLSIGN_NOT_FOUND, 0, "the name is not registered");
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "process_not_found");
        result = cli_fail(r);
    }
    return result;
}
