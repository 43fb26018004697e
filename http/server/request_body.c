#include "http/server/request_body.h"

#include "http/server/exchange.h"
#include "http/server/exchange_budget.h"

size_t request_body_max(const struct exchange *x)
{
    const struct route_body *body = route_get(x->route)->body;

    return body != NULL ? body->bytes_max : EXCHANGE_BODY_MAX;
}

bool request_body_should_read(const struct exchange *x)
{
    return x->status == 0 || request_body_max(x) <= EXCHANGE_BATCH_MAX ||
           (x->head.has_length && x->head.content_length <= REQUEST_BODY_DRAINED_MAX);
}

void request_body_begin(struct exchange *x)
{
    const struct route_body *body = route_get(x->route)->body;

    if (x->status == 0 && body != NULL && body->begin != NULL) {
        body->begin(x);
    }
    x->body.max = request_body_max(x);
    if (x->head.has_length && x->head.content_length < x->body.max) {
        /* Limit the buffer to the announced length: by doubling, it could grow to twice that
         * size. */
        x->body.max = x->head.content_length;
    }
}

enum MHD_Result request_body_receive(struct exchange *x, const char *bytes, size_t n)
{
    const struct route_body *body = route_get(x->route)->body;

    /* If this piece filled the buffer, no event announces the next one. */
    x->host->again = true;
    x->body_bytes += n;
    if (x->body_bytes > request_body_max(x) + REQUEST_BODY_DRAINED_MAX) {
        return MHD_NO;
    }
    if (body != NULL && body->receive != NULL) {
        body->receive(x, bytes, n);
    } else if (x->status == 0 && body != NULL) {
        if (exchange_budget_for_body(x, n)) {
            buf_put(&x->body, bytes, n);
        } else {
            exchange_refuse(x, ERR_OVERLOADED, "too many large requests are being received");
        }
    }
    return MHD_YES;
}
