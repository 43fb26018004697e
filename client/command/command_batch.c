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
 * Words are separated by blanks; quotes and backslashes protect blanks in a word. All lines are
 * checked before the first is sent.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/plaintext.h"
#include "client/command/command_state.h"

enum {
    WORDS_MAX = 16, /* words in a line; an operation with all its options has 11 */
    TEXT_BYTES_MAX = 1 << 30,
};

struct lines {
    struct text_buf text; /* the input; the names in `ops` point into it */
    struct callsign_op *ops;
    unsigned *numbers; /* the line number of each operation */
    size_t count;
    size_t cap;
    struct callsign_op guard; /* with --if-held: the first operation of each request */
};

/* Returns the next word at *at, or NULL if there is none. Removes the quotes in place. *ret_whole
 * is false if a quote is not closed. */
static char *next_word(char **at, bool *ret_whole)
{
    char *from = *at + strspn(*at, " \t\r\n");
    char *word = from;
    char *to = from;
    char quote = '\0';

    if (*from == '\0') {
        return NULL;
    }
    for (; *from != '\0' && (quote != '\0' || strchr(" \t\r\n", *from) == NULL); from++) {
        if (quote == '\0' && (*from == '"' || *from == '\'')) {
            quote = *from;
            continue;
        }
        if (*from == quote) {
            quote = '\0';
            continue;
        }
        if (*from == '\\' && quote != '\'' && from[1] != '\0') {
            from++;
        }
        *to++ = *from;
    }
    if (*from != '\0') {
        from++;
    }
    *at = from;
    *to = '\0';
    *ret_whole = quote == '\0';
    return word;
}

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

/* Splits a line into an argument vector. words[0] is "callsign", whether or not the line begins
 * with it. Returns NULL, or an error message. */
static const char *split(char *line, char *words[WORDS_MAX], int *ret_count)
{
    static char program[] = "callsign";
    bool whole = true;
    char *word;

    words[0] = program;
    *ret_count = 1;
    while ((word = next_word(&line, &whole)) != NULL) {
        if (!whole) {
            return "a quoted word has no end";
        }
        if (*ret_count == 1 && word[0] == '#') {
            return NULL;
        }
        if (*ret_count == WORDS_MAX) {
            return "too many words";
        }
        if (*ret_count > 1 || strcmp(word, program) != 0) {
            (*ret_count)++;
        }
        words[*ret_count - 1] = word;
    }
    return NULL;
}

/* Returns the index of the first word that may begin a trailing comment, or `count` if none
 * does. */
static int find_comment(char *const words[WORDS_MAX], int count)
{
    int at = 2;

    while (at < count && words[at][0] != '#') {
        at++;
    }
    return MIN(at, count);
}

/* Parses one line, and changes it. Returns NULL or an error message. *ret_is_op is false for empty
 * lines and comments. */
static const char *parse_line(char *line, uint64_t env_id, struct callsign_op *ret_op,
                              bool *ret_is_op)
{
    static char why[OPTIONS_WHY_MAX];
    char *words[WORDS_MAX];
    char *permuted[WORDS_MAX + 1] = {NULL};
    int count;
    const char *wrong = split(line, words, &count);
    struct options o;

    *ret_is_op = wrong == NULL && count > 1;
    if (!*ret_is_op) {
        return wrong;
    }
    memcpy(permuted, words, (size_t)count * sizeof(words[0]));
    if (options_parse_op(count, permuted, env_id, &o, why) != OPTIONS_RUN) {
        /* A name may begin with #, so # starts a comment only if the whole line does not parse. */
        int shorter = find_comment(words, count);

        memcpy(permuted, words, (size_t)shorter * sizeof(words[0]));
        permuted[shorter] = NULL;
        if (shorter == count ||
            options_parse_op(shorter, permuted, env_id, &o, why) != OPTIONS_RUN) {
            return why;
        }
    }
    *ret_op = make_op(&o);
    return NULL;
}

