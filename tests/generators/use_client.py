"""Uses the client from openapi-python-client on an empty registry: use_client.py URL"""

import importlib
import pkgutil
import sys

from generated import Client, models
from generated.api import default
from generated.api.default import (
    delete_name,
    get_name,
    get_name_by_query_or_list,
    put_name,
    put_node,
    register,
)

MAX = 2**64 - 1


def call(status, operation, *path, **arguments):
    response = operation.sync_detailed(*path, client=client, **arguments)
    assert response.status_code == status, response
    return response.parsed


def ids(entry):
    return entry.env_id, entry.node_id, entry.process_id


for module in pkgutil.iter_modules(default.__path__):
    importlib.import_module(f"{default.__name__}.{module.name}")

with Client(base_url=sys.argv[1], httpx_args={"trust_env": False}) as client:
    lease = models.NodeTerms(ttl_ms=600000, address="here")
    assert call(200, put_node, MAX, body=lease).node_id == MAX

    # Both operations that register, with the environment in the body and in the query.
    first = models.Registration(name="w/a", node_id=MAX, process_id=MAX, env_id=MAX)
    owner = models.Owner(node_id=MAX, process_id=MAX)
    a = call(201, register, body=first)
    b = call(201, put_name, "w/b", body=owner, env_id=MAX,
             if_none_match=models.PutNameIfNoneMatch("*"))
    assert ids(a) == ids(b) == (MAX, MAX, MAX)

    # Conditions, in headers and in the body.
    other = models.Registration(name="w/a", node_id=MAX, process_id=1, env_id=MAX)
    taken = call(412, register, body=other, if_none_match=models.RegisterIfNoneMatch("*"))
    assert (taken.code, taken.current) == ("name_taken", a)
    call(412, put_name, "w/a", body=models.Owner(node_id=1, process_id=1, if_absent=True),
         env_id=MAX)
    call(412, register, body=other, if_match=f'"{b.revision}"')
    assert call(200, register, body=first, if_match=f'"{a.revision}"') == a

    # Lookups, with the parameters that exclude others.
    assert call(200, get_name, "w/a", env_id=MAX) == a
    assert call(200, get_name, "w/a", env_id=MAX, at_least=b.revision) == a
    call(304, get_name, "w/a", env_id=MAX, after=b.revision)
    assert call(200, get_name_by_query_or_list, name="w/a", env_id=MAX) == a
    assert call(200, get_name, "w/a", env_id=MAX, node=models.GetNameNode.TRUE).node.node_id == MAX

    # Lists.
    page = call(200, get_name_by_query_or_list, prefix="w/", env_id=MAX, node_id=MAX)
    assert [e.to_dict() for e in page.entries] == [a.to_dict(), b.to_dict()]
    call(304, get_name_by_query_or_list, env_id=MAX, after=page.revision)
    page = call(200, get_name_by_query_or_list, env_id=MAX,
                node=models.GetNameByQueryOrListNode.TRUE)
    assert [(e.node.node_id, e.node.address) for e in page.entries] == [(MAX, "here")] * 2

    assert call(200, delete_name, "w/a", env_id=MAX, node_id=MAX, process_id=MAX) == a
    assert call(404, get_name, "w/a", env_id=MAX).code == "process_not_found"

print("openapi-python-client: passed")
