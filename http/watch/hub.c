#include "http/watch/hub.h"

#include <sys/epoll.h>
#include <unistd.h>

#include "base/check.h"
#include "http/server/exchange.h"

/* The longest event has a value in base64, and a key in which each byte is escaped. */
enum { EVENT_BYTES_MAX = 56 * 1024 };

void hub_init(struct hub *h, struct exchange_host *host)
{
    h->host = host;
    h->history = service_history(host->service);
    watchset_init(&h->set);
    list_init(&h->streams);
    list_init(&h->polls);
    list_init(&h->todo);
    list_init(&h->touched);
    list_init(&h->ready);
    list_init(&h->viewing);
    list_init(&h->waiting);
    list_init(&h->request.link);
    buf_init(&h->scratch, EVENT_BYTES_MAX);
    h->gone_fd = epoll_create1(EPOLL_CLOEXEC);
    CHECK(h->gone_fd >= 0);
}

void hub_fini(struct hub *h)
{
    CHECK(h->watchers == 0 && !h->follows && !h->asked);
    watchset_fini(&h->set);
    buf_fini(&h->scratch);
    close(h->gone_fd);
}

unsigned hub_count_places(const struct hub *h)
{
    return h->streams_count + h->host->conns.counts[CONN_POLL];
}

bool hub_has_capacity(const struct hub *h, const struct exchange *x)
{
    const struct conn_table *conns = &h->host->conns;
    const unsigned with_reserve = conns->streams_max + conns->streams_reserve;
    const unsigned used = hub_count_places(h);

    if (used < conns->streams_max) {
        return true;
    }
    /* Otherwise a leak would take the place of each long poll that has ended for a moment. */
    if (account_had_more_streams(x->account)) {
        return used < with_reserve;
    }
    return used + x->account->usage.counts[USAGE_STREAMS] < with_reserve;
}

bool hub_admit_poll(struct hub *h, struct exchange *x)
{
    if (x->conn->phase == CONN_POLL) {
        return true;
    }
    if (!hub_has_capacity(h, x)) {
        exchange_refuse(x, ERR_OVERLOADED,
                        "this replica has reached its limit of watches and long polls");
        return false;
    }
    conn_enter(&h->host->conns, x->conn, CONN_POLL);
    return true;
}

bool hub_is_stale(const struct hub *h)
{
    return exchange_host_is_stale(h->host);
}

void hub_seek_present(struct hub *h)
{
    do {
        h->seen = history_revision(h->history);
    } while (!history_seek(h->history, h->seen, &h->cursor));
    h->cursor.with_quiet = true;
}

void hub_follow(struct hub *h)
{
    if (!h->follows) {
        h->follows = true;
        service_follow(h->host->port, true);
        hub_seek_present(h);
    }
}

void hub_unfollow(struct hub *h)
{
    if (h->follows) {
        h->follows = false;
        service_follow(h->host->port, false);
        history_close(&h->cursor);
    }
}

bool hub_grants_slice(struct hub *h)
{
    if (h->slices == 0) {
        return false;
    }
    h->slices--;
    return true;
}

void hub_ask_for_view(struct hub *h)
{
    if (h->asked || h->draining || list_empty(&h->waiting)) {
        return;
    }
    h->asked = true;
    h->request.op = SERVICE_WATCH;
    h->request.consistency = SERVICE_STALE;
    h->request.resumes = false;
    h->request.timeout_ms = h->host->config->request_timeout_ms;
    h->host->in_core++;
    h->host->unflushed = true;
    service_submit(h->host->port, &h->request);
}
