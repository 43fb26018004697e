#include "command/options/options_run.h"

#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { AFTER_NAME = 1 };

static bool is_executable(const char *path)
{
    struct stat status;

    return stat(path, &status) == 0 && S_ISREG(status.st_mode) && access(path, X_OK) == 0;
}

/* Whether execvp() would find the word. */
static bool is_program(const char *word)
{
    const char *at = getenv("PATH");

    if (strchr(word, '/') != NULL) {
        return is_executable(word);
    }
    if (at == NULL) {
        at = "/bin:/usr/bin";
    }
    for (;;) {
        const int len = (int)strcspn(at, ":");
        char path[PATH_MAX];

        (void)snprintf(path, sizeof(path), "%.*s%s%s", len, at, len > 0 ? "/" : "", word);
        if (is_executable(path)) {
            return true;
        }
        if (at[len] == '\0') {
            return false;
        }
        at += len + 1;
    }
}

/* "run -- sleep 1" lacks its name, but "run -- -name true" needs this order. */
static struct options_run_doubt check_before_name(const char *name, const char *program)
{
    if (!is_program(program)) {
        return (struct options_run_doubt){
            "the name of the lock is missing, or the program is not found", true};
    }
    if (is_program(name)) {
        return (struct options_run_doubt){
            "the first word after -- is taken as the name of the lock, not as the program", false};
    }
    return (struct options_run_doubt){NULL, false};
}

struct options_run_doubt options_run_check_separator(char *const *arguments, int before)
{
    if (before < AFTER_NAME) {
        return check_before_name(arguments[0], arguments[1]);
    }
    if (before > AFTER_NAME) {
        return (struct options_run_doubt){"the program does not get the first --", false};
    }
    return (struct options_run_doubt){NULL, false};
}
