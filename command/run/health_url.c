#include "command/run/health_url.h"

#include <curl/curl.h>
#include <stdio.h>
#include <strings.h>

#include "client/c/net/channel.h"

enum {
    EXCERPT_BYTES = 160,
    STATUS_GOOD_MIN = 200,
    STATUS_REDIRECT_MIN = 300,
    STATUS_GOOD_MAX = 399,
    STATUS_WRONG_REQUEST_MAX = 405,
};

/* The beginning of a body, with one space between its words. */
struct health_url_excerpt {
    char text[EXCERPT_BYTES];
    size_t len;
    bool needs_space;
};

bool health_url_is_valid(const char *url)
{
    CURLU *parsed;
    CURLUcode code;

    if (strncasecmp(url, "http://", 7) != 0 && strncasecmp(url, "https://", 8) != 0) {
        return false;
    }
    parsed = curl_url();
    code = curl_url_set(parsed, CURLUPART_URL, url, 0);
    curl_url_cleanup(parsed);
    return code == CURLUE_OK;
}

static size_t on_body(const char *bytes, size_t size, size_t count, void *data)
{
    struct health_url_excerpt *e = data;

    for (size_t i = 0; i < size * count && e->len + 2 < EXCERPT_BYTES; i++) {
        if ((unsigned char)bytes[i] <= ' ') {
            e->needs_space = e->len > 0;
            continue;
        }
        if (e->needs_space) {
            e->text[e->len++] = ' ';
            e->needs_space = false;
        }
        e->text[e->len++] = bytes[i];
    }
    return size * count;
}

enum health_outcome health_url_classify(int code)
{
    switch (code) {
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
        return HEALTH_UNTRUSTED;
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_SSL_CONNECT_ERROR:
        return HEALTH_WRONG_URL;
    default:
        return HEALTH_FAILED;
    }
}

enum health_outcome health_url_fetch(const char *url)
{
    struct health_url_excerpt body = {.len = 0};
    char error[CURL_ERROR_SIZE] = "";
    CURL *curl = NULL;
    long status = 0;
    CURLcode code;

    if (channel_start_library()) {
        curl = curl_easy_init();
    }
    if (curl == NULL) {
        (void)fputs("libcurl cannot be started\n", stderr);
        return HEALTH_NOT_STARTED;
    }
    (void)curl_easy_setopt(curl, CURLOPT_URL, url);
    (void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
    (void)curl_easy_setopt(curl, CURLOPT_USERAGENT, "callsign/" PACKAGE_VERSION);
    (void)curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, error);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_body);
    (void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, &body);
    code = curl_easy_perform(curl);
    (void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_cleanup(curl);

    if (code != CURLE_OK) {
        (void)fprintf(stderr, "%s%s%s\n", curl_easy_strerror(code), error[0] != '\0' ? ": " : "",
                      error);
        return health_url_classify((int)code);
    }
    if (status < STATUS_GOOD_MIN || status > STATUS_GOOD_MAX) {
        (void)fprintf(stderr, "HTTP status %ld%s%s\n", status, body.len > 0 ? ": " : "", body.text);
        return status <= STATUS_WRONG_REQUEST_MAX ? HEALTH_WRONG_URL : HEALTH_FAILED;
    }
    return status >= STATUS_REDIRECT_MIN ? HEALTH_REDIRECTED : HEALTH_PASSED;
}
