/*
 * The search looks for a known client in the places where a program can stand. It splits each
 * argument at blanks and shell operators, so that it also reads the script of `sh -c`. For example:
 *
 *     sudo -u app sh -c 'cd /srv && docker compose up'
 *
 *     word     read at           what it is                        the next word is at
 *     sudo     AT_PROGRAM        a wrapper                         AT_PROGRAM
 *     -u       AT_PROGRAM        an option of the wrapper          AT_OPTION_VALUE
 *     app      AT_OPTION_VALUE   taken as the value of -u          AT_PROGRAM
 *     sh       AT_PROGRAM        a wrapper                         AT_PROGRAM
 *     -c       AT_PROGRAM        an option that precedes a script  AT_PROGRAM
 *     cd       AT_PROGRAM        another program                   AT_ARGUMENT
 *     /srv     AT_ARGUMENT       skipped                           AT_ARGUMENT
 *     &&       AT_ARGUMENT       the start of another command      AT_PROGRAM
 *     docker   AT_PROGRAM        a client, which is the result
 *
 * In `echo docker`, the second word is only an argument, so nothing is found.
 *
 * The result is a guess, which is enough to choose a message. The search does not know which
 * options take a value, so it compares the word after an option with the clients too. That finds
 * the client in `sudo -n docker ps`, but also reports one for `sudo -u docker make`. It neither
 * interprets quotes nor reads the files of scripts.
 */
#include "command/run/remote_work.h"

#include <ctype.h>
#include <limits.h>
#include <stdbool.h>
#include <string.h>
#include <sys/stat.h>

#include "client/c/text.h"

#define BLANKS    " \t"
#define OPERATORS "\n;&|()"

enum word_position { AT_PROGRAM, AT_OPTION_VALUE, AT_LOCK_FILE, AT_ARGUMENT };

static const char *const clients[] = {"docker",    "docker-compose", "kubectl",
                                      "nerdctl",   "podman",         "ssh",
                                      "systemctl", "systemd-run",    NULL};
static const char *const wrappers[] = {"bash", "dash",  "doas",    "env",    "exec", "ionice",
                                       "nice", "nohup", "runuser", "setsid", "sh",   "stdbuf",
                                       "su",   "sudo",  "timeout", NULL};
static const char *const keywords[] = {"!",    "do",    "elif",  "else", "if",
                                       "then", "until", "while", "{",    NULL};
static const char *const lockers[] = {"flock", NULL};

/* Returns the name that equals the last part of the path, or NULL. */
static const char *find_program(const char *const *names, const char *path, size_t len)
{
    const char *slash = memrchr(path, '/', len);
    const char *last = slash != NULL ? slash + 1 : path;
    const size_t last_len = (size_t)(path + len - last);

    for (; *names != NULL; names++) {
        if (strlen(*names) == last_len && memcmp(*names, last, last_len) == 0) {
            return *names;
        }
    }
    return NULL;
}

static bool may_be_program(const char *word, size_t len)
{
    char path[PATH_MAX];
    struct stat status;

    if (memchr(word, '=', len) != NULL || !text_copy(path, sizeof(path), word, len)) {
        return false;
    }
    if (strchr(path, '/') != NULL && stat(path, &status) == 0) {
        return !S_ISDIR(status.st_mode);
    }
    return path[0] != '/'; /* it may be found through PATH, a variable or `cd` */
}

/* Passes over shell keywords, and wrappers with their options, assignments and times. */
static enum word_position position_after(enum word_position at, const char *word, size_t len)
{
    const bool is_setting = isdigit((unsigned char)word[0]) || memchr(word, '=', len) != NULL;

    if (at == AT_LOCK_FILE) {
        return word[0] == '-' || is_setting ? AT_LOCK_FILE : AT_PROGRAM;
    }
    if (find_program(lockers, word, len) != NULL) {
        return AT_LOCK_FILE;
    }
    if (word[0] == '-') {
        return word[len - 1] == 'c' ? AT_PROGRAM : AT_OPTION_VALUE;
    }
    if (is_setting || at == AT_OPTION_VALUE || find_program(wrappers, word, len) != NULL) {
        return AT_PROGRAM;
    }
    return find_program(keywords, word, len) != NULL ? AT_PROGRAM : AT_ARGUMENT;
}

static const char *find_client_in(const char *script, enum word_position *at)
{
    const char *client = NULL;

    while (client == NULL && *script != '\0') {
        const size_t len = strcspn(script, BLANKS OPERATORS);

        if (len > 0 && *at != AT_ARGUMENT) {
            if (*at != AT_LOCK_FILE && may_be_program(script, len)) {
                client = find_program(clients, script, len);
            }
            *at = position_after(*at, script, len);
        } else if (strchr(OPERATORS, *script) != NULL) {
            *at = AT_PROGRAM;
        }
        script += len > 0 ? len : 1;
    }
    return client;
}

const char *remote_work_find_client(char *const *words)
{
    enum word_position at = AT_PROGRAM;
    const char *client = NULL;

    for (; *words != NULL && client == NULL && at != AT_ARGUMENT; words++) {
        client = find_client_in(*words, &at);
    }
    return client;
}
