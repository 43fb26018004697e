#include "command/cli_input.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/plaintext.h"
#include "client/c/call.h"
#include "consul/keys/whole.h"

enum {
    GROUP_VALUES_BYTES_MAX = 64 << 10, /* the values of one request */
    GROUP_BYTES_MAX = 128 << 10,       /* its values, keys and names */
};

bool cli_input_refuse(struct cli_state *r, enum callsign_result result, unsigned line,
                      const char *what)
{
    char where[32] = "";
    char message[CALLSIGN_MESSAGE_MAX];

    if (line > 0) {
        (void)snprintf(where, sizeof(where), "line %u: ", line);
    }
    r->answer.result = result;
    (void)snprintf(message, sizeof(message), "%s%s", where, what);
    (void)snprintf(r->answer.message, sizeof(r->answer.message), "%s", message);
    return false;
}

static bool append_op(struct cli_input *f, const struct callsign_op *op, unsigned number)
{
    if (f->count == f->cap) {
        size_t cap = f->cap > 0 ? 2 * f->cap : CALLSIGN_BATCH_MAX;
        struct callsign_op *ops = reallocarray(f->ops, cap, sizeof(*ops));
        unsigned *numbers = reallocarray(f->numbers, cap, sizeof(*numbers));

        if (ops != NULL) {
            f->ops = ops;
        }
        if (numbers != NULL) {
            f->numbers = numbers;
        }
        if (ops == NULL || numbers == NULL) {
            return false;
        }
        f->cap = cap;
    }
    f->ops[f->count] = *op;
    f->numbers[f->count++] = number;
    return true;
}

