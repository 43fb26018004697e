/*
 * Follows the holder of one name, and prints it whenever it changes:
 * follow NAME CHANGES [URL]...
 *
 * Exits after CHANGES changes.
 */
#include <callsign.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

struct holder {
    bool held;
    uint64_t node_id;
    uint64_t process_id;
};

struct follower {
    struct holder now;
    struct holder shown;
    bool listing; /* the current state arrives, until SYNCED: `now` is not complete */
    unsigned long changes_left;
};

static bool is_same(const struct holder *a, const struct holder *b)
{
    return a->held == b->held &&
           (!a->held || (a->node_id == b->node_id && a->process_id == b->process_id));
}

/* If the connection is lost while the current state arrives, it arrives again. */
static bool show_change(struct follower *f)
{
    if (f->listing || is_same(&f->now, &f->shown)) {
        return true;
    }
    f->shown = f->now;
    if (f->now.held) {
        (void)printf("%" PRIu64 " %" PRIu64 "\n", f->now.node_id, f->now.process_id);
    } else {
        (void)printf("nobody\n");
    }
    (void)fflush(stdout);
    return --f->changes_left > 0;
}

static bool on_event(void *data, const struct callsign_event *event)
{
    struct follower *f = data;

    switch (event->kind) {
    case CALLSIGN_EVENT_PUT:
        f->now = (struct holder){true, event->entry.node_id, event->entry.process_id};
        break;
    case CALLSIGN_EVENT_REMOVE:
        f->now.held = false;
        break;
    case CALLSIGN_EVENT_NODE_DOWN:
        f->now.held = f->now.held && f->now.node_id != event->node_id;
        break;
    case CALLSIGN_EVENT_RESET:
        f->now.held = false;
        f->listing = true;
        break;
    case CALLSIGN_EVENT_SYNCED:
        f->listing = false;
        break;
    case CALLSIGN_EVENT_DISCONNECTED:
        (void)fprintf(stderr, "no replica; what is known may be old\n");
        break;
    case CALLSIGN_EVENT_BOOKMARK:
    case CALLSIGN_EVENT_NODE_UP:
    case CALLSIGN_EVENT_NODE_CHANGED:
    case CALLSIGN_EVENT_SET:
    case CALLSIGN_EVENT_UNSET:
        break;
    }
    return show_change(f);
}

int main(int argc, char **argv)
{
    struct callsign_config config = {.size = sizeof(config),
                                     .endpoints = (const char *const *)argv + 3,
                                     .endpoints_count = argc > 3 ? (size_t)argc - 3 : 0};
    char why[CALLSIGN_MESSAGE_MAX] = "usage: follow NAME CHANGES URL...";
    struct callsign_answer answer;
    struct callsign *c;

    if (argc < 4 || callsign_new(&config, why, &c) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "%s\n", why);
        return 2;
    }

    struct callsign_watch watch = {.env_id = CALLSIGN_ENV_DEFAULT, .name = argv[1]};
    struct follower follower = {.listing = true, .changes_left = strtoul(argv[2], NULL, 10)};

    if (callsign_watch(c, &watch, on_event, &follower, &answer) != CALLSIGN_DONE) {
        (void)fprintf(stderr, "%s: %s\n", callsign_result_name(answer.result), answer.message);
    }
    callsign_free(c);
    return (int)answer.result;
}
