#include "command/options/options_suggest.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "base/spelling.h"
#include "command/options/options.h"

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
    {"stop", "pause"},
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

/* The most similar name so far. */
struct nearest {
    const char *name;
    unsigned edits;
};

static void compare(struct nearest *n, const char *word, size_t len, const char *name)
{
    unsigned edits = spelling_count_edits(word, len, name);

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