/* Reads the file to its end. */
static bool read_text(struct cli_state *r, FILE *file, struct text_buf *text)
{
    char bytes[16 << 10];
    const char *wrong = NULL;
    size_t n;

    while ((n = fread(bytes, 1, sizeof(bytes), file)) > 0) {
        text_put(text, bytes, n);
    }
    if (text->failed) {
        return cli_input_refuse(r, CALLSIGN_FAILED, 0, "the file is too large");
    }
    if (ferror(file) != 0) {
        return cli_input_refuse(r, CALLSIGN_FAILED, 0, "the file cannot be read");
    }
    if (text->len > 0) {
        wrong = plaintext_clean(text->data, &text->len);
    }
    if (wrong != NULL) {
        char message[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(message, sizeof(message), "the file %s", wrong);
        return cli_input_refuse(r, CALLSIGN_INVALID, 0, message);
    }
    return true;
}

static size_t count_guards(const struct cli_input *f)
{
    return f->guard.name != NULL ? 1 : 0;
}

bool cli_input_read(struct cli_state *r, struct cli_input *f, const char *prompt)
{
    const char *path = r->o->name;
    FILE *file;
    bool done;

    *f = (struct cli_input){.count = 0};
    text_init(&f->text, CLI_INPUT_BYTES_MAX);
    if (r->o->if_held && !cli_find_guard(r, &f->guard)) {
        return false;
    }
    if (path == NULL || strcmp(path, "-") == 0) {
        if (isatty(STDIN_FILENO) != 0) {
            (void)fprintf(stderr, "%s, and then Ctrl-D:\n", prompt);
        }
        return read_text(r, stdin, &f->text);
    }
    file = fopen(path, "re");
    if (file == NULL) {
        char why[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(why, sizeof(why), "%.900s: %s", path, strerror(errno));
        (void)call_finish(&r->answer, CALLSIGN_INVALID, "bad_request", why);
        return false;
    }
    done = read_text(r, file, &f->text);
    (void)fclose(file);
    return done;
}

void cli_input_fini(struct cli_input *f)
{
    text_fini(&f->text);
    free(f->ops);
    free(f->numbers);
}

bool cli_input_add(struct cli_state *r, struct cli_input *f, const struct callsign_op *op,
                   unsigned line)
{
    if (!call_check_name(&r->answer, op->name)) {
        return cli_input_refuse(r, CALLSIGN_INVALID, line, r->answer.message);
    }
    if (op->value_size > CALLSIGN_VALUE_MAX && f->whole == NULL) {
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "body_too_large");
        return cli_input_refuse(r, CALLSIGN_INVALID, line, "a value has up to 32768 bytes");
    }
    if (f->count == CALLSIGN_BATCH_MAX && !r->o->chunk) {
        return cli_input_refuse(r, CALLSIGN_INVALID, line,
                                "a batch has up to 128 operations; --chunk splits longer files");
    }
    if (!append_op(f, op, line)) {
        return cli_input_refuse(r, CALLSIGN_FAILED, line, "out of memory");
    }
    if (f->guard.name == NULL && (op->kind == CALLSIGN_OP_SET || op->kind == CALLSIGN_OP_UNSET)) {
        f->guard = cli_default_guard(r->o, op->env_id);
    }
    return true;
}

static bool sets_whole_key(const struct cli_input *f, size_t i)
{
    return f->flags != NULL && f->flags[i] != NULL;
}

/* Returns the index after the last operation of the group that begins at `from`. */
static size_t find_group_end(const struct options *o, const struct cli_input *f, size_t from)
{
    size_t values_bytes = 0;
    size_t names_bytes = 0;
    size_t to;

    if (!o->chunk) {
        return f->count;
    }
    if (f->guard.name != NULL) {
        names_bytes = strnlen(f->guard.name, CALLSIGN_NAME_MAX);
    }
    for (to = from; to < f->count && to - from < CALLSIGN_BATCH_MAX; to++) {
        if (sets_whole_key(f, to)) {
            break;
        }
        values_bytes += f->ops[to].value_size;
        names_bytes += strlen(f->ops[to].name);
        if (values_bytes > GROUP_VALUES_BYTES_MAX || values_bytes + names_bytes > GROUP_BYTES_MAX) {
            break;
        }
    }
    return to;
}

/* With --chunk, a terminal shows only the results of reads. */
static bool shows_result(const struct cli_state *r, const struct callsign_op *op)
{
    const bool is_read = op->kind == CALLSIGN_OP_GET || op->kind == CALLSIGN_OP_CHECK;

    if (r->o->command != OPTIONS_BATCH) {
        return false;
    }
    return !r->o->chunk || r->form != PRINT_TABLE || is_read;
}

/* Whether an applied operation has looked for a value, and found none. */
static bool has_missed_value(const struct callsign_op *op, const struct callsign_op_result *result)
{
    if (op->kind == CALLSIGN_OP_SET) {
        return op->if_absent;
    }
    return (op->kind == CALLSIGN_OP_CHECK || op->kind == CALLSIGN_OP_UNSET) && !result->has_entry;
}

/* Reports a group of operations that failed. If earlier groups were applied, the exit status must
 * not say that nothing was changed. */
static enum callsign_result fail_group(struct cli_state *r, const struct cli_input *f, size_t from,
                                       size_t to)
{
    char message[CALLSIGN_MESSAGE_MAX];
    bool unknown = r->answer.result == CALLSIGN_UNKNOWN;

    (void)snprintf(message, sizeof(message), "%.900s; lines %u to %u %s applied%s",
                   r->answer.message, f->numbers[from], f->numbers[to - 1],
                   unknown ? "may have been" : "were not", from > 0 ? ", all before were" : "");
    (void)snprintf(r->answer.message, sizeof(r->answer.message), "%s", message);
    if (from > 0 && callsign_outcome(r->answer.result) == CALLSIGN_OUTCOME_NOTHING) {
        r->answer.result = CALLSIGN_UNKNOWN;
    }
    return cli_fail(r);
}

/* Applies the operations from `from` up to `to`, and prints their results. */
static enum callsign_result run_group(struct cli_state *r, const struct cli_input *f, size_t from,
                                      size_t to)
{
    static struct callsign_op_result results[1 + CALLSIGN_BATCH_MAX];
    static struct callsign_op ops[1 + CALLSIGN_BATCH_MAX];
    const size_t guards = count_guards(f);
    const struct callsign_batch batch = {
        .ops = ops, .ops_count = guards + to - from, .incarnation = r->o->incarnation};
    size_t refused = 0;

    ops[0] = f->guard;
    memcpy(ops + guards, f->ops + from, (to - from) * sizeof(ops[0]));
    if (callsign_batch(r->c, &batch, results, &refused, &r->answer) != CALLSIGN_DONE) {
        cli_explain_guard(r);
        if (r->answer.result == CALLSIGN_REFUSED && refused >= guards) {
            (void)cli_input_refuse(r, CALLSIGN_REFUSED, f->numbers[from + refused - guards],
                                   r->answer.message);
        }
        progress_end(&r->progress);
        if (r->o->chunk) {
            return fail_group(r, f, from, to);
        }
        return cli_fail(r);
    }
    for (size_t i = from; i < to; i++) {
        const struct callsign_op *op = &f->ops[i];
        const struct callsign_op_result *result = &results[guards + i - from];

        if (op->env_id == r->o->values_env_id && has_missed_value(op, result)) {
            cli_warn_of_hidden_value(r, op->name);
        }
        if (shows_result(r, op)) {
            progress_end(&r->progress);
            print_result(stdout, r->form, &r->rows, op, result);
        }
    }
    progress_add(&r->progress, to - from);
    return CALLSIGN_DONE;
}

static enum callsign_result set_whole_key(struct cli_state *r, const struct cli_input *f, size_t i)
{
    const struct callsign_value_change change = {.env_id = f->ops[i].env_id,
                                                 .key = f->ops[i].name,
                                                 .bytes = f->ops[i].value,
                                                 .size = f->ops[i].value_size,
                                                 .lock = f->guard.name,
                                                 .token = f->guard.if_revision};

    if (!whole_set(f->whole, &change, f->flags[i])) {
        cli_explain_guard(r);
        progress_end(&r->progress);
        return fail_group(r, f, i, i + 1);
    }
    progress_add(&r->progress, 1);
    return CALLSIGN_DONE;
}

enum callsign_result cli_input_apply(struct cli_state *r, const struct cli_input *f)
{
    enum callsign_result result = CALLSIGN_DONE;
    char unit[64];
    size_t from = 0;

    (void)snprintf(unit, sizeof(unit), "of %zu operations", f->count);
    progress_begin(&r->progress, unit, r->o->chunk);
    while (result == CALLSIGN_DONE && from < f->count) {
        size_t to = from + 1;

        if (sets_whole_key(f, from)) {
            result = set_whole_key(r, f, from);
        } else {
            to = find_group_end(r->o, f, from);
            result = run_group(r, f, from, to);
        }
        from = to;
    }
    progress_end(&r->progress);
    return result;
}
