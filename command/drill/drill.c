/*
 * The command line of a drill. It has its own options, because --restart and --scenes would make
 * abbreviations for the other commands of the sandbox ambiguous.
 */
#include "command/drill/drill.h"

#include <errno.h>
#include <getopt.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/decimal.h"
#include "base/timespan.h"
#include "command/drill/drill_internal.h"
#include "command/options/options.h"

const struct option drill_flags[] = {
    {"daemon", required_argument, NULL, 'b'},
    {"env", required_argument, NULL, 'e'},
    {"help", no_argument, NULL, 'h'},
    {"json", no_argument, NULL, 'j'},
    {"lock", required_argument, NULL, 'l'},
    {"repeat", required_argument, NULL, 'n'},
    {"restart", no_argument, NULL, 'r'},
    {"scenes", required_argument, NULL, 's'},
    {"s", required_argument, NULL, 's'}, /* --strict would make this abbreviation ambiguous */
    {"strict", no_argument, NULL, 'S'},
    {"timeout", required_argument, NULL, 't'},
    {"verbose", no_argument, NULL, 'v'},
    {"within", required_argument, NULL, 'w'},
    {NULL, 0, NULL, 0},
};

static void print_help(void)
{
    (void)fputs("Usage: callsign sandbox drill [OPTION]... -- COMMAND...\n\n"
                "Runs two instances of a program that holds a lock, and takes them through\n"
                "failures. Exits with 0 if they pass, 1 if they break a rule, and 125 if there\n"
                "is no verdict. More rules are checked if lines of their output end like this:\n\n"
                "  work NAME TOKEN [POSITION]  a step under the lock NAME has taken effect\n"
                "  try NAME TOKEN [POSITION]   immediately before that effect\n"
                "  sees NAME TOKEN             the instance has learned of a holder\n\n"
                "They may also be the message of a line in JSON or logfmt.\n\n"
                "  --strict           give no verdict instead of a pass if overlap was not judged\n"
                "  --restart          start an instance again when it exits, as a supervisor does\n"
                "  --repeat N         steps that may be done again after a failover (1)\n"
                "  --within TIME      for each recovery (30, or twice the lease and 10 if more)\n"
                "  --timeout TIME     after which the program gives a request up (5)\n"
                "  --env ID           the environment of the lock (1)\n"
                "  --lock NAME        the lock whose recovery is judged (default: the first)\n"
                "  --verbose          print the timeline also after a pass\n"
                "  --json             print the report as one line of JSON\n"
                "  --daemon PATH      callsignd (default: of this installation, or on PATH)\n"
                "  --scenes LIST      some of these, with commas between them (default: all)\n\n",
                stdout);
    for (const struct drill_scene *scene = drill_scenes; scene->name != NULL; scene++) {
        (void)printf("  %-9s %s\n", scene->name, scene->help);
    }
    (void)fputs("\n" OPTIONS_TIME_HELP, stdout);
}

static const struct drill_scene *find_scene(const char *word, size_t len)
{
    for (const struct drill_scene *scene = drill_scenes; scene->name != NULL; scene++) {
        if (strlen(scene->name) == len && memcmp(scene->name, word, len) == 0) {
            return scene;
        }
    }
    return NULL;
}

static bool parse_scenes(struct drill_options *o, const char *list)
{
    if (o->scenes_count > 0) {
        return false;
    }
    while (o->scenes_count < DRILL_SCENES_MAX) {
        const size_t len = strcspn(list, ",");
        const struct drill_scene *scene = find_scene(list, len);

        if (scene == NULL || (scene == drill_scenes && o->scenes_count > 0)) {
            return false;
        }
        o->scenes[o->scenes_count++] = scene;
        if (list[len] == '\0') {
            return true;
        }
        list += len + 1;
    }
    return false;
}

static const char *take_time(const char *value, uint32_t *ms)
{
    if (!timespan_parse_wait(value, ms) || *ms == 0) {
        return "a time from 1ms to 1h";
    }
    return NULL;
}

