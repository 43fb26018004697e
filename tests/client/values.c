/*
 * values - prints the keys that the library reports, one on each line.
 *
 *   values URL separator|linked PREFIX STRING   lists; each key is followed by "=" and its contents
 *   values URL watch PREFIX LAST                watches keys, up to an event for the key LAST
 */
#include <stdio.h>
#include <string.h>

#include "client/callsign.h"

enum { TIMEOUT_MS = 30000 };

static bool print_item(void *data, const struct callsign_value_item *item)
{
    (void)data;
    (void)printf("%s=%s\n", item->key, item->bytes);
    return true;
}

static bool print_key_event(void *data, const struct callsign_event *event)
{
    if (event->kind != CALLSIGN_EVENT_SET && event->kind != CALLSIGN_EVENT_UNSET) {
        return true;
    }
    (void)printf("%s %s%s\n", event->kind == CALLSIGN_EVENT_SET ? "set" : "unset",
                 event->entry.name, event->value != NULL ? " with contents" : "");
    (void)fflush(stdout);
    return strcmp(event->entry.name, data) != 0;
}

static void run_mode(struct callsign *c, char **words, struct callsign_answer *ret_answer)
{
    const struct callsign_watch watch = {.env_id = 1, .prefix = words[1], .with_values = true};
    struct callsign_value_list list = {.env_id = 1, .prefix = words[1]};

    if (strcmp(words[0], "watch") == 0) {
        (void)callsign_watch_keys(c, &watch, print_key_event, words[2], ret_answer);
        return;
    }
    if (strcmp(words[0], "linked") == 0) {
        list.linked = words[2];
    } else {
        list.separator = words[2];
    }
    (void)callsign_value_list(c, &list, print_item, NULL, ret_answer);
}

int main(int argc, char **argv)
{
    const struct callsign_config config = {.size = sizeof(config),
                                           .endpoints = (const char *const *)argv + 1,
                                           .endpoints_count = 1,
                                           .timeout_ms = TIMEOUT_MS};
    struct callsign_answer answer;
    struct callsign *c;

    if (argc != 5 || callsign_new(&config, NULL, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "usage: values URL separator|linked|watch PREFIX STRING\n");
        return 2;
    }
    run_mode(c, argv + 2, &answer);
    callsign_free(c);
    (void)fputs(answer.code, stderr);
    return answer.result != CALLSIGN_DONE;
}
