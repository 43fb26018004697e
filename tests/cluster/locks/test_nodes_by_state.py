"""GET /api/nodes?state="""

import concurrent.futures


def pages(replica, query):
    found, cursor = [], ""
    while True:
        page = replica.ask("GET", f"/api/nodes?{query}{cursor}").json()
        found.append([node["node_id"] for node in page["nodes"]])
        if "next" not in page:
            return found
        cursor = f"&cursor={page['next']}"


def take_leases(replica, ids):
    with replica.api() as a:
        for node in ids:
            assert a.request("PUT", f"/api/nodes/{node}", {"ttl_ms": 600000}).status == 200


def test_nodes_are_selected_by_state(new_cluster):
    only = new_cluster(1).start().wait_ready()[1]
    take_leases(only, range(1, 7))
    for node in 1, 3, 6:
        assert only.ask("DELETE", f"/api/nodes/{node}").status == 200
    assert pages(only, "state=up&limit=2") == [[2, 4], [5]]
    assert pages(only, "state=up&limit=3") == [[2, 4, 5]]
    assert pages(only, "state=down") == [[1, 3, 6]]
    assert only.ask("GET", "/api/nodes?state=unleased").status == 400

    # One page passes over only a limited number of other nodes.
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        list(pool.map(lambda i: take_leases(only, range(10 + i, 8300, 16)), range(16)))
    assert only.ask("DELETE", "/api/nodes/8299").status == 200
    assert pages(only, "state=down") == [[1, 3, 6], [8299]]
