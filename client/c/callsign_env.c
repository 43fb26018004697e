/* A handle with the settings in the variables CALLSIGN_*. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/plaintext.h"
#include "client/callsign.h"

/* An empty variable counts as unset. */
static const char *variable_or(const char *name, const char *otherwise)
{
    const char *value = getenv(name);

    if (value == NULL || value[0] == '\0') {
        return otherwise;
    }
    return value;
}

/* Returns the number of endpoints, or 0 if the list is invalid. */
static size_t split_endpoints(char *list, const char *ret_endpoints[CALLSIGN_ENDPOINTS_MAX])
{
    size_t count = 0;
    char *rest = NULL;

    for (char *at = strtok_r(list, ", \t", &rest); at != NULL; at = strtok_r(NULL, ", \t", &rest)) {
        const bool is_only_port = at[strspn(at, "0123456789")] == '\0';

        if (count == CALLSIGN_ENDPOINTS_MAX || is_only_port) {
            return 0;
        }
        ret_endpoints[count++] = at;
    }
    return count;
}

/* Sets everything except the endpoints. Returns NULL or an error message. */
static const char *read_variables(const struct callsign_config *base,
                                  struct callsign_config *config)
{
    const char *insecure = variable_or("CALLSIGN_INSECURE_TOKEN", NULL);

    if (base != NULL) {
        if (base->size < offsetof(struct callsign_config, fixed_endpoints) ||
            base->size > sizeof(*config)) {
            return "config.size must be sizeof(struct callsign_config)";
        }
        memcpy(config, base, base->size);
    }
    if (config->endpoints_count != 0) {
        return "config must have no endpoints, because CALLSIGN_ENDPOINTS gives them";
    }
    if (variable_or("CALLSIGN_PROFILE", NULL) != NULL) {
        return "CALLSIGN_PROFILE must be unset, because the C library reads no profiles";
    }
    if (insecure != NULL && !plaintext_read_switch(insecure, &config->insecure_token)) {
        return "CALLSIGN_INSECURE_TOKEN must be yes or no";
    }
    config->token_file = variable_or("CALLSIGN_TOKEN_FILE", config->token_file);
    config->ca_file = variable_or("CALLSIGN_CA", config->ca_file);
    config->cert_file = variable_or("CALLSIGN_CERT", config->cert_file);
    config->key_file = variable_or("CALLSIGN_KEY", config->key_file);
    return NULL;
}

static enum callsign_result refuse_variables(char *ret_why, enum callsign_result result,
                                             const char *why)
{
    if (ret_why != NULL) {
        (void)snprintf(ret_why, CALLSIGN_MESSAGE_MAX, "%s", why);
    }
    return result;
}

enum callsign_result callsign_new_from_env(const struct callsign_config *base, char *ret_why,
                                           struct callsign **ret_handle)
{
    struct callsign_config config = {.size = sizeof(config)};
    const char *endpoints[CALLSIGN_ENDPOINTS_MAX];
    const char *wrong = read_variables(base, &config);
    enum callsign_result result;
    char *list;

    if (wrong != NULL) {
        return refuse_variables(ret_why, CALLSIGN_INVALID, wrong);
    }
    list = strdup(variable_or("CALLSIGN_ENDPOINTS", ""));
    if (list == NULL) {
        return refuse_variables(ret_why, CALLSIGN_FAILED, "out of memory");
    }
    config.endpoints = endpoints;
    config.endpoints_count = split_endpoints(list, endpoints);
    if (config.endpoints_count > 0) {
        result = callsign_new(&config, ret_why, ret_handle);
    } else {
        result = refuse_variables(ret_why, CALLSIGN_INVALID,
                                  "CALLSIGN_ENDPOINTS must list 1 to 16 endpoints, as HOST:PORT");
    }
    free(list);
    return result;
}