/* Sets r->answer to a failure, and returns false. The message names `line`, unless that is 0. */
static bool refuse(struct command_state *r, enum callsign_result result, unsigned line,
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

static bool add(struct lines *lines, const struct callsign_op *op, unsigned number)
{
    if (lines->count == lines->cap) {
        size_t cap = lines->cap > 0 ? 2 * lines->cap : CALLSIGN_BATCH_MAX;
        struct callsign_op *ops = reallocarray(lines->ops, cap, sizeof(*ops));
        unsigned *numbers = reallocarray(lines->numbers, cap, sizeof(*numbers));

        if (ops != NULL) {
            lines->ops = ops;
        }
        if (numbers != NULL) {
            lines->numbers = numbers;
        }
        if (ops == NULL || numbers == NULL) {
            return false;
        }
        lines->cap = cap;
    }
    lines->ops[lines->count] = *op;
    lines->numbers[lines->count++] = number;
    return true;
}

/* Reads the file to its end. */
static bool read_text(struct command_state *r, FILE *file, struct text_buf *text)
{
    char bytes[16 << 10];
    const char *wrong = NULL;
    size_t n;

    while ((n = fread(bytes, 1, sizeof(bytes), file)) > 0) {
        text_put(text, bytes, n);
    }
    if (text->failed) {
        return refuse(r, CALLSIGN_FAILED, 0, "the file is too large");
    }
    if (ferror(file) != 0) {
        return refuse(r, CALLSIGN_FAILED, 0, "the file cannot be read");
    }
    if (text->len > 0) {
        wrong = plaintext_clean(text->data, &text->len);
    }
    if (wrong != NULL) {
        char message[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(message, sizeof(message), "the file %s", wrong);
        return refuse(r, CALLSIGN_INVALID, 0, message);
    }
    return true;
}

static size_t count_guards(const struct options *o)
{
    return o->if_held ? 1 : 0;
}

static size_t group_max(const struct options *o)
{
    return CALLSIGN_BATCH_MAX - count_guards(o);
}

/* Reads all lines. Nothing is sent if one of them is wrong. */
static bool read_lines(struct command_state *r, FILE *file, struct lines *lines)
{
    char *rest;

    if (r->o->if_held && !command_find_guard(r, &lines->guard)) {
        return false;
    }
    if (!read_text(r, file, &lines->text)) {
        return false;
    }
    rest = lines->text.data;
    for (unsigned number = 1; rest != NULL; number++) {
        struct callsign_op op;
        bool is_op = false;
        const char *wrong = parse_line(strsep(&rest, "\n"), r->o->env_id, &op, &is_op);

        if (wrong == NULL && is_op && r->o->incarnation != 0 && op.kind != CALLSIGN_OP_PUT &&
            !op.has_if_owner) {
            wrong = "with --incarnation, this operation needs --if-owner, which names the node";
        }
        if (wrong == NULL && is_op && lines->count == group_max(r->o) && !r->o->chunk) {
            wrong = "a batch has up to 128 operations; --chunk splits longer files";
        }
        if (wrong != NULL) {
            return refuse(r, CALLSIGN_INVALID, number, wrong);
        }
        if (is_op && !add(lines, &op, number)) {
            return refuse(r, CALLSIGN_FAILED, number, "out of memory");
        }
    }
    if (lines->count == 0) {
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "bad_request");
        return refuse(r, CALLSIGN_INVALID, 0, "a batch must have 1 to 128 operations");
    }
    return true;
}

/* Reports a group of operations that failed. If earlier groups were applied, the exit status must
 * not say that nothing was changed. */
static enum callsign_result fail_group(struct command_state *r, const struct lines *lines,
                                       size_t from, size_t to)
{
    char message[CALLSIGN_MESSAGE_MAX];
    bool unknown = r->answer.result == CALLSIGN_UNKNOWN;

    (void)snprintf(message, sizeof(message), "%.900s; lines %u to %u %s applied%s",
                   r->answer.message, lines->numbers[from], lines->numbers[to - 1],
                   unknown ? "may have been" : "were not", from > 0 ? ", all before were" : "");
    (void)snprintf(r->answer.message, sizeof(r->answer.message), "%s", message);
    if (from > 0 && callsign_outcome(r->answer.result) == CALLSIGN_OUTCOME_NOTHING) {
        r->answer.result = CALLSIGN_UNKNOWN;
    }
    return command_fail(r);
}

/* Applies the operations from `from` up to `to`, and prints their results. With --chunk, a terminal
 * shows only those of reads. */
static enum callsign_result run_group(struct command_state *r, const struct lines *lines,
                                      size_t from, size_t to)
{
    static struct callsign_op_result results[CALLSIGN_BATCH_MAX];
    static struct callsign_op ops[CALLSIGN_BATCH_MAX];
    const size_t guards = count_guards(r->o);
    const struct callsign_batch batch = {
        .ops = ops, .ops_count = guards + to - from, .incarnation = r->o->incarnation};
    size_t refused = 0;

    ops[0] = lines->guard;
    memcpy(ops + guards, lines->ops + from, (to - from) * sizeof(ops[0]));
    if (callsign_batch(r->c, &batch, results, &refused, &r->answer) != CALLSIGN_DONE) {
        if (r->answer.result == CALLSIGN_REFUSED && refused >= guards) {
            (void)refuse(r, CALLSIGN_REFUSED, lines->numbers[from + refused - guards],
                         r->answer.message);
        }
        progress_end(&r->progress);
        if (r->o->chunk) {
            return fail_group(r, lines, from, to);
        }
        return command_fail(r);
    }
    for (size_t i = from; i < to; i++) {
        if (!r->o->chunk || r->form != PRINT_TABLE || lines->ops[i].kind == CALLSIGN_OP_GET) {
            progress_end(&r->progress);
            print_result(stdout, r->form, &r->rows, &lines->ops[i], &results[guards + i - from]);
        }
    }
    progress_add(&r->progress, to - from);
    return CALLSIGN_DONE;
}

static enum callsign_result run(struct command_state *r, const struct lines *lines)
{
    enum callsign_result result = CALLSIGN_DONE;
    char unit[64];
    size_t from = 0;

    (void)snprintf(unit, sizeof(unit), "of %zu operations", lines->count);
    progress_begin(&r->progress, unit, r->o->chunk);
    while (result == CALLSIGN_DONE && from < lines->count) {
        size_t left = lines->count - from;
        size_t to = from + MIN(left, group_max(r->o));

        result = run_group(r, lines, from, to);
        from = to;
    }
    progress_end(&r->progress);
    if (result == CALLSIGN_DONE && r->form == PRINT_TABLE) {
        (void)printf("%zu operations applied\n", lines->count);
    }
    return result;
}

enum callsign_result command_batch(struct command_state *r)
{
    const char *path = r->o->name;
    bool is_stdin = path == NULL || strcmp(path, "-") == 0;
    FILE *file = stdin;
    struct lines lines = {.count = 0};
    enum callsign_result result;

    if (!is_stdin) {
        file = fopen(path, "re");
    }
    if (file == NULL) {
        char why[CALLSIGN_MESSAGE_MAX];

        (void)snprintf(why, sizeof(why), "%.900s: %s", path, strerror(errno));
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "bad_request");
        (void)refuse(r, CALLSIGN_INVALID, 0, why);
        return command_fail(r);
    }
    if (is_stdin && isatty(STDIN_FILENO) != 0) {
        (void)fprintf(stderr, "Enter lines such as 'put NAME 3 42', and then Ctrl-D:\n");
    }
    text_init(&lines.text, TEXT_BYTES_MAX);
    if (read_lines(r, file, &lines)) {
        result = run(r, &lines);
    } else {
        result = command_fail(r);
    }
    if (!is_stdin) {
        (void)fclose(file);
    }
    text_fini(&lines.text);
    free(lines.ops);
    free(lines.numbers);
    return result;
}

/* --- remove with several names ---------------------------------------------------------------- */

enum callsign_result command_remove_names(struct command_state *r)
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
        return command_fail(r);
    }
    for (int i = 0; i < one.names_count; i++) {
        one.name = one.names[i];
        if (results[i].has_entry) {
            print_entry_row(stdout, r->form, &r->rows, &results[i].entry);
            continue;
        }
        (void)refuse(r, CALLSIGN_NOT_FOUND, 0, "the name is not registered");
        (void)snprintf(r->answer.code, sizeof(r->answer.code), "process_not_found");
        result = command_fail(r);
    }
    return result;
}
