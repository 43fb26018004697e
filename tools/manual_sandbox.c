/* The completion of `callsign sandbox`, from the tables of its parsers. */
#include <string.h>

#include "command/drill/drill.h"
#include "command/drill/drill_internal.h"
#include "command/sandbox/sandbox.h"
#include "command/sandbox/sandbox_state.h"
#include "tools/manual.h"

static void put_valued_flags(FILE *out, const char *owner, const struct option *flags)
{
    const char *before = "        ";

    for (; flags->name != NULL; flags++) {
        if (flags->has_arg == required_argument) {
            (void)fprintf(out, "%s%s:--%s", before, owner, flags->name);
            before = "|";
        }
    }
    (void)fputs(") option=$given ;;\n", out);
}

static void put_sandbox_command(FILE *out, const char *name, const char *arguments)
{
    (void)fprintf(out, "    %s) offers='", name);
    for (const struct option *flag = sandbox_flags; flag->name != NULL; flag++) {
        if (sandbox_takes(name, flag)) {
            (void)fprintf(out, " --%s", flag->name);
        }
    }
    if (strstr(arguments, "REPLICA") != NULL || strstr(arguments, "FROM") != NULL) {
        (void)fputs(" leader follower", out);
    }
    (void)fputs("' ;;\n", out);
}

static void put_sandbox_commands(FILE *out)
{
    (void)fputs("    '') offers='--help start run drill", out);
    for (const struct sandbox_command *c = sandbox_commands; c->name != NULL; c++) {
        (void)fprintf(out, " %s", c->name);
    }
    (void)fputs("' ;;\n    drill) offers='", out);
    for (const struct option *flag = drill_flags; flag->name != NULL; flag++) {
        const bool is_abbreviation = strlen(flag->name) == 1;

        if (!is_abbreviation) {
            (void)fprintf(out, " --%s", flag->name);
        }
    }
    (void)fputs("' ;;\n", out);
    put_sandbox_command(out, "start", "");
    put_sandbox_command(out, "run", "");
    for (const struct sandbox_command *c = sandbox_commands; c->name != NULL; c++) {
        put_sandbox_command(out, c->name, c->arguments);
    }
}

void manual_sandbox(FILE *out)
{
    (void)fputs("# Sets offers or files. The arguments are the complete words after \"sandbox\".\n"
                "_callsign_sandbox() {\n"
                "    local given action='' option=''\n"
                "    for given in \"$@\"; do\n"
                "        case ${option:-$action:$given} in\n"
                "        --*) option= ;;\n"
                "        *:--) files=yes; return ;;\n",
                out);
    put_valued_flags(out, "drill", drill_flags);
    put_valued_flags(out, "*", sandbox_flags);
    (void)fputs("        :[a-z]*) action=$given ;;\n"
                "        esac\n"
                "    done\n"
                "    case ${option:-$action} in\n"
                "    --dir|--daemon) files=yes ;;\n"
                "    --faults) offers='all harsh",
                out);
    for (const char *const *name = sandbox_fault_names; *name != NULL; name++) {
        (void)fprintf(out, " %s", *name);
    }
    (void)fputs("' ;;\n    --scenes) offers='", out);
    for (const struct drill_scene *scene = drill_scenes; scene->name != NULL; scene++) {
        (void)fprintf(out, " %s", scene->name);
    }
    (void)fputs("' ;;\n", out);
    put_sandbox_commands(out);
    (void)fputs("    esac\n}\n", out);
}
