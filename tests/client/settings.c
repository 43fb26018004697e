/*
 * settings - prints the settings that the command would use, as conftest.py describes. It does not
 * connect, so a mistake in them cannot send a request to an address that the test does not own.
 */
#include "command/settings.h"

#include <inttypes.h>
#include <stdio.h>

#include "client/callsign.h"

static bool is_accepted(const struct options *o, char *ret_why)
{
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = o->endpoints,
                                           .endpoints_count = o->endpoints_count,
                                           .token_file = o->token_file,
                                           .ca_file = o->ca_file,
                                           .cert_file = o->cert_file,
                                           .key_file = o->key_file,
                                           .insecure_token = o->insecure_token};
    struct callsign *c = NULL;

    if (callsign_new(&config, ret_why, &c) != CALLSIGN_DONE) {
        return false;
    }
    callsign_free(c);
    return true;
}

static void print_settings(const struct options *o)
{
    const char *const files[] = {o->token_file, o->ca_file, o->cert_file, o->key_file};

    for (size_t i = 0; i < o->endpoints_count; i++) {
        (void)printf("%s%s", i > 0 ? "," : "", o->endpoints[i]);
    }
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        (void)printf("\t%s", files[i] != NULL ? files[i] : "");
    }
    (void)printf("\t%s\t%" PRIu32 "\n", o->insecure_token ? "true" : "false", o->timeout_ms);
}

int main(int argc, char **argv)
{
    char command[] = "status";
    char *words[] = {argv[0], command, NULL};
    char why[OPTIONS_WHY_MAX + CALLSIGN_MESSAGE_MAX] = "";
    struct options o;

    (void)argc;
    if (options_parse(2, words, &o, why) != OPTIONS_RUN) {
        return 2;
    }
    if (settings_complete(&o, why) && is_accepted(&o, why)) {
        print_settings(&o);
    } else {
        (void)printf("refused %s\n", why);
    }
    return 0;
}
