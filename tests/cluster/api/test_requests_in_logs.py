"""The log line of a request can be found by its request id and by its trace id."""

import re

import cluster as clusters

TRACE = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"


def lines(replica, status):
    return [line for line in replica.log.splitlines()
            if " event=request " in line and f" status={status} " in line]


def test_ids_are_logged_and_returned(new_cluster):
    one = new_cluster(count=1, flags=["--log-level", "debug"])
    one.start().wait_ready()
    headers = {"X-Request-Id": "order-17", "traceparent": TRACE}
    body = {"name": "a b", "node_id": 1, "process_id": 2}
    answer = one[1].ask("POST", "/api/registry", body, headers)
    assert (answer.status, answer.headers["X-Request-Id"]) == (201, "order-17")
    assert "X-Request-Id" not in one[1].ask("GET", "/api/registry/x").headers
    line = clusters.eventually("the request is in the log", lambda: lines(one[1], 201))[0]
    for part in ('request_id="order-17"', "trace_id=4bf92f3577b34da6a3ce929d0e0e4736",
                 'from=127.0.0.1', "who=anybody", "method=POST", 'target="/api/registry"'):
        assert part in line, line
    assert re.search(r" duration_us=\d+$", line)


def test_some_failures_are_logged_each_second(new_cluster):
    """Without the other two replicas it answers every request with 503, and logs only a few of them
    each second."""
    three = new_cluster(flags=["--request-timeout-ms", "200"])
    three[1].start()
    clusters.eventually("it answers", three[1].state)
    with three[1].api() as a:
        for i in range(200):
            asked = a.request("GET", f"/api/registry/{i}", headers={"X-Request-Id": f"r{i}"})
            assert asked.status == 503
    told = clusters.eventually("failures are in the log", lambda: lines(three[1], 503))
    assert 'request_id="r0"' in told[0]
    per_second = [line.split("ts=")[1][:19] for line in told]
    # Seconds of the log may not be those of the limit, so a second of the log can have twice as
    # many lines.
    assert max(per_second.count(s) for s in set(per_second)) <= 20
    assert not [line for line in three[1].log.splitlines() if "level=debug" in line]


def test_secrets_in_urls_are_not_logged(new_cluster):
    """Secrets in a URL appear neither in the line of the request nor in that of the audit log."""
    one = new_cluster(count=1, flags=["--log-level", "debug"])
    one.start().wait_ready()
    secret = "7h4t-w4s-s3cr3t"
    own = "callsign_" + "Aa0-_" * 8 + "xyz"
    for method, target in (("GET", f"/api/registry/x?token={secret}"),
                           ("GET", f"/api/registry/x?env_id=1&acc%65ss_token={secret}"),
                           ("GET", f"/api/registry/{own}"),
                           ("DELETE", f"/api/cluster/members/9?password={secret}"),
                           ("GET", f"/nothing?api_key={secret}&x={own}")):
        one[1].ask(method, target)
    assert one[1].ask("GET", "/api/registry/the/last").status == 404
    clusters.eventually("all is in the log", lambda: "/api/registry/the/last" in one[1].log)
    log = one[1].log
    assert secret not in log and own not in log
    assert 'target="/api/registry/x?token=***"' in log
    audit = [line for line in log.splitlines() if " event=audit " in line]
    assert 'target="/api/cluster/members/9?password=***"' in audit[-1]
