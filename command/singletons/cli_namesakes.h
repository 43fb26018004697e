/*
 * cli_namesakes.h - notices a command that has missed its singleton.
 *
 * The option --env counts as forgotten if another environment uses the singleton, and the default
 * one has had no holder since that use began, and has no standby. So two teams can use the same
 * name.
 *
 * Erlang and lunatic add a prefix to the name that a program uses, which an operator may not know.
 *
 * Threads: one. Memory: that of two responses.
 */
#ifndef CALLSIGN_COMMAND_CLI_NAMESAKES_H
#define CALLSIGN_COMMAND_CLI_NAMESAKES_H

#include <stdbool.h>

struct cli_state;

/* For a command that changes r->o->name. Returns false and sets r->answer if --env was forgotten,
 * or if the cluster cannot be read. */
bool namesakes_check(struct cli_state *r);
/* For a command that reads: warns if --env was forgotten. It never fails. */
void namesakes_mention(const struct cli_state *r, const char *name);
/* For pause and resume. Returns false and sets r->answer if the cluster cannot be read, or if
 * r->o->name has no present or former holder, no waiter and no pause. With --existing, a pause does
 * not count. Otherwise --force accepts each name. */
bool namesakes_require_known(struct cli_state *r);

#endif
