/*
 * config.h - the options of the gateway. NULL means that an option was not given.
 */
#ifndef CALLSIGN_CONSUL_CONFIG_H
#define CALLSIGN_CONSUL_CONFIG_H

#include <stdbool.h>

struct consul_config {
    /* gateway_run() gives these four their defaults. */
    const char *listen;
    const char *node_name;
    const char *advertise;
    const char *datacenter;

    const char *secret_file;
    const char *services_file;
    const char *allow_checks_to;
    const char *http_cert;
    const char *http_key;
    const char *http_names; /* separated by commas */
    bool insecure;
};

#endif
