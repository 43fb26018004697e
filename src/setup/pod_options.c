/* The command line of `callsignd pod`, and the options of the daemon that follow from it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "setup/pod_internal.h"

#define PLACEHOLDER "{}"

enum { HOSTS_BYTES_MAX = 240 }; /* leaves space for a port in an address */

static const char USAGE[] =
    "usage: callsignd pod --name NAME --instance TEXT --hosts PATTERN --shared DIR\n"
    "                     -- [OPTION]...\n"
    "Runs one of a numbered set of replicas, such as the pods of a StatefulSet.\n"
    "  --name NAME      ends with a dash and the number of this pod, from 0\n"
    "  --instance TEXT  stays the same through restarts, and differs for a new pod\n"
    "  --hosts PATTERN  the host of each pod, with {} in the place of its number\n"
    "  --shared DIR     has the files of callsignd pod-secret, and the file replicas\n"
    "  OPTION           as in callsignd --help; --data-dir names the volume\n";

/* Parses the user's options for the daemon, followed by `more`. */
static enum config_action parse_with(struct pod *p, const char *const *more, size_t more_count,
                                     struct config *ret)
{
    enum config_action action;
    size_t count = 0;
    char **words;

    while (p->options[count] != NULL) {
        count++;
    }
    words = mem_zalloc(count + more_count + 1, sizeof *words);
    memcpy(words, p->options, count * sizeof *words);
    memcpy(words + count, more, more_count * sizeof *words);
    action = config_parse(words, p->envp, ret, p->setup.why, sizeof p->setup.why);
    free(words);
    return action;
}

void pod_options_address(const struct pod *p, uint64_t id, const char *listen,
                         char ret_address[ADDRESS_TEXT_MAX])
{
    const char *place = strstr(p->hosts, PLACEHOLDER);
    const char *port = strrchr(listen, ':');

    CHECK(place != NULL && port != NULL);
    (void)snprintf(ret_address, ADDRESS_TEXT_MAX, "%.*s%" PRIu64 "%s%s", (int)(place - p->hosts),
                   p->hosts, id - 1, place + strlen(PLACEHOLDER), port);
}

bool pod_options_configure(struct pod *p, const struct pod_state *state, const char *dir,
                           struct config *ret)
{
    char id[DECIMAL_MAX], peer[ADDRESS_TEXT_MAX], http[ADDRESS_TEXT_MAX];
    const char *const more[] = {
        "--id",
        id,
        "--data-dir",
        dir,
        "--cluster-name",
        state->name,
        "--cluster-id",
        state->origin,
        "--join",
        state->join,
        "--advertise-peer",
        peer,
        "--advertise-http",
        http,
        "--managed",
    };

    decimal_format(p->id, id);
    pod_options_address(p, p->id, p->given.peer, peer);
    pod_options_address(p, p->id, p->given.http, http);
    return parse_with(p, more, sizeof more / sizeof more[0], ret) == CONFIG_RUN;
}

static bool read_name(struct pod *p, const char *name)
{
    const char *dash = strrchr(name, '-');
    uint64_t number = CONFIG_MEMBERS_MAX;

    if (dash != NULL) {
        (void)decimal_parse(dash + 1, strlen(dash + 1), &number);
    }
    if (number >= CONFIG_MEMBERS_MAX) {
        return setup_fail(&p->setup, "--name must end with a dash and a number from 0 to %d",
                          CONFIG_MEMBERS_MAX - 1);
    }
    p->id = number + 1;
    return true;
}

static bool read_own_options(struct pod *p, char **words)
{
    const char *name = "";

    p->instance = p->hosts = p->shared_dir = "";
    for (; words[0] != NULL && words[1] != NULL; words += 2) {
        if (strcmp(words[0], "--name") == 0) {
            name = words[1];
        } else if (strcmp(words[0], "--instance") == 0) {
            p->instance = words[1];
        } else if (strcmp(words[0], "--hosts") == 0) {
            p->hosts = words[1];
        } else if (strcmp(words[0], "--shared") == 0) {
            p->shared_dir = words[1];
        } else {
            break;
        }
    }
    p->options = words; /* config_parse() skips the first word */
    if (words[0] == NULL || strcmp(words[0], "--") != 0 || p->shared_dir[0] == '\0') {
        return setup_fail(&p->setup, "pod needs --name, --instance, --hosts and --shared, and "
                                     "then --: see callsignd pod --help");
    }
    if (p->instance[0] == '\0' || strlen(p->instance) >= POD_LINE_MAX ||
        strpbrk(p->instance, "\r\n") != NULL) {
        return setup_fail(&p->setup, "--instance must be a line of 1 to %d bytes",
                          POD_LINE_MAX - 1);
    }
    return read_name(p, name);
}

static bool has_valid_hosts(const struct pod *p)
{
    if (strstr(p->hosts, PLACEHOLDER) == NULL || strlen(p->hosts) > HOSTS_BYTES_MAX) {
        return false;
    }
    for (uint64_t id = 1; id <= CONFIG_MEMBERS_MAX; id++) {
        char text[ADDRESS_TEXT_MAX];
        struct address address;

        pod_options_address(p, id, p->given.http, text);
        if (!address_parse(text, &address)) {
            return false;
        }
    }
    return true;
}

static bool check_given(struct pod *p)
{
    static const enum config_option derived[] = {
        CONFIG_OPTION_id,
        CONFIG_OPTION_members,
        CONFIG_OPTION_join,
        CONFIG_OPTION_cluster_id,
        CONFIG_OPTION_cluster_name,
        CONFIG_OPTION_advertise_peer,
        CONFIG_OPTION_advertise_http,
    };

    for (size_t i = 0; i < sizeof derived / sizeof derived[0]; i++) {
        if (p->given.sources[derived[i]] != CONFIG_DEFAULT) {
            return setup_fail(&p->setup, "pod does not go with --id, --initial-cluster, --join, "
                                         "--cluster-id, --cluster-name, --advertise-peer or "
                                         "--advertise-http");
        }
    }
    if (!has_valid_hosts(p)) {
        return setup_fail(&p->setup, "--hosts must be a host with {} in the place of the number");
    }
    return true;
}

enum config_action pod_options_read(struct pod *p, char **argv)
{
    static const char *const managed[] = {"--managed"};
    enum config_action action;

    if (argv[1] != NULL && (strcmp(argv[1], "--help") == 0 || strcmp(argv[1], "-h") == 0)) {
        (void)fputs(USAGE, stdout);
        return CONFIG_EXIT_OK;
    }
    if (!read_own_options(p, argv + 1)) {
        return CONFIG_EXIT_USAGE;
    }
    action = parse_with(p, managed, 1, &p->given);
    if (action == CONFIG_EXIT_OK || action == CONFIG_EXIT_USAGE) {
        return action;
    }
    if (!check_given(p)) {
        return CONFIG_EXIT_USAGE;
    }
    return action == CONFIG_CHECK ? CONFIG_EXIT_OK : CONFIG_RUN;
}
