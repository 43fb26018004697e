/*
 * settings.h - how to reach the cluster: from options, the environment or a file.
 *
 * The file is ~/.config/callsign/config, or $XDG_CONFIG_HOME/callsign/config. It has a section for
 * each cluster, a profile:
 *
 *     [prod]
 *     endpoint = https://10.0.0.1:8101, https://10.0.0.2:8101
 *     token-file = prod.token    # relative to the directory of this file
 *     ca = prod-ca.crt
 *
 * Its settings are the options that every command takes, without dashes. Lines before the first
 * section belong to [default]. Quotes and comments are those of callsignd.conf.
 *
 * Invariants
 *   1. Options have precedence over the environment and the file.
 *   2. The variables CALLSIGN_* and a profile are never mixed: a token, or a write, must not reach
 *      the endpoints of another cluster.
 *   3. [default] applies only if there is neither --endpoint nor one of the variables, so commands
 *      that worked without the file still do the same.
 *   4. A file that exists and cannot be understood is an error, never the default endpoint.
 *   5. A job of `callsign run` that names no cluster uses that of its lock (job_variables.h),
 *      unless it has another file with the profile that it would use outside of `run`.
 *   6. A single request with --endpoint or CALLSIGN_ENDPOINTS asks only those endpoints.
 *   7. A destructive command is refused if it would go to the default cluster, while a misspelt
 *      variable may lead to another one (cluster_probe.h).
 *
 * Threads: one. Memory: static, which the options refer to.
 */
#ifndef CALLSIGN_COMMAND_SETTINGS_H
#define CALLSIGN_COMMAND_SETTINGS_H

#include <stdbool.h>

#include "command/options/options.h"

/* Completes the options of a command, and checks its CA file. On failure, returns false, and
 * `ret_why` (OPTIONS_WHY_MAX bytes) has the reason. It also fails if CALLSIGN_ENV is set in place
 * of --env. */
bool settings_complete(struct options *o, char *ret_why);

/* Enforces invariant 7, for which it may wait for the network. Returns false if the command must
 * not run, also because the default cluster cannot be asked. `ret_answer` then has the reason. */
bool settings_check_destruction(const struct options *o, struct callsign *c,
                                struct callsign_answer *ret_answer);

/* Prints a warning for each variable that nearly matches one of the command, unless an option has
 * its value. The `arguments` end with NULL. */
void settings_warn_of_misspellings(char *const *arguments);

/* Returns the path of the file, in static memory. The file need not exist. */
const char *settings_path(void);

#endif
