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

#include "client/callsign.h"

struct cli_state;

enum { NAMESAKES_HINT_BYTES = CALLSIGN_NAME_MAX + 32 };

/* For a command that changes r->o->name. Returns false and sets r->answer if --env was forgotten,
 * or if the cluster cannot be read. */
bool namesakes_check(struct cli_state *r);
/* For a command that reads: warns if --env was forgotten. It never fails. */
void namesakes_mention(const struct cli_state *r, const char *name);
/* For pause --existing. Returns false and sets r->answer unless r->o->name has a present or former
 * holder, or a waiter. */
bool namesakes_require_use(struct cli_state *r);
/* Writes "; did you mean NAME?" if r->o->name with a prefix of Erlang or lunatic is in use, and
 * otherwise "". It reads all singletons of the environment, and never fails. */
void namesakes_suggest(const struct cli_state *r, char ret_hint[NAMESAKES_HINT_BYTES]);

#endif