/* Returns NULL, or what the value must be. */
static const char *take_option(struct drill_options *o, int letter, const char *value)
{
    switch (letter) {
    case 'j':
        o->json = true;
        break;
    case 'r':
        o->restarts = true;
        break;
    case 'S':
        o->is_strict = true;
        break;
    case 'v':
        o->is_verbose = true;
        break;
    case 'b':
        o->sandbox.daemon = value;
        break;
    case 'l':
        o->lock = value;
        if (value[0] == '\0' || strlen(value) > CALLSIGN_NAME_MAX) {
            return "a name";
        }
        break;
    case 'e':
        if (!decimal_parse(value, strlen(value), &o->env_id)) {
            return "the id of an environment";
        }
        break;
    case 'n':
        if (!decimal_parse(value, strlen(value), &o->repeat) || o->repeat > UINT32_MAX) {
            return "a number of steps";
        }
        break;
    case 's':
        if (!parse_scenes(o, value)) {
            return "one list of scenes, in which start can only be the first";
        }
        break;
    case 't':
        return take_time(value, &o->timeout_ms);
    default:
        return take_time(value, &o->within_ms);
    }
    return NULL;
}

static bool fork_wardens(struct sandbox *s)
{
    struct drill *d = s->o->driver->data;

    for (unsigned i = 0; i < DRILL_INSTANCES; i++) {
        if (!warden_init(&d->instances[i].warden, s->o->rest, i + 1)) {
            return sandbox_fail(s, "cannot create a process with a pseudoterminal: %s",
                                strerror(errno));
        }
    }
    return true;
}

static void run_drill(struct sandbox *s, bool is_ready)
{
    struct drill *d = s->o->driver->data;

    d->s = s;
    if (is_ready) {
        drill_play(d);
    } else {
        drill_give_up(d, "%s", s->text);
    }
}

static int finish_drill(struct sandbox *s)
{
    struct drill *d = s->o->driver->data;
    const int status = drill_report(d);

    for (unsigned i = 0; i < d->names_count; i++) {
        free(d->names[i]);
    }
    return status;
}

int drill_main(int argc, char **argv)
{
    static struct drill d;
    static const struct sandbox_driver driver = {.instances = DRILL_INSTANCES,
                                                 .prepare = fork_wardens,
                                                 .run = run_drill,
                                                 .finish = finish_drill,
                                                 .data = &d};
    struct drill_options *o = &d.o;
    int letter, index = 0;

    *o = (struct drill_options){.sandbox = {.replicas = DRILL_REPLICAS,
                                            .timeout_ms = SANDBOX_TIMEOUT_DEFAULT_MS,
                                            .runs = true,
                                            .driver = &driver},
                                .repeat = 1,
                                .env_id = CALLSIGN_ENV_DEFAULT,
                                .timeout_ms = CALLSIGN_TIMEOUT_DEFAULT_MS,
                                .words = argv};
    opterr = 0;
    for (int at = 1; (letter = getopt_long(argc, argv, "+:h", drill_flags, &index)) != -1;
         at = optind) {
        const char *needed;

        if (letter == 'h') {
            print_help();
            return SANDBOX_DONE;
        }
        if (letter == '?') {
            return sandbox_refuse("sandbox drill", "'%.100s' is not an option", argv[at]);
        }
        if (letter == ':') {
            return sandbox_refuse("sandbox drill", "'%.100s' needs a value", argv[at]);
        }
        needed = take_option(o, letter, optarg);
        if (needed != NULL) {
            return sandbox_refuse("sandbox drill", "--%s must be %s", drill_flags[index].name,
                                  needed);
        }
        if (letter == 's') {
            o->scenes_from = at;
            o->scenes_to = optind;
        }
    }
    if (optind == argc) {
        return sandbox_refuse("sandbox drill", "the drill takes its command after --");
    }
    if (o->scenes_count == 0) {
        for (const struct drill_scene *scene = drill_scenes; scene->name != NULL; scene++) {
            o->scenes[o->scenes_count++] = scene;
        }
    }
    o->sandbox.rest = argv + optind;
    return sandbox_supervise(&o->sandbox);
}
