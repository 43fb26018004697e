/* The forms in which a user may write an endpoint. */
#include <curl/curl.h>
#include <stdlib.h>
#include <string.h>

#include "client/c/net/attempt.h"

/* Whether the URL does not have this part, or its value is `empty`, if that is not NULL. */
static bool lacks(CURLU *url, CURLUPart part, const char *empty)
{
    char *value = NULL;
    bool ok;

    if (curl_url_get(url, part, &value, 0) != CURLUE_OK) {
        return true;
    }
    ok = empty != NULL && strcmp(value, empty) == 0;
    curl_free(value);
    return ok;
}

static const char *default_scheme(const struct channel_config *config)
{
    if (config->ca_file != NULL || config->cert_file != NULL || config->key_file != NULL) {
        return "https";
    }
    return "http";
}

char *attempt_normalize_url(const char *endpoint, const struct channel_config *config)
{
    static const CURLUPart parts[] = {CURLUPART_USER, CURLUPART_PASSWORD, CURLUPART_QUERY,
                                      CURLUPART_FRAGMENT};
    CURLU *url = curl_url();
    char *text = NULL;
    char *copy = NULL;
    bool ok = url != NULL &&
              curl_url_set(url, CURLUPART_URL, endpoint, CURLU_DEFAULT_SCHEME) == CURLUE_OK &&
              lacks(url, CURLUPART_PATH, "/");

    for (size_t i = 0; ok && i < sizeof(parts) / sizeof(parts[0]); i++) {
        ok = lacks(url, parts[i], NULL);
    }
    /* Without a scheme libcurl guesses one from the host name. */
    if (ok && strstr(endpoint, "://") == NULL) {
        ok = curl_url_set(url, CURLUPART_SCHEME, default_scheme(config), 0) == CURLUE_OK;
    }
    if (ok && curl_url_get(url, CURLUPART_URL, &text, CURLU_PUNYCODE) == CURLUE_OK &&
        (strncmp(text, "http://", 7) == 0 || strncmp(text, "https://", 8) == 0)) {
        copy = strdup(text);
        if (copy != NULL) {
            copy[strlen(copy) - 1] = '\0'; /* removes the "/" of the empty path */
        }
    }
    curl_free(text);
    curl_url_cleanup(url);
    return copy;
}

bool attempt_guards_token(const struct channel_config *config, const char *url)
{
    return config->token != NULL && !config->insecure_token && strncmp(url, "https:", 6) != 0;
}
