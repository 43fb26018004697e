/*
 * /openapi.json: the description of this API for programs.
 */
#include <microhttpd.h>

#include "http/api/api.h"
#include "http/openapi.h"
#include "http/server/exchange.h"

void api_openapi_get(struct exchange *x)
{
    exchange_reply_document(x, "application/json", openapi_json, openapi_json_len);
}
