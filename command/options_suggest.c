#include "command/options_suggest.h"

#include <ctype.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/param.h>

#include "command/options.h"

enum { WORD_MAX = 24 }; /* longer words are not compared */

struct other_word {
    const char *word;
    const char *meant;
};

static const struct other_word other_commands[] = {
    {"ls", "list"},
    {"keys", "list"},
    {"scan", "list"},
    {"rm", "remove"},
    {"del", "remove"},
    {"delete", "remove"},
    {"unregister", "remove"},
    {"set", "put"},
    {"create", "put"},
    {"register", "put"},
    {"find", "get"},
    {"lookup", "get"},
    {"show", "get"},
    {"describe", "get"},
    {"txn", "batch"},
    {"apply", "batch"},
    {"subscribe", "watch"},
    {"lock", "run"},
    {"lead", "run"},
    {"join", "group join"},
    {"environments", "env list"},
    {"members", "member list"},
    {"peers", "member list"},
    {"nodes", "node list"},
    {"backup", "snapshot save"},
    {"restore", "snapshot restore"},
    {"ping", "health"},
    {"info", "status"},
    {"cluster", "status"},
    {"endpoint", "status"},
    {NULL, NULL},
};

static const struct other_word other_options[] = {
    {"cacert", "ca"},       {"host", "endpoint"},      {"url", "endpoint"},
    {"server", "endpoint"}, {"http-addr", "endpoint"}, {"context", "profile"},
    {"namespace", "env"},   {"stale", "consistency"},  {"recursive", "prefix"},
    {"output", "json"},     {"format", "json"},        {NULL, NULL},
};

/* Compares without regard to case, because users of Redis may type capital letters. */
static bool is_letter(char typed, char name)
{
    return tolower((unsigned char)typed) == name;
}

/* Returns the edit distance: the number of letters to insert, remove, replace or swap with their
 * neighbour. */
static unsigned count_edits(const char *from, size_t from_len, const char *to)
{
    unsigned rows[WORD_MAX + 1][WORD_MAX + 1];
    size_t to_len = strlen(to);

    if (from_len > WORD_MAX || to_len > WORD_MAX) {
        return WORD_MAX;
    }
    for (unsigned i = 0; i <= from_len; i++) {
        for (unsigned k = 0; k <= to_len; k++) {
            unsigned replaced;

            if (i == 0 || k == 0) {
                rows[i][k] = i + k;
                continue;
            }
            replaced = rows[i - 1][k - 1];
            if (!is_letter(from[i - 1], to[k - 1])) {
                replaced++;
            }
            rows[i][k] = MIN(rows[i - 1][k], rows[i][k - 1]) + 1;
            rows[i][k] = MIN(rows[i][k], replaced);
            if (i > 1 && k > 1 && is_letter(from[i - 1], to[k - 2]) &&
                is_letter(from[i - 2], to[k - 1])) {
                rows[i][k] = MIN(rows[i][k], rows[i - 2][k - 2] + 1);
            }
        }
    }
    return rows[from_len][to_len];
}

/* The most similar name so far. */
struct nearest {
    const char *name;
    unsigned edits;
};

static void compare(struct nearest *n, const char *word, size_t len, const char *name)
{
    unsigned edits = count_edits(word, len, name);

    if (edits < n->edits) {
        *n = (struct nearest){.name = name, .edits = edits};
    }
}

/* Starts a search in which up to a third of the letters may be wrong. A match in `others` wins. */
static struct nearest begin(const struct other_word *others, const char *word, size_t len)
{
    struct nearest n = {.edits = (unsigned)(len + 2) / 3 + 1};

    for (; others->word != NULL; others++) {
        if (strlen(others->word) == len && strncasecmp(others->word, word, len) == 0) {
            n = (struct nearest){.name = others->meant};
        }
    }
    return n;
}

static const char *ask(const char *dashes, const char *name)
{
    static char question[64];

    if (name == NULL) {
        return NULL;
    }
    (void)snprintf(question, sizeof(question), "did you mean '%s%s'?", dashes, name);
    return question;
}

const char *suggest_command(const char *word)
{
    size_t len = strlen(word);
    struct nearest n = begin(other_commands, word, len);

    for (int i = 0; i < OPTIONS_COMMANDS_N; i++) {
        compare(&n, word, len, options_commands[i].name);
    }
    return ask("", n.name);
}

const char *suggest_option(const char *word)
{
    const char *name = word + strspn(word, "-");
    size_t len = strcspn(name, "=");
    struct nearest n = begin(other_options, name, len);

    for (unsigned i = 0; i < options_specs_count; i++) {
        compare(&n, name, len, options_specs[i].name);
    }
    return ask(name > word ? "--" : "", n.name);
}
