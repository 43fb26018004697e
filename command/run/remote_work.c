#include "command/run/remote_work.h"

#include <string.h>

#define SEPARATORS " \t\n;&|()"

static const char *const clients[] = {"docker",    "docker-compose", "kubectl",
                                      "nerdctl",   "podman",         "ssh",
                                      "systemctl", "systemd-run",    NULL};
static const char *const wrappers[] = {"bash",    "dash", "doas", "env",  "nice",    "nohup",
                                       "runuser", "sh",   "su",   "sudo", "timeout", NULL};

/* Returns the name that equals the text, or NULL. */
static const char *find_program(const char *const *names, const char *text, size_t len)
{
    for (; *names != NULL; names++) {
        if (strlen(*names) == len && memcmp(*names, text, len) == 0) {
            return *names;
        }
    }
    return NULL;
}

/* A path counts only in a directory of programs, so that /etc/ssh does not. */
static const char *find_client_in(const char *script)
{
    const char *client = NULL;

    while (client == NULL && *script != '\0') {
        const char *end = script + strcspn(script, SEPARATORS);
        const char *directory = memmem(script, (size_t)(end - script), "bin/", strlen("bin/"));

        if (directory != NULL) {
            script = directory + strlen("bin/");
        }
        client = find_program(clients, script, (size_t)(end - script));
        script = end + strspn(end, SEPARATORS);
    }
    return client;
}

const char *remote_work_find_client(char *const *words)
{
    const char *slash = strrchr(words[0], '/');
    const char *program = slash != NULL ? slash + 1 : words[0];
    const char *client = find_program(clients, program, strlen(program));

    if (find_program(wrappers, program, strlen(program)) == NULL) {
        return client;
    }
    for (words++; client == NULL && *words != NULL; words++) {
        client = find_client_in(*words);
    }
    return client;
}
