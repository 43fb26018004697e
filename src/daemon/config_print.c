/* config_print.c - the configuration and the table of options as text; see config.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "daemon/config.h"
#include "daemon/config_file.h"
#include "daemon/config_value.h"

enum {
    HELP_COLUMNS = 79,
    HELP_INDENT = 8,
    PRINT_BYTES_MAX = 16 << 10, /* the longest value is that of --http-name, below 8 KiB */
};

/* Appends the value in the syntax of the configuration file, with a NUL. */
static void print_value(const struct config *c, enum config_option option, struct buf *out)
{
    struct buf value;

    buf_init(&value, PRINT_BYTES_MAX);
    config_value_format(c, option, &value);
    buf_put_u8(&value, '\0');
    config_file_quote((const char *)value.data, out);
    buf_put_u8(out, '\0');
    CHECK(!value.overflow && !out->overflow);
    buf_fini(&value);
}

bool config_explain_literal(const struct config *c, enum config_option option,
                            char errmsg[CONFIG_WHY_MAX])
{
    const char *name = config_specs[option].name;
    bool is_path = config_specs[option].type == CONFIG_TYPE_PATH;
    struct buf b;

    if (!c->literal[option]) {
        return false;
    }
    buf_init(&b, PRINT_BYTES_MAX);
    print_value(c, option, &b);
    if (is_path) {
        (void)snprintf(errmsg, CONFIG_WHY_MAX,
                       "%s: the quotes or comment count as part of the path, because such a path "
                       "exists: write %s = %.600s to keep it, or stop the replica and rename it",
                       name, name, (const char *)b.data);
    } else {
        (void)snprintf(errmsg, CONFIG_WHY_MAX,
                       "%s: the cluster was bootstrapped with quotes or comment in its name: write "
                       "%s = %.600s",
                       name, name, (const char *)b.data);
    }
    buf_fini(&b);
    return true;
}

void config_print(const struct config *c, FILE *out)
{
    for (int i = 0; i < CONFIG_VALUES_N; i++) {
        const struct config_spec *spec = &config_specs[i];
        struct buf b;

        buf_init(&b, PRINT_BYTES_MAX);
        print_value(c, (enum config_option)i, &b);
        switch (c->sources[i]) {
        case CONFIG_FLAG:
            (void)fprintf(out, "# from --%s\n", spec->name);
            break;
        case CONFIG_ENVIRONMENT:
            (void)fprintf(out, "# from %s\n", spec->env);
            break;
        case CONFIG_FILE:
            (void)fprintf(out, "# from the configuration file\n");
            break;
        case CONFIG_DEFAULT:
        case CONFIG_SOURCES_N:
            break;
        }
        (void)fprintf(out, "%s = %s\n", spec->name, (const char *)b.data);
        buf_fini(&b);
    }
}

/* Prints `text` in lines that are indented by HELP_INDENT. */
static void print_wrapped(FILE *out, const char *text)
{
    size_t column = 0;

    while (*text != '\0') {
        size_t len = strcspn(text, " ");

        if (column == 0 || column + 1 + len > HELP_COLUMNS) {
            (void)fprintf(out, "%s%*s", column == 0 ? "" : "\n", HELP_INDENT, "");
            column = HELP_INDENT;
        } else {
            (void)fputc(' ', out);
            column++;
        }
        (void)fwrite(text, 1, len, out);
        column += len;
        text += len;
        text += strspn(text, " ");
    }
    (void)fputc('\n', out);
}

static void help_option(FILE *out, const struct config_spec *spec)
{
    bool integer = spec->type == CONFIG_TYPE_U64 || spec->type == CONFIG_TYPE_U32;
    struct buf b;

    buf_init(&b, PRINT_BYTES_MAX);
    (void)fprintf(out, "  --%s", spec->name);
    if (spec->type == CONFIG_TYPE_BOOL) {
        (void)fprintf(out, "[=%s]", spec->arg);
    } else if (spec->arg[0] != '\0') {
        (void)fprintf(out, " %s", spec->arg);
    }
    (void)fputc('\n', out);
    buf_put_string(&b, spec->help);
    if (integer) {
        buf_printf(&b, " From %" PRIu64 " to %" PRIu64 ".", spec->min, spec->max);
    }
    if (spec->fallback[0] != '\0') {
        buf_printf(&b, " Default: %s.", spec->fallback);
    }
    if (spec->env[0] != '\0') {
        buf_printf(&b, " Environment: %s.", spec->env);
    }
    buf_put_u8(&b, '\0');
    CHECK(!b.overflow);
    print_wrapped(out, (const char *)b.data);
    buf_fini(&b);
}

void config_help(FILE *out)
{
    (void)fputs(
        "Usage: callsignd [OPTION]...\n"
        "       callsignd init --address HOST\n"
        "       callsignd join INVITATION --address HOST\n"
        "       callsignd token new FILE NAME ROLE [BINDING]...\n"
        "       callsignd inspect DIR\n"
        "       callsignd recover [--separate] [OPTION]...\n"
        "       callsignd pod --help\n"
        "       callsignd pod-secret DIR\n"
        "Runs one replica of callsign, the fault-tolerant registry of process names.\n"
        "Without options it is a cluster of one on the loopback interface.\n"
        "init and join prepare a replica of a secure cluster: see callsignd init --help.\n"
        "token new creates a token; inspect shows the content of a data directory and\n"
        "its faults; recover makes a replica continue alone if the majority is lost.\n"
        "With --separate, it gives a copy of a disk an identity of its own.\n"
        "pod runs one of a numbered set of replicas; pod-secret makes their credentials.\n\n",
        out);
    for (int i = 0; i < CONFIG_OPTIONS_N; i++) {
        help_option(out, &config_specs[i]);
    }
    (void)fputs("\nFlags have precedence over the environment, the environment over the file, and\n"
                "the file over the defaults. In the file: NAME = VALUE, with the names above\n"
                "without dashes. # or ; begins a comment at the beginning of a line or after a\n"
                "blank, except in quotes.\n"
                "Exit status:\n"
                "  0  an orderly stop, or --help, --version, --check-config\n"
                "  2  the configuration is not valid\n"
                "  3  the replica cannot start or continue now, and a restart may help\n"
                "  4  the replica was removed from its cluster; do not restart it\n"
                "  5  the data directory was deleted, moved, unmounted or replaced while the\n"
                "     replica ran\n",
                out);
}
