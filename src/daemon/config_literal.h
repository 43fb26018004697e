/*
 * config_literal.h - values of the file that are taken literally.
 *
 * Version 0.1.0 took the quotes and the comment of a value as a part of it: `data-dir = /srv/one
 * # big` made the directory "one # big". Without them, the replica would start with an empty
 * directory. So paths stay as they are if something with the literal name exists, and the name of
 * the cluster if the data directory belongs to the cluster with the literal name. Used by config*.c
 * only; see config.h.
 */
#ifndef CALLSIGN_CONFIG_LITERAL_H
#define CALLSIGN_CONFIG_LITERAL_H

#include <stdbool.h>

struct config;

/* Whether `path` exists. A link is not followed, because its target may not be mounted yet. */
bool config_literal_exists(const char *path);

/* Whether the data directory belongs to this replica and this cluster. */
bool config_literal_owns(const struct config *c);

#endif
