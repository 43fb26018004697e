#include "command/run/signal_name.h"

#include <signal.h>
#include <string.h>
#include <strings.h>

#include "base/decimal.h"

/* sigabbrev_np() would need glibc 2.32. */
static const char *const signal_names[NSIG] = {
    [SIGHUP] = "SIGHUP",   [SIGINT] = "SIGINT",   [SIGQUIT] = "SIGQUIT", [SIGILL] = "SIGILL",
    [SIGTRAP] = "SIGTRAP", [SIGABRT] = "SIGABRT", [SIGBUS] = "SIGBUS",   [SIGFPE] = "SIGFPE",
    [SIGKILL] = "SIGKILL", [SIGUSR1] = "SIGUSR1", [SIGSEGV] = "SIGSEGV", [SIGUSR2] = "SIGUSR2",
    [SIGPIPE] = "SIGPIPE", [SIGALRM] = "SIGALRM", [SIGTERM] = "SIGTERM", [SIGXCPU] = "SIGXCPU",
    [SIGXFSZ] = "SIGXFSZ", [SIGPWR] = "SIGPWR",   [SIGSYS] = "SIGSYS",   [SIGWINCH] = "SIGWINCH",
};

const char *signal_name_of(int number)
{
    if (number < 0 || number >= NSIG) {
        return NULL;
    }
    return signal_names[number];
}

/* Returns the signal that follows `base` at the distance in `digits`, or 0 if there is none. */
static int parse_distance(int base, const char *digits)
{
    uint64_t distance;

    if (!decimal_parse(digits, strlen(digits), &distance)) {
        return 0;
    }
    if (distance > (uint64_t)(SIGRTMAX - base)) {
        return 0;
    }
    return base + (int)distance;
}

int signal_name_parse(const char *text)
{
    const char *name = text;

    if (strncasecmp(name, "SIG", strlen("SIG")) == 0) {
        name += strlen("SIG");
    }
    for (int number = 1; number < NSIG; number++) {
        const char *known = signal_names[number];

        if (known != NULL && strcasecmp(name, known + strlen("SIG")) == 0) {
            return number;
        }
    }
    if (strcasecmp(name, "RTMIN") == 0) {
        return SIGRTMIN;
    }
    if (strncasecmp(name, "RTMIN+", strlen("RTMIN+")) == 0) {
        return parse_distance(SIGRTMIN, name + strlen("RTMIN+"));
    }
    return parse_distance(0, text);
}
